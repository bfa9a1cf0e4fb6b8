//! How far each group has consumed each queue, and how far delay levels and timers are delivered.
//!
//! Each change gets the next number of a sequence, so that a slave can ask for newer changes only. A removal leaves no
//! entry to send. It sets `removed_at`, and a slave with an older number gets the whole table.
//!
//! The offset of a queue that a group pops may have a [`PopProgress`], which belongs to exactly this offset.

use super::delays::DelayTable;
use super::resets::{ResetQueues, ResetTable};
use crate::limit::Limit;
use crate::waiting::pop::progress::PopProgress;
use proto::body::{ConsumerOffsetTable, DataVersion, DelayOffsetTable, TimerProgress};
use proto::topic::{is_brokers_group, split_key};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Commits per step of the table's DataVersion (`consumerOffsetUpdateVersionStep`).
const VERSION_STEP: u64 = 500;
const SEPARATOR: char = '@';
/// In GET_ALL_CONSUMER_OFFSET (43): answer with an [`OffsetFile`]. RocketMQ's brokers ignore this.
pub const WITH_POPS: &str = "batonWithPops";
/// Offsets that clients may create. So many take half a gigabyte, here and on each slave.
const MOST: Limit<usize> = Limit { usual: 4_000_000, small: 10_000 };
/// Bytes of all `topic@group`. With its offsets and pops the table has to stay below what a slave takes (256 MiB).
const MOST_KEY_BYTES: Limit<usize> = Limit { usual: 64 << 20, small: 1 << 20 };
/// Changes to remember. Slaves ask for the newest ones 20 times a second.
const MOST_RECENT: Limit<usize> = Limit { usual: 65_536, small: 4 };

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetTable {
    pub version: DataVersion,
    /// `topic@group` → queue → offset. No inner map is empty.
    table: BTreeMap<String, BTreeMap<i32, Committed>>,
    /// Group and topic of each key of `table`.
    by_group: BTreeSet<(Box<str>, Box<str>)>,
    /// Number of offsets in `table`.
    count: usize,
    /// Bytes of the keys of `table`.
    key_bytes: usize,
    /// The last changes of `table`, oldest first: sequence, `topic@group` and queue.
    recent: VecDeque<(u64, String, i32)>,
    /// Sequence of the newest change that `recent` has no more.
    forgotten: u64,
    resets: ResetTable,
    delays: DelayTable,
    /// Grows with every change.
    sequence: u64,
    /// Sequence of the last removal.
    removed_at: u64,
}

/// Where a group reads a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// Where it wants to.
    Asked,
    /// Where it wants to, and this is where an operator has moved it. The reset has taken effect.
    Reset,
    /// Where an operator has moved it. The group does not know that yet.
    Moved(i64),
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Committed {
    offset: i64,
    popped: Option<Box<PopProgress>>,
    changed: u64,
}

/// `topic@group` → queue → value.
pub type ByQueue<T> = BTreeMap<String, BTreeMap<i32, T>>;

/// The content of `consumerOffset.json`. RocketMQ's brokers ignore `pop_table` and `reset_queues`, and
/// write the file without them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OffsetFile {
    pub data_version: DataVersion,
    pub offset_table: ByQueue<i64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pop_table: ByQueue<PopProgress>,
    /// The queues in which an operator has moved the group, and in which it has not begun to read there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reset_queues: ResetQueues,
    /// Where RocketMQ keeps the offsets of groups named `%LMQ%…`, by `topic@group`. Baton has them in `offset_table`.
    #[serde(skip_serializing)]
    pub lmq_offset_table: BTreeMap<String, i64>,
}

fn key(topic: &str, group: &str) -> String {
    format!("{topic}{SEPARATOR}{group}")
}

impl OffsetTable {
    pub fn from_file(mut file: OffsetFile) -> OffsetTable {
        for (key, offset) in file.lmq_offset_table {
            file.offset_table.entry(key).or_default().insert(0, offset);
        }
        let resets = ResetTable::new(file.reset_queues);
        let mut this = OffsetTable { version: file.data_version, resets, ..Default::default() };
        this.merge(file.offset_table, file.pop_table);
        this
    }

