//! A connected consumer group: its members, and what each of them subscribes to.
//!
//! RocketMQ's brokers keep only the newest subscription of a group. If members differ, its messages vanish by turns.
//! Here each member gets what it subscribes to itself, and passes nothing that another wants ([`crate::OtherMembers`]).

use super::subscriptions::{Subscribed, SubscribedBytes, Subscription, Subscriptions};
use super::{Client, ConnectionId, HeartbeatForm, same_id, subscriptions};
use crate::filter::subscription::SqlExpression;
use proto::Millis;
use proto::body::{ConsumerData, SubscriptionData};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Broadcasting consumers do not share queues, so they need not know of each other.
const BROADCASTING: &str = "BROADCASTING";
const LAST_OFFSET: &str = "CONSUME_FROM_LAST_OFFSET";
const PUSH: &str = "CONSUME_PASSIVELY";

#[derive(Debug, Default)]
pub struct Consumers {
    pub(super) members: BTreeMap<ConnectionId, Member>,
    /// The members that have subscriptions, by their [`Member::choices`].
    kinds: BTreeMap<u64, BTreeSet<ConnectionId>>,
    pub consume_type: String,
    pub message_model: String,
    /// What the last heartbeat says.
    pub consume_from_where: String,
    /// Whether members subscribed differently when one of them last changed.
    has_differed: bool,
}

#[derive(Debug)]
pub(super) struct Member {
    pub client: Client,
    /// Whether a newer member has the same client id, and both are alive.
    pub has_double: bool,
    /// The newer connection of the same process, which reaches this broker by two addresses.
    second_connection: Option<ConnectionId>,
    /// Fingerprint of the last V2 heartbeat; 0 before the first.
    fingerprint: i32,
    /// See [`wants_last_offset`].
    wants_last_offset: bool,
    broadcasts: bool,
    pub subscriptions: Subscriptions,
    /// See [`subscriptions::choices`].
    pub choices: u64,
}

/// What a heartbeat has changed.
#[derive(Debug, Default)]
pub(super) struct Registration {
    pub is_newcomer: bool,
    /// Whether the member has other topics now.
    pub has_resubscribed: bool,
    /// Whether the member has other topics or filters now.
    pub has_new_choices: bool,
    /// Whether the short form is not enough, because the broker does not know the subscriptions.
    pub lacks_subscriptions: bool,
}

/// Two members of a group that want different messages of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub topic: String,
    /// Client id and expression. `None` if the member does not subscribe to the topic.
    pub wishes: [(Arc<str>, Option<String>); 2],
}

impl Consumers {
    /// Whether the members only pop, as the gRPC SDKs do. They keep no offsets, and do not read `%RETRY%GROUP`.
    pub fn only_pop(&self) -> bool {
        self.consume_type == "CONSUME_POP"
    }

    /// Whether the group's programs pull by themselves, and so may choose their offsets.
    pub(crate) fn pulls_actively(&self) -> bool {
        self.consume_type == "CONSUME_ACTIVELY"
    }

    pub fn is_broadcasting(&self) -> bool {
        self.message_model == BROADCASTING
    }

    /// Whether this member reads every queue, whatever the others do.
    pub fn broadcasts(&self, client_id: &str) -> bool {
        self.members.values().any(|member| member.broadcasts && *member.client.id == *client_id)
    }

    /// Whether the group subscribes to the topic, and [`wants_last_offset`] holds for all members.
    pub(crate) fn wants_last_offset(&self, topic: &str) -> bool {
        self.subscribes_to(topic) && self.members.values().all(|it| it.wants_last_offset)
    }

    pub fn members(&self) -> Vec<(ConnectionId, Client)> {
        self.members.iter().map(|(connection, it)| (*connection, it.client.clone())).collect()
    }

    /// The newest connection of a member. A client may connect again before the broker notices that the old connection
    /// is lost.
    pub fn connection_of(&self, client_id: &str) -> Option<ConnectionId> {
        self.members.iter().rev().find(|(_, it)| *it.client.id == *client_id).map(|(connection, _)| *connection)
    }

    // ---- subscriptions

    fn subscribed(&self) -> impl Iterator<Item = (&String, &Subscribed)> {
        self.members.values().flat_map(|it| &it.subscriptions)
    }

