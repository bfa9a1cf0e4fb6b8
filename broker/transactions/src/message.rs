//! Converts a transactional message from one form into the next, and reads what these forms say. Pure.
//!
//! ```text
//! half message ──▶ check to the producer ──▶ committed message and op entry
//!                                          └──▶ the topic of those that were given up
//! ```

use crate::open::HalfMessage;
use crate::producers::CheckRequest;
use proto::message::{EncodeError, Message, Record, offset_message_id, sys_flag};
use proto::properties::{self, MAX_BYTES, Pairs};
use proto::topic::{TRANS_CHECK_MAX_TIME_TOPIC, TRANS_HALF_TOPIC, TRANS_OP_HALF_TOPIC};
use queues::{LogOffset, own_message};
use std::net::SocketAddr;
use timers::Undeliverable;

/// The tag of op entries.
const ENDED_TAG: &str = "d";
/// Maximum length of a producer group's name, in bytes, as RocketMQ's clients allow it.
const MAX_GROUP_BYTES: usize = 255;
/// Properties that would delay a message. A half message is never delayed, and a committed one is due at once.
const DELAYS: [&str; 4] =
    [properties::DELAY, properties::TIMER_DELAY_SEC, properties::TIMER_DELAY_MS, properties::TIMER_DELIVER_MS];
/// Marks a transaction that is given up and still open, with the time at which it was listed for operators. Its half
/// message and its entry in the list have this. RocketMQ ignores it.
pub const LISTED: &str = "BATON_GIVEN_UP_MS";
/// Properties that only brokers set.
const OWN: [&str; 3] = [properties::TRANSACTION_CHECK_TIMES, properties::TRANSACTION_PREPARED_QUEUE_OFFSET, LISTED];
/// Properties that a half message gets.
const OF_HALF: [&str; 3] = [properties::TRANSACTION_ID, properties::REAL_TOPIC, properties::REAL_QUEUE_ID];

