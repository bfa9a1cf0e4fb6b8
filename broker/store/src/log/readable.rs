//! Reads old messages even if the disk may have lost or changed them.
//!
//! The log is mapped into memory. If the disk cannot read a page, access to it ends the process with SIGBUS
//! (`bus_error`). So the store asks the kernel first (`MADV_POPULATE_READ`), and then compares the checksum of the
//! message. It does neither for messages that this process has appended lately. They are in memory, and the question
//! would cost each read a system call. A checksum over the whole record is compared at every read.
//!
//! The process still ends if the disk loses a page between the question and the access. On Linux before 5.14 the kernel
//! cannot answer, and every bad page ends the process.

use crate::log::damage::DamageKind;
use crate::log::disk_reader::{DiskReader, is_whole};
use crate::log::filler;
use crate::log::has_size;
use crate::log::mapped_file::{MappedFile, PAGE, pieces};
use crate::log::scan::{Step, Verify, record_size};
use crate::queues::QueueTable;
use crate::queues::offsets::{QueueOffsets, has_queue_offset};
use crate::{LogSlice, Store, StoreError};
use proto::message::checksum::{self, Checksum};
use proto::message::{MIN_SIZE, Record, store_timestamp};
use proto::queue_entry::QueueEntry;
use proto::{Millis, Offset};
use std::collections::BTreeMap;
use std::ops::Range;

/// How many of the log's newest bytes count as in memory. Any machine that runs a broker keeps that many there.
const IN_MEMORY: i64 = 64 << 20;
/// How long they do at least. On a quiet broker the kernel may want their memory for something else.
const IN_MEMORY_MS: Millis = 30_000;

/// The log's end at some time.
pub(crate) struct Aging {
    end: Offset,
    since: Millis,
}

/// For each queue id and topic, the entries that were read last, and the index of the first. A walk through the log
/// would otherwise need a system call for each record.
#[derive(Default)]
pub(super) struct EntryCache<'a>(BTreeMap<(i32, &'a str), (i64, Vec<QueueEntry>)>);

impl<'a> EntryCache<'a> {
    /// The entry at the place that the record names.
    pub fn get(&mut self, queues: &QueueTable, record: &Record<'a>) -> Option<QueueEntry> {
        let (first, entries) = self.0.entry((record.queue_id, record.topic)).or_default();
        let index = record.queue_offset;
        if !(*first..*first + entries.len() as i64).contains(&index) {
            // With many queues, each has few records in a packet.
            let count = (4 * entries.len() as i64).clamp(16, 1024);
            let read = queues.get(record.topic, record.queue_id).and_then(|it| it.entries(index, count).ok());
            (*first, *entries) = (index, read.unwrap_or_default());
        }
        entries.get((index - *first) as usize).copied()
    }

    /// Whether the queue that the record names has it, at the place that it names.
    pub fn has(&mut self, queues: &QueueTable, record: &Record<'a>) -> bool {
        self.get(queues, record).is_some_and(|entry| !entry.is_pre_blank() && entry.offset == record.physical_offset)
    }
}

impl Store {
    /// Up to `max_len` bytes from `offset`, within one file. `None` at the log's end or outside the log. If the disk
    /// cannot read these bytes, access to them ends the process. [`Store::read_log`] checks that.
    pub fn slice(&self, offset: Offset, max_len: usize) -> Option<LogSlice> {
        self.log.slice(offset, max_len)
    }

    pub(crate) fn begin_aging(&self, now: Millis) -> Aging {
        Aging { end: self.log.max(), since: now }
    }

    /// Lets messages no longer count as in memory after [`IN_MEMORY_MS`] to twice that. Call this every few seconds.
    pub(crate) fn age_messages(&self, aging: &mut Aging, now: Millis) {
        if now >= aging.since + IN_MEMORY_MS {
            self.log.set_appended_from(aging.end.min(self.log.max()));
            *aging = self.begin_aging(now);
        }
    }

