//! Which messages groups are owed, also where they have no offsets yet. Begin with [`owed_since`].

use crate::Groups;
use crate::new_groups::DISCOVERY;
use crate::settings::is_reader;
use catalog::groups::declared_since;
use catalog::{Pack, Settings, attributes};
use node::clock::wall_ms;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use queues::Replica;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// From when on a group is owed the messages of a topic in which it has no offsets here: wall clock in ms. That is
/// since it was declared for the topic, or has begun to read it in another set.
pub fn owed_since(replica: &Replica, settings: &Settings, group: &str, topic: &str) -> Option<i64> {
    let declared = declared_since(settings.groups.get(group)?, topic);
    let elsewhere = reads_elsewhere_since(replica, settings, group, topic).map(|since| since - DISCOVERY.get() as i64);
    declared.into_iter().chain(elsewhere).min()
}

/// [`owed_since`] for each topic of a group.
pub fn owed_topics(replica: &Replica, settings: &Settings, group: &SubscriptionGroupConfig) -> BTreeMap<String, i64> {
    let name = &group.group_name;
    let read = settings.declaration.group(name).into_iter().flat_map(|entry| entry.reads.values()).flatten();
    let topics = group.topics.iter().flatten().chain(read.filter(|(topic, _)| settings.topics.get(topic).is_some()));
    topics.filter_map(|(topic, _)| Some((topic.clone(), owed_since(replica, settings, name, topic)?))).collect()
}

/// The groups for which the messages of a topic are kept.
pub fn readers_of(replica: &Replica, settings: &Settings, topic: &str) -> BTreeSet<String> {
    let owed = settings.groups.names().filter(|group| owed_since(replica, settings, group, topic).is_some());
    let all = replica.catalog.groups_of(topic).into_iter().chain(owed.map(str::to_owned));
    all.filter(|group| is_reader(replica, settings, group)).collect()
}

/// Where groups begin in the topics that they are owed: by topic and group, then by queue. These offsets are not
/// committed, because a consumer that wants the first offset begins before them.
pub fn owed(groups: &Groups, settings: &Settings) -> BTreeMap<(String, String), BTreeMap<i32, i64>> {
    let replica = &groups.replica;
    let mut owed = BTreeMap::new();
    for settings_of_group in settings.groups.iter() {
        let (group, since_by_topic) =
            (&settings_of_group.group_name, owed_topics(replica, settings, settings_of_group));
        for (topic, since) in &since_by_topic {
            // A broadcasting group never gets offsets.
            let broadcasts = || groups.clients.lock().consumers(group).is_some_and(|it| it.is_broadcasting());
            if !replica.catalog.has_offsets(group, topic) && !broadcasts() {
                let first = |id| {
                    let queue = replica.queues.get(topic, id);
                    (id, queue.offset_not_after(*since).max(queue.first()))
                };
                let offsets = replica.queues.ids(topic).into_iter().map(first).collect();
                owed.insert((topic.clone(), group.clone()), offsets);
            }
        }
    }
    owed
}

/// What counts against `limit.storage`: the messages that a group has yet to read, that `reserve.time` keeps, and
/// timers that are not due. While no group reads the topic, `fileReservedTime` stands for its readers.
pub fn owed_bytes(replica: &Replica, config: &TopicConfig) -> u64 {
    let (settings, table, topic) = (replica.catalog.settings(), replica.queues.pack_table(), &*config.topic_name);
    let mut groups = replica.catalog.groups_of(topic);
    groups.retain(|group| is_reader(replica, &settings, group));
    let offsets: Vec<_> = groups.iter().map(|group| replica.catalog.offsets_of(group, topic)).collect();
    let newcomers = settings.groups.iter().filter(|group| !groups.contains(&group.group_name));
    let kept_ms = attributes::reserved_ms(config).or(groups.is_empty().then(|| replica.log.reserved_ms()));
    let kept_since = kept_ms.map(|ms| wall_ms().saturating_sub(ms));
    let since =
        newcomers.filter_map(|group| owed_since(replica, &settings, &group.group_name, topic)).chain(kept_since).min();
    let of_queue = |queue_id| {
        let queue = replica.queues.get(topic, queue_id);
        let unread = offsets.iter().map(|offsets| offsets.get(&queue_id).copied().unwrap_or(0));
        let from = unread.chain(since.map(|since| queue.offset_not_after(since))).min().unwrap_or(0);
        let log_begins = queue.local_bounds().map_or(i64::MAX, |(min, _)| min);
        let in_pack = |(pack, offsets): (&Arc<Pack>, Range<i64>)| {
            let owed = (offsets.end.min(log_begins) - offsets.start.max(from)).max(0);
            let all: i64 = pack.queues.iter().map(|(_, offsets)| offsets.end - offsets.start).sum();
            (u128::from(pack.bytes) * owed as u128 / all.max(1) as u128) as u64
        };
        table.of_queue(topic, queue_id).map(in_pack).sum::<u64>() + queue.local_bytes(from)
    };
    let timers = replica.catalog.timers(|timers| timers.waiting_bytes.get(topic).copied());
    replica.queues.ids(topic).into_iter().map(of_queue).chain(timers).sum()
}

pub(crate) fn reads_elsewhere_since(replica: &Replica, settings: &Settings, group: &str, topic: &str) -> Option<i64> {
    settings.declaration.group(group)?.reads_elsewhere_since(&replica.config.broker_name, topic)
}
