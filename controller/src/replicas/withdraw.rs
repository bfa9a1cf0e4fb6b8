//! Takes back an election whose winner could not begin its epoch, for example because its disk is full (S7).
//!
//! The winner has appended and acknowledged nothing at that epoch, and never will. So every replica that was complete
//! before the election still is, and may be elected. Without this, a series of such elections would leave a set that
//! only one replica with a full disk may lead.

use super::broker_set::BrokerSet;
use super::cause::{Cause, FAILED_DISK_AGE};
use proto::Epoch;

impl BrokerSet {
    /// Ends a mastership that never began. The epoch is used up (S1).
    pub(super) fn withdraw_master(&mut self, index: u64, at_ms: i64) {
        let complete = std::mem::take(&mut self.complete_before);
        if !complete.is_empty() {
            self.spares.retain(|id| !complete.contains(id));
            self.sync_state_set = complete;
            self.sync_state_set_epoch += 1;
            self.eligible.clear();
        }
        self.automatic_elections.remove(&self.master_epoch);
        self.withdrawn_epochs = self.withdrawn_epochs.next();
        self.end_mastership(index, at_ms, Cause::DiskStalled { probe_age_ms: FAILED_DISK_AGE }, Vec::new());
        self.admit_all_if_unused();
        self.revision = index;
    }

    /// If the set began empty and no epoch has ever begun, nothing was ever acknowledged. So any replica may lead.
    pub(super) fn admit_all_if_unused(&mut self) {
        if self.master_epoch > Epoch::ZERO && self.withdrawn_epochs == self.master_epoch && !self.began_with_messages {
            self.sync_state_set = self.replicas.keys().copied().collect();
            self.sync_state_set_epoch += 1;
        }
    }
}
