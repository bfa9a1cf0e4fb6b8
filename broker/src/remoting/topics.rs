//! Handles requests about topics: UPDATE_AND_CREATE_TOPIC (17), …_LIST (18), GET_TOPIC_CONFIG (351),
//! GET_ALL_TOPIC_CONFIG (21), GET_TOPIC_STATS_INFO (202), QUERY_TOPIC_CONSUME_BY_WHO (300),
//! GET_SYSTEM_TOPIC_LIST_FROM_BROKER (305).

use super::work::declared;
use crate::wire::{Handled, HandledNow, body, header, json, refusal, refuse, success};
use catalog::declaration::propose::Reach;
use catalog::topics::Repeats;
use catalog::{Change, Settings, attributes};
use config::error::topic_missing;
use messaging::Broker;
use proto::body::{
    CHECK_ONLY, DataVersion, GroupList, MessageQueue, ON_EVERY_SET, PLACED_ON, TopicConfig,
    TopicConfigSerializeWrapper, TopicList, TopicOffset, TopicStatsTable,
};
use proto::code::response;
use proto::header::{
    CreateTopicRequest, GetAllTopicConfigRequest, GetAllTopicConfigResponse, GetTopicConfigRequest,
    GetTopicStatsInfoRequest, QueryTopicConsumeByWhoRequest,
};
use proto::light_queue;
use proto::remoting::Frame;
use proto::topic::{is_system_topic, reply_topic, validate_topic};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use topics::{Declaring, check_order_stays, check_queues_stay_read};

/// Topics per answer to 21 and groups per answer to 201 (`splitMetadataSize`).
pub(super) const PAGE: usize = 2000;

/// Most queues that a topic may have.
pub(super) const MOST_QUEUES: i32 = 65_536;
/// Most bytes of a topic's attributes. Nameservers and slaves get them with every topic.
const MOST_ATTRIBUTES: usize = 4096;

pub(super) fn put(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let request: CreateTopicRequest = header(command)?;
    declared(broker, move |broker, settings| Ok(requested(broker, settings, request.clone())?.into()), success())
}

fn requested(broker: &Broker, settings: &Settings, request: CreateTopicRequest) -> Result<Change, Frame> {
    let current = settings.attributes_to_change(&request.topic).cloned().unwrap_or_default();
    let changes = request.attributes.as_deref().unwrap_or("");
    let attributes = catalog::topics::apply_attributes(&current, changes, repeats(settings));
    let attributes = attributes.map_err(|why| refuse(response::SYSTEM_ERROR, why))?;
    let config = TopicConfig {
        attributes,
        order: request.order.unwrap_or(false),
        perm: request.perm,
        read_queue_nums: request.read_queue_nums,
        topic_filter_type: request.topic_filter_type.unwrap_or_else(|| "SINGLE_TAG".into()),
        topic_name: request.topic,
        topic_sys_flag: request.topic_sys_flag.unwrap_or(0),
        write_queue_nums: request.write_queue_nums,
    };
    validate(broker, &config, Some(&current))?;
    without_harm(broker, config)
}

fn without_harm(broker: &Broker, topic: TopicConfig) -> Result<Change, Frame> {
    let checked =
        check_queues_stay_read(&broker.replica, &topic).and_then(|()| check_order_stays(&broker.replica, &topic));
    checked.map_err(|why| refuse(response::INVALID_PARAMETER, format!("topic {}: {why}", topic.topic_name)))?;
    Ok(Change::PutTopic(topic))
}

/// Tools send a change to each master, and the first one makes it for all.
fn repeats(settings: &Settings) -> Repeats {
    if settings.declaration.sets().len() > 1 { Repeats::Expected } else { Repeats::Refused }
}

/// The changes of a list, or none if the request is only to be checked.
pub(super) fn unless_checked(command: &Frame) -> impl Fn(Vec<Change>) -> Result<Declaring, Frame> + use<> {
    let is_check = command.ext.contains_key(CHECK_ONLY);
    let reach = command.ext.get(ON_EVERY_SET).map(|it| if it == "true" { Reach::AllSets } else { Reach::ThisSet });
    move |changes| if is_check { Err(success()) } else { Ok(Declaring::Changes(changes, reach)) }
}

/// The settings of a topic. A light queue has none, and counts as a topic with one queue.
pub(super) fn settings_of(broker: &Broker, topic: &str) -> Option<TopicConfig> {
    if light_queue::is_light(topic) && broker.replica.has_queue(topic, light_queue::QUEUE_ID) {
        return Some(catalog::topics::derived(topic.to_owned(), 1));
    }
    broker.catalog.settings().topics.config(topic).cloned()
}

