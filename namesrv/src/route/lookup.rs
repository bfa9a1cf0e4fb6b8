//! Answers clients' and operators' questions from the route table, and makes operators' few changes in it.

use super::{Asker, BrokerSet, PERM_READ_WRITE, PERM_WRITE, Queues, RouteTable, Rules};
use proto::MASTER_ID;
use proto::body::{BrokerData, BrokerMemberGroup, ClusterInfo, QueueData, TopicRouteData};
use proto::network::{AddressByNetwork, NAMESERVERS_HOST};
use proto::topic::RETRY_PREFIX;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

/// Bits of `topicSysFlag`.
const UNIT: i32 = 1;
const UNIT_SUB: i32 = 2;
/// The replicas of one set use these topics among themselves. No slave may appear as master in their routes.
const SYNC_MEMBER_GROUP_PREFIX: &str = "rmq_sys_SYNC_BROKER_MEMBER_";

/// The zone of a client that wants only the broker sets of its zone.
#[derive(Clone, Debug)]
pub(crate) struct Zone(pub(crate) String);

/// Selects topics by their unit flags (311, 312, 313).
#[derive(Clone, Copy, Debug)]
pub(crate) enum UnitTopics {
    Unit,
    UnitSub,
    UnitSubButNotUnit,
}

impl Asker {
    fn chooses(self, addresses: &AddressByNetwork) -> Option<String> {
        let address = addresses.address_for(self.ip)?;
        Some(match address.split_once(':') {
            Some((NAMESERVERS_HOST, port)) => SocketAddr::new(self.reached, port.parse().ok()?).to_string(),
            _ => address.to_owned(),
        })
    }
}

impl RouteTable {
    /// GET_ROUTEINFO_BY_TOPIC. `None` if the topic or all its broker sets are unknown, unless a new group asks.
    pub(crate) fn route(&self, topic: &str, rules: Rules) -> Option<TopicRouteData> {
        let Some(queues) = self.topics.get(topic) else { return self.route_of_new_group(topic) };
        let sets: Vec<_> = queues.sets().filter_map(|name| self.sets.get_key_value(name)).collect();
        if sets.is_empty() {
            return None;
        }
        let mut broker_datas: Vec<_> = sets.iter().map(|(name, set)| broker_data(name, set)).collect();
        if rules.support_acting_master && !topic.starts_with(SYNC_MEMBER_GROUP_PREFIX) {
            broker_datas.iter_mut().for_each(|it| show_acting_master(it, queues));
        }
        let addresses =
            sets.iter().flat_map(|(_, set)| set.addresses.values().map(|it| (set.cluster.clone(), it.clone())));
        let filter_servers = addresses.filter_map(|key| Some((key.1.clone(), self.filter_servers.get(&key)?.clone())));
        let queue_datas = sets.iter().filter_map(|(name, _)| queues.get(name)).map(|it| self.shown(it));
        Some(TopicRouteData {
            broker_datas,
            filter_server_table: filter_servers.collect(),
            queue_datas: queue_datas.collect(),
            topic_queue_mapping_by_broker: self.mappings.get(topic).filter(|it| !it.is_empty()).cloned(),
            ..Default::default()
        })
    }

    /// What is left of a set's permission after `wipeWritePerm`.
    fn permitted(&self, broker_set: &str, perm: i32) -> i32 {
        if self.wiped.contains(broker_set) { perm & !PERM_WRITE } else { perm }
    }

    /// The queues of one broker set as a route has them.
    fn shown(&self, queues: &QueueData) -> QueueData {
        QueueData { perm: self.permitted(&queues.broker_name, queues.perm), ..queues.clone() }
    }

    /// The route of a retry topic that does not exist yet: every broker set, with one queue each.
    ///
    /// A consumer asks for it before its first heartbeat, with which the brokers create the topic. After an error it
    /// asks again only after 30 s, and the first messages that it fails to consume have to wait. `None` if there are
    /// several clusters, because the consumer would connect to all of them.
    fn route_of_new_group(&self, topic: &str) -> Option<TopicRouteData> {
        topic.strip_prefix(RETRY_PREFIX).filter(|group| !group.is_empty())?;
        let cluster = &self.sets.values().next()?.cluster;
        if self.sets.values().any(|it| it.cluster != *cluster) {
            return None;
        }
        let broker_datas: Vec<_> = self
            .sets
            .iter()
            .filter(|(_, it)| it.addresses.contains_key(&MASTER_ID))
            .map(|(name, set)| broker_data(name, set))
            .collect();
        let queue = |it: &BrokerData| QueueData {
            broker_name: it.broker_name.clone(),
            perm: self.permitted(&it.broker_name, PERM_READ_WRITE),
            read_queue_nums: 1,
            write_queue_nums: 1,
            ..Default::default()
        };
        let queue_datas = broker_datas.iter().map(queue).collect();
        (!broker_datas.is_empty()).then(|| TopicRouteData { broker_datas, queue_datas, ..Default::default() })
    }

