//! Commands that delete a topic, and bring it back.

use super::order;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Server, Servers};
use crate::mqadmin::{Context, java_text, note, print};
use anyhow::{Context as _, ensure};
use client::Admin;
use jiff::tz::TimeZone;
use proto::body::IN_ALL_SETS;
use proto::code::{request, response};
use proto::header::{
    DeleteTopicInNamesrvRequest, DeleteTopicRequest, DeleteTopicResponse, UndeleteTopicRequest, UndeleteTopicResponse,
};
use proto::remoting::Frame;
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// A master reads its whole log before it answers.
const LONGEST_UNDELETION: Duration = Duration::from_secs(3600);

pub(super) const DELETE: Command = Command {
    name: "deleteTopic",
    about: "Delete topic from broker and NameServer.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("c", "clusterName", "delete topic from which cluster").required(),
    ],
    action: Action::of(
        &[
            request::GET_TOPIC_CONFIG,
            request::DELETE_TOPIC_IN_BROKER,
            request::DELETE_TOPIC_IN_NAMESRV,
            request::DELETE_KV_CONFIG,
        ],
        &delete,
    ),
};

pub(super) const UNDELETE: Command = Command {
    name: "undeleteTopic",
    about: "Baton: bring a deleted topic back, with its messages and its groups' offsets.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("c", "clusterName", "undelete topic in which cluster").required(),
        Opt::flag("e", "earlier", "if the last deletion is undone already, undo the one before"),
    ],
    action: Action::of(&[request::BATON_UNDELETE_TOPIC, request::GET_TOPIC_CONFIG, request::PUT_KV_CONFIG], &undelete),
};

async fn delete(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (topic, cluster) = (given.required("t"), given.required("c"));
    let mut is_unknown = true;
    for Server { address, .. } in &Servers::Masters.find(context, given).await?.servers {
        is_unknown =
            is_unknown && context.admin.topic_config(address, topic).await.is_err_and(|it| Admin::is_no_topic(&it));
    }
    // Scripts delete what may not be there, and the nameservers may still have a route.
    let answers = delete_everywhere(context, given, topic).await?;
    note_undo(topic, cluster, &answers);
    if is_unknown {
        note(&format!("no master of cluster {cluster} had topic {topic}; names are case-sensitive"));
    }
    print(&format!(
        "delete topic [{topic}] from cluster [{cluster}] success.\ndelete topic [{topic}] from NameServer success.\n"
    ))
}

/// Deletes a topic from the masters of the cluster `-c`, then from the nameservers. As long as a broker has it, the
/// nameservers keep its route, because the broker would register it again. Returns the masters' answers.
pub(super) async fn delete_everywhere(
    context: &Context,
    given: &Given,
    topic: &str,
) -> anyhow::Result<Vec<DeleteTopicResponse>> {
    let header = DeleteTopicRequest { topic: topic.to_owned() };
    let request = Frame::request(request::DELETE_TOPIC_IN_BROKER).with_header(&header);
    let why = || format!("topic {topic} is not deleted everywhere, and the nameservers still have its route");
    let answers = RefCell::new(Vec::new());
    let mut masters = Servers::Masters.find(context, given).await?;
    // The last master deletes it for the sets that are away, when the others have told what they lose.
    let last = masters.servers.last().map(|server| server.address.clone()).filter(|_| !masters.missing.is_empty());
    if last.is_some() && has_declaration(context, given).await? {
        masters.missing.drain(..).for_each(|why| note(&format!("{why}; it deletes the topic before it serves again")));
    }
    let delete = async |Server { address, .. }: &Server| {
        let is_last = last.as_ref() == Some(address);
        let request = if is_last { request.clone().with_ext(IN_ALL_SETS, true) } else { request.clone() };
        let answer = context.admin.succeed(address, request).await?;
        answers.borrow_mut().push(answer.header()?);
        Ok(String::new())
    };
    let outcome = masters.each(delete).await?;
    let masters = outcome.done.clone();
    outcome.result().with_context(why)?;

    let cluster_name = given.get("c").map(str::to_owned);
    let header = DeleteTopicInNamesrvRequest { topic: topic.to_owned(), cluster_name };
    let request = Frame::request(request::DELETE_TOPIC_IN_NAMESRV).with_header(&header);
    let mut outcome = Servers::Nameservers.find(context, given).await?.send(context, request).await?;
    outcome.done.splice(..0, masters);
    let why = || format!("topic {topic} is deleted on the brokers, but a nameserver still has its route");
    outcome.result().with_context(why)?;
    order::delete(context, given, topic).await.map(|()| answers.into_inner())
}

