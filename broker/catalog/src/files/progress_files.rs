//! Keeps the progress in `consumerOffset.json` with its journal, and in `delayOffset.json`.

use super::journal_line::Replay;
use super::json_file::{FileError, JsonFile};
use super::lost::LostTables;
use super::timer_checkpoint;
use crate::ledger::Ledger;
use crate::progress::Progress;
use crate::progress::delays::DelayTable;
use crate::progress::snapshot::OffsetFile;
use crate::progress::update::Update;
use crate::settings::Stamp;
use crate::shared::Shared;
use node::clock::wall_ms;
use proto::Offset;
use proto::body::DelayOffsetTable;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Edits per step of the offsets' DataVersion (`consumerOffsetUpdateVersionStep`).
const VERSION_STEP: u64 = 500;

pub(super) struct ProgressFiles {
    folder: PathBuf,
    shared: Arc<Shared>,
    offsets_file: JsonFile,
    delays_file: JsonFile,
    saved_offsets: Position,
    /// From here on the file has all lines of the retired journal.
    retired_at: Position,
    /// The revision at which the DataVersion of the offsets was last raised.
    versioned_offsets: u64,
    /// What the file has of the delays, and when their DataVersion was raised, counted in changes of their table.
    saved_delays: u64,
    versioned_delays: u64,
}

/// How new the offsets are. Both numbers only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: u64,
    journal_line: Option<u64>,
}

pub(crate) struct UnsavedOffsets {
    file: OffsetFile,
    position: Position,
}

impl ProgressFiles {
    /// Reads the progress into `shared`.
    pub(super) fn load(
        folder: &Path,
        lost: &LostTables,
        log_end: Offset,
        shared: Arc<Shared>,
    ) -> Result<ProgressFiles, FileError> {
        let offsets_file = JsonFile::new(folder, "consumerOffset.json");
        let delays_file = JsonFile::new(folder, "delayOffset.json");
        let mut delays = lost.load::<DelayOffsetTable>(&delays_file)?;
        delays.timers = delays.timers.or_else(|| timer_checkpoint::load(folder));
        let offsets = lost.load::<OffsetFile>(&offsets_file)?;
        // From now on a start can tell a missing file from one that was never written.
        offsets_file.create(&OffsetFile::default())?;
        delays_file.create(&DelayOffsetTable::default())?;

        let mut journal_line = offsets.journal_line;
        let mut progress = Progress::from_files(offsets, delays);
        let saved_offsets = Position { revision: progress.revision(), journal_line };
        if let Some(line) = &mut journal_line {
            let apply = |update: &Update| {
                update.edits.iter().filter(|edit| edit.is_journaled()).for_each(|edit| progress.apply(edit));
            };
            let replay = shared.journal.replay(line, log_end, apply)?;
            shared.is_from_backup.fetch_or(replay == Replay::Damaged, Ordering::AcqRel);
            shared.has_journal.store(true, Ordering::Release);
        } else {
            shared.journal.discard()?;
        }
        let mut ledger = shared.ledger.lock();
        ledger.progress = progress;
        ledger.journal_line = journal_line;
        drop(ledger);
        Ok(ProgressFiles {
            folder: folder.to_owned(),
            shared,
            offsets_file,
            delays_file,
            saved_offsets,
            retired_at: saved_offsets,
            versioned_offsets: 0,
            saved_delays: 0,
            versioned_delays: 0,
        })
    }

    pub(super) fn begin_journal(&mut self) {
        // Each journal counts from another number, so it does not fit a file that an operator has copied here.
        let first_line = wall_ms().unsigned_abs() * 1_000;
        self.shared.ledger.lock().journal_line.get_or_insert(first_line);
        self.shared.has_journal.store(true, Ordering::Release);
    }

    /// The newest offsets, unless the file has them.
    pub(super) fn take_offsets(&mut self, stamp: Stamp) -> Option<Box<UnsavedOffsets>> {
        let before = Position::of(&self.shared.ledger.lock());
        if before == self.saved_offsets {
            return None;
        }
        let has_retired = before.journal_line.is_some() && self.shared.journal.retire();
        let mut ledger = self.shared.ledger.lock();
        let position = Position::of(&ledger);
        if has_retired {
            self.retired_at = position;
        }
        if position.revision >= self.versioned_offsets + VERSION_STEP {
            self.versioned_offsets = position.revision;
            ledger.progress.version = stamp.after(&ledger.progress.version);
        }
        Some(Box::new(UnsavedOffsets { file: ledger.to_file(), position }))
    }

    /// Returns whether the file has these offsets, or later ones.
    pub(super) fn save_offsets(&mut self, offsets: &UnsavedOffsets) -> bool {
        if offsets.position <= self.saved_offsets {
            return true;
        }
        if let Err(error) = self.offsets_file.save(&offsets.file) {
            tracing::error!(%error, "consumer offsets are not written; tried again in some seconds");
            return false;
        }
        self.saved_offsets = offsets.position;
        if offsets.position >= self.retired_at {
            self.shared.journal.remove_retired();
        }
        true
    }

    /// Returns whether the file has this progress, or a later one. With a `stamp` it may get a new DataVersion.
    pub(super) fn save_delays(&mut self, mut delays: DelayTable, stamp: Option<Stamp>) -> bool {
        let changes = delays.changes();
        if changes <= self.saved_delays {
            return true;
        }
        if let Some(stamp) = stamp.filter(|_| delays.due_for_version(self.versioned_delays)) {
            self.versioned_delays = changes;
            delays.version = stamp.after(&delays.version);
            self.shared.ledger.lock().progress.set_delays_version(delays.version);
        }
        let file = delays.to_file();
        let saved = self.delays_file.save(&file).and_then(|()| match file.timers {
            Some(_) => timer_checkpoint::save(&self.folder, &timer_checkpoint::of(&delays)),
            None => Ok(()),
        });
        match &saved {
            Ok(()) => self.saved_delays = changes,
            Err(error) => tracing::error!(%error, "delivered delays are not written; tried again soon"),
        }
        saved.is_ok()
    }
}

impl Position {
    fn of(ledger: &Ledger) -> Position {
        Position { revision: ledger.progress.revision(), journal_line: ledger.journal_line }
    }
}
