//! The texts of `queryMsgById` and its relatives: a message with all its fields, and which groups have consumed it.

use crate::mqadmin::java_text;
use crate::mqadmin::options::{Given, UsageError};
use crate::trace::words;
use client::{MessageQueue, MessageView};
use jiff::tz::TimeZone;
use proto::body::{ConsumeMessageDirectlyResult, ConsumeStats, ConsumerConnection, Fate, GroupTrace, OffsetWrapper};
use proto::light_queue;

/// Returns a line for each field. `bounds` are the queue's, if the message was pulled: a Java client then adds them to
/// the properties.
pub fn fields(message: &MessageView, bounds: Option<(i64, i64)>, body_path: &str, zone: &TimeZone) -> String {
    let bounds = bounds.map(|(min, max)| (min.to_string(), max.to_string()));
    let added = bounds.iter().flat_map(|(min, max)| [("MIN_OFFSET", min.as_str()), ("MAX_OFFSET", max.as_str())]);
    let lines = [
        ("Topic:", message.topic.clone()),
        ("Tags:", format!("[{}]", message.tags().unwrap_or("null"))),
        ("Keys:", format!("[{}]", message.keys().unwrap_or("null"))),
        ("Queue ID:", message.queue_id.to_string()),
        ("Queue Offset:", message.queue_offset.to_string()),
        ("CommitLog Offset:", message.physical_offset.to_string()),
        ("Reconsume Times:", message.reconsume_times.to_string()),
        ("Born Timestamp:", java_text::instant(message.born_timestamp, zone)),
        ("Store Timestamp:", java_text::instant(message.store_timestamp, zone)),
        ("Born Host:", message.born_host.to_string()),
        ("Store Host:", message.store_host.to_string()),
        ("System Flag:", message.sys_flag.to_string()),
        ("Properties:", java_text::map(message.properties().chain(added))),
        ("Message Body Path:", body_path.to_owned()),
    ];
    lines.iter().map(|(name, value)| line(name, value)).collect()
}

pub fn line(name: &str, value: &str) -> String {
    format!("{name:<20} {value}\n")
}

/// Returns the body in a character set that Java has everywhere, or `None` for another one.
pub fn body(bytes: &[u8], charset: &str) -> Option<String> {
    match charset.to_ascii_uppercase().as_str() {
        "UTF-8" | "UTF8" => Some(String::from_utf8_lossy(bytes).into_owned()),
        "ISO-8859-1" | "ISO8859_1" | "LATIN1" => Some(bytes.iter().map(|it| char::from(*it)).collect()),
        "US-ASCII" | "ASCII" => {
            let char = |it: &u8| if it.is_ascii() { char::from(*it) } else { char::REPLACEMENT_CHARACTER };
            Some(bytes.iter().map(char).collect())
        }
        _ => None,
    }
}

/// Returns the character set that an option names. An error says which there are.
pub fn charset<'a>(given: &'a Given, option: &'static str) -> Result<Option<&'a str>, UsageError> {
    let want = "UTF-8, ISO-8859-1 or US-ASCII";
    match given.get(option) {
        Some(name) if body(b"", name).is_none() => Err(UsageError::IllTyped { option, value: name.to_owned(), want }),
        known => Ok(known),
    }
}

/// What a consumer group has done with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Track {
    pub group: String,
    /// RocketMQ's `TrackType`.
    pub kind: &'static str,
    pub why: Option<String>,
}

impl Track {
    pub fn of(group: &str, kind: &'static str) -> Track {
        Track { group: group.to_owned(), kind, why: None }
    }

    /// RocketMQ has no type for a dead letter. Where its type says too little, the description has the trace's words.
    pub fn traced(trace: &GroupTrace, zone: &TimeZone) -> Track {
        let (kind, is_all) = match trace.fate {
            Fate::Consumed { .. } => ("CONSUMED", true),
            Fate::Filtered { .. } => ("CONSUMED_BUT_FILTERED", true),
            Fate::Broadcast => ("CONSUME_BROADCASTING", true),
            Fate::DeadLetter => ("DEAD_LETTER", false),
            Fate::Skipped { .. } | Fate::Passed => ("UNKNOWN", false),
            _ => ("NOT_CONSUME_YET", false),
        };
        Track { why: (!is_all).then(|| words::state(trace, zone)), ..Track::of(&trace.group, kind) }
    }

    /// The track of a group without a connected client.
    pub fn offline(group: &str) -> Track {
        let why = format!("CODE:206 DESC:the consumer group[{group}] not online");
        Track { why: Some(why), ..Track::of(group, "NOT_ONLINE") }
    }

    pub fn text(&self) -> String {
        let why = self.why.as_deref().unwrap_or("null");
        format!("MessageTrack [consumerGroup={}, trackType={}, exceptionDesc={why}]", self.group, self.kind)
    }
}

