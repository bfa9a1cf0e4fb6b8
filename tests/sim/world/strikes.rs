//! Carries out the acts of a schedule. It resolves their targets, and draws random numbers only for what an act leaves
//! open.

use super::World;
use crate::broker::Broker;
use crate::ctx::{Event, NodeId};
use crate::faults::Fault;
use crate::java::Implementation;
use crate::packet::SetId;
use crate::schedule::{Act, Direction, Group, Partition, Target};

impl World {
    pub(super) fn on_fault(&mut self, fault: Fault) {
        match fault {
            Fault::Act(act) if self.calm_since.is_none() => self.strike(*act, None),
            // A process has reached the point for which the act waited.
            Fault::Sprung(node, act) if self.calm_since.is_none() => {
                self.ctx.say(node, format_args!("is ambushed"));
                self.strike(*act, Some(node));
            }
            Fault::Act(_) | Fault::Sprung(..) => {}
            Fault::Heal(from, to) => self.ctx.heal(from, to),
            Fault::Resume(node) => self.go_on(node),
            Fault::Start(node) => self.start(node),
            Fault::Remount(index) => self.remount(index),
            Fault::Refused(index) => self.renew_refused(index),
            Fault::Operator => self.operate(),
            Fault::Calm => self.calm_down(),
            Fault::Look => self.look(),
            Fault::Watch => self.watch(),
            Fault::Restore => self.restore_regularly(),
            Fault::Rot => self.rot(),
        }
    }

    pub(super) fn later(&mut self, after: u64, fault: Fault) {
        self.ctx.event_queue.put(self.ctx.now + after, Event::Fault(fault));
    }

    // ---- targets

    pub(super) fn meant(&self, who: Target, node: Option<NodeId>) -> Vec<NodeId> {
        let (controllers, brokers) = (self.controllers.len(), self.brokers.len());
        let (clients, consumers) = (self.clients.len(), self.consumers.len());
        let one = |index: usize, count: usize, first: usize| match index < count {
            true => vec![NodeId(first + index)],
            false => Vec::new(),
        };
        let some = |of: std::ops::Range<usize>| of.map(NodeId).collect();
        match who {
            Target::Controller(index) => one(index, controllers, 0),
            Target::Broker(index) => one(index, brokers, controllers),
            Target::Client(index) => one(index, clients, controllers + brokers),
            Target::Consumer(index) => one(index, consumers, controllers + brokers + clients),
            Target::Leader => self.leader().into_iter().collect(),
            Target::Master(set) if self.has(set) => {
                self.master(set).map(|it| self.ctx.broker(it)).into_iter().collect()
            }
            Target::Slave(set) if self.has(set) => self.last_slave(set).into_iter().collect(),
            Target::It => node.into_iter().collect(),
            Target::Controllers => some(0..controllers),
            Target::Set(set) if self.has(set) => self.replicas(set).iter().map(|it| it.node).collect(),
            Target::Master(_) | Target::Slave(_) | Target::Set(_) => Vec::new(),
            Target::Servers => some(0..controllers + brokers),
            Target::All => some(0..controllers + brokers + clients + consumers),
        }
    }

    fn group(&self, group: &Group, node_id: Option<NodeId>) -> Vec<NodeId> {
        let all = |of: &[Target]| of.iter().flat_map(|who| self.meant(*who, node_id)).collect::<Vec<_>>();
        let but = all(&group.but);
        all(&group.of).into_iter().filter(|node| !but.contains(node)).collect()
    }

    pub(super) fn leader(&self) -> Option<NodeId> {
        self.controllers.iter().find(|it| it.leads() && !self.paused[it.node.0]).map(|it| it.node)
    }

    /// Returns the slave that is elected last. Among equals the controllers elect the one with the smallest id.
    fn last_slave(&self, set: SetId) -> Option<NodeId> {
        let master = self.master(set);
        let slaves = self.replicas(set).iter().filter(|it| Some(it.index) != master);
        slaves.max_by_key(|it| it.identity()).map(|it| it.node)
    }

    /// Whether this run has the set. A schedule can be played with another profile than the one it was drawn for.
    fn has(&self, set: SetId) -> bool {
        set.0 < self.ctx.profile.sets
    }

    pub(super) fn runs(&self, node: NodeId) -> bool {
        self.ctx.net.hosts[node.0].life.is_some()
    }

    // ---- acts

