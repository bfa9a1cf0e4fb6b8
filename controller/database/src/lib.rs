//! The ordered key-value store in a controller's data directory.
//!
//! The program chooses the [`Engine`]. `mqcontroller` and `mqnamesrv` use RocksDB (`controller/rocksdb`), for tens of
//! thousands of broker sets. The controller in a DLedger group's broker knows one set. It uses [`Redb`], so that
//! `mqbroker` does not contain RocksDB.

mod redb_engine;

pub use redb_engine::Redb;

use std::ops::Range;
use std::path::Path;

/// A storage engine. Each one writes files of its own format.
pub trait Engine: Sync {
    /// The name of a file that each database of this engine has.
    fn marker(&self) -> &'static str;

    /// Opens the database in an existing folder, or creates it. No other process can open it until it is dropped.
    fn open(&self, folder: &Path) -> Result<Box<dyn Database>, DatabaseError>;

    /// Reads one value from an existing database.
    fn peek(&self, folder: &Path, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
        self.open(folder)?.get(key)
    }

    /// Whether this engine has created a database in the folder.
    fn has_written(&self, folder: &Path) -> bool {
        folder.join(self.marker()).exists()
    }

    /// Whether the files that a restart needs are still there. An open database does not miss them.
    fn has_its_files(&self, folder: &Path) -> bool {
        self.has_written(folder)
    }
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

/// An open database.
pub trait Database: Send {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError>;

    /// All pairs whose key begins with `prefix`, in the order of the keys.
    fn with_prefix(&self, prefix: &[u8]) -> Result<Vec<Pair>, DatabaseError>;

    /// Makes these changes in their order. After a crash the database has all of them or none.
    fn write(&mut self, changes: &[Change], durability: Durability) -> Result<(), DatabaseError>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    DeleteRange(Range<Vec<u8>>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Durability {
    /// On disk when `write` returns, with all earlier writes.
    #[default]
    Synced,
    /// A crash may undo the write. This is only for what Raft can learn again (the commit index).
    Lazy,
}

/// What the engine says, in its own words.
#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    /// Another process has the database open.
    #[error("{0}")]
    InUse(String),
    /// The files are damaged, or the disk fails.
    #[error("{0}")]
    Failed(String),
}
