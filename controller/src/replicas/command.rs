//! The commands that change the replicated state. Each travels as JSON inside a Raft entry.

use super::candidate::{Candidate, ElectMode, UncleanElection};
use super::cause::Cause;
use super::event_log::{Operation, PromotionTimes, ReportSlowness};
use proto::body::OpaqueEntry;
use proto::release::FormatVersion;
use proto::{BrokerId, Epoch};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftCommand {
    ApplyBrokerId(ApplyBrokerId),
    Register(Register),
    Elect(Elect),
    ReportEpoch(ReportEpoch),
    AlterSyncStateSet(AlterSyncStateSet),
    Fence(Fence),
    RemoveDead(RemoveDead),
    Clean(Clean),
    Promoted(PromotionTimes),
    ReportSlowness(ReportSlowness),
    Drain(Drain),
    Freeze(Freeze),
    Pause(Pause),
    #[serde(rename = "Note")]
    RecordRefusal(RecordRefusal),
    Retire(Retire),
    Declare(Declare),
    /// Changes no set. Once it is decided, so are all earlier entries of the log.
    Barrier {
        broker_set: String,
    },
    /// Later commands follow the rules of this format. Programs that do not know it cannot go on with the log.
    RaiseVersion {
        to: FormatVersion,
    },
}

/// CONTROLLER_APPLY_BROKER_ID (1013): takes a broker id for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyBrokerId {
    pub cluster: String,
    pub broker_set: String,
    pub id: BrokerId,
    /// `<brokerAddr>;<millis>`. A broker that has lost the answer repeats it, and gets the same id again.
    pub check_code: String,
    /// `maxBrokerSets` of the leader. `None` stands for no limit.
    #[serde(default)]
    pub max_sets: Option<usize>,
    /// The newest epoch that the store has promised, if it has had this id under other controllers. 0 for a new store.
    #[serde(default)]
    pub promised: Option<Epoch>,
    #[serde(default)]
    pub at_ms: i64,
}

/// CONTROLLER_REGISTER_BROKER (1003): a process of a replica announces itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Register {
    pub broker_set: String,
    pub id: BrokerId,
    pub address: String,
    pub ha_address: Option<String>,
    /// Absent from a Java broker.
    pub boot_id: Option<String>,
    /// The first process that has used the replica's store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_boot_id: Option<String>,
    /// This process has got the id for a new store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_new_id: bool,
    /// The replica's previous process may have lost bytes that it had acknowledged (S7).
    pub unclean: bool,
    /// The replica certainly lacks bytes that it had. Its disk has lost them, or it has started on an older copy of its
    /// store ([`super::Replica::is_newer_than`]).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lost: bool,
    /// The replica's topics, groups or offsets are lost, or come from a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_tables: bool,
    /// The address of another live process with this id. Two brokers then share one identity file.
    pub taken_by: Option<String>,
    /// Whether this store has messages that the last process with this id lacks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_newer_log: bool,
    /// The newest epoch that the replica has promised. 0 if there is none, or if the replica did not report it.
    #[serde(default)]
    pub promised: Epoch,
    /// The epoch for which this process was elected, if it could not begin that epoch. It never will.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<Epoch>,
    pub at_ms: i64,
}

/// CONTROLLER_ELECT_MASTER (1002), or the controller's own reaction to a death.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Elect {
    pub broker_set: String,
    /// The replica that asks, or that an operator has chosen. `None` if the controller itself proposes the election.
    #[serde(rename = "requester")]
    pub broker_id: Option<BrokerId>,
    pub mode: ElectMode,
    /// The newest epoch that this replica has promised. 0 if there is none, or if it did not report it.
    #[serde(default)]
    pub promised: Epoch,
    /// The replicas that the leader counts as alive, in id order. A master that is listed stays master, unless another
    /// replica is designated.
    pub alive: Vec<Candidate>,
    /// The learners whose logs have nothing that all other replicas lack. No election waits for them. No learner is in
    /// `alive`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<BrokerId>,
    pub unclean: UncleanElection,
    /// The election happens only if this is still the master and its epoch. So the controller can safely repeat its own
    /// proposals.
    pub expect: Option<(Option<BrokerId>, Epoch)>,
    pub cause: Cause,
    /// When the leader saw the cause, and when it proposed this, by its wall clock.
    pub detected_ms: i64,
    pub at_ms: i64,
}

impl Elect {
    /// The replica that an operator or a switchover has chosen.
    pub fn designated(&self) -> Option<BrokerId> {
        self.broker_id.filter(|_| self.mode == ElectMode::Designated)
    }
}

