//! State that the store's threads and its callers share: the parts, the locks and the positions.
//!
//! Locks are taken in this order: recent messages, checkpoint, dispatch, writer (the append lock), flush.
//!
//! These always hold: `dispatched ≤ max`, `flushed ≤ max`, `confirm ≤ max`. A cut lowers all three positions under the
//! locks.

use crate::disk::lock_file::LockFile;
use crate::disk::{At, Disk};
use crate::index::{Index, Trust};
use crate::log::CommitLog;
use crate::log::append::{AppendGate, AppendState};
use crate::log::checksummed::ChecksummedPart;
use crate::log::cold::Demand;
use crate::log::damage::Damages;
use crate::log::flush::CheckpointLock;
use crate::queues::QueueTable;
use crate::queues::correction::Corrections;
use crate::queues::dispatch::{Dispatcher, Next};
use crate::queues::offsets::QueueOffsets;
use crate::queues::queues_at_stop::{self, QueuesAtStop, StoppedAt};
use crate::queues::topic_limits::TopicLimitsFile;
use crate::recent::Recent;
use crate::recovery::abort_file;
use crate::recovery::checkpoint::{self, CheckpointFile};
use crate::recovery::host_boot;
use crate::recovery::log_folder;
use crate::sync::{AtomicI64, Mutex};
use crate::wake::Wake;
use crate::{BackgroundTask, FlushDiskType, Grown, QueueEnd, Recovery, StoreConfig, StoreError};
use proto::Offset;
use proto::message::MIN_SIZE;
use proto::queue_entry;
use std::collections::BTreeMap;
use std::fs::File;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, watch};
use tracing::warn;

/// An open message store. Its folders are locked against other processes.
/// Each module adds the operations of its part.
pub struct Store {
    pub(crate) config: StoreConfig,
    pub(crate) disk: Disk,
    pub(crate) log: CommitLog,
    /// False if the log is on a file system such as btrfs, which gains nothing from zeroes ahead.
    pub(crate) overwrites_blocks: bool,
    pub(crate) queues: QueueTable,
    /// `None` if `messageIndexEnable` is false.
    pub(crate) index: Option<Index>,
    pub(crate) recent: Recent,
    pub(crate) checkpoint: CheckpointFile,
    pub(crate) checkpoint_lock: CheckpointLock,
    /// How long a log file is kept (`fileReservedTime`), in hours. Operators change it while the store runs.
    pub(crate) reserved_hours: AtomicU64,
    pub(crate) dispatch: Mutex<Dispatcher>,
    pub(crate) writer: Mutex<AppendState>,
    pub(crate) topics: TopicLimitsFile,
    pub(crate) grown: Mutex<BTreeMap<(Arc<str>, i32), i64>>,
    pub(crate) grown_notify: Notify,
    /// The lowest offset for which [`Store::until_dispatched`] waits, so that dispatch notifies nobody in vain.
    awaited_dispatch: AtomicI64,
    dispatch_notify: Notify,
    /// What readers have found damaged in the log.
    pub(crate) damages: Damages,
    pub(crate) corrections: Corrections,
    pub(crate) demand: Mutex<Demand>,
    pub(crate) appends_checksums: AtomicBool,
    /// It changes only under the dispatch lock. Take no lock while holding this one.
    pub(crate) checksummed: Mutex<ChecksummedPart>,
    /// The queue ends that the master has told, and that were not saved because this log shows them. A log that begins
    /// anew saves them. Take no lock but those of queues while holding this.
    pub(crate) ends_in_log: Mutex<Vec<QueueEnd>>,
    pub(crate) positions: Positions,
    pub(crate) health: Health,
    pub(crate) probe: Probe,
    pub(crate) wakes: Wakes,
    /// The locks of the folders that this store writes to.
    locks: Mutex<Vec<LockFile>>,
}

/// Offsets in the log that are read without a lock.
#[derive(Default)]
pub(crate) struct Positions {
    /// Consumers see nothing above this offset (S3). Used only in controller mode.
    pub confirm: AtomicI64,
    /// Copy of the dispatcher's position that is read without its lock.
    pub dispatched: AtomicI64,
    /// How many records this process has dispatched.
    pub dispatched_records: AtomicU64,
    /// The log's end after the last bytes that this replica has copied from a master, or at its promotion. Below it a
    /// queue may still get entries with lower queue offsets than its next message.
    pub copied_to: AtomicI64,
    /// Up to where the log had acknowledged bytes that this process has cut. 0 if it has cut none.
    lost_until: AtomicI64,
    /// This store has deleted no file of the log from here on. A log that begins later lacks files.
    pub kept_from: AtomicI64,
    /// The highest offset whose flush a caller waits for.
    pub flush_wanted: AtomicI64,
    /// Where [`Store::scrub`] goes on. A record begins there, unless it is below the log's beginning.
    pub scrubbed: AtomicI64,
}

