//! Prints FEATURES.md: which features work with Baton's servers, and with RocketMQ's own.

use crate::features::{FEATURES, Feature, run, spec};
use baton_tests::java::{Java, start_all};
use baton_tests::{Cluster, loudly};
use std::path::PathBuf;

/// The text above this line is written by hand.
const GENERATED: &str = "<!-- The table is printed by the cases of tests/interop/features.rs. This writes it anew: \
    UPDATE_GOLDENFILES=1 make interop-long -->\n";
const HEADER: &str = "| Feature | Client | RocketMQ 5.5 | Baton |\n|---|---|---|---|\n";
/// The columns of the table.
const ROCKETMQ: usize = 2;
const BATON: usize = 3;
/// How many of the applications run at once.
const AT_ONCE: usize = 11;

fn path() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("interop/FEATURES.md")
}

/// The text above the table, and the table's lines, each as its cells.
fn page() -> (String, Vec<Vec<String>>) {
    let text = std::fs::read_to_string(path()).expect("FEATURES.md");
    let (by_hand, table) = text.split_once(GENERATED).expect("the page has the line GENERATED");
    let cells = |line: &str| line.trim_matches('|').split('|').map(|it| it.trim().to_owned()).collect();
    (by_hand.to_owned(), table.trim_start_matches(HEADER).lines().map(cells).collect())
}

/// The cases take minutes, and run elsewhere. This only checks that the page has a line for each, with `yes` for Baton.
#[test]
fn the_compatibility_page_lists_the_features_that_are_tested() {
    let (_, rows) = page();
    let listed: Vec<_> = rows.iter().map(|it| [it[0].as_str(), it[1].as_str(), it[BATON].as_str()]).collect();
    let tested: Vec<_> = FEATURES.iter().map(|it| [it.name, it.language(), "yes"]).collect();
    assert_eq!(listed, tested, "UPDATE_GOLDENFILES=1 make interop-long writes the page anew");
}

#[test]
#[ignore = "minutes: make interop-long"]
fn every_feature_works_with_baton() {
    let outcomes = outcomes(&mut Cluster::start(spec()));
    write_column(BATON, &outcomes);
    assert!(outcomes.iter().all(|(_, outcome)| *outcome == "yes"), "what fails is printed above");
}

#[test]
#[ignore = "minutes, with RocketMQ's servers for comparison: make interop-long"]
fn the_same_features_run_with_rocketmqs_servers() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&spec());
    java.takes_over_all(&mut cluster);
    start_all(&mut cluster);
    write_column(ROCKETMQ, &outcomes(&mut cluster));
}

/// Returns `yes` or `no` for each feature, or for those whose client and name contain a part of `ROW`, such as
/// `Java Pop|Go Delay`.
fn outcomes(cluster: &mut Cluster) -> Vec<(&'static Feature, &'static str)> {
    let row = std::env::var("ROW").unwrap_or_default();
    let is_wanted = |it: &&Feature| row.split('|').any(|part| format!("{} {}", it.language(), it.name).contains(part));
    let wanted: Vec<&Feature> = FEATURES.iter().filter(is_wanted).collect();
    let mut cells = Vec::new();
    for some in wanted.chunks(AT_ONCE) {
        for (feature, outcome) in run(cluster, some.iter().copied()) {
            if let Err(why) = &outcome {
                loudly(&format!("{} ({}): {why}", feature.name, feature.language()));
            }
            cells.push((feature, if outcome.is_ok() { "yes" } else { "no" }));
        }
    }
    cells
}

/// Prints a column, and with UPDATE_GOLDENFILES=1 puts it into the page. The other cells stay as they are.
fn write_column(column: usize, outcomes: &[(&Feature, &str)]) {
    let (by_hand, known) = page();
    let mut table = format!("{GENERATED}{HEADER}");
    for feature in FEATURES {
        let (name, client) = (feature.name, feature.language());
        let is_it = |it: &&Vec<String>| it[0] == name && it[1] == client;
        let mut cells = known.iter().find(is_it).cloned().unwrap_or_else(|| vec!["not run".to_owned(); 4]);
        (cells[0], cells[1]) = (name.to_owned(), client.to_owned());
        if let Some((_, outcome)) = outcomes.iter().find(|(it, _)| it.name == name && it.language() == client) {
            println!("{name} ({client}): {outcome}");
            cells[column] = (*outcome).to_owned();
        }
        table += &format!("| {} |\n", cells.join(" | "));
    }
    if std::env::var("UPDATE_GOLDENFILES").is_ok_and(|it| it == "1") {
        std::fs::write(path(), by_hand + &table).expect("the page is written");
    }
}
