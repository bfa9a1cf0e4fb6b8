//! The connected producers and consumers, as their heartbeats describe them.
//!
//! A client is a connection with an id. It leaves when its connection closes, when it unregisters, or when it has been
//! silent too long. [`Consumers`] also has the subscriptions of each member. Pulls without a subscription of their own
//! use these.

pub(crate) mod consumers;
pub(crate) mod departed;
mod memberships;
mod rebalances;
mod same_id;
pub(crate) mod subscriptions;

pub use rebalances::Rebalances;

use auth::Principal;
use consumers::Registration;
use departed::Departed;
use memberships::{Memberships, Side};
use proto::Millis;
use proto::body::{
    ClientConnectionInfo, ConsumerConnection, ConsumerData, ProducerConnection, ProducerInfo, ProducerTableInfo,
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use subscriptions::SubscribedBytes;

pub use consumers::{Consumers, Difference};
pub(crate) use departed::OtherSubscriptions;
pub use subscriptions::Subscription;

/// Identifies a connection within the process.
pub type ConnectionId = u64;

/// Maximum number of bytes of a client's id, which is its address and a name that its program may choose.
pub const MAX_ID_BYTES: usize = 1024;

/// Groups that a connection may be in. A client may name any producer group, and each takes a kilobyte of memory.
pub const MAX_GROUPS: usize = 5_000;

/// Connections with the same client id that are compared at a heartbeat. The others are compared at their own.
const MAX_DOUBLES: usize = 16;

/// Memberships that end at once. All heartbeats and pulls wait meanwhile.
const MAX_EXPIRED: usize = 20_000;

/// Different sets of subscriptions in a group that are told apart. Each read with a filter looks at all of them.
const MAX_KINDS: usize = 32;

/// Bytes of a producer group's name, as RocketMQ's clients allow them.
const MAX_GROUP_BYTES: usize = 255;

/// Bytes that the subscriptions of all groups may take together. Beyond that, only groups with more than [`ORDINARY`]
/// bytes are refused. So a client that fills this keeps no other group from consuming.
const MAX_SUBSCRIBED: usize = 64 << 20;
/// Bytes that the subscriptions of an ordinary group take: some thirty topics.
const ORDINARY: usize = 8 << 10;
/// Beyond this, no group finds room. A connection may name thousands of ordinary ones.
const MAX_SUBSCRIBED_TOTAL: usize = 1 << 30;

/// A connected client. There is a copy for each of its groups, so the copies share the long fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Client {
    pub id: Arc<str>,
    pub address: Arc<str>,
    pub language: &'static str,
    pub version: i32,
    /// The sender of the last heartbeat.
    pub principal: Arc<Principal>,
    /// When the last heartbeat came, on the monotonic clock.
    pub seen: Millis,
}

#[derive(Debug, Default)]
pub struct ClientTable {
    producers: BTreeMap<String, BTreeMap<ConnectionId, Client>>,
    consumers: BTreeMap<String, Consumers>,
    memberships: Memberships,
    subscribed: SubscribedBytes,
    departed: Departed,
}

/// How much a heartbeat says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeartbeatForm {
    /// With all subscriptions. The fingerprint is 0 unless the client uses V2.
    Full { fingerprint: i32 },
    /// V2's short form: the subscriptions are those of an earlier heartbeat with this fingerprint.
    Short { fingerprint: i32 },
}

/// What follows from a consumer's heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registered {
    /// The group, if its members have to rebalance.
    pub rebalance: Option<String>,
    /// Whether the next heartbeat has to name the subscriptions again.
    pub lacks_subscriptions: bool,
    /// The addresses of two live members with the same client id, when that is first noticed.
    pub same_id: Option<[Arc<str>; 2]>,
    /// Set when the members begin to want different messages.
    pub difference: Option<Difference>,
}

/// Configuration errors in the deployment of consumers that users notice late: queues that nobody reads, or missing
/// messages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Conflicts {
    /// Groups whose members want different messages.
    pub different_subscriptions: Vec<String>,
    /// Groups in which several live members have the same client id.
    pub same_client_ids: Vec<String>,
}

