//! Queue locks of ordered consumption: which client of a group may consume a queue.
//!
//! Replicas share only who holds a lock. Its time is the master's own, because monotonic clocks cannot be compared.

use crate::limit::Limit;
use proto::Millis;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A lock that was not refreshed for this long can be taken by another client (`REBALANCE_LOCK_MAX_LIVE_TIME`).
pub(super) const EXPIRY: Millis = 60_000;
/// Most bytes of all locks. That is a million locks with usual names.
pub(super) const MOST_BYTES: Limit<usize> = Limit { usual: 256 << 20, small: 1 << 20 };
/// What a lock takes beside its names.
pub(super) const OVERHEAD: usize = 192;

const INHERITED: Millis = Millis::MAX;

/// A queue of this broker set, as one group consumes it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LockedQueue {
    pub group: String,
    pub topic: String,
    pub queue_id: i32,
}

#[derive(Clone, Debug, Default)]
pub struct LockTable {
    table: BTreeMap<LockedQueue, Lock>,
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Lock {
    holder: String,
    /// [`INHERITED`] until this replica has timed it.
    expires_at: Millis,
}

impl LockTable {
    /// Whether the group consumes any queue in order right now.
    pub fn is_group_locked(&self, now: Millis, group: &str) -> bool {
        let first = LockedQueue { group: group.to_owned(), topic: String::new(), queue_id: i32::MIN };
        self.table.range(first..).take_while(|(queue, _)| queue.group == group).any(|(_, lock)| now < lock.expires_at)
    }

    /// Whether the lock is free, expired or already the client's. A full table has no room for a further one.
    pub(super) fn may_take(&self, now: Millis, queue: &LockedQueue, client_id: &str) -> bool {
        let has_room = self.bytes < MOST_BYTES.get();
        match self.table.get(queue) {
            Some(lock) if lock.holder == client_id => true,
            Some(lock) => now >= lock.expires_at && (has_room || client_id.len() <= lock.holder.len()),
            None => has_room,
        }
    }

    pub(super) fn holder(&self, queue: &LockedQueue) -> Option<&str> {
        self.table.get(queue).map(|lock| &*lock.holder)
    }

    pub(super) fn all(&self) -> Vec<(LockedQueue, String)> {
        self.table.iter().map(|(queue, lock)| (queue.clone(), lock.holder.clone())).collect()
    }

    pub(super) fn expired(&self, now: Millis) -> Vec<LockedQueue> {
        self.table.iter().filter(|(_, lock)| now >= lock.expires_at).map(|(queue, _)| queue.clone()).collect()
    }

    pub(super) fn inherited(&self) -> Vec<LockedQueue> {
        self.table.iter().filter(|(_, lock)| lock.expires_at == INHERITED).map(|(queue, _)| queue.clone()).collect()
    }

    pub(super) fn set(&mut self, queue: &LockedQueue, holder: Option<&str>) {
        let size = |holder: &str| OVERHEAD + queue.group.len() + queue.topic.len() + holder.len();
        let replaced = match holder {
            Some(holder) => self.table.insert(queue.clone(), Lock { holder: holder.into(), expires_at: INHERITED }),
            None => self.table.remove(queue),
        };
        self.bytes = self.bytes + holder.map_or(0, size) - replaced.map_or(0, |lock| size(&lock.holder));
    }

    pub(super) fn refresh(&mut self, now: Millis, queue: &LockedQueue) {
        if let Some(lock) = self.table.get_mut(queue) {
            lock.expires_at = now + EXPIRY;
        }
    }

    pub(super) fn refresh_all(&mut self, now: Millis) {
        self.table.values_mut().for_each(|lock| lock.expires_at = now + EXPIRY);
    }
}
