//! Converts a message into the forms in which timers wait, and reads when it is due. Pure.

use proto::message::{Message, Record};
use proto::properties::{self, Pairs};
use proto::timer::RecallHandle;
use proto::topic::{RETRY_PREFIX, TIMER_TOPIC};
use queues::own_message;
use std::net::SocketAddr;

/// Maximum length of the unique key of a timer that can be recalled. RocketMQ's clients make keys of 32 bytes.
const MAX_KEY_BYTES: usize = 512;
/// The tag of messages that recall timers.
const RECALL_TAG: &str = "_RECALL_TAG_";
/// Properties with which producers choose a time. The first one that a message has counts.
const TIMES: [&str; 3] = [properties::TIMER_DELAY_SEC, properties::TIMER_DELAY_MS, properties::TIMER_DELIVER_MS];

/// A time that a message cannot wait for.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTime {
    #[error("{name}=`{value}` is no number")]
    NoNumber { name: &'static str, value: String },
    #[error("the message is due in {due_s} s, at most {max_delay_s} are allowed (`timerMaxDelaySec`)")]
    TooLate { due_s: i64, max_delay_s: i64 },
    #[error("the timer that it recalls is due already")]
    RecallsTooLate,
}

/// When a message is due, in milliseconds since 1970. `None` if it is no timer, or has waited already.
pub fn due(properties: &Pairs<'_>, now: i64) -> Result<Option<i64>, BadTime> {
    let chosen = TIMES.into_iter().find_map(|name| Some((name, properties.get(name)?)));
    let Some((name, value)) = chosen else { return Ok(None) };
    if properties.get(properties::TIMER_OUT_MS).is_some() {
        return Ok(None);
    }
    let number: i64 = value.parse().map_err(|_| BadTime::NoNumber { name, value: value.to_owned() })?;
    Ok(Some(match name {
        properties::TIMER_DELAY_SEC => number.saturating_mul(1000).saturating_add(now),
        properties::TIMER_DELAY_MS => number.saturating_add(now),
        _ => number,
    }))
}

/// The message as it is stored. If it is due later than `now`, it waits in the timer topic, and its properties keep its
/// real topic and queue.
pub fn at_time(message: Message, now: i64, max_delay_s: i64) -> Result<Message, BadTime> {
    let due = due(&Pairs::of(&message.properties), now)?;
    let Some(due) = due else { return Ok(message) };
    let wait = due.saturating_sub(now);
    if wait <= 0 {
        let recalls = properties::get(&message.properties, properties::TIMER_DELETE_UNIQUE_KEY).is_some();
        return if recalls { Err(BadTime::RecallsTooLate) } else { Ok(message) };
    }
    if wait > max_delay_s.saturating_mul(1000) {
        return Err(BadTime::TooLate { due_s: wait / 1000, max_delay_s });
    }
    Ok(scheduled(message, due))
}

fn scheduled(message: Message, due: i64) -> Message {
    let own = [
        (properties::TIMER_OUT_MS, due.to_string()),
        (properties::REAL_TOPIC, message.topic.to_string()),
        (properties::REAL_QUEUE_ID, message.queue_id.to_string()),
    ];
    // Only this broker says which messages are copies.
    let given = properties::remove(&message.properties, properties::TIMER_ROLL_TIMES).into_owned();
    let properties = own.iter().fold(given, |all, (name, value)| properties::set(&all, name, value));
    Message { topic: TIMER_TOPIC.into(), queue_id: 0, properties, ..message }
}

/// The properties of a message with a delay level, which has no time of its own.
pub fn without_time(properties: String) -> String {
    match TIMES.iter().any(|name| properties::get(&properties, name).is_some()) {
        true => TIMES.iter().fold(properties, |all, name| properties::remove(&all, name).into_owned()),
        false => properties,
    }
}

/// The copy that replaces a timer in the timer topic.
pub(super) fn moved(record: &Record<'_>) -> Message {
    let times = properties::get(record.properties, properties::TIMER_ROLL_TIMES).and_then(|text| text.parse().ok());
    let times = times.unwrap_or(0_u32).saturating_add(1).to_string();
    let properties = properties::set(record.properties, properties::TIMER_ROLL_TIMES, &times);
    Message { properties, ..record.to_message() }
}

/// The handle with which a producer recalls a stored message. `None` if the message cannot be recalled.
pub fn recall_handle(stored_topic: &str, properties: &str, broker_name: &str) -> Option<String> {
    if stored_topic != TIMER_TOPIC {
        return None;
    }
    let property = |name| properties::get(properties, name);
    let handle = RecallHandle {
        topic: property(properties::REAL_TOPIC).filter(|topic| !topic.starts_with(RETRY_PREFIX))?.to_owned(),
        broker_name: broker_name.to_owned(),
        due: property(properties::TIMER_OUT_MS)?.parse().ok()?,
        unique_key: property(properties::UNIQ_KEY).filter(|key| key.len() <= MAX_KEY_BYTES)?.to_owned(),
    };
    Some(handle.encode())
}

/// The message that recalls a timer. It waits until the timer is due.
pub fn recall_message(handle: &RecallHandle, born_host: SocketAddr, store_host: SocketAddr, now: i64) -> Message {
    let time = handle.due.saturating_add(1).to_string();
    let properties = properties::build([
        (properties::TAGS, RECALL_TAG),
        (properties::TIMER_DELETE_UNIQUE_KEY, &handle.unique_key),
        (properties::UNIQ_KEY, &handle.unique_key),
        (properties::TIMER_DELIVER_MS, &time),
    ]);
    let message = Message { born_host, body: "0".into(), ..own_message(&handle.topic, properties, store_host, now) };
    scheduled(message, handle.due)
}

