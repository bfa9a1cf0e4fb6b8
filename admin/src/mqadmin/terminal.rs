//! Keeps the texts of clients from steering the operator's terminal. Ids, tags and bodies may have escape sequences.

use std::borrow::Cow;
use std::io::IsTerminal;

/// The text to write to `out`. Files and pipes get it as it is.
pub(super) fn text_for<'a>(out: &impl IsTerminal, text: &'a str) -> Cow<'a, str> {
    if out.is_terminal() { escaped(text).into() } else { text.into() }
}

/// Writes control characters as JSON does, so that `-o json` stays valid. Tabs and the ends of lines stay.
fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for it in text.replace("\r\n", "\n").chars() {
        match it.is_control() && !matches!(it, '\n' | '\t') {
            true => shown += &format!("\\u{:04x}", u32::from(it)),
            false => shown.push(it),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    const OF_CLIENT: &str = "id\x1b]0;title\x07\r\u{9b}2J\t中\r\n";

    #[test]
    fn a_terminal_gets_no_control_characters_and_a_file_gets_all() {
        let terminal = std::fs::File::open("/dev/ptmx").unwrap();
        assert_eq!(text_for(&terminal, OF_CLIENT), "id\\u001b]0;title\\u0007\\u000d\\u009b2J\t中\n");
        assert_eq!(text_for(&tempfile::tempfile().unwrap(), OF_CLIENT), OF_CLIENT);
    }
}
