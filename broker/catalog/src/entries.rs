//! The progress as brokers before format 4 exchange it: the present entry of each queue that has changed, or all
//! entries after a removal. Pure.

use crate::progress::Progress;
use crate::progress::pops::PopChange;
use crate::progress::snapshot::OffsetFile;
use crate::progress::update::{Edit, Update};
use crate::sync::SyncBody;
use std::mem::take;

/// Replaces the updates of an answer by the entries that they have changed.
pub(crate) fn from_updates(body: &mut SyncBody, progress: &Progress) {
    let offsets = progress.offsets();
    for edit in take(&mut body.updates).iter().flatten().flat_map(|update| &update.edits) {
        match edit {
            Edit::Snapshot(_) | Edit::Remove(_) => body.whole_offsets = true,
            Edit::Offset { key, queue, .. } | Edit::FirstOffset { key, queue, .. } => {
                let Some(committed) = offsets.at(key, *queue) else { continue };
                let is_new = body.offsets.entry(key.clone()).or_default().insert(*queue, committed.offset).is_none();
                if let Some(popped) = committed.popped.as_deref().filter(|_| is_new) {
                    body.popped.entry(key.clone()).or_default().insert(*queue, popped.clone());
                }
            }
            Edit::Reset { .. } | Edit::Resets(_) => {
                _ = body.reset_queues.get_or_insert_with(|| offsets.resets().clone())
            }
            Edit::Delays(_) => _ = body.delays.get_or_insert_with(|| progress.delays().to_file()),
            // Such a broker has no other tables.
            _ => {}
        }
    }
    if body.whole_offsets {
        let file = progress.to_file();
        body.offsets = file.offset_table;
        body.popped = file.pop_table;
        body.reset_queues = Some(file.reset_queues).filter(|queues| !queues.is_empty());
    }
}

/// Takes the entries out of an answer.
pub(crate) fn into_update(body: &mut SyncBody) -> Update {
    let offset_table = take(&mut body.offsets);
    let mut pop_table = take(&mut body.popped);
    let mut edits = Vec::new();
    if body.whole_offsets {
        edits.push(Edit::Snapshot(Box::new(OffsetFile { offset_table, pop_table, ..OffsetFile::default() })));
    } else {
        for (key, queues) in offset_table {
            let mut pops = pop_table.remove(&key).unwrap_or_default();
            for (queue, offset) in queues {
                let popped = pops.remove(&queue).map(PopChange::whole).map(Box::new);
                edits.push(Edit::Offset { key: key.clone(), queue, offset, popped });
            }
        }
    }
    edits.extend(body.reset_queues.take().map(Edit::Resets));
    edits.extend(body.delays.take().map(Box::new).map(Edit::Delays));
    Update { needs: body.confirm_offset.unwrap_or(0), edits }
}
