//! Where a group begins in a topic in which it has no offset. Begin with [`begin`].
//!
//! A group that wants only new messages gets all since its creation, however late its first consumer comes. Once it has
//! begun to read, it is an old group, and gets of a further topic what has come since shortly before it subscribed.
//! A group that is declared for a topic, or reads it in another set, gets all since then ([`owed_since`]).
//!
//! A group begins in all queues of a topic at once. So a queue without an offset was added later, and the group gets
//! all its messages. The same holds for a further set, because the declaration says since when the group reads.

use super::page_cache::warm_beginning;
use crate::broker::Broker;
use crate::clients::wants_last_offset;
use crate::error::OperationError;
use crate::limit::Limit;
use crate::quotas::LongWork;
use crate::waiting::pop::table::GroupQueue;
use catalog::Settings;
use catalog::declaration::Kind;
use catalog::groups::declared_since;
use node::clock::{monotonic_ms, wall_ms};
use proto::body::{ConsumerData, SkipReason, SubscriptionGroupConfig};
use proto::topic::{group_of, validate_topic};
use proto::{Millis, light_queue};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long before its first heartbeat a consumer may have missed a new topic or a new broker set of it. Clients look
/// for them every 30 s, and send heartbeats every 30 s.
const DISCOVERY: Limit<Millis> = Limit { usual: 120_000, small: 50 };
/// How long running consumers may take to find a new or restarted master.
const RECONNECTION: Millis = 120_000;
/// Topics of a heartbeat that are looked up. Other clients wait meanwhile.
const MOST_SUBSCRIPTIONS: usize = 1_000;

/// What a group that wants only new messages gets of a queue whose first message is still there, and likely in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum YoungQueues {
    /// As from RocketMQ's brokers. The gRPC SDKs have no other way to ask for earlier messages.
    Whole,
    OnlyNewMessages,
}

/// Stores where a group that wants only new messages begins in each queue of a topic. So it misses nothing if its
/// consumers end before they have committed anything.
pub(super) async fn begin(
    broker: &Arc<Broker>,
    group: &Arc<str>,
    topic: &Arc<str>,
    young: YoungQueues,
) -> Result<(), OperationError> {
    let mastership = broker.as_master()?;
    let (reader, group_name, topic_name) = (broker.clone(), group.clone(), topic.clone());
    // This reads old messages of each queue.
    let find = move || beginnings(&reader, &group_name, &topic_name);
    let beginnings = broker.quotas.computed(LongWork::Offsets, None, find).await?;
    let has_young_history = beginnings.iter().any(|it| it.is_young && it.first < it.wanted);
    // A topic that has just come to this set is young, and the group may have read it in an undeclared set.
    let reads_young_queues =
        young == YoungQueues::Whole || (has_young_history && broker.peers.has_undeclared_sets(broker, topic).await);
    {
        // Another consumer of the group may have been quicker, and must not see only some of these offsets.
        let _beginning = broker.new_groups.lock();
        if !mastership.lasts() {
            return Err(broker.not_master());
        }
        if !broker.catalog.has_offsets(group, topic) {
            for (queue_id, Beginning { first, wanted, is_young }) in (0..).zip(beginnings) {
                let offset = if is_young && reads_young_queues { first } else { wanted };
                let queue = GroupQueue { topic: topic.clone(), group: group.clone(), queue_id };
                broker.skip(&queue, first..offset, SkipReason::History);
                // Without room for it, the group begins anew after each restart, as with RocketMQ.
                let _has_room = broker.commit_first(group, topic, queue_id, offset);
            }
        }
    }
    // A successor without these offsets would let an old group begin later (S13).
    if let Some(confirmation) = mastership.tables.confirmation() {
        confirmation.await?;
    }
    Ok(())
}

/// Offsets in one queue.
struct Beginning {
    first: i64,
    /// Of the first message that is new to the group.
    wanted: i64,
    is_young: bool,
}

fn beginnings(broker: &Broker, group: &str, topic: &str) -> Vec<Beginning> {
    let of_light_queue = i32::from(light_queue::is_light(topic));
    let queues = broker.catalog.settings().topics.config(topic).map_or(of_light_queue, |it| it.read_queue_nums);
    let since = wanted_since(broker, group, topic, queues);
    let of_queue = |queue_id| {
        let queue = broker.queues.get(topic, queue_id);
        let first = queue.first_shown();
        let wanted = queue.offset_not_after(since).max(first);
        Beginning { first, wanted, is_young: warm_beginning(&broker.store, queue).is_some() }
    };
    (0..queues).map(of_queue).collect()
}

