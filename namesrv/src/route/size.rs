//! Estimates the memory of the route table, in bytes. Without a secret any peer may invent broker sets and topics.
//!
//! The table is measured only when something is added. That costs less than the snapshot which follows.

use super::{BrokerSet, Member, Registration, RouteTable};
use proto::body::TopicQueueMappingInfo;

/// Room for about ten million pairs of a topic and a broker set. Tests fill a smaller table.
pub(crate) const LARGEST: usize = if cfg!(test) { 16 << 20 } else { 1 << 30 };
/// An entry of a map or list, without its texts.
const ENTRY: usize = 80;
/// A replica or a set counts more than it takes, because each snapshot copies it.
pub(super) const REPLICA: usize = 4096;

impl RouteTable {
    /// A registration that adds nothing always has room, so failovers go on in a full table.
    pub(super) fn has_room_for(&self, registration: &Registration) -> bool {
        let Registration { member, topics, mappings, .. } = registration;
        let set = self.sets.get(&member.broker_set);
        let is_listed = set.is_some_and(|it| it.addresses.values().any(|it| *it == member.address));
        let before = self.live.get(&member.key()).filter(|_| is_listed).map_or(0, |it| it.size);
        let queues = topics.keys().map(|topic| self.growth_by_queues(topic, &member.broker_set));
        let mappings = mappings.iter().map(|(topic, mapping)| {
            let known = self.mappings.get(topic).and_then(|it| it.get(&mapping.bname));
            mapping_size(topic, mapping).saturating_sub(known.map_or(0, |it| mapping_size(topic, it)))
        });
        self.has_room(registration.replica_size().saturating_sub(before) + queues.chain(mappings).sum::<usize>())
    }

    pub(super) fn has_room(&self, growth: usize) -> bool {
        growth == 0 || self.size() + growth <= LARGEST
    }

    pub(super) fn growth_by_queues(&self, topic: &str, broker_set: &str) -> usize {
        match self.topics.get(topic) {
            Some(queues) if queues.get(broker_set).is_some() => 0,
            Some(_) => entry(broker_set),
            None => entry(topic) + entry(broker_set),
        }
    }

    fn size(&self) -> usize {
        let topics = self.topics.iter().map(|(topic, queues)| entry(topic) + queues.sets().map(entry).sum::<usize>());
        let sets = self.sets.iter().map(|(name, set)| set_size(name, set));
        let mappings = self.mappings.iter().flat_map(|(topic, all)| all.values().map(|it| mapping_size(topic, it)));
        topics.chain(sets).chain(mappings).chain(self.live.values().map(|it| it.size)).sum()
    }
}

impl Registration {
    /// What the replica takes without its topics.
    pub(super) fn replica_size(&self) -> usize {
        let Member { cluster, address, broker_set } = &self.member;
        let by_network = self.address_by_network.to_string();
        let texts = [cluster, address, broker_set, &self.ha_address, &by_network].into_iter();
        let texts = texts.chain(&self.zone).chain(&self.filter_servers);
        REPLICA + texts.map(|it| entry(it)).sum::<usize>()
    }
}

fn set_size(name: &str, set: &BrokerSet) -> usize {
    let texts = set.addresses.values().chain([&set.cluster]).chain(&set.zone);
    REPLICA + name.len() + texts.map(|it| entry(it)).sum::<usize>()
}

pub(super) fn mapping_size(topic: &str, mapping: &TopicQueueMappingInfo) -> usize {
    let texts = [&mapping.bname, &mapping.topic].into_iter().chain(&mapping.scope);
    entry(topic) + texts.map(|it| entry(it)).sum::<usize>() + ENTRY * mapping.curr_id_map.len()
}

fn entry(text: &str) -> usize {
    ENTRY + text.len()
}
