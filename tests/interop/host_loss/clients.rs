//! The kinds of application: a producer and a consumer of one library, on a topic of their own.

use super::flow::{Application, Flow, LONG_REST, Order, QUEUES, REST};
use super::own_client::OwnClient;
use baton_tests::cluster::Node;
use baton_tests::proxy::Mqproxy;
use baton_tests::sdk::{Client, Driver, Fields, Language, Library, Remoting};
use baton_tests::{Cluster, TIMEOUT, queries, wait_until};
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Copy)]
pub struct Kind {
    pub name: &'static str,
    library: Library,
    /// The driver's command that starts the consumer.
    consumer: &'static str,
    order: Order,
    /// For the driver. Empty for a client with its default settings.
    pub settings: Fields<'static>,
}

const JAVA: Library = Library::Remoting(Remoting::Java);

const fn plain(name: &'static str, library: Library) -> Kind {
    Kind { name, library, consumer: "push", order: Order::OfEachQueue, settings: &[] }
}

pub const JAVA_REMOTING: [Kind; 3] = [
    plain("Java remoting: sync, push", JAVA),
    Kind { consumer: "pop", order: Order::None, ..plain("Java remoting: async, pop", JAVA) },
    Kind { consumer: "orderly", order: Order::Total, ..plain("Java remoting: ordered, orderly", JAVA) },
];
/// Has the settings that docs/FAILOVER.md gives for clients without a proxy.
pub const JAVA_TUNED: Kind = Kind {
    settings: &[("routes", "1"), ("lookup", "0.5"), ("timeout", "1")],
    ..plain("Java remoting: sync, push, short timeouts", JAVA)
};
pub const GO_REMOTING: Kind = plain("Go remoting", Library::Remoting(Remoting::Go));
pub const JAVA_GRPC: Kind = plain("Java gRPC", Library::Newest(Language::Java));
pub const GO_GRPC: Kind = plain("Go gRPC", Library::Newest(Language::Go));
pub const PYTHON_GRPC: Kind = plain("Python gRPC", Library::Newest(Language::Python));
pub const NODE_GRPC: Kind = plain("Node.js gRPC", Library::Newest(Language::Node));
pub const OWN_CLIENT: &str = "Baton's client";

/// The addresses that applications are given.
pub struct Entrance {
    /// Begins the names of their topics.
    pub name: String,
    pub nameservers: String,
    pub grpc: String,
    /// The pause of their producers after each send.
    pub rest: Duration,
}

impl Entrance {
    pub fn through(proxy: &Mqproxy) -> Entrance {
        Entrance { name: "proxied".into(), nameservers: proxy.remoting.clone(), grpc: proxy.grpc.clone(), rest: REST }
    }

    /// The SDKs that take only one endpoint get the broker `first`.
    pub fn direct(name: String, cluster: &Cluster, first: usize) -> Entrance {
        let brokers = cluster.brokers.iter().cycle().skip(first).take(cluster.brokers.len());
        let grpc = Vec::from_iter(brokers.map(|broker| broker.address.as_str())).join(";");
        Entrance { name, nameservers: cluster.nameserver_list(), grpc, rest: LONG_REST }
    }
}

impl Kind {
    pub fn is_remoting(&self) -> bool {
        matches!(self.library, Library::Remoting(_))
    }
}

/// Starts an application of each kind that this machine can have. Those of one library share a process.
pub fn start(cluster: &Cluster, entrance: &Entrance, kinds: &[Kind], producer_fields: Fields) -> Vec<Flow> {
    let topics: Vec<_> = (0..kinds.len()).map(|number| format!("{}-{number}", entrance.name)).collect();
    // RocketMQ's slaves fetch topics every 10 s, and so get all of these at once.
    topics.iter().for_each(|topic| cluster.create_topic(topic, QUEUES));
    topics.iter().for_each(|topic| cluster.create_topic_everywhere(topic, QUEUES));
    let mut drivers: Vec<Arc<Driver>> = Vec::new();
    let mut applications = Vec::new();
    for (kind, topic) in kinds.iter().zip(&topics) {
        let running = drivers.iter().find(|driver| driver.library == kind.library).cloned();
        let Some(driver) = running.or_else(|| kind.library.driver()) else { continue };
        if kind.consumer == "pop" {
            let_pop(cluster, topic);
        }
        let endpoints = if kind.is_remoting() { &entrance.nameservers } else { &entrance.grpc };
        let client = |command, more: Fields| {
            let started =
                driver.client(command, endpoints, topic, &[&[("group", topic.as_str())], kind.settings, more].concat());
            started.unwrap_or_else(|why| panic!("{}, {command}: {why}", kind.name))
        };
        let consumer = client(kind.consumer, &[]);
        let producer = client("producer", producer_fields);
        applications.push((kind, topic, Driven { driver: driver.clone(), producer, consumer, order: kind.order }));
        drivers.push(driver);
    }
    // The load begins last, because it would slow down the start of the others.
    let flows = applications.into_iter();
    flows
        .map(|(kind, topic, driven)| Flow::start(kind.name, topic, kind.order, entrance.rest, Arc::new(driven)))
        .collect()
}

/// Starts Baton's own client, without a proxy.
pub fn start_own(cluster: &Cluster) -> Flow {
    let topic = "own";
    cluster.create_topic_everywhere(topic, QUEUES);
    Flow::start(
        OWN_CLIENT,
        topic,
        Order::OfEachQueue,
        REST,
        Arc::new(OwnClient::start(&cluster.nameserver_list(), topic)),
    )
}

/// Makes the group with the topic's name pop. Baton's slaves refuse the request and copy the mode. RocketMQ's take it.
fn let_pop(cluster: &Cluster, topic: &str) {
    cluster.create_group(topic);
    let accepts =
        |broker: &&Node| queries::let_pop(&broker.address, topic, topic).is_ok_and(|answer| answer.code == queries::OK);
    wait_until("the master sets the mode", TIMEOUT, || cluster.brokers.iter().filter(accepts).count() > 0);
}

struct Driven {
    driver: Arc<Driver>,
    producer: Client,
    consumer: Client,
    order: Order,
}

impl Application for Driven {
    fn send(&self, body: &str) -> Result<(), String> {
        let way: Fields = match self.order {
            Order::None => &[("async", "true")],
            Order::OfEachQueue => &[],
            Order::Total => &[("group", "one")],
        };
        self.producer.call("send", &[&[("body", body)], way].concat()).map(drop)
    }

    fn receive(&self, within: Duration) -> Option<String> {
        self.consumer.delivery(within).map(|delivery| delivery.body)
    }

    fn kill(&self) {
        self.driver.kill();
    }
}
