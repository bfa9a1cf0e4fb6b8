//! The pops of this master: the table of messages in flight behind its lock, and the requests that wait.

use super::queue::{Issuer, PopOrder};
use super::table::{GroupQueue, PopTable};
use super::waiting_pops::{WaitingPops, WakeFirst};
use crate::catalog::metadata::Metadata;
use crate::quotas::copy_budget::CopyBudget;
use node::clock::{monotonic_ms, wall_ms};
use parking_lot::Mutex;
use proto::Epoch;
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// The pops of this master, and those that wait.
pub struct Pops {
    pub(super) table: Mutex<PopTable>,
    /// The mastership whose table is loaded, and when it began: wall clock in ms.
    pub(super) loaded: watch::Sender<Option<(Epoch, i64)>>,
    /// Notified when the table is loaded, and when something is due earlier than before.
    pub(super) earlier: Notify,
    /// For the copies of messages whose invisible time is over.
    pub(super) copies: Mutex<CopyBudget>,
    pub waiting: WaitingPops,
    pub notifications: WaitingPops,
}

impl Default for Pops {
    fn default() -> Pops {
        Pops {
            table: Mutex::default(),
            loaded: watch::Sender::new(None),
            earlier: Notify::new(),
            copies: Mutex::default(),
            waiting: WaitingPops::new(WakeFirst::Oldest),
            notifications: WaitingPops::new(WakeFirst::Newest),
        }
    }
}

impl Pops {
    /// This replica is no master in `epoch`.
    pub(super) fn forget(&self, epoch: Epoch) {
        self.replace(epoch, None, PopTable::default);
    }

    /// Does nothing if the table of a newer mastership is loaded. The role may change while a task acts on the last
    /// one.
    pub(super) fn replace(&self, epoch: Epoch, loaded: Option<(Epoch, i64)>, table: impl FnOnce() -> PopTable) {
        let mut current = self.table.lock();
        let is_late = self.loaded.borrow().is_some_and(|it| it.0 > epoch);
        if !is_late {
            *current = table();
            self.loaded.send_replace(loaded);
        }
    }

    /// Which master has issued a handle of this time. See [`Issuer::of`].
    pub fn issuer(&self, pop_time: i64, stored: impl FnOnce() -> Option<i64>) -> Issuer {
        let began = self.loaded.borrow().map(|it| it.1);
        Issuer::of(pop_time, began, stored)
    }

    /// Calls `work` with the table. Lets the task know if something is due earlier than before, and waiting pops if a
    /// queue serves them again.
    pub fn with_table<T>(&self, work: impl FnOnce(&mut PopTable) -> T) -> T {
        let mut table = self.table.lock();
        // Before any new time comes in, which must not move with those of the old clock.
        table.follow_clock(wall_ms());
        let before = table.next_due();
        let result = work(&mut table);
        let is_earlier = table.next_due().is_some_and(|it| before.is_none_or(|before| it < before));
        let freed = table.take_freed();
        drop(table);
        freed.iter().for_each(|it| self.wake(it));
        if is_earlier {
            self.earlier.notify_one();
        }
        result
    }

    /// Like [`Pops::with_table`], with the group's committed offset in a queue.
    pub fn with_offset<T>(
        &self,
        metadata: &Metadata,
        name: &GroupQueue,
        work: impl FnOnce(&mut PopTable, Option<i64>) -> T,
    ) -> T {
        self.with_table(|table| {
            let committed = metadata.offsets().get(&name.group, &name.topic, name.queue_id);
            work(table, committed)
        })
    }

    /// Moves a group for an operator. It pops from its new offset on. [`Pops::publish`] must not come in between,
    /// because it would store the old progress again.
    pub fn reset(&self, metadata: &Metadata, name: &GroupQueue, offset: i64) {
        self.with_table(|table| {
            metadata.offsets().reset(&name.group, &name.topic, name.queue_id, offset);
            table.reset(name, offset);
        });
    }

    /// Whether earlier messages hold up a pop in order.
    pub fn is_blocked(&self, name: &GroupQueue, order: &PopOrder) -> bool {
        self.table.lock().is_blocked(name, order, wall_ms())
    }

    /// Stores the progress of the groups that pop in the table of consumer offsets, from which slaves get it. A long
    /// one may wait for a later call.
    pub fn publish(&self, metadata: &Metadata) {
        self.publish_due(metadata, monotonic_ms() as i64);
    }

    /// Like [`Pops::publish`], and nothing waits.
    pub fn publish_all(&self, metadata: &Metadata) {
        self.publish_due(metadata, i64::MAX);
    }

    /// Stores what may be passed on at `until` or before.
    fn publish_due(&self, metadata: &Metadata, until: i64) {
        let now = monotonic_ms() as i64;
        self.with_table(|table| {
            let mut offsets = metadata.offsets();
            for name in table.take_changed(until) {
                let committed = offsets.get(&name.group, &name.topic, name.queue_id);
                if let Some((offset, progress)) = table.progress(&name, committed, now) {
                    offsets.commit_popped(&name.group, &name.topic, name.queue_id, offset, progress);
                }
            }
        });
    }

    /// Wakes those that wait for a message of this queue.
    pub fn grown(&self, topic: &str, queue_id: i32) {
        self.waiting.grown(topic, queue_id);
        self.notifications.grown(topic, queue_id);
    }

    pub fn wake(&self, queue: &GroupQueue) {
        self.waiting.wake(queue);
        self.notifications.wake(queue);
    }

    pub fn wake_all(&self) {
        self.waiting.wake_all();
        self.notifications.wake_all();
    }

    /// Messages of a queue that a group has popped and not acknowledged.
    pub fn in_flight_in(&self, group: &str, topic: &str, queue_id: i32) -> usize {
        self.table.lock().in_flight_in(&GroupQueue { topic: topic.into(), group: group.into(), queue_id })
    }

    /// Messages in flight of each topic and group.
    pub fn in_flight(&self) -> Vec<(Arc<str>, Arc<str>, usize)> {
        let all = self.table.lock().in_flight_by_group();
        all.into_iter().map(|((topic, group), count)| (topic, group, count)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_task_that_is_late_does_not_replace_the_table_of_a_newer_mastership() {
        let pops = Pops::default();
        let late = || -> PopTable { panic!("the table of epoch 2 is loaded") };
        pops.replace(2, Some((2, 0)), PopTable::default);
        pops.replace(1, Some((1, 0)), late);
        pops.replace(1, None, late);
        assert_eq!(*pops.loaded.borrow(), Some((2, 0)));
        pops.forget(3);
        assert_eq!(*pops.loaded.borrow(), None);
    }
}