/// The heartbeats of a set show an epoch that the controllers do not know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportEpoch {
    pub broker_set: String,
    pub epoch: Epoch,
    /// The set's master, if its registered process has promised the epoch. `None` for a set without a master.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub master: Option<BrokerId>,
    pub at_ms: i64,
}

/// CONTROLLER_ALTER_SYNC_STATE_SET (1001): the master's compare-and-set of the SyncStateSet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlterSyncStateSet {
    pub broker_set: String,
    pub master: BrokerId,
    pub master_epoch: Epoch,
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    pub alive: BTreeSet<BrokerId>,
    /// `minInSyncReplicas` of the master, if the master reports it (S7).
    pub min_in_sync: Option<i32>,
    /// The member that leaves only because it is slow. Since format 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spare: Option<BrokerId>,
    #[serde(default)]
    pub at_ms: i64,
}

/// 1001 with `fence`: makes a new version of the same SyncStateSet. The master asks for this when a proposal had no
/// answer. After this, that proposal can no longer be committed (S3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence {
    pub broker_set: String,
    pub master: BrokerId,
    pub master_epoch: Epoch,
    pub sync_state_set_epoch: i32,
    pub at_ms: i64,
}

/// Removes members that are proven dead from the SyncStateSet. So strict writes go on before the master notices the
/// death.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveDead {
    pub broker_set: String,
    pub ids: BTreeSet<BrokerId>,
    pub master_epoch: Epoch,
    pub sync_state_set_epoch: i32,
    /// Whether the master leaves its minimum to the controllers. It may have been elected under an older format.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub derives_minimum: bool,
    #[serde(default)]
    pub at_ms: i64,
}

/// CLEAN_BROKER_DATA (1011).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clean {
    pub broker_set: String,
    /// `None`: the whole set.
    pub ids: Option<BTreeSet<BrokerId>>,
    pub living: CleanLiving,
    pub alive: BTreeSet<BrokerId>,
    pub at_ms: i64,
}

/// Whether live replicas may be erased too (`isCleanLivingBroker`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CleanLiving {
    Refuse,
    Allow,
}

/// An operator keeps mastership away from a replica whose host is to be worked on, or allows it again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub broker_set: String,
    pub id: BrokerId,
    pub wanted: Drained,
    pub at_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Drained {
    Yes,
    No,
}

/// An operator keeps mastership from moving to a replica for a while.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Freeze {
    pub broker_set: String,
    pub id: BrokerId,
    /// End of the freeze by the wall clock, in milliseconds. 0 ends it now.
    pub until_ms: i64,
    pub at_ms: i64,
}

/// An operator stops automatic elections for a while, or allows them again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    pub broker_set: String,
    /// End of the pause by the wall clock, in milliseconds. 0 ends a pause now.
    pub until_ms: i64,
    pub at_ms: i64,
}

/// An operator removes a dead replica for good, or lets it join again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retire {
    pub broker_set: String,
    pub id: BrokerId,
    pub wanted: Retired,
    pub alive: BTreeSet<BrokerId>,
    pub at_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {
    Yes,
    No,
}

/// BATON_DECLARE (31013): writes entries of a cluster's declaration, all or none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declare {
    pub cluster: String,
    pub entries: Vec<OpaqueEntry>,
    pub at_ms: i64,
}

/// A request that was refused before there was a command. This changes only the set's event log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRefusal {
    pub broker_set: String,
    #[serde(rename = "asked")]
    pub operation: Operation,
    pub why: String,
    pub at_ms: i64,
}

impl RaftCommand {
    /// The only broker set that this command can change. Empty if it is about none.
    pub fn broker_set(&self) -> &str {
        match self {
            RaftCommand::ApplyBrokerId(it) => &it.broker_set,
            RaftCommand::Register(it) => &it.broker_set,
            RaftCommand::Elect(it) => &it.broker_set,
            RaftCommand::ReportEpoch(it) => &it.broker_set,
            RaftCommand::AlterSyncStateSet(it) => &it.broker_set,
            RaftCommand::Fence(it) => &it.broker_set,
            RaftCommand::RemoveDead(it) => &it.broker_set,
            RaftCommand::Clean(it) => &it.broker_set,
            RaftCommand::Drain(it) => &it.broker_set,
            RaftCommand::Freeze(it) => &it.broker_set,
            RaftCommand::Pause(it) => &it.broker_set,
            RaftCommand::RecordRefusal(it) => &it.broker_set,
            RaftCommand::Retire(it) => &it.broker_set,
            RaftCommand::Promoted(it) => &it.broker_set,
            RaftCommand::ReportSlowness(it) => &it.broker_set,
            RaftCommand::Barrier { broker_set, .. } => broker_set,
            RaftCommand::Declare(_) | RaftCommand::RaiseVersion { .. } => "",
        }
    }
}
