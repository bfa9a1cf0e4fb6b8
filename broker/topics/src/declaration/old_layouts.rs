//! Finds out when a set has something to record about the old layouts of FIFO topics. A topic whose groups have all
//! finished them costs nothing but a rare sweep.

use super::own_queues::OwnQueues;
use catalog::Settings;
use catalog::declaration::layout::Queues;
use catalog::declaration::{Key, Kind};
use groups::is_reader;
use proto::Millis;
use queues::Replica;
use std::collections::BTreeSet;

/// Time between two searches for old layouts whose messages have expired.
const SWEEP_INTERVAL: Millis = 30_000;

#[derive(Default)]
pub(super) struct OldLayouts {
    /// Topics with a layout that this set has yet to close.
    open: BTreeSet<Key>,
    /// The other topics with old layouts.
    closed: BTreeSet<Key>,
    /// Each topic and group that may have a layout to finish here.
    unfinished: BTreeSet<(String, String)>,
    swept_at: Millis,
}

impl OldLayouts {
    /// Call this for each topic and group that was reconciled.
    pub(super) fn watch(&mut self, replica: &Replica, settings: &Settings, key: &Key) {
        let changed = |name: &str| settings.declaration.topic(name).filter(|topic| topic.has_old_layouts());
        let name = || key.name.to_string();
        if key.kind == Kind::Group {
            let topics = replica.catalog.topics_of(&key.name).into_iter().filter(|topic| changed(topic).is_some());
            self.unfinished.extend(topics.map(|topic| (topic, name())));
        } else if let Some(topic) = changed(&key.name) {
            let has_to_close = topic.has_to_close(&replica.config.broker_name);
            if has_to_close { &mut self.open } else { &mut self.closed }.insert(key.clone());
            self.unfinished.extend(replica.catalog.groups_of(&key.name).into_iter().map(|group| (name(), group)));
        }
    }

    /// The entries that have to be reconciled again.
    pub(super) fn due(&mut self, replica: &Replica, settings: &Settings, now: Millis) -> BTreeSet<Key> {
        let mut due = std::mem::take(&mut self.open);
        if now >= self.swept_at + SWEEP_INTERVAL {
            self.swept_at = now;
            due.append(&mut self.closed);
        }
        let queues = OwnQueues::new(replica, settings);
        self.unfinished.retain(|(topic, group)| {
            let next = settings.declaration.unfinished(topic, &replica.config.broker_name, group).next();
            let Some((_, ends)) = next.filter(|_| is_reader(replica, settings, group)) else { return false };
            if queues.has_reached(group, topic, ends) {
                let has_entry = queues.has_entry(group);
                due.insert(if has_entry { Key::new(Kind::Group, group) } else { Key::new(Kind::Topic, topic) });
            }
            true
        });
        due
    }
}
