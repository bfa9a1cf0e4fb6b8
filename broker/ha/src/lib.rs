//! Replication of the commit log, and the role of this replica in its broker set.
//!
//! Begin with `replica`: it runs the pure decisions in `replica/`, in the broker and in the simulator. `server` gives
//! it files, sockets and timers. The broker holds one handle, [`Replication`].
//!
//! - `replica` decides as one replica: role, acknowledgement, SyncStateSet, leases, truncation.
//! - `replica/enrolment` decides whether this process may register and take a role, or waits for a master with other
//!   controllers.
//! - `files` keeps epochs, promise and identity. `files/provenance` decides whether they belong to this log and set.
//! - `server` connects `replica` to files, sockets and timers.
//! - `links` has both ends of a replication connection.
//! - `role_source` says where the role comes from: the controllers, or the broker's file.
//! - `master_settings` refuses a master with another name, cluster or size of log files, before a byte is copied or
//!   cut.
//! - `role_requests` has the tasks that ask for id and role, and send heartbeats. The simulation runs them, too.
//! - `neighbours` measures this replica's disk and its distance to the others, and `latency` sums that up.
//! - `controllers` talks to the controllers.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

pub mod links;
pub mod pending_acks;
pub mod replica;

mod controllers;
mod failure_warning;
pub mod files;
mod latency;
mod master_settings;
mod neighbours;
mod registered_replicas;
mod replica_addresses;
mod replication;
mod role_requests;
mod role_source;
mod server;
mod shared;
mod slave_access;

pub use links::catch_up::CatchUpProgress;
pub use links::stream::ReplicaTls;
pub use master_settings::MasterMismatch;
pub use registered_replicas::{check_master_at_start, registered_replicas};
pub use replica::maximal_set::{MaximalSet, SetSize};
pub use replica::metadata_reports::MetadataState;
pub use replica::published::Gate;
pub use replica_addresses::OtherReplicas;
pub use replication::{DetachedReplica, Replication};
pub use role_requests::RoleRequests;
pub use slave_access::SlaveAccess;

use proto::ha::HaProtocol;
use proto::{BrokerId, Epoch, MASTER_ID, Offset};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// Whether a replica has lost messages that it had acknowledged (S7).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    None,
    /// Its host has restarted with unflushed messages, or its oldest files are missing.
    Possible,
    /// Its tables are lost or old. It may have lost unflushed messages, too.
    Tables,
    /// Its disk has lost messages.
    Certain,
}

#[derive(Clone, Debug)]
pub struct HaConfig {
    pub cluster_name: String,
    pub broker_name: String,
    /// Where clients and controllers reach this broker: `brokerIP1:listenPort`.
    pub broker_address: String,
    /// Where the HA listener binds: `bindAddress:haListenPort`.
    pub ha_bind: String,
    /// Where slaves connect: `brokerIP2:haListenPort`.
    pub ha_address: String,
    /// The addresses in `controllerAddr`.
    pub controllers: Vec<String>,
    /// `fetchControllerAddrByDnsLookup`: each address of such a name is a controller.
    pub looks_up_controllers: bool,
    /// `None` in controller mode.
    pub fixed_role: Option<FixedRole>,
    /// The file still says that this replica is a slave with a fixed role. It has controllers now.
    pub was_slave: bool,
    /// The addresses in `namesrvAddr`. Replicas with fixed roles find each other there.
    pub nameservers: Vec<String>,
    pub epoch_file: PathBuf,
    pub identity_file: PathBuf,
    /// A new replica first applies for this id. `None`: for the next one that the controllers name.
    pub preferred_id: Option<BrokerId>,
    /// Holds the newest promised epoch and its master (S2). RocketMQ has no such file.
    pub promise_file: PathBuf,
    /// These tell a backup from the present store (S7). The first is in the store, the second with its commit log.
    pub boot_ids_files: [PathBuf; 2],
    pub sync_flush: bool,
    /// What the start has found out about this replica's acknowledged messages (S7).
    pub loss: Loss,
    /// The archive's histories of this set, if this replica is new and empty. With any, it begins no new set.
    pub archived_histories: Vec<String>,
    pub acknowledgement: Acknowledgement,
    pub min_in_sync_replicas: usize,
    /// Whether the controllers may ask for more members than that, by the size of the set.
    pub derives_minimum: bool,
    pub slave_timeout_ms: u64,
    pub ha_transfer_batch_size: usize,
    pub ha_send_heartbeat_interval_ms: u64,
    pub ha_housekeeping_interval_ms: u64,
    pub ha_max_time_slave_not_catchup_ms: u64,
    pub sync_from_last_file: bool,
    pub async_learner: bool,
    pub heartbeat_interval_ms: u64,
    pub heartbeat_timeout_ms: u64,
    /// Whether the controllers choose the interval, and may replace this master before its timeout (S5).
    pub adaptive_heartbeats: bool,
    pub sync_broker_metadata_period_ms: u64,
    pub election_priority: i32,
    /// The rack or data centre of this replica. Elections use it to choose among equal replicas.
    pub zone: Option<String>,
    pub slaves: SlaveAccess,
    /// `None` if replication is plain text.
    pub tls: Option<ReplicaTls>,
    /// Where the keys of the configuration were given. Refusals name these lines.
    pub origins: node::properties::Origins,
}