    pub fn to_file(&self) -> OffsetFile {
        OffsetFile {
            data_version: self.version,
            offset_table: self.newer_than(None),
            pop_table: self.popped_newer_than(None),
            reset_queues: self.resets.queues().clone(),
            lmq_offset_table: BTreeMap::new(),
        }
    }

    /// The table as RocketMQ's slaves get it.
    pub fn to_java(&self) -> ConsumerOffsetTable {
        ConsumerOffsetTable { data_version: self.version, offset_table: self.newer_than(None) }
    }

    pub fn with_delays(self, file: DelayOffsetTable) -> OffsetTable {
        OffsetTable { delays: DelayTable::from_file(file), ..self }
    }

    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    pub fn get(&self, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
        self.at(&key(topic, group), queue_id)
    }

    /// Whether a group has an offset in any queue of a topic.
    pub fn has(&self, group: &str, topic: &str) -> bool {
        self.table.contains_key(&key(topic, group))
    }

    /// What a group has committed in the queues of a topic.
    pub fn of(&self, group: &str, topic: &str) -> BTreeMap<i32, i64> {
        let queues = self.table.get(&key(topic, group)).into_iter().flatten();
        queues.map(|(queue_id, it)| (*queue_id, it.offset)).collect()
    }

    fn at(&self, key: &str, queue_id: i32) -> Option<i64> {
        self.table.get(key)?.get(&queue_id).map(|it| it.offset)
    }

    /// Stores an offset. It may be lower than before. Returns whether anything changed.
    ///
    /// After a reset other offsets are ignored until the group begins at the new one. Its consumers go on committing
    /// what they read before they heard of the reset. The new offset ends the reset, so pass it only if the group reads
    /// there.
    pub fn commit(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let key = key(topic, group);
        if self.resets.has(&key, queue_id) {
            return self.at(&key, queue_id) == Some(offset) && self.end_reset(&key, queue_id);
        }
        let is_known = self.at(&key, queue_id) == Some(offset);
        !is_known && self.put(key, queue_id, offset, None)
    }

    /// Moves a group. It learns of this with its next pull or pop.
    pub fn reset(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) {
        self.reset_key(key(topic, group), queue_id, offset);
    }

    fn reset_key(&mut self, key: String, queue_id: i32, offset: i64) {
        self.put(key.clone(), queue_id, offset, None);
        self.sequence += 1;
        self.resets.add(key, queue_id, self.sequence);
    }

    /// Whether an operator has moved the group in this queue, and it has not begun to read there.
    pub fn is_reset(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        !self.resets.is_empty() && self.resets.has(&key(topic, group), queue_id)
    }

    /// Where a group that wants to read at `offset` has to read.
    pub fn read_from(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) -> ReadFrom {
        // Every pull comes here, and resets are rare.
        if self.resets.is_empty() {
            return ReadFrom::Asked;
        }
        let key = key(topic, group);
        match self.at(&key, queue_id).filter(|_| self.resets.has(&key, queue_id)) {
            None => ReadFrom::Asked,
            Some(moved) if moved != offset => ReadFrom::Moved(moved),
            Some(_) => {
                self.end_reset(&key, queue_id);
                ReadFrom::Reset
            }
        }
    }

    fn end_reset(&mut self, key: &str, queue_id: i32) -> bool {
        self.sequence += 1;
        self.resets.end(key, queue_id, self.sequence);
        true
    }

    /// Stores the offset of a group that pops the queue, and what else its successor needs.
    pub fn commit_popped(
        &mut self,
        group: &str,
        topic: &str,
        queue_id: i32,
        offset: i64,
        popped: Option<PopProgress>,
    ) -> bool {
        let key = key(topic, group);
        // A pop begins anew at an offset that others have set.
        if self.resets.has(&key, queue_id) {
            self.end_reset(&key, queue_id);
        }
        self.put(key, queue_id, offset, popped)
    }

