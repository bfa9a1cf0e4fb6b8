//! What is confirmed, by topic. A message that was sent once is stored once, even if a slave has passed it on. It
//! reaches the queue that its producer chose. A deleted topic has none of its old messages.

use super::GroundTruth;
use crate::broker::Broker;
use crate::packet::Sending;
use crate::records::{Entry, NO_MESSAGE, Topic, queue_of};
use proto::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// How many microseconds the deletion of a topic may go on if its operator has got no answer.
const UNANSWERED_US: u64 = 15_000_000;

/// A message to the topic that is deleted now and then. Times are microseconds.
struct ToRemade {
    sent: u64,
    acknowledged: Option<u64>,
    /// Its offset in the log.
    at: Offset,
}

#[derive(Default)]
pub struct Queues {
    /// The topic and the number of each stored message.
    stored: BTreeSet<(Topic, u32)>,
    to_remade: BTreeMap<u32, ToRemade>,
    /// When the deletions began that have ended, and when the last one ended.
    deleted: (u64, u64),
    /// When the last deletion began.
    deletes: u64,
}

impl GroundTruth {
    pub fn sends(&mut self, sending: Sending, now: u64) {
        let message = sending.message;
        match sending.topic {
            Topic::Delayed | Topic::Timer | Topic::Half => self.waiting.sends(sending),
            Topic::Popped => self.pops.sends(message),
            Topic::Remade => {
                self.queues.to_remade.insert(message, ToRemade { sent: now, acknowledged: None, at: 0 });
            }
            Topic::Read
            | Topic::Ended
            | Topic::Retried
            | Topic::Dead
            | Topic::Fifo
            | Topic::Proxied
            | Topic::Ledger => {}
        }
    }

    /// The set agrees on this message from now on.
    pub(super) fn on_confirmed(&mut self, entry: Entry) {
        let Some((written, _)) = entry.written else { return };
        let (message, topic) = (written.message, written.topic);
        // The master itself appends these, and some of them again after a failover.
        let is_masters = message == NO_MESSAGE
            || matches!(topic, Topic::Retried | Topic::Dead | Topic::Ledger)
            || topic == Topic::Read && self.waiting.has(message);
        if !is_masters && !written.is_moved && !self.queues.stored.insert((topic, message)) {
            let why = format!("message {message} is stored at {} for the second time", entry.from);
            return self.fail("once", why);
        }
        let (queue, chosen) = (written.queue, queue_of(message));
        if matches!(topic, Topic::Read | Topic::Remade | Topic::Popped) && queue != chosen {
            return self.fail("order", format!("message {message} was sent to queue {chosen}, and is in {queue}"));
        }
        match topic {
            Topic::Read => self.on_readable(queue, entry),
            Topic::Remade => {
                self.queues.to_remade.entry(message).and_modify(|it| it.at = entry.from);
            }
            Topic::Popped | Topic::Retried => self.on_poppable(written, entry.from),
            Topic::Dead => {
                self.uses.dead_letters += 1;
                self.consumes(message);
            }
            Topic::Proxied => self.on_proxied(message),
            Topic::Delayed | Topic::Timer | Topic::Half | Topic::Ended | Topic::Fifo | Topic::Ledger => {}
        }
        self.on_waiting(&entry);
    }

    /// After a master of RocketMQ's the log may lack what was confirmed.
    pub(super) fn forget_queues(&mut self) {
        self.readers.forget_messages();
        self.queues = Queues::default();
        (self.waiting, self.pops) = Default::default();
    }

    /// Whether the set's consumer does not read this message: another topic has it.
    pub(super) fn is_for_others(&self, message: u32) -> bool {
        message >= crate::sdk::FIRST_NUMBER
            || self.queues.to_remade.contains_key(&message)
            || self.pops.has(message)
            || self.waiting.is_undelivered(message)
    }

    // ---- the deleted topic

    pub fn topic_is_deleted(&mut self, now: u64) {
        self.queues.deletes = now;
    }

    /// The operator has heard that the topic is gone.
    pub fn topic_was_deleted(&mut self, now: u64) {
        self.queues.deleted = (self.queues.deletes, now);
    }

    pub(super) fn acknowledged_to_remade(&mut self, message: u32) {
        let now = self.acknowledged_at;
        if let Some(it) = self.queues.to_remade.get_mut(&message) {
            it.acknowledged.get_or_insert(now);
        }
    }

    /// A topic that was deleted and made anew has all that it got since, and nothing from before.
    pub(super) fn verify_remade(&mut self, master: &Broker, members: &[&Broker]) {
        let shown = master.disk.shown(Topic::Remade);
        let (begun, ended) = self.queues.deleted;
        let last = self.queues.deletes;
        let unanswered = if last > begun { last + UNANSWERED_US } else { 0 };
        let master_name = master.index + 1;
        for (message, it) in &self.queues.to_remade {
            let Some(acknowledged) = it.acknowledged else { continue };
            let is_shown = shown.contains_key(message);
            let why = if acknowledged < begun && is_shown {
                format!("B{master_name} shows message {message} of a topic that was deleted since")
            } else if it.sent > ended.max(unanswered) && !is_shown && it.at >= master.disk.begin() {
                format!("B{master_name} does not show message {message}, which a topic got after it was made anew")
            } else {
                continue;
            };
            return self.fail("topics", why);
        }
        for it in members {
            let of_it = it.disk.shown(Topic::Remade);
            let begin = it.disk.begin().max(master.disk.begin());
            let end = it.disk.confirm.min(master.disk.confirm);
            // Also if the master died during a deletion: its successor has finished it.
            let both = |all: &BTreeMap<u32, Offset>| -> BTreeSet<Offset> {
                // A slave's confirm offset may lie inside a message.
                let is_cut = |at: Offset| master.disk.records.at(at).is_some_and(|it| it.to > end);
                all.values().copied().filter(|at| (begin..end).contains(at) && !is_cut(*at)).collect()
            };
            let (own, masters) = (both(&of_it), both(&shown));
            if own != masters {
                let (more, less) = (own.difference(&masters), masters.difference(&own));
                let (more, less, name) = (more.collect::<Vec<_>>(), less.collect::<Vec<_>>(), it.index + 1);
                let why =
                    format!("B{name} shows other messages of a topic than B{master_name}: {more:?}, not {less:?}");
                return self.fail("topics", why);
            }
        }
    }

    // ---- expired files

    /// Returns the offset of the log below which every message has been read and delivered. Files below it may expire.
    pub fn needed_from(&self) -> Offset {
        if !self.readers_are_promised() {
            return 0;
        }
        self.waiting
            .needed()
            .chain(self.pops.needed())
            .chain(self.readers.needed())
            .min()
            .unwrap_or(self.confirmed.end())
    }
}
