//! RocketMQ's `key=value` configuration files, read into a serde struct.
//!
//! ```text
//! file ── text_file ──▶ text ── lines ──▶ settings ── spelling, value ──▶ entries ── text (serde) ──▶ struct
//! ```
//! The syntax is that of `java.util.Properties`. The types of the struct's fields define the allowed values. All
//! mistakes of a file are reported at once, each with its line. An unknown key is no mistake, because programs of
//! several kinds may share a file. Only one that begins with `tls.` is, or one that Baton has removed. Begin with
//! [`Sources`].

mod change;
mod edit;
mod lines;
mod mistake;
mod print;
mod removed;
mod spelling;
mod text;
mod value;

pub use change::{NotChanged, may_be_saved, saved_for_restart, update, with_settings};
pub use edit::write_settings;
pub use mistake::{Mistake, Mistakes, Origin, Origins, with_origins};
pub use print::{DEFAULTS, HIDDEN, is_secret, print, print_with_origins, print_with_secrets};
pub use spelling::nearest;
pub use value::{list, path_problem};

use lines::Setting;
use removed::RemovedKey;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;
use text::{Entry, Refused};

/// A setting that the struct has no field for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownKey {
    pub origin: Origin,
    pub key: String,
    pub value: String,
    /// The known key that is most similar.
    pub nearest: Option<String>,
}

/// A configuration, with the origin of its values and its mistakes.
#[derive(Clone, Debug)]
pub struct Loaded<T> {
    pub config: T,
    pub unknown: Vec<UnknownKey>,
    /// Other surprises, as sentences: a key that stands twice, a file without settings.
    pub remarks: Vec<String>,
    /// The origin of each key that was given a value. All others have their defaults.
    pub origins: Origins,
    /// Values that cannot be read. `config` has the defaults instead.
    pub mistakes: Vec<Mistake>,
}

impl<T> Loaded<T> {
    /// Adds `problems`, which a caller finds by comparing values. Each begins with its key in backquotes. The other
    /// keys that it names get their lines, too. Fails if there is any mistake.
    pub fn checked(mut self, problems: impl IntoIterator<Item = String>) -> Result<Loaded<T>, Mistakes> {
        let unread = self.mistakes.iter().filter_map(|it| it.key()).map(str::to_owned).collect::<Vec<_>>();
        for text in problems {
            let key = mistake::first_key(&text).unwrap_or_default();
            // An unreadable value was replaced by the default. A problem with that default is none of the file's.
            if !unread.iter().any(|it| it == key) {
                let text = mistake::with_other_origins(&text, &self.origins, key);
                self.mistakes.push(Mistake { origin: self.origins.get(key).cloned(), text });
            }
        }
        self.mistakes.sort_by_key(Mistake::line);
        if self.mistakes.is_empty() { Ok(self) } else { Err(Mistakes::new(self.mistakes)) }
    }
}

/// The settings of all sources. A later source overrides an earlier one.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    settings: Vec<Setting>,
    remarks: Vec<String>,
    mistakes: Vec<Mistake>,
}

impl Sources {
    /// Adds the value of an environment variable for `key`. An empty value in a later source does not override it.
    pub fn variable(&mut self, name: &'static str, key: &str) {
        if let Some(value) = std::env::var(name).ok().filter(|it| !it.trim().is_empty()) {
            self.settings.push(Setting::new(Origin::Variable(name), key, &value));
        }
    }

    /// Adds the settings of a file. Fails only if the file cannot be read as text: [`Sources::read`] reports other
    /// mistakes.
    pub fn file(&mut self, path: &Path) -> Result<(), Mistake> {
        let name = path.display().to_string();
        let cannot_read = |why: String| Mistake { origin: None, text: format!("{name}: cannot read: {why}") };
        let text = crate::text_file::read(path).map_err(|e| cannot_read(e.to_string()))?;
        // A supervisor's next process reads the file again. It must not go on with defaults.
        if text.trim().is_empty() && std::fs::metadata(path).is_ok_and(|it| it.file_type().is_fifo()) {
            let why = "it is a pipe without text. A pipe can be read only once: write the settings into a file";
            return Err(cannot_read(why.to_owned()));
        }
        let before = self.settings.len();
        self.text(&name, &text);
        if self.settings.len() == before && self.mistakes.is_empty() {
            self.remarks.push(format!("{name}: there is no setting in it: everything has its default"));
        }
        Ok(())
    }

    /// Adds the settings in `text`. Mistakes name it `path`.
    pub fn text(&mut self, path: &str, text: &str) {
        for line in lines::settings(path, text) {
            match line {
                Ok(setting) => self.settings.push(setting),
                Err(mistake) => self.mistakes.push(mistake),
            }
        }
    }

