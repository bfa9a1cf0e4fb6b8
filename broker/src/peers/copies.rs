//! Whether other replicas have a copy of the log, or may come back with one.

use config::Config;
use ha::{FixedRole, RoleState};
use messaging::Broker;
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::{BrokerId, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};

/// How long a replica that has left the SyncStateSet may take to start again and to catch up, in ms.
const LONGEST_ABSENCE_MS: Millis = 600_000;

pub struct OtherCopies {
    /// Until when a replica that was in sync may come back, on the monotonic clock in ms. The largest number while
    /// others are in sync.
    until: AtomicU64,
    members: Mutex<Members>,
}

impl OtherCopies {
    pub fn new(config: &Config) -> OtherCopies {
        // A master with a fixed role knows only the slaves that have connected. The slaves of a SYNC_MASTER may still
        // be starting.
        let until = AtomicU64::new(match config.fixed_role() {
            None => Millis::MAX,
            Some(FixedRole::SyncMaster) => monotonic_ms() + LONGEST_ABSENCE_MS,
            Some(FixedRole::AsyncMaster | FixedRole::Slave(_)) => 0,
        });
        OtherCopies { until, members: Mutex::default() }
    }

    /// Whether another replica may have what this disk cannot read: one that is in sync, or that was lately. It may be
    /// starting again.
    pub fn may_exist(&self, broker: &Broker) -> bool {
        let is_left = || monotonic_ms() < self.until.load(Ordering::Acquire);
        broker.config.is_fixed_slave() || broker.role.borrow().sync_state_set.len() > 1 || is_left()
    }

    /// Whether a replica has left the SyncStateSet lately, and is not back. It may be starting again.
    pub fn misses_member(&self) -> bool {
        self.members.lock().is_one_missed(monotonic_ms())
    }

    /// Call this after each change of the SyncStateSet.
    pub fn members_changed(&self, state: &RoleState) {
        let others = state.sync_state_set.iter().copied().filter(|id| *id != state.broker_id).collect();
        self.members.lock().replace(monotonic_ms(), &others);
        let until = match self.until.load(Ordering::Acquire) {
            _ if state.sync_state_set.len() > 1 => Millis::MAX,
            Millis::MAX => monotonic_ms() + LONGEST_ABSENCE_MS,
            known => known,
        };
        self.until.store(until, Ordering::Release);
    }
}

/// The other members of the SyncStateSet. Those that have left it are there with the time of that.
#[derive(Default)]
struct Members(BTreeMap<BrokerId, Option<Millis>>);
impl Members {
    fn replace(&mut self, now: Millis, set: &BTreeSet<BrokerId>) {
        self.0.values_mut().for_each(|left| *left = left.or(Some(now)));
        self.0.extend(set.iter().map(|id| (*id, None)));
    }

    /// Whether one has left less than [`LONGEST_ABSENCE_MS`] ago, and is not back.
    fn is_one_missed(&self, now: Millis) -> bool {
        self.0.values().flatten().any(|left| now < left + LONGEST_ABSENCE_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_missed_for_ten_minutes_or_until_it_is_back() {
        let mut members = Members::default();
        members.replace(0, &[1, 2, 3].map(BrokerId).into());
        assert!(!members.is_one_missed(0));
        members.replace(1_000, &[1, 2].map(BrokerId).into());
        members.replace(2_000, &[1, 2].map(BrokerId).into());
        assert_eq!([600_999, 601_000].map(|now| members.is_one_missed(now)), [true, false]);
        members.replace(3_000, &[1, 2, 3].map(BrokerId).into());
        assert!(!members.is_one_missed(3_000));
    }
}
