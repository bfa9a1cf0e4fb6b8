//! What Baton's brokers tell an operator who verifies, backs up or retires a broker set.

use crate::Offset;
use serde::{Deserialize, Serialize};

/// Answer to BATON_SCRUB (31022). All counts are since the broker's start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ScrubStatus {
    /// The number of the last pass that has begun, and of the last one that has reached the log's end.
    pub begun: u64,
    pub completed: u64,
    /// Bytes of the log that the last pass covers, and that it has verified.
    pub total_bytes: i64,
    pub verified_bytes: i64,
    /// Bytes at the log's beginning of which only the messages' bodies have checksums.
    pub bytes_without_checksums: i64,
    /// Damaged places of the log.
    pub open: u64,
    pub repaired: u64,
    pub lost: u64,
    /// Entries of the queues that were written again from the log.
    pub corrected_entries: u64,
}

/// Answer to BATON_BACKLOG (31023).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Backlog {
    /// Where the log ended before the parts were counted. A message that moves from one part to another is appended.
    pub log_end: Offset,
    /// Whether all of that log was in the queues.
    pub is_complete: bool,
    pub parts: Vec<BacklogPart>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BacklogPart {
    pub kind: BacklogKind,
    /// Empty for delayed messages, which are counted without reading them.
    pub topic: String,
    /// Empty unless `kind` is [`BacklogKind::Lag`].
    pub group: String,
    pub messages: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum BacklogKind {
    /// A group has not consumed these, or has not acknowledged them.
    Lag,
    /// No group has an offset in the topic.
    Unread,
    /// They wait for a delay level, as retries do.
    Delayed,
    Timers,
    Transactions,
    /// The topic's `reserve.time` keeps these for longer than the log does.
    Reserved,
}

/// Answer to BATON_ARCHIVE_STATUS (31024) and BATON_VERIFY_ARCHIVE (31025). Times are in milliseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveStatus {
    /// The folder or bucket. Empty if the set has no archive.
    pub location: String,
    /// Empty until the set has chosen one.
    pub history: String,
    /// Whether this master encrypts what it writes.
    pub is_encrypted: bool,
    /// The first and the last moment to which the set can be restored, as far as this master knows them.
    pub oldest_ms: Option<i64>,
    pub newest_ms: Option<i64>,
    /// The archive has the log up to here.
    pub archived_to: Offset,
    /// What a restore would lack now: confirmed bytes, and time.
    pub behind_bytes: i64,
    pub behind_ms: i64,
    /// Why the last upload has failed.
    pub error: Option<String>,
    pub verification: Option<ArchiveVerification>,
}

/// The last verification under this master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ArchiveVerification {
    pub total_objects: u64,
    pub read_objects: u64,
    pub is_complete: bool,
    /// The first ones that were found.
    pub problems: Vec<String>,
}
