//! The groups that have only just begun to read a topic here.

use proto::Millis;
use std::collections::BTreeMap;

/// How long a group counts as new for other broker sets, which its consumers ask at about the same time. If this were
/// longer than the time for which a new group looks back, the group could skip there what was sent after it began here.
const NEW_FOR: Millis = 120_000;

/// Groups that have begun here, by `topic@group`, and when, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct NewGroups(BTreeMap<(String, String), Millis>);

impl NewGroups {
    pub(crate) fn begins(&mut self, now: Millis, topic: &str, group: &str) {
        self.0.retain(|_, begun| *begun + NEW_FOR > now);
        self.0.insert((topic.to_owned(), group.to_owned()), now);
    }

    pub(crate) fn is_new(&self, now: Millis, topic: &str, group: &str) -> bool {
        self.0.get(&(topic.to_owned(), group.to_owned())).is_some_and(|begun| *begun + NEW_FOR > now)
    }
}
