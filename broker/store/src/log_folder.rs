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

use crate::checkpoint;
use crate::durable::{At, Disk, parent};
use crate::lock_file::LockFile;
use crate::mapped_file::parse_file_name;
use crate::recovery::LOG_START;
use crate::truncate::INTENT;
use crate::{StoreConfig, StoreError};
use proto::Offset;
use proto::queue_entry::{QueueEntry, SIZE};
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The name of the folder for Baton's own files, within the commit log's folder.
pub const FOLDER: &str = "baton";
const OF_ROOT: &str = "commitLogIdentity";
pub(crate) const ACCEPT: &str = "acceptCommitLog";
/// That file has this text and an offset if the log was carried over from RocketMQ's DLedger. Then nothing is lost.
pub(crate) const CARRIED_OVER: &str = "carried over from DLedger, confirmed up to ";

/// The advice for a store that cannot start, while its log may be the best of its set.
pub(crate) const CHOOSE_LOG: &str = "follow `Choose the log that stays` in docs/RECOVERY.md";
const ACCEPT_LOSS: &str = "follow `The commit log is lost` in docs/RECOVERY.md";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Identity {
    id: String,
    mapped_file_size_commit_log: u64,
}

/// What the two folders contain.
#[derive(Clone, Debug, Default)]
struct Found {
    of_root: Option<Identity>,
    of_log: Option<Identity>,
    log_has_files: bool,
    /// A sign in the store's folder that the log had messages.
    traces: Option<String>,
    /// The log is accepted as it is. Queues and checkpoint belong to another one.
    is_accepted: bool,
    /// The log is accepted because it was carried over from DLedger: see [`carried_over`].
    carried_over: Option<Offset>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum FolderCheck {
    /// This is the log of this store, or both are new.
    Matches,
    /// This cannot be the log of this store. The text says why.
    Foreign(String),
}

fn check_identity(found: &Found) -> FolderCheck {
    let foreign = |why: &str| FolderCheck::Foreign(why.to_owned());
    match (&found.of_root, &found.of_log) {
        (Some(mine), Some(its)) if mine.id != its.id => foreign("this is the commit log of another store"),
        (Some(_), None) if found.log_has_files => foreign("this is another commit log than the one written so far"),
        (Some(_), None) => foreign("the commit log is not here"),
        // If a process dies between writing the two identities, only the log has one. Then the store is new, or older
        // than identities.
        (None, Some(_)) if found.log_has_files && found.traces.is_none() => {
            foreign("this is the commit log of another store, and this store is new")
        }
        _ if found.log_has_files => FolderCheck::Matches,
        _ => match &found.traces {
            Some(traces) => FolderCheck::Foreign(format!("no file of the commit log is here, but {traces}")),
            None => FolderCheck::Matches,
        },
    }
}

/// The commit log's folder, locked.
pub(crate) struct LogFolder {
    root: PathBuf,
    log: PathBuf,
    found: Found,
    file_size: u64,
    pub lock: LockFile,
}

impl LogFolder {
    /// Checks and locks the commit log's folder. This writes only the lock file, and only if the folder may be the
    /// right one.
    pub fn open(config: &StoreConfig) -> Result<LogFolder, StoreError> {
        let (root, log) = (config.root.clone(), config.commit_log.clone());
        let folder = log.join(FOLDER);
        let known = if folder.is_dir() { Some(lock(&folder)?) } else { None };
        if config.has_id && data_files(&log)?.is_empty() {
            refuse_new_store(&root)?;
        }
        check(&root, &log)?;
        let lock = match known {
            Some(lock) => lock,
            None => {
                std::fs::create_dir_all(&folder).at(&folder, "create")?;
                lock(&folder)?
            }
        };
        // Check again under the lock, because another process may have changed the folder meanwhile.
        let found = check(&root, &log)?;
        Ok(LogFolder { root, log, found, file_size: config.commit_log_file_size, lock })
    }

    /// Whether the log is accepted as it is. Queues and checkpoint belong to another one then.
    pub fn is_accepted(&self) -> bool {
        self.found.is_accepted
    }

    /// Whether an operator has accepted that messages are lost.
    pub fn is_accepted_as_lost(&self) -> bool {
        self.found.is_accepted && self.found.carried_over.is_none()
    }

    /// See [`carried_over`].
    pub fn carried_over(&self) -> Option<Offset> {
        self.found.carried_over
    }

    /// The size that the log's files were made with, if that is known.
    pub fn made_with(&self) -> Option<u64> {
        self.found.of_log.as_ref().map(|it| it.mapped_file_size_commit_log)
    }

