//! S3, S4, S5, S11 and S12: what is confirmed is the same everywhere and never changes, and enough replicas have what
//! is acknowledged.

use super::GroundTruth;
use crate::broker::Broker;
use proto::{BrokerId, Epoch, Offset};
use std::collections::BTreeSet;

/// By two brokers: the offset up to which their logs are known to be the same. So each byte is compared only once.
pub(super) struct Agreement {
    same: Vec<Vec<Offset>>,
}

impl Agreement {
    pub(super) fn new(brokers: usize) -> Agreement {
        Agreement { same: vec![vec![0; brokers]; brokers] }
    }

    /// This broker's log may have changed above `unchanged`.
    pub(super) fn forget(&mut self, broker: usize, unchanged: Offset) {
        for other in 0..self.same.len() {
            self.same[broker][other] = self.same[broker][other].min(unchanged);
            self.same[other][broker] = self.same[other][broker].min(unchanged);
        }
    }

    /// Whether this replica has the same log as `own` up to `end`, and has flushed it if `on_disk` is true. Returns
    /// `None` if no broker is that replica.
    fn holds(&mut self, replicas: &[Broker], own: &Broker, id: BrokerId, end: Offset, on_disk: bool) -> Option<bool> {
        // New controllers may have given the id to an empty replica, too.
        let it = replicas.iter().filter(|it| it.identity() == Some(id)).max_by_key(|it| it.disk.end())?;
        let known = self.same[own.index][it.index].min(end);
        let same = it.disk.records.agree(&own.disk.records, known, end);
        if same {
            self.same[own.index][it.index] = self.same[own.index][it.index].max(end);
            self.same[it.index][own.index] = self.same[own.index][it.index];
        }
        // A replica whose host lost its memory leaves the set when it reports that. Until then it is not elected.
        Some(same && (!on_disk || it.disk.on_disk >= end) || it.disk.has_unreported_loss)
    }
}

impl GroundTruth {
    /// S3: consumers may see the same records on all replicas, and these never change.
    pub(super) fn verify_confirm(&mut self, broker: &Broker, master: Option<Epoch>, end: Offset) {
        if self.java.has_diverged() {
            return;
        }
        let log = &broker.disk.records;
        if let Some(at) = log.broken_below(end) {
            let why = format!("B{} confirms {end}, and what stands at {at} is no message", broker.index + 1);
            return self.fail("S12", why);
        }
        // Consumers see whole messages only.
        let mut end = log.whole_end_below(end);
        // After a master of RocketMQ's has led, a slave may know a higher confirm offset than Baton's masters have
        // confirmed.
        if self.java.has_led() && master.is_none() {
            end = end.min(self.confirmed.end());
        }
        let from = self.compared[broker.index].min(end).max(log.begin());
        let known = end.min(self.confirmed.end());
        if !log.agree(&self.confirmed, from, known) {
            let both = log.between(from, known).iter().zip(self.confirmed.between(from, known));
            let (is, was) = both.map(|it| (*it.0, *it.1)).find(|it| it.0 != it.1).unzip();
            let why = format!("B{} confirms {is:?}, where was confirmed {was:?}", broker.index + 1);
            return self.fail("S3", why);
        }
        if end > self.confirmed.end() {
            log.between(self.confirmed.end(), end).iter().for_each(|it| self.on_confirmed(*it));
            self.confirmed.follow(log, end);
        }
        self.compared[broker.index] = end;
    }

    /// S3: a master waits for every committed member, as long as no other replica has been elected.
    pub(super) fn verify_members(&mut self, broker: &Broker, master: Option<Epoch>) {
        let mastership = broker.process.as_ref().and_then(|it| it.mastership());
        let Some((epoch, core)) = mastership.filter(|it| Some(it.0) == master) else { return };
        let Some(newest) = self.newest.as_ref().filter(|it| it.epoch == epoch) else { return };
        let is_counted = |id: &BrokerId| core.in_sync().maximal().any(|it| it == *id);
        if let Some(id) = newest.set.iter().find(|id| !is_counted(id)) {
            let (broker, version) = (broker.index + 1, newest.set_epoch);
            let why = format!("B{broker} does not wait for replica {id}, a member by version {version} of its set");
            self.fail("S3", why);
        }
    }

