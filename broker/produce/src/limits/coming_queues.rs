//! Light queues that accepted messages name, and that do not exist yet. They count towards `maxLmqConsumeQueueNum`,
//! because a queue is made only when its first message is dispatched. Pure.

use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};

/// How long a name counts at most. Its message may be refused, rolled back or recalled.
const COUNTS_MS: Millis = 3_600_000;

/// The names, each with the time at which it was admitted.
#[derive(Debug, Default)]
pub(crate) struct ComingQueues(BTreeMap<String, Millis>);

impl ComingQueues {
    /// Admits all these names, or none. `room` is how many more queues the store may have than it has now.
    pub(crate) fn admit(
        &mut self,
        now: Millis,
        names: &BTreeSet<&str>,
        room: usize,
        exists: impl Fn(&str) -> bool,
    ) -> bool {
        self.0.retain(|name, since| now < *since + COUNTS_MS && !exists(name));
        let new: Vec<_> = names.iter().filter(|name| !self.0.contains_key(**name) && !exists(name)).collect();
        let fits = new.is_empty() || self.0.len() + new.len() <= room;
        if fits {
            self.0.extend(new.into_iter().map(|name| (name.to_string(), now)));
        }
        fits
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_counts_until_its_queue_exists_or_for_an_hour() {
        let mut coming = ComingQueues::default();
        assert!(!coming.admit(0, &["a", "b", "c"].into(), 2, |_| false));
        assert!(coming.admit(0, &["a", "b"].into(), 2, |_| false));
        assert!(coming.admit(0, &["b"].into(), 2, |_| false));
        assert!(!coming.admit(0, &["c"].into(), 1, |it| it == "a"));
        assert!(coming.admit(COUNTS_MS, &["c"].into(), 1, |it| it == "a"));
    }
}
