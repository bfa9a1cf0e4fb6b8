//! The keys that earlier releases have had. Ignoring one like an unknown key would silently drop what it asks for.

use super::mistake::Mistake;
use super::text::Entry;

pub(super) struct RemovedKey {
    key: &'static str,
    /// Its last default. `-p` has printed that into many files, and it asks for nothing.
    default: &'static str,
    upgrade_step: &'static str,
}

const REMOVED_KEYS: [RemovedKey; 2] = [
    RemovedKey {
        key: "enableFailoverAlias",
        default: "false",
        upgrade_step: "give the clients `mqproxy`, or the brokers `--supervised`. Then restart all brokers of the \
                       earlier release with `enableFailoverAlias=false`, which moves keys between queues once",
    },
    RemovedKey {
        key: "failoverAliasDrainMillis",
        default: "31000",
        upgrade_step: "delete the line, because there are no failover aliases for which a broker would wait",
    },
];

impl RemovedKey {
    pub(super) fn named(key: &str) -> Option<&'static RemovedKey> {
        REMOVED_KEYS.iter().find(|removed| removed.key.eq_ignore_ascii_case(key))
    }

    /// Returns a remark if the entry has the default, and fails otherwise.
    pub(super) fn check(&self, entry: &Entry) -> Result<String, Mistake> {
        let RemovedKey { key, default, upgrade_step } = self;
        if entry.value.is_empty() || entry.value.eq_ignore_ascii_case(default) {
            return Ok(format!("{}: `{key}` was removed, and the line can go", entry.origin));
        }
        let text = format!("`{key}` was removed. Upgrade step: {upgrade_step}");
        Err(Mistake { origin: Some(entry.origin.clone()), text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::properties::parse;

    #[derive(Debug, Default, serde::Serialize, serde::Deserialize)]
    struct Config {
        port: u16,
    }

    #[test]
    fn a_removed_key_fails_with_its_upgrade_step_unless_it_has_its_default() {
        for RemovedKey { key, default, upgrade_step } in REMOVED_KEYS {
            let refused = parse::<Config>("a.conf", &format!("port=1\n{key}=true\n")).unwrap_err().to_string();
            assert_eq!(refused, format!("a.conf:2: `{key}` was removed. Upgrade step: {upgrade_step}"));

            let loaded = parse::<Config>("a.conf", &format!("port=1\n{key}={default}\n")).unwrap();
            assert_eq!(loaded.remarks, [format!("a.conf:2: `{key}` was removed, and the line can go")]);
            assert_eq!((loaded.config.port, loaded.unknown), (1, Vec::new()));
        }
    }

    #[test]
    fn the_last_line_of_a_removed_key_counts() {
        assert!(parse::<Config>("a.conf", "enableFailoverAlias=true\nenableFailoverAlias=false\n").is_ok());
    }
}
