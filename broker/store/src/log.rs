//! The commit log: a sequence of mapped files, its end, and how much of it is on disk.
//!
//! The end is published only after the bytes below it are in place. So everything below it may be read. Files are added
//! and removed under the append lock. Readers use a snapshot of the list.

mod allocator;
pub(crate) mod append;
pub(crate) mod checksummed;
pub(crate) mod cold;
pub(crate) mod damage;
pub(crate) mod disk_reader;
pub(crate) mod filler;
pub(crate) mod flush;
mod kept_tail;
pub(crate) mod mapped_file;
mod prefill;
mod readable;
mod retention;
pub(crate) mod scan;
mod scrub;
pub(crate) mod sync_times;
pub(crate) mod truncate;
mod uncached;

use crate::disk::blank::has_data_after;
use crate::disk::{At, Disk};
use crate::sync::{ArcSwap, AtomicI64, Mutex};
use crate::{LogSlice, StoreError};
use allocator::Allocator;
use mapped_file::{MappedFile, numbered_files};
use prefill::Prefill;
use proto::Offset;
use proto::message::{BLANK_SIZE, encode_blank};
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;
use tracing::warn;

/// Most bytes in one step of a flush. A new replica copies hundreds of MB each second. A truncation, and others that
/// use the disk, wait for one step only.
const FLUSH_STEP: Offset = 32 << 20;

/// The advice for a file of the log that the store cannot start with.
pub(crate) const REPAIR_FILE: &str = "follow `A file of the log is damaged or missing` in docs/RECOVERY.md";

/// Text file with the offset at which the log begins, if that is inside its first file, or if the log has no file. If
/// the first file does not contain this offset, the file has no meaning.
pub(crate) const LOG_START: &str = "log-start";
/// The file that exists while a truncation is under way.
pub(crate) const INTENT: &str = "truncate-intent";

pub(crate) struct CommitLog {
    pub dir: PathBuf,
    pub file_size: u64,
    disk: Disk,
    /// Ascending, without gaps.
    files: ArcSwap<Vec<Arc<MappedFile>>>,
    pub allocator: Allocator,
    pub prefill: Prefill,
    max: AtomicI64,
    /// Where the log begins, if that is inside its first file or if it has no file. Otherwise the value has no meaning.
    log_start: AtomicI64,
    /// Where the log ended when this process began, or some time ago.
    appended_from: AtomicI64,
    pub max_watch: watch::Sender<Offset>,
    pub flushed_watch: watch::Sender<Offset>,
    /// Held during a flush, so that no flush publishes a position that a truncation has just cut.
    pub flush_lock: Mutex<Flushes>,
}

/// Why the log's files are not cut.
pub(crate) enum CutError {
    /// The files are as before.
    NotBegun(StoreError),
    /// A part of the tail is gone, or may come back after a power failure. No later try could tell.
    Unfinished(StoreError),
}

impl From<CutError> for StoreError {
    fn from(error: CutError) -> StoreError {
        match error {
            CutError::NotBegun(error) | CutError::Unfinished(error) => error,
        }
    }
}

/// What the flush lock guards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flushes {
    Work,
    /// A flush has failed. The kernel may have dropped the pages, so the next flush would succeed without writing them.
    Failed,
}

impl CommitLog {
    /// Opens the files. Recovery sets the positions. `made_with` is the file size with which the log was created, if
    /// that is known.
    pub fn load(dir: PathBuf, file_size: u64, made_with: Option<u64>, disk: Disk) -> Result<CommitLog, StoreError> {
        std::fs::create_dir_all(&dir).at(&dir, "create commit log directory")?;
        let files = load_files(&dir, file_size, made_with, &disk)?;
        Ok(CommitLog {
            allocator: Allocator::new(dir.clone(), file_size, disk.clone()),
            prefill: Prefill::default(),
            dir,
            file_size,
            disk,
            files: ArcSwap::from_pointee(files),
            max: AtomicI64::new(0),
            log_start: AtomicI64::new(0),
            appended_from: AtomicI64::new(0),
            max_watch: watch::Sender::new(0),
            flushed_watch: watch::Sender::new(0),
            flush_lock: Mutex::new(Flushes::Work),
        })
    }

