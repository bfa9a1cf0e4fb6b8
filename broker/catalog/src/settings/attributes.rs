//! The attributes of topics and groups that are about priorities, lite topics and repeated sends. Pure.
//!
//! Requests are checked. A wrong value in a table that RocketMQ has written counts as absent.

use crate::limit::Limit;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use std::collections::BTreeMap;

type Attributes = BTreeMap<String, String>;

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
    topic.attributes.get("message.type").is_some_and(|it| it == "PRIORITY")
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

pub fn check_topic(attributes: &Attributes) -> Result<(), String> {
    match attributes.get(DEDUPLICATE).filter(|it| it.parse::<bool>().is_err()) {
        Some(value) => Err(format!("{DEDUPLICATE}={value}: want true or false")),
        None => EXPIRATION.check(attributes),
    }
}

pub fn check_group(attributes: &Attributes) -> Result<(), String> {
    for (key, value) in attributes.iter().filter(|it| it.0.starts_with("lite.sub.") && it.0 != QUOTA.key) {
        let allowed = match key.as_str() {
            MODEL => ["Shared", "Exclusive"],
            WILDCARD | RESET_ON_TAKEOVER | RESET_ON_UNSUBSCRIBE => ["true", "false"],
            _ => return Err(format!("{key}: this broker has no such attribute; leave it out")),
        };
        if !allowed.contains(&value.as_str()) {
            return Err(format!("{key}={value}: want {}", allowed.join(" or ")));
        }
    }
    QUOTA.check(attributes).and(PRIORITY_FACTOR.check(attributes))
}

struct Number {
    key: &'static str,
    least: i32,
    most: i32,
}

impl Number {
    fn get(&self, attributes: &Attributes) -> Option<i32> {
        attributes.get(self.key)?.parse().ok().filter(|it| (self.least..=self.most).contains(it))
    }

    fn check(&self, attributes: &Attributes) -> Result<(), String> {
        match (attributes.get(self.key), self.get(attributes)) {
            (Some(value), None) => Err(format!("{}={value}: want {} to {}", self.key, self.least, self.most)),
            _ => Ok(()),
        }
    }
}
