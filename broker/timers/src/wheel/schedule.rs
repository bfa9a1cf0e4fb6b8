//! Decides which timers are due, and where a successor has to read on. Pure.
//!
//! ```text
//! queue of the timer topic   0  1  2  3  4  5  6  7     a timer waits at each offset
//! delivered                  x     x  x     x
//!                               ^                 ^
//!                               first_open        next offset to read
//! ```
//! Timers are delivered in the order of their ranks. So two offsets describe all that is delivered: every timer up to
//! the rank of `delivered`, as far as its offset is below `read_to`. A successor reads from `first_open` on, and skips
//! those.
//!
//! Only the timers that are due next are in memory. When most of them are delivered, the queue is read again from
//! `first_open` on. That may take minutes, so new timers and recalls are read meanwhile.

pub(crate) mod ended;

use crate::Limit;
use ended::Ended;
use proto::timer::{TimerKind, TimerRank};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

/// Timers in memory. They take 16 MiB.
const MAX_IN_MEMORY: Limit<usize> = Limit { usual: 1 << 20, small: 8 };
/// RocketMQ's brokers round due times down to so many ms. So the recall of a timer may be due earlier than the timer.
const PRECISION_MS: i64 = 1000;
/// A timer that is due within this time is not moved, in ms.
const SOON_MS: i64 = 60_000;
/// Offsets behind a scheduled timer from which on it is moved. A successor reads so many in some 100 ms. If more timers
/// wait, it is four times their number, so that no message is copied all the time.
const MAX_SPAN: Limit<i64> = Limit { usual: 10_000_000, small: 8 };
/// A timer that was appended within this time is not moved because of its offset, in ms. So no number of scheduled
/// timers makes the broker copy them without a pause.
const MIN_STAY_MS: Limit<i64> = Limit { usual: 3_600_000, small: 100 };
/// A store time further ahead than this comes from a wrong clock, in ms.
const MISDATED_MS: i64 = 3_600_000;

/// A timer's rank, and its offset in the queue of the timer topic. It sorts timers by the order of their delivery.
pub(crate) type RankedOffset = (TimerRank, i64);

/// Which part of the queue is delivered. [`proto::body::TimerProgress`] explains the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    pub delivered: RankedOffset,
    pub read_to: i64,
    pub first_open: i64,
    pub ahead: Option<(RankedOffset, i64)>,
}

impl Progress {
    /// Whether the timer at this offset was delivered before the clock was set back.
    fn was_ahead(&self, ranked: RankedOffset) -> bool {
        self.ahead.is_some_and(|(delivered, read_to)| ranked <= delivered && ranked.1 < read_to)
    }
}

/// Why a timer is delivered although its producer asks to recall it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotRecalled {
    /// It may have been delivered.
    TooLate,
    /// So many others are recalled at present that there is no room for it.
    TooMany,
}

/// The timers of one mastership.
#[derive(Debug)]
pub(crate) struct Schedule {
    progress: Progress,
    /// The first offset of the queue that no master has read.
    next: i64,
    /// Offsets that are still to be read again. What was due there up to `known` is in `near`, or delivered.
    again: Range<i64>,
    known: RankedOffset,
    /// The same as `known` for recalls. A predecessor has read some whose timers still wait.
    known_recalls: RankedOffset,
    /// The timers that are due next, the first one on top.
    near: BinaryHeap<Reverse<RankedOffset>>,
    /// Timers behind this rank are only in the queue. `None` if all timers are in `near`.
    horizon: Option<RankedOffset>,
    /// The first timer that is being delivered.
    under_way: Option<RankedOffset>,
    /// The last timer whose delivery was begun.
    begun: RankedOffset,
    /// Timers that must not be delivered, or not again.
    pub ended: Ended,
}

impl Default for Schedule {
    /// A schedule of a queue that is not read yet. Nothing of it is due.
    fn default() -> Schedule {
        Schedule { again: 0..i64::MAX, ..Schedule::new(Progress::default()) }
    }
}

impl Schedule {
    /// Begins to read a queue of which this is delivered.
    pub(crate) fn new(progress: Progress) -> Schedule {
        let needed_from = progress.delivered.0.due() - PRECISION_MS + 1;
        Schedule {
            progress,
            next: progress.read_to,
            again: progress.first_open..progress.read_to,
            known: progress.delivered,
            known_recalls: (TimerRank::before(needed_from), i64::MAX),
            near: BinaryHeap::new(),
            horizon: None,
            under_way: None,
            begun: progress.delivered,
            ended: Ended::default(),
        }
    }

