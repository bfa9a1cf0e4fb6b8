//! All queues that groups pop, and when something is due in one of them. Pure.

use crate::Limit;
use crate::queue::receipts::{Issuer, Receipt, ReceiptOutcome};
use crate::queue::{Claim, PopOrder, PopQueue, ReadMessages};
use catalog::{InFlight, PopProgress, Progress};
use groups::GroupQueue;
use proto::forward::PopId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use timers::SetBackDetector;

/// Messages in flight of all groups. They take some 100 MB.
const MAX_IN_FLIGHT: Limit<usize> = Limit { usual: 1_000_000, small: 40 };
/// Beyond [`MAX_IN_FLIGHT`] a queue with so many messages in flight hands out no more. The others still do, so a group
/// that acknowledges nothing does not stop them.
const ORDINARY: Limit<usize> = Limit { usual: 1_000, small: 20 };
/// Beyond this no queue hands out more.
const MAX_IN_FLIGHT_TOTAL: Limit<usize> = Limit { usual: 2 * MAX_IN_FLIGHT.usual, small: 2 * MAX_IN_FLIGHT.small };

/// Ranges of all queues that are acknowledged before this master has handed them out. They take some 4 MB. Further
/// acknowledgements of that kind are ignored, so their messages come again.
const MAX_DONE_AHEAD_TOTAL: Limit<usize> = Limit { usual: 100_000, small: 10 };

/// The response to a pop that wants to read a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    From(i64),
    /// See [`Claim::Busy`] and [`Claim::Blocked`].
    Busy,
    Blocked,
    /// Too many messages of this queue are in flight.
    Full,
    /// The group has no offset in this queue yet.
    NoOffset,
}

/// A message whose time is over. It has to be copied to the retry topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DueMessage {
    pub queue: GroupQueue,
    pub offset: i64,
    pub message: InFlight,
}

/// The messages of one queue that are in flight under an attempt's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptBatch {
    pub queue: GroupQueue,
    pub messages: usize,
    pub pop_time: i64,
}

/// What is to be done now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Due {
    pub messages: Vec<DueMessage>,
    /// Queues that are popped in order, and whose messages may be delivered again.
    pub free: Vec<GroupQueue>,
}

/// Stands for an offset that others have set. No group commits it, so the next offset always counts as changed.
const NO_OFFSET: i64 = -1;

#[derive(Clone, Debug, Default)]
struct Entry {
    queue: PopQueue,
    /// The group's offset in the table of consumer offsets, when this was last compared with it.
    committed: i64,
    /// When to check this queue again, at the latest. Each queue has one entry in the schedule.
    check_at: Option<i64>,
    /// Whether a pop was refused because too many messages are in flight.
    has_refused: bool,
}

impl Entry {
    /// When something is due, if that is before the queue's next check. A check that is too early does no
    /// harm.
    fn earlier_check(&self) -> Option<i64> {
        self.queue.next_due().filter(|due| self.check_at.is_none_or(|check_at| *due < check_at))
    }
}

/// Acknowledgements that are kept until the records of a RocketMQ master are read.
const MAX_EARLY: usize = 100_000;

#[derive(Debug, Default)]
pub(crate) struct PopTable {
    queues: BTreeMap<GroupQueue, Entry>,
    schedule: BTreeSet<(i64, GroupQueue)>,
    changed: BTreeSet<GroupQueue>,
    /// Queues that have refused a pop and may serve one now.
    freed: Vec<GroupQueue>,
    in_flight: usize,
    /// The sum of [`PopQueue::ranges_done_ahead`].
    done_ahead: usize,
    clock: SetBackDetector,
    /// The times of the pops that were in flight under an earlier master.
    inherited: BTreeSet<i64>,
    /// Acknowledged messages of an earlier master that are not known to be in flight. `None` once the records of a
    /// RocketMQ master are read.
    acked_early: Option<BTreeSet<(GroupQueue, i64)>>,
}