/// Refuses changes of settings on a slave, which copies its master's. The code is not the one for sends, which clients
/// retry, so that operators see the refusal.
pub(super) fn only_on_master(broker: &Broker) -> Result<(), Frame> {
    if broker.replica.is_master() {
        return Ok(());
    }
    let remark = "topics and subscription groups are changed on the master, this replica is a slave";
    Err(refuse(response::SYSTEM_ERROR, remark))
}

/// The attributes in `accepted` are not checked.
fn validate(broker: &Broker, config: &TopicConfig, accepted: Option<&BTreeMap<String, String>>) -> Result<(), Frame> {
    validate_topic(&config.topic_name).map_err(|error| refuse(response::INVALID_PARAMETER, error.to_string()))?;
    if is_system_topic(&config.topic_name) {
        let remark = format!("The topic[{}] is conflict with system topic.", config.topic_name);
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    let queues = 0..=MOST_QUEUES;
    if !queues.contains(&config.read_queue_nums) || !queues.contains(&config.write_queue_nums) {
        let (read, write) = (config.read_queue_nums, config.write_queue_nums);
        let remark = format!("readQueueNums {read}, writeQueueNums {write}: want 0 to 65536");
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    if !["SINGLE_TAG", "MULTI_TAG"].contains(&&*config.topic_filter_type) {
        return Err(refuse(response::INVALID_PARAMETER, "topicFilterType: want SINGLE_TAG or MULTI_TAG"));
    }
    check_attributes(&config.attributes)?;
    attributes::check_topic(&config.attributes, accepted).map_err(|why| refuse(response::INVALID_PARAMETER, why))?;
    if light_queue::is_parent(config) && !broker.config.serves_light_queues() {
        let remark = "message.type=LITE: set enableLmq=true and enableMultiDispatch=true in the file of each replica";
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    if !(0..16).contains(&config.perm) {
        let remark = format!("perm {}: want a sum of 4 (read), 2 (write), 1 (inherit)", config.perm);
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    Ok(())
}

/// Fails if the attributes of a topic or group would take too much memory.
pub(super) fn check_attributes(attributes: &BTreeMap<String, String>) -> Result<(), Frame> {
    /// Each entry takes memory, however short it is.
    const MOST_KEYS: usize = 32;
    let bytes: usize = attributes.iter().map(|(key, value)| key.len() + value.len()).sum();
    let remark = match attributes.len() {
        _ if bytes > MOST_ATTRIBUTES => format!("attributes of {bytes} bytes: want at most {MOST_ATTRIBUTES}"),
        keys if keys > MOST_KEYS => format!("{keys} attributes: want at most {MOST_KEYS}"),
        _ => return Ok(()),
    };
    Err(refuse(response::INVALID_PARAMETER, remark))
}

/// The changes for the entries of a list that no later one replaces, because each change copies the attributes that the
/// broker has stored. A refusal names its entry.
pub(super) fn changes_of_list<T: Clone>(
    list: &[T],
    name: fn(&T) -> &String,
    change: impl Fn(T) -> Result<Change, Frame>,
) -> Result<Vec<Change>, Frame> {
    let last_of_each: BTreeMap<_, _> = list.iter().map(|it| (name(it), it)).collect();
    let naming = |name: &str, refusal: Frame| {
        let why = refusal.remark.as_deref().unwrap_or_default();
        refuse(refusal.code, format!("`{}` in the list: {why}", proto::printable(name)))
    };
    last_of_each.into_iter().map(|(name, entry)| change(entry.clone()).map_err(|it| naming(name, it))).collect()
}

/// Body of UPDATE_AND_CREATE_TOPIC_LIST (18).
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CreateTopicList {
    topic_config_list: Vec<TopicConfig>,
}

pub(super) fn put_list(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let (list, wanted) = (body::<CreateTopicList>(command)?.topic_config_list, unless_checked(command));
    let change = |broker: &Broker, settings: &Settings, topic: TopicConfig| -> Result<Change, Frame> {
        let current = settings.attributes_to_change(&topic.topic_name);
        let topic = TopicConfig { attributes: changed(settings, current, &topic.attributes)?, ..topic };
        validate(broker, &topic, current)?;
        without_harm(broker, topic)
    };
    let decide = move |broker: &Broker, settings: &Settings| {
        wanted(changes_of_list(&list, |it| &it.topic_name, |it| change(broker, settings, it))?)
    };
    declared(broker, decide, success())
}

/// The attributes of a topic or group after the changes in a list or in a group's settings.
pub(super) fn changed(
    settings: &Settings,
    current: Option<&BTreeMap<String, String>>,
    changes: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, Frame> {
    let none = BTreeMap::new();
    catalog::topics::apply_signed(current.unwrap_or(&none), changes, repeats(settings))
        .map_err(|why| refuse(response::SYSTEM_ERROR, why))
}

pub(super) fn get(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetTopicConfigRequest = header(command)?;
    let settings = broker.catalog.settings();
    let answer = json(settings.topics.config(&request.topic).ok_or_else(|| refusal(topic_missing(&request.topic)))?);
    let Some(topic) = settings.declaration.topic(&request.topic) else { return Ok(answer) };
    Ok(answer.with_ext(PLACED_ON, Vec::from_iter(settings.declaration.placements(topic).map(|it| it.0)).join(",")))
}

/// Answers the whole table, or with `topicSeq` a page of it. If the table has changed since the last page, the first
/// page comes again.
pub(super) fn all(broker: &Broker, command: &Frame) -> HandledNow {
    broker.replica.check_tables().map_err(refusal)?;
    let request: GetAllTopicConfigRequest = header(command)?;
    let settings = broker.catalog.settings();
    let version = settings.topics.version;
    let total = settings.topics.count();
    let range = page(request.topic_seq, request.max_topic_num, request.data_version.as_deref(), version, total);
    let table = settings.topics.page(range.unwrap_or(0..total));
    let wrapper =
        TopicConfigSerializeWrapper { data_version: version, topic_config_table: table, ..Default::default() };
    let header = GetAllTopicConfigResponse { total_topic_num: Some(total as i32) };
    Ok(json(&wrapper).with_header(&header))
}

/// The entries that a paged request wants; `None` for all. Java stops asking when one entry is left, so a single last
/// one comes with the page before.
pub(super) fn page(
    seq: Option<i32>,
    most: Option<i32>,
    known: Option<&str>,
    version: DataVersion,
    total: usize,
) -> Option<std::ops::Range<usize>> {
    let seq = seq?;
    let same = known.and_then(|it| proto::json::from_slice::<DataVersion>(it.as_bytes()).ok()) == Some(version);
    let start = if same { seq.max(0) as usize } else { 0 };
    let size = most.filter(|it| *it > 0).map_or(PAGE, |it| (it as usize).min(PAGE));
    Some(start..start + size + usize::from(start + size + 1 == total))
}

pub(super) fn stats(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetTopicStatsInfoRequest = header(command)?;
    let topic = request.topic;
    let config = settings_of(broker, &topic).ok_or_else(|| refusal(topic_missing(&topic)))?;
    let topic_put_tps = broker.replica.statistics.sent.tps(&topic, "");
    let mut table = TopicStatsTable { topic_put_tps, ..Default::default() };
    let queues = config.read_queue_nums.max(config.write_queue_nums);
    for queue_id in (0..queues).chain(queues_from(broker, &topic, queues)) {
        let (min, max) = broker.queues.get(&topic, queue_id).bounds().unwrap_or((0, 0));
        let last = if max > min { broker.queues.get(&topic, queue_id).time_not_after(max - 1) } else { None };
        let offset = TopicOffset {
            last_update_timestamp: last.unwrap_or(0).max(0),
            max_offset: max.max(0),
            min_offset: min.max(0),
        };
        table.offset_table.push((queue(broker, &topic, queue_id), offset));
    }
    Ok(json(&table))
}

/// The queues from `first` on that still have messages. Consumers no longer read them after the topic got fewer queues.
pub(super) fn queues_from(broker: &Broker, topic: &str, first: i32) -> impl Iterator<Item = i32> + use<> {
    broker.queues.ids(topic).into_iter().filter(move |it| *it >= first)
}

pub(super) fn queue(broker: &Broker, topic: &str, queue_id: i32) -> MessageQueue {
    MessageQueue { broker_name: broker.config.broker_name.clone(), queue_id, topic: topic.to_owned() }
}

pub(super) fn consumed_by(broker: &Broker, command: &Frame) -> HandledNow {
    let request: QueryTopicConsumeByWhoRequest = header(command)?;
    let mut group_list = broker.groups.clients().groups_subscribed_to(&request.topic);
    group_list.extend(broker.catalog.groups_of(&request.topic));
    Ok(json(&GroupList { group_list }))
}

pub(super) fn system(broker: &Broker) -> HandledNow {
    let settings = broker.catalog.settings();
    let cluster = &broker.config.broker_cluster_name;
    let own = [cluster, &broker.config.broker_name, &reply_topic(cluster)];
    let topic_list = settings
        .topics
        .names()
        .filter(|it| is_system_topic(it) || own.iter().any(|own| own.as_str() == &***it))
        .map(|it| it.to_string())
        .collect();
    Ok(json(&TopicList { broker_addr: None, topic_list }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_stops_when_one_entry_is_left_gets_all() {
        let version = DataVersion::default();
        let known = String::from_utf8(proto::json::to_vec(&version)).expect("JSON");
        for total in [1, PAGE, PAGE + 1, PAGE + 2, 2 * PAGE + 1] {
            let mut read = 0;
            while read == 0 || read < total - 1 {
                read = page(Some(read as i32), None, Some(&known), version, total).expect("a page").end.min(total);
            }
            assert_eq!(read, total);
        }
    }
}
