//! Commands about lite topics. Each asks the masters, and prints a row for each.

use super::JSON;
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::instant;
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Found, Replicas, Server, Servers};
use crate::mqadmin::table::{Layout, Page, cells};
use anyhow::{Result, ensure};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::code::request;
use proto::header::{
    GetLiteClientInfoRequest, GetLiteGroupInfoRequest, GetLiteTopicInfoRequest, GetParentTopicInfoRequest,
    TriggerLiteDispatchRequest,
};
use proto::light_queue::wildcard;
use proto::remoting::Frame;
use serde_json::Value;
use std::cell::RefCell;
use std::cmp::Reverse;

const PARENT: Opt = Opt::value("p", "parentTopic", "Parent topic name").required();
const GROUP: Opt = Opt::value("g", "group", "Consumer group").required();

pub(super) const COMMANDS: &[Command] = &[
    Command {
        name: "getBrokerLiteInfo",
        about: "Get broker lite info.",
        options: &[
            Opt::value("b", "brokerAddr", "Broker address").one_of_group(),
            Opt::value("c", "cluster", "Cluster name").one_of_group(),
            Opt::flag("d", "showDetail", "Show topic and group detail info"),
            JSON,
        ],
        action: Action::of(&[request::GET_BROKER_LITE_INFO], &of_brokers),
    },
    Command {
        name: "getParentTopicInfo",
        about: "Get parent topic info.",
        options: &[PARENT, JSON],
        action: Action::of(&[request::GET_PARENT_TOPIC_INFO], &of_parent),
    },
    Command {
        name: "getLiteTopicInfo",
        about: "Get lite topic info.",
        options: &[
            PARENT,
            Opt::value("l", "liteTopic", "Lite topic name").required(),
            Opt::flag("s", "showClientId", "Show all clientId"),
            JSON,
        ],
        action: Action::of(&[request::GET_LITE_TOPIC_INFO], &of_topic),
    },
    Command {
        name: "getLiteClientInfo",
        about: "Get lite client info.",
        options: &[
            PARENT,
            GROUP,
            Opt::value("c", "clientId", "Client id").required(),
            Opt::flag("s", "showDetail", "Show details"),
            JSON,
        ],
        action: Action::of(&[request::GET_LITE_CLIENT_INFO], &of_client),
    },
    Command {
        name: "getLiteGroupInfo",
        about: "Get lite group info.",
        options: &[
            PARENT,
            GROUP,
            Opt::value("l", "liteTopic", "query lite topic detail"),
            Opt::value("k", "topK", "topK value of each broker").or("20"),
            JSON,
        ],
        action: Action::of(&[request::GET_LITE_GROUP_INFO], &of_group),
    },
    Command {
        name: "triggerLiteDispatch",
        about: "Trigger Lite Dispatch.",
        options: &[
            PARENT,
            GROUP,
            Opt::value("c", "clientId", "clientId (optional)"),
            Opt::value("b", "brokerName", "brokerName (optional)"),
        ],
        action: Action::of(&[request::TRIGGER_LITE_DISPATCH], &dispatch),
    },
];

const BROKERS: Layout = Layout::new(
    &[
        "#Broker",
        "#Store Type",
        "#Max LMQ",
        "#Current LMQ",
        "#SubscriptionCount",
        "#OrderInfoCount",
        "#CQTableSize",
        "#OffsetTableSize",
        "#eventMapSize",
    ],
    "%-30s %-17s %-10s %-14s %-20s %-17s %-15s %-18s %-15s",
);
const PARENTS: Layout =
    Layout::new(&["#Broker Name", "#TTL", "#Lite Count", "#LMQ NUM", "#GROUPS"], "%-50.40s %-8s %-14s %-14s %-100s ");
const TOPICS: Layout = Layout::new(
    &["#Broker Name", "#MinOffset", "#MaxOffset", "#LastUpdate", "#Sharding", "#SubClientCount"],
    "%-50.40s %-14s %-14s %-30s %-12s %-18s ",
);
const CLIENTS: Layout =
    Layout::new(&["#Broker", "#LiteTopicCount", "#LastAccessTime", "#LastConsumeTime"], "%-30s %-20s %-30s %-30s ");
