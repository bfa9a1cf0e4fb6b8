//! One commit log file, mapped into memory. Appends copy into the map under the append lock. Any thread may read below
//! the log's end.
//!
//! In this crate only this module and `bus_error` touch memory with `unsafe`. Three rules make the map safe:
//! - The length of a file never changes while it is mapped.
//! - The file's blocks are allocated before the first byte is written. So a full disk is an error here, not a signal
//!   during the copy. That does not hold where each write takes new blocks, as on btrfs.
//! - Below the log's end bytes change only when a truncation zeroes them, or when damage is repaired. A reader that
//!   still has a slice may then see other bytes, but never unmapped memory.

use crate::disk::blank::{any_stored, is_blank};
use crate::disk::bus_error::RegisteredFile;
use crate::disk::{Disk, DiskAccess, list, parent};
use crate::log::scan::{Step, Verify, step};
use memmap2::{Advice, MmapRaw};
use rustix::fs::FallocateFlags;
use rustix::io::Errno;
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// The smallest page size. A disk that cannot read one page may still read the next. On hosts with larger pages `dirty`
/// touches each page several times, which does no harm.
pub(crate) const PAGE: usize = 4096;

/// Bytes that are read at once to find out whether they are blank.
const CHECKED: usize = 1 << 20;

/// How bytes get into a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteBy {
    Map,
    SystemCall,
}

pub(crate) struct MappedFile {
    /// Physical offset of the first byte, which is also the file's name.
    pub start: i64,
    pub path: PathBuf,
    file: File,
    /// Dropped before the map.
    _named: RegisteredFile,
    map: MmapRaw,
    /// Whether the file's blocks are allocated and its name is on disk. Nothing is appended before.
    ///
    /// This is false for a file that was found at the start: it may be sparse (RocketMQ's), or its directory may not be
    /// synced. It is false again after a hole was punched into the file, because the hole has no blocks.
    ready: AtomicBool,
    disk: Disk,
}

