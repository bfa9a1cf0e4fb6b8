//! The messages that a push consumer holds, and which of them are renewed. Pure.
//!
//! A broker does not learn whether an answer has arrived. Renewing a lost one would stop an ordered queue for hours, so
//! this reads what the client does next. An SDK keeps one receive open for each assignment, and sends the next one at
//! once after an answer, but only after a pause if it has failed.
//!
//! | what the client does | its last delivery is | and is renewed |
//! |---|---|---|
//! | settles one of its messages, or receives again at once | confirmed | for three hours |
//! | repeats the attempt's id | lost | no more, and given back |
//! | receives again after that pause, and its line has broken | doubted | no more |
//! | none of these, as with a full cache or a balancer | unconfirmed | for ten invisible times, once it is the oldest |

use super::contact::Line;
use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};

/// As in RocketMQ's proxy, a consumer that hangs loses a message after three hours.
const LONGEST: Millis = 3 * 3_600_000;
/// For so many invisible times an unconfirmed delivery is renewed.
const UNCONFIRMED_TIMES: u64 = 10;

/// A delivered message, as its consumer names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Held {
    pub handle: String,
    pub topic: String,
    pub group: String,
}

/// The queue that a receive names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Assignment {
    pub topic: String,
    pub broker: String,
    pub queue_id: i32,
}

/// A receive of a push consumer.
#[derive(Clone)]
pub struct Attempt {
    pub assignment: Assignment,
    pub id: Option<String>,
    pub line: Line,
    /// How long its SDK waits at least before it repeats a failed receive.
    pub repeated_after: Millis,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    Unconfirmed,
    Confirmed,
    Doubted,
}

/// The answer to one receive.
struct Delivery {
    attempt: Attempt,
    delivered_at: Millis,
    evidence: Evidence,
    /// Whether the client held older messages of the assignment, so that its cache may have been full.
    was_behind_others: bool,
    /// Since when it holds no older ones.
    oldest_since: Millis,
    /// When its messages come again, as far as this replica knows.
    visible_at: Millis,
    messages_left: usize,
}

#[derive(Default)]
struct OfAssignment {
    deliveries: usize,
    /// The number of the last delivery, until the next receive comes.
    last: Option<u64>,
}

pub struct Deliveries {
    invisible_time: Millis,
    /// With the number of its delivery.
    messages: BTreeMap<Held, u64>,
    deliveries: BTreeMap<u64, Delivery>,
    assignments: BTreeMap<Assignment, OfAssignment>,
    next_number: u64,
    /// When there last was a sign that the client calls other replicas, too.
    elsewhere_at: Option<Millis>,
    /// The messages whose settlement here has not succeeded yet, and when it began. The client repeats a failed one.
    settling: BTreeMap<Held, Millis>,
}

impl Deliveries {
    pub fn new(invisible_time: Millis) -> Deliveries {
        Deliveries {
            invisible_time,
            messages: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            assignments: BTreeMap::new(),
            next_number: 0,
            elsewhere_at: None,
            settling: BTreeMap::new(),
        }
    }

    /// The number of messages.
    pub fn len(&self) -> usize {
        self.messages.len()
    }

    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    pub fn contains(&self, message: &Held) -> bool {
        self.messages.contains_key(message)
    }

    pub fn oldest_delivered_at(&self) -> Option<Millis> {
        self.deliveries.values().next().map(|delivery| delivery.delivered_at)
    }

    pub fn delivered(&mut self, now: Millis, attempt: Attempt, mut messages: Vec<Held>) {
        messages.retain(|message| !self.contains(message));
        let number = self.next_number;
        let before = self.messages.len();
        self.messages.extend(messages.into_iter().map(|message| (message, number)));
        let messages_left = self.messages.len() - before;
        if messages_left == 0 {
            return;
        }
        let of_assignment = self.assignments.entry(attempt.assignment.clone()).or_default();
        let delivery = Delivery {
            attempt,
            delivered_at: now,
            evidence: Evidence::Unconfirmed,
            was_behind_others: of_assignment.deliveries > 0,
            oldest_since: now,
            visible_at: now + self.invisible_time,
            messages_left,
        };
        of_assignment.deliveries += 1;
        of_assignment.last = Some(number);
        self.deliveries.insert(number, delivery);
        self.next_number += 1;
    }

    /// A receive has come. Returns the messages that its client has certainly not got, and forgets them.
    pub fn asked_again(&mut self, now: Millis, next: &Attempt) -> Vec<Held> {
        let last = self.assignments.get_mut(&next.assignment).and_then(|assignment| assignment.last.take());
        let Some(number) = last else { return Vec::new() };
        let unconfirmed = self.deliveries.get_mut(&number).filter(|last| last.evidence == Evidence::Unconfirmed);
        let Some(delivery) = unconfirmed else { return Vec::new() };
        let pause = now.saturating_sub(delivery.delivered_at);
        if next.id.is_some() && next.id == delivery.attempt.id {
            return self.forget(|candidate, _| candidate == number);
        }
        // A replica that has stood still sees no pause, however long the client has waited before it connected anew.
        if pause < next.repeated_after && !next.line.replaces(&delivery.attempt.line) {
            delivery.evidence = Evidence::Confirmed;
        } else if delivery.attempt.line.has_broken() && !delivery.was_behind_others {
            delivery.evidence = Evidence::Doubted;
        }
        Vec::new()
    }

