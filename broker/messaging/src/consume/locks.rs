//! Queue locks of ordered consumption: which client of a group may consume a queue.

use crate::limit::Limit;
use proto::Millis;
use std::collections::BTreeMap;

/// A lock that was not refreshed for this long can be taken by another client (`REBALANCE_LOCK_MAX_LIVE_TIME`).
const EXPIRY: Millis = 60_000;
/// Most bytes of all locks. That is a million locks with usual names.
const MOST_BYTES: Limit<usize> = Limit { usual: 256 << 20, small: 1 << 20 };
/// What a lock takes beside its names.
const OVERHEAD: usize = 192;

/// Topic and queue id. All locks are for queues of this broker.
pub type Queue = (String, i32);

#[derive(Clone, Debug, Default)]
pub struct QueueLocks {
    /// group → queue → holder.
    table: BTreeMap<String, BTreeMap<Queue, Holder>>,
    /// What the locks take. Released ones count until the next [`QueueLocks::expire`].
    bytes: usize,
}

#[derive(Clone, Debug)]
struct Holder {
    client_id: String,
    refreshed: Millis,
}

impl QueueLocks {
    /// Takes or refreshes a lock that is free, expired or already the client's. Returns whether the client now holds
    /// it. A client gets no further lock while the table is full.
    pub fn lock(&mut self, now: Millis, group: &str, client_id: &str, queue: Queue) -> bool {
        let holder = self.table.get(group).and_then(|it| it.get(&queue));
        let growth = size(&queue, client_id).saturating_sub(holder.map_or(0, |it| size(&queue, &it.client_id)));
        if growth > 0 && self.bytes >= MOST_BYTES.get() {
            return false;
        }
        let queues = self.table.entry(group.to_owned()).or_default();
        match queues.get(&queue) {
            Some(holder) if holder.client_id != client_id && now < holder.refreshed + EXPIRY => false,
            _ => {
                queues.insert(queue, Holder { client_id: client_id.to_owned(), refreshed: now });
                self.bytes += growth;
                true
            }
        }
    }

    /// Releases a lock of this client. Other clients' locks stay.
    pub fn unlock(&mut self, group: &str, client_id: &str, queue: &Queue) {
        let Some(queues) = self.table.get_mut(group) else { return };
        if queues.get(queue).is_some_and(|it| it.client_id == client_id) {
            queues.remove(queue);
        }
        if queues.is_empty() {
            self.table.remove(group);
        }
    }

    /// Removes expired locks, so that they take no memory. A client may name any group and queue.
    pub fn expire(&mut self, now: Millis) {
        for queues in self.table.values_mut() {
            queues.retain(|_, holder| now < holder.refreshed + EXPIRY);
        }
        self.table.retain(|_, queues| !queues.is_empty());
        self.bytes = self.table.values().flatten().map(|(queue, holder)| size(queue, &holder.client_id)).sum();
    }

    /// Whether the group consumes any queue in order right now.
    pub fn is_group_locked(&self, now: Millis, group: &str) -> bool {
        let live = |it: &Holder| now < it.refreshed + EXPIRY;
        self.table.get(group).is_some_and(|it| it.values().any(live))
    }
}

fn size(queue: &Queue, client_id: &str) -> usize {
    OVERHEAD + queue.0.len() + client_id.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue() -> Queue {
        ("T".into(), 0)
    }

    #[test]
    fn a_lock_is_exclusive_until_it_expires() {
        let mut locks = QueueLocks::default();
        assert!(locks.lock(0, "G", "a", queue()));
        assert!(!locks.lock(EXPIRY - 1, "G", "b", queue()));
        assert!(locks.is_group_locked(EXPIRY - 1, "G"));
        assert!(!locks.is_group_locked(EXPIRY, "G"));
        assert!(locks.lock(EXPIRY, "G", "b", queue()));
        assert!(!locks.lock(EXPIRY, "G", "a", queue()), "b has it now");
    }

    #[test]
    fn a_refresh_prolongs_a_lock_and_groups_do_not_meet() {
        let mut locks = QueueLocks::default();
        assert!(locks.lock(0, "G", "a", queue()));
        assert!(locks.lock(EXPIRY - 1, "G", "a", queue()));
        assert!(!locks.lock(EXPIRY, "G", "b", queue()));
        assert!(locks.lock(0, "H", "b", queue()));
    }

    #[test]
    fn a_full_table_refreshes_locks_and_gives_no_new_one() {
        let mut locks = QueueLocks::default();
        let taken = (0..10_000).take_while(|id| locks.lock(0, "G", "a", ("T".into(), *id))).count();
        assert_eq!(taken, MOST_BYTES.get().div_ceil(OVERHEAD + 2));
        assert!(locks.lock(1, "G", "a", queue()));
        locks.expire(EXPIRY);
        assert!(locks.lock(EXPIRY, "H", "b", queue()));
    }

    #[test]
    fn expired_locks_take_no_memory() {
        let mut locks = QueueLocks::default();
        assert!(locks.lock(0, "G", "a", queue()) && locks.lock(1, "H", "b", queue()));
        locks.expire(EXPIRY);
        assert_eq!(locks.table.keys().collect::<Vec<_>>(), ["H"]);
        locks.expire(EXPIRY + 1);
        assert!(locks.table.is_empty());
    }

    #[test]
    fn only_the_holder_unlocks() {
        let mut locks = QueueLocks::default();
        assert!(locks.lock(0, "G", "a", queue()));
        locks.unlock("G", "b", &queue());
        assert!(!locks.lock(1, "G", "b", queue()));
        locks.unlock("G", "a", &queue());
        assert!(locks.lock(2, "G", "b", queue()));
    }
}
