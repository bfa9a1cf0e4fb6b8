//! Checks a producer's message, and gives it the properties that RocketMQ's proxy would store.

use super::reserved::{is_reserved, is_stamp};
use super::v2::{Code, Encoding, Message, MessageType, Status, SystemProperties};
use crate::message::sys_flag;
use crate::{compression, light_queue, printable, properties};
use bytes::Bytes;
use std::collections::BTreeMap;

const MOST_PROPERTIES: usize = 128;
const MOST_PROPERTY_BYTES: usize = 16 * 1024;
const LONGEST_GROUP: usize = 63;
const LONGEST_RECOVERY_S: i64 = 3600;

/// What the broker allows at the moment of a send.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub body_bytes: usize,
    /// Wall clock in ms.
    pub latest_delivery: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incoming {
    pub id: String,
    pub kind: MessageType,
    /// The lite topic or message group. Messages with the same one go to the same queue.
    pub sharding_key: Option<String>,
    pub born_timestamp: Option<i64>,
    pub properties: String,
    pub body: Bytes,
}

impl Incoming {
    pub fn new(topic: &str, mut message: Message, bounds: Bounds) -> Result<Incoming, Status> {
        let system = message.system_properties.unwrap_or_default();
        drop_copied(&mut message.user_properties);
        check_user_properties(&message.user_properties)?;
        check_system_properties(&system, bounds)?;
        let kind = kind(&system)?;
        Ok(Incoming {
            properties: stored(topic, kind, &system, &message.user_properties)?,
            body: body(message.body, system.body_encoding(), bounds.body_bytes)?,
            born_timestamp: system.born_timestamp.map(|it| it.ms()),
            sharding_key: given(&system.lite_topic).or(given(&system.message_group)).map(str::to_owned),
            id: system.message_id,
            kind,
        })
    }
}

/// Some SDKs send an empty text for a missing one.
fn given(text: &Option<String>) -> Option<&str> {
    text.as_deref().filter(|it| !it.is_empty())
}

/// The type follows from the fields, as it does for a message that came by remoting.
fn kind(system: &SystemProperties) -> Result<MessageType, Status> {
    let signs = [
        (MessageType::Transaction, system.message_type() == MessageType::Transaction),
        (MessageType::Delay, system.delivery_timestamp.is_some()),
        (MessageType::Fifo, given(&system.message_group).is_some()),
        (MessageType::Lite, given(&system.lite_topic).is_some()),
        (MessageType::Priority, system.priority.is_some()),
    ];
    let mut kinds = signs.into_iter().filter(|it| it.1).map(|it| it.0);
    match (kinds.next(), kinds.next()) {
        (Some(one), Some(other)) => {
            let why = format!("a message cannot be both {} and {}", one.name(), other.name());
            Err(Code::MessagePropertyConflictWithType.because(why))
        }
        (kind, _) => Ok(kind.unwrap_or(MessageType::Normal)),
    }
}

/// Remoting's clients cannot read gzip, so such a body is stored unpacked.
fn body(body: Bytes, encoding: Encoding, limit: usize) -> Result<Bytes, Status> {
    let body = match encoding {
        Encoding::Gzip => compression::decompress_within(&body, sys_flag::COMPRESSED, limit as u64)
            .map_err(|why| Code::MessageCorrupted.because(format!("the body cannot be unpacked: {why}")))?,
        _ => body,
    };
    match body.len() {
        0 => Err(Code::MessageBodyEmpty.because("the message has no body")),
        bytes if bytes > limit => {
            let why = format!("a body of {bytes} bytes: `maxMessageSize` leaves room for {limit}");
            Err(Code::MessageBodyTooLarge.because(why))
        }
        _ => Ok(body),
    }
}

/// Control characters separate stored properties.
fn is_text(text: &str) -> bool {
    !text.bytes().any(|it| it.is_ascii_control())
}

fn is_name(text: &str) -> bool {
    is_text(text) && !text.trim().is_empty()
}

fn illegal(code: Code, what: &str, text: &str, want: &str) -> Result<(), Status> {
    Err(code.because(format!("{what} `{}`: want {want}", printable(text))))
}

/// A bridge copies the properties of a received message, and its remoting client takes newer brokers' ones for the
/// user's. Tag and keys are refused all the same, because consumers would miss them.
fn drop_copied(all: &mut BTreeMap<String, String>) {
    if all.keys().any(|name| is_stamp(name)) {
        all.retain(|name, _| !is_reserved(name) || [properties::TAGS, properties::KEYS].contains(&name.as_str()));
    }
}

fn check_user_properties(all: &BTreeMap<String, String>) -> Result<(), Status> {
    if all.len() > MOST_PROPERTIES {
        let why = format!("{} properties: want at most {MOST_PROPERTIES}", all.len());
        return Err(Code::MessagePropertiesTooLarge.because(why));
    }
    for (name, value) in all {
        if is_reserved(name) {
            return illegal(Code::IllegalMessagePropertyKey, "property", name, "a name that brokers do not use");
        }
        if !is_name(name) || !is_text(value) {
            return illegal(Code::IllegalMessagePropertyKey, "property", name, "a name, and no control character");
        }
    }
    Ok(())
}

