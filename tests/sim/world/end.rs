//! The end of a run. The faults stop, the controllers are gone for a while, the masters are lost for good, and the
//! clients stop. After each step the set has to recover in time.

use super::World;
use super::alone::Alone;
use crate::broker::Broker;
use crate::checks::GroundTruth;
use crate::ctx::{Event, NodeId};
use crate::faults::{Fault, FinalFault};
use crate::ledger::Ledger;
use crate::packet::SetId;
use crate::records::QUEUES;

/// Microseconds after the last fault until a message is acknowledged, and until all replicas are members.
const ELECTED_WITHIN_US: u64 = 20_000_000;
/// The controllers' own election comes on top. It may take so many of its timeouts, because votes may be split.
const RAFT_ELECTION_TIMEOUTS: u64 = 6;
const HEALED_WITHIN_US: u64 = 60_000_000;
/// After the clients have stopped, a consumer that lacks messages receives some within so many microseconds.
const READ_WITHIN_US: u64 = 10_000_000;
/// Or within so many of its usual pauses. It asks after four of them at most, and may have to try every replica for
/// every queue.
const READ_WITHIN_PAUSES: u64 = 40 * QUEUES as u64;
const LOOK_US: u64 = 250_000;
/// A set with RocketMQ's brokers has so many times as long to be whole, because their polls, timeouts and pauses are
/// long.
const MIXED_TIMES: u64 = 2;
/// If the master waits for a second copy, that may be one of RocketMQ's, which may hear of its master only after 20 s.
const MIXED_COPY_TIMES: u64 = 3;
/// A master of RocketMQ's is replaced after 10 s of silence, drops members after 15 s, and retries every 5 s.
const JAVA_LED_TIMES: u64 = 3;
/// A slave waits ten minutes before it cuts confirmed messages for a master of RocketMQ's that names an older epoch.
const CUT_POSTPONED_US: u64 = 610_000_000;

impl World {
    pub(super) fn calm_down(&mut self) {
        self.calm_since = Some(self.ctx.now);
        self.ctx.say(NodeId(0), format_args!("faults are over"));
        self.fuses.fill(None);
        self.expect_archives();
        let profile = &mut self.ctx.profile;
        (profile.slow_packets, profile.loss, profile.duplicates) = (0, 0, 0);
        for from in (0..self.ctx.profile.nodes()).map(NodeId) {
            for to in (0..self.ctx.profile.nodes()).map(NodeId) {
                self.ctx.heal(from, to);
            }
        }
        self.ctx.net.end_delays();
        self.brokers.iter_mut().for_each(|it| it.disk.make_room());
        for node in (0..self.ctx.profile.controllers + self.brokers.len()).map(NodeId) {
            self.go_on(node);
            self.start(node);
        }
        self.ctx.event_queue.put(self.ctx.now + LOOK_US, Event::Fault(Fault::Look));
    }

    /// Checks whether the current step of the end is over, and begins the next one.
    pub(super) fn look(&mut self) {
        let Some(since) = self.last_blow.or(self.calm_since) else { return };
        if self.ctx.truths.iter().any(GroundTruth::is_stranded) {
            (self.over, self.stranded) = (true, true);
            return;
        }
        let (now, passed) = (self.ctx.now, self.ctx.now - since);
        if matches!(self.alone, Alone::Since(..)) {
            self.look_alone();
        } else if let Some(at) = self.ends_at {
            if now >= at && self.reading_is_over(at) {
                self.over = true;
                self.verify_the_end();
            }
        } else if self.operator.is_idle()
            // The loss of the masters would free a queue that stands.
            && self.applications.as_ref().is_none_or(|applications| applications.order.is_drained())
            && self.ledger.as_ref().is_none_or(Ledger::is_settled)
            && self.ctx.sets().all(|it| self.acknowledged_since[it.0] && self.is_whole(it))
            && self.ctx.sets().all(|set| !self.is_archive_behind(set) && self.changed_bits[set.0].is_none())
        {
            match self.last_blow {
                None if self.alone == Alone::NotYet => self.take_controllers_away(),
                None => self.strike_masters(),
                // Requests that are under way have time to finish.
                Some(_) => self.ends_at = Some(now + 3_000_000),
            }
        } else {
            for set in self.ctx.sets() {
                self.verify_healing(set, passed);
            }
            if passed >= HEALED_WITHIN_US && !self.operator.is_idle() {
                self.ctx.fail("S14", format!("the controllers' members are not as ordered: {:?}", self.operator));
            }
        }
        self.ctx.event_queue.put(now + LOOK_US, Event::Fault(Fault::Look));
    }

    /// Whether the consumers have read everything, or have received nothing new for a while. The while begins anew when
    /// a waiting message is delivered, because its consumer needs time to ask for it.
    fn reading_is_over(&mut self, since: u64) -> bool {
        let so_far = self.ctx.truths.iter().map(GroundTruth::progress_of_consumer).sum();
        if self.read.0 != so_far {
            self.read = (so_far, self.ctx.now);
        }
        let within = READ_WITHIN_US.max(READ_WITHIN_PAUSES * self.ctx.profile.client_pause_us);
        self.ctx.sets().all(|it| self.is_read(it)) || self.ctx.now >= since.max(self.read.1) + within
    }

