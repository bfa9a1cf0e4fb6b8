//! Builds the index from the log, and brings it in line with the log after a start or a cut.
//!
//! Entries stand in the order of the log. So those that belong to another log, or to a part that was cut, are the last
//! ones, and the newest entry tells whether there are any.

use super::layout::{Entry, FIRST, Key, key_hash, keys};
use super::{Builder, Index, IndexFile, Trust};
use crate::disk::At;
use crate::log::disk_reader::DiskReader;
use crate::queues::dispatch::Next;
use crate::{Store, StoreError};
use proto::Offset;
use proto::message::Record;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tracing::warn;

/// Log bytes that are read at once.
const READ_BYTES: usize = 1 << 20;
/// Scattered keys, such as UUIDs, cost two system calls each, unless there are so many that their slots are neighbours.
/// So a round waits for this much of the log or for this time.
const ROUND_BYTES: Offset = 32 << 20;
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// This limits the memory for the keys of a round.
const ROUND_KEYS: usize = 100_000;
/// How often the thread looks whether a round is due, so that appends need not wake it.
const IDLE: Duration = Duration::from_millis(100);
/// A stop does not wait for an index that lacks more of the log.
const STOP_BYTES: Offset = 256 << 20;
/// Pause after an error, such as a full disk.
const RETRY: Duration = Duration::from_secs(1);

/// The keys of a part of the log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batch {
    pub keys: Vec<Key>,
    /// Place and store time of the last record, with or without keys.
    pub last: Option<(Offset, i64)>,
    /// Where the next part begins.
    pub end: Offset,
}

impl Store {
    /// The index files have the keys of everything below this offset.
    pub fn indexed_offset(&self) -> Offset {
        self.index.as_ref().map_or(0, Index::end)
    }

    /// Lets the index thread pause before its next round.
    pub(crate) fn defer_index(&self) {
        if let Some(index) = &self.index {
            index.is_deferred.store(true, Ordering::Relaxed);
        }
    }

    /// Says that the log was cut at `to`, where a record began. The index thread follows when it can, so that a cut
    /// does not wait for it.
    pub(crate) fn cut_index(&self, to: Offset) {
        if let Some(index) = &self.index {
            index.cut_to.fetch_min(to, Ordering::AcqRel);
            index.generation.fetch_add(1, Ordering::AcqRel);
        }
    }

    /// The loop of the index thread.
    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    pub(crate) fn run_index(&self) {
        self.wakes.index.register_thread();
        while let Some(index) = &self.index
            && !self.is_stopped()
        {
            if index.is_deferred.swap(false, Ordering::Relaxed) {
                std::thread::park_timeout(IDLE);
            }
            let began = Instant::now();
            match self.index_once(index) {
                // A rebuild reads the whole log. It leaves half of the disk's time to consumers.
                Ok(Next::GoOn) if self.may_be_on_disk_only(index.end()) => {
                    std::thread::park_timeout(began.elapsed());
                }
                Ok(Next::GoOn) => {}
                Ok(Next::Pause) => self.wait_for_round(index),
                Err(()) => std::thread::park_timeout(RETRY),
            }
        }
    }