    fn put(&mut self, key: String, queue_id: i32, offset: i64, popped: Option<PopProgress>) -> bool {
        let known = self.table.get(&key).and_then(|it| it.get(&queue_id));
        if known.is_some_and(|it| it.offset == offset && it.popped.as_deref() == popped.as_ref()) {
            return false;
        }
        self.sequence += 1;
        if self.recent.len() == MOST_RECENT.get() {
            self.forgotten = self.recent.pop_front().map_or(0, |it| it.0);
        }
        self.recent.push_back((self.sequence, key.clone(), queue_id));
        let committed = Committed { offset, popped: popped.map(Box::new), changed: self.sequence };
        if !self.table.contains_key(&key) {
            self.key_bytes += key.len();
            self.by_group.extend(split_key(&key).map(|(topic, group)| (group.into(), topic.into())));
        }
        self.count += usize::from(self.table.entry(key).or_default().insert(queue_id, committed).is_none());
        true
    }

    /// Every queue that a group pops: topic, group, queue, offset and progress.
    pub fn popped(&self) -> impl Iterator<Item = (&str, &str, i32, i64, &PopProgress)> {
        let queues = self.table.iter().filter_map(|(key, queues)| Some((split_key(key)?, queues)));
        queues.flat_map(|((topic, group), queues)| {
            queues.iter().filter_map(move |(id, it)| Some((topic, group, *id, it.offset, it.popped.as_deref()?)))
        })
    }

    /// Whether a client may commit this offset: the table has it already, or has room for one more.
    pub fn has_room(&self, group: &str, topic: &str, queue_id: i32) -> bool {
        (self.count < MOST.get() && self.key_bytes < MOST_KEY_BYTES.get()) || self.get(group, topic, queue_id).is_some()
    }

    pub fn is_half_full(&self) -> bool {
        self.count >= MOST.get() / 2 || self.key_bytes >= MOST_KEY_BYTES.get() / 2
    }

    /// Whether enough was committed since `at_sequence` for a new DataVersion.
    pub fn due_for_version(&self, at_sequence: u64) -> bool {
        self.sequence >= at_sequence + VERSION_STEP
    }

    /// The offsets that changed after `sequence`. The whole table without a `sequence`, or if something was removed
    /// since.
    pub fn newer_than(&self, sequence: Option<u64>) -> ByQueue<i64> {
        self.changed_after(sequence, |it| Some(it.offset))
    }

    /// The progress that belongs to [`OffsetTable::newer_than`], for queues that have one.
    pub fn popped_newer_than(&self, sequence: Option<u64>) -> ByQueue<PopProgress> {
        self.changed_after(sequence, |it| it.popped.as_deref().cloned())
    }

    fn changed_after<T>(&self, sequence: Option<u64>, value: impl Fn(&Committed) -> Option<T>) -> ByQueue<T> {
        let after = sequence.filter(|it| *it >= self.removed_at).unwrap_or(0);
        // All pulls wait meanwhile, so do not look at the whole table for a few changes.
        if after > 0 && after >= self.forgotten {
            let mut newer = ByQueue::new();
            for (_, key, queue_id) in self.recent.iter().rev().take_while(|it| it.0 > after) {
                if let Some(value) = self.table.get(key).and_then(|it| it.get(queue_id)).and_then(&value) {
                    newer.entry(key.clone()).or_default().insert(*queue_id, value);
                }
            }
            return newer;
        }
        let newer = |queues: &BTreeMap<i32, Committed>| -> BTreeMap<i32, T> {
            let newer = queues.iter().filter(|(_, it)| after == 0 || it.changed > after);
            newer.filter_map(|(id, it)| Some((*id, value(it)?))).collect()
        };
        self.table.iter().map(|(key, queues)| (key.clone(), newer(queues))).filter(|(_, it)| !it.is_empty()).collect()
    }

    /// Whether [`OffsetTable::newer_than`] answers with the whole table.
    pub fn is_whole(&self, sequence: Option<u64>) -> bool {
        sequence.is_none_or(|it| it < self.removed_at || it == 0)
    }