/// Whether the store works, and keeps up.
#[derive(Default)]
pub(crate) struct Health {
    /// Why the store has failed. It then takes no appends until a restart.
    pub failed: OnceLock<String>,
    stopped: AtomicBool,
    /// Whether the disk has refused the last write to a consume queue. No queue grows until it takes that one.
    pub dispatch_fails: AtomicBool,
    /// See [`Store::set_far_behind`].
    pub is_far_behind: AtomicBool,
    /// Whether the last flush has taken long.
    pub flushes_slowly: AtomicBool,
    pub syncs: parking_lot::Mutex<crate::SyncTimes>,
    /// When [`Store::count_tail`] last took a step, in monotonic milliseconds.
    pub counted_ms: AtomicU64,
}

/// What the store knows of its disk.
#[derive(Default)]
pub(crate) struct Probe {
    /// When the disk probe last succeeded, in monotonic milliseconds. At first, when the store was opened.
    pub succeeded_ms: AtomicU64,
    pub fails: AtomicBool,
    /// How often the disk was probed.
    pub count: AtomicU64,
    /// The files of the disk probe, for the root folder, the log and the queues. They stay open, so that the probe also
    /// works when the process has no free file descriptor.
    pub files: Mutex<[Option<File>; 3]>,
    /// The size of the last append for which the disk gave no commit log file, or 0. Small files may still fit.
    pub refused_append: AtomicUsize,
    /// Whether that was for lack of room, and not for another error. The deletion of a file resets it.
    pub was_refused_for_room: AtomicBool,
}

/// One for each thread.
#[derive(Default)]
pub(crate) struct Wakes {
    pub dispatch: Wake,
    pub flush: Wake,
    pub checkpoint: Wake,
    pub probe: Wake,
    pub index: Wake,
    /// Whether the log has grown since the last [`Store::announce`].
    pub is_unannounced: AtomicBool,
    /// Whether the flush thread is in a synchronous flush, after which it looks at the log's end.
    pub is_flushing: AtomicBool,
    /// Whether a consumer has read a queue since the dispatch thread last looked.
    pub is_read: AtomicBool,
    /// Whether the dispatch thread of a master makes a pause.
    pub is_dispatch_paused: AtomicBool,
}