    pub fn files(&self) -> arc_swap::Guard<Arc<Vec<Arc<MappedFile>>>> {
        self.files.load()
    }

    pub fn max(&self) -> Offset {
        self.max.load(Ordering::Acquire)
    }

    /// The offset of the first byte, or −1 without files.
    pub fn min(&self) -> Offset {
        self.files.load().first().map_or(-1, |file| file.start.max(self.log_start.load(Ordering::Acquire)))
    }

    pub fn flushed(&self) -> Offset {
        *self.flushed_watch.borrow()
    }

    pub fn set_log_start(&self, offset: Offset) {
        self.log_start.store(offset, Ordering::Release);
    }

    /// This process has written everything behind this offset, and has done so lately.
    pub fn appended_from(&self) -> Offset {
        self.appended_from.load(Ordering::Acquire)
    }

    pub fn set_appended_from(&self, offset: Offset) {
        self.appended_from.store(offset, Ordering::Release);
    }

    /// Publishes the log's end. The bytes below it must be in place.
    pub fn publish_max(&self, max: Offset) {
        self.set_max(max);
        self.notify_max();
    }

    /// Like [`CommitLog::publish_max`], but wakes no task. Call [`CommitLog::notify_max`] once the append lock is free.
    pub fn set_max(&self, max: Offset) {
        self.max.store(max, Ordering::Release);
    }

    /// Wakes the tasks that wait for a new end of the log. They get the present end, so calls may come in any order.
    pub fn notify_max(&self) {
        self.max_watch.send_if_modified(|told| std::mem::replace(told, self.max()) != *told);
    }

    /// The file that holds `offset`.
    pub fn find(&self, offset: Offset) -> Option<Arc<MappedFile>> {
        let files = self.files.load();
        let first = files.first()?.start;
        if offset < first {
            return None;
        }
        files.get(((offset - first) as u64 / self.file_size) as usize).cloned()
    }

    pub fn slice(&self, offset: Offset, max_len: usize) -> Option<LogSlice> {
        let max = self.max();
        if offset < self.min() || offset >= max {
            return None;
        }
        let file = self.find(offset)?;
        let at = file.position(offset);
        let len = max_len.min(file.size() - at).min((max - offset) as usize);
        Some(LogSlice { file, at, len })
    }