    pub fn merge(&mut self, offsets: ByQueue<i64>, mut popped: ByQueue<PopProgress>) {
        for (key, queues) in offsets {
            let mut popped = popped.remove(&key).unwrap_or_default();
            for (queue_id, offset) in queues {
                self.put(key.clone(), queue_id, offset, popped.remove(&queue_id));
            }
        }
    }

    /// Takes the offsets and pops that are further than this table's, and returns how many there were. A queue in which
    /// an operator has moved the group keeps its offset.
    pub fn advance(&mut self, offsets: ByQueue<i64>, mut popped: ByQueue<PopProgress>) -> usize {
        let mut taken = 0;
        for (key, queues) in offsets {
            let mut popped = popped.remove(&key).unwrap_or_default();
            for (queue_id, offset) in queues {
                let own = self.table.get(&key).and_then(|it| it.get(&queue_id));
                // The other table may wait for acknowledgements that only this one has got.
                let done = own.map_or(0, |it| it.offset);
                let (offset, popped) = popped.remove(&queue_id).map_or((offset, None), |it| it.above(done));
                let own = own.map(|it| (it.offset, it.popped.as_ref().map(|it| it.next)));
                if own < Some((offset, popped.as_ref().map(|it| it.next))) && !self.resets.has(&key, queue_id) {
                    taken += usize::from(self.put(key.clone(), queue_id, offset, popped));
                }
            }
        }
        taken
    }

    pub fn replace(&mut self, offsets: ByQueue<i64>, popped: ByQueue<PopProgress>) {
        self.table.clear();
        self.by_group.clear();
        (self.count, self.key_bytes) = (0, 0);
        self.sequence += 1;
        self.removed_at = self.sequence;
        self.resets.replace(ResetQueues::new(), self.sequence);
        self.merge(offsets, popped);
    }

    /// The queues whose resets have not taken effect, if a slave that gets [`OffsetTable::newer_than`] needs them.
    pub fn resets_newer_than(&self, sequence: Option<u64>) -> Option<ResetQueues> {
        self.resets.newer_than(sequence.filter(|_| !self.is_whole(sequence)))
    }

    pub fn replace_resets(&mut self, queues: ResetQueues) {
        self.sequence += 1;
        self.resets.replace(queues, self.sequence);
    }

    pub fn remove_topic(&mut self, topic: &str) {
        self.remove(|of_topic, _| of_topic == topic);
    }

    pub fn remove_group(&mut self, group: &str) {
        self.remove(|_, of_group| of_group == group);
    }

    /// Removes the offsets for whose topic and group `gone` is true. Slaves get the whole table afterwards.
    pub fn remove(&mut self, gone: impl Fn(&str, &str) -> bool) {
        let before = self.table.len();
        let stays = |key: &str| !split_key(key).is_some_and(|(topic, group)| gone(topic, group));
        self.table.retain(|key, _| stays(key));
        self.resets.retain(stays);
        if self.table.len() != before {
            self.by_group.retain(|(group, topic)| !gone(topic, group));
            self.count = self.table.values().map(BTreeMap::len).sum();
            self.key_bytes = self.table.keys().map(String::len).sum();
            self.sequence += 1;
            self.removed_at = self.sequence;
        }
    }

    /// S13: lowers offsets to what their queues had at the promotion. `limit` answers that for topic, queue and offset.
    /// Offsets that changed after `sequence` stay. Returns the changes as (topic@group, queue, from, to).
    ///
    /// For consumers each change counts as a reset. A running one would otherwise go on at its own offset, and skip
    /// messages.
    pub fn clamp(&mut self, sequence: u64, limit: impl Fn(&str, i32, i64) -> i64) -> Vec<(String, i32, i64, i64)> {
        let mut clamped = Vec::new();
        for (key, queues) in &self.table {
            let topic = split_key(key).map_or(key.as_str(), |(topic, _)| topic);
            for (queue_id, committed) in queues.iter().filter(|it| it.1.changed <= sequence) {
                let limit = limit(topic, *queue_id, committed.offset);
                if committed.offset > limit {
                    clamped.push((key.clone(), *queue_id, committed.offset, limit));
                }
            }
        }
        for (key, queue_id, _, to) in &clamped {
            match split_key(key).is_some_and(|it| is_brokers_group(it.1)) {
                true => _ = self.put(key.clone(), *queue_id, *to, None),
                false => self.reset_key(key.clone(), *queue_id, *to),
            }
        }
        self.clamp_popped(sequence, limit);
        clamped
    }

