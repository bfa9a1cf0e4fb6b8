//! Message properties: `name \x01 value \x02`, repeated; the last `\x02` may be missing.
//!
//! Reading follows RocketMQ's decoder, which skips pairs without a name or without a value. Writing ends each pair with
//! `\x02`.

use smallvec::SmallVec;
use std::borrow::Cow;

/// Between a name and its value.
pub const NAME_END: char = '\u{1}';
/// After a value.
pub const VALUE_END: char = '\u{2}';
/// Largest property string that fits a record (its length is an i16).
pub const MAX_BYTES: usize = i16::MAX as usize;
/// Between two words of KEYS.
pub const KEY_SEPARATOR: char = ' ';
/// Prefix of properties that are meant for one hop only. They are never stored.
pub const TRANSIENT_PREFIX: &str = "__RMQ.TRANSIENT.";

pub const KEYS: &str = "KEYS";
pub const TAGS: &str = "TAGS";
pub const WAIT: &str = "WAIT";
pub const DELAY: &str = "DELAY";
pub const RETRY_TOPIC: &str = "RETRY_TOPIC";
pub const REAL_TOPIC: &str = "REAL_TOPIC";
pub const REAL_QUEUE_ID: &str = "REAL_QID";
pub const ORIGIN_MESSAGE_ID: &str = "ORIGIN_MESSAGE_ID";
pub const RECONSUME_TIME: &str = "RECONSUME_TIME";
pub const MAX_RECONSUME_TIMES: &str = "MAX_RECONSUME_TIMES";
pub const DLQ_ORIGIN_TOPIC: &str = "DLQ_ORIGIN_TOPIC";
pub const DLQ_ORIGIN_MESSAGE_ID: &str = "DLQ_ORIGIN_MESSAGE_ID";
pub const TRANSACTION_PREPARED: &str = "TRAN_MSG";
pub const PRODUCER_GROUP: &str = "PGROUP";
pub const TRANSACTION_ID: &str = "__transactionId__";
/// How often a producer was asked about its transaction.
pub const TRANSACTION_CHECK_TIMES: &str = "TRANSACTION_CHECK_TIMES";
/// The queue offset of the half message that a RocketMQ broker has copied.
pub const TRANSACTION_PREPARED_QUEUE_OFFSET: &str = "TRAN_PREPARED_QUEUE_OFFSET";
/// How long a producer is not asked about its transaction, in seconds.
pub const CHECK_IMMUNITY_TIME: &str = "CHECK_IMMUNITY_TIME_IN_SECONDS";
pub const UNIQ_KEY: &str = "UNIQ_KEY";
pub const MSG_REGION: &str = "MSG_REGION";
pub const TRACE_ON: &str = "TRACE_ON";
pub const INSTANCE_ID: &str = "INSTANCE_ID";
pub const CLUSTER: &str = "CLUSTER";
pub const INNER_NUM: &str = "INNER_NUM";
pub const INNER_BASE: &str = "INNER_BASE";
pub const SHARDING_KEY: &str = "__SHARDINGKEY";
pub const BORN_HOST: &str = "__BORNHOST";
pub const BORN_TIMESTAMP: &str = "BORN_TIMESTAMP";
pub const TRACE_CONTEXT: &str = "TRACE_CONTEXT";
pub const PRIORITY: &str = "_SYS_MSG_PRIORITY_";
pub const MIN_OFFSET: &str = "MIN_OFFSET";
pub const MAX_OFFSET: &str = "MAX_OFFSET";
/// The receipt handle of a popped message ([`crate::pop`]). It is never stored.
pub const POP_CK: &str = "POP_CK";
/// When a message was popped for the first time: a broker's wall clock in ms.
pub const FIRST_POP_TIME: &str = "1ST_POP_TIME";
/// The group to which a message of a retry topic belongs.
pub const ORIGIN_GROUP: &str = "ORIGIN_GROUP";
pub const CRC32: &str = "__CRC32#";
/// The id of the client that waits for a reply to its request.
pub const REPLY_TO_CLIENT: &str = "REPLY_TO_CLIENT";
/// When the broker gave a reply to the requester, in ms since 1970.
pub const PUSH_REPLY_TIME: &str = "PUSH_REPLY_TIME";
pub const TIMER_DELAY_SEC: &str = "TIMER_DELAY_SEC";
pub const TIMER_DELAY_MS: &str = "TIMER_DELAY_MS";
pub const TIMER_DELIVER_MS: &str = "TIMER_DELIVER_MS";
/// When a timer is due, in milliseconds since 1970. Brokers set it, and delivered messages keep it.
pub const TIMER_OUT_MS: &str = "TIMER_OUT_MS";
/// How often a timer was appended again because it waits for long.
pub const TIMER_ROLL_TIMES: &str = "TIMER_ROLL_TIMES";
/// When a RocketMQ broker has begun and ended the wait of a timer.
pub const TIMER_ENQUEUE_MS: &str = "TIMER_ENQUEUE_MS";
pub const TIMER_DEQUEUE_MS: &str = "TIMER_DEQUEUE_MS";
/// Java's consumers add this before they call the listener.
pub const CONSUME_START_TIME: &str = "CONSUME_START_TIME";
/// The unique key of the timer that this message recalls. Before RocketMQ 5.5 it begins with the topic and `+`.
pub const TIMER_DELETE_UNIQUE_KEY: &str = "TIMER_DEL_UNIQKEY";
/// Marks the copy of a waiting message whose topic was deleted, with the original's place in the log. RocketMQ ignores
/// it.
pub const TOPIC_DELETED: &str = "BATON_TOPIC_DELETED";

