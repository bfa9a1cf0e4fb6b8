//! Queue locks of ordered consumption: which client of a group may consume a queue.

use crate::mastership::Mastership;
use crate::operation::{Eventual, Outcome};
use catalog::LockedQueue;
use node::clock::monotonic_ms;
use proto::body::MessageQueue;
use std::collections::BTreeSet;

type Queues = BTreeSet<MessageQueue>;

impl Mastership {
    /// Takes or refreshes the locks that are free, expired or already the client's, and returns their queues.
    pub fn lock(&self, group: &str, client_id: &str, mut queues: Queues) -> Outcome<Queues> {
        let now = monotonic_ms();
        self.tables.edit(|progress| queues.retain(|queue| progress.lock(now, &locked(group, queue), client_id)))?;
        Ok(Eventual::confirmed(&self.tables, queues))
    }

    /// Releases locks of this client. Other clients' locks stay.
    pub fn unlock(&self, group: &str, client_id: &str, queues: &Queues) -> Outcome<()> {
        self.tables
            .edit(|progress| queues.iter().for_each(|queue| progress.unlock(locked(group, queue), client_id)))?;
        Ok(Eventual::confirmed(&self.tables, ()))
    }

    pub(crate) fn expire_locks(&self) {
        let _is_replaced = self.tables.edit(|progress| progress.expire_locks(monotonic_ms()));
    }
}

fn locked(group: &str, queue: &MessageQueue) -> LockedQueue {
    LockedQueue { group: group.to_owned(), topic: queue.topic.clone(), queue_id: queue.queue_id }
}
