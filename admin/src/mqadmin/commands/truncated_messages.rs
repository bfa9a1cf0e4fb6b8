//! `truncatedMessages`: lists what brokers have cut from their logs, prints its messages, or sends them again.
//!
//! A message that is sent again keeps its id. So one that its producer has sent again is not stored twice, and the
//! command can be repeated.

use super::find_message::Finder;
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::seconds;
use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::servers::{Outcome, Partly, Servers};
use crate::mqadmin::table::{Layout, cells};
use anyhow::{bail, ensure};
use client::MessageView;
use jiff::tz::TimeZone;
use proto::Command as Request;
use proto::code::request;
use proto::header::{QueryMessageRequest, SendMessageRequest};
use proto::properties;
use proto::topic::{AUTO_CREATE_TOPIC_KEY_TOPIC, is_system_topic};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Longest wait for the index. Brokers with `messageIndexEnable=false` have none.
const INDEXED: Duration = Duration::from_secs(2);
const LOOK_AGAIN: Duration = Duration::from_millis(50);

pub(super) const TRUNCATED: Command = Command {
    name: "truncatedMessages",
    about: "Baton: list what was cut from the log, print its messages, or send them again.",
    options: &[
        Opt::value("b", "brokerAddr", "the broker that has cut its log").one_of_group(),
        Opt::value("c", "clusterName", "list what all brokers of this cluster have cut").one_of_group(),
        Opt::value("p", "part", "print the messages of this part, which needs -b"),
        Opt::boolean("s", "sendAgain", "true sends these messages again, unless their topics have them"),
        super::JSON,
    ],
    action: Action::Run(
        &[request::BATON_TRUNCATED_MESSAGES, request::QUERY_MESSAGE, request::SEND_MESSAGE_V2],
        |context, given| Box::pin(truncated(context, given)),
    ),
};

const PARTS: Layout = Layout::new(&["#Broker Addr", "#Part", "#Bytes", "#Cut Time"], "%-24s  %-48s  %-14s  %s");
const MESSAGES: Layout = Layout::new(
    &["#Topic", "#QID", "#Message ID", "#Store Time", "#State", "#Body"],
    "%-32s  %-4s  %-34s  %-20s  %-8s  %s",
);

async fn truncated(context: &Context, given: &Given) -> anyhow::Result<()> {
    let Some(part) = given.get("p") else {
        ensure!(!given.has("s"), refused("say with -p what to send again"));
        return list(context, given).await;
    };
    ensure!(given.has("b"), refused("each broker has parts of its own: name it with -b"));
    let (broker, sends) = (given.required("b"), given.is_true("s"));
    let (mut from, zone) = (None, TimeZone::system());
    let mut tally = Tally::default();
    context.show(MESSAGES.header())?;
    loop {
        let (messages, next) = context.admin.truncated_messages(broker, part, from).await?;
        messages.iter().filter_map(|it| it.as_ref().err()).for_each(|error| tally.fail(error.to_string()));
        let mut sent = BTreeSet::new();
        for it in messages.iter().flatten() {
            let state = match sends {
                false => "cut",
                // Its producer had sent it twice.
                true if sent.contains(&it.msg_id()) => "stored",
                true => tally.add(it, send_again(context, broker, it).await),
            };
            if state == "sent" {
                sent.insert(it.msg_id());
            }
            let (stored, body) = (seconds(it.store_timestamp, &zone), String::from_utf8_lossy(&it.body));
            context.show(MESSAGES.row(cells![it.topic, it.queue_id, it.msg_id(), stored, state, body]))?;
        }
        if let Some(last) = messages.iter().flatten().rfind(|it| sent.contains(&it.msg_id())) {
            wait_found(context, last).await;
        }
        match next {
            Some(_) => from = next,
            None => return tally.result(),
        }
    }
}

/// What became of the messages to send again. One that cannot be sent does not keep the others back.
#[derive(Default)]
struct Tally {
    sent: usize,
    failed: usize,
    first_failure: Option<String>,
}

impl Tally {
    /// Returns the state to print.
    fn add(&mut self, message: &MessageView, state: anyhow::Result<&'static str>) -> &'static str {
        self.sent += usize::from(matches!(state, Ok("sent")));
        state.unwrap_or_else(|error| {
            self.fail(format!("{}: {error:#}", message.msg_id()));
            "failed"
        })
    }

    fn fail(&mut self, why: String) {
        self.failed += 1;
        self.first_failure.get_or_insert(why);
    }

    fn result(self) -> anyhow::Result<()> {
        let Some(first) = self.first_failure else { return Ok(()) };
        let failed = format!("messages that could not be read or sent: {}; the first is {first}", self.failed);
        match self.sent {
            0 => bail!(failed),
            sent => bail!(Partly { done: format!("{sent} of {} messages", sent + self.failed), failed }),
        }
    }
}

async fn list(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (found, zone) = (Servers::Replicas.find(context, given).await?, TimeZone::system());
    let mut outcome = Outcome { done: Vec::new(), failed: found.missing };
    context.show(PARTS.header())?;
    for server in &found.servers {
        let answer = context.admin.truncated_parts(&server.address).await;
        for it in answer.iter().flat_map(|it| &it.parts) {
            let cut = seconds(it.cut_timestamp, &zone);
            context.show(PARTS.row(cells![server.address, it.name, it.bytes, cut]))?;
        }
        outcome.add(server, answer.map(drop).map_err(Into::into));
    }
    outcome.result()
}

/// Sends a message to its old queue, unless its topic has it. A replica passes it on to the master. Returns what became
/// of the message.
async fn send_again(context: &Context, broker: &str, message: &MessageView) -> anyhow::Result<&'static str> {
    // The broker writes these topics itself.
    if is_system_topic(&message.topic) {
        return Ok("system");
    }
    if is_stored(context, message).await? {
        return Ok("stored");
    }
    context.admin.succeed(broker, copy(message)).await?;
    Ok("sent")
}

/// Waits until the brokers find a message that was sent. Their index is a little behind the log. So the next part of
/// the list, or the next run, would otherwise send its messages twice.
async fn wait_found(context: &Context, message: &MessageView) {
    let deadline = Instant::now() + INDEXED;
    while !is_stored(context, message).await.unwrap_or(false) && Instant::now() < deadline {
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

async fn is_stored(context: &Context, message: &MessageView) -> anyhow::Result<bool> {
    let id = message.msg_id();
    let request = QueryMessageRequest {
        topic: message.topic.clone(),
        key: id.clone(),
        max_num: 32,
        begin_timestamp: 0,
        end_timestamp: i64::MAX,
        unique_key_query: Some(true),
    };
    let found = Finder::of_topic(&context.admin, &message.topic).await?.query(&request).await?;
    Ok(found.iter().any(|it| it.msg_id() == id))
}

/// The request that sends the message as it was.
fn copy(message: &MessageView) -> Request {
    // With this property the broker would take the message for the first half of a transaction.
    let kept = message.properties().filter(|(name, _)| *name != properties::TRANSACTION_PREPARED);
    let header = SendMessageRequest {
        producer_group: "truncatedMessages".to_owned(),
        topic: message.topic.clone(),
        default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(),
        queue_id: message.queue_id,
        born_timestamp: message.born_timestamp,
        flag: message.flag,
        properties: Some(properties::build(kept)),
        reconsume_times: Some(message.reconsume_times),
        unit_mode: Some(false),
        batch: Some(false),
        ..SendMessageRequest::default()
    };
    Request::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(message.body.clone())
}
