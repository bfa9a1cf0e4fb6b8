//! The keys of the newest records, which the index files lack. Queries read them from the log and share them in memory,
//! so no query waits for the index thread, which may wait for the disk.

use super::Index;
use super::build::Batch;
use super::layout::Key;
use crate::Store;
use crate::log::disk_reader::DiskReader;
use crate::log::scan::{Step, Verify};
use proto::Offset;
use std::collections::VecDeque;

/// If the files lack more of the log or more keys, the index is being built, and queries leave the rest to it.
const MOST_BYTES: Offset = 256 << 20;
const MOST_KEYS: usize = 1 << 20;
/// A batch with fewer keys also takes the next ones, because a query looks into each batch.
const SMALL_BATCH: usize = 1 << 10;

#[derive(Default)]
pub(super) struct UnindexedKeys {
    /// That of the index before they were read.
    generation: u64,
    /// The batches have all keys from here on, up to the end of the last one.
    begin: Offset,
    /// In the order of the log. The keys of each are sorted by their hashes, and then by their offsets.
    batches: VecDeque<Batch>,
    count: usize,
}

/// What a query finds behind the index files.
pub(super) struct FoundUnindexed {
    /// The keys with the wanted hash, the newest first.
    pub keys: Vec<Key>,
    /// The end of the records that a query may return.
    pub limit: Offset,
    /// Confirmed bytes of the log that neither these keys nor the files cover.
    pub unsearched_bytes: Offset,
    /// All this holds as long as the index has this generation.
    pub generation: u64,
}

impl UnindexedKeys {
    fn end(&self) -> Offset {
        self.batches.back().map_or(self.begin, |it| it.end)
    }

    /// Forgets what the files have by now.
    pub fn forget_below(&mut self, indexed: Offset) {
        while let Some(batch) = self.batches.pop_front_if(|it| it.end <= indexed) {
            self.count -= batch.keys.len();
        }
        self.begin = self.begin.max(indexed);
    }

    fn push(&mut self, mut batch: Batch) {
        self.count += batch.keys.len();
        if let Some(small) = self.batches.pop_back_if(|it| it.keys.len() < SMALL_BATCH) {
            batch.keys.splice(..0, small.keys);
        }
        batch.keys.sort_by_key(|it| it.hash);
        self.batches.push_back(batch);
    }

    fn with_hash(&self, hash: i32) -> impl DoubleEndedIterator<Item = &Key> {
        self.batches.iter().flat_map(move |Batch { keys, .. }| {
            &keys[keys.partition_point(|it| it.hash < hash)..keys.partition_point(|it| it.hash <= hash)]
        })
    }
}

impl Store {
    /// Call this before a search of the files, which may get these keys at any time.
    pub(super) fn find_unindexed(&self, index: &Index, hash: i32) -> FoundUnindexed {
        let (mut known, generation) = (index.unindexed.lock(), index.generation());
        if known.generation != generation {
            *known = UnindexedKeys { generation, ..UnindexedKeys::default() };
        }
        // The end first, because the first record may come at any time.
        let log_end = self.log.max();
        let indexed = index.end().max(if self.log.files().is_empty() { log_end } else { self.log.min() });
        known.forget_below(indexed);
        // A send is acknowledged before its dispatch.
        let dispatched = self.dispatched_offset();
        let confirmed = self.confirm_offset().max(dispatched);
        let unsearched_bytes = loop {
            let from = known.end();
            if from >= confirmed || (from >= dispatched && self.is_record_beyond(from, confirmed)) {
                break 0;
            }
            let has_room = confirmed - indexed <= MOST_BYTES && known.count < MOST_KEYS;
            match has_room.then(|| self.collect_keys(index, from, confirmed)) {
                Some(batch) if batch.end > from => known.push(batch),
                _ => break confirmed - from,
            }
        };
        let keys = known.with_hash(hash).rev().copied().collect();
        FoundUnindexed { keys, limit: known.end().max(dispatched), unsearched_bytes, generation }
    }

    /// Whether the record at `at` ends behind `limit`.
    fn is_record_beyond(&self, at: Offset, limit: Offset) -> bool {
        self.log.find(at).is_some_and(|file| {
            matches!(DiskReader::default().step(&file, at, (limit - at) as usize, Verify::Layout), Step::Partial)
        })
    }
}