    pub fn subscribes_to(&self, topic: &str) -> bool {
        self.members.values().any(|member| member.subscriptions.contains_key(topic))
    }

    pub fn topics(&self) -> BTreeSet<&str> {
        self.kinds().flat_map(|kind| kind.keys().map(String::as_str)).collect()
    }

    /// The subscriptions of one member for each set of choices.
    pub(super) fn kinds(&self) -> impl Iterator<Item = &Subscriptions> {
        self.kinds.values().filter_map(|same| Some(&self.members.get(same.first()?)?.subscriptions))
    }

    /// The newest subscription to each topic, as RocketMQ's tools expect it.
    pub(crate) fn newest_subscriptions(&self) -> BTreeMap<String, SubscriptionData> {
        let mut newest = Subscriptions::new();
        for (topic, it) in self.subscribed() {
            if newest.get(topic).is_none_or(|known| known.version < it.version) {
                newest.insert(topic.clone(), it.clone());
            }
        }
        newest.into_iter().map(|(topic, it)| (topic, it.data())).collect()
    }

    /// The newest subscription to a single topic.
    pub fn newest_subscription(&self, topic: &str) -> Option<SubscriptionData> {
        let of_topic = self.members.values().filter_map(|member| member.subscriptions.get(topic));
        of_topic.max_by_key(|it| it.version).map(Subscribed::data)
    }

    /// What the client of a connection wants of a topic. For a client that has not said so, this is what all members
    /// want, or `None` if they differ.
    pub fn subscription(&self, connection: ConnectionId, topic: &str) -> Option<&Subscribed> {
        if let Some(member) = self.members.get(&connection).filter(|it| !it.subscriptions.is_empty()) {
            return member.subscriptions.get(topic);
        }
        let of_topic = || self.members.values().filter_map(|member| member.subscriptions.get(topic));
        let newest = of_topic().max_by_key(|it| it.version)?;
        of_topic().all(|subscribed| subscribed.to.chooses_as(&newest.to)).then_some(newest)
    }

    /// The SQL92 expression of a connection's client for a topic; that of any member if it has not named its own.
    pub fn filter(&self, connection: ConnectionId, topic: &str) -> Option<Arc<SqlExpression>> {
        let member = self.members.get(&connection).or_else(|| self.members.values().next())?;
        member.subscriptions.get(topic)?.to.filter.clone()
    }

    /// Since when the group subscribes to a topic here, on the monotonic clock.
    pub(crate) fn subscribed_since(&self, topic: &str) -> Option<Millis> {
        self.members.values().filter_map(|member| member.subscriptions.get(topic)).map(|it| it.since).min()
    }

    /// A subscription that this member has already, or the oldest or newest one. A look at all members would take
    /// seconds if an unauthenticated peer names thousands of topics.
    fn known(&self, connection: ConnectionId, data: &SubscriptionData) -> Option<Arc<Subscription>> {
        let of = |member: &Member| {
            member
                .subscriptions
                .get(&data.topic)
                .filter(|subscribed| subscribed.to.is(data))
                .map(|member| member.to.clone())
        };
        let mut members = self.members.values();
        let ends = [self.members.get(&connection), members.next(), members.next_back()];
        ends.into_iter().flatten().find_map(of)
    }

    /// Bytes that these subscriptions would add.
    pub(super) fn new_bytes(&self, connection: ConnectionId, data: &ConsumerData) -> usize {
        let own = self.members.get(&connection).map(|it| &it.subscriptions);
        let bytes = |data: &SubscriptionData| match self.known(connection, data) {
            Some(_) if own.is_some_and(|own| own.contains_key(&data.topic)) => 0,
            Some(_) => subscriptions::own_size(&data.topic),
            None => subscriptions::size(data),
        };
        data.subscription_data_set.iter().map(bytes).sum()
    }

    /// Whether members want different messages.
    pub fn differs(&self) -> bool {
        self.kinds.len() > 1
    }

    /// Compares a member that has changed with another one, unless the group differed before. Then all are compared.
    pub(super) fn begins_to_differ(&mut self, changed: ConnectionId) -> Option<Difference> {
        if self.has_differed {
            self.has_differed = self.differs();
            return None;
        }
        let mut others = self.members.iter().filter(|(id, it)| **id != changed && !it.subscriptions.is_empty());
        let (_, other) = others.next()?;
        // A short heartbeat may say that nothing has changed, to a broker that has just started.
        let member = self.members.get(&changed).filter(|it| !it.subscriptions.is_empty())?;
        let difference = difference(other, member);
        self.has_differed = difference.is_some();
        difference
    }

