//! The format version of the group as this controller has applied it, and the releases of the other controllers.

use parking_lot::Mutex;
use proto::release::{FormatVersion, Release};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

#[derive(Debug, Default)]
pub struct Versions {
    current: AtomicU32,
    /// What each controller has said in its last hello, by Raft id.
    releases: Mutex<BTreeMap<u64, Release>>,
}

impl Versions {
    pub fn current(&self) -> FormatVersion {
        self.current.load(Ordering::Acquire)
    }

    pub(super) fn set_current(&self, version: FormatVersion) {
        self.current.store(version, Ordering::Release);
    }

    /// `None` if that controller has not connected to this process.
    pub fn release_of(&self, raft_id: u64) -> Option<Release> {
        self.releases.lock().get(&raft_id).cloned()
    }

    pub(super) fn note(&self, raft_id: u64, release: Release) {
        self.releases.lock().insert(raft_id, release);
    }
}
