//! Moves on the offset of the timer topic's queue from which a successor has to read, and which the log has to keep.

use super::schedule::RankedOffset;
use super::{Counts, TimerError, message, publish, queue, rank};
use crate::due::with_scheduled;
use crate::orphans::marked_copy;
use crate::{Master, Timers};
use catalog::json_file::FileError;
use catalog::timer_checkpoint;
use config::disk_space;
use node::clock::wall_ms;
use proto::body::TimerProgress;
use proto::queue_entry::QueueEntry;
use queues::{AppendError, Appends, LogOffset, Replica, log_position};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::{self, Relaxed};

/// Entries that a step reads, besides those just delivered. Mostly it finds a timer that waits among the first ones.
const BATCH: i64 = 64;
/// Bytes of moved timers after which a step ends.
const BATCH_BYTES: usize = 4 << 20;

/// RocketMQ's slaves look at a timer of more than two days again after 24 h, but a new master only at what is due from
/// then on. A copy of each such timer has to be in the log before.
const ROCKETMQ_STAY_H: u64 = 23;

/// How far a step has come.
struct Passed {
    /// Every timer below this queue offset is delivered, or moved by `moved`.
    to: i64,
    moved: Appends,
    /// False if there is more to do.
    ended: Result<bool, TimerError>,
}

/// How long timers may stay in their positions of the log.
struct Stay {
    max_stay_ms: i64,
    /// Timers below this position have to leave now.
    leave_below: LogOffset,
}

impl Timers {
    /// The position in the log of the first timer that waits. Everything behind it has to be kept.
    pub fn first_timer_position(&self) -> LogOffset {
        let replica = &self.replica;
        let TimerProgress { first_open, read_to, .. } = replica.catalog.timers(TimerProgress::clone);
        // A replica that still copies has no progress yet. A RocketMQ master names no first timer: it moves old ones.
        let is_unknown = read_to == 0 && !self.has_rocketmqs_progress.load(Ordering::Relaxed);
        first_open.or(is_unknown.then_some(0)).map_or(LogOffset::MAX, |offset| {
            log_position(queue(replica).local_entries(within_queue(replica, offset), BATCH))
        })
    }
}

/// Moves on the offset from which a successor reads. Appends timers again that wait there for long. Returns false if
/// there is more to do.
pub(super) async fn advance(timers: &Arc<Timers>, master: &Arc<Master>, delivered: usize) -> Result<bool, TimerError> {
    let (passing, held) = (timers.clone(), master.clone());
    // Old messages come from the disk.
    let passed = node::task::blocking(move || pass_all(&passing, &held, BATCH + delivered as i64)).await;
    let Ok(Passed { to, moved, ended }) = passed else { return Err(TimerError::Deposed) };
    if !master.mastership.writer.all_confirmed(&moved).await {
        return Err(TimerError::Deposed);
    }
    {
        let mut schedule = master.schedule.lock();
        schedule.passed(to);
        schedule.forget_ended();
    }
    publish(&timers.replica.catalog, master, &Counts::default(), &Counts::default());
    ended
}

fn pass_all(timers: &Timers, master: &Master, max: i64) -> Passed {
    let first_open = master.schedule.lock().progress().first_open;
    let (mut to, mut moved) = (within_queue(&timers.replica, first_open), Appends::default());
    let ended = pass_some(timers, master, max, &mut to, &mut moved);
    Passed { to, moved, ended }
}

