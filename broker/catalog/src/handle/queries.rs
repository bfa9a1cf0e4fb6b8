//! The questions about the progress that many operations ask. [`Catalog::read`] answers the others.

use super::Catalog;
use proto::body::TimerProgress;
use std::collections::{BTreeMap, BTreeSet};

impl Catalog {
    /// How far a group has consumed a queue.
    pub fn offset(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        self.read(|progress| progress.offsets().get(group, topic, queue_id))
    }

    pub fn offsets_of(&self, group: &str, topic: &str) -> BTreeMap<i32, i64> {
        self.read(|progress| progress.offsets().of(group, topic))
    }

    pub fn has_offsets(&self, group: &str, topic: &str) -> bool {
        self.read(|progress| progress.offsets().has(group, topic))
    }

    /// Whether a client may commit this offset: the table has it already, or has room for one more.
    pub fn has_room(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        self.read(|progress| progress.offsets().has_room(group, topic, queue_id))
    }

    /// Whether an operator has moved the group in this queue, and it has not begun to read there.
    pub fn is_reset(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        self.read(|progress| progress.offsets().is_reset(group, topic, queue_id))
    }

    /// The topics in which a group has offsets.
    pub fn topics_of(&self, group: &str) -> BTreeSet<String> {
        self.read(|progress| progress.offsets().topics_of(group))
    }

    /// The groups that have offsets in a topic.
    pub fn groups_of(&self, topic: &str) -> BTreeSet<String> {
        self.read(|progress| progress.offsets().groups_of(topic))
    }

    /// The next offset to deliver in the queue of a delay level.
    pub fn delay_offset(&self, level: i32) -> i64 {
        self.read(|progress| progress.delays().get(level))
    }

    /// Reads how far the timers are delivered.
    pub fn timers<T>(&self, read: impl FnOnce(&TimerProgress) -> T) -> T {
        self.read(|progress| read(progress.delays().timers()))
    }
}
