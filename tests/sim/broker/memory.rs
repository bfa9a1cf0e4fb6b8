//! Planted bugs in what a replica remembers for clients. A new master begins with these tables.

use super::{Broker, clients};
use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::records::{POP_GROUP, QUEUES, Topic};
use proto::topic::TRANSACTION_GROUP;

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
