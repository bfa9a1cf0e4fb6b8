//! Handles tables that cannot be read, and whose backups cannot be read either. The files are renamed, and this replica
//! takes its master's tables.
//!
//! Until it has them, this replica tells the controllers that it has lost something (S7). It stops if it is elected all
//! the same. The marker file preserves this over restarts.

use crate::files::json_file::{self, FileError, JsonFile, Source};
use crate::shared::Shared;
use node::atomic_file;
use serde::de::DeserializeOwned;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The marker file, in the folder of the tables.
pub(crate) const MARKER: &str = "settingsLost";

/// What happens if neither a table nor its backup can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OnDamage {
    /// The broker does not start, because no other replica has the table.
    StopsTheStart,
    /// The broker renames the files, because a master has the table.
    IsPutAside,
}

pub(super) struct LostTables {
    marker: PathBuf,
    damage: OnDamage,
    shared: Arc<Shared>,
}

impl LostTables {
    pub(super) fn open(folder: &Path, damage: OnDamage, shared: Arc<Shared>) -> LostTables {
        let marker = folder.join(MARKER);
        shared.is_lost.store(marker.exists(), Ordering::Release);
        LostTables { marker, damage, shared }
    }

    pub(super) fn load<T: DeserializeOwned + Default>(&self, file: &JsonFile) -> Result<T, FileError> {
        let why = match file.load() {
            Err(FileError::Unreadable { why, .. }) if self.damage == OnDamage::IsPutAside => why,
            loaded => {
                let (table, source) = loaded?.unwrap_or_default();
                self.shared.is_from_backup.fetch_or(source == Source::Backup, Ordering::AcqRel);
                return Ok(table);
            }
        };
        // Write the marker first. After a crash between the two steps, the next start would otherwise take the lost
        // table for a new one.
        json_file::write(&self.marker, b"topics, groups or offsets are to be taken from the master\n")?;
        self.shared.is_lost.store(true, Ordering::Release);
        let kept = file.put_aside()?;
        tracing::warn!(
            why,
            kept = %kept.display(),
            "a table of this replica and its backup are damaged: put aside, to be taken from the master"
        );
        Ok(T::default())
    }

    /// Removes the marker. Call this when all tables have come from the master and are on disk.
    pub(super) fn is_made_good(&self) {
        // An operator may have removed it.
        match atomic_file::remove(&self.marker) {
            Ok(()) => self.shared.is_lost.store(false, Ordering::Release),
            Err(error) => tracing::error!(%error, path = %self.marker.display(), "cannot be removed: remove it"),
        }
    }
}
