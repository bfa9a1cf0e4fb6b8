//! Reads what the stores of earlier formats have in another form.
//!
//! The checkpoint of format 1 has another sum of the queues, and its store has no `topicLimits`.

use crate::queues::offsets::has_queue_offset;
use crate::recovery::checkpoint::Verified;
use crate::{Store, StoreError, TruncatedTail};
use proto::Offset;
use std::collections::BTreeMap;
use std::path::PathBuf;
use tracing::info;

/// Reads an intent to cut the log that has no timestamp. No later message overtakes such a cut.
pub(crate) fn intent_without_timestamp(text: &str) -> Option<(Offset, i64)> {
    Some((text.parse().ok()?, i64::MAX))
}

/// A tail that was kept as one file instead of a folder, with the log offset of its first byte.
pub(crate) fn tail_as_one_file(tail: &TruncatedTail) -> Option<(Offset, PathBuf)> {
    tail.path.is_file().then(|| (tail.from, tail.path.clone()))
}

impl Store {
    /// Whether format 1 has written this checkpoint for these queues. It adds up their ends without weights.
    pub(crate) fn matches_in_format_1(&self, verified: Verified) -> bool {
        self.queues.all().iter().map(|it| it.counted()).sum::<i64>() == verified.entries
    }

    /// Notes the topics that were deleted. Format 1 only removed their queues, so a rebuild of the queues, or a new
    /// replica, would bring their messages back. The queues have to be complete below `dispatched`.
    pub(crate) fn note_deletions_of_format_1(&self, dispatched: Offset) -> Result<(), StoreError> {
        let mut first_counted = BTreeMap::<_, Offset>::new();
        for queue in self.queues.all() {
            if let Some(first) = queue.first_record()? {
                first_counted.entry(queue.topic.clone()).and_modify(|it| *it = first.min(*it)).or_insert(first);
            }
        }
        let mut deleted_below = BTreeMap::new();
        let mut at = self.log.min();
        while let Some(file) = self.log.find(at).filter(|_| at < dispatched) {
            // File by file, because a walk ends at damage.
            self.walk(at, file.end().min(dispatched), &mut |record| {
                let is_counted = first_counted.get(record.topic).is_some_and(|it| *it <= record.physical_offset);
                if !is_counted && has_queue_offset(record) && !self.is_deleted(record) {
                    deleted_below.insert(record.topic.to_owned(), record.physical_offset + record.size as Offset);
                }
            });
            at = file.end();
        }
        for (topic, below) in &deleted_below {
            info!(topic, below, "the messages of a topic that format 1 has deleted stay deleted");
        }
        self.topics.change(|limits| deleted_below.iter().for_each(|(topic, it)| limits.delete_topic(topic, *it, &[])))
    }
}
