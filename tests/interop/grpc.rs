//! RocketMQ 5's gRPC SDKs for Java, Go, Python and Node.js, on two broker sets. Each case is written once, and runs
//! with every SDK at its defaults. So Java and Go come with TLS, and the others without.

mod behind_proxies;
mod case;
mod consuming;
mod cost;
mod entrances;
mod fates;
mod figures;
mod further_sdks;
mod growing;
mod producing;
mod proxy;
pub mod two_sets;
mod users;
mod verifying;

use baton_tests::process::Process;
use baton_tests::sdk::{Program, Sdk, lint_python};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT};
use case::drivers;
use two_sets::TwoSets;

#[test]
fn the_examples_receive_what_they_send() {
    let sdks = Sdk::all();
    let cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 4);
    let start = |sdk: Sdk| {
        let (name, mut command) = (format!("{:?}", sdk.language), sdk.command(Program::Example, cluster.folder()));
        command.arg(&cluster.brokers[0].address);
        Process::start(&name, command, &cluster.folder().join(&name))
    };
    for mut example in sdks.into_iter().map(start).collect::<Vec<_>>() {
        example.wait_for_output("received one tea", TIMEOUT);
        assert!(example.wait_for_end(TIMEOUT).success(), "{}: {}", example.name, example.output());
    }
}

#[test]
fn the_python_programs_pass_ruff_and_mypy() {
    lint_python().unwrap_or_else(|findings| panic!("{findings}"));
}

#[test]
fn every_sdk_sends_each_type_of_message() {
    use producing::*;
    let drivers = drivers();
    let sets = TwoSets::start(&[]);
    message_groups(&sets.site, &drivers);
    sets.site.run(&drivers, &[both_protocols, delay_and_recall, transactions, topic_without_a_type]);
}

#[test]
#[ignore = "long: make interop-long"]
fn every_sdk_consumes_in_each_way() {
    use consuming::*;
    let drivers = drivers();
    let sets = TwoSets::start(&[]);
    sets.site.run(&drivers, &[filters, invisibility, in_order, in_order_one_by_one]);
    sets.site.run(&drivers, &[renewal, in_order_while_slow, dead_letters, seen_by_mqadmin]);
}

#[test]
#[ignore = "long: make interop-long"]
fn every_sdk_has_lite_topics_and_priorities() {
    let drivers = drivers();
    let sets = TwoSets::start(&["enableLmq=true", "enableMultiDispatch=true"]);
    sets.site.run(&drivers, &[consuming::lite_push, consuming::lite_simple, consuming::priorities]);
}
