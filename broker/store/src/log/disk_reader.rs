//! Examines parts of the log that may be on disk only. The reader first asks the kernel whether the disk can read
//! them, because access to a bad page would end the process (`bus_error`).

use crate::disk::blank::is_blank;
use crate::log::mapped_file::{MappedFile, PAGE};
use crate::log::scan::{Step, Verify, has_magic, record_size, step};
use proto::Offset;
use proto::message::checksum::Checksum;
use proto::message::{AT_PHYSICAL_OFFSET, BLANK_SIZE, MIN_SIZE, Record, end_of_body, size_by_lengths};
use std::ops::Range;

/// Most bytes in one question to the kernel. One question for each record would cost more than the record's checksum.
const MOST_BYTES_PER_QUESTION: Offset = 1 << 20;
/// Damaged records after which a check for a slave searches no more. Thousands of false headers in a body may each
/// claim the rest of the file.
const MOST_FALSE_HEADERS: usize = 16;

/// Remembers which part of the log the disk has just read.
#[derive(Default)]
pub(crate) struct DiskReader {
    readable: Range<Offset>,
    /// How many bytes to ask for ahead. Few behind a bad page, because a disk may try each bad page for seconds.
    ahead: Offset,
    search: Search,
}

/// How long a search for an intact record goes on.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Search {
    /// Recovery and repair discard what they do not find, so they never give up.
    #[default]
    Exhaustive,
    /// See [`MOST_FALSE_HEADERS`].
    Limited { false_headers_left: usize },
}

impl DiskReader {
    /// A reader that checks bytes for a slave. The caller has just asked the kernel for this part of the log.
    pub fn for_slave(readable: Range<Offset>) -> DiskReader {
        DiskReader { readable, ahead: 0, search: Search::Limited { false_headers_left: MOST_FALSE_HEADERS } }
    }

    /// Whether the disk can read `size` bytes of the file from offset `at` on. These bytes must be within the file.
    pub fn can_read(&mut self, file: &MappedFile, at: Offset, size: usize) -> bool {
        let end = at + size as Offset;
        if self.readable.start <= at && end <= self.readable.end {
            return true;
        }
        let populates = |to: Offset| file.populate(file.position(at)..file.position(to)).is_ok();
        let window = end.max(at + self.ahead).min(file.end());
        if populates(window) {
            self.readable = at..window;
            self.ahead = (self.ahead * 2).clamp(PAGE as Offset, MOST_BYTES_PER_QUESTION);
            return true;
        }
        self.ahead = 0;
        window > end && populates(end)
    }

    /// The size in the header of the record at `at`. `None` if no record begins there, or if the disk cannot read it.
    pub fn record_size(&mut self, file: &MappedFile, at: Offset) -> Option<usize> {
        let has_header = file.end() - at >= BLANK_SIZE as Offset && self.can_read(file, at, BLANK_SIZE);
        let position = file.position(at);
        if has_header { record_size(file.bytes(position..position + BLANK_SIZE)) } else { None }
    }

    /// The state of the checksum at the end of the record at `at`, if the size field of that record is right.
    pub fn checksum(&mut self, file: &MappedFile, at: Offset) -> Checksum {
        match self.record_size(file, at) {
            Some(size) if size as Offset <= file.end() - at && self.can_read(file, at, size) => {
                Checksum::of(file.bytes(file.position(at)..file.position(at) + size))
            }
            _ => Checksum::Absent,
        }
    }

    /// The size of the record at `at` by its other lengths, which a changed size field does not affect. `None` if there
    /// is no record, if one of these lengths ends behind `until`, or if the disk cannot read them.
    pub fn size_by_lengths(&mut self, file: &MappedFile, at: Offset, until: Offset) -> Option<usize> {
        size_by_lengths(self.numbers(file, at, until)?)
    }

    /// Where the body of a damaged record ends, if its header agrees with itself.
    fn end_of_body(&mut self, file: &MappedFile, at: Offset) -> Option<Offset> {
        let size = self.record_size(file, at)?;
        let end = end_of_body(self.numbers(file, at, file.end())?)?;
        (end < size).then_some(at + end as Offset)
    }

