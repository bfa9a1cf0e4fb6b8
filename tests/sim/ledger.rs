//! Follows each acknowledged message from its producer to every group that is owed it, reported as `delivery`.
//!
//! Topics, queues and groups are created and deleted all through the run (`topic`), and files expire whatever the
//! groups have read. The groups pull, pop or receive by gRPC (`consumer`), directly or through a proxy (`calls`). Their
//! consumers come late, go away, and start again. The ledger knows only what clients are told.

mod calls;
mod consumer;
pub mod seeds;
mod topic;

use crate::broker::Broker;
use crate::ctx::{NodeId, SimContext, Timer};
use crate::net::{ConnId, Incoming};
use crate::packet::Packet;
use crate::sdk::nameserver::Nameserver;
use calls::Calls;
use proto::Offset;
use std::sync::atomic::Ordering;
use topic::LedgerTopic;

const TOPICS: usize = 3;
const TICK_US: u64 = 20_000;
/// After the last fault each group has all its messages within so many microseconds, also one that comes late.
const SETTLED_WITHIN_US: u64 = 200_000_000;

/// What a run has tried.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    /// Of owed messages, by [`consumer::Kind`] and [`calls::Route`].
    deliveries: [[usize; 2]; 3],
    deleted_topics: usize,
    deleted_groups: usize,
    added_queues: usize,
    /// Seconds in which a queue was empty because all its messages had expired.
    emptied: usize,
    /// Blocks and indexes that brokers have fetched for consumers.
    reads_of_packs: usize,
}

pub struct Ledger {
    host: NodeId,
    nameserver: Nameserver,
    calls: Calls,
    topics: Vec<LedgerTopic>,
    pub tally: Tally,
    ticks: u64,
}

impl Ledger {
    /// `host` is the first of [`crate::sdk::HOSTS`].
    pub fn start(ctx: &mut SimContext, host: NodeId) -> Ledger {
        ctx.net.hosts[host.0].life = Some(0);
        ctx.timer(host, TICK_US, Timer::Client);
        Ledger {
            host,
            nameserver: Nameserver::new(NodeId(host.0 + 1)),
            calls: Calls::new(ctx, host),
            topics: (0..TOPICS).map(|number| LedgerTopic::new(host, number)).collect(),
            tally: Tally::default(),
            ticks: 0,
        }
    }

    pub fn is_at(&self, node: NodeId) -> bool {
        node >= self.host
    }

    pub fn on_incoming(
        &mut self,
        ctx: &mut SimContext,
        brokers: &[Broker],
        node: NodeId,
        conn: ConnId,
        incoming: &Incoming,
    ) {
        if node == self.host {
            self.calls.on_incoming(ctx, conn, incoming);
            self.topics.iter_mut().for_each(|topic| topic.on_incoming(ctx, conn, incoming));
        } else if let Incoming::Data(Packet::Remoting(question)) = incoming {
            self.nameserver.answer(ctx, brokers, conn, question);
        }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext, brokers: &[Broker]) {
        ctx.timer(self.host, TICK_US, Timer::Client);
        self.ticks += 1;
        self.nameserver.on_tick(ctx, brokers);
        let master = brokers.iter().filter(|broker| broker.leads().is_some()).max_by_key(|broker| broker.leads());
        self.calls.on_tick(ctx, master.map(|master| master.node));
        let log_end = master.map_or(0, |master| master.disk.confirm);
        for topic in &mut self.topics {
            topic.work(ctx, &mut self.calls, &mut self.tally, log_end);
        }
        if self.ticks.is_multiple_of(1_000_000 / TICK_US) {
            self.verify(ctx, brokers);
            self.tally.reads_of_packs = ctx.buckets.iter().map(|it| it.reads_of_packs.load(Ordering::Relaxed)).sum();
            self.tally.emptied += self.topics.iter().filter(|it| master.is_some_and(|at| it.is_emptied(at))).count();
        }
    }

    fn verify(&self, ctx: &mut SimContext, brokers: &[Broker]) {
        let running = brokers.iter().filter_map(|broker| broker.process.as_ref());
        if let Some(skipped) = running.flat_map(|process| process.service.embedded.skips()).next() {
            ctx.fail("delivery", format!("a broker has moved a group on, and nobody has asked for it: {skipped:?}"));
        }
        let missing = self.topics.iter().find_map(LedgerTopic::missing);
        if let Some(missing) = missing.filter(|_| ctx.now >= ctx.profile.faults_until + SETTLED_WITHIN_US) {
            ctx.fail("delivery", missing);
        }
    }

    /// Whether each group has all that it is owed.
    pub fn is_settled(&self) -> bool {
        self.topics.iter().all(|topic| topic.missing().is_none())
    }

    /// From where on the log has messages for groups that have yet to read for the first time. Brokers keep these only
    /// for `fileReservedTime`.
    pub fn unprotected_from(&self, now: u64) -> Option<Offset> {
        self.topics.iter().filter_map(|topic| topic.unprotected_from(now)).min()
    }
}
