//! Messages that are popped. Each comes again until a consumer has acknowledged it, and not before its invisible time
//! is over. That holds across masters, unless the set was below its minimum when the consumer got its answer.
//!
//! A message whose time is over comes again as a copy, which is popped in its turn.

use super::ordered_pops::OrderedQueue;
use super::{Answerer, GroundTruth, PendingCheck};
use crate::records::{Topic, Written};
use proto::{Epoch, Offset};
use std::collections::BTreeMap;

/// An answer waits for the round under way and for its own, each for 3 s at most.
const LONGEST_WAIT_US: u64 = 6_000_000;
/// Stands for the master of an answer that no master has to know.
const NOBODY: Answerer = Answerer { epoch: Epoch(0), binds_successors: false };

/// When a message, or a copy of it, was last handed to a consumer.
#[derive(Clone, Copy, Debug)]
pub struct HandOut {
    /// Its offset in the log.
    pub at: Offset,
    pub master: Answerer,
    /// The time in its receipt handle: wall clock in ms.
    pub pop_time: i64,
    /// From then on others may get it: wall clock in ms.
    pub visible_at: i64,
}

impl HandOut {
    fn by_former_clock(self) -> HandOut {
        HandOut { master: NOBODY, visible_at: 0, ..self }
    }
}

struct Hidden {
    by: HandOut,
    /// By the master's wall clock, in ms.
    since_wall: i64,
    /// By how many ms the clocks of later masters were behind.
    set_back: i64,
}

impl Hidden {
    /// Whether the master of this epoch has to know that the message is hidden at this time. An earlier master, which
    /// is cut off and has not heard of its successor, cannot.
    fn binds(&self, epoch: Epoch, wall: i64) -> bool {
        wall + self.set_back < self.by.visible_at && self.by.master.binds(epoch)
    }
}

#[derive(Default)]
struct Message {
    /// Where it and its copies are in the log.
    at: Vec<Offset>,
    hidden: Vec<Hidden>,
    /// Whether a consumer has done its work with it.
    is_consumed: bool,
}

#[derive(Default)]
pub struct Pops {
    messages: BTreeMap<u32, Message>,
    /// When the clock of a broker was last set, in microseconds.
    clock_set_at: Option<u64>,
    /// By how many ms the clock of each epoch's master was behind that of the master before.
    set_backs: BTreeMap<Epoch, i64>,
}

impl Pops {
    /// A deposed master may still answer, when its successors have already set the time back by so many ms.
    pub(super) fn set_back_since(&self, master: Answerer) -> i64 {
        self.set_backs.iter().filter(|(epoch, _)| **epoch > master.epoch).map(|(_, ms)| ms).sum()
    }

    pub(super) fn sends(&mut self, message: u32) {
        self.messages.insert(message, Message::default());
    }

    pub(super) fn has(&self, message: u32) -> bool {
        self.messages.contains_key(&message)
    }

    /// Returns a message that nobody has consumed, and that is visible at `until` or before.
    pub(super) fn due(&self, until: i64) -> Option<u32> {
        let is_visible =
            |it: &Message| it.hidden.len() < it.at.len() || it.hidden.iter().any(|it| it.by.visible_at <= until);
        self.messages.iter().find(|it| !it.1.is_consumed && is_visible(it.1)).map(|it| *it.0)
    }

    /// Returns where the messages are that the log still needs.
    pub(super) fn needed(&self) -> impl Iterator<Item = Offset> {
        self.messages.values().filter(|it| !it.is_consumed).filter_map(|it| it.at.first().copied())
    }

    fn hidden(&mut self) -> impl Iterator<Item = &mut Hidden> {
        self.messages.values_mut().flat_map(|it| &mut it.hidden)
    }
}

impl GroundTruth {
    /// The set agrees that the log has this message at `at`, or a copy of it.
    pub(super) fn on_poppable(&mut self, written: Written, at: Offset) {
        let Some(it) = self.pops.messages.get_mut(&written.message) else { return };
        it.at.push(at);
        // A copy may be confirmed long after it was stored. What consumers have done since does not count.
        let binds = |it: &Hidden| it.since_wall <= written.stored && it.binds(written.epoch, written.stored);
        // This may be the copy of an earlier copy whose pop is not noted, because it arrived before the mastership.
        let are_all_noted = !it.hidden.is_empty() && it.hidden.len() + 1 >= it.at.len();
        let is_hidden = are_all_noted && it.hidden.iter().all(binds);
        if written.topic == Topic::Retried && is_hidden {
            let Written { message, epoch, stored, .. } = written;
            let handed_out: Vec<_> = it.hidden.iter().map(|it| it.by).collect();
            let copy = format!("epoch {epoch} copies message {message} to {:?} at {stored}", it.at);
            self.fail("once", format!("{copy}, but consumers have it or are done with it: {handed_out:?}"));
        }
    }