impl PopTable {
    pub(crate) fn restored(queues: impl IntoIterator<Item = (GroupQueue, i64, PopProgress)>) -> PopTable {
        let mut table = PopTable { acked_early: Some(BTreeSet::new()), ..PopTable::default() };
        let mut last_pop = 0;
        for (name, committed, progress) in queues {
            let pop_times =
                progress.in_flight.iter().map(|run| run.message.pop_time.saturating_sub(run.message.set_back));
            last_pop = pop_times.fold(last_pop, i64::max);
            table.inherited.extend(progress.in_flight.iter().map(|run| run.message.pop_time));
            let entry = Entry { queue: PopQueue::restored(progress), committed, ..Entry::default() };
            table.in_flight += entry.queue.in_flight();
            table.queues.insert(name.clone(), entry);
            table.reschedule(&name);
        }
        // The clock of the last master may have been ahead of this one.
        table.clock = SetBackDetector::since(last_pop);
        table
    }

    /// Whether an earlier master has made a pop of this time. Its clock may have been ahead, so the time does not tell.
    pub(crate) fn is_inherited(&self, pop_time: i64) -> bool {
        self.inherited.contains(&pop_time)
    }

    /// Messages in flight of each topic and group.
    pub(crate) fn in_flight_by_group(&self) -> BTreeMap<(Arc<str>, Arc<str>), usize> {
        let mut all = BTreeMap::new();
        for (name, entry) in self.queues.iter().filter(|queue| queue.1.queue.in_flight() > 0) {
            *all.entry((name.topic.clone(), name.group.clone())).or_default() += entry.queue.in_flight();
        }
        all
    }

    /// Messages in flight in one queue.
    pub(crate) fn in_flight_in(&self, name: &GroupQueue) -> usize {
        self.queues.get(name).map_or(0, |it| it.queue.in_flight())
    }

    /// When something is due next.
    pub(crate) fn next_due(&self) -> Option<i64> {
        self.schedule.first().map(|(at, _)| *at)
    }

    // ---- pops

    /// Lets a pop read a queue, if nobody else does. `committed` is the group's offset in the table of consumer
    /// offsets. `max` is the number of messages that may be in flight in one queue.
    pub(crate) fn claim(
        &mut self,
        name: &GroupQueue,
        committed: Option<i64>,
        order: &PopOrder,
        max: usize,
        now: i64,
    ) -> Read {
        let Some(committed) = committed else {
            self.offset_was_set(name);
            return Read::NoOffset;
        };
        let all = self.in_flight;
        let entry = self.entry(name, committed);
        let in_flight = entry.queue.in_flight();
        let is_full = match order {
            PopOrder::Any => {
                in_flight >= max
                    || all >= MAX_IN_FLIGHT_TOTAL.get()
                    || (all >= MAX_IN_FLIGHT.get() && in_flight >= ORDINARY.get())
            }
            // A queue that is popped in order delivers the same messages again.
            PopOrder::InOrder { .. } => in_flight == 0 && all >= MAX_IN_FLIGHT_TOTAL.get(),
        };
        let claim = if is_full { None } else { Some(entry.queue.claim(order, now)) };
        entry.has_refused |= is_full;
        if *order == PopOrder::Any {
            // What was popped in order before has to be copied now.
            entry.queue.end_order();
            self.reschedule(name);
        }
        match claim {
            Some(Claim::From(from)) => Read::From(from),
            Some(Claim::Busy) => Read::Busy,
            Some(Claim::Blocked) => Read::Blocked,
            None => {
                self.forget_idle(name);
                Read::Full
            }
        }
    }

    /// An operator has set the group's offset. What is in flight does not come again, unless it lies behind that.
    pub(crate) fn reset(&mut self, name: &GroupQueue, offset: i64) {
        self.update(name, |queue| queue.moved(offset));
        self.offset_was_set(name);
        // Only a pop may store progress, which ends the reset. The group may pull by now, and has yet to hear of it.
        self.changed.remove(name);
        if self.queues.get(name).is_some_and(|it| it.queue.is_idle()) {
            self.forget(name);
        }
    }

    /// A new group of this name must not go on where this one was.
    pub(crate) fn offsets_were_deleted(&mut self, group: &str) {
        self.queues.iter_mut().filter(|queue| &*queue.0.group == group).for_each(|queue| queue.1.committed = NO_OFFSET);
    }

    pub(crate) fn topic_was_deleted(&mut self, topic: &str) {
        let names: Vec<GroupQueue> = self.queues.keys().filter(|name| &*name.topic == topic).cloned().collect();
        names.iter().for_each(|name| self.sweep(name, None, 0));
    }

