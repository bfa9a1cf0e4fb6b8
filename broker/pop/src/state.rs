//! The pops of this master: the table of messages in flight behind its lock, and the requests that wait.

use crate::queue::PopOrder;
use crate::queue::receipts::Issuer;
use crate::table::PopTable;
use crate::waiting_pops::{WaitingPops, WakeFirst};
use catalog::{Catalog, Leadership};
use groups::GroupQueue;
use node::clock::wall_ms;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Notify;

/// The requests that wait for messages, and the task that waits to deliver them again. They outlast a mastership.
pub(crate) struct HeldPops {
    pub waiting: WaitingPops,
    pub notifications: WaitingPops,
    /// Notified when a table is loaded, and when something is due earlier than before.
    pub(crate) earlier: Notify,
}

impl Default for HeldPops {
    fn default() -> HeldPops {
        HeldPops {
            waiting: WaitingPops::new(WakeFirst::Oldest),
            notifications: WaitingPops::new(WakeFirst::Newest),
            earlier: Notify::new(),
        }
    }
}

impl HeldPops {
    /// Wakes those that wait for a message of this queue.
    pub(crate) fn grown(&self, topic: &str, queue_id: i32) {
        self.waiting.grown(topic, queue_id);
        self.notifications.grown(topic, queue_id);
    }

    pub(crate) fn wake(&self, queue: &GroupQueue) {
        self.waiting.wake(queue);
        self.notifications.wake(queue);
    }

    pub(crate) fn wake_all(&self) {
        self.waiting.wake_all();
        self.notifications.wake_all();
    }
}

/// The messages in flight of one mastership.
pub(crate) struct PopState {
    pub(crate) table: Mutex<PopTable>,
    /// When the table was loaded: wall clock in ms.
    pub(crate) began_ms: i64,
    pub(crate) held: Arc<HeldPops>,
    pub(crate) tables: Arc<Leadership>,
}

impl PopState {
    /// Which master has issued a handle of this time. See [`Issuer::of`].
    pub(crate) fn issuer(&self, pop_time: i64, stored: impl FnOnce() -> Option<i64>) -> Issuer {
        Issuer::of(pop_time, self.began_ms, stored)
    }

    /// Calls `work` with the table. Lets the task know if something is due earlier than before, and waiting pops if a
    /// queue serves them again.
    pub(crate) fn with_table<T>(&self, work: impl FnOnce(&mut PopTable) -> T) -> T {
        let mut table = self.table.lock();
        // Before any new time comes in, which must not move with those of the old clock.
        table.follow_clock(wall_ms());
        let before = table.next_due();
        let result = work(&mut table);
        let is_earlier = table.next_due().is_some_and(|due| before.is_none_or(|before| due < before));
        let freed = table.take_freed();
        drop(table);
        freed.iter().for_each(|queue| self.held.wake(queue));
        if is_earlier {
            self.held.earlier.notify_one();
        }
        result
    }

    /// Like [`PopState::with_table`], with the group's committed offset in a queue.
    pub(crate) fn with_offset<T>(
        &self,
        catalog: &Catalog,
        name: &GroupQueue,
        work: impl FnOnce(&mut PopTable, Option<i64>) -> T,
    ) -> T {
        self.with_table(|table| {
            let committed = catalog.offset(&name.group, &name.topic, name.queue_id);
            work(table, committed)
        })
    }

    /// Whether earlier messages hold up a pop in order.
    pub(crate) fn is_blocked(&self, name: &GroupQueue, order: &PopOrder) -> bool {
        self.table.lock().is_blocked(name, order, wall_ms())
    }

    /// Records in the catalog what has changed since the last call. All pops and receipts of a queue become one edit.
    pub(crate) fn record(&self) {
        let _is_replaced = self.with_table(|table| self.tables.edit(|progress| table.record(progress)));
    }

    /// Messages in flight of each topic and group.
    pub(crate) fn in_flight(&self) -> Vec<(Arc<str>, Arc<str>, usize)> {
        let all = self.table.lock().in_flight_by_group();
        all.into_iter().map(|((topic, group), count)| (topic, group, count)).collect()
    }
}
