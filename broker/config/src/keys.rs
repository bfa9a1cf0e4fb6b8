//! The broker's configuration: RocketMQ's keys and defaults, as far as this broker honours them.
//!
//! Each key's doc comment is its line in docs/CONFIGURATION.md (tests/tidy/configuration_page.rs).
//! [`Config::validate`] checks what no single field can say; [`Config::durability_in_words`] tells an operator what an
//! acknowledgement is worth.

mod acknowledgement;
mod address;
mod archive;
mod change;
mod defaults;
mod dledger;
mod file_sizes;
mod problem;
mod secret;
mod system;

pub use address::{Addressed, host_name};
pub use archive::TieredStorageLevel;
pub use dledger::{DLedgerGroup, DLedgerPeer};
pub use file_sizes::{keep_file_sizes, log_file_size};
pub use problem::ConfigProblem;

use ha::{FixedRole, HaConfig};
use node::properties::list;
use node::tls::{Mode, SecretTls};
use proto::body::RequestMode;
use proto::{BrokerId, MASTER_ID};
use serde::{Deserialize, Serialize};
use std::path::PathBuf;
use store::{DelayLevels, FlushDiskType as StoreFlush, IndexSize, StoreConfig};

/// When an acknowledged message is on this broker's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlushDiskType {
    /// Within about half a second; a crash of the machine may lose it here.
    #[default]
    #[serde(rename = "ASYNC_FLUSH")]
    AsyncFlush,
    /// Before it is acknowledged (S11).
    #[serde(rename = "SYNC_FLUSH")]
    SyncFlush,
}

