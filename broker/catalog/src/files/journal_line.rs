//! One line of a journal: the CRC-32 of a JSON value in 8 hex digits, that value, and `\n`.

use serde::Serialize;
use serde::de::DeserializeOwned;

const CHECKSUM_DIGITS: usize = 8;

/// What a start has found in a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Replay {
    Complete,
    /// The table may lack acknowledged changes.
    Damaged,
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    let json = proto::json::to_vec(value);
    [checksum(&json).as_bytes(), &json, b"\n"].concat()
}

pub(super) fn decode<T: DeserializeOwned>(line: &[u8]) -> Option<T> {
    let (stored, json) = line.strip_suffix(b"\n")?.split_at_checked(CHECKSUM_DIGITS)?;
    (stored == checksum(json).as_bytes()).then(|| proto::json::from_slice(json).ok())?
}

/// Whether an unreadable line looks like a write that a power failure has torn: it lacks its end, or has zeroes.
pub(super) fn is_torn(line: &[u8]) -> bool {
    !line.ends_with(b"\n") || line.contains(&0)
}

fn checksum(json: &[u8]) -> String {
    format!("{:0CHECKSUM_DIGITS$x}", crc32fast::hash(json))
}