impl ClientTable {
    /// Registers a producer. Does nothing if its connection is in [`MAX_GROUPS`] groups, or if the group's name is
    /// longer than RocketMQ's clients allow.
    pub fn register_producer(&mut self, group: &str, connection: ConnectionId, client: Client) {
        if group.len() > MAX_GROUP_BYTES {
            return;
        }
        let known = self.producers.get(group).and_then(|members| members.get(&connection));
        let is_known = known.is_some_and(|known| known.id == client.id);
        if is_known || self.memberships.enter(connection, Side::Producer, group, &client.id) {
            self.producers.entry(group.to_owned()).or_default().insert(connection, client);
        }
    }

    /// Registers a consumer. Does nothing if [`MAX_GROUPS`] or `MAX_SUBSCRIBED` is exceeded.
    pub fn register_consumer(
        &mut self,
        data: &ConsumerData,
        connection: ConnectionId,
        client: Client,
        form: HeartbeatForm,
    ) -> Registered {
        let (name, id) = (&data.group_name, client.id.clone());
        let known = self.consumers.get(name);
        let is_known = known.and_then(|consumers| consumers.id_of(connection)) == Some(&id);
        let new = known.map_or_else(|| subscriptions::sizes(data), |consumers| consumers.new_bytes(connection, data));
        if !self.subscribed.has_room(new)
            || !(is_known || self.memberships.enter(connection, Side::Consumer, name, &id))
        {
            return Registered::default();
        }
        let group = self.consumers.entry(name.clone()).or_default();
        let Registration { is_newcomer, has_resubscribed, has_new_choices, lacks_subscriptions } =
            group.register(data, connection, client, form, &self.subscribed);
        let others =
            self.memberships.newest_of(&id, MAX_DOUBLES).into_iter().rev().filter(|other| *other != connection);
        let same_id = others.filter_map(|other| group.found_double(connection, other)).last();
        let difference = if has_new_choices { group.begins_to_differ(connection) } else { None };
        let changed = is_newcomer || has_resubscribed || same_id.is_some();
        let rebalance = if changed { self.rebalance(name) } else { None };
        Registered { rebalance, lacks_subscriptions, same_id, difference }
    }

    pub fn unregister(
        &mut self,
        connection: ConnectionId,
        producer_group: Option<&str>,
        consumer_group: Option<&str>,
    ) -> Option<String> {
        if let Some(group) = producer_group {
            self.leaves(connection, Side::Producer, group);
        }
        self.leaves(connection, Side::Consumer, consumer_group?)
    }

    pub fn connection_closed(&mut self, connection: ConnectionId) -> BTreeSet<String> {
        let groups = self.memberships.groups_of(connection);
        groups.into_iter().filter_map(|(side, group)| self.leaves(connection, side, &group)).collect()
    }

    /// Removes the clients whose last heartbeat came before `before`, from `MAX_EXPIRED` groups at most.
    pub fn expire(&mut self, before: Millis) -> BTreeSet<String> {
        let producers = self.producers.iter().flat_map(|(group, members)| {
            members
                .iter()
                .filter(|member| member.1.seen < before)
                .map(|member| (*member.0, Side::Producer, group.clone()))
        });
        let consumers = self.consumers.iter().flat_map(|(group, it)| {
            it.members
                .iter()
                .filter(|member| member.1.client.seen < before)
                .map(|member| (*member.0, Side::Consumer, group.clone()))
        });
        let silent: Vec<_> = consumers.chain(producers).take(MAX_EXPIRED).collect();
        let changed = silent.into_iter().filter_map(|(connection, side, group)| self.leaves(connection, side, &group));
        let changed = changed.collect();
        self.departed.expire(before);
        changed
    }

