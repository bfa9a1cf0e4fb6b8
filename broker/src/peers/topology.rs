//! Which broker sets have a topic, and where their replicas are. Begin with [`Topology::sets`].
//!
//! The cluster's declaration says which sets there are. The nameservers add their addresses, and the sets that it does
//! not cover. [`sets`] has the rule. With fixed roles, [`away`] tells a set that is down from one without the topic.

mod away;
mod sets;

pub use away::AwaySets;
pub use sets::{BrokerSet, Sets};

use super::nameservers::Nameservers;
use away::Presence;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use node::clock::monotonic_ms;
use node::remoting::Client;
use parking_lot::Mutex;
use proto::Millis;
use proto::body::{DataVersion, SetState};
use queues::Replica;
use sets::Replicas;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// After this time a route is asked for again, while its callers go on.
const FRESH: Millis = 1_000;
/// The same if it lacks a set or a master, which may be about to register.
const FRESH_IF_LACKING: Millis = 100;
/// A caller waits for the nameservers if its route is older, but not for long.
const OUTDATED: Millis = 3_000;
const LONGEST_WAIT: Duration = Duration::from_millis(200);
/// Topics whose routes are kept.
const MOST_TOPICS: usize = 20_000;

/// Why a topic has no sets.
#[derive(Clone, Copy, Debug)]
pub enum NoSets {
    TopicMissing,
    NoNameserver,
}

pub struct Topology {
    nameservers: Nameservers,
    routes: Mutex<BTreeMap<String, Route>>,
    /// The questions that are under way. All who need one for a topic wait for the same.
    questions: Mutex<BTreeMap<String, Shared<BoxFuture<'static, bool>>>>,
    replicas: Mutex<Replicas>,
}

struct Route {
    routed: Vec<BrokerSet>,
    presence: Presence,
    asked_at: Millis,
    is_answered: bool,
    /// With the versions of the declaration and of the own topics from which they were made.
    sets: Option<(Sets, [DataVersion; 2])>,
}

impl Topology {
    pub fn new(client: Client) -> Arc<Topology> {
        let (routes, questions, replicas) = Default::default();
        Arc::new(Topology { nameservers: Nameservers::new(client), routes, questions, replicas })
    }

    pub async fn sets(self: &Arc<Self>, replica: &Replica, topic: &str) -> Result<Sets, NoSets> {
        let Some((sets, age, is_answered)) = self.known(replica, topic) else {
            return self.newest_sets(replica, topic).await;
        };
        if age >= OUTDATED && is_answered {
            return self.newest_sets(replica, topic).await;
        }
        if age >= if sets.iter().all(|set| set.master.is_some()) { FRESH } else { FRESH_IF_LACKING } {
            drop(self.ask(replica, topic));
        }
        Ok(sets)
    }

    /// For a client's route, which it keeps for half a minute.
    pub async fn newest_sets(self: &Arc<Self>, replica: &Replica, topic: &str) -> Result<Sets, NoSets> {
        let question = self.ask(replica, topic);
        let is_answered = match self.known(replica, topic) {
            Some(_) => tokio::time::timeout(LONGEST_WAIT, question).await.unwrap_or(false),
            None => question.await,
        };
        let missing = if is_answered { NoSets::TopicMissing } else { NoSets::NoNameserver };
        self.known(replica, topic).map(|(sets, ..)| sets).ok_or(missing)
    }

    /// Whether a nameserver has answered the last question for this topic.
    pub fn is_answered(&self, topic: &str) -> bool {
        self.routes.lock().get(topic).is_some_and(|route| route.is_answered)
    }

    /// The sets with fixed roles that are down, and may have a topic. Ask [`Topology::sets`] first.
    pub fn away_sets(&self, replica: &Replica, topic: &str) -> AwaySets {
        let known = other_sets(replica);
        if known.is_empty() {
            return AwaySets::new();
        }
        self.routes.lock().get(topic).map(|route| route.presence.away(&known)).unwrap_or_default()
    }

    /// The sets of a cluster that a nameserver knows. Each registers a topic with the cluster's name.
    pub async fn registered_sets(&self, nameservers: &[String], cluster: &str) -> BTreeSet<String> {
        let route = self.nameservers.route(nameservers, cluster).await.ok().flatten();
        route.into_iter().flat_map(|route| route.broker_datas).map(|set| set.broker_name).collect()
    }

