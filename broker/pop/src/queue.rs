//! How far one group has popped one queue. Pure.
//!
//! ```text
//! offset   10  11  12  13  14  15  16
//!          in flight           in flight
//!              done  done  done    ▲ next
//! ```
//! Everything below `next` is done, unless it is in flight. The group's committed offset is the lowest message that is
//! not done, here 10. So neither a failover nor a broker of RocketMQ loses a message that was popped.
//!
//! Messages that are popped in any order leave the queue when their time is over: the broker copies them to the retry
//! topic. Messages that are popped in order stay, and hold up those behind them.

mod in_flight;
pub(crate) mod receipts;

use catalog::{InFlight, InFlightRun, PopChange, PopProgress};
use in_flight::InFlightMessages;
use proto::forward::PopId;
use std::collections::BTreeMap;

/// Maximum length of an attempt's id that is kept. Clients send a UUID.
const MAX_ATTEMPT_ID_BYTES: usize = 64;

/// How a pop wants the messages of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum PopOrder {
    #[default]
    Any,
    /// Not before all earlier ones are acknowledged. A retried attempt gets the same messages again at once.
    InOrder { attempt_id: Option<String> },
}

impl PopOrder {
    /// The same order, for a read that retries no earlier pop.
    pub(crate) fn as_new_attempt(&self) -> PopOrder {
        match self {
            PopOrder::Any => PopOrder::Any,
            PopOrder::InOrder { .. } => PopOrder::InOrder { attempt_id: None },
        }
    }
}

/// Whether a pop may read the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// Read from this offset on, then call [`PopQueue::hand_out`] or [`PopQueue::release`].
    From(i64),
    /// Another pop is reading.
    Busy,
    /// Earlier messages are in flight, and the group wants them in order.
    Blocked,
}

/// What a pop has read, in the order of the queue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadMessages<'a> {
    pub from: i64,
    /// Offsets of the messages that the consumer wants.
    pub wanted: &'a [i64],
    /// Where the next read begins.
    pub next: i64,
    pub by: Option<PopId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PopQueue {
    next: i64,
    in_flight: InFlightMessages,
    /// Acknowledged ranges behind `next`, from their beginning to their end.
    done_ahead: BTreeMap<i64, i64>,
    order: PopOrder,
    is_reading: bool,
}

impl PopQueue {
    pub(crate) fn new(next: i64) -> PopQueue {
        PopQueue { next, ..PopQueue::default() }
    }

    /// The state in which an earlier master or process has left the queue.
    pub(crate) fn restored(progress: PopProgress) -> PopQueue {
        let PopProgress { next, orderly, attempt_id, in_flight } = progress;
        let attempt_id = attempt_id.map(String::from);
        let order = if orderly { PopOrder::InOrder { attempt_id } } else { PopOrder::Any };
        let mut queue = PopQueue { next, order, ..PopQueue::default() };
        for InFlightRun { offset, count, message } in in_flight {
            queue.in_flight.put(offset..offset + count, message);
        }
        queue
    }

    /// The lowest message that is not done.
    pub(crate) fn committed(&self) -> i64 {
        self.in_flight.first().map_or(self.next, |first| self.next.min(first))
    }

    pub(crate) fn next(&self) -> i64 {
        self.next
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Whether this has nothing that the committed offset does not say.
    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight.is_empty() && self.done_ahead.is_empty() && !self.is_reading
    }

    /// What a successor needs beside the committed offset, or `None`. If the caller `has_earlier` changes, this names
    /// only the messages that were touched since the last call.
    pub(crate) fn take_change(&mut self, has_earlier: bool) -> Option<PopChange> {
        let touched = self.in_flight.take_touched();
        let touched = if has_earlier { touched } else { None };
        if self.in_flight.is_empty() {
            return None;
        }
        let (orderly, attempt_id) = match &self.order {
            PopOrder::Any => (false, None),
            PopOrder::InOrder { attempt_id } => (true, attempt_id.as_deref().map(Box::from)),
        };
        let in_flight = match &touched {
            Some(touched) => touched.iter().flat_map(|offsets| self.in_flight.runs_within(offsets.clone())).collect(),
            None => self.in_flight.runs().collect(),
        };
        Some(PopChange { progress: PopProgress { next: self.next, orderly, attempt_id, in_flight }, touched })
    }

