//! One consume queue: entries of 20 bytes in files. The dispatch thread writes them. Any thread may read those below
//! `max`.
//!
//! The entries of one round are staged, and written with one call per file. Only then are they visible. The files are
//! sparse and not mapped, so a full disk is an error of the write. A cut shrinks a file and grows it again. The slots
//! behind the cut then read as unwritten.
//!
//! Files are opened when they are used (`open_files`), and the process may have no free file descriptor then. So
//! whatever changes a queue opens its files first, and may be repeated after an error.

use crate::StoreError;
use crate::disk::blank::has_data_after;
use crate::disk::{At, Disk, unless_missing};
use crate::log::mapped_file::{file_name, numbered_files};
use crate::queues::open_files::{OpenFiles, QueueFile};
use crate::queues::queues_at_stop::QueueState;
use crate::sync::{Mutex, RwLock};
use proto::Offset;
use proto::queue_entry::{QueueEntry, SIZE};
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use tracing::warn;

/// More entries than any queue gets. A damaged record may have a higher queue offset, whose position in bytes would
/// overflow.
pub(crate) const MOST_ENTRIES: i64 = 1 << 56;

/// Bytes that a queue keeps for staging. Blank slots take megabytes for a moment, and there may be thousands of queues.
const KEPT_CAPACITY: usize = 16 << 10;

pub(crate) struct ConsumeQueue {
    pub topic: Arc<str>,
    pub id: i32,
    pub dir: PathBuf,
    disk: Disk,
    open_files: Arc<OpenFiles>,
    /// Entries per file.
    per_file: i64,
    files: RwLock<Vec<Arc<QueueFile>>>,
    /// Take no lock while holding this one.
    bounds: Mutex<Bounds>,
    writer: Mutex<DispatchState>,
}

/// What readers see of a queue. It is one value, because a reader that got the beginning of one moment and the end of
/// another might take messages for gone.
#[derive(Clone, Copy, Default)]
struct Bounds {
    /// First entry whose record is still in the log. It is above `max` while the queue's first record is staged.
    min: i64,
    /// Entries below are written and visible. The last of them is no blank slot, unless all are.
    max: i64,
}

impl Bounds {
    fn end_at(&mut self, max: i64) {
        *self = Bounds { min: self.min.min(max), max };
    }
}

/// The state of the dispatch thread.
#[derive(Default)]
struct DispatchState {
    /// Index the next staged entry gets.
    next: i64,
    staged: Vec<u8>,
    /// End of the last record that was staged or written; -1 when there is none. Records below are repeats.
    max_physical: Offset,
    /// The same for records that were written.
    written_physical: Offset,
    dirty: Vec<DirtyFile>,
    dir_changed: bool,
}

/// A file that was written since its last sync.
struct DirtyFile {
    start: i64,
    /// The first entry that was written since.
    from: i64,
    /// The open file that has written all of them. Another one may not hear from the kernel that the disk did not take
    /// them.
    by: Weak<File>,
}

/// What a queue has published and not synced.
pub(crate) struct Unsynced {
    dirty: Vec<DirtyFile>,
    dir_changed: bool,
    /// The queue's end.
    end: i64,
}

/// What staging an entry found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Staged {
    Added,
    /// The queue has this entry already.
    Repeat,
    /// Earlier entries are missing. Their slots stay blank.
    Gap,
}

impl ConsumeQueue {
    /// Touches no file. Continue with [`ConsumeQueue::open`] or [`ConsumeQueue::unchanged`].
    pub fn new(topic: Arc<str>, id: i32, dir: PathBuf, file_size: u64, disk: Disk, open_files: Arc<OpenFiles>) -> Self {
        let (per_file, writer) = ((file_size / SIZE as u64) as i64, Mutex::new(DispatchState::at(0, -1)));
        let (files, bounds) = Default::default();
        ConsumeQueue { topic, id, dir, disk, open_files, per_file, files, bounds, writer }
    }

