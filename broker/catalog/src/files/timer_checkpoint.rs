//! The progress of timers in RocketMQ's form. Its brokers keep it in the file `config/timercheck`, and their slaves ask
//! for it.
//!
//! Baton keeps the progress in `delayOffset.json`. It writes the other file, too, so that a RocketMQ broker can open
//! the store. It reads that file if a RocketMQ broker had the store before.

use crate::files::json_file::{self, FileError};
use crate::progress::delays::DelayTable;
use proto::body::TimerProgress;
use proto::timer::{TimerCheckpoint, TimerRank};
use std::path::Path;

const FILE: &str = "timercheck";

/// RocketMQ's brokers deliver the timers of a second together.
pub fn whole_second(ms: i64) -> i64 {
    ms - ms.rem_euclid(1000)
}

pub fn of(delays: &DelayTable) -> TimerCheckpoint {
    let timers = delays.timers();
    TimerCheckpoint {
        last_read_ms: whole_second(timers.delivered.0.due()),
        log_flushed: 0,
        queue_offset: timers.first_open.unwrap_or(0),
        master_queue_offset: timers.read_to,
        version: delays.version,
    }
}

/// What a RocketMQ broker has delivered. It does not tell which timer is the first one that waits.
pub fn progress(checkpoint: &TimerCheckpoint) -> TimerProgress {
    let delivered = (TimerRank::before(checkpoint.last_read_ms), i64::MAX);
    TimerProgress { delivered, read_to: checkpoint.master_queue_offset, ..TimerProgress::default() }
}

/// Reads the file. `None` if no broker has written it.
pub fn load(folder: &Path) -> Option<TimerProgress> {
    let path = folder.join(FILE);
    let bytes = std::fs::read(&path).ok()?;
    let checkpoint = TimerCheckpoint::decode(&bytes);
    if checkpoint.is_none() {
        let effect = "timers that were due in the last days are delivered again";
        tracing::warn!(path = %path.display(), effect, "the checkpoint of the timers is damaged");
    }
    checkpoint.as_ref().map(progress)
}

pub fn save(folder: &Path, checkpoint: &TimerCheckpoint) -> Result<(), FileError> {
    json_file::write(&folder.join(FILE), &checkpoint.encode())
}
