//! `baton trace`: what has become of a message.

use super::{Common, one_line};
use crate::mqadmin::print;
use crate::trace::words::{self, Timeline};
use anyhow::{bail, ensure};
use client::Admin;
use jiff::tz::TimeZone;
use proto::body::MessageTrace;
use proto::header::TraceRequest;

#[derive(Debug, clap::Args)]
pub struct TraceArgs {
    /// The topic to which the message was sent
    #[arg(short, long)]
    topic: String,
    /// One of the message's keys, or its id
    #[arg(value_name = "KEY_OR_ID")]
    key: String,
    #[command(flatten)]
    common: Common,
}

pub async fn trace(TraceArgs { topic, key, common }: TraceArgs) -> anyhow::Result<()> {
    let (admin, cluster) = common.connect().await?;
    let sets = match admin.topic_route(&topic).await {
        Err(error) if Admin::is_no_topic(&error) => bail!("no running broker has the topic {topic}"),
        route => route?.broker_datas,
    };
    let request = TraceRequest { topic: topic.clone(), key: Some(key.clone()), ..TraceRequest::default() };
    let mut found = crate::trace::find(&admin, &sets, &request).await?;
    let absent = admin.absent_sets(&cluster).await.into_iter().filter(|it| sets.iter().any(|set| set.cluster == it.1));
    found.left_out.extend(absent.map(|(set, _)| (set, "no replica runs".to_owned())));
    let shown = |it| match common.json {
        true => format!("{}\n", serde_json::json!(it)),
        false => text(it, &TimeZone::system()),
    };
    print(&found.messages.iter().map(shown).collect::<Vec<_>>().join(if common.json { "" } else { "\n" }))?;
    if found.is_cut {
        eprintln!("baton: note: older messages may have this key too; ask for one by its id");
    }
    let left_out: Vec<_> = found.left_out.iter().map(|(set, why)| format!("{set} ({why})")).collect();
    ensure!(left_out.is_empty(), "broker sets that may have such a message were not searched: {}", left_out.join(", "));
    ensure!(
        !found.messages.is_empty(),
        "no message of topic {topic} has the key or id {key}; keys are case-sensitive, and messages expire"
    );
    Ok(())
}

fn text(trace: &MessageTrace, zone: &TimeZone) -> String {
    let labels = [("key", &trace.keys), ("tag", &trace.tag)].into_iter();
    let labels: String = labels.filter_map(|(name, it)| Some(format!(", {name} {}", it.as_ref()?))).collect();
    let mut lines = vec![format!("message {} in {} on {}{labels}", trace.id, trace.topic, trace.broker_name)];
    lines.extend(rows(words::of_message(trace, zone), zone));
    for group in &trace.groups {
        lines.push(format!("group {}", group.group));
        lines.extend(rows(words::of_group(group, zone), zone));
    }
    lines.iter().map(|it| one_line(it) + "\n").collect()
}

fn rows(Timeline { lines, state }: Timeline, zone: &TimeZone) -> impl Iterator<Item = String> {
    let time = |at_ms: Option<i64>| at_ms.map_or("time not known".to_owned(), |it| words::time(it, zone));
    let lines = lines.into_iter().map(move |it| (time(it.at_ms), it.text));
    lines.chain(state.map(|it| ("now".to_owned(), it))).map(|(time, text)| format!("  {time:<23}  {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;
    use serde_json::json;

    #[test]
    fn a_trace_has_a_line_for_each_step_and_a_users_text_stays_on_its_line() {
        let (at, due) = (1_700_000_000_000_i64, 1_700_000_010_020_i64);
        let trace = json!({
            "id": "7F01", "topic": "orders", "brokerName": "broker-a", "keys": "order-17\n\u{1b}[2J",
            "steps": [
                { "atMs": at, "event": "stored", "producer": "10.0.0.5:4000" },
                { "atMs": at, "event": "queued", "queueId": 1, "offset": 7 },
            ],
            "groups": [
                { "group": "audit", "isOnline": false, "steps": [], "state": "waiting", "attempt": 1, "behind": 3 },
                { "group": "billing", "isOnline": true, "state": "retrying", "attempt": 2, "dueMs": due, "steps": [
                    { "event": "delivered", "attempt": 1 },
                    { "atMs": at + 20, "event": "failed", "attempt": 1 },
                ] },
            ],
        });
        expect![[r#"
            message 7F01 in orders on broker-a, key order-17\n\u{1b}[2J
              2023-11-14 22:13:20.000  stored, sent by 10.0.0.5:4000
              2023-11-14 22:13:20.000  in queue 1 at offset 7
            group audit
              now                      waits behind 3 messages; no consumer is connected
            group billing
              time not known           attempt 1 delivered to a consumer (which one is not known)
              2023-11-14 22:13:20.020  attempt 1 failed
              now                      will be retried at 2023-11-14 22:13:30.020, as attempt 2
        "#]]
        .assert_eq(&text(&serde_json::from_value(trace).expect("a trace"), &TimeZone::UTC));
    }
}
