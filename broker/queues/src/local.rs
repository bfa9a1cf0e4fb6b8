//! Reads only the log of this replica, and so misses what is in packs. That is right for system topics and light
//! queues, which have no packs, and for questions about the log itself.

use crate::{LogOffset, Queue, Queues};
use proto::Offset;
use proto::queue_entry::QueueEntry;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use store::{FoundByKey, GetResult, LogSlice, Store, StoreError};

/// Entries in one read, if a queue goes on with blank slots.
const BLANK_BATCH: i64 = 4_096;
/// So many runs of so many entries give the mean size of a queue's messages.
const SAMPLES: i64 = 8;
const SAMPLE_ENTRIES: i64 = 32;

impl Queues {
    pub fn local_ids(&self, topic: &str) -> Vec<i32> {
        self.store.queues_with_messages(topic)
    }

    /// Where a topic's queues end once they have all that is appended. A new master may have yet to confirm that.
    pub fn local_appended_ends(&self, topic: &str) -> BTreeMap<i32, i64> {
        self.store.queue_ends_of(topic)
    }

    /// The topics with messages whose names begin with `prefix`.
    pub fn local_topics(&self, prefix: &str) -> Vec<Arc<str>> {
        self.store.topics_with_messages(prefix)
    }

    /// The number of [`Queues::local_topics`].
    pub fn local_topic_count(&self, prefix: &str) -> usize {
        self.store.count_topics(prefix)
    }

    /// Each queue that has files, as its topic and id.
    pub fn local_queues(&self) -> Vec<(Arc<str>, i32)> {
        self.store.queues()
    }

    /// See [`Store::query`]. The older messages come from [`Queues::packed_by_key`].
    pub fn local_by_key(
        &self,
        topic: &str,
        key: &str,
        max_messages: usize,
        max_bytes: usize,
        times: RangeInclusive<i64>,
    ) -> Result<FoundByKey, StoreError> {
        self.store.query(topic, key, max_messages, max_bytes, times)
    }
}

impl Queue<'_> {
    pub fn local_bounds(self) -> Option<(i64, i64)> {
        self.queues.store.queue_bounds(self.topic, self.id)
    }

    /// See [`Store::known_bounds`].
    pub fn local_known_bounds(self) -> (i64, i64) {
        self.queues.store.known_bounds(self.topic, self.id)
    }

    /// See [`Store::entries`].
    pub fn local_entries(self, offset: i64, count: i64) -> Result<Vec<QueueEntry>, StoreError> {
        self.queues.store.entries(self.topic, self.id, offset, count)
    }

    /// The record of the entry at `offset`. See [`Store::waiting_record`].
    pub fn local_record(self, offset: i64, entry: &QueueEntry) -> Result<Option<LogSlice>, StoreError> {
        self.queues.store.waiting_record((self.topic, self.id, offset), entry)
    }

    /// Reads one message from `offset` on.
    pub fn local_next(self, offset: i64) -> GetResult {
        self.queues.store.get(self.topic, self.id, offset, 1, usize::MAX, &|_| true)
    }

    /// The store time of a message, in ms since 1970.
    pub fn local_time(self, offset: i64) -> Option<i64> {
        self.queues.store.store_time(self.topic, self.id, offset)
    }

    /// Estimates the bytes of a queue's messages in the log, from an offset on.
    pub fn local_bytes(self, from: i64) -> u64 {
        let (min, end) = self.local_bounds().map_or((0, 0), |(min, end)| (min.max(from), end));
        let step = ((end - min) / SAMPLES).max(SAMPLE_ENTRIES);
        let starts = (min..end).step_by(step as usize);
        let entries = starts.flat_map(|at| self.local_entries(at, SAMPLE_ENTRIES).unwrap_or_default());
        let sizes: Vec<_> = entries.map(|it| if it.is_pre_blank() { 0 } else { it.size.max(0) as u128 }).collect();
        (sizes.iter().sum::<u128>() * (end - min).max(0) as u128 / sizes.len().max(1) as u128) as u64
    }

    pub fn local_offset_by_time(self, time: i64) -> i64 {
        self.queues.store.offset_by_time(self.topic, self.id, time)
    }

    /// The offset of the first message that the log has at `position` or later.
    pub fn local_offset_from(self, position: LogOffset) -> Result<i64, StoreError> {
        first_from(&self.queues.store, self.topic, self.id, position.0)
    }

    /// Where the log has the first message from `offset` on. 0 if the queue cannot be read, so that all is kept.
    pub fn local_position_from(self, offset: i64) -> Option<LogOffset> {
        let min = self.local_bounds().map_or(offset, |(min, _)| min);
        position_from(&self.queues.store, self.topic, self.id, offset.max(min)).unwrap_or(Some(0)).map(LogOffset)
    }
}

pub(crate) fn position_from(
    store: &Store,
    topic: &str,
    queue_id: i32,
    mut offset: i64,
) -> Result<Option<Offset>, StoreError> {
    let mut count = 1;
    loop {
        let entries = store.entries(topic, queue_id, offset, count)?;
        match entries.iter().find(|entry| !entry.is_pre_blank()) {
            None if !entries.is_empty() => (offset, count) = (offset + entries.len() as i64, BLANK_BATCH),
            entry => return Ok(entry.map(|entry| entry.offset)),
        }
    }
}

pub(crate) fn first_from(store: &Store, topic: &str, queue_id: i32, position: Offset) -> Result<i64, StoreError> {
    let (mut low, mut high) = store.queue_bounds(topic, queue_id).unwrap_or_default();
    while low < high {
        let middle = low + (high - low) / 2;
        match position_from(store, topic, queue_id, middle)?.is_some_and(|found| found < position) {
            true => low = middle + 1,
            false => high = middle,
        }
    }
    Ok(low)
}

/// The log offset of the first of these messages. It is 0 if they cannot be read, or if all are blank and others may
/// follow. So the whole log is kept.
pub fn log_position(entries: Result<Vec<QueueEntry>, StoreError>) -> LogOffset {
    match entries.as_deref() {
        Ok([]) => LogOffset::MAX,
        Ok(entries) => entries.iter().find(|it| !it.is_pre_blank()).map_or(LogOffset::ZERO, LogOffset::of_entry),
        Err(_) => LogOffset::ZERO,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_whole_log_is_kept_while_it_is_unknown_where_the_first_message_is() {
        let entry = QueueEntry { offset: 7, size: 100, tags_code: 0 };
        assert_eq!(log_position(Ok(vec![entry])).get(), 7);
        assert_eq!(log_position(Ok(Vec::new())), LogOffset::MAX, "none waits");
        assert_eq!(log_position(Err(StoreError::Unusable("the disk has failed".into()))).get(), 0);
    }
}
