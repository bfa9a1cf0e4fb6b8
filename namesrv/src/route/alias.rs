//! Puts the failover alias of a broker set into a route, so that the list of queues does not depend on which replicas
//! live.
//!
//! The alias follows from the set's own registration. What its carrier registers only tells the address. So the alias
//! comes and goes with the set's queues, and has no gap while it is handed on. A set that does not say that it has an
//! alias gets those that its slaves register, as with RocketMQ's nameserver.

use super::{PERM_WRITE, Queues, RouteTable};
use proto::body::{BrokerData, QueueData, TopicRouteData};
use proto::{MASTER_ID, alias};

impl RouteTable {
    /// Whether this is an alias that tells only the address of a carrier.
    pub(super) fn is_carrier(&self, name: &str) -> bool {
        let behind = self.sets.get(name).and_then(|it| self.sets.get(it.alias_of.as_ref()?));
        behind.is_some_and(|it| it.has_alias)
    }

    /// Adds the alias of each set in the route that takes writes. While a set has no master, the carrier stands in for
    /// it: clients drop the queues of a set without id 0, and would send all keys through the alias.
    pub(super) fn add_aliases(&self, route: &mut TopicRouteData, of_topic: &Queues) {
        let mut added = Vec::new();
        for (set, queues) in route.broker_datas.iter_mut().zip(&route.queue_datas) {
            let is_writable = queues.perm & PERM_WRITE != 0 && queues.write_queue_nums > 0;
            let has_alias = self.sets.get(&set.broker_name).is_some_and(|it| it.has_alias);
            if !is_writable || !has_alias || !of_topic.has_alias(&set.broker_name) {
                continue;
            }
            let name = alias::of(&set.broker_name);
            let is_taken = self.sets.contains_key(&name) && !self.is_alias(&name);
            let Some(carrier) = self.carrier(set).filter(|_| !is_taken && !self.wiped.contains(&name)) else {
                continue;
            };
            if !set.broker_addrs.contains_key(&MASTER_ID) {
                set.broker_addrs.retain(|_, it| *it != carrier);
                set.broker_addrs.insert(MASTER_ID, carrier.clone());
            }
            let broker = BrokerData {
                broker_addrs: [(MASTER_ID, carrier)].into(),
                broker_name: name.clone(),
                cluster: alias::cluster(&set.cluster),
                enable_acting_master: false,
                zone_name: set.zone_name.clone(),
            };
            let (read_queue_nums, write_queue_nums) = (0, 1);
            let queue = QueueData { broker_name: name, perm: PERM_WRITE, read_queue_nums, write_queue_nums, ..*queues };
            added.push((broker, queue));
        }
        for (broker, queue) in added {
            let at = route.broker_datas.partition_point(|it| it.broker_name < broker.broker_name);
            route.broker_datas.insert(at, broker);
            route.queue_datas.insert(at, queue);
        }
    }

    /// The address of a slave that has registered an alias of the set, or else the master's.
    fn carrier(&self, set: &BrokerData) -> Option<String> {
        let master = set.broker_addrs.get(&MASTER_ID);
        let named_alike = self.sets.range(alias::of(&set.broker_name)..);
        let aliases = named_alike.take_while(|(name, _)| name.starts_with(&set.broker_name));
        let aliases = aliases.filter(|(_, it)| it.alias_of.as_ref() == Some(&set.broker_name));
        let mut carriers = aliases.filter_map(|(_, it)| it.addresses.get(&MASTER_ID));
        carriers.find(|it| Some(*it) != master).or(master).cloned()
    }
}
