//! Guesses whether a message is still in this machine's page cache. As in RocketMQ, its distance from the end of the
//! log decides.

use proto::message::AT_PHYSICAL_OFFSET;
use std::sync::OnceLock;

/// Share of memory that the newest part of the log is expected to occupy (`accessMessageInMemoryMaxRatio`), percent.
const IN_MEMORY_PERCENT: u64 = 40;

/// `distance_from_end` is in bytes.
pub fn is_cold(distance_from_end: i64) -> bool {
    distance_from_end > (total() / 100 * IN_MEMORY_PERCENT) as i64
}

pub fn physical_offset(record: &[u8]) -> Option<i64> {
    record.get(AT_PHYSICAL_OFFSET..)?.first_chunk().map(|it| i64::from_be_bytes(*it))
}

/// Bytes of the memory of this machine or container. If the kernel does not tell, no message counts as cold.
fn total() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(|| node::memory::total().unwrap_or(i64::MAX as u64))
}