/// Lets a new group begin behind what `reserve.time` hides. With its first offset it would get all messages.
pub(super) fn begin_behind_hidden(broker: &Broker, group: &str, topic: &str, queues: i32) {
    if broker.catalog.settings().topics.config(topic).and_then(catalog::attributes::reserved_ms).is_some() {
        (0..queues)
            .for_each(|id| _ = broker.commit_first(group, topic, id, broker.queues.get(topic, id).first_shown()));
    }
}

/// From when on messages are new to a group: wall clock in ms.
fn wanted_since(broker: &Broker, group: &str, topic: &str, queues: i32) -> i64 {
    let subscribed = broker.clients.lock().consumers(group).and_then(|it| it.subscribed_since(topic));
    let subscribed = wall_ms() - subscribed.map_or(0, |since| monotonic_ms().saturating_sub(since) as i64);
    // A consumer that comes right after an outage may have subscribed before it, however long it has lasted.
    let promoted = broker.promoted_ms().filter(|it| subscribed < it + RECONNECTION as i64);
    let last_before = |queue_id| {
        let next = broker.queues.get(topic, queue_id).local_offset_by_time(promoted?);
        broker.queues.get(topic, queue_id).local_time((next > 0).then(|| next - 1)?)
    };
    let outage = (0..queues).filter_map(last_before).max();
    let lately = outage.map_or(subscribed, |outage| outage.min(subscribed)) - DISCOVERY.get() as i64;
    let lately = owed_since(broker, &broker.catalog.settings(), group, topic).map_or(lately, |owed| owed.min(lately));
    match created(broker, group) {
        Some(created) => created.min(lately),
        // The topic was deleted and created again. The group may have read it, and has lost its offsets with it.
        None if broker.store.deleted_below(topic) > 0 => 0,
        None => lately,
    }
}

/// When a group was created, unless it is old.
fn created(broker: &Broker, group: &str) -> Option<i64> {
    broker.catalog.settings().groups.get(group)?.begins_at
}

/// From when on a group is owed the messages of a topic in which it has no offsets here: wall clock in ms. That is
/// since it was declared for the topic, or has begun to read it in another set.
pub(crate) fn owed_since(broker: &Broker, settings: &Settings, group: &str, topic: &str) -> Option<i64> {
    let declared = declared_since(settings.groups.get(group)?, topic);
    let elsewhere = reads_elsewhere_since(broker, settings, group, topic).map(|since| since - DISCOVERY.get() as i64);
    declared.into_iter().chain(elsewhere).min()
}

/// [`owed_since`] for each topic of a group.
pub(crate) fn owed_topics(
    broker: &Broker,
    settings: &Settings,
    group: &SubscriptionGroupConfig,
) -> BTreeMap<String, i64> {
    let name = &group.group_name;
    let read = settings.declaration.group(name).into_iter().flat_map(|entry| entry.reads.values()).flatten();
    let topics = group.topics.iter().flatten().chain(read.filter(|(topic, _)| settings.topics.get(topic).is_some()));
    topics.filter_map(|(topic, _)| Some((topic.clone(), owed_since(broker, settings, name, topic)?))).collect()
}

/// The groups for which the messages of a topic are kept.
pub(crate) fn readers_of(broker: &Broker, settings: &Settings, topic: &str) -> BTreeSet<String> {
    let owed = settings.groups.names().filter(|group| owed_since(broker, settings, group, topic).is_some());
    let all = broker.catalog.groups_of(topic).into_iter().chain(owed.map(str::to_owned));
    all.filter(|group| super::is_reader(broker, settings, group)).collect()
}

/// For a consumer that chooses its beginning itself: the first message of a queue since its group was created, or that
/// the group is owed. `None` for another old group.
pub fn first_since_creation(broker: &Broker, queue: &GroupQueue) -> Option<i64> {
    let owed = owed_since(broker, &broker.catalog.settings(), &queue.group, &queue.topic);
    let since = created(broker, &queue.group).into_iter().chain(owed).min()?;
    Some(broker.queues.get(&queue.topic, queue.queue_id).offset_not_after(since))
}

