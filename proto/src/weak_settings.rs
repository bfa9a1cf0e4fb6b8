//! The settings of a broker that can lose what the defaults keep. The broker's start and `mqadmin doctor` name them,
//! because a file that RocketMQ has written has most of them without anybody's choice.

#[derive(Debug, PartialEq, Eq)]
pub struct WeakSetting {
    /// A name for scripts.
    pub check: &'static str,
    pub key: &'static str,
    pub value: &'static str,
    pub loss: &'static str,
    /// The safe value, which is the default in Baton.
    pub safe: &'static str,
    scope: Scope,
}

/// The brokers in which a setting has an effect.
#[derive(Debug, PartialEq, Eq)]
enum Scope {
    All,
    /// Their masters are elected.
    Elected,
    /// They have separate controllers. The size of a DLedger group decides how many copies it keeps.
    Controlled,
}

const WEAK_SETTINGS: [WeakSetting; 6] = [
    WeakSetting {
        check: "async-flush",
        key: "flushDiskType",
        value: "ASYNC_FLUSH",
        loss: "a power failure loses the acknowledged messages of the last half second, and consumers skip as many",
        safe: "SYNC_FLUSH",
        scope: Scope::All,
    },
    WeakSetting {
        check: "relaxed",
        key: "allAckInSyncStateSet",
        value: "false",
        loss: "a failover can lose acknowledged messages",
        safe: "true",
        scope: Scope::Controlled,
    },
    WeakSetting {
        check: "lone-copy",
        key: "minInSyncReplicas",
        value: "1",
        loss: "a master whose slaves are all away acknowledges alone, and these messages are lost with its disk",
        safe: "2 in a set of three",
        scope: Scope::Controlled,
    },
    WeakSetting {
        check: "forgetful",
        key: "waitForConsumerState",
        value: "false",
        loss: "a failover forgets the last acknowledgements of consumers, and all queue locks",
        safe: "true",
        scope: Scope::Elected,
    },
    WeakSetting {
        check: "partial-log",
        key: "syncFromLastFile",
        value: "true",
        loss: "a new replica copies only the newest file, and the older messages are gone once it leads",
        safe: "false",
        scope: Scope::Elected,
    },
    WeakSetting {
        check: "forced-deletion",
        key: "cleanFileForciblyEnable",
        value: "true",
        loss: "on a full disk the oldest messages are deleted, consumed or not",
        safe: "false",
        scope: Scope::All,
    },
];

impl WeakSetting {
    /// Those among the settings in force. `value` is empty for a key that has none.
    pub fn find<'a>(value: impl Fn(&str) -> &'a str) -> impl Iterator<Item = &'static WeakSetting> {
        let is_dledger = value("enableDLegerCommitLog") == "true";
        let is_controlled = !is_dledger && value("enableControllerMode") == "true";
        WEAK_SETTINGS.iter().filter(move |it| {
            let applies = match it.scope {
                Scope::All => true,
                Scope::Elected => is_dledger || is_controlled,
                Scope::Controlled => is_controlled,
            };
            let is_implied = it.check == "relaxed" && value(it.key).is_empty() && !value("inSyncReplicas").is_empty();
            applies && (value(it.key) == it.value || is_implied)
        })
    }

    pub fn problem(&self) -> String {
        format!("with `{}={}` {}", self.key, self.value, self.loss)
    }

    pub fn cure(&self) -> String {
        format!("set `{}` to {}, which is Baton's default (GUARANTEES.md)", self.key, self.safe)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_weak_only_where_it_has_an_effect() {
        let found = |settings: &'static str| {
            let value = |key: &str| settings.split(' ').find_map(|it| it.strip_prefix(key)?.strip_prefix('='));
            WeakSetting::find(|key| value(key).unwrap_or_default()).map(|it| it.check).collect::<Vec<_>>()
        };
        assert_eq!(found("flushDiskType=ASYNC_FLUSH minInSyncReplicas=1 syncFromLastFile=true"), ["async-flush"]);
        assert_eq!(found("enableControllerMode=true minInSyncReplicas=1 flushDiskType=SYNC_FLUSH"), ["lone-copy"]);
        assert_eq!(found("enableControllerMode=true inSyncReplicas=2"), ["relaxed"]);
        assert_eq!(found("enableDLegerCommitLog=true minInSyncReplicas=1 syncFromLastFile=true"), ["partial-log"]);
    }
}
