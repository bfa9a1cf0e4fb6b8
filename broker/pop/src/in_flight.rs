//! Loads and keeps the table of the messages in flight, for each mastership.

use crate::queue::PopOrder;
use crate::state::PopState;
use crate::table::{PopTable, Read};
use crate::{Master, Pops, redelivery};
use catalog::Progress;
use groups::GroupQueue;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use queues::{Delivery, Mastership};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Maximum pause between two polls of the messages in flight. The wall clock may be set meanwhile.
const MAX_PAUSE: Duration = Duration::from_secs(1);
/// Time between two searches for messages in flight that will never come again.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

static FULL: LogLimiter = LogLimiter::new();

impl Pops {
    /// Loads what was in flight under the last master. From now on this master serves pops.
    pub fn load(&self, mastership: &Arc<Mastership>) {
        let Some(master) = self.master.get().filter(|master| Arc::ptr_eq(&master.mastership, mastership)) else {
            return;
        };
        // Under the lock of the progress, so that a reset either is in the table or finds it.
        self.replica.catalog.read(|progress| {
            let queues = progress.offsets().popped().map(|(topic, group, queue_id, committed, popped)| {
                (GroupQueue { topic: topic.into(), group: group.into(), queue_id }, committed, popped.clone())
            });
            master.state.store(Some(Arc::new(PopState {
                table: PopTable::restored(queues).into(),
                began_ms: wall_ms(),
                held: self.held.clone(),
                tables: mastership.tables.clone(),
            })));
        });
        master.loaded.notify_waiters();
        self.held.wake_all();
        self.held.earlier.notify_one();
    }

    /// The messages in flight, if this replica serves pops.
    pub(crate) fn state(&self) -> Option<Arc<PopState>> {
        self.master.get()?.state.load_full()
    }

    /// Whether this replica serves pops.
    pub fn is_loaded(&self) -> bool {
        self.state().is_some()
    }

    /// Moves a group for an operator. It pops from its new offset on.
    pub fn reset_offset(&self, name: &GroupQueue, offset: i64) {
        self.groups.note_reset(name, offset);
        let reset = |progress: &mut Progress| progress.reset(&name.group, &name.topic, name.queue_id, offset);
        let loaded = self.replica.catalog.edit(|progress| {
            let state = self.state();
            if state.is_none() {
                reset(progress);
            }
            state
        });
        let Some(state) = loaded else { return };
        // `PopState::record` must not come in between, because it would store the old progress again.
        state.with_table(|table| {
            self.replica.catalog.edit(reset);
            table.reset(name, offset);
        });
    }

    /// Messages of a queue that a group has popped and not acknowledged.
    pub fn in_flight_in(&self, group: &str, topic: &str, queue_id: i32) -> usize {
        let name = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
        self.state().map_or(0, |state| state.table.lock().in_flight_in(&name))
    }

    /// Messages in flight of each topic and group.
    pub fn in_flight(&self) -> Vec<(Arc<str>, Arc<str>, usize)> {
        self.state().map(|state| state.in_flight()).unwrap_or_default()
    }

    /// Records in the catalog what has changed since the last call.
    pub fn record(&self) {
        self.state().inspect(|state| state.record());
    }

    /// Forgets what is in flight of a deleted topic.
    pub fn forget_topic(&self, topic: &str) {
        self.state().inspect(|state| state.with_table(|table| table.topic_was_deleted(topic)));
    }

    /// A new group of this name must not go on where this one was.
    pub fn forget_group(&self, group: &str) {
        self.state().inspect(|state| state.with_table(|table| table.offsets_were_deleted(group)));
    }

    /// See [`PopTable::claim`].
    pub(crate) fn claim(&self, state: &PopState, name: &GroupQueue, order: &PopOrder) -> Read {
        let config = self.replica.live();
        let max = if config.enable_pop_message_threshold { config.pop_inflight_message_threshold } else { usize::MAX };
        let (read, is_full) = state.with_offset(&self.replica.catalog, name, |table, committed| {
            (table.claim(name, committed, order, max, wall_ms()), table.is_full())
        });
        if read == Read::Full && is_full {
            FULL.log(|_| {
                let largest = state.in_flight().into_iter().max_by_key(|it| it.2);
                let advice = "let that group acknowledge, reset its offsets, or delete it with them";
                tracing::warn!(
                    most = ?largest,
                    advice,
                    "too many popped messages are not acknowledged: no group gets more"
                );
            });
        }
        read
    }

    /// Messages that a pop of this queue would still read.
    pub(crate) fn unpopped(&self, name: &GroupQueue, order: &PopOrder) -> i64 {
        let replica = &self.replica;
        let Some((min, end)) = replica.queues.get(&name.topic, name.queue_id).bounds() else { return 0 };
        let next = match self.state() {
            Some(state) => {
                state.with_offset(&replica.catalog, name, |table, committed| table.next(name, order).or(committed))
            }
            None => replica.catalog.offset(&name.group, &name.topic, name.queue_id),
        };
        (end - next.unwrap_or(min).max(min)).max(0)
    }

    /// See [`PopTable::sweep`].
    pub(crate) async fn sweep_regularly(&self, stop: CancellationToken) {
        let replica = &self.replica;
        while stop.run_until_cancelled(tokio::time::sleep(SWEEP_INTERVAL)).await.is_some() {
            let Some(state) = self.state() else { continue };
            let queues = state.table.lock().queues();
            for part in queues.chunks(1_000) {
                for name in part {
                    let first = replica.queues.get(&name.topic, name.queue_id).bounds().map_or(0, |it| it.0);
                    let expired = state.with_offset(&replica.catalog, name, |table, committed| {
                        let before = table.in_flight_in(name);
                        table.sweep(name, committed, first);
                        committed.map(|from| from..from + (before - table.in_flight_in(name)) as i64)
                    });
                    // Only their number is known, and that they begin at the group's offset.
                    if let Some(Range { start, end }) = expired {
                        self.groups
                            .skip_gaps(name, &replica.queues.get(&name.topic, name.queue_id).gaps_before(start, end));
                    }
                }
                tokio::task::yield_now().await;
            }
        }
    }
}

/// The task that redelivers. Its progress is in the table of pops, which [`Pops::load`] loads.
#[derive(Default)]
pub(crate) struct Redelivery;

impl Delivery for Redelivery {
    type Feature = Pops;
    type Master = Master;
    const NEEDS_COMPLETE_QUEUES: bool = false;
    const IS_HANDED_OVER: bool = true;

    async fn round(&mut self, pops: &Arc<Pops>, master: &Arc<Master>) -> Duration {
        let Some(state) = master.state.load_full() else { return MAX_PAUSE };
        redelivery::round(pops, &master.mastership, &state).await.min(MAX_PAUSE)
    }

    async fn woken(pops: &Pops) {
        pops.held.earlier.notified().await;
    }
}