fn pass_some(
    timers: &Timers,
    master: &Master,
    max: i64,
    at: &mut i64,
    moved: &mut Appends,
) -> Result<bool, TimerError> {
    let replica = &timers.replica;
    let has_all = replica.log.dispatch_behind() <= 0;
    let entries = queue(replica).local_entries(*at, max)?;
    if has_all && entries.is_empty() && !replica.catalog.timers(|timers| timers.waiting.is_empty()) {
        // An unclean election has lost some messages.
        replica.catalog.edit(|progress| {
            progress.change_timers(|timers| (timers.waiting, timers.waiting_bytes) = Default::default())
        });
    }
    let (stay, mut bytes) = (Stay::now(timers), 0);
    for entry in &entries {
        let ranked = (rank(replica, entry)?, *at);
        let is_done = master.schedule.lock().is_done(ranked);
        if !is_done && !move_timer(replica, master, ranked, entry, &stay, moved)? {
            return Ok(true);
        }
        *at += 1;
        bytes += if is_done { 0 } else { entry.size.max(0) as usize };
        if bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(entries.is_empty())
}

impl Stay {
    fn now(timers: &Timers) -> Stay {
        let replica = &timers.replica;
        let reserved = replica.live().file_reserved_time.max(1);
        let hours = if timers.has_rocketmq.load(Relaxed) { reserved.min(ROCKETMQ_STAY_H) } else { reserved };
        let log = &replica.log;
        let leave_below = match disk_space::fullest(&replica.config).0.is_nearly_full(&replica.live()) {
            true => second_file(log.start()..log.end(), log.file_size()),
            false => LogOffset::ZERO,
        };
        Stay { max_stay_ms: i64::try_from(hours.saturating_mul(3_600_000)).unwrap_or(i64::MAX), leave_below }
    }
}

/// Where the log's second file begins; 0 if it has only one. A timer in the first file keeps that file on the disk. On
/// a full disk the timer could neither be moved nor delivered, so it has to leave while there is room.
fn second_file(log: Range<LogOffset>, file_size: u64) -> LogOffset {
    let second = log.start.plus(file_size);
    if second < log.end { second } else { LogOffset::ZERO }
}

/// Appends a scheduled timer to the timer topic again, if its message is old. Returns false if it stays.
fn move_timer(
    replica: &Replica,
    master: &Master,
    ranked: RankedOffset,
    entry: &QueueEntry,
    stay: &Stay,
    moved: &mut Appends,
) -> Result<bool, AppendError> {
    let max_stay_ms = if LogOffset::of_entry(entry) < stay.leave_below { 0 } else { stay.max_stay_ms };
    let waiting = replica.catalog.timers(|timers| timers.waiting.values().sum());
    let Some(stored) = queue(replica).local_time(ranked.1) else {
        // A timer that is lost for good must not keep the log until it is due.
        return Ok(matches!(queue(replica).local_record(ranked.1, entry), Ok(None)));
    };
    if !master.schedule.lock().has_to_move(ranked, stored, wall_ms(), max_stay_ms, waiting) {
        return Ok(false);
    }
    let has_moved = with_scheduled(queue(replica), ranked.1, entry, |timer| {
        match master.mastership.writer.append(&[marked_copy(replica, timer, message::moved(timer))?]) {
            Ok(append) => {
                moved.add(append);
                Ok(true)
            }
            // Its properties have no room for the mark of a copy. The log keeps it.
            Err(AppendError::Illegal(_)) => Ok(false),
            Err(not_now) => Err(not_now),
        }
    })?;
    Ok(has_moved.unwrap_or(true))
}

/// This queue offset, or the queue's first one if that is higher. A full disk may have cost the oldest timers.
fn within_queue(replica: &Replica, offset: i64) -> i64 {
    offset.max(queue(replica).first())
}

/// Removes the index of timers that a RocketMQ broker has left in this store. It knows nothing of what was delivered
/// since. Without it such a broker reads the topic's queue from the first timer on that waits.
pub(super) async fn remove_wheel(replica: &Replica) -> Result<(), TimerError> {
    let (root, checkpoint) =
        (replica.config.root(), replica.catalog.read(|progress| timer_checkpoint::of(progress.delays())));
    let removal = node::task::blocking(move || {
        let left: Vec<_> = std::fs::read_dir(&root).into_iter().flatten().flatten().map(|it| it.path()).collect();
        let left: Vec<_> = left.iter().filter(|path| is_wheel(path)).collect();
        if left.is_empty() {
            return Ok(());
        }
        timer_checkpoint::save(&root.join("config"), &checkpoint)?;
        for path in left {
            let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
            let what = "remove RocketMQ's index of timers";
            removed.map_err(|why| FileError::Io { path: path.display().to_string(), what, why: why.to_string() })?;
            tracing::info!(path = %path.display(), "removed RocketMQ's index of timers: it is out of date from now on");
        }
        Ok(())
    });
    removal.await.unwrap_or(Ok(())).map_err(TimerError::File)
}

fn is_wheel(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name == "timerlog" || name == "timerwheel" || name.starts_with("timerwheel.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_leave_the_first_file_only_if_there_is_another_one() {
        for (log, wanted) in [(0..99, 0), (0..100, 0), (0..101, 100), (300..1000, 400), (-1..0, 0)] {
            assert_eq!(second_file(LogOffset::new(log.start)..LogOffset::new(log.end), 100).get(), wanted, "{log:?}");
        }
    }
}
