//! Counts the sends of a connection that look the same in the log. Pure.
//!
//! Java's producer keeps a message's id when an application sends the same object again, so two sends of one
//! millisecond may be *twins*. A master must not take the record of the first for a copy of the second. The sends of a
//! connection are stored in their order, so the master passes over as many records as a repeat has earlier twins. If
//! one of those was not stored, the send may be stored twice, but it is never dropped.

#![expect(clippy::disallowed_types, reason = "only for look-ups")]

use foldhash::quality::FixedState;
use proto::code::request;
use proto::message::Identity;
use proto::properties;
use proto::remoting::Frame;
use std::collections::HashMap;
use std::hash::BuildHasher;

/// A twin is recognized behind at least so many other sends. No client makes as many in a millisecond.
const REMEMBERED: usize = 400;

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

/// Covers what a master compares: the identity and the time of birth.
fn fingerprint(send: &Frame) -> u64 {
    let names = match send.code {
        request::SEND_MESSAGE => ["topic", "flag", "reconsumeTimes", "bornTimestamp", "properties"],
        _ => ["b", "h", "j", "g", "i"],
    };
    let [topic, flag, attempts, born, properties] = names.map(|name| send.ext.get(name).unwrap_or_default());
    // A batch gets a new id each time. Its body has the ids of its messages.
    let properties = if send.code == request::SEND_BATCH_MESSAGE { "" } else { properties };
    // A master changes these, so sends that differ only in them may look the same in its log.
    let properties = properties::retain(properties, |name| !properties::OF_DELIVERY.contains(&name));
    let number = |text: &str| text.parse().unwrap_or(0);
    let identity = Identity::new(topic, number(flag), number(attempts), &properties, &send.body);
    let hasher = FixedState::default();
    hasher.hash_one((identity.fingerprint(&hasher), born))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send(properties: &str, body: &'static str) -> Frame {
        Frame::request(request::SEND_MESSAGE_V2).with_ext("b", "T").with_ext("i", properties).with_body(body)
    }

    #[test]
    fn sends_are_twins_unless_a_master_tells_them_apart() {
        let mut twins = Twins::default();
        let sends = [("", "a"), ("", "b"), ("TAGS\u{1}x", "a"), ("color\u{1}red", "a"), ("DELAY\u{1}19", "a")];
        assert_eq!(sends.map(|(properties, body)| twins.count(&send(properties, body))), [0, 0, 0, 0, 1]);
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