impl HaConfig {
    /// Which packets the HA connections of this replica have.
    pub fn protocol(&self) -> HaProtocol {
        if self.fixed_role.is_some() { HaProtocol::WithoutEpochs } else { HaProtocol::WithEpochs }
    }

    /// Whether an acknowledgement of this replica, as master, may have to wait for slaves.
    pub(crate) fn waits_for_slaves(&self) -> bool {
        self.fixed_role != Some(FixedRole::AsyncMaster)
    }
}

/// The role of a broker without controllers, by its file (`brokerRole`, `brokerId`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FixedRole {
    /// Waits for no slave. The slaves copy what it has acknowledged.
    AsyncMaster,
    /// Waits until enough slaves have a write.
    SyncMaster,
    Slave(BrokerId),
}

impl FixedRole {
    pub fn id(self) -> BrokerId {
        match self {
            FixedRole::Slave(id) => id,
            FixedRole::AsyncMaster | FixedRole::SyncMaster => MASTER_ID,
        }
    }

    pub fn is_master(self) -> bool {
        !matches!(self, FixedRole::Slave(_))
    }
}

/// Which replicas must have a message before it is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// S3: every member of the maximal SyncStateSet.
    AllInSyncStateSet,
    /// S4: this many members, the master included. Without a valid lease, every member and at least this many.
    InSyncReplicas(usize),
}