    /// A master answers a pop with this message. It may have confirmed it in the same event, so this is judged later.
    pub fn hands_out(&mut self, now: u64, message: u32, by: HandOut) {
        let by = if self.is_clock_set_since(now.saturating_sub(LONGEST_WAIT_US)) { by.by_former_clock() } else { by };
        self.claims.push(PendingCheck::HandsOut { message, by });
    }

    pub(super) fn verify_hand_out(&mut self, message: u32, by: HandOut) {
        if !self.readers_are_promised() {
            return;
        }
        let (at, set_back) = (by.at, self.pops.set_back_since(by.master));
        let Some(it) = self.pops.messages.get_mut(&message).filter(|it| it.at.contains(&at)) else {
            return self.fail("S3", format!("message {message} is popped from {at}, where it is not confirmed"));
        };
        self.uses.popped += 1;
        self.uses.popped_again += u64::from(!it.hidden.is_empty());
        let before = it.hidden.iter().position(|it| it.by.at == at).map(|before| it.hidden.swap_remove(before));
        it.hidden.push(Hidden { by, since_wall: by.pop_time, set_back });
        if let Some(before) = before.filter(|it| it.binds(by.master.epoch, by.pop_time)) {
            let (left, earlier) = (before.by.visible_at - by.pop_time, before.by.master.epoch);
            let why = format!(
                "epoch {} pops message {message}, which epoch {earlier} hides for {left} ms more",
                by.master.epoch
            );
            self.fail("once", why);
        }
    }

    /// A consumer has done its work with a message, and acknowledges it.
    pub fn consumes(&mut self, message: u32) {
        if let Some(it) = self.pops.messages.get_mut(&message) {
            it.is_consumed = true;
        }
    }

    /// A master has answered at `wall` that a message is acknowledged, or hidden as `by` says. `pop_time` is in the
    /// receipt handle.
    pub fn acks_or_keeps(&mut self, message: u32, pop_time: i64, wall: i64, by: HandOut) {
        let set_back = self.pops.set_back_since(by.master);
        let hidden = self.pops.messages.get_mut(&message).into_iter().flat_map(|it| &mut it.hidden);
        // Other answers have come too late, and have no effect.
        for it in hidden.filter(|it| (it.by.at, it.by.pop_time) == (by.at, pop_time) && wall < it.by.visible_at) {
            // A master that need not know the handle may have copied the message already.
            let master = if it.binds(by.master.epoch, wall) { by.master } else { NOBODY };
            *it = Hidden { by: HandOut { master, ..by }, since_wall: wall, set_back };
        }
    }

    /// The broker that has led the newest epoch.
    pub fn last_master(&self) -> Option<usize> {
        self.led.values().next_back().map(|(broker, _)| *broker)
    }

    /// A new master's clock is so many ms behind that of the last one, so it shows less when an invisible time ends.
    pub fn successor_is_behind(&mut self, epoch: Epoch, ms: i64) {
        self.pops.set_backs.insert(epoch, ms);
        self.pops.hidden().for_each(|hidden| hidden.set_back += ms);
        self.ordered_queues.iter_mut().for_each(|queue| queue.set_back += ms);
    }

    /// Whether a pop from this time on may have read a clock that is set by now.
    pub fn is_clock_set_since(&self, time: u64) -> bool {
        self.pops.clock_set_at >= Some(time)
    }

    /// The clock of a broker is set. What it has hidden may be visible earlier than it said.
    pub fn clock_is_set(&mut self, now: u64) {
        self.pops.clock_set_at = Some(now);
        self.pops.hidden().for_each(|hidden| hidden.by = hidden.by.by_former_clock());
        self.ordered_queues.iter_mut().for_each(OrderedQueue::clock_is_set);
    }
}