impl MappedFile {
    /// Creates a file of zeroes. The file and its directory entry are on disk when this returns. An error leaves no
    /// file behind.
    pub fn create(dir: &Path, start: i64, size: u64, disk: &Disk) -> io::Result<MappedFile> {
        let path = dir.join(file_name(start));
        let made = (|| {
            disk.before(DiskAccess::Allocate, &path)?;
            let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&path)?;
            allocate_blocks(&file, 0..size)?;
            disk.sync(&file, &path)?;
            disk.sync_dir(dir)?;
            let map = MmapRaw::map_raw(&file)?;
            let mapped = MappedFile::new(&path, start, file, map, disk);
            mapped.ready.store(true, Ordering::Release);
            Ok(mapped)
        })();
        if made.is_err() {
            // Otherwise the next start would have to remove a half allocated file. Ignore an error, because the file
            // may not exist.
            let _ = disk.remove_file(&path);
        }
        made
    }

    /// Maps an existing file. The caller has checked its length.
    pub fn open(path: &Path, start: i64, disk: &Disk) -> io::Result<MappedFile> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let map = MmapRaw::map_raw(&file)?;
        Ok(MappedFile::new(path, start, file, map, disk))
    }

    fn new(path: &Path, start: i64, file: File, map: MmapRaw, disk: &Disk) -> MappedFile {
        let _named = RegisteredFile::new(path, &file, map.as_ptr(), map.len());
        let ready = AtomicBool::new(false);
        MappedFile { start, path: path.to_path_buf(), file, _named, map, ready, disk: disk.clone() }
    }

    pub fn size(&self) -> usize {
        self.map.len()
    }

    /// Physical offset after the last byte.
    pub fn end(&self) -> i64 {
        self.start + self.map.len() as i64
    }

    /// Position of a physical offset, which must be within the file or at its end.
    pub fn position(&self, offset: i64) -> usize {
        assert!(offset >= self.start && offset <= self.end(), "offset {offset} outside file {}", self.path.display());
        (offset - self.start) as usize
    }

    /// Allocates the file's blocks and syncs its directory, if that is not done yet. Otherwise a write could hit a
    /// hole, and a power failure could remove the file's name (S11), because the process that made the file may have
    /// died too early.
    pub fn ensure_ready(&self) -> io::Result<()> {
        if !self.ready.load(Ordering::Acquire) {
            self.allocate()?;
            self.disk.sync_dir(parent(&self.path))?;
            self.ready.store(true, Ordering::Release);
        }
        Ok(())
    }

    fn allocate(&self) -> io::Result<()> {
        self.disk.before(DiskAccess::Allocate, &self.path)?;
        let size = self.map.len() as u64;
        // macOS reserves behind the blocks that a file has. So each call would take the whole size again.
        if cfg!(target_os = "macos") {
            Ok(())
        } else {
            allocate_in_parts(0..size, &|part| allocate_blocks(&self.file, part))
        }
    }

    /// Copies bytes into the file. The caller holds the append lock and has not published the range to readers yet.
    pub fn write(&self, at: usize, bytes: &[u8]) {
        self.write_by(WriteBy::Map, at, bytes);
    }

    /// Like [`MappedFile::write`], for a caller that knows which way is quicker.
    pub fn write_by(&self, way: WriteBy, at: usize, bytes: &[u8]) {
        assert!(
            self.ready.load(Ordering::Acquire),
            "{} is written before its blocks and name are there",
            self.path.display()
        );
        assert!(
            at.checked_add(bytes.len()).is_some_and(|end| end <= self.map.len()),
            "write past {}",
            self.path.display()
        );
        // If the disk has failed, the map still takes the bytes, and the next flush reports the error.
        if way == WriteBy::Map || self.file.write_all_at(bytes, at as u64).is_err() {
            let copy = |to: usize, part: &[u8]| {
                // SAFETY: the range is inside the map (checked above), and the map is writable for the life of `self`.
                // Readers only get ranges below the published log end, so there is no reference to this range, and
                // `bytes` cannot overlap it.
                unsafe { std::ptr::copy_nonoverlapping(part.as_ptr(), self.map.as_mut_ptr().add(to), part.len()) }
                std::sync::atomic::compiler_fence(Ordering::SeqCst);
            };
            // One `memcpy` may store its first bytes last. A kill would then leave a body without its header, and
            // recovery would search it for records. Each part is shorter than a record.
            let (parts, rest) = bytes.as_chunks::<64>();
            parts.iter().enumerate().for_each(|(i, part)| copy(at + i * part.len(), part));
            copy(at + bytes.len() - rest.len(), rest);
        }
        self.disk.0.wrote(&self.path, at as u64..(at + bytes.len()) as u64);
    }

    pub fn bytes(&self, range: Range<usize>) -> &[u8] {
        assert!(range.start <= range.end && range.end <= self.map.len(), "read past {}", self.path.display());
        // SAFETY: the range is inside the map (checked above), which lives as long as `self`. Below the log's end only
        // truncations and repairs write, and they change values only. Every decoder of these bytes bounds what it
        // reads.
        unsafe { std::slice::from_raw_parts(self.map.as_ptr().add(range.start), range.len()) }
    }

    /// Makes the kernel read this range from the disk if it is not in memory. After an error, access to the range ends
    /// the process with SIGBUS.
    pub fn populate(&self, range: Range<usize>) -> io::Result<()> {
        if is_unreadable(&self.map, range) { Err(Errno::IO.into()) } else { Ok(()) }
    }

    /// Has the kernel begin to read this range, and nothing around it.
    pub fn request(&self, range: Range<usize>) {
        let _only_advice = self.map.advise_range(Advice::WillNeed, range.start, range.len());
    }

    /// Whether all pages of this range are in memory. True if the kernel does not tell.
    pub fn is_resident(&self, range: Range<usize>) -> bool {
        // SAFETY: it only reads a constant.
        let page_size = unsafe { libc::sysconf(libc::_SC_PAGESIZE) } as usize;
        let pages = self.bytes(range.start - range.start % page_size..range.end);
        let mut states = vec![0_u8; pages.len().div_ceil(page_size)];
        // SAFETY: the pages are in the map, which begins at a page. The kernel writes one byte for each.
        let error = unsafe { libc::mincore(pages.as_ptr().cast_mut().cast(), pages.len(), states.as_mut_ptr().cast()) };
        error != 0 || states.iter().all(|state| state & 1 == 1)
    }

    /// See [`crate::LogSlice::send_to`].
    #[cfg(target_os = "linux")]
    pub fn send_to(&self, socket: BorrowedFd<'_>, range: Range<usize>) -> io::Result<usize> {
        Ok(rustix::fs::sendfile(socket, &self.file, Some(&mut (range.start as u64)), range.len())?)
    }

    #[cfg(not(target_os = "linux"))]
    pub fn send_to(&self, _: BorrowedFd<'_>, _: Range<usize>) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Replaces bytes below the log's end, to repair damage. This writes to the file, not to the map: a page that the
    /// disk cannot read can only be written as a whole.
    pub fn replace(&self, at: usize, bytes: &[u8]) -> io::Result<()> {
        self.disk.write_at(&self.file, &self.path, bytes, at as u64)
    }

    /// Examines the log at offset `at`, from where `readable` bytes may be read.
    pub fn step(&self, at: i64, readable: usize, verify: Verify) -> Step<'_> {
        step(self.bytes(0..self.size()), self.position(at), readable, at, verify)
    }

    /// Writes the range to disk. It is there when this returns.
    pub fn sync(&self, range: Range<usize>) -> io::Result<()> {
        if range.is_empty() {
            return Ok(());
        }
        self.disk.before(DiskAccess::Sync, &self.path)?;
        self.map.flush_range(range.start, range.len())?;
        self.disk.0.synced(&self.path, range.start as u64..range.end as u64);
        Ok(())
    }

    /// Makes the kernel write this range with the next sync. After a failed write the kernel keeps the pages but takes
    /// them for written, so it would not write them again.
    pub fn dirty(&self, range: Range<usize>) -> io::Result<()> {
        self.allocate()?;
        assert!(range.start <= range.end && range.end <= self.map.len(), "write past {}", self.path.display());
        let first = range.start - range.start % PAGE;
        for at in (first..range.end).step_by(PAGE) {
            // SAFETY: the byte is inside the map (checked above), which is writable for the life of `self`, and gets
            // the value that it has. Only recovery calls this, before any other thread writes.
            unsafe {
                let byte = self.map.as_mut_ptr().add(at);
                byte.write_volatile(byte.read_volatile());
            }
        }
        let end = range.end.next_multiple_of(PAGE).min(self.map.len());
        self.disk.0.wrote(&self.path, first as u64..end as u64);
        Ok(())
    }

    /// Whether the file has anything but zeroes from `from` on. This reads through the map, where it can switch off the
    /// kernel's read-ahead. It could not do so for reads of the file.
    pub fn has_data_after(&self, from: usize) -> io::Result<bool> {
        let len = self.size() - from;
        if len > 0 {
            self.map.advise_range(Advice::Random, from, len)?;
        }
        // What the disk cannot read was data.
        let holds = |part: Range<usize>| self.populate(part.clone()).is_err() || !is_blank(self.bytes(part));
        let found = any_stored(&self.file, from as u64, self.size() as u64, |stretch| {
            Ok(pieces(stretch.start as usize..stretch.end as usize, CHECKED).any(holds))
        });
        if len > 0 {
            self.map.advise_range(Advice::Normal, from, len)?;
        }
        found
    }

    /// Physical offset behind the last byte from `from` on that the file system has stored. All later ones are zeroes.
    pub fn data_end(&self, from: i64) -> i64 {
        let mut end = from;
        let all = any_stored(&self.file, self.position(from) as u64, self.size() as u64, |stretch| {
            end = self.start + stretch.end as i64;
            Ok(false)
        });
        if all.is_ok() { end } else { self.end() }
    }

    /// Zeroes everything from `from` on, durably, so that stale bytes can never become records again (S9).
    pub fn zero_from(&self, from: usize) -> io::Result<()> {
        let len = (self.map.len() - from) as u64;
        if len == 0 {
            return Ok(());
        }
        self.disk.before(DiskAccess::Write, &self.path)?;
        let from = from as u64;
        self.zero(from, len)?;
        self.disk.0.wrote(&self.path, from..from + len);
        self.sync(from as usize..self.size())
    }

    #[cfg(target_os = "linux")]
    fn zero(&self, from: u64, len: u64) -> io::Result<()> {
        let unsupported = |e| matches!(e, Errno::OPNOTSUPP | Errno::NOSYS);
        match rustix::fs::fallocate(&self.file, FallocateFlags::ZERO_RANGE | FallocateFlags::KEEP_SIZE, from, len) {
            // On a full disk a hole still works, because it frees room.
            Err(error) if unsupported(error) || error == Errno::NOSPC => {
                let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
                match rustix::fs::fallocate(&self.file, punch, from, len) {
                    // The hole needs new blocks before the next write, and there may be no room for them.
                    Ok(()) => self.ready.store(false, Ordering::Release),
                    Err(error) if unsupported(error) => write_zeroes(&self.file, from, len)?,
                    Err(error) => return Err(error.into()),
                }
            }
            other => other?,
        }
        Ok(())
    }

    #[cfg(not(target_os = "linux"))]
    fn zero(&self, from: u64, len: u64) -> io::Result<()> {
        write_zeroes(&self.file, from, len)
    }
}

