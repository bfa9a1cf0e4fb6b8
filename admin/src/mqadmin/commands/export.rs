//! Commands that write topics, groups, settings and figures of a cluster to files.

use super::consumer_connection::version;
use super::statistics::{stats, sum_of_day};
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::pretty_json;
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Found, Server, Servers};
use anyhow::{Context as _, bail};
use client::Admin;
use proto::body::{SubscriptionGroupConfig, TopicConfig, TopicList};
use proto::code::request;
use proto::remoting::Frame;
use proto::topic::{SCHEDULE_TOPIC, TRANS_HALF_TOPIC, group_of, is_system_group, is_system_topic};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

const FOLDER: &str = "/tmp/rocketmq/export";

pub(super) const METADATA: Command = Command {
    name: "exportMetadata",
    about: "Export metadata.",
    options: &[
        Opt::value("c", "clusterName", "choose a cluster to export"),
        Opt::value("b", "brokerAddr", "choose a broker to export"),
        Opt::value("f", "filePath", "export metadata.json path | default /tmp/rocketmq/export"),
        Opt::flag("t", "topic", "only export topic metadata"),
        Opt::flag("g", "subscriptionGroup", "only export subscriptionGroup metadata"),
        Opt::flag("s", "specialTopic", "need retryTopic and dlqTopic"),
    ],
    action: Action::of(
        &[
            request::GET_ALL_TOPIC_CONFIG,
            request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER,
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
        ],
        &metadata,
    ),
};

pub(super) const SETTINGS: Command = Command {
    name: "exportConfigs",
    about: "Export configs.",
    options: &[
        Opt::value("c", "clusterName", "choose a cluster to export").required(),
        Opt::value("f", "filePath", "export configs.json path | default /tmp/rocketmq/export"),
    ],
    action: Action::of(&[request::GET_BROKER_CONFIG], &settings),
};

pub(super) const FIGURES: Command = Command {
    name: "exportMetrics",
    about: "Export metrics.",
    options: &[
        Opt::value("c", "clusterName", "choose a cluster to export").required(),
        Opt::value("f", "filePath", "export metrics.json path | default /tmp/rocketmq/export"),
    ],
    action: Action::of(
        &[
            request::GET_BROKER_RUNTIME_INFO,
            request::GET_ALL_TOPIC_CONFIG,
            request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER,
            request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG,
            request::GET_CONSUMER_CONNECTION_LIST,
            request::VIEW_BROKER_STATS_DATA,
        ],
        &figures,
    ),
};

/// Writes a file into the folder `-f`.
fn write(context: &Context, given: &Given, name: &str, content: &Value) -> anyhow::Result<()> {
    let folder = Path::new(given.get("f").unwrap_or(FOLDER));
    let path = folder.join(name);
    std::fs::create_dir_all(folder)
        .and_then(|()| std::fs::write(&path, pretty_json(content)))
        .with_context(|| format!("cannot write {}", path.display()))?;
    context.show(format!("export {} success\n", path.display()))
}

/// The masters. An export that lacks one would look complete, so each must be there.
async fn masters(context: &Context, given: &Given) -> anyhow::Result<Vec<Server>> {
    let Found { servers, missing } = Servers::Masters.find(context, given).await?;
    if !missing.is_empty() {
        bail!("nothing was exported: {}", missing.join("; "));
    }
    Ok(servers)
}

async fn topics(admin: &Admin, address: &str) -> anyhow::Result<BTreeMap<String, TopicConfig>> {
    let mut topics = admin.all_topic_config(address).await?.topic_config_table;
    // The list has the topics that are named after the broker set and the cluster.
    let own: TopicList = admin.body(address, Frame::request(request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER)).await?;
    topics.retain(|name, _| !own.topic_list.contains(name) && !is_system_topic(name));
    Ok(topics)
}

async fn groups(admin: &Admin, address: &str) -> anyhow::Result<BTreeMap<String, SubscriptionGroupConfig>> {
    let mut groups = admin.all_group_config(address).await?.subscription_group_table;
    groups.retain(|name, _| !is_system_group(name));
    // These are no settings, but what this set has seen of a group.
    groups.values_mut().for_each(|it| (it.begins_at, it.filters_differ) = (None, false));
    Ok(groups)
}

/// As in RocketMQ, the queues of a topic are those of all masters together.
async fn metadata(context: &Context, given: &Given) -> anyhow::Result<()> {
    let mut all_topics = BTreeMap::<String, TopicConfig>::new();
    let mut all_groups = BTreeMap::<String, SubscriptionGroupConfig>::new();
    for Server { address, .. } in masters(context, given).await? {
        let topics = topics(&context.admin, &address).await?.into_iter();
        for (name, mut topic) in topics.filter(|it| given.has("s") || group_of(&it.0).is_none()) {
            if let Some(known) = all_topics.get(&name) {
                topic.read_queue_nums += known.read_queue_nums;
                topic.write_queue_nums += known.write_queue_nums;
            }
            all_topics.insert(name, topic);
        }
        for (name, mut group) in groups(&context.admin, &address).await? {
            group.retry_queue_nums += all_groups.get(&name).map_or(0, |it| it.retry_queue_nums);
            all_groups.insert(name, group);
        }
    }
    let (only_topics, only_groups) = (given.has("t"), given.has("g") && !given.has("t"));
    let mut content = Map::new();
    if !only_groups {
        content.insert("topicConfigTable".to_owned(), json!(all_topics));
    }
    if !only_topics {
        content.insert("subscriptionGroupTable".to_owned(), json!(all_groups));
    }
    content.insert("exportTime".to_owned(), node::clock::wall_ms().into());
    let name = match (only_topics, only_groups) {
        (true, _) => "topic.json",
        (_, true) => "subscriptionGroup.json",
        _ => "metadata.json",
    };
    write(context, given, name, &content.into())
}