    pub fn holds(&self, mut at: Offset, mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            let Some(own) = self.slice(at, bytes.len()) else { return false };
            let (these, rest) = bytes.split_at(own.len());
            if own.is_empty() || *own != *these {
                return false;
            }
            at += own.len() as Offset;
            bytes = rest;
        }
        true
    }

    /// Finds room for the next `len` bytes, which must be in one file. If they do not fit into the current file,
    /// this fills its rest with a blank and continues in the next file. The caller holds the append lock. If the disk
    /// has no room for another file, nothing is written.
    pub fn reserve(&self, len: usize) -> io::Result<(Arc<MappedFile>, Offset)> {
        let max = self.max();
        let (file, at) = self.current(max)?;
        let room = file.size() - at;
        if len + BLANK_SIZE <= room {
            self.prepare_next(&file, at + len);
            return Ok((file, max));
        }
        let next = self.add_file(file.end())?;
        if room >= BLANK_SIZE {
            file.write(at, &encode_blank(room as i32));
        }
        let start = next.start;
        Ok((next, start))
    }

    /// Returns the file for the next byte, and the position in that file. The caller holds the append lock.
    pub fn current(&self, max: Offset) -> io::Result<(Arc<MappedFile>, usize)> {
        let file = match self.files.load().last() {
            Some(last) if max < last.end() => last.clone(),
            _ => self.add_file(max - max % self.file_size as i64)?,
        };
        file.ensure_ready()?;
        let at = file.position(max);
        Ok((file, at))
    }

    /// Gets from the disk what [`CommitLog::reserve`] would need for `len` bytes. The caller holds the append lock.
    pub fn prepare_append(&self, len: usize) -> io::Result<()> {
        let (max, files) = (self.max(), self.files());
        let Some(last) = files.last().filter(|last| max < last.end()) else {
            return self.allocator.ensure(max - max % self.file_size as i64);
        };
        last.ensure_ready()?;
        if len + BLANK_SIZE <= (last.end() - max) as usize { Ok(()) } else { self.allocator.ensure(last.end()) }
    }

    /// Asks for the next file once this one is half full.
    pub fn prepare_next(&self, file: &MappedFile, used: usize) {
        if used > file.size() / 2 {
            self.allocator.request(file.end());
        }
    }

    fn add_file(&self, start: Offset) -> io::Result<Arc<MappedFile>> {
        if let Some(last) = self.files.load().last()
            && last.start == start
        {
            return Ok(last.clone());
        }
        let file = self.allocator.take(start)?;
        let mut files = self.files.load().as_ref().clone();
        files.push(file.clone());
        self.files.store(Arc::new(files));
        Ok(file)
    }

    /// Flushes everything below `end`, as far as the log reaches. After a failure every later call fails, too.
    pub fn flush_to(&self, end: Offset) -> io::Result<()> {
        while self.unless_failed(|| self.flush_step(end))? < end.min(self.max()) {}
        Ok(())
    }

    /// Like [`CommitLog::flush_to`], for one whole file. A disk that cannot write an old file again may still take new
    /// messages, so that error ends no later flush.
    pub fn sync_file(&self, file: &MappedFile) -> io::Result<()> {
        let sync = || file.sync(0..file.size());
        if file.end() <= self.flushed() { sync() } else { self.unless_failed(sync) }
    }

    fn unless_failed<T>(&self, sync: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let mut flushes = self.flush_lock.lock();
        if *flushes == Flushes::Failed {
            return Err(io::Error::other("a flush before this one has failed"));
        }
        let synced = sync();
        if synced.is_err() {
            *flushes = Flushes::Failed;
        }
        synced
    }

    /// Flushes the next part below `end`, which is in one file. Returns up to where the log is on disk. The caller
    /// holds the flush lock.
    fn flush_step(&self, end: Offset) -> io::Result<Offset> {
        let (from, mut to) = (self.flushed(), end.min(self.max()));
        if from >= to {
            return Ok(from);
        }
        if let Some(file) = self.files.load().iter().find(|file| file.end() > from && file.start < to) {
            let begin = from.max(file.start);
            to = to.min(file.end()).min(begin + FLUSH_STEP);
            let with_zeroes = self.prefill.extend_flush(file, begin, to);
            file.sync(file.position(begin)..file.position(with_zeroes))?;
        }
        self.flushed_watch.send_replace(to);
        Ok(to)
    }

    /// Makes the next flush write this range, even if the kernel takes it for written.
    pub fn dirty(&self, from: Offset, to: Offset) -> io::Result<()> {
        for file in self.files.load().iter().filter(|file| file.end() > from && file.start < to) {
            file.dirty(file.position(from.max(file.start))..file.position(to.min(file.end())))?;
        }
        Ok(())
    }

    /// Cuts the files at `to`, durably: removes later files, and zeroes the rest of the file that contains `to`. It
    /// changes no position. The caller holds the append and flush locks, or no other thread uses the log yet.
    ///
    /// After [`CutError::Unfinished`] the log must take no bytes until a restart.
    pub fn cut(&self, to: Offset) -> Result<(), CutError> {
        let opened = self.allocator.discard().at(&self.dir, "remove the file made ahead");
        // Open the folder first, because the process may have no free file descriptor.
        let opened = opened.and_then(|()| File::open(&self.dir).at(&self.dir, "open"));
        let dir = opened.map_err(CutError::NotBegun)?;
        self.prefill.forget();
        let mut files = self.files.load().as_ref().clone();
        let mut failed: fn(StoreError) -> CutError = CutError::NotBegun;
        // From the end, so that a crash in between leaves no gap.
        while let Some(last) = files.pop_if(|last| last.start >= to) {
            self.disk.ensure_removed(&last.path).at(&last.path, "remove a cut commit log file").map_err(failed)?;
            // The list never has a file that is gone: bytes in it would be lost with the process.
            self.files.store(Arc::new(files.clone()));
            failed = CutError::Unfinished;
            self.disk.sync(&dir, &self.dir).at(&self.dir, "sync").map_err(failed)?;
        }
        match files.last().filter(|last| to < last.end()) {
            Some(last) => {
                let zeroed = last.zero_from(last.position(to)).at(&last.path, "zero the cut tail");
                zeroed.map_err(CutError::Unfinished)
            }
            None => Ok(()),
        }
    }

    /// Zeroes the rest of the file that contains `end` again, durably. The process before may have died after it had
    /// zeroed a tail and before that was on disk. The tail then reads as zeroes. But a power failure could bring parts
    /// of it back, in the middle of a newer record (S9).
    pub fn finish_zeroing(&self, end: Offset) -> Result<(), StoreError> {
        let Some(file) = self.find(end) else { return Ok(()) };
        file.zero_from(file.position(end)).at(&file.path, "zero what is behind the log's end")
    }

    /// Removes the first file from the list. The caller holds the append lock.
    pub fn forget_first(&self) {
        let mut files = self.files.load().as_ref().clone();
        files.remove(0);
        self.files.store(Arc::new(files));
    }

    /// Puts a file that still exists back at the beginning of the list. The caller holds the append lock.
    pub fn take_back_first(&self, file: Arc<MappedFile>) {
        let mut files = self.files.load().as_ref().clone();
        files.insert(0, file);
        self.files.store(Arc::new(files));
    }
}

