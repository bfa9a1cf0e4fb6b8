//! [`Engine`] with RocksDB, which this crate's build script compiles.

mod files;

use database::{Change, Database, DatabaseError, Durability, Engine, Pair};
use files::{Files, ZeroTail};
use rocksdb::{
    BlockBasedOptions, Cache, DB, DBRecoveryMode, Direction, ErrorKind, IteratorMode, Options, WriteBatch, WriteOptions,
};
use std::path::Path;

const MIB: usize = 1024 * 1024;

/// The engine of `mqcontroller` and `mqnamesrv`.
pub struct RocksDb;

impl Engine for RocksDb {
    fn marker(&self) -> &'static str {
        "CURRENT"
    }

    fn open(&self, folder: &Path) -> Result<Box<dyn Database>, DatabaseError> {
        let files = with_log(folder)?;
        let database = match DB::open(&options(), folder) {
            Err(error) if error.kind() == ErrorKind::Corruption => open_torn(folder, &files).ok_or(error),
            opened => opened,
        };
        Ok(Box::new(Opened(database.map_err(not_opened)?)))
    }

    /// Takes no lock, and writes nothing.
    fn peek(&self, folder: &Path, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
        let mut options = options();
        if with_log(folder)?.zero_tail().is_some() {
            // The last write may be torn. `open` tells that from other damage.
            options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
        }
        Opened(DB::open_for_read_only(&options, folder, false).map_err(not_opened)?).get(key)
    }

    fn has_its_files(&self, folder: &Path) -> bool {
        // A folder that cannot be listed, for lack of descriptors, may be whole.
        self.has_written(folder) && Files::list(folder).ok().is_none_or(|it| it.has_manifest() && !it.lacks_log())
    }
}

/// Fails if the write-ahead log is missing. RocksDB would silently open the older state that its other files have.
fn with_log(folder: &Path) -> Result<Files, DatabaseError> {
    let files = Files::list(folder).map_err(|it| DatabaseError::Failed(it.to_string()))?;
    if files.lacks_log() {
        let why = "its file `*.log` with the newest changes is missing: keep jobs that delete logs out of this folder";
        return Err(DatabaseError::Failed(why.to_owned()));
    }
    Ok(files)
}

/// Opens a database whose last write a power failure has torn: the file has its new length, but zeroes instead of the
/// last bytes. Without them the record is too short, which RocksDB forgives. After other damage the log stays as it is.
fn open_torn(folder: &Path, files: &Files) -> Option<DB> {
    let ZeroTail { log, zeroes } = files.zero_tail()?;
    let file = std::fs::File::options().write(true).open(&log).ok()?;
    file.set_len(zeroes.start).ok()?;
    let opened = DB::open(&options(), folder).ok();
    match opened {
        Some(_) => tracing::warn!(file = %log.display(), "the last write was not finished, and is dropped"),
        None => file.set_len(zeroes.end).ok()?,
    }
    opened
}

struct Opened(DB);

impl Database for Opened {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
        self.0.get(key).map_err(failed)
    }

    fn with_prefix(&self, prefix: &[u8]) -> Result<Vec<Pair>, DatabaseError> {
        let mut pairs = Vec::new();
        for pair in self.0.iterator(IteratorMode::From(prefix, Direction::Forward)) {
            let (key, value) = pair.map_err(failed)?;
            if !key.starts_with(prefix) {
                break;
            }
            pairs.push((key.into(), value.into()));
        }
        Ok(pairs)
    }

    fn write(&mut self, changes: &[Change], durability: Durability) -> Result<(), DatabaseError> {
        let mut batch = WriteBatch::default();
        for change in changes {
            match change {
                Change::Put(key, value) => batch.put(key, value),
                Change::Delete(key) => batch.delete(key),
                Change::DeleteRange(keys) => batch.delete_range(&keys.start, &keys.end),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(durability == Durability::Synced);
        self.0.write_opt(batch, &options).map_err(failed)
    }
}

/// RocksDB's options for a log of a few megabytes, in a process that should stay below 40 MiB.
fn options() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(MIB / 2));
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_write_buffer_size(4 * MIB);
    // Writes must go on while two buffers are on their way to disk. The others take a leader that waits for its disk
    // for dead.
    options.set_max_write_buffer_number(3);
    options.set_max_total_wal_size(12 * MIB as u64);
    // Removed entries leave the disk only when files are merged.
    options.set_level_zero_file_num_compaction_trigger(2);
    options.set_max_background_jobs(2);
    options.set_max_open_files(64);
    options.set_keep_log_file_num(2);
    options.set_max_log_file_size(MIB);
    // A crash may cut off the last write, which was never acknowledged. Any other damage is an error.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options
}

/// RocksDB reports a database that is in use as an I/O error about its lock file.
fn not_opened(error: rocksdb::Error) -> DatabaseError {
    if error.kind() == ErrorKind::IOError && error.as_ref().contains("LOCK") {
        DatabaseError::InUse(error.into_string())
    } else {
        failed(error)
    }
}

fn failed(error: rocksdb::Error) -> DatabaseError {
    DatabaseError::Failed(error.into_string())
}

#[cfg(test)]
mod tests;
