//! The flush thread (S11), the checkpoint thread, and the disk probe (S14).

use crate::disk::{At, DiskAccess, lacks_descriptor};
use crate::queues::consume_queue::ConsumeQueue;
use crate::recovery::checkpoint::{Verified, weighted_sum};
use crate::recovery::log_folder;
use crate::sync::{Mutex, MutexGuard};
use crate::{FlushDiskType, Store, StoreError};
use node::clock::{monotonic_ms, wall_ms};
use proto::{Millis, Offset};
use std::fs::{File, OpenOptions};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tracing::{error, warn};

/// The name of the disk probe's files.
const PROBE: &str = "probe";
/// The same among the topics' folders. No topic has this name.
const QUEUES_PROBE: &str = ".probe";
/// With [`SETTLING`] this is `flushIntervalCommitLog`'s default, 500 ms.
const ASYNC_FLUSH_INTERVAL: Duration = Duration::from_millis(450);
/// Time between a look at the log's end and the flush up to there. Appends have then moved on to other pages. The
/// kernel locks the pages of a flush until the disk takes them. An append to one of them would wait, and all producers
/// with it.
const SETTLING: Duration = Duration::from_millis(50);
/// See [`Store::has_backlog_to_flush`].
const BACKLOG_BYTES: Offset = 16 << 20;
/// A slave's replication thread makes a flush of up to so many bytes itself. The socket has room for as many more.
const SMALL_FLUSH: Offset = 256 << 10;
/// It does not after a flush that has taken so long, because it also carries out changes of role.
const SLOW_FLUSH_MS: Millis = 10;
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);
/// While the log grows by so many bytes between two checkpoints, the next one follows at once. A start after a crash
/// verifies and writes again all that is behind the last one.
const CHECKPOINT_BYTES: Offset = 16 << 20;
/// From so many changed queues on, a checkpoint syncs their whole file system instead of each file.
const MANY_QUEUES: usize = 1000;
/// Longer than any append or fsync of a healthy disk, short against a heartbeat timeout.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Every fifth probe writes a new file.
const NEW_FILE_EACH: u64 = 5;
/// Size of the new file: more than the small files of a role change need.
const PROBE_BYTES: usize = 1 << 16;

/// What a checkpoint covers.
pub(crate) struct Covered {
    verified: Verified,
    queues: Vec<Arc<ConsumeQueue>>,
    /// Store time of the last dispatched record.
    timestamp: i64,
}

/// The checkpoint lock: held during a checkpoint, a cut and a deletion. It keeps what the checkpoint thread has noted
/// for the next checkpoint. Whoever takes the lock may cut or delete that, so it is then forgotten.
#[derive(Default)]
pub(crate) struct CheckpointLock(Mutex<Option<Covered>>);

impl CheckpointLock {
    pub fn lock(&self) -> MutexGuard<'_, Option<Covered>> {
        let mut noted = self.0.lock();
        *noted = None;
        noted
    }
}

impl Store {
    /// The loop of the flush thread. One flush serves everything appended before it began.
    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    pub(crate) fn run_flush(&self) {
        self.wakes.flush.register_thread();
        let mut last = Instant::now();
        while !self.is_stopped() {
            let (flushed, max) = (self.log.flushed(), self.log.max());
            // See `announce`.
            self.log.notify_max();
            let is_awaited = match self.config.flush {
                FlushDiskType::SyncFlush => true,
                FlushDiskType::AsyncFlush => self.positions.flush_wanted.load(Ordering::Acquire) > flushed,
            };
            if flushed >= max || self.has_failed() {
                // Nothing to flush. With asynchronous flush appends do not wake this thread, so look again soon.
                last = Instant::now();
                std::thread::park_timeout(ASYNC_FLUSH_INTERVAL);
            } else if is_awaited || self.has_backlog_to_flush() {
                self.wakes.is_flushing.store(self.config.flush == FlushDiskType::SyncFlush, Ordering::Release);
                self.flush_to(max);
                self.wakes.is_flushing.store(false, Ordering::Release);
                last = Instant::now();
            } else if last.elapsed() >= ASYNC_FLUSH_INTERVAL {
                std::thread::park_timeout(SETTLING);
                self.flush_to(max);
                last = Instant::now();
            } else {
                std::thread::park_timeout(ASYNC_FLUSH_INTERVAL.saturating_sub(last.elapsed()));
            }
        }
    }