/// What is wrong with a file of `len` bytes.
fn wrong_size(len: u64, file_size: u64, made_with: Option<u64>) -> String {
    match made_with {
        Some(made_with) if made_with != file_size => {
            format!("the store was made with mappedFileSizeCommitLog={made_with}, now it is {file_size}; set it back")
        }
        Some(_) => {
            format!("{len} bytes, and it had {file_size}: something has changed the file's length; {REPAIR_FILE}")
        }
        None => format!(
            "{len} bytes, mappedFileSizeCommitLog is {file_size}: set it to the size the store was made with; if \
             that is right, something has changed the file's length: {REPAIR_FILE}"
        ),
    }
}

/// Whether a record has `size` bytes, by its header as well.
pub(crate) fn has_size(record: &[u8], size: usize) -> bool {
    record.len() == size && record.first_chunk().is_some_and(|it| i32::from_be_bytes(*it) as usize == size)
}

fn is_blank_file(path: &Path, len: u64) -> io::Result<bool> {
    Ok(!has_data_after(&File::open(path)?, 0, len)?)
}

fn load_files(
    dir: &Path,
    file_size: u64,
    made_with: Option<u64>,
    disk: &Disk,
) -> Result<Vec<Arc<MappedFile>>, StoreError> {
    let mut found = Vec::new();
    for (start, path) in numbered_files(dir).at(dir, "list")? {
        // This follows a link. An operator may have moved old files to another disk.
        let meta = path.metadata().at(&path, "stat")?;
        if meta.is_file() {
            found.push((start, path, meta.len()));
        }
    }
    // A crash while the next file is created may leave an empty or a short file. It has no data, because appends begin
    // only when the whole file is allocated.
    if let Some((_, path, len)) = found.last()
        && *len < file_size
        && is_blank_file(path, *len).at(path, "look for data in a short file")?
    {
        warn!(file = %path.display(), len, "removing a commit log file without data: not all of it was allocated");
        disk.remove(path).at(path, "remove a file that was not allocated")?;
        found.pop();
    }
    let mut files: Vec<Arc<MappedFile>> = Vec::new();
    for (start, path, len) in found {
        if len != file_size {
            return Err(StoreError::Unusable(format!("{}: {}", path.display(), wrong_size(len, file_size, made_with))));
        }
        if let Some(before) = files.last()
            && before.end() != start
        {
            return Err(StoreError::Unusable(format!(
                "{}: a commit log file is missing before it (the one before ends at {}); {REPAIR_FILE}",
                path.display(),
                before.end()
            )));
        }
        files.push(Arc::new(MappedFile::open(&path, start, disk).at(&path, "map")?));
    }
    Ok(files)
}
