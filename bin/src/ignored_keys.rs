//! Keys of RocketMQ's configuration files that have no effect here, each with the reason.
//!
//! They are in files that work with RocketMQ, so "unknown key" would be misleading. For most of them the effect is not
//! missed, and one line in the log names them all. If safety or the place of data differs from what the file says, the
//! key has a warning of its own.

use node::properties::{Mistake, UnknownKey};
use std::path::Path;

/// Which program reads the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    Broker,
    Controller,
    Namesrv,
}

type Table = &'static [(&'static str, &'static [&'static str])];

/// Keys for Netty and for logs, which every server ignores.
const EVERYWHERE: Table = &[
    (
        "threads follow the number of processors",
        &[
            "serverWorkerThreads",
            "serverCallbackExecutorThreads",
            "serverSelectorThreads",
            "serverNettyWorkerGroupEnable",
            "clientWorkerThreads",
            "clientCallbackExecutorThreads",
            "useEpollNativeSelector",
        ],
    ),
    (
        "connections and their buffers are bounded by fixed limits",
        &[
            "serverOnewaySemaphoreValue",
            "serverAsyncSemaphoreValue",
            "serverSocketSndBufSize",
            "serverSocketRcvBufSize",
            "serverSocketBacklog",
            "serverPooledByteBufAllocatorEnable",
            "writeBufferHighWaterMark",
            "writeBufferLowWaterMark",
            "clientOnewaySemaphoreValue",
            "clientAsyncSemaphoreValue",
            "clientSocketSndBufSize",
            "clientSocketRcvBufSize",
            "clientPooledByteBufAllocatorEnable",
        ],
    ),
    (
        "metrics are at /metrics on the port this process listens on",
        &[
            "metricsExporterType",
            "metricsPromExporterPort",
            "metricsPromExporterHost",
            "metricsGrpcExporterTarget",
            "metricsGrpcExporterHeader",
            "metricGrpcExporterTimeOutInMills",
            "metricGrpcExporterIntervalInMills",
            "metricLoggingExporterIntervalInMills",
            "metricsLabel",
            "metricsInDelta",
        ],
    ),
];