/// Whether a producer's message waits for the end of its transaction.
pub fn is_prepared(properties: &Pairs<'_>) -> bool {
    properties.get(properties::TRANSACTION_PREPARED).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The group whose producers know the state of the transaction. `None` if the message names none that could exist.
pub fn producer_group(properties: &str) -> Option<&str> {
    properties::get(properties, properties::PRODUCER_GROUP).filter(|group| group.len() <= MAX_GROUP_BYTES)
}

/// The form in which a prepared message waits. Its properties keep its real topic and queue.
pub fn half(message: Message) -> Message {
    let (given, queue_id) = (&message.properties, message.queue_id.to_string());
    let id = [properties::UNIQ_KEY, properties::TRANSACTION_ID].iter().find_map(|name| properties::get(given, name));
    let mut properties = without(given, DELAYS.iter().chain(&OWN).chain(&OF_HALF));
    for (name, value) in OF_HALF.iter().zip([id, Some(&*message.topic), Some(&*queue_id)]) {
        if let Some(value) = value {
            properties::push(&mut properties, name, value);
        }
    }
    // Records that are marked as prepared have no offset in their queue.
    let sys_flag = message.sys_flag & !sys_flag::TRANSACTION_MASK;
    Message { topic: TRANS_HALF_TOPIC.into(), queue_id: 0, sys_flag, properties, ..message }
}

/// What the checks need to know of a half message.
pub(crate) fn read_half(record: &Record<'_>) -> HalfMessage {
    let property = |name| properties::get(record.properties, name);
    let number = |name| property(name).and_then(|text| text.parse::<i64>().ok());
    let original = number(properties::TRANSACTION_PREPARED_QUEUE_OFFSET);
    HalfMessage {
        position: LogOffset::of(record),
        topic: property(properties::REAL_TOPIC).unwrap_or_default().into(),
        producer_group: producer_group(record.properties).unwrap_or_default().into(),
        // A copy is stored anew, but its transaction is as old as the first half message.
        since: if original.is_some() { record.born_timestamp } else { record.store_timestamp },
        stored: record.store_timestamp,
        immunity_ms: immunity_ms(record.properties),
        checks: number(properties::TRANSACTION_CHECK_TIMES).unwrap_or(0).clamp(0, i32::MAX.into()) as i32,
        listed: number(LISTED),
        original,
    }
}

/// How long the producer is not asked, in ms. `None` if the message has no usable time of its own.
pub(crate) fn immunity_ms(properties: &str) -> Option<i64> {
    let seconds: i64 = properties::get(properties, properties::CHECK_IMMUNITY_TIME)?.parse().ok()?;
    (seconds >= 0).then(|| seconds.saturating_mul(1000))
}

/// The message as consumers get it. It is not marked as prepared, because they may send it on.
pub(crate) fn committed(half: &Record<'_>, checks: i32) -> Result<Message, Undeliverable> {
    let message = timers::delivered(half)?;
    let pending = [properties::TRANSACTION_PREPARED, properties::REAL_TOPIC, properties::REAL_QUEUE_ID];
    let moved = [properties::TRANSACTION_PREPARED_QUEUE_OFFSET, LISTED];
    let properties = without(&message.properties, pending.iter().chain(&moved).chain(&DELAYS));
    Ok(Message {
        properties: with_checks(properties, checks),
        sys_flag: half.sys_flag & !sys_flag::TRANSACTION_MASK | sys_flag::TRANSACTION_COMMIT,
        prepared_transaction_offset: half.physical_offset,
        ..message
    })
}

/// The op entry that ends the transaction of a half message, which has been at `half_offsets` of its queue. It has no
/// unique key, because nobody would ask the index for it.
pub(crate) fn op_entry(half_offsets: &[i64], host: SocketAddr, now: i64) -> Message {
    let body = half_offsets.iter().map(|half_offset| format!("{half_offset},")).collect::<String>().into();
    Message { body, ..own_message(TRANS_OP_HALF_TOPIC, properties::build([(properties::TAGS, ENDED_TAG)]), host, now) }
}

/// The first offset of the half message for an entry in the list of transactions that were given up. `None` if its
/// transaction was closed when it was listed, as RocketMQ does it.
pub(crate) fn still_open_at(listed: &Record<'_>) -> Option<i64> {
    properties::get(listed.properties, LISTED)?;
    properties::get(listed.properties, properties::TRANSACTION_PREPARED_QUEUE_OFFSET)?.parse().ok()
}

/// The half offsets that an op entry names. RocketMQ writes many into one entry, and 4.x one without a comma.
pub fn named_by(op_body: &[u8]) -> Vec<i64> {
    let numbers = op_body.split(|byte| *byte == b',').filter_map(|bytes| std::str::from_utf8(bytes).ok());
    numbers.filter_map(|text| text.trim().parse().ok()).collect()
}

/// The message as its producer has sent it, for another master.
pub(crate) fn prepared(half: &Record<'_>) -> Result<Message, Undeliverable> {
    let message = timers::delivered(half)?;
    let pending = [properties::REAL_TOPIC, properties::REAL_QUEUE_ID];
    Ok(Message {
        properties: without(&message.properties, pending.iter().chain(&OWN)),
        sys_flag: half.sys_flag & !sys_flag::TRANSACTION_MASK | sys_flag::TRANSACTION_PREPARED,
        ..message
    })
}

/// Turns the copy of a half message into that of a transaction that is given up. The second message lists it for
/// operators.
pub(crate) fn given_up(moved: Message, now: i64) -> [Message; 2] {
    let half = Message { properties: properties::set(&moved.properties, LISTED, &now.to_string()), ..moved };
    let listed = Message { topic: TRANS_CHECK_MAX_TIME_TOPIC.into(), ..half.clone() };
    [half, listed]
}

/// The copy that replaces a half message. `original` is the offset of the first one.
pub(crate) fn moved(half: &Record<'_>, original: i64, checks: i32) -> Message {
    let name = properties::TRANSACTION_PREPARED_QUEUE_OFFSET;
    let properties = properties::set(half.properties, name, &original.to_string());
    half_copy(half, with_checks(properties, checks))
}

/// The half message of a given up one. Its producers are asked again, as often as for a new one.
pub(crate) fn resumed(listed: &Record<'_>) -> Message {
    let mut properties = without(listed.properties, OWN.iter());
    if let Some(original) = still_open_at(listed) {
        properties::push(&mut properties, properties::TRANSACTION_PREPARED_QUEUE_OFFSET, &original.to_string());
    }
    half_copy(listed, properties)
}

/// What a producer is asked about a transaction.
pub(crate) fn check_request(half: &Record<'_>, checks: i32) -> Result<CheckRequest, Uncheckable> {
    let message = timers::delivered(half)?;
    let message = Message { properties: with_checks(message.properties, checks), ..message };
    let mut body = Vec::with_capacity(half.size + 64);
    message.encode_into(&mut body, half.queue_offset, half.physical_offset, half.store_timestamp)?;
    let unique_key = properties::get(half.properties, properties::UNIQ_KEY).map(str::to_owned);
    let offset_id = offset_message_id(&half.store_host, half.physical_offset);
    Ok(CheckRequest { half_offset: half.queue_offset, position: LogOffset::of(half), unique_key, offset_id, body })
}

/// Why no producer can be asked about a half message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Uncheckable {
    #[error(transparent)]
    Undeliverable(#[from] Undeliverable),
    #[error(transparent)]
    Encode(#[from] EncodeError),
}

fn half_copy(record: &Record<'_>, properties: String) -> Message {
    Message { topic: TRANS_HALF_TOPIC.into(), queue_id: 0, properties, ..record.to_message() }
}

/// The properties with the number of checks, if there were any and there is room for it.
fn with_checks(properties: String, checks: i32) -> String {
    let name = properties::TRANSACTION_CHECK_TIMES;
    let counted = if checks > 0 { properties::set(&properties, name, &checks.to_string()) } else { String::new() };
    if counted.is_empty() || counted.len() > MAX_BYTES { properties } else { counted }
}

fn without<'a>(properties: &str, names: impl Iterator<Item = &'a &'a str> + Clone) -> String {
    properties::retain(properties, |name| !names.clone().any(|unwanted| *unwanted == name)).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(properties: &str) -> Message {
        Message {
            topic: "T".into(),
            queue_id: 3,
            flag: 7,
            sys_flag: sys_flag::TRANSACTION_PREPARED | 1,
            born_timestamp: 11,
            born_host: "10.0.0.1:4000".parse().expect("an address"),
            store_host: "10.0.0.2:10911".parse().expect("an address"),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "body".into(),
            properties: properties.replace('=', "\u{1}").replace('|', "\u{2}"),
        }
    }

    /// The record as the log has it, at queue offset 5 and position 4096, stored at 2000.
    fn record(message: &Message) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.encode_into(&mut bytes, 5, 4096, 2000).expect("fits");
        bytes
    }

    fn readable(message: &Message) -> String {
        let properties = message.properties.replace('\u{1}', "=").replace('\u{2}', "\n");
        let Message { topic, queue_id, flag, sys_flag, prepared_transaction_offset: prepared, .. } = message;
        format!("{topic} {queue_id}, flag {flag}, sysFlag {sys_flag}, prepared at {prepared}\n{properties}")
    }

    const PREPARED: &str = "TRAN_MSG=true|PGROUP=PG|UNIQ_KEY=K|DELAY=3|TIMER_DELAY_SEC=9|TRANSACTION_CHECK_TIMES=99|";

    #[test]
    fn a_message_waits_and_is_committed_where_it_was_for() {
        let pending = half(message(PREPARED));
        expect_test::expect![[r#"
            RMQ_SYS_TRANS_HALF_TOPIC 0, flag 7, sysFlag 1, prepared at 0
            TRAN_MSG=true
            PGROUP=PG
            UNIQ_KEY=K
            __transactionId__=K
            REAL_TOPIC=T
            REAL_QID=3
        "#]]
        .assert_eq(&readable(&pending));
        let bytes = record(&pending);
        let stored = Record::decode(&bytes).expect("a record");
        expect_test::expect![[r#"
            T 3, flag 7, sysFlag 9, prepared at 4096
            PGROUP=PG
            UNIQ_KEY=K
            __transactionId__=K
        "#]]
        .assert_eq(&readable(&committed(&stored, 0).expect("deliverable")));
        let checked = committed(&stored, 2).expect("deliverable");
        assert!(checked.properties.ends_with("TRANSACTION_CHECK_TIMES\u{1}2\u{2}"));
    }

    #[test]
    fn a_producer_is_asked_with_the_message_as_it_was_sent() {
        let bytes = record(&half(message(PREPARED)));
        let check_request = check_request(&Record::decode(&bytes).expect("a record"), 1).expect("askable");
        assert_eq!(
            (check_request.half_offset, check_request.position.get(), check_request.unique_key.as_deref()),
            (5, 4096, Some("K"))
        );
        assert_eq!(check_request.offset_id, "0A00000200002A9F0000000000001000");
        let checked = Record::decode(&check_request.body).expect("a record");
        assert_eq!((checked.topic, checked.queue_id, checked.queue_offset, checked.physical_offset), ("T", 3, 5, 4096));
        assert_eq!(properties::get(checked.properties, properties::TRANSACTION_CHECK_TIMES), Some("1"));
    }

    #[test]
    fn a_given_up_message_can_begin_again() {
        let bytes = record(&half(message(PREPARED)));
        let [pending, kept] = given_up(moved(&Record::decode(&bytes).expect("a record"), 5, 15), 3000);
        assert_eq!(read_half(&Record::decode(&record(&pending)).expect("a record")).listed, Some(3000));
        expect_test::expect![[r#"
            TRANS_CHECK_MAX_TIME_TOPIC 0, flag 7, sysFlag 1, prepared at 0
            TRAN_MSG=true
            PGROUP=PG
            UNIQ_KEY=K
            __transactionId__=K
            REAL_TOPIC=T
            REAL_QID=3
            TRAN_PREPARED_QUEUE_OFFSET=5
            TRANSACTION_CHECK_TIMES=15
            BATON_GIVEN_UP_MS=3000
        "#]]
        .assert_eq(&readable(&kept));
        let bytes = record(&resumed(&Record::decode(&record(&kept)).expect("a record")));
        let again = read_half(&Record::decode(&bytes).expect("a record"));
        assert_eq!((again.original, again.checks, again.listed), (Some(5), 0, None));
    }

    #[test]
    fn a_moved_message_names_its_first_offset() {
        let bytes = record(&half(message(PREPARED)));
        let first = moved(&Record::decode(&bytes).expect("a record"), 5, 3);
        let bytes = record(&first);
        let stored = Record::decode(&bytes).expect("a record");
        let read = read_half(&stored);
        assert_eq!((read.original, read.checks, read.since), (Some(5), 3, 11));
        assert_eq!(moved(&stored, 5, 3).properties, first.properties, "moved again");
        let committed = committed(&stored, 0).expect("deliverable");
        assert!(!committed.properties.contains("TRAN_PREPARED_QUEUE_OFFSET"));
    }

    #[test]
    fn a_half_message_tells_how_long_it_may_wait() {
        let of = |properties: &str| {
            let bytes = record(&message(properties));
            let half = read_half(&Record::decode(&bytes).expect("a record"));
            (half.since, half.immunity_ms, half.checks, half.original)
        };
        assert_eq!(of("PGROUP=PG|"), (2000, None, 0, None));
        assert_eq!(of("CHECK_IMMUNITY_TIME_IN_SECONDS=30|"), (2000, Some(30_000), 0, None));
        for unusable in ["-1", "soon"] {
            assert_eq!(of(&format!("CHECK_IMMUNITY_TIME_IN_SECONDS={unusable}|")).1, None);
        }
        assert_eq!(of("TRANSACTION_CHECK_TIMES=4|TRAN_PREPARED_QUEUE_OFFSET=2|"), (11, None, 4, Some(2)));
    }

    #[test]
    fn op_entries_of_every_release_are_read() {
        let own = op_entry(&[3, 12], "10.0.0.2:10911".parse().expect("an address"), 5);
        expect_test::expect![[r#"
            RMQ_SYS_TRANS_OP_HALF_TOPIC 0, flag 0, sysFlag 0, prepared at 0
            TAGS=d
        "#]]
        .assert_eq(&readable(&own));
        assert_eq!(named_by(&own.body), [3, 12]);
        assert_eq!(named_by(b"12,13,"), [12, 13]);
        assert_eq!(named_by(b"12"), [12]);
        assert_eq!(named_by(b"x,,\xff,7"), [7]);
    }
}
