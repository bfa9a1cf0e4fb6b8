//! What an operator's command frees stays for `fileReservedTime`, and returns if its reason does.
//!
//! Such a command shortens a `reserve.time`, lets unread messages expire, deletes a group, or moves one on. It comes
//! with a [`Hold`], which keeps the log and the packs as a group would. [`crate::deletion`] keeps deleted topics.

use crate::Topics;
use catalog::attributes::{self, Attributes, HOUR_MS};
use catalog::groups::declared_since;
use catalog::holds::{FirstOffsets, Hold, lower};
use catalog::{Change, Settings};
use config::error::ChangeError;
use groups::{is_reader, owed_since, owed_topics, readers_of, retry_topics};
use node::clock::wall_ms;
use proto::body::TopicConfig;
use proto::light_queue;
use proto::topic::{group_of, retry_topic};
use queues::Replica;
use std::collections::{BTreeMap, BTreeSet};

impl Topics {
    /// Call this before a group is moved on in these topics, or loses its offsets there.
    pub async fn hold_unread(&self, group: &str, topics: BTreeSet<String>) -> Result<(), ChangeError> {
        let replica = &self.replica;
        replica.until_queues_are_complete().await;
        let freed = unread_of_group(replica, &replica.catalog.settings(), group, topics);
        // This waits for no slave, because consumers are also moved while the set is too small for changes.
        Ok(self.change_locally(Vec::from_iter(hold(replica, freed))).await?)
    }
}

/// Until when a command that is given now can be undone: wall clock in ms.
pub(crate) fn undoable_until(replica: &Replica) -> i64 {
    let hours = i64::try_from(replica.live().file_reserved_time).unwrap_or(i64::MAX);
    wall_ms().saturating_add(hours.saturating_mul(HOUR_MS))
}

/// Adds the hold for all that these changes free.
pub(crate) async fn with_holds(replica: &Replica, mut changes: Vec<Change>) -> Vec<Change> {
    let may_free = |change: &Change| {
        matches!(change, Change::PutTopic(_) | Change::SetAttributes(..) | Change::PutGroup(_) | Change::RemoveGroup(_))
    };
    if changes.iter().any(may_free) {
        // A producer may have its response before the queue has the message.
        replica.until_queues_are_complete().await;
    }
    let settings = replica.catalog.settings();
    let of_topic = |topic: &String, wanted| freed_by_attributes(replica, &settings, topic, wanted);
    let freed = changes.iter().flat_map(|change| match change {
        Change::PutTopic(wanted) => of_topic(&wanted.topic_name, &wanted.attributes),
        Change::SetAttributes(topic, wanted) => of_topic(topic, wanted),
        Change::PutGroup(wanted) => {
            let mut dropped = declared_topics(&settings, &wanted.group_name);
            dropped.retain(|topic| declared_since(wanted, topic).is_none());
            unread_of_group(replica, &settings, &wanted.group_name, dropped)
        }
        Change::RemoveGroup(group) => {
            let owed = settings.groups.get(group).map(|group| owed_topics(replica, &settings, group));
            let topics = &replica.catalog.topics_of(group) | &owed.into_iter().flatten().map(|it| it.0).collect();
            unread_of_group(replica, &settings, group, topics)
        }
        _ => Vec::new(),
    });
    let hold = hold(replica, freed.collect());
    changes.extend(hold);
    changes
}

