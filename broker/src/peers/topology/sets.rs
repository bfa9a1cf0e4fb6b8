//! Makes a topic's broker sets of its declaration and its route. Pure.
//!
//! A declared set counts until it is retired, however long it is away. Otherwise its message groups would move.

use catalog::Settings;
use catalog::declaration::{Declaration, Placement};
use proto::body::{BrokerData, QueueData, SetState, TopicRouteData};
use proto::{MASTER_ID, Millis};
use queues::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a replica that has left stays in routes. For an SDK each change of the list means a new connection.
const REPLICA_REMEMBERED: Millis = 600_000;

/// A broker set's part of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerSet {
    pub name: String,
    /// 0 if its permission forbids that.
    pub read_queues: i32,
    pub write_queues: i32,
    pub master: Option<String>,
    /// The registered replicas, the master first. Of a set that is away: those that it has had.
    pub replicas: Vec<String>,
    /// False if only the declaration knows it.
    pub is_routed: bool,
}

/// Ordered by name.
pub type Sets = Arc<[BrokerSet]>;

/// `own` stands in while no nameserver knows the topic.
pub(super) fn of_topic(
    declaration: &Declaration,
    topic: &str,
    routed: &[BrokerSet],
    own: Option<BrokerSet>,
    replicas: &Replicas,
) -> Sets {
    let known = routed.iter().cloned().chain(own.filter(|_| routed.is_empty()));
    let mut sets: BTreeMap<String, BrokerSet> = known.map(|set| (set.name.clone(), set)).collect();
    let declared = declaration.topic(topic).filter(|_| !declaration.is_detached);
    for (name, placement) in declared.into_iter().flat_map(|it| declaration.placements(it)) {
        let away =
            || BrokerSet { name: name.into(), replicas: replicas.of(name).cloned().collect(), ..Default::default() };
        let set = sets.entry(name.to_owned()).or_insert_with(away);
        // An operator may have taken a permission away in the nameservers, or in the set's configuration.
        let permitted = |routed: i32, declared| if set.master.is_some() && routed == 0 { 0 } else { declared };
        (set.read_queues, set.write_queues) =
            (permitted(set.read_queues, placement.readable()), permitted(set.write_queues, placement.writable()));
    }
    sets.retain(|name, _| !declaration.is_retired(name));
    for set in sets.values_mut().filter(|set| declaration.state(&set.name) == Some(SetState::Retiring)) {
        set.write_queues = 0;
    }
    sets.into_values().collect()
}

/// This replica stands for its master, to which it forwards.
pub(super) fn own(replica: &Replica, settings: &Settings, topic: &str) -> Option<BrokerSet> {
    let mut placement = Placement::of(settings.topics.config(topic)?);
    placement.perm &= replica.live().broker_permission;
    Some(BrokerSet {
        name: replica.config.broker_name.clone(),
        read_queues: placement.readable(),
        write_queues: placement.writable(),
        master: Some(replica.address.clone()),
        replicas: vec![replica.address.clone()],
        is_routed: true,
    })
}

pub(super) fn of_route(route: TopicRouteData) -> Vec<BrokerSet> {
    let set = |QueueData { broker_name: name, read_queue_nums: read, write_queue_nums: write, perm, .. }| {
        let has_them = |set: &&BrokerData| set.broker_name == name && !set.broker_addrs.is_empty();
        let addresses = &route.broker_datas.iter().find(has_them)?.broker_addrs;
        let placement = Placement { read, write, perm, ..Placement::default() };
        let (master, replicas) = (addresses.get(&MASTER_ID).cloned(), addresses.values().cloned().collect());
        Some(BrokerSet {
            name,
            read_queues: placement.readable(),
            write_queues: placement.writable(),
            master,
            replicas,
            is_routed: true,
        })
    };
    route.queue_datas.into_iter().filter_map(set).collect()
}

/// The replicas that any route has named: by address, their set and when that was.
#[derive(Default)]
pub(super) struct Replicas(BTreeMap<String, (String, Millis)>);

impl Replicas {
    pub(super) fn note(&mut self, now: Millis, routed: &[BrokerSet]) {
        for set in routed {
            self.0.extend(set.replicas.iter().map(|address| (address.clone(), (set.name.clone(), now))));
        }
        self.0.retain(|_, (_, last_seen)| now < *last_seen + REPLICA_REMEMBERED);
    }

    pub(super) fn of<'a>(&'a self, set: &'a str) -> impl Iterator<Item = &'a String> {
        self.0.iter().filter(move |(_, (name, _))| name == set).map(|(address, _)| address)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }
}