/// The role of a broker without controllers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BrokerRole {
    #[default]
    #[serde(rename = "ASYNC_MASTER")]
    AsyncMaster,
    #[serde(rename = "SYNC_MASTER")]
    SyncMaster,
    #[serde(rename = "SLAVE")]
    Slave,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Config {
    /// The file that this was read from, if any; not a key. `updateBrokerConfig` writes into it.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Where each key was given; not a key. Refusals name these lines.
    #[serde(skip)]
    pub origins: node::properties::Origins,
    /// What `updateBrokerConfig` has saved for the next start; not a key.
    #[serde(skip)]
    pub saved: std::collections::BTreeMap<String, String>,

    // # Names and addresses
    /// The broker registers as a member of this cluster.
    pub broker_cluster_name: String,
    /// All replicas of one broker set have the same name. Controller mode and slaves need it. Default: the host's name.
    pub broker_name: String,
    /// The broker registers with each of these nameservers, and reads the key again on SIGHUP. Default: the
    /// environment's `NAMESRV_ADDR`.
    pub namesrv_addr: Option<String>,
    /// Clients, tools and controllers connect to this port.
    pub listen_port: u16,
    /// The broker listens on this address of its host.
    pub bind_address: String,
    /// The broker tells clients, nameservers and controllers this address, exactly as it is written. Default: this
    /// host's address on the way to the nameservers.
    #[serde(rename = "brokerIP1")]
    pub broker_ip1: Option<String>,
    /// Clients in these networks are told another address than `brokerIP1`; `*` is the one at which they reach the
    /// nameserver. Needs Baton's nameservers (DEPLOYMENT.md). Default: none.
    pub broker_address_by_network: String,
    /// Without controllers, `updateBrokerConfig` of `brokerIP1` and `listenPort` changes what clients are told, and
    /// saves nothing, as for a broker without a file. Default: the environment's `BATON_ANNOUNCE_ADDRESS_CHANGES`,
    /// which the image sets.
    pub announce_address_changes: bool,
    /// The broker tells slaves this address for replication. Default: `brokerIP1`.
    #[serde(rename = "brokerIP2")]
    pub broker_ip2: Option<String>,
    /// Slaves connect to this port for replication. Default: `listenPort` + 1.
    pub ha_listen_port: u16,
    /// The broker also serves port `listenPort` - 2, which Java's slaves and clients with `vipChannelEnabled` use.
    /// RocketMQ: always serves it.
    pub enable_vip_listener: bool,
    /// The broker repeats its registration at this interval. Changes are registered at once. Unit: ms.
    pub register_name_server_period: u64,
    /// One registration may take this long. Unit: ms.
    pub register_broker_timeout_mills: u64,

    // # Controllers and elections
    /// The controllers decide which replica is master. Needs `controllerAddr` and `brokerName`.
    pub enable_controller_mode: bool,
    /// The addresses of all controllers. Default: none.
    pub controller_addr: String,
    /// A name in `controllerAddr` stands for all controllers at its addresses. The broker looks them up each second.
    pub fetch_controller_addr_by_dns_lookup: bool,
    /// The controllers replace a master that has sent no heartbeat for this long. Unless this key or the next is set,
    /// they replace a strict master as soon as nobody hears it. Unit: ms.
    pub controller_heart_beat_timeout_mills: u64,
    /// The broker sends heartbeats to the controllers at this interval. Unless this key or the last is set, the
    /// controllers choose the interval of a strict replica. Unit: ms.
    pub broker_heartbeat_interval: u64,
    /// Among equally good replicas the controllers elect the one with the smallest number.
    pub broker_election_priority: i32,
    /// The rack or data centre of this broker. The last member outside the master's zone never becomes a spare, and
    /// among equal replicas the controllers elect one outside the dead master's zone. Clients with
    /// `ROCKETMQ_ZONE_MODE=true` see only the sets of their zone: for them, give all replicas of a set the same one.
    /// Default: the environment's `ROCKETMQ_ZONE`.
    pub broker_zone: Option<String>,
    /// The broker asks the controllers who is master at this interval, in case a notification was lost. Unit: ms.
    pub sync_broker_metadata_period: u64,

    // # DLedger groups
    /// The brokers of a DLedger group elect their master and replicate by themselves, with nothing else to start
    /// (DEPLOYMENT.md). Needs the next three keys.
    #[serde(rename = "enableDLegerCommitLog")]
    pub enable_dledger_commit_log: bool,
    /// All brokers of a group have the same group name. It is also their `brokerName` if they have none. Default: none.
    pub d_leger_group: String,
    /// All brokers of the group, each as `id-host:port`. An id is a letter and a number, as in `n0`. Each broker has a
    /// controller in its process, which listens on this port. Default: none.
    pub d_leger_peers: String,
    /// The id of this broker in `dLegerPeers`. Default: none.
    pub d_leger_self_id: String,
    /// The ids of the brokers that should be the master, several separated by `;`. Mastership returns to one of them
    /// after `preferredMasterDelayMills`. Default: none. RocketMQ: after a second.
    pub preferred_leader_id: String,

    // # Acknowledgement and replication
    /// A message is acknowledged only when every replica in the SyncStateSet has it. Default: `true` in controller mode
    /// and with `brokerRole=SYNC_MASTER` if `inSyncReplicas` is not set, else `false`.
    pub all_ack_in_sync_state_set: Option<bool>,
    /// A message is acknowledged when this many replicas have it, the master included. Default: all in controller mode
    /// and with `brokerRole=SYNC_MASTER`, else 1.
    pub in_sync_replicas: Option<usize>,
    /// In controller mode the master refuses writes while the SyncStateSet has fewer members. Default: 2 in a strict
    /// set that has had three members, until replicas are removed; else 1. RocketMQ: 1.
    pub min_in_sync_replicas: Option<usize>,
    /// A pop, its acknowledgement, a change of its invisible time, a commit and a queue lock are answered only when
    /// they are stored: with fixed roles by the master, and in a strict set with Baton's controllers by every in-sync
    /// replica. With `false` they save that wait, and a crash or a failover forgets those of the last 100 ms, and all
    /// locks.
    pub wait_for_consumer_state: bool,
    /// `SYNC_FLUSH` acknowledges a message only when it is on disk. `ASYNC_FLUSH` writes it to disk within half a
    /// second.
    pub flush_disk_type: FlushDiskType,
    /// A producer gets FLUSH_DISK_TIMEOUT when `SYNC_FLUSH` takes longer. The message is stored. Unit: ms.
    pub sync_flush_timeout: u64,
    /// A producer gets FLUSH_SLAVE_TIMEOUT when replication takes longer. The message is stored on the master. Unit:
    /// ms.
    pub slave_timeout: u64,
    /// The master removes a replica from the SyncStateSet that has been behind without progress for this long. Unit:
    /// ms.
    pub ha_max_time_slave_not_catchup: u64,
    /// This replica copies everything but never joins the SyncStateSet, so it never becomes master. Needs controllers.
    pub async_learner: bool,
    /// A new replica copies only the last file of the master's log. As master it lacks the older messages. Needs
    /// controllers.
    pub sync_from_last_file: bool,
    /// With `permissive` replicas [encrypt replication](SECURITY.md#the-shared-secret) if both have the shared secret.
    /// With `enforcing` they refuse plain text.
    pub ha_tls_mode: Mode,
    /// Master and slave send a heartbeat on an idle replication connection at this interval. Unit: ms.
    pub ha_send_heartbeat_interval: u64,
    /// A replication connection is closed when nothing has arrived on it for this long. Unit: ms.
    pub ha_housekeeping_interval: u64,
    /// A replication packet holds at most this much of the log. A slave that is further behind gets larger ones. Unit:
    /// bytes.
    pub ha_transfer_batch_size: usize,
    /// The master sends at most `maxHaTransferByteInSecond` to each replica that is far behind,
    /// unless sends wait for it.
    pub ha_flow_control_enable: bool,
    /// Each replica that is more than 16 MiB behind copies at most this much of the log in a second, if
    /// `haFlowControlEnable=true`. It never catches up with producers that send more. Unit: bytes.
    pub max_ha_transfer_byte_in_second: u64,

    // # Storage
    /// The broker keeps everything in this folder. Default: `~/store`.
    pub store_path_root_dir: Option<String>,
    /// The broker keeps the commit log in this folder. Default: `storePathRootDir/commitlog`.
    pub store_path_commit_log: Option<String>,
    /// The broker keeps a commit log file for this long after its last write, and beyond that while a group has not
    /// read it. Unit: hours.
    pub file_reserved_time: u64,
    /// Expired files are deleted in these hours of the day.
    pub delete_when: String,
    /// The broker looks for expired files at this interval. Unit: ms.
    pub clean_resource_interval: u64,
    /// From this use of the disk on, expired files are deleted at any hour. Values count as 10 to 95. Unit: percent.
    pub disk_max_used_space_ratio: i32,
    /// From this use of the disk on, no expired file is kept for a slave that catches up. Values count as 30 to 85.
    /// Unit: percent.
    pub disk_space_clean_forcibly_ratio: i32,
    /// From this use of a disk on, sends are refused until the use is below `diskSpaceCleanForciblyRatio`, too. Values
    /// count as 35 to 90, but with 100 only a full disk refuses sends. Unit: percent.
    pub disk_space_warning_level_ratio: i32,
    /// From `diskSpaceCleanForciblyRatio` on, the broker also deletes its oldest files that have not expired. Consumers
    /// lose what they have not read. On a full disk the oldest delayed messages and timers are lost, too.
    pub clean_file_forcibly_enable: bool,
    /// Messages that have to outlive their file of the log move into [packs](RETENTION.md). Otherwise they keep the
    /// file. Default: `true` with Baton's controllers, else `false`, because RocketMQ's brokers cannot read packs.
    pub pack_enable: Option<bool>,
    /// The broker keeps at most this much of what was cut from the commit log (`truncated/`). It keeps the newest
    /// parts that fit. Below `diskSpaceCleanForciblyRatio` it also keeps the newest part if that is too large, and all
    /// parts until it is in sync. Unit: bytes.
    pub max_truncated_bytes: u64,
    /// Each new message gets a [checksum over all its bytes](INTEGRITY.md), the property `__CRC32#`. Set it alike on
    /// all replicas. Default: `true`, but `false` with RocketMQ's controllers.
    #[serde(rename = "enabledAppendPropCRC")]
    pub enabled_append_prop_crc: Option<bool>,
    /// The broker verifies its whole log and its queues at this interval, first an hour after its start. With 0 it does
    /// so only for `mqadmin scrub`. Unit: hours.
    pub scrub_interval_hours: u64,
    /// The broker verifies at most this much of its log in a second. Unit: bytes.
    pub scrub_bytes_per_second: u64,
    /// The size of a commit log file. An existing store keeps its size. Unit: bytes.
    pub mapped_file_size_commit_log: u64,
    /// The size of a consume queue file, rounded up to a multiple of 20. An existing store keeps its size. Unit: bytes.
    pub mapped_file_size_consume_queue: u64,
    /// The broker keeps an index, by which tools and clients find messages by their keys. With `false` they find none.
    pub message_index_enable: bool,
    /// The number of slots in an index file, which takes 4 bytes for each. After a change the index is built again from
    /// the commit log.
    pub max_hash_slot_num: i32,
    /// The number of keys in an index file, which takes 20 bytes for each. After a change the index is built again from
    /// the commit log.
    pub max_index_num: i32,
    /// In controller mode this file records which master wrote which part of the log. Default:
    /// `storePathRootDir/epochFileCheckpoint`.
    pub store_path_epoch_file: Option<String>,
    /// In controller mode this file holds the replica's id. Default: `storePathRootDir/brokerIdentity`.
    pub store_path_broker_identity: Option<String>,

    // # Archive
    /// With `NOT_IN_DISK` the master keeps a [backup](BACKUP.md) of the set in a folder or a bucket. `NOT_IN_MEM` and
    /// `FORCE` count as that. Needs Baton's controllers. RocketMQ: consumers also read from there.
    pub tiered_storage_level: TieredStorageLevel,
    /// The archive is in this folder, which all replicas share. Default: none.
    pub tiered_store_file_path: String,
    /// The archive is in a bucket of this S3 service, such as `https://s3.eu-central-1.amazonaws.com`. Default: none.
    pub object_store_endpoint: String,
    /// The name of that bucket, which has to exist. Default: none.
    pub object_store_bucket: String,
    /// The region for which requests are signed.
    pub object_store_region: String,
    /// The key with which the broker reads, lists, writes and deletes there. Default: none.
    pub object_store_access_key: String,
    /// The secret of that key. Default: none.
    pub object_store_secret_key: String,
    /// The bucket's name goes into the host's name instead of the path, as Alibaba's OSS and Tencent's COS demand.
    pub object_store_virtual_hosted: bool,
    /// The service's certificate must have been issued by one in this PEM file. Default: the system's authorities.
    pub object_store_trust_cert_path: String,
    /// Each moment of this time can be restored. Unit: hours.
    pub tiered_store_file_reserved_time: u64,
    /// The master uploads at this interval, so a restore lacks about as much. Unit: ms.
    pub tiered_store_group_commit_timeout: u64,
    /// The master deletes the objects that have expired. With `false` it needs no right to delete.
    pub tiered_store_delete_file_enable: bool,

    // # Topics and sending
    /// A topic is created when a producer first sends to it.
    pub auto_create_topic_enable: bool,
    /// An automatically created topic has at most this many queues.
    pub default_topic_queue_nums: i32,
    /// The broker refuses messages with a larger body. More than 16711680 counts as that, because a request has at
    /// most 16 MiB. Unit: bytes.
    pub max_message_size: usize,
    /// Which requests of clients the broker serves. Producers stop only when they refresh their routes.
    pub broker_permission: i32,
    /// The broker refuses all sends, also those with an old route. `mqadmin retireSet` sets this.
    pub retired: bool,
    /// While a broker set has no master, its replicas hold a client's write for this long, then refuse it. Clients give
    /// up after 3000 ms. Unit: ms.
    pub forward_hold_millis: u64,
    /// A replica refuses further writes when this many wait for the master or its answer. One client address may have
    /// three quarters of them.
    pub forward_hold_count: usize,
    /// A replica refuses further writes when those that wait take this much memory. Unit: bytes.
    pub forward_hold_bytes: usize,
    /// The broker has a topic with the name of its cluster, which tools use for tests.
    pub cluster_topic_enable: bool,
    /// The broker has a topic with its own name, which tools use for tests.
    pub broker_topic_enable: bool,
    /// The broker has the topic `msgTraceTopicName`, to which clients write message traces.
    pub trace_topic_enable: bool,
    /// The name of the topic for message traces.
    pub msg_trace_topic_name: String,
    /// The broker tells clients to trace messages.
    pub trace_on: bool,
    /// The broker also stores replies in the topic `CLUSTER_REPLY_TOPIC`, unless it has policies or accounts.
    pub store_reply_message_enable: bool,
    /// Messages are marked with this region.
    pub region_id: String,
    /// Needs `enableMultiDispatch`. A message also appears in the light queues that its producer names
    /// (`INNER_MULTI_DISPATCH=%LMQ%a,%LMQ%b`). Set it alike on all replicas.
    pub enable_lmq: bool,
    /// See `enableLmq`. Set it alike on all replicas.
    pub enable_multi_dispatch: bool,
    /// The broker refuses messages for new light queues when it has this many. RocketMQ: only with
    /// `enableLmqQuota=true`.
    pub max_lmq_consume_queue_num: usize,

    // # Repeated sends
    /// Says that no client sends equal messages with one id on purpose. Then a repeat is
    /// [stored once](GUARANTEES.md#stored-once) even if it cannot be proven. A topic's attribute of this name counts
    /// more.
    pub deduplicate_sends: bool,
    /// Among how many of the last messages a repeat is found, also one that a slave or a proxy makes in a failover. It
    /// should exceed the messages of three seconds. Each takes 32 bytes of memory.
    pub deduplication_window_messages: usize,

    // # Transactions
    /// The broker refuses transactional messages.
    pub reject_transaction_message: bool,
    /// The broker first asks a producer about an open transaction after this time. A message may have a time of its
    /// own, `CHECK_IMMUNITY_TIME_IN_SECONDS`. Unit: ms.
    pub transaction_time_out: u64,
    /// The broker asks again about a transaction that is still open after this time. Unit: ms.
    pub transaction_check_interval: u64,
    /// After so many answers without a decision the broker asks no more, and lists the transaction in the topic
    /// `TRANS_CHECK_MAX_TIME_TOPIC`.
    pub transaction_check_max: u64,

    // # Timers
    /// Producers may choose when a message is delivered (`TIMER_DELIVER_MS` and others). With `false` the broker
    /// refuses such messages. Those that wait are delivered.
    pub timer_wheel_enable: bool,
    /// The broker refuses messages that are to be delivered later than this. Unit: s.
    pub timer_max_delay_sec: u64,
    /// Producers may recall a message that is not delivered yet. Set it alike on all replicas.
    pub recall_message_enable: bool,
    /// Producers may recall messages even if `brokerPermission` allows no writes.
    pub allow_recall_when_broker_not_writeable: bool,

    // # Consuming
    /// A consumer group is created when its first consumer appears.
    pub auto_create_subscription_group: bool,
    /// The master sends consumers of old messages to slaves that keep up. Set it alike on all replicas.
    pub slave_read_enable: bool,
    /// With `slaveReadEnable`, each group's queues are spread over all replicas that keep up.
    pub slave_read_spread: bool,
    /// The delays of levels 1, 2, 3 and so on. Set them alike on all replicas. The log is kept while a message waits.
    /// A changed level may move the times of waiting messages.
    pub message_delay_level: String,
    /// A pull that finds nothing waits as long as the consumer asks. Otherwise it waits for `shortPollingTimeMills`.
    pub long_polling_enable: bool,
    /// How long a pull waits without long polling. Unit: ms.
    pub short_polling_time_mills: u64,
    /// One pull returns at most this many messages.
    pub max_transfer_count_on_message_in_memory: usize,
    /// One pull returns at most this much. Unit: bytes.
    pub max_transfer_bytes_on_message_in_memory: usize,
    /// Consumers that pull may choose messages by an SQL92 expression, such as `price > 5`. Pops and gRPC always may.
    /// Set it alike on all replicas.
    pub enable_property_filter: bool,
    /// A consumer that subscribes to its group's retry topic with an SQL92 expression gets what matches the group's
    /// expressions for the original topics. Push consumers get all their retries either way.
    pub filter_support_retry: bool,
    /// `mqadmin resetOffsetByTime` changes the offsets on the broker, and running consumers follow at once. With
    /// `false` the consumers change them, after 10 s. Broadcasting consumers always do, so they must be connected.
    pub use_server_side_reset_offset: bool,
    /// The broker writes consumer offsets to disk at this interval. Unit: ms.
    pub flush_consumer_offset_interval: u64,
    /// The broker writes the progress of delayed messages to disk at this interval. Later deliveries are repeated if
    /// all replicas are killed at once. Unit: ms.
    pub flush_delay_offset_interval: u64,
    /// A client that has sent no heartbeat for this long is forgotten. Unit: ms.
    pub channel_expired_timeout: u64,

    // # gRPC
    /// The broker also serves this port, on which applications expect RocketMQ's proxy. 0 opens none, because gRPC is
    /// served on `listenPort` anyway. `--enable-proxy` makes it 8081. RocketMQ: 8081, a key of its proxy.
    pub grpc_server_port: u16,
    /// One more port that is served like `grpcServerPort`.
    pub grpc_second_port: u16,
    /// Proxies and load balancers whose PROXY headers name the real client, for policies, quotas and the audit log.
    /// Addresses or networks, separated by `;`. Default: none.
    pub trusted_proxies: String,
    /// A topic with the attribute `message.type` takes only messages of that type from gRPC clients, and one without
    /// it takes no message group.
    /// RocketMQ: a key of its proxy.
    pub enable_topic_message_type_check: bool,
    /// A gRPC push consumer's messages stay invisible for this long after their last renewal. RocketMQ: 60000, a key
    /// of its proxy. Unit: ms.
    pub default_invisible_time_mills: u64,
    /// The shortest invisible time that a gRPC client may ask for in a receive. RocketMQ: 10000, a key of its
    /// proxy. Unit: ms.
    pub min_invisible_time_mills_for_recv: u64,
    /// The longest invisible time that a gRPC client may ask for. 0 sets no limit. RocketMQ: a key of its proxy.
    /// Unit: ms.
    pub max_invisible_time_mills: u64,
    /// The broker refuses messages of gRPC clients that are to be delivered later than this. With 0 only
    /// `timerMaxDelaySec` counts. RocketMQ: 86400000, a key of its proxy. Unit: ms.
    pub max_delay_time_mills: u64,

    // # Pop consumption
    /// This percentage of pops first returns messages that the group has not acknowledged in time. The others first
    /// return new ones.
    pub pop_from_retry_probability: i32,
    /// The same percentage for pops that keep to the priorities of a topic.
    pub pop_from_retry_probability_for_priority: i32,
    /// Whether a larger number is a higher priority. Otherwise 0 is the highest.
    pub priority_order_asc: bool,
    /// At most this many pops of a group wait for a message of the same queue. Further ones get POLLING_FULL. Unit:
    /// pops.
    pub pop_polling_size: usize,
    /// At most this many pops wait on the whole broker. Unit: pops.
    pub max_pop_polling_size: usize,
    /// A queue hands out no more messages to a group that has `popInflightMessageThreshold` of them in flight.
    pub enable_pop_message_threshold: bool,
    /// See `enablePopMessageThreshold`.
    pub pop_inflight_message_threshold: usize,
    /// A new group that wants only new messages gets all that a young topic has.
    pub init_pop_offset_by_check_msg_in_mem: bool,
    /// Retry topics are named `%RETRY%group+topic`, not `%RETRY%group_topic`. Set it alike on all replicas.
    /// Turning it off hides the retries that wait under the new name.
    #[serde(rename = "enableRetryTopicV2")]
    pub enable_retry_topic_v2: bool,
    /// With `enableRetryTopicV2`, pops also take messages from retry topics with the old name.
    #[serde(rename = "retrieveMessageFromPopRetryTopicV1")]
    pub retrieve_message_from_pop_retry_topic_v1: bool,
    /// Deleting a topic also deletes its retry topics.
    pub clear_retry_topic_when_delete_topic: bool,
    /// A new retry topic has as many queues as the topic, not one.
    pub use_separate_retry_queue: bool,
    /// Messages from a retry topic have the name of that topic, not of the one that the consumer has asked for.
    pub pop_response_return_actual_retry_topic: bool,
    /// The broker assigns queues to clients that ask for it (`clientRebalance=false`). Otherwise each gets all queues.
    pub server_load_balancer_enable: bool,
    /// Clients with `clientRebalance=false` get messages in this way, unless `mqadmin setConsumeMode` has set another.
    pub default_message_request_mode: RequestMode,
    /// With `defaultMessageRequestMode=POP` this many other clients also pop the queues of each client. With 0 or less
    /// all clients pop all queues.
    pub default_pop_share_queue_num: i32,

    // # Access control
    /// Clients must sign with the password of a user (SECURITY.md). Set it alike on all replicas.
    pub authentication_enabled: bool,
    /// Users need a policy that allows what they ask for. This switches `authenticationEnabled` on, too. RocketMQ:
    /// believes every client its name if only this key is set.
    pub authorization_enabled: bool,
    /// Everybody may send requests with these codes, several separated by `,`, where no right is needed. Default: none.
    pub authentication_whitelist: String,
    /// Every user may send requests with these codes, several separated by `,`. Default: none.
    pub authorization_whitelist: String,
    /// The broker creates this super user if the name is free. Its password is never changed here. Default: none.
    pub init_authentication_user: String,
    /// The same for a user without rights, as whom proxies on other hosts log in. Default: none.
    pub init_proxy_user: String,
    /// Clients need an account in the file `conf/plain_acl.yml` of `rocketmqHome`, or in one below `conf/acl`. The
    /// broker reads changed files at once. RocketMQ: only up to 5.3.2.
    pub acl_enable: bool,
    /// At its start the broker creates a user for each account in the files of `aclEnable`, with the same rights. It
    /// does so once for each account, and changes no user that exists. `aclEnable` may be off.
    pub migrate_auth_from_v1_enabled: bool,
    /// The folder above `conf`, for `aclEnable` and `migrateAuthFromV1Enabled`. Default: the environment's
    /// `ROCKETMQ_HOME`.
    pub rocketmq_home: Option<String>,

    // # Security
    /// The broker signs its requests to controllers, nameservers and its master with this secret. Default: none.
    pub inner_client_authentication_credentials: String,
    /// Slaves from these IP addresses connect without a signature. So do those at the addresses that the controllers,
    /// or without them the nameservers, know of the set's replicas. `*` admits every address, as RocketMQ does
    /// (SECURITY.md). Default: none.
    pub ha_trusted_addresses: String,
    /// Without a secret of their own these keys take that of `innerClientAuthenticationCredentials`.
    #[serde(flatten)]
    pub access: node::access::Settings,
    #[serde(flatten)]
    pub tls: node::tls::Settings,

    // # Changes while the broker runs
    /// `updateBrokerConfig` refuses to change these keys.
    pub config_black_list: String,

    // # Other modes of RocketMQ
    /// Without controllers, 0 is the master of `brokerName`, and each of its slaves has another number. Controller mode
    /// ignores the key: the controllers assign ids.
    pub broker_id: BrokerId,
    /// Without controllers, this is the broker's role. A SYNC_MASTER waits until its slaves have a message, too
    /// (DEPLOYMENT.md). Controller mode ignores the key.
    pub broker_role: BrokerRole,
    /// While the master is away, the slave with the smallest `brokerId` serves its consumers (DEPLOYMENT.md). Set it on
    /// the master, too. Controller mode ignores the key: the controllers elect a master.
    pub enable_slave_acting_master: bool,
    /// A slave that acts for its master sends due messages to other masters. With `false` these wait for their own
    /// master.
    pub enable_remote_escape: bool,
    /// Only RocketMQ's file format is served. RocketMQ: also `defaultRocksDB`.
    pub store_type: String,
}