    // ---- members

    fn insert(&mut self, connection: ConnectionId, member: Member) {
        if !member.subscriptions.is_empty() {
            self.kinds.entry(member.choices).or_default().insert(connection);
        }
        self.members.insert(connection, member);
    }

    pub(super) fn remove(&mut self, connection: ConnectionId) -> Option<Member> {
        let member = self.members.remove(&connection)?;
        if let Entry::Occupied(mut same) = self.kinds.entry(member.choices)
            && same.get_mut().remove(&connection)
            && same.get().is_empty()
        {
            same.remove();
        }
        Some(member)
    }

    pub(super) fn id_of(&self, connection: ConnectionId) -> Option<&Arc<str>> {
        self.members.get(&connection).map(|it| &it.client.id)
    }

    /// Whether several live members have the same client id.
    pub(crate) fn has_doubles(&self) -> bool {
        let (mut newer, members) = (BTreeSet::new(), self.members.values());
        members.clone().any(|it| it.has_double)
            && members.rev().any(|member| !newer.insert(&member.client.id) && member.has_double)
    }

    pub(super) fn register(
        &mut self,
        data: &ConsumerData,
        connection: ConnectionId,
        client: Client,
        form: HeartbeatForm,
        all: &SubscribedBytes,
    ) -> Registration {
        self.consume_type.clone_from(&data.consume_type);
        self.message_model.clone_from(&data.message_model);
        self.consume_from_where.clone_from(&data.consume_from_where);
        let before = self.remove(connection);
        let is_newcomer = before.as_ref().is_none_or(|member| member.client.id != client.id);
        let mut member = before.unwrap_or_else(|| Member {
            client: client.clone(),
            has_double: false,
            second_connection: None,
            fingerprint: 0,
            wants_last_offset: false,
            broadcasts: false,
            subscriptions: Subscriptions::new(),
            choices: 0,
        });
        member.wants_last_offset = wants_last_offset(data);
        member.broadcasts = data.message_model == BROADCASTING;
        // What the heartbeat replaces. It may have hundreds of thousands of topics, so it is not copied.
        let mut lacks_subscriptions = false;
        let new = match form {
            HeartbeatForm::Full { fingerprint } => {
                Some((fingerprint, self.subscriptions(&member, data, client.seen, all)))
            }
            HeartbeatForm::Short { fingerprint } if member.fingerprint != fingerprint => {
                // The fingerprint covers all that a heartbeat says, so members with the same one subscribe alike.
                let size = |member: &Member| {
                    member.subscriptions.keys().map(|member| subscriptions::own_size(member)).sum::<usize>()
                };
                let alike = self.members.values().find(|member| member.fingerprint == fingerprint);
                let alike = alike.filter(|alike| all.has_room(size(alike)));
                lacks_subscriptions = alike.is_none();
                let copy = |subscribed: &Subscribed| Subscribed::new(i64::MAX, client.seen, subscribed.to.clone());
                alike.map(|alike| {
                    (fingerprint, alike.subscriptions.iter().map(|(topic, it)| (topic.clone(), copy(it))).collect())
                })
            }
            HeartbeatForm::Short { .. } => None,
        };
        let has_resubscribed = new.as_ref().is_some_and(|new| !new.1.keys().eq(member.subscriptions.keys()));
        let choices_before = member.choices;
        if let Some((fingerprint, subscriptions)) = new {
            member.choices = subscriptions::choices(&subscriptions);
            (member.fingerprint, member.subscriptions) = (fingerprint, subscriptions);
        }
        member.client = client;
        let has_new_choices = member.choices != choices_before;
        self.insert(connection, member);
        Registration { is_newcomer, has_resubscribed, has_new_choices, lacks_subscriptions }
    }

