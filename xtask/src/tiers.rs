//! Which tests `make test` runs: all but those of the suites in `tests/first-tier.txt`, and of these the listed ones.

use crate::nextest::Tests;
use anyhow::{Context, ensure};
use std::collections::BTreeSet;

const LIST: &str = "tests/first-tier.txt";

/// Returns the first tier as a filter of nextest.
pub fn first(tests: &Tests) -> anyhow::Result<String> {
    filter(&std::fs::read_to_string(LIST).context(LIST)?, tests)
}

/// A line that names no test is an error, because a renamed test would leave the tier unnoticed.
fn filter(list: &str, tests: &Tests) -> anyhow::Result<String> {
    let mut programs = BTreeSet::new();
    let mut chosen = Vec::new();
    for (number, line) in (1..).zip(list.lines()) {
        let line = line.split('#').next().unwrap_or_default().trim();
        if line.is_empty() {
            continue;
        }
        let (suite, prefix) = line.split_once(' ').with_context(|| format!("{LIST}:{number}: want SUITE NAME"))?;
        let program = format!("baton-tests::{suite}");
        let exists = tests.get(&program).into_iter().flatten().any(|name| name.starts_with(prefix));
        ensure!(exists, "{LIST}:{number}: no test of the suite {suite} begins with `{prefix}`. Give its present name.");
        chosen.push(format!("(binary_id(={program}) and test(/^{prefix}/))"));
        programs.insert(format!("binary_id(={program})"));
    }
    Ok(format!("not ({}) or {}", Vec::from_iter(programs).join(" or "), chosen.join(" or ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tests() -> Tests {
        [("baton-tests::chaos".to_owned(), ["disks::a_full_disk".to_owned()].into())].into()
    }

    #[test]
    fn a_listed_suite_runs_only_its_listed_tests() {
        assert_eq!(
            filter("# Disks\n\nchaos disks::  # G20\n", &tests()).unwrap(),
            "not (binary_id(=baton-tests::chaos)) or (binary_id(=baton-tests::chaos) and test(/^disks::/))"
        );
    }

    #[test]
    fn a_line_that_names_no_test_is_an_error() {
        for line in ["chaos disks::a_slow_disk", "interop disks::", "chaos"] {
            let error = filter(&format!("chaos disks::\n{line}"), &tests()).unwrap_err();
            assert!(error.to_string().starts_with("tests/first-tier.txt:2: "), "{error}");
        }
    }
}