/// What has led a stored message to its queue and to a consumer. A message that is sent again must not have these: it
/// would wait once more, or count as an attempt.
pub const OF_DELIVERY: [&str; 19] = [
    TRANSACTION_PREPARED,
    TRANSACTION_CHECK_TIMES,
    TRANSACTION_PREPARED_QUEUE_OFFSET,
    CHECK_IMMUNITY_TIME,
    DELAY,
    TIMER_DELAY_SEC,
    TIMER_DELAY_MS,
    TIMER_DELIVER_MS,
    TIMER_OUT_MS,
    TIMER_ROLL_TIMES,
    REAL_TOPIC,
    REAL_QUEUE_ID,
    RECONSUME_TIME,
    MAX_RECONSUME_TIMES,
    POP_CK,
    FIRST_POP_TIME,
    MIN_OFFSET,
    MAX_OFFSET,
    CRC32,
];

/// Whether a property tells of the way that a stored message has taken: its retries, its waits and its delivery.
pub fn is_history(name: &str) -> bool {
    const OF_RETRIES: [&str; 8] = [
        RETRY_TOPIC,
        ORIGIN_GROUP,
        ORIGIN_MESSAGE_ID,
        RECONSUME_TIME,
        MAX_RECONSUME_TIMES,
        FIRST_POP_TIME,
        DLQ_ORIGIN_TOPIC,
        DLQ_ORIGIN_MESSAGE_ID,
    ];
    const OF_WAITS: [&str; 9] = [
        REAL_TOPIC,
        REAL_QUEUE_ID,
        TIMER_OUT_MS,
        TIMER_ROLL_TIMES,
        TIMER_ENQUEUE_MS,
        TIMER_DEQUEUE_MS,
        TRANSACTION_CHECK_TIMES,
        TRANSACTION_PREPARED_QUEUE_OFFSET,
        TOPIC_DELETED,
    ];
    OF_RETRIES.contains(&name)
        || OF_WAITS.contains(&name)
        || [MIN_OFFSET, MAX_OFFSET, CONSUME_START_TIME].contains(&name)
}

/// Every usable pair, in order.
pub fn pairs(properties: &str) -> impl Iterator<Item = (&str, &str)> {
    split(properties).filter_map(name_and_value)
}

/// `None` if the pair lacks one of them.
#[inline]
pub fn name_and_value(pair: &str) -> Option<(&str, &str)> {
    let name_end = pair.bytes().position(|it| it == NAME_END as u8)?;
    let (name, value) = (&pair[..name_end], &pair[name_end + 1..]);
    (!name.is_empty() && !value.is_empty()).then_some((name, value))
}

/// As `properties.split(VALUE_END)`, which took a tenth of a transaction's time.
pub fn split(properties: &str) -> impl Iterator<Item = &str> {
    let mut begin = 0;
    let ends = memchr::memchr_iter(VALUE_END as u8, properties.as_bytes()).chain([properties.len()]);
    ends.map(move |end| &properties[std::mem::replace(&mut begin, end + 1)..end])
}

/// The value of `name`, which has no separator. If there are several, the last one counts, as in RocketMQ.
pub fn get<'a>(properties: &'a str, name: &str) -> Option<&'a str> {
    // Most questions are about names that a message does not have, and this search is vectorized.
    if name.is_empty() || !properties.contains(name) {
        return None;
    }
    // The broker adds its own properties at the end.
    let mut end = properties.len();
    let separators = memchr::memrchr_iter(VALUE_END as u8, properties.as_bytes());
    separators.map(Some).chain([None]).find_map(|separator| {
        let pair = &properties[separator.map_or(0, |it| it + 1)..end];
        end = separator.unwrap_or(0);
        let value = pair.get(name.len()..)?.strip_prefix(NAME_END)?;
        (!value.is_empty() && pair.starts_with(name)).then_some(value)
    })
}