impl Config {
    /// A master without controllers is named after its host. Replicas that were named so would each be a set of its
    /// own, and nothing would ever be copied. The brokers of a DLedger group are named after the group.
    pub fn named(mut self) -> Config {
        if self.broker_name.is_empty() && self.enable_dledger_commit_log {
            self.d_leger_group.trim().clone_into(&mut self.broker_name);
        }
        if self.broker_name.is_empty() && self.fixed_role().is_some_and(FixedRole::is_master) {
            self.broker_name = address::host_name().unwrap_or_else(|| "DEFAULT_BROKER".into());
        }
        self
    }

    /// The role that this file gives the broker. `None` if controllers decide it.
    pub fn fixed_role(&self) -> Option<FixedRole> {
        let role = match self.broker_role {
            BrokerRole::AsyncMaster => FixedRole::AsyncMaster,
            BrokerRole::SyncMaster => FixedRole::SyncMaster,
            BrokerRole::Slave => FixedRole::Slave(self.broker_id),
        };
        (!self.has_controllers()).then_some(role)
    }

    /// Whether this broker is a slave by its file, without controllers.
    pub fn is_fixed_slave(&self) -> bool {
        matches!(self.fixed_role(), Some(FixedRole::Slave(_)))
    }

    /// Whether a slave of this set acts for its master while that is away.
    pub fn acting_master_enabled(&self) -> bool {
        self.enable_slave_acting_master && self.fixed_role().is_some()
    }

