//! Erases dead replicas from the replicated state (1011).

use super::Replicas;
use super::broker_set::BrokerSet;
use super::cause::Cause;
use super::command::{Clean, CleanLiving};
use super::lost_metadata::Erased;
use super::outcome::{Outcome, Refusal};
use proto::BrokerId;
use std::collections::BTreeSet;

impl Replicas {
    pub(super) fn clean(&mut self, index: u64, command: Clean) -> Result<Outcome, Refusal> {
        let set = self.sets.get_mut(&command.broker_set);
        check(set.as_deref(), &command)?;
        let Some(set) = set else { return Err(Refusal::CleanUnknownSet(command.broker_set)) };
        match &command.ids {
            None => set.replicas.clear(),
            Some(ids) => set.erase(index, ids, command.at_ms),
        }
        if set.replicas.is_empty() {
            let erased = Erased { master_epoch: set.master_epoch, next_id: set.next_id };
            self.sets.remove(&command.broker_set);
            self.erased.insert(command.broker_set, erased);
        }
        Ok(Outcome::Cleaned)
    }
}

fn check(set: Option<&BrokerSet>, command: &Clean) -> Result<(), Refusal> {
    let (broker_set, spares) = (command.broker_set.clone(), command.living == CleanLiving::Refuse);
    match &command.ids {
        None if spares && set.is_some_and(|it| it.master.is_some()) => Err(Refusal::CleanHasMaster(broker_set)),
        // An operator who forgets `-b` would lose a set that serves, or is about to.
        None if !command.alive.is_empty() => Err(Refusal::CleanLivingSet { broker_set, alive: command.alive.clone() }),
        None => Ok(()),
        Some(ids) => match ids.intersection(&command.alive).next() {
            Some(id) if spares => Err(Refusal::CleanLiveReplica { broker_set, id: *id }),
            _ if set.is_some_and(|it| it.needs_one_of(ids, &command.alive)) => Err(Refusal::CleanLastInSync {
                broker_set,
                ids: set.map(BrokerSet::complete_replicas).unwrap_or_default(),
            }),
            _ => Ok(()),
        },
    }
}

impl BrokerSet {
    /// Whether no remaining replica could ever be elected without these (S7). A live one registers again.
    fn needs_one_of(&self, ids: &BTreeSet<BrokerId>, alive: &BTreeSet<BrokerId>) -> bool {
        let stays = |id: &BrokerId| !ids.contains(id);
        let may_lead = || self.sync_state_set.iter().chain(&self.eligible);
        let loses_all = may_lead().next().is_some() && !may_lead().any(stays);
        let is_known = self.comparison.is_none_or(|it| it.unclean_last.is_some());
        let only_others_return = !alive.is_empty() && !may_lead().any(|id| alive.contains(id));
        loses_all && is_known && (self.replicas.keys().any(stays) || only_others_return)
    }

    /// Erases replicas. Unlike in RocketMQ, an erased replica is neither master nor member any more.
    fn erase(&mut self, index: u64, ids: &BTreeSet<BrokerId>, at_ms: i64) {
        if self.master.is_some_and(|it| ids.contains(&it)) {
            self.end_mastership(index, at_ms, Cause::Cleaned, Vec::new());
        }
        // A mistyped id must not let in replicas with another history.
        self.knows_all_replicas &= !ids.iter().any(|id| self.replicas.contains_key(id));
        self.replicas.retain(|id, _| !ids.contains(id));
        self.eligible.retain(|id| !ids.contains(id));
        self.complete_before.retain(|id| !ids.contains(id));
        self.frozen.retain(|id, _| !ids.contains(id));
        self.drained.retain(|id| !ids.contains(id));
        self.spares.retain(|id| !ids.contains(id));
        let members = self.sync_state_set.len();
        self.sync_state_set.retain(|id| !ids.contains(id));
        if self.sync_state_set.len() != members {
            self.sync_state_set_epoch += 1;
        }
        // Without a master the minimum falls with the next election, for which former members stay eligible.
        if self.has_had_three && self.replicas.len() < 3 && self.master.is_some() {
            self.replace_sync_state_set(self.sync_state_set.clone());
        }
        self.revision = index;
    }
}