    /// Removes a connection from a group, and a group without members. Returns a consumer group whose members have to
    /// rebalance.
    fn leaves(&mut self, connection: ConnectionId, side: Side, group: &str) -> Option<String> {
        if !self.memberships.leave(connection, side, group) {
            return None;
        }
        match side {
            Side::Producer => {
                let members = self.producers.get_mut(group)?;
                members.remove(&connection);
                if members.is_empty() {
                    self.producers.remove(group);
                }
                None
            }
            Side::Consumer => {
                let consumers = self.consumers.get_mut(group)?;
                let member = consumers.remove(connection).filter(|it| !it.subscriptions.is_empty());
                if let Some(member) = member
                    && !consumers.is_broadcasting()
                {
                    self.departed.add(group, member.choices, member.client.seen, member.subscriptions);
                }
                self.rebalance(group)
            }
        }
    }

    /// Names a group whose members have changed, unless they broadcast. Removes a group without members.
    fn rebalance(&mut self, name: &str) -> Option<String> {
        let group = self.consumers.get(name)?;
        if group.members.is_empty() {
            self.consumers.remove(name);
            return None;
        }
        (!group.is_broadcasting()).then(|| name.to_owned())
    }

    pub fn count_members(&self, group: &str) -> usize {
        self.consumers.get(group).map_or(0, |it| it.members.len())
    }

    /// The connections of a group's consumers.
    pub fn members(&self, group: &str) -> Vec<ConnectionId> {
        self.consumers.get(group).map(|consumers| consumers.members.keys().copied().collect()).unwrap_or_default()
    }

    pub fn consumers(&self, group: &str) -> Option<&Consumers> {
        self.consumers.get(group)
    }

    /// The subscriptions to a topic that choose other messages than this connection's, of present and departed members.
    /// The members of a broadcasting group share nothing.
    pub(crate) fn other_subscriptions(&self, connection: ConnectionId, group: &str, topic: &str) -> OtherSubscriptions {
        let consumers = self.consumers.get(group);
        if consumers.is_some_and(Consumers::is_broadcasting) {
            return OtherSubscriptions::These(Vec::new());
        }
        let kinds = || consumers.into_iter().flat_map(Consumers::kinds).chain(self.departed.of(group));
        if kinds().nth(MAX_KINDS).is_some() {
            return OtherSubscriptions::Unknown;
        }
        let own = consumers.and_then(|consumers| consumers.members.get(&connection)?.subscriptions.get(topic));
        let others = kinds()
            .filter_map(|kind| kind.get(topic))
            .filter(|subscribed| own.is_none_or(|own| !subscribed.to.chooses_as(&own.to)));
        OtherSubscriptions::These(others.map(|it| it.to.clone()).collect())
    }

    /// Whether the group has members that differ, or one has just left.
    pub(crate) fn has_seen_difference(&self, group: &str) -> bool {
        self.consumers.get(group).is_some_and(Consumers::differs) || self.departed.of(group).next().is_some()
    }

    /// By topic, the expressions of departed members that no present member has.
    fn departed_filters(&self, group: &str, present: &Consumers) -> BTreeMap<String, Vec<String>> {
        let mut filters = BTreeMap::<String, Vec<String>>::new();
        for (topic, departed) in self.departed.of(group).take(MAX_KINDS).flatten() {
            let of_topic = || present.kinds().take(MAX_KINDS).filter_map(|kind| kind.get(topic));
            if of_topic().next().is_some() && !of_topic().any(|subscribed| subscribed.to.chooses_as(&departed.to)) {
                filters.entry(topic.clone()).or_default().push(beginning(&departed.to.data.sub_string).to_owned());
            }
        }
        filters
    }

    pub fn groups_subscribed_to(&self, topic: &str) -> BTreeSet<String> {
        self.consumers.iter().filter(|(_, it)| it.subscribes_to(topic)).map(|(name, _)| name.clone()).collect()
    }

    /// Every topic that a connected group subscribes to.
    pub fn subscribed_topics(&self) -> BTreeSet<String> {
        self.consumers.values().flat_map(|consumers| consumers.topics().into_iter().map(str::to_owned)).collect()
    }

    pub fn conflicts(&self) -> Conflicts {
        let names = |conflict: fn(&Consumers) -> bool| {
            self.consumers.iter().filter(|(_, it)| conflict(it)).map(|(name, _)| name.clone()).collect()
        };
        Conflicts { different_subscriptions: names(Consumers::differs), same_client_ids: names(Consumers::has_doubles) }
    }

