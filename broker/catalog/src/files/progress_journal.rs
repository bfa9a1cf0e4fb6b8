//! The updates that `consumerOffset.json` lacks.
//!
//! Each line has a number and an [`Update`]. The JSON file names the last line that it contains, and a start replays
//! only the lines that follow that one without a gap. So a journal is never replayed onto another table, such as one
//! that RocketMQ's broker has written since.
//!
//! Before the JSON file is written, the journal is *retired* under another name and a new one begins. So appends never
//! wait for that file. The retired journal is removed when the file has its lines.

use super::journal_file::JournalFile;
use super::journal_line::{self, Replay};
use super::json_file::{self, FileError};
use crate::ledger::JournalEntry;
use crate::progress::update::Update;
use node::atomic_file;
use parking_lot::Mutex;
use proto::Offset;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) struct ProgressJournal {
    path: PathBuf,
    retired_path: PathBuf,
    files: Mutex<Files>,
}

#[derive(Clone, Default)]
struct Files {
    /// `None` if it cannot be opened.
    current: Option<Arc<JournalFile>>,
    retired: Retired,
}

/// A start reads the current journal only behind all lines of the retired one.
#[derive(Clone, Default)]
enum Retired {
    #[default]
    NotNeeded,
    Needed(Arc<JournalFile>),
    /// Its lines had no file.
    Lost,
}

impl Files {
    fn open_ones(&self) -> impl Iterator<Item = &Arc<JournalFile>> {
        let retired = if let Retired::Needed(file) = &self.retired { Some(file) } else { None };
        retired.into_iter().chain(&self.current)
    }
}

impl ProgressJournal {
    pub(crate) fn new(folder: &Path) -> ProgressJournal {
        ProgressJournal {
            path: folder.join("consumerOffset.json.journal"),
            retired_path: folder.join("consumerOffset.json.journal.old"),
            files: Mutex::default(),
        }
    }

    /// Applies the lines behind `last_line`, and advances that. Stops at an update that needs more log than there is:
    /// a power failure has taken the messages that it is about. Cuts the rest off, and opens the journal for appends.
    pub(super) fn replay(
        &self,
        last_line: &mut u64,
        log_end: Offset,
        mut apply: impl FnMut(&Update),
    ) -> Result<Replay, FileError> {
        let mut replay = Replay::Complete;
        for path in [&self.retired_path, &self.path] {
            let bytes = match fs::read(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                read => read.map_err(|error| json_file::failed(path, "read", error))?,
            };
            let mut kept = 0;
            for line in bytes.split_inclusive(|byte| *byte == b'\n') {
                match journal_line::decode::<JournalEntry>(line) {
                    Some(entry) if entry.line <= *last_line => {}
                    Some(entry) if entry.line == *last_line + 1 && entry.update.needs <= log_end => {
                        apply(&entry.update);
                        *last_line = entry.line;
                    }
                    None if !journal_line::is_torn(line) => {
                        replay = Replay::Damaged;
                        break;
                    }
                    _ => break,
                }
                kept += line.len();
            }
            if bytes[kept..].iter().any(|byte| *byte != 0) {
                let why = if replay == Replay::Damaged { "damaged" } else { "torn, or ahead of the log or the table" };
                tracing::warn!(path = %path.display(), byte = kept, why, "the rest of this journal is dropped");
                cut(path, kept).map_err(|error| json_file::failed(path, "shorten", error))?;
            }
        }
        let retired =
            if self.retired_path.exists() { retired(self.open(&self.retired_path)) } else { Retired::NotNeeded };
        *self.files.lock() = Files { current: self.open(&self.path), retired };
        Ok(replay)
    }

    /// Removes journals that belong to no table.
    pub(super) fn discard(&self) -> Result<(), FileError> {
        let mut existing = [&self.retired_path, &self.path].into_iter().filter(|path| path.exists());
        existing
            .try_for_each(|path| atomic_file::remove(path).map_err(|error| json_file::failed(path, "remove", error)))
    }

    /// Appends what `take` returns, which is called under the file's lock so that lines keep their order. A disk that
    /// takes nothing is no error for the caller, because consumers have to drain a full one.
    pub(crate) fn append(&self, take: impl FnOnce() -> Vec<JournalEntry>) {
        let files = self.files.lock();
        let entries = take();
        let Some(file) = &files.current else { return };
        if let Err(error) = entries.iter().try_for_each(|entry| file.append(&journal_line::encode(entry))) {
            self.log_failure(&error);
        }
    }

    /// Waits until the disk has what was appended, or has failed.
    pub(crate) async fn flush(&self) {
        self.save().await;
    }

    /// Like [`ProgressJournal::flush`]. Returns whether a start would find every line.
    pub(crate) async fn save(&self) -> bool {
        let files = self.files.lock().clone();
        for file in files.open_ones().filter(|file| file.needs_sync()) {
            let file = file.clone();
            match node::task::blocking(move || file.sync()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => self.log_failure(&error),
                Err(_) => return false,
            }
        }
        let has_files = files.current.is_some() && !matches!(files.retired, Retired::Lost);
        has_files && files.open_ones().all(|file| !file.has_failed())
    }

    /// Begins a new journal, unless the last retired one is still needed. Returns whether it has.
    pub(super) fn retire(&self) -> bool {
        let is_free =
            !self.retired_path.exists() && (!self.path.exists() || fs::rename(&self.path, &self.retired_path).is_ok());
        if is_free {
            let current = self.open(&self.path);
            let mut files = self.files.lock();
            *files = Files { retired: retired(files.current.take()), current };
        }
        is_free
    }

    /// Call this when the JSON file has all lines of the retired journal.
    pub(super) fn remove_retired(&self) {
        self.files.lock().retired = Retired::NotNeeded;
        // If it stays or returns, a start skips its lines.
        let _removed = fs::remove_file(&self.retired_path);
    }

    fn open(&self, path: &Path) -> Option<Arc<JournalFile>> {
        JournalFile::open(path).inspect_err(|error| self.log_failure(error)).ok().map(Arc::new)
    }

    fn log_failure(&self, error: &io::Error) {
        let effect = "if all replicas end before the disk works again, consumers get their last messages a second time";
        tracing::error!(%error, path = %self.path.display(), effect, "the journal of consumers is not written");
    }
}

fn retired(file: Option<Arc<JournalFile>>) -> Retired {
    file.map_or(Retired::Lost, Retired::Needed)
}

fn cut(path: &Path, length: usize) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(length as u64)?;
    file.sync_data()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_sync_counts_until_the_table_has_the_lines() {
        let folder = tempfile::tempdir().unwrap();
        let journal = ProgressJournal::new(folder.path());
        journal.replay(&mut 0, 0, |_| {}).unwrap();
        assert!(journal.save().await);
        let file = journal.files.lock().current.clone().unwrap();
        file.append(b"line\n").unwrap();
        file.sync_by(|_| Err(ErrorKind::StorageFull.into())).unwrap_err();
        assert!(!journal.save().await, "the kernel reports an error only once");
        assert!(journal.retire());
        assert!(!journal.save().await, "a replay would stop in the retired journal");
        journal.remove_retired();
        assert!(journal.save().await);
    }

    #[tokio::test]
    async fn the_retired_journal_is_flushed_too() {
        let folder = tempfile::tempdir().unwrap();
        let journal = ProgressJournal::new(folder.path());
        journal.replay(&mut 0, 0, |_| {}).unwrap();
        let file = journal.files.lock().current.clone().unwrap();
        file.append(b"line\n").unwrap();
        assert!(journal.retire() && file.needs_sync());
        assert!(journal.save().await && !file.needs_sync());
    }
}
