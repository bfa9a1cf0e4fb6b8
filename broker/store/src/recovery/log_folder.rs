//! Checks that the commit log's folder belongs to this store. If its disk is not mounted, or `storePathCommitLog` is
//! mistyped, the log looks like a new one. The store would then empty its queues, and cut the right log at the next
//! start.
//!
//! ```text
//! <storePathCommitLog>/baton/identity    which log this is, and the size of its files
//! <storePathCommitLog>/baton/lock        held by the broker that writes the log
//! <storePathCommitLog>/baton/probe       the disk probe, if the log may be on another disk than the root folder
//! <storePathCommitLog>/baton/truncated   in that case also what was cut from the log
//! <storePathRootDir>/commitLogIdentity   the same identity: the log that this store belongs to
//! <storePathRootDir>/acceptCommitLog     made by a person, or by `dledger`: take the log as it is found, once
//! ```
//! RocketMQ ignores folders in the commit log's folder. A store without an identity gets one: RocketMQ has written it,
//! or an early version of Baton.

use crate::disk::lock_file::LockFile;
use crate::disk::{At, Disk, list, parent, unless_missing};
use crate::log::mapped_file::numbered_files;
use crate::log::{INTENT, LOG_START};
use crate::recovery::checkpoint;
use crate::recovery::host_boot;
use crate::recovery::provenance::{Identity, Provenance};
use crate::{StoreConfig, StoreError};
use proto::Offset;
use proto::queue_entry::{QueueEntry, SIZE};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The name of the folder for Baton's own files, within the commit log's folder.
pub const FOLDER: &str = "baton";
const OF_ROOT: &str = "commitLogIdentity";
pub(crate) const ACCEPT: &str = "acceptCommitLog";
/// That file has this text and an offset if the log was carried over from RocketMQ's DLedger. Then nothing is lost.
pub(crate) const CARRIED_OVER: &str = "carried over from DLedger, confirmed up to ";

/// Locks the commit log's folder, and reads both folders. This writes only the lock file, and only if the folder may be
/// the right one.
pub(crate) fn open(config: &StoreConfig) -> Result<(LockFile, Provenance), StoreError> {
    let folder = &config.commit_log.join(FOLDER);
    if !folder.is_dir() {
        read(&config.root, &config.commit_log)?.decide(config).map_err(StoreError::Unusable)?;
        std::fs::create_dir_all(folder).at(folder, "create")?;
    }
    // Read under the lock, because another process may have changed the folder meanwhile.
    Ok((LockFile::acquire(folder, "storePathCommitLog")?, read(&config.root, &config.commit_log)?))
}

/// Writes the identity to both folders. The log's comes first, because a store with an identity refuses a log without
/// one.
pub(crate) fn keep(config: &StoreConfig, found: &Provenance, disk: &Disk) -> Result<(), StoreError> {
    let (root, log) = (&config.root, &config.commit_log);
    let id = found.of_log.as_ref().map_or_else(new_id, |it| it.id.clone());
    let identity = Some(Identity { id, mapped_file_size_commit_log: config.commit_log_file_size });
    let write = |path: &Path| {
        let bytes = serde_json::to_vec(&identity).map_err(std::io::Error::from).at(path, "encode")?;
        disk.replace(path, &bytes).at(path, "write")
    };
    if found.of_log != identity {
        write(&log.join(FOLDER).join("identity"))?;
        disk.sync_dir(log).and_then(|()| disk.sync_dir(parent(log))).at(log, "sync")?;
    }
    if found.of_root != identity {
        write(&root.join(OF_ROOT))?;
    }
    let accept = root.join(ACCEPT);
    if found.is_accepted { disk.remove(&accept).at(&accept, "remove") } else { Ok(()) }
}

