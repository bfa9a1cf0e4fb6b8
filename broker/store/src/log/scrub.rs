//! Verifies the log, and compares the queues with it. A repair needs a replica that is still intact, so damage has to
//! be found before anybody reads that place. The broker decides when, and how fast.

use crate::log::disk_reader::DiskReader;
use crate::log::mapped_file::MappedFile;
use crate::log::readable::EntryCache;
use crate::log::scan::{Step, Verify};
use crate::log::uncached;
use crate::queues::offsets::{QueueOffsets, has_queue_offset};
use crate::{LogSlice, Store, StoreError};
use node::log_limiter::LogLimiter;
use proto::message::{BLANK_SIZE, Record};
use proto::{Offset, light_queue};
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::atomic::Ordering;
use tracing::warn;

impl Store {
    /// Lets the next [`Store::scrub`] begin at the log's beginning.
    pub fn begin_scrub(&self) {
        self.positions.scrubbed.store(0, Ordering::Release);
    }

    /// Verifies about `bytes` more bytes below `until`, and returns where the next call goes on. `None` if there are no
    /// more. Damage of the log is noted for [`Store::repair`], and wrong entries of the queues are corrected.
    pub fn scrub(&self, until: Offset, bytes: usize) -> Option<Offset> {
        let position = || self.positions.scrubbed.load(Ordering::Acquire).max(self.log.min());
        // A cut must not wait for the disk. A page that cannot be read is noted.
        let _is_readable = self.read_log(position(), bytes);
        let no_cut = self.checkpoint_lock.lock();
        let until = until.min(self.dispatched_offset());
        let mut at = position();
        let file = self.log.find(at).filter(|_| at < until)?;
        let end = until.min(file.end()).min(at + bytes as Offset);
        let mut reader = DiskReader::default();
        let mut entries = EntryCache::default();
        let mut numbers = QueueOffsets::default();
        let mut intact: Vec<Range<Offset>> = Vec::new();
        let mut note_intact = |part: Range<Offset>| match intact.last_mut() {
            Some(last) if last.end == part.start => last.end = part.end,
            _ => intact.push(part),
        };
        while at < end {
            let verify = self.verification_at(at);
            at = match reader.step(&file, at, file.size(), verify) {
                Step::Record(record) => {
                    if verify == Verify::EveryByte {
                        self.compare_entries(&record, &mut entries);
                    } else if !entries.has(&self.queues, &record) && self.is_misnumbered(&record, &mut numbers) {
                        self.report_no_record(at);
                    }
                    note_intact(at..at + record.size as Offset);
                    at + record.size as Offset
                }
                Step::NextFile(next) => {
                    note_intact(at..next.min(at + BLANK_SIZE as Offset));
                    next
                }
                Step::Partial | Step::Unwritten | Step::Invalid(_) => {
                    self.report_no_record(at);
                    reader.next_intact(&file, at, until).unwrap_or(until.min(file.end()))
                }
            };
        }
        self.positions.scrubbed.store(at, Ordering::Release);
        drop(no_cut);
        intact.into_iter().for_each(|part| self.compare_with_disk(&file, part));
        Some(at)
    }

    /// Writes those pages of a verified part again that are intact only in memory.
    fn compare_with_disk(&self, file: &MappedFile, part: Range<Offset>) {
        static UNCHECKED: LogLimiter = LogLimiter::new();
        let flushed = self.log.flushed().clamp(part.start, part.end);
        let pages = match uncached::differences(file, file.position(part.start)..file.position(flushed)) {
            Ok(pages) if pages.is_empty() => return,
            Ok(pages) => pages,
            // It has expired meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => return,
            Err(error) => {
                let (file, what) = (file.path.display(), "the scrubber cannot read past the page cache");
                return UNCHECKED.log(|_| warn!(%file, %error, "{what}, so it misses damage of what is in memory"));
            }
        };
        let _no_cut = self.checkpoint_lock.lock();
        // A cut has begun the pass again, and explains the difference.
        if self.positions.scrubbed.load(Ordering::Acquire) >= part.end {
            self.repair_from_memory(file, &pages);
        }
    }

    /// Corrects each entry that should lead to this verified record.
    fn compare_entries<'a>(&self, record: &Record<'a>, entries: &mut EntryCache<'a>) {
        let appearances = light_queue::appearances(record);
        for place in appearances.iter().chain([record]).filter(|place| has_queue_offset(place)) {
            let is_right =
                entries.get(&self.queues, place).is_some_and(|entry| self.corrected_entry(entry, place) == entry);
            if !is_right
                && !self.is_deleted(place)
                && let Some(queue) = self.queues.get(place.topic, place.queue_id)
            {
                self.correct_entry(&queue, place.queue_offset, place.physical_offset);
            }
        }
    }

    /// The verified records that begin in `part`, as far as they are in one file, and where the next one begins. Of a
    /// file's unused rest they have only the header. Fails if the first record is damaged, until it is repaired.
    pub fn verified_records(&self, part: Range<Offset>) -> Result<(LogSlice, Offset), StoreError> {
        let gone = || StoreError::Unusable(format!("the commit log has no message at {}", part.start));
        let file = self.log.find(part.start).filter(|_| part.start >= self.log.min()).ok_or_else(gone)?;
        let mut reader = DiskReader::default();
        let mut at = part.start;
        let mut unused = 0;
        while at < part.end.min(file.end()) {
            match reader.step(&file, at, (self.log.max() - at).max(0) as usize, self.verification_at(at)) {
                Step::Record(record) => at += record.size as Offset,
                Step::NextFile(next) => (at, unused) = (next, (next - at - BLANK_SIZE as Offset).max(0)),
                _ if at > part.start => break,
                _ => {
                    self.report_no_record(at);
                    return Err(StoreError::Unusable(format!(
                        "the message at {at} of the commit log waits for its repair"
                    )));
                }
            }
        }
        Ok((self.log.slice(part.start, (at - unused - part.start) as usize).ok_or_else(gone)?, at))
    }
}