    /// Reads the numbers of the record at `at`, by place and width. `None` if no record begins there.
    fn numbers(
        &mut self,
        file: &MappedFile,
        at: Offset,
        until: Offset,
    ) -> Option<impl FnMut(usize, usize) -> Option<usize>> {
        let (begin, readable) = (file.position(at), (until.min(file.end()) - at) as usize);
        let mut bytes = move |from: usize, width: usize| {
            let is_there = from + width <= readable && self.can_read(file, at + from as Offset, width);
            is_there.then(|| file.bytes(begin + from..begin + from + width))
        };
        if !has_magic(bytes(0, BLANK_SIZE)?) {
            return None;
        }
        Some(move |from, width| Some(bytes(from, width)?.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte))))
    }

    /// Like [`MappedFile::step`]. What the disk cannot read is no record.
    pub fn step<'a>(&mut self, file: &'a MappedFile, at: Offset, readable: usize, verify: Verify) -> Step<'a> {
        let most = readable.min((file.end() - at) as usize);
        let size = if most < BLANK_SIZE { most } else { self.record_size(file, at).unwrap_or(BLANK_SIZE).min(most) };
        match self.can_read(file, at, size) {
            true => file.step(at, readable, verify),
            false => Step::Invalid("the disk cannot read it".to_owned()),
        }
    }

    /// The first intact record that begins behind the damaged record at `at`, and ends at `until` or before.
    pub fn next_intact(&mut self, file: &MappedFile, at: Offset, until: Offset) -> Option<Offset> {
        let until = until.min(file.end());
        // Usually the damaged record's size is right, and leads to the next record. A wrong size may skip records.
        if let Some(size) = self.record_size(file, at)
            && self.lengths_agree(file, at, size)
            && let next = at + size as Offset
            && next < until
            && self.is_intact(file, next, until)
        {
            return Some(next);
        }
        let behind_bodies = self.skip_bodies(file, at, until);
        self.first_intact(file, behind_bodies.max(at + MIN_SIZE as Offset), until)
    }

    /// Where a search begins behind the damaged record at `at`: after its body, and after those of the damaged records
    /// that follow it directly. A producer can put records and headers into a body.
    pub fn skip_bodies(&mut self, file: &MappedFile, mut at: Offset, until: Offset) -> Offset {
        let mut from = at + 1;
        while let Some((body_end, size)) = self.end_of_body(file, at).zip(self.record_size(file, at)) {
            assert!(body_end > at, "the body of the record at {at} ends at {body_end}");
            from = body_end;
            match self.first_header(file, from, until.min(at + size as Offset + 1)) {
                Some(next) if !self.is_intact(file, next, until) => at = next,
                _ => break,
            }
        }
        from
    }

    /// Whether the other lengths in a record agree with its size, as far as the disk can read the record.
    fn lengths_agree(&mut self, file: &MappedFile, at: Offset, size: usize) -> bool {
        let has_room = size >= MIN_SIZE && size as Offset <= file.end() - at;
        let agree = || Record::decode(file.bytes(file.position(at)..file.position(at + size as Offset))).is_ok();
        has_room && (!self.can_read(file, at, size) || agree())
    }

    /// The first intact record that begins at `from` or later, and ends at `until` or before.
    pub fn first_intact(&mut self, file: &MappedFile, mut from: Offset, until: Offset) -> Option<Offset> {
        let until = until.min(file.end());
        while self.search != (Search::Limited { false_headers_left: 0 }) {
            let at = self.first_header(file, from, until)?;
            assert!((from..until).contains(&at), "a search from {from} to {until} has found {at}");
            if self.is_intact(file, at, until) {
                return Some(at);
            }
            if let Search::Limited { false_headers_left } = &mut self.search {
                *false_headers_left -= 1;
            }
            from = at + 1;
        }
        None
    }

    /// The first record that begins between `from` and `until`, and names its own place. That record may be damaged.
    fn first_header(&mut self, file: &MappedFile, mut from: Offset, until: Offset) -> Option<Offset> {
        while from < until {
            let page_end = from + (PAGE - file.position(from) % PAGE) as Offset;
            let to = page_end.min(until);
            if let Some(found) = self.header_in(file, from..to) {
                return Some(found);
            }
            from = to;
        }
        None
    }

    /// Like [`DiskReader::first_header`], in a part of one page.
    fn header_in(&mut self, file: &MappedFile, part: Range<Offset>) -> Option<Offset> {
        if !self.can_read(file, part.start, (part.end - part.start) as usize) {
            return None;
        }
        // Nearly all of a file may be blank. A record's magic number, its second field, is never blank, but it may
        // stand in the next page.
        let bytes = file.bytes(file.position(part.start)..file.position(part.end));
        let first = if is_blank(bytes) { (part.end - BLANK_SIZE as Offset + 1).max(part.start) } else { part.start };
        (first..part.end).find(|at| {
            let named_place = self.numbers(file, *at, file.end()).and_then(|mut read| read(AT_PHYSICAL_OFFSET, 8));
            named_place == Some(*at as usize)
        })
    }

    /// Whether a whole record with the right checksum and place begins at `at`.
    pub fn is_intact(&mut self, file: &MappedFile, at: Offset, until: Offset) -> bool {
        let Some(size) = self.record_size(file, at) else { return false };
        let fits = size >= MIN_SIZE && at + size as Offset <= until;
        fits && matches!(self.step(file, at, size, Verify::Checksum), Step::Record(_))
    }
}

