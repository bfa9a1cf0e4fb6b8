//! `statsAll`, which shows the traffic of all topics, and `queryCq`, which shows entries of a consume queue.

use super::consumer_progress::lag;
use super::survey::{Survey, cell, or_empty};
use super::{any_address, topics};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::pretty_json;
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::table::{Layout, Page, cells};
use anyhow::{Context as _, bail};
use client::{Admin, AdminError};
use futures_util::{StreamExt, stream};
use proto::MASTER_ID;
use proto::body::{BrokerStatsData, ConsumeQueueData, QueryConsumeQueueResponseBody, TopicRouteData};
use proto::code::request;
use proto::header::{QueryConsumeQueueRequest, ViewBrokerStatsDataRequest};
use proto::remoting::Frame;
use proto::topic::{DLQ_PREFIX, RETRY_PREFIX};
use serde_json::{Value, json};
use std::pin::pin;

pub(super) const TRAFFIC: Command = Command {
    name: "statsAll",
    about: "Topic and Consumer tps stats.",
    options: &[
        Opt::flag("a", "activeTopic", "print active topic only"),
        Opt::value("t", "topic", "print select topic only"),
        super::JSON,
    ],
    action: Action::of(
        &[
            request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER,
            request::QUERY_TOPIC_CONSUME_BY_WHO,
            request::VIEW_BROKER_STATS_DATA,
            request::GET_CONSUME_STATS,
        ],
        &traffic,
    ),
};

pub(super) const QUEUE_ENTRIES: Command = Command {
    name: "queryCq",
    about: "Query cq command.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("q", "queue", "queue num, ie. 1").required(),
        Opt::value("i", "index", "start queue index.").required(),
        Opt::value("c", "count", "how many."),
        Opt::value("b", "broker", "broker addr."),
        Opt::value("g", "consumer", "consumer group."),
        super::JSON,
    ],
    action: Action::of(&[request::QUERY_CONSUME_QUEUE], &queue_entries),
};

const LAYOUT: Layout = Layout {
    titles: &["#Topic", "#Consumer Group", "#Accumulation", "#InTPS", "#OutTPS", "#InMsg24Hour", "#OutMsg24Hour"],
    header: "%-64s  %-64s %12s %11s %11s %14s %14s",
    row: "%-64.64s  %-64.64s %12s %11.2f %11.2f %14s %14s",
};

/// How many topics are looked at at the same time.
const AT_ONCE: usize = 16;

async fn traffic(context: &Context, given: &Given) -> anyhow::Result<()> {
    let mut topics = context.admin.topic_list().await?.topic_list;
    topics.retain(|it| !it.starts_with(RETRY_PREFIX) && !it.starts_with(DLQ_PREFIX));
    topics.retain(|it| given.get("t").is_none_or(|wanted| wanted.is_empty() || wanted == it));
    if topics.is_empty()
        && let Some(wanted) = given.get("t")
    {
        bail!("there is no topic {wanted}; names are case-sensitive, see `mqadmin topicList`");
    }
    context.show(LAYOUT.header())?;
    let survey = Survey::default();
    let mut all = pin!(stream::iter(&topics).map(|it| of_topic(&context.admin, &survey, it)).buffered(AT_ONCE));
    while let Some(rows) = all.next().await {
        for (row, may_be_active) in rows {
            if may_be_active || !given.has("a") {
                context.show(LAYOUT.row(row))?;
            }
        }
    }
    survey.result()
}

/// The messages for each second, and those of 24 hours. `None` if they are not known.
type Traffic = Option<(f64, i64)>;

/// Returns a row for each consumer group, and whether it may have traffic.
async fn of_topic(admin: &Admin, survey: &Survey, topic: &str) -> Vec<(Vec<Value>, bool)> {
    let row = |group: &str, behind: Option<i64>, sent: Traffic, fetched: Traffic| {
        let [in_tps, out_tps] = [sent, fetched].map(|it| cell(it.map(|it| it.0)));
        let [in_today, out_today] = [sent, fetched].map(|it| cell(it.map(|it| it.1)));
        let may_be_active = [sent, fetched].iter().any(|it| it.is_none_or(|it| it.1 > 0));
        (cells![topic, group, cell(behind), in_tps, out_tps, in_today, out_today], may_be_active)
    };
    let Some(route) = survey.route(admin, topic).await else { return vec![row("", None, None, None)] };
    if route.broker_datas.is_empty() {
        return Vec::new();
    }
    let sent = traffic_of(admin, survey, &route, "TOPIC_PUT_NUMS", topic).await;
    let Some(groups) = topics::groups(admin, survey, &route, topic).await else {
        return vec![row("", None, sent, None)];
    };
    let mut rows = Vec::new();
    for group in groups {
        let fetched = traffic_of(admin, survey, &route, "GROUP_GET_NUMS", &format!("{topic}@{group}")).await;
        let mut lags = Vec::new();
        for address in route.broker_datas.iter().filter_map(any_address) {
            lags.push(survey.ask(address, admin.consume_stats(address, &group, Some(topic))).await.as_ref().map(lag));
        }
        rows.push(row(&group, lags.into_iter().sum::<Option<i64>>().map(|it| it.max(0)), sent, fetched));
    }
    if rows.is_empty() {
        let (tps, today) = sent.unzip();
        rows.push((cells![topic, "", 0, cell(tps), "", cell(today), "NO_CONSUMER"], today.is_none_or(|it| it > 0)));
    }
    rows
}

