//! The end of a test run, which is what people see: the slowest tests, what was skipped or started again, and for each
//! failure its reason and the command that repeats it. It comes from nextest's JUnit file.

use crate::failures;
use std::fmt::{self, Display, Formatter};

const SLOWEST: usize = 10;
/// How `baton_tests::skipped` and `baton_tests::started_again` begin their lines.
const SKIPPED: &str = "*** SKIPPED: ";
const STARTED_AGAIN: &str = "*** STARTED AGAIN: ";

pub struct Report {
    /// The slowest first.
    tests: Vec<Test>,
    make_target: &'static str,
}

struct Test {
    name: String,
    seconds: f64,
    has_failed: bool,
    output: String,
}

impl Report {
    pub fn read(junit: &str, make_target: &'static str) -> anyhow::Result<Report> {
        let document = roxmltree::Document::parse(junit)?;
        let cases = document.descendants().filter(|node| node.has_tag_name("testcase"));
        let mut tests: Vec<_> = cases.map(Test::of).collect();
        tests.sort_by(|one, other| other.seconds.total_cmp(&one.seconds));
        Ok(Report { tests, make_target })
    }

    pub fn has_skips(&self) -> bool {
        !self.notes(SKIPPED).is_empty()
    }

    /// The lines with this mark, each with the name of its test.
    fn notes(&self, mark: &str) -> Vec<String> {
        let mut notes = Vec::new();
        for Test { name, output, .. } in &self.tests {
            notes.extend(output.lines().filter_map(|line| Some(format!("{name}: {}", line.strip_prefix(mark)?))));
        }
        notes.dedup();
        notes
    }
}

impl Test {
    fn of(case: roxmltree::Node) -> Test {
        let child = |tag: &str| case.children().find(|child| child.has_tag_name(tag));
        let text = |tag| child(tag).and_then(|child| child.text()).unwrap_or_default();
        Test {
            name: case.attribute("name").unwrap_or_default().to_owned(),
            seconds: case.attribute("time").and_then(|time| time.parse().ok()).unwrap_or_default(),
            has_failed: child("failure").or(child("error")).is_some(),
            output: format!("{}\n{}", text("system-err"), text("system-out")),
        }
    }
}

impl Display for Report {
    fn fmt(&self, out: &mut Formatter) -> fmt::Result {
        writeln!(out, "\nThe slowest tests:")?;
        for Test { name, seconds, .. } in self.tests.iter().take(SLOWEST) {
            writeln!(out, "{seconds:7.1} s  {name}")?;
        }
        let skips = self.notes(SKIPPED);
        let restarts = self.notes(STARTED_AGAIN);
        for (heading, notes) in [("Skipped", &skips), ("Foreign programs that were started again", &restarts)] {
            if !notes.is_empty() {
                writeln!(out, "\n{heading}:\n  {}", notes.join("\n  "))?;
            }
        }
        let failed: Vec<_> = self.tests.iter().filter(|test| test.has_failed).collect();
        for Test { name, output, .. } in &failed {
            write!(out, "\nFAILED: {name}\n{}", failures::reasons(output))?;
            writeln!(out, "Repeat it: make {} ONLY={name}", self.make_target)?;
        }
        let passed = self.tests.len() - failed.len();
        let (skips, restarts) = (skips.len(), restarts.len());
        writeln!(out, "\n{passed} passed, {} failed, {skips} skipped, {restarts} started again", failed.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_names_skips_restarts_and_how_to_repeat_a_failure() {
        let junit = r#"<testsuites><testsuite>
            <testcase name="a" time="1.5"><system-err>
*** SKIPPED: no JDK
*** SKIPPED: no JDK
*** STARTED AGAIN: mqadmin</system-err></testcase>
            <testcase name="b" time="20"><failure/><system-err>thread 'b' panicked at b.rs:1:1:
no master
note: more</system-err></testcase>
        </testsuite></testsuites>"#;
        let report = Report::read(junit, "test").unwrap();
        assert!(report.has_skips());
        assert_eq!(
            report.to_string(),
            "\nThe slowest tests:\n   20.0 s  b\n    1.5 s  a\n\
             \nSkipped:\n  a: no JDK\n\
             \nForeign programs that were started again:\n  a: mqadmin\n\
             \nFAILED: b\nthread 'b' panicked at b.rs:1:1:\nno master\nRepeat it: make test ONLY=b\n\
             \n1 passed, 1 failed, 1 skipped, 1 started again\n"
        );
    }
}
