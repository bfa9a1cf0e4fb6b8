//! Has the disk read the messages of a backlog, before a consumer's request touches them.
//!
//! At a page fault the kernel also reads the pages around it. That is the fastest way through a whole log. But a
//! consumer of a few queues among many would have the whole log read, too. So the store asks for exactly the pages of
//! the messages, unless the consumers of backlogs together want a good part of what lies between them.

use crate::queues::consume_queue::ConsumeQueue;
use crate::{LogSlice, Store};
use node::clock::monotonic_ms;
use proto::Millis;
use proto::queue_entry::QueueEntry;
use std::collections::BTreeMap;
use std::sync::Arc;

/// From this share of the log on, the kernel reads ahead.
const DENSE: f64 = 1.0 / 3.0;
/// A queue that is not read counts for one or two such periods.
const PERIOD_MS: Millis = 5_000;

/// Which share of the log the consumers of backlogs want. Pure.
#[derive(Default)]
pub(crate) struct Demand {
    since: Millis,
    /// The share of each queue that was read in this period.
    shares: BTreeMap<(Arc<str>, i32), f64>,
    sum: f64,
    last_sum: f64,
}

impl Demand {
    /// Notes that a queue is read whose messages are this `share` of the log. Returns whether the demand is dense.
    fn note(&mut self, now: Millis, topic: &Arc<str>, queue_id: i32, share: f64) -> bool {
        if now >= self.since + PERIOD_MS {
            let last_sum = if now < self.since + 2 * PERIOD_MS { self.sum } else { 0.0 };
            *self = Demand { since: now, last_sum, ..Demand::default() };
        }
        self.sum += share - self.shares.insert((topic.clone(), queue_id), share).unwrap_or(0.0);
        self.sum.max(self.last_sum) >= DENSE
    }
}

impl Store {
    /// Brings the messages of these entries into memory. Errors are left to their read.
    pub(crate) fn load_if_cold(&self, queue: &ConsumeQueue, entries: impl Iterator<Item = QueueEntry> + Clone) {
        let Some(first) = entries.clone().next().filter(|first| self.may_be_on_disk_only(first.offset)) else { return };
        let last = entries.clone().last().unwrap_or(first);
        let record = |entry: QueueEntry| self.log.slice(entry.offset, entry.size.max(0) as usize);
        let pages = |record: &LogSlice| record.at..record.at + record.len;
        if [first, last].into_iter().filter_map(record).all(|record| record.file.is_resident(pages(&record))) {
            return;
        }
        // The last one has no distance to a next one. A single message says nothing about its queue.
        let bytes: i64 = entries.clone().map(|entry| i64::from(entry.size)).sum::<i64>() - i64::from(last.size);
        let share = (bytes as f64 / last.offset.saturating_sub(first.offset).max(1) as f64).clamp(0.0, 1.0);
        let is_dense = self.demand.lock().note(monotonic_ms(), &queue.topic, queue.id, share);
        let records: Vec<LogSlice> = entries.filter_map(record).collect();
        node::task::waiting(|| {
            if !is_dense {
                records.iter().for_each(|record| record.file.request(pages(record)));
            }
            let _reported_by_the_read = records.iter().try_for_each(|record| record.file.populate(pages(record)));
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernel_reads_ahead_while_many_queues_are_read() {
        let (mut demand, topic) = (Demand::default(), Arc::from("T"));
        let mut read = |now, queues| (0..queues).fold(false, |_, id| demand.note(now, &topic, id, 1.0 / 64.0));
        assert!(!read(0, 2) && !read(1, 2), "a queue counts once, however often it is read");
        assert!(read(2, 32));
        assert!(read(PERIOD_MS, 1), "the others may be about to read again");
        assert!(!read(2 * PERIOD_MS, 1));
    }
}
