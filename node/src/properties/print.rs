//! Prints a configuration as text that [`super::parse`] reads.

use super::Loaded;
use super::mistake::Origin;
use serde::Serialize;
use serde_json::Value;

/// The printed origin of settings that have their defaults.
pub const DEFAULTS: &str = "defaults";

/// The printed value of secrets.
pub const HIDDEN: &str = "******";

/// Whether the value of this key must not be shown.
pub fn is_secret(key: &str) -> bool {
    ["secretkey", "keypassword", "credentials", "authenticationuser", "proxyuser"]
        .iter()
        .any(|it| key.to_ascii_lowercase().ends_with(it))
}

/// The configuration in force, as `key=value` lines in the struct's order. Secrets are hidden.
pub fn print<T: Serialize>(config: &T) -> String {
    lines(config).map(|(key, value)| shown(&key, &value)).collect()
}

/// As [`print`], but with the secrets. Write this text only to a file that no other user can read.
pub fn print_with_secrets<T: Serialize>(config: &T) -> String {
    lines(config).map(|(key, value)| format!("{key}={value}\n")).collect()
}

/// As [`print`], but grouped by origin. A comment above each group names the origin, and the defaults come last.
pub fn print_with_origins<T: Serialize>(loaded: &Loaded<T>) -> String {
    let source = |key: &str| match loaded.origins.get(key) {
        Some(Origin::Line { path, .. }) => path.to_string(),
        Some(other) => other.to_string(),
        None => DEFAULTS.to_owned(),
    };
    let mut sections: Vec<(String, String)> = Vec::new();
    for (key, value) in lines(&loaded.config) {
        let source = source(&key);
        let line = shown(&key, &value);
        match sections.iter_mut().find(|it| it.0 == source) {
            Some((_, lines)) => lines.push_str(&line),
            None => sections.push((source, line)),
        }
    }
    sections.sort_by_key(|it| it.0 == DEFAULTS);
    sections.iter().map(|(source, lines)| format!("# {source}\n{lines}")).collect()
}

fn shown(key: &str, value: &str) -> String {
    let value = if is_secret(key) && !value.is_empty() { HIDDEN } else { value };
    format!("{key}={value}\n")
}

fn lines<T: Serialize>(config: &T) -> impl Iterator<Item = (String, String)> {
    let text = |value: Value| match value {
        Value::Null => String::new(),
        Value::String(text) => escaped(&text),
        other => other.to_string(),
    };
    fields(config).into_iter().map(move |(key, value)| (key, text(value)))
}

/// Escapes a value as a file needs it.
pub(super) fn escaped(value: &str) -> String {
    let one = |it: char| match it {
        '\\' => "\\\\".to_owned(),
        // Four digits are enough for every control character.
        it if it.is_control() => format!("\\u{:04X}", it as u32),
        it => it.to_string(),
    };
    value.chars().map(one).collect()
}

/// The struct's keys in order, with their values.
pub(super) fn fields<T: Serialize>(config: &T) -> Vec<(String, Value)> {
    match serde_json::to_value(config) {
        Ok(Value::Object(fields)) => fields.into_iter().collect(),
        _ => panic!("a configuration is a struct of plain values: {}", std::any::type_name::<T>()),
    }
}