async fn has_declaration(context: &Context, given: &Given) -> anyhow::Result<bool> {
    let info = context.admin.cluster_info().await?;
    Ok(!context.admin.declared_sets(&info, given.get("c").unwrap_or_default()).await.is_empty())
}

/// Says what a deletion has taken from the groups, and how to get it back. Only Baton's brokers tell.
fn note_undo(topic: &str, cluster: &str, answers: &[DeleteTopicResponse]) {
    let deletions: Vec<_> = answers.iter().filter_map(|it| Some((it.unread?, it.kept_until))).collect();
    // `None` is the least.
    let Some(kept_until) = deletions.iter().map(|it| it.1).min() else { return };
    let unread: i64 = deletions.iter().map(|it| it.0).sum();
    let undo = match kept_until {
        Some(ms) => {
            let until = java_text::seconds(ms, &TimeZone::system());
            format!("Until {until}, `mqadmin undeleteTopic -c {cluster} -t {topic}` brings it back")
        }
        None => "It cannot be brought back, because the cluster's format version is below 5".to_owned(),
    };
    note(&format!("topic {topic} had {unread} unread messages. {undo}"));
}

/// A broker set that has never had the topic is no failure.
async fn undelete(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (topic, cluster) = (given.required("t"), given.required("c"));
    let header = UndeleteTopicRequest { topic: topic.to_owned(), earlier: Some(given.has("e")) };
    let admin = context.admin.with_timeout(LONGEST_UNDELETION);
    let (back, earlier, in_all_sets) = (RefCell::new(Vec::new()), Cell::new(0), Cell::new(false));
    let undelete = async |Server { address, broker_set, .. }: &Server| {
        let answer =
            match admin.succeed(address, Frame::request(request::BATON_UNDELETE_TOPIC).with_header(&header)).await {
                Err(client::AdminError::Refused { code: response::TOPIC_NOT_EXIST, .. }) => return Ok(String::new()),
                answer => answer?.header::<UndeleteTopicResponse>()?,
            };
        let config = context.admin.topic_config(address, topic).await?;
        back.borrow_mut().push((broker_set.clone(), config));
        in_all_sets.set(in_all_sets.get() || answer.in_all_sets == Some(true));
        earlier.set(answer.earlier.max(earlier.get()));
        Ok(format!("undelete topic [{topic}] in {broker_set} success: it has {} messages.\n", answer.messages))
    };
    let mut masters = Servers::Masters.find(context, given).await?;
    let away = std::mem::take(&mut masters.missing);
    let mut outcome = masters.each(undelete).await?;
    match in_all_sets.get() {
        true => away.iter().for_each(|why| note(&format!("{why}; it brings its part back when it serves again"))),
        false => outcome.failed.extend(away),
    }
    outcome.result()?;
    let back = back.into_inner();
    ensure!(!back.is_empty(), "no master of cluster {cluster} keeps a deleted topic {topic}; names are case-sensitive");
    if back.iter().any(|(_, it)| it.order) {
        order::put_for(context, given, &back).await?;
    }
    if earlier.get() > 0 {
        note(&format!("topic {topic} was also deleted before that; --earlier brings those messages back, too"));
    }
    Ok(())
}