impl Store {
    /// Opens the files and recovers. No thread runs yet.
    pub(crate) fn load(mut config: StoreConfig, disk: Disk) -> Result<(Store, Recovery), StoreError> {
        let entry = queue_entry::SIZE as u64;
        config.consume_queue_file_size = config.consume_queue_file_size.div_ceil(entry).max(1) * entry;
        if config.commit_log_file_size <= MIN_SIZE as u64 + 8 || config.commit_log_file_size > i32::MAX as u64 {
            return Err(StoreError::Unusable(format!(
                "mappedFileSizeCommitLog={}: want more than {} and at most {}",
                config.commit_log_file_size,
                MIN_SIZE + 8,
                i32::MAX
            )));
        }
        let root = config.root.clone();
        std::fs::create_dir_all(&root).at(&root, "create store directory")?;
        let lock = LockFile::acquire(&root, "storePathRootDir")?;
        let (log_lock, found) = log_folder::open(&config)?;
        let mut known = found.decide(&config).map_err(StoreError::Unusable)?;
        let overwrites_blocks = crate::disk::file_system::check_overwrites(&config.commit_log);
        note_start(&config, &disk, &known)?;
        let made_with = found.of_log.as_ref().map(|it| it.mapped_file_size_commit_log);
        let trust = if known.unclean && known.host_restarted { Trust::Checkpoint } else { Trust::All };
        let index = config.index.map(|size| Index::new(root.join("index"), size, disk.clone(), trust));
        let at_stop = QueuesAtStop::take(&root, &disk, &checkpoint::read(&root.join("checkpoint")))?;
        let at_stop = at_stop.filter(|_| !known.unclean);
        let store = Store {
            index,
            overwrites_blocks,
            recent: Recent::new(),
            log: CommitLog::load(config.commit_log.clone(), config.commit_log_file_size, made_with, disk.clone())?,
            queues: QueueTable::load(root.join("consumequeue"), config.consume_queue_file_size, disk.clone(), at_stop)?,
            checkpoint: CheckpointFile::open(&root.join("checkpoint"), disk.clone())?,
            checkpoint_lock: CheckpointLock::default(),
            reserved_hours: AtomicU64::new(config.file_reserved_hours),
            dispatch: Mutex::new(Dispatcher::at(0)),
            writer: Mutex::new(AppendState {
                gate: AppendGate::Closed("starting".into()),
                next: QueueOffsets::default(),
                stale: true,
            }),
            topics: TopicLimitsFile::open(&root, disk.clone())?,
            grown: Mutex::default(),
            grown_notify: Notify::new(),
            awaited_dispatch: AtomicI64::new(Offset::MAX),
            dispatch_notify: Notify::new(),
            damages: Damages::default(),
            corrections: Corrections::default(),
            demand: Mutex::default(),
            appends_checksums: AtomicBool::default(),
            checksummed: Mutex::default(),
            ends_in_log: Mutex::default(),
            positions: Positions::default(),
            health: Health::default(),
            probe: Probe { succeeded_ms: node::clock::monotonic_ms().into(), ..Probe::default() },
            wakes: Wakes::default(),
            locks: Mutex::default(),
            config,
            disk,
        };
        if found.is_accepted_as_lost() {
            let log = store.log.dir.display();
            warn!(%log, "the commit log is taken as it is; what the store had before is lost");
            host_boot::note_lost_flushed(&root, &store.disk)?;
        }
        let mut is_lost = known.lost_flushed;
        if found.is_accepted {
            store.take_log_as_it_is(found.carried_over)?;
        } else if store.detect_lost_checkpoint()? {
            (known.lost_unflushed, is_lost) = (true, true);
        }
        log_folder::keep(&store.config, &found, &store.disk)?;
        *store.locks.lock() = vec![lock, log_lock];
        let mut recovery = store.recover(known)?;
        recovery.lost_flushed |= is_lost;
        if store.config.has_master && !store.config.replicated {
            // Controllers that the set had earlier, and gets again, may take a slave with a fixed role for in sync.
            host_boot::note_lost_flushed(&store.config.root, &store.disk)?;
        } else if !recovery.host_restarted && !recovery.lost_flushed && !recovery.lost_unflushed {
            store.losses_reported()?;
        }
        Ok((store, recovery))
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.health.stopped.load(Ordering::Acquire)
    }

    /// Ends every thread's loop, and every wait for a flush.
    pub(crate) fn stop(&self) {
        self.health.stopped.store(true, Ordering::Release);
        let wake = &self.log.allocator.wake;
        let wakes = [
            wake,
            &self.wakes.dispatch,
            &self.wakes.flush,
            &self.wakes.checkpoint,
            &self.wakes.probe,
            &self.wakes.index,
        ];
        wakes.iter().for_each(|it| it.wake());
        self.log.flushed_watch.send_modify(|_| {});
    }

    /// Notes the clean stop, and releases the locks. Call this after the threads have ended.
    pub(crate) fn release(&self) -> Result<(), StoreError> {
        let dir = &self.log.dir;
        self.log.allocator.discard().at(dir, "remove the file made ahead")?;
        self.check_usable()?;
        // Otherwise RocketMQ's broker could take the store over only as after a crash.
        self.run_task(BackgroundTask::Dispatch);
        // Dispatch may have gone on since the last checkpoint. And recovery may have cut a queue that has not grown
        // since. The next start looks at no queue, so the cut must not be undone by a power failure.
        self.save_checkpoint()?;
        self.sync_queues(&self.queues.all())?;
        self.note_queues();
        self.complete_index();
        self.index.as_ref().map_or(Ok(()), Index::close)?;
        host_boot::note_unreported_loss(&self.config.root, &self.disk)?;
        if self.dispatched_offset() >= self.log.max() {
            host_boot::forget_boot_id(&self.config.root, &self.disk)?;
            abort_file::remove(&self.config.root, &self.disk)?;
        } else {
            // The boot id stays too. Whoever sees a crash in this file then suspects no loss of power.
            abort_file::mark_as_stopped(&self.config.root, &self.disk);
        }
        self.locks.lock().clear();
        Ok(())
    }

