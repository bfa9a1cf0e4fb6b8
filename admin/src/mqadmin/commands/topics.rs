//! Commands that show topics.

use super::survey::Survey;
use super::{any_address, sorted, topic_route};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::{double, instant};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::Outcome;
use crate::mqadmin::table::{Layout, Page, cells};
use anyhow::bail;
use client::Admin;
use futures_util::future::join_all;
use jiff::tz::TimeZone;
use proto::body::{ClusterInfo, TopicRouteData, TopicStatsTable};
use proto::code::request;
use proto::topic::{DLQ_PREFIX, RETRY_PREFIX};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

pub(super) const LIST: Command = Command {
    name: "topicList",
    about: "Fetch all topic list from name server.",
    // `topicList -c DefaultCluster` is common, and lists the topics of all clusters.
    options: &[Opt::flag("c", "clusterModel", "clusterModel").ignoring_a_word(), super::JSON],
    action: Action::of(&[request::GET_ALL_TOPIC_LIST_FROM_NAMESERVER, request::QUERY_TOPIC_CONSUME_BY_WHO], &list),
};

pub(super) const ROUTE: Command = Command {
    name: "topicRoute",
    about: "Examine topic route info.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::flag("l", "list", "Use list format to print data"),
        super::JSON,
    ],
    action: Action::of(&[request::GET_ROUTEINFO_BY_TOPIC], &route),
};

pub(super) const STATUS: Command = Command {
    name: "topicStatus",
    about: "Examine topic Status info.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("c", "cluster", "cluster name or lmq parent topic, lmq is used to find the route."),
        super::JSON,
    ],
    action: Action::of(&[request::GET_TOPIC_STATS_INFO], &status),
};

pub(super) const CLUSTERS: Command = Command {
    name: "topicClusterList",
    about: "Get cluster info for topic.",
    options: &[Opt::value("t", "topic", "topic name").required(), super::JSON],
    action: Action::of(&[request::GET_ROUTEINFO_BY_TOPIC], &clusters),
};

pub(super) const ALLOCATE: Command = Command {
    name: "allocateMQ",
    about: "Allocate MQ.",
    options: &[Opt::value("t", "topic", "topic name").required(), Opt::value("i", "ipList", "ipList").required()],
    action: Action::of(&[request::GET_ROUTEINFO_BY_TOPIC], &allocate),
};

const LAYOUT_OF_LIST: Layout = Layout {
    titles: &["#Cluster Name", "#Topic", "#Consumer Group"],
    header: "%-20s  %-48s  %-48s",
    row: "%-20.20s  %-64.64s  %-64.64s",
};

const LAYOUT_OF_STATUS: Layout = Layout::new(
    &["#Broker Name", "#QID", "#Min Offset", "#Max Offset", "#Last Updated"],
    "%-32.32s  %-4s  %-20s  %-20s    %s",
);

async fn route(context: &Context, given: &Given) -> anyhow::Result<()> {
    let route = context.admin.topic_route(given.required("t")).await?;
    context.show(if given.has("l") { topic_route::table(&route) } else { topic_route::json(&route)? })
}

async fn status(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topic = given.required("t");
    let route = context.admin.topic_route(given.get("c").unwrap_or(topic)).await?;
    let addresses: Vec<_> = route.broker_datas.iter().filter_map(any_address).collect();
    let answers = join_all(addresses.iter().map(|it| context.admin.topic_stats(it, topic))).await;
    let (mut all, mut outcome) = (TopicStatsTable::default(), Outcome::default());
    for (address, answer) in addresses.into_iter().zip(answers) {
        if let Some(stats) = outcome.add(address, answer) {
            all.offset_table.extend(stats.offset_table);
            all.topic_put_tps += stats.topic_put_tps;
        }
    }
    if all.offset_table.is_empty() {
        outcome.result()?;
        bail!("no broker has queues of topic {topic}");
    }
    context.show(status_page(&all, &TimeZone::system()))?;
    outcome.result()
}

/// Shows the queues, ordered by topic, set and number.
fn status_page(stats: &TopicStatsTable, zone: &TimeZone) -> Page {
    let rows = sorted(&stats.offset_table).into_iter().map(|(queue, at)| {
        let updated = instant(at.last_update_timestamp, zone);
        cells![queue.broker_name, queue.queue_id, at.min_offset, at.max_offset, updated]
    });
    let tps = double(stats.topic_put_tps);
    LAYOUT_OF_STATUS.page(rows).and(format!("\nTopic Put TPS: {tps}\n").into())
}