    /// Like [`Store::slice`], but fails if the disk cannot read the bytes. If they are not repaired within seconds,
    /// this replica reports its disk to the controllers as failed.
    pub fn read_log(&self, offset: Offset, max_len: usize) -> Result<Option<LogSlice>, StoreError> {
        let Some(slice) = self.log.slice(offset, max_len) else { return Ok(None) };
        if self.may_be_on_disk_only(offset) {
            self.check_readable(&slice.file, slice.at..slice.at + slice.len)?;
        }
        Ok(Some(slice))
    }

    /// Checks up to `size` old bytes from `from` on, within one file, before a slave copies them. Fails if the disk
    /// cannot read them or has changed a message there, until that is repaired. Otherwise each new replica would get
    /// the damage, until no replica has the message.
    ///
    /// `next` is 0 at first, and then what the last call has returned: where the next message begins.
    pub fn check_for_slave(&self, next: Offset, from: Offset, size: usize) -> Result<Offset, StoreError> {
        let Some(slice) = self.read_log(from, size)? else { return Ok(next) };
        let (file, to) = (&slice.file, from + slice.len as Offset);
        if let Some(damage) = self.damages().iter().find(|it| (from..to).contains(&it.offset)) {
            return Err(StoreError::Unusable(format!("{damage}; slaves copy it when it is repaired")));
        }
        let guess = if next < from { self.record_before(file, from, |_| true) } else { next };
        // A body may contain what looks like a record, followed by what looks like damage. So only a walk from a record
        // that its queue names can report damage. That walk may be long, for example through a deleted topic.
        let is_queued = |at| self.message_at(at).is_ok_and(|it| it.is_some());
        self.verify_records(file, guess, from..to)
            .or_else(|_| self.verify_records(file, self.record_before(file, from, is_queued), from..to))
            .map_err(|damaged| self.report_changed(damaged, 0))
    }

    /// Walks from the record at `at` through `part`. Returns where the next record begins, or fails with the offset of
    /// a damaged one.
    fn verify_records(&self, file: &MappedFile, mut at: Offset, part: Range<Offset>) -> Result<Offset, Offset> {
        let (from, to) = (part.start, part.end);
        let (mut reader, mut numbers) = (DiskReader::for_slave(part), QueueOffsets::default());
        let mut entries = EntryCache::default();
        while at < to {
            let verify = self.verification_at(at);
            at = match reader.step(file, at, file.size(), verify) {
                Step::Record(record) if verify == Verify::EveryByte => at + record.size as Offset,
                Step::Record(record) if at < from || entries.has(&self.queues, &record) => at + record.size as Offset,
                Step::Record(record) if self.is_misnumbered(&record, &mut numbers) => return Err(at),
                Step::Record(record) => at + record.size as Offset,
                Step::NextFile(next_file) => next_file,
                // The repair has found that no record begins there.
                _ if self.damages.is_wrong_entry(at, 0) => file.end(),
                // Damage that ends before the first byte does not matter.
                _ => reader.next_intact(file, at, self.log.max()).filter(|it| *it <= from).ok_or(at)?,
            };
        }
        Ok(at)
    }

    /// Where a record that `accepts` begins at `from` or shortly before, or else the file's first one. A slave may ask
    /// for bytes from the middle of a record.
    pub(crate) fn record_before(&self, file: &MappedFile, from: Offset, accepts: impl Fn(Offset) -> bool) -> Offset {
        let mut reader = DiskReader::for_slave(0..0);
        let (first, end) = (file.start.max(self.log.min()), self.log.max());
        let distances = std::iter::successors(Some(PAGE as Offset), |it| it.checked_mul(4));
        let mut places = distances.map(|it| from - it).take_while(|it| *it > first);
        places
            .find_map(|at| reader.first_intact(file, at, end).filter(|it| *it <= from && accepts(*it)))
            .unwrap_or(first)
    }

