//! A master's updates that wait for this slave's log. Pure.
//!
//! A member of a strict SyncStateSet has all of the log that is confirmed, so nothing waits there.

use crate::ledger::MOST_WEIGHT;
use crate::progress::update::{Edit, Update};
use proto::Offset;
use proto::topic::{is_brokers_group, split_key};
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct PendingUpdates {
    /// Oldest first. A batch needs at least as much log as the batch before it.
    batches: VecDeque<Batch>,
    applied: u64,
}

/// The updates of one answer.
#[derive(Debug)]
struct Batch {
    sequence: u64,
    needs: Offset,
    weight: usize,
    updates: Vec<Arc<Update>>,
    /// Whether the tables have an offset for each group of this batch.
    has_first_offsets: bool,
}

impl PendingUpdates {
    /// Adds the updates up to the number `sequence`.
    pub fn push(&mut self, sequence: u64, updates: Vec<Arc<Update>>) {
        // The oldest batch stays, or a log that is always behind would never reach a batch.
        if updates.iter().any(|update| update.is_snapshot()) {
            self.batches.truncate(1);
        }
        let needs = updates.iter().map(|update| update.needs).chain(self.needs()).max().unwrap_or(0);
        let weight = 1 + updates.iter().map(|update| update.weight()).sum::<usize>();
        self.batches.push_back(Batch { sequence, needs, weight, updates, has_first_offsets: false });
    }

    /// The updates to apply now that the log equals the master's up to `log_end`. The other updates only give a
    /// first offset to a group without any, because that group would otherwise begin at the end of its queues.
    pub fn take_reached(&mut self, log_end: Offset) -> Vec<Arc<Update>> {
        let mut reached = Vec::new();
        while let Some(batch) = self.batches.pop_front_if(|batch| batch.needs <= log_end) {
            self.applied = batch.sequence;
            reached.extend(batch.updates);
        }
        let erases_offsets = reached.iter().any(|update| update.erases_offsets());
        let mut edits = Vec::new();
        for batch in self.batches.iter_mut().filter(|batch| erases_offsets || !batch.has_first_offsets) {
            batch.has_first_offsets = true;
            batch.updates.iter().flat_map(|update| &update.edits).for_each(|edit| add_first_offsets(edit, &mut edits));
        }
        reached.extend((!edits.is_empty()).then(|| Arc::new(Update { needs: 0, edits })));
        reached
    }

    /// The number of the last update that was taken. 0 before the first.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// How much log all waiting updates need. `None` if no update waits.
    pub(super) fn needs(&self) -> Option<Offset> {
        self.batches.back().map(|batch| batch.needs)
    }

    pub(super) fn is_full(&self) -> bool {
        self.batches.iter().skip(1).map(|batch| batch.weight).sum::<usize>() > MOST_WEIGHT.get()
    }
}

fn add_first_offsets(edit: &Edit, first_offsets: &mut Vec<Edit>) {
    let mut add = |key: &String, queue: &i32, offset: &i64| {
        // The broker's own groups begin at the first message.
        if split_key(key).is_some_and(|(_, group)| !is_brokers_group(group)) {
            first_offsets.push(Edit::FirstOffset { key: key.clone(), queue: *queue, offset: *offset });
        }
    };
    match edit {
        Edit::Offset { key, queue, offset, .. } => add(key, queue, offset),
        Edit::Snapshot(file) => {
            for (key, queues) in &file.offset_table {
                queues.iter().for_each(|(queue, offset)| add(key, queue, offset));
            }
        }
        _ => {}
    }
}
