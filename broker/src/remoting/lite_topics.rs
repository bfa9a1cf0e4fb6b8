//! Handles operators' requests about lite topics: GET_BROKER_LITE_INFO (200074) to TRIGGER_LITE_DISPATCH (200079).
//!
//! The bodies have RocketMQ's fields, except the sizes of its internal tables. As there, -1 stands for none.

use super::groups::progress;
use crate::wire::{HandledNow, header, json, refusal, refuse, success};
use catalog::attributes::{BOUND_TO, LitePolicy, lite_expiration};
use catalog::{Catalog, Settings};
use config::error::{group_missing, topic_missing};
use messaging::Broker;
use node::clock::{monotonic_ms, wall_ms};
use pop::LiteClient;
use proto::body::{OffsetWrapper, TopicConfig, TopicOffset};
use proto::code::response;
use proto::header::{
    GetLiteClientInfoRequest, GetLiteGroupInfoRequest, GetLiteTopicInfoRequest, GetParentTopicInfoRequest,
    TriggerLiteDispatchRequest,
};
use proto::light_queue::{self, QUEUE_ID, wildcard};
use proto::remoting::Frame;
use queues::Queues;
use serde::Serialize;
use serde_json::json;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most entries of a list in an answer.
const MOST_LISTED: usize = 10_000;

pub(super) fn of_broker(broker: &Broker) -> HandledNow {
    broker.replica.check_tables().map_err(refusal)?;
    let settings = broker.catalog.settings().clone();
    let topics = settings.topics.names().filter_map(|it| settings.topics.config(it));
    let parents = topics.filter(|it| light_queue::is_parent(it));
    let minutes: BTreeMap<_, _> = parents.map(|it| (&it.topic_name, lite_expiration(it).unwrap_or(-1))).collect();
    let subscriptions = broker.pops.lite_subscriptions().count();
    Ok(json(&json!({
        "storeType": "default",
        "maxLmqNum": broker.replica.live().max_lmq_consume_queue_num,
        "currentLmqNum": broker.store.count_topics(light_queue::PREFIX),
        "liteSubscriptionCount": subscriptions,
        "topicMeta": minutes,
        "groupMeta": groups_by_parent(&settings),
    })))
}

pub(super) fn of_parent(broker: &Broker, command: &Frame) -> HandledNow {
    let GetParentTopicInfoRequest { topic } = header(command)?;
    let (config, settings) = (parent(&broker.catalog, &topic)?, broker.catalog.settings().clone());
    Ok(json(&json!({
        "topic": topic,
        "ttl": lite_expiration(&config).unwrap_or(-1),
        "lmqNum": broker.store.count_topics(light_queue::PREFIX),
        "liteTopicCount": broker.store.count_topics(&wildcard(&topic)),
        "groups": groups_by_parent(&settings).remove(topic.as_str()).unwrap_or_default(),
    })))
}

pub(super) fn of_topic(broker: &Broker, command: &Frame) -> HandledNow {
    let GetLiteTopicInfoRequest { parent_topic, lite_topic } = header(command)?;
    parent(&broker.catalog, &parent_topic)?;
    let (queue, all) = (queue(&parent_topic, &lite_topic)?, wildcard(&parent_topic).into());
    let (min_offset, max_offset) = broker.queues.get(&queue, QUEUE_ID).bounds().unwrap_or_default();
    let last_update_timestamp = store_time(&broker.queues, &queue, max_offset - 1).unwrap_or(0);
    let subscribers: Vec<_> = {
        let subscriptions = broker.pops.lite_subscriptions();
        let readers = subscriptions.readers(&queue).chain(subscriptions.readers(&all)).take(MOST_LISTED);
        readers.map(|it| json!({ "clientId": *it.id, "group": *it.group })).collect()
    };
    Ok(json(&json!({
        "parentTopic": parent_topic,
        "liteTopic": lite_topic,
        "subscriber": subscribers,
        "topicOffset": TopicOffset { last_update_timestamp, max_offset, min_offset },
        // Whether its messages have come here. RocketMQ tells by the route whether they would.
        "shardingToBroker": max_offset > 0,
    })))
}

