//! What an operator's command frees stays for `fileReservedTime`, and returns if its reason does.
//!
//! Such a command shortens a `reserve.time`, lets unread messages expire, deletes a group, or moves one on. It comes
//! with a [`Hold`], which keeps the log and the packs as a group would. Deleted topics are in `undeletions`.

use crate::broker::Broker;
use crate::consume::new_groups::{owed_since, owed_topics, readers_of};
use crate::consume::unread::is_reader;
use crate::error::ChangeError;
use crate::waiting::GroupQueue;
use crate::waiting::pop::retry_topics;
use catalog::attributes::{self, Attributes, HOUR_MS};
use catalog::groups::declared_since;
use catalog::holds::{FirstOffsets, Hold, lower};
use catalog::{Change, Settings};
use node::clock::wall_ms;
use proto::body::TopicConfig;
use proto::light_queue;
use proto::topic::{group_of, retry_topic};
use std::collections::BTreeSet;

impl Broker {
    /// Until when a command that is given now can be undone: wall clock in ms.
    pub(crate) fn undoable_until(&self) -> i64 {
        let hours = i64::try_from(self.live().file_reserved_time).unwrap_or(i64::MAX);
        wall_ms().saturating_add(hours.saturating_mul(HOUR_MS))
    }

    /// Call this before a group is moved on in these topics, or loses its offsets there.
    pub async fn hold_unread(&self, group: &str, topics: BTreeSet<String>) -> Result<(), ChangeError> {
        let freed = unread_of_group(self, &self.catalog.settings(), group, topics);
        // This waits for no slave, because consumers are also moved while the set is too small for changes.
        Ok(self.change_locally(Vec::from_iter(hold(self, freed))).await?)
    }
}

/// Adds the hold for all that these changes free.
pub(super) fn with_holds(broker: &Broker, mut changes: Vec<Change>) -> Vec<Change> {
    let settings = broker.catalog.settings();
    let of_topic =
        |topic: &String, wanted| vec![(topic.clone(), freed_by_attributes(broker, &settings, topic, wanted))];
    let freed = changes.iter().flat_map(|change| match change {
        Change::PutTopic(wanted) => of_topic(&wanted.topic_name, &wanted.attributes),
        Change::SetAttributes(topic, wanted) => of_topic(topic, wanted),
        Change::PutGroup(wanted) => {
            let mut dropped = declared_topics(&settings, &wanted.group_name);
            dropped.retain(|topic| declared_since(wanted, topic).is_none());
            unread_of_group(broker, &settings, &wanted.group_name, dropped)
        }
        Change::RemoveGroup(group) => {
            let owed = settings.groups.get(group).map(|group| owed_topics(broker, &settings, group));
            let topics = &broker.catalog.topics_of(group) | &owed.into_iter().flatten().map(|it| it.0).collect();
            unread_of_group(broker, &settings, group, topics)
        }
        _ => Vec::new(),
    });
    let hold = hold(broker, freed.collect());
    changes.extend(hold);
    changes
}

/// The groups whose offsets these changes make count again, each with a topic.
pub(super) fn returning_readers(broker: &Broker, changes: &[Change]) -> Vec<(String, String)> {
    let (settings, catalog) = (broker.catalog.settings(), &broker.catalog);
    let of_topic = |topic: &String| match queues::expires_unread(&settings, topic) {
        true => catalog.groups_of(topic).into_iter().map(|group| (group, topic.clone())).collect(),
        false => Vec::new(),
    };
    let of_change = |change: &Change| match change {
        Change::PutTopic(TopicConfig { topic_name: topic, .. }) | Change::SetAttributes(topic, _) => of_topic(topic),
        Change::PutGroup(group) | Change::CreateGroup(group) if settings.groups.get(&group.group_name).is_none() => {
            catalog.topics_of(&group.group_name).into_iter().map(|topic| (group.group_name.clone(), topic)).collect()
        }
        _ => Vec::new(),
    };
    changes.iter().flat_map(of_change).collect()
}