/// Reads the range into memory. False if that has worked, or if the kernel cannot tell (Linux before 5.14).
#[cfg(target_os = "linux")]
fn is_unreadable(map: &MmapRaw, range: Range<usize>) -> bool {
    let read = map.advise_range(Advice::PopulateRead, range.start, range.len());
    read.is_err_and(|error| matches!(Errno::from_io_error(&error), Some(Errno::FAULT | Errno::HWPOISON)))
}

/// macOS cannot tell.
#[cfg(not(target_os = "linux"))]
fn is_unreadable(_: &MmapRaw, _: Range<usize>) -> bool {
    false
}

/// Divides a part of a file at the multiples of `size`.
pub(crate) fn pieces(part: Range<usize>, size: usize) -> impl DoubleEndedIterator<Item = Range<usize>> {
    let first = part.start - part.start % size;
    let (start, end) = (part.start, part.end);
    (first..end).step_by(size).map(move |at| at.max(start)..(at + size).min(end))
}

/// Allocates what an existing file lacks. XFS wants free room for the whole range of a call, even if the file has all
/// its blocks. So a range without room is tried in halves.
fn allocate_in_parts(range: Range<u64>, allocate: &impl Fn(Range<u64>) -> io::Result<()>) -> io::Result<()> {
    const SMALLEST: u64 = 64 << 10;
    match allocate(range.clone()) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull && range.end - range.start > SMALLEST => {
            let middle = range.start.midpoint(range.end);
            allocate_in_parts(range.start..middle, allocate)?;
            allocate_in_parts(middle..range.end, allocate)
        }
        outcome => outcome,
    }
}

