//! A consumer of a set's queues, which it reads in turn: from the master, and now and then from a slave. It commits its
//! offsets and sometimes starts again from there. Now and then it creates a topic, as an operator would. It pops
//! another topic, and its host also runs the orderly consumers.

use crate::ctx::{NodeId, SimContext, Timer};
use crate::orderly::OrderlyConsumers;
use crate::packet::{Packet, SetId};
use crate::popper::Popper;
use crate::records::QUEUES;

const TIMEOUT_US: u64 = 1_000_000;
const COMMIT_US: u64 = 400_000;
const CREATE_US: u64 = 1_500_000;
/// The average pause between two topics is at least this many pauses of a client.
const CREATE_PAUSES: u64 = 60;

/// How far the consumer is in one queue.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The queue offset at which the consumer continues. `None`: it first asks the master for its group's offset.
    position: Option<i64>,
    commit_at: u64,
}

#[derive(Debug)]
pub struct Consumer {
    node: NodeId,
    set: SetId,
    /// The broker that the consumer takes for the master, counted from the set's first.
    guess: usize,
    queues: [Progress; QUEUES],
    /// The queue that it has asked about last.
    turn: usize,
    /// When the consumer asked, and whether it asked the broker that it takes for the master.
    asked: Option<(u64, bool)>,
    create_at: u64,
    topics: u32,
    popper: Popper,
    orderly: OrderlyConsumers,
}

impl Consumer {
    pub fn new(node: NodeId, set: SetId) -> Consumer {
        let (queues, popper) = (Default::default(), Popper::new(node, set));
        let orderly = OrderlyConsumers::new(node, set);
        Consumer { node, set, guess: 0, queues, turn: 0, asked: None, create_at: 0, topics: 0, popper, orderly }
    }

    pub fn on_timer(&mut self, ctx: &mut SimContext) {
        let now = ctx.now;
        if let Some((_, master)) = self.asked.take_if(|it| now >= it.0 + TIMEOUT_US) {
            self.guess += usize::from(master);
        }
        if self.asked.is_none() {
            self.ask(ctx);
        }
        let brokers = ctx.profile.brokers_of(self.set);
        let master = ctx.broker(brokers.start + self.guess % brokers.len());
        self.popper.work(ctx, master);
        self.orderly.work(ctx, master);
        let pause = ctx.profile.client_pause_us;
        let after = ctx.rng.between(pause, pause * 4);
        ctx.timer(self.node, after, Timer::Client);
    }

    fn ask(&mut self, ctx: &mut SimContext) {
        self.turn = (self.turn + 1) % QUEUES;
        let (now, queue) = (ctx.now, self.turn);
        let progress = &mut self.queues[queue];
        if ctx.rng.chance(2) {
            progress.position = None;
        }
        let brokers = ctx.profile.brokers_of(self.set);
        let count = brokers.len();
        let elsewhere = if ctx.rng.chance(100) { ctx.rng.below(count as u64) as usize } else { 0 };
        let master = ctx.broker(brokers.start + self.guess % count);
        let reader = ctx.broker(brokers.start + (self.guess + elsewhere) % count);
        self.asked = Some((now, progress.position.is_none() || reader == master));
        let Some(at) = progress.position else { return ctx.datagram(self.node, master, Packet::Query { queue }) };
        ctx.datagram(self.node, reader, Packet::Pull { queue, at });
        if now >= progress.commit_at {
            progress.commit_at = now + COMMIT_US;
            ctx.datagram(self.node, master, Packet::Commit { queue, offset: at });
        }
        if now >= self.create_at {
            self.create_at = now + ctx.rng.below(2 * CREATE_US.max(CREATE_PAUSES * ctx.profile.client_pause_us));
            self.topics += 1;
            ctx.datagram(self.node, master, Packet::Create { topic: self.topics });
        }
    }

    pub fn on_packet(&mut self, ctx: &mut SimContext, from: NodeId, packet: Packet) {
        let master = match packet {
            Packet::Pulled { queue, at, messages, next, moved, master } if self.queues[queue].position == Some(at) => {
                let truth = ctx.truth(self.set);
                match moved {
                    true => truth.consumer_moved(queue, at, next),
                    false => truth.consumed(queue, at, next, &messages),
                }
                self.queues[queue].position = Some(next);
                master
            }
            Packet::Committed { queue, offset, known: true, master } if self.queues[queue].position.is_none() => {
                self.queues[queue].position = Some(offset.unwrap_or(0));
                master
            }
            Packet::Committed { master, .. } => master,
            Packet::Popped(messages) => return self.popper.popped(ctx, from, messages),
            Packet::Kept(popped) => return self.popper.kept(ctx, from, popped),
            Packet::OrderlyAnswer(answer) => return self.orderly.on_answer(ctx, from, answer),
            _ => return,
        };
        let asked_master = self.asked.take().is_some_and(|it| it.1);
        self.guess += usize::from(asked_master && !master);
    }
}
