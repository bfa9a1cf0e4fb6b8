//! Checks that names use the terms of docs/GLOSSARY.md, which RocketMQ, Kafka or Raft use, too.

use crate::{assert_none, files, name, read, root};
use std::path::Path;

/// Words that only this project used in names, and what to write instead.
const REPLACED: [(&str, &str); 26] = [
    ("agenda", "deadlines"),
    ("allegiance", "owner"),
    ("complain", "warn"),
    ("custody", "owner"),
    ("errand", "request"),
    ("farewell", "graceful close"),
    ("frontier", "confirm offset, pending acks"),
    ("goodbye", "graceful stop"),
    ("holders", "replica versions"),
    ("judge", "check"),
    ("knock", "probe"),
    ("lanes", "queue"),
    ("mend", "repair"),
    ("mending", "repair"),
    ("outside", "environment"),
    ("parked", "waiting"),
    ("patience", "timeout"),
    ("pulse", "heartbeat, replica status"),
    ("standstill", "pause"),
    ("story", "event log"),
    ("surroundings", "environment"),
    ("tenure", "mastership"),
    ("throttle", "log limiter"),
    ("verdict", "result, decision"),
    ("wish", "candidate"),
    ("witness", "indirect check"),
];
/// Names on the wire and in configuration files. They stay as users know them.
const KEPT: [&str; 1] = ["witness_wait_mills"];
/// Names of tests are sentences, so names with this many words and more are not checked.
const SENTENCE: usize = 4;

#[test]
fn names_avoid_the_words_that_were_replaced() {
    let mut findings = Vec::new();
    for path in files(root(), ".rs") {
        let stem = path.file_stem().and_then(|it| it.to_str()).unwrap_or_default();
        findings.extend(replaced(stem).map(|advice| format!("{}: {advice}", name(&path))));
        findings.extend(in_declarations(&path));
    }
    assert_none(findings);
}

fn in_declarations(path: &Path) -> Vec<String> {
    let text = read(path);
    let lines = text.lines().enumerate();
    let all =
        lines.flat_map(|(number, line)| declared(line).into_iter().chain(typed(line)).map(move |it| (number + 1, it)));
    let short = all.filter(|(_, declared)| words(declared).len() < SENTENCE && !KEPT.contains(declared));
    let found = short.filter_map(|(number, declared)| Some((number, declared, replaced(declared).next()?)));
    found.map(|(number, declared, advice)| format!("{}:{number}: `{declared}`: {advice}", name(path))).collect()
}

/// Returns the name that a line declares, if it declares a type, a function, a module or a constant.
fn declared(line: &str) -> Option<&str> {
    const KINDS: [&str; 8] = ["struct", "enum", "trait", "type", "fn", "mod", "const", "static"];
    const BEFORE: [&str; 6] = ["pub", "pub(crate)", "pub(super)", "async", "unsafe", "const"];
    let mut parts = line.split_whitespace().skip_while(|it| BEFORE.contains(it) && !line.contains(": "));
    let kind = parts.next().filter(|it| KINDS.contains(it));
    let rest = kind.and(parts.next())?;
    Some(rest.split(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default())
}

/// Returns the fields and parameters that a line declares: the names before a type.
fn typed(line: &str) -> impl Iterator<Item = &str> {
    let line = line.trim_start();
    let is_field = line.starts_with(|it: char| it.is_alphabetic()) && line.ends_with(',') && !line.contains('"');
    let parts = line.split(": ").filter(move |_| is_field || declared(line).is_some());
    let names = parts.map(|it| it.rsplit(|it: char| !it.is_alphanumeric() && it != '_').next().unwrap_or_default());
    names.filter(|it| !it.is_empty())
}

fn replaced(name: &str) -> impl Iterator<Item = String> {
    let words = words(name);
    let found = REPLACED.into_iter().filter(move |(word, _)| words.iter().any(|it| it == word));
    found.map(|(word, instead)| format!("instead of `{word}` write: {instead} (docs/GLOSSARY.md)"))
}

/// Splits a name into lower-case words: `ReplicaStatus` and `replica_status` into `replica` and `status`.
fn words(name: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut lower = false;
    for letter in name.chars() {
        if letter == '_' || (letter.is_uppercase() && lower) {
            words.push(String::new());
        }
        if letter != '_' {
            words.last_mut().expect("there is one").extend(letter.to_lowercase());
        }
        lower = letter.is_lowercase();
    }
    words
}

#[test]
fn words_are_found_in_names_of_either_kind() {
    assert_eq!(words("ReplicaStatus"), ["replica", "status"]);
    assert_eq!(words("SAY_AGAIN"), ["say", "again"]);
    assert_eq!(declared("    pub(crate) async fn ask(&self)"), Some("ask"));
    assert_eq!(declared("pub struct Raft<T> {"), Some("Raft"));
    assert_eq!(declared("    pub const fn new() -> Raft {"), Some("new"));
    assert_eq!(declared("const TIMEOUT: u64 = 3;"), Some("TIMEOUT"));
    assert_eq!(declared("// fn in a comment"), None);
    assert!(typed("fn wait(&self, patience: Duration) {").any(|it| it == "patience"));
    assert!(typed("    pub patience: Duration,").any(|it| it == "patience"));
    assert_eq!(typed("// of patience: a comment,").next(), None);
    assert_eq!(replaced("WitnessList").count(), 1);
}