const BROKER: Table = &[
    (
        "the master checks the SyncStateSet after each acknowledgement and each change of a connection",
        &["checkSyncStateSetPeriod"],
    ),
    ("the broker asks every controller when the leader does not answer", &["syncControllerMetadataPeriod"]),
    (
        "requests run as they arrive, within the limit of each connection",
        &[
            "sendMessageThreadPoolNums",
            "pullMessageThreadPoolNums",
            "putMessageFutureThreadPoolNums",
            "queryMessageThreadPoolNums",
            "adminBrokerThreadPoolNums",
            "clientManageThreadPoolNums",
            "consumerManageThreadPoolNums",
            "heartbeatThreadPoolNums",
            "endTransactionThreadPoolNums",
            "sendThreadPoolQueueCapacity",
            "pullThreadPoolQueueCapacity",
            "queryThreadPoolQueueCapacity",
            "clientManagerThreadPoolQueueCapacity",
            "consumerManagerThreadPoolQueueCapacity",
            "heartbeatThreadPoolQueueCapacity",
            "loadBalanceProcessorThreadPoolNums",
            "loadBalanceThreadPoolQueueCapacity",
            "brokerFastFailureEnable",
            "waitTimeMillsInSendQueue",
            "waitTimeMillsInPullQueue",
        ],
    ),
    (
        "one thread flushes the mapped commit log: after every write with SYNC_FLUSH, else twice a second",
        &[
            "flushIntervalCommitLog",
            "commitIntervalCommitLog",
            "flushCommitLogTimed",
            "flushCommitLogLeastPages",
            "flushCommitLogThoroughInterval",
            "flushIntervalConsumeQueue",
            "flushConsumeQueueLeastPages",
            "useReentrantLockWhenPutMessage",
            "transientStorePoolEnable",
            "transientStorePoolSize",
            "warmMapedFileEnable",
            "osPageCacheBusyTimeOutMills",
        ],
    ),
    ("one query by key returns at most 64 messages, and 32 by unique key", &["maxMsgsNumBatch", "defaultQueryMaxNum"]),
    (
        "what consumers have popped is kept with their offsets, not in a topic or in RocksDB",
        &[
            "reviveQueueNum",
            "reviveInterval",
            "reviveMaxSlow",
            "reviveScanTime",
            "enableSkipLongAwaitingAck",
            "reviveAckWaitMs",
            "appendAckAsync",
            "appendCkAsync",
            "enablePopBufferMerge",
            "popCkStayBufferTime",
            "popCkStayBufferTimeOut",
            "popCkMaxBufferSize",
            "popCkOffsetMaxQueueSize",
            "enablePopBatchAck",
            "enablePopLog",
            "skipWhenCKRePutReachMaxTimes",
            "popConsumerFSServiceInit",
            "popConsumerKVServiceInit",
            "popConsumerKVServiceEnable",
            "popConsumerKVServiceLog",
            "popReviveMaxReturnSizePerRead",
            "popReviveMaxAttemptTimes",
        ],
    ),
    (
        "the broker asks the nameservers again for a route that is older than 5 s",
        &["loadBalancePollNameServerInterval"],
    ),
    (
        "a new message wakes a waiting pop at once, and the messages that are left wake the next one",
        &[
            "popPollingMapSize",
            "popPollingMapExpireTimeSeconds",
            "popLongPollingForceNotifyInterval",
            "enableNotifyAfterPopOrderLockRelease",
            "enableNotifyBeforePopCalculateLag",
        ],
    ),
    (
        "timers are delivered at their millisecond, and their topic's queue is their only index",
        &[
            "timerPrecisionMs",
            "timerRollWindowSlot",
            "timerFlushIntervalMs",
            "timerGetMessageThreadNum",
            "timerPutMessageThreadNum",
            "timerEnableDisruptor",
            "timerWarmEnable",
            "timerCongestNumEachSlot",
            "timerEnableCheckMetrics",
            "timerCheckMetricsWhen",
            "timerMetricSmallThreshold",
            "timerProgressLogIntervalMs",
            "mappedFileSizeTimerLog",
        ],
    ),
    (
        "the broker repeats a failed delivery until it succeeds",
        &["timerEnableRetryUntilSuccess", "timerSkipUnknownError"],
    ),
    ("RocketMQ's broker ignores them in its file, too", &["timerStopDequeue", "timerInterceptDelayLevel"]),
    (
        "SQL92 filters test each message, so they need no bitmaps",
        &[
            "enableCalcFilterBitMap",
            "enableConsumeQueueExt",
            "mappedFileSizeConsumeQueueExt",
            "bitMapLengthConsumeQueueExt",
            "expectConsumerNumUseFilter",
            "maxErrorRateOfBloomFilter",
            "filterDataCleanTimeSpan",
        ],
    ),
    (
        "users and policies are in the broker's own table, and every request is checked against it",
        &[
            "authConfigPath",
            "authenticationProvider",
            "authenticationMetadataProvider",
            "authenticationStrategy",
            "authorizationProvider",
            "authorizationMetadataProvider",
            "authorizationStrategy",
            "userCacheMaxNum",
            "userCacheExpiredSecond",
            "userCacheRefreshSecond",
            "aclCacheMaxNum",
            "aclCacheExpiredSecond",
            "aclCacheRefreshSecond",
            "statefulAuthenticationCacheMaxNum",
            "statefulAuthenticationCacheExpiredSecond",
            "statefulAuthorizationCacheMaxNum",
            "statefulAuthorizationCacheExpiredSecond",
        ],
    ),
];

const CONTROLLER: Table = &[
    (
        "a controller listens on its own entry in the list of peers; bindAddress replaces that entry's host",
        &["listenPort"],
    ),
    (
        "Raft commands are proposed in one batch after another by a single thread",
        &["controllerThreadPoolNums", "controllerRequestThreadPoolQueueCapacity"],
    ),
    ("the controllers repeat a failed election as long as it is needed (S14)", &["electMasterMaxRetryCount"]),
    ("a majority confirms every read", &["processReadEvent", "isProcessReadEvent"]),
    (
        "the controller checks a broker set after each event, and at least each scanNotActiveBrokerInterval",
        &["scanInactiveMasterInterval", "jRaftScanWaitTimeoutMs"],
    ),
    (
        "snapshotEntries and snapshotBytes say when the log is shortened",
        &["mappedFileSize", "jRaftSnapshotIntervalSecs"],
    ),
    ("electionTimeoutMills says when a silent leader is replaced", &["jRaftElectionTimeoutMs"]),
];

