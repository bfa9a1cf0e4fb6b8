//! What the keys of a broker's file make an acknowledgement worth.

use super::{Config, FlushDiskType};
use catalog::StoredBy;
use ha::{Acknowledgement, FixedRole};
use proto::weak_settings::WeakSetting;

impl Config {
    /// Strict unless the file says otherwise, in controller mode and for a SYNC_MASTER. So a SYNC_MASTER without slaves
    /// does not wait. An ASYNC_MASTER never waits. A DLedger group is always strict.
    pub fn acknowledgement(&self) -> Acknowledgement {
        if self.enable_dledger_commit_log {
            return Acknowledgement::AllInSyncStateSet;
        }
        let waits = self.enable_controller_mode || self.fixed_role() == Some(FixedRole::SyncMaster);
        let strict_by_default = waits && self.in_sync_replicas.is_none();
        // With fixed roles the SyncStateSet has no minimum, so a strict master would acknowledge alone.
        let counts_copies = !self.enable_controller_mode && self.wants_second_copy();
        match self.all_ack_in_sync_state_set.unwrap_or(strict_by_default) && !counts_copies {
            true => Acknowledgement::AllInSyncStateSet,
            false => Acknowledgement::InSyncReplicas(self.in_sync_replicas.unwrap_or(1)),
        }
    }

    /// Whether the controllers set the minimum of in-sync replicas. Relaxed acknowledgement counts its copies itself.
    pub(super) fn derives_minimum(&self) -> bool {
        let is_strict = self.acknowledgement() == Acknowledgement::AllInSyncStateSet;
        self.min_in_sync_replicas.is_none() && is_strict && self.has_controllers() && !self.enable_dledger_commit_log
    }

    /// What answers to consumers wait for (S13).
    pub fn consumer_state_stored_by(&self) -> StoredBy {
        match self.acknowledgement() {
            _ if !self.wait_for_consumer_state => StoredBy::Nobody,
            _ if !self.has_controllers() => StoredBy::Master,
            Acknowledgement::AllInSyncStateSet => StoredBy::Members,
            Acknowledgement::InSyncReplicas(_) => StoredBy::Nobody,
        }
    }

    /// What an acknowledgement promises, for the log and the status page.
    pub fn durability_in_words(&self) -> String {
        let disk = match self.flush_disk_type {
            FlushDiskType::SyncFlush => "on disk",
            FlushDiskType::AsyncFlush => "in memory (on disk within about 500 ms)",
        };
        if let Some(group) = self.dledger_group() {
            return format!(
                "an acknowledged message is {disk} on every in-sync broker of this DLedger group, at least {} of {}; \
                 writes are refused while fewer are in sync",
                group.majority(),
                group.peers.len()
            );
        }
        match (self.fixed_role(), self.acknowledgement()) {
            (None, _) => {}
            (Some(FixedRole::Slave(_)), _) => return "this slave copies what its master has acknowledged".to_owned(),
            (Some(FixedRole::SyncMaster), Acknowledgement::InSyncReplicas(copies)) => {
                return format!(
                    "an acknowledged message is {disk} on {copies} broker(s), this one included; if too few slaves \
                     keep up, producers get SLAVE_NOT_AVAILABLE"
                );
            }
            (Some(FixedRole::SyncMaster), Acknowledgement::AllInSyncStateSet) => {
                return format!("an acknowledged message is {disk} on this broker and on each slave that keeps up");
            }
            (Some(FixedRole::AsyncMaster), _) => {
                return format!("an acknowledged message is {disk} on this broker alone; slaves copy it afterwards");
            }
        }
        let refusal = match self.derives_minimum() {
            true => "a set of three or more refuses writes while the master is its only member".to_owned(),
            false => {
                let minimum = self.effective_min_in_sync_replicas();
                format!("writes are refused while the set has fewer than {minimum} member(s)")
            }
        };
        match self.acknowledgement() {
            Acknowledgement::AllInSyncStateSet => format!(
                "strict: an acknowledged message is {disk} on every member of the SyncStateSet and survives while one \
                 member does; {refusal}"
            ),
            Acknowledgement::InSyncReplicas(copies) => format!(
                "relaxed: an acknowledged message is {disk} on {copies} replica(s), under a valid lease; it \
                 may be lost when those fail together; {refusal}"
            ),
        }
    }

    pub fn weak_settings(&self) -> Vec<&'static WeakSetting> {
        let lines = self.lines();
        WeakSetting::find(|key| lines.iter().find(|it| it.0 == key).map_or("", |it| it.1.as_str())).collect()
    }

    /// Names the keys of replication that a broker with a fixed role does not obey.
    pub(super) fn without_effect_in_fixed_role(&self) -> Vec<String> {
        let Some(role) = self.fixed_role() else { return Vec::new() };
        let copies = "`inSyncReplicas` says how many copies a SYNC_MASTER waits for";
        let never_waits = role == FixedRole::AsyncMaster;
        let is_overridden = self.all_ack_in_sync_state_set == Some(true) && (never_waits || self.wants_second_copy());
        let keys = [
            ("minInSyncReplicas", self.min_in_sync_replicas > Some(1), copies),
            ("allAckInSyncStateSet", is_overridden, copies),
            ("inSyncReplicas", never_waits && self.wants_second_copy(), "set brokerRole=SYNC_MASTER"),
            ("asyncLearner", self.async_learner, "a SYNC_MASTER counts each slave that keeps up"),
            ("syncFromLastFile", self.sync_from_last_file, "the master decides where a new slave begins"),
        ];
        let remark = |key, why| format!("`{key}` has no effect in this fixed role: {why}");
        keys.into_iter().filter(|(_, is_set, _)| *is_set).map(|(key, _, why)| remark(key, why)).collect()
    }

    fn wants_second_copy(&self) -> bool {
        self.in_sync_replicas.is_some_and(|it| it > 1)
    }
}
