//! The messages below a group's offsets that the group has not got, so that no trace calls them consumed. Pure.

use super::snapshot::ByQueue;
use proto::body::SkipReason;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// Ranges of one group in one queue. The oldest go first.
const MAX_RANGES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skip {
    pub offsets: Range<i64>,
    pub reason: SkipReason,
}

#[derive(Clone, Debug, Default)]
pub(super) struct SkipTable(pub(super) ByQueue<Vec<Skip>>);

impl SkipTable {
    pub(super) fn of(&self, key: &str, queue_id: i32) -> &[Skip] {
        self.0.get(key).and_then(|queues| queues.get(&queue_id)).map_or(&[], Vec::as_slice)
    }

    pub(super) fn put(&mut self, key: &str, queue_id: i32, skips: &[Skip]) {
        let queues = self.0.entry(key.to_owned()).or_default();
        queues.insert(queue_id, skips.to_vec());
        queues.retain(|_, skips| !skips.is_empty());
        if queues.is_empty() {
            self.0.remove(key);
        }
    }
}

/// A queue's skips with one more.
pub(super) fn with(skips: &[Skip], new: Skip) -> Vec<Skip> {
    let mut skips = skips.to_vec();
    let Range { start, end } = new.offsets;
    match skips.last_mut() {
        Some(Skip { offsets, reason }) if *reason == new.reason && (offsets.start..=offsets.end).contains(&start) => {
            offsets.end = offsets.end.max(end);
        }
        _ => skips.push(new),
    }
    skips.split_off(skips.len().saturating_sub(MAX_RANGES))
}

/// A queue's skips once the group has gone back to `offset`.
pub(super) fn below(skips: &[Skip], offset: i64) -> Vec<Skip> {
    let truncated = |skip: &Skip| Skip { offsets: skip.offsets.start..skip.offsets.end.min(offset), ..*skip };
    skips.iter().map(truncated).filter(|skip| !skip.offsets.is_empty()).collect()
}