    /// Adds the newest keys at a clean stop. RocketMQ's broker would not, if it took the store over.
    pub(crate) fn complete_index(&self) {
        let Some(index) = &self.index else { return };
        while self.index_once(index) == Ok(Next::GoOn) && self.dispatched_offset() - index.end() <= STOP_BYTES {}
        if index.end().max(self.log.min()) < self.dispatched_offset() && !self.log.files().is_empty() {
            let advice = "Baton's next start goes on with it, but RocketMQ's broker would not";
            warn!(indexed = index.end(), advice, "the index of keys is not complete");
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    fn wait_for_round(&self, index: &Index) {
        let (indexed, deadline) = (index.end(), Instant::now() + ROUND_INTERVAL);
        loop {
            std::thread::park_timeout(IDLE);
            let is_worthwhile = self.dispatched_offset() - indexed >= ROUND_BYTES || Instant::now() >= deadline;
            if index.is_cut() || is_worthwhile || self.is_stopped() {
                return;
            }
        }
    }

    /// Adds the keys of up to [`ROUND_BYTES`]. An error is logged once, until a round succeeds.
    pub(crate) fn index_once(&self, index: &Index) -> Result<Next, ()> {
        let mut builder = index.builder.lock();
        let round = self.index_round(index, &mut builder);
        let failed_before = std::mem::replace(&mut builder.fails, round.is_err());
        builder.is_resumed = round.is_ok();
        index.unindexed.lock().forget_below(index.end());
        round.map_err(|error| {
            if !failed_before {
                warn!(%error, "the index cannot be written, so queries by key may soon be refused; trying again");
            }
        })
    }

    fn index_round(&self, index: &Index, builder: &mut Builder) -> Result<Next, StoreError> {
        if !builder.is_resumed {
            if builder.trust == Trust::Checkpoint {
                index.indexed.store(0, Ordering::Release);
                index.generation.fetch_add(1, Ordering::AcqRel);
            }
            let covered = self.checkpoint.saved().index_timestamp;
            index.open_files((builder.trust == Trust::Checkpoint).then_some(covered))?;
            builder.trust = Trust::All;
            // The last round may have failed because expired files fill the disk.
            index.expire(self.log.min())?;
            index.indexed.store(self.resume_index(index)?, Ordering::Release);
        }
        Store::follow_cut(index)?;
        let from = index.indexed.load(Ordering::Acquire).max(self.log.min());
        let limit = self.dispatched_offset();
        index.expire(self.log.min())?;
        if from >= limit || self.log.files().is_empty() {
            index.indexed.store(from.max(0), Ordering::Release);
            return Ok(Next::Pause);
        }
        let batch = self.collect_round(index, from, limit);
        if let Some(last) = batch.last {
            self.put_keys(index, builder, &batch.keys, last)?;
        }
        index.indexed.store(batch.end, Ordering::Release);
        // Under load there is always more by now, but a round for a few keys costs as much as one for hundreds.
        Ok(if batch.end > from && batch.end < limit { Next::GoOn } else { Next::Pause })
    }

    fn collect_round(&self, index: &Index, from: Offset, limit: Offset) -> Batch {
        let mut round = Batch { keys: Vec::new(), last: None, end: from };
        while round.end < limit.min(from + ROUND_BYTES) && round.keys.len() < ROUND_KEYS {
            let Batch { keys, last, end } = self.collect_keys(index, round.end, limit);
            if end == round.end {
                break;
            }
            round.keys.extend(keys);
            round.last = last.or(round.last);
            round.end = end;
        }
        round
    }

    /// Reads the keys of whole records. This skips what is no record, or what the disk cannot read: no query could
    /// return it.
    pub(super) fn collect_keys(&self, index: &Index, from: Offset, limit: Offset) -> Batch {
        // More keys of one record would not fit into a file.
        let most = (index.size.entries - FIRST) as usize;
        let mut batch = Batch { keys: Vec::new(), last: None, end: from };
        let mut bytes = READ_BYTES;
        loop {
            let Some(slice) = self.log.slice(from, bytes) else { return batch };
            let until = (from + slice.len as Offset).min(limit);
            let readable =
                !self.may_be_on_disk_only(from) || slice.file.populate(slice.at..slice.at + slice.len).is_ok();
            if readable {
                batch.end = self.walk(from, until, &mut |record| {
                    let (offset, timestamp) = (record.physical_offset, record.store_timestamp);
                    let hashes = keys(record).take(most).map(|key| key_hash(record.topic, key));
                    batch.keys.extend(hashes.map(|hash| Key { hash, offset, timestamp }));
                    batch.last = Some((offset, timestamp));
                });
            }
            let next_file = slice.file.end().min(limit);
            if batch.end > from {
                return batch;
            }
            if !readable || until == next_file {
                // A search would wait for seconds at each page that the disk cannot read.
                let intact = readable.then(|| DiskReader::default().next_intact(&slice.file, from, next_file));
                batch.end = intact.flatten().unwrap_or(next_file);
                warn!(from, to = batch.end, "the index skips a part of the commit log that cannot be read");
                return batch;
            }
            if slice.len < bytes {
                // The log was cut since `limit` was read, and ends within this record.
                return batch;
            }
            // The record at `from` is longer.
            bytes = bytes.saturating_mul(8);
        }
    }

    /// Adds keys in the order of the log. All keys of a record go into one file, because the next process begins behind
    /// the last record of the newest file.
    fn put_keys(
        &self,
        index: &Index,
        builder: &mut Builder,
        mut keys: &[Key],
        last: (Offset, i64),
    ) -> Result<(), StoreError> {
        loop {
            let file = match index.newest() {
                Some(file) => file,
                None => index.add_file()?,
            };
            let (these, rest) = keys.split_at(whole_records(keys, file.room()));
            if rest.is_empty() {
                return file.put(these, last).at(&file.path, "write index");
            }
            if let Some(key) = these.last() {
                file.put(these, (key.offset, key.timestamp)).at(&file.path, "write index")?;
            }
            keys = rest;
            self.finish_file(index, builder, &file)?;
            index.add_file()?;
        }
    }

    /// Writes a full file to disk and notes that in the checkpoint. RocketMQ does the same.
    fn finish_file(&self, index: &Index, builder: &mut Builder, file: &IndexFile) -> Result<(), StoreError> {
        // After a failure the kernel may have dropped what it could not write.
        let synced = file.sync().and_then(|()| index.disk.sync_dir(&index.dir));
        synced.at(&file.path, "sync").inspect_err(|_| builder.trust = Trust::Checkpoint)?;
        let end = file.header().end_timestamp;
        self.checkpoint.save(|it| it.index_timestamp = it.index_timestamp.max(end))
    }

    /// Removes the entries behind the place where the log was cut, if it was.
    fn follow_cut(index: &Index) -> Result<(), StoreError> {
        let to = index.cut_to.load(Ordering::Acquire);
        if to == Offset::MAX {
            return Ok(());
        }
        index.indexed.fetch_min(to, Ordering::AcqRel);
        while let Some(newest) = index.newest().filter(|it| it.header().end_offset >= to) {
            let kept =
                newest.partition(|entry| !entry.is_blank() && entry.offset < to).at(&newest.path, "read index")?;
            Store::cut_file(index, &newest, kept)?;
        }
        // If the log was cut again meanwhile, the next round follows.
        let _ = index.cut_to.compare_exchange(to, Offset::MAX, Ordering::AcqRel, Ordering::Acquire);
        Ok(())
    }

    /// Finds out up to where the files have the keys of this log, and removes entries that do not belong to it.
    fn resume_index(&self, index: &Index) -> Result<Offset, StoreError> {
        while let Some(newest) = index.newest() {
            let header = newest.header();
            let kept = newest.partition(|entry| self.has_key(entry)).at(&newest.path, "read index")?;
            let end = if header.end_timestamp > 0 { self.record_end(header.end_offset)? } else { None };
            if let Some(end) = end.filter(|_| kept == header.next) {
                return Ok(end);
            }
            warn!(file = %newest.path.display(), kept, of = header.next, "the index does not match the commit log");
            // No cut mends a header without a time.
            Store::cut_file(index, &newest, if header.end_timestamp > 0 { kept } else { FIRST })?;
        }
        Ok(self.log.min())
    }

    /// Keeps the entries below `kept`, and the file only if there are any.
    fn cut_file(index: &Index, file: &IndexFile, kept: i32) -> Result<(), StoreError> {
        if kept == FIRST {
            return index.remove(file);
        }
        file.cut(kept).at(&file.path, "cut index")
    }

    /// Whether the log has the record of this entry. Expired ones count, and those that the disk cannot read.
    fn has_key(&self, entry: &Entry) -> bool {
        if entry.offset < self.log.min() {
            return !entry.is_blank();
        }
        let has_hash = |record: &Record<'_>| keys(record).any(|key| key_hash(record.topic, key) == entry.hash);
        match self.record_at(entry.offset) {
            Ok(slice) => slice.is_some_and(|it| Record::decode(&it).is_ok_and(|it| has_hash(&it))),
            Err(_) => true,
        }
    }

    /// The end of the record at `offset`, or the log's beginning if that record has expired.
    fn record_end(&self, offset: Offset) -> Result<Option<Offset>, StoreError> {
        if offset < self.log.min() {
            return Ok(Some(self.log.min()));
        }
        Ok(self.record_at(offset)?.map(|it| offset + it.len as Offset))
    }
}

/// How many of these keys fit into `room` without separating those of one record.
fn whole_records(keys: &[Key], room: usize) -> usize {
    if keys.len() <= room {
        return keys.len();
    }
    (1..=room).rev().find(|end| keys[end - 1].offset != keys[*end].offset).unwrap_or(0)
}
