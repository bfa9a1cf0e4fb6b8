//! Timers: messages that are delivered at the millisecond that their producers have chosen. Begin with [`Reading`],
//! which delivers them while this replica is the master.
//!
//! ```text
//! send, TIMER_DELIVER_MS ──▶ rmq_sys_wheel_timer ──due──▶ the real topic ──confirmed──▶ delayOffset.json, slaves
//! ```
//! The topic is RocketMQ's, so a RocketMQ broker can take over, and the reverse. There is no other index than the
//! topic's queue, whose entries say when their messages are due. [`schedule`] decides what is to be done.
//!
//! A timer whose message the log would lose before it is due is appended to the topic again.

mod advance;
mod delivery;
pub(crate) mod message;
pub(crate) mod schedule;

use crate::{Master, Timers};
use advance::{advance, remove_wheel};
use catalog::Catalog;
use catalog::json_file::FileError;
use delivery::deliver_all;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::body::TimerProgress;
use proto::message::Record;
use proto::properties;
use proto::queue_entry::QueueEntry;
use proto::timer::{TimerKind, TimerRank};
use proto::topic::TIMER_TOPIC;
use queues::{AppendError, Delivery, LogOffset, Queue, RETRY, Replica, StoreError};
use schedule::Progress;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Time between two attempts to move on the offset from which a successor reads.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Timers that are delivered together, and entries that are read together.
const BATCH: usize = 1024;

static ERRORS: LogLimiter = LogLimiter::new();

/// The progress of the task in a mastership.
#[derive(Default)]
pub(crate) struct Reading {
    /// Whether the schedule knows what the last master has delivered.
    has_begun: bool,
    /// Whether the published progress is this mastership's own.
    has_published: bool,
    /// Whether the queue was read to its end. Before that, a recall may be unread.
    has_read_all: bool,
    /// Timers from this queue offset on are not in the published number of scheduled timers yet.
    uncounted: i64,
    /// When to call `advance` again; `None` before the first time.
    advance_at: Option<Instant>,
    /// Whether RocketMQ's index of timers is gone.
    has_removed_wheel: bool,
}

#[derive(Debug, thiserror::Error)]
enum TimerError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the mastership has ended")]
    Deposed,
}

impl Delivery for Reading {
    type Feature = Timers;
    type Master = Master;
    const NEEDS_COMPLETE_QUEUES: bool = true;
    const IS_HANDED_OVER: bool = true;

    async fn round(&mut self, timers: &Arc<Timers>, master: &Arc<Master>) -> Duration {
        if !self.has_begun {
            self.begin(&timers.replica, master);
        }
        let pause = round(timers, master, self).await.unwrap_or_else(|error| {
            // Timers that were taken from the schedule may not be delivered. So the task begins again from the progress
            // that it last published.
            self.has_begun &= !matches!(error, TimerError::Deposed);
            log(&error);
            RETRY
        });
        if pause.is_zero() {
            // Even the shortest sleep lasts until the next millisecond.
            tokio::task::yield_now().await;
            timers.timer_arrived.notify_one();
        }
        pause
    }

    async fn woken(timers: &Timers) {
        timers.timer_arrived.notified().await;
    }
}

impl Timers {
    /// The time before which all timers are delivered. `None` unless this replica delivers them.
    pub fn delivered_before(&self, now: i64) -> Option<i64> {
        self.master.get()?.schedule.lock().delivered_before(now)
    }
}

/// The only queue of the timer topic.
fn queue(replica: &Replica) -> Queue<'_> {
    replica.queues.get(TIMER_TOPIC, 0)
}

fn log(error: &TimerError) {
    ERRORS.log(|_| tracing::warn!(%error, "timers wait until the broker can go on with them"));
}

impl Reading {
    /// Goes on where the last master has stopped. `delayOffset.json`, which slaves copy, says where that is.
    fn begin(&mut self, replica: &Replica, master: &Master) {
        let known = replica.catalog.timers(|timers| timers.clone());
        // Only the progress of an earlier mastership can be beyond timers that this one has appended.
        let resume_at = |known: Option<i64>| match known {
            Some(own) if self.has_published => own.max(replica.resume_at(TIMER_TOPIC, 0, None)),
            _ => replica.resume_at(TIMER_TOPIC, 0, known),
        };
        let read_to = resume_at(Some(known.read_to));
        let first_open = resume_at(known.first_open).min(read_to);
        let ahead = known.ahead.map(|(delivered, to)| (delivered, to.min(read_to)));
        let progress = Progress { delivered: known.delivered, read_to, first_open, ahead };
        master.schedule.lock().begin(progress);
        publish(&replica.catalog, master, &Counts::default(), &Counts::default());
        (self.uncounted, self.has_read_all, self.has_begun, self.has_published) = (read_to, false, true, true);
    }
}

