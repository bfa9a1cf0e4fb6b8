//! Consumers that want a queue of [`crate::records::Topic::Read`] for themselves: two that compete for each queue's
//! lock, and those of a group that pops in order.

use crate::ctx::{NodeId, SimContext};
use crate::packet::{Packet, SetId};
use crate::records::QUEUES;

/// The shortest time between two turns.
const PAUSE_US: u64 = 100_000;
/// A consumer may keep its lock for longer than a failover takes.
const LONGEST_HOLD_US: u64 = 8_000_000;
/// Of 1,000 messages that are popped in order so many are not acknowledged.
const ABANDONS: u64 = 150;

/// One consumer's wish for a lock. Each has a client id of its own, so that a late request affects no later claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    pub queue: usize,
    pub client: usize,
}

/// A message that was popped in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub queue: usize,
    pub offset: i64,
    /// The master's wall clock in ms.
    pub pop_time: i64,
}

#[derive(Clone, Copy, Debug)]
pub enum OrderlyRequest {
    Lock(Claim),
    Unlock(Claim),
    Pop { queue: usize },
    Ack(Receipt),
}

/// Only a success is answered.
#[derive(Clone, Copy, Debug)]
pub enum OrderlyAnswer {
    Locked(Claim),
    Unlocked(Claim),
    Popped(Receipt),
}

#[derive(Debug)]
struct Rival {
    claim: Claim,
    /// `None` while it asks for the lock.
    holds_until: Option<u64>,
}

const RIVALS: usize = 2 * QUEUES;

#[derive(Debug)]
pub struct OrderlyConsumers {
    node: NodeId,
    set: SetId,
    rivals: [Rival; RIVALS],
    turn: usize,
    next_turn_at: u64,
}

impl OrderlyConsumers {
    pub fn new(node: NodeId, set: SetId) -> OrderlyConsumers {
        let rival = |client| Rival { claim: Claim { queue: client % QUEUES, client }, holds_until: None };
        OrderlyConsumers { node, set, rivals: std::array::from_fn(rival), turn: 0, next_turn_at: 0 }
    }

    pub fn work(&mut self, ctx: &mut SimContext, master: NodeId) {
        if ctx.now < self.next_turn_at || !ctx.profile.java.is_empty() {
            return;
        }
        self.next_turn_at = ctx.now + PAUSE_US;
        self.turn = (self.turn + 1) % RIVALS;
        let Rival { claim, holds_until } = self.rivals[self.turn];
        match holds_until {
            None => self.ask(ctx, master, OrderlyRequest::Lock(claim)),
            Some(until) if ctx.now < until => {}
            Some(_) => {
                ctx.truth(self.set).gives_up_lock(claim);
                self.ask(ctx, master, OrderlyRequest::Unlock(claim));
            }
        }
        self.ask(ctx, master, OrderlyRequest::Pop { queue: claim.queue });
    }

    pub fn on_answer(&mut self, ctx: &mut SimContext, broker: NodeId, answer: OrderlyAnswer) {
        match answer {
            OrderlyAnswer::Locked(claim) => match self.rival_with(claim) {
                Some(rival) => _ = rival.holds_until.get_or_insert(ctx.now + ctx.rng.below(LONGEST_HOLD_US)),
                // A late request would block the queue for a minute.
                None => self.ask(ctx, broker, OrderlyRequest::Unlock(claim)),
            },
            OrderlyAnswer::Unlocked(claim) => {
                if let Some(rival) = self.rival_with(claim) {
                    *rival = Rival { claim: Claim { client: claim.client + RIVALS, ..claim }, holds_until: None };
                }
            }
            OrderlyAnswer::Popped(_) if ctx.rng.chance(ABANDONS) => {}
            OrderlyAnswer::Popped(receipt) => {
                ctx.truth(self.set).consumes_in_order(receipt);
                self.ask(ctx, broker, OrderlyRequest::Ack(receipt));
            }
        }
    }

    fn rival_with(&mut self, claim: Claim) -> Option<&mut Rival> {
        self.rivals.iter_mut().find(|rival| rival.claim == claim)
    }

    fn ask(&self, ctx: &mut SimContext, broker: NodeId, request: OrderlyRequest) {
        ctx.datagram(self.node, broker, Packet::OrderlyRequest(request));
    }
}
