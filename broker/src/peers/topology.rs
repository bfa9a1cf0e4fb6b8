//! Which broker sets have a topic, and where their replicas are. That comes from the nameservers, and outlasts them.
//! Begin with [`Topology::sets`]. [`view`] has the rules, and [`follow`] keeps views current that no client asks for.

pub(crate) mod follow;
mod view;

pub use view::{BrokerSet, Sets};

use crate::server::Server;
use crate::wire::{Handled, header, json};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, join_all};
use ha::Role;
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use parking_lot::Mutex;
use proto::Millis;
use proto::code::{request, response};
use proto::header::GetTopicConfigRequest;
use proto::remoting::Frame;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use view::{QueueCounts, View};

/// How long a replica that has left stays in routes. For an SDK each change of the list means a new connection.
const REPLICA_REMEMBERED: Millis = 600_000;
/// Topics whose sets are kept.
const MOST_TOPICS: usize = 20_000;
/// So many other brokers are asked what they remember of a topic, and each has so long to answer.
const PEERS_ASKED: usize = 4;
const PEER_TIMEOUT: Duration = Duration::from_millis(300);

/// How current the sets of a topic have to be.
#[derive(Clone, Copy)]
pub struct Freshness {
    /// An older view is checked first.
    oldest: Millis,
    /// After this wait for the nameservers the caller goes on with the older view.
    longest_wait: Duration,
}

impl Freshness {
    pub const USUAL: Freshness = Freshness { oldest: 3_000, longest_wait: Duration::from_millis(200) };
    /// For choosing the queue of a message group.
    pub const ORDERED: Freshness = Freshness { oldest: 1_000, longest_wait: Duration::from_millis(500) };
}

/// Why a topic has no sets.
#[derive(Clone, Copy, Debug)]
pub enum NoSets {
    TopicMissing,
    NoNameserver,
}

type Check = Shared<BoxFuture<'static, Result<Sets, NoSets>>>;

#[derive(Default)]
pub struct Topology {
    views: Mutex<BTreeMap<String, View>>,
    /// The checks that are under way. All who need one for a topic wait for the same.
    checks: Mutex<BTreeMap<String, Check>>,
    /// The topics to which this broker has sent message groups.
    ordered_topics: Mutex<BTreeSet<String>>,
    replicas: Mutex<BTreeMap<String, Registered>>,
}

/// A replica, by its address.
struct Registered {
    set: String,
    last_seen: Millis,
}

impl Topology {
    pub async fn sets(server: &Arc<Server>, topic: &str, freshness: Freshness) -> Result<Sets, NoSets> {
        let Some(view) = server.topology.view(topic) else { return check(server, topic).await };
        let now = monotonic_ms();
        let trusted_until = view.trusted_until(own_queues(&server.broker, topic), freshness.oldest);
        let is_trusted = now < trusted_until;
        // The check begins early, so that the calls of a busy topic never wait for it.
        if is_trusted && 4 * (trusted_until - now) > trusted_until - view.checked_at {
            return Ok(view.sets);
        }
        let checked = check(server, topic);
        if is_trusted || !view.is_answered {
            return Ok(view.sets);
        }
        tokio::time::timeout(freshness.longest_wait, checked).await.unwrap_or(Ok(view.sets))
    }

    /// For a client's route, which it keeps for half a minute.
    pub async fn newest_sets(server: &Arc<Server>, topic: &str) -> Result<Sets, NoSets> {
        let known = server.topology.view(topic);
        let checked = check(server, topic);
        let Some(view) = known else { return checked.await };
        tokio::time::timeout(Freshness::USUAL.longest_wait, checked).await.unwrap_or(Ok(view.sets))
    }

    /// Has the topic followed from now on, also if its type does not tell that it has message groups.
    pub fn has_message_groups(&self, topic: &str) {
        let mut topics = self.ordered_topics.lock();
        if !topics.contains(topic) && topics.len() < MOST_TOPICS {
            topics.insert(topic.to_owned());
        }
    }

    /// The addresses of a set's replicas, also of those that have lately left.
    pub fn addresses(&self, set: &BrokerSet) -> BTreeSet<String> {
        let replicas = self.replicas.lock();
        let remembered = replicas.iter().filter(|(_, replica)| replica.set == set.name).map(|(address, _)| address);
        remembered.chain(&set.replicas).cloned().collect()
    }

    pub fn all_addresses(&self) -> BTreeSet<String> {
        self.replicas.lock().keys().cloned().collect()
    }

    fn view(&self, topic: &str) -> Option<View> {
        self.views.lock().get(topic).cloned()
    }

    fn keep(&self, topic: &str, view: Option<View>) -> Result<Sets, NoSets> {
        let mut views = self.views.lock();
        let Some(view) = view else {
            views.remove(topic);
            self.ordered_topics.lock().remove(topic);
            return Err(NoSets::TopicMissing);
        };
        if views.len() >= MOST_TOPICS && !views.contains_key(topic) {
            views.pop_first();
        }
        let sets = view.sets.clone();
        views.insert(topic.to_owned(), view);
        Ok(sets)
    }