    /// Whether the queue that the record names has it at another place, or has passed it. No checksum covers its queue
    /// and its queue offset, and a slave would build its queues by them. `numbers` spares the search for records
    /// that their queue lacks in a row, such as those of a deleted topic.
    pub(super) fn is_misnumbered(&self, record: &Record<'_>, numbers: &mut QueueOffsets) -> bool {
        let (topic, id, at) = (record.topic, record.queue_id, record.physical_offset);
        let expected = numbers.replace(topic, id, record.queue_offset.saturating_add(1));
        let follows = record.queue_offset > 0 && expected == Some(record.queue_offset);
        if follows || self.damages.is_wrong_entry(at, 0) {
            return false;
        }
        let is_dispatched = at < self.dispatched_offset() && has_queue_offset(record);
        if is_dispatched && self.real_queue_id(record).is_some() {
            return true;
        }
        self.queues.get(topic, id).is_some_and(|queue| {
            let has = |index| queue.has_record(index, at);
            // The queue may get the record between the two looks.
            let has_elsewhere = |index| index != record.queue_offset && has(index);
            // The disk may have lost the entry instead.
            let is_readable = || queue.entries(record.queue_offset, 1).is_ok();
            // A record before the queue's first one may be of a deleted topic.
            let has_passed = |index| is_dispatched && index > queue.min() && !has(index) && is_readable();
            !has(record.queue_offset) && queue.next_at(at).is_ok_and(|it| has_elsewhere(it) || has_passed(it))
        })
    }

    /// The queue of its topic that has this record, if that is not the one that the record names.
    pub(crate) fn real_queue_id(&self, record: &Record<'_>) -> Option<i32> {
        let has = |id: &i32| {
            self.queues
                .get(record.topic, *id)
                .is_some_and(|it| it.has_record(record.queue_offset, record.physical_offset))
        };
        if has(&record.queue_id) || self.is_deleted(record) {
            return None;
        }
        self.queues.with_messages(record.topic).into_iter().find(has)
    }

    /// Whether the log has the messages of these bytes of one file at `offset`, even if the other replica's disk has
    /// changed them. Fails if this disk cannot read its own, or has changed a confirmed message there: that says
    /// nothing about whose log this is.
    pub fn holds(&self, offset: Offset, bytes: &[u8]) -> Result<bool, StoreError> {
        let own = self.read_log(offset, bytes.len())?;
        let holds = self.log.holds(offset, bytes)
            || own.is_some_and(|it| self.lacks_only_properties(&it, bytes) || self.has_originals(&it, bytes));
        let is_repairable = offset + bytes.len() as Offset <= self.confirm_offset();
        // Without epochs nothing says that another replica has the same message there.
        if !holds && is_repairable && self.config.replicated {
            self.check_for_slave(0, offset, bytes.len())?;
        }
        Ok(holds)
    }

    /// Whether each record in which the master's bytes differ from this part of the log is a damaged copy of an intact
    /// one here. A record's checksum identifies it, because that covers its offset and its store time. The damage may
    /// be in the checksum itself, so one of its bytes may differ.
    fn has_originals(&self, own: &LogSlice, masters: &[u8]) -> bool {
        if own.len != masters.len() {
            return false;
        }
        let (file, mut reader) = (&own.file, DiskReader::default());
        let from = file.start + own.at as Offset;
        let to = from + own.len as Offset;
        let differences = |part: Range<Offset>| {
            let part = (part.start.max(from) - from) as usize..(part.end.clamp(from, to) - from) as usize;
            own[part.clone()].iter().zip(&masters[part]).filter(|(own, masters)| own != masters).count()
        };
        let mut at = self.record_before(file, from, |_| true);
        while at < to
            && let Step::Record(record) = reader.step(file, at, file.size(), Verify::Layout)
        {
            let end = at + record.size as Offset;
            let checksum_at = end - checksum::SIZE as Offset;
            let is_original = || {
                let is_intact = Checksum::of(file.bytes(file.position(at)..file.position(end))) == Checksum::Right;
                is_intact && from <= checksum_at && end <= to && differences(checksum_at..end) <= 1
            };
            if differences(at..end) > 0 && !is_original() {
                return false;
            }
            at = end;
        }
        at >= to || differences(at..to) == 0
    }