fn read(root: &Path, log: &Path) -> Result<Provenance, StoreError> {
    Ok(Provenance {
        of_root: read_identity(&root.join(OF_ROOT))?,
        of_log: read_identity(&log.join(FOLDER).join("identity"))?,
        log_has_files: first_with_data(log)?.is_some(),
        has_checkpoint: root.join("checkpoint").exists(),
        traces: traces(root)?,
        is_accepted: root.join(ACCEPT).exists(),
        carried_over: carried_over(root),
        unclean: super::abort_file::has_crashed(root),
        last: host_boot::last_shutdown(root),
        flush: host_boot::flush_type(root),
    })
}

/// `None` unless a log was carried over from DLedger, and the store was not opened since.
///
/// The queues have to be built up to this offset before anybody reads them. Until then they may have the messages of a
/// deleted topic, and consumers would commit offsets that belong to those of the new one.
pub(crate) fn carried_over(root: &Path) -> Option<Offset> {
    std::fs::read_to_string(root.join(ACCEPT)).ok()?.strip_prefix(CARRIED_OVER)?.parse().ok()
}

fn new_id() -> String {
    format!("{:016x}{:016x}", node::random::id(), node::random::id())
}

fn read_identity(path: &Path) -> Result<Option<Identity>, StoreError> {
    let bytes = match std::fs::read(path) {
        Err(error) if matches!(error.kind(), std::io::ErrorKind::NotFound | std::io::ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        bytes => bytes.at(path, "read")?,
    };
    serde_json::from_slice(&bytes).map(Some).map_err(|error| {
        StoreError::Unusable(format!(
            "{}: {error}; it tells which commit log belongs to which store: if these two do, delete it here and there",
            path.display()
        ))
    })
}

/// The first file of a log or of a queue that is not empty.
fn first_with_data(dir: &Path) -> Result<Option<PathBuf>, StoreError> {
    let files = unless_missing(numbered_files(dir)).at(dir, "list")?;
    Ok(files.into_iter().map(|it| it.1).find(|it| it.metadata().is_ok_and(|it| it.len() > 0)))
}

/// Looks for signs of messages that a log without files does not have.
fn traces(root: &Path) -> Result<Option<String>, StoreError> {
    // A truncation was under way, which may have been emptying the log.
    if root.join(INTENT).exists() {
        return Ok(None);
    }
    let log_start = std::fs::read_to_string(root.join(LOG_START)).ok().and_then(|it| it.trim().parse::<Offset>().ok());
    let saved = checkpoint::read(&root.join("checkpoint"));
    if saved.flushed() > log_start.unwrap_or(0) {
        return Ok(Some(format!("the checkpoint knows of {} bytes on disk", saved.flushed())));
    }
    // When Baton empties a log, it keeps the ends of the queues, and notes in one of these files where the log begins.
    if saved.verified.is_some() || log_start.is_some() {
        return Ok(None);
    }
    let entries = |dir: &Path| unless_missing(list(dir)).at(dir, "list");
    for topic in entries(&root.join("consumequeue"))?.iter().filter(|it| it.is_dir()) {
        for queue in entries(topic)?.iter().filter(|it| it.is_dir()) {
            if first_with_data(queue)?.is_some_and(|it| has_entry(&it)) {
                return Ok(Some(format!("{} has entries", queue.display())));
            }
        }
    }
    Ok(None)
}

fn has_entry(file: &Path) -> bool {
    use std::io::Read;
    let mut head = [0; SIZE];
    let read = std::fs::File::open(file).and_then(|mut file| file.read_exact(&mut head));
    read.is_ok() && QueueEntry::decode(&head).is_some_and(|entry| entry.is_written())
}

/// Baton's folder beside the commit log, if the log may be on another disk than the root folder.
pub(crate) fn on_own_disk(config: &StoreConfig) -> Option<PathBuf> {
    let (root, log) = (&config.root, &config.commit_log);
    let device = |folder: &Path| folder.metadata().map(|it| it.dev()).ok();
    let is_elsewhere = !log.starts_with(root) || device(log).zip(device(root)).is_some_and(|(log, root)| log != root);
    is_elsewhere.then(|| log.join(FOLDER))
}
