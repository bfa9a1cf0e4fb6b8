//! Checks the routes of topics with message groups, also while no client asks for them. When a set leaves, its
//! producers come to brokers that they have never called, and these have to know that the set was there.

use super::view::{BrokerSet, View};
use super::{MOST_TOPICS, Topology, ask_about, check, own_queues};
use crate::server::Server;
use crate::stop::stopped;
use catalog::Settings;
use node::clock::monotonic_ms;
use proto::Millis;
use proto::body::TopicConfig;
use proto::code::{request, response};
use proto::topic::{group_of, is_system_topic};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two looks for views that are due.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// A stable view is checked this often.
const CHECK_INTERVAL: Millis = 15_000;
/// For so long a set that has left a route is asked whether it still has the topic.
const ABSENT_ASKED_FOR: Millis = 5_000;
/// Time between two checks. It bounds what a broker with many topics asks of the nameservers.
const PAUSE: Duration = Duration::from_millis(10);
/// A topic without a type may have message groups too. Where there are more such topics, they are followed only from
/// their first group on, because most are then used by remoting alone.
const MOST_UNTYPED: usize = 256;

pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    let Server { broker, topology, .. } = &*server;
    let mut version = None;
    let mut own_topics = BTreeSet::new();
    while !stopped(&stop, LOOK_INTERVAL).await {
        if broker.live().nameservers().is_empty() || !broker.catalog.is_current() {
            continue;
        }
        let settings = Arc::clone(&broker.catalog.settings());
        if version.replace(settings.topics.version) != Some(settings.topics.version) {
            own_topics = may_have_groups(&settings, [&broker.config.broker_cluster_name, &broker.config.broker_name]);
        }
        let now = monotonic_ms();
        let is_due = |topic: &&String| {
            let view = topology.view(topic);
            view.is_none_or(|view| now >= view.trusted_until(own_queues(broker, topic), CHECK_INTERVAL))
        };
        let ordered_topics = topology.ordered_topics.lock().clone();
        let due = own_topics.union(&ordered_topics).filter(is_due);
        if stop.run_until_cancelled(round(&server, due)).await.is_none() {
            return;
        }
    }
}

async fn round(server: &Arc<Server>, due: impl Iterator<Item = &String>) {
    for topic in due {
        let _or_missing = check(server, topic).await;
        tokio::time::sleep(PAUSE).await;
    }
    // An absent set that says that it lacks the topic has not failed, so it keeps no queues.
    let mut silent = BTreeSet::new();
    for (topic, set) in server.topology.just_absent_sets() {
        let Some(address) = set.replicas.first().filter(|address| !silent.contains(*address)) else { continue };
        match ask_about(server, address, request::GET_TOPIC_CONFIG, &topic).await {
            Some(answer) if answer.code == response::TOPIC_NOT_EXIST => server.topology.forget_set(&topic, &set.name),
            Some(_) => {}
            None => _ = silent.insert(address.clone()),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Topology {
    /// The sets that have only just left the route of a topic, each with that topic.
    fn just_absent_sets(&self) -> Vec<(String, BrokerSet)> {
        let now = monotonic_ms();
        let mut absent = Vec::new();
        for (topic, view) in &*self.views.lock() {
            let is_new = |time: Millis| time + now.saturating_sub(view.checked_at) < ABSENT_ASKED_FOR;
            let sets = view.sets.iter().filter(|set| set.absent_for.is_some_and(is_new));
            absent.extend(sets.map(|set| (topic.clone(), set.clone())));
        }
        absent
    }

    fn forget_set(&self, topic: &str, name: &str) {
        let Some(view) = self.view(topic) else { return };
        let sets = view.sets.iter().filter(|set| set.name != name).cloned().collect();
        let view = View { sets, ..view };
        let _or_missing = self.keep(topic, Some(view).filter(|view| !view.sets.is_empty()));
    }
}

/// `brokers_names` are those of the cluster and the set, each of which has a topic of its name.
fn may_have_groups(settings: &Settings, brokers_names: [&String; 2]) -> BTreeSet<String> {
    let is_users = |config: &&TopicConfig| {
        let name = &config.topic_name;
        !is_system_topic(name) && group_of(name).is_none() && !brokers_names.contains(&name)
    };
    let mut typed = BTreeSet::new();
    let mut untyped = BTreeSet::new();
    for config in settings.topics.iter().filter(is_users) {
        match config.attributes.get("message.type").map(String::as_str) {
            Some("FIFO" | "LITE") if typed.len() < MOST_TOPICS / 2 => typed.insert(config.topic_name.clone()),
            None | Some("MIXED" | "UNSPECIFIED") if untyped.len() <= MOST_UNTYPED => {
                untyped.insert(config.topic_name.clone())
            }
            _ => false,
        };
    }
    if untyped.len() <= MOST_UNTYPED {
        typed.append(&mut untyped);
    }
    typed
}