    /// Opens the queue's files, and creates its directory if needed. The queue is empty until `recover_*` is called.
    pub fn open(self) -> Result<ConsumeQueue, StoreError> {
        let ConsumeQueue { dir, disk, open_files, per_file, .. } = &self;
        let file_size = *per_file as u64 * SIZE as u64;
        let listed = unless_missing(numbered_files(dir)).at(dir, "list")?;
        if listed.is_empty() {
            std::fs::create_dir_all(dir).at(dir, "create consume queue directory")?;
        }
        let mut found = Vec::new();
        for (start, path) in listed {
            let len = path.symlink_metadata().at(&path, "stat")?.len();
            found.push((start, path, len));
        }
        if let Some((_, path, 0)) = found.last() {
            disk.remove(path).at(path, "remove empty file")?;
            found.pop();
        }
        let mut files = Vec::new();
        for (start, path, len) in found {
            // A crash during a cut leaves the last file short. The cut would have removed what the file lacks.
            if len > file_size || start % (per_file * SIZE as i64) != 0 {
                return Err(StoreError::Unusable(format!(
                    "{}: {len} bytes, mappedFileSizeConsumeQueue is {file_size}; set it to the size the store was made \
                     with, or follow `Build the queues again` in docs/RECOVERY.md",
                    path.display()
                )));
            }
            if len < file_size {
                let file = OpenOptions::new().write(true).open(&path).at(&path, "open")?;
                disk.set_len(&file, &path, file_size).at(&path, "grow")?;
            }
            files.push(QueueFile::new(start / SIZE as i64, path, open_files));
        }
        // Entries behind a missing file cannot be found by their index. Drop these, not the earlier ones: the log still
        // has the younger records, so the rebuild restores their entries.
        if let Some(gap) = files.windows(2).position(|pair| pair[0].start + per_file != pair[1].start) {
            warn!(queue = %dir.display(), "a consume queue file is missing; rebuilding what stood in it and behind");
            for file in files.drain(gap + 1..) {
                disk.remove_file(&file.path).at(&file.path, "remove a consume queue file")?;
            }
        }
        let start = files.first().map_or(0, |file| file.start);
        let writer = Mutex::new(DispatchState::at(start, -1));
        Ok(ConsumeQueue { files: files.into(), bounds: Bounds { min: start, max: start }.into(), writer, ..self })
    }

    /// The queue as it was when the store stopped. `None` if one of its files is missing, or has another length.
    pub fn unchanged(mut self, state: QueueState) -> Option<ConsumeQueue> {
        for start in (0..state.files).map(|it| state.start + it * self.per_file) {
            let path = self.dir.join(file_name(start * SIZE as i64));
            std::fs::metadata(&path).ok().filter(|it| it.len() == self.per_file as u64 * SIZE as u64)?;
            self.files.get_mut().push(QueueFile::new(start, path, &self.open_files));
        }
        let writer = Mutex::new(DispatchState::at(state.next, state.max_physical));
        Some(ConsumeQueue { bounds: Bounds { min: state.min, max: state.max }.into(), writer, ..self })
    }

    /// What [`ConsumeQueue::unchanged`] needs. Nothing may be staged.
    pub fn state(&self) -> QueueState {
        let (writer, files) = (self.writer.lock(), self.files.read());
        let Bounds { min, max } = *self.bounds.lock();
        QueueState {
            start: files.first().map_or(0, |file| file.start),
            files: files.len() as i64,
            min,
            max,
            next: writer.next,
            max_physical: writer.max_physical,
        }
    }

    pub fn min(&self) -> i64 {
        self.bounds.lock().min
    }

    pub fn max(&self) -> i64 {
        self.bounds.lock().max
    }

    /// What this queue adds to the entries that a checkpoint counts. Blank slots alone add nothing: they are written
    /// with the first record, which may be behind the checkpoint.
    pub fn counted(&self) -> i64 {
        if self.max_physical() < 0 { 0 } else { self.max() }
    }

