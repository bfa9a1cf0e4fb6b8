//! What consumers and operators are promised. A queue offset always has the same message (S3), no consumer skips a
//! message, and a new master has the acknowledged topics and offsets (S13).

use super::GroundTruth;
use crate::records::{Entry, QUEUES, count_before, queue_of};
use proto::{Epoch, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// A queue of the topic that consumers read.
#[derive(Default)]
struct ReadQueue {
    /// Its confirmed messages, in order.
    confirmed: Vec<Entry>,
    /// The queue offset up to which they have been read.
    read_to: i64,
}

impl ReadQueue {
    /// Returns the confirmed messages between two queue offsets. A master may leave offsets out that its predecessor
    /// had given to messages without an acknowledgement.
    fn between(&self, from: i64, to: i64) -> &[Entry] {
        let at = |offset: i64| count_before(&self.confirmed, |it| it.written.map(|it| it.1) < Some(offset));
        &self.confirmed[at(from)..at(to.max(from))]
    }
}

/// What a set's consumer and its operator have seen.
#[derive(Default)]
pub struct Readers {
    queues: [ReadQueue; QUEUES],
    /// Topics whose creation was acknowledged, with the first epoch in which it was.
    topics: BTreeMap<u32, Epoch>,
    /// Controllers that have to compare logs cannot tell that their election loses nothing. So consumers may be moved
    /// back, and a commit has no effect until its group has pulled.
    pub(super) may_repeat: bool,
}

impl Readers {
    /// After a master of RocketMQ's the next master may lack these topics.
    pub fn forget_topics(&mut self) {
        self.topics.clear();
    }

    /// After a master of RocketMQ's the log may lack what was confirmed.
    pub(super) fn forget_messages(&mut self) {
        self.queues.iter_mut().for_each(|it| it.confirmed.clear());
    }

    /// Returns where the first unread message of each queue is in the log.
    pub(super) fn needed(&self) -> impl Iterator<Item = Offset> {
        self.queues.iter().filter_map(|it| Some(it.between(it.read_to, i64::MAX).first()?.from))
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

    /// S12: a queue goes on where it ended, also if all of its messages have expired.
    pub(super) fn on_readable(&mut self, queue: usize, entry: Entry) {
        let confirmed = &mut self.readers.queues[queue].confirmed;
        let (last, offset) = (confirmed.last().and_then(|it| it.queue_offset_in(queue)), entry.queue_offset_in(queue));
        confirmed.push(entry);
        if let (Some(last), Some(offset)) = (last, offset)
            && offset <= last
            && self.readers_are_promised()
        {
            self.fail("S12", format!("queue {queue} goes on with offset {offset}, and had {last} before"));
        }
    }

    /// S3: consumers read what was confirmed between these offsets, and skip nothing.
    pub fn consumed(&mut self, queue: usize, at: i64, next: i64, messages: &[Entry]) {
        if !self.readers_are_promised() {
            return;
        }
        let it = &mut self.readers.queues[queue];
        let read_to = it.read_to;
        if !it.between(read_to, at).is_empty() {
            let why = format!("a consumer goes on at {at} of queue {queue}, nobody has read above {read_to}");
            return self.fail("S13", why);
        }
        if it.between(at, next) != messages {
            let message = messages.first().and_then(Entry::message);
            let why = format!("a consumer reads message {message:?} at {at} of queue {queue}, which is not confirmed");
            return self.fail("S3", why);
        }
        it.read_to = read_to.max(next);
    }

    /// S3: a queue never becomes shorter than what consumers have read. What they have read may expire.
    pub fn consumer_moved(&mut self, queue: usize, from: i64, to: i64) {
        let it = &self.readers.queues[queue];
        let is_wrong = if to < from { !self.readers.may_repeat } else { !it.between(it.read_to, to).is_empty() };
        if self.readers_are_promised() && is_wrong {
            self.fail("S3", format!("a consumer at {from} of queue {queue} is told to go on at {to}"));
        }
    }

    /// Whether the consumer has read each queue up to this end.
    pub fn has_read(&self, end_of: impl Fn(usize) -> i64) -> bool {
        self.readers.queues.iter().enumerate().all(|(queue, it)| it.read_to >= end_of(queue))
    }

    /// Returns a number that grows with each message that is confirmed for the consumer, pulled or popped.
    pub fn progress_of_consumer(&self) -> u64 {
        let of_queues = self.readers.queues.iter().map(|it| it.confirmed.len() as u64 + it.read_to as u64);
        of_queues.sum::<u64>() + self.uses.popped
    }

    /// The set's consumer has received every acknowledged message. `now` is the master's wall clock in ms.
    pub fn verify_delivery(&mut self, now: i64) {
        if !self.readers_are_promised() {
            return;
        }
        let read = self.readers.queues.iter().flat_map(|it| it.between(0, it.read_to));
        let given: BTreeSet<u32> = read.filter_map(Entry::message).collect();
        let is_for_others = |it: &u32| self.is_for_others(*it);
        if let Some(missed) = self.acknowledged.iter().find(|it| !given.contains(it) && !is_for_others(it)) {
            let queue = queue_of(*missed);
            let read_to = self.readers.queues[queue].read_to;
            let why = format!("message {missed} was acknowledged, and queue {queue} was read to {read_to} without it");
            return self.fail("delivery", why);
        }
        self.verify_waiting(now);
    }
}