    // ---- pops

    pub(crate) fn claim(&mut self, order: &PopOrder, now: i64) -> Claim {
        if self.is_reading {
            return Claim::Busy;
        }
        match order {
            PopOrder::Any => self.end_order(),
            PopOrder::InOrder { .. } if self.is_blocked(order, now) => return Claim::Blocked,
            PopOrder::InOrder { .. } => {}
        }
        self.is_reading = true;
        Claim::From(self.begin(order))
    }

    /// The group does not want the messages in order any more. What it has popped in order goes to the retry topic.
    pub(crate) fn end_order(&mut self) {
        if !self.is_reading {
            self.order = PopOrder::Any;
        }
    }

    /// An earlier master has handed out messages in order. They stay in the queue, because a group that pops in order
    /// reads no retry topic.
    pub(crate) fn keep_order(&mut self) {
        if !self.is_orderly() && self.in_flight.is_empty() {
            self.order = PopOrder::InOrder { attempt_id: None };
        }
    }

    /// Whether earlier messages hold up a pop in order.
    pub(crate) fn is_blocked(&self, order: &PopOrder, now: i64) -> bool {
        let is_invisible = self.in_flight.visible_at().is_some_and(|(_, last)| last > now);
        (is_invisible || self.in_flight.is_any_being_copied()) && !self.is_retry(order)
    }

    /// Whether the client has not got the response to its last pop, and sends that again.
    fn is_retry(&self, order: &PopOrder) -> bool {
        matches!(order, PopOrder::InOrder { attempt_id: Some(_) }) && self.order == *order
    }

    /// When the messages in flight were popped, if that was by this attempt.
    pub(crate) fn popped_by(&self, order: &PopOrder) -> Option<i64> {
        self.is_retry(order).then(|| self.in_flight.runs().map(|run| run.message.pop_time).max())?
    }

    /// Where a pop begins to read.
    pub(crate) fn begin(&self, order: &PopOrder) -> i64 {
        if *order == PopOrder::Any { self.next } else { self.committed() }
    }

    pub(crate) fn release(&mut self) {
        self.is_reading = false;
    }

    /// Ends the read of a claim. Returns the messages for the consumer, each with the number of its earlier deliveries.
    /// These are none if the group's offset was set back meanwhile.
    pub(crate) fn hand_out(
        &mut self,
        order: &PopOrder,
        read: ReadMessages<'_>,
        pop_time: i64,
        visible_at: i64,
    ) -> Vec<(i64, i32)> {
        self.is_reading = false;
        if read.from > self.begin(order) {
            return Vec::new();
        }
        let is_retry = self.is_retry(order);
        let before = match order {
            PopOrder::Any => BTreeMap::new(),
            PopOrder::InOrder { .. } => self.in_flight.take_all(read.from..read.next),
        };
        let mut handed_out = Vec::with_capacity(read.wanted.len());
        for offset in read.wanted {
            let attempts = match before.get(offset) {
                Some(message) if is_retry || message.is_suspended => message.attempts,
                Some(message) => message.attempts.saturating_add(1),
                None if self.is_new(*offset) => 0,
                None => continue,
            };
            handed_out.push((*offset, attempts));
        }
        for run in handed_out.chunk_by(|one, next| (one.0 + 1, one.1) == *next) {
            let (first, attempts) = run[0];
            let message = InFlight { pop_time, visible_at, attempts, pop_id: read.by, ..InFlight::default() };
            self.in_flight.put(first..first + run.len() as i64, message);
        }
        self.order = short(order);
        self.next = self.next.max(read.next);
        self.pass_done();
        handed_out
    }

    /// No consumer has got the messages of this pop. They are due at once, and their delivery does not count.
    pub(crate) fn give_back(&mut self, pop: PopId, now: i64) {
        for InFlightRun { offset, count, message } in self.invisible_runs_of(pop, now) {
            let set_back = message.pop_time.saturating_sub(now);
            let due = InFlight { visible_at: now, set_back, is_suspended: true, pop_id: None, ..message };
            self.in_flight.put(offset..offset + count, due);
        }
    }

