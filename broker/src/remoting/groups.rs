//! Handles requests about consumer groups: UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200), …_LIST (225),
//! DELETE_SUBSCRIPTIONGROUP (207), GET_SUBSCRIPTIONGROUP_CONFIG (352), GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201),
//! GET_CONSUME_STATS (208), QUERY_TOPICS_BY_CONSUMER (343).

use super::lite_topics::resolve_parent;
use super::progress::keep_offsets;
use super::topics::{
    MOST_QUEUES, changed, changes_of_list, check_attributes, only_on_master, page, queue, queues_from, settings_of,
    unless_checked,
};
use super::work::declared;
use crate::wire::{Handled, HandledNow, body, header, json, later, refusal, refuse, success};
use catalog::attributes::check_group;
use catalog::groups::declared_topics;
use catalog::{Change, Settings};
use config::error::group_missing;
use groups::existing_group;
use messaging::Broker;
use node::clock::wall_ms;
use proto::body::{ConsumeStats, OffsetWrapper, SubscriptionGroupConfig, SubscriptionGroupWrapper, TopicList};
use proto::code::response;
use proto::header::{
    DeleteSubscriptionGroupRequest, GetAllSubscriptionGroupRequest, GetAllSubscriptionGroupResponse,
    GetConsumeStatsRequest, GetSubscriptionGroupConfigRequest, QueryTopicsByConsumerRequest,
};
use proto::light_queue::parent;
use proto::remoting::{Frame, MAX_FRAME};
use proto::topic::{is_system_group, retry_topic, validate_group, validate_topic};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use topics::{Declaring, check_group_name};

/// Most bytes of a group with its subscriptions and retry policies. Each slave copies all groups at once.
const LARGEST_GROUP: usize = 64 << 10;
/// Least bytes of one queue's progress in an answer, without the names of topic and broker set.
const SHORTEST_ROW: usize = 110;

pub(super) fn put(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let group: SubscriptionGroupConfig = body(command)?;
    declared(broker, move |broker, settings| Ok(change(broker, settings, group.clone())?.into()), success())
}