    /// Wakes the flush thread if new bytes must not wait for its interval.
    pub(crate) fn wake_flush(&self) {
        if self.config.flush == FlushDiskType::SyncFlush || self.has_backlog_to_flush() {
            self.wakes.flush.wake();
        }
    }

    /// Has the bytes of [`Store::append_replicated`] flushed, as far as `flushDiskType` asks for it.
    ///
    /// A quick synchronous flush runs on the calling thread, which can then acknowledge without being woken. The
    /// socket receives meanwhile. A long one goes to the flush thread, and the caller goes on appending.
    pub fn flush_replicated(&self) {
        let unflushed = self.log.max() - self.log.flushed();
        if unflushed == 0 || self.has_failed() {
            return;
        }
        let is_quick = unflushed <= SMALL_FLUSH && !self.health.flushes_slowly.load(Ordering::Relaxed);
        if self.config.flush == FlushDiskType::SyncFlush && is_quick { self.flush() } else { self.wake_flush() }
    }

    /// Whether a replica that is far behind should flush now. If it waited for the interval, its disk would be idle
    /// for a part of the copy, and have to make up for that afterwards.
    pub(crate) fn has_backlog_to_flush(&self) -> bool {
        self.is_far_behind() && self.log.max() - self.log.flushed() >= BACKLOG_BYTES
    }

    /// Flushes the log. A failure ends the store's service: the kernel may have dropped the pages, and a second flush
    /// would succeed without writing them.
    pub(crate) fn flush(&self) {
        self.flush_to(self.log.max());
    }

    fn flush_to(&self, end: Offset) {
        let (began, has_work) = (monotonic_ms(), self.log.flushed() < end);
        if let Err(error) = self.log.flush_to(end) {
            self.fail(format!(
                "{}: flush failed: {error}; restart the broker once the disk works",
                self.log.dir.display()
            ));
        }
        if has_work {
            let took = monotonic_ms().saturating_sub(began);
            self.health.flushes_slowly.store(took >= SLOW_FLUSH_MS, Ordering::Relaxed);
            self.count_sync(took);
        }
        if self.confirms_by_flush() {
            self.wakes.dispatch.wake();
        }
    }

    /// Refuses appends until a restart. Logs only the first reason.
    pub(crate) fn fail(&self, why: String) {
        if self.health.failed.set(why.clone()).is_ok() {
            error!(%why, "store failed; no appends until a restart");
        }
        // Wake the callers that wait for a flush, because there will be none.
        self.log.flushed_watch.send_modify(|_| {});
    }