const NAMESRV: Table = &[
    (
        "requests run as they arrive, within the limit of each connection",
        &[
            "clientRequestThreadPoolNums",
            "defaultThreadPoolNums",
            "clientRequestThreadPoolQueueCapacity",
            "defaultThreadPoolQueueCapacity",
            "unRegisterBrokerQueueCapacity",
        ],
    ),
    ("the brokers of a set ask regularly who is its master", &["notifyMinBrokerIdChanged"]),
    ("this nameserver has no test mode and no labels", &["productEnvName", "clusterTest"]),
];

/// For these values a key asks for what happens anyway.
const OFF: &[&str] = &["", "false", "0", "1"];

/// Keys of a broker whose operator has to know that they have no effect.
const BROKER_DIFFERS: Table = &[
    (
        "allAckInSyncStateSet, inSyncReplicas and minInSyncReplicas say how many copies an acknowledged message has",
        &["totalReplicas", "enableAutoInSyncReplicas"],
    ),
    ("a slave copies from the master that the controllers or the nameservers name", &["haMasterAddress"]),
    ("the broker does not read the data there", &["readOnlyCommitLogStorePaths", "storePathDLedgerCommitLog"]),
    ("the broker has no other kinds of storage, and does not read the data there", &["messageStorePlugIn"]),
    ("`tls.enable=true` lets the broker connect with TLS", &["useTLS"]),
    ("namesrvAddr names the nameservers", &["fetchNamesrvAddrByAddressServer"]),
    ("the broker always delivers timers; `timerWheelEnable=false` refuses new ones", &["timerStopEnqueue"]),
    (
        "timers, transactions and the index are in RocketMQ's classic files. The broker reads no RocksDB",
        &["timerRocksDBEnable", "transRocksDBEnable", "indexRocksDBEnable"],
    ),
];

/// Folders that are always below `storePathRootDir`. RocketMQ's broker ignores these keys, too, although many files
/// have them.
const BELOW_ROOT: &[(&str, &str)] = &[
    ("storePathConsumeQueue", "consumequeue"),
    ("storePathConsumerQueue", "consumequeue"),
    ("storePathIndex", "index"),
    ("storeCheckpoint", "checkpoint"),
    ("abortFile", "abort"),
];

/// Every key of RocketMQ's servers with its default. `# Class` begins the keys of one class. Defaults that depend on
/// the host are described in words. The last class has the keys of earlier releases.
const ROCKETMQ: &str = include_str!("ignored_keys/rocketmq.properties");

/// Returns the keys that this program of RocketMQ reads, with their defaults.
pub fn rocketmq(program: Program) -> impl Iterator<Item = (&'static str, &'static str)> {
    let own: &[&str] = match program {
        Program::Broker => &["BrokerIdentity", "BrokerConfig", "MessageStoreConfig", "AuthConfig"],
        Program::Controller => &["ControllerConfig", "JraftConfig"],
        Program::Namesrv => &["NamesrvConfig"],
    };
    let shared = ["NettyServerConfig", "NettyClientConfig", "TlsSystemConfig"];
    let mut is_read = false;
    ROCKETMQ.lines().filter_map(move |line| {
        if let Some(class) = line.strip_prefix("# ") {
            is_read = own.contains(&class) || shared.contains(&class);
        }
        line.split_once('=').filter(|_| is_read)
    })
}

/// The reason for keys without a reason of their own.
pub const UNMISSED: &str = "this program has nothing that it would change";

