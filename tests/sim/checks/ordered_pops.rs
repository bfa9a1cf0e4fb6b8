//! A queue that is popped in order hands out nothing while a consumer has its last message, and never goes back behind
//! an answered acknowledgement.

use super::{Answerer, GroundTruth};
use crate::orderly::Receipt;

/// Longer than most failovers.
pub const ORDERED_INVISIBLE_MS: i64 = 3_000;

#[derive(Clone, Copy, Debug)]
struct Answered {
    master: Answerer,
    receipt: Receipt,
}

#[derive(Default)]
pub struct OrderedQueue {
    last_pop: Option<Answered>,
    /// By how many ms the clocks of the masters since the last pop were behind.
    pub(super) set_back: i64,
    last_ack: Option<Answered>,
    /// Consumers are done with the messages below this offset.
    consumed_to: i64,
}

impl OrderedQueue {
    /// What is hidden may then be visible earlier than its master said.
    pub(super) fn clock_is_set(&mut self) {
        self.last_pop = None;
    }
}

impl GroundTruth {
    /// The messages below `queue_begin` have expired.
    pub fn hands_out_in_order(&mut self, master: Answerer, receipt: Receipt, queue_begin: i64) {
        if !self.readers_are_promised() {
            return;
        }
        self.uses.popped_in_order += 1;
        let queue = &mut self.ordered_queues[receipt.queue];
        let binds = |earlier: &Answered| earlier.master.binds(master.epoch);
        let is_held = |pop: &Answered| {
            pop.receipt.offset >= queue.consumed_to.max(queue_begin)
                && receipt.pop_time + queue.set_back < pop.receipt.pop_time + ORDERED_INVISIBLE_MS
        };
        let held = queue.last_pop.filter(binds).filter(is_held);
        let acknowledged = queue.last_ack.filter(binds).filter(|ack| receipt.offset <= ack.receipt.offset);
        if queue.last_pop.is_none_or(|pop| pop.master.epoch <= master.epoch) {
            queue.set_back = self.pops.set_back_since(master);
            queue.last_pop = Some(Answered { master, receipt });
        }
        if let Some(pop) = held {
            self.fail("fifo", format!("epoch {} pops {receipt:?}, while a consumer has {pop:?}", master.epoch));
        } else if let Some(ack) = acknowledged {
            self.fail("fifo", format!("epoch {} pops {receipt:?} after the acknowledgement {ack:?}", master.epoch));
        }
    }

    pub fn consumes_in_order(&mut self, receipt: Receipt) {
        let queue = &mut self.ordered_queues[receipt.queue];
        queue.consumed_to = queue.consumed_to.max(receipt.offset + 1);
    }

    /// An acknowledgement that comes too late by the master's clock, `wall`, may have no effect.
    pub fn takes_ack_in_order(&mut self, master: Answerer, receipt: Receipt, wall: i64) {
        let queue = &mut self.ordered_queues[receipt.queue];
        let is_current = queue.last_pop.is_some_and(|pop| pop.receipt == receipt && pop.master.epoch == master.epoch);
        if is_current && wall < receipt.pop_time + ORDERED_INVISIBLE_MS {
            queue.last_ack = Some(Answered { master, receipt });
        }
    }
}
