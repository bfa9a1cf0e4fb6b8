//! An open journal that remembers a failure. Linux reports a failed write-back once, and later syncs succeed above the
//! hole, at which a replay stops.
//!
//! The file grows by zeroes, which later lines overwrite. So most syncs have no new length and no new blocks to save.

use node::atomic_file;
use parking_lot::Mutex;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

/// Room for some hundred usual lines.
static ZEROES: [u8; 64 << 10] = [0; _];

pub(super) struct JournalFile {
    file: File,
    ends: Mutex<Ends>,
    /// Counts the appends, and those of them that are on disk.
    appended: AtomicU64,
    synced: AtomicU64,
    has_failed: AtomicBool,
    /// Of two syncs at a time only one would get the error.
    syncing: Mutex<()>,
}

struct Ends {
    lines: u64,
    zeroes: u64,
}

impl JournalFile {
    /// Only zeroes may follow the file's last line.
    pub(super) fn open(path: &Path) -> io::Result<JournalFile> {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(path)?;
        atomic_file::sync_folder(path)?;
        let bytes = std::fs::read(path)?;
        let lines = bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last as u64 + 1);
        let ends = Mutex::new(Ends { lines, zeroes: bytes.len() as u64 });
        // The last process may have left lines that are only in memory.
        let appended = u64::from(lines > 0).into();
        Ok(JournalFile { file, ends, appended, synced: 0.into(), has_failed: false.into(), syncing: Mutex::default() })
    }

    pub(super) fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    pub(super) fn needs_sync(&self) -> bool {
        !self.has_failed() && self.synced.load(SeqCst) < self.appended.load(SeqCst)
    }

    /// Does nothing after a failure, because no start would read the lines behind the gap.
    pub(super) fn append(&self, line: &[u8]) -> io::Result<()> {
        if self.has_failed() {
            return Ok(());
        }
        let mut ends = self.ends.lock();
        self.file.write_all_at(line, ends.lines).inspect_err(|_| self.has_failed.store(true, SeqCst))?;
        ends.lines += line.len() as u64;
        if ends.lines > ends.zeroes {
            // A disk without room for these may still take the next lines.
            let _only_slower = self.file.write_all_at(&ZEROES, ends.lines);
            ends.zeroes = ends.lines + ZEROES.len() as u64;
        }
        self.appended.fetch_add(1, SeqCst);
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
