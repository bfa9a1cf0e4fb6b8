//! What applications with message groups rely on, reported as `fifo`.
//!
//! - The acknowledged messages of a message group are first delivered in the order of their sends. It has one queue
//!   unless the topic changes.
//! - No two batches of a queue or a message group are worked on within the invisible time of the first. If the broker
//!   could know that the first has arrived, and no broker has failed and no master changed since, that holds for as
//!   long as the work takes.
//! - No queue with acknowledged messages stands.

use super::INVISIBLE_MS;
use crate::ctx::{NodeId, SimContext};
use crate::packet::SetId;
use proto::Epoch;
use std::collections::{BTreeMap, BTreeSet};

/// The numbers of these messages are above those of all other producers.
pub const FIRST_NUMBER: u32 = 1 << 30;
/// A replaced master may take so long to hear of that.
const DEPOSED_US: u64 = 1_000_000;
/// How long an answer, or the receive behind it, may be under way.
const UNDER_WAY_US: u64 = 100_000;
/// A lost answer mostly costs a receive's deadline or an invisible time, but eleven of these if no broker sees a sign
/// of the loss. Another loss may follow.
const LONGEST_STAND_US: u64 = 15_000 * INVISIBLE_MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Queue {
    pub set: SetId,
    pub id: i32,
}

#[derive(Clone, Copy)]
pub struct Message {
    pub number: u32,
    group: usize,
}

impl Message {
    pub fn group_name(self) -> String {
        format!("order-{}", self.group)
    }
}

pub struct Received {
    pub consumer: usize,
    pub queue: Queue,
    pub messages: Vec<u32>,
    pub is_unconfirmed: bool,
}

/// A batch on which a consumer still works.
struct Held {
    consumer: usize,
    queue: Queue,
    groups: BTreeSet<usize>,
    received_at: u64,
    /// Whether the consumer's next receive may have failed, so that no broker has learned of the arrival.
    is_unconfirmed: bool,
}

/// What a run has come across, so that a test can tell that it has tried something.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub acknowledged: usize,
    pub batches: usize,
    /// Batches that were kept beyond their invisible time.
    pub renewed: usize,
    /// Deliveries from another queue than that of their message group's last one.
    pub moved: usize,
}

#[derive(Default)]
pub struct Order {
    /// The group of each message, in the order of their numbers.
    groups: Vec<usize>,
    acknowledged: BTreeSet<u32>,
    /// Acknowledged messages that no consumer has had, and when they were acknowledged.
    awaited: BTreeMap<u32, u64>,
    /// By group, in the order of their first deliveries.
    delivered: BTreeMap<usize, Vec<u32>>,
    queues: BTreeMap<usize, Queue>,
    held: BTreeMap<usize, Held>,
    /// When a consumer last worked on each queue.
    worked_at: BTreeMap<Queue, u64>,
    /// Renewals of what was received before this time may have ended.
    brokers_troubled_until: u64,
    /// The newest epoch that a master of each set has had.
    epochs: BTreeMap<SetId, Epoch>,
    have_queues_changed: bool,
    /// The first message that was sent when each master knew that the topic is in all sets. The operator creates it in
    /// one set after the other, so earlier messages may have another queue.
    first_settled: Option<u32>,
    pub tally: Tally,
}

impl Order {
    pub fn new_message(&mut self, group: usize) -> Message {
        self.groups.push(group);
        Message { number: FIRST_NUMBER + self.groups.len() as u32 - 1, group }
    }

    pub fn acknowledged(&mut self, ctx: &mut SimContext, Message { number, group }: Message) {
        self.tally.acknowledged += 1;
        self.acknowledged.insert(number);
        if self.delivered.get(&group).is_none_or(|delivered| !delivered.contains(&number)) {
            self.awaited.insert(number, ctx.now);
        }
        self.verify_first_deliveries(ctx, group);
    }

    /// A broker dies or stands still for so many microseconds.
    pub fn broker_fails(&mut self, now: u64, lasts: u64) {
        self.brokers_troubled_until = self.brokers_troubled_until.max(now + lasts + DEPOSED_US);
    }

    pub fn master_has(&mut self, now: u64, set: SetId, epoch: Epoch) {
        let newest = self.epochs.entry(set).or_insert(epoch);
        if epoch > *newest {
            *newest = epoch;
            self.brokers_troubled_until = self.brokers_troubled_until.max(now);
        }
    }

    pub fn topic_is_everywhere(&mut self) {
        self.first_settled.get_or_insert(FIRST_NUMBER + self.groups.len() as u32);
    }

    pub fn queues_change(&mut self) {
        self.have_queues_changed = true;
    }

    pub fn link_was_troubled(&mut self, consumer: usize, at: u64) {
        for held in self.held.values_mut().filter(|held| held.consumer == consumer) {
            held.is_unconfirmed |= (held.received_at..held.received_at + UNDER_WAY_US).contains(&at);
        }
    }

