//! All offsets, pops, resets and locks at once: for `consumerOffset.json`, and for a slave that has none.

use super::locks::LockedQueue;
use super::packs::Pack;
use super::pops::PopProgress;
use super::skips::Skip;
use proto::body::DataVersion;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// In GET_ALL_CONSUMER_OFFSET (43): answer with an [`OffsetFile`]. RocketMQ's brokers ignore this.
pub const WITH_POPS: &str = "batonWithPops";
/// So many runs of messages in flight take 7 MB, and a frame has 16 MB.
const MOST_RUNS_IN_FRAME: usize = 100_000;

/// `topic@group` → queue → value.
pub type ByQueue<T> = BTreeMap<String, BTreeMap<i32, T>>;
/// `topic@group` → queues. No set is empty.
pub type ResetQueues = BTreeMap<String, BTreeSet<i32>>;

/// The content of `consumerOffset.json`. RocketMQ's brokers ignore Baton's fields, and write the file without them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct OffsetFile {
    pub data_version: DataVersion,
    pub offset_table: ByQueue<i64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub pop_table: ByQueue<PopProgress>,
    /// The queues in which an operator has moved the group, and in which it has not begun to read there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reset_queues: ResetQueues,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub skip_table: ByQueue<Vec<Skip>>,
    /// Each locked queue with its holder.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lock_table: Vec<(LockedQueue, String)>,
    /// See [`super::update::Edit::ArchiveHistory`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_history: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub packs: Vec<Arc<Pack>>,
    /// The last line of the journal that this file contains.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub journal_line: Option<u64>,
    /// Where RocketMQ keeps the offsets of groups named `%LMQ%…`, by `topic@group`. Baton has them in `offset_table`.
    #[serde(skip_serializing)]
    pub lmq_offset_table: BTreeMap<String, i64>,
}

impl OffsetFile {
    /// For a broker with a fixed role, which gets the table in one frame. Pops that do not fit count as not popped, so
    /// that broker delivers them again.
    pub fn for_one_frame(mut self) -> OffsetFile {
        self.lock_table.clear();
        // That broker has no packs, so it keeps its log instead.
        self.packs.clear();
        let mut room = MOST_RUNS_IN_FRAME;
        for progress in self.pop_table.values_mut().flat_map(BTreeMap::values_mut) {
            if let Some(first_left_out) = progress.in_flight.get(room) {
                progress.cut(first_left_out.offset);
            }
            room = room.saturating_sub(progress.in_flight.len());
        }
        self
    }
}