/// Reads new entries of the queue, delivers the timers that are due, and moves on the offset from which a successor
/// reads. Returns the pause before the next call.
async fn round(timers: &Arc<Timers>, master: &Arc<Master>, reading: &mut Reading) -> Result<Duration, TimerError> {
    let is_end = read_on(timers, master, reading).await?;
    reading.has_read_all |= is_end;
    let due = match reading.has_read_all {
        true => master.schedule.lock().take_due(wall_ms(), BATCH),
        false => Vec::new(),
    };
    let (has_due, delivered) = (!due.is_empty(), due.len());
    let delivery = if has_due { deliver_all(timers, master, due).await } else { Ok(()) };
    // Advance after other errors. On a full disk that lets the log's files with delivered timers expire.
    if matches!(delivery, Err(TimerError::Deposed)) {
        return Err(TimerError::Deposed);
    }
    if !timers.replica.is_master() {
        // A slave that acts for its master appends no timer again.
        reading.advance_at = Some(Instant::now() + ADVANCE_INTERVAL);
    } else if has_due || reading.advance_at <= Some(Instant::now()) {
        let advanced = advance(timers, master, delivered).await;
        let has_more = matches!(advanced, Ok(false));
        reading.advance_at = Some(Instant::now() + if has_more { Duration::ZERO } else { ADVANCE_INTERVAL });
        match advanced {
            // Without its index a RocketMQ broker reads from the first scheduled timer on. That offset is known now.
            Ok(true) if !reading.has_removed_wheel => match remove_wheel(&timers.replica).await {
                Ok(()) => reading.has_removed_wheel = true,
                Err(error) => log(&error),
            },
            Ok(_) => {}
            Err(TimerError::Deposed) => return Err(TimerError::Deposed),
            // Timers that are due do not wait for a timer that cannot be moved.
            Err(error) => log(&error),
        }
    }
    delivery.map(|()| if is_end && !has_due { pause(master, reading) } else { Duration::ZERO })
}

/// The time until the next timer is due. While timers wait, it ends when it is time to advance.
fn pause(master: &Master, reading: &Reading) -> Duration {
    let mut schedule = master.schedule.lock();
    let Progress { read_to, first_open, .. } = schedule.progress();
    let due = schedule.next_due().map(|due| Duration::from_millis(due.saturating_sub(wall_ms()).max(0) as u64));
    let advance = reading.advance_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(Instant::now()));
    let max_pause = if first_open < read_to { advance } else { Duration::MAX };
    due.unwrap_or(max_pause).min(max_pause)
}

/// Reads a part of the queue's new entries, and a part of those that are to be read again. Returns whether none are
/// left of those that were there when the call began.
async fn read_on(timers: &Arc<Timers>, master: &Master, reading: &mut Reading) -> Result<bool, TimerError> {
    let (min, end) = queue(&timers.replica).bounds().unwrap_or_default();
    let (again, next) = {
        let mut schedule = master.schedule.lock();
        (schedule.again(min), schedule.next(min))
    };
    let has_new = read_part(timers, master, reading, next..end).await?;
    let has_old = read_part(timers, master, reading, again).await?;
    publish(&timers.replica.catalog, master, &Counts::default(), &Counts::default());
    Ok(has_new && has_old)
}

/// Gives the first entries of these offsets to the schedule. Returns whether none are left.
async fn read_part(
    timers: &Arc<Timers>,
    master: &Master,
    reading: &mut Reading,
    offsets: Range<i64>,
) -> Result<bool, TimerError> {
    if offsets.is_empty() {
        return Ok(true);
    }
    let from = offsets.start;
    let entries = queue(&timers.replica).local_entries(from, (offsets.end - from).min(BATCH as i64))?;
    let to = from + entries.len() as i64;
    let (reader, uncounted) = (timers.replica.clone(), reading.uncounted);
    // Old messages come from the disk.
    let read = node::task::blocking(move || read(&reader, from, &entries, uncounted)).await;
    let Ok(read) = read else { return Err(TimerError::Deposed) };
    let (ranks, arrived) = read?;
    reading.uncounted = uncounted.max(to);
    {
        let mut schedule = master.schedule.lock();
        ranks.into_iter().zip(from..).for_each(|ranked| schedule.on_entry(ranked));
    }
    publish(&timers.replica.catalog, master, &arrived, &Counts::default());
    Ok(to == from || to >= offsets.end)
}