    /// GET_BROKER_CLUSTER_INFO.
    pub(crate) fn cluster_info(&self) -> ClusterInfo {
        let mut info = ClusterInfo::default();
        for (name, set) in &self.sets {
            info.cluster_addr_table.entry(set.cluster.clone()).or_default().insert(name.clone());
            info.broker_addr_table.insert(name.clone(), broker_data(name, set));
        }
        info
    }

    /// Replaces the registered addresses in an answer by those that the asker reaches.
    pub(crate) fn replace_addresses<'a>(&self, sets: impl IntoIterator<Item = &'a mut BrokerData>, asker: Asker) {
        for set in sets {
            for address in set.broker_addrs.values_mut() {
                if let Some(other) = self.address_for(asker, &set.cluster, address) {
                    *address = other;
                }
            }
        }
    }

    /// The address at which the asker reaches a replica. `None`: the registered one. Brokers always use that, because
    /// an address for clients may lead through a proxy.
    fn address_for(&self, asker: Asker, cluster: &str, registered: &str) -> Option<String> {
        if self.connections.contains_key(&asker.connection) {
            return None;
        }
        asker.chooses(&self.live.get(&(cluster.to_owned(), registered.to_owned()))?.address_by_network)
    }

    /// Whether answers depend on the asker.
    pub(crate) fn has_addresses_by_network(&self) -> bool {
        self.live.values().any(|it| !it.address_by_network.is_empty())
    }

    /// The addresses that the asker gets in place of the registered ones. Askers with equal texts get equal answers.
    pub(crate) fn view_of(&self, asker: Asker) -> String {
        if self.connections.contains_key(&asker.connection) {
            return String::new();
        }
        let several = self.live.values().map(|it| &it.address_by_network).filter(|it| !it.is_empty());
        several.map(|it| asker.chooses(it).unwrap_or_default() + ";").collect()
    }

    /// GET_BROKER_MEMBER_GROUP. The answer repeats `cluster` without checking it. An unknown set has no members.
    pub(crate) fn members(&self, cluster: &str, broker_set: &str) -> BrokerMemberGroup {
        BrokerMemberGroup {
            broker_addrs: self.sets.get(broker_set).map(|it| it.addresses.clone()).unwrap_or_default(),
            broker_name: broker_set.to_owned(),
            cluster: cluster.to_owned(),
        }
    }

    pub(crate) fn topics(&self) -> Vec<String> {
        self.topics.keys().map(ToString::to_string).collect()
    }

    pub(crate) fn topics_of_cluster(&self, cluster: &str) -> Vec<String> {
        let in_cluster = |set: &str| self.sets.get(set).is_some_and(|it| it.cluster == cluster);
        let topics = self.topics.iter().filter(|(_, queues)| queues.sets().any(in_cluster));
        topics.map(|(topic, _)| topic.to_string()).collect()
    }

    pub(crate) fn has_cluster(&self, cluster: &str) -> bool {
        self.sets.values().any(|it| it.cluster == cluster)
    }

    /// The cluster of a broker set.
    pub(crate) fn cluster_of(&self, broker_set: &str) -> Option<&str> {
        Some(&self.sets.get(broker_set)?.cluster)
    }

    /// Selects topics by the flag of their first broker set. Java takes that of an arbitrary one.
    pub(crate) fn unit_topics(&self, which: UnitTopics) -> Vec<String> {
        let wanted = |flag: i32| match which {
            UnitTopics::Unit => flag & UNIT != 0,
            UnitTopics::UnitSub => flag & UNIT_SUB != 0,
            UnitTopics::UnitSubButNotUnit => flag & UNIT_SUB != 0 && flag & UNIT == 0,
        };
        let flag = |queues: &Queues| queues.iter().next().map_or(0, |it| it.topic_sys_flag);
        self.topics.iter().filter(|(_, queues)| wanted(flag(queues))).map(|(topic, _)| topic.to_string()).collect()
    }

    /// GET_SYSTEM_TOPIC_LIST_FROM_NS: the names of clusters and broker sets, which are also topics, and the address of
    /// a broker.
    pub(crate) fn system_topics(&self, asker: Asker) -> (Vec<String>, Option<String>) {
        let clusters: BTreeSet<_> = self.sets.values().map(|it| it.cluster.clone()).collect();
        let registered = self.sets.values().find_map(|it| Some((&it.cluster, it.addresses.values().next()?)));
        let address =
            registered.map(|(cluster, it)| self.address_for(asker, cluster, it).unwrap_or_else(|| it.clone()));
        (clusters.into_iter().chain(self.sets.keys().cloned()).collect(), address)
    }

    /// Replaces the sets whose write permission is wiped. The table keeps each topic's own permission.
    pub(crate) fn set_wiped(&mut self, sets: BTreeSet<String>) {
        self.revision += 1;
        self.wiped = Arc::new(sets);
    }

    /// How many topics a broker set has.
    pub(crate) fn count_topics(&self, broker_set: &str) -> usize {
        self.topics.values().filter(|it| it.get(broker_set).is_some()).count()
    }

    /// How many broker sets have topics, and no write permission for any of them.
    pub(crate) fn read_only_sets(&self) -> usize {
        let mut is_writable = BTreeMap::new();
        for queues in self.topics.values().flat_map(|it| it.iter()) {
            let has_permission = queues.perm & PERM_WRITE != 0 && !self.wiped.contains(&queues.broker_name);
            *is_writable.entry(&queues.broker_name).or_insert(false) |= has_permission;
        }
        is_writable.into_iter().filter(|(name, is_writable)| !is_writable && self.sets.contains_key(*name)).count()
    }

    /// DELETE_TOPIC_IN_NAMESRV: removes the topic from the sets of one cluster, or from all sets.
    pub(crate) fn delete_topic(&mut self, topic: &str, cluster: Option<&str>) {
        let sets = &self.sets;
        let goes = |set: &str| cluster.is_none_or(|it| sets.get(set).is_some_and(|set| set.cluster == it));
        self.revision += 1;
        if let Some(mappings) = self.mappings.contains_key(topic).then(|| Arc::make_mut(&mut self.mappings)) {
            mappings.entry(topic.to_owned()).and_modify(|it| it.retain(|set, _| !goes(set)));
            mappings.retain(|_, it| !it.is_empty());
        }
        let Some(queues) = self.topics.get_mut(topic) else { return };
        Arc::make_mut(queues).retain(|set| !goes(set));
        if queues.is_empty() {
            self.topics.remove(topic);
        }
    }

    /// REGISTER_TOPIC_IN_NAMESRV: adds the queues, or none if one names an unknown broker set. Returns false if the
    /// table has no room for them.
    pub(crate) fn register_topic(&mut self, topic: &str, queues: Vec<QueueData>) -> bool {
        if !self.has_room(queues.iter().map(|it| self.growth_by_queues(topic, &it.broker_name)).sum()) {
            return false;
        }
        if queues.iter().all(|it| self.sets.contains_key(&it.broker_name)) {
            queues.into_iter().for_each(|it| self.put_queues(topic, it));
        }
        true
    }
}

