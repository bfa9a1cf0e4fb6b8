//! `baton tail`. It joins no group and commits no offset, so consumers do not notice it.

use super::{Common, one_line};
use crate::mqadmin::{has_reader, print};
use anyhow::Context;
use base64::prelude::{BASE64_STANDARD, Engine};
use client::{Admin, AdminError, MessageQueue, MessageView, Subscription};
use proto::code::response;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// One question to each broker set finds new messages, queues and masters, which a long poll of each queue would not.
const INTERVAL: Duration = Duration::from_millis(100);
const MOST_STORED: i64 = 10_000;
/// New messages of one queue in one round.
const MOST_NEW: i64 = 512;

#[derive(Debug, clap::Args)]
pub struct TailArgs {
    topic: String,
    /// Begin with so many of the stored messages
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = 0..=MOST_STORED)]
    last: i64,
    /// End after these, and wait for no others
    #[arg(long)]
    no_follow: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Clone)]
struct Positions {
    next: BTreeMap<MessageQueue, i64>,
    /// The store time at which other queues begin: new ones, and those of a set that was away.
    since: i64,
}

pub async fn tail(args: TailArgs) -> anyhow::Result<()> {
    let (admin, _) = args.common.connect().await?;
    let mut positions = Positions { next: BTreeMap::new(), since: node::clock::wall_ms() };
    let (mut last, mut obstacle) = (Some(args.last), None);
    while has_reader() {
        match read(&admin, &args.topic, positions.clone(), last).await {
            Ok((messages, next)) => {
                let line = |it| if args.common.json { format!("{}\n", record(it)) } else { text(it) };
                messages.iter().try_for_each(|it| print(&line(it)))?;
                if args.no_follow {
                    break;
                }
                (positions, last, obstacle) = (next, None, None);
            }
            Err(error) => {
                let why = match error.downcast_ref::<AdminError>().and_then(AdminError::code) {
                    Some(response::NO_PERMISSION) => return Err(error),
                    Some(response::TOPIC_NOT_EXIST) => {
                        // All messages of a topic that is still to come are new, whatever the clocks say.
                        positions.since = last.take().map_or(positions.since, |_| 0);
                        positions.next.clear();
                        format!("there is no topic {}", args.topic)
                    }
                    _ => error.to_string(),
                };
                anyhow::ensure!(!args.no_follow, why);
                if obstacle.replace(why.clone()).as_ref() != Some(&why) {
                    eprintln!("baton: {}; waiting", one_line(&why));
                }
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
    Ok(())
}

/// The messages behind `positions`, or the `last` of them, oldest first.
async fn read(
    admin: &Admin,
    topic: &str,
    mut positions: Positions,
    last: Option<i64>,
) -> anyhow::Result<(Vec<MessageView>, Positions)> {
    let (route, mut messages, mut has_all) = (admin.topic_route(topic).await?, Vec::new(), true);
    for set in &route.broker_datas {
        let (id, address) = set.broker_addrs.iter().next().context("a broker set has no address")?;
        for (queue, bounds) in admin.topic_stats(address, topic).await?.offset_table {
            // A slave may be behind. If the master is, these are other messages.
            let known = positions.next.get(&queue).filter(|it| **it <= bounds.max_offset || *id != proto::MASTER_ID);
            let mut next = match known.copied().or(last.map(|it| bounds.max_offset - it)) {
                Some(offset) => offset.max(bounds.min_offset),
                None if bounds.last_update_timestamp < positions.since => bounds.max_offset,
                None => admin.search_offset(address, topic, queue.queue_id, positions.since).await?,
            };
            let end = bounds.max_offset.min(next + last.unwrap_or(MOST_NEW));
            while next < end {
                let pulled =
                    admin.pull(address, &queue, next, (end - next).min(32) as i32, Subscription::default()).await?;
                if pulled.next() <= next {
                    break;
                }
                next = pulled.next();
                messages.extend(pulled.into_messages());
            }
            has_all &= next >= bounds.max_offset;
            positions.next.insert(queue, next);
            messages.sort_by_key(|it: &MessageView| (it.store_timestamp, it.physical_offset));
            messages.drain(..last.map_or(0, |it| messages.len().saturating_sub(it as usize)));
        }
    }
    positions.since = messages.last().filter(|_| has_all).map_or(0, |it| it.store_timestamp + 1).max(positions.since);
    Ok((messages, positions))
}

fn text(message: &MessageView) -> String {
    let body = str::from_utf8(&message.body).map_or_else(|_| message.body.escape_ascii().to_string(), one_line);
    let time = stored(message).to_zoned_datetime(jiff::tz::TimeZone::system()).strftime("%F %T").to_string();
    let labels = [("tag", message.tags()), ("key", message.keys())].into_iter();
    let labels: String = labels.filter_map(|(name, it)| Some(format!(", {name} {}", one_line(it?)))).collect();
    format!("{body}\t({time}{labels})\n")
}

fn record(message: &MessageView) -> Value {
    let (field, body) = match str::from_utf8(&message.body) {
        Ok(text) => ("body", text.to_owned()),
        Err(_) => ("bodyBase64", BASE64_STANDARD.encode(&message.body)),
    };
    let properties: Map<_, _> = message.properties().map(|(name, value)| (name.to_owned(), value.into())).collect();
    json!({
        field: body,
        "id": message.msg_id(),
        "tag": message.tags(),
        "key": message.keys(),
        "stored": stored(message).to_string(),
        "topic": message.topic,
        "brokerName": message.broker_name,
        "queue": message.queue_id,
        "offset": message.queue_offset,
        "properties": properties,
    })
}

fn stored(message: &MessageView) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(message.store_timestamp).unwrap_or_default()
}