    /// Others have set or deleted the group's offset. It counts as changed, also if the next one is the same number.
    fn offset_was_set(&mut self, name: &GroupQueue) {
        if let Some(entry) = self.queues.get_mut(name) {
            entry.committed = NO_OFFSET;
        }
    }

    /// The entry of a queue. It follows a group's offset that others have changed.
    fn entry(&mut self, name: &GroupQueue, committed: i64) -> &mut Entry {
        let is_moved = self.queues.get(name).is_some_and(|entry| entry.committed != committed);
        if is_moved {
            self.update(name, |queue| queue.moved(committed));
        }
        let entry = self
            .queues
            .entry(name.clone())
            .or_insert_with(|| Entry { queue: PopQueue::new(committed), ..Entry::default() });
        entry.committed = committed;
        entry
    }

    /// See [`PopQueue::hand_out`].
    pub(crate) fn hand_out(
        &mut self,
        name: &GroupQueue,
        order: &PopOrder,
        read: ReadMessages<'_>,
        pop_time: i64,
        visible_at: i64,
    ) -> Vec<(i64, i32)> {
        self.update(name, |queue| queue.hand_out(order, read, pop_time, visible_at)).unwrap_or_default()
    }

    /// Ends the read of a claim without a message.
    pub(crate) fn release(&mut self, name: &GroupQueue) {
        if let Some(entry) = self.queues.get_mut(name) {
            entry.queue.release();
            self.forget_idle(name);
        }
    }

    /// Continues a group where the queue begins or ends. See [`PopQueue::move_into_bounds`].
    pub(crate) fn move_into_bounds(&mut self, name: &GroupQueue, from: i64, to: i64) {
        self.update(name, |queue| queue.move_into_bounds(from, to));
    }

    /// The queues whose waiting pops the caller has to wake.
    pub(crate) fn take_freed(&mut self) -> Vec<GroupQueue> {
        std::mem::take(&mut self.freed)
    }

    /// The next message that a pop reads. `None` if the table does not have the queue: the pop then reads from the
    /// group's committed offset on.
    pub(crate) fn next(&self, name: &GroupQueue, order: &PopOrder) -> Option<i64> {
        self.queues.get(name).map(|entry| entry.queue.begin(order))
    }

    /// What the attempt that `order` names has popped from these topics, and is still in flight.
    pub(crate) fn batches_of_attempt(
        &self,
        topics: &[Arc<str>],
        group: &Arc<str>,
        order: &PopOrder,
    ) -> Vec<AttemptBatch> {
        let batch = |(name, entry): (&GroupQueue, &Entry)| {
            let pop_time = entry.queue.popped_by(order)?;
            Some(AttemptBatch { queue: name.clone(), messages: entry.queue.in_flight(), pop_time })
        };
        self.queues_of(topics, group).filter_map(batch).collect()
    }

    /// See [`PopQueue::give_back`].
    pub(crate) fn give_back(&mut self, topics: &[Arc<str>], group: &Arc<str>, pop: PopId, now: i64) {
        let lost = self.queues_of(topics, group).filter(|(_, it)| !it.queue.invisible_runs_of(pop, now).is_empty());
        for name in Vec::from_iter(lost.map(|(name, _)| name.clone())) {
            self.update(&name, |queue| queue.give_back(pop, now));
        }
    }

    fn queues_of(&self, topics: &[Arc<str>], group: &Arc<str>) -> impl Iterator<Item = (&GroupQueue, &Entry)> {
        topics.iter().flat_map(|topic| {
            let queue = |queue_id| GroupQueue { topic: topic.clone(), group: group.clone(), queue_id };
            self.queues.range(queue(0)..=queue(i32::MAX))
        })
    }

    pub(crate) fn is_blocked(&self, name: &GroupQueue, order: &PopOrder, now: i64) -> bool {
        self.queues.get(name).is_some_and(|entry| entry.queue.is_blocked(order, now))
    }

    // ---- receipts