/// The key by which a recall in the timer topic finds its timer. RocketMQ 5.5 names the unique key alone. So who may
/// write one topic could recall the timers of all others.
pub(crate) fn recalled_key(topic: &str, recalled: &str) -> String {
    let of_topic = format!("{topic}+");
    if recalled.starts_with(&of_topic) { recalled.to_owned() } else { of_topic + recalled }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recall_finds_timers_of_its_own_topic_only() {
        for (topic, recalled, key) in [("T", "K", "T+K"), ("T", "T+K", "T+K"), ("U", "T+K", "U+T+K")] {
            assert_eq!(recalled_key(topic, recalled), key);
        }
    }

    const NOW: i64 = 1_764_000_000_000;

    fn host() -> SocketAddr {
        "10.0.0.2:10911".parse().expect("an address")
    }

    fn message(properties: &str) -> Message {
        let handle = RecallHandle { topic: "T".into(), broker_name: String::new(), due: 0, unique_key: String::new() };
        let properties = properties.replace('=', "\u{1}").replace('|', "\u{2}");
        Message { topic: "T".into(), queue_id: 3, properties, ..recall_message(&handle, host(), host(), NOW) }
    }

    fn readable(message: &Message) -> String {
        let properties = message.properties.replace('\u{1}', "=").replace('\u{2}', "|");
        format!("{} {} {properties}", message.topic, message.queue_id)
    }

    #[test]
    fn the_time_of_a_message_is_read_as_rocketmq_reads_it() {
        let ours = |due: i64| format!("due {}", due - NOW);
        for (properties, wanted) in [
            ("TIMER_DELAY_SEC=2|", "due 2000"),
            ("TIMER_DELAY_MS=2|TIMER_DELAY_SEC=1|TIMER_DELIVER_MS=9|", "due 1000"),
            ("TIMER_DELIVER_MS=1764000000007|TIMER_DELAY_MS=5|", "due 5"),
            ("TIMER_DELIVER_MS=1764000000007|", "due 7"),
            ("TIMER_DELIVER_MS=1764000000007|TIMER_ROLL_TIMES=9|", "due 7"),
            ("TIMER_DELAY_SEC=3600|", "due 3600000"),
            ("TIMER_DELAY_SEC=3601|", "the message is due in 3601 s, at most 3600 are allowed (`timerMaxDelaySec`)"),
            ("TIMER_DELAY_SEC=9223372036854775807|", "too late"),
            ("TIMER_DELAY_MS=soon|", "TIMER_DELAY_MS=`soon` is no number"),
            ("TIMER_DELAY_SEC=0|", "at once"),
            ("TIMER_DELAY_SEC=-5|", "at once"),
            ("TIMER_DELIVER_MS=1764000000000|", "at once"),
            ("TIMER_DELIVER_MS=1764000000000|TIMER_DEL_UNIQKEY=K|", "the timer that it recalls is due already"),
            ("TIMER_DELAY_SEC=2|TIMER_OUT_MS=5|", "at once"),
            ("TAGS=A|", "at once"),
        ] {
            let told = match at_time(message(properties), NOW, 3600) {
                Ok(it) if &*it.topic == "T" => "at once".to_owned(),
                Ok(it) => {
                    assert!(!it.properties.contains("ROLL"), "{}", readable(&it));
                    ours(
                        properties::get(&it.properties, "TIMER_OUT_MS")
                            .and_then(|text| text.parse().ok())
                            .expect("a time"),
                    )
                }
                Err(BadTime::TooLate { due_s, .. }) if due_s > i64::MAX / 2000 => "too late".to_owned(),
                Err(error) => error.to_string(),
            };
            assert_eq!(told, wanted, "{properties}");
        }
    }

    #[test]
    fn a_timer_its_copy_and_its_recall_name_the_same_time_and_key() {
        let timer = at_time(message("UNIQ_KEY=K|TIMER_DELAY_MS=5|"), NOW, 3600).expect("a good time");
        expect_test::expect![
            "rmq_sys_wheel_timer 0 UNIQ_KEY=K|TIMER_DELAY_MS=5|TIMER_OUT_MS=1764000000005|REAL_TOPIC=T|REAL_QID=3|"
        ]
        .assert_eq(&readable(&timer));
        let mut bytes = Vec::new();
        timer.encode_into(&mut bytes, 0, 0, NOW).expect("fits");
        let copy = moved(&Record::decode(&bytes).expect("a record"));
        assert_eq!(readable(&copy), readable(&timer) + "TIMER_ROLL_TIMES=1|");

        let handle = recall_handle(&copy.topic, &copy.properties, "broker-a").expect("a timer");
        let handle = RecallHandle::decode(&handle).expect("a handle");
        assert_eq!((handle.topic.as_str(), handle.due, handle.unique_key.as_str()), ("T", NOW + 5, "K"));
        expect_test::expect![
            "rmq_sys_wheel_timer 0 TAGS=_RECALL_TAG_|TIMER_DEL_UNIQKEY=K|UNIQ_KEY=K|TIMER_DELIVER_MS=1764000000006|\
             TIMER_OUT_MS=1764000000005|REAL_TOPIC=T|REAL_QID=0|"
        ]
        .assert_eq(&readable(&recall_message(&handle, host(), host(), NOW)));
        assert_eq!(recall_handle("T", &copy.properties, "broker-a"), None, "delivered");
    }

    #[test]
    fn a_message_with_a_level_loses_its_time() {
        let given = "A\u{1}1\u{2}TIMER_DELAY_MS\u{1}5\u{2}TIMER_DELIVER_MS\u{1}5\u{2}";
        assert_eq!(without_time(given.to_owned()), "A\u{1}1\u{2}");
        assert_eq!(without_time("A\u{1}1".to_owned()), "A\u{1}1");
    }
}