    /// Whether this broker is a slave, or the controllers may make it one. Then it copies the log of another one.
    pub fn may_be_slave(&self) -> bool {
        !self.fixed_role().is_some_and(FixedRole::is_master)
    }

    pub fn root(&self) -> PathBuf {
        match &self.store_path_root_dir {
            Some(root) => PathBuf::from(root),
            // Services of systemd have no HOME. Then the user's entry in the password file counts, as in Java.
            None => std::env::home_dir().unwrap_or_else(|| ".".into()).join("store"),
        }
    }

    /// Whether clients have to prove who they are.
    pub fn has_access_control(&self) -> bool {
        self.has_users() || self.acl_enable
    }

    /// Whether access control 2.0 is on.
    pub fn has_users(&self) -> bool {
        self.authentication_enabled || self.authorization_enabled
    }

    /// The folder with `plain_acl.yml`.
    pub fn accounts_folder(&self) -> Option<PathBuf> {
        let home = self.rocketmq_home.clone().map(PathBuf::from);
        home.or_else(|| std::env::var_os("ROCKETMQ_HOME").map(PathBuf::from)).map(|it| it.join("conf"))
    }

    fn path_or(&self, configured: &Option<String>, name: &str) -> PathBuf {
        configured.as_ref().map_or_else(|| self.root().join(name), PathBuf::from)
    }

