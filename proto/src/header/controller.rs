//! Headers of requests to and from controllers (codes 1001–1013, 904, 1008, and Baton's own), with RocketMQ's field
//! names.
//!
//! RocketMQ's peers neither send nor read the fields that are marked "Baton".

use super::header;
use crate::{BrokerId, Epoch};

/// Stands for the `minInSyncReplicas` of a replica that obeys the minimum in each version of its SyncStateSet.
pub const DERIVED_MINIMUM: i32 = 0;

header! {
    /// CONTROLLER_ALTER_SYNC_STATE_SET (1001). Body: [`crate::body::SyncStateSet`] with the sender's current epoch.
    pub struct AlterSyncStateSetRequest {
        broker_name: String = "brokerName",
        master_broker_id: BrokerId = "masterBrokerId",
        master_epoch: Epoch = "masterEpoch",
        invoke_time: Option<i64> = "invokeTime",
        /// Baton: the set gets a new version and stays the same otherwise. Then no earlier proposal against the old
        /// version can be committed any more.
        fence: Option<bool> = "fence",
        /// Baton: the member that leaves only because it is slow, and becomes a spare.
        spare_broker_id: Option<BrokerId> = "spareBrokerId",
    }
    pub struct AlterSyncStateSetResponse {
        new_sync_state_set_epoch: i32 = "newSyncStateSetEpoch",
    }
    /// CONTROLLER_ELECT_MASTER (1002). Java's defaults: cluster and set `""`, id −1, `designateElect` false.
    pub struct ElectMasterRequest {
        cluster_name: Option<String> = "clusterName",
        broker_name: String = "brokerName",
        broker_id: Option<BrokerId> = "brokerId",
        designate_elect: Option<bool> = "designateElect",
        invoke_time: Option<i64> = "invokeTime",
        /// Baton: the newest epoch that the sender has promised (S2). An election's epoch is above it, also where the
        /// controllers do not remember the set.
        promised_epoch: Option<Epoch> = "promisedEpoch",
        /// Baton: the process that asks, and would obey the answer. It is refused unless it has registered.
        boot_id: Option<String> = "bootId",
    }
    pub struct ElectMasterResponse {
        master_broker_id: Option<BrokerId> = "masterBrokerId",
        master_address: Option<String> = "masterAddress",
        master_epoch: Option<Epoch> = "masterEpoch",
        sync_state_set_epoch: Option<i32> = "syncStateSetEpoch",
        /// Baton: where the master's HA listener is, so that a slave need not ask the nameserver.
        master_ha_address: Option<String> = "masterHaAddress",
        /// Baton: the process that has registered as the master. Another one may listen at its address.
        master_boot_id: Option<String> = "masterBootId",
    }
    /// CONTROLLER_REGISTER_BROKER (1003).
    pub struct RegisterBrokerToControllerRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        broker_id: BrokerId = "brokerId",
        broker_address: String = "brokerAddress",
        invoke_time: Option<i64> = "invokeTime",
        /// Baton: `brokerIP2:haListenPort`.
        ha_address: Option<String> = "haAddress",
        /// Baton: a token drawn when the process started. A new token means a restart, after which the old mastership
        /// is over (S2).
        boot_id: Option<String> = "bootId",
        /// Baton: the tokens of the last processes that have used this store, separated by `;`.
        earlier_boot_ids: Option<String> = "earlierBootIds",
        /// Baton: the store had no id when this process started, so no other process has had this id with it.
        has_new_id: Option<bool> = "hasNewId",
        /// Baton: messages that this replica has acknowledged may be lost (S7).
        unclean_shutdown: Option<bool> = "uncleanShutdown",
        /// Baton: messages that were on this replica's disk are certainly gone (S7).
        lost_flushed: Option<bool> = "lostFlushed",
        /// Baton: this replica's topics, groups or offsets are lost, or come from a backup (S13).
        lost_tables: Option<bool> = "lostTables",
        /// Baton: the newest epoch that the sender has promised (S2). An election's epoch is above it, also where the
        /// controllers do not remember the set.
        promised_epoch: Option<Epoch> = "promisedEpoch",
        /// Baton: the epoch for which this process was elected. It could not begin that epoch, and never will (S7).
        withdrawn_epoch: Option<Epoch> = "withdrawnEpoch",
        /// Baton: the newest epoch at which this process was master or slave.
        last_role_epoch: Option<Epoch> = "lastRoleEpoch",
        /// Baton: if it was the master then, the replicas that could have succeeded it, and itself, as in `1;2;3`.
        last_sync_state_set: Option<String> = "lastSyncStateSet",
        /// Baton: for how many milliseconds the controllers have refused this process.
        refused_for_mills: Option<i64> = "refusedForMills",
        /// Baton: the last epoch in the sender's log, as in its heartbeats.
        epoch: Option<Epoch> = "epoch",
        /// Baton: where that log ends, in bytes. Of two stores with one id, the newer log takes part in a comparison.
        max_offset: Option<i64> = "maxOffset",
    }
    /// Answer to CONTROLLER_REGISTER_BROKER (1003). The last six fields are present only if the set has a live master.
    pub struct RegisterBrokerToControllerResponse {
        cluster_name: Option<String> = "clusterName",
        broker_name: Option<String> = "brokerName",
        master_broker_id: Option<BrokerId> = "masterBrokerId",
        master_address: Option<String> = "masterAddress",
        master_epoch: Option<Epoch> = "masterEpoch",
        sync_state_set_epoch: Option<i32> = "syncStateSetEpoch",
        master_ha_address: Option<String> = "masterHaAddress",
        master_boot_id: Option<String> = "masterBootId",
    }
    /// CONTROLLER_GET_REPLICA_INFO (1004).
    pub struct GetReplicaInfoRequest {
        broker_name: String = "brokerName",
        /// Baton: the process that asks, and would obey the answer. It is refused unless it has registered.
        boot_id: Option<String> = "bootId",
    }
    pub struct GetReplicaInfoResponse {
        master_broker_id: Option<BrokerId> = "masterBrokerId",
        master_address: Option<String> = "masterAddress",
        master_epoch: Option<Epoch> = "masterEpoch",
        master_ha_address: Option<String> = "masterHaAddress",
        master_boot_id: Option<String> = "masterBootId",
    }
    /// Answer to CONTROLLER_GET_METADATA_INFO (1005), whose request has no header.
    pub struct GetMetadataInfoResponse {
        group: Option<String> = "group",
        controller_leader_id: Option<String> = "controllerLeaderId",
        controller_leader_address: Option<String> = "controllerLeaderAddress",
        is_leader: bool = "isLeader",
        peers: Option<String> = "peers",
    }
    /// CLEAN_BROKER_DATA (1011).
    pub struct CleanBrokerDataRequest {
        cluster_name: Option<String> = "clusterName",
        broker_name: String = "brokerName",
        broker_controller_ids_to_clean: Option<String> = "brokerControllerIdsToClean",
        is_clean_living_broker: Option<bool> = "isCleanLivingBroker",
        invoke_time: Option<i64> = "invokeTime",
    }
    /// CONTROLLER_GET_NEXT_BROKER_ID (1012).
    pub struct GetNextBrokerIdRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        /// Baton: the newest epoch that the sender has promised, if it has lost its identity file (S7).
        promised_epoch: Option<Epoch> = "promisedEpoch",
        /// Baton: where the sender's log ends, if all of it is from before it had controllers (S7).
        max_offset: Option<i64> = "maxOffset",
    }
    pub struct GetNextBrokerIdResponse {
        cluster_name: Option<String> = "clusterName",
        broker_name: Option<String> = "brokerName",
        next_broker_id: Option<BrokerId> = "nextBrokerId",
    }
    /// CONTROLLER_APPLY_BROKER_ID (1013).
    pub struct ApplyBrokerIdRequest {
        cluster_name: String = "clusterName",
        broker_name: String = "brokerName",
        applied_broker_id: BrokerId = "appliedBrokerId",
        /// `<brokerAddr>;<millis>`: the text before the first `;` becomes the stored address.
        register_check_code: String = "registerCheckCode",
        /// Baton: the newest epoch that the store has promised, if it applies for the id that it has had (S9). 0 for a
        /// new store.
        promised_epoch: Option<Epoch> = "promisedEpoch",
    }
    pub struct ApplyBrokerIdResponse {
        cluster_name: Option<String> = "clusterName",
        broker_name: Option<String> = "brokerName",
    }
    /// BROKER_HEARTBEAT (904), which brokers send to controllers and nameservers. RocketMQ's brokers send it one-way.
    /// Baton's wait for the answer, which contains the lease (S5).
    pub struct BrokerHeartbeatRequest {
        cluster_name: String = "clusterName",
        broker_addr: String = "brokerAddr",
        broker_name: String = "brokerName",
        broker_id: Option<BrokerId> = "brokerId",
        /// Last epoch in the sender's epoch file, −1 if none.
        epoch: Option<Epoch> = "epoch",
        max_offset: Option<i64> = "maxOffset",
        confirm_offset: Option<i64> = "confirmOffset",
        heartbeat_timeout_mills: Option<i64> = "heartbeatTimeoutMills",
        election_priority: Option<i32> = "electionPriority",
        /// Baton: the process of this replica, see [`RegisterBrokerToControllerRequest::boot_id`].
        boot_id: Option<String> = "bootId",
        /// Baton: `minInSyncReplicas` of this replica, for eligibility (S7), or [`DERIVED_MINIMUM`].
        min_in_sync_replicas: Option<i32> = "minInSyncReplicas",
        /// Baton: milliseconds since the last append-and-fsync probe of the store's disk succeeded (S14).
        disk_probe_age_mills: Option<i64> = "diskProbeAgeMills",
        /// Baton: true while the disk lacks a message or a queue that a master has to serve. Mastership does not return
        /// to this replica meanwhile.
        has_damage: Option<bool> = "hasDamage",
        /// Baton: true while this replica would refuse sends, because a disk has reached `diskSpaceWarningLevelRatio`.
        is_full: Option<bool> = "diskFull",
        /// Baton: true while no nameserver registers this replica.
        lacks_nameserver: Option<bool> = "noNameserver",
        /// Baton: true if another broker answers at an address that this replica publishes.
        has_wrong_address: Option<bool> = "wrongAddress",
        /// Baton: where this replica's log begins.
        min_offset: Option<i64> = "minOffset",
        /// Baton: `brokerZone` of this replica. Among equal replicas the controllers prefer one in another zone than
        /// the old master's.
        broker_zone: Option<String> = "brokerZone",
        /// Baton: true if this replica must not become master.
        async_learner: Option<bool> = "asyncLearner",
        /// Baton: the newest epoch that the sender has promised (S2). An election's epoch is above it, also where the
        /// controllers do not remember the set.
        promised_epoch: Option<Epoch> = "promisedEpoch",
        /// Baton: whether this replica, as master, acknowledges only what its whole SyncStateSet has (S3). Then it
        /// needs no lease.
        all_ack_in_sync_state_set: Option<bool> = "allAckInSyncStateSet",
        /// Baton: the next heartbeat follows within this time. Only a sender that leaves its pace to the controller,
        /// and may be suspected before its timeout, says so.
        interval_mills: Option<i64> = "intervalMills",
        /// Baton: how long such a sender has waited for this controller's last answer.
        round_trip_mills: Option<i64> = "roundTripMills",
        /// Baton: how long a send has lately waited for this replica's disk, usually and in the worst second.
        sync_mills: Option<i64> = "syncMills",
        worst_sync_mills: Option<i64> = "worstSyncMills",
        /// Baton: the same for the round trip to the nearest replica that could have the second copy.
        neighbour_mills: Option<i64> = "neighbourMills",
        worst_neighbour_mills: Option<i64> = "worstNeighbourMills",
    }
    /// Baton: the answer to a heartbeat.
    pub struct BrokerHeartbeatResponse {
        /// The sender's lease in milliseconds (S5). It counts from when the sender *sent* the heartbeat. Absent unless
        /// the controller leads.
        lease_mills: Option<i64> = "leaseMills",
        /// False if the leader knows another process under this id. The sender must then register (S14). Absent
        /// otherwise.
        registered: Option<bool> = "registered",
        /// At which interval this controller wants the heartbeats of a sender that has named its own.
        interval_mills: Option<i64> = "intervalMills",
        /// What the leader knows of the set, so that a lost notification costs one heartbeat at most.
        master_epoch: Option<Epoch> = "masterEpoch",
        sync_state_set_epoch: Option<i32> = "syncStateSetEpoch",
    }
    /// NOTIFY_BROKER_ROLE_CHANGED (1008), one-way, controller to broker. Body: [`crate::body::SyncStateSet`].
    pub struct NotifyBrokerRoleChangedRequest {
        master_address: Option<String> = "masterAddress",
        master_epoch: Option<Epoch> = "masterEpoch",
        sync_state_set_epoch: Option<i32> = "syncStateSetEpoch",
        master_broker_id: Option<BrokerId> = "masterBrokerId",
        master_ha_address: Option<String> = "masterHaAddress",
        master_boot_id: Option<String> = "masterBootId",
        /// Baton: the broker set that this is about.
        broker_name: Option<String> = "brokerName",
        /// Baton: the process that this is meant for. Another one may have its address by now.
        boot_id: Option<String> = "bootId",
    }
    /// BATON_HOLD_WRITES (31002), controller leader to master (S10).
    pub struct HoldWritesRequest {
        broker_name: String = "brokerName",
        master_epoch: Epoch = "masterEpoch",
        /// The replica that must get the whole log.
        target_broker_id: BrokerId = "targetBrokerId",
        /// How long that may take, in milliseconds. After that the hold ends and nothing has changed.
        drain_mills: i64 = "drainMills",
        /// How long the election may take after the answer, in milliseconds. After that the master goes on, unless it
        /// knows a newer epoch.
        hold_mills: i64 = "holdMills",
    }
    pub struct HoldWritesResponse {
        /// The log's end. Everything below it is confirmed, and the target has it.
        end_offset: i64 = "endOffset",
    }
    /// BATON_RELEASE_WRITES (31003).
    pub struct ReleaseWritesRequest {
        broker_name: String = "brokerName",
        master_epoch: Epoch = "masterEpoch",
    }
    /// BATON_SWITCHOVER (31004).
    pub struct SwitchoverRequest {
        broker_name: String = "brokerName",
        /// The replica that becomes master. If absent, the best of the SyncStateSet does.
        broker_id: Option<BrokerId> = "brokerId",
        /// If present, the switchover happens only if this replica is the master. A master that wants to stop sends its
        /// own id.
        master_broker_id: Option<BrokerId> = "masterBrokerId",
        /// If true, the answer only says what would be done.
        dry_run: Option<bool> = "dryRun",
    }
    pub struct SwitchoverResponse {
        old_master_broker_id: BrokerId = "oldMasterBrokerId",
        master_broker_id: BrokerId = "masterBrokerId",
        master_address: String = "masterAddress",
        /// The epoch of the new master, or with `dryRun` of the present one.
        master_epoch: Epoch = "masterEpoch",
        /// How many bytes the target lacked, by the heartbeats.
        lag: i64 = "lag",
        /// Live members of the SyncStateSet besides the present master.
        in_sync_others: i32 = "inSyncOthers",
        min_in_sync_replicas: i32 = "minInSyncReplicas",
        /// True if the successor lacks the master's oldest log files.
        lacks_files: Option<bool> = "lacksFiles",
        /// Where the new epoch begins; absent with `dryRun`.
        end_offset: Option<i64> = "endOffset",
        drain_mills: Option<i64> = "drainMills",
        elect_mills: Option<i64> = "electMills",
    }
    /// BATON_DRAIN (31005). Either `host`, or `brokerName` and `brokerId`. The answer's body is text, a line for each
    /// replica.
    pub struct DrainRequest {
        /// An address `host:port`, or a host with all its replicas.
        host: Option<String> = "host",
        broker_name: Option<String> = "brokerName",
        broker_id: Option<BrokerId> = "brokerId",
        /// False allows mastership again.
        drain: bool = "drain",
    }
    /// BATON_RETIRE (31007). The answer's body is a line of text.
    pub struct RetireRequest {
        broker_name: String = "brokerName",
        broker_id: BrokerId = "brokerId",
        /// False allows the replica to join again.
        retire: bool = "retire",
    }
    /// BATON_PAUSE (31006). The answer's body is text, a line for each broker set.
    pub struct PauseRequest {
        /// Absent for all broker sets.
        broker_name: Option<String> = "brokerName",
        /// How long the pause lasts, in milliseconds. 0 ends it.
        for_mills: i64 = "forMills",
    }
    /// BATON_HISTORY (31010). The answer's body is a list of [`crate::body::HistoryLine`].
    pub struct BatonHistoryRequest {
        broker_name: String = "brokerName",
        /// How many of the newest events the answer has, at most.
        most: Option<i64> = "most",
    }
    /// BATON_EXPLAIN (31011). The answer's body is text.
    pub struct BatonExplainRequest {
        broker_name: String = "brokerName",
        /// The time to explain, in milliseconds since 1970. Absent for the present.
        at_mills: Option<i64> = "atMills",
    }
    /// BATON_CONTROLLERS (31020). The answer's body is text, a line for each controller.
    pub struct BatonControllersRequest {
        /// `add`, `remove`, `transfer` or `list`; `version` shows the format version, and `raise` raises it.
        action: String = "action",
        controller_id: Option<String> = "controllerId",
        /// `host:port`; with `add` only.
        controller_address: Option<String> = "controllerAddress",
    }
    /// BATON_LAST_HEARTBEAT (31012), to a controller or a slave: when has the receiver last heard this replica?
    pub struct BatonLastHeartbeatRequest {
        broker_name: String = "brokerName",
        broker_id: BrokerId = "brokerId",
        /// A slave calls its master, and waits this long for a sign of life.
        wait_mills: Option<i64> = "waitMills",
    }
    pub struct BatonLastHeartbeatResponse {
        /// Absent if this controller has never heard the replica, or knows that its process is gone. From a slave: 0
        /// after a sign of life, and absent without one.
        heard_mills_ago: Option<i64> = "heardMillsAgo",
        /// How many broker sets' masters this controller hears.
        masters_heard: Option<i64> = "mastersHeard",
    }
}
