//! `truncatedMessages`: lists what brokers have cut from their logs, prints its messages, or sends them again.
//!
//! A message that is sent again keeps its id. So one that its producer has sent again is not stored twice, and the
//! command can be repeated. A timer keeps its time, and a delayed message waits for its level again.

use super::find_message::{Finder, id_query};
use super::settings::note_replicas_that_are_down;
use crate::mqadmin::Context;
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::java_text::seconds;
use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::servers::{Outcome, Partly, Servers};
use crate::mqadmin::table::{Layout, cells};
use anyhow::{anyhow, bail, ensure};
use client::MessageView;
use jiff::tz::TimeZone;
use node::clock::wall_ms;
use proto::code::request;
use proto::header::SendMessageRequest;
use proto::remoting::Frame;
use proto::topic::{AUTO_CREATE_TOPIC_KEY_TOPIC, SCHEDULE_TOPIC, TIMER_TOPIC, is_system_topic};
use proto::{Offset, properties};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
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
        Opt::boolean("e", "expired", "true also sends those that are older than the log's first message"),
        super::JSON,
    ],
    action: Action::of(
        &[
            request::BATON_TRUNCATED_MESSAGES,
            request::GET_BROKER_CONFIG,
            request::CONTROLLER_GET_SYNC_STATE_DATA,
            request::GET_BROKER_RUNTIME_INFO,
            request::QUERY_MESSAGE,
            request::SEND_MESSAGE_V2,
        ],
        &truncated,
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
    let recalls = if sends { recalls_in(context, broker, part).await? } else { BTreeSet::new() };
    let log_start = if sends && !given.is_true("e") { log_start(context, broker).await? } else { 0 };
    let (mut from, zone) = (None, TimeZone::system());
    let (mut tally, mut waiting) = (Tally::default(), BTreeSet::new());
    context.show(MESSAGES.header())?;
    loop {
        let (messages, next) = context.admin.truncated_messages(broker, part, from).await?;
        messages.iter().filter_map(|it| it.as_ref().err()).for_each(|error| tally.fail(error.to_string()));
        let (mut of_page, mut last_sent) = (BTreeSet::new(), None);
        for it in messages.iter().flatten() {
            let identity = Identity::of(it);
            let state = match sends {
                false => "cut",
                // Its producer had sent it twice, or this is the delivered copy of one that waits again.
                true if of_page.contains(&identity) || waiting.contains(&identity) => "stored",
                true if is_recalled(it, &recalls) => "recalled",
                true => tally.add(it, send_again(context, broker, it, log_start).await),
            };
            if matches!(state, "sent" | "stored") {
                let present = if waits(it) { &mut waiting } else { &mut of_page };
                present.insert(identity);
            }
            if state == "sent" {
                last_sent = Some(it);
            }
            let (stored, body) = (seconds(it.store_timestamp, &zone), String::from_utf8_lossy(&it.body));
            let (topic, queue_id) = destination(it);
            context.show(MESSAGES.row(cells![topic, queue_id, it.msg_id(), stored, state, body]))?;
        }
        if let Some(last) = last_sent {
            wait_found(context, last).await;
        }
        match next {
            Some(_) => from = next,
            None => return tally.result(),
        }
    }
}

async fn log_start(context: &Context, broker: &str) -> anyhow::Result<Offset> {
    let figures = context.admin.broker_runtime_info(broker).await?;
    let start = figures.get("commitLogMinOffset").and_then(|it| it.parse().ok());
    start.ok_or_else(|| anyhow!("{broker} does not say where its log begins"))
}

/// What a timer and its recall have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TimerKey {
    topic: String,
    id: String,
    due_ms: i64,
}

impl TimerKey {
    fn of(message: &MessageView) -> Option<TimerKey> {
        let due_ms = message.property(properties::TIMER_OUT_MS).filter(|_| waits(message))?.parse().ok()?;
        Some(TimerKey { topic: destination(message).0.to_owned(), id: message.msg_id(), due_ms })
    }
}

/// Reads a whole part for its recalls. A timer that is due would be delivered before its recall is sent.
async fn recalls_in(context: &Context, broker: &str, part: &str) -> anyhow::Result<BTreeSet<TimerKey>> {
    let (mut recalls, mut from) = (BTreeSet::new(), None);
    loop {
        let (messages, next) = context.admin.truncated_messages(broker, part, from).await?;
        recalls.extend(messages.iter().flatten().filter(|it| is_recall(it)).filter_map(TimerKey::of));
        match next {
            Some(_) => from = next,
            None => return Ok(recalls),
        }
    }
}

