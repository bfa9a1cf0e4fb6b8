//! Since when the consumers that have left subscribed to their topics. A new group does not skip what came meanwhile.

use crate::limit::Limit;
use proto::Millis;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

/// Subscriptions in each of the two generations. Together they take some 4 MB.
const GENERATION: Limit<usize> = Limit { usual: 1 << 16, small: 4 };

/// The times of the subscriptions that have ended last, on the monotonic clock.
#[derive(Debug, Default)]
pub(super) struct Departed {
    newer: BTreeMap<u64, Millis>,
    older: BTreeMap<u64, Millis>,
}

impl Departed {
    pub(super) fn add(&mut self, group: &str, topic: &str, since: Millis) {
        let first = self.since(group, topic).map_or(since, |it| it.min(since));
        if self.newer.len() >= GENERATION.get() {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(key(group, topic), first);
    }

    pub(super) fn since(&self, group: &str, topic: &str) -> Option<Millis> {
        let key = key(group, topic);
        self.newer.get(&key).or_else(|| self.older.get(&key)).copied()
    }
}

/// Clients choose the names and their length. A collision only lets a group begin earlier.
fn key(group: &str, topic: &str) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one((group, topic))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_time_stays_until_two_generations_have_followed() {
        let mut departed = Departed::default();
        [5, 9].into_iter().for_each(|since| departed.add("g", "T", since));
        for (other, wanted) in [("a", Some(5)), ("b", None)] {
            (0..GENERATION.get()).for_each(|topic| departed.add(other, &topic.to_string(), 1));
            assert_eq!(departed.since("g", "T"), wanted);
        }
    }
}