    pub fn argument(&mut self, key: &str, value: &str) {
        self.setting(Origin::CommandLine, key, value);
    }

    /// Adds a setting of a file that has another syntax.
    pub fn setting(&mut self, origin: Origin, key: &str, value: &str) {
        self.settings.push(Setting::new(origin, key, value));
    }

    pub fn remark(&mut self, remark: String) {
        self.remarks.push(remark);
    }

    pub fn has(&self, key: &str) -> bool {
        self.settings.iter().any(|it| it.key == key)
    }

    /// Reads the settings over `T::default()`. Fields may be integers, floats, bool (`true`/`false`), String, `Option`
    /// of them, unit enums (by their serde names), and flattened structs of these. Serde aliases do not work.
    pub fn read<T: DeserializeOwned + Serialize + Default>(&self) -> Loaded<T> {
        let defaults = print::fields(&T::default());
        let mut mistakes = self.mistakes.clone();
        let (mut entries, remarks) = self.entries(&defaults, &mut mistakes);
        let config = loop {
            match read::<T>(&defaults, &entries) {
                Ok(config) => break config,
                Err(refused) => match refused_entry::<T>(&refused, &defaults, &entries) {
                    Some(at) => mistakes.push(entries.remove(at).mistake(&refused.want)),
                    None => {
                        mistakes.push(Mistake { origin: None, text: refused.want });
                        break T::default();
                    }
                },
            }
        };
        let unknown = entries.iter().filter(|it| it.is_unknown()).map(|it| it.unknown(&defaults)).collect();
        let known = entries.iter().filter(|it| !it.is_unknown());
        let origins = known.map(|it| (it.key.clone(), it.origin.clone())).collect();
        Loaded { config, unknown, remarks, origins, mistakes }
    }

    /// Returns one entry per key, and the remarks. The last entry counts, as in Java, but an empty value does not
    /// override an environment variable.
    fn entries(&self, defaults: &[(String, Value)], mistakes: &mut Vec<Mistake>) -> (Vec<Entry>, Vec<String>) {
        let (mut entries, mut remarks) = (Vec::<Entry>::new(), self.remarks.clone());
        for setting in &self.settings {
            let entry = Entry::new(setting, defaults);
            if let Some(mistake) = entry.oddity(setting, defaults) {
                mistakes.push(mistake);
                continue;
            }
            if let Some(at) = entries.iter().position(|it| it.key == entry.key) {
                if matches!(entries[at].origin, Origin::Variable(_)) && entry.value.is_empty() {
                    continue;
                }
                let earlier = entries.remove(at);
                remarks.extend(earlier.replaced_by(&entry));
            }
            entries.push(entry);
        }
        entries.retain(|entry| {
            let Some(removed) = RemovedKey::named(&entry.key) else { return true };
            match removed.check(entry) {
                Ok(remark) => remarks.push(remark),
                Err(mistake) => mistakes.push(mistake),
            }
            false
        });
        (entries, remarks)
    }
}

/// Reads `path` over `T::default()`, or only the defaults without a path. Fails with all mistakes of the file.
pub fn load<T: DeserializeOwned + Serialize + Default>(path: Option<&Path>) -> Result<Loaded<T>, Mistakes> {
    let mut sources = Sources::default();
    if let Some(path) = path {
        sources.file(path).map_err(|it| Mistakes::new(vec![it]))?;
    }
    sources.read().checked([])
}

/// As [`load`], but from text. Mistakes name it `path`.
pub fn parse<T: DeserializeOwned + Serialize + Default>(path: &str, text: &str) -> Result<Loaded<T>, Mistakes> {
    let mut sources = Sources::default();
    sources.text(path, text);
    sources.read().checked([])
}

/// Reads the entries over the defaults.
fn read<T: DeserializeOwned>(defaults: &[(String, Value)], entries: &[Entry]) -> Result<T, Refused> {
    let kept = defaults.iter().filter(|(key, _)| entries.iter().all(|it| it.key != *key));
    T::deserialize(text::Fields::new(kept, entries))
}

/// The index of the refused entry. A struct that is flattened into another does not name the entry, so each one is
/// tried alone.
fn refused_entry<T: DeserializeOwned>(
    refused: &Refused,
    defaults: &[(String, Value)],
    entries: &[Entry],
) -> Option<usize> {
    let alone = |it: &Entry| it.is_known() && read::<T>(defaults, std::slice::from_ref(it)).is_err();
    let named = refused.key.as_ref().and_then(|key| entries.iter().position(|it| it.key == *key));
    named.or_else(|| entries.iter().position(alone))
}

#[cfg(test)]
mod tests;