/// The ranks of these entries, and the number of timers from the queue offset `uncounted` on.
fn read(
    replica: &Replica,
    from: i64,
    entries: &[QueueEntry],
    uncounted: i64,
) -> Result<(Vec<TimerRank>, Counts), StoreError> {
    let (mut ranks, mut arrived) = (Vec::with_capacity(entries.len()), Counts::default());
    for (offset, entry) in (from..).zip(entries) {
        let rank = rank(replica, entry)?;
        if offset >= uncounted && rank.kind() == TimerKind::Timer {
            let record = replica.log.intact_record_at(LogOffset::of_entry(entry))?;
            arrived.count(record.as_deref().and_then(|bytes| Record::decode(bytes).ok()).as_ref());
        }
        ranks.push(rank);
    }
    Ok((ranks, arrived))
}

/// The rank of a timer: when it is due, and of what kind it is. If a RocketMQ broker has written the entry, only the
/// message says this. If nobody can read that message, it is due at once, and skipped.
fn rank(replica: &Replica, entry: &QueueEntry) -> Result<TimerRank, StoreError> {
    if let Some(rank) = TimerRank::from_tags_code(entry.tags_code) {
        return Ok(rank);
    }
    let record = if entry.is_pre_blank() { None } else { replica.log.intact_record_at(LogOffset::of_entry(entry))? };
    let record = record.as_deref().and_then(|bytes| Record::decode(bytes).ok());
    Ok(record.and_then(|record| TimerRank::of_message(record.properties)).unwrap_or_default())
}

/// Timers and their bytes, for each real topic.
#[derive(Default)]
struct Counts(BTreeMap<String, (u64, u64)>);

impl Counts {
    fn count(&mut self, timer: Option<&Record<'_>>) {
        if let Some(timer) = timer
            && let Some(topic) = properties::get(timer.properties, properties::REAL_TOPIC)
        {
            let (count, bytes) = self.0.entry(topic.to_owned()).or_default();
            (*count, *bytes) = (*count + 1, *bytes + timer.size as u64);
        }
    }
}

/// Lets the slaves know how far the timers are delivered and how many wait, if that has changed. Does nothing before
/// the first timer.
fn publish(catalog: &Catalog, master: &Master, arrived: &Counts, ended: &Counts) {
    let Progress { delivered, read_to, first_open, ahead } = master.schedule.lock().progress();
    let known =
        catalog.timers(|timers| TimerProgress { waiting: BTreeMap::new(), waiting_bytes: BTreeMap::new(), ..*timers });
    let was = (known.delivered, known.read_to, known.first_open, known.ahead);
    let is_same = was == (delivered, read_to, Some(first_open), ahead);
    if (is_same && arrived.0.is_empty() && ended.0.is_empty()) || (known.read_to, read_to) == (0, 0) {
        return;
    }
    let change = |timers: &mut TimerProgress| {
        (timers.delivered, timers.read_to) = (delivered, read_to);
        (timers.first_open, timers.ahead) = (Some(first_open), ahead);
        for (topic, (count, bytes)) in &arrived.0 {
            *timers.waiting.entry(topic.clone()).or_default() += count;
            *timers.waiting_bytes.entry(topic.clone()).or_default() += bytes;
        }
        for (topic, (count, bytes)) in &ended.0 {
            for (table, ended) in [(&mut timers.waiting, count), (&mut timers.waiting_bytes, bytes)] {
                table.get_mut(topic).into_iter().for_each(|waiting| *waiting = waiting.saturating_sub(*ended));
            }
        }
        timers.waiting.retain(|_, count| *count > 0);
        timers.waiting_bytes.retain(|topic, _| timers.waiting.contains_key(topic));
    };
    catalog.edit(|progress| progress.change_timers(change));
}