    /// What was popped beyond the end of a queue was never confirmed, so other messages are in its place.
    fn clamp_popped(&mut self, sequence: u64, limit: impl Fn(&str, i32, i64) -> i64) {
        let mut cut = Vec::new();
        for (key, queues) in &self.table {
            let topic = split_key(key).map_or(key.as_str(), |(topic, _)| topic);
            for (queue_id, it) in queues.iter().filter(|it| it.1.changed <= sequence) {
                let Some(popped) = it.popped.as_deref() else { continue };
                let limit = limit(topic, *queue_id, popped.next);
                if popped.next > limit {
                    let mut popped = popped.clone();
                    popped.cut(limit);
                    cut.push((key.clone(), *queue_id, it.offset, popped));
                }
            }
        }
        for (key, queue_id, offset, popped) in cut {
            self.put(key, queue_id, offset, Some(popped));
        }
    }

    // ---- delay levels

    pub fn delays(&self) -> &DelayTable {
        &self.delays
    }

    pub fn delays_version(&mut self) -> &mut DataVersion {
        &mut self.delays.version
    }

    /// Everything of a level below `offset` is delivered and confirmed. A lower `offset` than before is a late report
    /// and changes nothing.
    pub fn delivered(&mut self, level: i32, offset: i64) {
        if offset > self.delays.get(level) {
            self.put_delay(level, offset);
        }
    }

    /// A level's queue ends at `end`, below what was delivered. Lowers the delivered offset, so that the next messages
    /// are not skipped.
    pub fn clamp_delay(&mut self, level: i32, end: i64) {
        if end < self.delays.get(level) {
            self.put_delay(level, end);
        }
    }

    fn put_delay(&mut self, level: i32, offset: i64) {
        self.sequence += 1;
        self.delays.put(level, offset, self.sequence);
    }

    /// Changes how far the timers are delivered.
    pub fn change_timers(&mut self, change: impl FnOnce(&mut TimerProgress)) {
        self.sequence += 1;
        self.delays.change_timers(change, self.sequence);
    }

    /// The delay levels' table if it changed after `sequence`, as [`OffsetTable::newer_than`].
    pub fn delays_newer_than(&self, sequence: Option<u64>) -> Option<DelayOffsetTable> {
        self.delays.newer_than(sequence)
    }

    pub fn replace_delays(&mut self, file: DelayOffsetTable) {
        if self.delays.to_file() != file {
            self.sequence += 1;
            self.delays.replace(file, self.sequence);
        }
    }

    pub fn groups_of(&self, topic: &str) -> BTreeSet<String> {
        let prefix = key(topic, "");
        let keys = self.table.range(prefix.clone()..).map(|it| it.0).take_while(|it| it.starts_with(&prefix));
        keys.filter_map(|it| split_key(it)).filter(|it| it.0 == topic).map(|it| it.1.to_owned()).collect()
    }

    pub fn topics_of(&self, group: &str) -> BTreeSet<String> {
        self.each_topic_of(group).map(str::to_owned).collect()
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.each_topic_of(group).next().is_some()
    }

    fn each_topic_of(&self, group: &str) -> impl Iterator<Item = &str> {
        self.by_group.range((group.into(), "".into())..).take_while(move |it| *it.0 == *group).map(|it| &*it.1)
    }

    /// Every topic of which a group has consumed anything.
    pub fn topics(&self) -> BTreeSet<String> {
        self.table.keys().filter_map(|it| split_key(it)).map(|(topic, _)| topic.to_owned()).collect()
    }
}

#[cfg(test)]
mod tests;
