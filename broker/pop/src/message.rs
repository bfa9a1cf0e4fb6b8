//! Converts a popped message for its next delivery. Pure.

use crate::table::DueMessage;
use proto::message::{EncodeError, Message, Record, sys_flag};
use proto::properties::{self, MAX_BYTES};
use std::net::SocketAddr;

/// The copy of a message whose invisible time is over. It counts as one more attempt.
pub(crate) fn retried(
    record: &Record<'_>,
    due: &DueMessage,
    retry_topic: String,
    queue_id: i32,
    store_host: SocketAddr,
) -> Message {
    let mut properties = properties::remove(record.properties, properties::ORIGIN_GROUP).into_owned();
    let pop_time = due.message.pop_time.to_string();
    for (name, value) in [(properties::FIRST_POP_TIME, &*pop_time), (properties::ORIGIN_GROUP, &*due.queue.group)] {
        let has_room = properties.len() + name.len() + value.len() + 3 <= MAX_BYTES;
        if has_room && properties::get(&properties, name).is_none() {
            properties::push(&mut properties, name, value);
        }
    }
    let attempt = i32::from(!due.message.is_suspended);
    Message {
        topic: retry_topic.into(),
        queue_id,
        // The copy is an ordinary message, also if the original was the end of a transaction.
        sys_flag: record.sys_flag & !sys_flag::TRANSACTION_MASK,
        born_host: store_host,
        store_host,
        reconsume_times: record.reconsume_times.saturating_add(attempt),
        properties,
        ..record.to_message()
    }
}

/// The record of a message from a retry topic as its consumer gets it: with the topic that the consumer has asked for,
/// and with its receipt handle. Otherwise the client would make a handle for the wrong topic.
pub(crate) fn with_handle(record: &Record<'_>, topic: &str, handle: &str) -> Result<Vec<u8>, EncodeError> {
    let message = Message {
        topic: topic.into(),
        prepared_transaction_offset: record.prepared_transaction_offset,
        properties: properties::set(record.properties, properties::POP_CK, handle),
        ..record.to_message()
    };
    let mut out = Vec::with_capacity(record.size + handle.len() + 16);
    message.encode_into(&mut out, record.queue_offset, record.physical_offset, record.store_timestamp)?;
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::InFlight;
    use groups::GroupQueue;

    fn record(message: &Message) -> Vec<u8> {
        let mut bytes = Vec::new();
        message.encode_into(&mut bytes, 12, 4096, 2000).expect("fits");
        bytes
    }

    fn popped(properties: &str) -> Message {
        Message {
            topic: "T".into(),
            queue_id: 3,
            flag: 7,
            sys_flag: sys_flag::TRANSACTION_COMMIT | sys_flag::COMPRESSED,
            born_timestamp: 11,
            born_host: "10.0.0.1:4000".parse().expect("an address"),
            store_host: "10.0.0.2:10911".parse().expect("an address"),
            reconsume_times: 0,
            prepared_transaction_offset: 9,
            body: "body".into(),
            properties: properties.to_owned(),
        }
    }

    /// The copy of a message, in words.
    fn copy(original: &Message, pop_time: i64, is_suspended: bool) -> (Message, String) {
        let queue = GroupQueue { topic: "T".into(), group: "G".into(), queue_id: 3 };
        let message = InFlight { pop_time, is_suspended, ..InFlight::default() };
        let due = DueMessage { queue, offset: 12, message };
        let bytes = record(original);
        let host = "10.0.0.3:10911".parse().expect("an address");
        let copy = retried(&Record::decode(&bytes).expect("a record"), &due, "%RETRY%G_T".into(), 0, host);
        let Message { topic, queue_id, flag, sys_flag, reconsume_times, .. } = &copy;
        let properties = copy.properties.replace('\u{1}', "=").replace('\u{2}', "|");
        let text =
            format!("{topic} {queue_id}, flag {flag}, sysFlag {sys_flag}, attempt {reconsume_times}, {properties}");
        (copy, text)
    }

    #[test]
    fn each_copy_counts_an_attempt_and_keeps_the_first_pop_time() {
        let (first, text) = copy(&popped("TAGS\u{1}A\u{2}"), 5_000, false);
        expect_test::expect!["%RETRY%G_T 0, flag 7, sysFlag 1, attempt 1, TAGS=A|1ST_POP_TIME=5000|ORIGIN_GROUP=G|"]
            .assert_eq(&text);
        let (_, text) = copy(&first, 9_000, false);
        expect_test::expect!["%RETRY%G_T 0, flag 7, sysFlag 1, attempt 2, TAGS=A|1ST_POP_TIME=5000|ORIGIN_GROUP=G|"]
            .assert_eq(&text);
        assert_eq!(copy(&first, 9_000, true).0.reconsume_times, 1, "suspended");
    }

    #[test]
    fn a_retried_message_comes_with_its_handle_under_the_topic_that_was_asked_for() {
        let bytes = record(&Message { topic: "%RETRY%G_T".into(), ..popped("TAGS\u{1}A\u{2}") });
        let given = with_handle(&Record::decode(&bytes).expect("a record"), "T", "4 5 6 0 1 b 0 12").expect("fits");
        let given = Record::decode(&given).expect("a record");
        assert_eq!((given.topic, given.queue_offset, given.physical_offset), ("T", 12, 4096));
        assert_eq!(properties::get(given.properties, properties::POP_CK), Some("4 5 6 0 1 b 0 12"));
    }
}
