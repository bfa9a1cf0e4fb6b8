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
/// Messages of one queue in one round.
const MOST: i64 = 10_000;

#[derive(Debug, clap::Args)]
pub struct TailArgs {
    topic: String,
    /// Begin with so many of the stored messages
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = 0..=MOST)]
    last: i64,
    /// End after these, and wait for no others
    #[arg(long)]
    no_follow: bool,
    #[command(flatten)]
    common: Common,
}

/// The next offset of each queue.
type Positions = BTreeMap<MessageQueue, i64>;

pub async fn tail(args: TailArgs) -> anyhow::Result<()> {
    let (admin, _) = args.common.connect().await?;
    let (mut positions, mut last, mut obstacle) = (Positions::new(), Some(args.last), None);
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
                        last = None;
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
    let (route, mut messages) = (admin.topic_route(topic).await?, Vec::new());
    for set in &route.broker_datas {
        let address = set.broker_addrs.values().next().context("a broker set has no address")?;
        for (queue, bounds) in admin.topic_stats(address, topic).await?.offset_table {
            // A queue that ends before the position belongs to a new topic of the same name.
            let known = positions.get(&queue).copied().filter(|it| *it <= bounds.max_offset);
            let mut next = known.or(last.map(|it| bounds.max_offset - it)).unwrap_or(0).max(bounds.min_offset);
            let end = bounds.max_offset.min(next + MOST);
            while next < end {
                let pulled =
                    admin.pull(address, &queue, next, (end - next).min(32) as i32, Subscription::default()).await?;
                if pulled.next() <= next {
                    break;
                }
                next = pulled.next();
                messages.extend(pulled.into_messages());
            }
            positions.insert(queue, next);
            messages.sort_by_key(|it: &MessageView| (it.store_timestamp, it.physical_offset));
            messages.drain(..last.map_or(0, |it| messages.len().saturating_sub(it as usize)));
        }
    }
    Ok((messages, positions))
}

fn text(message: &MessageView) -> String {
    let body = str::from_utf8(&message.body).map_or_else(|_| message.body.escape_ascii().to_string(), one_line);
    let time = stored(message).to_zoned(jiff::tz::TimeZone::system()).strftime("%F %T").to_string();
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
