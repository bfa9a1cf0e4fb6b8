//! Order configurations: nameservers tell clients from them which queues an ordered topic always has, even while a
//! broker set has no master. They are key-value settings such as `broker-a:8;broker-b:8`.

use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, UsageError, refused};
use crate::mqadmin::servers::{Servers, sets_of};
use crate::mqadmin::{Context, print};
use anyhow::{Context as _, ensure};
use proto::body::TopicConfig;
use proto::code::{request, response};
use proto::header::{DeleteKvConfigRequest, GetKvConfigRequest, GetKvConfigResponse, PutKvConfigRequest};
use proto::remoting::Frame;
use std::collections::BTreeMap;

const NAMESPACE: &str = "ORDER_TOPIC_CONFIG";

pub(super) const UPDATE: Command = Command {
    name: "updateOrderConf",
    about: "Create or update or delete order conf.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("v", "orderConf", "set order conf [eg. brokerName1:num;brokerName2:num]"),
        Opt::value("m", "method", "option type [eg. put|get|delete").required(),
    ],
    action: Action::of(&[request::GET_KV_CONFIG, request::PUT_KV_CONFIG, request::DELETE_KV_CONFIG], &update),
};

async fn update(context: &Context, given: &Given) -> anyhow::Result<()> {
    let topic = given.required("t");
    match given.required("m") {
        "get" => {
            let config = get(context, topic).await?;
            let config = config.with_context(|| format!("topic {topic} has no order configuration"))?;
            print(&format!("get orderConf success. topic=[{topic}], orderConf=[{config}] \n"))
        }
        "put" => {
            let config = given.get("v").unwrap_or_default();
            ensure!(!config.is_empty(), refused("please set orderConf with option -v."));
            put(context, given, topic, config).await?;
            print(&format!("update orderConf success. topic=[{topic}], orderConf=[{config}]\n"))
        }
        "delete" => {
            delete(context, given, topic).await?;
            print(&format!("delete orderConf success. topic=[{topic}]\n"))
        }
        other => Err(UsageError::IllTyped { option: "m", value: other.to_owned(), want: "put, get or delete" }.into()),
    }
}

async fn get(context: &Context, topic: &str) -> anyhow::Result<Option<String>> {
    let header = GetKvConfigRequest { namespace: Some(NAMESPACE.to_owned()), key: Some(topic.to_owned()) };
    let request = Frame::request(request::GET_KV_CONFIG).with_header(&header);
    let (answer, address) = context.admin.ask_namesrv(request).await?;
    match answer.code {
        response::SUCCESS => Ok(answer.header::<GetKvConfigResponse>()?.value),
        response::QUERY_NOT_FOUND => Ok(None),
        code => anyhow::bail!("{address}: code {code}: {}", answer.remark.unwrap_or_default()),
    }
}

async fn put(context: &Context, given: &Given, topic: &str, config: &str) -> anyhow::Result<()> {
    let header = PutKvConfigRequest {
        namespace: Some(NAMESPACE.to_owned()),
        key: Some(topic.to_owned()),
        value: Some(config.to_owned()),
    };
    to_all(context, given, Frame::request(request::PUT_KV_CONFIG).with_header(&header)).await
}

pub(super) async fn delete(context: &Context, given: &Given, topic: &str) -> anyhow::Result<()> {
    let header = DeleteKvConfigRequest { namespace: Some(NAMESPACE.to_owned()), key: Some(topic.to_owned()) };
    to_all(context, given, Frame::request(request::DELETE_KV_CONFIG).with_header(&header)).await
}

async fn to_all(context: &Context, given: &Given, request: Frame) -> anyhow::Result<()> {
    Servers::Nameservers.find(context, given).await?.send(context, request).await?.result()
}

/// Does what `updateTopic -o true` adds: with `-c` the configuration names all sets of the cluster, and with `-b` that
/// broker's set is changed in it. `made` has the topic by the names of the sets that have accepted it.
pub(super) async fn put_for(context: &Context, given: &Given, made: &[(String, TopicConfig)]) -> anyhow::Result<()> {
    let Some((_, first)) = made.first() else { return Ok(()) };
    let name = &first.topic_name;
    let entry = |set: &str| {
        let topic = made.iter().find(|it| it.0 == set).map_or(first, |it| &it.1);
        format!("{set}:{}", topic.write_queue_nums)
    };
    let info = context.admin.cluster_info().await?;
    if let Some(cluster) = given.get("c") {
        let sets = sets_of(&info, cluster)?;
        let config: Vec<String> = sets.iter().map(|it| entry(&it.broker_name)).collect();
        let config = config.join(";");
        put(context, given, name, &config).await?;
        return print(&format!("set cluster orderConf. isOrder=true, orderConf=[{config}]\n"));
    }
    let address = given.required("b");
    let set = info.broker_addr_table.values().find(|it| it.broker_addrs.values().any(|it| it == address));
    let set = set.with_context(|| format!("the nameserver knows no broker at {address}, so the order is not set"))?;
    let entry = entry(&set.broker_name);
    put(context, given, name, &merged(&get(context, name).await?.unwrap_or_default(), &entry)).await?;
    print(&format!("set broker orderConf. isOrder=true, orderConf=[{entry}]\n"))
}

/// Adds the entry of a broker set, or replaces it.
fn merged(config: &str, entry: &str) -> String {
    let entries = config.split(';').chain([entry]).filter_map(|it| it.split_once(':'));
    let entries: BTreeMap<&str, &str> = entries.collect();
    entries.iter().map(|(set, queues)| format!("{set}:{queues}")).collect::<Vec<_>>().join(";")
}

#[test]
fn a_broker_sets_entry_is_replaced() {
    assert_eq!(merged("", "b:8"), "b:8");
    assert_eq!(merged("b:8;a:4", "b:2"), "a:4;b:2");
}
