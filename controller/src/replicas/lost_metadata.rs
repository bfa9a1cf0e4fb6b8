//! Handles broker sets whose metadata the controllers have lost: their disks are new or out of date, or an operator
//! erased the set.
//!
//! The set's replicas still have the acknowledged messages, and have promised epochs that the controllers do not know.
//!
//! ```text
//! a replica reports an unknown epoch ──▶ a newer epoch without a master: the old one serves no more (S2)
//!     ──▶ all live replicas have promised it ──▶ an election by the newest, longest log
//! ```
//! With a strict SyncStateSet that log has every acknowledged message, if one member of the old set is alive.

use super::Replicas;
use super::broker_set::BrokerSet;
use super::candidate::Candidate;
use super::cause::Cause;
use super::command::ReportEpoch;
use super::log_comparison::LogComparison;
use super::outcome::{Outcome, Refusal};
use proto::{BrokerId, Epoch};
use serde::{Deserialize, Serialize};

/// More elections than the controllers can have lost since any replica made its promise.
pub(super) const LOST_EPOCHS: i32 = 1_000;

/// What stays of a set that an operator has erased. Epochs and ids are never given twice (S1).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Erased {
    pub(super) master_epoch: Epoch,
    pub(super) next_id: BrokerId,
}

impl Candidate {
    /// The newest epoch that this replica knows, 0 for one without a past.
    pub fn newest_epoch(&self) -> Epoch {
        newest_epoch(self.promised, self.epoch)
    }
}

/// The newest epoch that a replica knows from its promise and its log, 0 for one without a past.
pub fn newest_epoch(promised: Option<Epoch>, log: Epoch) -> Epoch {
    [promised.unwrap_or(Epoch::ZERO), log]
        .into_iter()
        .filter(|it| (Epoch::ZERO..Epoch::LIMIT).contains(it))
        .max()
        .unwrap_or(Epoch::ZERO)
}

impl Replicas {
    pub(super) fn report_epoch(&mut self, index: u64, command: ReportEpoch) -> Outcome {
        let Some(set) = self.sets.get_mut(&command.broker_set) else { return Outcome::Unchanged };
        if set.master.is_some() && set.master == command.master && set.catch_up(index, command.epoch, command.at_ms) {
            return Outcome::Changed;
        }
        match set.check_epoch(index, command.epoch, command.at_ms) {
            Ok(EpochReport::Unknown) => Outcome::Changed,
            // The leader acts on heartbeats, which may be older than the last election.
            Ok(EpochReport::Known) | Err(_) => Outcome::Unchanged,
        }
    }

    /// Returns a set, which is created if it is new. A set that an operator had erased begins as one with lost
    /// metadata.
    pub(super) fn found(&mut self, index: u64, cluster: &str, name: &str, at_ms: i64) -> &mut BrokerSet {
        let erased = self.erased.remove(name);
        self.sets.entry(name.to_owned()).or_insert_with(|| {
            let mut set = BrokerSet::new(cluster, name);
            if let Some(it) = erased {
                set.next_id = it.next_id;
                if it.master_epoch > Epoch::ZERO {
                    set.erased_epoch = Some(it.master_epoch);
                    set.await_newest_log(index, it.master_epoch.next(), at_ms);
                }
            }
            set
        })
    }
}

/// Whether the controllers know an epoch that a replica reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EpochReport {
    Known,
    Unknown,
}

impl BrokerSet {
    /// Handles an epoch that a replica reports. It is refused if the controllers never gave it, but have elected a
    /// master since. The set then has two histories, and one of them would be lost. The same holds for an epoch of an
    /// erased set, if an empty replica has become master since.
    pub(super) fn check_epoch(&mut self, index: u64, epoch: Epoch, at_ms: i64) -> Result<EpochReport, Refusal> {
        if self.is_of_other_history(epoch) {
            return Err(self.other_history(epoch));
        }
        if epoch <= self.master_epoch {
            return Ok(EpochReport::Known);
        }
        self.go_beyond(index, epoch, at_ms);
        Ok(EpochReport::Unknown)
    }

    /// Handles the promise of the replica that has led last. If it is unknown, that replica has gone on under other
    /// controllers: there is one history, and these ones have missed its end. Returns whether that is so.
    pub(super) fn catch_up(&mut self, index: u64, promised: Epoch, at_ms: i64) -> bool {
        let is_behind = promised > self.master_epoch;
        if is_behind {
            self.knows_all_replicas = false;
            // What these controllers waited for is over.
            self.comparison = Some(LogComparison::default());
            self.go_beyond(index, promised, at_ms);
        }
        is_behind
    }

    /// Ends an epoch that the controllers do not know, and all that may have followed it.
    fn go_beyond(&mut self, index: u64, epoch: Epoch, at_ms: i64) {
        // Other replicas, which have not spoken yet, may know of later elections.
        self.await_newest_log(index, epoch.skip(LOST_EPOCHS), at_ms);
        // If an empty replica wins nevertheless, no old one that was away follows it.
        self.erased_epoch = Some(self.master_epoch.previous());
        self.revision = index;
    }

    /// Whether the set has had a master under these controllers.
    pub(super) fn has_history(&self) -> bool {
        // The restart of the last member makes the SyncStateSet unknown, but not the history.
        self.master_epoch > Epoch::ZERO && self.comparison.is_none_or(|it| it.unclean_last.is_some())
    }

    /// Whether the set has had a master under these controllers, and that master's history lacks this epoch.
    fn is_of_other_history(&self, epoch: Epoch) -> bool {
        self.has_history()
            && (epoch > self.master_epoch || self.erased_epoch.is_some_and(|it| (Epoch::FIRST..=it).contains(&epoch)))
    }

    /// Whether a store that these controllers do not know has its promise from another history. The numbers alone
    /// may not tell, because each history begins with epoch 1.
    pub(super) fn is_foreign(&self, promised: Epoch) -> bool {
        (self.knows_all_replicas && promised > Epoch::ZERO) || self.is_of_other_history(promised)
    }

    pub(super) fn other_history(&self, promised: Epoch) -> Refusal {
        Refusal::OtherHistory { broker_set: self.name.clone(), promised, current: self.master_epoch }
    }

    /// Begins an epoch without a master. The next master is chosen by its log.
    pub(super) fn await_newest_log(&mut self, index: u64, epoch: Epoch, at_ms: i64) {
        self.master_epoch = epoch;
        self.comparison.get_or_insert_default();
        self.end_mastership(index, at_ms, Cause::InSyncUnknown, Vec::new());
    }

    /// Whether a replica has promised the present epoch. If not, it may still follow an old master, and its log may
    /// grow.
    pub fn has_promised(&self, candidate: &Candidate) -> bool {
        candidate.promised.is_none_or(|promised| promised >= self.master_epoch)
    }
}
