//! The updates that `consumerOffset.json` lacks, from format 4 on.
//!
//! Each line has a number and an [`Update`]. The JSON file names the last line that it contains, and a start replays
//! only the lines that follow that one without a gap. So a journal is never replayed onto another table, such as one
//! that RocketMQ's broker has written since.
//!
//! Before the JSON file is written, the journal is *retired* under another name and a new one begins. So appends never
//! wait for that file. The retired journal is removed when the file has its lines.

use super::journal_line::{self, Replay};
use super::json_file::{self, FileError};
use crate::ledger::JournalEntry;
use crate::progress::update::Update;
use node::atomic_file;
use parking_lot::Mutex;
use proto::Offset;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) struct ProgressJournal {
    path: PathBuf,
    retired_path: PathBuf,
    /// `None` after a failed write, because no start would read the lines behind the gap.
    file: Mutex<Option<Arc<File>>>,
    /// The file, if it has lines that are not flushed.
    unflushed: Mutex<Option<Arc<File>>>,
}

impl ProgressJournal {
    pub(crate) fn new(folder: &Path) -> ProgressJournal {
        ProgressJournal {
            path: folder.join("consumerOffset.json.journal"),
            retired_path: folder.join("consumerOffset.json.journal.old"),
            file: Mutex::default(),
            unflushed: Mutex::default(),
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
            if kept < bytes.len() {
                let why = if replay == Replay::Damaged { "damaged" } else { "torn, or ahead of the log or the table" };
                tracing::warn!(path = %path.display(), byte = kept, why, "the rest of this journal is dropped");
                cut(path, kept).map_err(|error| json_file::failed(path, "shorten", error))?;
            }
        }
        self.open();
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
        let mut current = self.file.lock();
        let entries = take();
        let Some(file) = current.as_ref().filter(|_| !entries.is_empty()) else { return };
        match entries.iter().try_for_each(|entry| file.as_ref().write_all(&journal_line::encode(entry))) {
            Ok(()) => *self.unflushed.lock() = Some(file.clone()),
            Err(error) => {
                *current = None;
                self.log_failure(&error);
            }
        }
    }

    /// Waits until the disk has what was appended. Only one task may call this at a time.
    pub(crate) async fn flush(&self) {
        let Some(file) = self.unflushed.lock().take() else { return };
        self.sync(file).await;
    }

    /// Like [`ProgressJournal::flush`], for any task. Returns whether the journal works, and is on disk.
    pub(crate) async fn save(&self) -> bool {
        let Some(file) = self.file.lock().clone() else { return false };
        self.sync(file).await
    }

    async fn sync(&self, file: Arc<File>) -> bool {
        let synced = node::task::blocking(move || file.sync_data()).await;
        synced.is_ok_and(|synced| synced.inspect_err(|error| self.log_failure(error)).is_ok())
    }

    /// Begins a new journal, unless the last retired one is still needed. Returns whether it has.
    pub(super) fn retire(&self) -> bool {
        let is_free =
            !self.retired_path.exists() && (!self.path.exists() || fs::rename(&self.path, &self.retired_path).is_ok());
        if is_free {
            self.open();
        }
        is_free
    }

    /// Call this when the JSON file has all lines of the retired journal.
    pub(super) fn remove_retired(&self) {
        // If it stays or returns, a start skips its lines.
        let _removed = fs::remove_file(&self.retired_path);
    }

    fn open(&self) {
        let opened = OpenOptions::new().append(true).create(true).open(&self.path);
        let durable = opened.and_then(|file| atomic_file::sync_folder(&self.path).map(|()| Arc::new(file)));
        *self.file.lock() = durable.inspect_err(|error| self.log_failure(error)).ok();
    }

    fn log_failure(&self, error: &io::Error) {
        let effect = "if all replicas end before the disk works again, consumers get their last messages a second time";
        tracing::error!(%error, path = %self.path.display(), effect, "the journal of consumers is not written");
    }
}

fn cut(path: &Path, length: usize) -> io::Result<()> {
    let file = OpenOptions::new().write(true).open(path)?;
    file.set_len(length as u64)?;
    file.sync_data()
}
