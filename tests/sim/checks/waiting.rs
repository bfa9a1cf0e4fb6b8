//! Messages that wait before the set's consumer gets them: for a delay, a time, or the end of their transaction.
//! Each is delivered, by one master only once, and none too early. What was rolled back or recalled is never delivered.

use super::GroundTruth;
use crate::packet::Sending;
use crate::records::{Entry, NO_MESSAGE, Topic};
use proto::{Epoch, Offset};
use std::collections::BTreeMap;

/// How late a timer may be, in ms.
const LATEST_MS: i64 = 5_000;
/// A run ends although timers wait that are due so much later, in ms. The master's clock was set back.
const FAR_MS: i64 = 15_000;

/// What becomes of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Delivered,
    /// Its producer has not decided how the transaction ends.
    Undecided,
    RolledBack,
    /// Its producer has recalled it, and has no answer.
    Unknown,
    /// A broker has answered the recall in this epoch.
    Recalled(Option<Epoch>),
}

struct Wait {
    /// The topic in which it waits.
    topic: Topic,
    fate: Fate,
    /// When a timer is due: wall clock in ms.
    due: i64,
    /// Its offset in the log.
    at: Option<Offset>,
    /// The epochs in which it was delivered.
    delivered: Vec<Epoch>,
}

#[derive(Default)]
pub struct Waiting {
    all: BTreeMap<u32, Wait>,
    /// The messages of open transactions, by their offset in the half queue.
    open: BTreeMap<i64, u32>,
}

impl Waiting {
    pub(super) fn sends(&mut self, sending: Sending) {
        let Sending { message, topic, due } = sending;
        let fate = if topic == Topic::Half { Fate::Undecided } else { Fate::Delivered };
        self.all.insert(message, Wait { topic, fate, due, at: None, delivered: Vec::new() });
    }

    /// Whether the message waits, or has waited.
    pub(super) fn has(&self, message: u32) -> bool {
        self.all.contains_key(&message)
    }

    /// Whether the message waits, and need not be in the consumer's queue.
    pub(super) fn is_undelivered(&self, message: u32) -> bool {
        self.all.get(&message).is_some_and(|it| it.delivered.is_empty())
    }

    fn is_open(&self, message: u32) -> bool {
        self.open.values().any(|it| *it == message)
    }

    /// Returns the rule that the delivery of a message breaks, and how.
    fn wrong_delivery(&self, message: u32, epoch: Epoch, stored: i64) -> Option<(&'static str, String)> {
        let it = self.all.get(&message)?;
        match it.fate {
            Fate::Undecided => return Some(("withdrawn", "nobody has committed it".to_owned())),
            Fate::RolledBack => return Some(("withdrawn", "it was rolled back".to_owned())),
            // As in `recalled`. The set may confirm the earlier master's delivery only after the recall.
            Fate::Recalled(answered) if Some(epoch) < answered => {}
            Fate::Recalled(_) => return Some(("withdrawn", format!("it was due at {} ms and recalled", it.due))),
            Fate::Delivered | Fate::Unknown => {}
        }
        if it.due > stored && !Sending::has_delay(message) {
            Some(("early", format!("it is due {} ms later", it.due - stored)))
        } else if it.delivered.contains(&epoch) {
            Some(("once", format!("it was delivered before in epoch {epoch}")))
        } else if it.topic == Topic::Half && !it.delivered.is_empty() && !self.is_open(message) {
            Some(("once", "its transaction had ended".to_owned()))
        } else {
            None
        }
    }

    /// Returns a message that is due at `until` or before, and was not delivered, or whose transaction is open.
    fn due(&self, until: i64) -> Option<u32> {
        let is_due =
            |it: &Wait| it.fate == Fate::Delivered && it.at.is_some() && it.delivered.is_empty() && it.due <= until;
        let due = self.all.iter().find(|it| is_due(it.1)).map(|it| *it.0);
        due.or_else(|| self.open.values().next().copied())
    }

    /// Returns where the messages are that the log still needs.
    pub(super) fn needed(&self) -> impl Iterator<Item = Offset> {
        let needed = move |(message, it): (&u32, &Wait)| match it.topic {
            Topic::Half => it.at.filter(|_| self.is_open(*message)),
            _ => it.at.filter(|_| it.delivered.is_empty()),
        };
        self.all.iter().filter_map(needed)
    }
}

