//! Keeps topics, groups and consumer offsets on disk, and in step with the other replicas of the set (S13). Begin with
//! [`Metadata`], then `writer`. `replication` has the master's part, the broker's `peers/sync` the slave's.
//!
//! The writer thread owns the settings, which are topics and groups. It applies changes in order, writes `topics.json`
//! and `subscriptionGroup.json` or their `journal`, and publishes a snapshot that is read without a lock. Consumer
//! offsets change too often for that. They are in a table behind a short lock, which is written every few seconds.

mod journal;
pub(crate) mod lost;
pub mod missing_tables;
pub(crate) mod replication;
pub mod sync_protocol;
pub mod table_sizes;
pub mod timer_checkpoint;
mod writer;

use super::delays::DelayTable;
use super::delta::RecentDeltas;
use super::offsets::OffsetFile;
use super::settings::Touched;
use super::topics::system_topics;
use super::{Change, OffsetTable, Settings, groups, owner};
use crate::config::Config;
use crate::json_file::FileError;
use arc_swap::ArcSwap;
use auth::PlainAclFiles;
use lost::OnDamage;
use parking_lot::{Mutex, MutexGuard};
use proto::Epoch;
use proto::body::UserInfo;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use sync_protocol::{SyncBody, SyncVersion};
use tokio::sync::{mpsc, oneshot, watch};
use writer::MetadataWriter;

/// Jobs that may wait for the writer. Each costs a file write, so a full queue means that the disk hangs. Callers
/// then wait.
const QUEUE: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    #[error("not the master; ask the master to change topics and groups")]
    NotMaster,
    #[error("{0}")]
    NotWritten(String),
    #[error("topic {0} is being deleted; it can be made anew when that is done")]
    BeingDeleted(String),
    #[error("the master's changes continue another version of the topics and groups than this replica has")]
    OtherVersion,
    #[error("the broker is shutting down")]
    Stopped,
}

/// The tables that a change has touched, and the version that contains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub touched: Touched,
    pub version: SyncVersion,
}

pub struct Metadata {
    shared: Arc<Shared>,
    /// The settings version that all required replicas are known to have (S13).
    replicated: AtomicU64,
    jobs: mpsc::Sender<Job>,
}

/// What the writer shares with [`Metadata`], whose methods explain the flags.
#[derive(Default)]
struct Shared {
    settings: ArcSwap<Settings>,
    deltas: Mutex<RecentDeltas>,
    offsets: Mutex<OffsetTable>,
    /// The newest version that a slave can get. It changes with each change of the settings, and some 20 times a second
    /// with the offsets.
    versions: watch::Sender<SyncVersion>,
    is_lost: AtomicBool,
    is_from_backup: AtomicBool,
    is_current: AtomicBool,
}

enum Job {
    Change { changes: Vec<Change>, done: oneshot::Sender<Result<Applied, MetadataError>> },
    BecomeMaster { epoch: Epoch, done: oneshot::Sender<SyncVersion> },
    Follow { epoch: Epoch },
    Replace { version: SyncVersion, body: Box<SyncBody>, done: oneshot::Sender<Result<Replaced, MetadataError>> },
    RenewBackups { done: oneshot::Sender<()> },
    TakeOffsets { done: oneshot::Sender<Option<UnsavedOffsets>> },
    SaveOffsets { offsets: UnsavedOffsets, done: oneshot::Sender<bool> },
    SaveDelays { delays: Box<DelayTable>, done: oneshot::Sender<()> },
}

/// Consumer offsets that the file lacks, and their sequence.
type UnsavedOffsets = Box<(OffsetFile, u64)>;

/// What a master's answer has changed in a slave's tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replaced {
    pub removed_topics: Vec<String>,
}

impl Metadata {
    /// Loads the tables, and starts the writer thread.
    pub fn open(config: &Config, root: &Path) -> Result<Metadata, FileError> {
        let (metadata, writer) = Metadata::load(config, root)?;
        std::thread::Builder::new()
            .name("metadata".into())
            .spawn(move || node::time_slice::preemptible(|| writer.run()))
            .map_err(|error| FileError::Io {
                path: "metadata".into(),
                what: "start the writer thread",
                why: error.to_string(),
            })?;
        Ok(metadata)
    }

