//! Converts the files of DLedger's log into those of a commit log. DLedger puts a header before each record:
//!
//! ```text
//! offset  0      4     8      16    24        32       36         40        44           48
//!         magic  size  index  term  position  channel  chain_crc  body_crc  record_size  record …
//!         i32    i32   i64    i64   i64       i32      i32        i32       i32
//!
//! DLedger      │ header │ record         │ header │ record      │ −1, room
//! commit log   │ record, 48 bytes longer │ record, longer too   │ blank
//! ```
//! A record gets the place of its header, and as many empty properties as the header had bytes. Clients skip these. So
//! the entries keep their places. All replicas of a group get the same log, whatever each of them had deleted before.
//!
//! Properties that are as long as possible take no more bytes. Such a record stays as it is. The bytes behind it and
//! the next header together have room for a filler.

use crate::log::filler::Filler;
use crate::queues::offsets::{QueueOffsets, has_queue_offset};
use proto::ha::EpochEntry;
use proto::message::{BLANK_SIZE, MAGIC_V2, MIN_SIZE, Record, RecordCheck, check, encode_blank};
use proto::properties::{MAX_BYTES, VALUE_END};
use proto::{Epoch, Offset};
use std::io::{self, Read, Write};
use std::ops::Range;

/// Bytes of an entry's header.
pub(super) const HEADER: usize = 48;
const ENTRY: i32 = 1;
/// In place of an entry: the rest of the file is unused.
const END_OF_FILE: i32 = -1;
const AT_PHYSICAL_OFFSET: Range<usize> = 28..36;

/// What comes behind the last entry of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileEnd {
    NextFile,
    /// No entry begins at this offset, so the log ends there.
    Log(Offset),
}

/// What becomes of an entry whose record is damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnDamage {
    /// The log ends before it. Other replicas have the record, and what follows.
    EndLog,
    /// A filler takes its place, because no other replica has the record.
    Fill,
}

/// An entry whose header is right.
struct Entry {
    size: usize,
    index: i64,
    epoch: Epoch,
}

/// Converts one file after another.
pub(super) struct Converter {
    /// Where DLedger's log begins.
    first: Offset,
    on_damage: OnDamage,
    next_index: Option<i64>,
    /// Whether the last entry is the only one of its term.
    has_new_term: bool,
    /// Whether the last record has kept its length. Then `HEADER` bytes behind it are not written yet.
    has_gap: bool,
    record: Vec<u8>,
    /// Which term wrote which part, as epochs.
    pub epochs: Vec<EpochEntry>,
    queues: QueueOffsets,
    /// The end of the last record that begins its queue again, because RocketMQ had deleted the topic. 0 without one.
    pub renumbered_to: Offset,
    pub messages: u64,
    /// Entries without an intact record.
    pub damaged: u64,
}

impl Converter {
    pub fn new(first: Offset, on_damage: OnDamage) -> Converter {
        let (next_index, has_new_term, has_gap, record, epochs, queues, renumbered_to) = Default::default();
        Converter {
            first,
            on_damage,
            next_index,
            has_new_term,
            has_gap,
            record,
            epochs,
            queues,
            renumbered_to,
            messages: 0,
            damaged: 0,
        }
    }

    /// Converts the file that begins at `start` and has `size` bytes. What it does not write is unused.
    pub fn file(
        &mut self,
        source: &mut impl Read,
        start: Offset,
        size: usize,
        out: &mut impl Write,
    ) -> io::Result<FileEnd> {
        let mut position = 0;
        while size - position >= BLANK_SIZE {
            let (at, room) = (start + position as Offset, size - position);
            let mut header = [0; HEADER];
            source.read_exact(&mut header[..room.min(HEADER)])?;
            if int(&header, 0) == END_OF_FILE {
                let room = room + if std::mem::take(&mut self.has_gap) { HEADER } else { 0 };
                out.write_all(&encode_blank(room as i32))?;
                return Ok(FileEnd::NextFile);
            }
            let Some(entry) = self.entry(&header, at, room) else { return Ok(FileEnd::Log(at)) };
            self.record.resize(entry.size - HEADER, 0);
            source.read_exact(&mut self.record)?;
            let layout = Layout::of(&self.record);
            self.damaged += u64::from(layout.is_none());
            if layout.is_none() && self.on_damage == OnDamage::EndLog {
                return Ok(FileEnd::Log(at));
            }
            position += entry.size;
            self.put(at, entry.size, layout, out)?;
            self.note(at, &entry);
        }
        Ok(FileEnd::NextFile)
    }

    /// Returns the entry at `at`. `None` if no entry of this log begins there, by the rules of DLedger's own recovery.
    fn entry(&self, header: &[u8; HEADER], at: Offset, room: usize) -> Option<Entry> {
        let size = usize::try_from(int(header, 4)).ok()?;
        let (index, term) = (long(header, 8), long(header, 16));
        let is_entry = int(header, 0) == ENTRY
            && long(header, 24) == at
            && usize::try_from(int(header, 44)).is_ok_and(|it| it + HEADER == size)
            && (HEADER + MIN_SIZE..=room - BLANK_SIZE).contains(&size)
            && self.next_index.is_none_or(|it| it == index);
        // 0 is the epoch of a log without epochs.
        let epoch =
            term.checked_add(1)?.try_into().ok().map(Epoch).filter(|it| (Epoch::FIRST..Epoch::LIMIT).contains(it))?;
        (is_entry && epoch >= self.last_epoch()).then_some(Entry { size, index, epoch })
    }

