//! The index: finds messages by their keys. It has RocketMQ's format, which [`layout`] describes.
//!
//! A thread of its own reads the log behind dispatch and adds the keys. So a slow or full disk delays the index, but
//! neither appends nor consumers. Nothing is queued for the index: what it lacks is in the log, where queries
//! find it too ([`unindexed`]).
//!
//! The files are a hint. A query compares each record with what was asked for, so an entry that points to a record that
//! was cut does no harm. What the files lack or have too much is found at the start, by the newest entries
//! ([`build`]).

mod build;
mod file;
mod layout;
mod query;
mod unindexed;

pub use layout::{IndexSize, keys};
pub use query::FoundByKey;

use crate::StoreError;
use crate::disk::{At, Disk, list};
use crate::sync::{ArcSwap, AtomicI64, Mutex};
use file::IndexFile;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use proto::Offset;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tracing::{info, warn};
use unindexed::UnindexedKeys;

pub(crate) struct Index {
    dir: PathBuf,
    size: IndexSize,
    disk: Disk,
    /// From the oldest to the newest. Only the newest takes keys.
    files: ArcSwap<Vec<Arc<IndexFile>>>,
    /// The files have the keys of everything below this offset, where a record begins. 0 until they are opened.
    indexed: AtomicI64,
    unindexed: Mutex<UnindexedKeys>,
    builder: Mutex<Builder>,
    /// Where the log was cut since the index thread has last looked. [`Offset::MAX`] if it was not.
    cut_to: AtomicI64,
    /// Grows when the log is cut, and before files are given up. What a query has seen before may then be wrong.
    generation: AtomicU64,
    /// Whether the index thread is to pause before its next round.
    is_deferred: AtomicBool,
}

/// The state of the index thread.
struct Builder {
    /// Whether the files were opened and compared with the log, since the start and the last error.
    is_resumed: bool,
    trust: Trust,
    /// Whether the last round has failed. This limits the warnings to one.
    fails: bool,
}

/// Which index files are whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    All,
    /// Those that the checkpoint's `index_timestamp` covers. The host has lost what it had not written of the others.
    Checkpoint,
}

impl Index {
    /// Reads no file yet.
    pub fn new(dir: PathBuf, size: IndexSize, disk: Disk, trust: Trust) -> Index {
        let builder = Mutex::new(Builder { is_resumed: false, trust, fails: false });
        let (files, unindexed, generation, is_deferred) = Default::default();
        let (indexed, cut_to) = (AtomicI64::new(0), AtomicI64::new(Offset::MAX));
        Index { dir, size, disk, files, indexed, unindexed, builder, cut_to, generation, is_deferred }
    }

    /// Up to where the files have the keys of the log as it is now.
    fn end(&self) -> Offset {
        // In this order, because the index thread forgets a cut after it has lowered `indexed`.
        self.cut_to.load(Ordering::Acquire).min(self.indexed.load(Ordering::Acquire))
    }

    fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    /// Whether the log was cut since the index thread has last looked.
    fn is_cut(&self) -> bool {
        self.cut_to.load(Ordering::Acquire) != Offset::MAX
    }

    fn newest(&self) -> Option<Arc<IndexFile>> {
        self.files.load().last().cloned()
    }

    /// Opens the files, and removes those that cannot be used, with all later ones: the rebuild continues behind the
    /// last file. `covered` is the checkpoint's `index_timestamp` if the host has lost what was not on disk.
    fn open_files(&self, covered: Option<i64>) -> Result<(), StoreError> {
        std::fs::create_dir_all(&self.dir).at(&self.dir, "create index directory")?;
        let listed = list(&self.dir).at(&self.dir, "list")?;
        let paths: Vec<_> = listed.into_iter().filter(|it| created_at(it).is_some()).collect();
        let mut files = Vec::new();
        for path in &paths {
            match self.open_file(path)? {
                Some(file) if covered.is_none_or(|covered| file.header().end_timestamp <= covered) => {
                    files.push(Arc::new(file));
                }
                _ => break,
            }
        }
        if covered.is_some() && files.len() == paths.len() {
            // The checkpoint covers full files only. One that is not full may end in the same millisecond.
            files.pop();
        }
        // From the end, so that a crash in between leaves no gap.
        for path in paths[files.len()..].iter().rev() {
            let advice = "it is built again from the commit log";
            warn!(file = %path.display(), advice, "removing an index file that is not whole");
            self.disk.remove(path).at(path, "remove an index file")?;
        }
        self.files.store(Arc::new(files));
        Ok(())
    }

