//! Delivers delayed messages: the master appends the due messages of the delay topic to their real topics. Begin with
//! [`Levels`].
//!
//! ```text
//! send, DELAY=3 ──▶ SCHEDULE_TOPIC_XXXX queue 2 ──10 s──▶ the real topic ──confirmed──▶ delayOffset.json, slaves
//! ```
//! The queues of the delay topic have only confirmed messages (S3). A level's offset moves on only when the delivered
//! copies are confirmed too. A new master has the offsets of some 50 ms ago (S13), so a failover repeats some messages
//! and loses none.

mod level;
pub(crate) mod message;

use crate::due::{deliver, with_scheduled};

use crate::{Master, Timers};
use level::Next;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::queue_entry::QueueEntry;
use proto::topic::SCHEDULE_TOPIC;
use queues::{
    Append, AppendError, Appends, Delivery, LogOffset, Queue, QueueState, RETRY, Replica, Writer, log_position,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// Time between two scans of the queues, unless a message is due earlier. No level is shorter than a second, so a scan
/// finds every message before it is due.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of messages of one level that a scan delivers.
const BATCH: i64 = 256;
/// Bytes after which a scan leaves a level.
const BATCH_BYTES: usize = 4 << 20;

static DELIVERY_ERRORS: LogLimiter = LogLimiter::new();

/// What this replica has delivered since it became the master.
#[derive(Default)]
pub(crate) struct Levels {
    /// Levels of which this mastership has delivered messages.
    delivered: BTreeSet<i32>,
    /// The highest level that has a queue; `None` until the queues are complete. It may be above the configured levels,
    /// if there were more when the messages were sent.
    highest: Option<i32>,
}

impl Levels {
    fn highest(&mut self, replica: &Replica) -> i32 {
        if self.highest.is_none() && replica.has_caught_up() {
            let queues = replica.queues.local_queues().into_iter();
            self.highest =
                queues.filter(|(topic, _)| &**topic == SCHEDULE_TOPIC).map(|(_, id)| id + 1).max().or(Some(0));
        }
        self.highest.unwrap_or(0).max(replica.delay_levels.max())
    }
}

/// The messages that one scan has appended.
#[derive(Default)]
struct Batch {
    /// Each level with the offset up to which it is delivered once `appends` are confirmed.
    reached: Vec<(i32, i64)>,
    appends: Appends,
    messages: usize,
    /// Time until the next message is due.
    wait: Option<Duration>,
    /// Whether a message could not be appended.
    failed: bool,
}

impl Delivery for Levels {
    type Feature = Timers;
    type Master = Master;
    const NEEDS_COMPLETE_QUEUES: bool = false;
    const IS_HANDED_OVER: bool = true;

    /// Delivers the due messages of every level.
    async fn round(&mut self, timers: &Arc<Timers>, master: &Arc<Master>) -> Duration {
        let (replica, writer) = (&timers.replica, &master.mastership.writer);
        let levels = &replica.delay_levels;
        let mut batch = Batch::default();
        for level in 1..=self.highest(replica) {
            // Messages keep their due times if their level is no longer configured.
            let delay = if level > levels.max() { i64::MAX } else { levels.delay_ms(level) };
            // If this fails, the other levels go on: their messages do not wait for one that is being repaired.
            append_due(replica, writer, level, delay, self, &mut batch);
            tokio::task::yield_now().await;
        }
        if !writer.all_confirmed(&batch.appends).await {
            return RETRY;
        }
        replica.metrics.delivered(batch.messages);
        for (level, offset) in batch.reached {
            replica.catalog.edit(|progress| progress.delivered(level, offset));
            self.delivered.insert(level);
        }
        let max_pause = if batch.failed { RETRY } else { SCAN_INTERVAL };
        batch.wait.map_or(max_pause, |wait| wait.min(max_pause))
    }
}

/// The log offset of the first message that waits for its level. The log has to be kept from there on, because a level
/// may be longer than `fileReservedTime`.
pub fn first_delayed_position(replica: &Replica) -> LogOffset {
    let of_level = |queue_id: i32| {
        let queue = replica.queues.get(SCHEDULE_TOPIC, queue_id);
        let (min, _) = queue.bounds().unwrap_or_default();
        let delivered = replica.catalog.delay_offset(queue_id + 1);
        log_position(queue.local_entries(delivered.max(min), BATCH))
    };
    replica.queues.local_ids(SCHEDULE_TOPIC).into_iter().map(of_level).min().unwrap_or(LogOffset::MAX)
}

/// Appends the due messages of one level, in the order of its queue.
fn append_due(replica: &Replica, writer: &Writer, level: i32, delay: i64, own: &Levels, batch: &mut Batch) {
    let queue = replica.queues.get(SCHEDULE_TOPIC, level - 1);
    // Before the bounds: they are complete only if the queues were before.
    let queues = if replica.has_caught_up() { QueueState::Complete } else { QueueState::Growing };
    let bounds = queue.bounds();
    let at = replica.catalog.delay_offset(level);
    let unread = match own.delivered.contains(&level) {
        true => None,
        false => replica.first_appended(SCHEDULE_TOPIC, level - 1, at),
    };
    let from = match level::next(at, bounds, queues, unread) {
        Next::From(from) => from,
        Next::Clamp(end) => {
            tracing::warn!(level, at, end, "more of a delay level was delivered than its queue had; it was moved back");
            batch.wait = Some(Duration::ZERO);
            return replica.catalog.edit(|progress| progress.clamp_delay(level, end));
        }
        Next::Nothing => return,
    };
    let entries = match queue.local_entries(from, BATCH) {
        Ok(entries) => entries,
        Err(error) => return fail(batch, level, &error),
    };
    let (mut next, mut bytes, now) = (from, 0, wall_ms());
    for entry in entries {
        let wait = level::wait(now, entry.tags_code, delay, || queue.local_time(next));
        if wait > 0 && !entry.is_pre_blank() {
            batch.wait = Some(Duration::from_millis(wait).min(batch.wait.unwrap_or(Duration::MAX)));
            break;
        }
        match append(replica, writer, queue, next, &entry) {
            Ok(Some(append)) => {
                batch.appends.add(append);
                batch.messages += 1;
            }
            Ok(None) => {}
            Err(error) => {
                fail(batch, level, &error);
                break;
            }
        }
        next += 1;
        bytes += entry.size.max(0) as usize;
        // The queue may have more due messages, so the next scan follows at once.
        if bytes >= BATCH_BYTES || next == from + BATCH {
            batch.wait = Some(Duration::ZERO);
            break;
        }
    }
    if next > at {
        batch.reached.push((level, next));
    }
}

fn fail(batch: &mut Batch, level: i32, error: &dyn std::error::Error) {
    batch.failed = true;
    DELIVERY_ERRORS.log(|_| tracing::warn!(level, %error, "delayed messages wait until they can be delivered"));
}

/// Appends the message of one queue entry to its real topic. `None` if there is nothing to deliver.
fn append(
    replica: &Replica,
    writer: &Writer,
    queue: Queue<'_>,
    offset: i64,
    entry: &QueueEntry,
) -> Result<Option<Append>, AppendError> {
    if entry.is_pre_blank() {
        return Ok(None);
    }
    Ok(with_scheduled(queue, offset, entry, |message| deliver(replica, writer, message))?.flatten())
}