    pub fn consumer_connection(&self, name: &str) -> Option<ConsumerConnection> {
        let group = self.consumers.get(name)?;
        Some(ConsumerConnection {
            connection_set: connections(group.members.values().map(|it| &it.client)),
            consume_from_where: Some(group.consume_from_where.clone()),
            consume_type: Some(group.consume_type.clone()),
            departed_filters: self.departed_filters(name, group),
            message_model: Some(group.message_model.clone()),
            subscription_table: group.newest_subscriptions(),
        })
    }

    pub fn producer_connection(&self, group: &str) -> Option<ProducerConnection> {
        self.producers.get(group).map(|members| ProducerConnection { connection_set: connections(members.values()) })
    }

    /// The fewest bytes that [`Self::producer_table`] takes as JSON.
    pub fn producer_table_bytes(&self) -> usize {
        const MIN_ROW_BYTES: usize = 90;
        self.producers.values().flat_map(BTreeMap::values).map(|client| MIN_ROW_BYTES + client.id.len()).sum()
    }

    /// All producers. `since_1970` is the wall clock in ms at which the monotonic clock began.
    pub fn producer_table(&self, since_1970: i64) -> ProducerTableInfo {
        let info = |client: &Client| ProducerInfo {
            client_id: client.id.to_string(),
            language: client.language.to_owned(),
            last_update_timestamp: since_1970 + client.seen as i64,
            remote_ip: client.address.to_string(),
            version: client.version,
        };
        let group = |(name, members): (&String, &BTreeMap<ConnectionId, Client>)| {
            (name.clone(), members.values().map(info).collect())
        };
        ProducerTableInfo { data: self.producers.iter().map(group).collect() }
    }

    /// At most `max` producers of a group with their users, from all parts of the group. `turn` tells which ones, and
    /// which comes first.
    pub fn some_producers(&self, group: &str, max: usize, turn: usize) -> Vec<(ConnectionId, Arc<Principal>)> {
        let Some(members) = self.producers.get(group) else { return Vec::new() };
        let step = members.len().div_ceil(max).max(1);
        let some = members.iter().skip(turn % step).step_by(step);
        let mut some: Vec<_> = some.map(|(connection, client)| (*connection, client.principal.clone())).collect();
        let first = (turn / step).checked_rem(some.len()).unwrap_or(0);
        some.rotate_left(first);
        some
    }

    /// The newest producer of each user in a group.
    pub fn producer_of_each_user(&self, group: &str) -> Vec<(ConnectionId, Arc<Principal>)> {
        let (members, mut users) = (self.producers.get(group).into_iter().flatten(), BTreeSet::new());
        members
            .rev()
            .filter(|member| users.insert(member.1.principal.name()))
            .map(|(id, client)| (*id, client.principal.clone()))
            .collect()
    }

    /// The connections of a client, whatever groups it is in. There may be several, as its id need not be unique and an
    /// old connection may not be known to be lost yet.
    pub fn connections_of(&self, client_id: &str) -> Vec<ConnectionId> {
        /// Each gets its own copy of a reply.
        const MAX_CONNECTIONS: usize = 16;
        self.memberships.newest_of(client_id, MAX_CONNECTIONS).into_iter().rev().collect()
    }

    /// (producers, consumers) connected.
    pub fn count(&self) -> (usize, usize) {
        let producers = self.producers.values().map(BTreeMap::len).sum();
        (producers, self.consumers.values().map(|it| it.members.len()).sum())
    }
}

fn connections<'a>(clients: impl Iterator<Item = &'a Client>) -> Vec<ClientConnectionInfo> {
    let info = |client: &Client| ClientConnectionInfo {
        client_addr: client.address.to_string(),
        client_id: client.id.to_string(),
        language: client.language.to_owned(),
        version: client.version,
    };
    clients.map(info).collect()
}

/// The beginning of a text from a client, for the log. The whole text may have megabytes.
pub fn beginning(text: &str) -> &str {
    &text[..text.floor_char_boundary(255)]
}

#[cfg(test)]
mod tests;
