//! `resetOffsetByTime` and `skipAccumulatedMessage`: move a consumer group back to a time, or to the end of its queues.

use super::super::Context;
use super::super::command::{Action, Command};
use super::super::options::{Given, Opt, UsageError};
use super::super::table::{Layout, Page, cells};
use super::any_address;
use crate::mqadmin::servers::Outcome;
use client::{Admin, MessageQueue};
use proto::body::TopicRouteData;
use proto::code::{request, response};
use proto::header::ResetOffsetRequest;
use proto::light_queue;
use std::collections::BTreeMap;
use std::str::FromStr;

const GROUP: Opt = Opt::value("g", "group", "set the consumer group").required();
const TOPIC: Opt = Opt::value("t", "topic", "set the topic").required();
const CLUSTER: Opt = Opt::value("c", "cluster", "Cluster name or lmq parent topic, lmq is used to find the route.");
/// Stands for the end of each queue.
const END: i64 = -1;

pub(super) const BY_TIME: Command = Command {
    name: "resetOffsetByTime",
    about: "Reset consumer offset by timestamp(without client restart).",
    options: &[
        GROUP,
        TOPIC,
        Opt::value("s", "timestamp", "set the timestamp[now|currentTimeMillis|yyyy-MM-dd#HH:mm:ss:SSS]").required(),
        Opt::boolean("f", "force", "set the force rollback by timestamp switch[true|false]. Deprecated."),
        Opt::value("b", "broker", "broker addr"),
        Opt::value("q", "queue", "queue id"),
        Opt::value("o", "offset", "Expect queue offset, not support old version broker"),
        CLUSTER,
        super::JSON_BESIDE_O,
    ],
    action: Action::of(
        &[
            request::INVOKE_BROKER_TO_RESET_OFFSET,
            request::GET_CONSUME_STATS,
            request::SEARCH_OFFSET_BY_TIMESTAMP,
            request::UPDATE_CONSUMER_OFFSET,
        ],
        &by_time,
    ),
};

pub(super) const SKIP: Command = Command {
    name: "skipAccumulatedMessage",
    about: "Skip all messages that are accumulated (not consumed) currently.",
    options: &[
        GROUP,
        TOPIC,
        Opt::boolean("f", "force", "set the force rollback by timestamp switch[true|false]"),
        CLUSTER,
        super::JSON,
    ],
    action: Action::of(
        &[
            request::INVOKE_BROKER_TO_RESET_OFFSET,
            request::GET_CONSUME_STATS,
            request::GET_MAX_OFFSET,
            request::UPDATE_CONSUMER_OFFSET,
        ],
        &skip,
    ),
};

async fn by_time(context: &Context, given: &Given) -> anyhow::Result<()> {
    // RocketMQ's tool ignores one of these without the others, and moves the group in all queues.
    if ["b", "q", "o"].iter().any(|it| given.has(it)) {
        given.needed("b")?;
        given.needed("q")?;
    }
    let (text, timestamp) = (given.required("s"), given.time("s")?.unwrap_or_default());
    let reset = wanted(given, timestamp);
    let ResetOffsetRequest { group, topic, .. } = &reset;
    let queue_id: Option<i32> = not_negative(given, "q", "the number of a queue, from 0")?;
    let offset: Option<i64> = not_negative(given, "o", "an offset, from 0")?;
    if let (Some(broker), Some(queue_id)) = (given.get("b"), queue_id) {
        context.show(format!(
            "start reset consumer offset by specified, group[{group}], topic[{topic}], queueId[{queue_id}], \
             broker[{broker}], timestamp(string)[{text}], timestamp(long)[{timestamp}]\n"
        ))?;
        let offset = match offset {
            Some(offset) => offset,
            None => context.admin.search_offset(broker, topic, queue_id, timestamp).await?,
        };
        let reset = ResetOffsetRequest { queue_id: Some(queue_id), offset: Some(offset), ..reset };
        let moved = context.admin.reset_offset(broker, &reset).await?;
        // The broker moves no group beyond the end of a queue.
        let offset = moved.iter().find(|it| it.0.queue_id == queue_id).map_or(offset, |it| it.1);
        return context.show(format!("reset consumer offset to {offset}\n"));
    }
    let specified = |group_name| {
        let force = reset.is_force == Some(true);
        format!(
            "{group_name}[{group}], topic[{topic}], force[{force}], timestamp(string)[{text}], \
             timestamp(long)[{timestamp}]\n"
        )
    };
    match reset_all(&context.admin, &reset, given.get("c")).await? {
        Moved::ByBrokers(offsets, outcome) => {
            context.show(format!("start reset consumer offset by specified, {}", specified("group")))?;
            context.show(offsets_page(&offsets))?;
            outcome.result()
        }
        Moved::ByCommits(rollbacks) => {
            context.show(format!("reset consumer offset by specified {}", specified("consumerGroup")))?;
            context.show(rollbacks_page(&rollbacks, &RESET))
        }
    }
}

