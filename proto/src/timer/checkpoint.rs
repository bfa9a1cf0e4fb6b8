//! How far a RocketMQ broker has come with its timers: the file `config/timercheck`, and the answer to
//! GET_TIMER_CHECK_POINT (60).
//!
//! ```text
//! offset  0             8            16            24                   32             40         48
//!         last_read_ms  log_flushed  queue_offset  master_queue_offset  state_version  timestamp  counter
//!         i64           i64          i64           i64                  i64            i64        i64
//! ```

use crate::data_version::DataVersion;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TimerCheckpoint {
    /// Timers that are due earlier are delivered, as far as their queue offsets are below `master_queue_offset`. In
    /// milliseconds since 1970.
    pub last_read_ms: i64,
    /// The flushed part of RocketMQ's `timerlog`.
    pub log_flushed: i64,
    /// Where a broker without a `timerlog` begins to read the timer topic's queue.
    pub queue_offset: i64,
    pub master_queue_offset: i64,
    pub version: DataVersion,
}

impl TimerCheckpoint {
    pub const SIZE: usize = 56;

    pub fn encode(&self) -> [u8; TimerCheckpoint::SIZE] {
        let DataVersion { counter, state_version, timestamp } = self.version;
        let fields = [
            self.last_read_ms,
            self.log_flushed,
            self.queue_offset,
            self.master_queue_offset,
            state_version,
            timestamp,
            counter,
        ];
        let mut out = [0; TimerCheckpoint::SIZE];
        for (bytes, field) in out.as_chunks_mut().0.iter_mut().zip(fields) {
            *bytes = field.to_be_bytes();
        }
        out
    }

    /// The file is longer. `None` if there are fewer than [`TimerCheckpoint::SIZE`] bytes.
    pub fn decode(bytes: &[u8]) -> Option<TimerCheckpoint> {
        let field = |at: usize| Some(i64::from_be_bytes(*bytes.get(at * 8..)?.first_chunk()?));
        Some(TimerCheckpoint {
            last_read_ms: field(0)?,
            log_flushed: field(1)?,
            queue_offset: field(2)?,
            master_queue_offset: field(3)?,
            version: DataVersion { state_version: field(4)?, timestamp: field(5)?, counter: field(6)? },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seven_numbers_big_endian() {
        let version = DataVersion { state_version: 5, timestamp: 6, counter: 7 };
        let checkpoint =
            TimerCheckpoint { last_read_ms: 1, log_flushed: 2, queue_offset: 3, master_queue_offset: 4, version };
        let bytes = checkpoint.encode();
        assert_eq!(bytes.chunks(8).map(|it| it[7]).collect::<Vec<_>>(), [1, 2, 3, 4, 5, 6, 7]);
        let file = [&bytes[..], &[0; 4040]].concat();
        assert_eq!(TimerCheckpoint::decode(&file), Some(checkpoint));
        assert_eq!(TimerCheckpoint::decode(&bytes[..55]), None);
    }
}
