//! Takes over what a RocketMQ master has popped. Its groups' offsets have run ahead of the messages in flight, which
//! only its records name ([`checkpoints`]).
//!
//! A new master reads all records that its predecessors have left, once. From then on these messages are in flight as
//! if this master had handed them out. The offsets of `CID_RMQ_SYS_REVIVE_GROUP` say how far the records are read. A
//! Baton master writes none, so its successor finds nothing new.

mod checkpoints;

use crate::Pops;
use crate::state::PopState;
use checkpoints::{OpenMessage, PopRecord, PopRecords, Unfinished};
use node::clock::wall_ms;
use proto::body::PopCheckPoint;
use proto::message::Record;
use proto::properties;
use proto::topic::{REVIVE_GROUP, TIMER_TOPIC, revive_topic};
use queues::{LogOffset, Replica, StoreError};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two polls at the revive topic.
const INTERVAL: Duration = Duration::from_secs(1);
/// The timer topic is read from so long ago. An older record is read when a timer has brought it to the revive topic.
const WINDOW_MS: i64 = 3 * 3_600_000;
/// Records of one tick of RocketMQ's timers come to the revive topic in any order.
const TICK_MS: i64 = 2_000;
/// Entries that are read at a time.
const BATCH: i64 = 1_024;
/// Records before the last finished one that are looked at, to find the other finished ones of the same tick.
const MAX_FINISHED: i64 = 20_000;

impl Pops {
    /// Reads the records once in each mastership, and what timers deliver later.
    pub(crate) async fn take_over_from_rocketmq(self: &Arc<Self>, stop: CancellationToken) {
        let mut done = Weak::new();
        while stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_some() {
            let Some(state) = self.state() else { continue };
            let (reading, present) = (self.clone(), Arc::downgrade(&state));
            let read = match done.ptr_eq(&present) {
                true => node::task::blocking(move || read_late_ones(&reading, &state)).await,
                false => node::task::blocking(move || take_over(&reading, &state)).await,
            };
            match read {
                Ok(Ok(())) => done = present,
                Ok(Err(error)) => tracing::warn!(%error, "what a RocketMQ master has popped is not taken over yet"),
                Err(error) => tracing::warn!(%error, "what a RocketMQ master has popped is not taken over yet"),
            }
        }
    }
}

/// A queue of the revive topic, and how far it is read.
struct ReviveQueue {
    id: i32,
    /// The last record that was handled, as RocketMQ counts; −1 if there is none.
    last: i64,
    end: i64,
    /// When the last handled record was due.
    last_due: i64,
}

/// Reads the records that a RocketMQ master has left in the revive topic and in the timer topic. Messages without an
/// acknowledgement are then in flight here, unless the mastership has ended meanwhile.
fn take_over(pops: &Pops, state: &Arc<PopState>) -> Result<(), StoreError> {
    let replica = &pops.replica;
    let topic = revive_topic(&replica.config.broker_cluster_name);
    let (mut records, mut queues) = (PopRecords::default(), BTreeMap::new());
    for mut queue in revive_queues(replica, &topic) {
        read(replica, &topic, queue.id, queue.last + 1, queue.end, &mut |kind, record| records.add(kind, record.body))?;
        read(replica, &topic, queue.id, queue.last, queue.last + 1, &mut |_, record| queue.last_due = due(record))?;
        let earlier = (queue.last - MAX_FINISHED).max(0);
        read(replica, &topic, queue.id, earlier, queue.last + 1, &mut |kind, record| {
            if kind == PopRecord::CheckPoint && due(record) >= queue.last_due - TICK_MS {
                records.add_finished(record.body);
            }
        })?;
        queues.insert(queue.id, queue);
    }
    let timers = unread_timers(replica);
    read(replica, TIMER_TOPIC, 0, timers.start, timers.end, &mut |kind, record| {
        let property = |name| properties::get(record.properties, name);
        let queue_id = property(properties::REAL_QUEUE_ID).and_then(|text| text.parse::<i32>().ok());
        let is_finished =
            queue_id.and_then(|id| queues.get(&id)).is_some_and(|queue| due(record) < queue.last_due - TICK_MS);
        if property(properties::REAL_TOPIC) == Some(&topic) && !is_finished && !is_late(kind, record.body) {
            records.add(kind, record.body);
        }
    })?;
    let is_still_master = pops.state().is_some_and(|present| Arc::ptr_eq(&present, state));
    if is_still_master {
        put_in_flight(pops, state, records);
        state.with_table(|it| it.end_take_over());
        for queue in queues.values().filter(|queue| queue.end > 0) {
            replica.catalog.edit(|progress| progress.commit(REVIVE_GROUP, &topic, queue.id, queue.end - 1));
        }
        if timers.end > 0 {
            replica.catalog.edit(|progress| progress.commit(REVIVE_GROUP, TIMER_TOPIC, 0, timers.end));
        }
    }
    Ok(())
}