/// The groups whose offsets these changes make count again, each with a topic.
pub(crate) fn returning_readers(replica: &Replica, changes: &[Change]) -> Vec<(String, String)> {
    let (settings, catalog) = (replica.catalog.settings(), &replica.catalog);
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

/// Moves returning groups past what has expired meanwhile.
pub(crate) fn resume(topics: &Topics, readers: Vec<(String, String)>) {
    let settings = topics.replica.catalog.settings().clone();
    let counts = |(group, topic): &(String, String)| {
        is_reader(&topics.replica, &settings, group) && !queues::expires_unread(&settings, topic)
    };
    for (group, topic) in readers.into_iter().filter(counts) {
        topics.groups.pass_expired(&group, &topic);
    }
}

fn hold(replica: &Replica, freed: Vec<(String, FirstOffsets)>) -> Option<Change> {
    let until = undoable_until(replica);
    let holds = freed.into_iter().filter_map(|(topic, mut from)| {
        from.retain(|queue_id, offset| *offset < replica.queues.get(&topic, *queue_id).end());
        (!from.is_empty()).then_some(Hold { topic, from, until })
    });
    let holds: Vec<Hold> = holds.collect();
    (!holds.is_empty() && replica.live().file_reserved_time > 0).then_some(Change::Hold(holds))
}

fn freed_by_attributes(
    replica: &Replica,
    settings: &Settings,
    topic: &str,
    wanted: &Attributes,
) -> Vec<(String, FirstOffsets)> {
    let mut freed = BTreeMap::<String, FirstOffsets>::new();
    let Some(present) = settings.topics.config(topic).filter(|present| present.attributes != *wanted) else {
        return Vec::new();
    };
    let wanted = TopicConfig { attributes: wanted.clone(), ..TopicConfig::default() };
    let mut free = |(topic, offsets): (String, FirstOffsets)| lower(freed.entry(topic).or_default(), &offsets);
    if attributes::reserved_ms(&wanted) < attributes::reserved_ms(present) {
        free((topic.to_owned(), reserved(replica, present)));
    }
    if attributes::expires_unread(&wanted) && !attributes::expires_unread(present) {
        let readers = readers_of(replica, settings, topic);
        // So it is with dead letters that no group reads.
        if readers.is_empty() && group_of(topic).is_some() {
            free((topic.to_owned(), unread(replica, "", topic)));
        }
        for group in readers {
            unread_of_group(replica, settings, &group, [topic.to_owned()].into()).into_iter().for_each(&mut free);
        }
    }
    freed.into_iter().collect()
}

/// From where on a topic's `reserve.time` keeps messages that the log alone would not.
pub(crate) fn reserved(replica: &Replica, topic: &TopicConfig) -> FirstOffsets {
    let (name, is_long) = (&topic.topic_name, attributes::reserved_ms(topic) > Some(replica.log.reserved_ms()));
    let ids = if is_long { replica.queues.ids(name) } else { Vec::new() };
    ids.into_iter().map(|id| (id, replica.queues.get(name, id).first_shown())).collect()
}

/// With the retries of these topics. Light queues get no holds, because a group may have a million.
fn unread_of_group(
    replica: &Replica,
    settings: &Settings,
    group: &str,
    mut topics: BTreeSet<String>,
) -> Vec<(String, FirstOffsets)> {
    let reads = is_reader(replica, settings, group);
    let is_owed = |topic: &String| {
        replica.catalog.has_offsets(group, topic) || owed_since(replica, settings, group, topic).is_some()
    };
    topics.retain(|topic| reads && !light_queue::is_light(topic) && is_owed(topic));
    topics.retain(|topic| !queues::expires_unread(settings, topic));
    let own = topics.iter().filter(|topic| group_of(topic).is_none());
    let retries: Vec<_> =
        own.flat_map(|topic| retry_topics(replica, group, topic).into_iter().chain([retry_topic(group)])).collect();
    topics.extend(retries);
    topics.into_iter().map(|topic| (topic.clone(), unread(replica, group, &topic))).collect()
}

fn declared_topics(settings: &Settings, group: &str) -> BTreeSet<String> {
    let topics = settings.groups.get(group).and_then(|group| group.topics.as_ref());
    topics.into_iter().flatten().map(|(topic, _)| topic.clone()).collect()
}

fn unread(replica: &Replica, group: &str, topic: &str) -> FirstOffsets {
    let committed = replica.catalog.offsets_of(group, topic);
    let first = |id| committed.get(&id).map_or(0, |offset| *offset).max(replica.queues.get(topic, id).first());
    replica.queues.ids(topic).into_iter().map(|id| (id, first(id))).collect()
}
