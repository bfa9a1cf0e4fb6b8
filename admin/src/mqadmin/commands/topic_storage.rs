//! `topicStorage` and `restoreTopic`: what topics take, and how one comes back from the archive.

use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt};
use crate::mqadmin::servers::{Server, Servers};
use crate::mqadmin::table::{Layout, cells};
use crate::mqadmin::{Context, note};
use anyhow::{bail, ensure};
use proto::body::{Storage, TopicRestore};
use proto::code::request;
use proto::header::RestoreTopicRequest;
use proto::remoting::Frame;
use std::cell::Cell;
use std::time::{Duration, Instant};

const LOOK_AGAIN: Duration = Duration::from_millis(200);
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);

pub(super) const STORAGE: Command = Command {
    name: "topicStorage",
    about: "Baton: show what each topic takes in the log and in packs, and why it is kept.",
    options: &[
        Opt::value("b", "brokerAddr", "the broker"),
        Opt::value("c", "clusterName", "all sets of this cluster"),
        super::JSON,
    ],
    action: Action::of(&[request::BATON_TOPIC_STORAGE], &storage),
};

pub(super) const RESTORE: Command = Command {
    name: "restoreTopic",
    about: "Baton: copy a topic's messages from the archive into a new or empty topic.",
    options: &[
        Opt::value("b", "brokerAddr", "the master of one set").one_of_group(),
        Opt::value("c", "clusterName", "all sets of this cluster").one_of_group(),
        Opt::value("t", "topic", "the topic in the archive").required(),
        Opt::value("to", "to", "the topic that gets the messages").required(),
        Opt::value("until", "until", "as it was at this time, such as -1h or 2027-01-04T09:05:00Z"),
    ],
    action: Action::of(&[request::BATON_RESTORE_TOPIC, request::BATON_RESTORE_STATUS], &restore),
};

const TOPICS: Layout = Layout::new(
    &["#Broker Addr", "#Topic", "#Log Bytes", "#Local Pack Bytes", "#Archived Pack Bytes", "#Kept For"],
    "%-22s  %-32s  %-14s  %-17s  %-20s  %s",
);

async fn storage(context: &Context, given: &Given) -> anyhow::Result<()> {
    let masters = Servers::Masters.find(context, given).await?;
    context.show(TOPICS.header())?;
    let show = async |Server { address, .. }: &Server| {
        let storage: Storage = context.admin.body(address, Frame::request(request::BATON_TOPIC_STORAGE)).await?;
        for it in &storage.topics {
            let row =
                cells![address, it.topic, it.log_bytes, it.local_pack_bytes, it.archived_pack_bytes, it.kept_for()];
            context.show(TOPICS.row(row))?;
        }
        storage.problems.iter().for_each(|problem| note(&format!("{address}: {problem}")));
        Ok(String::new())
    };
    masters.each(show).await?.result()
}

/// A set that did not have the topic is no failure.
async fn restore(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (topic, new_topic) = (given.required("t"), given.required("to"));
    let header =
        RestoreTopicRequest { topic: topic.into(), new_topic: new_topic.into(), until_ms: given.time("until")? };
    let is_found = Cell::new(false);
    let restore = async |Server { address, .. }: &Server| {
        let ask =
            async |code| context.admin.body::<TopicRestore>(address, Frame::request(code).with_header(&header)).await;
        let (mut status, mut noted_at) = (ask(request::BATON_RESTORE_TOPIC).await?, Instant::now());
        while !status.has_ended {
            if noted_at.elapsed() >= PROGRESS_PERIOD {
                let [read, total] = [status.read_bytes, status.total_bytes].map(|bytes| bytes >> 20);
                note(&format!("{address} has read {read} of {total} MiB, and restored {} messages", status.messages));
                noted_at = Instant::now();
            }
            tokio::time::sleep(LOOK_AGAIN).await;
            status = ask(request::BATON_RESTORE_STATUS).await?;
        }
        is_found.set(is_found.get() || status.has_topic);
        match status.error {
            Some(error) if status.messages > 0 => bail!("{error}. Delete {new_topic}, and run this again"),
            Some(error) => bail!(error),
            None => Ok(format!("restored {} messages of {topic} to {new_topic} at {address}\n", status.messages)),
        }
    };
    Servers::Masters.find(context, given).await?.each(restore).await?.result()?;
    ensure!(is_found.get(), "no archive has the topic {topic} at that time: give --until a time before its deletion");
    Ok(())
}