    fn strike(&mut self, act: Act, node_id: Option<NodeId>) {
        match act {
            Act::Kill { who, back } => self.each(who, node_id, |world, node| world.kill(node, back)),
            Act::Crash { who, outputs, back } => self.each(who, node_id, |world, node| {
                world.fuses[node.0] = Some((outputs, back));
            }),
            Act::PowerOff { who, back, kept_percent } => {
                self.each(who, node_id, |world, node| world.darken(node, back, kept_percent));
            }
            Act::Pause { who, lasts } => self.each(who, node_id, |world, node| world.pause(node, lasts)),
            Act::Freeze { who, lasts } => self.each(who, node_id, |world, node| world.freeze(node, lasts)),
            Act::Cut { ways, lasts, healing } => self.cut(&ways, node_id, lasts, healing),
            Act::Delay { who, by, lasts } => self.each(who, node_id, |world, node| {
                world.ctx.say(node, format_args!("its packets take {by} µs longer"));
                world.ctx.net.delay(node, by, world.ctx.now + lasts);
            }),
            Act::Break { a, b } => {
                let (some, others) = (self.meant(a, node_id), self.meant(b, node_id));
                for (a, b) in some.iter().flat_map(|a| others.iter().map(|b| (*a, *b))).filter(|it| it.0 != it.1) {
                    self.ctx.say(a, format_args!("its connections with {} break", self.ctx.names[b.0].clone()));
                    self.ctx.reset(a, b);
                }
            }
            Act::Wipe { who: Target::Controllers, back } => self.replace_all_controllers(back),
            Act::Wipe { who, back } => self.each(who, node_id, |world, node| world.exchange_disk(node, back)),
            Act::Remount { who, meanwhile, lasts } => {
                self.each(who, node_id, |world, node| world.unmount(node, meanwhile, lasts));
            }
            Act::Fill { who, promises, lasts } => self.each(who, node_id, |world, node| {
                if let Some(index) = world.broker_index(node) {
                    world.ctx.say(node, format_args!("its disk is full (promises: {promises:?})"));
                    world.brokers[index].disk.fill(promises, world.ctx.now + lasts);
                }
            }),
            // Here files expire within seconds, and would take the first copy of a send that is still repeated.
            Act::Expire { .. } if self.ctx.profile.deduplicates => {}
            Act::Expire { who } => {
                // Masters first, because real slaves follow them within seconds.
                for leads in [true, false] {
                    self.each(who, node_id, |world, node| {
                        if world.broker_index(node).is_some_and(|it| world.brokers[it].leads().is_some() == leads) {
                            world.expire(node);
                        }
                    });
                }
            }
            Act::Jump { who, by_ms } => self.each(who, node_id, |world, node| world.jump(node, by_ms)),
            Act::Order(order) => self.order(&order, node_id),
            Act::Ambush { point, wait, act } => self.ctx.ambush = Some((point, wait, act)),
        }
    }

    /// Strikes every target that is a server and runs.
    fn each(&mut self, who: Target, node_id: Option<NodeId>, mut strike: impl FnMut(&mut World, NodeId)) {
        let servers = self.controllers.len() + self.brokers.len();
        for node in self.meant(who, node_id).into_iter().filter(|it| it.0 < servers) {
            if self.runs(node) {
                strike(self, node);
            }
        }
    }

    fn kill(&mut self, node: NodeId, back: u64) {
        self.ctx.say(node, format_args!("is killed"));
        self.stop(node);
        self.later(back, Fault::Start(node));
    }

    /// Deletes the files of a broker's commit log that no consumer needs. The master itself spares what connected
    /// slaves lack. Absent ones begin anew, but RocketMQ's brokers cannot: their sets keep what a replica lacks.
    fn expire(&mut self, node: NodeId) {
        let Some(index) = self.broker_index(node) else { return };
        let set = self.brokers[index].set;
        let is_mixed = self.ctx.profile.is_mixed(set);
        // The first bytes may be on their way to an empty replica that runs.
        let has_begun = |it: &&Broker| it.disk.end() > 0 || self.runs(it.node);
        let ends = self.replicas(set).iter().filter(|it| is_mixed && has_begun(it)).map(|it| it.disk.end());
        let ends = ends.chain(self.ledger.as_ref().and_then(|ledger| ledger.unprotected_from(self.ctx.now)));
        // Packs replace a slave's log only where they have replaced its master's.
        let asks_master =
            self.ledger.is_some() && self.ctx.profile.has_archive && self.brokers[index].leads().is_none();
        let kept_by_master = self.master(set).map_or(0, |master| self.brokers[master].disk.begin());
        let ends = ends.chain(asks_master.then_some(kept_by_master));
        let needed = ends.chain([self.ctx.truths[set.0].needed_from()]).min().unwrap_or_default();
        if asks_master {
            // Its files may have been aged while it was the master.
            self.brokers[index].disk.renew_files();
        }
        self.brokers[index].expire(&mut self.ctx, needed);
    }

    fn pause(&mut self, node: NodeId, lasts: u64) {
        if !self.paused[node.0] {
            self.ctx.say(node, format_args!("is stopped for a while"));
            self.fails(node, lasts);
            self.paused[node.0] = true;
            self.later(lasts, Fault::Resume(node));
        }
    }