    pub(crate) fn invisible_runs_of(&self, pop: PopId, now: i64) -> Vec<InFlightRun> {
        self.in_flight.runs().filter(|run| run.message.pop_id == Some(pop) && run.message.visible_at > now).collect()
    }

    fn is_new(&self, offset: i64) -> bool {
        let is_done = self.done_ahead.range(..=offset).next_back().is_some_and(|(_, end)| offset < *end);
        offset >= self.next && !is_done && self.in_flight.get(offset).is_none()
    }

    /// Moves `next` behind messages that are done or in flight already.
    fn pass_done(&mut self) {
        loop {
            match self.done_ahead.first_key_value().map(|(begin, end)| (*begin, *end)) {
                Some((begin, end)) if begin <= self.next => {
                    self.done_ahead.remove(&begin);
                    self.next = self.next.max(end);
                }
                _ if self.in_flight.get(self.next).is_some() => self.next += 1,
                _ => return,
            }
        }
    }

    /// An operator, or a consumer that pulls, has committed `offset` for the group. Everything from there on is
    /// delivered again.
    pub(crate) fn moved(&mut self, offset: i64) {
        *self = PopQueue { next: offset, is_reading: self.is_reading, ..PopQueue::default() };
    }

    /// The queue has no message at `from`. The group continues at `to`, where the queue begins or ends.
    pub(crate) fn move_into_bounds(&mut self, from: i64, to: i64) {
        self.done_ahead.clear();
        if from < to {
            self.in_flight.take_all(i64::MIN..to);
            self.next = self.next.max(to);
        } else {
            self.in_flight.take_all(to..i64::MAX);
            self.next = to;
        }
    }

    /// Takes the messages in flight below `first` for done, because they have expired.
    pub(crate) fn forget_expired(&mut self, first: i64) {
        self.in_flight.take_all(i64::MIN..first);
    }

    /// How many ranges of messages are acknowledged that this master has not handed out yet.
    pub(crate) fn ranges_done_ahead(&self) -> usize {
        self.done_ahead.len()
    }

    pub(crate) fn is_reading(&self) -> bool {
        self.is_reading
    }

    // ---- messages whose time is over

    /// When there is something to do next: messages have to be copied, or a queue that is popped in order becomes free.
    pub(crate) fn next_due(&self) -> Option<i64> {
        self.in_flight.visible_at().map(|(first, last)| if self.is_orderly() { last } else { first })
    }

    pub(crate) fn is_orderly(&self) -> bool {
        self.order != PopOrder::Any
    }

    /// At most `max` messages to copy. Call [`PopQueue::copied`] or [`PopQueue::not_copied`] for each.
    pub(crate) fn take_due(&mut self, now: i64, max: usize) -> Vec<(i64, InFlight)> {
        std::iter::from_fn(|| self.in_flight.begin_copy(now)).take(max).collect()
    }

    pub(crate) fn copied(&mut self, offset: i64) {
        self.in_flight.end_copy(offset);
    }

    /// Tries again at `at`.
    pub(crate) fn not_copied(&mut self, offset: i64, at: i64) {
        if let Some(message) = self.in_flight.end_copy(offset) {
            self.in_flight.put(offset..offset + 1, InFlight { visible_at: at, ..message });
        }
    }

    /// The clock was set back by `ms`, so the messages in flight are visible again so much earlier.
    pub(crate) fn clock_was_set_back(&mut self, ms: i64) {
        self.in_flight.make_visible_earlier(ms);
    }

    /// A message that a RocketMQ broker has handed out. Its group's offset may have run ahead of it.
    pub(crate) fn take_over(&mut self, offset: i64, message: InFlight) {
        if self.in_flight.get(offset).is_none() {
            self.in_flight.put(offset..offset + 1, message);
            self.pass_done();
        }
    }
}

/// The order without an id that is too long to keep.
fn short(order: &PopOrder) -> PopOrder {
    match order {
        PopOrder::InOrder { attempt_id } => {
            PopOrder::InOrder { attempt_id: attempt_id.clone().filter(|id| id.len() <= MAX_ATTEMPT_ID_BYTES) }
        }
        PopOrder::Any => PopOrder::Any,
    }
}

#[cfg(test)]
mod tests;
