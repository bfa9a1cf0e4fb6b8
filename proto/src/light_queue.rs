//! Light message queues (LMQ): queues beside the topic's own in which a message also appears.
//!
//! The producer names them in the property `INNER_MULTI_DISPATCH`: `%LMQ%a,%LMQ%b`. The broker adds
//! `INNER_MULTI_QUEUE_OFFSET` with the message's queue offset in each of them, in the same order. A light queue counts
//! as a topic of its own that has queue 0 only.
//!
//! Some light queues stand for lite topics: small topics within another one, their parent, whose `message.type` is
//! `LITE`. The lite topic `a` of the parent `T` is the light queue `%LMQ%$T$a`. Clients name it in the property
//! `__LITE_TOPIC` of a message.

use crate::body::TopicConfig;
use crate::message::Record;
use crate::properties;
use crate::topic::{DLQ_PREFIX, MAX_RETRY_TOPIC, RETRY_PREFIX, is_system_topic};

pub const PREFIX: &str = "%LMQ%";
/// Where the group begins in a `topic@group` whose group has the [`PREFIX`].
pub(crate) const BEFORE_LIGHT_GROUP: &str = "@%LMQ%";
pub const QUEUE_ID: i32 = 0;
pub const NAMES: &str = "INNER_MULTI_DISPATCH";
pub const OFFSETS: &str = "INNER_MULTI_QUEUE_OFFSET";
pub const LITE_TOPIC: &str = "__LITE_TOPIC";
/// Field of ACK_MESSAGE and CHANGE_MESSAGE_INVISIBLETIME: the lite topic from which the message was popped.
pub const LITE_TOPIC_FIELD: &str = "liteTopic";
/// Most bytes of a lite topic's name, as in RocketMQ's proxy.
pub const LONGEST_LITE_TOPIC: usize = 64;
/// An offset is written with this many digits, because its place in the record is fixed before it is known.
const DIGITS: usize = 19;

pub fn is_light(topic: &str) -> bool {
    topic.starts_with(PREFIX)
}

/// What [`is_name`] wants, for errors.
pub const NAME_RULE: &str = "%LMQ%NAME of at most 255 bytes, without `/`, `@%LMQ%` and control characters";

/// Whether a light queue, or a group that exists without being created, may have this name. The MQTT gateway takes
/// such names from its devices. That of a queue becomes a folder's, and both become a [key](crate::topic::split_key).
pub fn is_name(name: &str) -> bool {
    let is_safe = !name.contains(|it: char| it == '/' || it.is_control()) && !name.contains(BEFORE_LIGHT_GROUP);
    is_light(name) && name.len() <= MAX_RETRY_TOPIC && is_safe
}

/// The parent, if a light queue has the form of a lite topic's.
pub fn parent(queue: &str) -> Option<&str> {
    Some(queue.strip_prefix(PREFIX)?.strip_prefix('$')?.split_once('$')?.0)
}

/// Whether a topic is the parent of lite topics.
pub fn is_parent(topic: &TopicConfig) -> bool {
    topic.attributes.get("message.type").is_some_and(|it| it == "LITE")
}

/// The light queue that stands for a lite topic. `None` if the name cannot be one.
pub fn of_lite_topic(parent: &str, name: &str) -> Option<String> {
    let is_allowed = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-".contains(&it));
    let is_name = is_allowed && (1..=LONGEST_LITE_TOPIC).contains(&name.len());
    is_name.then(|| format!("{PREFIX}${parent}${name}"))
}

/// What the light queues of all lite topics of a parent begin with. No queue has this name, so it stands for them all.
pub fn wildcard(parent: &str) -> String {
    format!("{PREFIX}${parent}$")
}

/// The [`wildcard`] and the lite topic's name that make up the name of a light queue.
pub fn split(queue: &str) -> Option<(&str, &str)> {
    queue.rfind('$').map(|at| queue.split_at(at + 1))
}

/// Whether a light queue stands for a lite topic of this parent.
pub fn is_of_parent(queue: &str, parent: &str) -> bool {
    let rest = queue.strip_prefix(PREFIX).and_then(|it| it.strip_prefix('$')?.strip_prefix(parent)?.strip_prefix('$'));
    rest.is_some_and(|name| of_lite_topic(parent, name).is_some())
}

/// The lite topic that a producer has named for a message.
pub fn lite_topic(properties: &str) -> Option<&str> {
    properties::get(properties, LITE_TOPIC)
}

/// The properties of a message that appears in this light queue, and in no other.
pub fn naming(properties: &str, queue: &str) -> String {
    properties::set(properties, NAMES, queue)
}

