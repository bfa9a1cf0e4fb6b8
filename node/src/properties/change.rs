//! Settings that an operator changes while the server runs (`updateBrokerConfig` and its like).

use super::lines::{self, Setting};
use super::mistake::Mistake;
use super::text::Entry;
use super::{Origin, Sources, list, print, read, refused_entry, spelling, value};
use crate::access;
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeSet;

/// Most bytes of a request. All keys of a server together have fewer.
const LARGEST_REQUEST: usize = 64 << 10;

/// Keys of the process itself. No request changes them, nor those for access and TLS.
const BLACK_LIST: [&str; 7] = [
    "authenticationEnabled",
    "authorizationEnabled",
    "brokerConfigPath",
    "configBlackList",
    "configStorePath",
    "kvConfigPath",
    "rocketmqHome",
];

/// Why an operator's request has changed no setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotChanged {
    /// RocketMQ's words.
    #[error("Can not update config in black list.")]
    BlackListed,
    #[error("nothing was changed: `{0}` {how}", how = how_to_change(.0))]
    ReadAtStart(String),
    #[error("nothing was changed: {0}")]
    Unfit(String),
}

fn how_to_change(key: &str) -> &'static str {
    match key {
        "dLegerPeers" => {
            "is read only at the start, and a longer list can begin a second group; see \"To grow a group\" in \
             docs/DEPLOYMENT.md"
        }
        _ => "is read only at the start; write it into the server's file and start it again",
    }
}

/// Changes settings as an operator's request asks for it, in `key=value` lines. Returns the new configuration, and
/// these settings. Fails for a key that is not `is_changeable`, or is in the black list, to which `black_list`
/// (`configBlackList`) adds.
pub fn update<T: DeserializeOwned + Serialize>(
    current: &T,
    request: &str,
    black_list: &str,
    is_changeable: impl Fn(&str) -> bool,
) -> Result<(T, Vec<(String, String)>), NotChanged> {
    let changes = Changes::read(request).map_err(NotChanged::Unfit)?;
    if changes.pairs().any(|(key, _)| is_black_listed(key, black_list)) {
        return Err(NotChanged::BlackListed);
    }
    let changed = changes.apply(current).map_err(NotChanged::Unfit)?;
    if let Some((key, _)) = changes.pairs().find(|(key, _)| !is_changeable(key)) {
        return Err(NotChanged::ReadAtStart(key.to_owned()));
    }
    Ok((changed, changes.pairs().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()))
}

/// `current` with these keys and values. Fails with words for the operator if one of them is wrong.
pub fn with_settings<T: DeserializeOwned + Serialize>(
    current: &T,
    settings: impl IntoIterator<Item = (String, String)>,
) -> Result<T, String> {
    let setting = |(key, value): (String, String)| Setting::new(Origin::CommandLine, &key, &value);
    Changes(settings.into_iter().map(setting).collect()).apply(current)
}

/// Whether a request may write a key into the server's file, for its next start. It may not name a path, change who is
/// let in, or make the server another one than its store remembers.
pub fn may_be_saved(key: &str) -> bool {
    const BY_HAND: &[&str] = &[
        "aclEnable",
        "authenticationWhitelist",
        "authorizationWhitelist",
        "bindAddress",
        "brokerClusterName",
        "brokerId",
        "brokerName",
        "dLegerGroup",
        "dLegerPeers",
        "dLegerSelfId",
        "enableControllerInNamesrv",
        "enableControllerMode",
        "enableDLegerCommitLog",
        "haTrustedAddresses",
        "migrateAuthFromV1Enabled",
    ];
    !BY_HAND.contains(&key) && !print::is_secret(key) && !value::is_path(key)
}

/// Tells an operator which of the settings wait for the next start. `None` if none does.
pub fn saved_for_restart(settings: &[(String, String)], is_read_anew: impl Fn(&str) -> bool) -> Option<String> {
    let late: Vec<_> = settings.iter().filter(|it| !is_read_anew(&it.0)).map(|it| format!("`{}`", it.0)).collect();
    (!late.is_empty())
        .then(|| format!("{} is saved, and takes effect when the server is started again", late.join(", ")))
}

fn is_black_listed(key: &str, added: &str) -> bool {
    let is_for_access = || print::fields(&access::Settings::default()).iter().any(|it| it.0 == key);
    // With these a request could switch encryption off, or send the whole log elsewhere.
    let is_for_secrecy = ["tls.", "haTlsMode", "objectStore", "tieredStor"].iter().any(|start| key.starts_with(start));
    BLACK_LIST.contains(&key) || is_for_secrecy || list(added).any(|it| it == key) || is_for_access()
}

