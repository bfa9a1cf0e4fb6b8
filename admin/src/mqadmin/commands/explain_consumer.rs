//! `explainConsumer`: why a consumer group gets no messages of a topic. It asks the nameserver, the topic's brokers
//! and, through them, the consumers. [`reasons`] evaluates the answers.

mod reasons;

use super::super::command::{Action, Command};
use super::super::options::{Given, Opt};
use super::super::{Context, note, print};
use super::any_address;
use super::known_groups::KnownGroups;
use super::popping;
use anyhow::{Context as _, bail};
use client::{Admin, MessageQueue};
use futures_util::future::join_all;
use jiff::tz::TimeZone;
use proto::MASTER_ID;
use proto::body::{BrokerData, GroupFlow, TopicRouteData};
use proto::code::{request, response};
use proto::light_queue;
use proto::pop::{self, RetryVersion};
use proto::properties::REAL_TOPIC;
use proto::topic::{RETRY_PREFIX, SCHEDULE_TOPIC, dlq_topic, perm, retry_topic};
use reasons::{Facts, Held, Member, Queue, Set};
use std::collections::BTreeMap;
use std::time::Duration;

/// In this time a set with the default settings has removed a dead slave.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);
/// How many of the newest messages of each queue are checked for their tags.
const SAMPLE: i64 = 32;
/// How many queues are checked for tags, and how many consumers are asked. It limits the work for large topics.
const MOST: usize = 32;

pub(super) const EXPLAIN: Command = Command {
    name: "explainConsumer",
    about: "Baton: why a consumer group gets nothing of a topic, and what to do about it.",
    options: &[
        Opt::value("g", "groupName", "consumer group name").required(),
        Opt::value("t", "topicName", "topic name").required(),
    ],
    action: Action::of(
        &[
            request::GET_SUBSCRIPTIONGROUP_CONFIG,
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
            request::GET_TOPIC_CONFIG,
            request::QUERY_TOPIC_CONSUME_BY_WHO,
            request::GET_CONSUMER_CONNECTION_LIST,
            request::GET_CONSUMER_RUNNING_INFO,
            request::GET_CONSUME_STATS,
            request::GET_TOPIC_STATS_INFO,
            request::PULL_MESSAGE,
            request::QUERY_CONSUMER_OFFSET,
            request::GET_ALL_DELAY_OFFSET,
            request::GET_BROKER_RUNTIME_INFO,
            request::BATON_GROUP_FLOW,
        ],
        &explain,
    ),
};

async fn explain(context: &Context, given: &Given) -> anyhow::Result<()> {
    print(&facts(&context.admin, given.required("g"), given.required("t"), note).await?.text(&TimeZone::system()))
}

/// The same answer as pairs of a reason and its cure.
pub(crate) async fn reasons(
    admin: &Admin,
    group: &str,
    topic: &str,
    zone: &TimeZone,
) -> anyhow::Result<Vec<[String; 2]>> {
    Ok(facts(admin, group, topic, |_| ()).await?.reasons(zone).into_iter().map(|it| [it.0, it.1]).collect())
}

/// `note` is told what could not be counted.
async fn facts(admin: &Admin, group: &str, topic: &str, note: fn(&str)) -> anyhow::Result<Facts> {
    let route = match admin.topic_route(topic).await {
        Err(error) if Admin::is_no_topic(&error) => bail!(no_topic(admin, topic).await),
        found => found?,
    };
    let now_ms = node::clock::wall_ms();
    let mut facts = Facts { now_ms, group: group.to_owned(), topic: topic.to_owned(), ..Facts::default() };
    let mut flow = GroupFlow::default();
    for set in &route.broker_datas {
        let Some(address) = any_address(set) else { continue };
        look_at(admin, &mut facts, &set.broker_name, address, note)
            .await
            .with_context(|| format!("broker set {}", set.broker_name))?;
        let waits_for_replica = waits_for_replica(admin, address).await;
        facts.sets.push(Set { waits_for_replica, ..set_of(set, &route, address) });
        flow = flow.joined(admin.group_flow(address, Some(group), Some(topic)).await?.unwrap_or_default());
    }
    Ok(Facts { flow: flow.samples, ..facts })
}

async fn no_topic(admin: &Admin, topic: &str) -> String {
    let known = admin.topic_list().await.unwrap_or_default().topic_list;
    let like = node::properties::nearest(topic, known.iter().map(String::as_str));
    let like = like.map(|it| format!(" Did you mean {it}?")).unwrap_or_default();
    format!(
        "no broker that the nameserver knows has topic {topic}.{like} If it never was there, create it with `mqadmin \
         updateTopic`. If it was, its brokers are down or have no master: see `mqadmin explain -a CONTROLLERS -b \
         BROKER_SET`"
    )
}

