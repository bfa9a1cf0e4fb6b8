//! The one handle to a replica's tables.
//!
//! The writer thread owns the settings. It applies changes in order, writes them, and publishes a snapshot that is read
//! without a lock. The progress changes too often for that, and is behind a short lock that never leaves this crate.

mod queries;

use crate::error::CatalogError;
use crate::files::json_file::FileError;
use crate::files::writer::{Applied, CatalogOptions, CatalogWriter, Job, QUEUE};
use crate::progress::Progress;
use crate::progress::update::Update;
use crate::settings::{Change, Settings};
use crate::shared::Shared;
use crate::sync::{SyncBody, SyncRequest, SyncVersion};
use node::clock::monotonic_ms;
use proto::{Epoch, Offset};
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};
use tokio::sync::{mpsc, oneshot, watch};

pub struct Catalog {
    pub(crate) shared: Arc<Shared>,
    /// The settings version that all required replicas are known to have (S13).
    replicated: AtomicU64,
    /// The epoch of that version.
    replicated_epoch: AtomicI32,
    sync_flush: bool,
    jobs: mpsc::Sender<Job>,
}

impl Catalog {
    /// Loads the tables, and starts the writer thread.
    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    pub fn open(options: CatalogOptions) -> Result<Catalog, FileError> {
        let (catalog, writer) = Catalog::load(options)?;
        std::thread::Builder::new()
            .name("metadata".into())
            .spawn(move || node::time_slice::preemptible(|| writer.run()))
            .map_err(|error| FileError::Io {
                path: "metadata".into(),
                what: "start the writer thread",
                why: error.to_string(),
            })?;
        Ok(catalog)
    }

    /// Loads the files, and adds the system topics and groups. No setting changes before the writer runs. Fails if a
    /// file cannot be written. A damaged table is an error too, unless a master has it.
    pub fn load(options: CatalogOptions) -> Result<(Catalog, CatalogWriter), FileError> {
        let (jobs, queue) = mpsc::channel(QUEUE);
        let sync_flush = options.sync_flush;
        let writer = CatalogWriter::load(options, queue)?;
        Ok((
            Catalog {
                shared: writer.shared.clone(),
                replicated: AtomicU64::new(0),
                replicated_epoch: AtomicI32::new(0),
                sync_flush,
                jobs,
            },
            writer,
        ))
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

    /// Whether this process has had a master's tables, or has caught up with the cluster as master. Until then its
    /// users and policies may be outdated.
    pub fn is_current(&self) -> bool {
        self.shared.is_current.initialized()
    }

    pub fn make_current(&self) {
        let _was_current = self.shared.is_current.set(());
    }

    /// Waits until [`Catalog::is_current`].
    pub async fn current(&self) {
        self.shared.is_current.wait().await;
    }

    // ---- settings

    pub fn settings(&self) -> arc_swap::Guard<Arc<Settings>> {
        self.shared.settings.load()
    }

    /// Applies and persists changes on this replica. The caller waits for the slaves. Fails unless this replica is the
    /// master, or if a topic to create is still being deleted.
    pub async fn change(&self, changes: Vec<Change>) -> Result<Applied, CatalogError> {
        self.ask(|done| Job::Change { changes, done }).await?
    }

    /// Whether all required replicas are known to have settings up to this version.
    pub fn is_replicated(&self, settings: u64) -> bool {
        settings <= self.replicated.load(Ordering::Acquire)
    }

    /// Whether all required replicas are known to have the settings with which the mastership of `epoch` has begun.
    pub fn is_inheritance_replicated(&self, epoch: Epoch) -> bool {
        epoch <= Epoch(self.replicated_epoch.load(Ordering::Acquire))
    }

    pub fn set_replicated(&self, version: SyncVersion) {
        self.replicated_epoch.fetch_max(version.master_epoch.get(), Ordering::AcqRel);
        self.replicated.fetch_max(version.settings, Ordering::AcqRel);
    }

    // ---- progress

    /// Reads several things at one moment. All consumers wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&Progress) -> T) -> T {
        read(&self.shared.ledger.lock().progress)
    }

    /// Makes edits that go into one update. For those that a consumer is told of, use [`crate::Leadership::edit`].
    pub fn edit<T>(&self, edit: impl FnOnce(&mut Progress) -> T) -> T {
        edit(&mut self.shared.ledger.lock().progress)
    }

    // ---- as a master

    /// Makes this replica the owner of the settings that it has. Their DataVersion becomes newer than any older
    /// master's. They get a new version, so a repeated change waits too: the first may have reached only this replica.
    pub async fn become_master(&self, epoch: Epoch) -> Result<SyncVersion, CatalogError> {
        self.ask(|done| Job::BecomeMaster { epoch, done }).await
    }

    /// Changes when there is something new for the slaves.
    pub fn versions(&self) -> watch::Receiver<SyncVersion> {
        self.shared.versions.subscribe()
    }

    pub(crate) fn version(&self) -> SyncVersion {
        *self.shared.versions.borrow()
    }

    /// Makes this replica the owner of the progress. Unless locks are confirmed, those of another master may have been
    /// released long ago, and are dropped.
    pub(crate) fn lead(&self, epoch: Epoch, inherits_locks: bool, confirm_offset: impl Fn() -> Offset) {
        let mut ledger = self.shared.ledger.lock();
        ledger.fence(epoch);
        match ledger.admits(epoch) {
            true if inherits_locks => ledger.progress.inherit_locks(monotonic_ms()),
            true => ledger.progress.drop_inherited_locks(),
            false => {}
        }
        drop(ledger);
        self.publish(confirm_offset);
    }

