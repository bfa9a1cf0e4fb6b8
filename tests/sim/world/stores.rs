//! Starts brokers on other stores than they had: empty ones, incomplete ones, and earlier ones.

use super::World;
use crate::ctx::NodeId;
use crate::faults::Fault;
use crate::java::Implementation;
use crate::mutants::Mutant;
use crate::schedule::Meanwhile;

impl World {
    /// Whether the rules promise something after this broker has lost its store.
    pub(super) fn may_lose_store(&self, index: usize) -> bool {
        let it = &self.brokers[index];
        let is_intact = self.changed_bits[it.set.0].is_none();
        it.make == Implementation::Baton && is_intact && self.ctx.truths[it.set.0].may_lose_disk(&self.brokers, index)
    }

    /// Gives a stopped broker an empty disk.
    pub(super) fn lose_store(&mut self, index: usize) {
        let it = &mut self.brokers[index];
        let (id, empty) = (it.identity(), it.disk.exchanged());
        let mut lost = std::mem::replace(&mut it.disk, empty);
        if self.ctx.is(Mutant::KeepsIdentityOfLostDisk) {
            it.disk.take_identity(&mut lost);
        } else {
            self.ctx.truth(it.set).disk_lost(index, id);
        }
    }

    /// Does what the log of a refused broker advises, if its store has no messages and another broker has its id.
    pub(super) fn renew_refused(&mut self, index: usize) {
        let it = &self.brokers[index];
        let (set, node) = (it.set, it.node);
        let has_twin = self.replicas(set).iter().any(|other| other.index != index && other.identity() == it.identity());
        if !has_twin || it.disk.end() > 0 || !self.runs(node) {
            return;
        }
        self.ctx.say(node, format_args!("is restarted on an empty store"));
        self.stop(node);
        self.brokers[index].disk = self.brokers[index].disk.exchanged();
        self.ctx.truth(set).disk_lost(index, None);
        self.start(node);
    }

    /// Kills a broker, puts a copy of its store away for `lasts` microseconds, and starts the broker again.
    pub(super) fn unmount(&mut self, node: NodeId, meanwhile: Meanwhile, lasts: u64) {
        let Some(index) = self.broker_index(node) else { return };
        if !self.may_lose_store(index) || self.put_away.contains_key(&index) {
            return;
        }
        self.ctx.say(node, format_args!("is killed, and starts with {meanwhile:?}"));
        self.stop(node);
        if meanwhile == Meanwhile::NoLog {
            self.brokers[index].start_without_log(&mut self.ctx);
            return self.later(lasts, Fault::Start(node));
        }
        self.put_away.insert(index, self.brokers[index].disk.backup());
        if meanwhile == Meanwhile::NoStore {
            self.lose_store(index);
        }
        self.start(node);
        self.later(lasts, Fault::Remount(index));
    }

    /// Restarts a broker on the store that was put away, unless its present store has become indispensable.
    pub(super) fn remount(&mut self, index: usize) {
        let (Some(mut earlier), node) = (self.put_away.remove(&index), self.brokers[index].node) else { return };
        if self.calm_since.is_some() || !self.runs(node) || !self.may_lose_store(index) {
            return;
        }
        self.ctx.say(node, format_args!("is killed, and starts on its earlier store"));
        self.stop(node);
        self.lose_store(index);
        earlier.has_unreported_loss = true;
        let it = &mut self.brokers[index];
        it.disk = earlier;
        self.ctx.truth(it.set).disk_found(it.identity());
        self.start(node);
    }
}
