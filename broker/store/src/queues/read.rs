//! What consumers read: a queue's entries, and the records they point to.

use crate::disk::lacks_descriptor;
use crate::log::filler;
use crate::log::scan::{Step, Verify};
use crate::queues::consume_queue::ConsumeQueue;
use crate::queues::dispatch::tags_code;
use crate::{Gap, GapCause, GetResult, GetStatus, LogSlice, MessageBytes, MessageFilter, Store, StoreError};
use proto::message::{MIN_SIZE, Record, store_timestamp};
use proto::queue_entry::QueueEntry;
use proto::{Offset, light_queue};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use tracing::error;

/// How many entries one request looks at, at least, if its filter passes few of them. RocketMQ's limit of 16,000 bytes
/// is the same.
const MIN_SCANNED_ENTRIES: i64 = 800;

/// How many bytes one request examines, roughly, to find out which records are wanted. Filters that look at records
/// need this limit, because the records may be large and on a slow disk.
const MOST_EXAMINED_BYTES: usize = 4 << 20;

/// How many bytes of the log are searched for a message whose queue entry the disk has changed.
const MOST_SEARCHED_BYTES: Offset = 16 << 20;

/// Chooses messages by their tags code alone.
pub struct ByTags<'a>(pub &'a dyn Fn(i64) -> bool);

impl MessageFilter for ByTags<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        (self.0)(tags_code)
    }

    fn wants_record(&self, _: &[u8], _: &mut usize) -> bool {
        true
    }
}

impl Store {
    /// Reads up to `max_messages` messages or `max_bytes` bytes (at least one message) whose tags code passes `wanted`.
    pub fn get(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        max_messages: usize,
        max_bytes: usize,
        wanted: &dyn Fn(i64) -> bool,
    ) -> GetResult {
        self.get_filtered(topic, queue_id, offset, max_messages, max_bytes, &ByTags(wanted))
    }

    /// The queues of a topic that have messages, also those that its settings no longer have.
    pub fn queues_with_messages(&self, topic: &str) -> Vec<i32> {
        self.queues.with_messages(topic)
    }

    /// How many topics with messages have a name that begins with `prefix`.
    pub fn count_topics(&self, prefix: &str) -> usize {
        self.queues.count(prefix)
    }

    /// The topics with messages whose names begin with `prefix`.
    pub fn topics_with_messages(&self, prefix: &str) -> Vec<Arc<str>> {
        self.queues.names(prefix)
    }

    /// Every queue that exists, as (topic, queue id).
    pub fn queues(&self) -> Vec<(Arc<str>, i32)> {
        self.queues.all().iter().map(|queue| (queue.topic.clone(), queue.id)).collect()
    }