/// What happens with a key that no component reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// No effect, and none that would be missed.
    None(&'static str),
    /// No effect, so safety or the place of data differs from what the file says.
    Differs(&'static str),
}

fn key(line: &str) -> &str {
    line.split('=').next().unwrap_or_default()
}

/// Returns `None` if RocketMQ has no such key either.
pub fn effect(program: Program, unknown_key: &UnknownKey) -> Option<Effect> {
    let reason = |table: Table| table.iter().find(|(_, keys)| keys.contains(&unknown_key.key.as_str())).map(|it| it.0);
    let (own, differs) = match program {
        Program::Broker => (BROKER, BROKER_DIFFERS),
        Program::Controller => (CONTROLLER, &[][..]),
        Program::Namesrv => (NAMESRV, &[][..]),
    };
    if let Some(reason) = reason(differs) {
        let asks = !OFF.contains(&unknown_key.value.to_ascii_lowercase().as_str());
        return Some(if asks { Effect::Differs(reason) } else { Effect::None(reason) });
    }
    if program == Program::Broker && BELOW_ROOT.iter().any(|it| it.0 == unknown_key.key) {
        return Some(Effect::None("it is always below storePathRootDir, in RocketMQ too"));
    }
    let listed = || ROCKETMQ.lines().any(|line| key(line) == unknown_key.key).then_some(UNMISSED);
    reason(own).or_else(|| reason(EVERYWHERE)).or_else(listed).map(Effect::None)
}

/// The warning about a broker's key that names another place than the real one. Its operator would watch or save the
/// wrong disk.
pub fn misplaced(unknown_key: &UnknownKey, root: &Path) -> Option<String> {
    let UnknownKey { origin, key, value, .. } = unknown_key;
    let real = root.join(BELOW_ROOT.iter().find(|it| it.0 == key)?.1);
    let text = format!(
        "{origin}: `{key}={value}` has no effect: the place is {}, below storePathRootDir, in RocketMQ too",
        real.display()
    );
    (!value.is_empty() && Path::new(value) != real).then_some(text)
}

/// Refuses the file of a RocketMQ broker whose open transactions are in a topic that this one does not read.
pub fn transactions_in_rocksdb(unknown_keys: &[UnknownKey]) -> Option<Mistake> {
    let find = |key, value| unknown_keys.iter().find(|it| it.key == key && it.value.eq_ignore_ascii_case(value));
    let line = find("transRocksDBEnable", "true").and(find("transWriteOriginTransHalfEnable", "false"))?;
    let text = "`transWriteOriginTransHalfEnable=false`: this broker would never end the transactions that RocketMQ's \
                has kept in RocksDB. Run RocketMQ's broker with `true` until they have ended. Then remove the line";
    Some(Mistake { origin: Some(line.origin.clone()), text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::properties::{Origin, print};

    fn of(program: Program, key: &str, value: &str) -> Option<Effect> {
        let (key, value) = (key.to_owned(), value.to_owned());
        effect(program, &UnknownKey { origin: Origin::CommandLine, key, value, nearest: None })
    }

    /// A key that has an effect must not be listed as one without.
    #[test]
    fn no_key_that_is_honoured_is_in_the_tables() {
        let honoured = [
            (&[BROKER, BROKER_DIFFERS, EVERYWHERE], print(&broker::Config::default())),
            (&[CONTROLLER, &[], EVERYWHERE], print(&controller::Config::default())),
            (&[NAMESRV, &[], EVERYWHERE], print(&namesrv::Config::default())),
        ];
        for (tables, text) in honoured {
            for (key, _) in text.lines().filter_map(|it| it.split_once('=')) {
                let named = tables.iter().flat_map(|it| it.iter()).any(|(_, keys)| keys.contains(&key));
                assert!(!named, "{key}");
            }
        }
    }

    #[test]
    fn each_program_has_its_own_reasons() {
        let reason = |program, key| match of(program, key, "5") {
            Some(Effect::None(reason)) => reason,
            other => panic!("{key}: {other:?}"),
        };
        assert!(reason(Program::Controller, "listenPort").contains("list of peers"));
        assert!(reason(Program::Broker, "electMasterMaxRetryCount").contains("nothing that it would change"));
        assert!(reason(Program::Namesrv, "serverWorkerThreads").contains("processors"));
        assert_eq!(of(Program::Broker, "electMasterMaxRetryCounts", "5"), None);
    }

    #[test]
    fn what_changes_safety_or_placement_is_told_apart() {
        let differs = |key, value| matches!(of(Program::Broker, key, value), Some(Effect::Differs(_)));
        assert!(differs("haMasterAddress", "10.0.0.1:10912") && !differs("haMasterAddress", ""));
        assert!(differs("enableAutoInSyncReplicas", "TRUE") && !differs("enableAutoInSyncReplicas", "false"));
        assert!(!differs("sendMessageThreadPoolNums", "16"));
    }
}