    /// Call this before acknowledged bytes below `end` are cut (S7). The next start then reports a loss. Fails if the
    /// disk takes no note of it.
    pub fn note_loss(&self, end: Offset) -> Result<(), StoreError> {
        self.positions.lost_until.fetch_max(end, Ordering::AcqRel);
        host_boot::note_lost_flushed(&self.config.root, &self.disk)
    }

    /// Whether the log ends before what [`Store::note_loss`] was told.
    pub fn lacks_lost_bytes(&self) -> bool {
        self.log.max() < self.positions.lost_until.load(Ordering::Acquire)
    }

    /// Takes the note of [`Store::note_loss`] back if the log is that long again. Call this after copying bytes.
    pub fn forget_copied_loss(&self) -> Result<(), StoreError> {
        if self.positions.lost_until.load(Ordering::Acquire) == 0 || self.lacks_lost_bytes() {
            return Ok(());
        }
        self.flush();
        self.positions.lost_until.store(0, Ordering::Release);
        if self.has_failed() { Ok(()) } else { self.losses_reported() }
    }

    /// Call this when the controllers know of the losses in [`Recovery`]. Until then every start reports them again.
    pub fn losses_reported(&self) -> Result<(), StoreError> {
        // A process reports only what its start has found.
        if self.positions.lost_until.load(Ordering::Acquire) > 0 {
            return Ok(());
        }
        let root = &self.config.root;
        host_boot::note_boot_id(root, &self.disk)?;
        if self.config.flush == FlushDiskType::SyncFlush && host_boot::flush_type(root) == FlushDiskType::AsyncFlush {
            // The previous process may have left acknowledged messages in the page cache only.
            self.flush();
            if self.has_failed() {
                return Ok(());
            }
        }
        host_boot::note_flush_type(root, &self.disk, self.config.flush)
    }

    /// Runs one round of a background task.
    pub fn run_task(&self, task: BackgroundTask) {
        match task {
            BackgroundTask::Dispatch => while self.has_to_dispatch() && self.dispatch_once() == Next::GoOn {},
            BackgroundTask::Flush if self.log.flushed() < self.log.max() && !self.has_failed() => self.flush(),
            BackgroundTask::Flush => {}
            BackgroundTask::Checkpoint => self.checkpoint_once(),
            BackgroundTask::Allocate => self.log.allocator.preallocate(),
            BackgroundTask::Probe => self.probe_once(),
            BackgroundTask::Index => {
                if let Some(index) = &self.index {
                    while self.index_once(index) == Ok(Next::GoOn) {}
                }
            }
        }
    }

    pub fn max_offset(&self) -> Offset {
        self.log.max()
    }

    /// Bytes of each file of the commit log.
    pub fn log_file_size(&self) -> u64 {
        self.config.commit_log_file_size
    }

    /// The offset of the log's first byte, or −1 if the log has no file.
    pub fn min_offset(&self) -> Offset {
        self.log.min()
    }

    pub(crate) fn checksummed(&self) -> ChecksummedPart {
        *self.checksummed.lock()
    }

    /// Bytes at the log's beginning in which a change shows only if it hits a message's body.
    pub fn bytes_without_checksums(&self) -> Offset {
        let part = self.checksummed();
        let begin = if part.begin < part.end { part.begin } else { self.dispatched_offset() };
        (begin - self.log.min().max(0)).max(0)
    }

    pub fn flushed_offset(&self) -> Offset {
        self.log.flushed()
    }

    /// Receives the log's end whenever it changes.
    pub fn watch_max(&self) -> watch::Receiver<Offset> {
        self.log.max_watch.subscribe()
    }

    pub fn watch_flushed(&self) -> watch::Receiver<Offset> {
        self.log.flushed_watch.subscribe()
    }

    /// Whether the disk has failed, so that the store takes no appends and flushes nothing until a restart.
    pub fn has_failed(&self) -> bool {
        self.health.failed.get().is_some()
    }

    /// Fails if the store [has failed](Store::has_failed).
    pub fn check_usable(&self) -> Result<(), StoreError> {
        self.health.failed.get().map_or(Ok(()), |why| Err(StoreError::Unusable(why.clone())))
    }

    /// The offset up to which records may be dispatched.
    pub fn confirm_offset(&self) -> Offset {
        let max = self.log.max();
        if self.config.replicated {
            self.positions.confirm.load(Ordering::Acquire).min(max)
        } else if self.confirms_by_flush() {
            self.log.flushed().min(max)
        } else {
            max
        }
    }