/// Moves returning groups past what has expired meanwhile. A group whose next message has expired would keep nothing.
pub(super) fn resume(broker: &Broker, readers: Vec<(String, String)>) {
    let settings = broker.catalog.settings().clone();
    let counts = |(group, topic): &(String, String)| {
        is_reader(broker, &settings, group) && !queues::expires_unread(&settings, topic)
    };
    for (group, topic) in readers.into_iter().filter(counts) {
        for (queue_id, offset) in broker.catalog.offsets_of(&group, &topic) {
            let (queue, name) = (
                broker.queues.get(&topic, queue_id),
                GroupQueue { topic: topic.as_str().into(), group: group.as_str().into(), queue_id },
            );
            let first = queue.first();
            if offset < first {
                broker.skip_gaps(&name, &queue.gaps_before(offset, first));
                broker.reset_offset(&name, first);
            }
        }
    }
}

fn hold(broker: &Broker, freed: Vec<(String, FirstOffsets)>) -> Option<Change> {
    let until = broker.undoable_until();
    let holds = freed.into_iter().filter_map(|(topic, mut from)| {
        from.retain(|queue_id, offset| *offset < broker.queues.get(&topic, *queue_id).end());
        (!from.is_empty()).then_some(Hold { topic, from, until })
    });
    let holds: Vec<Hold> = holds.collect();
    (!holds.is_empty() && broker.live().file_reserved_time > 0).then_some(Change::Hold(holds))
}

fn freed_by_attributes(broker: &Broker, settings: &Settings, topic: &str, wanted: &Attributes) -> FirstOffsets {
    let mut freed = FirstOffsets::new();
    let Some(present) = settings.topics.config(topic).filter(|it| it.attributes != *wanted) else { return freed };
    let wanted = TopicConfig { attributes: wanted.clone(), ..TopicConfig::default() };
    if attributes::reserved_ms(&wanted) < attributes::reserved_ms(present) {
        freed = reserved(broker, present);
    }
    if attributes::expires_unread(&wanted) && !attributes::expires_unread(present) {
        let readers = readers_of(broker, settings, topic);
        // So it is with dead letters that no group reads.
        if readers.is_empty() && group_of(topic).is_some() {
            freed = unread(broker, "", topic);
        }
        for group in readers {
            lower(&mut freed, &unread(broker, &group, topic));
        }
    }
    freed
}

/// From where on a topic's `reserve.time` keeps messages that the log alone would not.
pub(super) fn reserved(broker: &Broker, topic: &TopicConfig) -> FirstOffsets {
    let (name, is_long) = (&topic.topic_name, attributes::reserved_ms(topic) > Some(broker.store.reserved_ms()));
    let ids = if is_long { broker.queues.ids(name) } else { Vec::new() };
    ids.into_iter().map(|id| (id, broker.queues.get(name, id).first_shown())).collect()
}

/// With the retries of these topics. Light queues get no holds, because a group may have a million.
fn unread_of_group(
    broker: &Broker,
    settings: &Settings,
    group: &str,
    mut topics: BTreeSet<String>,
) -> Vec<(String, FirstOffsets)> {
    let reads = is_reader(broker, settings, group);
    let is_owed = |topic: &String| {
        broker.catalog.has_offsets(group, topic) || owed_since(broker, settings, group, topic).is_some()
    };
    topics.retain(|topic| reads && !light_queue::is_light(topic) && is_owed(topic));
    topics.retain(|topic| !queues::expires_unread(settings, topic));
    let own = topics.iter().filter(|topic| group_of(topic).is_none());
    let retries: Vec<_> =
        own.flat_map(|it| retry_topics(broker, group, it).into_iter().chain([retry_topic(group)])).collect();
    topics.extend(retries);
    topics.into_iter().map(|topic| (topic.clone(), unread(broker, group, &topic))).collect()
}

fn declared_topics(settings: &Settings, group: &str) -> BTreeSet<String> {
    let topics = settings.groups.get(group).and_then(|group| group.topics.as_ref());
    topics.into_iter().flatten().map(|(topic, _)| topic.clone()).collect()
}

fn unread(broker: &Broker, group: &str, topic: &str) -> FirstOffsets {
    let committed = broker.catalog.offsets_of(group, topic);
    let first = |id| committed.get(&id).map_or(0, |offset| *offset).max(broker.queues.get(topic, id).first());
    broker.queues.ids(topic).into_iter().map(|id| (id, first(id))).collect()
}
