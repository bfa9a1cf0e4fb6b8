//! Counts the sends of a connection that look the same in the log. Pure.
//!
//! Java's producer keeps a message's id when an application sends the same object again, so two sends of one
//! millisecond may be *twins*. A search for the second one must not find the record of the first. The sends of a
//! connection are stored in their order, so the search passes over as many records as the send has earlier twins. If
//! one of those was not stored, the send may be stored twice, but it is never dropped.

use proto::code::request;
use proto::message::body_crc;
use proto::properties;
use proto::remoting::Frame;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// A twin is recognized behind at least so many other sends. No client makes as many in a millisecond.
const REMEMBERED: usize = 400;

/// Properties that an application sets, and that a search compares beside the id.
pub const DISTINGUISHING: [&str; 2] = [properties::TAGS, properties::KEYS];

/// How often each fingerprint has come.
#[derive(Default)]
pub struct Twins {
    newer: HashMap<u64, u32>,
    older: HashMap<u64, u32>,
}

impl Twins {
    /// Call this for each send, in their order. Returns the number of its earlier twins.
    pub fn count(&mut self, send: &Frame) -> u32 {
        if self.newer.len() >= REMEMBERED {
            std::mem::swap(&mut self.newer, &mut self.older);
            self.newer.clear();
        }
        let fingerprint = fingerprint(send);
        let count = self.newer.entry(fingerprint).or_insert_with(|| self.older.get(&fingerprint).copied().unwrap_or(0));
        std::mem::replace(count, count.saturating_add(1))
    }
}

/// Covers what a search compares, and nothing else. The body of a batch has the ids of its messages.
fn fingerprint(send: &Frame) -> u64 {
    let names = match send.code {
        request::SEND_MESSAGE => ["topic", "queueId", "bornTimestamp", "properties"],
        _ => ["b", "e", "g", "i"],
    };
    let [topic, queue_id, born, text] = names.map(|name| send.ext.get(name).unwrap_or_default());
    let property = |name| properties::get(text, name);
    let id = property(properties::UNIQ_KEY).filter(|_| send.code != request::SEND_BATCH_MESSAGE);
    let mut hasher = DefaultHasher::new();
    (topic, queue_id, born, id, DISTINGUISHING.map(property), body_crc(&send.body)).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(properties: &str, body: &'static str) -> Frame {
        Frame::request(request::SEND_MESSAGE_V2).with_ext("b", "T").with_ext("i", properties).with_body(body)
    }

    #[test]
    fn sends_are_twins_unless_a_search_tells_them_apart() {
        let mut twins = Twins::default();
        let sends = [("", "a"), ("", "b"), ("TAGS\u{1}x", "a"), ("color\u{1}red", "a"), ("", "a")];
        assert_eq!(sends.map(|(properties, body)| twins.count(&send(properties, body))), [0, 0, 0, 1, 2]);
    }

    #[test]
    fn twins_are_counted_among_other_sends_in_bounded_memory() {
        let mut twins = Twins::default();
        for round in 0..5 {
            assert_eq!(twins.count(&send("", "twin")), round);
            (0..REMEMBERED - 1).for_each(|born| _ = twins.count(&send("", "").with_ext("g", format!("{round}{born}"))));
        }
        assert!(twins.newer.len() + twins.older.len() <= 2 * REMEMBERED);
    }
}
