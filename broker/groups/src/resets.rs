//! Moves groups for operators, and accounts for what they skip by that.

use crate::reads::Reader;
use crate::retry_names::retry_topics;
use crate::{GroupQueue, Groups};
use proto::body::SkipReason;
use proto::light_queue;

impl Groups {
    /// Accounts for a reset. Call this before the group's offset moves.
    pub fn note_reset(&self, name: &GroupQueue, offset: i64) {
        let replica = &self.replica;
        let (min, _) = replica.queues.get(&name.topic, name.queue_id).bounds().unwrap_or_default();
        self.skip(name, min..offset, SkipReason::Reset);
        let GroupQueue { topic, group, queue_id } = name;
        let committed = replica.catalog.offset(group, topic, *queue_id).unwrap_or(offset);
        let fetched_to = replica.statistics.fetched.last_read(topic, group, *queue_id).map_or(committed, |it| it.end);
        self.reads.reset(Reader { group, topic, queue_id: *queue_id }, committed..offset, fetched_to);
    }

    /// Moves a group past what has expired of a topic. A group whose next message has expired would keep nothing.
    pub fn pass_expired(&self, group: &str, topic: &str) {
        let replica = &self.replica;
        for (queue_id, offset) in replica.catalog.offsets_of(group, topic) {
            let queue = replica.queues.get(topic, queue_id);
            let first = queue.first();
            if offset < first {
                let name = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
                self.skip_gaps(&name, &queue.gaps_before(offset, first));
                self.note_reset(&name, first);
                // The table of pops follows an offset that has changed.
                replica.catalog.edit(|progress| progress.reset(group, topic, queue_id, first));
            }
        }
    }

    /// Forgets for an operator how far a group has read a topic, its lite topics and its retries of pops.
    pub fn delete_offsets(&self, group: &str, topic: &str) {
        let replica = &self.replica;
        let retries = retry_topics(replica, group, topic);
        let is_gone = |name: &str| {
            name == topic || light_queue::is_of_parent(name, topic) || retries.iter().any(|own| own == name)
        };
        for topic in replica.catalog.topics_of(group).into_iter().filter(|name| is_gone(name)) {
            for queue_id in replica.queues.ids(&topic) {
                let (min, end) = replica.queues.get(&topic, queue_id).bounds().unwrap_or_default();
                let queue = GroupQueue { topic: topic.as_str().into(), group: group.into(), queue_id };
                self.skip(&queue, min..end, SkipReason::Reset);
            }
        }
        // The table of pops forgets a queue without an offset at its next use or sweep.
        replica.catalog.edit(|progress| progress.remove(|of_topic, of_group| of_group == group && is_gone(of_topic)));
    }
}