fn set_of(set: &BrokerData, route: &TopicRouteData, address: &str) -> Set {
    let queues = route.queue_datas.iter().find(|it| it.broker_name == set.broker_name);
    Set {
        name: set.broker_name.clone(),
        address: address.to_owned(),
        has_master: set.broker_addrs.contains_key(&MASTER_ID),
        waits_for_replica: false,
        perm: queues.map_or(perm::READ | perm::WRITE, |it| it.perm),
        read_queues: queues.map_or(i32::MAX, |it| it.read_queue_nums),
    }
}

/// Whether the broker's newest messages stay unconfirmed. False if it does not tell.
async fn waits_for_replica(admin: &Admin, address: &str) -> bool {
    let figure = async |name: &str| admin.broker_runtime_info(address).await.ok()?.get(name)?.parse::<i64>().ok();
    let Some(end) = figure("commitLogMaxOffset").await else { return false };
    let confirmed = async {
        while figure("batonConfirmOffset").await.is_some_and(|it| it.max(0) < end) {
            tokio::time::sleep(CONFIRMED_WITHIN / 20).await;
        }
    };
    tokio::time::timeout(CONFIRMED_WITHIN, confirmed).await.is_err()
}

/// Adds what one broker set knows.
async fn look_at(admin: &Admin, facts: &mut Facts, set: &str, address: &str, note: fn(&str)) -> anyhow::Result<()> {
    let (group, topic) = (facts.group.clone(), facts.topic.clone());
    if let Some(settings) = admin.group_config(address, &group).await? {
        facts.is_known = true;
        facts.is_disabled |= !settings.consume_enable;
        facts.may_not_broadcast |= !settings.consume_broadcast_enable;
        facts.settings.insert(set.to_owned(), settings);
    }
    // The other reasons are worth telling to a user who may not ask this.
    facts.is_fifo |= admin.topic_config(address, &topic).await.is_ok_and(|it| popping::is_fifo(&it));
    facts.readers.extend(admin.topic_consumed_by(address, &topic).await?.group_list);
    // Consumers connect to every broker of their topics, so the first set that knows them is enough.
    if facts.connection.is_none()
        && let Some(connection) = admin.consumer_connection(address, &group).await?
    {
        let members = connection.connection_set.iter().take(MOST);
        facts.members = join_all(members.map(|it| member(admin, address, &group, &it.client_id))).await;
        // A broker can ask only one of several members with the same id.
        let is_one = |id: &str| connection.connection_set.iter().filter(|it| it.client_id == id).count() == 1;
        facts.members.iter_mut().filter(|it| !is_one(&it.client_id)).for_each(|it| it.queues = None);
        facts.connection = Some(connection);
    }
    match facts.settings.get(set).is_some_and(|it| popping::reads_lite_topics(it, &topic)) {
        true => look_at_lite_topics(admin, facts, address).await?,
        false => look_at_queues(admin, facts, address).await?,
    }
    let mut groups = KnownGroups::default();
    groups.ask(admin, &[address]).await;
    // With `_` a retry topic may belong to a group of that name, or to the pops of a group with a shorter one.
    if !groups.lacks(&group) {
        facts.failed += failed(admin, address, &group, note).await?;
    }
    for retry in [RetryVersion::V1, RetryVersion::V2].map(|it| pop::retry_topic(&group, &topic, it)) {
        if !groups.has(&retry[RETRY_PREFIX.len()..]) {
            facts.unacknowledged += behind(admin, address, &group, &retry).await?;
        }
    }
    facts.dead += messages(admin, address, &dlq_topic(&group)).await?;
    Ok(())
}

async fn look_at_queues(admin: &Admin, facts: &mut Facts, address: &str) -> anyhow::Result<()> {
    let (group, topic) = (&facts.group, &facts.topic);
    let progress = admin.consume_stats(address, group, Some(topic)).await?.offset_table;
    let progress: BTreeMap<MessageQueue, i64> = progress.into_iter().map(|(it, at)| (it, at.consumer_offset)).collect();
    let subscription = facts.connection.as_ref().and_then(|it| it.subscription_table.get(topic));
    let has_tags = subscription.is_some_and(|it| !it.tags_set.is_empty());
    for (queue, at) in admin.topic_stats(address, topic).await?.offset_table {
        let tags = if has_tags && facts.queues.len() < MOST {
            tags(admin, address, &queue, at.max_offset).await?
        } else {
            vec![]
        };
        let committed = match progress.get(&queue) {
            Some(offset) => Some(*offset),
            // Brokers leave out a topic that the connected consumers do not subscribe to.
            None => admin.consumer_offset(address, group, &queue).await?,
        };
        let next = committed.unwrap_or_default().max(at.min_offset);
        let (min, max, stored_ms) = (at.min_offset, at.max_offset, at.last_update_timestamp);
        facts.queues.push(Queue { queue, min, max, next, stored_ms, tags });
    }
    Ok(())
}

