//! What consumers and operators are promised. A queue offset always has the same message (S3), no consumer skips a
//! message, and a new master has the acknowledged topics and offsets (S13).

use super::GroundTruth;
use crate::records::{Entry, Topic, count_before};
use proto::{Epoch, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// What a set's consumer and its operator have seen.
#[derive(Default)]
pub struct Readers {
    /// The queue offset up to which messages have been read.
    pub read_to: i64,
    /// Topics whose creation was acknowledged, with the first epoch in which it was.
    topics: BTreeMap<u32, Epoch>,
}

impl Readers {
    /// After a master of RocketMQ's the next master may lack these topics.
    pub fn forget_topics(&mut self) {
        self.topics.clear();
    }
}

impl GroundTruth {
    // ---- S13, topics

    /// Records an acknowledged topic. A master of RocketMQ's that has led since may lack it, so then it does not count.
    pub fn topic_acknowledged(&mut self, topic: u32, epoch: Epoch) {
        if !self.java.promises(epoch) {
            return;
        }
        let first = self.readers.topics.entry(topic).or_insert(epoch);
        *first = epoch.min(*first);
    }

    /// S13: a new master has the topics that earlier epochs acknowledged. If it already has a successor, it may lack
    /// the topics which that one has acknowledged.
    pub fn serves(&mut self, broker: usize, epoch: Epoch, has: impl Fn(u32) -> bool) {
        let mut before = self.readers.topics.iter().filter(|it| *it.1 < epoch).map(|it| *it.0);
        if let Some(gone) = before.find(|it| !has(*it)) {
            let why = format!("B{} leads epoch {epoch} without topic-{gone}, which was acknowledged", broker + 1);
            self.fail("S13", why);
        }
    }

    // ---- S13, offsets

    /// S13: a master that knows the end of its queue reports no consumer offset beyond it.
    pub fn offset_told(&mut self, broker: usize, offset: i64, end: i64) {
        if offset > end {
            let why = format!("B{} says that its group is at {offset}, its queue ends at {end}", broker + 1);
            self.fail("S13", why);
        }
    }

    // ---- S3

    /// A replica that is not master answers that a message is stored at this offset of the log.
    pub fn passed_on(&mut self, broker: usize, message: u32, at: Offset) {
        if !self.readers_are_promised() {
            return;
        }
        if self.confirmed.at(at).and_then(Entry::message) != Some(message) {
            let why = format!("B{} answers that message {message} is stored at {at}, where it is not", broker + 1);
            return self.fail("loss", why);
        }
        self.passed_on.push(message);
    }

    /// Whether consumers are promised anything. In a relaxed set, or after a master of RocketMQ's, they may have read
    /// messages that are lost.
    pub fn readers_are_promised(&self) -> bool {
        self.strict && !self.java.has_led()
    }

    /// Returns the confirmed messages between two queue offsets. A master may leave offsets out that its predecessor
    /// had given to messages without an acknowledgement.
    fn queue_between(&self, from: i64, to: i64) -> &[Entry] {
        let at = |offset: i64| count_before(&self.queue, |it| it.queue_offset_in(Topic::Read) < Some(offset));
        &self.queue[at(from)..at(to.max(from))]
    }

    /// S3: consumers read what was confirmed between these offsets, and skip nothing.
    pub fn consumed(&mut self, at: i64, next: i64, messages: &[Entry]) {
        if !self.readers_are_promised() {
            return;
        }
        let read_to = self.readers.read_to;
        if !self.queue_between(read_to, at).is_empty() {
            return self.fail("S13", format!("a consumer goes on at {at}, nobody has read above {read_to}"));
        }
        if self.queue_between(at, next) != messages {
            let message = messages.first().and_then(Entry::message);
            return self
                .fail("S3", format!("a consumer reads message {message:?} at {at}, which is not what is confirmed"));
        }
        self.readers.read_to = read_to.max(next);
    }

    /// S3: a queue never becomes shorter than what consumers have read. Its beginning may expire.
    pub fn consumer_moved(&mut self, from: i64, to: i64) {
        if self.readers_are_promised() && (to < from || to > self.readers.read_to) {
            self.fail("S3", format!("a consumer at {from} is told to go on at {to}"));
        }
    }

    /// How many messages of the consumer's queue are confirmed.
    pub fn confirmed_messages(&self) -> usize {
        self.queue.len()
    }

    /// The set's consumer has received every acknowledged message. `now` is the master's wall clock in ms.
    pub fn verify_delivery(&mut self, now: i64) {
        if !self.readers_are_promised() {
            return;
        }
        let read = self.readers.read_to;
        let given: BTreeSet<u32> = self.queue_between(0, read).iter().filter_map(Entry::message).collect();
        let is_for_others = |it: &u32| self.is_for_others(*it);
        if let Some(missed) = self.acknowledged.iter().find(|it| !given.contains(it) && !is_for_others(it)) {
            let end = self.queue.len();
            let why = format!("message {missed} was acknowledged and no consumer has got it: read is {read} of {end}");
            return self.fail("delivery", why);
        }
        self.verify_waiting(now);
    }
}
