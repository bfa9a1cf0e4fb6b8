//! Corrects entries of the consume queues that the disk has changed.
//!
//! An entry has no checksum, but all that it says follows from its record. So where the record has a checksum over all
//! its bytes, the entry is written again from it.

use crate::Store;
use crate::log::disk_reader::is_whole;
use crate::log::scan::Verify;
use crate::queues::consume_queue::ConsumeQueue;
use crate::queues::dispatch::tags_code;
use proto::message::Record;
use proto::queue_entry::QueueEntry;
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC};
use proto::{Offset, light_queue};
use std::sync::atomic::{AtomicU64, Ordering};
use tracing::warn;

/// How many pairs of a topic and a tags code are remembered.
const KNOWN_CODES: usize = 1024;

pub(crate) struct Corrections {
    count: AtomicU64,
    /// Digests of the codes that a record of their topic was seen to have. A consumer that filters by tag skips
    /// messages without reading them, so it would never notice a changed code. But such a code is almost always a new
    /// one.
    known_codes: Box<[AtomicU64; KNOWN_CODES]>,
}

impl Default for Corrections {
    fn default() -> Corrections {
        Corrections { count: AtomicU64::new(0), known_codes: Box::new([const { AtomicU64::new(0) }; KNOWN_CODES]) }
    }
}

impl Corrections {
    /// The place and the digest of a code.
    fn slot(&self, topic: &str, code: i64) -> (&AtomicU64, u64) {
        const MIXER: u64 = 0x9E37_79B9_7F4A_7C15;
        let digest =
            (u64::from(crc32fast::hash(topic.as_bytes())).wrapping_mul(MIXER) ^ code as u64).wrapping_mul(MIXER);
        (&self.known_codes[(digest >> 32) as usize % KNOWN_CODES], digest)
    }
}

impl Store {
    /// How many entries of the queues were corrected since the start.
    pub fn corrected_entries(&self) -> u64 {
        self.corrections.count.load(Ordering::Relaxed)
    }

    /// Whether a filter has to read the entry's record before it may skip it.
    pub(crate) fn doubts_tags_code(&self, queue: &ConsumeQueue, entry: &QueueEntry) -> bool {
        let (slot, digest) = self.corrections.slot(&queue.topic, entry.tags_code);
        let is_known = slot.load(Ordering::Relaxed) == digest;
        !is_known && !entry.has_address() && !has_due_times(&queue.topic) && self.checksummed().covers(entry.offset)
    }

    /// Ends that doubt. Returns the right code.
    pub(crate) fn settle_tags_code(&self, queue: &ConsumeQueue, index: i64, entry: &QueueEntry, record: &[u8]) -> i64 {
        let Ok(record) = Record::decode(record) else { return entry.tags_code };
        let code = tags_code(&record, &self.config.delay_levels);
        if code != entry.tags_code {
            self.correct_entry(queue, index, record.physical_offset);
        }
        let (slot, digest) = self.corrections.slot(&queue.topic, code);
        slot.store(digest, Ordering::Relaxed);
        code
    }

    /// What stands in the place of `present` if it leads to this record.
    pub(crate) fn corrected_entry(&self, present: QueueEntry, record: &Record<'_>) -> QueueEntry {
        // A due time depends on the delay levels at the time of dispatch.
        let keeps_code = present.has_address() || (has_due_times(record.topic) && present.is_written());
        let tags_code = if keeps_code { present.tags_code } else { tags_code(record, &self.config.delay_levels) };
        QueueEntry { offset: record.physical_offset, size: record.size as i32, tags_code }
    }

    /// Lets the entry at `index` lead to the record at `offset`, if that record proves by its checksum to belong there.
    pub(crate) fn correct_entry(&self, queue: &ConsumeQueue, index: i64, offset: Offset) {
        // Cuts and deletions take this lock.
        let _dispatch = self.dispatch.lock();
        let Ok(Some(present)) = queue.entry(index) else { return };
        let Some(right) = self.proved_entry(queue, index, offset, present) else { return };
        // RocketMQ's master may have deleted the topic, and given the place to a newer message.
        let is_taken = present.offset != offset && self.proved_entry(queue, index, present.offset, present).is_some();
        if right == present || present.is_pre_blank() || is_taken || index >= queue.max() {
            return;
        }
        let folder = queue.dir.display();
        match queue.overwrite(index, right).and_then(|()| queue.correct_min(self.log.min())) {
            Ok(()) => {
                self.corrections.count.fetch_add(1, Ordering::Relaxed);
                warn!(%folder, index, "the disk has changed an entry of a queue; it is written again from the log");
            }
            Err(error) => {
                warn!(%folder, index, %error, "the disk has changed an entry of a queue, and takes no new one")
            }
        }
    }

    /// The entry for the record at `offset`, if it is verified and names this place.
    fn proved_entry(
        &self,
        queue: &ConsumeQueue,
        index: i64,
        offset: Offset,
        present: QueueEntry,
    ) -> Option<QueueEntry> {
        let bytes = self.checksummed().covers(offset).then(|| self.record_at(offset))?.ok()??;
        let record = Record::decode(&bytes).ok().filter(|_| is_whole(&bytes, offset, Verify::EveryByte))?;
        let mut places = light_queue::appearances(&record).into_iter().chain([record]);
        let wanted = (&*queue.topic, queue.id, index);
        let place = places.find(|place| (place.topic, place.queue_id, place.queue_offset) == wanted)?;
        (!self.is_deleted(&place)).then(|| self.corrected_entry(present, &place))
    }
}

/// Whether the entries of a topic have times in the place of tags codes.
fn has_due_times(topic: &str) -> bool {
    matches!(topic, SCHEDULE_TOPIC | TIMER_TOPIC)
}
