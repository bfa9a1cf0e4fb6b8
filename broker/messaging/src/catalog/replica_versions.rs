//! S13 on a master: records which version of the settings each slave has reported.

use super::metadata::sync_protocol::SyncVersion;
use ha::MetadataState;
use proto::ha::SlaveKind;
use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeMap;

/// A slave that has not polled for this long gets no offsets. The master holds a poll for 5 s at most.
const SILENT_MS: Millis = 10_000;

/// The versions that slaves have reported to this replica, over all its masterships.
#[derive(Debug, Default)]
pub struct ReplicaVersions {
    /// The version that each slave has reported. The slave has its settings on disk, even if it has gone since.
    has: BTreeMap<BrokerId, SyncVersion>,
    /// When each slave has last reported, unless it counts as silent already.
    reported_at: BTreeMap<BrokerId, Millis>,
    /// Epoch and version of the newest settings. A slave joins the SyncStateSet only when it has them.
    current: (Epoch, u64),
}

impl ReplicaVersions {
    /// Records the version that a slave reports. Returns whether the slave has the newest settings.
    pub fn note(&mut self, now: Millis, id: BrokerId, has: SyncVersion, current: SyncVersion) -> MetadataState {
        self.moved_on(current);
        self.has.insert(id, has);
        self.reported_at.insert(id, now);
        self.state(id)
    }

    /// Forgets what a slave has reported. Returns its state until it reports again.
    pub fn forget(&mut self, id: BrokerId) -> MetadataState {
        self.has.remove(&id);
        self.reported_at.remove(&id);
        self.state(id)
    }

    /// Records the newest version. Returns the slaves that have reported a version and lack this one.
    pub fn changed(&mut self, current: SyncVersion) -> Vec<(BrokerId, MetadataState)> {
        self.moved_on(current);
        let all = self.has.keys().map(|id| (*id, self.state(*id)));
        all.filter(|it| it.1 != MetadataState::Complete).collect()
    }

    /// Returns the slaves that have stopped polling and lack the offsets of `current`, each of them once. As masters
    /// they would move all consumers back.
    pub fn silent(&mut self, now: Millis, current: SyncVersion) -> Vec<(BrokerId, MetadataState)> {
        let mut silent = Vec::new();
        self.reported_at.retain(|id, at| {
            let has = self.has.get(id).filter(|it| it.master_epoch == current.master_epoch);
            let stale = has.filter(|it| now >= *at + SILENT_MS && it.offsets < current.offsets);
            silent.extend(stale.map(|it| (*id, MetadataState::Behind(it.settings))));
            stale.is_none()
        });
        silent
    }

    /// The first of these required replicas that is not known to have the settings and offsets of version `wanted`.
    /// RocketMQ's slaves poll at their own pace and do not count. A slave that has not named its kind yet may be
    /// Baton's and counts.
    pub fn first_behind(
        &self,
        others: &BTreeMap<BrokerId, Option<SlaveKind>>,
        wanted: SyncVersion,
    ) -> Option<BrokerId> {
        let waits = |it: &(&BrokerId, &Option<SlaveKind>)| *it.1 != Some(SlaveKind::Java);
        let has = |id| self.has.get(id).is_some_and(|has| has.offsets >= wanted.offsets);
        others.iter().filter(waits).map(|it| it.0).find(|id| !has(id) || !self.covers(**id, version(wanted))).copied()
    }

    fn moved_on(&mut self, current: SyncVersion) {
        self.current = self.current.max(version(current));
    }

    fn state(&self, id: BrokerId) -> MetadataState {
        if self.covers(id, self.current) {
            return MetadataState::Complete;
        }
        let of_this_mastership = self.has.get(&id).filter(|has| has.master_epoch == self.current.0);
        MetadataState::Behind(of_this_mastership.map_or(0, |has| has.settings))
    }

    fn covers(&self, id: BrokerId, wanted: (Epoch, u64)) -> bool {
        self.has.get(&id).is_some_and(|has| has.master_epoch == wanted.0 && has.settings >= wanted.1)
    }
}

fn version(version: SyncVersion) -> (Epoch, u64) {
    (version.master_epoch, version.settings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ha::MetadataState::{Behind, Complete};

    const EPOCH: Epoch = 4;

    fn at(settings: u64) -> SyncVersion {
        SyncVersion { master_epoch: EPOCH, settings, offsets: 0 }
    }

    fn one(kind: Option<SlaveKind>) -> BTreeMap<BrokerId, Option<SlaveKind>> {
        BTreeMap::from([(2, kind)])
    }

    #[test]
    fn a_change_waits_for_members_that_speak_baton() {
        let baton = one(Some(SlaveKind::Baton));
        let mut table = ReplicaVersions::default();
        assert_eq!(table.first_behind(&baton, at(7)), Some(2), "however long it says nothing");
        table.note(0, 2, at(6), at(7));
        assert_eq!(table.first_behind(&baton, at(7)), Some(2));
        table.note(0, 2, at(7), at(7));
        assert_eq!(table.first_behind(&baton, at(7)), None);
        let offsets = |offsets| SyncVersion { offsets, ..at(7) };
        table.note(0, 2, offsets(3), at(7));
        assert_eq!([3, 4].map(|it| table.first_behind(&baton, offsets(it))), [None, Some(2)]);
        let next = SyncVersion { master_epoch: EPOCH + 1, ..at(7) };
        assert_eq!(table.first_behind(&baton, next), Some(2), "versions of another master do not count");
    }

    #[test]
    fn a_member_that_is_rocketmqs_is_not_waited_for_and_one_that_may_be_batons_is() {
        let table = ReplicaVersions::default();
        assert_eq!(table.first_behind(&one(Some(SlaveKind::Java)), at(7)), None);
        assert_eq!(table.first_behind(&one(None), at(7)), Some(2));
    }

    #[test]
    fn a_slave_that_stops_polling_is_behind_once_the_offsets_have_moved() {
        let (mut table, moved) = (ReplicaVersions::default(), SyncVersion { offsets: 1, ..at(7) });
        table.note(0, 2, at(7), at(7));
        table.note(5_000, 3, at(7), at(7));
        assert_eq!(table.silent(SILENT_MS, at(7)), []);
        assert_eq!(table.silent(SILENT_MS, moved), [(2, Behind(7))]);
        assert_eq!(table.silent(SILENT_MS, moved), []);
        assert_eq!(table.note(SILENT_MS, 2, at(7), moved), Complete, "the answer brings it the offsets");
    }

    #[test]
    fn who_is_behind_is_kept_out_of_the_set() {
        let mut table = ReplicaVersions::default();
        assert_eq!(table.note(0, 2, at(6), at(7)), Behind(6));
        assert_eq!(table.note(0, 3, at(7), at(7)), Complete);
        assert_eq!(table.changed(at(7)), [(2, Behind(6))]);
        assert_eq!(table.changed(at(8)), [(2, Behind(6)), (3, Behind(7))]);
        assert_eq!(table.note(0, 3, at(7), at(7)), Behind(7), "what was current when it asked is not any more");
        assert_eq!(table.note(0, 3, at(8), at(7)), Complete);
        let of_another = SyncVersion { master_epoch: EPOCH - 1, ..at(9) };
        assert_eq!(table.note(0, 3, of_another, at(8)), Behind(0));
    }
}