    /// The client is done with a message, at this replica or another. So it has the others of that delivery, too.
    fn settled(&mut self, message: &Held) {
        let Some(number) = self.messages.remove(message) else { return };
        let Some(delivery) = self.deliveries.get_mut(&number) else { return };
        delivery.evidence = Evidence::Confirmed;
        delivery.messages_left -= 1;
        if delivery.messages_left == 0 {
            self.remove_delivery(number);
        }
    }

    /// The client asks this replica to settle a message, which another one may have delivered.
    pub fn begin_settling(&mut self, now: Millis, message: &Held) {
        if self.contains(message) || self.settling.contains_key(message) {
            self.settled(message);
            self.settling.insert(message.clone(), now);
        } else {
            self.elsewhere_at = Some(now);
        }
    }

    pub fn end_settling(&mut self, message: &Held) {
        self.settling.remove(message);
    }

    /// The master does not renew a message. Unless the client has just settled it here, it has done so elsewhere.
    pub fn refused(&mut self, now: Millis, message: &Held) {
        if self.contains(message) {
            self.elsewhere_at = Some(now);
            self.settled(message);
        }
    }

    /// Whether the client may settle a message without this replica noticing. If a master then fails and takes that
    /// acknowledgement with it, its successor must not renew the message, because nobody would settle it again.
    pub fn may_settle_elsewhere(&self, message: &Held) -> bool {
        let delivery = self.messages.get(message).and_then(|number| self.deliveries.get(number));
        let Some(delivery) = delivery else { return false };
        let line = &delivery.attempt.line;
        let was_elsewhere = self.elsewhere_at.is_some_and(|time| time + self.invisible_time >= delivery.delivered_at);
        was_elsewhere || line.is_for_one_call() || line.has_broken()
    }

    /// The master has made a message invisible for another time, from `asked_at` on.
    pub fn renewed(&mut self, asked_at: Millis, message: &Held) {
        if let Some(delivery) = self.messages.get(message).and_then(|number| self.deliveries.get_mut(number)) {
            delivery.visible_at = delivery.visible_at.max(asked_at + self.invisible_time);
        }
    }

    /// Begins a round. Returns the messages to renew among those that were delivered `until` then, the oldest first.
    /// A client that is not connected here cannot confirm anything, so it keeps only what it has confirmed.
    /// But a balancer leads the confirmation to any replica, so what went through one is kept, too.
    pub fn due(&mut self, now: Millis, until: Millis, is_connected: bool) -> Vec<Held> {
        self.forget(|_, delivery| now >= delivery.visible_at);
        if !is_connected {
            self.elsewhere_at = Some(now);
        }
        self.settling.retain(|_, began| now < *began + self.invisible_time);
        let mut assignments = BTreeSet::new();
        let mut due = BTreeSet::new();
        for (number, Delivery { attempt, delivered_at, evidence, oldest_since, .. }) in &mut self.deliveries {
            if !assignments.insert(&attempt.assignment) {
                *oldest_since = now;
            }
            let may_have_them = is_connected || attempt.line.is_for_one_call() && !attempt.line.has_broken();
            let is_renewed = match evidence {
                Evidence::Confirmed => true,
                Evidence::Unconfirmed => may_have_them && now < *oldest_since + UNCONFIRMED_TIMES * self.invisible_time,
                Evidence::Doubted => false,
            };
            if is_renewed && *delivered_at <= until && now < *delivered_at + LONGEST {
                due.insert(*number);
            }
        }
        let mut messages: Vec<_> = self.messages.iter().filter(|(_, number)| due.contains(number)).collect();
        messages.sort_by_key(|(_, number)| **number);
        messages.into_iter().map(|(message, _)| message.clone()).collect()
    }

    pub fn take_all(&mut self) -> Vec<Held> {
        self.forget(|_, _| true)
    }

    /// Returns the messages of the forgotten deliveries.
    fn forget(&mut self, is_meant: impl Fn(u64, &Delivery) -> bool) -> Vec<Held> {
        let meant = self.deliveries.iter().filter(|(number, delivery)| is_meant(**number, delivery));
        let numbers: BTreeSet<u64> = meant.map(|(number, _)| *number).collect();
        if numbers.is_empty() {
            return Vec::new();
        }
        numbers.iter().for_each(|number| self.remove_delivery(*number));
        self.messages.extract_if(.., |_, number| numbers.contains(number)).map(|(message, _)| message).collect()
    }

    fn remove_delivery(&mut self, number: u64) {
        let Some(Delivery { attempt, .. }) = self.deliveries.remove(&number) else { return };
        if let Some(of_assignment) = self.assignments.get_mut(&attempt.assignment) {
            of_assignment.deliveries -= 1;
            if of_assignment.deliveries == 0 {
                self.assignments.remove(&attempt.assignment);
            }
        }
    }
}

#[cfg(test)]
mod tests;
