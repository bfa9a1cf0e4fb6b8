//! What the controllers know of one broker set.

use super::candidate::CandidateReport;
use super::cause::Cause;
use super::command::Register;
use super::event_log::{EventKind, EventLog, RoleChange};
use super::log_comparison::{self, LogComparison};
use proto::body::Slowness;
use proto::header::DERIVED_MINIMUM;
use proto::{BrokerId, Epoch};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerSet {
    pub cluster: String,
    pub name: String,
    /// One more than the largest id that was ever taken. No id is given twice.
    pub next_id: BrokerId,
    pub replicas: BTreeMap<BrokerId, Replica>,
    pub master: Option<BrokerId>,
    /// Epoch of the present or last master, 0 if there was none. It only grows (S1).
    pub master_epoch: Epoch,
    /// `Some` while the controllers do not know which replicas were in sync, for example because their disks are new.
    #[serde(flatten, with = "log_comparison")]
    pub comparison: Option<LogComparison>,
    /// Whether these controllers have elected the set's first master, and have forgotten no replica since. An unknown
    /// replica that has promised an epoch then has it from other controllers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub knows_all_replicas: bool,
    /// The epoch with which a restored or forced group of controllers began. Its SyncStateSet may have been out of
    /// date. Only explanations use this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_epoch: Option<Epoch>,
    /// The last epoch before this set was erased, restored or lost, while no master since has had an older log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased_epoch: Option<Epoch>,
    /// Replicas that count for acknowledgement and election.
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    /// Replicas that have left it only because they are slow, and join when they are needed. Since format 6.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub spares: BTreeSet<BrokerId>,
    /// Replicas that left the SyncStateSet while nothing could be acknowledged without them (S7).
    pub eligible: BTreeSet<BrokerId>,
    /// Replicas that had every acknowledged message when the present or last master was elected. They still have it if
    /// that master never began its epoch. Empty if the controllers do not know.
    #[serde(default)]
    pub complete_before: BTreeSet<BrokerId>,
    /// Replicas that an operator has drained. They are elected only if no other replica can be (S10).
    #[serde(default)]
    pub drained: BTreeSet<BrokerId>,
    /// Until when each of these replicas is elected only if no other can be, by the clock of `paused_until_ms`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub frozen: BTreeMap<BrokerId, i64>,
    /// Replicas that an operator has removed. They may not join until an operator allows it.
    #[serde(default)]
    pub retired: BTreeSet<BrokerId>,
    /// No automatic election before this time of the wall clock, in milliseconds. 0: not paused. Leaders compare it
    /// with the time that their commands contain.
    #[serde(default)]
    pub paused_until_ms: i64,
    /// `minInSyncReplicas` of the present or last master, or 1 if it did not report that. See [`BrokerSet::minimum`].
    pub min_in_sync: i32,
    /// Whether the SyncStateSet has had three members, and as many replicas have been registered ever since. Replicas
    /// alone do not tell, because a replaced disk leaves one behind. Since format 5.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_had_three: bool,
    /// When the newest automatic elections were proposed, by epoch, in milliseconds of the leaders' wall clocks. An
    /// election is not among them if its winner could not begin the epoch.
    #[serde(default)]
    pub automatic_elections: BTreeMap<Epoch, i64>,
    /// How many epochs never began, because the elected replica could not.
    #[serde(default)]
    pub withdrawn_epochs: Epoch,
    /// Whether the first master had messages from before it had controllers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_with_messages: bool,
    #[serde(default)]
    pub events: EventLog,
    /// Log index of the last change.
    pub revision: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub address: String,
    /// Only Baton's replicas report this.
    pub ha_address: Option<String>,
    pub check_code: String,
    /// The process that registered last. Only Baton's replicas report this.
    pub boot_id: Option<String>,
    /// The first process that has used this replica's store. Copies of the store know the same one. `None` once the
    /// replica has had a second store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_boot_id: Option<String>,
    /// Whether a new store has got this id, and has yet to register. Until then no boot id tells it from an old one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_new_store: bool,
}

impl Replica {
    /// Whether this replica is one of Baton's. It understands a SyncStateSet of several members right after its
    /// election. A Java replica expects to be the only member.
    pub fn is_baton(&self) -> bool {
        self.boot_id.is_some()
    }

    /// Whether a store that knows these processes is an older copy of this replica's, such as a backup or a snapshot.
    /// It may lack acknowledged messages (S7).
    pub fn is_newer_than(&self, boot_ids: &[String]) -> bool {
        self.boot_id.as_ref().is_some_and(|last| !boot_ids.contains(last))
    }

    /// Whether the registering store is this replica's, or a copy of it. Both have begun with the same process.
    pub fn shares_store_with(&self, register: &Register) -> bool {
        self.first_boot_id.is_some() && self.first_boot_id == register.first_boot_id
    }

