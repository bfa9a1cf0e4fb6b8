//! Finds values that Java accepts but no user means: with a comment behind them, in quotes, or with parts that only a
//! shell replaces.

use super::is_secret;

/// Whether a key names a file or a folder.
pub(super) fn is_path(key: &str) -> bool {
    key == "secretFile" || ["path", "dir", "home"].iter().any(|it| key.to_ascii_lowercase().contains(it))
}

/// Where a comment begins behind a value.
fn comment_at(value: &str) -> Option<usize> {
    let behind = [" #", "\t#", " //", "\t//"].iter().filter_map(|it| value.find(it)).min();
    if value.starts_with("# ") { Some(0) } else { behind }
}

/// The value without a comment behind it. A secret may contain any character. A path keeps it, too, and is refused:
/// RocketMQ has its data in the folder with the whole name.
pub(super) fn without_comment<'a>(key: &str, value: &'a str) -> &'a str {
    let comment = comment_at(value).filter(|_| !is_secret(key) && !is_path(key));
    comment.map_or(value, |at| value[..at].trim_end())
}

/// What is wrong with a value, whatever its key is; `None` if nothing is wrong.
pub(super) fn oddity(value: &str) -> Option<String> {
    if let Some(at) = comment_at(value) {
        let comment = value[at..].trim_start();
        return Some(format!("a value without a comment behind it: move `{comment}` to a line of its own"));
    }
    let quotes = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
    if value.chars().count() > 1 && quotes.iter().any(|it| value.starts_with(it.0) && value.ends_with(it.1)) {
        return Some("no quotes: they would be part of the value".to_owned());
    }
    if value.contains(char::REPLACEMENT_CHARACTER) {
        return Some("UTF-8: save the file in that encoding".to_owned());
    }
    if value.contains(char::is_control) {
        return Some("`\\\\` for each backslash: one alone begins a control character, such as `\\t`".to_owned());
    }
    let invisible = |it: &char| matches!(it, '\u{200B}'..='\u{200F}' | '\u{2060}' | '\u{FEFF}');
    let odd = value.chars().find(invisible)?;
    Some(format!("no invisible character (there is U+{:04X}): type the value anew", odd as u32))
}

/// What to write instead of a fraction or a percent sign, for an integer key that is a share of something.
pub(super) fn in_percent(key: &str, value: &str) -> Option<String> {
    let is_share = key.ends_with("Ratio") || key.contains("Probability");
    let percent = match value.strip_suffix('%') {
        Some(number) => number.trim().parse().ok()?,
        None => 100.0 * value.parse::<f64>().ok().filter(|it| value.contains('.') && (0.0..=1.0).contains(it))?,
    };
    is_share.then(|| format!("percent as an integer: write `{key}={percent:.0}`"))
}

/// Why `value` cannot be the path of a file or folder; `None` if it can. RocketMQ replaces nothing in a path either,
/// and makes a folder that is called `~`.
pub fn path_problem(key: &str, value: &str) -> Option<String> {
    let problem = |want: String| Some(format!("`{key}={value}`: want {want}"));
    let home = std::env::var("HOME").unwrap_or_else(|_| "/root".to_owned());
    for name in ["~/", "$HOME/", "${HOME}/", "${user.home}/"] {
        if let Some(rest) = value.strip_prefix(name) {
            return problem(format!("the whole path, as nothing is replaced in it: `{key}={home}/{rest}`"));
        }
    }
    if value.starts_with('~') || value.contains("${") || value.contains("$(") || value.starts_with('$') {
        return problem("the whole path: nothing is replaced in it".to_owned());
    }
    if value.contains([',', ';']) {
        return problem("one path: several folders for one thing are not served".to_owned());
    }
    let mut start = value.chars();
    if start.next().is_some_and(|it| it.is_ascii_alphabetic()) && start.next() == Some(':') {
        return problem("a path of this host, such as /data/rocketmq/store".to_owned());
    }
    None
}

/// The parts of a list. RocketMQ separates most lists by `;` and some by `,`. Users write both, and blanks, so each of
/// them separates here.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split([';', ',', '；', '，', ' ', '\t']).map(str::trim).filter(|it| !it.is_empty())
}