    /// Like [`Store::get`], for messages that `filter` wants. It may end before the queue does and return no message.
    /// The next read then continues at `next_begin_offset`.
    pub fn get_filtered(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        max_messages: usize,
        max_bytes: usize,
        filter: &dyn MessageFilter,
    ) -> GetResult {
        self.wakes.is_read.store(true, std::sync::atomic::Ordering::Relaxed);
        let mut result = self.compare_offset(topic, queue_id, offset);
        let queue = self.queues.get(topic, queue_id).filter(|_| result.status == GetStatus::NoMatchedMessage);
        let Some(queue) = queue else { return result };
        let max_messages = max_messages.max(1);
        let last = result.max_offset.min(offset.saturating_add(MIN_SCANNED_ENTRIES.max(max_messages as i64)));
        let (mut bytes, mut examined) = (0, 0);
        'scan: while result.next_begin_offset < last {
            // Read no more entries than this request can return, because most requests want few.
            let count = (last - result.next_begin_offset).min(max_messages as i64);
            let entries = self.next_entries(&queue, result.next_begin_offset, count).unwrap_or_default();
            if entries.is_empty() {
                // These messages were acknowledged, so the consumer must not skip them. It waits here until the process
                // has a free file descriptor, or another replica is master. If they were removed meanwhile, the bounds
                // say so at its next read.
                if result.messages.is_empty() {
                    result.status = GetStatus::OffsetFoundNull;
                }
                break;
            }
            // A filter that skips most messages must not have the disk read them.
            let is_wanted = |it: &QueueEntry| filter.wants_tags(it.tags_code);
            let wanted = entries.iter().copied().filter(|entry| !entry.is_pre_blank() && is_wanted(entry));
            self.load_if_cold(&queue, within(wanted, max_bytes.saturating_sub(bytes)));
            let read = if entries.iter().all(is_wanted) { self.read_together(&entries, max_bytes) } else { 0..0 };
            for entry in entries {
                if examined >= MOST_EXAMINED_BYTES {
                    break 'scan;
                }
                let size = entry.size.max(0) as usize;
                examined += if entry.has_address() { size } else { 0 };
                let is_unwanted = entry.is_pre_blank() || !filter.wants_tags(self.with_tags_code(entry).tags_code);
                if is_unwanted && (entry.is_pre_blank() || !self.doubts_tags_code(&queue, &entry)) {
                    result.next_begin_offset += 1;
                    continue;
                }
                if !result.messages.is_empty() && bytes + size > max_bytes {
                    break 'scan;
                }
                let Ok(record) = self.message_of(&queue, result.next_begin_offset, &entry, read.clone()) else {
                    // As above: the consumer must not skip acknowledged messages.
                    if result.messages.is_empty() {
                        result.status = GetStatus::OffsetFoundNull;
                    }
                    break 'scan;
                };
                let index = result.next_begin_offset;
                let is_wanted_after_all =
                    |record| filter.wants_tags(self.settle_tags_code(&queue, index, &entry, record));
                result.next_begin_offset += 1;
                match record {
                    Some(ref record) if is_unwanted && !is_wanted_after_all(record) => examined += size,
                    Some(record) if self.is_of_deleted_parent(topic, &record) => examined += size,
                    Some(record) if !filter.wants_record(&record, &mut examined) => examined += size,
                    Some(record) => {
                        result.last_store_timestamp = store_timestamp(&record).unwrap_or(0);
                        result.status = GetStatus::Found;
                        result.messages.push(MessageBytes::InLog(record));
                        result.offsets.push(index);
                        bytes += size;
                    }
                    None => {
                        result.add_gap(index..index + 1, self.why_missing(topic, &entry));
                        if result.messages.is_empty() {
                            result.status = GetStatus::MessageWasRemoving;
                        }
                    }
                }
                if result.messages.len() >= max_messages || bytes >= max_bytes {
                    break 'scan;
                }
            }
        }
        result
    }

    /// Why the log has no record for an entry.
    fn why_missing(&self, topic: &str, entry: &QueueEntry) -> GapCause {
        match entry.offset {
            at if at < self.deleted_below(topic) => GapCause::Deleted,
            at if at < self.log.min() => GapCause::Expired,
            _ => GapCause::Lost,
        }
    }

    /// What has become of the messages from `offset` up to `min`, where the queue begins.
    pub fn gaps_before(&self, topic: &str, queue_id: i32, offset: i64, min: i64) -> Vec<Gap> {
        let begin = self.queue_begin(topic, queue_id).min(min).max(offset);
        // A light queue also begins anew when all its messages have expired.
        let has_expired = light_queue::is_light(topic) && self.deleted_below(topic) == 0;
        let before_begin =
            Gap { offsets: offset..begin, cause: if has_expired { GapCause::Expired } else { GapCause::Deleted } };
        // A log that has all its files has lost nothing. A former master gave these offsets to messages that were cut.
        let since_begin = (self.log.min() > 0).then_some(Gap { offsets: begin..min, cause: GapCause::Expired });
        [before_begin].into_iter().chain(since_begin).filter(|gap| !gap.offsets.is_empty()).collect()
    }

    /// Whether `topic` stands for a lite topic, and the record was deleted with its parent. The light queues stay until
    /// they expire, because a parent may have a million.
    fn is_of_deleted_parent(&self, topic: &str, record: &[u8]) -> bool {
        light_queue::is_light(topic)
            && Record::decode(record).is_ok_and(|it| self.is_deleted(&it) && light_queue::is_of_parent(topic, it.topic))
    }

    /// Like [`Store::intact_record_at`], for the message of a queue's entry. `place` is its topic, queue and queue
    /// offset. If the disk has changed the entry, this searches the log. `None` for a blank slot.
    pub fn waiting_record(
        &self,
        (topic, queue_id, index): (&str, i32, i64),
        entry: &QueueEntry,
    ) -> Result<Option<LogSlice>, StoreError> {
        if entry.is_pre_blank() {
            return Ok(None);
        }
        let found = self.intact_record_at(entry.offset)?;
        let Some(queue) = self.queues.get(topic, queue_id) else { return Ok(found) };
        match found.filter(|record| !self.belongs_elsewhere(record, entry, &queue, index)) {
            None => self.search_record(&queue, index, entry),
            found => Ok(found),
        }
    }

    /// The message of an entry. If the disk has changed the entry, this searches the log.
    fn message_of(
        &self,
        queue: &ConsumeQueue,
        index: i64,
        entry: &QueueEntry,
        read: std::ops::Range<Offset>,
    ) -> Result<Option<LogSlice>, StoreError> {
        match self.record_of(entry, read)?.filter(|record| !self.belongs_elsewhere(record, entry, queue, index)) {
            None => self.search_record(queue, index, entry),
            found => Ok(found),
        }
    }

    /// Whether the entry at `index` leads to an intact record that is not its own.
    fn belongs_elsewhere(&self, record: &[u8], entry: &QueueEntry, queue: &ConsumeQueue, index: i64) -> bool {
        if self.checksummed().covers(entry.offset) {
            return !Record::decode(record).is_ok_and(|record| self.is_at(&record, queue, index));
        }
        // The disk may have put a sector of another queue here. A single wrong field is the record's own damage.
        let is_foreign = |record: Record<'_>| (record.topic, record.queue_id) != (&*queue.topic, queue.id);
        let is_checked = self.may_be_on_disk_only(entry.offset) && !light_queue::is_light(&queue.topic);
        let is_in_doubt = is_checked && record[proto::message::QUEUE_OFFSET] != index.to_be_bytes();
        is_in_doubt && Record::decode(record).is_ok_and(is_foreign)
    }

    /// Looks for the message of a queue whose entry leads nowhere. The disk may have changed the entry, and the log has
    /// the message between those of the two entries beside it. `None` only if the message has expired, is known to be
    /// lost, or was removed meanwhile. Otherwise this fails, so that nobody skips it.
    fn search_record(
        &self,
        queue: &ConsumeQueue,
        index: i64,
        entry: &QueueEntry,
    ) -> Result<Option<LogSlice>, StoreError> {
        let entry_at = |index| queue.entries(index, 1).ok()?.first().copied().filter(|it| !it.is_pre_blank());
        let before = entry_at(index - 1).map_or(0, |it| it.offset);
        let after = entry_at(index + 1).map_or_else(|| self.dispatched_offset(), |it| it.offset);
        if let Some(found) = self.search_log(queue, index, before.max(self.log.min())..after.min(self.log.max()))? {
            // If the entry is right after all, the message is damaged.
            self.damages.forget_wrong_entry(found.offset, found.size as usize);
            if let Some(record) = self.record_of(&found, 0..0)? {
                self.correct_entry(queue, index, found.offset);
                return Ok(Some(record));
            }
        }
        let is_in_order = entry.size > 0 && before >= 0 && (before..after).contains(&entry.offset);
        let is_lost = self.read_log(entry.offset, MIN_SIZE)?.is_some_and(|it| filler::covers(&it));
        if is_lost || (is_in_order && entry.offset < self.log.min()) {
            return Ok(None);
        }
        // A cut or a deletion may have removed the entry since it was read. A cut shortens the log first, and holds
        // this lock until the queues are cut, too.
        drop(self.dispatch.lock());
        let place = |it: &QueueEntry| (it.offset, it.size);
        if self.next_entries(queue, index, 1)?.first().map(place) != Some(place(entry)) {
            return Ok(None);
        }
        // After a cut, a new message may have the same place.
        let is_own = |it: Record<'_>| self.is_at(&it, queue, index);
        match self.record_of(entry, 0..0)?.filter(|it| Record::decode(it).is_ok_and(is_own)) {
            None => Err(self.report_lost_queue(queue, index, io::Error::other("the disk has changed an entry"))),
            found => Ok(found),
        }
    }

    /// The right entry for this place of a queue, if a part of the log has its record. A long part is not searched.
    fn search_log(
        &self,
        queue: &ConsumeQueue,
        index: i64,
        part: Range<Offset>,
    ) -> Result<Option<QueueEntry>, StoreError> {
        if part.end.saturating_sub(part.start) > MOST_SEARCHED_BYTES {
            return Ok(None);
        }
        // Fails if the disk cannot read that part, which may be in several files.
        let mut readable = part.start;
        while readable < part.end {
            let piece = self.read_log(readable, (part.end - readable) as usize)?;
            let Some(piece) = piece.filter(|it| it.len > 0) else { break };
            readable += piece.len as Offset;
        }
        let mut found = None;
        self.walk(part.start, part.end, &mut |it| {
            if self.is_at(it, queue, index) {
                found = Some(QueueEntry { offset: it.physical_offset, size: it.size as i32, tags_code: 0 });
            }
        });
        Ok(found)
    }

    /// Whether the record names this place, as its own or as one in a light queue.
    pub(crate) fn is_at(&self, record: &Record<'_>, queue: &ConsumeQueue, index: i64) -> bool {
        let is_there = |it: &Record<'_>| (it.topic, it.queue_id, it.queue_offset) == (&*queue.topic, queue.id, index);
        is_there(record)
            || (light_queue::is_light(&queue.topic) && light_queue::appearances(record).iter().any(is_there))
    }

    /// The answer to a read at `offset`, as far as the bounds of the queue determine it.
    /// [`GetStatus::NoMatchedMessage`] if there are entries to read.
    fn compare_offset(&self, topic: &str, queue_id: i32, offset: i64) -> GetResult {
        let bounds = self.queue_bounds(topic, queue_id);
        let (min_offset, max_offset) = bounds.unwrap_or_default();
        let (status, next_begin_offset) = match offset {
            _ if bounds.is_none() => (GetStatus::NoMatchedLogicQueue, 0),
            _ if max_offset == 0 => (GetStatus::NoMessageInQueue, 0),
            _ if offset < min_offset => (GetStatus::OffsetTooSmall, min_offset),
            _ if offset == max_offset => (GetStatus::OffsetOverflowOne, offset),
            _ if offset > max_offset => {
                (GetStatus::OffsetOverflowBadly, self.corrected(topic, queue_id, (min_offset, max_offset)))
            }
            _ => (GetStatus::NoMatchedMessage, offset),
        };
        let is_too_small = status == GetStatus::OffsetTooSmall;
        let gaps = if is_too_small { self.gaps_before(topic, queue_id, offset, min_offset) } else { Vec::new() };
        let (messages, offsets, last_store_timestamp) = (Vec::new(), Vec::new(), 0);
        GetResult { status, next_begin_offset, min_offset, max_offset, messages, offsets, gaps, last_store_timestamp }
    }

    /// Fails if the entries cannot be read. If that is the disk's fault, the controllers hear of it.
    fn next_entries(&self, queue: &ConsumeQueue, offset: i64, count: i64) -> Result<Vec<QueueEntry>, StoreError> {
        let read = || queue.entries(offset, count);
        // A cut that is under way makes the file shorter for a moment. At the second try the queue ends before the cut.
        read().or_else(|_| read()).map_err(|error| self.report_lost_queue(queue, offset, error))
    }

    /// The error for entries that the disk has lost or changed. The store still takes messages: there may be no other
    /// replica, and a restart would not help.
    fn report_lost_queue(&self, queue: &ConsumeQueue, offset: i64, source: io::Error) -> StoreError {
        let folder = queue.dir.display();
        if !lacks_descriptor(&source) && self.damages.note_lost_queue() {
            let advice = "follow `Build the queues again` in docs/RECOVERY.md";
            error!(%folder, offset, error = %source, advice, "a consume queue cannot be read, and its consumers wait");
        }
        StoreError::Io { path: folder.to_string(), what: "read", source }
    }

    /// Up to `count` entries of a queue from `offset` on, within one file. Empty beyond what consumers see. Fails if
    /// the disk cannot read them.
    pub fn entries(&self, topic: &str, queue_id: i32, offset: i64, count: i64) -> Result<Vec<QueueEntry>, StoreError> {
        let Some(queue) = self.queues.get(topic, queue_id) else { return Ok(Vec::new()) };
        let entries = self.next_entries(&queue, offset, count)?;
        Ok(entries.into_iter().map(|it| self.with_tags_code(it)).collect())
    }

    /// Replaces an address in `consumequeue_ext` by the tags code, which follows from the record. Baton does not keep
    /// these files: the rest of their content only spares RocketMQ's filters some work.
    fn with_tags_code(&self, entry: QueueEntry) -> QueueEntry {
        if !entry.has_address() {
            return entry;
        }
        let record = self.record(entry.offset, entry.size.max(0) as usize).ok().flatten();
        let code = record.and_then(|it| Some(tags_code(&Record::decode(&it).ok()?, &self.config.delay_levels)));
        QueueEntry { tags_code: code.unwrap_or(entry.tags_code), ..entry }
    }

    /// Calls `each` for the records from `from`, where one must begin, to `to`. Returns how far it came. That is less
    /// than `to` if it found something other than a whole record.
    pub fn walk(&self, from: Offset, to: Offset, each: &mut dyn FnMut(&Record<'_>)) -> Offset {
        let (mut at, to) = (from.max(self.log.min()), to.min(self.log.max()));
        while at < to {
            let Some(file) = self.log.find(at) else { break };
            match file.step(at, (to - at) as usize, Verify::Layout) {
                Step::Record(record) => {
                    if !filler::is_filler(&record) {
                        each(&record);
                    }
                    at += record.size as Offset;
                }
                Step::NextFile(next) => at = next,
                Step::Partial | Step::Unwritten | Step::Invalid(_) => break,
            }
        }
        at
    }

    /// Store time of the message at a queue offset, in milliseconds since 1970. `None` if the message is not there.
    pub fn store_time(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        let queue = self.queues.get(topic, queue_id)?;
        let entry = queue.entries(offset, 1).ok()?.into_iter().next()?;
        self.record_time(entry.offset, entry.size)
    }

    /// The smallest queue offset whose store time is at least `timestamp`, in milliseconds since 1970 (RocketMQ's
    /// `LOWER`).
    pub fn offset_by_time(&self, topic: &str, queue_id: i32, timestamp: i64) -> i64 {
        match (self.queue_bounds(topic, queue_id), self.queues.get(topic, queue_id)) {
            (Some((min, max)), Some(queue)) if min < max => {
                // A message that cannot be read counts as new, so that nobody is moved past those behind it.
                let has_expired =
                    |it: &QueueEntry| it.is_pre_blank() || (it.is_written() && it.offset < self.log.min());
                let unknown = |it: &QueueEntry| (!has_expired(it)).then_some(i64::MAX);
                let search = || queue.lower_bound(timestamp, |it| self.record_time(it.offset, it.size).or(unknown(it)));
                // As in `get`, a cut may be under way. A consumer that gets messages again loses none.
                search().or_else(|_| search()).unwrap_or(min)
            }
            (bounds, _) => bounds.map_or(0, |(_, max)| max),
        }
    }
}

/// The first entries, until their messages have so many bytes.
fn within(entries: impl Iterator<Item = QueueEntry> + Clone, bytes: usize) -> impl Iterator<Item = QueueEntry> + Clone {
    entries.scan(bytes, |room, entry| {
        let fits = *room > 0;
        *room = room.saturating_sub(entry.size.max(0) as usize);
        fits.then_some(entry)
    })
}
