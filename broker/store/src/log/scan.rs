//! Examines one place of a log file, and finds the next one. Pure.
//!
//! Dispatch, recovery and sealing all use [`step`]. So they agree on where a record ends, which bytes are the unused
//! rest of a file, and where the records end.

use crate::log::checksummed::is_exempt;
use proto::Offset;
use proto::message::checksum::Checksum;
use proto::message::{BLANK_MAGIC, BLANK_SIZE, MAGIC_V1, MAGIC_V2, QUEUE_OFFSET, Record, TextRanges, body_crc};
use std::ops::Range;

/// The smallest unit that a disk writes either completely or not at all.
pub(crate) const SECTOR: usize = 512;

/// How much of a record is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verify {
    /// Layout and physical offset. This is enough for bytes that this process has written or received.
    Layout,
    /// The body's checksum as well, for bytes that were on disk when the previous process ended (S12).
    Checksum,
    /// Also the parts that the checksum does not cover, for bytes that may not have been on disk.
    Whole,
    /// The checksum over the whole record, which it must have ([`super::checksummed`]).
    EveryByte,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    Record(Record<'a>),
    /// The rest of this file is unused; the log goes on at this offset.
    NextFile(Offset),
    /// The record (or the file's unused rest) ends beyond what is readable.
    Partial,
    /// Zeroes where a record would begin.
    Unwritten,
    Invalid(String),
}

/// Examines a log file at `position`, which is offset `at` of the log. From there `readable` bytes may be read.
pub(crate) fn step(file: &[u8], position: usize, readable: usize, at: Offset, verify: Verify) -> Step<'_> {
    let rest = &file[position..];
    let room = rest.len();
    let next_file = at + room as i64;
    if room < BLANK_SIZE {
        return if readable >= room { Step::NextFile(next_file) } else { Step::Partial };
    }
    let buf = &rest[..readable.min(room)];
    let Some(head) = buf.first_chunk::<BLANK_SIZE>() else { return Step::Partial };
    if *head == [0; BLANK_SIZE] {
        return Step::Unwritten;
    }
    let (size, magic) = (be(head, 0), be(head, 4));
    if magic == BLANK_MAGIC {
        return match usize::try_from(size) {
            Ok(size) if size == room && buf.len() == room => Step::NextFile(next_file),
            Ok(size) if size == room => Step::Partial,
            _ => Step::Invalid(format!(
                "blank of {size} bytes where {room} are left in the file; is mappedFileSizeCommitLog the same on all \
                 replicas?"
            )),
        };
    }
    let is_record = magic == MAGIC_V1 || magic == MAGIC_V2;
    if is_record && usize::try_from(size).is_ok_and(|size| size > room) {
        return Step::Invalid(format!(
            "record of {size} bytes where {room} are left in the file; is mappedFileSizeCommitLog the same on all \
             replicas?"
        ));
    }
    let decoded = Record::decode_with_text(buf);
    let verify = match &decoded {
        Ok((record, _)) if verify == Verify::EveryByte => match Checksum::of(&buf[..record.size]) {
            Checksum::Right => Verify::Layout,
            _ if is_exempt(record) => Verify::Checksum,
            _ => return Step::Invalid(format!("record of {} bytes does not match its `__CRC32#`", record.size)),
        },
        _ => verify,
    };
    match decoded {
        Ok((it, _)) if verify != Verify::Layout && body_crc(it.body) != it.body_crc => Step::Invalid(format!(
            "record of {} bytes, crc {:08x}, stored {:08x}",
            it.size,
            body_crc(it.body),
            it.body_crc
        )),
        Ok((record, text)) if verify == Verify::Whole && is_torn(&text, buf, position) => {
            Step::Invalid(format!("record of {} bytes has zeroes for text: not all of it was written", record.size))
        }
        Ok((record, _)) if record.physical_offset == at => Step::Record(record),
        Ok((record, _)) => Step::Invalid(format!(
            "record of {} bytes says it belongs at {}: left over from an earlier generation of the log",
            record.size, record.physical_offset
        )),
        Err(proto::message::RecordError::NeedMore { .. }) => Step::Partial,
        Err(error) => Step::Invalid(error.to_string()),
    }
}

/// The size in a record's header. `None` if the bytes do not look like a record.
pub(crate) fn record_size(bytes: &[u8]) -> Option<usize> {
    if has_magic(bytes) { usize::try_from(be(bytes.first_chunk()?, 0)).ok() } else { None }
}

/// Whether the bytes begin with the header of a record, whatever its size field says.
pub(crate) fn has_magic(bytes: &[u8]) -> bool {
    bytes.first_chunk().is_some_and(|head| matches!(be(head, 4), MAGIC_V1 | MAGIC_V2))
}

/// Whether topic or properties of a record were written only in part. The checksum does not cover them.
///
/// Missing bytes read as zeroes. A slave's half record lacks everything to its end. After a power failure a record may
/// lack the rest of a sector. Either way the zeroes reach to the end of a sector. Other zeroes belong to the record,
/// because RocketMQ accepts a NUL in a property.
fn is_torn(text: &TextRanges, buf: &[u8], position: usize) -> bool {
    text.iter().any(|range| may_lack_part(range.clone(), buf, position))
}

/// Whether a byte of this range that ends a sector is zero, or the range's last byte and everything behind it in its
/// sector.
fn may_lack_part(of: Range<usize>, buf: &[u8], position: usize) -> bool {
    let Some(last) = of.clone().next_back() else { return false };
    let sector_end = |at: usize| (position + at + 1).next_multiple_of(SECTOR) - position;
    let mut ends_of_sectors = (sector_end(of.start)..=of.end).step_by(SECTOR);
    let rest = &buf[last..sector_end(last).min(buf.len())];
    ends_of_sectors.any(|end| buf[end - 1] == 0) || rest.iter().all(|byte| *byte == 0)
}

/// Whether a record may have lost a part of its queue offset with the rest of its sector. Usually it has not, because
/// zeroes are common there.
pub(crate) fn may_lack_queue_offset(file: &[u8], position: usize) -> bool {
    may_lack_part(QUEUE_OFFSET, &file[position..], position)
}

fn be(head: &[u8; BLANK_SIZE], at: usize) -> i32 {
    i32::from_be_bytes([head[at], head[at + 1], head[at + 2], head[at + 3]])
}

#[cfg(test)]
mod tests;