    /// Makes the edits so far an update for the slaves, and returns its number. The confirm offset is read under the
    /// lock, so that it covers each edit.
    pub(crate) fn publish(&self, confirm_offset: impl Fn() -> Offset) -> u64 {
        let mut ledger = self.shared.ledger.lock();
        ledger.seal(confirm_offset());
        let sequence = ledger.sequence();
        drop(ledger);
        self.shared.versions.send_modify(|version| version.offsets = version.offsets.max(sequence));
        sequence
    }

    /// What a slave lacks, and the version that it then has. `None` if it lacks nothing.
    pub(crate) fn lacking(
        &self,
        request: &SyncRequest,
        confirm_offset: impl Fn() -> Offset,
    ) -> Option<(SyncVersion, SyncBody)> {
        // Order matters: the version first, then tables that are at least as new.
        let version = self.version();
        let has = Some(request.has).filter(|has| has.master_epoch == version.master_epoch);
        let mut body = match has {
            Some(has) if has.settings >= version.settings && has.offsets >= version.offsets => return None,
            Some(has) if has.settings >= version.settings => SyncBody::default(),
            _ => {
                // The offsets of a removed topic go together with it.
                if self.read(Progress::has_edits) {
                    self.publish(&confirm_offset);
                }
                let continued = has.filter(|_| request.takes_delta);
                match continued.and_then(|has| self.shared.deltas.lock().between(has.settings, version.settings)) {
                    None => SyncBody::with_settings(&self.settings(), request.declaration),
                    delta => SyncBody { delta, ..SyncBody::default() },
                }
            }
        };
        let ledger = self.shared.ledger.lock();
        let snapshot = || vec![Arc::new(Update { needs: confirm_offset(), edits: ledger.progress.snapshot() })];
        body.updates = Some(has.and_then(|has| ledger.since(has.offsets)).unwrap_or_else(snapshot));
        Some((SyncVersion { offsets: ledger.sequence(), ..version }, body))
    }

    /// All settings, as a slave without any would get them.
    pub fn whole_settings(&self) -> SyncBody {
        SyncBody::with_settings(&self.settings(), None)
    }

    /// The same for the progress.
    pub fn whole_progress(&self, confirm_offset: impl Fn() -> Offset) -> Update {
        let ledger = self.shared.ledger.lock();
        Update { needs: confirm_offset(), edits: ledger.progress.snapshot() }
    }

    // ---- as a slave

    pub async fn follow(&self, epoch: Epoch) -> Result<(), CatalogError> {
        self.shared.ledger.lock().fence(epoch);
        self.jobs.send(Job::Follow { epoch }).await.map_err(|_| CatalogError::Stopped)
    }

    /// Applies and stores what the master of `epoch` has sent. Returns the topics that its settings lack. Fails if this
    /// replica follows another master by now.
    pub async fn apply(
        &self,
        epoch: Epoch,
        settings: Option<Box<SyncBody>>,
        updates: Vec<Arc<Update>>,
    ) -> Result<Vec<String>, CatalogError> {
        let removed_topics = if settings.is_some() || updates.iter().any(|update| update.is_snapshot()) {
            let settings = settings.unwrap_or_default();
            self.ask(|done| Job::Apply { epoch, settings, updates, done }).await??
        } else {
            // Consumers wait for these, so they do not queue up behind the writer's files.
            self.shared.apply(epoch, &updates)?;
            Vec::new()
        };
        self.store_updates().await;
        Ok(removed_topics)
    }

    /// Journals what this replica has edited although it is no master. `log_end` is where its log ends.
    pub fn seal_locally(&self, log_end: Offset) {
        self.shared.ledger.lock().seal_locally(log_end);
        self.shared.write_journal();
    }

    // ---- files

    /// Whether the progress has a journal: with a fixed role, and once Baton's controllers have named the version.
    pub fn has_journal(&self) -> bool {
        self.shared.has_journal.load(Ordering::Acquire)
    }

    /// Begins the journal. A start reads it only after the next [`Catalog::save_offsets`].
    pub async fn begin_journal(&self) {
        let _stopped = self.ask(|done| Job::BeginJournal { done }).await;
    }

    /// Appends the new updates to the journal, and flushes it if the log is flushed before each acknowledgement.
    pub(crate) async fn store_updates(&self) {
        self.shared.write_journal();
        if self.sync_flush {
            self.shared.journal.flush().await;
        }
    }

    /// Call this as often as the log is flushed with `ASYNC_FLUSH`.
    pub async fn flush_journal(&self) {
        if !self.sync_flush {
            self.shared.journal.flush().await;
        }
    }

    /// Like [`Catalog::save_offsets`], at a cost that does not grow with the table. False without a working journal.
    pub async fn save_journal(&self, flushed: impl Future<Output = bool>) -> bool {
        self.shared.journal.save().await && flushed.await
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

    /// Writes how far delay levels and timers are delivered, like [`Catalog::save_offsets`].
    pub async fn save_delays(&self, flushed: impl Future<Output = bool>) {
        let delays = Box::new(self.read(|progress| progress.delays().clone()));
        if flushed.await {
            let _stopped = self.ask(|done| Job::SaveDelays { delays, done }).await;
        }
    }

    async fn ask<T>(&self, job: impl FnOnce(oneshot::Sender<T>) -> Job) -> Result<T, CatalogError> {
        let (done, answer) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| CatalogError::Stopped)?;
        answer.await.map_err(|_| CatalogError::Stopped)
    }
}

#[cfg(test)]
mod tests;
