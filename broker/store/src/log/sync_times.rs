//! Counts how long the syncs take for which responses wait.

use crate::{FlushDiskType, Store};
use proto::Millis;

/// Sums over some syncs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncTimes {
    pub count: u64,
    pub total_ms: Millis,
    /// The sum of the squares. A sync that takes twice as long delays twice as many sends, each twice as long.
    pub squares: u64,
}

impl SyncTimes {
    pub fn add(&mut self, took: Millis) {
        self.count += 1;
        self.total_ms += took;
        self.squares += took * took;
    }
}

impl Store {
    /// Counts a sync of the log, or of another file beside it. With asynchronous flush no response waits for one.
    pub fn count_sync(&self, took: Millis) {
        if self.config.flush == FlushDiskType::SyncFlush {
            self.health.syncs.lock().add(took);
        }
    }

    /// Takes the syncs that were counted since the last result, if they are at least `min_count`.
    pub fn take_sync_times(&self, min_count: u64) -> Option<SyncTimes> {
        let mut syncs = self.health.syncs.lock();
        (syncs.count >= min_count).then(|| std::mem::take(&mut *syncs))
    }
}
