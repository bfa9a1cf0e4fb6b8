//! Pop consumption: consumers take messages without owning queues. The master remembers which messages are in flight,
//! and delivers again what is not acknowledged in time. Begin with [`queue`], then [`run`]; `consume/pop` has the pops.
//!
//! ```text
//! POP_MESSAGE ──▶ in flight ──ACK_MESSAGE──▶ done
//!                     │ invisible time over
//!                     └──▶ copy in %RETRY%group_topic, confirmed ──▶ done
//! ```
//! A group's committed offset is the lowest message that is not done. Slaves get it together with what is in flight
//! above it (S13), so a new master goes on where the last one has stopped.

mod checkpoints;
mod message;
pub(crate) mod pops;
pub(crate) mod queue;
mod redelivery;
pub(crate) mod revive;
pub(crate) mod table;
pub(crate) mod waiting_pops;

pub(crate) use message::{is_of_other_group, with_handle};

use super::runner::{self, Kind};
use crate::broker::Broker;
use crate::mastership::Mastership;
use crate::trace::reads::Reader;
use catalog::Progress;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use pops::Pops;
use proto::body::SkipReason;
use proto::body::TopicConfig;
use proto::light_queue;
use proto::pop::RetryVersion;
use proto::release::{LOWEST_VERSION, RETRY_OWNER_FORMAT};
use queue::PopOrder;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use table::{GroupQueue, PopTable, Read};
use tokio_util::sync::CancellationToken;

/// Longest pause between two looks at the messages in flight. The wall clock may be set meanwhile.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
/// Time between two searches for messages in flight that will never come again.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

static FULL: LogLimiter = LogLimiter::new();

impl Broker {
    /// From now on this master serves pops.
    pub fn load_pops(&self, mastership: &Mastership) {
        // Under the lock of the progress, so that a reset either is in the table or finds it.
        self.catalog.read(|progress| {
            let queues = progress.offsets().popped().map(|(topic, group, queue_id, committed, popped)| {
                (GroupQueue { topic: topic.into(), group: group.into(), queue_id }, committed, popped.clone())
            });
            mastership.pops.store(Some(Arc::new(Pops {
                table: PopTable::restored(queues).into(),
                began_ms: wall_ms(),
                held: self.held_pops.clone(),
                tables: mastership.tables.clone(),
            })));
        });
        mastership.pops_loaded.notify_waiters();
        self.held_pops.wake_all();
        self.held_pops.earlier.notify_one();
    }

    /// The messages in flight, if this replica serves pops.
    pub fn pops(&self) -> Option<Arc<Pops>> {
        self.mastership()?.pops.load_full()
    }

    pub fn serves_pops(&self) -> bool {
        self.pops().is_some()
    }

    /// Moves a group for an operator. It pops from its new offset on.
    pub fn reset_offset(&self, name: &GroupQueue, offset: i64) {
        let (min, _) = self.queues.get(&name.topic, name.queue_id).bounds().unwrap_or_default();
        self.skip(name, min..offset, SkipReason::Reset);
        let GroupQueue { topic, group, queue_id } = name;
        let committed = self.catalog.offset(group, topic, *queue_id).unwrap_or(offset);
        let fetched_to = self.statistics.fetched.last_read(topic, group, *queue_id).map_or(committed, |it| it.end);
        self.reads.reset(Reader { group, topic, queue_id: *queue_id }, committed..offset, fetched_to);
        let mastership = self.mastership();
        let reset = |progress: &mut Progress| progress.reset(&name.group, &name.topic, name.queue_id, offset);
        let loaded = self.catalog.edit(|progress| {
            let pops = mastership.and_then(|mastership| mastership.pops.load_full());
            if pops.is_none() {
                reset(progress);
            }
            pops
        });
        let Some(pops) = loaded else { return };
        // `Pops::record` must not come in between, because it would store the old progress again.
        pops.with_table(|table| {
            self.catalog.edit(reset);
            table.reset(name, offset);
        });
    }

    /// Forgets for an operator how far a group has read a topic, its lite topics and its retries of pops.
    pub fn delete_offsets(&self, group: &str, topic: &str) {
        let retries = retry_topics(self, group, topic);
        let is_gone =
            |it: &str| it == topic || light_queue::is_of_parent(it, topic) || retries.iter().any(|own| own == it);
        for topic in self.catalog.topics_of(group).into_iter().filter(|it| is_gone(it)) {
            for queue_id in self.queues.ids(&topic) {
                let (min, end) = self.queues.get(&topic, queue_id).bounds().unwrap_or_default();
                let queue = GroupQueue { topic: topic.as_str().into(), group: group.into(), queue_id };
                self.skip(&queue, min..end, SkipReason::Reset);
            }
        }
        // The table of pops forgets a queue without an offset at its next use or sweep.
        self.catalog.edit(|progress| progress.remove(|of_topic, of_group| of_group == group && is_gone(of_topic)));
    }