    /// None where the system chooses the port, and where replication has it.
    pub fn vip_port(&self) -> Option<u16> {
        let wanted = |port: &u16| self.enable_vip_listener && *port > 0 && *port != self.ha_port();
        self.listen_port.checked_sub(2).filter(wanted)
    }

    /// `grpcServerPort`, unless the broker serves that port anyway.
    pub fn grpc_port(&self) -> Option<u16> {
        self.further_port(self.grpc_server_port)
    }

    /// `grpcSecondPort`, unless the broker serves that port anyway.
    pub fn second_grpc_port(&self) -> Option<u16> {
        self.further_port(self.grpc_second_port).filter(|it| *it != self.grpc_server_port)
    }

    fn further_port(&self, port: u16) -> Option<u16> {
        Some(port).filter(|it| ![0, self.listen_port].contains(it) && Some(*it) != self.vip_port())
    }

    pub fn ha_port(&self) -> u16 {
        if self.ha_listen_port == 0 { self.listen_port.saturating_add(1) } else { self.ha_listen_port }
    }

    pub fn nameservers(&self) -> Vec<String> {
        list(self.namesrv_addr.as_deref().unwrap_or("")).map(str::to_owned).collect()
    }

    /// The addresses of the controllers that decide the role of this broker.
    pub fn controllers(&self) -> Vec<String> {
        if let Some(group) = self.dledger_group() {
            return group.peers.into_iter().map(|it| it.address).collect();
        }
        let used = if self.enable_controller_mode { self.controller_addr.as_str() } else { "" };
        list(used).map(str::to_owned).collect()
    }

