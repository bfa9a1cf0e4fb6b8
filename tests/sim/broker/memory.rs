//! Planted bugs in what a replica remembers for clients. A new master begins with these tables.

use super::{Broker, clients};
use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::records::{POP_GROUP, QUEUES, Topic};
use broker::SyncBody;
use catalog::Edit;
use proto::remoting::Frame;
use proto::topic::TRANSACTION_GROUP;
use std::path::Path;
use std::sync::Arc;

impl Broker {
    /// Changes the tables if such a bug is planted.
    pub(super) fn misremember(&mut self, ctx: &SimContext) {
        let Some(mutant) = ctx.mutant.filter(|it| it.is_in_tables()) else { return };
        let Some(it) = &self.process else { return };
        let queue = |topic: Topic, queue_id| self.disk.store().queue_bounds(topic.name(), queue_id).unwrap_or((0, 0));
        let leads = it.leads();
        let (halves, timers) = (queue(Topic::Half, 0), queue(Topic::Timer, 0));
        it.service.embedded.catalog().edit(|offsets| match mutant {
            Mutant::CountsDelaysTooSoon if leads => {
                (1..=clients::LEVELS as i32).for_each(|level| {
                    offsets.delivered(level, queue(Topic::Delayed, level - 1).1);
                });
            }
            Mutant::ForgetsOpenTransactions if !leads => {
                offsets.commit(TRANSACTION_GROUP, Topic::Half.name(), 0, halves.1);
            }
            Mutant::ForgetsTimers if !leads => {
                offsets.change_timers(|it| (it.read_to, it.first_open) = (timers.1, Some(timers.1)));
            }
            Mutant::ForgetsWhatIsPopped if !leads => {
                for id in 0..QUEUES as i32 {
                    offsets.commit(POP_GROUP, Topic::Popped.name(), id, queue(Topic::Popped, id).1);
                }
            }
            Mutant::ForgetsAcknowledgedPops if !leads => {
                for id in 0..QUEUES as i32 {
                    offsets.commit(POP_GROUP, Topic::Popped.name(), id, queue(Topic::Popped, id).0);
                }
            }
            _ => {}
        });
    }
}

pub(super) fn lose_journal(store: &Path) {
    for file in std::fs::read_dir(store.join("config")).into_iter().flatten().flatten() {
        if file.file_name().to_string_lossy().starts_with("consumerOffset.json.journal") {
            std::fs::remove_file(file.path()).expect("no process has it");
        }
    }
}

/// Takes edits out of a master's answer to its slave if such a bug is planted.
pub(super) fn withhold_edits(ctx: &SimContext, answer: &mut Frame) {
    let passes: fn(&mut Edit) -> bool = match ctx.mutant {
        Some(Mutant::AcknowledgesUnappliedUpdates) => |edit| !matches!(edit, Edit::Offset { .. }),
        Some(Mutant::JoinsWithoutUpdates) => |edit| !matches!(edit, Edit::Snapshot(_)),
        Some(Mutant::PassesNoLocksOn) => |edit| {
            if let Edit::Snapshot(tables) = edit {
                tables.lock_table.clear();
            }
            !matches!(edit, Edit::Lock { .. })
        },
        _ => return,
    };
    let Ok(mut body) = proto::json::from_slice::<SyncBody>(&answer.body) else { return };
    let Some(updates) = &mut body.updates else { return };
    updates.iter_mut().for_each(|update| Arc::make_mut(update).edits.retain_mut(passes));
    answer.body = proto::json::to_vec(&body).into();
}
