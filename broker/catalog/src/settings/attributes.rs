//! The attributes of topics and groups: which there are, and what they mean. Pure.
//!
//! Requests are checked. In a stored table, a wrong value or an unknown attribute counts as absent.

use crate::limit::Limit;
use node::properties::nearest;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::printable;
use std::collections::BTreeMap;

pub type Attributes = BTreeMap<String, String>;

const MESSAGE_TYPE: &str = "message.type";
const EXPIRE_UNREAD: &str = "expireUnread";
/// In hours. With -1, `fileReservedTime` counts.
const RESERVE_TIME: &str = "reserve.time";
const LIMIT_MESSAGES: &str = "limit.messages";
const LIMIT_BYTES: &str = "limit.bytes";
const LIMIT_STORAGE: &str = "limit.storage";
pub const HOUR_MS: i64 = 3_600_000;
/// The parent of the lite topics that a group reads.
pub const BOUND_TO: &str = "lite.bind.topic";
const DEDUPLICATE: &str = "deduplicateSends";
const MODEL: &str = "lite.sub.model";
const WILDCARD: &str = "lite.sub.wildcard";
const RESET_ON_TAKEOVER: &str = "lite.sub.reset.offset.exclusive";
const RESET_ON_UNSUBSCRIBE: &str = "lite.sub.reset.offset.unsubscribe";
/// Lite topics that one client may read.
pub const MOST_OF_CLIENT: Limit<usize> = Limit { usual: 2_000, small: 3 };
const QUOTA: Number = Number { key: "lite.sub.client.quota", least: 1, most: MOST_OF_CLIENT.usual as i32 };
const EXPIRATION: Number = Number { key: "lite.topic.expiration", least: -1, most: 43_200 };
const PRIORITY_FACTOR: Number = Number { key: "priority.factor", least: 0, most: 100 };

const BOOLEAN: Values = Values::OneOf(&["true", "false"]);
/// RocketMQ's proxy cannot read a topic with another type, such as `Delay`.
const MESSAGE_TYPES: [&str; 8] = ["UNSPECIFIED", "NORMAL", "FIFO", "DELAY", "TRANSACTION", "MIXED", "LITE", "PRIORITY"];

const OF_TOPICS: [(&str, Values); 10] = [
    (MESSAGE_TYPE, Values::OneOf(&MESSAGE_TYPES)),
    (DEDUPLICATE, BOOLEAN),
    (EXPIRE_UNREAD, BOOLEAN),
    (EXPIRATION.key, Values::Number(EXPIRATION)),
    ("queue.type", Values::Only("SimpleCQ", "a batch takes one place in a queue")),
    ("cleanup.policy", Values::Only("DELETE", "only the newest message of each key is kept")),
    (RESERVE_TIME, Values::AtLeast(-1, "hours")),
    (LIMIT_MESSAGES, Values::AtLeast(1, "messages a second")),
    (LIMIT_BYTES, Values::AtLeast(1, "bytes a second")),
    (LIMIT_STORAGE, Values::AtLeast(1, "bytes")),
];
const OF_GROUPS: [(&str, Values); 7] = [
    (PRIORITY_FACTOR.key, Values::Number(PRIORITY_FACTOR)),
    (BOUND_TO, Values::Any),
    (MODEL, Values::OneOf(&["Shared", "Exclusive"])),
    (WILDCARD, BOOLEAN),
    (RESET_ON_TAKEOVER, BOOLEAN),
    (RESET_ON_UNSUBSCRIBE, BOOLEAN),
    (QUOTA.key, Values::Number(QUOTA)),
];

/// How the clients of a group read lite topics.
#[derive(Clone, Copy, Debug)]
pub struct LitePolicy {
    /// A lite topic belongs to the client that has subscribed to it last.
    pub is_exclusive: bool,
    /// Each client reads all lite topics of the parent.
    pub is_wildcard: bool,
    /// The group goes back to the oldest message when a client takes a lite topic from another.
    pub resets_on_takeover: bool,
    /// It does so when a client unsubscribes.
    pub resets_on_unsubscribe: bool,
    /// Lite topics that one client may read.
    pub quota: usize,
}

impl LitePolicy {
    pub fn of(group: Option<&SubscriptionGroupConfig>) -> LitePolicy {
        let has = |key: &str, value: &str| group.and_then(|it| it.attributes.get(key)).is_some_and(|it| it == value);
        let is_wildcard = has(WILDCARD, "true");
        LitePolicy {
            is_exclusive: has(MODEL, "Exclusive") && !is_wildcard,
            is_wildcard,
            resets_on_takeover: has(RESET_ON_TAKEOVER, "true"),
            resets_on_unsubscribe: has(RESET_ON_UNSUBSCRIBE, "true"),
            quota: group.and_then(|it| QUOTA.get(&it.attributes)).map_or(MOST_OF_CLIENT.get(), |it| it as usize),
        }
    }
}

/// Whether each queue of the topic stands for a priority.
pub fn has_priorities(topic: &TopicConfig) -> bool {
    topic.attributes.get(MESSAGE_TYPE).is_some_and(|it| it == "PRIORITY")
}

/// Whether the topic's messages are to be consumed in the order of their queues.
pub fn is_fifo(topic: &TopicConfig) -> bool {
    is_fifo_type(&topic.attributes)
}

