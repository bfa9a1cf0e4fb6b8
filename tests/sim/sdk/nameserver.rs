//! A nameserver that routes the topic of message groups, and those of the ledger. It starts empty, and brokers register
//! one after another.

use super::QUEUES;
use crate::broker::Broker;
use crate::ctx::{NodeId, SimContext};
use crate::net::ConnId;
use crate::packet::{Packet, SetId};
use crate::records::Topic;
use proto::body::{BrokerData, QueueData, TopicRouteData};
use proto::code::response;
use proto::remoting::Frame;
use proto::{BrokerId, MASTER_ID};
use std::collections::BTreeSet;

/// In so many of 1,000 ticks a live broker registers that is not registered.
const REGISTRATIONS: u64 = 8;

pub struct Nameserver {
    node: NodeId,
    down_until: u64,
    lives: u32,
    registered: BTreeSet<usize>,
    has_known_all_sets: bool,
}

impl Nameserver {
    pub fn new(node: NodeId) -> Nameserver {
        Nameserver { node, down_until: 0, lives: 0, registered: BTreeSet::new(), has_known_all_sets: false }
    }

    /// Before that the topic is still being created, and message groups would move.
    pub fn has_known_all_sets(&self) -> bool {
        self.has_known_all_sets
    }

    pub fn restart(&mut self, ctx: &mut SimContext) {
        if self.has_known_all_sets {
            ctx.say(self.node, format_args!("restarts"));
            ctx.hang_up(self.node);
            ctx.net.hosts[self.node.0].life = None;
            self.down_until = ctx.now + ctx.rng.between(10_000, 1_500_000);
            self.registered.clear();
        }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext, brokers: &[Broker]) {
        if ctx.now < self.down_until {
            return;
        }
        if ctx.net.hosts[self.node.0].life.is_none() {
            self.lives += 1;
            ctx.net.hosts[self.node.0].life = Some(self.lives);
        }
        for broker in brokers {
            if broker.process.is_none() {
                self.registered.remove(&broker.index);
            } else if self.lives == 1 || ctx.rng.chance(REGISTRATIONS) {
                self.registered.insert(broker.index);
            }
        }
        self.has_known_all_sets |= ctx.sets().all(|set| self.master(brokers, set).is_some());
    }

    fn master<'a>(&self, brokers: &'a [Broker], set: SetId) -> Option<&'a Broker> {
        let registered = brokers.iter().filter(|broker| broker.set == set && self.registered.contains(&broker.index));
        registered.filter(|broker| broker.leads().is_some()).max_by_key(|broker| broker.leads())
    }

    pub fn answer(&self, ctx: &mut SimContext, brokers: &[Broker], conn: ConnId, question: &Frame) {
        let (mut route, topic) = (TopicRouteData::default(), question.ext.get("topic").unwrap_or_default());
        for set in ctx.sets() {
            let Some(master) = self.master(brokers, set) else { continue };
            let id = |broker: &Broker| {
                if broker.index == master.index { MASTER_ID } else { BrokerId(broker.index as i64 + 1) }
            };
            let replicas = self.registered.iter().map(|index| &brokers[*index]).filter(|broker| broker.set == set);
            let broker_addrs = replicas.map(|broker| (id(broker), ctx.address(broker.node))).collect();
            let broker_name = set.name().to_owned();
            route.broker_datas.push(BrokerData {
                broker_name: broker_name.clone(),
                broker_addrs,
                ..Default::default()
            });
            let queues = match Topic::named(topic) {
                Some(Topic::Fifo) => Some((QUEUES, QUEUES)),
                Some(Topic::Ledger) => master.queues_of(topic).map(|queues| (queues, queues)),
                _ => None,
            };
            route.queue_datas.extend(queues.map(|(read_queue_nums, write_queue_nums)| QueueData {
                broker_name,
                read_queue_nums,
                write_queue_nums,
                perm: 6,
                ..Default::default()
            }));
        }
        let answer = match !route.queue_datas.is_empty() {
            true => Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&route)),
            false => Frame::response(response::TOPIC_NOT_EXIST),
        };
        ctx.send(conn, self.node, Packet::Remoting(Box::new(answer.answering(question.opaque))));
    }
}
