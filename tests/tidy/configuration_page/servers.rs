//! What each server's own code says about its keys.

use super::fields::{self, Field};
use baton::Program;
use baton::ignored_keys;
use node::properties::Sources;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

pub(super) struct Server {
    pub(super) program: Program,
    pub(super) name: &'static str,
    /// The fields of its own `Config`.
    pub(super) own: Vec<Field>,
    /// All keys that the server reads, with their defaults.
    pub(super) defaults: Map<String, Value>,
    /// Whether a change of the key has an effect while the server runs.
    pub(super) is_live: fn(&str) -> bool,
    /// Returns what the server complains about in a file.
    complaints: fn(&str) -> Vec<String>,
    /// Files that the server accepts. A line with the key is added to each, because some keys are checked only beside
    /// others.
    files: &'static [&'static str],
}

/// If a key has limits, no server accepts all of these values.
const VALUES: [&str; 4] = ["0", "9000000000000000000", "-1", "?"];

impl Server {
    pub(super) fn all() -> [Server; 3] {
        let broker = Server {
            program: Program::Broker,
            name: "mqbroker",
            own: fields::of_server("broker/config/src/keys.rs"),
            defaults: keys(&broker::Config::default()),
            is_live: broker::Config::is_read_anew,
            complaints: |file| complaints(file, |it: &broker::Config| it.problems().iter().map(text).collect()),
            files: &["enableControllerMode=true\nbrokerName=a\ncontrollerAddr=a:1\n"],
        };
        let controller = Server {
            program: Program::Controller,
            name: "mqcontroller",
            own: fields::of_server("controller/src/config.rs"),
            defaults: keys(&controller::Config::default()),
            is_live: controller::Config::is_read_anew,
            complaints: |file| complaints(file, controller::Config::problems),
            files: &["controllerDLegerPeers=n0-a:1\ncontrollerDLegerSelfId=n0\n", "controllerType=jRaft\n"],
        };
        let namesrv = Server {
            program: Program::Namesrv,
            name: "mqnamesrv",
            own: fields::of_server("namesrv/src/config.rs"),
            defaults: keys(&namesrv::Config::default()),
            is_live: namesrv::Config::is_read_anew,
            complaints: |file| complaints(file, namesrv::Config::problems),
            files: &[""],
        };
        [broker, controller, namesrv]
    }

    /// Returns the server's own fields, and those that it shares with others.
    pub(super) fn fields(&self) -> Vec<Field> {
        self.own.iter().cloned().chain(fields::shared().into_iter().flatten()).collect()
    }

    pub(super) fn default(&self, field: &Field) -> String {
        let value = &self.defaults[&field.key];
        match &field.default {
            Some(words) if fields::is_unset(value) => words.clone(),
            _ => with_unit(&plain(value), field),
        }
    }

    /// Returns the values that the server allows, as it says when it refuses one. Returns nothing for `true` or
    /// `false`, which the default shows, and if every value of the default's kind is allowed.
    pub(super) fn allowed(&self, field: &Field) -> String {
        let lines = VALUES.iter().map(|value| format!("{}={value}\n", field.key));
        let mut answers = lines.flat_map(|line| self.files.iter().map(move |file| format!("{file}{line}")));
        let wanted = answers.find_map(|file| (self.complaints)(&file).iter().find_map(|it| wanted(it, &field.key)));
        let wanted = wanted.unwrap_or_default();
        let wanted = ["milliseconds, ", "bytes, ", "an integer from "]
            .iter()
            .fold(wanted.as_str(), |text, prefix| text.strip_prefix(prefix).unwrap_or(text));
        let every = [format!("0 to {}", u64::MAX), format!("{} to {}", i32::MIN, i32::MAX)];
        let is_evident = ["true or false", "an integer"].contains(&wanted) || every.iter().any(|it| it == wanted);
        if is_evident { String::new() } else { wanted.to_owned() }
    }

    /// Returns what RocketMQ does with the key.
    pub(super) fn rocketmq(&self, field: &Field) -> String {
        let theirs = ignored_keys::rocketmq(self.program).find(|it| it.0 == field.key);
        match (&field.rocketmq, theirs) {
            (Some(words), _) => words.clone(),
            (None, None) => "no such key".to_owned(),
            (None, Some((_, theirs))) => {
                let value = &self.defaults[&field.key];
                let ours = match &field.default {
                    Some(words) if fields::is_unset(value) => words.replace('`', ""),
                    _ => text(value.as_str().unwrap_or(&value.to_string())),
                };
                match theirs {
                    _ if theirs == ours || (theirs.is_empty() && ours == "none") => String::new(),
                    "" => "default: none".to_owned(),
                    words if words.contains(' ') => format!("default: {words}"),
                    other => format!("default: {}", with_unit(&plain(&other.into()), field)),
                }
            }
        }
    }
}

/// Returns the text behind "want" in a complaint about this key, without the advice after it.
fn wanted(complaint: &str, key: &str) -> Option<String> {
    let about = complaint.strip_prefix('`')?.split(['`', '=']).next()?;
    let (_, wanted) = complaint.split_once(": want ").filter(|_| about == key)?;
    Some(wanted.split("; ").next()?.split(". ").next()?.to_owned())
}

fn with_unit(value: &str, field: &Field) -> String {
    field.unit.as_ref().map_or_else(|| value.to_owned(), |unit| format!("{value} {unit}"))
}

fn plain(value: &Value) -> String {
    format!("`{}`", value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

fn text(string: impl ToString) -> String {
    string.to_string()
}

fn keys<T: Serialize>(config: &T) -> Map<String, Value> {
    serde_json::to_value(config).and_then(serde_json::from_value).expect("a configuration is a struct")
}

fn complaints<T>(file: &str, problems: impl Fn(&T) -> Vec<String>) -> Vec<String>
where
    T: DeserializeOwned + Serialize + Default,
{
    let mut sources = Sources::default();
    sources.text("probe", file);
    let read = sources.read::<T>();
    read.mistakes.into_iter().map(|it| it.text).chain(problems(&read.config)).collect()
}