const OFFSETS: Layout = Layout::new(
    &["#Broker Name", "#BrokerOffset", "#ConsumeOffset", "#LagCount", "#LastUpdate"],
    "%-50s %-16s %-16s %-16s %-30s",
);
const LAGS: Layout = Layout::new(&["NO", "Lite Topic", "Lag Count", "UnconsumedTimestamp"], "%-6s %-40s %-12s %-30s");
const OLDEST: &str = "earliestUnconsumedTimestamp";

async fn of_brokers(context: &Context, given: &Given) -> Result<()> {
    let row = |server: &Server, it: &Value| {
        let counts = ["maxLmqNum", "currentLmqNum", "liteSubscriptionCount"];
        let tables = ["orderInfoCount", "cqTableSize", "offsetTableSize", "eventMapSize"];
        let mut cells = cells![server.address, it["storeType"]];
        cells.extend(counts.iter().chain(&tables).map(|name| Value::from(number(&it[name]))));
        let details = format!("Topic Meta: {}\nGroup Meta: {}\n\n", it["topicMeta"], it["groupMeta"]);
        BROKERS.row(cells).text + if given.has("d") { &details } else { "" }
    };
    let masters = Servers::Masters.find(context, given).await?;
    show(context, masters, Frame::request(request::GET_BROKER_LITE_INFO), BROKERS.header().text, row).await
}

async fn of_parent(context: &Context, given: &Given) -> Result<()> {
    let header = GetParentTopicInfoRequest { topic: given.required("p").to_owned() };
    let title = format!("Parent Topic Info: [{}]\n{}", header.topic, PARENTS.header().text);
    let row = |server: &Server, it: &Value| {
        let groups = listed(&it["groups"], text);
        PARENTS.row(cells![server.broker_set, it["ttl"], it["liteTopicCount"], it["lmqNum"], groups]).text
    };
    let request = Frame::request(request::GET_PARENT_TOPIC_INFO).with_header(&header);
    show(context, masters(context, given).await?, request, title, row).await
}

async fn of_topic(context: &Context, given: &Given) -> Result<()> {
    let [parent_topic, lite_topic] = ["p", "l"].map(|it| given.required(it).to_owned());
    let queue = wildcard(&parent_topic) + &lite_topic;
    let title = format!("Lite Topic Info: [{parent_topic}] [{lite_topic}] [{queue}]\n{}", TOPICS.header().text);
    let row = |server: &Server, it: &Value| {
        let (at, clients) = (&it["topicOffset"], &it["subscriber"]);
        let (last, count) = (time(&at["lastUpdateTimestamp"], "-"), entries(clients).count());
        let cells = cells![server.broker_set, at["minOffset"], at["maxOffset"], last, it["shardingToBroker"], count];
        let details = listed(clients, |it| format!("{}@{}", text(&it["clientId"]), text(&it["group"]))) + "\n";
        TOPICS.row(cells).text + if given.has("s") { &details } else { "" }
    };
    let header = GetLiteTopicInfoRequest { parent_topic, lite_topic };
    let request = Frame::request(request::GET_LITE_TOPIC_INFO).with_header(&header);
    show(context, masters(context, given).await?, request, title, row).await
}

async fn of_client(context: &Context, given: &Given) -> Result<()> {
    let [parent_topic, group, client_id] = ["p", "g", "c"].map(|it| given.required(it).to_owned());
    let title = format!("Lite Client Info: [{parent_topic}] [{group}] [{client_id}]\n{}", CLIENTS.header().text);
    let row = |server: &Server, it: &Value| {
        let count = it["liteTopicCount"].as_u64().map_or("N/A".into(), Value::from);
        let [seen, consumed] = ["lastAccessTime", "lastConsumeTime"].map(|name| time(&it[name], "N/A"));
        let details = format!("Lite Topics: {}\n\n", listed(&it["liteTopicSet"], text));
        CLIENTS.row(cells![server.broker_set, count, seen, consumed]).text + if given.has("s") { &details } else { "" }
    };
    let header = GetLiteClientInfoRequest { parent_topic, group, client_id, max_count: None };
    let request = Frame::request(request::GET_LITE_CLIENT_INFO).with_header(&header);
    show(context, masters(context, given).await?, request, title, row).await
}

