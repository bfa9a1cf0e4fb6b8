//! What a message and its repeat have in common. Pure.
//!
//! Clients give equal ids to different messages, so the id alone is not enough. Queue, time and address of the producer
//! do not count, because a client chooses them anew for each attempt.
//!
//! Two messages are *alike* if they agree in all that any master stores unchanged: RocketMQ's, or one of another
//! release. That includes the application's own properties, and those that let a message wait. They are *equal* if all
//! other properties of the producer agree too.

use super::{Message, Record, body_crc};
use crate::grpc::reserved::is_reserved;
use crate::light_queue::{LITE_TOPIC, OFFSETS};
use crate::properties::{self, CLUSTER, MSG_REGION, REAL_QUEUE_ID, REAL_TOPIC, TIMER_OUT_MS, TRACE_ON};
use crate::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC};
use std::collections::BTreeMap;
use std::hash::BuildHasher;

/// The reserved properties that any master stores as the producer has set them.
const UNCHANGED: [&str; 10] = [
    properties::UNIQ_KEY,
    properties::TAGS,
    properties::KEYS,
    properties::SHARDING_KEY,
    LITE_TOPIC,
    properties::DELAY,
    properties::TIMER_DELAY_SEC,
    properties::TIMER_DELAY_MS,
    properties::TIMER_DELIVER_MS,
    properties::TRANSACTION_PREPARED,
];
/// The properties that brokers add, and the one that only RocketMQ's keep.
const OF_BROKERS: [&str; 8] =
    [MSG_REGION, TRACE_ON, CLUSTER, REAL_TOPIC, REAL_QUEUE_ID, TIMER_OUT_MS, OFFSETS, properties::WAIT];

pub struct Identity<'a> {
    /// The topic that the producer has named, also if the message waits in another one.
    pub topic: &'a str,
    flag: i32,
    reconsume_times: i32,
    /// They contain the id.
    properties: &'a str,
    body: &'a [u8],
    body_crc: i32,
}

impl<'a> Identity<'a> {
    pub fn new(topic: &'a str, flag: i32, reconsume_times: i32, properties: &'a str, body: &'a [u8]) -> Identity<'a> {
        let (topic, body_crc) = (named_topic(topic, properties), body_crc(body));
        Identity { topic, flag, reconsume_times, properties, body, body_crc }
    }

    pub fn of_message(message: &'a Message) -> Identity<'a> {
        Identity::new(&message.topic, message.flag, message.reconsume_times, &message.properties, &message.body)
    }

    pub fn of_record(record: &Record<'a>) -> Identity<'a> {
        let Record { topic, flag, reconsume_times, properties, body, body_crc, .. } = *record;
        Identity { topic: named_topic(topic, properties), flag, reconsume_times, properties, body, body_crc }
    }

    /// The same for messages that are alike. It does not read the body.
    pub fn fingerprint(&self, hasher: &impl BuildHasher) -> u64 {
        let rest = hasher.hash_one((self.header(), self.body_crc));
        // A sum, because the properties have no order.
        self.unchanged().map(|pair| hasher.hash_one(pair)).fold(rest, u64::wrapping_add)
    }

    pub fn is_like(&self, other: &Identity<'_>) -> bool {
        let has_same_properties = || BTreeMap::from_iter(self.unchanged()) == BTreeMap::from_iter(other.unchanged());
        self.header() == other.header() && self.body == other.body && has_same_properties()
    }

    fn header(&self) -> (&'a str, i32, i32) {
        (self.topic, self.flag, self.reconsume_times)
    }

    fn unchanged(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        properties::pairs(self.properties).filter(|(name, _)| UNCHANGED.contains(name) || !is_reserved(name))
    }
}

impl PartialEq for Identity<'_> {
    fn eq(&self, other: &Self) -> bool {
        let given = |it: &Self| -> BTreeMap<_, _> {
            properties::pairs(it.properties).filter(|it| !OF_BROKERS.contains(&it.0)).collect()
        };
        self.is_like(other) && given(self) == given(other)
    }
}

fn named_topic<'a>(stored: &'a str, text: &'a str) -> &'a str {
    match stored {
        SCHEDULE_TOPIC | TIMER_TOPIC | TRANS_HALF_TOPIC => properties::get(text, REAL_TOPIC).unwrap_or(stored),
        _ => stored,
    }
}
