//! Decides which hosts may lose their memory or disk without breaking a promise, and records lost disks.

use super::GroundTruth;
use crate::broker::Broker;
use proto::{BrokerId, Epoch, Offset};

impl GroundTruth {
    /// Whether this host may lose everything above `kept`. With asynchronous flush a replica leaves the set when its
    /// host restarts, whatever it kept. So another member must have everything that was confirmed, unless this one is
    /// alone and keeps it. Hosts that fail together are promised nothing.
    pub fn may_lose_power(&self, brokers: &[Broker], broker: usize, kept: Offset) -> bool {
        let Some(newest) = &self.newest else { return true };
        let until = self.confirmed.end();
        let counts =
            |it: &Broker| it.identity().is_some_and(|id| newest.set.contains(&id) || newest.eligible.contains(&id));
        let others = || self.of(brokers).iter().filter(|it| it.index != broker);
        if others().any(|it| it.disk.has_unreported_loss) {
            return false;
        }
        let alone = newest.set.len() + newest.eligible.len() == 1 && counts(&brokers[broker]);
        let holds = |it: &Broker| it.disk.records.agree(&self.confirmed, 0, until);
        alone && kept >= until || others().any(|it| counts(it) && holds(it))
    }

    /// Whether this disk may be lost. Another member must have everything that was confirmed. If this broker is the
    /// master, none of its proposals may be undecided, because one could remove that member.
    pub fn may_lose_disk(&self, brokers: &[Broker], broker: usize) -> bool {
        let Some(newest) = &self.newest else { return true };
        let counts =
            |it: &Broker| it.identity().is_some_and(|id| newest.set.contains(&id) || newest.eligible.contains(&id));
        let until = self.confirmed.end();
        let intact = |it: &&Broker| {
            let holds = it.disk.records.agree(&self.confirmed, 0, until);
            it.index != broker && it.process.is_some() && counts(it) && !it.disk.has_unreported_loss && holds
        };
        !counts(&brokers[broker]) || self.of(brokers).iter().filter(intact).any(|_| brokers[broker].is_set_certain())
    }

    /// The replica of this broker no longer exists, and its promises bind no other one.
    pub fn disk_lost(&mut self, broker: usize, id: Option<BrokerId>) {
        self.gone.extend(id);
        self.promised[broker] = Epoch(0);
    }

    /// The disk of this replica is back.
    pub fn disk_found(&mut self, id: Option<BrokerId>) {
        self.gone.retain(|it| Some(*it) != id);
    }

    /// Whether the disks of all replicas that could be elected are lost. Then nothing is promised.
    pub fn is_stranded(&self) -> bool {
        let Some(newest) = self.newest.as_ref().filter(|_| !self.gone.is_empty()) else { return false };
        newest.set.union(&newest.eligible).all(|id| self.gone.contains(id))
    }
}
