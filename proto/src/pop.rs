//! Pop consumption: receipt handles, and the texts by which an answer says where its messages are.
//!
//! A consumer names a popped message by its receipt handle, the property `POP_CK`:
//!
//! ```text
//! startOffset popTime       invisibleTime reviveQid mark brokerName queueId queueOffset
//! 10          1700000000000 60000         0         0    broker-a   3       12
//! ```
//!
//! The client makes the handle from the fields of the answer. In their texts `;` separates the queues, and a blank the
//! parts of an entry.

use crate::topic::RETRY_PREFIX;
use std::fmt::Write;

/// The `reviveQid` of messages that are popped in order.
pub const ORDER_REVIVE_QUEUE: i32 = 999;
/// Most messages that one pop returns.
pub const MOST_MESSAGES: i32 = 32;
/// `initMode` of a group that begins with the oldest message.
pub const INIT_MODE_MIN: i32 = 0;
/// `initMode` of a group that begins with the newest message.
pub const INIT_MODE_MAX: i32 = 1;

/// The two ways in which a pop retry topic is named (`enableRetryTopicV2`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryVersion {
    V1,
    V2,
}

/// The topic in which messages wait that a group has popped from `topic` and not acknowledged.
pub fn retry_topic(group: &str, topic: &str, version: RetryVersion) -> String {
    let separator = if version == RetryVersion::V1 { '_' } else { '+' };
    format!("{RETRY_PREFIX}{group}{separator}{topic}")
}

/// The inverse of [`retry_topic`]: the topic that `group` has popped. `None` if `retry` is no such topic of the group.
pub fn popped_topic<'a>(group: &str, retry: &'a str) -> Option<&'a str> {
    retry.strip_prefix(RETRY_PREFIX)?.strip_prefix(group)?.strip_prefix(['_', '+'])
}

/// The kind of topic from which a message was popped, as handles and info texts name it.
pub fn mark(topic: &str) -> &'static str {
    match topic.strip_prefix(RETRY_PREFIX) {
        None => "0",
        Some(rest) if rest.contains('+') => "2",
        Some(_) => "1",
    }
}

/// The topic from which a message was popped. `None` if there is no such mark.
pub fn marked_topic(group: &str, topic: &str, mark: &str) -> Option<String> {
    match mark {
        "0" => Some(topic.to_owned()),
        "1" => Some(retry_topic(group, topic, RetryVersion::V1)),
        "2" => Some(retry_topic(group, topic, RetryVersion::V2)),
        _ => None,
    }
}

/// What a broker needs of a receipt handle. The request itself names topic, queue and offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReceiptHandle {
    /// When the message was popped: the broker's wall clock in ms.
    pub pop_time: i64,
    /// How long it stays invisible after that, in ms.
    pub invisible_ms: i64,
    pub revive_queue_id: i32,
}

impl ReceiptHandle {
    /// `None` if the text is no handle.
    pub fn parse(text: &str) -> Option<ReceiptHandle> {
        let mut parts = text.split(' ').skip(1);
        Some(ReceiptHandle {
            pop_time: parts.next()?.parse().ok()?,
            invisible_ms: parts.next()?.parse().ok()?,
            revive_queue_id: parts.next()?.parse().ok()?,
        })
    }

    /// The broker set that has issued a handle, if its text names one.
    pub fn broker_set(text: &str) -> Option<&str> {
        text.split(' ').nth(5)
    }

    /// The whole text, for a message that is at `queue_offset` of its queue. `start_offset` is where the pop began to
    /// read that queue.
    pub fn text(&self, start_offset: i64, topic: &str, broker_set: &str, queue_id: i32, queue_offset: i64) -> String {
        let ReceiptHandle { pop_time, invisible_ms, revive_queue_id } = self;
        let mark = mark(topic);
        format!(
            "{start_offset} {pop_time} {invisible_ms} {revive_queue_id} {mark} {broker_set} {queue_id} {queue_offset}"
        )
    }
}

/// The texts `startOffsetInfo`, `msgOffsetInfo` and `orderCountInfo` of an answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetInfo {
    pub start_offsets: String,
    pub offsets: String,
    pub counts: String,
}