    /// Whether the master's bytes equal this part of the log, except for zeroes in properties. A lost sector may begin
    /// there. No checksum covers them, so they stay zero when the rest of the sector is repaired.
    fn lacks_only_properties(&self, own: &LogSlice, masters: &[u8]) -> bool {
        /// Longer ones might be all that is compared. Another log has zeroes too, at the ends of its files.
        const LONGEST: usize = 2048;
        let (file, mut reader) = (&own.file, DiskReader::default());
        let from = file.start + own.at as Offset;
        let (mut at, mut properties) = (self.record_before(file, from, |_| true), Vec::new());
        while at < from + own.len as Offset
            && let Step::Record(record) = reader.step(file, at, file.size(), Verify::Layout)
        {
            at += record.size as Offset;
            properties.push(at - record.properties.len().min(LONGEST) as Offset..at);
        }
        let mut different = (from..).zip(own.iter().zip(masters)).filter(|(_, (own, masters))| own != masters);
        own.len == masters.len()
            && different.all(|(at, (_, it))| *it == 0 && properties.iter().any(|it| it.contains(&at)))
    }

    /// How to verify the stored record at `at`.
    pub(crate) fn verification_at(&self, at: Offset) -> Verify {
        if self.checksummed().covers(at) { Verify::EveryByte } else { Verify::Checksum }
    }

    /// Fails if the checksum over the whole record shows that the disk has changed this message.
    pub(crate) fn check_unchanged(&self, message: &LogSlice, offset: Offset) -> Result<(), StoreError> {
        let is_changed = self.checksummed().covers(offset) && !is_whole(message, offset, Verify::EveryByte);
        if is_changed { Err(self.report_changed(offset, message.len)) } else { Ok(()) }
    }

    /// Whether the log's bytes at `offset` may have to be read from the disk, which may take long.
    pub fn may_be_on_disk_only(&self, offset: Offset) -> bool {
        offset < self.log.appended_from().max(self.log.max() - IN_MEMORY)
    }

    /// Fails if the disk cannot read this part of a log file, and notes the first bad page as damage.
    pub(crate) fn check_readable(&self, file: &MappedFile, range: Range<usize>) -> Result<(), StoreError> {
        file.populate(range.clone()).map_err(|source| {
            let path = format!("{} at byte {}", file.path.display(), range.start);
            let bad = pieces(range, PAGE).find(|page| file.populate(page.clone()).is_err());
            if let Some(page) = bad {
                let begin = page.start - page.start % PAGE;
                self.report_damage(file, begin, PAGE.min(file.size() - begin), DamageKind::Unreadable);
            }
            StoreError::Io { path, what: "read; the disk fails there, or the file was made shorter", source }
        })
    }

    /// The error for a message that the disk has changed. The broker hears of it. `size` is 0 if it is not known.
    fn report_changed(&self, offset: Offset, size: usize) -> StoreError {
        if let Some(file) = self.log.find(offset) {
            self.report_damage(&file, file.position(offset), size, DamageKind::Changed);
        }
        StoreError::Unusable(format!("the disk has changed the message at {offset} of the commit log"))
    }

    /// The record at `offset` if its own header says it has `size` bytes.
    pub(crate) fn record(&self, offset: Offset, size: usize) -> Result<Option<LogSlice>, StoreError> {
        Ok(self.read_log(offset, size)?.filter(|slice| has_size(slice, size)))
    }

    /// Has the disk provide the records of these entries with one system call, if they lie close together in one file.
    /// Returns the part of the log that needs no further check, which is otherwise empty.
    pub(crate) fn read_together(&self, entries: &[QueueEntry], max_bytes: usize) -> Range<Offset> {
        /// The kernel visits the pages of a longer distance between two records no faster than it takes another call.
        const CLOSE: usize = 16 << 10;
        let mut bytes = 0;
        let wanted = entries.iter().take_while(|it| {
            bytes += it.size.max(0) as usize;
            bytes <= max_bytes
        });
        let wanted @ [first, .., last] = &entries[..wanted.count()] else { return 0..0 };
        let distance = last.offset.saturating_sub(first.offset).max(0) as usize;
        let is_worthwhile = distance <= CLOSE * wanted.len() && self.may_be_on_disk_only(first.offset);
        let part = is_worthwhile.then(|| self.log.slice(first.offset, distance + last.size.max(0) as usize)).flatten();
        let part = part.filter(|it| it.file.populate(it.at..it.at + it.len).is_ok());
        part.map_or(0..0, |it| first.offset..first.offset + it.len as Offset)
    }