/// Where groups begin in the topics that they are owed: by topic and group, then by queue. These offsets are not
/// committed, because a consumer that wants the first offset begins before them.
pub fn owed(broker: &Broker, settings: &Settings) -> BTreeMap<(String, String), BTreeMap<i32, i64>> {
    let mut owed = BTreeMap::new();
    for settings_of_group in settings.groups.iter() {
        let (group, since_by_topic) = (&settings_of_group.group_name, owed_topics(broker, settings, settings_of_group));
        for (topic, since) in &since_by_topic {
            // A broadcasting group never gets offsets.
            let broadcasts = || broker.clients.lock().consumers(group).is_some_and(|it| it.is_broadcasting());
            if !broker.catalog.has_offsets(group, topic) && !broadcasts() {
                let first = |id| {
                    let queue = broker.queues.get(topic, id);
                    (id, queue.offset_not_after(*since).max(queue.first()))
                };
                let offsets = broker.queues.ids(topic).into_iter().map(first).collect();
                owed.insert((topic.clone(), group.clone()), offsets);
            }
        }
    }
    owed
}

/// Lets a consumer's group have all messages of the topics that it subscribes to before they exist. It may be away when
/// they come. One offset is enough for that, because a queue without one counts as added later.
pub fn begin_in_missing_topics(broker: &Broker, consumer: &ConsumerData) {
    let (settings, group) = (broker.catalog.settings(), &consumer.group_name);
    if !broker.is_master() || !wants_last_offset(consumer) {
        return;
    }
    let topics = consumer.subscription_data_set.iter().take(MOST_SUBSCRIPTIONS).map(|it| &it.topic);
    let is_missing = |topic: &&String| settings.topics.get(topic).is_none() && validate_topic(topic).is_ok();
    for topic in topics.filter(is_missing).filter(|it| group_of(it).is_none()) {
        let _has_room = broker.commit_first(group, topic, 0, broker.queues.get(topic, 0).first());
    }
}

/// Whether a group has offsets in all topics to which its consumers subscribe.
pub(super) fn has_begun(broker: &Broker, group: &str) -> bool {
    let (settings, read) = (broker.catalog.settings(), broker.catalog.topics_of(group));
    let is_there = |topic: &str| group_of(topic).is_none() && settings.topics.get(topic).is_some();
    let clients = broker.clients.lock();
    let mut subscribed = clients.consumers(group).into_iter().flat_map(|it| it.topics());
    read.iter().any(|it| is_there(it)) && subscribed.all(|it| read.contains(it) || !is_there(it))
}

fn reads_elsewhere_since(broker: &Broker, settings: &Settings, group: &str, topic: &str) -> Option<i64> {
    settings.declaration.group(group)?.reads_elsewhere_since(&broker.config.broker_name, topic)
}

/// Commits what groups are owed of the topics that have just come to this set. These have no history here from which a
/// consumer could choose, and the offsets outlast the sets in which the groups have begun.
pub(crate) fn begin_as_elsewhere(broker: &Broker, settings: &Settings, topics: &[&str]) {
    let (declaration, set) = (&settings.declaration, &broker.config.broker_name);
    let is_new_here = |name: &&str| declaration.topic(name).is_some_and(|it| !it.placements.contains_key(set));
    let new: BTreeSet<&str> =
        topics.iter().copied().filter(|it| settings.topics.get(it).is_some()).filter(is_new_here).collect();
    for group in declaration.names(Kind::Group).take_while(|_| !new.is_empty()) {
        let read = declaration.group(group).into_iter().flat_map(|it| it.reads.values()).flat_map(|it| it.keys());
        for topic in read.filter(|topic| new.contains(topic.as_str())) {
            let Some(since) = reads_elsewhere_since(broker, settings, group, topic) else { continue };
            let _beginning = broker.new_groups.lock();
            for queue_id in 0..settings.topics.config(topic).map_or(0, |it| it.read_queue_nums) {
                let queue = broker.queues.get(topic, queue_id);
                let wanted = queue.offset_not_after(since - DISCOVERY.get() as i64);
                let _has_room = broker.commit_first(group, topic, queue_id, wanted.max(queue.first()));
            }
        }
    }
}
