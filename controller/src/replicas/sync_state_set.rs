//! Changes the SyncStateSet without an election.

use super::Replicas;
use super::broker_set::BrokerSet;
use super::command::{AlterSyncStateSet, Fence, RemoveDead};
use super::outcome::{Outcome, Refusal, SetSummary};
use proto::header::DERIVED_MINIMUM;
use proto::{BrokerId, Epoch};

impl Replicas {
    pub(super) fn alter_sync_state_set(&mut self, index: u64, command: AlterSyncStateSet) -> Result<Outcome, Refusal> {
        let set = self.sets.get_mut(&command.broker_set).ok_or(Refusal::AlterUnknownSet)?;
        set.check_alter(&command)?;
        set.min_in_sync = command.min_in_sync.unwrap_or(set.min_in_sync);
        set.spares.extend(command.spare.filter(|id| set.sync_state_set.contains(id)));
        set.replace_sync_state_set(command.sync_state_set);
        set.revision = index;
        Ok(Outcome::Altered(SetSummary::from(&*set)))
    }

    pub(super) fn fence(&mut self, index: u64, command: Fence) -> Result<Outcome, Refusal> {
        let set = self.sets.get_mut(&command.broker_set).ok_or(Refusal::AlterUnknownSet)?;
        set.check_version(command.master, command.master_epoch, command.sync_state_set_epoch)?;
        set.sync_state_set_epoch += 1;
        set.revision = index;
        Ok(Outcome::Altered(SetSummary::from(&*set)))
    }

    pub(super) fn remove_dead(&mut self, index: u64, command: RemoveDead) -> Outcome {
        let Some(set) = self.sets.get_mut(&command.broker_set) else { return Outcome::Unchanged };
        let expected =
            (command.master_epoch, command.sync_state_set_epoch) == (set.master_epoch, set.sync_state_set_epoch);
        let left =
            set.sync_state_set.iter().filter(|id| !command.ids.contains(id) || set.master == Some(**id)).copied();
        let left = left.collect::<std::collections::BTreeSet<_>>();
        if !expected || set.master.is_none() || left == set.sync_state_set {
            return Outcome::Unchanged;
        }
        if command.derives_minimum {
            set.min_in_sync = DERIVED_MINIMUM;
        }
        set.replace_sync_state_set(left);
        set.revision = index;
        Outcome::Changed
    }
}

impl BrokerSet {
    /// Fails if the sender's version of the set is not the present one (compare-and-set).
    fn check_version(&self, master: BrokerId, epoch: Epoch, set_epoch: i32) -> Result<(), Refusal> {
        if self.master != Some(master) {
            return Err(Refusal::AlterOtherMaster { current: self.master, asked: master });
        }
        if self.master_epoch != epoch {
            return Err(Refusal::AlterOtherEpoch { current: self.master_epoch, asked: epoch });
        }
        if self.sync_state_set_epoch != set_epoch {
            return Err(Refusal::AlterOtherSetEpoch { current: self.sync_state_set_epoch, asked: set_epoch });
        }
        Ok(())
    }

    /// Makes RocketMQ's checks, in RocketMQ's order.
    fn check_alter(&self, command: &AlterSyncStateSet) -> Result<(), Refusal> {
        if command.sync_state_set == self.sync_state_set {
            return Err(Refusal::AlterEqual);
        }
        self.check_version(command.master, command.master_epoch, command.sync_state_set_epoch)?;
        for id in &command.sync_state_set {
            if !self.replicas.contains_key(id) {
                return Err(Refusal::AlterUnknownReplica(*id));
            }
            if !command.alive.contains(id) {
                return Err(Refusal::AlterDeadReplica(*id));
            }
        }
        if !command.sync_state_set.contains(&command.master) {
            return Err(Refusal::AlterWithoutMaster(command.master));
        }
        Ok(())
    }
}