    /// Acknowledges messages of one queue. Returns what became of each.
    pub(crate) fn ack(&mut self, name: &GroupQueue, committed: i64, receipts: &[Receipt]) -> Vec<ReceiptOutcome> {
        if self.queues.get(name).is_none_or(|entry| entry.committed != committed) {
            self.entry(name, committed);
        }
        let has_room = self.done_ahead < MAX_DONE_AHEAD_TOTAL.get();
        let ack = |queue: &mut PopQueue, it: &Receipt| match it.issuer {
            Issuer::EarlierMaster if !has_room => queue.ack(Receipt { issuer: Issuer::Doubtful, ..*it }),
            _ => queue.ack(*it),
        };
        let ack_all = |queue: &mut PopQueue| receipts.iter().map(|receipt| ack(queue, receipt)).collect::<Vec<_>>();
        let outcomes = self.update(name, ack_all).unwrap_or_default();
        if let Some(early) = self.acked_early.as_mut() {
            let is_early = |ack: &(&Receipt, &ReceiptOutcome)| {
                ack.0.issuer == Issuer::EarlierMaster && *ack.1 == ReceiptOutcome::Late
            };
            let room = MAX_EARLY.saturating_sub(early.len());
            let acked = receipts.iter().zip(&outcomes).filter(is_early).take(room);
            early.extend(acked.map(|(receipt, _)| (name.clone(), receipt.offset)));
        }
        outcomes
    }

    /// See [`PopQueue::keep_order`]. Call this before [`PopTable::change`] if the handle is of a pop in order.
    pub(crate) fn keep_order(&mut self, name: &GroupQueue, committed: i64) {
        self.entry(name, committed).queue.keep_order();
    }

    pub(crate) fn change(
        &mut self,
        name: &GroupQueue,
        committed: i64,
        receipt: Receipt,
        changed: InFlight,
    ) -> ReceiptOutcome {
        // A handle from an earlier master may add a message that is not known to be in flight. A doubtful one adds
        // none, so the table stays bounded.
        let issuer = if self.in_flight >= MAX_IN_FLIGHT_TOTAL.get() { Issuer::Doubtful } else { receipt.issuer };
        self.entry(name, committed);
        self.update(name, |queue| queue.change(Receipt { issuer, ..receipt }, changed)).unwrap_or(ReceiptOutcome::Late)
    }

    /// Takes over a message that a RocketMQ master has popped, unless it was acknowledged meanwhile.
    pub(crate) fn take_over(&mut self, name: &GroupQueue, committed: i64, offset: i64, message: InFlight) {
        if self.acked_early.as_ref().is_none_or(|acked| !acked.contains(&(name.clone(), offset))) {
            self.entry(name, committed);
            self.update(name, |queue| queue.take_over(offset, message));
        }
    }

    /// Everything that a RocketMQ master has popped is taken over. So the table forgets the early acknowledgements.
    pub(crate) fn end_take_over(&mut self) {
        self.acked_early = None;
    }

    // ---- messages whose time is over

    /// At most `max` messages to copy to the retry topic, the longest due first.
    pub(crate) fn due(&mut self, now: i64, max: usize) -> Due {
        let mut due = Due::default();
        self.follow_clock(now);
        while due.messages.len() < max
            && let Some((_, name)) = self.schedule.first().filter(|first| first.0 <= now).cloned()
        {
            let Some(entry) = self.queues.get_mut(&name) else {
                self.schedule.pop_first();
                continue;
            };
            if entry.queue.is_orderly() {
                due.free.push(name.clone());
            } else {
                let taken = entry.queue.take_due(now, max - due.messages.len()).into_iter();
                due.messages.extend(taken.map(|(offset, message)| DueMessage { queue: name.clone(), offset, message }));
            }
            self.unschedule(&name);
            // A queue that is popped in order stays free until its next pop.
            if self
                .queues
                .get(&name)
                .is_some_and(|entry| !entry.queue.is_orderly() || entry.queue.next_due() > Some(now))
            {
                self.reschedule(&name);
            }
        }
        due
    }

    /// If the clock was set back, messages would stay invisible for as much longer. Call this at least once a second,
    /// because it compares the clock with that of the last call.
    pub(crate) fn follow_clock(&mut self, now: i64) {
        if let Some(set_back) = self.clock.set_back_by(now) {
            let names: Vec<GroupQueue> = self.queues.keys().cloned().collect();
            for name in &names {
                self.update(name, |queue| queue.clock_was_set_back(set_back));
            }
        }
    }

    /// The copy is confirmed.
    pub(crate) fn copied(&mut self, due: &DueMessage) {
        self.update(&due.queue, |queue| queue.copied(due.offset));
    }