    /// The hours of `deleteWhen`.
    pub fn delete_hours(&self) -> Vec<i8> {
        list(&self.delete_when).filter_map(|it| it.parse().ok()).collect()
    }

    /// [`Config::validate`] has refused a list that cannot be read.
    pub fn delay_levels(&self) -> DelayLevels {
        DelayLevels::parse(&self.message_delay_level).unwrap_or_default()
    }

    /// How long a timer may wait, in seconds.
    pub fn longest_timer_s(&self) -> i64 {
        i64::try_from(self.timer_max_delay_sec).unwrap_or(i64::MAX)
    }

    pub fn serves_light_queues(&self) -> bool {
        self.enable_lmq && self.enable_multi_dispatch
    }

    pub fn store(&self) -> StoreConfig {
        StoreConfig {
            root: self.root(),
            commit_log: self.path_or(&self.store_path_commit_log, "commitlog"),
            commit_log_file_size: self.mapped_file_size_commit_log,
            consume_queue_file_size: self.mapped_file_size_consume_queue,
            flush: match self.flush_disk_type {
                FlushDiskType::AsyncFlush => StoreFlush::AsyncFlush,
                FlushDiskType::SyncFlush => StoreFlush::SyncFlush,
            },
            file_reserved_hours: self.file_reserved_time,
            delay_levels: self.delay_levels(),
            index: self
                .message_index_enable
                .then_some(IndexSize { slots: self.max_hash_slot_num, entries: self.max_index_num }),
            light_queues: self.serves_light_queues(),
            replicated: self.has_controllers(),
            has_master: self.may_be_slave(),
            has_id: self.has_controllers() && self.identity_file().exists(),
        }
    }

