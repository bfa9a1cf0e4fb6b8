//! Starts, kills and resumes processes, and cuts the power of hosts.

use super::World;
use crate::controller::Controller;
use crate::ctx::NodeId;
use crate::draw::NOTICED_US;
use crate::mutants::Mutant;

impl World {
    pub(super) fn start(&mut self, node: NodeId) {
        let waits = |it: &Controller| it.ended || it.is_out && it.directory.is_none();
        if self.ctx.net.hosts[node.0].life.is_some() || self.controllers.get(node.0).is_some_and(waits) {
            return;
        }
        if !self.ctx.net.hosts[node.0].powered {
            self.ctx.net.hosts[node.0].powered = true;
            // The host closes the connections of its earlier process.
            self.ctx.hang_up(node);
        }
        self.lives += 1;
        self.ctx.net.hosts[node.0].life = Some(self.lives);
        self.paused[node.0] = false;
        self.inboxes[node.0].clear();
        match self.broker_index(node) {
            Some(index) => self.brokers[index].start(&mut self.ctx, self.lives),
            None => self.controllers[node.0].start(&mut self.ctx),
        }
    }

    /// Kills the process (`kill -9`).
    pub(super) fn stop(&mut self, node: NodeId) {
        self.ctx.hang_up(node);
        self.drop_process(node);
    }

    /// Tells the checks of message groups that a process dies, or stands still for so many microseconds.
    pub(super) fn fails(&mut self, node: NodeId, lasts: u64) {
        let is_broker = self.broker_index(node).is_some();
        if let Some(applications) = self.applications.as_mut().filter(|_| is_broker) {
            applications.order.broker_fails(self.ctx.now, lasts);
        }
    }

    fn drop_process(&mut self, node: NodeId) {
        self.fails(node, 0);
        self.ctx.net.hosts[node.0].life = None;
        self.fuses[node.0] = None;
        self.frozen_since[node.0] = None;
        self.paused[node.0] = false;
        self.inboxes[node.0].clear();
        match self.broker_index(node) {
            Some(index) => {
                self.brokers[index].stop();
                self.ctx.truth(self.brokers[index].set).process_is(index, None);
            }
            None => self.controllers[node.0].process = None,
        }
    }

    pub(super) fn power_off(&mut self, node: NodeId, kept_percent: u64) {
        self.ctx.go_dark(node);
        self.drop_process(node);
        self.ctx.net.hosts[node.0].powered = false;
        match self.broker_index(node) {
            Some(index) => {
                self.brokers[index].disk.lose_memory(kept_percent);
            }
            None => self.controllers[node.0].lose_memory(),
        }
    }

    /// The monotonic clock has missed so many microseconds. The hypervisor sets the wall clock right.
    fn thaw(&mut self, node: NodeId, lasted: u64) {
        let wall = self.ctx.wall(node);
        self.ctx.clocks[node.0].frozen_us += lasted;
        if !self.ctx.is(Mutant::OverlooksFrozenClock) {
            self.ctx.clocks[node.0].wall_ahead_ms += wall - self.ctx.wall(node);
        }
    }

    pub(super) fn go_on(&mut self, node: NodeId) {
        if !std::mem::replace(&mut self.paused[node.0], false) {
            return;
        }
        self.ctx.say(node, format_args!("goes on"));
        // The end of all faults may have cut the pause short. Nothing is promised then, so the clock has gone on.
        if let Some(since) = self.frozen_since[node.0].take().filter(|it| self.ctx.now - it >= NOTICED_US) {
            self.thaw(node, self.ctx.now - since);
        }
        let life = self.ctx.net.hosts[node.0].life;
        for what in std::mem::take(&mut self.inboxes[node.0]) {
            // One of these events may end the process.
            if self.ctx.net.hosts[node.0].life == life && life.is_some() {
                self.give(node, what);
            }
        }
    }
}
