//! Applications that send and receive message groups with gRPC SDKs, through proxies, in a cluster of two sets. The
//! brokers' gRPC front end is the real one. SDKs, proxies and the nameserver are models.
//!
//! `link` carries calls, `producer` and `consumer` behave as the SDKs do, and `order` has the checks. The brokers'
//! faults come from the schedule. Those of connections, proxy and nameserver are drawn here.
//!
//! `proxied_producer` adds a remoting producer for each set, behind the real decisions of `mqproxy` (`proxy`).

pub mod consumer;
pub mod link;
pub mod nameserver;
mod order;
mod producer;
pub mod proxied_producer;
pub mod proxy;
pub mod seeds;

pub use link::{Call, GrpcFrame};
pub use order::{FIRST_NUMBER, Tally};

use crate::broker::Broker;
use crate::ctx::{NodeId, SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::{Incoming, Port};
use crate::packet::{Packet, SetId};
use crate::records::Topic;
use consumer::Consumer;
use link::{Entrance, Link, Sdk};
use nameserver::Nameserver;
use order::Order;
use producer::Producer;
use proto::body::SubscriptionGroupConfig;
use proto::code::{request, response};
use proto::header::CreateTopicRequest;
use proto::remoting::Frame;
use proxied_producer::ProxiedProducer;
use std::collections::BTreeSet;

/// The names of the host of all applications, and of the nameserver's.
pub const HOSTS: [&str; 2] = ["G1", "N1"];
pub const NAMESERVER: &str = "N1:9876";
/// `defaultInvisibleTimeMills`.
pub const INVISIBLE_MS: u64 = 10_000;
const GROUP: &str = "fifo";
/// Queues of the topic in each set.
const QUEUES: i32 = 2;
const CLIENTS_OF_EACH_KIND: usize = 3;
/// Topics and groups that the operator creates in each set.
const CREATIONS: usize = 3;
const TICK_US: u64 = 10_000;
/// Of 1,000 seconds so many have a restart of the proxy, one of the nameserver, and a break of a client's connections.
const PROXY_RESTARTS: u64 = 60;
const NAMESERVER_RESTARTS: u64 = 60;
const BREAKS: u64 = 200;
/// So many have a change of the queues in one set, in the half of the runs that have any.
const CHANGES: u64 = 100;

pub struct Applications {
    host: NodeId,
    nameserver: Nameserver,
    /// The requests by which the operator has created topic and group, numbered through all sets.
    created: BTreeSet<i32>,
    producers: Vec<(Link, Producer)>,
    consumers: Vec<(Link, Consumer)>,
    proxied: Vec<ProxiedProducer>,
    pub order: Order,
    changes_queues: bool,
    ticks: u64,
}

impl Applications {
    /// `host` is the first of the [`HOSTS`].
    pub fn start(ctx: &mut SimContext, host: NodeId) -> Applications {
        let link = |name: &str, number: usize, sdk: Sdk| {
            let entrance = if number == 0 { Entrance::Nginx } else { Entrance::Mqproxy };
            Link::new(host, format!("{name}-{number}"), sdk, entrance)
        };
        let producer = |number| (link("producer", number, Sdk::Java), Producer::new(number));
        ctx.net.hosts[host.0].life = Some(0);
        ctx.timer(host, TICK_US, Timer::Client);
        let proxied = ctx.sets().map(|set| ProxiedProducer::new(ctx, host, set)).collect();
        let consumer = |number| {
            let sdk = ctx.rng.pick(&[Sdk::Java, Sdk::Java, Sdk::Python, Sdk::Go]);
            let sdk = if ctx.is(Mutant::HidesLostAnswers) { Sdk::Java } else { sdk };
            (link("consumer", number, sdk), Consumer::new(ctx, number))
        };
        Applications {
            host,
            nameserver: Nameserver::new(NodeId(host.0 + 1)),
            created: BTreeSet::new(),
            producers: (0..CLIENTS_OF_EACH_KIND).map(producer).collect(),
            consumers: (0..CLIENTS_OF_EACH_KIND).map(consumer).collect(),
            proxied,
            order: Order::default(),
            changes_queues: ctx.mutant.map_or_else(|| ctx.rng.chance(500), Mutant::is_in_layouts),
            ticks: 0,
        }
    }

    pub fn is_at(&self, node: NodeId) -> bool {
        node >= self.host
    }

    fn links(&mut self) -> impl Iterator<Item = &mut Link> {
        let producers = self.producers.iter_mut().map(|(link, _)| link);
        producers.chain(self.consumers.iter_mut().map(|(link, _)| link))
    }

    pub fn on_incoming(
        &mut self,
        ctx: &mut SimContext,
        brokers: &[Broker],
        node: NodeId,
        conn: u64,
        incoming: Incoming,
    ) {
        if node == self.host && self.proxied.iter_mut().any(|producer| producer.proxy.on_incoming(ctx, conn, &incoming))
        {
            return;
        }
        match incoming {
            Incoming::Data(Packet::Remoting(question)) if node != self.host => {
                self.nameserver.answer(ctx, brokers, conn, &question);
            }
            _ if node != self.host => {}
            Incoming::Data(Packet::Remoting(answer)) => {
                self.created.extend((answer.code == response::SUCCESS).then_some(answer.opaque));
                ctx.close(conn, node);
            }
            incoming => {
                self.links().for_each(|link| link.on_incoming(ctx, conn, &incoming));
                self.work(ctx);
            }
        }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext, brokers: &[Broker]) {
        ctx.timer(self.host, TICK_US, Timer::Client);
        self.ticks += 1;
        let is_new_second = self.ticks.is_multiple_of(1_000_000 / TICK_US);
        if self.created.len() < CREATIONS * ctx.profile.sets {
            return if is_new_second {
                self.create_topic_and_group(ctx, brokers)
            };
        }
        self.nameserver.on_tick(ctx, brokers);
        self.proxied.iter_mut().for_each(|producer| producer.on_tick(ctx));
        for broker in brokers {
            broker.leads().into_iter().for_each(|epoch| self.order.master_has(ctx.now, broker.set, epoch));
        }
        let has_whole_layout = |broker: &&Broker| sets_of_layout(broker) == Some(ctx.profile.sets);
        let informed = brokers.iter().filter(|broker| broker.leads().is_some()).filter(has_whole_layout);
        if informed.map(|master| master.set).collect::<BTreeSet<_>>().len() == ctx.profile.sets {
            self.order.topic_is_everywhere();
        }
        if is_new_second && ctx.now < ctx.profile.faults_until {
            self.strike(ctx);
            self.change_queues(ctx, brokers);
        }
        if is_new_second {
            self.order.verify_that_no_queue_stands(ctx);
        }
        if self.nameserver.has_known_all_sets() {
            self.links().for_each(|link| link.on_tick(ctx));
            self.work(ctx);
        }
    }

    fn work(&mut self, ctx: &mut SimContext) {
        for (link, producer) in &mut self.producers {
            producer.work(ctx, link, &mut self.order);
        }
        for (link, consumer) in &mut self.consumers {
            consumer.work(ctx, link, &mut self.order);
        }
    }

    fn strike(&mut self, ctx: &mut SimContext) {
        if ctx.rng.chance(PROXY_RESTARTS) {
            let back_at = ctx.now + ctx.rng.between(50_000, 2_000_000);
            ctx.say(self.host, format_args!("mqproxy restarts"));
            self.links().filter(|link| link.entrance == Entrance::Mqproxy).for_each(|link| link.cut(ctx, back_at));
        }
        if ctx.rng.chance(NAMESERVER_RESTARTS) {
            self.nameserver.restart(ctx);
        }
        if ctx.rng.chance(BREAKS) {
            let (host, now) = (self.host, ctx.now);
            let number = ctx.rng.below(2 * CLIENTS_OF_EACH_KIND as u64) as usize;
            let link = self.links().nth(number).expect("a client");
            ctx.say(host, format_args!("the connections of {} break", link.client_id));
            link.cut(ctx, now);
        }
    }

    /// A set gets up to all of its queues for sends, or none as if it retired.
    fn change_queues(&mut self, ctx: &mut SimContext, brokers: &[Broker]) {
        let masters: Vec<&Broker> = brokers.iter().filter(|broker| broker.leads().is_some()).collect();
        if !self.changes_queues || masters.is_empty() || !ctx.rng.chance(CHANGES) {
            return;
        }
        let master = ctx.rng.pick(&masters);
        let fewest = u64::from(master.set == SetId(0));
        let topic = CreateTopicRequest {
            topic: Topic::Fifo.name().to_owned(),
            read_queue_nums: QUEUES,
            write_queue_nums: (fewest + ctx.rng.below(QUEUES as u64 + 1 - fewest)) as i32,
            perm: 6,
            ..CreateTopicRequest::default()
        };
        ctx.say(self.host, format_args!("set {} is to have {} queues", master.set.name(), topic.write_queue_nums));
        self.order.queues_change();
        let conn = ctx.connect(self.host, master.node, Port::Main);
        let request = Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&topic);
        ctx.send(conn, self.host, Packet::Remoting(Box::new(Frame { opaque: 0, ..request })));
    }

    fn create_topic_and_group(&mut self, ctx: &mut SimContext, brokers: &[Broker]) {
        let topic = CreateTopicRequest {
            topic: Topic::Fifo.name().to_owned(),
            read_queue_nums: QUEUES,
            write_queue_nums: QUEUES,
            perm: 6,
            attributes: Some("+message.type=FIFO".to_owned()),
            ..CreateTopicRequest::default()
        };
        let group = SubscriptionGroupConfig {
            group_name: GROUP.to_owned(),
            consume_message_orderly: true,
            ..Default::default()
        };
        let proxied = CreateTopicRequest {
            topic: Topic::Proxied.name().to_owned(),
            // Otherwise the brokers would hide what the proxy repeats wrongly.
            attributes: Some("+deduplicateSends=false".to_owned()),
            ..topic.clone()
        };
        let requests: [Frame; CREATIONS] = [
            Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&proxied),
            Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&topic),
            Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group)),
        ];
        for master in brokers.iter().filter(|broker| broker.leads().is_some()) {
            let SetId(set) = master.set;
            for (opaque, request) in ((CREATIONS * set) as i32..).zip(requests.clone()) {
                let conn = ctx.connect(self.host, master.node, Port::Main);
                ctx.send(conn, self.host, Packet::Remoting(Box::new(Frame { opaque, ..request })));
            }
        }
    }
}

/// Over how many sets a broker would spread the message groups.
fn sets_of_layout(broker: &Broker) -> Option<usize> {
    let settings = broker.process.as_ref()?.service.embedded.catalog().settings();
    Some(settings.declaration.topic(Topic::Fifo.name())?.layouts.last()?.queues.len())
}