/// Whether these bytes are one whole record with the right checksum that belongs at `offset`.
pub(crate) fn is_whole(record: &[u8], offset: Offset, verify: Verify) -> bool {
    matches!(step(record, 0, record.len(), offset, verify), Step::Record(found) if found.size == record.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, NoObserver};
    use crate::tests::{FILE_SIZE, message};
    use std::sync::Arc;

    /// A file of ten records.
    fn file(folder: &std::path::Path) -> (MappedFile, Vec<Offset>) {
        let file = MappedFile::create(folder, 0, 4 * FILE_SIZE, &Disk(Arc::new(NoObserver))).unwrap();
        let (mut bytes, mut begins) = (Vec::new(), Vec::new());
        for index in 0..10 {
            begins.push(bytes.len() as Offset);
            let at = bytes.len() as Offset;
            message("T", 0, [b'x'; 700]).encode_into(&mut bytes, index, at, 1).unwrap();
        }
        file.write(0, &bytes);
        begins.push(bytes.len() as Offset);
        (file, begins)
    }

    #[test]
    fn the_next_record_is_found_whatever_is_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let (file, begins) = file(folder.path());
        let end = begins[10];
        let next = |at| DiskReader::default().next_intact(&file, at, end);
        file.write(begins[2] as usize + 200, b"?");
        assert_eq!(next(begins[2]), Some(begins[3]), "a body");
        file.write(begins[4] as usize, b"????????");
        assert_eq!(next(begins[4]), Some(begins[5]), "a size and a magic number");
        file.write(begins[6] as usize, &[0; 900]);
        assert_eq!(next(begins[6]), Some(begins[8]), "zeroes over two records");
        file.write(begins[0] as usize, &(begins[3] as i32).to_be_bytes());
        assert_eq!(next(begins[0]), Some(begins[1]), "a size that leads to a later record");
        assert_eq!(next(begins[9]), None, "the last one");
        assert_eq!(DiskReader::default().next_intact(&file, begins[6], begins[8] + 1), None, "beyond the limit");
    }

    #[test]
    fn a_record_in_the_body_of_a_torn_one_is_not_found() {
        let folder = tempfile::tempdir().unwrap();
        let (file, begins) = file(folder.path());
        let (mut forged, at) = (Vec::new(), begins[9] + 200);
        message("other", 0, "forged").encode_into(&mut forged, 0, at, 1).unwrap();
        file.write(at as usize, &forged);
        file.write(begins[10] as usize - 100, &[0; 100]);
        assert_eq!(DiskReader::default().first_intact(&file, begins[9] + 1, begins[10]), Some(at));
        assert_eq!(DiskReader::default().next_intact(&file, begins[9], begins[10]), None);
        file.write(begins[8] as usize + 200, &[0; 100]);
        assert_eq!(DiskReader::default().next_intact(&file, begins[8], begins[10]), None, "behind another torn one");
    }

    #[test]
    fn a_false_header_in_a_body_hides_no_later_record() {
        let folder = tempfile::tempdir().unwrap();
        let (file, begins) = file(folder.path());
        let (mut forged, at) = (Vec::new(), begins[2] + 200);
        message("T", 0, [b'x'; 3_000]).encode_into(&mut forged, 0, at, 1).unwrap();
        file.write(at as usize, &forged[..MIN_SIZE]);
        file.write(begins[2] as usize, &[0; 8]);
        assert_eq!(DiskReader::default().next_intact(&file, begins[2], begins[10]), Some(begins[3]));
    }

    #[test]
    fn only_the_check_for_a_slave_gives_up_at_many_false_headers() {
        let folder = tempfile::tempdir().unwrap();
        let (file, begins) = file(folder.path());
        for at in (begins[2]..).step_by(40).take(MOST_FALSE_HEADERS) {
            let mut forged = Vec::new();
            message("T", 0, "x").encode_into(&mut forged, 0, at, 1).unwrap();
            file.write(at as usize, &forged[..40]);
        }
        let readers = [DiskReader::default(), DiskReader::for_slave(0..0)];
        assert_eq!(readers.map(|mut it| it.first_intact(&file, begins[2], begins[10])), [Some(begins[3]), None]);
    }

    #[test]
    fn what_the_disk_cannot_read_is_passed_and_ends_no_process() {
        let folder = tempfile::tempdir().unwrap();
        let (file, begins) = file(folder.path());
        std::fs::OpenOptions::new().write(true).open(&file.path).unwrap().set_len(FILE_SIZE).unwrap();
        let mut reader = DiskReader::default();
        assert!(matches!(reader.step(&file, begins[0], usize::MAX, Verify::Checksum), Step::Record(_)));
        let first_bad = begins.iter().position(|it| *it >= FILE_SIZE as Offset).unwrap();
        assert!(matches!(reader.step(&file, begins[first_bad], usize::MAX, Verify::Layout), Step::Invalid(_)));
        assert_eq!(reader.next_intact(&file, begins[first_bad], begins[10]), None);
    }
}
