//! Lets the faster replicas set the pace: a slow member leaves the SyncStateSet, and goes on copying as a *spare*.
//!
//! ```text
//! member ──slow, and the set has its minimum without it──▶ spare ──fast again, or needed──▶ member
//! ```
//! A spare is an ordinary slave outside the set. It counts as no copy, is not elected, and joins as any other slave
//! does, so no safety rule knows of it. Only two things differ: responses do not wait for it to join while it is not
//! needed, and sends wait instead of being refused while it is.

use super::{Connection, FIRST_LINK_GRACE_MS, Master};
use crate::Acknowledgement;
use crate::replica::ack_lag::AckLag;
use crate::replica::slow_slaves::SlowSlaves;
use proto::ha::SlaveKind;
use proto::{BrokerId, Millis, Offset};
use std::collections::BTreeSet;

/// An acknowledgement is late if it comes so much later than the fastest one, and takes three times as long as usual.
const MIN_LATE_MS: Millis = 5;

/// What a replica has measured and learnt of its set's other replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Neighbourhood {
    /// How long a copy on the nearest of them takes at present: a round trip and a sync.
    pub copy_ms: Millis,
    pub in_other_zones: BTreeSet<BrokerId>,
    /// Also those without a zone. A slave that has just joined is in neither of the two sets.
    pub in_this_zone: BTreeSet<BrokerId>,
}

#[derive(Debug, Default)]
pub(super) struct Spares {
    /// `None` if the controllers know no spares.
    pub(super) neighbourhood: Option<Neighbourhood>,
    log_lag: AckLag,
    slow: SlowSlaves,
    /// The slow slaves without which the set can do, whether they have left it or not.
    pub(super) unneeded: BTreeSet<BrokerId>,
    /// How many spares could join soon.
    pub(super) available: usize,
    /// Those of them in other zones, while no member is in one. Responses wait until one of them has their messages.
    pub(super) second_zone: Vec<BrokerId>,
}

impl Spares {
    /// The slave may have cut its log. It stays as slow as it was: after a restart it is no spare any more.
    pub(super) fn on_link_up(&mut self, id: BrokerId) {
        self.log_lag.forget(id);
    }

    pub(super) fn on_ack(&mut self, now: Millis, id: BrokerId, offset: Offset) {
        if let Some(lag) = self.log_lag.on_ack(now, id, offset.max(0) as u64) {
            self.on_lag(now, id, lag);
        }
    }

    pub(super) fn on_lag(&mut self, now: Millis, id: BrokerId, lag: Millis) {
        let Some(Neighbourhood { copy_ms, .. }) = self.neighbourhood else { return };
        self.slow.on_ack(now, id, (lag >= MIN_LATE_MS.max(2 * copy_ms)).then_some(lag));
    }
}

impl Master {
    /// Decides anew which slaves the set does without, and how many spares it can count on.
    pub(super) fn review_spares(&mut self, now: Millis) {
        let set = self.in_sync.version();
        let is_batons = |id: &BrokerId| self.slaves.get(id).is_some_and(|slave| slave.kind == SlaveKind::Baton);
        // A slave that has yet to join is late because it catches up.
        let compared: Vec<BrokerId> = set.members.union(&set.spares).copied().filter(is_batons).collect();
        let available = self.available_spares(now).count();
        let far = self.spares.neighbourhood.as_ref().map(|it| &it.in_other_zones);
        let is_needed = |id: &BrokerId| far.is_some_and(|far| far.contains(id) && far.is_disjoint(&set.members));
        self.spares.second_zone = self.available_spares(now).filter(is_needed).collect();
        self.spares.slow.compare(now, &compared);
        self.spares.slow.review(now);
        let unneeded = self.unneeded(now, &compared);
        if (&unneeded, available) != (&self.spares.unneeded, self.spares.available) {
            (self.spares.unneeded, self.spares.available) = (unneeded, available);
            self.members_version += 1;
        }
    }

    /// The slow ones of these slaves, as far as the other members keep each message on enough disks, and in two zones.
    ///
    /// With a minimum of one the set needs all, because it would acknowledge alone while a spare joins.
    fn unneeded(&self, now: Millis, slaves: &[BrokerId]) -> BTreeSet<BrokerId> {
        let Spares { neighbourhood: Some(Neighbourhood { in_other_zones, in_this_zone, .. }), slow, .. } = &self.spares
        else {
            return BTreeSet::new();
        };
        let stays = |id| self.slaves[&id].link().is_some() && !self.must_leave(now, id);
        let is_fast_member =
            |id: &&BrokerId| self.in_sync.committed().contains(id) && !slow.is_slow(**id) && stays(**id);
        let fast = slaves.iter().filter(is_fast_member);
        let is_strict = self.config.acknowledgement == Acknowledgement::AllInSyncStateSet;
        let are_enough = is_strict && (2..=fast.clone().count() + 1).contains(&self.minimum());
        let has_second_zone = fast.clone().any(|id| in_other_zones.contains(id));
        let is_unneeded = |id: &BrokerId| slow.is_slow(*id) && (has_second_zone || in_this_zone.contains(id));
        slaves.iter().copied().filter(|id| are_enough && is_unneeded(id)).collect()
    }

    /// The spares that could join soon. A change of the set by the controllers closes a spare's connection, so it gets
    /// time for the next one.
    pub(super) fn available_spares(&self, now: Millis) -> impl Iterator<Item = BrokerId> + '_ {
        let may_join_soon = move |id: &BrokerId| match self.slaves.get(id).map(|slave| slave.connection) {
            Some(Connection::Closed { since }) => now < since + FIRST_LINK_GRACE_MS,
            _ => !self.is_lost(now, *id) && !self.lacks_metadata(now, *id),
        };
        self.in_sync.version().spares.iter().copied().filter(may_join_soon)
    }

    /// The slow slaves for which no response has to wait, once they have left the SyncStateSet.
    pub fn spares(&self) -> &BTreeSet<BrokerId> {
        &self.spares.unneeded
    }

    /// The member that becomes a spare if the set changes to `proposed`.
    pub fn becomes_spare(&self, proposed: &BTreeSet<BrokerId>) -> Option<BrokerId> {
        self.in_sync.committed().difference(proposed).copied().find(|id| self.spares.unneeded.contains(id))
    }
}
