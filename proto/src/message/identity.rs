//! What a message and its repeat have in common. Pure.
//!
//! Clients give equal ids to different messages, so the id alone is not enough. Queue, time and address of the producer
//! do not count, because a client chooses them anew for each attempt.

use super::{Message, Record, body_crc};
use crate::light_queue::OFFSETS;
use crate::properties::{self, CLUSTER, MSG_REGION, NAME_END, REAL_QUEUE_ID, REAL_TOPIC, TIMER_OUT_MS, TRACE_ON};
use crate::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC};
use std::hash::BuildHasher;

/// The properties that brokers add.
const OF_BROKERS: [&str; 7] = [MSG_REGION, TRACE_ON, CLUSTER, REAL_TOPIC, REAL_QUEUE_ID, TIMER_OUT_MS, OFFSETS];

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

    /// Equal for equal identities. It does not read the body.
    pub fn fingerprint(&self, hasher: &impl BuildHasher) -> u64 {
        let rest = hasher.hash_one((self.topic, self.flag, self.reconsume_times, self.body_crc));
        // A sum, because the properties have no order.
        let given = properties::split(self.properties).filter(|it| is_given(it));
        given.map(|it| hasher.hash_one(it)).fold(rest, u64::wrapping_add)
    }
}

impl PartialEq for Identity<'_> {
    fn eq(&self, other: &Self) -> bool {
        let all = |it: &Self| {
            let properties: std::collections::BTreeMap<_, _> =
                properties::pairs(it.properties).filter(|it| !OF_BROKERS.contains(&it.0)).collect();
            (it.topic, it.flag, it.reconsume_times, properties, it.body)
        };
        all(self) == all(other)
    }
}

/// Whether this is a usable pair that no broker has added.
fn is_given(pair: &str) -> bool {
    let is_named = |name: &str| pair.as_bytes().get(name.len()) == Some(&(NAME_END as u8)) && pair.starts_with(name);
    !OF_BROKERS.into_iter().any(is_named) && properties::name_and_value(pair).is_some()
}

fn named_topic<'a>(stored: &'a str, text: &'a str) -> &'a str {
    match stored {
        SCHEDULE_TOPIC | TIMER_TOPIC | TRANS_HALF_TOPIC => properties::get(text, REAL_TOPIC).unwrap_or(stored),
        _ => stored,
    }
}