async fn list(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topics = context.admin.topic_list().await?.topic_list;
    if !given.has("c") {
        let lines = topics.iter().map(|it| Page::of(format!("{it}\n"), &json!({ "topic": it })));
        return context.show(lines.fold(Page::default(), Page::and));
    }
    let info = context.admin.cluster_info().await?;
    context.show(LAYOUT_OF_LIST.header())?;
    let (admin, survey) = (&context.admin, Survey::default());
    // Retry and dead-letter topics belong to groups.
    for topic in topics.iter().filter(|it| !it.starts_with(RETRY_PREFIX) && !it.starts_with(DLQ_PREFIX)) {
        // As in RocketMQ, a topic whose brokers are gone is listed with empty cells, and so is one without consumers.
        let route = survey.route(admin, topic).await.unwrap_or_default();
        let mut groups = groups(admin, &survey, &route, topic).await.unwrap_or_default();
        if groups.is_empty() {
            groups.push(String::new());
        }
        for group in groups {
            context.show(LAYOUT_OF_LIST.row(cells![cluster_of(&info, &route), topic, group]))?;
        }
    }
    survey.result()
}

/// Returns the groups that the first broker with an answer names, or `None` if no broker has answered.
pub(super) async fn groups(admin: &Admin, survey: &Survey, route: &TopicRouteData, topic: &str) -> Option<Vec<String>> {
    for address in route.broker_datas.iter().filter_map(any_address) {
        if let Some(groups) = survey.ask(address, admin.topic_consumed_by(address, topic)).await {
            return Some(groups.group_list.into_iter().collect());
        }
    }
    None
}

fn cluster_of<'a>(info: &'a ClusterInfo, route: &TopicRouteData) -> &'a str {
    let set = route.broker_datas.first().map(|it| &it.broker_name);
    let holds = |sets: &BTreeSet<String>| set.is_some_and(|it| sets.contains(it));
    info.cluster_addr_table.iter().find(|(_, sets)| holds(sets)).map_or("", |(name, _)| name)
}

async fn clusters(context: &Context, given: &Given) -> anyhow::Result<()> {
    let route = context.admin.topic_route(given.required("t")).await?;
    let clusters: BTreeSet<&String> = route.broker_datas.iter().map(|it| &it.cluster).collect();
    let lines = clusters.iter().map(|it| Page::of(format!("{it}\n"), &json!({ "cluster": it })));
    context.show(lines.fold(Page::default(), Page::and))
}

async fn allocate(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topic = given.required("t");
    let queues = topic_route::readable_queues(&context.admin.topic_route(topic).await?, topic);
    let clients: Vec<&str> = given.required("i").split(',').map(str::trim).collect();
    let shares = shares(queues.len(), clients.len());
    let result = clients.iter().zip(shares).map(|(client, share)| ((*client).to_owned(), json!(queues[share])));
    let result: Map<String, Value> = result.collect();
    context.show(format!("{}\n", json!({ "result": result })))
}

/// Divides queues among clients as `AllocateMessageQueueAveragely` does: in order, the first clients get one more.
fn shares(queues: usize, clients: usize) -> impl Iterator<Item = std::ops::Range<usize>> {
    let (each, more) = (queues / clients, queues % clients);
    (0..clients).map(move |it| it * each + it.min(more)..(it + 1) * each + (it + 1).min(more))
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::MessageQueue;
    use expect_test::expect;
    use proto::body::TopicOffset;

    #[test]
    fn queues_are_sorted_and_empty_ones_have_no_date() {
        let queue = |queue_id| MessageQueue { broker_name: "broker-a".into(), queue_id, topic: "T".into() };
        let offset =
            |max_offset, last_update_timestamp| TopicOffset { last_update_timestamp, max_offset, min_offset: 0 };
        let stats = TopicStatsTable {
            offset_table: vec![(queue(1), offset(0, 0)), (queue(0), offset(12, 1_700_000_000_007))],
            topic_put_tps: 1.5,
        };
        expect![[r"
            #Broker Name                      #QID  #Min Offset           #Max Offset             #Last Updated
            broker-a                          0     0                     12                      2023-11-14 22:13:20,007
            broker-a                          1     0                     0                       

            Topic Put TPS: 1.5
        "]]
        .assert_eq(&status_page(&stats, &TimeZone::UTC).text);
    }

    #[test]
    fn the_first_clients_get_one_queue_more() {
        assert_eq!(shares(8, 3).collect::<Vec<_>>(), [0..3, 3..6, 6..8]);
        assert_eq!(shares(1, 2).collect::<Vec<_>>(), [0..1, 1..1]);
    }
}
