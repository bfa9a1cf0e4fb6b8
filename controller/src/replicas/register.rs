//! Registers replicas: their ids, their addresses, and which process speaks for each of them.

use super::Replicas;
use super::broker_set::{BrokerSet, Replica};
use super::cause::Cause;
use super::command::{ApplyBrokerId, Register};
use super::log_comparison::LogComparison;
use super::outcome::{Outcome, Refusal, SetSummary};
use proto::{BrokerId, Epoch};

/// Most replicas of a set. Without a shared secret, any program can register them.
const MOST_REPLICAS: usize = 32;
/// So many erased sets or removed replicas count as one, because the controllers keep only a few numbers of them.
const ERASED_PER_PLACE: usize = 16;

impl Replicas {
    /// Refuses a new set or a new replica if there are too many.
    pub fn check_room(&self, command: &ApplyBrokerId) -> Result<(), Refusal> {
        let Some(max_sets) = command.max_sets else { return Ok(()) };
        let taken = |living: usize, erased: usize| living + erased / ERASED_PER_PLACE;
        let broker_set = || command.broker_set.clone();
        match self.get(&command.broker_set) {
            None if taken(self.sets.len(), self.erased.len()) >= max_sets => {
                // The controllers in the brokers of a DLedger group have one set.
                Err(match self.sets.keys().next().filter(|_| max_sets == 1) {
                    Some(known) => Refusal::OtherSet { broker_set: broker_set(), known: known.clone() },
                    None => Refusal::TooManySets { broker_set: broker_set(), max_sets },
                })
            }
            Some(set)
                if !set.replicas.contains_key(&command.id)
                    && taken(set.replicas.len(), set.retired.len()) >= MOST_REPLICAS =>
            {
                Err(Refusal::TooManyReplicas { broker_set: broker_set(), most: MOST_REPLICAS })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn apply_broker_id(&mut self, index: u64, command: ApplyBrokerId) -> Result<Outcome, Refusal> {
        let (broker_set, id) = (command.broker_set.clone(), command.id);
        if id < BrokerId::FIRST {
            return Err(Refusal::IdTaken { broker_set, id });
        }
        self.check_room(&command)?;
        // Any id may come first, because the controllers may have lost the metadata of replicas that have ids.
        let set = self.found(index, &command.cluster, &broker_set, command.at_ms);
        if set.retired.contains(&id) {
            return Err(Refusal::IsRetired { broker_set, id });
        }
        let promised = command.promised.unwrap_or(Epoch::ZERO);
        match set.replicas.get(&id) {
            Some(known) if known.check_code == command.check_code => Ok(Outcome::BrokerIdApplied),
            // The registration has checked this, too. But an empty replica may have been elected since.
            None if set.is_foreign(promised) => Err(set.other_history(promised)),
            None => {
                // Nor may one be elected as the first master before this store registers.
                set.check_epoch(index, promised, command.at_ms)?;
                set.add(index, command);
                Ok(Outcome::BrokerIdApplied)
            }
            _ => Err(Refusal::IdTaken { broker_set, id }),
        }
    }

    pub(super) fn register(&mut self, index: u64, command: Register) -> Result<Outcome, Refusal> {
        let set = self.registered(&command.broker_set)?;
        let Some(replica) = set.replicas.get(&command.id) else {
            // It must not get its id back. Otherwise it would be let in as soon as the epochs here have passed its own.
            if set.is_foreign(command.promised) {
                return Err(set.other_history(command.promised));
            }
            return Err(Refusal::IdNotRegistered { broker_set: command.broker_set, id: command.id });
        };
        let restarted = replica.boot_id != command.boot_id;
        // S7: the comparison of the logs must see the newest one. The other process has no role until it is over.
        let takes_over = set.compares_logs() && command.has_newer_log;
        if let Some(address) = command.taken_by.clone().filter(|_| restarted && !takes_over) {
            return Err(Refusal::IdInUse { broker_set: command.broker_set, id: command.id, address });
        }
        if restarted && set.is_other_store(replica, &command) {
            return Err(set.other_history(command.promised));
        }
        // No replica has led here after this store. So what it has promised since continues the same history.
        let was_last = set.master.map_or(set.complete_replicas().contains(&command.id), |master| master == command.id);
        if was_last && restarted && command.knows_processes() && !command.has_lost {
            set.catch_up(index, command.promised, command.at_ms);
        }
        set.check_epoch(index, command.promised, command.at_ms)?;
        let Some(replica) = set.replicas.get_mut(&command.id) else {
            return Err(Refusal::IdNotRegistered { broker_set: command.broker_set, id: command.id });
        };
        if (&replica.address, &replica.ha_address) != (&command.address, &command.ha_address) || restarted {
            replica.awaits_new_store = false;
            replica.address = command.address.clone();
            replica.ha_address = command.ha_address.clone();
            let is_first_store = replica.boot_id.is_none() || replica.first_boot_id == command.first_boot_id;
            replica.first_boot_id = command.first_boot_id.clone().filter(|_| is_first_store);
            replica.boot_id = command.boot_id.clone();
            set.revision = index;
        }
        if restarted {
            set.on_restart(index, &command);
        }
        if command.withdrawn.is_some_and(|epoch| (set.master, set.master_epoch) == (Some(command.id), epoch)) {
            set.withdraw_master(index, command.at_ms);
        }
        Ok(Outcome::Registered(SetSummary::from(&*set)))
    }
}

impl Register {
    /// Whether the store lists earlier processes. One that has lost its list tells nothing about itself.
    fn knows_processes(&self) -> bool {
        self.first_boot_id != self.boot_id
    }
}

impl BrokerSet {
    /// Whether a new process has the replica's id from other controllers, and must not take its place.
    fn is_other_store(&self, replica: &Replica, command: &Register) -> bool {
        if replica.awaits_new_store && self.is_foreign(command.promised) {
            return true;
        }
        // It cannot tell that it lacks anything, so it would stay in the SyncStateSet, if that is known.
        if command.has_new_id {
            let is_own = replica.shares_store_with(command);
            let is_compared = self.compares_logs() && command.has_newer_log && (is_own || !self.has_history());
            return replica.boot_id.is_some() && !is_compared;
        }
        let is_other = replica.first_boot_id.as_ref().is_some_and(|it| Some(it) != command.first_boot_id.as_ref());
        // As a slave it would cut its log. In place of the last member it might lead, and the others would cut theirs.
        let has_past = command.knows_processes() && command.promised > Epoch::ZERO;
        is_other && command.has_lost && has_past && self.has_history()
    }

    fn add(&mut self, index: u64, command: ApplyBrokerId) {
        let address = command.check_code.split(';').next().unwrap_or_default().to_owned();
        let (check_code, awaits_new_store) = (command.check_code, command.promised == Some(Epoch::ZERO));
        self.replicas.insert(command.id, Replica { address, check_code, awaits_new_store, ..Default::default() });
        self.next_id = self.next_id.max(command.id.next());
        self.admit_all_if_unused();
        self.revision = index;
    }

    /// Ends the mastership of the replica's old process (S2). If that one may have lost acknowledged messages, the
    /// replica leaves the SyncStateSet (S7).
    fn on_restart(&mut self, index: u64, command: &Register) {
        // The new process may have much to copy, so nobody can count on it. The new version tells the master.
        if self.spares.remove(&command.id) {
            self.sync_state_set_epoch += 1;
        }
        if self.master == Some(command.id) {
            self.end_mastership(index, command.at_ms, Cause::Restarted, Vec::new());
        }
        if command.unclean || command.has_lost {
            self.remove_from_sync_state_set(index, command);
        }
    }

    /// Removes a replica that may have lost acknowledged messages. If no other replica can be elected, it stays, and
    /// the replica with the newest log becomes master. After a power failure of all hosts, others may have kept more.
    fn remove_from_sync_state_set(&mut self, index: u64, command: &Register) {
        let others = self.sync_state_set.iter().chain(&self.eligible).any(|id| *id != command.id);
        if !others {
            let may_lead = self.sync_state_set.contains(&command.id) || self.eligible.contains(&command.id);
            if may_lead && self.replicas.len() > 1 && !self.compares_logs() {
                self.await_newest_log(index, self.master_epoch.next(), command.at_ms);
                self.comparison = Some(LogComparison { unclean_last: Some(command.id), ..LogComparison::default() });
            }
            if let Some(comparison) = self.comparison.as_mut().filter(|it| it.unclean_last == Some(command.id)) {
                comparison.awaits_all |= command.has_lost;
                comparison.last_lacks_tables |= command.has_lost || command.lacks_tables;
            }
            return;
        }
        self.eligible.remove(&command.id);
        self.complete_before.remove(&command.id);
        self.sync_state_set.remove(&command.id);
        // Do this also if it was no member: a proposal that adds it may be under way, based on bytes that it no longer
        // has.
        self.sync_state_set_epoch += 1;
    }
}