    /// The first and the next index that readers see. The first is never above the next.
    pub fn bounds(&self) -> (i64, i64) {
        let Bounds { min, max } = *self.bounds.lock();
        (min.min(max), max)
    }

    /// End of the last indexed record; -1 when there is none.
    pub fn max_physical(&self) -> Offset {
        self.writer.lock().max_physical
    }

    /// Index the next record of this queue should have.
    pub fn next(&self) -> i64 {
        self.writer.lock().next
    }

    /// The index that a record at log offset `at` should have: behind the records below, before all others.
    pub fn next_at(&self, at: Offset) -> Result<i64, StoreError> {
        if self.max_physical() <= at {
            return Ok(self.next());
        }
        let (start, _) = self.bounds_on_disk();
        self.partition(start, self.max(), |e| e.offset < at).at(&self.dir, "read")
    }

    /// Behind the last index that a record below log offset `at` has. Unlike [`ConsumeQueue::next_at`] this is not
    /// behind blank slots, which a later record may still take. Nothing may be staged.
    pub fn taken_at(&self, at: Offset) -> Result<i64, StoreError> {
        match self.max_physical() {
            ..0 => return Ok(0),
            physical if physical <= at => return Ok(self.max()),
            _ => {}
        }
        let last = self.last_record(self.bounds_on_disk().0, self.next_at(at)?).at(&self.dir, "read")?;
        Ok(last.map_or(0, |(index, _)| index + 1))
    }

    pub fn entry(&self, index: i64) -> io::Result<Option<QueueEntry>> {
        Ok(self.read(index, 1)?.into_iter().next())
    }

    /// Up to `count` visible entries from `index` on, within one file. Empty when the file is gone. Fails if the disk
    /// returns zeroes for one of them, or while a cut removes it.
    pub fn entries(&self, index: i64, count: i64) -> io::Result<Vec<QueueEntry>> {
        let entries = self.read(index, count.min(self.max().saturating_sub(index)))?;
        match entries.iter().any(|it| (it.offset, it.size) == (0, 0)) {
            true => Err(io::Error::other("the disk has lost entries that were written")),
            false => Ok(entries),
        }
    }

    /// Whether the entry at `index` stands for the record at log offset `at`. False also if it cannot be read.
    pub fn has_record(&self, index: i64, at: Offset) -> bool {
        self.entries(index, 1).is_ok_and(|it| it.first().is_some_and(|it| !it.is_pre_blank() && it.offset == at))
    }

    /// Whether `index` is the first one of a file.
    pub fn begins_file(&self, index: i64) -> bool {
        index % self.per_file == 0
    }

    fn find(&self, index: i64) -> Option<Arc<QueueFile>> {
        let files = self.files.read();
        let first = files.first()?.start;
        (index >= first).then(|| files.get(((index - first) / self.per_file) as usize).cloned()).flatten()
    }

    fn read(&self, index: i64, count: i64) -> io::Result<Vec<QueueEntry>> {
        let Some(file) = self.find(index) else { return Ok(Vec::new()) };
        let Some(opened) = self.open_unless_removed(&file)? else { return Ok(Vec::new()) };
        let count = count.clamp(0, file.start + self.per_file - index) as usize;
        let mut buf = vec![0; count * SIZE];
        opened.read_exact_at(&mut buf, ((index - file.start) as usize * SIZE) as u64)?;
        Ok(buf.as_chunks::<SIZE>().0.iter().filter_map(|it| QueueEntry::decode(it)).collect())
    }

