//! Copies broker sets out of one route table and into another, in the form in which nameservers exchange them.
//!
//! A copy has the rest of a replica's lease, and never a new one. So only the broker can keep itself in the routes.

use super::preservation::LONGEST;
use super::size::{REPLICA, mapping_size};
use super::{BrokerSet, Key, Live, Member, RouteTable, Source};
use proto::body::{DataVersion, QueueData, TopicQueueMappingInfo};
use proto::network::AddressByNetwork;
use proto::{BrokerId, Millis};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct SetCopy {
    pub name: String,
    pub set: BrokerSet,
    pub replicas: Vec<ReplicaCopy>,
    /// `None` if the receiver has them.
    topics: Option<BTreeMap<Arc<str>, TopicCopy>>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ReplicaCopy {
    id: BrokerId,
    pub key: Key,
    /// What is left of its lease.
    pub lease_ms: Millis,
    /// What is left of its lease and its self-preservation together. Earlier releases do not tell.
    #[serde(default)]
    pub kept_ms: Millis,
    pub timeout_ms: Millis,
    /// Whether it is connected to the sender.
    pub is_connected: bool,
    version: DataVersion,
    address_by_network: String,
    ha_address: String,
    filter_servers: Vec<String>,
}

/// Read queues, write queues, permission and flags; a place that is always false, and that a peer of format 5 expects;
/// the static mapping. The fields have no names, because all topics must fit into one frame.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct TopicCopy([i32; 4], bool, Option<Box<TopicQueueMappingInfo>>);

impl RouteTable {
    /// Copies the wanted replicas. A topic has its own permission, because `wipeWritePerm` is each nameserver's own.
    pub(super) fn copy(
        &self,
        now: Millis,
        is_wanted: impl Fn(&Key) -> bool,
        wants_topics: impl Fn(&str) -> bool,
    ) -> Vec<SetCopy> {
        let mut copies = BTreeMap::new();
        for (name, set) in &self.sets {
            let replica = |(id, address): (&BrokerId, &String)| {
                let key = Some((set.cluster.clone(), address.clone())).filter(&is_wanted)?;
                let live = self.live_in(name, &set.cluster, address)?;
                Some(ReplicaCopy {
                    id: *id,
                    lease_ms: live.expires.saturating_sub(now),
                    kept_ms: live.kept_until().saturating_sub(now),
                    timeout_ms: live.timeout,
                    is_connected: live.connection().is_some(),
                    version: live.version,
                    address_by_network: live.address_by_network.to_string(),
                    ha_address: live.ha_address.clone(),
                    filter_servers: self.filter_servers.get(&key).cloned().unwrap_or_default(),
                    key,
                })
            };
            let replicas: Vec<_> = set.addresses.iter().filter_map(replica).collect();
            if !replicas.is_empty() {
                let topics = wants_topics(name).then(BTreeMap::new);
                copies.insert(name, SetCopy { name: name.clone(), set: set.clone(), replicas, topics });
            }
        }
        if copies.values().any(|it| it.topics.is_some()) {
            for (topic, queues) in &self.topics {
                for it in queues.iter() {
                    let set = &it.broker_name;
                    let Some(topics) = copies.get_mut(set).and_then(|it| it.topics.as_mut()) else { continue };
                    let numbers = [it.read_queue_nums, it.write_queue_nums, it.perm, it.topic_sys_flag];
                    let mapping = self.mappings.get(&**topic).and_then(|it| it.get(set)).cloned().map(Box::new);
                    topics.insert(topic.clone(), TopicCopy(numbers, false, mapping));
                }
            }
        }
        copies.into_values().collect()
    }

    /// Takes what is newer in a copy that was made at `made` or later. The topics come with the set's first replica.
    pub(super) fn merge(&mut self, made: Millis, copy: &SetCopy) {
        let fits = self.sets.get(&copy.name).map_or(copy.topics.is_some(), |it| it.cluster == copy.set.cluster);
        if !fits {
            return;
        }
        for replica in &copy.replicas {
            if !self.is_news(made, &copy.name, replica) || !self.has_room(self.growth_by_copy(copy, replica)) {
                continue;
            }
            self.put_replica(made, copy, replica);
            let set = self.sets.get_mut(&copy.name).filter(|it| it.addresses.keys().next() == Some(&replica.id));
            if let (Some(set), Some(topics)) = (set, &copy.topics) {
                *set = BrokerSet { addresses: std::mem::take(&mut set.addresses), ..copy.set.clone() };
                self.put_topics(&copy.name, topics);
            }
        }
    }

    /// Of two replicas with one id the newer epoch wins (S1). Otherwise a broker's own word counts more than a peer's.
    fn is_news(&self, made: Millis, name: &str, replica: &ReplicaCopy) -> bool {
        let (cluster, address) = &replica.key;
        let is_later = |it: &Live| made.saturating_add(replica.lease_ms) > it.expires;
        let order = |it: DataVersion| (it.state_version, it.counter);
        let replaces_itself = self.live.get(&replica.key).is_none_or(|it| {
            let order = order(replica.version).cmp(&order(it.version));
            match it.connection() {
                _ if it.broker_set != name => false,
                Some(_) => is_later(it) && (order.is_gt() || order.is_eq() && it.is_overdue(made)),
                None => order.is_gt() || order.is_eq() && (is_later(it) || replica.is_connected),
            }
        });
        let holder = self.sets.get(name).and_then(|it| it.addresses.get(&replica.id)).filter(|it| *it != address);
        let replaces_holder = holder.and_then(|it| self.live_in(name, cluster, it)).is_none_or(|it| {
            let epochs = replica.version.state_version.cmp(&it.version.state_version);
            epochs.is_gt() || epochs.is_eq() && !it.is_heard(made) && is_later(it)
        });
        replaces_itself && replaces_holder
    }

    fn growth_by_copy(&self, copy: &SetCopy, replica: &ReplicaCopy) -> usize {
        let topics = copy.topics.iter().flatten().map(|(topic, TopicCopy(.., mapping))| {
            self.growth_by_queues(topic, &copy.name) + mapping.as_ref().map_or(0, |it| mapping_size(topic, it))
        });
        topics.sum::<usize>() + replica.size().saturating_sub(self.live.get(&replica.key).map_or(0, |it| it.size))
    }

    fn put_replica(&mut self, made: Millis, copy: &SetCopy, replica: &ReplicaCopy) {
        let (cluster, address) = replica.key.clone();
        let member = Member { cluster, address, broker_set: copy.name.clone() };
        let known = self.live.get(&replica.key);
        let (source, expires) = match known.filter(|it| it.is_heard(made)) {
            // The same news may be under way on its own connection.
            Some(it) => (it.source, it.expires),
            None => {
                let expires = made.saturating_add(replica.lease_ms).max(known.map_or(0, |it| it.expires));
                self.forget(&replica.key);
                (Source::Preserved, expires)
            }
        };
        self.revision += 1;
        self.leave_other_ids(&member, replica.id);
        let empty = || BrokerSet { addresses: BTreeMap::new(), ..copy.set.clone() };
        self.sets.entry(copy.name.clone()).or_insert_with(empty).addresses.insert(replica.id, member.address);
        if !replica.filter_servers.is_empty() {
            self.filter_servers.insert(replica.key.clone(), replica.filter_servers.clone());
        }
        let by_network = node::properties::list(&replica.address_by_network);
        let live = Live {
            broker_set: member.broker_set,
            expires,
            preserved_until: (expires <= made).then(|| made.saturating_add(replica.kept_ms.min(LONGEST))),
            timeout: replica.timeout_ms,
            version: replica.version,
            source,
            address_by_network: AddressByNetwork::parse(by_network).unwrap_or_default(),
            ha_address: replica.ha_address.clone(),
            size: replica.size(),
        };
        self.live.insert(replica.key.clone(), live);
    }

    fn put_topics(&mut self, name: &str, topics: &BTreeMap<Arc<str>, TopicCopy>) {
        self.retain_queues(|topic, set| set != name || topics.contains_key(topic));
        for (topic, TopicCopy(numbers, _, mapping)) in topics {
            let [read_queue_nums, write_queue_nums, perm, topic_sys_flag] = *numbers;
            let queues =
                QueueData { broker_name: name.into(), read_queue_nums, write_queue_nums, perm, topic_sys_flag };
            let all = self.topics.entry(topic.clone()).or_default();
            if all.get(name) != Some(&queues) {
                Arc::make_mut(all).put(queues);
            }
            if let Some(mapping) = mapping.as_deref() {
                let of_topic = Arc::make_mut(&mut self.mappings).entry(topic.to_string()).or_default();
                of_topic.insert(name.to_owned(), mapping.clone());
            }
        }
    }

    /// A copy cannot be asked whether it lives, so it does not keep a set's name from a broker that registers.
    pub(super) fn drop_copies_of_other_cluster(&mut self, member: &Member) {
        let Some(set) = self.sets.get(&member.broker_set).filter(|it| it.cluster != member.cluster) else { return };
        let keys = set.addresses.values().map(|it| (set.cluster.clone(), it.clone()));
        let copies = keys.filter(|it| self.live.get(it).is_some_and(|it| it.connection().is_none()));
        let members: Vec<_> = copies.filter_map(|it| self.member(&it)).collect();
        self.unregister_all(&members);
    }
}

impl ReplicaCopy {
    fn size(&self) -> usize {
        let texts = [&self.key.0, &self.key.1, &self.address_by_network, &self.ha_address];
        REPLICA + texts.into_iter().chain(&self.filter_servers).map(String::len).sum::<usize>()
    }
}