async fn of_group(context: &Context, given: &Given) -> Result<()> {
    let (group, lite_topic) = (given.required("g").to_owned(), given.get("l").map(str::to_owned));
    let if_named = |page: Page| if given.has("l") { page.text } else { String::new() };
    let title = format!("Lite Group Info: [{group}] [{}]\n{}", given.required("p"), if_named(OFFSETS.header()));
    let answers = RefCell::new(Vec::new());
    let row = |server: &Server, it: &Value| {
        answers.borrow_mut().push(it.clone());
        let (set, at, lag) = (&server.broker_set, &it["liteTopicOffsetWrapper"], &it["totalLagCount"]);
        if_named(OFFSETS.row(match at {
            Value::Null => cells![set, "-", "-", "-", "-"],
            _ => cells![set, at["brokerOffset"], at["consumerOffset"], lag, time(&at["lastTimestamp"], "-")],
        }))
    };
    let header = GetLiteGroupInfoRequest { group, lite_topic, top_k: given.parse("k", "a number")? };
    let request = Frame::request(request::GET_LITE_GROUP_INFO).with_header(&header);
    show(context, masters(context, given).await?, request, title, row).await?;
    let answers = answers.take();
    context.show(total_lag(&answers))?;
    if given.has("l") { Ok(()) } else { context.show(largest_lags(&answers)) }
}

fn total_lag(answers: &[Value]) -> String {
    let count: i64 = answers.iter().map(|it| number(&it["totalLagCount"]).max(0)).sum();
    let now = Timestamp::now().as_millisecond();
    let oldest = answers.iter().map(|it| number(&it[OLDEST])).filter(|it| *it > 0).fold(now, i64::min);
    format!("Total Lag Count: {count}\nMin Unconsumed Timestamp: {oldest} ({} s ago)\n\n", (now - oldest) / 1000)
}

fn largest_lags(answers: &[Value]) -> String {
    let merged = |name: &str| answers.iter().flat_map(|it| entries(&it[name])).collect::<Vec<_>>();
    let (mut by_count, mut by_time) = (merged("lagCountTopK"), merged("lagTimestampTopK"));
    by_count.sort_by_key(|it| Reverse(number(&it["lagCount"])));
    by_time.sort_by_key(|it| number(&it[OLDEST]));
    let row = |(rank, it): (usize, &Value)| cells![rank, it["liteTopic"], it["lagCount"], time(&it[OLDEST], "-")];
    let [by_count, by_time] = [by_count, by_time].map(|it| LAGS.page((1..).zip(it).map(row)).text);
    format!("------TopK by lag count-----\n{by_count}\n------TopK by lag time------\n{by_time}")
}

async fn dispatch(context: &Context, given: &Given) -> Result<()> {
    let (group, client_id) = (given.required("g").to_owned(), given.get("c").map(str::to_owned));
    let header = TriggerLiteDispatchRequest { group, client_id };
    let request = Frame::request(request::TRIGGER_LITE_DISPATCH).with_header(&header);
    let trigger = async |server: &Server| {
        context.admin.succeed(&server.address, request.clone()).await?;
        Ok(format!("{:<30} dispatched  \n", server.broker_set))
    };
    let masters = masters(context, given).await?;
    context.show(format!("Group And Topic Info: [{}] [{}]\n\n", header.group, given.required("p")))?;
    masters.each(trigger).await?.result()
}

/// The masters of the topic `-p`, or only that of the broker set `-b`.
async fn masters(context: &Context, given: &Given) -> Result<Found> {
    let topic = given.required("p");
    let mut sets = context.admin.topic_route(topic).await?.broker_datas;
    if let Some(name) = given.get("b") {
        sets.retain(|it| it.broker_name == name);
        ensure!(!sets.is_empty(), "topic {topic} is not on broker set {name}");
    }
    Ok(Found::of(&sets, Replicas::Master))
}

/// `-o json` shows each whole answer.
async fn show(
    context: &Context,
    masters: Found,
    request: Frame,
    title: String,
    row: impl Fn(&Server, &Value) -> String,
) -> Result<()> {
    let page = async |server: &Server| {
        let answer: Value = context.admin.body(&server.address, request.clone()).await?;
        Ok(Page::of(row(server, &answer), &serde_json::json!({ "brokerAddr": server.address, "info": answer })))
    };
    context.show(title)?;
    masters.show(context, page).await
}

fn number(value: &Value) -> i64 {
    value.as_i64().unwrap_or_default()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn time(value: &Value, none: &str) -> String {
    if number(value) > 0 { instant(number(value), &TimeZone::system()) } else { none.to_owned() }
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn listed(list: &Value, entry: fn(&Value) -> String) -> String {
    format!("[{}]", entries(list).map(entry).collect::<Vec<_>>().join(", "))
}