pub(super) fn of_client(broker: &Broker, command: &Frame) -> HandledNow {
    let GetLiteClientInfoRequest { parent_topic, group, client_id, max_count } = header(command)?;
    parent(&broker.catalog, &parent_topic)?;
    bound_to(&broker.catalog, &group)?;
    groups::check_bound(&broker.catalog, &parent_topic, &group).map_err(refusal)?;
    let client = LiteClient { id: client_id.into(), group: group.into(), topic: parent_topic.into() };
    let subscriptions = broker.pops.lite_subscriptions();
    let known = subscriptions.clients().get(&client);
    let queues: Vec<&str> = known.iter().flat_map(|it| &it.queues).take(length(max_count)).map(Arc::as_ref).collect();
    Ok(json(&json!({
        "parentTopic": *client.topic,
        "group": *client.group,
        "clientId": *client.id,
        "liteTopicCount": known.map_or(-1, |it| it.queues.len() as i64),
        "liteTopicSet": queues,
        "lastAccessTime": known.map_or(-1, |it| wall_ms() - monotonic_ms().saturating_sub(it.renewed) as i64),
    })))
}

/// The light queues that a group reads in place of a topic's own queues: those in which it has an offset, and those
/// that its clients ask for. `None` unless the group is bound to this topic.
pub(super) fn read_in_place_of(broker: &Broker, group: &str, topic: &str) -> Option<BTreeSet<String>> {
    groups::check_bound(&broker.catalog, topic, group).ok()?;
    let mut queues = broker.catalog.topics_of(group);
    let subscriptions = broker.pops.lite_subscriptions();
    let clients = subscriptions.clients().iter().filter(|(client, _)| *client.group == *group);
    queues.extend(clients.flat_map(|(_, subscribed)| &subscribed.queues).map(ToString::to_string));
    drop(subscriptions);
    if LitePolicy::of(broker.catalog.settings().groups.get(group).map(Arc::as_ref)).is_wildcard {
        queues.extend(broker.queues.local_topics(&wildcard(topic)).iter().map(ToString::to_string));
    }
    queues.retain(|it| light_queue::is_of_parent(it, topic) && broker.replica.has_queue(it, QUEUE_ID));
    Some(queues)
}

/// Replaces the topic to which a group is bound by what it [reads in its place](read_in_place_of).
pub(super) fn resolve_parent(broker: &Broker, group: &str, topics: &mut BTreeSet<String>) {
    let Ok(parent) = bound_to(&broker.catalog, group) else { return };
    let is_meant = topics.contains(&parent);
    if let Some(queues) = is_meant.then(|| read_in_place_of(broker, group, &parent)).flatten() {
        topics.remove(&parent);
        topics.extend(queues);
    }
}

