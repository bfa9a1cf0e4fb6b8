//! Commands that create and change topics.

use super::existing::Unread;
use super::list_file::List;
use super::{order, update_topic};
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, UsageError, refused};
use crate::mqadmin::servers::{Found, Replicas, Server, Servers};
use crate::mqadmin::{Context, note, print};
use anyhow::ensure;
use proto::body::TopicConfig;
use proto::code::request;
use proto::remoting::Frame;
use proto::topic::validate_topic;
use std::cell::RefCell;

pub(super) const UPDATE: Command = Command {
    name: "updateTopic",
    about: "Update or create topic.",
    options: &[
        Opt::value("b", "brokerAddr", "create topic to which broker").one_of_group(),
        Opt::value("c", "clusterName", "create topic to which cluster").one_of_group(),
        Opt::value("a", "attributes", "attribute(+a=b,+c=d,-e)"),
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("r", "readQueueNums", "set read queue nums"),
        Opt::value("w", "writeQueueNums", "set write queue nums"),
        Opt::value("p", "perm", "set topic's permission(2|4|6), intro[2:W 4:R; 6:RW]"),
        Opt::boolean("o", "order", "set topic's order(true|false)"),
        Opt::boolean("u", "unit", "is unit topic (true|false)"),
        Opt::boolean("s", "hasUnitSub", "has unit sub (true|false)"),
    ],
    action: Action::of(
        &[request::GET_TOPIC_CONFIG, request::UPDATE_AND_CREATE_TOPIC, request::GET_KV_CONFIG, request::PUT_KV_CONFIG],
        &update,
    ),
};

pub(super) const UPDATE_LIST: Command = Command {
    name: "updateTopicList",
    about: "create or update topic in batch",
    options: &[
        Opt::value("b", "brokerAddr", "create topic to which broker").one_of_group(),
        Opt::value("c", "clusterName", "create topic to which cluster").one_of_group(),
        Opt::value(
            "f",
            "filename",
            "Path to a file with list of org.apache.rocketmq.common.TopicConfig in json format",
        )
        .required(),
    ],
    action: Action::of(&[request::GET_ALL_TOPIC_CONFIG, request::UPDATE_AND_CREATE_TOPIC_LIST], &update_list),
};

pub(super) const UPDATE_PERM: Command = Command {
    name: "updateTopicPerm",
    about: "Update topic perm.",
    options: &[
        Opt::value("b", "brokerAddr", "create topic to which broker"),
        Opt::value("c", "clusterName", "create topic to which cluster"),
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("p", "perm", "set topic's permission(2|4|6), intro[2:W; 4:R; 6:RW]").required(),
    ],
    action: Action::of(&[request::GET_TOPIC_CONFIG, request::UPDATE_AND_CREATE_TOPIC], &update_perm),
};

/// Each master keeps its own values of the options that are left out. RocketMQ's tool resets them, which hides the
/// messages of the ninth queue and above.
async fn update(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topic = update_topic::config(given, None)?.topic_name;
    validate_topic(&topic).map_err(|error| refused(error.to_string()))?;
    let (unread, made) = (Unread::default(), RefCell::new(Vec::new()));
    let create = async |Server { address, broker_set, .. }: &Server| {
        let old = unread.settings(address, context.admin.topic_config(address, &topic).await.map(Some))?;
        let were_read = old.as_ref().map_or(0, |it| it.read_queue_nums);
        let config = update_topic::config(given, old)?;
        context.admin.create_topic(address, &config).await?;
        if config.read_queue_nums < were_read {
            let first = config.read_queue_nums;
            note(&format!("{address}: consumers no longer read queue {first} and above. -r {were_read} undoes that"));
        }
        made.borrow_mut().push((broker_set.clone(), config));
        Ok(update_topic::created(address))
    };
    let outcome = Servers::Masters.find(context, given).await?.each(create).await?;
    let made = made.into_inner();
    if made.iter().any(|(_, it)| it.order) && (given.has("o") || given.has("w")) {
        order::put_for(context, given, &made).await?;
    }
    let mut texts: Vec<String> = made.iter().map(|(_, it)| update_topic::text(it)).collect();
    texts.dedup();
    print(&texts.concat())?;
    unread.note(&outcome.done);
    // Baton's brokers refuse to make such a topic, but one may have come from RocketMQ.
    if let Some((_, it)) = made.iter().find(|(_, it)| it.write_queue_nums > it.read_queue_nums) {
        let (read, write) = (it.read_queue_nums, it.write_queue_nums);
        note(&format!(
            "producers write to {write} queues, and consumers read only {read}: repeat this with -r {write}"
        ));
    }
    outcome.result()
}

/// Each master keeps its own values of the keys that the file leaves out.
async fn update_list(context: &Context, given: &Given) -> anyhow::Result<()> {
    let list = List::<TopicConfig>::read(given.required("f"))?;
    let unread = Unread::default();
    let change = async |Server { address, .. }: &Server| {
        let old = unread.settings(address, context.admin.all_topic_config(address).await.map(Some))?;
        let body = list.request_body(&old.unwrap_or_default().topic_config_table)?;
        context.admin.succeed(address, Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(body)).await?;
        Ok(format!("submit batch of topic config to {address} success, please check the result later.\n"))
    };
    let outcome = Servers::Masters.find(context, given).await?.each(change).await?;
    list.notes(outcome.done.len()).for_each(note);
    unread.note(&outcome.done);
    outcome.result()
}

/// Changes only the permission. RocketMQ's tool also gives each broker the numbers of queues of the first one.
async fn update_perm(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (topic, want) = (given.required("t"), "2 (write), 4 (read) or 6 (both)");
    let perm: i32 = given.parse("p", want)?.unwrap_or_default();
    ensure!((0..=7).contains(&perm), UsageError::IllTyped { option: "p", value: perm.to_string(), want });
    let found = match given.get("c").filter(|_| !given.has("b")) {
        Some(cluster) => {
            // Other broker sets of the cluster need not have the topic.
            let mut sets = context.admin.topic_route(topic).await?.broker_datas;
            sets.retain(|it| it.cluster == cluster);
            ensure!(!sets.is_empty(), "no broker set of cluster {cluster} has topic {topic}");
            Found::of(&sets, Replicas::Master)
        }
        None => Servers::Masters.find(context, given).await?,
    };
    let change = async |Server { address, .. }: &Server| {
        let old = context.admin.topic_config(address, topic).await?;
        if old.perm == perm && given.has("b") {
            return Ok("new perm equals to the old one!\n".to_owned());
        }
        // Attributes that are not sent stay as they are.
        let config = TopicConfig { perm, attributes: Default::default(), ..old.clone() };
        context.admin.create_topic(address, &config).await?;
        let done = format!("update topic perm from {} to {perm} in {address} success.\n", old.perm);
        let config = TopicConfig { perm, ..old };
        Ok(done + &if given.has("b") { update_topic::text(&config) } else { String::new() })
    };
    found.each(change).await?.result()
}
