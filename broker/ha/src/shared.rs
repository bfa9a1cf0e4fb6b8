//! State that the parts of the broker's replication share.

use crate::HaConfig;
use crate::HaStatus;
use crate::files::epoch_file::EpochFile;
use crate::files::other_log_file::OtherLogFile;
use crate::neighbours::Latencies;
use crate::replica::published::Published;
use arc_swap::{ArcSwap, ArcSwapOption};
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::Offset;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use store::Store;
use tokio::sync::Notify;

pub(crate) struct Shared {
    pub config: HaConfig,
    pub store: Arc<Store>,
    pub epochs: EpochFile,
    pub published: Arc<Published>,
    pub status: ArcSwap<HaStatus>,
    /// Notified when this master has moved the confirm offset.
    pub confirm_moved: Notify,
    /// The HA address that this replica copies from. `None` on a master.
    pub copying_from: ArcSwapOption<String>,
    /// Why this replica copies nothing from its master, and the cure.
    pub trouble: ArcSwapOption<String>,
    /// Whether this log was a copy of the master's when the two were last compared.
    pub matches_master: AtomicBool,
    /// See [`crate::Replication::has_other_log`].
    pub other_log: OtherLogFile,
    /// Whether this process has been the master, or has found a master's settings equal to its own.
    pub fits_set: AtomicBool,
    /// Whether a disk has reached `diskSpaceWarningLevelRatio`, so that the replica refuses sends.
    pub is_full: AtomicBool,
    /// Whether no nameserver registers the replica, so that clients would not find it.
    pub lacks_nameserver: AtomicBool,
    /// Whether another broker answers at an address that the replica publishes.
    pub has_wrong_address: AtomicBool,
    /// Bytes per second that a replica far behind may copy.
    pub copy_limit: AtomicU64,
    /// When the runtime that serves clients last ran a task, on the monotonic clock.
    pub served_at: AtomicU64,
    /// The same for the replication thread. It may hang in a write to the log of this process.
    pub replicated_at: AtomicU64,
    /// Since when the replica waits for the disk of its epoch files, on the monotonic clock. The largest number if it
    /// does not. That disk may be another one than the store's, which is probed.
    pub writes_since: AtomicU64,
    pub latencies: Mutex<Latencies>,
}

impl Shared {
    pub(crate) fn new(config: HaConfig, store: Arc<Store>, epochs: EpochFile, published: Arc<Published>) -> Shared {
        Shared {
            other_log: OtherLogFile::open(&config),
            config,
            store,
            epochs,
            published,
            status: ArcSwap::default(),
            confirm_moved: Notify::new(),
            copying_from: ArcSwapOption::empty(),
            trouble: ArcSwapOption::empty(),
            matches_master: AtomicBool::new(false),
            fits_set: AtomicBool::new(false),
            is_full: AtomicBool::new(false),
            lacks_nameserver: AtomicBool::new(false),
            has_wrong_address: AtomicBool::new(false),
            copy_limit: AtomicU64::new(u64::MAX),
            served_at: AtomicU64::new(monotonic_ms()),
            replicated_at: AtomicU64::new(monotonic_ms()),
            writes_since: AtomicU64::new(u64::MAX),
            latencies: Mutex::default(),
        }
    }

    /// Writes the promise or the epoch history. If that hangs, the heartbeats say that this replica cannot lead.
    pub(crate) fn write_epochs<T>(&self, write: impl FnOnce() -> T) -> T {
        self.writes_since.store(monotonic_ms(), Ordering::Relaxed);
        let written = write();
        self.writes_since.store(u64::MAX, Ordering::Relaxed);
        written
    }

    /// The end of the log, or with SYNC_FLUSH the end of what is on disk (S11).
    pub(crate) fn own_end(&self) -> Offset {
        if self.config.sync_flush { self.store.flushed_offset() } else { self.store.max_offset() }
    }
}