    /// `None` if the file has left the queue since it was found.
    fn open_unless_removed(&self, file: &Arc<QueueFile>) -> io::Result<Option<Arc<File>>> {
        match file.open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound && !self.has(file) => Ok(None),
            opened => opened.map(Some),
        }
    }

    fn has(&self, file: &Arc<QueueFile>) -> bool {
        self.files.read().iter().any(|it| Arc::ptr_eq(it, file))
    }

    /// The first index in `[from, to)` whose entry does not pass. Entries that pass come first. There may be blank
    /// slots anywhere. If the search ends behind some, it continues before them.
    fn partition(&self, from: i64, mut to: i64, passes: impl Fn(&QueueEntry) -> bool) -> io::Result<i64> {
        loop {
            let (mut low, mut high) = (from, to);
            while low < high {
                let middle = low + (high - low) / 2;
                match self.entry(middle)? {
                    Some(entry) if entry.is_pre_blank() || passes(&entry) => low = middle + 1,
                    _ => high = middle,
                }
            }
            match self.last_record(from, low)? {
                Some((index, entry)) if !passes(&entry) => to = index,
                _ => return Ok(low),
            }
        }
    }

    /// The last entry in `[from, to)` that is no blank slot, and its index.
    fn last_record(&self, from: i64, mut to: i64) -> io::Result<Option<(i64, QueueEntry)>> {
        // Mostly it is the very last one.
        let mut count = 1;
        while to > from {
            let begin = (to - count).max(from).max((to - 1) - (to - 1) % self.per_file);
            let entries = self.read(begin, to - begin)?;
            let found = entries.iter().rposition(|entry| !entry.is_pre_blank());
            if let Some(at) = found {
                return Ok(Some((begin + at as i64, entries[at])));
            }
            (to, count) = (begin, 4096);
        }
        Ok(None)
    }

    fn bounds_on_disk(&self) -> (i64, i64) {
        let files = self.files.read();
        let start = files.first().map_or(0, |file| file.start);
        (start, start + files.len() as i64 * self.per_file)
    }

    /// Takes over the entries below `dispatched`, which the checkpoint says are whole, and drops the others.
    pub fn recover_below(&self, dispatched: Offset) -> Result<(), StoreError> {
        let (start, end) = self.bounds_on_disk();
        let is_below = |e: &QueueEntry| e.is_written() && e.offset < dispatched;
        let bound = self.bound(start, end, is_below).at(&self.dir, "read")?;
        let max = self.partition(start, bound, is_below).at(&self.dir, "read")?;
        self.set_end(max)
    }

    /// Finds an index in `(from, to)` whose entry does not pass, or returns `to`. Most queues have few entries, and a
    /// search in all slots of a file would read many times.
    fn bound(&self, from: i64, to: i64, passes: impl Fn(&QueueEntry) -> bool) -> io::Result<i64> {
        let mut distance = 1;
        while from + distance < to {
            match self.entry(from + distance)? {
                Some(entry) if entry.is_pre_blank() || passes(&entry) => distance *= 4,
                _ => return Ok(from + distance),
            }
        }
        Ok(to)
    }

    /// Takes over everything up to the first slot that was never written, or whose record would end beyond `log_end`.
    pub fn recover_by_walking(&self, log_end: Offset) -> Result<(), StoreError> {
        let (start, end) = self.bounds_on_disk();
        // Start with the last file that begins with an entry, because the files before it are full.
        let mut index = end;
        while index > start {
            index -= self.per_file;
            let first = self.entry(index).at(&self.dir, "read")?;
            if first.is_some_and(|e| e.is_written() && (e.is_pre_blank() || e.end() <= log_end)) {
                break;
            }
        }
        let end = (index + self.per_file).min(end);
        let mut before = -1;
        'walk: while index < end {
            let part = self.read(index, 4096).at(&self.dir, "read")?;
            if part.is_empty() {
                break;
            }
            for entry in part {
                let blank = entry.is_pre_blank();
                if !entry.is_written() || (!blank && (entry.end() > log_end || entry.offset <= before)) {
                    break 'walk;
                }
                before = if blank { before } else { entry.offset };
                index += 1;
            }
        }
        self.set_end(index)
    }

    /// Drops the entries of records that end beyond `to`, durably.
    pub fn cut(&self, to: Offset) -> Result<(), StoreError> {
        if self.max_physical() <= to {
            return Ok(());
        }
        let (start, _) = self.bounds_on_disk();
        let end = self.partition(start, self.max(), |e| e.end() <= to).at(&self.dir, "read")?;
        if end < self.max() { self.set_end(end).and_then(|()| self.sync()) } else { Ok(()) }
    }

    /// Makes `end` the queue's end: removes later files, and clears later slots.
    ///
    /// Readers do not see blank slots behind the last record. The next master may number its messages from there on,
    /// and a consumer that had skipped the slots would miss these messages.
    fn set_end(&self, end: i64) -> Result<(), StoreError> {
        let mut writer = self.writer.lock();
        let record = self.last_record(self.bounds_on_disk().0, end).at(&self.dir, "read")?;
        let (max, physical) = record.map_or((end, -1), |(index, entry)| (index + 1, entry.end()));
        let files = self.files.read().clone();
        let keep = files.partition_point(|file| file.start < end).max(1);
        let last = files.get(keep - 1);
        let opened = last.map(|last| last.open().at(&last.path, "open")).transpose()?;
        self.bounds.lock().end_at(max);
        if files.len() > keep {
            writer.dir_changed = true;
            self.remove_files_from(keep)?;
        }
        if let (Some(last), Some(opened)) = (last, opened) {
            let size = self.per_file as u64 * SIZE as u64;
            let keep = ((end - last.start).clamp(0, self.per_file) as u64) * SIZE as u64;
            // The process before may have cut the queue, or built it again after a deletion, and not synced that. Its
            // checkpoint does not tell. The next one may not count on it, nor may a clean stop.
            writer.mark_dirty(last.start, end, Arc::downgrade(&opened));
            // Usually there is nothing to clear. With many queues a restart would wait long if it changed a file of
            // each.
            if has_data_after(&opened, keep, size).at(&last.path, "look for data behind the cut")? {
                self.disk.set_len(&opened, &last.path, keep).at(&last.path, "cut")?;
                self.disk.set_len(&opened, &last.path, size).at(&last.path, "grow")?;
            }
        }
        let DispatchState { dirty, dir_changed, .. } =
            std::mem::replace(&mut *writer, DispatchState::at(end, physical));
        (writer.dirty, writer.dir_changed) = (dirty, dir_changed);
        Ok(())
    }

    /// Removes the queue's files but the first `keep`. It begins with the last one, so that an error or a crash in
    /// between leaves no gap. The list never has a file that is gone.
    fn remove_files_from(&self, keep: usize) -> Result<(), StoreError> {
        let mut files = self.files.write();
        while let Some(last) = files.get(keep..).and_then(<[_]>::last) {
            self.disk.ensure_removed(&last.path).at(&last.path, "remove a consume queue file")?;
            files.pop();
        }
        Ok(())
    }

    /// Stages the entry of a record with this queue offset.
    pub fn stage(&self, index: i64, entry: QueueEntry) -> Result<Staged, StoreError> {
        let mut writer = self.writer.lock();
        if entry.end() <= writer.max_physical || index < 0 {
            return Ok(Staged::Repeat);
        }
        let mut outcome = Staged::Added;
        if index == 0 && writer.next > 0 {
            // The topic was deleted and created again, so a new queue replaces the old one. A record that has lost its
            // queue offset in a power failure looks the same. Recovery cuts such a record if Baton's checkpoint tells
            // what may not have been on disk (`log_end::MaybeTorn`).
            drop(writer);
            self.clear()?;
            writer = self.writer.lock();
        } else if index < writer.next && self.is_blank_from(&writer, index) {
            if index < self.bounds_on_disk().0 {
                // The files have only blank slots, and no earlier one can be put before them.
                drop(writer);
                self.clear()?;
                return self.stage(index, entry);
            }
            writer.next = index;
            let Bounds { min, max } = *self.bounds.lock();
            *self.bounds.lock() = Bounds { min: min.min(index), max: max.min(index) };
        } else if index < writer.next {
            warn!(topic = %self.topic, queue = self.id, index, expected = writer.next, offset = entry.offset, "record \
                with a queue offset that is taken; not indexed");
            return Ok(Staged::Repeat);
        } else if index > writer.next {
            self.write_staged(&mut writer)?;
            self.skip_to(&mut writer, index)?;
            outcome = Staged::Gap;
        }
        writer.staged.extend_from_slice(&entry.encode());
        writer.next += 1;
        writer.max_physical = entry.end();
        Ok(outcome)
    }

    /// Whether the queue has no record at `index` or behind, only blank slots.
    fn is_blank_from(&self, writer: &DispatchState, index: i64) -> bool {
        writer.staged.is_empty() && (index >= self.max() || writer.max_physical < 0)
    }

    /// Leaves blank slots up to `index`. If that would be more than a file of them, the queue begins in the file of
    /// `index` instead.
    fn skip_to(&self, writer: &mut DispatchState, index: i64) -> Result<(), StoreError> {
        let file_start = index - index % self.per_file;
        let Bounds { min, max } = *self.bounds.lock();
        let empty = min == max;
        if file_start > writer.next && (empty || index - writer.next > self.per_file) {
            self.remove_files_from(0)?;
            writer.next = file_start;
            *self.bounds.lock() = Bounds { min: index, max: file_start };
        } else if empty {
            self.bounds.lock().min = index;
        }
        for _ in writer.next..index {
            writer.staged.extend_from_slice(&QueueEntry::PRE_BLANK.encode());
        }
        writer.next = index;
        Ok(())
    }

    pub fn has_staged(&self) -> bool {
        !self.writer.lock().staged.is_empty()
    }

    /// Discards staged entries that are not written. They will be staged again.
    pub fn unstage(&self) {
        let mut writer = self.writer.lock();
        writer.next -= (writer.staged.len() / SIZE) as i64;
        writer.staged.clear();
        writer.max_physical = writer.written_physical;
    }

    /// Writes what is staged and makes it visible; returns the new end if the queue has grown.
    pub fn publish(&self) -> Result<Option<i64>, StoreError> {
        let mut writer = self.writer.lock();
        let grown = !writer.staged.is_empty();
        self.write_staged(&mut writer)?;
        Ok(grown.then(|| self.max()))
    }

    fn write_staged(&self, writer: &mut DispatchState) -> Result<(), StoreError> {
        while !writer.staged.is_empty() {
            let first = writer.next - (writer.staged.len() / SIZE) as i64;
            let file_start = first - first % self.per_file;
            let file = match self.find(first) {
                Some(file) => file,
                None => self.add_file(writer, file_start)?,
            };
            let opened = file.open().at(&file.path, "open")?;
            let fits = ((file_start + self.per_file - first) as usize * SIZE).min(writer.staged.len());
            let at = ((first - file_start) as usize * SIZE) as u64;
            let entries = &writer.staged[..fits];
            self.disk.write_at(&opened, &file.path, entries, at).at(&file.path, "write consume queue")?;
            let last = entries.rchunks_exact(SIZE).filter_map(QueueEntry::decode).find(|it| !it.is_pre_blank());
            writer.written_physical = last.map_or(writer.written_physical, |last| last.end());
            writer.staged.drain(..fits);
            writer.mark_dirty(file_start, first, Arc::downgrade(&opened));
            self.bounds.lock().max = first + (fits / SIZE) as i64;
        }
        writer.staged.shrink_to(KEPT_CAPACITY);
        Ok(())
    }

    /// Replaces a visible entry.
    pub fn overwrite(&self, index: i64, entry: QueueEntry) -> Result<(), StoreError> {
        let mut writer = self.writer.lock();
        let Some(file) = self.find(index) else { return Ok(()) };
        let opened = file.open().at(&file.path, "open")?;
        let at = ((index - file.start) as usize * SIZE) as u64;
        self.disk.write_at(&opened, &file.path, &entry.encode(), at).at(&file.path, "write consume queue")?;
        writer.mark_dirty(file.start, index, Arc::downgrade(&opened));
        Ok(())
    }

    fn add_file(&self, writer: &mut DispatchState, start: i64) -> Result<Arc<QueueFile>, StoreError> {
        let path = self.dir.join(file_name(start * SIZE as i64));
        std::fs::create_dir_all(&self.dir).at(&self.dir, "create consume queue directory")?;
        let file = QueueFile::new(start, path, &self.open_files);
        let opened = file.create().at(&file.path, "create")?;
        self.disk.set_len(&opened, &file.path, self.per_file as u64 * SIZE as u64).at(&file.path, "grow")?;
        self.files.write().push(file.clone());
        writer.dir_changed = true;
        Ok(file)
    }

    /// The last entry that readers see and that is no blank slot, and its index.
    pub fn last_entry(&self) -> Result<Option<(i64, QueueEntry)>, StoreError> {
        self.last_record(self.bounds_on_disk().0, self.max()).at(&self.dir, "read")
    }

    /// The log offset of the first record that has an entry.
    pub fn first_record(&self) -> Result<Option<Offset>, StoreError> {
        /// Entries in one read. Most of a file may be blank slots.
        const BATCH: i64 = 200;
        let (start, end) = self.bounds_on_disk();
        let mut index = start;
        while index < end {
            let entries = self.read(index, (end - index).min(BATCH)).at(&self.dir, "read")?;
            match entries.iter().find(|it| !it.is_pre_blank()) {
                None if !entries.is_empty() => index += entries.len() as i64,
                entry => return Ok(entry.filter(|it| it.is_written()).map(|it| it.offset)),
            }
        }
        Ok(None)
    }

    /// Removes every entry and file.
    pub fn clear(&self) -> Result<(), StoreError> {
        let mut writer = self.writer.lock();
        *self.bounds.lock() = Bounds::default();
        self.remove_files_from(0)?;
        *writer = DispatchState { dir_changed: true, ..DispatchState::at(0, -1) };
        Ok(())
    }

    /// Moves `min` up to the first entry whose record is still in the log.
    pub fn correct_min(&self, log_min: Offset) -> Result<(), StoreError> {
        let (start, _) = self.bounds_on_disk();
        // An entry that the disk has lost says nothing about those before it.
        let has_expired = |e: &QueueEntry| e.is_written() && e.offset < log_min;
        let mut end = self.max();
        loop {
            let min = self.partition(start, end, has_expired).at(&self.dir, "read")?;
            // Nor does one whose offset the disk has lowered. The entry before it shows that.
            match self.last_record(start, min - 1).at(&self.dir, "read")? {
                Some((index, before)) if before.is_written() && !has_expired(&before) => end = index,
                _ => {
                    self.bounds.lock().min = min;
                    return Ok(());
                }
            }
        }
    }

    /// Removes files whose records have all left the log, and returns how many. The last file always stays.
    pub fn remove_expired(&self, log_min: Offset) -> Result<usize, StoreError> {
        let mut removed = 0;
        loop {
            let first = match &**self.files.read() {
                [first, _, ..] => first.clone(),
                _ => break,
            };
            if !self.is_expired(&first, log_min).at(&first.path, "read")? {
                break;
            }
            // Remove the file from the disk before it leaves the list. If it stayed while later ones go, the next start
            // would find a gap. Readers wait, because they would miss a file that the list still has.
            let mut files = self.files.write();
            self.disk.ensure_removed(&first.path).at(&first.path, "remove an expired consume queue file")?;
            files.remove(0);
            removed += 1;
        }
        // If a power failure brought back some of the files, the next start would find a gap behind them.
        self.writer.lock().dir_changed |= removed > 0;
        self.correct_min(log_min)?;
        Ok(removed)
    }

    /// Whether all records of a file have left the log. The last entry alone does not prove it: it may be blank or
    /// lost, or the disk may have changed it.
    fn is_expired(&self, file: &QueueFile, log_min: Offset) -> io::Result<bool> {
        let expired = |it: &QueueEntry| it.is_pre_blank() || it.offset < log_min;
        let last = self.entry(file.start + self.per_file - 1)?;
        if !last.as_ref().is_some_and(expired) {
            return Ok(false);
        }
        let entries = self.read(file.start, self.per_file)?;
        let records = entries.iter().rev().filter(|it| !it.is_pre_blank() && it.is_written());
        Ok(records.take(2).all(expired))
    }

    /// First visible index whose store time, as `store_time` tells it, is at least `timestamp`.
    pub fn lower_bound(&self, timestamp: i64, store_time: impl Fn(&QueueEntry) -> Option<i64>) -> io::Result<i64> {
        let (min, max) = self.bounds();
        self.partition(min, max, |e| store_time(e).is_none_or(|time| time < timestamp))
    }

    pub fn is_dirty(&self) -> bool {
        let writer = self.writer.lock();
        writer.dir_changed || !writer.dirty.is_empty()
    }

    /// Writes to disk what was published before the call. A failure is final, because the kernel may have dropped what
    /// it could not write. Only a lack of file descriptors passes, so the next call tries the same files again.
    pub fn sync(&self) -> Result<(), StoreError> {
        let unsynced = self.take_unsynced();
        let mut synced = unsynced.dirty.iter().try_for_each(|it| self.sync_file(it, unsynced.end));
        if unsynced.dir_changed && synced.is_ok() {
            synced = self.disk.sync_dir(&self.dir).at(&self.dir, "sync");
        }
        if synced.is_err() {
            self.put_back(unsynced);
        }
        synced
    }

    /// Hands over what was published before the call. The caller syncs it, or puts it back.
    pub fn take_unsynced(&self) -> Unsynced {
        let mut writer = self.writer.lock();
        let (dirty, dir_changed) = (std::mem::take(&mut writer.dirty), std::mem::take(&mut writer.dir_changed));
        Unsynced { dirty, dir_changed, end: self.max() }
    }

    pub fn put_back(&self, unsynced: Unsynced) {
        let mut writer = self.writer.lock();
        writer.dir_changed |= unsynced.dir_changed;
        unsynced.dirty.into_iter().for_each(|it| writer.mark_dirty(it.start, it.from, it.by));
    }

    fn sync_file(&self, dirty: &DirtyFile, end: i64) -> Result<(), StoreError> {
        let Some(file) = self.find(dirty.start) else { return Ok(()) };
        let Some(opened) = self.open_unless_removed(&file).at(&file.path, "open")? else { return Ok(()) };
        self.disk.sync(&opened, &file.path).at(&file.path, "sync")?;
        let to = end.min(file.start + self.per_file);
        let is_same = std::ptr::eq(dirty.by.as_ptr(), Arc::as_ptr(&opened));
        if is_same || self.is_written(dirty.from, to).at(&file.path, "read")? || !self.has(&file) {
            return Ok(());
        }
        let lost = io::Error::other("the disk has lost entries that were written");
        Err(lost).at(&file.path, "sync")
    }

    /// Whether all slots in `[from, to)` are written, which are in one file. Where the disk has lost a page, they read
    /// as zeroes.
    fn is_written(&self, from: i64, to: i64) -> io::Result<bool> {
        for index in (from..to).step_by(4096) {
            if !self.read(index, 4096.min(to - index))?.iter().all(QueueEntry::is_written) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

impl DispatchState {
    /// For a queue that ends at `next`, and whose last record ends at `physical`.
    fn at(next: i64, physical: Offset) -> DispatchState {
        DispatchState { next, max_physical: physical, written_physical: physical, ..DispatchState::default() }
    }

    /// Notes that the file that begins at `start` was written from the entry `from` on.
    fn mark_dirty(&mut self, start: i64, from: i64, by: Weak<File>) {
        match self.dirty.iter_mut().find(|it| it.start == start) {
            Some(known) => {
                known.from = from.min(known.from);
                if !known.by.ptr_eq(&by) {
                    known.by = Weak::new();
                }
            }
            None => self.dirty.push(DirtyFile { start, from, by }),
        }
    }
}

#[cfg(test)]
mod tests;
