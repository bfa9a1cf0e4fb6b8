//! Finds in a test's output why it has failed.

use std::collections::VecDeque;

/// The lines of a panic that are repeated, and the last warnings of a test's servers.
const PANIC_LINES: usize = 3;
const WARNINGS: usize = 6;
const LONGEST_LINE: usize = 600;

/// The panics and errors of a log, each test's with the last warnings of its servers.
pub fn reasons(log: &str) -> String {
    let (mut reasons, mut warnings) = (Vec::new(), VecDeque::new());
    let (mut server, mut panic_lines) = ("", 0);
    for line in log.lines() {
        if (line.starts_with("---- ") && line.ends_with(" stdout ----")) || line.starts_with("test result") {
            reasons.extend(warnings.drain(..));
        } else if line.starts_with("---- ") && line.ends_with(", its last lines:") {
            server = line.split(' ').nth(1).unwrap_or_default();
        } else if line.contains(" WARN ") || line.contains(" ERROR ") {
            warnings.push_back(format!("    {server} {line}"));
            warnings.drain(..warnings.len().saturating_sub(WARNINGS));
        } else if line.contains(" panicked at ") {
            panic_lines = PANIC_LINES;
        } else if line.starts_with("stack backtrace") || line.starts_with("note: ") {
            panic_lines = 0;
        }
        if panic_lines > 0 || line.starts_with("error") {
            panic_lines = panic_lines.saturating_sub(1);
            reasons.push(line.to_owned());
        }
    }
    reasons.iter().flat_map(|it| it.chars().take(LONGEST_LINE).chain(['\n'])).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_comes_with_the_warnings_of_its_servers() {
        let log = "test a ... FAILED\n---- a stdout ----\nthread 'a' panicked at a.rs:1:1:\nno master\nnote: more\n\
                   ---- broker-n0 (h:1), its last lines:\n12:00  INFO fine\n12:01  WARN slow\ntest result: FAILED\n\
                   error: a has failed\n";
        let told = "thread 'a' panicked at a.rs:1:1:\nno master\n    broker-n0 12:01  WARN slow\nerror: a has failed\n";
        assert_eq!(reasons(log), told);
        assert_eq!(reasons("test a ... ok\ntest result: ok\n"), "");
    }
}
