//! Adds a broker's registration to the route table.

use super::{Extent, Live, MasterAddress, Member, PERM_WRITE, Registered, Registration, RouteTable, Rules};
use crate::route::{ConnectionId, Source};
use proto::body::{DataVersion, QueueData, TopicConfig};
use proto::{BrokerId, MASTER_ID, Millis};
use std::sync::Arc;

/// What clients may do with the queues of a registration.
#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueAccess {
    AsConfigured,
    /// A slave has registered them, as the acting master.
    ReadOnly,
}

impl RouteTable {
    /// REGISTER_BROKER. The order of the steps follows Java's, because peers can see it.
    pub(crate) fn register(&mut self, now: Millis, registration: &Registration, rules: Rules) -> Registered {
        let Registration { member, broker_id, .. } = registration;
        let broker_id = *broker_id;
        self.drop_copies_of_other_cluster(member);
        if let Some((holder, connection)) = self.conflicting_broker(registration) {
            return Registered::Contested { holder, connection };
        }
        if let Some(holder) = self.newer_holder(registration) {
            self.leave_other_ids(member, broker_id);
            self.forget(&member.key());
            self.revision += 1;
            return Registered::Fenced { holder };
        }
        let known = self.sets.get(&member.broker_set).is_some_and(|set| set.addresses.contains_key(&broker_id));
        let known = known && self.live.get(&member.key()).is_none_or(|it| it.connection().is_some());
        if !known && registration.topics.len() == 1 {
            return Registered::Incomplete;
        }
        if !self.has_room_for(registration) {
            return Registered::Full;
        }
        let before = self.sets.get(&member.broker_set).cloned();
        self.leave_other_ids(member, broker_id);
        let set = self.sets.entry(member.broker_set.clone()).or_default();
        if set.addresses.is_empty() {
            set.cluster.clone_from(&member.cluster);
        }
        set.enable_acting_master = registration.enable_acting_master == Some(true);
        set.zone.clone_from(&registration.zone);
        set.addresses.insert(broker_id, member.address.clone());
        let prime_slave = broker_id != MASTER_ID
            && registration.enable_acting_master.is_some()
            && set.addresses.first_key_value().is_some_and(|(first, _)| *first == broker_id);
        let brings_topics = broker_id == MASTER_ID || prime_slave;
        self.revision += u64::from(before.as_ref() != Some(&*set));

        if brings_topics {
            let is_read_only = prime_slave && registration.enable_acting_master == Some(true);
            let access = if is_read_only { QueueAccess::ReadOnly } else { QueueAccess::AsConfigured };
            let live = self.live_in(&member.broker_set, &member.cluster, &member.address).filter(|_| known);
            self.update_topics(registration, live.map(|it| it.version), access, rules);
        }
        let master = (broker_id != MASTER_ID).then(|| self.master_of(member)).flatten();
        self.remember(now, registration);
        Registered::Accepted { master }
    }

    /// The set's replica at this address. `None` if a broker of another set has registered there since.
    pub(super) fn live_in(&self, broker_set: &str, cluster: &str, address: &str) -> Option<&Live> {
        self.live.get(&(cluster.to_owned(), address.to_owned())).filter(|it| it.broker_set == broker_set)
    }

    /// An address has one id. A slave that became master must not be listed under both.
    pub(super) fn leave_other_ids(&mut self, member: &Member, broker_id: BrokerId) {
        if let Some(set) = self.sets.get_mut(&member.broker_set) {
            set.addresses.retain(|id, address| *id == broker_id || *address != member.address);
        }
    }

    /// The address that holds the wanted id with a greater state version, if any. So the master of the newer epoch
    /// keeps id 0 (S1).
    fn newer_holder(&self, registration: &Registration) -> Option<String> {
        let holder = self.sets.get(&registration.member.broker_set)?.addresses.get(&registration.broker_id)?;
        let live = self.live_in(&registration.member.broker_set, &registration.member.cluster, holder)?;
        (*holder != registration.member.address && live.version.state_version > registration.version.state_version)
            .then(|| holder.clone())
    }