impl Acknowledgement {
    /// Size of the smallest SyncStateSet that can acknowledge a message, given `minInSyncReplicas`.
    pub(crate) fn smallest_set(self, minimum: usize) -> usize {
        match self {
            Acknowledgement::AllInSyncStateSet => minimum,
            Acknowledgement::InSyncReplicas(copies) => copies.max(minimum),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Role {
    /// The replica has not registered yet, or knows no master. It accepts no writes.
    #[default]
    Unassigned,
    Slave {
        master: MasterAddress,
    },
    /// Published after the replica has opened writes.
    Master,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MasterAddress {
    pub id: BrokerId,
    pub address: String,
    pub ha_address: Option<String>,
    /// The master's process, if Baton's controllers name a Baton master.
    pub boot_id: Option<String>,
}

impl MasterAddress {
    /// What a slave's handshake says about the master that it wants.
    pub fn digest(&self, cluster: &str, broker_set: &str) -> u16 {
        match &self.boot_id {
            Some(boot_id) => proto::ha::master_digest(cluster, broker_set, boot_id),
            None => proto::ha::set_digest(cluster, broker_set),
        }
    }
}

/// The role of this replica. Published when a change of role is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RoleState {
    /// The id that the controllers have assigned, and 0 before that. Without controllers, the id in the broker's file.
    pub broker_id: BrokerId,
    pub role: Role,
    pub master_epoch: Epoch,
    /// On a slave with a fixed role, the replicas that are registered with the nameservers.
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    /// The newest epoch whose master may have lacked acknowledged messages, as far as the controllers know.
    pub lossy_epoch: Option<Epoch>,
    /// Whether this slave is outside the SyncStateSet only because it is slow.
    pub is_spare: bool,
}

impl RoleState {
    /// Whether this replica has copied all that it needs to be a member of the SyncStateSet.
    pub fn is_member_or_spare(&self) -> bool {
        self.is_spare || self.sync_state_set.contains(&self.broker_id)
    }
}

/// Permission to append a write. After the append, pass it to [`Replication::acknowledged`] with the end of the append.
#[derive(Clone, Copy, Debug)]
pub struct WritePermit {
    /// Identifies the mastership. It stays the same if the master is elected again without a break.
    pub mastership_id: u64,
}

/// Why this replica admits no write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The broker answers SERVICE_NOT_AVAILABLE (14).
    #[error("not the master: {0}")]
    NotMaster(String),
    /// The broker answers SYSTEM_ERROR (1) with the remark "in-sync replicas not enough".
    #[error(transparent)]
    TooFewInSync(#[from] TooFewInSync),
}

/// S7: the committed set is smaller than its minimum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("in-sync replicas not enough: {have} of {want}")]
pub struct TooFewInSync {
    pub have: usize,
    pub want: usize,
}

/// What became of a write on the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    /// Every required replica has the write (S3, S4, S11).
    Acknowledged,
    /// `slaveTimeout` has passed. This replica has the write, and others may have it too (FLUSH_SLAVE_TIMEOUT).
    Timeout,
    /// This master has a fixed role and has the write, but too few slaves keep up to copy it (SLAVE_NOT_AVAILABLE).
    SlaveNotAvailable,
    /// This replica stopped being the master before every required replica had the write. The write may survive or be
    /// lost.
    Deposed,
}

/// The part of the log that belongs to one epoch, for GET_BROKER_EPOCH_CACHE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochSpan {
    pub epoch: Epoch,
    pub start: Offset,
    /// `i64::MAX` for the last epoch.
    pub end: Offset,
}

impl EpochSpan {
    /// Whether another replica of the set means this epoch. A log that was carried over from DLedger does not know
    /// where its first epoch has begun, and says 0.
    pub fn is_same(&self, epoch: Epoch, start: Offset) -> bool {
        self.epoch == epoch && (self.start == start || self.start == 0 || start == 0)
    }
}

/// The state of replication, for GET_BROKER_HA_STATUS (907).
#[derive(Clone, Debug, Default)]
pub struct HaStatus {
    pub slaves: Vec<SlaveStatus>,
    pub in_sync_slaves: usize,
    pub master_max_offset: Offset,
    /// The HA address that this replica copies from. `None` on a master.
    pub copying_from: Option<String>,
    /// Bytes per second that this replica copies. 0 on a master.
    pub copied_per_second: i64,
}

#[derive(Clone, Debug)]
pub struct SlaveStatus {
    pub id: BrokerId,
    pub address: String,
    pub ack_offset: Offset,
    pub in_sync: bool,
    pub transfer_offset: Offset,
    pub progress: CatchUpProgress,
}

#[derive(Debug, thiserror::Error)]
pub enum HaError {
    #[error("{0}")]
    Identity(String),
    #[error("{path}: {why}")]
    File { path: String, why: String },
    #[error(transparent)]
    Bind(#[from] node::listener::BindError),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One replica still had DLedger's files of the term before, and the other did not.
    #[test]
    fn a_first_epoch_that_was_carried_over_is_the_same_wherever_it_has_begun() {
        let begun_at = |start| EpochSpan { epoch: Epoch(5), start, end: 900 };
        assert!(
            begun_at(0).is_same(Epoch(5), 400)
                && begun_at(400).is_same(Epoch(5), 0)
                && begun_at(400).is_same(Epoch(5), 400)
        );
        assert!(!begun_at(400).is_same(Epoch(5), 300) && !begun_at(0).is_same(Epoch(4), 0));
    }
}