    /// Whether `rest`, which begins where the log seems to end, has a later entry of this log. DLedger leaves entries
    /// that it has cut in the file. Those are of an earlier term.
    pub fn has_later_entry(&self, rest: &[u8], end: Offset) -> bool {
        let headers = rest.windows(HEADER).filter_map(|it| it.first_chunk::<HEADER>());
        (end..).zip(headers).skip(1).any(|(at, header)| {
            begins_entry(header, at) && Some(long(header, 8)) > self.next_index && long(header, 16) >= self.last_term()
        })
    }

    /// Whether damage may have raised the last entry's term, which has no checksum. The next entry then seems cut.
    pub fn may_have_raised_term(&self, rest: &[u8], end: Offset) -> bool {
        self.has_new_term
            && rest.first_chunk().is_some_and(|header| {
                begins_entry(header, end)
                    && Some(long(header, 8)) == self.next_index
                    && long(header, 16) < self.last_term()
            })
    }

    /// DLedger's terms begin with 0, and epochs with 1.
    fn last_term(&self) -> i64 {
        self.last_epoch().previous().get().into()
    }

    fn last_epoch(&self) -> Epoch {
        self.epochs.last().map_or(Epoch::ZERO, |it| it.epoch)
    }

    /// Notes that the converted log has this entry.
    fn note(&mut self, at: Offset, entry: &Entry) {
        self.has_new_term = entry.epoch > self.last_epoch();
        if self.has_new_term {
            // Other replicas may still have earlier files, and would disagree about where the first epoch begins.
            let start = if self.epochs.is_empty() { 0 } else { at };
            self.epochs.push(EpochEntry { epoch: entry.epoch, start });
        }
        self.next_index = entry.index.checked_add(1);
    }

    /// Writes the record that was read from the entry at `at`, which has `size` bytes. Without a layout it is damaged.
    fn put(&mut self, at: Offset, size: usize, layout: Option<Layout>, out: &mut impl Write) -> io::Result<()> {
        let had_gap = std::mem::take(&mut self.has_gap);
        let behind_last = if had_gap { at - HEADER as Offset } else { at };
        let mut fill = |size: usize| out.write_all(&Filler::new(behind_last, size, usize::MAX).bytes(0..size));
        let Some(layout) = layout else { return fill(size + (at - behind_last) as usize) };
        if had_gap {
            fill(2 * HEADER)?;
            layout.move_to(&mut self.record, at + HEADER as Offset, self.first);
        } else {
            layout.move_to(&mut self.record, at, self.first);
            self.has_gap = !layout.lengthen(&mut self.record);
        }
        self.messages += 1;
        self.follow_queue();
        out.write_all(&self.record)
    }

    /// Notes the place of the converted record in its queue.
    fn follow_queue(&mut self) {
        let Some(record) = Record::decode(&self.record).ok().filter(has_queue_offset) else { return };
        if record.queue_offset == 0 && self.queues.get(record.topic, record.queue_id) > 0 {
            self.renumbered_to = record.physical_offset + record.size as Offset;
        }
        self.queues.follow(&record);
    }
}

/// The places in a record that change.
struct Layout {
    prepared_transaction_offset: Offset,
    at_prepared_transaction_offset: usize,
    properties: Range<usize>,
}

impl Layout {
    /// `None` if the bytes are no intact record.
    fn of(bytes: &[u8]) -> Option<Layout> {
        let RecordCheck::Valid { size } = check(bytes) else { return None };
        let (record, [topic, properties]) = Record::decode_with_text(bytes).ok()?;
        let topic_length = if int(bytes, 4) == MAGIC_V2 { 2 } else { 1 };
        let body = topic.start - topic_length - record.body.len();
        let layout = Layout {
            prepared_transaction_offset: record.prepared_transaction_offset,
            // The length of the body is between the two.
            at_prepared_transaction_offset: body - 12,
            properties,
        };
        (size == bytes.len()).then_some(layout)
    }

    /// Moves the record to `at`. The half message that it may name has moved, too, unless it is in the plain log that
    /// was there before DLedger's.
    fn move_to(&self, record: &mut [u8], at: Offset, first: Offset) {
        record[AT_PHYSICAL_OFFSET].copy_from_slice(&at.to_be_bytes());
        let moved = self.prepared_transaction_offset - HEADER as Offset;
        if moved >= first && self.prepared_transaction_offset > 0 {
            let field = self.at_prepared_transaction_offset;
            record[field..field + 8].copy_from_slice(&moved.to_be_bytes());
        }
    }

    /// Adds `HEADER` empty properties. Returns false if there is no room for them.
    fn lengthen(&self, record: &mut Vec<u8>) -> bool {
        let length = self.properties.len() + HEADER;
        if length > MAX_BYTES {
            return false;
        }
        record.resize(record.len() + HEADER, VALUE_END as u8);
        let (size, field) = (record.len() as i32, self.properties.start - 2);
        record[..4].copy_from_slice(&size.to_be_bytes());
        record[field..field + 2].copy_from_slice(&(length as i16).to_be_bytes());
        true
    }
}

/// Whether an entry of DLedger's begins with these bytes, at the beginning of a file.
pub(super) fn begins_entry(header: &[u8; HEADER], start: Offset) -> bool {
    int(header, 0) == ENTRY && long(header, 24) == start
}

fn int(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(std::array::from_fn(|i| bytes[at + i]))
}

fn long(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(std::array::from_fn(|i| bytes[at + i]))
}