/// The settings that tell how a broker works.
const KEYS: [&str; 16] = [
    "brokerClusterName",
    "brokerId",
    "brokerName",
    "brokerRole",
    "fileReservedTime",
    "filterServerNums",
    "flushDiskType",
    "maxMessageSize",
    "messageDelayLevel",
    "msgTraceTopicName",
    "slaveReadEnable",
    "traceOn",
    "traceTopicEnable",
    "useTLS",
    "autoCreateTopicEnable",
    "autoCreateSubscriptionGroup",
];

async fn settings(context: &Context, given: &Given) -> anyhow::Result<()> {
    let masters = masters(context, given).await?;
    let replicas = Servers::Replicas.find(context, given).await?.servers.len();
    let mut brokers = Map::new();
    for server in &masters {
        let settings = context.admin.broker_config(&server.address).await?;
        let pairs = settings.lines().filter_map(|it| it.split_once('=')).filter(|(key, _)| KEYS.contains(key));
        let pairs: Map<String, Value> = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
        brokers.insert(server.broker_set.clone(), pairs.into());
    }
    let scale = json!({
        "namesrvSize": context.admin.namesrv().len(),
        "masterBrokerSize": masters.len(),
        "slaveBrokerSize": replicas - masters.len(),
    });
    write(context, given, "configs.json", &json!({ "brokerConfigs": brokers, "clusterScale": scale }))
}

async fn figures(context: &Context, given: &Given) -> anyhow::Result<()> {
    let mut report = Map::new();
    let (mut tps, mut day) = (BTreeMap::<String, f64>::new(), BTreeMap::<String, i64>::new());
    for server in masters(context, given).await? {
        let of_broker = figures_of(&context.admin, &server.address).await?;
        for (name, value) in &of_broker.tps {
            // `normalInTps` becomes `totalNormalInTps`.
            let (first, rest) = name.split_at(1);
            *tps.entry(format!("total{}{rest}", first.to_uppercase())).or_default() += value;
        }
        for (name, value) in &of_broker.day {
            *day.entry((*name).to_owned()).or_default() += value;
        }
        report.insert(server.broker_set, of_broker.report());
    }
    let total = json!({ "totalTps": tps, "totalOneDayNum": day });
    write(context, given, "metrics.json", &json!({ "evaluateReport": report, "totalData": total }))
}

/// What `metrics.json` says about one broker.
struct Figures {
    tps: [(&'static str, f64); 4],
    /// Messages of the last whole day.
    day: [(&'static str, i64); 4],
    topics: usize,
    groups: usize,
    /// Language and version, as in `JAVA%V5_5_0`.
    clients: BTreeSet<String>,
    runtime: BTreeMap<String, String>,
}

async fn figures_of(admin: &Admin, address: &str) -> anyhow::Result<Figures> {
    let runtime = admin.broker_runtime_info(address).await?;
    let groups = groups(admin, address).await?;
    let mut clients = BTreeSet::new();
    for group in groups.keys() {
        let connection = admin.consumer_connection(address, group).await?.unwrap_or_default();
        clients.extend(connection.connection_set.iter().map(|it| format!("{}%{}", it.language, version(it.version))));
    }
    let halves = stats(admin, address, "TOPIC_PUT_NUMS", TRANS_HALF_TOPIC).await?;
    let delayed = stats(admin, address, "TOPIC_PUT_NUMS", SCHEDULE_TOPIC).await?;
    let rate = |key: &str| runtime.get(key).and_then(|it| it.split(' ').next()?.parse().ok()).unwrap_or_default();
    let total = |key: &str| runtime.get(key).and_then(|it| it.parse::<i64>().ok()).unwrap_or_default();
    let yesterday =
        |kind| total(&format!("msg{kind}TotalTodayMorning")) - total(&format!("msg{kind}TotalYesterdayMorning"));
    Ok(Figures {
        tps: [
            ("normalInTps", rate("putTps")),
            ("normalOutTps", rate("getTransferredTps")),
            ("transInTps", halves.stats_minute.tps),
            ("scheduleInTps", delayed.stats_minute.tps),
        ],
        day: [
            ("normalOneDayInNum", yesterday("Put")),
            ("normalOneDayOutNum", yesterday("Get")),
            ("transOneDayInNum", sum_of_day(&halves)),
            ("scheduleOneDayInNum", sum_of_day(&delayed)),
        ],
        topics: topics(admin, address).await?.keys().filter(|it| group_of(it).is_none()).count(),
        groups: groups.len(),
        clients,
        runtime,
    })
}

impl Figures {
    fn report(&self) -> Value {
        let runtime = |key: &str| self.runtime.get(key);
        let environment: BTreeMap<_, _> = self.runtime.get_key_value("totalMemKBytes").into_iter().collect();
        json!({
            "runtimeEnv": environment,
            "runtimeQuota": {
                "diskRatio": {
                    "commitLogDiskRatio": runtime("commitLogDiskRatio"),
                    "consumeQueueDiskRatio": runtime("consumeQueueDiskRatio"),
                },
                "tps": BTreeMap::from(self.tps),
                "oneDayNum": BTreeMap::from(self.day),
                "messageAverageSize": runtime("putMessageAverageSize"),
                "topicSize": self.topics,
                "groupSize": self.groups,
            },
            "runtimeVersion": { "rocketmqVersion": runtime("brokerVersionDesc"), "clientInfo": self.clients },
        })
    }
}