/// Nine digits and a comma.
const USUAL_OFFSET_BYTES: usize = 10;

impl OffsetInfo {
    /// Adds the messages of one queue. An answer may contain a queue only once.
    pub fn add(&mut self, topic: &str, queue_id: i32, start_offset: i64, offsets: &[i64]) {
        let mark = mark(topic);
        append(&mut self.start_offsets, format_args!("{mark} {queue_id} {start_offset}"));
        append(&mut self.offsets, format_args!("{mark} {queue_id} "));
        self.offsets.reserve(offsets.len() * USUAL_OFFSET_BYTES);
        for (at, offset) in offsets.iter().enumerate() {
            if at > 0 {
                self.offsets.push(',');
            }
            self.offsets.push_str(itoa::Buffer::new().format(*offset));
        }
    }

    /// Adds how often each message of an ordered queue was delivered before. Old clients know only the number of the
    /// queue, which is the lowest of its messages.
    pub fn add_counts(&mut self, topic: &str, queue_id: i32, counts: &[(i64, i32)]) {
        let mark = mark(topic);
        for (offset, count) in counts.iter().filter(|it| it.1 > 0) {
            append(&mut self.counts, format_args!("{mark} qo{queue_id}%{offset} {count}"));
        }
        let lowest = counts.iter().map(|it| it.1).min().unwrap_or(0);
        append(&mut self.counts, format_args!("{mark} {queue_id} {lowest}"));
    }

    /// Adds how often each message of a lite topic was delivered before. Clients know their queues and offsets from the
    /// messages.
    pub fn add_lite_counts(&mut self, counts: &[(i64, i32)]) {
        for (_, count) in counts {
            append(&mut self.counts, format_args!("{count}"));
        }
    }
}

fn append(text: &mut String, entry: std::fmt::Arguments<'_>) {
    if !text.is_empty() {
        text.push(';');
    }
    // Writing into a string does not fail.
    let _ = text.write_fmt(entry);
}

#[cfg(test)]
mod tests {
    use super::*;
    use expect_test::expect;

    #[test]
    fn a_handle_is_rocketmqs() {
        let handle = ReceiptHandle { pop_time: 1_700_000_000_000, invisible_ms: 60_000, revive_queue_id: 0 };
        let text = handle.text(10, "%RETRY%G_T", "broker-a", 3, 12);
        expect!["10 1700000000000 60000 0 1 broker-a 3 12"].assert_eq(&text);
        assert_eq!(ReceiptHandle::parse(&text), Some(handle));
        assert_eq!(ReceiptHandle::parse(&format!("{text} 4096")), Some(handle), "from a proxy");
        for bad in ["", "10", "10 x 60000 0", "10 1 60000"] {
            assert_eq!(ReceiptHandle::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_topic_and_its_retry_topics_have_marks() {
        for (version, mark_of) in [(RetryVersion::V1, "1"), (RetryVersion::V2, "2")] {
            let retry = retry_topic("G", "T", version);
            assert_eq!(mark(&retry), mark_of);
            assert_eq!(marked_topic("G", "T", mark_of), Some(retry));
        }
        assert_eq!((mark("T"), marked_topic("G", "T", "0").as_deref()), ("0", Some("T")));
        assert_eq!(marked_topic("G", "T", "3"), None);
    }

    #[test]
    fn an_answer_says_where_its_messages_are() {
        let mut info = OffsetInfo::default();
        info.add("T", 3, 10, &[10, 12]);
        info.add("%RETRY%G_T", 0, 4, &[4]);
        info.add_counts("T", 3, &[(10, 2), (12, 1)]);
        info.add_counts("T", 4, &[(7, 1), (8, 0)]);
        expect!["0 3 10;1 0 4"].assert_eq(&info.start_offsets);
        expect!["0 3 10,12;1 0 4"].assert_eq(&info.offsets);
        expect!["0 qo3%10 2;0 qo3%12 1;0 3 1;0 qo4%7 1;0 4 0"].assert_eq(&info.counts);
    }
}