/// Without a named lite topic this counts those that the group has begun to read.
pub(super) fn of_group(broker: &Broker, command: &Frame) -> HandledNow {
    let GetLiteGroupInfoRequest { group, lite_topic, top_k } = header(command)?;
    let (parent, named) = (bound_to(&broker.catalog, &group)?, lite_topic.filter(|it| !it.is_empty()));
    let named_queue = named.as_ref().map(|it| queue(&parent, it)).transpose()?;
    let mut queues = match &named_queue {
        Some(queue) => [queue.to_string()].into(),
        None => broker.catalog.topics_of(&group),
    };
    queues.retain(|it| light_queue::is_of_parent(it, &parent));
    let mut by_count: Vec<_> = queues.iter().filter_map(|it| lag(broker, &group, it)).collect();
    by_count.sort_by_key(|it| Reverse(it.lag_count));
    let mut by_time: Vec<_> = by_count.iter().filter(|it| it.earliest_unconsumed_timestamp > 0).collect();
    by_time.sort_by_key(|it| it.earliest_unconsumed_timestamp);
    let offsets = named_queue.and_then(|queue| {
        let (_, at) = progress(broker, &group, &queue)?.pop()?;
        Some(OffsetWrapper {
            last_timestamp: store_time(&broker.queues, &queue, at.consumer_offset - 1).unwrap_or(0),
            ..at
        })
    });
    Ok(json(&json!({
        "group": group,
        "parentTopic": parent,
        "liteTopic": named,
        "totalLagCount": by_count.iter().map(|it| it.lag_count).sum::<i64>(),
        "earliestUnconsumedTimestamp": by_time.first().map_or(-1, |it| it.earliest_unconsumed_timestamp),
        "lagCountTopK": by_count[..length(top_k).min(by_count.len())],
        "lagTimestampTopK": by_time[..length(top_k).min(by_time.len())],
        "liteTopicOffsetWrapper": offsets,
    })))
}

pub(super) fn dispatch(broker: &Broker, command: &Frame) -> HandledNow {
    let TriggerLiteDispatchRequest { group, client_id } = header(command)?;
    bound_to(&broker.catalog, &group)?;
    broker.pops.wake_lite_pops(&group, client_id.as_deref().filter(|it| !it.is_empty()));
    Ok(success())
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Lag<'a> {
    lite_topic: &'a str,
    lag_count: i64,
    earliest_unconsumed_timestamp: i64,
}

fn lag<'a>(broker: &Broker, group: &str, queue: &'a str) -> Option<Lag<'a>> {
    let (_, at) = progress(broker, group, queue)?.pop().filter(|it| it.1.lag() > 0)?;
    let earliest_unconsumed_timestamp = store_time(&broker.queues, queue, at.consumer_offset).unwrap_or(-1);
    Some(Lag { lite_topic: light_queue::split(queue)?.1, lag_count: at.lag(), earliest_unconsumed_timestamp })
}

fn store_time(queues: &Queues, queue: &str, offset: i64) -> Option<i64> {
    if offset < 0 { None } else { queues.get(queue, QUEUE_ID).local_time(offset) }
}

fn length(wanted: Option<i32>) -> usize {
    wanted.map_or(MOST_LISTED, |it| MOST_LISTED.min(it.max(0) as usize))
}

fn groups_by_parent(settings: &Settings) -> BTreeMap<&str, Vec<&str>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for group in settings.groups.names() {
        if let Some(parent) = settings.groups.get(group).and_then(|it| it.attributes.get(BOUND_TO)) {
            all.entry(parent.as_str()).or_default().push(group);
        }
    }
    all
}

fn parent(catalog: &Catalog, topic: &str) -> Result<TopicConfig, Frame> {
    match catalog.settings().topics.config(topic) {
        Some(config) if light_queue::is_parent(config) => Ok(config.clone()),
        Some(_) => Err(refuse(response::INVALID_PARAMETER, format!("topic {topic} lacks message.type=LITE"))),
        None => Err(refusal(topic_missing(topic))),
    }
}

fn bound_to(catalog: &Catalog, group: &str) -> Result<String, Frame> {
    let settings = catalog.settings();
    let config = settings.groups.get(group).ok_or_else(|| refusal(group_missing(group)))?;
    let unbound = || refuse(response::INVALID_PARAMETER, format!("group {group} lacks the attribute {BOUND_TO}"));
    config.attributes.get(BOUND_TO).cloned().ok_or_else(unbound)
}

fn queue(parent: &str, name: &str) -> Result<Arc<str>, Frame> {
    let illegal = || refuse(response::INVALID_PARAMETER, "liteTopic: want 1 to 64 letters, digits, `_` or `-`");
    light_queue::of_lite_topic(parent, name).map(Arc::from).ok_or_else(illegal)
}