    fn subscriptions(&self, member: &Member, data: &ConsumerData, now: Millis, all: &SubscribedBytes) -> Subscriptions {
        let subscribed = |data: &SubscriptionData| {
            let own = member.subscriptions.get(&data.topic);
            let same = own.filter(|own| own.to.is(data)).map(|own| own.to.clone());
            let to = same.or_else(|| self.known(0, data)).unwrap_or_else(|| Arc::new(Subscription::new(data, all)));
            (data.topic.clone(), Subscribed::new(data.sub_version, own.map_or(now, |data| data.since), to))
        };
        data.subscription_data_set.iter().map(subscribed).collect()
    }

    /// `here` has sent a heartbeat, and `other` has the same client id. Returns the addresses of both when they are
    /// first known to be alive at the same time. Otherwise one may be a lost connection of the other's client.
    pub(super) fn found_double(&mut self, here: ConnectionId, other: ConnectionId) -> Option<[Arc<str>; 2]> {
        // Behind a balancer each replica announces the same gRPC client. Those share no queues by their ids anyway.
        if self.only_pop() {
            return None;
        }
        let address = |connection| self.members.get(&connection).map(|it| it.client.address.clone());
        let addresses = [address(here)?, address(other)?];
        let are_elsewhere = host(&addresses[0]) != host(&addresses[1]);
        let are_one_process = !are_elsewhere && self.members[&here].has_subscribed_with(&self.members[&other]);
        let older = self.members.get_mut(&here.min(other)).filter(|it| !it.has_double)?;
        let newer = Some(here.max(other));
        if are_one_process || older.second_connection == newer {
            older.second_connection = newer;
            return None;
        }
        older.has_double = here < other || are_elsewhere;
        older.has_double.then_some(addresses)
    }

    /// Client ids of the group, as the client at the address `client_address` has to see them (see `same_id`).
    pub fn ids(&self, client_address: &str) -> BTreeSet<String> {
        let mut by_id = BTreeMap::<&str, Vec<&Member>>::new();
        // From the newest on. An older member without a sign of life since then is a connection that was lost.
        for member in self.members.values().rev() {
            let same = by_id.entry(&member.client.id).or_default();
            if same.is_empty() || member.has_double {
                same.push(member);
            }
        }
        let names = |(id, mut same): (&str, Vec<&Member>)| {
            // All broker sets have to agree on the order. They see different ports of a client.
            same.sort_by(|one, other| host(&one.client.address).cmp(host(&other.client.address)));
            let exact = same.iter().position(|member| *member.client.address == *client_address);
            let own =
                exact.or_else(|| same.iter().position(|member| host(&member.client.address) == host(client_address)));
            same_id::names(id, own.unwrap_or(0), same.len())
        };
        by_id.into_iter().flat_map(names).collect()
    }
}

impl Member {
    /// Whether both have made their subscriptions at the same instant, which clients send as the version. Two processes
    /// hardly ever do.
    fn has_subscribed_with(&self, other: &Member) -> bool {
        /// Milliseconds since 1970 or a finer unit, and not the mark of a subscription without a version.
        const INSTANTS: std::ops::Range<i64> = 1 << 40..i64::MAX;
        let versions = self.subscriptions.values().map(|subscribed| subscribed.version);
        versions.clone().any(|version| INSTANTS.contains(&version))
            && versions.eq(other.subscriptions.values().map(|subscribed| subscribed.version))
    }
}

/// Whether a consumer wants only new messages of a topic that its group has never read, and leaves its offsets to the
/// broker. Only push consumers say what they want: the others name the last offset in any case.
pub(crate) fn wants_last_offset(data: &ConsumerData) -> bool {
    data.consume_from_where == LAST_OFFSET && data.consume_type == PUSH && data.message_model != BROADCASTING
}

/// An address without its port.
pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

fn difference(one: &Member, other: &Member) -> Option<Difference> {
    let topics: BTreeSet<&String> = one.subscriptions.keys().chain(other.subscriptions.keys()).collect();
    let differs = |topic: &&&String| match (one.subscriptions.get(**topic), other.subscriptions.get(**topic)) {
        (Some(one), Some(other)) => !one.to.chooses_as(&other.to),
        _ => true,
    };
    let topic = topics.iter().find(differs)?;
    let wish = |member: &Member| {
        let expression = member.subscriptions.get(*topic).map(|member| member.to.data.sub_string.clone());
        (member.client.id.clone(), expression)
    };
    Some(Difference { topic: (*topic).clone(), wishes: [wish(one), wish(other)] })
}