    /// The address that holds the wanted id in the same epoch or for another cluster, if any. Either two brokers were
    /// given one name, or this one has moved.
    fn conflicting_broker(&self, registration: &Registration) -> Option<(String, ConnectionId)> {
        let set = self.sets.get(&registration.member.broker_set)?;
        let holder =
            set.addresses.get(&registration.broker_id).filter(|holder| **holder != registration.member.address)?;
        let live = self.live_in(&registration.member.broker_set, &set.cluster, holder)?;
        // The epochs of two clusters say nothing about each other.
        let is_rival = set.cluster != registration.member.cluster
            || live.version.state_version == registration.version.state_version;
        // The same connection means the same process, which has changed its address.
        let connection = live.connection().filter(|it| is_rival && *it != registration.connection)?;
        Some((holder.clone(), connection))
    }

    fn master_of(&self, member: &Member) -> Option<MasterAddress> {
        let address = self.sets.get(&member.broker_set)?.addresses.get(&MASTER_ID)?;
        let live = self.live_in(&member.broker_set, &member.cluster, address)?;
        Some(MasterAddress { address: address.clone(), ha_address: live.ha_address.clone() })
    }

    /// `last_version` is the version that this broker registered last, under the same id.
    fn update_topics(
        &mut self,
        registration: &Registration,
        last_version: Option<DataVersion>,
        access: QueueAccess,
        rules: Rules,
    ) {
        let broker_set = &registration.member.broker_set;
        let changed = last_version != Some(registration.version);
        let replaces_topics = match registration.extent {
            Extent::Exact if registration.broker_id == MASTER_ID && changed => true,
            Extent::Exact | Extent::Whole => rules.delete_topic_with_registration,
            Extent::Part => false,
        };
        if replaces_topics && registration.mappings.is_empty() {
            self.retain_queues(|topic, set| set != broker_set || registration.topics.contains_key(topic));
        }
        for (topic, config) in &registration.topics {
            let known = self.topics.get(topic.as_str()).and_then(|it| it.get(broker_set));
            if known.is_some() && !changed {
                continue;
            }
            let mut queues = queue_data(broker_set, config);
            if access == QueueAccess::ReadOnly {
                queues.perm &= !PERM_WRITE;
            }
            if known != Some(&queues) {
                self.put_queues(topic, queues);
            }
        }
        if changed && !registration.mappings.is_empty() {
            self.revision += 1;
            let mappings = Arc::make_mut(&mut self.mappings);
            for (topic, mapping) in &registration.mappings {
                mappings.entry(topic.clone()).or_default().insert(mapping.bname.clone(), mapping.clone());
            }
        }
    }

    fn remember(&mut self, now: Millis, registration: &Registration) {
        let key = registration.member.key();
        let filters = self.filter_servers.get(&key).map_or(&[][..], Vec::as_slice);
        // Who asks over the connection of a broker gets other addresses than a client.
        let is_known = self.live.get(&key).is_some_and(|it| {
            it.address_by_network == registration.address_by_network && it.connection() == Some(registration.connection)
        });
        self.revision += u64::from(filters != registration.filter_servers || !is_known);
        self.forget(&key);
        self.connections.entry(registration.connection).or_default().insert(key.clone());
        if !registration.filter_servers.is_empty() {
            self.filter_servers.insert(key.clone(), registration.filter_servers.clone());
        }
        let live = Live {
            broker_set: registration.member.broker_set.clone(),
            expires: now.saturating_add(registration.timeout),
            preserved_until: None,
            timeout: registration.timeout,
            version: registration.version,
            source: Source::Connection(registration.connection),
            address_by_network: registration.address_by_network.clone(),
            ha_address: registration.ha_address.clone(),
            size: registration.replica_size(),
        };
        self.live.insert(key, live);
    }
}

fn queue_data(broker_set: &str, config: &TopicConfig) -> QueueData {
    QueueData {
        broker_name: broker_set.to_owned(),
        read_queue_nums: config.read_queue_nums,
        write_queue_nums: config.write_queue_nums,
        perm: config.perm,
        topic_sys_flag: config.topic_sys_flag,
    }
}