    /// Loads the files below `root`/config, and adds the system topics and groups. Nothing changes before the writer
    /// runs. Fails if a file cannot be written. A damaged table is an error too, unless a master has it.
    pub fn load(config: &Config, root: &Path) -> Result<(Metadata, MetadataWriter), FileError> {
        let system = system_settings(config)?;
        let damage = if config.may_be_slave() { OnDamage::IsPutAside } else { OnDamage::StopsTheStart };
        let (jobs, queue) = mpsc::channel(QUEUE);
        let writer = MetadataWriter::load(&root.join("config"), system, damage, queue)?;
        Ok((Metadata { shared: writer.shared.clone(), replicated: AtomicU64::new(0), jobs }, writer))
    }

    pub fn settings(&self) -> arc_swap::Guard<Arc<Settings>> {
        self.shared.settings.load()
    }

    /// Whether topics, groups or offsets were damaged here and no master has replaced them yet. This replica must then
    /// not serve them.
    pub fn is_lost(&self) -> bool {
        self.shared.is_lost.load(Ordering::Acquire)
    }

    /// Whether the start has read the backup of a damaged table, or a part of a damaged journal. The table may then
    /// lack an acknowledged change.
    pub fn is_from_backup(&self) -> bool {
        self.shared.is_from_backup.load(Ordering::Acquire)
    }

    /// Whether this process has had a master's tables, or was the master itself. Until then its users and policies may
    /// be older than the set's.
    pub fn is_current(&self) -> bool {
        self.shared.is_current.load(Ordering::Acquire)
    }

