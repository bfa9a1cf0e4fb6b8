//! Keeps a table in RocketMQ's JSON file, and the last puts of a large table in a journal beside it (S13).
//!
//! Each line has [`Puts`], which name the DataVersion that they continue, so it is never replayed onto another table.
//! Writing the whole file ends the journal. A process appends only to a journal that it has begun, so no line follows a
//! torn one.

use super::journal_line::{Replay, decode, encode, is_torn};
use crate::files::json_file::{self, FileError, JsonFile};
use crate::settings::delta::Puts;
use node::atomic_file::{self, Readers};
use proto::body::DataVersion;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

/// A table with fewer entries is always written whole, which takes about as long as the sync.
const LARGE: usize = 500;

pub(super) struct JournaledFile {
    pub(super) file: JsonFile,
    /// Entries from which on the table has a journal.
    pub(super) large: usize,
    journal: PathBuf,
    /// The version on disk. `None` before the first write and after a failed one: the next write is then whole.
    saved: Option<DataVersion>,
    /// Entries that this process has put into the journal.
    appended: usize,
}

impl JournaledFile {
    pub(super) fn new(file: JsonFile) -> JournaledFile {
        let journal = atomic_file::with_suffix(&file.path, ".journal");
        JournaledFile { file, large: LARGE, journal, saved: None, appended: 0 }
    }

    pub(super) fn has_journal(&self) -> bool {
        self.journal.exists()
    }

    /// Hands each line to `apply`, which returns whether it fits the table. Writes nothing.
    pub(super) fn replay<T: DeserializeOwned>(
        &self,
        mut apply: impl FnMut(&Puts<T>) -> bool,
    ) -> Result<Replay, FileError> {
        let bytes = match fs::read(&self.journal) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Replay::Complete),
            read => read.map_err(|it| json_file::failed(&self.journal, "read", it))?,
        };
        let path = self.journal.display();
        let mut lines = (1_usize..).zip(bytes.split_inclusive(|it| *it == b'\n')).peekable();
        while let Some((line, text)) = lines.next() {
            match decode(text).map(|it| apply(&it)) {
                Some(true) => {}
                Some(false) if line == 1 => {
                    tracing::info!(%path, "this journal is of another version of its table, and is ignored");
                    break;
                }
                // A write that a power failure has torn was never acknowledged.
                None if lines.peek().is_none() && is_torn(text) => {}
                _ => {
                    tracing::warn!(%path, line, "a journal is damaged: the table lacks the changes from this line on");
                    return Ok(Replay::Damaged);
                }
            }
        }
        Ok(Replay::Complete)
    }

    /// Makes `puts` durable, if the journal can take them. Otherwise the caller has to save the whole table, which has
    /// `size` entries. The journal never has more than that.
    pub(super) fn append<T: Serialize>(&mut self, puts: &Puts<T>, size: usize) -> bool {
        let appended = self.appended + puts.entries.len();
        let fits = self.saved.take() == Some(puts.from) && size >= self.large.max(appended);
        // The write of the whole table reports a disk that fails.
        let is_durable = fits && self.write_line(&encode(puts)).is_ok();
        if is_durable {
            (self.saved, self.appended) = (Some(puts.to), appended);
        }
        is_durable
    }

    /// Replaces the file, and ends the journal. Durable when this returns.
    pub(super) fn save(&mut self, table: &impl Serialize, version: DataVersion) -> Result<(), FileError> {
        self.saved = None;
        self.file.save(table)?;
        if self.has_journal() {
            atomic_file::remove(&self.journal).map_err(|it| json_file::failed(&self.journal, "remove", it))?;
        }
        (self.saved, self.appended) = (Some(version), 0);
        Ok(())
    }

    fn write_line(&self, line: &[u8]) -> io::Result<()> {
        let is_first = self.appended == 0;
        let mode = if self.file.readers == Readers::OwnerOnly { 0o600 } else { 0o666 };
        let mut file = OpenOptions::new().append(true).create_new(is_first).mode(mode).open(&self.journal)?;
        let length = file.metadata()?.len();
        file.write_all(line)
            .and_then(|()| file.sync_data())
            .and_then(|()| if is_first { atomic_file::sync_folder(&self.journal) } else { Ok(()) })
            // The next start must not read a change that was refused.
            .inspect_err(|_| drop(file.set_len(length)))
    }
}