    fn remember_replicas(&self, now: Millis, routed: &[BrokerSet]) {
        let mut replicas = self.replicas.lock();
        for set in routed {
            for address in &set.replicas {
                replicas.insert(address.clone(), Registered { set: set.name.clone(), last_seen: now });
            }
        }
        replicas.retain(|_, replica| now < replica.last_seen + REPLICA_REMEMBERED);
    }
}

/// Begins a check of a topic's view unless one is under way. It goes on if nobody waits for it.
fn check(server: &Arc<Server>, topic: &str) -> Check {
    let mut checks = server.topology.checks.lock();
    if let Some(under_way) = checks.get(topic) {
        return under_way.clone();
    }
    let (asking, name) = (server.clone(), topic.to_owned());
    let task = node::task::spawn(async move {
        let sets = ask_nameservers(&asking, &name).await;
        asking.topology.checks.lock().remove(&name);
        sets
    });
    let check = task.map(|ended| ended.unwrap_or(Err(NoSets::NoNameserver))).boxed().shared();
    checks.insert(topic.to_owned(), check.clone());
    check
}

async fn ask_nameservers(server: &Server, topic: &str) -> Result<Sets, NoSets> {
    let Server { broker, topology, .. } = server;
    let config = broker.live().clone();
    let own = own_set(broker, topic);
    if config.nameservers().is_empty() {
        let before = topology.view(topic);
        return topology.keep(topic, View::after_check(monotonic_ms(), before.as_ref(), Vec::new(), &[], own.as_ref()));
    }
    let route = server.routes.route(&config, topic).await;
    let before = topology.view(topic);
    if let (Err(_), Some(before)) = (&route, &before) {
        return topology.keep(topic, Some(before.unanswered(monotonic_ms(), own_queues(broker, topic))));
    }
    let is_answered = route.is_ok();
    let routed = route.ok().flatten().map(view::sets_of).unwrap_or_default();
    let mut remembered = before.as_ref().map(|view| view.remembered(monotonic_ms())).unwrap_or_default();
    if remembered.is_empty() && (own.is_some() || !routed.is_empty()) {
        remembered = ask_peers(server, topic, &routed).await;
        if remembered.is_empty() && !is_answered {
            return Err(NoSets::NoNameserver);
        }
        remembered.extend(own.clone());
    }
    if own.is_none() && broker.catalog.is_current() {
        remembered.retain(|set| set.name != config.broker_name);
    }
    let now = monotonic_ms();
    topology.remember_replicas(now, &routed);
    let kept = topology.keep(topic, View::after_check(now, before.as_ref(), routed, &remembered, own.as_ref()));
    kept.map_err(|why| if is_answered { why } else { NoSets::NoNameserver })
}

/// What other brokers remember. A broker that has just started would not know of a set that has just left.
async fn ask_peers(server: &Server, topic: &str, routed: &[BrokerSet]) -> Vec<BrokerSet> {
    let broker = &server.broker;
    let own_master = match &broker.role.borrow().role {
        Role::Slave { master } => Some(master.address.clone()),
        Role::Master | Role::Unassigned => None,
    };
    let others = routed.iter().flat_map(|set| &set.replicas).filter(|address| Some(*address) != own_master.as_ref());
    let peers = own_master.iter().chain(others).filter(|address| **address != broker.address).take(PEERS_ASKED);
    let ask = async |address: &String| -> Option<Vec<BrokerSet>> {
        let answer = ask_about(server, address, request::BATON_TOPIC_SETS, topic).await?;
        proto::json::from_slice(&answer.body).ok().filter(|_| answer.code == response::SUCCESS)
    };
    join_all(peers.map(ask).collect::<Vec<_>>()).await.into_iter().flatten().flatten().collect()
}

async fn ask_about(server: &Server, address: &str, code: i32, topic: &str) -> Option<Frame> {
    let question = Frame::request(code).with_header(&GetTopicConfigRequest { topic: topic.to_owned() });
    tokio::time::timeout(PEER_TIMEOUT, server.client.call(address, question, PEER_TIMEOUT)).await.ok()?.ok()
}

/// BATON_TOPIC_SETS (31042).
pub(crate) fn tell_peer(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let request: GetTopicConfigRequest = header(&command)?;
    let view = server.topology.view(&request.topic);
    Ok(Reply::Now(json(&view.map(|view| view.remembered(monotonic_ms())).unwrap_or_default())))
}

fn own_queues(broker: &Broker, topic: &str) -> Option<QueueCounts> {
    let settings = broker.catalog.settings();
    let config = settings.topics.config(topic)?;
    let permission = config.perm & broker.live().broker_permission;
    Some(view::permitted(permission, [config.read_queue_nums, config.write_queue_nums]))
}

/// This replica stands for its master, to which it forwards.
fn own_set(broker: &Broker, topic: &str) -> Option<BrokerSet> {
    let [read_queues, write_queues] = own_queues(broker, topic)?;
    Some(BrokerSet {
        name: broker.config.broker_name.clone(),
        read_queues,
        write_queues,
        master: Some(broker.address.clone()),
        replicas: vec![broker.address.clone()],
        absent_for: None,
    })
}