/// Reads the records that timers have brought to the revive topic in this mastership. [`take_over`] has found nearly
/// all of them in the timer topic.
fn read_late_ones(pops: &Pops, state: &PopState) -> Result<(), StoreError> {
    let replica = &pops.replica;
    let topic = revive_topic(&replica.config.broker_cluster_name);
    for queue in revive_queues(replica, &topic).into_iter().filter(|queue| queue.last + 1 < queue.end) {
        let mut records = PopRecords::default();
        read(replica, &topic, queue.id, queue.last + 1, queue.end, &mut |kind, record| {
            if kind == PopRecord::Ack || is_late(kind, record.body) {
                records.add(kind, record.body);
            }
        })?;
        put_in_flight(pops, state, records);
        replica.catalog.edit(|progress| progress.commit(REVIVE_GROUP, &topic, queue.id, queue.end - 1));
    }
    // This master writes no records, so its successor need not read the timers of this time.
    let end = unread_timers(replica).end;
    if end > 0 {
        replica.catalog.edit(|progress| progress.commit(REVIVE_GROUP, TIMER_TOPIC, 0, end));
    }
    Ok(())
}

fn revive_queues(replica: &Replica, topic: &str) -> Vec<ReviveQueue> {
    let of_topic = replica.queues.local_queues().into_iter().filter(|queue| *queue.0 == *topic);
    let queue = |(_, id): (Arc<str>, i32)| {
        let (min, end) = replica.queues.get(topic, id).bounds().unwrap_or((0, 0));
        let last = replica.catalog.offset(REVIVE_GROUP, topic, id).unwrap_or(-1);
        ReviveQueue { id, last: last.clamp(min - 1, (end - 1).max(min - 1)), end, last_due: i64::MIN / 2 }
    };
    of_topic.map(queue).collect()
}

/// The part of the timer topic that may have records of a RocketMQ master.
fn unread_timers(replica: &Replica) -> std::ops::Range<i64> {
    let (min, end) = replica.queues.get(TIMER_TOPIC, 0).bounds().unwrap_or((0, 0));
    let read = replica.catalog.offset(REVIVE_GROUP, TIMER_TOPIC, 0).unwrap_or(min).clamp(min, end);
    let begin =
        if read < end { replica.queues.get(TIMER_TOPIC, 0).local_offset_by_time(wall_ms() - WINDOW_MS) } else { end };
    read.max(begin).min(end)..end
}

/// Calls `each` for the records of pops in a part of a queue.
fn read(
    replica: &Replica,
    topic: &str,
    queue_id: i32,
    from: i64,
    to: i64,
    each: &mut dyn FnMut(PopRecord, &Record<'_>),
) -> Result<(), StoreError> {
    let mut at = from;
    while at < to {
        let entries = replica.queues.get(topic, queue_id).local_entries(at, BATCH.min(to - at))?;
        if entries.is_empty() {
            return Ok(());
        }
        for entry in entries.iter().filter(|entry| !entry.is_pre_blank() && PopRecord::may_be(entry.tags_code)) {
            let record = replica.log.intact_record_at(LogOffset::of_entry(entry))?;
            let Some(record) = record.as_deref().and_then(|bytes| Record::decode(bytes).ok()) else { continue };
            let tags = properties::get(record.properties, properties::TAGS).unwrap_or_default();
            if let Some(kind) = PopRecord::tagged(tags) {
                each(kind, &record);
            }
        }
        at += entries.len() as i64;
    }
    Ok(())
}

/// When a timer brings a record to the revive topic.
fn due(record: &Record<'_>) -> i64 {
    let property = |name| properties::get(record.properties, name).and_then(|text| text.parse().ok());
    property(properties::TIMER_OUT_MS).or_else(|| property(properties::TIMER_DELIVER_MS)).unwrap_or(0)
}

/// Whether a checkpoint may be too old for the window: it waits for long, or no broker has run when it was due.
fn is_late(kind: PopRecord, body: &[u8]) -> bool {
    let is_old = |point: PopCheckPoint| point.invisible_time.max(wall_ms().saturating_sub(point.pop_time)) >= WINDOW_MS;
    kind == PopRecord::CheckPoint && proto::json::from_request(body).is_ok_and(is_old)
}

fn put_in_flight(pops: &Pops, state: &PopState, records: PopRecords) {
    let Unfinished { open, again_from } = records.unfinished();
    for (queue, from) in again_from {
        let committed = pops.replica.catalog.offset(&queue.group, &queue.topic, queue.queue_id);
        if let Some(from) = committed.map(|committed| committed.min(from)) {
            tracing::warn!(
                ?queue,
                from,
                "a RocketMQ master had too much in flight: the group pops these messages again"
            );
            pops.reset_offset(&queue, from);
        }
    }
    if open.is_empty() {
        return;
    }
    tracing::info!(messages = open.len(), "taken over from a RocketMQ master: popped and not acknowledged");
    for OpenMessage { queue, offset, message } in open {
        state.with_offset(&pops.replica.catalog, &queue, |table, committed| {
            if let Some(committed) = committed {
                table.take_over(&queue, committed, offset, message);
            }
        });
    }
    state.record();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_from_before_a_long_pause_counts_when_its_timer_brings_it() {
        let late = |age_ms: i64, invisible_time| {
            let checkpoint = PopCheckPoint { pop_time: wall_ms() - age_ms, invisible_time, ..Default::default() };
            is_late(PopRecord::CheckPoint, &proto::json::to_vec(&checkpoint))
        };
        assert_eq!([late(60_000, 60_000), late(0, WINDOW_MS), late(WINDOW_MS, 60_000)], [false, true, true]);
    }
}
