//! Keeps the messages that an operator's command has freed, for the time in which it can be taken back. Pure.

use super::attributes::HOUR_MS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The first offset of each queue, by queue id.
pub type FirstOffsets = BTreeMap<i32, i64>;

/// A topic keeps its messages from these offsets on, as if a group stood there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    pub topic: String,
    pub from: FirstOffsets,
    /// Wall clock in ms.
    pub until: i64,
}

/// By topic, and by the end of their time. That end is a full hour, so repeated commands share an entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holds(BTreeMap<String, BTreeMap<i64, FirstOffsets>>);

impl Holds {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// From where on a topic's queues are held at `now_ms`.
    pub fn of(&self, topic: &str, now_ms: i64) -> FirstOffsets {
        let lasting = self.0.get(topic).into_iter().flat_map(|holds| holds.range(now_ms..));
        lasting.fold(FirstOffsets::new(), |mut first, (_, from)| {
            lower(&mut first, from);
            first
        })
    }

    pub fn has_expired(&self, now_ms: i64) -> bool {
        self.0.values().any(|holds| holds.range(..now_ms).next().is_some())
    }

    pub(super) fn add(&mut self, Hold { topic, from, until }: Hold) {
        let full_hour = until.saturating_add(HOUR_MS - 1) / HOUR_MS * HOUR_MS;
        lower(self.0.entry(topic).or_default().entry(full_hour).or_default(), &from);
    }

    pub(super) fn expire(&mut self, now_ms: i64) {
        self.0.retain(|_, holds| {
            holds.retain(|until, _| *until >= now_ms);
            !holds.is_empty()
        });
    }
}

/// Lowers each offset of `first` to that of `other`, and adds the queues that it lacks.
pub fn lower(first: &mut FirstOffsets, other: &FirstOffsets) {
    for (queue_id, offset) in other {
        first.entry(*queue_id).and_modify(|own| *own = *offset.min(own)).or_insert(*offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_hold_does_not_prolong_an_earlier_one() {
        let mut holds = Holds::default();
        for (from, until) in [([(0, 5)], HOUR_MS - 9), ([(1, 2)], HOUR_MS), ([(0, 7)], HOUR_MS + 1)] {
            holds.add(Hold { topic: "T".into(), from: from.into(), until });
        }
        assert_eq!(holds.of("T", HOUR_MS), [(0, 5), (1, 2)].into());
        assert_eq!(holds.of("T", HOUR_MS + 1), [(0, 7)].into());
        assert!(!holds.has_expired(HOUR_MS) && holds.has_expired(HOUR_MS + 1));
        holds.expire(2 * HOUR_MS + 1);
        assert!(holds.is_empty());
    }
}
