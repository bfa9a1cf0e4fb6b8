//! The progress of a group in a queue that it pops, as slaves get it and as it is on disk. Pure.
//!
//! It belongs to the group's committed offset, which is the lowest message that is not done. Without it a successor
//! would deliver everything from there on again, also what is acknowledged.

use proto::forward::PopId;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::ops::Range;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PopProgress {
    /// The next message to hand out. Everything below is done, unless it is in flight.
    pub next: i64,
    /// Whether the group pops this queue in order.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub orderly: bool,
    /// Identifies the last pop in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub attempt_id: Option<Box<str>>,
    /// In the order of the queue.
    pub in_flight: VecDeque<InFlightRun>,
}

/// What pops and receipts have made of a [`PopProgress`]. It names only the messages that they have touched, because
/// Java's consumer makes each failed message a run of its own, for up to two hours.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PopChange {
    /// Its runs lie within `touched`, and replace all that was in flight there.
    pub progress: PopProgress,
    /// `None` stands for the whole queue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub touched: Option<Vec<Range<i64>>>,
}

/// Consecutive messages that were popped together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InFlightRun {
    #[serde(rename = "o")]
    pub offset: i64,
    #[serde(rename = "n")]
    pub count: i64,
    #[serde(flatten)]
    pub message: InFlight,
}

/// A message that was popped and not acknowledged. All times are wall clock in ms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InFlight {
    /// When it was popped. The consumer's receipt handle has the same time.
    #[serde(rename = "pt")]
    pub pop_time: i64,
    /// When it is delivered again.
    #[serde(rename = "v")]
    pub visible_at: i64,
    /// `pop_time`, which cannot move, less the time at which `visible_at` was set, by the clock of `visible_at`.
    #[serde(rename = "b", skip_serializing_if = "is_zero")]
    pub set_back: i64,
    /// How often it was delivered before. Only for messages that are popped in order: those of others are counted in
    /// the copies in the retry topic.
    #[serde(rename = "a", skip_serializing_if = "is_zero")]
    pub attempts: i32,
    /// The next delivery does not count as an attempt.
    #[serde(rename = "s", skip_serializing_if = "std::ops::Not::not")]
    pub is_suspended: bool,
    /// Its consumer has chosen `visible_at`. That ends its renewals, also by a replica that has not seen the choice.
    #[serde(rename = "c", skip_serializing_if = "std::ops::Not::not")]
    pub is_timed_by_consumer: bool,
    /// The pop that has taken it, until a receipt shows that a consumer has it.
    #[serde(rename = "i", skip_serializing_if = "Option::is_none")]
    pub pop_id: Option<PopId>,
}

fn is_zero<T: Default + PartialEq>(number: &T) -> bool {
    *number == T::default()
}

impl PopChange {
    pub fn whole(progress: PopProgress) -> PopChange {
        PopChange { progress, touched: None }
    }

    /// A part without the progress that it continues would take the other messages for done. There is then no
    /// progress, and everything behind the group's offset comes again.
    pub fn applied_to(&self, before: Option<Box<PopProgress>>) -> Option<Box<PopProgress>> {
        let Some(touched) = &self.touched else { return Some(Box::new(self.progress.clone())) };
        let mut after = before?;
        touched.iter().for_each(|offsets| after.remove(offsets));
        self.progress.in_flight.iter().for_each(|run| after.insert(*run));
        after.next = self.progress.next;
        after.orderly = self.progress.orderly;
        after.attempt_id.clone_from(&self.progress.attempt_id);
        Some(after)
    }
}

impl InFlightRun {
    /// The part of this run at these offsets.
    pub fn within(self, offsets: &Range<i64>) -> Option<InFlightRun> {
        let offset = self.offset.max(offsets.start);
        let end = (self.offset + self.count).min(offsets.end);
        (offset < end).then(|| InFlightRun { offset, count: end - offset, ..self })
    }
}

impl PopProgress {
    /// Takes all messages below `done` for done. Returns the offset to commit, and the progress if any is in flight.
    pub fn above(mut self, done: i64) -> (i64, Option<PopProgress>) {
        self.next = self.next.max(done);
        self.in_flight.retain_mut(|run| {
            let first = run.offset.max(done);
            (run.offset, run.count) = (first, run.count - (first - run.offset));
            run.count > 0
        });
        let first = self.in_flight.iter().map(|it| it.offset).fold(self.next, i64::min);
        (first, Some(self).filter(|it| !it.in_flight.is_empty()))
    }

    /// Forgets everything from `end` on, because the queue ends there.
    pub fn cut(&mut self, end: i64) {
        self.next = self.next.min(end);
        self.in_flight.retain_mut(|run| {
            run.count = run.count.min(end - run.offset);
            run.count > 0
        });
    }

    fn remove(&mut self, offsets: &Range<i64>) {
        let first = self.in_flight.partition_point(|run| run.offset + run.count <= offsets.start);
        let end = self.in_flight.partition_point(|run| run.offset < offsets.end);
        if first < end {
            let head = self.in_flight[first].within(&(i64::MIN..offsets.start));
            let tail = self.in_flight[end - 1].within(&(offsets.end..i64::MAX));
            self.in_flight.drain(first..end);
            head.into_iter().chain(tail).for_each(|rest| self.insert(rest));
        }
    }

    fn insert(&mut self, run: InFlightRun) {
        let place = self.in_flight.partition_point(|earlier| earlier.offset < run.offset);
        self.in_flight.insert(place, run);
    }
}