    /// The consumer offsets, locked. Hold the lock only for moments.
    pub fn offsets(&self) -> MutexGuard<'_, OffsetTable> {
        self.shared.offsets.lock()
    }

    pub fn versions(&self) -> watch::Receiver<SyncVersion> {
        self.shared.versions.subscribe()
    }

    /// Whether all required replicas are known to have settings up to this version.
    pub fn is_replicated(&self, settings: u64) -> bool {
        settings <= self.replicated.load(Ordering::Acquire)
    }

    pub fn set_replicated(&self, settings: u64) {
        self.replicated.fetch_max(settings, Ordering::AcqRel);
    }

    /// Applies and persists changes on this replica. The caller waits for the slaves. Fails unless this replica is the
    /// master, or if a topic to create is still being deleted.
    pub async fn change(&self, changes: Vec<Change>) -> Result<Applied, MetadataError> {
        self.ask(|done| Job::Change { changes, done }).await?
    }

    /// Makes this replica the owner of the settings that it has. Their DataVersion becomes newer than any older
    /// master's.
    ///
    /// Sends do not wait until the slaves have topics that came from a file or from another master. Most slaves have
    /// these already, and the others get them now. Sends do wait for a topic that this process created in an earlier
    /// mastership, if the slaves have not confirmed it since. A repeated change waits too, because the first one may
    /// have reached only this replica (S13).
    pub async fn become_master(&self, epoch: Epoch) -> Result<SyncVersion, MetadataError> {
        self.ask(|done| Job::BecomeMaster { epoch, done }).await
    }

    pub async fn follow(&self, epoch: Epoch) -> Result<(), MetadataError> {
        self.jobs.send(Job::Follow { epoch }).await.map_err(|_| MetadataError::Stopped)
    }

    /// Applies and persists a master's answer. Fails if this replica follows another master by now.
    pub async fn replace(&self, version: SyncVersion, body: SyncBody) -> Result<Replaced, MetadataError> {
        self.ask(|done| Job::Replace { version, body: Box::new(body), done }).await?
    }

    /// Folds the journals into their tables, and gives the `.bak` files of topics, groups and users their last change.
    /// A damaged file then loses nothing.
    pub async fn renew_backups(&self) {
        let _stopped = self.ask(|done| Job::RenewBackups { done }).await;
    }

    /// Writes the consumer offsets to disk. A failure is logged, and the next call tries again. `flushed` returns
    /// whether the disk has the log as it was when `flushed` began. A group may have moved on because the log has a
    /// copy of a message. If a power failure took the copy, and not the offset, the message would be lost.
    ///
    /// Returns whether the file has the offsets.
    pub async fn save_offsets(&self, flushed: impl Future<Output = bool>) -> bool {
        let Ok(unsaved) = self.ask(|done| Job::TakeOffsets { done }).await else { return false };
        let Some(offsets) = unsaved else { return true };
        flushed.await && self.ask(|done| Job::SaveOffsets { offsets, done }).await == Ok(true)
    }

    /// Writes how far delay levels and timers are delivered, like [`Metadata::save_offsets`].
    pub async fn save_delays(&self, flushed: impl Future<Output = bool>) {
        let delays = Box::new(self.offsets().delays().clone());
        if flushed.await {
            let _stopped = self.ask(|done| Job::SaveDelays { delays, done }).await;
        }
    }

    /// Lets the slaves have the consumer offsets that were committed since the last call.
    pub fn publish_offsets(&self) {
        let sequence = self.shared.offsets.lock().sequence();
        // Another caller may have published a later one meanwhile.
        self.shared.versions.send_if_modified(|it| {
            let is_newer = it.offsets < sequence;
            it.offsets = it.offsets.max(sequence);
            is_newer
        });
    }

    /// What a slave with version `has` lacks; `None` if nothing.
    pub fn newer_than(&self, has: SyncVersion) -> Option<(SyncVersion, SyncBody)> {
        // Order matters: the version first, then tables that are at least as new.
        let version = *self.shared.versions.borrow();
        owner::newer_than(has, version, None, &self.shared.settings.load(), &self.shared.offsets.lock())
    }

    /// Like [`Metadata::newer_than`], with a delta in place of the settings if the slave lacks only recent puts.
    pub fn delta_since(&self, has: SyncVersion) -> Option<(SyncVersion, SyncBody)> {
        let version = *self.shared.versions.borrow();
        let delta = self.shared.deltas.lock().between(has.settings, version.settings);
        owner::newer_than(has, version, delta, &self.shared.settings.load(), &self.shared.offsets.lock())
    }

    async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> Result<T, MetadataError> {
        let (done, answer) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| MetadataError::Stopped)?;
        answer.await.map_err(|_| MetadataError::Stopped)
    }
}

/// Creates the topics, groups and users that a broker always has. Fails if there are users in a file that has a
/// mistake.
fn system_settings(config: &Config) -> Result<Vec<Change>, FileError> {
    let topics = system_topics(config).into_iter().map(Change::CreateTopic);
    let groups = proto::topic::SYSTEM_GROUPS.map(|it| Change::CreateGroup(groups::auto_created(it)));
    // [`Config::validate`] has refused users that cannot be read.
    let users = config.init_users().unwrap_or_default().into_iter().map(|(username, password)| {
        let user_type = Some("Super".to_owned());
        let (username, password) = (Some(username), Some(password));
        Change::Directory(auth::Change::CreateUser(UserInfo { username, password, user_type, user_status: None }))
    });
    // Otherwise a replaced secret would remain the password of a super user.
    let secret = config.access.secret(config.credentials().unwrap_or_default());
    let secret =
        secret.map(|it| auth::Change::SetSecret { name: it.access_key, secret: it.secret_key, former: it.other_key });
    let accounts = config.accounts_folder().filter(|_| config.migrate_auth_from_v1_enabled);
    let migrated = accounts.map(|it| PlainAclFiles::migrated(&it)).transpose()?.unwrap_or_default();
    Ok(topics.chain(groups).chain(users).chain(migrated.into_iter().chain(secret).map(Change::Directory)).collect())
}

#[cfg(test)]
mod tests;