/// Most light queues that the messages of one send name together. Each takes a look at policies and queues.
pub const MOST_IN_SEND: usize = 20_000;

/// The light queues that a producer wants for a message of `topic`.
pub fn wanted<'a>(topic: &str, properties: &'a str) -> impl Iterator<Item = &'a str> {
    let is_allowed = !is_system_topic(topic) && !topic.starts_with(RETRY_PREFIX) && !topic.starts_with(DLQ_PREFIX);
    let names = if is_allowed { properties::get(properties, NAMES) } else { None };
    names.into_iter().flat_map(|it| it.split(','))
}

/// The properties with room for `count` offsets at their end.
pub fn with_room(properties: &str, count: usize) -> String {
    properties::set(properties, OFFSETS, &vec!["0".repeat(DIGITS); count].join(","))
}

/// The properties without offsets that a client has sent, which only a master may choose. `None` if there are none.
pub fn without_offsets(properties: &str) -> Option<String> {
    properties.contains(OFFSETS).then(|| properties::remove(properties, OFFSETS).into_owned())
}

/// Writes the offset in the queue `index` of `count` into a record whose properties come from [`with_room`].
pub fn write_offset(record: &mut [u8], index: usize, count: usize, offset: i64) {
    // One byte ends each offset: a comma, or the end of the property.
    let at = record.len() - (count - index) * (DIGITS + 1);
    record[at..at + DIGITS].copy_from_slice(format!("{offset:0DIGITS$}").as_bytes());
}

/// The record as it appears in each of its light queues.
pub fn appearances<'a>(record: &Record<'a>) -> Vec<Record<'a>> {
    let mut wanted = wanted(record.topic, record.properties).peekable();
    if wanted.peek().is_none() {
        return Vec::new();
    }
    let offsets = properties::get(record.properties, OFFSETS).unwrap_or_default().split(',');
    let in_queue = |(topic, offset): (&'a str, &str)| {
        let queue_offset = offset.parse().ok().filter(|_| is_light(topic))?;
        Some(Record { topic, queue_id: QUEUE_ID, queue_offset, ..record.clone() })
    };
    wanted.zip(offsets).filter_map(in_queue).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::Message;

    #[test]
    fn a_light_queue_stands_for_a_lite_topic_of_one_parent() {
        let queue = of_lite_topic("T", "session-7").expect("a name");
        assert_eq!(queue, "%LMQ%$T$session-7");
        assert!(is_of_parent(&queue, "T") && !is_of_parent(&queue, "U") && !is_of_parent("%LMQ%a", "T"));
        assert_eq!(wanted("T", &naming("__LITE_TOPIC\u{1}session-7\u{2}", &queue)).collect::<Vec<_>>(), [&queue]);
        for wrong in ["", "a$b", "a b", &*"x".repeat(65)] {
            assert_eq!(of_lite_topic("T", wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_record_says_its_place_in_each_light_queue() {
        let wanted = "TAGS\u{1}a\u{2}INNER_MULTI_DISPATCH\u{1}%LMQ%a,%LMQ%b\u{2}";
        let mut bytes = Vec::new();
        let message = Message {
            topic: "T".into(),
            queue_id: 3,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 0,
            born_host: "10.0.0.1:40000".parse().expect("an address"),
            store_host: "10.0.0.2:10911".parse().expect("an address"),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "body".into(),
            properties: with_room(wanted, 2),
        };
        let size = message.encode_into(&mut bytes, 7, 0, 0).expect("it fits");
        write_offset(&mut bytes[..size], 0, 2, 5);
        write_offset(&mut bytes[..size], 1, 2, i64::MAX);
        let record = Record::decode(&bytes).expect("a record");
        let light_offsets = |record: &Record<'_>| -> Vec<(String, i32, i64)> {
            appearances(record).iter().map(|it| (it.topic.to_owned(), it.queue_id, it.queue_offset)).collect()
        };
        assert_eq!(light_offsets(&record), [("%LMQ%a".to_owned(), 0, 5), ("%LMQ%b".to_owned(), 0, i64::MAX)]);
        assert!(light_offsets(&Record { topic: "%RETRY%g", ..record.clone() }).is_empty());
        // A Java broker writes plain numbers, and nothing for a name that is no light queue.
        let java = "INNER_MULTI_DISPATCH\u{1}%LMQ%a,b,%LMQ%c\u{2}INNER_MULTI_QUEUE_OFFSET\u{1}3,,4";
        let java = Record { properties: java, ..record };
        assert_eq!(light_offsets(&java), [("%LMQ%a".to_owned(), 0, 3), ("%LMQ%c".to_owned(), 0, 4)]);
    }
}
