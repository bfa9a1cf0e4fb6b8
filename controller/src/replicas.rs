//! The state that Raft replicates: who is master of each broker set. Begin with [`Replicas::apply`].
//!
//! Pure. A command contains everything that depends on time or on live replicas. So every controller that applies the
//! same log has the same state. This module keeps S1 (epochs only grow, and each has one master) and S7 (which replicas
//! may be elected). It keeps the controllers' half of S2: a restarted process is no longer master.
//!
//! A log is applied again at each start, so a command must have the same effect in every later release. To change a
//! rule, give it the next format version, and keep the present one for the versions before, as `migrate` does.

mod broker_set;
mod candidate;
mod cause;
mod clean;
mod command;
mod declaration;
mod elect;
pub mod event_log;
pub mod explain;
mod impairment;
mod log_comparison;
mod lost_metadata;
pub(crate) mod migrate;
mod outcome;
mod planned;
mod record_events;
mod register;
mod retire;
mod sync_state_set;
mod withdraw;

pub use broker_set::{BrokerSet, Replica};
pub use candidate::{Candidate, CandidateReport, CandidateResult, ElectMode, Eligibility, UncleanElection, Zone};
pub use cause::{Cause, FAILED_DISK_AGE, MovedBy};
pub use command::{
    AlterSyncStateSet, ApplyBrokerId, Clean, CleanLiving, Declare, Drain, Drained, Elect, Fence, Freeze, Pause,
    RaftCommand, RecordRefusal, Register, RemoveDead, ReportEpoch, Retire, Retired,
};
pub use declaration::Declaration;
pub use elect::{Choice, Election};
pub use event_log::{Operation, PromotionTimes, ReportSlowness, RoleChange};
pub use impairment::{Impairment, Impairments};
pub use log_comparison::LogComparison;
pub use lost_metadata::newest_epoch;
pub use outcome::{ElectFailure, Outcome, Refusal, SetSummary};
pub use planned::{NoSuccessor, Successor};

use event_log::{EventKind, EventLog};
use lost_metadata::{Erased, LOST_EPOCHS};
use proto::release::{FormatVersion, LOWEST_VERSION};
use proto::{BrokerId, Epoch};
use record_events::Request;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How far the id of a new replica may be above the others. After the largest number there would be no further id.
pub const LARGEST_GAP: i64 = 1 << 20;

/// All broker sets by name. RocketMQ keys them by brokerName alone, whatever the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "migrate::Stored")]
pub struct Replicas {
    /// Chooses the rules of [`Replicas::apply`], and what processes may write.
    version: FormatVersion,
    sets: BTreeMap<String, BrokerSet>,
    /// Sets that operators have erased, by name.
    erased: BTreeMap<String, Erased>,
    /// By cluster.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    declarations: BTreeMap<String, Declaration>,
}

impl Default for Replicas {
    /// The state of an empty log. The first leader raises its version with an entry.
    fn default() -> Replicas {
        let version = migrate::UNMARKED_VERSION;
        Replicas { version, sets: BTreeMap::new(), erased: BTreeMap::new(), declarations: BTreeMap::new() }
    }
}

/// What a new group of controllers was restored from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoredFrom {
    /// The disk of one controller. The SyncStateSets that it knew still count.
    Controller,
    /// The disk of one broker of a DLedger group. The other controllers' disks had the other logs, so nobody waits for
    /// the members of the SyncStateSet, and the newest log wins.
    DLedgerBroker,
    /// A backup. Elections may have followed it, so its SyncStateSets say nothing, and the newest log wins.
    Backup,
}

impl Replicas {
    /// Applies a command. `index` is its index in the log, and becomes the revision of the set that changes.
    pub fn apply(&mut self, index: u64, command: RaftCommand) -> Outcome {
        let (name, request) = (command.broker_set().to_owned(), Request::of(&command));
        let before = self.get(&name).map(|it| it.sync_state_set.clone()).unwrap_or_default();
        let outcome = migrate::change(self, index, command).unwrap_or_else(Outcome::Refused);
        let sets = self.sets.len();
        if let Some(set) = self.sets.get_mut(&name) {
            debug_assert_eq!(set.check(), Ok(()), "{name} after command {index}");
            set.record_outcome(index, request, before, &outcome);
            set.events.trim(sets);
            // The status page shows the event, so readers of the set need a new copy.
            if set.events.newest(1).any(|it| it.index == index) {
                set.revision = index;
            }
        }
        outcome
    }