    /// Returns the number of the batch.
    pub fn received(&mut self, ctx: &mut SimContext, received: Received) -> usize {
        let Received { consumer, queue, messages, is_unconfirmed } = received;
        let first = messages[0] - FIRST_NUMBER;
        ctx.say(host(ctx), format_args!("consumer-{consumer} gets {} from {queue:?}, first {first}", messages.len()));
        let groups = messages.iter().map(|number| self.groups[(number - FIRST_NUMBER) as usize]).collect();
        self.verify_that_nobody_else_holds(ctx, consumer, queue, &groups);
        for number in messages {
            let group = self.groups[(number - FIRST_NUMBER) as usize];
            let is_settled = self.first_settled.is_some_and(|first| number >= first);
            let before = if is_settled { self.queues.insert(group, queue).unwrap_or(queue) } else { queue };
            self.tally.moved += usize::from(before != queue);
            if before != queue && !self.have_queues_changed {
                ctx.fail("fifo", format!("group {group} is in {before:?} and in {queue:?}"));
            }
            self.awaited.remove(&number);
            let delivered = self.delivered.entry(group).or_default();
            if !delivered.contains(&number) {
                delivered.push(number);
                self.verify_first_deliveries(ctx, group);
            }
        }
        self.tally.batches += 1;
        let held = Held { consumer, queue, groups, received_at: ctx.now, is_unconfirmed };
        self.held.insert(self.tally.batches, held);
        self.tally.batches
    }

    /// A consumer has done its work on all but so many messages of a batch.
    pub fn has_left(&mut self, ctx: &SimContext, batch: usize, messages: usize) {
        if messages == 0
            && let Some(held) = self.held.remove(&batch)
        {
            self.tally.renewed += usize::from(ctx.now > held.received_at + 1_000 * INVISIBLE_MS);
            self.worked_at.insert(held.queue, ctx.now);
        }
    }

    fn verify_first_deliveries(&self, ctx: &mut SimContext, group: usize) {
        let delivered = self.delivered.get(&group).into_iter().flatten();
        let acknowledged: Vec<_> = delivered.filter(|number| self.acknowledged.contains(number)).collect();
        if let Some(pair) = acknowledged.windows(2).find(|pair| pair[0] > pair[1]) {
            let [first, second] = [pair[0] - FIRST_NUMBER, pair[1] - FIRST_NUMBER];
            ctx.fail("fifo", format!("message {first} of group {group} is delivered before message {second}"));
        }
    }

    fn verify_that_nobody_else_holds(
        &self,
        ctx: &mut SimContext,
        consumer: usize,
        queue: Queue,
        groups: &BTreeSet<usize>,
    ) {
        for held in self.held.values().filter(|held| held.queue == queue || !held.groups.is_disjoint(groups)) {
            let has_run_out = ctx.now + UNDER_WAY_US + skew_us(ctx) >= held.received_at + 1_000 * INVISIBLE_MS;
            let may_be_unrenewed = held.is_unconfirmed || self.brokers_troubled_until > held.received_at;
            if has_run_out && may_be_unrenewed {
                continue;
            }
            let (holder, age_ms) = (held.consumer, (ctx.now - held.received_at) / 1_000);
            ctx.fail(
                "fifo",
                format!("consumer-{consumer} gets {queue:?}, which consumer-{holder} has held for {age_ms} ms"),
            );
        }
    }

    pub fn verify_that_no_queue_stands(&self, ctx: &mut SimContext) {
        for (number, acknowledged_at) in &self.awaited {
            let queue = self.queues.get(&self.groups[(number - FIRST_NUMBER) as usize]);
            // The queue of a group that was never delivered is not known. After a change one waits for others.
            let is_meant = |other: &Queue| self.have_queues_changed || queue.is_none_or(|queue| queue == other);
            let worked_at = self.worked_at.iter().filter(|(other, _)| is_meant(other)).map(|(_, time)| *time);
            let since = worked_at.fold(*acknowledged_at, u64::max);
            if ctx.now > since + LONGEST_STAND_US && !self.held.values().any(|held| is_meant(&held.queue)) {
                let number = number - FIRST_NUMBER;
                return ctx.fail(
                    "fifo",
                    format!("message {number} waits in {queue:?}, which nobody has had since {since} µs"),
                );
            }
        }
    }

    /// Whether every acknowledged message was delivered.
    pub fn is_drained(&self) -> bool {
        self.awaited.is_empty()
    }
}

/// The invisible time is kept by the wall clock, so a successor whose clock is ahead ends it earlier.
fn skew_us(ctx: &SimContext) -> u64 {
    let clocks = (0..ctx.profile.brokers()).map(|index| ctx.wall(ctx.broker(index)));
    1_000 * (clocks.clone().max().unwrap_or(0) - clocks.min().unwrap_or(0)) as u64
}

fn host(ctx: &SimContext) -> NodeId {
    NodeId(ctx.profile.nodes() - super::HOSTS.len())
}
