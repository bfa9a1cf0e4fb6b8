//! How far each group has consumed each queue. Only [`super::Progress::apply`] changes this table.

use super::pops::{PopChange, PopProgress};
use super::snapshot::{ByQueue, ResetQueues};
use crate::limit::Limit;
use proto::topic::split_key;
use std::collections::{BTreeMap, BTreeSet};

/// Offsets that clients may create. So many take half a gigabyte, here and on each slave.
pub(super) const MOST: Limit<usize> = Limit { usual: 4_000_000, small: 10_000 };
/// Bytes of all `topic@group`. With its offsets and pops the table has to stay below what a slave takes (256 MiB).
pub(super) const MOST_KEY_BYTES: Limit<usize> = Limit { usual: 64 << 20, small: 1 << 20 };

#[derive(Clone, Debug, Default)]
pub struct OffsetTable {
    /// No inner map is empty.
    table: ByQueue<Committed>,
    /// Group and topic of each key of `table`.
    by_group: BTreeSet<(Box<str>, Box<str>)>,
    /// Number of offsets in `table`.
    count: usize,
    /// Bytes of the keys of `table`.
    key_bytes: usize,
    resets: ResetQueues,
    pub(super) readers_revision: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Committed {
    pub(crate) offset: i64,
    /// Belongs to exactly this offset.
    pub(crate) popped: Option<Box<PopProgress>>,
    /// The [`super::Progress::revision`] of its last change.
    pub(super) revision: u64,
}

pub(super) fn key(topic: &str, group: &str) -> String {
    [topic, "@", group].concat()
}

impl OffsetTable {
    pub fn get(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        self.at(&key(topic, group), queue_id).map(|committed| committed.offset)
    }

    /// Whether a group has an offset in any queue of a topic.
    pub fn has(&self, group: &str, topic: &str) -> bool {
        self.table.contains_key(&key(topic, group))
    }

    /// What a group has committed in the queues of a topic.
    pub fn of(&self, group: &str, topic: &str) -> BTreeMap<i32, i64> {
        let queues = self.table.get(&key(topic, group)).into_iter().flatten();
        queues.map(|(queue_id, committed)| (*queue_id, committed.offset)).collect()
    }

    pub fn all(&self) -> ByQueue<i64> {
        self.collect(|committed| Some(committed.offset))
    }

    /// Whether an operator has moved the group in this queue, and it has not begun to read there.
    pub fn is_reset(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        // Every pull comes here, and resets are rare.
        !self.resets.is_empty() && self.is_reset_at(&key(topic, group), queue_id)
    }

    /// Whether the group has messages of this queue in flight.
    pub fn is_popped(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        self.popped_in(group, topic, queue_id).is_some()
    }

    pub fn popped_in(&self, group: &str, topic: &str, queue_id: i32) -> Option<&PopProgress> {
        self.at(&key(topic, group), queue_id)?.popped.as_deref()
    }

    /// Every queue that a group pops: topic, group, queue, offset and progress.
    pub fn popped(&self) -> impl Iterator<Item = (&str, &str, i32, i64, &PopProgress)> {
        self.entries().filter_map(|(key, queue_id, committed)| {
            let progress = committed.popped.as_deref()?;
            let (topic, group) = split_key(key)?;
            Some((topic, group, queue_id, committed.offset, progress))
        })
    }

    /// Whether a client may commit this offset: the table has it already, or has room for one more.
    pub fn has_room(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        (self.count < MOST.get() && self.key_bytes < MOST_KEY_BYTES.get()) || self.get(group, topic, queue_id).is_some()
    }

    pub fn is_half_full(&self) -> bool {
        self.count >= MOST.get() / 2 || self.key_bytes >= MOST_KEY_BYTES.get() / 2
    }

    pub fn groups_of(&self, topic: &str) -> BTreeSet<String> {
        let prefix = key(topic, "");
        let keys = self.table.range(prefix.clone()..).map(|(key, _)| key).take_while(|key| key.starts_with(&prefix));
        let of_topic = keys.filter_map(|key| split_key(key)).filter(|(named, _)| *named == topic);
        of_topic.map(|(_, group)| group.to_owned()).collect()
    }

    pub fn topics_of(&self, group: &str) -> BTreeSet<String> {
        self.each_topic_of(group).map(str::to_owned).collect()
    }

    /// Every topic of which a group has consumed anything.
    pub fn topics(&self) -> BTreeSet<String> {
        self.keys().filter_map(split_key).map(|(topic, _)| topic.to_owned()).collect()
    }

    fn each_topic_of(&self, group: &str) -> impl Iterator<Item = &str> {
        let from_group = self.by_group.range((group.into(), "".into())..);
        from_group.take_while(move |(named, _)| **named == *group).map(|(_, topic)| &**topic)
    }

    pub(crate) fn at(&self, key: &str, queue_id: i32) -> Option<&Committed> {
        self.table.get(key)?.get(&queue_id)
    }

    pub(crate) fn resets(&self) -> &ResetQueues {
        &self.resets
    }

    pub(super) fn is_reset_at(&self, key: &str, queue_id: i32) -> bool {
        self.resets.get(key).is_some_and(|queues| queues.contains(&queue_id))
    }

    pub(super) fn has_key(&self, key: &str) -> bool {
        self.table.contains_key(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.table.keys().map(String::as_str)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = (&str, i32, &Committed)> {
        self.table.iter().flat_map(|(key, queues)| queues.iter().map(move |(id, committed)| (&**key, *id, committed)))
    }

    pub(super) fn collect<T>(&self, value: impl Fn(&Committed) -> Option<T>) -> ByQueue<T> {
        let values = |queues: &BTreeMap<i32, Committed>| -> BTreeMap<i32, T> {
            queues.iter().filter_map(|(queue_id, committed)| Some((*queue_id, value(committed)?))).collect()
        };
        let all = self.table.iter().map(|(key, queues)| (key, values(queues)));
        all.filter(|(_, values)| !values.is_empty()).map(|(key, values)| (key.clone(), values)).collect()
    }

    pub(super) fn put(&mut self, key: &str, queue_id: i32, offset: i64, popped: Option<&PopChange>, revision: u64) {
        let queues = match self.table.get_mut(key) {
            Some(queues) => queues,
            None => {
                self.key_bytes += key.len();
                self.readers_revision += 1;
                self.by_group.extend(split_key(key).map(|(topic, group)| (group.into(), topic.into())));
                self.table.entry(key.to_owned()).or_default()
            }
        };
        self.count += usize::from(!queues.contains_key(&queue_id));
        let committed = queues.entry(queue_id).or_default();
        let popped = popped.and_then(|change| change.applied_to(committed.popped.take()));
        *committed = Committed { offset, popped, revision };
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.resets.remove(key);
        let Some(queues) = self.table.remove(key) else { return };
        self.count -= queues.len();
        self.key_bytes -= key.len();
        self.readers_revision += 1;
        if let Some((topic, group)) = split_key(key) {
            self.by_group.remove(&(group.into(), topic.into()));
        }
    }

    pub(super) fn set_reset(&mut self, key: &str, queue_id: i32, is_pending: bool) {
        let queues = self.resets.entry(key.to_owned()).or_default();
        match is_pending {
            true => queues.insert(queue_id),
            false => queues.remove(&queue_id),
        };
        if queues.is_empty() {
            self.resets.remove(key);
        }
    }

    pub(super) fn set_resets(&mut self, resets: ResetQueues) {
        self.resets = resets;
    }
}