    pub fn identity_file(&self) -> PathBuf {
        self.path_or(&self.store_path_broker_identity, "brokerIdentity")
    }

    /// `None` if replication is plain text.
    pub fn replica_tls(&self) -> Result<Option<ha::ReplicaTls>, ConfigProblem> {
        let secret = match (self.ha_tls_mode, self.secret()?) {
            (Mode::Disabled, _) | (Mode::Permissive, None) => return Ok(None),
            (Mode::Enforcing, None) => return Err(ConfigProblem::HaTlsWithoutSecret),
            (_, Some(secret)) => secret,
        };
        let tls = SecretTls::new(secret).map_err(|error| ConfigProblem::HaTls(error.to_string()))?;
        Ok(Some(ha::ReplicaTls { tls, is_enforced: self.ha_tls_mode == Mode::Enforcing }))
    }

    /// How many bytes per second a replica that is far behind may copy.
    pub fn copy_limit(&self) -> Option<u64> {
        self.ha_flow_control_enable.then_some(self.max_ha_transfer_byte_in_second)
    }

    /// Times that an operator has chosen keep their meaning, even if they equal the defaults.
    fn has_adaptive_heartbeats(&self) -> bool {
        let times = |it: &Config| (it.broker_heartbeat_interval, it.controller_heart_beat_timeout_mills);
        let keys = ["brokerHeartbeatInterval", "controllerHeartBeatTimeoutMills"];
        let is_chosen =
            keys.iter().any(|it| self.origins.contains_key(*it)) || times(self) != times(&Config::default());
        !is_chosen && self.acknowledgement() == ha::Acknowledgement::AllInSyncStateSet
    }