    /// Messages of a queue that a group has popped and not acknowledged.
    pub fn in_flight_in(&self, group: &str, topic: &str, queue_id: i32) -> usize {
        let name = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
        self.pops().map_or(0, |it| it.table.lock().in_flight_in(&name))
    }

    /// See [`PopTable::claim`].
    pub(crate) fn claim_pop(&self, pops: &Pops, name: &GroupQueue, order: &PopOrder) -> Read {
        let config = self.live();
        let most = if config.enable_pop_message_threshold { config.pop_inflight_message_threshold } else { usize::MAX };
        let (read, is_full) = pops.with_offset(&self.catalog, name, |table, committed| {
            (table.claim(name, committed, order, most, wall_ms()), table.is_full())
        });
        if read == Read::Full && is_full {
            FULL.log(|_| {
                let most = pops.in_flight().into_iter().max_by_key(|it| it.2);
                let advice = "let that group acknowledge, reset its offsets, or delete it with them";
                tracing::warn!(?most, advice, "too many popped messages are not acknowledged: no group gets more");
            });
        }
        read
    }

    /// Messages that a pop of this queue would still read.
    pub(crate) fn unpopped(&self, name: &GroupQueue, order: &PopOrder) -> i64 {
        let Some((min, end)) = self.queues.get(&name.topic, name.queue_id).bounds() else { return 0 };
        let next = match self.pops() {
            Some(pops) => {
                pops.with_offset(&self.catalog, name, |table, committed| table.next(name, order).or(committed))
            }
            None => self.catalog.offset(&name.group, &name.topic, name.queue_id),
        };
        (end - next.unwrap_or(min).max(min)).max(0)
    }
}

/// The names that a group's retry topic for `topic` may have, the one for new copies first.
pub(crate) fn retry_topics(broker: &Broker, group: &str, topic: &str) -> Vec<String> {
    let of_pops = |preferred| catalog::retry_topics::of_pops(&broker.catalog.settings(), group, topic, preferred);
    match (broker.config.enable_retry_topic_v2, broker.config.retrieve_message_from_pop_retry_topic_v1) {
        (false, _) if has_retry_owners(broker) => of_pops(RetryVersion::V1),
        (false, _) => vec![proto::pop::retry_topic(group, topic, RetryVersion::V1)],
        (true, false) => vec![proto::pop::retry_topic(group, topic, RetryVersion::V2)],
        (true, true) => of_pops(RetryVersion::V2),
    }
}

/// False while a replica of the last release may take over, which reads only the name with `_`.
fn has_retry_owners(broker: &Broker) -> bool {
    !(LOWEST_VERSION..RETRY_OWNER_FORMAT).contains(&*broker.replication.format_version().borrow())
}

/// The settings of a new retry or dead-letter topic of a group.
pub(crate) fn created_for(broker: &Broker, group: &str, name: String, queues: i32) -> TopicConfig {
    match has_retry_owners(broker) {
        true => catalog::retry_topics::created_for(group, name, queues),
        false => catalog::topics::derived(name, queues),
    }
}

/// Its progress is in the table of pops, which [`Broker::load_pops`] loads.
#[derive(Default)]
struct Redelivery;

/// Delivers again what is not acknowledged in time, while this replica is the master or acts for it.
pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    runner::run::<Redelivery>(broker, stop).await;
}

impl Kind for Redelivery {
    const NEEDS_COMPLETE_QUEUES: bool = false;
    const IS_HANDED_OVER: bool = true;

    async fn round(&mut self, broker: &Arc<Broker>, mastership: &Arc<Mastership>) -> Duration {
        let Some(pops) = mastership.pops.load_full() else { return LONGEST_PAUSE };
        redelivery::round(broker, &pops).await.min(LONGEST_PAUSE)
    }

    async fn woken(broker: &Broker) {
        broker.held_pops.earlier.notified().await;
    }
}

/// See [`PopTable::sweep`].
pub(crate) async fn sweep(broker: Arc<Broker>, stop: CancellationToken) {
    while stop.run_until_cancelled(tokio::time::sleep(SWEEP_INTERVAL)).await.is_some() {
        let Some(pops) = broker.pops() else { continue };
        let queues = pops.table.lock().queues();
        for part in queues.chunks(1_000) {
            for name in part {
                let first = broker.queues.get(&name.topic, name.queue_id).bounds().map_or(0, |it| it.0);
                let expired = pops.with_offset(&broker.catalog, name, |table, committed| {
                    let before = table.in_flight_in(name);
                    table.sweep(name, committed, first);
                    committed.map(|from| from..from + (before - table.in_flight_in(name)) as i64)
                });
                // Only their number is known, and that they begin at the group's offset.
                if let Some(Range { start, end }) = expired {
                    broker.skip_gaps(name, &broker.queues.get(&name.topic, name.queue_id).gaps_before(start, end));
                }
            }
            tokio::task::yield_now().await;
        }
    }
}
