//! Queue locks of ordered consumption: which client of a group may consume a queue.

use crate::Groups;
use catalog::LockedQueue;
use node::clock::monotonic_ms;
use proto::body::MessageQueue;
use queues::{Eventual, Outcome};
use std::collections::BTreeSet;

type Queues = BTreeSet<MessageQueue>;

impl Groups {
    /// Takes or refreshes the locks that are free, expired or already the client's, and returns their queues.
    pub fn lock_queues(&self, group: &str, client_id: &str, mut queues: Queues) -> Outcome<Queues> {
        let (tables, now) = (&self.replica.as_master()?.tables, monotonic_ms());
        tables.edit(|progress| queues.retain(|queue| progress.lock(now, &locked(group, queue), client_id)))?;
        Ok(Eventual::confirmed(tables, queues))
    }

    /// Releases locks of this client. Other clients' locks stay.
    pub fn unlock_queues(&self, group: &str, client_id: &str, queues: &Queues) -> Outcome<()> {
        let tables = &self.replica.as_master()?.tables;
        tables.edit(|progress| queues.iter().for_each(|queue| progress.unlock(locked(group, queue), client_id)))?;
        Ok(Eventual::confirmed(tables, ()))
    }

    pub fn expire_locks(&self) {
        if let Some(mastership) = self.replica.mastership() {
            let _is_replaced = mastership.tables.edit(|progress| progress.expire_locks(monotonic_ms()));
        }
    }
}

fn locked(group: &str, queue: &MessageQueue) -> LockedQueue {
    LockedQueue { group: group.to_owned(), topic: queue.topic.clone(), queue_id: queue.queue_id }
}