    /// Writes the identity to both folders. The log's comes first, because a store with an identity refuses a log
    /// without one.
    pub fn keep(&self, disk: &Disk) -> Result<(), StoreError> {
        let id = self.found.of_log.as_ref().map_or_else(new_id, |it| it.id.clone());
        let identity = Some(Identity { id, mapped_file_size_commit_log: self.file_size });
        let write = |path: &Path| {
            let bytes = serde_json::to_vec(&identity).map_err(std::io::Error::from).at(path, "encode")?;
            disk.replace(path, &bytes).at(path, "write")
        };
        if self.found.of_log != identity {
            write(&self.log.join(FOLDER).join("identity"))?;
            disk.sync_dir(&self.log).and_then(|()| disk.sync_dir(parent(&self.log))).at(&self.log, "sync")?;
        }
        if self.found.of_root != identity {
            write(&self.root.join(OF_ROOT))?;
        }
        let accept = self.root.join(ACCEPT);
        if self.is_accepted() { disk.remove(&accept).at(&accept, "remove") } else { Ok(()) }
    }
}

fn lock(folder: &Path) -> Result<LockFile, StoreError> {
    LockFile::acquire(folder, "storePathCommitLog")
}

fn check(root: &Path, log: &Path) -> Result<Found, StoreError> {
    let found = Found {
        of_root: read_identity(&root.join(OF_ROOT))?,
        of_log: read_identity(&log.join(FOLDER).join("identity"))?,
        log_has_files: !data_files(log)?.is_empty(),
        traces: traces(root)?,
        is_accepted: root.join(ACCEPT).exists(),
        carried_over: carried_over(root),
    };
    match check_identity(&found) {
        FolderCheck::Foreign(why) if !found.is_accepted => Err(StoreError::Unusable(format!(
            "{}: {why}; the store in {} was written with another one. Is storePathCommitLog right, and is its disk \
             mounted? If so, {advice}",
            log.display(),
            root.display(),
            advice = if found.log_has_files { CHOOSE_LOG } else { ACCEPT_LOSS }
        ))),
        _ => Ok(found),
    }
}

/// Refuses a folder that no broker has used, for a replica that has an id. If it were the last member of its set, the
/// controllers would take its messages for lost, and elect a replica that lacks them.
fn refuse_new_store(root: &Path) -> Result<(), StoreError> {
    if [OF_ROOT, "checkpoint", ACCEPT].iter().any(|it| root.join(it).exists()) {
        return Ok(());
    }
    Err(StoreError::Unusable(format!(
        "{}: this store is new, but the file of storePathBrokerIdentity has an id. Is storePathRootDir right, and is \
         its disk mounted? If the store is lost, {ACCEPT_LOSS}",
        root.display()
    )))
}

/// `None` unless a log was carried over from DLedger, and the store was not opened since.
///
/// The queues have to be built up to this offset before anybody reads them. Until then they may have the messages of a
/// deleted topic, and consumers would commit offsets that belong to those of the new one.
pub(crate) fn carried_over(root: &Path) -> Option<Offset> {
    std::fs::read_to_string(root.join(ACCEPT)).ok()?.strip_prefix(CARRIED_OVER)?.parse().ok()
}

fn new_id() -> String {
    let random = || std::hash::RandomState::new().build_hasher().finish();
    format!("{:016x}{:016x}", random(), random())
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

/// The files of a log or of a queue that are not empty, in order.
fn data_files(dir: &Path) -> Result<Vec<(i64, PathBuf)>, StoreError> {
    let mut files = Vec::new();
    for (name, path) in list(dir)? {
        if let Some(start) = parse_file_name(&name).filter(|_| path.metadata().is_ok_and(|it| it.len() > 0)) {
            files.push((start, path));
        }
    }
    files.sort();
    Ok(files)
}

fn list(dir: &Path) -> Result<Vec<(String, PathBuf)>, StoreError> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.at(dir, "list")?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry.at(dir, "list")?;
        found.extend(entry.file_name().into_string().ok().map(|name| (name, entry.path())));
    }
    Ok(found)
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
    for (_, topic) in list(&root.join("consumequeue"))?.into_iter().filter(|it| it.1.is_dir()) {
        for (_, queue) in list(&topic)?.into_iter().filter(|it| it.1.is_dir()) {
            if let Some((_, file)) = data_files(&queue)?.first()
                && has_entry(file)
            {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_is_never_taken_for_new_while_something_says_otherwise() {
        let identity = |id: &str| Some(Identity { id: id.into(), mapped_file_size_commit_log: 1 });
        let traces = || Some("queues have entries".to_owned());
        let fits = |of_root, of_log, log_has_files, traces| {
            check_identity(&Found { of_root, of_log, log_has_files, traces, ..Found::default() })
                == FolderCheck::Matches
        };
        assert!(fits(None, None, false, None), "a new store");
        assert!(fits(None, None, true, traces()), "Java's, or an earlier Baton's");
        assert!(fits(None, None, true, None), "the same, its queues and checkpoint removed to be built again");
        assert!(!fits(None, None, false, traces()), "its log is elsewhere");
        assert!(fits(identity("a"), identity("a"), true, traces()));
        assert!(fits(identity("a"), identity("a"), false, None), "emptied by a truncation");
        assert!(!fits(identity("a"), identity("a"), false, traces()), "its files were removed");
        assert!(!fits(identity("a"), identity("b"), true, None));
        assert!(!fits(identity("a"), None, false, None), "not mounted, before anything was flushed");
        assert!(!fits(identity("a"), None, true, None));
        assert!(fits(None, identity("a"), false, None), "died between the two notes");
        assert!(fits(None, identity("a"), true, traces()), "the same in a store older than identities");
        assert!(!fits(None, identity("a"), true, None), "a new storePathRootDir, and another broker's log");
    }
}
