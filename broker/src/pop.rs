//! Pop consumption: consumers take messages without owning queues. The master remembers which messages are in flight,
//! and delivers again what is not acknowledged in time. Begin with [`queue`], then [`run`]; `rpc/pop` has the requests.
//!
//! ```text
//! POP_MESSAGE ──▶ in flight ──ACK_MESSAGE──▶ done
//!                     │ invisible time over
//!                     └──▶ copy in %RETRY%group_topic, confirmed ──▶ done
//! ```
//! A group's committed offset is the lowest message that is not done. Slaves get it together with what is in flight
//! above it (S13), so a new master delivers again only what was popped or acknowledged in the last 100 ms.

pub mod checkpoints;
mod message;
pub mod progress;
pub mod queue;
mod redelivery;
pub mod revive;
pub mod table;
pub mod waiting_pops;

pub use message::with_handle;

use crate::broker::Broker;
use crate::metadata::Metadata;
use crate::tables::CopyBudget;
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use parking_lot::Mutex;
use proto::pop::RetryVersion;
use proto::{Epoch, Millis};
use queue::{Issuer, PopOrder};
use std::sync::Arc;
use std::time::Duration;
use table::{GroupQueue, PopTable, Read};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use waiting_pops::{WaitingPops, WakeFirst};

/// Longest pause between two looks at the messages in flight. The wall clock may be set meanwhile.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// How long an acknowledgement waits until a new master knows what is in flight.
const LONGEST_LOADING: Duration = Duration::from_secs(3);
/// Time between two searches for messages in flight that will never come again.
const SWEEP_INTERVAL_MS: Millis = 60_000;

static FULL: LogLimiter = LogLimiter::new();

/// The pops of this master, and those that wait.
pub struct Pops {
    table: Mutex<PopTable>,
    /// The mastership whose table is loaded, and when it began: wall clock in ms.
    loaded: watch::Sender<Option<(Epoch, i64)>>,
    /// Notified when something is due earlier than before.
    earlier: Notify,
    /// For the copies of messages whose invisible time is over.
    copies: Mutex<CopyBudget>,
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
    /// A new master knows its queues' ends. From now on it serves pops.
    pub fn load(&self, broker: &Broker, epoch: Epoch) {
        self.replace(epoch, Some((epoch, wall_ms())), || {
            let offsets = broker.metadata.offsets();
            PopTable::restored(offsets.popped().map(|(topic, group, queue_id, committed, progress)| {
                let name = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
                (name, committed, progress.clone())
            }))
        });
        self.wake_all();
    }

    /// This replica is no master in `epoch`.
    fn forget(&self, epoch: Epoch) {
        self.replace(epoch, None, PopTable::default);
    }

    /// Does nothing if the table of a newer mastership is loaded. The role may change while a task acts on the last
    /// one.
    fn replace(&self, epoch: Epoch, loaded: Option<(Epoch, i64)>, table: impl FnOnce() -> PopTable) {
        let mut current = self.table.lock();
        let is_late = self.loaded.borrow().is_some_and(|it| it.0 > epoch);
        if !is_late {
            *current = table();
            // A slave's task forgets again whenever it wakes, and this would wake it.
            self.loaded.send_if_modified(|it| std::mem::replace(it, loaded) != loaded);
        }
    }

    /// Whether this mastership serves pops.
    pub fn is_loaded(&self, broker: &Broker) -> bool {
        let epoch = broker.role.borrow().master_epoch;
        broker.serves_groups() && self.loaded.borrow().is_some_and(|it| it.0 == epoch)
    }