    /// Whether the set's consumer has read everything that it is promised.
    fn is_read(&self, set: SetId) -> bool {
        let truth = &self.ctx.truths[set.0];
        if !truth.readers_are_promised() {
            return true;
        }
        let Some(master) = self.master(set).map(|it| &self.brokers[it]) else { return false };
        let end_of = |queue| master.disk.records.queue_end_below(queue, master.disk.confirm);
        truth.has_read(end_of) && !truth.waits(self.ctx.wall(master.node))
    }

    fn verify_the_end(&mut self) {
        let clients = self.clients.len() as u32;
        self.ctx.truths.iter_mut().for_each(GroundTruth::forget_archive);
        self.verify_archives();
        for set in self.ctx.sets() {
            let Some(master) = self.master(set) else {
                self.ctx.truth(set).fail("S14", "nobody is master in the end".to_owned());
                continue;
            };
            let now = self.ctx.wall(self.brokers[master].node);
            self.ctx.truth(set).verify_delivery(now);
            self.ctx.truth(set).verify_the_end(&self.brokers, master, |it| (it % clients) as usize);
        }
    }

    /// Whether one of RocketMQ's brokers has led, and the master's log ends before that of another replica.
    fn java_master_lacks_messages(&self, set: SetId) -> bool {
        let Some(master) = self.master(set).filter(|_| self.ctx.truths[set.0].java.has_led()) else { return false };
        self.ctx.profile.brokers_of(set).any(|it| self.brokers[it].disk.end() > self.brokers[master].disk.end())
    }

    /// S14: `passed_us` microseconds after the last fault the set has to acknowledge messages and to be whole.
    fn verify_healing(&mut self, set: SetId, passed_us: u64) {
        let (name, passed) = (set.name(), passed_us / 1_000_000);
        if passed_us < CUT_POSTPONED_US && self.java_master_lacks_messages(set) {
            self.cut_postponed_until[set.0] = self.ctx.now;
        }
        let passed_us = passed_us.min(self.ctx.now - self.cut_postponed_until[set.0]);
        let (copy_times, times) = match (self.ctx.profile.is_mixed(set), self.ctx.profile.min_in_sync) {
            (false, _) => (1, 1),
            (true, _) if self.ctx.truths[set.0].java.has_led() => (JAVA_LED_TIMES, JAVA_LED_TIMES),
            (true, 1) => (1, MIXED_TIMES),
            (true, _) => (MIXED_COPY_TIMES, MIXED_TIMES),
        };
        let raft_election_us = RAFT_ELECTION_TIMEOUTS * self.ctx.profile.election_ms * 1000;
        if !self.acknowledged_since[set.0] && passed_us >= copy_times * ELECTED_WITHIN_US + raft_election_us {
            let why = format!("nothing is acknowledged in set {name} {passed} s after the faults");
            self.ctx.truth(set).fail("S14", why);
        } else if passed_us >= times * HEALED_WITHIN_US && !self.is_whole(set) {
            let why = format!("set {name} is not whole {passed} s after the faults");
            self.ctx.truth(set).fail("S14", why);
        } else if passed_us >= HEALED_WITHIN_US && self.is_archive_behind(set) {
            self.ctx.truth(set).fail("archive", format!("that of set {name} is behind {passed} s after the faults"));
        } else if let Some(bit) = self.changed_bits[set.0].filter(|_| passed_us >= HEALED_WITHIN_US) {
            self.ctx.truth(set).fail("damage", format!("{bit:?} is not repaired {passed} s after the faults"));
        }
    }

    /// Kills or hangs the masters for good. Other replicas have to take over in time.
    fn strike_masters(&mut self) {
        self.last_blow = Some(self.ctx.now);
        self.expect_archives();
        for set in self.ctx.sets() {
            self.strike_master(set);
        }
    }

    fn strike_master(&mut self, set: SetId) {
        // A master that no other replica can replace is spared.
        let needed = self.ctx.profile.highest_minimum().max(self.ctx.profile.copies).max(1);
        let replaceable = self.ctx.profile.replicas > needed;
        let Some(master) = self.master(set).filter(|_| replaceable) else { return };
        let node = self.ctx.broker(master);
        self.victims.push(master);
        self.acknowledged_since[set.0] = false;
        match self.ctx.profile.last_blow {
            FinalFault::Killed => {
                self.ctx.say(node, format_args!("is killed for good"));
                self.stop(node);
            }
            FinalFault::Hung => {
                self.ctx.say(node, format_args!("hangs for good"));
                self.paused[node.0] = true;
            }
        }
    }

    /// Whether all replicas are members of the set that the controllers know, and copy from its master. A member that
    /// was restarted has to ask the controllers for its master first, and S8 promises nothing before that.
    fn is_whole(&self, set: SetId) -> bool {
        let Some(newest) = &self.ctx.truths[set.0].newest else { return false };
        let Some(master) = self.master(set) else { return false };
        let epoch = self.brokers[master].leads();
        let copies = |it: &Broker| it.index == master || it.copies_at() == epoch;
        let belongs = |it: &Broker| it.identity().is_some_and(|id| newest.set.contains(&id)) && copies(it);
        self.brokers[master].identity() == newest.master
            && newest.set.is_disjoint(&self.ctx.truths[set.0].gone)
            // A proposal without an answer may be in the controllers' log, and its set may still be committed.
            && self.brokers[master].is_set_certain()
            && self.replicas(set).iter().all(|it| self.victims.contains(&it.index) || belongs(it))
    }
}