    /// The record that a queue entry points at. `None` if it is not in the log any more, or is lost. Fails if the disk
    /// cannot read it or has changed it: another replica may have it. `read` is from [`Store::read_together`].
    pub(crate) fn record_of(&self, entry: &QueueEntry, read: Range<Offset>) -> Result<Option<LogSlice>, StoreError> {
        let (offset, size) = (entry.offset, entry.size.max(0) as usize);
        let verify = self.verification_at(offset);
        let is_verified = verify == Verify::EveryByte || self.may_be_on_disk_only(offset);
        let is_read = read.contains(&offset) && offset + size as Offset <= read.end;
        let found = if is_read { self.log.slice(offset, size) } else { self.read_log(offset, size)? };
        let found = found.filter(|slice| slice.len == size && !filler::covers(slice));
        let Some(record) = found.filter(|_| size >= MIN_SIZE) else { return Ok(None) };
        let is_intact = if is_verified { is_whole(&record, offset, verify) } else { has_size(&record, size) };
        if is_intact {
            return Ok(Some(record));
        }
        // A truncation or a deletion may be under way.
        let is_there = offset >= self.log.min() && offset + size as Offset <= self.log.max();
        let is_damaged = is_verified && is_there && !self.damages.is_wrong_entry(offset, size);
        if is_damaged { Err(self.report_changed(offset, size)) } else { Ok(None) }
    }

    pub(crate) fn record_time(&self, offset: Offset, size: i32) -> Option<i64> {
        store_timestamp(&self.record(offset, usize::try_from(size).ok()?).ok()?.filter(|it| !filler::covers(it))?)
    }

    /// The record at a physical offset, or `None` if there is none. Fails if the disk cannot read it.
    pub fn record_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        let Some(head) = self.read_log(offset, 8)? else { return Ok(None) };
        let Some(size) = record_size(&head).filter(|it| *it >= MIN_SIZE) else { return Ok(None) };
        let is_there =
            |it: &LogSlice| Record::decode(it).is_ok_and(|it| it.physical_offset == offset && !filler::is_filler(&it));
        Ok(self.record(offset, size)?.filter(is_there))
    }

    /// Like [`Store::record_at`], for an offset that a client names. A message's body may contain what looks like a
    /// record, with any topic and a size that covers the messages of others. So this wants the record in its queue.
    pub fn message_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        let dispatched = self.dispatched_offset();
        let Some(found) = self.record_at(offset)? else { return Ok(None) };
        let is_message = if offset >= dispatched {
            offset - dispatched <= IN_MEMORY && self.walk(dispatched, offset, &mut |_| {}) == offset
        } else {
            let Ok(record) = Record::decode(&found) else { return Ok(None) };
            let entries = self.entries(record.topic, record.queue_id, record.queue_offset, 1)?;
            entries.first().is_some_and(|it| it.offset == offset)
        };
        is_message.then(|| self.check_unchanged(&found, offset).map(|()| found)).transpose()
    }

    /// Like [`Store::record_at`], but also compares the checksum. `None` only where the log has no bytes, or where a
    /// message is lost. If it has something else than a whole record, the disk has changed a message. That fails like a
    /// page that cannot be read.
    pub fn intact_record_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        let found = self.record_at(offset)?.filter(|it| is_whole(it, offset, self.verification_at(offset)));
        if found.is_some() || !(self.log.min()..self.log.max()).contains(&offset) {
            return Ok(found);
        }
        let is_lost = self.read_log(offset, MIN_SIZE)?.is_some_and(|it| filler::covers(&it));
        if is_lost || self.damages.is_wrong_entry(offset, 0) { Ok(None) } else { Err(self.report_changed(offset, 0)) }
    }
}