fn check_system_properties(system: &SystemProperties, bounds: Bounds) -> Result<(), Status> {
    const TEXT: &str = "a text without control characters";
    if !is_name(&system.message_id) {
        return illegal(Code::IllegalMessageId, "message id", &system.message_id, TEXT);
    }
    if let Some(tag) = given(&system.tag).filter(|it| !is_name(it) || it.contains('|')) {
        return illegal(Code::IllegalMessageTag, "tag", tag, "a text without `|` and control characters");
    }
    if let Some(key) = system.keys.iter().find(|it| !is_name(it)) {
        return illegal(Code::IllegalMessageKey, "key", key, TEXT);
    }
    if let Some(group) = given(&system.message_group).filter(|it| !is_name(it) || it.len() > LONGEST_GROUP) {
        let want = format!("{TEXT}, of at most {LONGEST_GROUP} bytes");
        return illegal(Code::IllegalMessageGroup, "message group", group, &want);
    }
    if let Some(name) = given(&system.lite_topic).filter(|it| light_queue::of_lite_topic("", it).is_none()) {
        return illegal(Code::IllegalLiteTopic, "lite topic", name, "1 to 64 letters, digits, `_` or `-`");
    }
    if let Some(text) = [&system.born_host, system.trace_context()].into_iter().find(|it| !is_text(it)) {
        return illegal(Code::BadRequest, "born host or trace context", text, TEXT);
    }
    if system.priority() < 0 {
        return illegal(Code::BadRequest, "priority", &system.priority().to_string(), "0 or more");
    }
    if let Some(due) = system.delivery_timestamp.filter(|it| !(0..=bounds.latest_delivery).contains(&it.ms())) {
        let want = "ms since 1970, at most `timerMaxDelaySec` and `maxDelayTimeMills` from now";
        return illegal(Code::IllegalDeliveryTime, "delivery time", &due.ms().to_string(), want);
    }
    match system.orphaned_transaction_recovery_duration.map_or(0, |it| it.seconds) {
        0..=LONGEST_RECOVERY_S => Ok(()),
        seconds => illegal(Code::BadRequest, "recovery duration", &format!("{seconds} s"), "at most an hour"),
    }
}

fn stored(
    topic: &str,
    kind: MessageType,
    system: &SystemProperties,
    own: &BTreeMap<String, String>,
) -> Result<String, Status> {
    let keys = system.keys.join(" ");
    let bytes = own.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>() + keys.len() + system.tag().len();
    if bytes > MOST_PROPERTY_BYTES {
        let why = format!("properties, tag and keys of {bytes} bytes: want at most {MOST_PROPERTY_BYTES}");
        return Err(Code::MessagePropertiesTooLarge.because(why));
    }
    let number = |it: Option<i64>| it.map(|it| it.to_string()).unwrap_or_default();
    let is_prepared = kind == MessageType::Transaction;
    let immunity = system.orphaned_transaction_recovery_duration.filter(|it| is_prepared && it.seconds > 0);
    let of_system = [
        (properties::UNIQ_KEY, &*system.message_id),
        (properties::TAGS, system.tag()),
        (properties::KEYS, &keys),
        (properties::SHARDING_KEY, system.message_group()),
        (light_queue::LITE_TOPIC, system.lite_topic()),
        (properties::PRIORITY, &number(system.priority.map(i64::from))),
        (properties::TIMER_DELIVER_MS, &number(system.delivery_timestamp.map(|it| it.ms()))),
        (properties::BORN_HOST, &system.born_host),
        (properties::TRACE_CONTEXT, system.trace_context()),
        (properties::TRANSACTION_PREPARED, if is_prepared { "true" } else { "" }),
        // Any producer of the topic may be asked about the transaction.
        (properties::PRODUCER_GROUP, if is_prepared { topic } else { "" }),
        (properties::CHECK_IMMUNITY_TIME, &number(immunity.map(|it| it.seconds))),
    ];
    let all = own.iter().map(|(name, value)| (&**name, &**value)).chain(of_system);
    Ok(properties::build(all.filter(|it| !it.1.is_empty())))
}

/// Which of `queues` takes the messages with this key. It is Guava's consistent hash, as in RocketMQ's proxy, so
/// message groups keep their queues when Baton replaces that.
pub fn shard(key: &str, queues: usize) -> usize {
    let (mut state, mut chosen) = (i64::from(properties::java_hash(key)) as u64, 0);
    loop {
        state = state.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
        let uniform = f64::from(((state >> 33) as i32).wrapping_add(1)) / f64::from(1u32 << 31);
        match usize::try_from(((chosen + 1) as f64 / uniform) as i64) {
            Ok(next) if next < queues => chosen = next,
            _ => return chosen,
        }
    }
}