    fn freeze(&mut self, node: NodeId, lasts: u64) {
        if !self.paused[node.0] {
            self.ctx.say(node, format_args!("its machine stands still"));
            self.frozen_since[node.0] = Some(self.ctx.now);
            self.pause(node, lasts);
        }
    }

    /// Sets no clock back while its machine stands still. That would hide the pause, and no lease survives a pause that
    /// neither clock shows (S5).
    fn jump(&mut self, node: NodeId, by_ms: i64) {
        if by_ms < 0 && self.frozen_since[node.0].is_some() {
            return;
        }
        self.ctx.clocks[node.0].wall_ahead_ms += by_ms;
        self.ctx.say(node, format_args!("its wall clock jumps by {by_ms} ms"));
        if let Some(index) = self.broker_index(node) {
            let now = self.ctx.now;
            self.ctx.truth(self.brokers[index].set).clock_is_set(now);
        }
    }

    /// Cuts the power only if the rules promise something afterwards: with asynchronous flush, of one host at a time.
    fn darken(&mut self, node: NodeId, back: u64, kept_percent: u64) {
        if let Some(index) = self.broker_index(node) {
            // RocketMQ's broker counts bytes that it has not flushed, and does not report their loss.
            if self.brokers[index].make == Implementation::Java {
                return;
            }
            let flushed = self.brokers[index].disk.flushed;
            let weak = self.ctx.profile.min_in_sync < 2 || self.ctx.profile.copies > 0;
            let flush = self.ctx.profile.sync_flush;
            if !flush
                && (weak || !self.ctx.truths[self.brokers[index].set.0].may_lose_power(&self.brokers, index, flushed))
            {
                return;
            }
        }
        self.ctx.say(node, format_args!("its host loses power"));
        self.power_off(node, kept_percent);
        self.later(back, Fault::Start(node));
    }

    /// Exchanges a disk only if the rules promise something afterwards: not of the last replica that has everything,
    /// and not of a second controller.
    fn exchange_disk(&mut self, node: NodeId, back: u64) {
        let broker = self.broker_index(node);
        if !broker.map_or_else(|| self.may_lose_controller(node.0), |index| self.may_lose_store(index)) {
            return;
        }
        self.ctx.say(node, format_args!("is killed, and its disk is exchanged for an empty one"));
        self.stop(node);
        match broker {
            Some(index) => self.lose_store(index),
            None => {
                self.controllers[node.0].wipe();
                self.replace(node.0);
            }
        }
        self.later(back, Fault::Start(node));
    }

    /// Replaces all controllers by new ones. They know nothing of the sets, whose brokers have a history.
    fn replace_all_controllers(&mut self, back: u64) {
        let founders = self.ctx.profile.founders;
        if !self.operator.is_idle() || self.controllers.iter().any(|it| it.is_out == (it.index < founders)) {
            return; // the brokers would not ask the new ones
        }
        // The rules promise something only if a member of each SyncStateSet registers soon. An operator would not do
        // this during other faults.
        let servers = || (0..self.controllers.len() + self.brokers.len()).map(NodeId);
        let is_cut = servers().any(|from| servers().any(|to| self.ctx.net.is_cut(from, to)));
        if is_cut || self.ctx.sets().any(|it| self.steady_master(it).is_none() || self.ctx.profile.is_mixed(it)) {
            return;
        }
        // New controllers that hear an empty replica long before the others take the set for a new one.
        if self.brokers.iter().any(|it| it.identity().is_none()) {
            return;
        }
        self.ctx.ambush = None;
        for index in 0..founders {
            let node = self.controllers[index].node;
            self.ctx.say(node, format_args!("is replaced by a new one"));
            self.stop(node);
            self.controllers[index].be_founder(&mut self.ctx);
            self.later(back, Fault::Start(node));
        }
        self.ctx.truths.iter_mut().for_each(|it| it.controllers_forget());
    }

    fn cut(&mut self, ways: &[Partition], node: Option<NodeId>, lasts: u64, healing: u64) {
        let mut links = Vec::new();
        for way in ways {
            let (from, to) = (self.group(&way.from, node), self.group(&way.to, node));
            for from in &from {
                let to: Vec<NodeId> = to.iter().copied().filter(|it| it != from).collect();
                let names = to.iter().map(|it| &*self.ctx.names[it.0]).collect::<Vec<_>>().join(" ");
                if way.direction == Direction::Both {
                    links.extend(to.iter().map(|it| (*it, *from)));
                    self.ctx.say(*from, format_args!("neither hears nor is heard by {names}"));
                } else if !to.is_empty() {
                    self.ctx.say(*from, format_args!("is not heard by {names}"));
                }
                links.extend(to.into_iter().map(|it| (*from, it)));
            }
        }
        for (from, to) in links {
            self.ctx.cut(from, to);
            let lag = if healing > 0 { self.ctx.rng.below(healing) } else { 0 };
            self.later(lasts + lag, Fault::Heal(from, to));
        }
    }
}