/// Adds up a counter of all masters.
async fn traffic_of(admin: &Admin, survey: &Survey, route: &TopicRouteData, name: &str, key: &str) -> Traffic {
    let mut all = Vec::new();
    for address in route.broker_datas.iter().filter_map(|it| it.broker_addrs.get(&MASTER_ID)) {
        all.push(survey.ask(address, stats(admin, address, name, key)).await);
    }
    let add = |(tps, today): (f64, i64), it: &BrokerStatsData| (tps + it.stats_minute.tps, today + sum_of_day(it));
    all.iter().try_fold((0.0, 0), |sum, it| Some(add(sum, it.as_ref()?)))
}

/// Returns zeros for a counter that the broker does not have, because nothing was counted.
pub(super) async fn stats(admin: &Admin, address: &str, name: &str, key: &str) -> Result<BrokerStatsData, AdminError> {
    let header = ViewBrokerStatsDataRequest { stats_name: name.to_owned(), stats_key: key.to_owned() };
    let request = Frame::request(request::VIEW_BROKER_STATS_DATA).with_header(&header);
    or_empty(admin.body(address, request).await)
}

/// A young broker has no figures of a whole day or hour yet.
pub(super) fn sum_of_day(stats: &BrokerStatsData) -> i64 {
    let sums = [stats.stats_day.sum, stats.stats_hour.sum, stats.stats_minute.sum];
    sums.into_iter().find(|it| *it != 0).unwrap_or_default()
}

async fn queue_entries(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topic = given.required("t");
    let address = match given.get("b") {
        Some(address) => address.to_owned(),
        None => {
            let route = context.admin.topic_route(topic).await?;
            let address = route.broker_datas.first().and_then(any_address).map(str::to_owned);
            address.with_context(|| format!("topic {topic} has no broker; see `mqadmin topicRoute -t {topic}`"))?
        }
    };
    let header = QueryConsumeQueueRequest {
        topic: topic.to_owned(),
        queue_id: given.parse("q", "the number of a queue")?.unwrap_or_default(),
        index: given.parse("i", "an offset")?.unwrap_or_default(),
        count: given.parse("c", "a number of entries")?.unwrap_or(10),
        consumer_group: given.get("g").map(str::to_owned),
    };
    let request = Frame::request(request::QUERY_CONSUME_QUEUE).with_header(&header);
    let entries: QueryConsumeQueueResponseBody = context.admin.body(&address, request).await?;
    // A broker begins with its first entry if the wanted one has expired.
    context.show(entries_page(header.index.max(entries.min_queue_index), &entries))
}

fn entries_page(first: i64, entries: &QueryConsumeQueueResponseBody) -> Page {
    let line = "=".repeat(38) + "\n";
    let mut text = String::new();
    if let Some(subscription) = &entries.subscription_data {
        text += &format!("Subscription data: \n{}\n{line}", pretty_json(&json!(subscription)));
    }
    if let Some(filter) = &entries.filter_data {
        text += &format!("Filter data: \n{filter}\n{line}");
    }
    text += &format!("Queue data: \nmax: {}, min: {}\n{line}", entries.max_queue_index, entries.min_queue_index);
    let mut page = Page::from(text);
    for (index, entry) in (first..).zip(&entries.queue_data) {
        let ConsumeQueueData { eval, physic_offset, physic_size, tags_code } = entry;
        let text = format!(
            "idx: {index}\nConsumeQueueData{{physicOffset={physic_offset}, physicSize={physic_size}, \
             tagsCode={tags_code}, extendDataJson='null', bitMap='null', eval={eval}, msg='null'}}\n{line}"
        );
        page = page.and(Page::of(text, &json!({ "index": index, "entry": entry })));
    }
    page
}