    /// S11: whether this is the store of a master with a fixed role that shows only what is on its disk. After a power
    /// failure other messages get the offsets of the lost ones, and a consumer that had read those would skip them.
    pub fn confirms_by_flush(&self) -> bool {
        !self.config.replicated && !self.config.has_master && self.config.flush == FlushDiskType::SyncFlush
    }

    /// The end of the last confirmed record. The confirm offset may lie inside the next one, which a start would cut.
    pub fn confirmed_records_end(&self) -> Offset {
        /// If dispatch is further behind, the walk would take too long.
        const LONGEST_WALK: Offset = 16 << 20;
        let dispatched = self.dispatched_offset();
        let confirm = self.confirm_offset();
        let is_near = confirm - dispatched <= LONGEST_WALK && !self.may_be_on_disk_only(dispatched);
        if is_near { self.walk(dispatched, confirm, &mut |_| {}).min(confirm) } else { confirm }
    }

    /// Sets the confirm offset, at most to the log's end. Only replication calls this. A lower offset hides nothing
    /// that is already dispatched.
    pub fn set_confirm_offset(&self, offset: Offset) {
        let offset = offset.min(self.log.max());
        if self.positions.confirm.swap(offset, Ordering::AcqRel) < offset {
            self.wakes.dispatch.wake();
        }
    }

    /// The consume queues have everything below this offset. It is the beginning of a record, and not above the confirm
    /// offset.
    pub fn dispatched_offset(&self) -> Offset {
        self.positions.dispatched.load(Ordering::Acquire)
    }

    /// How many records this process has added to the queues. Unlike the sends, every replica knows that.
    pub fn dispatched_records(&self) -> u64 {
        self.positions.dispatched_records.load(Ordering::Relaxed)
    }

    pub(crate) fn set_dispatched(&self, offset: Offset) {
        self.positions.dispatched.store(offset, Ordering::SeqCst);
        if offset >= self.awaited_dispatch.load(Ordering::SeqCst) {
            self.awaited_dispatch.store(Offset::MAX, Ordering::SeqCst);
            self.dispatch_notify.notify_waiters();
        }
    }

    /// Waits until the queues have the log up to `end`.
    pub async fn until_dispatched(&self, end: Offset) {
        loop {
            let moved = self.dispatch_notify.notified();
            self.awaited_dispatch.fetch_min(end, Ordering::SeqCst);
            if self.positions.dispatched.load(Ordering::SeqCst) >= end {
                return;
            }
            moved.await;
        }
    }

    /// Waits until at least one queue has grown, then returns all that have since the last call. Only one task may call
    /// this: long polling does.
    pub async fn dispatched(&self) -> Vec<Grown> {
        loop {
            let grown = std::mem::take(&mut *self.grown.lock());
            if !grown.is_empty() {
                let to_grown = |((topic, queue_id), max_offset)| Grown { topic, queue_id, max_offset };
                return grown.into_iter().map(to_grown).collect();
            }
            self.grown_notify.notified().await;
        }
    }

    /// Notes what the queues have. Call this at the end of a clean stop, after the checkpoint. An error is only logged,
    /// because without the file the next start reads the queues.
    fn note_queues(&self) {
        let Some(stopped_at) = StoppedAt::new(&self.checkpoint.saved(), self.log.min()) else { return };
        let (file_size, queues) = (self.config.consume_queue_file_size, self.queues.states());
        let at_stop = QueuesAtStop { stopped_at, file_size, queues };
        let path = self.config.root.join(queues_at_stop::FILE);
        if let Err(error) = at_stop.encode().and_then(|bytes| self.disk.replace(&path, &bytes)) {
            warn!(path = %path.display(), %error, "not written; the next start reads all consume queues");
        }
    }
}

/// Notes that the store runs. `known` says how it ended the last time.
fn note_start(config: &StoreConfig, disk: &Disk, known: &Recovery) -> Result<(), StoreError> {
    let root = &config.root;
    abort_file::on_start(root, disk, known)?;
    // If this start fails from here on, it leaves the abort file. By the note here the next start knows that the
    // host has not restarted.
    if !known.host_restarted {
        host_boot::note_boot_id(root, disk)?;
    }
    // Note asynchronous flush before a message is acknowledged without a flush. `losses_reported` notes the
    // opposite change.
    if config.flush == FlushDiskType::AsyncFlush {
        host_boot::note_flush_type(root, disk, FlushDiskType::AsyncFlush)?;
    }
    Ok(())
}
