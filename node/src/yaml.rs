//! Reads YAML files into serde structs. Mistakes and unknown keys are named with their lines.

use crate::properties::nearest;
use serde::de::{DeserializeOwned, IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

/// The parser's events that a file may cause with its aliases expanded. Each key and each value is one.
const BASE_EVENTS: usize = 1_000_000;
const EVENTS_PER_BYTE: usize = 2;
const BYTES_PER_EVENT: usize = 64;

/// A mistake, with its line if that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    pub line: Option<u64>,
    pub why: String,
}

impl Mistake {
    /// `path:line: why`.
    pub fn in_file(&self, path: &Path) -> String {
        let line = self.line.map(|it| format!(":{it}")).unwrap_or_default();
        format!("{}{line}: {}", path.display(), self.why)
    }
}

/// A key at the left margin that the reader does not know. The reader decides whether it can do without.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    pub key: String,
    pub line: u64,
    nearest: Option<&'static str>,
}

impl UnknownKey {
    /// The warning, if the reader goes on.
    pub fn ignored(&self) -> Mistake {
        let advice = self.nearest.map(|it| format!("; did you mean `{it}`?")).unwrap_or_default();
        Mistake { line: Some(self.line), why: format!("unknown key `{}` is ignored{advice}", self.key) }
    }
}

/// Reads a mapping, and returns it with its keys that are not `known`. A text without any has the default.
pub fn parse<T: DeserializeOwned + Default>(
    text: &str,
    known: &[&'static str],
) -> Result<(T, Vec<UnknownKey>), Mistake> {
    let Keys(keys) = deserialize(text)?;
    let unknown = keys.into_iter().filter(|it| !known.contains(&it.value.as_str())).map(|it| UnknownKey {
        nearest: nearest(&it.value, known.iter().copied()),
        line: it.referenced.line(),
        key: it.value,
    });
    Ok((deserialize(text)?, unknown.collect()))
}

/// For a mapping of lists: the line on which each item of each list begins.
pub fn lines_of_lists(text: &str) -> BTreeMap<String, Vec<u64>> {
    let lists: BTreeMap<String, Option<Vec<Spanned<IgnoredAny>>>> = deserialize(text).unwrap_or_default();
    let lines = |items: Option<Vec<Spanned<_>>>| items.iter().flatten().map(|it| it.referenced.line()).collect();
    lists.into_iter().map(|(key, items)| (key, lines(items))).collect()
}

pub fn text(value: &impl serde::Serialize) -> anyhow::Result<String> {
    Ok(serde_saphyr::to_string(value)?)
}

fn deserialize<T: DeserializeOwned + Default>(text: &str) -> Result<T, Mistake> {
    if text.trim().is_empty() {
        return Ok(T::default());
    }
    let read = serde_saphyr::from_str_with_options::<Option<T>>(text, options(text.len()));
    read.map(Option::unwrap_or_default).map_err(|error| {
        let why = error.to_string();
        // The line is told once.
        let why = why.rsplit_once(" at line ").map_or(&*why, |it| it.0);
        let why = if why.contains("null into string") { "an entry is empty: remove it" } else { why }.to_owned();
        Mistake { line: error.location().map(|it| it.line()), why }
    })
}

/// A file of any size can be read, and aliases cannot make it take memory out of proportion to its size.
fn options(file_bytes: usize) -> serde_saphyr::Options {
    let events = BASE_EVENTS + EVENTS_PER_BYTE * file_bytes;
    let budget = serde_saphyr::budget! {
        max_events: events,
        max_nodes: events,
        max_aliases: events,
        max_anchors: events,
        max_merge_keys: events,
        max_recorded_anchor_events: events,
        max_total_scalar_bytes: BYTES_PER_EVENT * events,
        enforce_alias_anchor_ratio: false,
    };
    let alias_limits = serde_saphyr::alias_limits! { max_total_replayed_events: events };
    // A snippet would show secrets.
    serde_saphyr::options! { with_snippet: false, budget: budget, alias_limits: alias_limits }
}

/// The keys of a mapping.
#[derive(Default)]
struct Keys(Vec<Spanned<String>>);

impl<'de> Deserialize<'de> for Keys {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Keys, D::Error> {
        deserializer.deserialize_map(Keys::default())
    }
}

impl<'de> Visitor<'de> for Keys {
    type Value = Keys;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("lines such as `key: value`")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Keys, A::Error> {
        while let Some((key, IgnoredAny)) = map.next_entry()? {
            self.0.push(key);
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_entries_may_share_one_anchor() {
        let text = "topics:\n  - &usual {queues: 4}\n".to_owned() + &"  - {<<: *usual, perm: 6}\n".repeat(11_000);
        let file: BTreeMap<String, Vec<BTreeMap<String, i32>>> = deserialize(&text).unwrap();
        assert_eq!(file["topics"].iter().filter(|topic| topic["queues"] == 4).count(), 11_001);
    }

    #[test]
    fn a_long_file_is_read() {
        let list: Vec<IgnoredAny> = deserialize(&"- []\n".repeat(BASE_EVENTS / 2)).unwrap();
        assert_eq!(list.len(), BASE_EVENTS / 2);
    }

    #[test]
    fn aliases_cannot_make_a_short_file_huge() {
        let level = |level: usize| format!("- &a{level} [{}]\n", format!("*a{}, ", level - 1).repeat(10));
        let text = "- &a0 [x]\n".to_owned() + &String::from_iter((1..10).map(level));
        let why = deserialize::<serde_json::Value>(&text).unwrap_err().why;
        assert!(why.contains("budget") || why.contains("limit"), "{why}");
    }
}