/// Brokers take a negative queue for all queues, and a negative offset for none.
fn not_negative<T: FromStr>(given: &Given, option: &'static str, want: &'static str) -> Result<Option<T>, UsageError> {
    match given.get(option) {
        Some(value) if value.starts_with('-') => Err(UsageError::IllTyped { option, value: value.to_owned(), want }),
        _ => given.parse(option, want),
    }
}

async fn skip(context: &Context, given: &Given) -> anyhow::Result<()> {
    match reset_all(&context.admin, &wanted(given, END), given.get("c")).await? {
        Moved::ByBrokers(offsets, outcome) => {
            context.show(offsets_page(&offsets))?;
            outcome.result()
        }
        Moved::ByCommits(rollbacks) => context.show(rollbacks_page(&rollbacks, &SKIPPED)),
    }
}

fn wanted(given: &Given, timestamp: i64) -> ResetOffsetRequest {
    ResetOffsetRequest {
        topic: given.required("t").to_owned(),
        group: given.required("g").to_owned(),
        queue_id: None,
        offset: None,
        timestamp,
        is_force: Some(!given.has("f") || given.is_true("f")),
    }
}

/// How the offsets of a group were reset, with the rows to print.
enum Moved {
    /// At least one broker has reset them.
    ByBrokers(BTreeMap<MessageQueue, i64>, Outcome),
    /// The brokers leave the reset to the consumers, and no consumer is connected. So `mqadmin` has committed the
    /// offsets.
    ByCommits(Vec<Rollback>),
}

#[derive(Clone, Debug, Default)]
struct Rollback {
    queue: MessageQueue,
    broker_offset: i64,
    consumer_offset: i64,
    /// The offset at the wanted time.
    wanted: i64,
    /// The offset that the group has now.
    now: i64,
}

/// Moves a group in all queues of a topic to a time, or without one to their ends.
pub(crate) async fn move_group(admin: &Admin, group: &str, topic: &str, time: Option<i64>) -> anyhow::Result<()> {
    let (group, topic, timestamp) = (group.to_owned(), topic.to_owned(), time.unwrap_or(END));
    let reset = ResetOffsetRequest { group, topic, queue_id: None, offset: None, timestamp, is_force: Some(true) };
    match reset_all(admin, &reset, None).await? {
        Moved::ByBrokers(_, outcome) => outcome.result(),
        Moved::ByCommits(_) => Ok(()),
    }
}

/// `parent` is the topic of a light queue. Nameservers know only that one.
async fn reset_all(admin: &Admin, reset: &ResetOffsetRequest, parent: Option<&str>) -> anyhow::Result<Moved> {
    let parent = parent.filter(|_| light_queue::is_light(&reset.topic));
    let route = admin.topic_route(parent.unwrap_or(&reset.topic)).await?;
    let (mut offsets, mut outcome) = (BTreeMap::new(), Outcome::default());
    let mut first_error = None;
    for address in route.broker_datas.iter().filter_map(any_address) {
        match admin.reset_offset(address, reset).await {
            Err(error) if error.code() == Some(response::CONSUMER_NOT_ONLINE) => {
                return Ok(Moved::ByCommits(commit_all(admin, reset, &route).await?));
            }
            answer => {
                first_error = first_error.or_else(|| answer.as_ref().err().cloned());
                offsets.extend(outcome.add(address, answer).unwrap_or_default());
            }
        }
    }
    // One error keeps its type, by which callers tell a refusal from a failure.
    match (first_error.filter(|_| outcome.done.is_empty()), outcome.failed.as_slice()) {
        (None, _) => Ok(Moved::ByBrokers(offsets, outcome)),
        (Some(error), [] | [_]) => Err(error.into()),
        (Some(error), [_, others @ ..]) => Err(anyhow::Error::new(error).context(others.join("; "))),
    }
}