    /// The addresses on which the replica's process listens.
    pub fn addresses(&self) -> impl Iterator<Item = &String> {
        [&self.address].into_iter().chain(&self.ha_address)
    }

    /// The replica's address without the port.
    pub fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(&self.address, |it| it.0)
    }
}

impl BrokerSet {
    pub(super) fn new(cluster: &str, name: &str) -> BrokerSet {
        BrokerSet {
            cluster: cluster.to_owned(),
            name: name.to_owned(),
            next_id: BrokerId::FIRST,
            min_in_sync: 1,
            ..Default::default()
        }
    }

    /// What holds after every command. Tests and the simulation check it each time; a release build does not, because a
    /// panic at a committed command would end every controller, and again after each restart.
    pub fn check(&self) -> Result<(), &'static str> {
        let known = |ids: &BTreeSet<BrokerId>| ids.iter().all(|id| self.replicas.contains_key(id));
        let invariants = [
            (self.master.is_none_or(|id| self.sync_state_set.contains(&id)), "the master is in the SyncStateSet"),
            (self.master.is_none() || self.master_epoch > Epoch::ZERO, "a master has an epoch"),
            (known(&self.sync_state_set), "members of the SyncStateSet are registered"),
            (known(&self.eligible), "eligible replicas are registered"),
            (known(&self.complete_before), "replicas that were complete are registered"),
            (known(&self.spares), "spares are registered"),
            (self.spares.is_disjoint(&self.sync_state_set), "spares are outside the SyncStateSet"),
            (known(&self.drained), "drained replicas are registered"),
            (self.eligible.is_disjoint(&self.sync_state_set), "eligible replicas are outside the SyncStateSet"),
            (
                self.eligible.is_empty() || self.is_below_min(),
                "replicas are eligible only while the SyncStateSet is below its minimum",
            ),
            (!self.retired.iter().any(|id| self.replicas.contains_key(id)), "a removed replica is not registered"),
            (
                self.replicas.keys().all(|id| (BrokerId::FIRST..self.next_id).contains(id)),
                "the next id is larger than all others",
            ),
        ];
        invariants.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, invariant)| Err(invariant))
    }

    /// Whether the next master is chosen by its log.
    pub fn compares_logs(&self) -> bool {
        self.comparison.is_some()
    }

    /// How many members the SyncStateSet needs to take writes.
    pub fn minimum(&self) -> usize {
        self.derived_minimum().unwrap_or(self.min_in_sync.max(1) as usize)
    }

    /// The minimum, if the master leaves it to the controllers: three replicas keep two copies of each message, and a
    /// pair goes on with one. It changes only with the version of the SyncStateSet, so the master learns both at once.
    pub fn derived_minimum(&self) -> Option<usize> {
        (self.min_in_sync == DERIVED_MINIMUM).then_some(if self.has_had_three { 2 } else { 1 })
    }

    /// What is slow about a replica, if it is a spare. `measured` is what its heartbeats say.
    pub fn spare(&self, id: BrokerId, measured: Option<Slowness>) -> Option<Slowness> {
        self.spares.contains(&id).then(|| measured.unwrap_or(Slowness::Other))
    }

    pub fn is_below_min(&self) -> bool {
        self.sync_state_set.len() < self.minimum()
    }

    /// Replaces the SyncStateSet, and recomputes which other replicas are eligible (S7). Nothing can be acknowledged
    /// while the set is below its minimum, so a replica that leaves it then stays eligible. Once the set is large
    /// enough, only members count.
    pub(super) fn replace_sync_state_set(&mut self, new: BTreeSet<BrokerId>) {
        self.has_had_three |= self.min_in_sync == DERIVED_MINIMUM && self.sync_state_set.len().max(new.len()) >= 3;
        self.has_had_three &= self.replicas.len() >= 3;
        let before = self.sync_state_set.union(&self.eligible).copied();
        self.eligible = match new.len() < self.minimum() {
            true => before.filter(|it| !new.contains(it)).collect(),
            false => BTreeSet::new(),
        };
        self.spares.retain(|id| !new.contains(id));
        self.sync_state_set = new;
        self.sync_state_set_epoch += 1;
    }

    /// Ends the mastership without a successor. The next election brings the next epoch. `candidates` is why an
    /// election found none.
    pub(super) fn end_mastership(&mut self, index: u64, at_ms: i64, cause: Cause, candidates: Vec<CandidateReport>) {
        let change = RoleChange {
            from: self.master.take(),
            to: None,
            epoch: self.master_epoch,
            sync_state_set: self.sync_state_set.clone(),
            cause,
            eligibility: None,
            detected_ms: at_ms,
            proposed_ms: at_ms,
            committed_ms: None,
            promoted_ms: None,
            candidates,
        };
        self.events.record(index, at_ms, EventKind::Role(change));
    }
}
