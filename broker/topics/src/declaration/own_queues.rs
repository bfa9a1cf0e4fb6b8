//! Tells the layouts of FIFO topics where this set's queues end, and which groups have come so far.

use crate::Topics;
use catalog::Settings;
use catalog::declaration::layout::{QueueEnds, Queues};
use groups::is_reader;
use proto::release::FINISHED_LAYOUTS_FORMAT;
use queues::{DISPATCH_TIMEOUT, Replica};
use std::collections::BTreeSet;

pub(super) struct OwnQueues<'a> {
    replica: &'a Replica,
    settings: &'a Settings,
    /// Whether the queues have every message that an old layout has brought.
    is_complete: bool,
    /// Whether all sets know [`catalog::declaration::Group::finished`].
    pub(super) records_in_groups: bool,
}

impl<'a> OwnQueues<'a> {
    /// Tells no ends.
    pub(super) fn new(replica: &'a Replica, settings: &'a Settings) -> OwnQueues<'a> {
        let records_in_groups = replica.format_version() >= FINISHED_LAYOUTS_FORMAT;
        OwnQueues { replica, settings, is_complete: false, records_in_groups }
    }

    /// Whether a group's own entry says what it has finished. A light group has none.
    pub(super) fn has_entry(&self, group: &str) -> bool {
        self.records_in_groups && self.settings.groups.get(group).is_some()
    }

    /// `settings` are published, so sends by their old layouts are refused. This waits for those under way.
    pub(super) async fn closed(topics: &'a Topics, settings: &'a Settings, names: &[&str]) -> OwnQueues<'a> {
        let replica = &topics.replica;
        let mut declared = names.iter().filter_map(|topic| settings.declaration.topic(topic));
        let mut is_complete = declared.any(|topic| topic.has_to_close(&replica.config.broker_name));
        if is_complete {
            drop(topics.layouts.write());
            is_complete = replica.wait_dispatched(replica.log.end(), DISPATCH_TIMEOUT).await;
        }
        OwnQueues { is_complete, ..OwnQueues::new(replica, settings) }
    }
}

impl Queues for OwnQueues<'_> {
    fn ends(&self, topic: &str) -> Option<QueueEnds> {
        let end = |queue_id| Some((queue_id, self.replica.queues.get(topic, queue_id).bounds()?.1));
        self.is_complete.then(|| self.replica.queues.ids(topic).into_iter().filter_map(end).collect())
    }

    fn first(&self, topic: &str, queue_id: i32) -> i64 {
        match self.replica.queues.get(topic, queue_id).bounds() {
            Some((first, _)) => first,
            // A new master may have yet to dispatch the queue's first message.
            None if self.replica.has_caught_up() => i64::MAX,
            None => 0,
        }
    }

    fn groups_without_entry(&self, topic: &str) -> BTreeSet<String> {
        let mut groups = self.replica.catalog.groups_of(topic);
        groups.retain(|group| is_reader(self.replica, self.settings, group) && !self.has_entry(group));
        groups
    }

    fn has_reached(&self, group: &str, topic: &str, ends: &QueueEnds) -> bool {
        let offsets = self.replica.catalog.offsets_of(group, topic);
        ends.iter().all(|(queue_id, end)| offsets.get(queue_id).is_some_and(|offset| offset >= end))
    }
}
