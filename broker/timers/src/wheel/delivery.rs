//! Appends timers that are due to their real topics.

use super::message::recalled_key;
use super::schedule::RankedOffset;
use super::schedule::ended::{SentProperties, TimerId};
use super::{Counts, ERRORS, TimerError, publish, queue};
use crate::due::{deliver, with_scheduled};
use crate::{Master, Timers};
use node::clock::wall_ms;
use proto::message::Record;
use proto::properties;
use proto::timer::{TimerKind, TimerRank};
use queues::{AppendError, Appends, Replica};
use std::sync::Arc;

/// Bytes after which a batch ends.
const BATCH_BYTES: usize = 4 << 20;

/// The timers that are delivered together.
#[derive(Default)]
struct Batch {
    appends: Appends,
    bytes: usize,
    /// The number of timers that were delivered, or need not be.
    ended: usize,
    counts: Counts,
    error: Option<AppendError>,
}

/// Delivers timers that are due, and waits until they are confirmed.
pub(super) async fn deliver_all(
    timers: &Arc<Timers>,
    master: &Arc<Master>,
    due: Vec<RankedOffset>,
) -> Result<(), TimerError> {
    // Old messages come from the disk.
    let (appending, held) = (timers.replica.clone(), master.clone());
    let appended = node::task::blocking(move || (append_all(&appending, &held, &due), due)).await;
    let Ok((batch, due)) = appended else { return Err(TimerError::Deposed) };
    if !master.mastership.writer.all_confirmed(&batch.appends).await {
        return Err(TimerError::Deposed);
    }
    let (ended, left) = due.split_at(batch.ended);
    {
        let mut schedule = master.schedule.lock();
        ended.last().into_iter().for_each(|last| schedule.delivered(*last));
        schedule.give_back(left);
    }
    publish(&timers.replica.catalog, master, &Counts::default(), &batch.counts);
    batch.error.map_or(Ok(()), |error| Err(error.into()))
}

fn append_all(replica: &Replica, master: &Master, due: &[RankedOffset]) -> Batch {
    let mut batch = Batch::default();
    for ranked in due {
        if batch.bytes >= BATCH_BYTES {
            break;
        }
        if let Err(error) = append(replica, master, *ranked, &mut batch) {
            batch.error = Some(error);
            break;
        }
        batch.ended += 1;
    }
    batch
}

fn append(
    replica: &Replica,
    master: &Master,
    (rank, offset): RankedOffset,
    batch: &mut Batch,
) -> Result<(), AppendError> {
    let entries = queue(replica).local_entries(offset, 1);
    let entry = entries.map_err(|error| AppendError::NotNow(error.to_string()))?.into_iter().next();
    if let Some(entry) = entry.filter(|it| !it.is_pre_blank()) {
        with_scheduled(queue(replica), offset, &entry, |timer| end(replica, master, rank, timer, batch))?;
    }
    Ok(())
}

/// Appends a timer to its real topic, unless it was recalled or a copy was delivered.
fn end(
    replica: &Replica,
    master: &Master,
    rank: TimerRank,
    timer: &Record<'_>,
    batch: &mut Batch,
) -> Result<(), AppendError> {
    let property = |name| properties::get(timer.properties, name);
    let schedule = || master.schedule.lock();
    if let Some(recalled) = property(properties::TIMER_DELETE_UNIQUE_KEY) {
        let topic = property(properties::REAL_TOPIC).unwrap_or_default();
        if schedule().ended.is_full() {
            ERRORS.log(|_| tracing::error!(topic, "too many timers of one second are recalled: some are delivered"));
        }
        schedule().ended.recall(&recalled_key(topic, recalled), rank.due());
        return Ok(());
    }
    let id = property(properties::UNIQ_KEY).map(|unique_key| TimerId {
        topic: property(properties::REAL_TOPIC).unwrap_or_default(),
        queue_id: property(properties::REAL_QUEUE_ID).unwrap_or_default(),
        unique_key,
        due: rank.due(),
        born: timer.born_timestamp,
        flag: timer.flag,
        properties: SentProperties(timer.properties),
        body_crc: timer.body_crc,
    });
    match id.and_then(|id| schedule().ended.why(&id)) {
        // The copy was counted.
        Some(TimerKind::Copy) => return Ok(()),
        Some(_) => {}
        None => {
            if let Some(append) = deliver(replica, &master.mastership.writer, timer)? {
                batch.appends.add(append);
                batch.bytes += timer.size;
                replica.metrics.timer_delivered(wall_ms().saturating_sub(rank.due()));
            }
            if let (TimerKind::Copy, Some(id)) = (rank.kind(), id) {
                schedule().ended.copy_delivered(&id);
            }
        }
    }
    batch.counts.count(Some(timer));
    Ok(())
}
