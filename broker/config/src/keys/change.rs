//! Changes of the configuration while the broker runs (`updateBrokerConfig`).

use super::Config;
use node::properties::{self, NotChanged};

/// The broker reads these keys whenever it needs them, from `Broker::live`. It reads the others once, when it starts.
const READ_ANEW: &[&str] = &[
    // Replication.
    "haFlowControlEnable",
    "maxHaTransferByteInSecond",
    // Storage.
    "fileReservedTime",
    "deleteWhen",
    "cleanResourceInterval",
    "diskMaxUsedSpaceRatio",
    "diskSpaceCleanForciblyRatio",
    "diskSpaceWarningLevelRatio",
    "cleanFileForciblyEnable",
    "maxTruncatedBytes",
    "scrubIntervalHours",
    "scrubBytesPerSecond",
    "flushConsumerOffsetInterval",
    "flushDelayOffsetInterval",
    // Topics and sending.
    "autoCreateTopicEnable",
    "maxMessageSize",
    "brokerPermission",
    "retired",
    "traceOn",
    "storeReplyMessageEnable",
    "deduplicateSends",
    "clearRetryTopicWhenDeleteTopic",
    // Transactions and timers.
    "rejectTransactionMessage",
    "transactionTimeOut",
    "transactionCheckInterval",
    "transactionCheckMax",
    "timerWheelEnable",
    "timerMaxDelaySec",
    "recallMessageEnable",
    "allowRecallWhenBrokerNotWriteable",
    // Consuming.
    "autoCreateSubscriptionGroup",
    "slaveReadEnable",
    "slaveReadSpread",
    "longPollingEnable",
    "shortPollingTimeMills",
    "maxTransferCountOnMessageInMemory",
    "maxTransferBytesOnMessageInMemory",
    "enablePropertyFilter",
    "filterSupportRetry",
    "useServerSideResetOffset",
    "channelExpiredTimeout",
    "serverLoadBalancerEnable",
    "defaultMessageRequestMode",
    "defaultPopShareQueueNum",
    // Pop consumption.
    "popFromRetryProbability",
    "popFromRetryProbabilityForPriority",
    "priorityOrderAsc",
    "popPollingSize",
    "maxPopPollingSize",
    "enablePopMessageThreshold",
    "popInflightMessageThreshold",
    "initPopOffsetByCheckMsgInMem",
    "useSeparateRetryQueue",
    "popResponseReturnActualRetryTopic",
];

impl Config {
    /// Whether a change by `updateBrokerConfig` has an effect without a restart.
    pub fn is_read_anew(key: &str) -> bool {
        // The process has this one in `Server::namesrv_addr`, where SIGHUP puts it too.
        READ_ANEW.contains(&key) || key == "namesrvAddr"
    }

    /// The configuration in force after UPDATE_BROKER_CONFIG (25), and the changed keys with their values. Keys that
    /// need a restart keep their values until then. RocketMQ ignores unknown keys and wrong values, and answers
    /// "success".
    pub fn updated(&self, text: &str) -> Result<(Config, Vec<(String, String)>), NotChanged> {
        let is_changeable = |key: &str| {
            Config::is_read_anew(key)
                || self.is_only_announced(key)
                || self.file.is_some() && properties::may_be_saved(key)
        };
        let (_, settings) = properties::update(self, text, &self.config_black_list, is_changeable)?;
        if settings.iter().any(|(key, value)| key == "namesrvAddr" && properties::list(value).next().is_none()) {
            return Err(NotChanged::Unfit(
                "`namesrvAddr=`: want nameservers, or no client finds this broker".to_owned(),
            ));
        }
        let (live, late): (Vec<_>, Vec<_>) = settings.iter().cloned().partition(|it| Config::is_read_anew(&it.0));
        let mut config = self.with(live)?;
        config.saved.extend(late);
        // The next start must not fail because of the file.
        config.with(config.saved.clone())?;
        Ok((config, settings))
    }