    /// Waits until this mastership serves pops. False if that takes too long.
    pub async fn wait_loaded(&self, broker: &Broker) -> bool {
        let mut loaded = self.loaded.subscribe();
        let epoch = broker.role.borrow().master_epoch;
        let wait = loaded.wait_for(|it| it.is_some_and(|it| it.0 == epoch));
        tokio::time::timeout(LONGEST_LOADING, wait).await.is_ok_and(|it| it.is_ok())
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

    /// See [`PopTable::claim`].
    pub fn claim(&self, broker: &Broker, name: &GroupQueue, order: &PopOrder) -> Read {
        let config = broker.live();
        let most = if config.enable_pop_message_threshold { config.pop_inflight_message_threshold } else { usize::MAX };
        let (read, is_full) = self.with_offset(&broker.metadata, name, |table, committed| {
            (table.claim(name, committed, order, most, wall_ms()), table.is_full())
        });
        if read == Read::Full && is_full {
            FULL.log(|_| {
                let most = self.in_flight().into_iter().max_by_key(|it| it.2);
                let advice = "let that group acknowledge, reset its offsets, or delete it with them";
                tracing::warn!(?most, advice, "too many popped messages are not acknowledged: no group gets more");
            });
        }
        read
    }

    /// See [`PopTable::sweep`].
    async fn sweep(&self, broker: &Broker) {
        let queues = self.table.lock().queues();
        for part in queues.chunks(1_000) {
            for name in part {
                let first = broker.store.queue_bounds(&name.topic, name.queue_id).map_or(0, |it| it.0);
                self.with_offset(&broker.metadata, name, |table, committed| table.sweep(name, committed, first));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Moves a group for an operator. It pops from its new offset on. [`Pops::publish`] must not come in between,
    /// because it would store the old progress again.
    pub fn reset(&self, metadata: &Metadata, name: &GroupQueue, offset: i64) {
        self.with_table(|table| {
            metadata.offsets().reset(&name.group, &name.topic, name.queue_id, offset);
            table.reset(name, offset);
        });
    }

    /// Messages that a pop of this queue would still read.
    pub fn unread(&self, broker: &Broker, name: &GroupQueue, order: &PopOrder) -> i64 {
        let Some((min, end)) = broker.store.queue_bounds(&name.topic, name.queue_id) else { return 0 };
        let next = self.with_offset(&broker.metadata, name, |table, committed| table.next(name, order).or(committed));
        (end - next.unwrap_or(min).max(min)).max(0)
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

/// The names that a group's retry topic for `topic` may have, the one for new copies first.
pub fn retry_topics(broker: &Broker, group: &str, topic: &str) -> Vec<String> {
    let name = |version| proto::pop::retry_topic(group, topic, version);
    match (broker.config.enable_retry_topic_v2, broker.config.retrieve_message_from_pop_retry_topic_v1) {
        (false, _) => vec![name(RetryVersion::V1)],
        (true, false) => vec![name(RetryVersion::V2)],
        (true, true) => vec![name(RetryVersion::V2), name(RetryVersion::V1)],
    }
}

/// Delivers again what is not acknowledged in time, while this replica is the master or acts for it.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let (mut role, mut loaded) = (broker.role.clone(), broker.pops.loaded.subscribe());
    let mut swept = monotonic_ms();
    loop {
        if monotonic_ms() >= swept + SWEEP_INTERVAL_MS {
            broker.pops.sweep(&broker).await;
            swept = monotonic_ms();
        }
        loaded.borrow_and_update();
        let epoch = role.borrow().master_epoch;
        let pause = match (broker.serves_groups(), broker.pops.is_loaded(&broker)) {
            (true, true) if broker.delivers_due_messages() => tokio::select! {
                biased;
                () = stop.cancelled() => return,
                pause = redelivery::round(&broker) => pause.min(LONGEST_PAUSE),
            },
            (true, _) => LONGEST_PAUSE,
            (false, _) => {
                broker.pops.forget(epoch);
                broker.idle_pause()
            }
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = role.changed() => if changed.is_err() { return },
            _ = loaded.changed() => {}
            () = broker.pops.earlier.notified() => {}
            () = tokio::time::sleep(pause) => {}
        }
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
        let woken = pops.loaded.subscribe();
        pops.forget(3);
        assert!(!woken.has_changed().expect("it lives"), "a slave's task would never sleep");
    }
}
