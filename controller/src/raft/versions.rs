//! The format version of the group as this controller has applied it, and the releases of the other controllers.

use parking_lot::Mutex;
use proto::release::{FormatVersion, LAST_UNMARKED_FORMAT, Release};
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

    /// Whether this controller may call an election. Its first entry as leader would end format 1, and with it each
    /// controller that knows no other. So it leaves the leadership to these while they are needed for a majority.
    pub(super) fn may_campaign(&self, voters: &[u64]) -> bool {
        let is_upgraded = |id: &&u64| self.release_of(**id).is_some_and(|it| it.newest_format > LAST_UNMARKED_FORMAT);
        self.current() > 1 || voters.iter().filter(is_upgraded).count() > voters.len() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_1_is_ended_only_by_a_majority_that_knows_a_later_one() {
        let versions = Versions::default();
        versions.set_current(1);
        versions.note(1, Release::own());
        versions.note(2, Release::reported(0, 0, ""));
        assert!(!versions.may_campaign(&[1, 2, 3]));
        assert!(versions.may_campaign(&[1]));
        versions.note(2, Release::own());
        assert!(versions.may_campaign(&[1, 2, 3]));
        versions.set_current(2);
        assert!(versions.may_campaign(&[1, 2, 3, 4, 5]));
    }
}