    /// `port` is the one that was really bound, which differs from `listenPort` when that is 0.
    /// `loss` is none, because only the recovered store knows it.
    pub fn ha(&self, port: u16) -> Result<HaConfig, ConfigProblem> {
        let ha_port = if self.listen_port == 0 { self.ha_listen_port } else { self.ha_port() };
        let epoch_file = self.path_or(&self.store_path_epoch_file, "epochFileCheckpoint");
        Ok(HaConfig {
            cluster_name: self.broker_cluster_name.clone(),
            broker_name: self.broker_name.clone(),
            broker_address: self.address(port)?,
            ha_bind: self.listen_address(ha_port),
            ha_address: self.ha_address(ha_port)?,
            controllers: self.controllers(),
            looks_up_controllers: self.fetch_controller_addr_by_dns_lookup,
            fixed_role: self.fixed_role(),
            // In RocketMQ's files for controller mode every replica is a `SLAVE`, with `brokerId=-1`.
            was_slave: self.broker_role == BrokerRole::Slave && self.broker_id > MASTER_ID && self.has_controllers(),
            nameservers: self.nameservers(),
            promise_file: epoch_file.with_file_name("epochPromise"),
            epoch_file,
            identity_file: self.identity_file(),
            boot_ids_files: [self.root(), self.store().commit_log.join(store::OWN_FOLDER)].map(|it| it.join("bootIds")),
            sync_flush: self.flush_disk_type == FlushDiskType::SyncFlush,
            loss: ha::Loss::None,
            archived_histories: Vec::new(),
            acknowledgement: self.acknowledgement(),
            min_in_sync_replicas: self.effective_min_in_sync_replicas(),
            derives_minimum: self.derives_minimum(),
            slave_timeout_ms: self.slave_timeout,
            ha_transfer_batch_size: self.ha_transfer_batch_size,
            ha_send_heartbeat_interval_ms: self.ha_send_heartbeat_interval,
            ha_housekeeping_interval_ms: self.ha_housekeeping_interval,
            ha_max_time_slave_not_catchup_ms: self.ha_max_time_slave_not_catchup,
            sync_from_last_file: self.sync_from_last_file,
            async_learner: self.async_learner,
            heartbeat_interval_ms: self.broker_heartbeat_interval,
            adaptive_heartbeats: self.has_adaptive_heartbeats(),
            heartbeat_timeout_ms: self.controller_heart_beat_timeout_mills,
            sync_broker_metadata_period_ms: self.sync_broker_metadata_period,
            election_priority: self.election_priority(),
            preferred_id: self.dledger_group().map(|it| it.own.broker_id),
            zone: self.broker_zone.clone(),
            origins: self.origins.clone(),
            tls: self.replica_tls()?,
            slaves: ha::SlaveAccess {
                own: self.secret()?,
                checks_master: self.access.demands_secret(),
                wanted: self.wanted_secret()?,
                trusted: list(&self.ha_trusted_addresses).map(str::to_owned).collect(),
            },
        })
    }

    /// `key=value` lines sorted by key, as GET_BROKER_CONFIG answers; unset keys are left out.
    pub fn lines(&self) -> Vec<(String, String)> {
        // Slaves read from these whether to sign and to encrypt.
        let ha_tls_mode = if matches!(self.secret(), Ok(Some(_))) { self.ha_tls_mode } else { Mode::Disabled };
        let told = Config { ha_tls_mode, access: self.access.clone().in_force(), ..self.clone() };
        let Ok(serde_json::Value::Object(map)) = serde_json::to_value(told) else { return Vec::new() };
        let mut lines: Vec<_> = map
            .into_iter()
            .filter_map(|(key, value)| match value {
                serde_json::Value::Null => None,
                serde_json::Value::String(text) if node::properties::is_secret(&key) && !text.is_empty() => {
                    Some((key, node::properties::HIDDEN.to_owned()))
                }
                serde_json::Value::String(text) => Some((key, text)),
                other => Some((key, other.to_string())),
            })
            .collect();
        lines.sort();
        lines
    }
}

#[cfg(test)]
mod tests;