    /// Begins anew from the published progress. Recalls that producers have just sent stay.
    pub(crate) fn begin(&mut self, progress: Progress) {
        let ended = std::mem::take(&mut self.ended).only_recalls();
        *self = Schedule { ended, ..Schedule::new(progress) };
    }

    // ---- reading the queue

    /// The first offset of the queue that no master has read. `min` is the queue's first one.
    pub(crate) fn next(&self, min: i64) -> i64 {
        self.next.max(min)
    }

    /// The offsets that are to be read again, for timers that are not in memory. `min` is the queue's first one.
    pub(crate) fn again(&mut self, min: i64) -> Range<i64> {
        if let Some(horizon) = self.horizon
            && self.again.is_empty()
            && self.near.len() < MAX_IN_MEMORY.get() / 4
        {
            (self.known, self.known_recalls) = (horizon, horizon);
            (self.again, self.horizon) = (self.progress.first_open..self.next, None);
        }
        (self.again.start, self.next) = (self.again.start.max(min), self.next.max(min));
        self.again.clone()
    }

    /// Takes the timer at [`Schedule::next`], or at the first offset of [`Schedule::again`].
    pub(crate) fn on_entry(&mut self, ranked: RankedOffset) {
        let (rank, offset) = ranked;
        let was_read = offset < self.next;
        let cursor = if was_read { &mut self.again.start } else { &mut self.next };
        *cursor = offset + 1;
        let is_recall = rank.kind() == TimerKind::Recall;
        let known = if is_recall { self.known_recalls } else { self.known };
        let is_known = (was_read && ranked <= known) || (!is_recall && self.is_delivered(ranked));
        if is_known || self.horizon.is_some_and(|horizon| ranked > horizon) {
            return;
        }
        self.near.push(Reverse(ranked));
        if self.near.len() >= MAX_IN_MEMORY.get() {
            self.forget_the_later_half();
        }
    }

    fn forget_the_later_half(&mut self) {
        let mut all = std::mem::take(&mut self.near).into_vec();
        let (_, last, _) = all.select_nth_unstable_by_key(MAX_IN_MEMORY.get() / 2 - 1, |it| it.0);
        self.horizon = Some(last.0);
        all.truncate(MAX_IN_MEMORY.get() / 2);
        self.near = all.into();
    }

    /// Up to this rank all scheduled timers are in `near`. `None` if all are there.
    fn complete_to(&self) -> Option<RankedOffset> {
        let read_before = (!self.again.is_empty()).then_some(self.known);
        read_before.into_iter().chain(self.horizon).min()
    }

    // ---- delivery

    /// Takes at most `max` timers that are due, in the order of delivery. Then call [`Schedule::delivered`] and
    /// [`Schedule::give_back`].
    pub(crate) fn take_due(&mut self, now: i64, max: usize) -> Vec<RankedOffset> {
        self.follow_clock(now);
        let (limit, mut due) = (self.complete_to(), Vec::new());
        while due.len() < max
            && let Some(Reverse(first)) = self.near.peek().copied()
            && first.0.due() <= now
            && limit.is_none_or(|limit| first <= limit)
        {
            self.near.pop();
            // A timer below `first_open` was moved.
            due.extend((first.1 >= self.progress.first_open).then_some(first));
        }
        self.under_way = due.first().copied();
        self.begun = due.last().copied().unwrap_or_default().max(self.begun);
        due
    }

    /// If the clock was set back, timers may come that are due before the last delivered one. These are not late.
    fn follow_clock(&mut self, now: i64) {
        let Progress { delivered, read_to, .. } = self.progress;
        if delivered.0.due() > now.saturating_add(PRECISION_MS) {
            self.progress.ahead = self.progress.ahead.max(Some((delivered, read_to)));
            self.progress.delivered = (TimerRank::before(now), i64::MAX);
            self.begun = self.progress.delivered;
        }
    }

    /// Everything that was taken, up to `last`, is delivered and confirmed.
    pub(crate) fn delivered(&mut self, last: RankedOffset) {
        self.progress.delivered = last.max(self.progress.delivered);
        self.under_way = None;
    }