/// The usable pairs of a property string. Parse it once if there are several questions about it.
#[derive(Clone, Debug)]
pub struct Pairs<'a>(SmallVec<(&'a str, &'a str), 10>);

impl<'a> Pairs<'a> {
    pub fn of(properties: &'a str) -> Pairs<'a> {
        Pairs(pairs(properties).collect())
    }

    /// Like [`stored`] for the text of these pairs, with room for so many more bytes.
    pub fn stored(&self, text: &str, room: usize) -> String {
        let mut stored = String::with_capacity(text.len() + room);
        if self.0.iter().all(|it| is_stored(it.0)) {
            stored.push_str(text);
        } else {
            self.0.iter().filter(|it| is_stored(it.0)).for_each(|(name, value)| push(&mut stored, name, value));
        }
        stored
    }

    pub fn names(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|it| it.0)
    }

    /// Like [`get`].
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.0.iter().rev().find(|it| it.0 == name).map(|it| it.1)
    }
}

/// The string of these pairs. The caller keeps `\x01` and `\x02` out of names and values.
pub fn build<'a>(pairs: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut out = String::with_capacity(128);
    for (name, value) in pairs {
        push(&mut out, name, value);
    }
    out
}

/// Appends one pair; ends an unfinished last pair first.
pub fn push(properties: &mut String, name: &str, value: &str) {
    if !properties.is_empty() && !properties.ends_with(VALUE_END) {
        properties.push(VALUE_END);
    }
    properties.push_str(name);
    properties.push(NAME_END);
    properties.push_str(value);
    properties.push(VALUE_END);
}

/// The same pairs with `name` set to `value`, at the end.
pub fn set(properties: &str, name: &str, value: &str) -> String {
    let mut out = remove(properties, name).into_owned();
    push(&mut out, name, value);
    out
}

/// The same pairs without `name`.
pub fn remove<'a>(properties: &'a str, name: &str) -> Cow<'a, str> {
    retain(properties, |n| n != name)
}

/// The properties of a producer's message that are stored. `WAIT` and transient ones are left out, because only this
/// broker needs them. A receipt handle or a checksum belongs to another message, which the producer has consumed.
pub fn stored(properties: &str) -> Cow<'_, str> {
    // The store asks this of each message, and mostly finds nothing.
    if ![WAIT, POP_CK, CRC32, TRANSIENT_PREFIX].iter().any(|it| properties.contains(it)) {
        return Cow::Borrowed(properties);
    }
    retain(properties, is_stored)
}

fn is_stored(name: &str) -> bool {
    ![WAIT, POP_CK, CRC32].contains(&name) && !name.starts_with(TRANSIENT_PREFIX)
}

/// The pairs whose names `keep` accepts.
pub fn retain<'a>(properties: &'a str, keep: impl Fn(&str) -> bool) -> Cow<'a, str> {
    if pairs(properties).all(|(name, _)| keep(name)) {
        return Cow::Borrowed(properties);
    }
    let mut kept = String::with_capacity(properties.len() + 1);
    pairs(properties).filter(|it| keep(it.0)).for_each(|(name, value)| push(&mut kept, name, value));
    Cow::Owned(kept)
}

/// Whether the value of [`KEYS`] has each word of `wanted`.
pub fn has_keys(keys: Option<&str>, wanted: &str) -> bool {
    let mut words = wanted.split(KEY_SEPARATOR).filter(|it| !it.is_empty());
    keys.is_some_and(|keys| words.all(|word| keys.split(KEY_SEPARATOR).any(|key| key == word)))
}

/// The code of `TAGS` in a consume queue entry: Java's `String.hashCode`, sign-extended. 0 if there are no tags.
pub fn tags_code(tags: Option<&str>) -> i64 {
    tags.map_or(0, |tags| i64::from(java_hash(tags)))
}

/// Java's `String.hashCode`: over UTF-16 units, wrapping.
pub fn java_hash(text: &str) -> i32 {
    java_hash_of_parts(&[text])
}

/// The [`java_hash`] of the parts, one after the other.
pub fn java_hash_of_parts(parts: &[&str]) -> i32 {
    let step = |hash: i32, unit: u16| hash.wrapping_mul(31).wrapping_add(unit.into());
    parts.iter().fold(0, |hash, part| match part.is_ascii() {
        true => part.bytes().map(u16::from).fold(hash, step),
        false => part.encode_utf16().fold(hash, step),
    })
}

#[cfg(test)]
mod tests;
