//! Numbers the messages of each queue.

use crate::queues::consume_queue::MOST_ENTRIES;
use crate::queues::topic_limits::TopicLimits;
use proto::message::{Record, sys_flag};
use std::collections::BTreeMap;
use std::sync::Arc;

#[expect(clippy::disallowed_types, reason = "`all` sorts")]
type HashMap<K, V> = std::collections::HashMap<K, V, foldhash::fast::RandomState>;

/// The queue offset of the next message of each queue, counting messages that consumers do not see yet.
#[derive(Default)]
pub(crate) struct QueueOffsets(HashMap<Arc<str>, HashMap<i32, i64>>);

impl QueueOffsets {
    pub fn get(&self, topic: &str, queue_id: i32) -> i64 {
        self.0.get(topic).and_then(|queues| queues.get(&queue_id)).copied().unwrap_or(0)
    }

    pub fn set(&mut self, topic: &str, queue_id: i32, next: i64) {
        self.replace(topic, queue_id, next);
    }

    /// Like [`QueueOffsets::set`], and returns the offset that was set before.
    pub fn replace(&mut self, topic: &str, queue_id: i32, next: i64) -> Option<i64> {
        match self.0.get_mut(topic) {
            Some(queues) => queues.insert(queue_id, next),
            None => self.0.entry(topic.into()).or_default().insert(queue_id, next),
        }
    }

    /// Moves a queue's next offset behind a record, as its consume queue does (`ConsumeQueue::stage`). A record without
    /// a queue offset, or whose queue offset is taken, changes nothing. One with queue offset 0 begins the queue anew.
    pub fn follow(&mut self, record: &Record<'_>) {
        let (topic, id, at) = (record.topic, record.queue_id, record.queue_offset);
        if has_queue_offset(record) && (at == 0 || at >= self.get(topic, id)) {
            self.set(topic, id, at + 1);
        }
    }

    /// Raises the next offset of each queue to the end that it has reached according to `limits`. The log does not show
    /// this end if the queue's last messages have expired. Two kinds of queues stay as they are:
    /// - A RocketMQ master has begun the queue anew with 0. A jump would hide its new messages.
    /// - The jump would pass more than `most_blank` offsets. The queue would lose entries (`ConsumeQueue::skip_to`).
    pub fn raise_to(&mut self, limits: &TopicLimits, most_blank: i64) {
        for (topic, id, end) in limits.queue_ends() {
            let next = self.get(topic, id);
            let is_renumbered = limits.is_renumbered(topic, id, next);
            let is_too_far = next > 0 && end - next > most_blank;
            if end > next && !is_renumbered && !is_too_far {
                self.set(topic, id, end);
            }
        }
    }

    /// Whether a queue of the topic is beyond its `end`.
    pub fn has_passed(&self, topic: &str, end: impl Fn(i32) -> i64) -> bool {
        self.0.get(topic).is_some_and(|queues| queues.iter().any(|(id, next)| *next > end(*id)))
    }

    pub fn forget(&mut self, topic: &str) {
        self.0.remove(topic);
    }

    pub fn of(&self, topic: &str) -> BTreeMap<i32, i64> {
        self.0.get(topic).into_iter().flatten().map(|(id, next)| (*id, *next)).collect()
    }

    pub fn all(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        let all = self.0.iter().flat_map(|(topic, queues)| queues.iter().map(|(id, next)| (&**topic, *id, *next)));
        let mut all = Vec::from_iter(all);
        all.sort_unstable();
        all.into_iter()
    }
}

/// Whether a record has an offset in a consume queue. Prepared and rolled back transaction messages have none.
///
/// A record with a damaged header has none either. No checksum may cover the header, but its topic may be one that no
/// broker accepts, or its queue offset one that no queue reaches.
pub(crate) fn has_queue_offset(record: &Record<'_>) -> bool {
    sys_flag::is_indexed(record.sys_flag)
        && is_directory_name(record.topic)
        && record.queue_id >= 0
        && (0..MOST_ENTRIES).contains(&record.queue_offset)
}

/// Whether the topic can be a directory's name.
fn is_directory_name(topic: &str) -> bool {
    !matches!(topic, "" | "." | "..") && !topic.bytes().any(|it| matches!(it, b'/' | 0)) && topic.len() <= 255
}