    /// This configuration with other values. Fails if that is not valid.
    fn with(&self, settings: impl IntoIterator<Item = (String, String)>) -> Result<Config, NotChanged> {
        let changed = properties::with_settings(self, settings).map_err(NotChanged::Unfit)?;
        let Config { file, origins, saved, .. } = self.clone();
        let changed = Config { file, origins, saved, ..changed }.within_limits();
        changed.validate().map_err(|why| NotChanged::Unfit(why.to_string()))?;
        Ok(changed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn what_can_change_changes_and_the_rest_is_refused_by_name() {
        let config = Config { config_black_list: "traceOn".into(), ..Config::default() };
        let (changed, pairs) = config.updated("fileReservedTime=24\nslaveReadEnable = true\n").expect("changed");
        assert_eq!((changed.file_reserved_time, changed.slave_read_enable), (24, true));
        assert_eq!(pairs, [("fileReservedTime", "24"), ("slaveReadEnable", "true")].map(|(k, v)| (k.into(), v.into())));
        for (text, why) in [
            ("traceOn=false", "Can not update config in black list."),
            ("brokerConfigPath=/x", "Can not update config in black list."),
            ("traceOn=false\nlistenPort=1", "Can not update config in black list."),
            ("maxMessageSize=1024\nhaListenPort=1", "nothing was changed: `haListenPort` is read only at the start;"),
            ("sendThreadPoolNums=8", "nothing was changed: this server has no key `sendThreadPoolNums`"),
            ("fileReservdTime=8", "nothing was changed: this server has no key `fileReservdTime` (did you mean `file"),
            ("fileReservedTime=long", "nothing was changed: `fileReservedTime=long`: want an integer"),
            ("brokerPermission=5", "nothing was changed: `brokerPermission=5`: want 0, 2 (write), 4 (read) or 6"),
            ("slaveReadSpread=true", "nothing was changed: `slaveReadSpread=true` needs `slaveReadEnable=true`"),
        ] {
            let told = config.updated(text).expect_err(text).to_string();
            assert!(told.starts_with(why), "{text}: {told}");
        }
    }

    #[test]
    fn a_key_that_needs_a_restart_is_saved_if_the_next_start_can_take_it() {
        let config = Config { file: Some("broker.conf".into()), ..Config::default() };
        let (changed, _) = config.updated("flushDiskType=SYNC_FLUSH\nlistenPort=7\nbrokerPermission=0").expect("saved");
        assert_eq!((changed.flush_disk_type, changed.broker_permission), (config.flush_disk_type, 0));
        assert_eq!(changed.saved.keys().collect::<Vec<_>>(), ["flushDiskType", "listenPort"]);
        for (text, why) in [
            ("haListenPort=7", "`haListenPort=7` equals `listenPort`"),
            ("storePathRootDir=/x", "is read only at the start"),
            ("brokerName=other", "is read only at the start"),
            ("namesrvAddr=;", "want nameservers"),
            ("haTrustedAddresses=*", "is read only at the start"),
            ("initAuthenticationUser={}", "is read only at the start"),
        ] {
            let told = changed.updated(text).expect_err(text).to_string();
            assert!(told.contains(why), "{text}: {told}");
        }
    }

    /// The fields of live keys are read from `Broker::live`. `Broker::config` has their old values.
    #[test]
    fn no_code_reads_an_old_value_of_a_live_key() {
        let snake_case = |key: &str| {
            let word = |it: char| if it.is_uppercase() { format!("_{}", it.to_lowercase()) } else { it.to_string() };
            key.chars().map(word).collect::<String>()
        };
        let of_key = |key: &&str| ["broker", "replica"].map(|owner| format!("{owner}.config.{}", snake_case(key)));
        let old_values: Vec<String> = READ_ANEW.iter().flat_map(of_key).collect();
        let (mut folders, mut read) = (vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("..")], 0);
        while let Some(folder) = folders.pop() {
            for path in std::fs::read_dir(folder).expect("a folder").map(|it| it.expect("an entry").path()) {
                if path.is_dir() {
                    folders.push(path);
                    continue;
                }
                let text = std::fs::read_to_string(&path).expect("readable");
                let found = old_values.iter().find(|it| text.contains(it.as_str()));
                assert_eq!(found, None, "{}: use `broker.live()`", path.display());
                read += 1;
            }
        }
        assert!(read > 50, "{read} files");
    }
}