fn change(broker: &Broker, settings: &Settings, group: SubscriptionGroupConfig) -> Result<Change, Frame> {
    validate_group(&group.group_name).map_err(|error| refuse(response::INVALID_PARAMETER, error.to_string()))?;
    if group.retry_queue_nums > MOST_QUEUES {
        let remark = format!("retryQueueNums is {}: want at most {MOST_QUEUES}", group.retry_queue_nums);
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    let current = settings.groups.get(&group.group_name).map(|it| &it.attributes);
    if current.is_none() {
        check_group_name(&broker.replica, &group.group_name).map_err(refusal)?;
    }
    let attributes = changed(settings, current, &group.attributes)?;
    check_attributes(&attributes)?;
    check_group(&attributes, current).map_err(|why| refuse(response::INVALID_PARAMETER, why))?;
    for topic in group.topics.iter().flat_map(BTreeMap::keys) {
        validate_topic(topic).map_err(|error| refuse(response::INVALID_PARAMETER, format!("its topics: {error}")))?;
    }
    let topics = declared_topics(settings.groups.get(&group.group_name).map(Arc::as_ref), group.topics, wall_ms());
    let group = SubscriptionGroupConfig { attributes, topics, ..group };
    let size = proto::json::to_vec(&group).len();
    if size > LARGEST_GROUP {
        return Err(refuse(
            response::INVALID_PARAMETER,
            format!("a group of {size} bytes: want at most {LARGEST_GROUP}"),
        ));
    }
    Ok(Change::PutGroup(group))
}

/// Body of UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST (225).
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct GroupConfigList {
    group_config_list: Vec<SubscriptionGroupConfig>,
}

pub(super) fn put_list(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let (list, wanted) = (body::<GroupConfigList>(command)?.group_config_list, unless_checked(command));
    let decide = move |broker: &Broker, settings: &Settings| {
        wanted(changes_of_list(&list, |it| &it.group_name, |it| change(broker, settings, it))?)
    };
    declared(broker, decide, success())
}

/// Deletes a group. With `cleanOffset` its offsets are deleted too.
pub(super) fn delete(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let request: DeleteSubscriptionGroupRequest = header(command)?;
    if is_system_group(&request.group_name) {
        let remark = format!("the group[{}] is one that every broker has", request.group_name);
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    let clean = request.clean_offset.unwrap_or(false);
    let broker = broker.clone();
    later(async move {
        let removal = |_: &Settings| Ok::<_, Frame>(Change::RemoveGroup(request.group_name.clone()).into());
        broker.topics.declare(removal).await.map_err(refusal)??;
        if !clean {
            return Ok(success());
        }
        broker.catalog.edit(|progress| progress.remove_group(&request.group_name));
        broker.pops.forget_group(&request.group_name);
        keep_offsets(&broker).await.map(|()| success())
    })
}

/// Ends the declaration of a group for a topic, if there is one.
pub(super) async fn undeclare(broker: &Arc<Broker>, group: &str, topic: &str) -> Result<(), Frame> {
    let without_topic = |settings: &Settings| {
        let mut group = SubscriptionGroupConfig::clone(settings.groups.get(group)?);
        group.topics.as_mut()?.remove(topic)?;
        group.topics.take_if(|topics| topics.is_empty());
        Some(Change::PutGroup(group))
    };
    if without_topic(&broker.catalog.settings()).is_none() {
        return Ok(());
    }
    let decide = |settings: &Settings| Ok(Declaring::Changes(Vec::from_iter(without_topic(settings)), None));
    broker.topics.declare(decide).await.map_err(refusal)?
}

pub(super) fn get(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetSubscriptionGroupConfigRequest = header(command)?;
    let group = existing_group(&broker.config, &broker.catalog.settings(), &request.group);
    group.map(|it| json(&*it)).ok_or_else(|| refusal(group_missing(&request.group)))
}

pub(super) fn all(broker: &Broker, command: &Frame) -> HandledNow {
    broker.replica.check_tables().map_err(refusal)?;
    let request: GetAllSubscriptionGroupRequest = header(command)?;
    let settings = broker.catalog.settings();
    let total = settings.groups.count();
    let version = settings.groups.version;
    let range = page(request.group_seq, request.max_group_num, request.data_version.as_deref(), version, total);
    let wrapper: SubscriptionGroupWrapper = settings.groups.page(range.unwrap_or(0..total));
    let header = GetAllSubscriptionGroupResponse { total_group_num: Some(total as i32) };
    Ok(json(&wrapper).with_header(&header))
}

/// Answers a group's progress in one topic, in the named topics, or in all topics for which it has offsets.
pub(super) fn stats(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetConsumeStatsRequest = header(command)?;
    let group = &request.consumer_group;
    check_asked_name(group)?;
    let named = |it: &Option<String>| it.clone().filter(|it| !it.is_empty());
    let mut topics: BTreeSet<String> = match (named(&request.topic), named(&request.topic_list)) {
        (Some(topic), _) => BTreeSet::from([topic]),
        (None, Some(list)) => list.split(';').map(str::to_owned).collect(),
        (None, None) => broker.catalog.topics_of(group),
    };
    leave_out_unsubscribed(broker, group, &mut topics);
    resolve_parent(broker, group, &mut topics);
    count_rows(broker, &topics, 0)?;
    let mut stats = ConsumeStats::default();
    for of_topic in topics.iter().filter_map(|it| stats_of(broker, group, it)) {
        stats.consume_tps += of_topic.consume_tps;
        stats.offset_table.extend(of_topic.offset_table);
    }
    Ok(json(&stats))
}

/// Refuses a name that is far longer than any group's. The look-up of each queue's offset would copy it.
pub(super) fn check_asked_name(group: &str) -> Result<(), Frame> {
    const LONGEST: usize = 1024;
    match group.len() {
        0..=LONGEST => Ok(()),
        len => Err(refuse(response::SYSTEM_ERROR, format!("a group's name of {len} bytes: want at most {LONGEST}"))),
    }
}

/// Adds the least size of the progress in these topics to the `bytes` of an answer. Refuses an answer that no frame
/// can hold, before it fills the memory.
pub(super) fn count_rows(broker: &Broker, topics: &BTreeSet<String>, bytes: usize) -> Result<usize, Frame> {
    let size = |topic: &String| {
        let queues = settings_of(broker, topic).map_or(0, |it| it.read_queue_nums.max(0));
        let rows = queues as usize + queues_from(broker, topic, queues).count();
        rows * (SHORTEST_ROW + topic.len() + broker.config.broker_name.len())
    };
    let bytes = bytes + topics.iter().map(size).sum::<usize>();
    if bytes > MAX_FRAME {
        let remark = "too many queues for one answer: ask with `mqadmin consumerProgress -g GROUP -t TOPIC`";
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    Ok(bytes)
}

/// While a group is connected, topics that it no longer subscribes to are left out.
pub(super) fn leave_out_unsubscribed(broker: &Broker, group: &str, topics: &mut BTreeSet<String>) {
    let retry = retry_topic(group);
    if let Some(consumers) = broker.groups.clients().consumers(group) {
        let subscribed = consumers.topics();
        // What a group has popped and not acknowledged waits in a retry topic for each of its topics.
        let is_popped = |it: &str| it.strip_prefix(['_', '+']).is_some_and(|it| subscribed.contains(it));
        let is_subscribed = |it: &str| subscribed.contains(it) || parent(it).is_some_and(|it| subscribed.contains(it));
        topics.retain(|it| *it == retry || is_subscribed(it) || it.strip_prefix(&retry).is_some_and(is_popped));
    }
}

/// A group's progress in a topic; `None` if there is no such topic.
pub(super) fn stats_of(broker: &Broker, group: &str, topic: &str) -> Option<ConsumeStats> {
    let row = |(queue_id, at): (i32, OffsetWrapper)| {
        let last =
            (at.consumer_offset > 0).then(|| broker.queues.get(topic, queue_id).time_not_after(at.consumer_offset - 1));
        (queue(broker, topic, queue_id), OffsetWrapper { last_timestamp: last.flatten().unwrap_or(0).max(0), ..at })
    };
    let offset_table = progress(broker, group, topic)?.into_iter().map(row).collect();
    Some(ConsumeStats { consume_tps: broker.replica.statistics.fetched.tps(topic, group), offset_table })
}

/// Where a group is in each queue of a topic, without times. All figures of its lag come from here. The group goes on
/// behind what has expired.
pub(crate) fn progress(broker: &Broker, group: &str, topic: &str) -> Option<Vec<(i32, OffsetWrapper)>> {
    let (settings, committed) = (settings_of(broker, topic)?, broker.catalog.offsets_of(group, topic));
    let of_queue = |queue_id| {
        let (min, max) = broker.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
        let next = committed.get(&queue_id).map_or(min, |it| min.max(*it)).max(0);
        let fetched = match broker.pops.in_flight_in(group, topic, queue_id) {
            0 => broker.replica.statistics.fetched.last_read(topic, group, queue_id).map_or(0, |it| it.start),
            popped => next.saturating_add(popped as i64),
        };
        let (broker_offset, pull_offset) = (max.max(0), next.max(fetched.min(max)));
        (queue_id, OffsetWrapper { broker_offset, consumer_offset: next, pull_offset, last_timestamp: 0 })
    };
    // What the group has begun to read counts, although no consumer gets the rest. So does a queue that producers still
    // write to.
    let is_unread = |(id, at): &(i32, OffsetWrapper)| match committed.contains_key(id) {
        true => at.lag() > 0,
        false => *id < settings.write_queue_nums,
    };
    let beyond = queues_from(broker, topic, settings.read_queue_nums).map(of_queue).filter(is_unread);
    Some((0..settings.read_queue_nums).map(of_queue).chain(beyond).collect())
}

/// The change that creates a group which an operator's request names, unless it exists.
pub(super) fn created_on_demand(broker: &Broker, group: &str) -> Result<Option<Change>, Frame> {
    if broker.catalog.settings().groups.get(group).is_some() {
        return Ok(None);
    }
    if !broker.replica.live().auto_create_subscription_group || validate_group(group).is_err() {
        return Err(refusal(group_missing(group)));
    }
    check_group_name(&broker.replica, group).map_err(refusal)?;
    Ok(Some(Change::CreateGroup(catalog::groups::auto_created(group))))
}

pub(super) fn topics(broker: &Broker, command: &Frame) -> HandledNow {
    let request: QueryTopicsByConsumerRequest = header(command)?;
    let topic_list = broker.catalog.topics_of(&request.group).into_iter().collect();
    Ok(json(&TopicList { broker_addr: None, topic_list }))
}
