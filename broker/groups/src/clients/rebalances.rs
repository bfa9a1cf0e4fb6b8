//! Merges the notifications about changes of consumer groups (request 40).
//!
//! Each change is news for every member. While a group of thousands starts, one notification for each change would be
//! millions. So the members hear of the first change at once, and of all that follow it together, after a pause.

use proto::Millis;
use std::collections::BTreeMap;

/// Minimum time between two notifications of a group, in ms.
const PAUSE: Millis = 100;
/// Members of a group that are notified in each millisecond of the pause, on average. Each of them then asks for the
/// list of all members.
const MEMBERS_PER_MS: usize = 10;

/// The groups whose members were notified a short time ago.
#[derive(Clone, Debug, Default)]
pub struct Rebalances(BTreeMap<String, Pause>);

#[derive(Clone, Debug)]
struct Pause {
    until: Millis,
    /// Whether the group has changed since its members were notified.
    changed: bool,
}

fn pause_of(members: usize) -> Millis {
    PAUSE.max((members / MEMBERS_PER_MS) as Millis)
}

impl Rebalances {
    /// A group of so many members has changed. True if they are to be notified now. Otherwise [`Rebalances::due`] names
    /// the group later.
    pub fn changed(&mut self, now: Millis, group: &str, members: usize) -> bool {
        if let Some(pause) = self.0.get_mut(group) {
            pause.changed = true;
            return false;
        }
        self.0.insert(group.to_owned(), Pause { until: now + pause_of(members), changed: false });
        true
    }

    /// The groups whose members are to be notified now.
    pub fn due(&mut self, now: Millis, members: impl Fn(&str) -> usize) -> Vec<String> {
        let mut due = Vec::new();
        self.0.retain(|group, pause| {
            if now < pause.until {
                return true;
            }
            let changed = std::mem::take(&mut pause.changed);
            if changed {
                pause.until = now + pause_of(members(group));
                due.push(group.clone());
            }
            changed
        });
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_change_is_told_at_once_and_those_after_it_together() {
        let mut it = Rebalances::default();
        assert!(it.changed(1000, "G", 1));
        assert!((0..5000).all(|_| !it.changed(1001, "G", 1)));
        assert!(it.changed(1001, "H", 1), "each group has a pause of its own");
        let size = |_: &str| 5000;
        assert_eq!(it.due(1099, size), Vec::<String>::new());
        assert_eq!(it.due(1101, size), ["G"]);
        // The group is large by now, so its next pause is longer.
        assert!(!it.changed(1300, "G", 5000));
        assert_eq!(it.due(1600, size), Vec::<String>::new());
        assert_eq!(it.due(1601, size), ["G"]);
        assert_eq!(it.due(2101, size), Vec::<String>::new());
        assert!(it.0.is_empty());
    }
}
