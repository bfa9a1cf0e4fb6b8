//! Resets of consumer offsets that have not taken effect yet: the queues in which an operator has moved a group, and in
//! which the group has not begun to read at its new offset.
//!
//! The table is a part of [`super::OffsetTable`], which has the offsets and numbers the changes. Slaves always get it
//! as a whole, because it is small.

use std::collections::{BTreeMap, BTreeSet};

/// `topic@group` → queues. No set is empty.
pub type ResetQueues = BTreeMap<String, BTreeSet<i32>>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResetTable {
    queues: ResetQueues,
    /// Sequence of the last change.
    changed: u64,
}

impl ResetTable {
    pub(super) fn new(queues: ResetQueues) -> ResetTable {
        ResetTable { queues, changed: 0 }
    }

    pub(super) fn queues(&self) -> &ResetQueues {
        &self.queues
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty()
    }

    pub(super) fn has(&self, key: &str, queue_id: i32) -> bool {
        self.queues.get(key).is_some_and(|it| it.contains(&queue_id))
    }

    pub(super) fn add(&mut self, key: String, queue_id: i32, sequence: u64) {
        self.queues.entry(key).or_default().insert(queue_id);
        self.changed = sequence;
    }

    pub(super) fn end(&mut self, key: &str, queue_id: i32, sequence: u64) {
        if let Some(queues) = self.queues.get_mut(key) {
            queues.remove(&queue_id);
            if queues.is_empty() {
                self.queues.remove(key);
            }
            self.changed = sequence;
        }
    }

    pub(super) fn replace(&mut self, queues: ResetQueues, sequence: u64) {
        (self.queues, self.changed) = (queues, sequence);
    }

    pub(super) fn retain(&mut self, stays: impl Fn(&str) -> bool) {
        self.queues.retain(|key, _| stays(key));
    }

    /// The table if it changed after `sequence`. Without `sequence` the slave's table is replaced as a whole, and needs
    /// this one unless it is empty.
    pub(super) fn newer_than(&self, sequence: Option<u64>) -> Option<ResetQueues> {
        let is_newer = sequence.map_or(!self.queues.is_empty(), |it| it < self.changed);
        is_newer.then(|| self.queues.clone())
    }
}
