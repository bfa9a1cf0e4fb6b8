//! An open journal that remembers a failure. Linux reports a failed write-back once, and later syncs succeed above the
//! hole, at which a replay stops.

use node::atomic_file;
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

pub(super) struct JournalFile {
    file: File,
    /// Counts the appends, and those of them that are on disk.
    appended: AtomicU64,
    synced: AtomicU64,
    has_failed: AtomicBool,
    /// Of two syncs at a time only one would get the error.
    syncing: Mutex<()>,
}

impl JournalFile {
    pub(super) fn open(path: &Path) -> io::Result<JournalFile> {
        let file = OpenOptions::new().append(true).create(true).open(path)?;
        atomic_file::sync_folder(path)?;
        // The last process may have left lines that are only in memory.
        let appended = u64::from(file.metadata()?.len() > 0).into();
        Ok(JournalFile { file, appended, synced: 0.into(), has_failed: false.into(), syncing: Mutex::default() })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    pub(super) fn needs_sync(&self) -> bool {
        !self.has_failed() && self.synced.load(SeqCst) < self.appended.load(SeqCst)
    }

    /// Does nothing after a failure, because no start would read the lines behind the gap.
    pub(super) fn append(&self, line: &[u8]) -> io::Result<()> {
        if !self.has_failed() {
            (&self.file).write_all(line).inspect_err(|_| self.has_failed.store(true, SeqCst))?;
            self.appended.fetch_add(1, SeqCst);
        }
        Ok(())
    }

    /// Only the first failure is an error, so ask [`JournalFile::has_failed`] afterwards.
    pub(super) fn sync(&self) -> io::Result<()> {
        self.sync_by(File::sync_data)
    }

    pub(super) fn sync_by(&self, sync: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        let _alone = self.syncing.lock();
        let appended = self.appended.load(SeqCst);
        if self.needs_sync() {
            sync(&self.file).inspect_err(|_| self.has_failed.store(true, SeqCst))?;
            self.synced.store(appended, SeqCst);
        }
        Ok(())
    }
}