    /// S11: with synchronous flush, the master and each member that it waits for have the message on disk.
    pub(super) fn verify_flush(&mut self, brokers: &[Broker], broker: usize, epoch: Epoch, end: Offset) {
        let Some(newest) = self.newest.as_ref().filter(|_| self.sync_flush) else { return };
        let all = self.strict && newest.epoch == epoch;
        let counts =
            |it: &Broker| it.index == broker || all && it.identity().is_some_and(|id| newest.set.contains(&id));
        let in_memory =
            |it: &&Broker| counts(it) && it.process.is_some() && it.disk.end() >= end && it.disk.on_disk < end;
        if let Some(it) = self.of(brokers).iter().find(in_memory) {
            let why = format!("B{} acknowledges {end}, on B{}'s disk is {}", broker + 1, it.index + 1, it.disk.on_disk);
            self.fail("S11", why);
        }
    }

    /// S3: every member has the message. S4, S5: enough replicas have it, and no other master has been elected.
    pub(super) fn verify_acknowledgement(&mut self, brokers: &[Broker], broker: usize, epoch: Epoch, end: Offset) {
        let Some(newest) = self.newest.as_ref().filter(|_| !self.java.has_diverged()) else { return };
        let moves = newest.epoch == epoch && self.may_move(epoch);
        let (own, replicas) = (&brokers[broker], &brokers[self.replicas.clone()]);
        // In a strict set `verify_flush` checks the disks of all members.
        let on_disk = self.sync_flush && !self.strict;
        let mut holds = |id: BrokerId| match self.gone.contains(&id) {
            // The simulation exchanges a disk only if its loss breaks no promise.
            true => Some(true),
            false => self.agreement.holds(replicas, own, id, end, on_disk),
        };
        if self.strict {
            let lacking = match newest.epoch == epoch {
                true => newest.set.iter().find(|id| holds(**id) == Some(false)),
                false => newest.master.iter().find(|id| holds(**id) == Some(false)),
            };
            if let Some(id) = lacking {
                let why = format!("B{} acknowledges {end} at epoch {epoch}, replica {id} lacks it", broker + 1);
                self.fail("S3", why);
            }
            return;
        }
        let holders = newest.set.iter().filter(|id| holds(**id) == Some(true)).count();
        let all = holders == newest.set.len();
        if moves && !all {
            let (broker, members) = (broker + 1, newest.set.len());
            let why =
                format!("B{broker} acknowledges what {holders} of {members} have, and may be replaced as planned");
            return self.fail("S10", why);
        }
        // If this replica itself was elected at the newer epoch and has not heard of it yet, its lease still binds the
        // controllers. No other replica is master, and its log goes on in that epoch.
        let replaced = newest.epoch > epoch && newest.master != own.identity();
        if replaced && !all {
            let why = format!("B{} acknowledges at epoch {epoch}, epoch {} is elected", broker + 1, newest.epoch);
            return self.fail("S5", why);
        }
        // If the whole set has the message, so has every replica that can be elected. Then a copy outside the set
        // counts, too: that replica may have left while its master could not hear of it (S8).
        let mastership = own.process.as_ref().and_then(|it| it.mastership());
        let known = mastership.iter().flat_map(|it| it.1.in_sync().committed()).copied();
        let others: BTreeSet<BrokerId> = match all {
            // A member whose disk was exchanged meanwhile has lost its id. Only its master still knows it.
            true => replicas.iter().filter_map(Broker::identity).chain(known).collect(),
            // A copy also counts on a replica that the controllers have removed, as long as the master has not heard
            // of that. S4 promises copies, and a lease binds the controllers only to the master.
            false => known.filter(|id| self.removed.contains(id)).collect(),
        };
        let copies = holders + others.difference(&newest.set).filter(|id| holds(**id) == Some(true)).count();
        if newest.epoch == epoch && copies < self.copies {
            let why = format!("B{} acknowledges with {copies} copies of {}", broker + 1, self.copies);
            self.fail("S4", why);
        }
    }
}
