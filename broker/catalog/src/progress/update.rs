//! A change of the progress, as slaves get it and as the journal has it.

use super::locks::LockedQueue;
use super::packs::Pack;
use super::pops::PopChange;
use super::skips::Skip;
use super::snapshot::OffsetFile;
use proto::Offset;
use proto::body::DelayOffsetTable;
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// Edits that are applied together or not at all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    /// A replica applies the edits only if it has the master's log up to here. A group may have passed a message
    /// because the log has its copy, so the progress without that log would lose the message.
    pub needs: Offset,
    pub edits: Vec<Edit>,
}

/// A result, never a request: applying it reads no clock and no setting. `key` is `topic@group`.
///
/// A snapshot may already contain the first edits of the next update. So an edit overwrites, and never adds or counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Edit {
    /// Replaces all tables but the delays.
    Snapshot(Box<OffsetFile>),
    /// The group has consumed the queue below `offset`. Without `popped` nothing is in flight.
    Offset {
        key: String,
        queue: i32,
        offset: i64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        popped: Option<Box<PopChange>>,
    },
    /// The group's offset, unless it has one.
    FirstOffset { key: String, queue: i32, offset: i64 },
    /// Whether an operator has moved the group, and it has yet to begin at its new offset.
    Reset { key: String, queue: i32, pending: bool },
    /// All that the group has skipped in the queue.
    Skips { key: String, queue: i32, skips: Vec<Skip> },
    /// Removes the offsets of these keys.
    Remove(Vec<String>),
    /// Which client may consume a queue in order.
    Lock { queue: LockedQueue, holder: Option<String> },
    /// The folder of the archive to which this life of the set is written.
    ArchiveHistory(Option<String>),
    /// Lists a pack, or changes it.
    Pack(Arc<Pack>),
    /// `position` is that of its first record.
    RemovePack { topic: String, position: Offset },
    /// How far delay levels and timers are delivered.
    Delays(Box<DelayOffsetTable>),
}

impl Edit {
    /// The delays have a file of their own, which may be newer than the journal.
    pub(crate) fn is_journaled(&self) -> bool {
        !matches!(self, Edit::Delays(_))
    }
}

impl Update {
    pub fn is_snapshot(&self) -> bool {
        matches!(self.edits.first(), Some(Edit::Snapshot(_)))
    }

    pub(crate) fn erases_offsets(&self) -> bool {
        self.edits.iter().any(|edit| matches!(edit, Edit::Snapshot(_) | Edit::Remove(_)))
    }

    /// Whether it moves a group whose consumers may be waiting for messages.
    pub fn has_reset(&self) -> bool {
        self.edits.iter().any(|edit| match edit {
            Edit::Reset { pending, .. } => *pending,
            Edit::Snapshot(file) => !file.reset_queues.is_empty(),
            _ => false,
        })
    }

    /// Whether its loss in a power failure would let a group skip messages. The loss of others only repeats some.
    pub(crate) fn must_be_saved(&self) -> bool {
        self.erases_offsets() || self.has_reset() || self.lists_packs()
    }

    pub fn lists_packs(&self) -> bool {
        self.edits.iter().any(|edit| match edit {
            Edit::Pack(_) => true,
            Edit::Snapshot(file) => !file.packs.is_empty(),
            _ => false,
        })
    }

    /// A measure of its memory, in units of some 100 bytes. Snapshots are limited by their number instead.
    pub(crate) fn weight(&self) -> usize {
        let parts = |edit: &Edit| match edit {
            Edit::Offset { popped: Some(change), .. } => 1 + change.progress.in_flight.len(),
            Edit::Remove(keys) => keys.len(),
            Edit::Pack(pack) => 1 + pack.queues.len() / 4,
            Edit::Delays(delays) => 5 + delays.timers.as_ref().map_or(0, |timers| timers.waiting.len()),
            _ => 0,
        };
        1 + self.edits.len() + self.edits.iter().map(parts).sum::<usize>()
    }
}