/// RocketMQ's `TrackType` of a connected group. RocketMQ's tool compares the address of the broker that has stored the
/// message with the master's, which is another one after a failover. This compares the broker sets.
pub fn kind(message: &MessageView, connection: &ConsumerConnection, progress: &ConsumeStats) -> &'static str {
    if connection.consume_type.as_deref() == Some("CONSUME_ACTIVELY") {
        return "PULL";
    }
    if connection.message_model.as_deref() == Some("BROADCASTING") {
        return "CONSUME_BROADCASTING";
    }
    let has_passed = |(queue, at): &(MessageQueue, OffsetWrapper)| {
        queue.broker_name == message.broker_name && offset_in(message, queue).is_some_and(|it| it < at.consumer_offset)
    };
    if !progress.offset_table.iter().any(has_passed) {
        return "NOT_CONSUME_YET";
    }
    let tags = connection.subscription_table.get(&message.topic).map(|it| &it.tags_set);
    let is_wanted = tags
        .is_none_or(|tags| tags.is_empty() || tags.contains("*") || message.tags().is_some_and(|it| tags.contains(it)));
    if is_wanted { "CONSUMED" } else { "CONSUMED_BUT_FILTERED" }
}

/// Where a message is in its own queue, or in that of its lite topic. `None` for other queues.
fn offset_in(message: &MessageView, queue: &MessageQueue) -> Option<i64> {
    if queue.topic == message.topic {
        return (queue.queue_id == message.queue_id).then_some(message.queue_offset);
    }
    let lite = light_queue::of_lite_topic(&message.topic, message.property(light_queue::LITE_TOPIC)?)?;
    message.property(light_queue::OFFSETS)?.parse().ok().filter(|_| lite == queue.topic)
}

/// Returns the text of Java's `ConsumeMessageDirectlyResult#toString`.
pub fn consumed(result: &ConsumeMessageDirectlyResult) -> String {
    format!(
        "ConsumeMessageDirectlyResult [order={}, autoCommit={}, consumeResult={}, remark={}, spentTimeMills={}]",
        result.order,
        result.auto_commit,
        java_text::or_null(&result.consume_result),
        java_text::or_null(&result.remark),
        result.spent_time_mills
    )
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use expect_test::expect;
    use proto::body::{OffsetWrapper, SubscriptionData};
    use proto::message::Message;

    /// A message as a broker returns it.
    pub fn stored() -> MessageView {
        let message = Message {
            topic: "T".into(),
            queue_id: 1,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1_700_000_000_000,
            born_host: "127.0.0.1:5000".parse().unwrap(),
            store_host: "127.0.0.1:10911".parse().unwrap(),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "hi\u{e9}".into(),
            properties: "TAGS\u{1}TagA\u{2}UNIQ_KEY\u{1}7F0000010001AAAA\u{2}".into(),
        };
        let mut bytes = Vec::new();
        message.encode_into(&mut bytes, 3, 600, 1_700_000_000_001).unwrap();
        MessageView::decode_all(&bytes, "broker-a").unwrap().remove(0)
    }

    #[test]
    fn every_field_has_its_line() {
        expect![[r#"
            Topic:               T
            Tags:                [TagA]
            Keys:                [null]
            Queue ID:            1
            Queue Offset:        3
            CommitLog Offset:    600
            Reconsume Times:     0
            Born Timestamp:      2023-11-14 22:13:20,000
            Store Timestamp:     2023-11-14 22:13:20,001
            Born Host:           127.0.0.1:5000
            Store Host:          127.0.0.1:10911
            System Flag:         0
            Properties:          {UNIQ_KEY=7F0000010001AAAA, MIN_OFFSET=0, TAGS=TagA, MAX_OFFSET=4}
            Message Body Path:   /tmp/x
        "#]]
        .assert_eq(&fields(&stored(), Some((0, 4)), "/tmp/x", &TimeZone::UTC));
    }

    #[test]
    fn bodies_are_decoded() {
        let bytes = "é".as_bytes();
        assert_eq!([body(bytes, "utf-8"), body(bytes, "latin1")].map(Option::unwrap), ["é", "Ã©"]);
        assert_eq!((body(b"a\xff", "ASCII").unwrap(), body(bytes, "GBK")), ("a\u{fffd}".to_owned(), None));
    }

    #[test]
    fn a_group_has_consumed_what_is_below_its_offset() {
        let queue = MessageQueue { broker_name: "broker-a".into(), queue_id: 1, topic: "T".into() };
        let progress = |consumer_offset| ConsumeStats {
            offset_table: vec![(queue.clone(), OffsetWrapper { consumer_offset, ..Default::default() })],
            ..Default::default()
        };
        let connection = |kind: &str, model: &str, tag: &str| ConsumerConnection {
            consume_type: Some(kind.into()),
            message_model: Some(model.into()),
            subscription_table: [(
                "T".into(),
                SubscriptionData { tags_set: [tag.into()].into(), ..Default::default() },
            )]
            .into(),
            ..Default::default()
        };
        let push = |tag| connection("CONSUME_PASSIVELY", "CLUSTERING", tag);
        let of = |connection, offset| kind(&stored(), &connection, &progress(offset));
        assert_eq!([of(push("TagA"), 3), of(push("TagA"), 4)], ["NOT_CONSUME_YET", "CONSUMED"]);
        assert_eq!([of(push("*"), 4), of(push("TagB"), 4)], ["CONSUMED", "CONSUMED_BUT_FILTERED"]);
        assert_eq!(of(connection("CONSUME_ACTIVELY", "CLUSTERING", "*"), 4), "PULL");
        assert_eq!(of(connection("CONSUME_PASSIVELY", "BROADCASTING", "*"), 4), "CONSUME_BROADCASTING");
        expect!["MessageTrack [consumerGroup=G, trackType=CONSUMED, exceptionDesc=null]"]
            .assert_eq(&Track::of("G", "CONSUMED").text());
    }
}