/// Reserves the blocks of a range. The file then reaches to its end, and new parts read as zeroes.
fn allocate_blocks(file: &File, range: Range<u64>) -> io::Result<()> {
    match rustix::fs::fallocate(file, FallocateFlags::empty(), range.start, range.end - range.start) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => {
            // The file system cannot reserve blocks, so write the missing length. Holes in the existing part stay, and
            // a write into them may fail.
            let len = file.metadata()?.len();
            write_zeroes(file, len, range.end.saturating_sub(len))
        }
        other => Ok(other?),
    }
}

fn write_zeroes(file: &File, mut from: u64, mut len: u64) -> io::Result<()> {
    let zeroes = vec![0; 1 << 20];
    while len > 0 {
        let part = len.min(zeroes.len() as u64);
        file.write_all_at(&zeroes[..part as usize], from)?;
        (from, len) = (from + part, len - part);
    }
    Ok(())
}

/// RocketMQ's name of the file that starts at `start`: 20 digits.
pub(crate) fn file_name(start: i64) -> String {
    format!("{start:020}")
}

/// The files of a log or of a queue, in order, each with the offset in its name.
pub(crate) fn numbered_files(dir: &Path) -> io::Result<Vec<(i64, PathBuf)>> {
    Ok(list(dir)?.into_iter().filter_map(|it| Some((parse_file_name(it.file_name()?.to_str()?)?, it))).collect())
}

/// The start offset in a file's name. `None` if the file is not part of a log.
fn parse_file_name(name: &str) -> Option<i64> {
    (name.len() == 20 && name.bytes().all(|b| b.is_ascii_digit())).then(|| name.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    const MIB: u64 = 1 << 20;

    /// Allocates a file of 1 GiB as XFS does. Returns up to where that has worked.
    fn on_xfs(free: u64) -> io::Result<u64> {
        let allocated = Cell::new(0);
        allocate_in_parts(0..1024 * MIB, &|part| {
            if part.end - part.start > free {
                return Err(Errno::NOSPC.into());
            }
            assert_eq!(allocated.replace(part.end), part.start);
            Ok(())
        })?;
        Ok(allocated.get())
    }

    #[test]
    fn a_file_that_has_its_blocks_needs_no_room_for_a_second_one() {
        for free in [2000 * MIB, 900 * MIB, MIB] {
            assert_eq!(on_xfs(free).unwrap(), 1024 * MIB);
        }
        assert_eq!(on_xfs(0).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}
