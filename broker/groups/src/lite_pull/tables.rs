//! What a master remembers of lite pull consumers. It may forget all of it.

use crate::GroupQueue;
use crate::filter::subscription::TagFilter;
use std::collections::BTreeMap;
use std::ops::Range;

const MAX_QUEUES: usize = 100_000;

/// Where consumers have begun that were told of no offset: the offset of their first pull. Later pulls read ahead.
#[derive(Debug, Default)]
pub(crate) struct FirstPulls(BTreeMap<GroupQueue, Option<i64>>);

impl FirstPulls {
    pub(crate) fn expect(&mut self, queue: &GroupQueue) {
        if self.0.len() >= MAX_QUEUES {
            self.0.clear();
        }
        self.0.entry(queue.clone()).or_default();
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The offset of the queue's first pull, which may be this one. `None` unless one is expected.
    pub(super) fn on_pull(&mut self, queue: &GroupQueue, offset: i64) -> Option<i64> {
        self.0.get_mut(queue).map(|first| *first.get_or_insert(offset))
    }

    pub(super) fn forget(&mut self, queue: &GroupQueue) {
        self.0.remove(queue);
    }
}

/// The offsets behind each group's last commit that have no message for these tags.
#[derive(Debug, Default)]
pub(crate) struct UnwantedMessages(BTreeMap<GroupQueue, (TagFilter, Range<i64>)>);

impl UnwantedMessages {
    /// Where the unwanted messages end that begin at `offset`, if that is known.
    pub(super) fn end(&self, queue: &GroupQueue, tags: &TagFilter, offset: i64) -> Option<i64> {
        let (known_tags, offsets) = self.0.get(queue)?;
        (known_tags == tags && offsets.start == offset).then_some(offsets.end)
    }

    pub(super) fn note(&mut self, queue: GroupQueue, tags: TagFilter, offsets: Range<i64>) {
        if self.0.len() >= MAX_QUEUES {
            self.0.clear();
        }
        self.0.insert(queue, (tags, offsets));
    }
}