/// Whether this is a timer with a recall, or a recall whose time is over. An earlier one may find its timer in the log.
fn is_recalled(message: &MessageView, recalls: &BTreeSet<TimerKey>) -> bool {
    TimerKey::of(message).is_some_and(|it| recalls.contains(&it) && (!is_recall(message) || it.due_ms <= wall_ms()))
}

fn is_recall(message: &MessageView) -> bool {
    message.property(properties::TIMER_DELETE_UNIQUE_KEY).is_some()
}

fn waits(message: &MessageView) -> bool {
    [SCHEDULE_TOPIC, TIMER_TOPIC].contains(&message.topic.as_str())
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
        let answer = outcome.add(&server.address, context.admin.truncated_parts(&server.address).await);
        for it in answer.iter().flat_map(|it| &it.parts) {
            let cut = seconds(it.cut_timestamp, &zone);
            context.show(PARTS.row(cells![server.address, it.name, it.bytes, cut]))?;
        }
    }
    if !given.has("b") {
        note_replicas_that_are_down(context, given, "may have or cut more").await;
    }
    outcome.result()
}

/// Sends a message to its old queue, unless its topic has it. A replica passes it on to the master. Returns what became
/// of the message.
async fn send_again(
    context: &Context,
    broker: &str,
    message: &MessageView,
    log_start: Offset,
) -> anyhow::Result<&'static str> {
    // The broker writes these topics itself.
    if is_system_topic(destination(message).0) {
        return Ok("system");
    }
    if is_stored(context, message).await? {
        return Ok("stored");
    }
    ensure!(
        message.physical_offset >= log_start,
        "it is older than the log, so consumers may have got it before it expired: `-e true` sends it all the same"
    );
    context.admin.succeed(broker, copy(message)).await?;
    Ok("sent")
}

/// Waits until the brokers find a message that was sent. RocketMQ's index is a little behind its log. So the next
/// part of the list, or the next run, would otherwise send its messages twice.
async fn wait_found(context: &Context, message: &MessageView) {
    let deadline = Instant::now() + INDEXED;
    while !is_stored(context, message).await.unwrap_or(false) && Instant::now() < deadline {
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Whether its topic has the message, or it waits as it did before the cut.
async fn is_stored(context: &Context, message: &MessageView) -> anyhow::Result<bool> {
    let wanted = Identity::of(message);
    let finder = Finder::of_topic(&context.admin, &wanted.topic).await?;
    for topic in BTreeSet::from([&wanted.topic, &message.topic]) {
        if finder.query(&id_query(topic, &wanted.id, 0..i64::MAX)).await?.iter().any(|it| Identity::of(it) == wanted) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// What tells messages apart. Retries, dead letters and recalls have the id of the first message. So have the messages
/// of a Java producer that changes one object and sends it again.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Identity {
    id: String,
    topic: String,
    attempt: i32,
    content_hash: u64,
}

impl Identity {
    fn of(message: &MessageView) -> Identity {
        let mut hasher = DefaultHasher::new();
        (&message.body, message.tags(), message.keys(), is_recall(message)).hash(&mut hasher);
        let topic = destination(message).0.to_owned();
        Identity { id: message.msg_id(), topic, attempt: message.reconsume_times, content_hash: hasher.finish() }
    }
}

/// The topic and the queue in which consumers get the message.
pub(super) fn destination(message: &MessageView) -> (&str, i32) {
    let real_queue = message.property(properties::REAL_QUEUE_ID).and_then(|it| it.parse().ok());
    let real = message.property(properties::REAL_TOPIC).zip(real_queue).filter(|_| waits(message));
    real.unwrap_or((&message.topic, message.queue_id))
}

/// The properties with which the message waits only if it still did so when it was cut.
fn properties_to_send(message: &MessageView) -> String {
    let wait = match message.topic.as_str() {
        SCHEDULE_TOPIC => message.property(properties::DELAY).map(|level| (properties::DELAY, level)),
        TIMER_TOPIC => message.property(properties::TIMER_OUT_MS).map(|due| (properties::TIMER_DELIVER_MS, due)),
        _ => None,
    };
    properties::build(message.properties().filter(|(name, _)| !properties::OF_DELIVERY.contains(name)).chain(wait))
}

/// The request that sends the message again.
fn copy(message: &MessageView) -> Frame {
    let (topic, queue_id) = destination(message);
    let header = SendMessageRequest {
        producer_group: "truncatedMessages".to_owned(),
        topic: topic.to_owned(),
        default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(),
        queue_id,
        born_timestamp: message.born_timestamp,
        flag: message.flag,
        properties: Some(properties_to_send(message)),
        reconsume_times: Some(message.reconsume_times),
        // The consumer may have allowed more attempts than its group.
        max_reconsume_times: Some(i32::MAX),
        unit_mode: Some(false),
        batch: Some(false),
        ..SendMessageRequest::default()
    };
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(message.body.clone())
}
