//! Checks that the tests type each code block of a page. A block that they cannot type is named here, with the reason.

use crate::production::PRODUCTION;
use crate::{DEPLOYMENT, OPERATING, README, blocks};
use std::path::Path;

/// How each block begins that no test types, and why.
const CANNOT_BE_TYPED: [(&str, &str); 3] = [
    ("brokerIP1=10.244.1.7", "these are lines of a file, with the addresses of other networks"),
    ("mqbench send", "it loads the machine for half a minute, and kills a process that the reader names"),
    ("python3 -m venv", "it fetches the SDK, with which examples.rs runs the same program"),
];

/// The steps of MIGRATION that replace RocketMQ's running servers. tests/interop has pairs of both kinds.
const NEED_ROCKETMQ: [&str; 4] =
    ["1. Check the files", "2. Replace the nameservers", "3. Replace the slave", "5. Check the result"];

/// Returns the blocks that are not among `typed`, each with its heading.
fn left(page: &str, typed: &[String]) -> Vec<(String, String)> {
    // `make` builds the programs that this test runs.
    let is_excused =
        |it: &str| it.starts_with("make ") || CANNOT_BE_TYPED.iter().any(|(start, _)| it.starts_with(start));
    blocks(page).into_iter().filter(|(_, text)| !typed.contains(text) && !is_excused(text)).collect()
}

#[track_caller]
pub fn assert_typed(page: &str, typed: &[String]) {
    let left = left(page, typed);
    assert!(left.is_empty(), "the page says more than this test types: {left:?}");
}

/// Does the same, but leaves a section to the test in another file that quotes its heading. That test has to type all
/// blocks of the section.
#[track_caller]
pub fn assert_typed_here_or_elsewhere(page: &str, typed: &[String]) {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("walkthrough")).expect("these tests");
    let files = folder.map(|it| it.expect("a file").path()).filter(|it| it.is_file() && !it.ends_with("main.rs"));
    let others: String = files.map(|it| std::fs::read_to_string(it).expect("a test")).collect();
    let mut left = left(page, typed);
    left.retain(|(heading, _)| !NEED_ROCKETMQ.contains(&heading.as_str()));
    left.retain(|(heading, _)| !others.contains(&format!("\"{heading}\"")));
    assert!(left.is_empty(), "no test types these blocks, and coverage.rs names no reason: {left:?}");
}

#[test]
fn each_block_that_cannot_be_typed_is_still_on_the_page() {
    let all = [DEPLOYMENT, OPERATING, PRODUCTION, README].map(blocks).concat();
    for (start, why) in CANNOT_BE_TYPED {
        assert!(all.iter().any(|it| it.1.starts_with(start)), "no block begins with `{start}` ({why})");
    }
}