impl Zone {
    /// Keeps the broker sets of this zone and those without a master, with their queues. The result may be empty.
    pub(crate) fn filter(&self, route: &mut TopicRouteData) {
        let stays = |it: &BrokerData| {
            !it.broker_addrs.contains_key(&MASTER_ID)
                || it.zone_name.as_deref().is_some_and(|zone| zone.eq_ignore_ascii_case(&self.0))
        };
        let gone: BTreeSet<_> =
            route.broker_datas.iter().filter(|it| !stays(it)).map(|it| it.broker_name.clone()).collect();
        route.broker_datas.retain(|it| !gone.contains(&it.broker_name));
        route.queue_datas.retain(|it| !gone.contains(&it.broker_name));
    }
}

fn broker_data(name: &str, set: &BrokerSet) -> BrokerData {
    BrokerData {
        broker_addrs: set.addresses.clone(),
        broker_name: name.to_owned(),
        cluster: set.cluster.clone(),
        enable_acting_master: set.enable_acting_master,
        zone_name: set.zone.clone(),
    }
}

/// Shows the smallest id of a set without master as its master, so that clients can read. The queues are not writable
/// then.
fn show_acting_master(data: &mut BrokerData, queues: &Queues) {
    let readable_only = queues.get(&data.broker_name).is_some_and(|it| it.perm & PERM_WRITE == 0);
    if !data.enable_acting_master || data.broker_addrs.contains_key(&MASTER_ID) || !readable_only {
        return;
    }
    if let Some((_, address)) = data.broker_addrs.pop_first() {
        data.broker_addrs.insert(MASTER_ID, address);
    }
}