/// The settings of a request, as its text has them.
struct Changes(Vec<Setting>);

impl Changes {
    /// Reads `key=value` lines. Fails if one of them is no setting, or repeats a key.
    fn read(text: &str) -> Result<Changes, String> {
        if text.len() > LARGEST_REQUEST {
            return Err(format!("settings of {} bytes: want at most {LARGEST_REQUEST}", text.len()));
        }
        let mut seen = BTreeSet::new();
        let settings = lines::settings("", text).into_iter().map(|line| match line {
            Ok(Setting { doubtful: Some(line), .. }) => Err(format!("`{line}`: want key=value")),
            Ok(Setting { key, .. }) if !seen.insert(key.clone()) => Err(format!("`{key}` is there twice: remove one")),
            Ok(setting) => Ok(Setting { origin: Origin::CommandLine, ..setting }),
            Err(mistake) => Err(mistake.text),
        });
        settings.collect::<Result<_, _>>().map(Changes)
    }

    /// Keys and values, in the order of the text.
    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|it| (it.key.as_str(), it.value.as_str()))
    }

    /// `current` with these settings. Fails with words for the operator if a key is unknown or a value is wrong. Fields
    /// that are no keys get their defaults.
    fn apply<T: DeserializeOwned + Serialize>(&self, current: &T) -> Result<T, String> {
        let known = print::fields(current);
        let names = || known.iter().map(|it| it.0.as_str());
        if let Some((key, _)) = self.pairs().find(|(key, _)| names().all(|it| it != *key)) {
            let nearest = spelling::nearest(key, names()).map(|it| format!(" (did you mean `{it}`?)"));
            return Err(format!("this server has no key `{key}`{}", nearest.unwrap_or_default()));
        }
        let (sources, mut mistakes) = (Sources { settings: self.0.clone(), ..Sources::default() }, Vec::new());
        let (entries, _) = sources.entries(&known, &mut mistakes);
        if let Some(Mistake { text, .. }) = mistakes.into_iter().next() {
            return Err(text);
        }
        read::<T>(&known, &entries).map_err(|refused| {
            let at = refused_entry::<T>(&refused, &known, &entries);
            let entry: Option<&Entry> = at.and_then(|it| entries.get(it));
            entry.map_or_else(|| refused.want.clone(), |it| it.mistake(&refused.want).text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::Deserialize;

    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all = "camelCase", default)]
    struct Config {
        file_reserved_time: u64,
        trace_on: bool,
        broker_name: Option<String>,
    }

    #[test]
    fn no_request_changes_who_may_change_what() {
        for key in ["configBlackList", "tls.enable", "controllerSecretKey", "publishedAddresses", "mine"] {
            assert!(is_black_listed(key, "other; mine"), "{key}");
        }
        assert!(!is_black_listed("fileReservedTime", "other; mine"));
    }

    #[test]
    fn a_very_long_key_is_compared_with_none() {
        let key = "k".repeat(101);
        assert_eq!(spelling::nearest(&key, [key.as_str()].into_iter()), None);
    }

    #[test]
    fn all_settings_are_changed_or_none() {
        let current = Config { file_reserved_time: 72, trace_on: true, broker_name: Some("a".into()) };
        let changed = |text: &str| Changes::read(text).and_then(|it| it.apply(&current));
        let wanted = Config { file_reserved_time: 24, trace_on: true, broker_name: None };
        assert_eq!(changed("# words\nfileReservedTime = 24\nbrokerName=\n"), Ok(wanted));
        for (text, why) in [
            ("traceOn=false\nfileReservedTime=long", "`fileReservedTime=long`: want an integer"),
            ("traceOn=perhaps", "`traceOn=perhaps`: want true or false"),
            ("fileReservdTime=1", "this server has no key `fileReservdTime` (did you mean `fileReservedTime`?)"),
            ("traceOn=true\ntraceOn=true", "`traceOn` is there twice: remove one"),
            (&"k".repeat(70_000), "settings of 70000 bytes: want at most 65536"),
            ("color=red", "this server has no key `color`"),
            ("no line at all", "`no line at all`: want key=value"),
        ] {
            assert_eq!(changed(text), Err(why.to_owned()), "{text}");
        }
    }
}