    /// There is no copy. Tries again at `at`.
    pub(crate) fn not_copied(&mut self, due: &DueMessage, at: i64) {
        self.update(&due.queue, |queue| queue.not_copied(due.offset, at));
    }

    // ---- messages that will never come again

    /// Whether so many messages are in flight that no queue hands out more.
    pub(crate) fn is_full(&self) -> bool {
        self.in_flight >= MAX_IN_FLIGHT_TOTAL.get()
    }

    pub(crate) fn queues(&self) -> Vec<GroupQueue> {
        self.queues.keys().cloned().collect()
    }

    /// Forgets what is in flight although it has expired, or its group or topic is deleted. It may never be due, and
    /// would count against the limits of all groups. `first` is the queue's first offset.
    pub(crate) fn sweep(&mut self, name: &GroupQueue, committed: Option<i64>, first: i64) {
        let Some(entry) = self.queues.get(name).filter(|it| !it.queue.is_reading()) else { return };
        match committed {
            None => self.forget(name),
            // New progress would end a reset that the group has yet to hear of.
            Some(committed) if committed != entry.committed => {}
            Some(_) if entry.queue.in_flight() == 0 || entry.queue.committed() >= first => {}
            Some(_) => _ = self.update(name, |queue| queue.forget_expired(first)),
        }
    }

    // ---- progress

    /// Brings `progress` up to date with the queues that have changed.
    pub(crate) fn record(&mut self, progress: &mut Progress) {
        while let Some(name) = self.changed.first().cloned() {
            let GroupQueue { topic, group, queue_id } = &name;
            match progress.offsets().get(group, topic, *queue_id) {
                // The topic or the group was deleted.
                None => self.forget(&name),
                Some(committed) => {
                    let entry = self.entry(&name, committed);
                    let change = entry.queue.take_change(progress.offsets().is_popped(group, topic, *queue_id));
                    entry.committed = entry.queue.committed();
                    progress.commit_popped(group, topic, *queue_id, entry.committed, change);
                    self.forget_idle(&name);
                }
            }
            self.changed.remove(&name);
        }
    }

    /// Forgets a queue if the table of consumer offsets says all about it.
    fn forget_idle(&mut self, name: &GroupQueue) {
        if self.queues.get(name).is_some_and(|entry| entry.queue.is_idle() && entry.queue.next() == entry.committed) {
            self.forget(name);
        }
    }

    fn forget(&mut self, name: &GroupQueue) {
        self.unschedule(name);
        if let Some(forgotten) = self.queues.remove(name) {
            self.in_flight -= forgotten.queue.in_flight();
            self.done_ahead -= forgotten.queue.ranges_done_ahead();
        }
    }

    fn update<T>(&mut self, name: &GroupQueue, change: impl FnOnce(&mut PopQueue) -> T) -> Option<T> {
        let entry = self.queues.get_mut(name)?;
        let (before, ranges_before) = (entry.queue.in_flight(), entry.queue.ranges_done_ahead());
        let result = change(&mut entry.queue);
        self.done_ahead = self.done_ahead + entry.queue.ranges_done_ahead() - ranges_before;
        let after = entry.queue.in_flight();
        self.in_flight = self.in_flight + after - before;
        if after < before && std::mem::take(&mut entry.has_refused) {
            self.freed.push(name.clone());
        }
        if !self.changed.contains(name) {
            self.changed.insert(name.clone());
        }
        if entry.earlier_check().is_some() {
            self.reschedule(name);
        }
        Some(result)
    }

    /// Gives the queue an earlier check in the schedule if it needs one.
    fn reschedule(&mut self, name: &GroupQueue) {
        let Some(entry) = self.queues.get_mut(name) else { return };
        let Some(at) = entry.earlier_check() else { return };
        if let Some(before) = entry.check_at.replace(at) {
            self.schedule.remove(&(before, name.clone()));
        }
        self.schedule.insert((at, name.clone()));
    }

    fn unschedule(&mut self, name: &GroupQueue) {
        if let Some(at) = self.queues.get_mut(name).and_then(|it| it.check_at.take()) {
            self.schedule.remove(&(at, name.clone()));
        }
    }
}

#[cfg(test)]
mod tests;