    /// `None` if the file was made with other settings, or not completely.
    fn open_file(&self, path: &Path) -> Result<Option<IndexFile>, StoreError> {
        if std::fs::metadata(path).at(path, "stat")?.len() != self.size.file_size() {
            return Ok(None);
        }
        IndexFile::open(path, self.size, &self.disk).at(path, "open index file").map(Some)
    }

    /// Adds a file. Its name is the local time, as in RocketMQ, but always behind the last one. RocketMQ sorts the
    /// files by their names, and a clock may be set back.
    fn add_file(&self) -> Result<Arc<IndexFile>, StoreError> {
        let last = self.newest();
        let after = last.as_ref().and_then(|it| created_at(&it.path)).map_or(0, |it| it + 1);
        let path = self.dir.join(format!("{:017}", file_name(node::clock::wall_ms(), &TimeZone::system()).max(after)));
        let before = last.map(|it| it.header());
        let file = IndexFile::create(&path, self.size, before, &self.disk).at(&path, "create index file")?;
        let file = Arc::new(file);
        let mut files = self.files.load().as_ref().clone();
        files.push(file.clone());
        self.files.store(Arc::new(files));
        Ok(file)
    }

    fn remove(&self, file: &IndexFile) -> Result<(), StoreError> {
        self.disk.remove(&file.path).at(&file.path, "remove an index file")?;
        let files = self.files.load();
        self.files.store(Arc::new(files.iter().filter(|it| it.path != file.path).cloned().collect()));
        Ok(())
    }

    /// Removes the files whose records have all left the log. As in RocketMQ, the last file always stays.
    fn expire(&self, log_min: Offset) -> Result<(), StoreError> {
        while let [first, _, ..] = self.files.load().as_slice()
            && first.header().end_offset < log_min
        {
            info!(file = %first.path.display(), "deleting expired index file");
            self.remove(first)?;
        }
        Ok(())
    }

    /// Writes everything to disk before a clean stop, after which the next start trusts all files. Nobody may add keys
    /// any more.
    pub fn close(&self) -> Result<(), StoreError> {
        let Some(newest) = self.newest() else { return Ok(()) };
        // An interrupted write may have left slots that only this module can follow.
        let tidied = newest.tidy();
        let synced = tidied.and_then(|()| newest.sync()).and_then(|()| self.disk.sync_dir(&self.dir));
        if let Err(error) = synced {
            let advice = "the next start builds it again";
            warn!(file = %newest.path.display(), %error, advice, "index file not written to disk");
            self.remove(&newest)?;
        }
        Ok(())
    }
}

/// RocketMQ's name of an index file, as a number: `yyyyMMddHHmmssSSS`. `now_ms` is in milliseconds since 1970.
fn file_name(now_ms: i64, zone: &TimeZone) -> u64 {
    let now = Timestamp::from_millisecond(now_ms).unwrap_or_default().to_zoned_datetime(zone.clone());
    now.strftime("%Y%m%d%H%M%S%3f").to_string().parse().unwrap_or(0)
}

/// The number in a file's name. `None` if this is no index file.
fn created_at(path: &Path) -> Option<u64> {
    let name = path.file_name()?.to_str()?;
    (name.len() == 17 && name.bytes().all(|it| it.is_ascii_digit())).then(|| name.parse().ok()).flatten()
}

#[cfg(test)]
mod tests;