/// Brokers answer for a lite group with a row for each lite topic that it reads.
async fn look_at_lite_topics(admin: &Admin, facts: &mut Facts, address: &str) -> anyhow::Result<()> {
    let progress = admin.consume_stats(address, &facts.group, Some(&facts.topic)).await?.offset_table;
    let lite = progress.into_iter().filter(|(queue, _)| light_queue::is_of_parent(&queue.topic, &facts.topic));
    let lite =
        lite.map(|(queue, at)| Queue { queue, max: at.broker_offset, next: at.consumer_offset, ..Queue::default() });
    facts.queues.extend(lite);
    Ok(())
}

async fn member(admin: &Admin, address: &str, group: &str, client_id: &str) -> Member {
    // Clients of some languages never answer. The result then says that their queues are unknown.
    let unknown = Member { client_id: client_id.to_owned(), ..Member::default() };
    let Ok(info) = admin.running_info(address, group, client_id).await else { return unknown };
    let is_orderly = super::consumer_status::is_orderly(&info);
    let figure = |name: &str| info.properties.get(name).and_then(|it| it.parse().ok()).unwrap_or(0);
    let held = Held { messages: figure("BATON_HELD_MESSAGES"), oldest_ms: figure("BATON_OLDEST_HELD_MILLIS") };
    let popped = info.mq_pop_table.into_iter().filter(|(_, state)| !state.droped).map(|(queue, _)| queue).collect();
    Member { queues: Some(info.mq_table), popped, subscriptions: info.subscription_set, is_orderly, held, ..unknown }
}

/// Returns the tags of the newest messages of a queue, with `None` for a message without a tag. The result is empty if
/// the broker lets no consumer read the queue.
async fn tags(admin: &Admin, address: &str, queue: &MessageQueue, max: i64) -> anyhow::Result<Vec<Option<String>>> {
    if max == 0 {
        return Ok(Vec::new());
    }
    let messages = match admin.read(address, queue, (max - SAMPLE).max(0), SAMPLE as i32).await {
        // The queue is not among the read queues, or the topic's or the broker's `perm` has no R.
        Err(e) if matches!(e.code(), Some(response::INVALID_PARAMETER | response::NO_PERMISSION)) => Vec::new(),
        read => read?,
    };
    Ok(messages.iter().map(|it| it.tags().map(str::to_owned)).collect())
}

/// Returns how many messages the consumers of this group have sent back. It counts those that still wait for their
/// delay, as far as they are checked, and those that were delivered again and not consumed yet.
async fn failed(admin: &Admin, address: &str, group: &str, note: fn(&str)) -> anyhow::Result<i64> {
    let retry = retry_topic(group);
    let mut failed = behind(admin, address, group, &retry).await?;
    let delivered = match admin.delay_offsets(address).await {
        Ok(delivered) => delivered.offset_table,
        Err(error) => {
            note(&format!("failed messages that wait for their delay are not counted: {error}"));
            return Ok(failed);
        }
    };
    for (queue, at) in admin.topic_stats(address, SCHEDULE_TOPIC).await?.offset_table {
        let from = delivered.get(&(queue.queue_id + 1)).copied().unwrap_or_default().max(at.min_offset);
        if from < at.max_offset {
            let waiting = admin.read(address, &queue, from, SAMPLE as i32).await?;
            failed += waiting.iter().filter(|it| it.property(REAL_TOPIC) == Some(&retry)).count() as i64;
        }
    }
    Ok(failed)
}

/// Returns how many messages of a topic the group has still to consume on this broker.
async fn behind(admin: &Admin, address: &str, group: &str, topic: &str) -> anyhow::Result<i64> {
    let queues = admin.consume_stats(address, group, Some(topic)).await?.offset_table;
    Ok(queues.iter().map(|(_, it)| it.lag()).sum())
}

/// Returns how many messages of a topic this broker has, or 0 if there is no such topic.
async fn messages(admin: &Admin, address: &str, topic: &str) -> anyhow::Result<i64> {
    match admin.topic_stats(address, topic).await {
        Err(error) if Admin::is_no_topic(&error) => Ok(0),
        stats => Ok(stats?.offset_table.iter().map(|(_, it)| it.max_offset - it.min_offset).sum()),
    }
}