    /// Flushes now, and returns when everything below `end` is on disk. Fails if the disk has failed, the store stops,
    /// or the log ends before `end`.
    pub async fn wait_flushed(&self, end: Offset) -> Result<(), StoreError> {
        let mut flushed = self.log.flushed_watch.subscribe();
        loop {
            if *flushed.borrow_and_update() >= end {
                return Ok(());
            }
            self.check_usable()?;
            if self.is_stopped() {
                return Err(StoreError::Unusable("store is shut down".into()));
            }
            if end > self.log.max() {
                return Err(StoreError::Unusable(format!(
                    "nothing at {end} to flush: the log ends at {}",
                    self.log.max()
                )));
            }
            self.positions.flush_wanted.fetch_max(end, Ordering::AcqRel);
            self.wakes.flush.wake();
            if flushed.changed().await.is_err() {
                return Err(StoreError::Unusable("store is shut down".into()));
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    pub(crate) fn run_checkpoint(&self) {
        self.wakes.checkpoint.register_thread();
        let (mut pause, mut aging) = (CHECKPOINT_INTERVAL, self.begin_aging(monotonic_ms()));
        let mut covered = self.log.max();
        while !self.is_stopped() {
            self.age_messages(&mut aging, monotonic_ms());
            std::thread::park_timeout(pause);
            if self.is_stopped() {
                return;
            }
            let before = std::mem::replace(&mut covered, self.note_covered());
            std::thread::park_timeout(SETTLING);
            if self.is_stopped() {
                return;
            }
            self.flush_to(covered);
            let begin = Instant::now();
            warn_unless_saved(self.save_noted());
            // Syncing thousands of queues takes long. This thread spends at most a sixth of its time on it.
            let interval = if covered - before < CHECKPOINT_BYTES { CHECKPOINT_INTERVAL } else { Duration::ZERO };
            pause = interval.max(begin.elapsed() * 5);
        }
    }

    pub(crate) fn checkpoint_once(&self) {
        warn_unless_saved(self.save_checkpoint());
    }

    /// Makes log and queues durable up to the dispatched offset, then writes that to the checkpoint. Recovery begins
    /// there (S12).
    pub(crate) fn save_checkpoint(&self) -> Result<(), StoreError> {
        self.save_checkpoint_under(&self.checkpoint_lock.lock())
    }

    /// Like [`Store::save_checkpoint`]. The caller holds the checkpoint lock, so that no deletion removes the queues
    /// that are synced here.
    pub(crate) fn save_checkpoint_under(&self, _held: &MutexGuard<'_, Option<Covered>>) -> Result<(), StoreError> {
        self.save_covered(&self.covered())
    }

    /// Notes what the next [`Store::save_noted`] is to cover, and returns where that ends in the log.
    pub(crate) fn note_covered(&self) -> Offset {
        // Take the lock first, so that no cut comes between the look and the note.
        let mut noted = self.checkpoint_lock.0.lock();
        noted.insert(self.covered()).verified.dispatched
    }

    /// Like [`Store::save_checkpoint`], but only up to what was noted, if that still holds.
    pub(crate) fn save_noted(&self) -> Result<(), StoreError> {
        let mut noted = self.checkpoint_lock.0.lock();
        let covered = noted.take().unwrap_or_else(|| self.covered());
        self.save_covered(&covered)
    }

    /// What a checkpoint would cover now.
    fn covered(&self) -> Covered {
        let d = self.dispatch.lock();
        let queues = self.queues.all();
        let entries = weighted_sum(&queues);
        Covered { verified: Verified { dispatched: d.position, entries }, queues, timestamp: d.last_store_timestamp }
    }

    /// The caller holds the checkpoint lock.
    fn save_covered(&self, covered: &Covered) -> Result<(), StoreError> {
        let verified = covered.verified;
        let saved = self.checkpoint.saved();
        let is_saved = self.checkpoint.is_synced()
            && saved.verified == Some(verified)
            && saved.confirm_offset == self.confirm_offset()
            && self.log.flushed() >= verified.dispatched;
        if self.has_failed() || is_saved {
            return Ok(());
        }
        self.save_verified(verified, &covered.queues, covered.timestamp)
    }

    /// Syncs log and queues up to `verified`, then writes the checkpoint. The next start does not verify them again
    /// (S11, S12). The caller holds the checkpoint lock.
    pub(crate) fn save_verified(
        &self,
        verified: Verified,
        queues: &[Arc<ConsumeQueue>],
        timestamp: i64,
    ) -> Result<(), StoreError> {
        // A failed sync of a queue is final, too: a second one may succeed without writing, and recovery would trust
        // it.
        self.check_usable()?;
        self.sync_below(verified.dispatched, queues).inspect_err(|error| {
            if !self.free_descriptors_after(error) {
                self.fail(format!("{error}; restart the broker once the disk works"));
            }
        })?;
        self.checkpoint.save(|checkpoint| {
            if timestamp > 0 {
                checkpoint.physic_timestamp = timestamp;
                checkpoint.logics_timestamp = timestamp;
            }
            // Read the offsets inside `save`, so that lower ones from `seal_tail` are saved last.
            checkpoint.master_flushed_offset = self.log.flushed();
            checkpoint.confirm_offset = self.confirm_offset();
            checkpoint.verified = Some(verified);
            checkpoint.kept_from = Some(self.positions.kept_from.load(Ordering::Acquire));
            checkpoint.checksummed = self.checksummed().below(checkpoint.master_flushed_offset);
        })
    }

    fn sync_below(&self, dispatched: Offset, queues: &[Arc<ConsumeQueue>]) -> Result<(), StoreError> {
        if self.log.flushed() < dispatched {
            self.log.flush_to(dispatched).at(&self.log.dir, "flush")?;
        }
        self.sync_queues(queues)
    }

    /// Writes to disk what these queues have published.
    pub(crate) fn sync_queues(&self, queues: &[Arc<ConsumeQueue>]) -> Result<(), StoreError> {
        let mut dirty: Vec<_> = queues.iter().filter(|queue| queue.is_dirty()).collect();
        if dirty.len() >= MANY_QUEUES {
            self.sync_together(&mut dirty);
        }
        dirty.into_iter().try_for_each(|queue| queue.sync())
    }

    /// Syncs these queues at once, and leaves those that still have to be synced. That is the last one, because its
    /// sync also empties the disk's cache. After an error it is each of them, because only their files tell whose error
    /// it was.
    pub(crate) fn sync_together(&self, queues: &mut Vec<&Arc<ConsumeQueue>>) {
        let Some(last) = queues.pop() else { return };
        let unsynced: Vec<_> = queues.iter().map(|queue| queue.take_unsynced()).collect();
        if self.queues.file_system.sync() {
            queues.clear();
        } else {
            queues.iter().zip(unsynced).for_each(|(queue, it)| queue.put_back(it));
        }
        queues.push(last);
    }

    /// Writes and syncs a few bytes on the store's disk at regular intervals. If the disk hangs or fails, the age of
    /// the last success grows.
    pub(crate) fn run_probe(&self) {
        self.wakes.probe.register_thread();
        while !self.is_stopped() {
            self.probe_once();
            std::thread::park_timeout(PROBE_INTERVAL);
        }
    }

    pub(crate) fn probe_once(&self) {
        self.probe_last_file();
        let probed = self.probe().and_then(|()| self.probe_room()).and_then(|()| self.probe_queues());
        if probed.is_ok() {
            self.probe.succeeded_ms.store(monotonic_ms(), Ordering::Release);
        }
        let failed_before = self.probe.fails.swap(probed.is_err(), Ordering::AcqRel);
        if let Some(error) = probed.err().filter(|_| !failed_before) {
            error!(%error, "disk probe failed");
        }
    }

    /// Fails the store if the log's last file was deleted or moved. Its map still takes bytes, but no start finds them.
    fn probe_last_file(&self) {
        let missing =
            || self.log.files().last().map(|it| it.path.clone()).filter(|it| matches!(it.try_exists(), Ok(false)));
        if missing().is_none() {
            return;
        }
        // A cut deletes files under this lock.
        let _writer = self.writer.lock();
        if let Some(path) = missing() {
            let cure =
                "consumers can read its messages until this broker restarts; after that only other replicas have them";
            self.fail(format!("{} was deleted or moved while the broker wrote to it: {cure}", path.display()));
        }
    }

    /// Probes the disk of the root folder, and those of the commit log and the queues if they may be other ones.
    fn probe(&self) -> Result<(), StoreError> {
        let turn = self.probe.count.fetch_add(1, Ordering::AcqRel);
        let [of_root, of_log, of_queues] = &mut *self.probe.files.lock();
        self.probe_file(&self.config.root.join(PROBE), of_root, turn)?;
        if let Some(folder) = self.queues.on_own_disk() {
            self.probe_file(&folder.join(QUEUES_PROBE), of_queues, turn)?;
        }
        log_folder::on_own_disk(&self.config)
            .map_or(Ok(()), |folder| self.probe_file(&folder.join(PROBE), of_log, turn))
    }

    /// Writes to a probe file, and now and then writes a new one. On a full disk existing files can still be written,
    /// but a replica that cannot create a file cannot begin an epoch.
    fn probe_file(&self, path: &Path, kept: &mut Option<File>, turn: u64) -> Result<(), StoreError> {
        if turn.is_multiple_of(NEW_FILE_EACH) || self.probe.fails.load(Ordering::Acquire) {
            let made =
                self.disk.before(DiskAccess::Allocate, path).and_then(|()| self.disk.replace(path, &[0; PROBE_BYTES]));
            // If the process has no free file descriptor, this error says nothing about the disk. A write to the open
            // file does.
            if kept.is_none() || !made.as_ref().is_err_and(lacks_descriptor) {
                *kept = OpenOptions::new().write(true).open(path).ok().or(kept.take());
                return made.at(path, "write a new file as disk probe; free some room if the disk is full");
            }
        }
        let file = match kept {
            Some(file) => file,
            none => none.insert(
                OpenOptions::new().write(true).create(true).truncate(false).open(path).at(path, "open disk probe")?,
            ),
        };
        let now = wall_ms().to_be_bytes();
        self.disk.write_at(file, path, &now, 0).at(path, "write disk probe")?;
        self.disk.sync_data(file, path).at(path, "sync disk probe")
    }

    /// Fails while the disk refuses the commit log file that an append has needed. Only a new try tells: the free space
    /// knows no quotas and no permissions.
    fn probe_room(&self) -> Result<(), StoreError> {
        if self.probe.refused_append.load(Ordering::Acquire) == 0 {
            return Ok(());
        }
        let _writer = self.writer.lock();
        let size = self.probe.refused_append.load(Ordering::Acquire);
        match self.log.prepare_append(size).inspect_err(|error| self.note_refused(size, error)) {
            Err(error) if lacks_descriptor(&error) => return Ok(()),
            prepared => prepared.at(&self.log.dir, "make the next commit log file")?,
        }
        self.probe.refused_append.store(0, Ordering::Release);
        Ok(())
    }

    /// Fails while dispatch stands still because of the disk. The probe's own file may be fine, and the log may still
    /// grow, but no consumer gets anything new.
    fn probe_queues(&self) -> Result<(), StoreError> {
        match self.health.dispatch_fails.load(Ordering::Acquire) && self.has_to_dispatch() {
            true => Err(StoreError::Unusable("consume queues cannot be written".to_owned())),
            false => Ok(()),
        }
    }

    /// Milliseconds since a small write to the store's disk last succeeded (S14). `u64::MAX` after a failure that lasts
    /// until a restart.
    pub fn disk_probe_age_ms(&self) -> u64 {
        if self.has_lasting_damage() { u64::MAX } else { self.disk_write_age_ms() }
    }

    /// Like [`Self::disk_probe_age_ms`], but a message that the disk has lost does not count. A replica that lacks one
    /// can still become the master.
    pub fn disk_write_age_ms(&self) -> u64 {
        if self.has_failed() {
            return u64::MAX;
        }
        monotonic_ms().saturating_sub(self.probe.succeeded_ms.load(Ordering::Acquire))
    }
}

fn warn_unless_saved(saved: Result<(), StoreError>) {
    if let Err(error) = saved {
        warn!(%error, "checkpoint not written; recovery would begin at the one before");
    }
}
