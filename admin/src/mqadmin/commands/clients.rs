//! Commands that show the producers that are connected.

use super::any_address;
use super::consumer_connection::version;
use super::survey::or_empty;
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Server, Servers};
use crate::mqadmin::table::{Layout, Page, cells};
use anyhow::bail;
use proto::body::{ProducerConnection, ProducerInfo, ProducerTableInfo};
use proto::code::request;
use proto::header::GetProducerConnectionListRequest;
use proto::remoting::Frame;
use serde_json::json;

pub(super) const OF_GROUP: Command = Command {
    name: "producerConnection",
    about: "Query producer's socket connection and client version.",
    options: &[
        Opt::value("g", "producerGroup", "producer group name").required(),
        Opt::value("t", "topic", "topic name").required(),
        super::JSON,
    ],
    action: Action::of(&[request::GET_PRODUCER_CONNECTION_LIST], &of_group),
};

pub(super) const OF_BROKER: Command = Command {
    name: "producer",
    about: "Query producer's instances, connection, status, etc.",
    options: &[Opt::value("b", "broker", "broker address").required(), super::JSON],
    action: Action::of(&[request::GET_ALL_PRODUCER_INFO], &async |context, given| {
        let page = async |server: &Server| {
            let request = Frame::request(request::GET_ALL_PRODUCER_INFO);
            let all: ProducerTableInfo = context.admin.body(&server.address, request).await?;
            let groups = all.data.iter().map(|(group, producers)| group_page(group, producers));
            Ok(groups.fold(Page::default(), Page::and))
        };
        Servers::Replicas.find(context, given).await?.show(context, page).await
    }),
};

/// RocketMQ's tool prints no titles.
const LAYOUT: Layout =
    Layout::new(&["#Index", "#ClientId", "#ClientAddr", "#Language", "#Version"], "%s  %-32s %-22s %-8s %s");

async fn of_group(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (group, topic) = (given.required("g"), given.required("t"));
    let header = GetProducerConnectionListRequest { producer_group: group.to_owned() };
    let request = Frame::request(request::GET_PRODUCER_CONNECTION_LIST).with_header(&header);
    let route = context.admin.topic_route(topic).await?;
    // Producers connect to the masters of their topics. A new one may not have found each of them yet.
    for address in route.broker_datas.iter().filter_map(any_address) {
        let producers: ProducerConnection = or_empty(context.admin.body(address, request.clone()).await)?;
        let row = |(index, it): (usize, &proto::body::ClientConnectionInfo)| {
            let index = format!("{:04}", index + 1);
            LAYOUT.row(cells![index, it.client_id, it.client_addr, it.language, version(it.version)])
        };
        if !producers.connection_set.is_empty() {
            return context.show(producers.connection_set.iter().enumerate().map(row).fold(Page::default(), Page::and));
        }
    }
    bail!(
        "nobody is connected as producer group {group} to the brokers of topic {topic}; `mqadmin producer -b BROKER` \
         lists all producers"
    )
}

fn group_page(group: &str, producers: &[ProducerInfo]) -> Page {
    if producers.is_empty() {
        return format!("producer group ({group}) instances are empty\n").into();
    }
    let line = |it: &ProducerInfo| {
        let ProducerInfo { client_id, remote_ip, language, version, last_update_timestamp } = it;
        let text = format!(
            "producer group ({group}) instance : clientId={client_id},remoteIP={remote_ip}, language={language}, \
             version={version}, lastUpdateTimestamp={last_update_timestamp}\n"
        );
        Page::of(text, &json!({ "group": group, "producer": it }))
    };
    producers.iter().map(line).fold(Page::default(), Page::and)
}