pub fn is_fifo_type(attributes: &Attributes) -> bool {
    attributes.get(MESSAGE_TYPE).is_some_and(|it| it == "FIFO")
}

/// Whether the topic's messages expire after `fileReservedTime` even if a group has not read them.
pub fn expires_unread(topic: &TopicConfig) -> bool {
    topic.attributes.get(EXPIRE_UNREAD).is_some_and(|it| it == "true")
}

/// How long the topic keeps its messages, in ms. `None` if `fileReservedTime` decides.
pub fn reserved_ms(topic: &TopicConfig) -> Option<i64> {
    at_least(topic.attributes.get(RESERVE_TIME)?, 0).map(|hours| hours.saturating_mul(HOUR_MS))
}

/// The attributes of a topic whose deletion is undone. If it was created again meanwhile, the `present` attributes fill
/// the gaps, but none of them lets a message expire sooner.
pub fn undeleted(deleted: &Attributes, present: Option<&Attributes>) -> Attributes {
    let mut merged = present.cloned().unwrap_or_default();
    merged.remove(EXPIRE_UNREAD);
    let hours = |attributes: &Attributes| at_least(attributes.get(RESERVE_TIME)?, 0);
    let longer = merged.get(RESERVE_TIME).filter(|_| hours(&merged) > hours(deleted)).cloned();
    merged.extend(deleted.clone());
    merged.extend(longer.map(|hours| (RESERVE_TIME.to_owned(), hours)));
    merged
}

/// What a topic may take in one broker set.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// A second.
    pub messages: Option<u64>,
    /// Of bodies, a second.
    pub bytes: Option<u64>,
    /// Bytes in log and packs.
    pub storage: Option<u64>,
}

impl Limits {
    pub fn of(topic: &TopicConfig) -> Limits {
        let get = |key| at_least(topic.attributes.get(key)?, 1).map(|it| it as u64);
        Limits { messages: get(LIMIT_MESSAGES), bytes: get(LIMIT_BYTES), storage: get(LIMIT_STORAGE) }
    }
}

fn at_least(value: &str, least: i64) -> Option<i64> {
    value.parse().ok().filter(|it| *it >= least)
}

/// Whether the topic stores a repeated send once. `None` if the broker's setting decides.
pub fn deduplicates(topic: &TopicConfig) -> Option<bool> {
    topic.attributes.get(DEDUPLICATE)?.parse().ok()
}

/// The percentage of a group's pops that keep to priorities.
pub fn priority_factor(group: &SubscriptionGroupConfig) -> i32 {
    PRIORITY_FACTOR.get(&group.attributes).unwrap_or(100)
}

/// After how many minutes without a message a lite topic is deleted. `None`: never.
pub fn lite_expiration(parent: &TopicConfig) -> Option<i32> {
    EXPIRATION.get(&parent.attributes).filter(|it| *it > 0)
}

/// Refuses attributes that would have no effect. Those in `stored` may stay as they are.
pub fn check_topic(wanted: &Attributes, stored: Option<&Attributes>) -> Result<(), String> {
    check(&OF_TOPICS, "topics", wanted, stored)
}

/// See [`check_topic`].
pub fn check_group(wanted: &Attributes, stored: Option<&Attributes>) -> Result<(), String> {
    check(&OF_GROUPS, "groups", wanted, stored)
}

fn check(known: &[(&str, Values)], of: &str, wanted: &Attributes, stored: Option<&Attributes>) -> Result<(), String> {
    let names = || known.iter().map(|(name, _)| *name);
    for (key, value) in wanted.iter().filter(|(key, value)| stored.and_then(|it| it.get(*key)) != Some(value)) {
        let Some((_, values)) = known.iter().find(|(name, _)| name == key) else {
            let advice = match nearest(key, names()) {
                Some(meant) => format!("did you mean `{meant}`?"),
                None => format!("they have {}", names().collect::<Vec<_>>().join(", ")),
            };
            return Err(format!("{of} have no attribute `{}`; {advice}", printable(key)));
        };
        values.check(value).map_err(|why| format!("{key}={}: {why}", printable(value)))?;
    }
    Ok(())
}

/// What an attribute may be set to.
enum Values {
    Any,
    OneOf(&'static [&'static str]),
    Number(Number),
    /// With its unit.
    AtLeast(i64, &'static str),
    /// RocketMQ's default, and what its other values mean.
    Only(&'static str, &'static str),
}

impl Values {
    fn check(&self, value: &str) -> Result<(), String> {
        match self {
            Values::OneOf(all) if !all.contains(&value) => {
                Err(format!("want {}", all.join(if all.len() == 2 { " or " } else { ", " })))
            }
            Values::Number(number) if number.parse(value).is_none() => {
                Err(format!("want {} to {}", number.least, number.most))
            }
            Values::AtLeast(least, unit) if at_least(value, *least).is_none() => {
                Err(format!("want a number of {unit}, at least {least}"))
            }
            Values::Only(default, others) if value != *default => {
                Err(format!("want {default}, because this broker has no topics in which {others}"))
            }
            _ => Ok(()),
        }
    }
}

struct Number {
    key: &'static str,
    least: i32,
    most: i32,
}

impl Number {
    fn get(&self, attributes: &Attributes) -> Option<i32> {
        self.parse(attributes.get(self.key)?)
    }

    fn parse(&self, value: &str) -> Option<i32> {
        value.parse().ok().filter(|it| (self.least..=self.most).contains(it))
    }
}