impl GroundTruth {
    /// A producer has decided how a transaction ends. From now on it says the same whenever it is asked.
    pub fn decides(&mut self, message: u32, commits: bool) {
        if let Some(it) = self.waiting.all.get_mut(&message) {
            it.fate = if commits { Fate::Delivered } else { Fate::RolledBack };
        }
    }

    /// A producer recalls a timer. Until it has an answer, it does not know what becomes of the message.
    pub fn recalls(&mut self, message: u32) {
        if let Some(it) = self.waiting.all.get_mut(&message).filter(|it| it.fate == Fate::Delivered) {
            it.fate = Fate::Unknown;
        }
    }

    /// A broker has answered that the timer is recalled. It knows that while a clock was ahead, timers were delivered
    /// that are due up to `ahead`.
    pub fn recalled(&mut self, message: u32, ahead: i64) {
        let epoch = self.newest.as_ref().map(|it| it.epoch);
        let is_new = |it: &&mut Wait| !matches!(it.fate, Fate::Recalled(_));
        let Some(it) = self.waiting.all.get_mut(&message).filter(is_new) else { return };
        it.fate = Fate::Recalled(epoch);
        self.uses.recalled += 1;
        // An earlier master whose clock was ahead may have delivered it just before it died. Its successor does not
        // know of that (S13).
        let is_known = it.delivered.last().is_some_and(|last| Some(*last) == epoch || it.due <= ahead);
        if is_known && self.readers_are_promised() {
            self.fail("withdrawn", format!("message {message} is recalled with success, and was delivered before"));
        }
    }

    /// The set agrees that a message waits, that its transaction has ended, or that it is delivered.
    pub(super) fn on_waiting(&mut self, entry: &Entry) {
        let Some((written, queue_offset)) = entry.written else { return };
        let (message, waiting) = (written.message, &mut self.waiting);
        match written.topic {
            Topic::Delayed | Topic::Timer | Topic::Half if message != NO_MESSAGE => {
                if let Some(it) = waiting.all.get_mut(&message) {
                    it.at = Some(entry.from);
                    // A deposed master passes a delay on, and its successor adds that to another clock.
                    it.due = written.due.filter(|_| Sending::has_delay(message)).unwrap_or(it.due);
                }
                if written.topic == Topic::Half {
                    waiting.open.insert(queue_offset, message);
                }
            }
            Topic::Ended => {
                if let Some(ended) = waiting.open.remove(&queue_offset) {
                    let is_rolled_back = waiting.is_undelivered(ended);
                    self.uses.rolled_back += u64::from(is_rolled_back);
                    self.uses.committed += u64::from(!is_rolled_back);
                }
            }
            Topic::Read => {
                if let Some((rule, why)) = waiting.wrong_delivery(message, written.epoch, written.stored) {
                    let when = format!("in epoch {} at {} ms", written.epoch, written.stored);
                    return self.fail(rule, format!("message {message} is delivered {when}, and {why}"));
                }
                if let Some(it) = waiting.all.get_mut(&message) {
                    self.uses.timers += u64::from(it.topic == Topic::Timer && it.delivered.is_empty());
                    it.delivered.push(written.epoch);
                }
            }
            _ => {}
        }
    }

    /// Whether a message waits that the run should still see. `now` is the master's wall clock in ms.
    pub fn waits(&self, now: i64) -> bool {
        self.waiting.due(now + FAR_MS).is_some() || self.pops.due(now + FAR_MS).is_some()
    }

    /// Checks at the end of a run that no message waits for too long.
    pub(super) fn verify_waiting(&mut self, now: i64) {
        if !self.readers_are_promised() {
            return;
        }
        if let Some(message) = self.waiting.due(now - LATEST_MS) {
            let what = if self.waiting.is_open(message) { "its transaction is open" } else { "it was never delivered" };
            let Wait { topic, due, at, .. } = &self.waiting.all[&message];
            let place = format!("{topic:?} at {at:?} of the log, due {} ms ago", now - due);
            return self.fail("delivery", format!("message {message} waits in its broker ({place}), and {what}"));
        }
        if let Some(message) = self.pops.due(now - LATEST_MS) {
            self.fail("delivery", format!("message {message} is stored, and no pop has handed it to one who stays"));
        }
    }
}