async fn commit_all(
    admin: &Admin,
    reset: &ResetOffsetRequest,
    route: &TopicRouteData,
) -> anyhow::Result<Vec<Rollback>> {
    let ResetOffsetRequest { topic, group, timestamp, .. } = reset;
    let mut rollbacks = Vec::new();
    for address in route.broker_datas.iter().filter_map(any_address) {
        for (queue, at) in admin.consume_stats(address, group, Some(topic)).await?.offset_table {
            let wanted = match *timestamp {
                END => admin.max_offset(address, topic, queue.queue_id).await?,
                _ => admin.search_offset(address, topic, queue.queue_id, *timestamp).await?,
            };
            let moves = reset.is_force == Some(true) || wanted <= at.consumer_offset;
            if moves {
                admin.commit_offset(address, group, &queue, wanted).await?;
            }
            let now = if moves { wanted } else { at.consumer_offset };
            let (broker_offset, consumer_offset) = (at.broker_offset, at.consumer_offset);
            rollbacks.push(Rollback { queue, broker_offset, consumer_offset, wanted, now });
        }
    }
    rollbacks.sort_by(|a, b| a.queue.cmp(&b.queue));
    Ok(rollbacks)
}

const MOVED: Layout = Layout::new(&["#brokerName", "#queueId", "#offset"], "%-40.32s  %-40s  %-40s");

const COLUMNS: &str = "%-20.32s  %-20s  %-20s  %-20s  %-20s  %-20s";
const RESET: Layout = Layout::new(
    &["#brokerName", "#queueId", "#brokerOffset", "#consumerOffset", "#timestampOffset", "#resetOffset"],
    COLUMNS,
);
const SKIPPED: Layout = Layout::new(
    &["#brokerName", "#queueId", "#brokerOffset", "#consumerOffset", "#timestampOffset", "#rollbackOffset"],
    COLUMNS,
);

fn offsets_page(offsets: &BTreeMap<MessageQueue, i64>) -> Page {
    MOVED.page(offsets.iter().map(|(queue, offset)| cells![queue.broker_name, queue.queue_id, offset]))
}

/// Lays out the offsets that `mqadmin` has committed.
fn rollbacks_page(rollbacks: &[Rollback], layout: &Layout) -> Page {
    layout.page(rollbacks.iter().map(|Rollback { queue, broker_offset, consumer_offset, wanted, now }| {
        cells![queue.broker_name, queue.queue_id, broker_offset, consumer_offset, wanted, now]
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn tables_have_rocketmqs_columns() {
        let queue = MessageQueue { broker_name: "broker-a".into(), queue_id: 1, topic: "orders".into() };
        let moved = offsets_page(&BTreeMap::from([(queue.clone(), 12)])).text;
        let rollback = Rollback { queue, broker_offset: 20, consumer_offset: 15, wanted: 12, now: 12 };
        let rolled_back = rollbacks_page(&[rollback], &RESET).text;
        let visible = (moved + &rolled_back).replace(" \n", "|\n");
        expect![[r"
            #brokerName                               #queueId                                  #offset                                |
            broker-a                                  1                                         12                                     |
            #brokerName           #queueId              #brokerOffset         #consumerOffset       #timestampOffset      #resetOffset       |
            broker-a              1                     20                    15                    12                    12                 |
        "]]
        .assert_eq(&visible);
    }
}
