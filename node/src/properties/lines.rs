//! Splits a text into settings, in the syntax of `java.util.Properties`.
//!
//! A line that begins with `#` or `!` is a comment. So is one with `//` or `;`, which Java takes for an unknown key. A
//! key ends at `=`, `:` or a blank. A backslash at the end of a line joins it with the next one. A backslash before a
//! character stands for that character, except in `\t`, `\n`, `\r`, `\f` and `\uXXXX`.

use super::mistake::{Mistake, Origin};
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) origin: Origin,
    pub(super) key: String,
    pub(super) value: String,
    /// The whole line, if its key does not end at `=`. Such a line is a setting only if the key is known.
    pub(super) doubtful: Option<String>,
}

impl Setting {
    pub(super) fn new(origin: Origin, key: &str, value: &str) -> Setting {
        Setting { origin, key: key.trim().to_owned(), value: value.trim().to_owned(), doubtful: None }
    }
}

pub(super) fn settings(path: &str, text: &str) -> Vec<Result<Setting, Mistake>> {
    let path: Arc<str> = path.into();
    let setting = |(line, text): (usize, String)| setting(Origin::Line { path: path.clone(), line }, &text);
    logical_lines(text).into_iter().map(setting).collect()
}

/// The lines with settings, joined with their continuations. The number is that of the first line.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let text = text.trim_start_matches('\u{FEFF}').replace("\r\n", "\n").replace('\r', "\n");
    let (mut lines, mut in_xml_comment) = (Vec::<(usize, String)>::new(), false);
    let last_closing = text.rfind("-->").map(|it| text[..it].matches('\n').count());
    let mut goes_on = false;
    for (at, line) in text.split('\n').enumerate() {
        let line = line.trim_start();
        if goes_on && let Some((_, begun)) = lines.last_mut() {
            begun.push_str(line);
            goes_on = continues(line) && begun.pop().is_some();
            continue;
        }
        // RocketMQ's own samples for a controller in a nameserver begin with their license in an XML comment.
        // One that is never closed must not hide the settings behind it.
        in_xml_comment |= line.starts_with("<!--") && Some(at) <= last_closing;
        if in_xml_comment {
            in_xml_comment = !line.contains("-->");
        } else if !is_ornament(line) && !line.starts_with(['#', '!', ';']) && !line.starts_with("//") {
            lines.push((at + 1, line.to_owned()));
            goes_on = continues(line) && lines.last_mut().is_some_and(|it| it.1.pop().is_some());
        }
    }
    lines
}

/// Whether a line is empty, or separates two parts of a file with signs such as `=====`.
fn is_ornament(line: &str) -> bool {
    let line = line.trim_end();
    line.is_empty() || (line.len() > 2 && line.chars().all(|it| "=-*~_".contains(it)))
}

/// Whether the line ends in an odd number of backslashes.
pub(super) fn continues(line: &str) -> bool {
    (line.len() - line.trim_end_matches('\\').len()) % 2 == 1
}

fn setting(origin: Origin, line: &str) -> Result<Setting, Mistake> {
    let mut escaped = false;
    let ends_key = |it: char| {
        let ends = !escaped && (matches!(it, '=' | ':') || it.is_whitespace());
        escaped = !escaped && it == '\\';
        ends
    };
    let (key, rest) = line.split_at(line.find(ends_key).unwrap_or(line.len()));
    let rest = rest.trim_start();
    let value = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    let mistake =
        |why: &str| Err(Mistake { origin: Some(origin.clone()), text: format!("`{}`: want {why}", line.trim_end()) });
    match (unescape(key), unescape(value)) {
        (Some(key), _) if key.is_empty() => mistake("key=value"),
        (Some(key), Some(value)) => {
            let doubtful = (!rest.starts_with('=')).then(|| line.trim_end().to_owned());
            Ok(Setting { doubtful, ..Setting::new(origin, &key, &value) })
        }
        _ => mistake("`\\\\` for a backslash"),
    }
}

/// `None` if `\u` has fewer than four hexadecimal digits.
fn unescape(text: &str) -> Option<String> {
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(it) = chars.next() {
        let plain = match (it, it == '\\') {
            (_, true) => match chars.next() {
                Some('u') => {
                    let digits = chars.as_str().get(..4).filter(|it| it.bytes().all(|it| it.is_ascii_hexdigit()))?;
                    units.push(u16::from_str_radix(digits, 16).ok()?);
                    chars = chars.as_str()[4..].chars();
                    continue;
                }
                Some('t') => '\t',
                Some('n') => '\n',
                Some('r') => '\r',
                Some('f') => '\u{C}',
                Some(other) => other,
                None => continue,
            },
            _ => it,
        };
        units.extend_from_slice(plain.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}