    /// The addresses of a set's replicas, also of those that have lately left.
    pub fn addresses(&self, set: &BrokerSet) -> BTreeSet<String> {
        self.replicas.lock().of(&set.name).chain(&set.replicas).cloned().collect()
    }

    pub fn all_addresses(&self) -> BTreeSet<String> {
        self.replicas.lock().all().cloned().collect()
    }

    /// The sets of a topic that has some, the age of their route, and whether the last question was answered.
    fn known(&self, replica: &Replica, topic: &str) -> Option<(Sets, Millis, bool)> {
        let settings = replica.catalog.settings();
        let versions = [settings.declaration.version, settings.topics.version];
        let mut routes = self.routes.lock();
        let route = routes.get_mut(topic)?;
        if route.sets.as_ref().is_none_or(|(_, made_from)| *made_from != versions) {
            let own = sets::own(replica, &settings, topic);
            let sets = sets::of_topic(&settings.declaration, topic, &route.routed, own, &self.replicas.lock());
            route.sets = Some((sets, versions));
        }
        let (sets, _) = route.sets.as_ref().filter(|(sets, _)| !sets.is_empty())?;
        Some((sets.clone(), monotonic_ms().saturating_sub(route.asked_at), route.is_answered))
    }

    /// Asks the nameservers unless that is under way. It goes on if nobody waits. Returns whether one has answered.
    fn ask(self: &Arc<Self>, replica: &Replica, topic: &str) -> Shared<BoxFuture<'static, bool>> {
        let mut questions = self.questions.lock();
        if let Some(under_way) = questions.get(topic) {
            return under_way.clone();
        }
        let (topology, name, nameservers) = (self.clone(), topic.to_owned(), replica.live().nameservers());
        let (known, cluster) = (other_sets(replica), replica.config.broker_cluster_name.clone());
        let task = node::task::spawn(async move {
            let route = async || {
                let answer = topology.nameservers.route(&nameservers, &name).await.ok()?;
                Some(answer.map(sets::of_route).unwrap_or_default())
            };
            let (mut answer, mut registered) = (route().await, BTreeSet::new());
            if answer.as_ref().is_some_and(|routed| known.iter().any(|set| routed.iter().all(|it| it.name != *set))) {
                // In this order, so that a set which registers in between does not seem to lack the topic.
                registered = topology.registered_sets(&nameservers, &cluster).await;
                answer = route().await;
                // Nor does a set that leaves in between.
                let remaining = topology.registered_sets(&nameservers, &cluster).await;
                registered.retain(|set| remaining.contains(set));
            }
            let is_answered = answer.is_some();
            topology.keep(&name, answer, registered);
            topology.questions.lock().remove(&name);
            is_answered
        });
        let question = task.map(|ended| ended.unwrap_or(false)).boxed().shared();
        questions.insert(topic.to_owned(), question.clone());
        question
    }

    /// Without an answer the last route stays.
    fn keep(&self, topic: &str, answer: Option<Vec<BrokerSet>>, registered: BTreeSet<String>) {
        let (mut routes, now) = (self.routes.lock(), monotonic_ms());
        self.replicas.lock().note(now, answer.as_deref().unwrap_or_default());
        let (last, is_answered) = (routes.remove(topic), answer.is_some());
        let (last_routed, mut presence) = last.map(|route| (route.routed, route.presence)).unwrap_or_default();
        answer.iter().for_each(|routed| presence.note(routed, &registered));
        let routed = answer.unwrap_or(last_routed);
        // A client may ask for any name.
        if routes.len() >= MOST_TOPICS {
            routes.retain(|_, route| !route.routed.is_empty() && now < route.asked_at + OUTDATED);
        }
        if routes.len() >= MOST_TOPICS {
            routes.pop_first();
        }
        routes.insert(topic.to_owned(), Route { routed, presence, asked_at: now, is_answered, sets: None });
    }
}

/// The other sets with fixed roles that are not retired.
fn other_sets(replica: &Replica) -> BTreeSet<String> {
    let settings = replica.catalog.settings();
    let known = settings.topics.other_sets().iter().filter(|(_, state)| **state != SetState::Retired);
    if replica.config.has_controllers() { BTreeSet::new() } else { known.map(|(set, _)| set.clone()).collect() }
}