    /// These timers were taken, and not delivered.
    pub(crate) fn give_back(&mut self, timers: &[RankedOffset]) {
        self.near.extend(timers.iter().copied().map(Reverse));
        self.under_way = None;
    }

    /// When the next timer is due, in milliseconds since 1970. It is 0 if the queue has to be read first.
    pub(crate) fn next_due(&self) -> Option<i64> {
        let unread = self.horizon.map(|_| 0);
        self.near.peek().map(|it| it.0.0.due()).or(unread)
    }

    /// The time before which every timer is delivered, at most `now`. `None` if the queue is not read yet.
    pub(crate) fn delivered_before(&self, now: i64) -> Option<i64> {
        (self.again.end < i64::MAX).then(|| self.first_waiting_due().map_or(now, |due| due.min(now)))
    }

    /// No timer that still waits is due before this time. `None` if none waits.
    fn first_waiting_due(&self) -> Option<i64> {
        let first = self.near.peek().map(|it| it.0);
        self.under_way.into_iter().chain(first).chain(self.complete_to()).min().map(|it| it.0.due())
    }

    // ---- timers that end without being due

    /// Recalls a timer at once. The key comes from [`super::message::recalled_key`].
    pub(crate) fn recall(&mut self, key: &str, due: i64) -> Result<(), NotRecalled> {
        if due <= self.begun.0.due() {
            return Err(NotRecalled::TooLate);
        }
        if !self.ended.has_room() {
            return Err(NotRecalled::TooMany);
        }
        self.ended.recall(key, due);
        Ok(())
    }

    /// Forgets the timers that were due some time ago.
    pub(crate) fn forget_ended(&mut self) {
        self.ended.forget_before(self.progress.delivered.0.due().saturating_sub(PRECISION_MS));
    }

    // ---- progress

    /// Where a successor has to read on.
    pub(crate) fn progress(&mut self) -> Progress {
        // A timer that comes when later ones are delivered already does not count as read before it is delivered.
        // Such timers may also be behind the horizon.
        let delivered = self.progress.delivered;
        let is_late = self.near.peek().is_some_and(|first| first.0 <= delivered)
            || self.complete_to().is_some_and(|complete| complete < delivered);
        if !is_late && self.under_way.is_none() {
            self.progress.read_to = self.next;
        }
        self.progress
    }

    /// Whether a successor can do without the timer at this offset. It needs a recall as long as the recalled timer may
    /// wait, because that may have been moved behind its recall.
    pub(crate) fn is_done(&self, ranked: RankedOffset) -> bool {
        let recalls = |due| ranked.0.kind() == TimerKind::Recall && due < ranked.0.due().saturating_add(PRECISION_MS);
        self.is_delivered(ranked) && !self.first_waiting_due().is_some_and(recalls)
    }

    fn is_delivered(&self, ranked: RankedOffset) -> bool {
        (ranked <= self.progress.delivered && ranked.1 < self.progress.read_to) || self.progress.was_ahead(ranked)
    }

    /// Every timer below this queue offset is delivered, or a copy of it is in the queue.
    pub(crate) fn passed(&mut self, first_open: i64) {
        self.progress.first_open = first_open.max(self.progress.first_open);
        // Recalls need this also when all of these timers are passed.
        let delivered = self.progress.delivered;
        self.progress.ahead = self.progress.ahead.filter(|ahead| ahead.0 > delivered);
    }

    /// Whether a scheduled timer has to be appended again: the log would soon lose its message, or a successor would
    /// have to read too much. `stored` is when its message was stored, and `waiting` the number of scheduled timers.
    pub(crate) fn has_to_move(
        &self,
        ranked: RankedOffset,
        stored: i64,
        now: i64,
        reserved_ms: i64,
        waiting: u64,
    ) -> bool {
        let max_span = MAX_SPAN.get().max(i64::try_from(waiting).unwrap_or(i64::MAX).saturating_mul(4));
        // A timer that a wrong clock has stored would not age, and would keep the whole log behind it.
        let is_misdated = stored > now.saturating_add(MISDATED_MS);
        let has_stayed = |ms: i64| stored.saturating_add(ms) <= now || is_misdated;
        let is_far_back = self.next - ranked.1 > max_span && has_stayed(MIN_STAY_MS.get());
        ranked.0.due() > now.saturating_add(SOON_MS) && (has_stayed(reserved_ms) || is_far_back)
    }
}

#[cfg(test)]
mod tests;
