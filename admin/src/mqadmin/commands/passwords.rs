//! Keeps passwords off command lines, which all users of a host can read, and off screens.

use crate::mqadmin::note;
use crate::mqadmin::options::{Given, Opt, refused};
use anyhow::{Context as _, ensure};
use node::properties::HIDDEN;
use std::io::{IsTerminal, Read};

pub(super) const FILE: Opt =
    Opt::value("passwordFile", "passwordFile", "Baton: read the password from this file; - is the standard input")
        .one_of_values();
pub(super) const SHOW: Opt = Opt::flag("showPassword", "showPassword", "Baton: print passwords instead of stars");

/// The password of `-p` or [`FILE`]. Call this once, because it may use up the standard input.
pub(super) fn read(given: &Given) -> anyhow::Result<Option<String>> {
    let (source, password) = match (given.get(FILE.short), given.get("p")) {
        (Some("-"), _) => ("the standard input", in_file(standard_input()?)),
        (Some(path), _) => {
            let bytes = node::text_file::read_bytes(path.as_ref()).with_context(|| format!("{path}: cannot read"))?;
            (path, in_file(bytes))
        }
        (None, Some(password)) => ("option -p", Some(password.to_owned())),
        (None, None) => return Ok(None),
    };
    let password = password.ok_or_else(|| refused(format!("{source} is no text: save it as UTF-8")))?;
    // Brokers would keep the present password, and report success.
    ensure!(!password.trim().is_empty(), refused(format!("{source} is empty: want the password")));
    if password.trim() != password || password.contains('\n') {
        note(&format!("{source} has further lines, or blanks around the password; they count as a part of it"));
    }
    Ok(Some(password))
}

fn standard_input() -> anyhow::Result<Vec<u8>> {
    let (mut input, mut bytes) = (std::io::stdin(), Vec::new());
    ensure!(!input.is_terminal(), refused("a terminal would show the password: pipe it in, or name a file"));
    input.read_to_end(&mut bytes).context("cannot read the standard input")?;
    Ok(bytes)
}

/// Leaves out what editors and `echo` add. `None` if this is no text.
fn in_file(bytes: Vec<u8>) -> Option<String> {
    let text = String::from_utf8(bytes).ok().filter(|it| !it.contains('\0'))?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    Some(text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text).to_owned())
}

/// What is printed for a password. That there is none is no secret.
pub(super) fn shown<'a>(given: &Given, password: &'a str) -> &'a str {
    if given.has(SHOW.short) || password.is_empty() { password } else { HIDDEN }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mqadmin::options::parse;

    fn of_file(content: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let given = parse(&[FILE], &["--passwordFile".to_owned(), file.path().display().to_string()]).unwrap();
        read(&given).map(Option::unwrap).map_err(|error| error.to_string())
    }

    #[test]
    fn one_line_end_and_a_byte_order_mark_are_no_part_of_the_password() {
        for content in [&b"p w"[..], b"p w\n", b"\xEF\xBB\xBFp w\r\n", b"\xFF\xFEp\0 \0w\0\r\0\n\0"] {
            assert_eq!(of_file(content).as_deref(), Ok("p w"), "{content:?}");
        }
        assert_eq!(of_file(b" pw\n\n").as_deref(), Ok(" pw\n"));
        assert_eq!(in_file("\u{feff}piped\n".into()).as_deref(), Some("piped"));
    }

    #[test]
    fn a_file_without_a_password_is_refused() {
        for (content, words) in [(&b"\n"[..], "is empty"), (b"\xD6", "is no text"), (b"p\0w\0", "is no text")] {
            assert!(of_file(content).is_err_and(|it| it.contains(words)), "{content:?}");
        }
    }
}
