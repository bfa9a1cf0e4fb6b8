//! Guesses whether a message is still in this machine's page cache. As in RocketMQ, its distance from the end of the
//! log decides.

use proto::message::AT_PHYSICAL_OFFSET;
use queues::{Log, LogOffset, Queue};
use std::sync::OnceLock;

/// Share of memory that the newest part of the log is expected to occupy (`accessMessageInMemoryMaxRatio`), percent.
const IN_MEMORY_PERCENT: u64 = 40;

/// `distance_from_end` is in bytes.
pub(crate) fn is_cold(distance_from_end: i64) -> bool {
    distance_from_end > (total() / 100 * IN_MEMORY_PERCENT) as i64
}

pub(crate) fn physical_offset(record: &[u8]) -> Option<LogOffset> {
    record.get(AT_PHYSICAL_OFFSET..)?.first_chunk().map(|bytes| LogOffset::new(i64::from_be_bytes(*bytes)))
}

/// Bytes of the memory of this machine or container. If the kernel does not tell, no message counts as cold.
fn total() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(|| node::memory::total().unwrap_or(i64::MAX as u64))
}

/// The offset of a queue's first message. `None` if that has expired, or is likely not in memory.
pub(crate) fn warm_beginning(log: &Log, queue: Queue<'_>) -> Option<i64> {
    let Some((min, max)) = queue.local_bounds() else { return queue.bounds().is_none().then_some(0) };
    // An undeletion may bring the first messages back only in packs.
    if min > queue.origin().min(queue.first()) {
        return None;
    }
    if min == max {
        return Some(min);
    }
    let first = queue.local_next(min);
    let at = first.messages.first().and_then(|record| physical_offset(record));
    at.is_none_or(|at| !is_cold(log.end().bytes_since(at))).then_some(min)
}
