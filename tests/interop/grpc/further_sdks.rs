//! The libraries beside the four newest SDKs. Each runs the cases that it has the features for.

use super::case::Case;
use super::consuming::*;
use super::producing::*;
use super::two_sets::TwoSets;
use baton_tests::sdk::Library;

/// What every library can do.
pub const SENDING: [fn(&Case); 4] = [both_protocols, delay_and_recall, transactions, topic_without_a_type];
pub const RECEIVING: [fn(&Case); 2] = [filters, in_order_one_by_one];
/// These need a push consumer or a change of the invisible time, which Rust's SDK lacks.
pub const HOLDING: [fn(&Case); 5] = [renewal, in_order_while_slow, in_order, dead_letters, invisibility];

#[test]
#[ignore = "long: make interop-long"]
fn javas_old_sdk_sends_and_consumes_in_each_way() {
    run(Library::OldJava, &[&SENDING, &RECEIVING, &HOLDING, &[seen_by_mqadmin]]);
}

#[test]
#[ignore = "long: make interop-long"]
fn the_spring_starter_sends_and_consumes_in_each_way() {
    run(Library::Spring, &[&SENDING, &RECEIVING, &HOLDING, &[seen_by_mqadmin]]);
}

#[test]
#[ignore = "long: make interop-long"]
fn rusts_sdk_sends_and_receives_in_each_way() {
    run(Library::Rust, &[&SENDING, &RECEIVING]);
}

fn run(library: Library, rounds: &[&[fn(&Case)]]) {
    let Some(driver) = library.driver() else { return };
    let drivers = [driver];
    let sets = TwoSets::start(&[]);
    message_groups(&sets.site, &drivers);
    for cases in rounds {
        sets.site.run(&drivers, cases);
    }
}