    fn change(&mut self, index: u64, command: RaftCommand) -> Result<Outcome, Refusal> {
        Ok(match command {
            RaftCommand::ApplyBrokerId(it) => self.apply_broker_id(index, it)?,
            RaftCommand::Register(it) => self.register(index, it)?,
            RaftCommand::Elect(it) => self.elect(index, it)?,
            RaftCommand::ReportEpoch(it) => self.report_epoch(index, it),
            RaftCommand::AlterSyncStateSet(it) => self.alter_sync_state_set(index, it)?,
            RaftCommand::Fence(it) => self.fence(index, it)?,
            RaftCommand::RemoveDead(it) => self.remove_dead(index, it),
            RaftCommand::Clean(it) => self.clean(index, it)?,
            RaftCommand::Drain(it) => self.drain(index, it)?,
            RaftCommand::Freeze(it) => self.freeze(index, it)?,
            RaftCommand::Pause(it) => self.pause(index, it)?,
            RaftCommand::Retire(it) => self.retire(index, it)?,
            RaftCommand::Declare(it) => self.declare(it),
            RaftCommand::Barrier { .. } => Outcome::Unchanged,
            RaftCommand::RaiseVersion { to } if to <= self.version => Outcome::Unchanged,
            RaftCommand::RaiseVersion { to } => {
                self.version = to;
                Outcome::Changed
            }
            RaftCommand::RecordRefusal(it) => {
                if let Some(set) = self.sets.get_mut(&it.broker_set) {
                    let refused = EventKind::refused(it.operation, None, it.why, it.at_ms, Vec::new());
                    set.events.record(index, it.at_ms, refused);
                }
                Outcome::Unchanged
            }
            RaftCommand::Promoted(it) => self.amend_events(index, &it.broker_set, |events| events.promoted(&it)),
            RaftCommand::ReportSlowness(it) => {
                self.amend_events(index, &it.broker_set, |events| events.explain_spare(&it))
            }
        })
    }

    /// `amend` returns whether it has changed an event.
    fn amend_events(&mut self, index: u64, broker_set: &str, amend: impl FnOnce(&mut EventLog) -> bool) -> Outcome {
        let Some(set) = self.sets.get_mut(broker_set).and_then(|set| amend(&mut set.events).then_some(set)) else {
            return Outcome::Unchanged;
        };
        set.revision = index;
        Outcome::Changed
    }

    fn registered(&mut self, broker_set: &str) -> Result<&mut BrokerSet, Refusal> {
        self.sets.get_mut(broker_set).ok_or_else(|| Refusal::SetNotRegistered(broker_set.to_owned()))
    }

    /// Raises all epochs after a restore. The controllers may have lost elections, so each epoch jumps above all
    /// that they can have given (S1). Every set must elect its master anew.
    pub fn bump_epochs_after_restore(&mut self, index: u64, from: RestoredFrom) {
        // The new log has no entry that a lower version has written.
        self.version = self.version.max(LOWEST_VERSION);
        // The brokers have newer ones, and give them back.
        self.declarations.clear();
        for set in self.sets.values_mut().filter(|it| it.master_epoch > Epoch::ZERO) {
            set.master_epoch = set.master_epoch.skip(LOST_EPOCHS);
            set.sync_state_set_epoch = set.sync_state_set_epoch.saturating_add(LOST_EPOCHS);
            (set.master, set.revision) = (None, index);
            // A pause would leave the set without the master that this step has deposed.
            set.paused_until_ms = 0;
            (set.restored_epoch, set.knows_all_replicas) = (Some(set.master_epoch), false);
            if from != RestoredFrom::Controller {
                // What the set waited for is over, or lost.
                set.comparison = Some(LogComparison::default());
            }
            if from == RestoredFrom::Backup {
                // If an empty replica wins, the old ones must not follow it.
                set.erased_epoch = Some(set.master_epoch.previous());
                // A removed replica may have joined again since, and have the newest log.
                set.retired.clear();
            }
        }
    }

    /// Whether no broker has ever had an id here.
    pub fn is_blank(&self) -> bool {
        self.sets.is_empty() && self.erased.is_empty()
    }

    pub fn version(&self) -> FormatVersion {
        self.version
    }

    pub fn get(&self, broker_set: &str) -> Option<&BrokerSet> {
        self.sets.get(broker_set)
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &BrokerSet> {
        self.sets.values()
    }

    /// The id for which a new replica should apply. Reading it reserves nothing.
    pub fn next_broker_id(&self, broker_set: &str) -> BrokerId {
        let erased = || self.erased.get(broker_set).map_or(BrokerId::FIRST, |it| it.next_id);
        self.get(broker_set).map_or_else(erased, |it| it.next_id)
    }
}

#[cfg(test)]
mod tests;
