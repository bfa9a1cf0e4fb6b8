//! What each topic takes in the log and in packs, and why. It reads the queues.

use super::plan::{fills_disk, has_unread};
use crate::broker::Broker;
use crate::consume::new_groups::owed_since;
use crate::consume::unread::{UnreadMessages, is_reader};
use catalog::attributes::{self, Limits};
use catalog::{Pack, PackState};
use node::clock::wall_ms;
use proto::body::{TopicConfig, TopicStorage};
use proto::light_queue;
use queues::Queue;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// So many runs of so many entries give the mean size of a queue's messages.
const SAMPLES: i64 = 8;
const SAMPLE_ENTRIES: i64 = 32;
const MOST_GROUPS: usize = 10;

/// The topics that are measured all the time.
pub fn watched(broker: &Broker) -> BTreeSet<Arc<str>> {
    let (settings, table) = (broker.catalog.settings(), broker.queues.pack_table());
    let set =
        settings.topics.iter().filter(|it| attributes::reserved_ms(it).is_some() || Limits::of(it).storage.is_some());
    let packed = table.topics().filter(|topic| table.of(topic).any(|it| !it.is_dropped()));
    set.map(|it| it.topic_name.as_str()).chain(packed).map(Arc::from).collect()
}

/// `full_disk` is the size of the store's disk, if that is almost full. The largest topic comes first.
pub fn measure(broker: &Broker, topics: &BTreeSet<Arc<str>>, full_disk: Option<u64>) -> Vec<TopicStorage> {
    let (settings, table) = (broker.catalog.settings().clone(), broker.queues.pack_table());
    let unread = (!table.is_empty()).then(|| UnreadMessages::find(broker));
    let mut groups = BTreeMap::<&str, Vec<String>>::new();
    for (topic, group, offsets) in unread.iter().flat_map(UnreadMessages::offsets) {
        if groups.get(topic).is_none_or(|it| it.len() < MOST_GROUPS)
            && table.live(topic).any(|it| has_unread(it, offsets))
        {
            groups.entry(topic).or_default().push(group.to_owned());
        }
    }
    let of_topic = |topic: &Arc<str>| {
        let config = settings.topics.config(topic);
        // A topic does not answer for a deleted one of its name.
        let counts = |pack: &Pack| if config.is_some() { pack.state == PackState::Live } else { !pack.is_dropped() };
        let packs = |is_local| table.of(topic).filter(move |it| counts(it) && it.history.is_none() == is_local);
        TopicStorage {
            topic: topic.to_string(),
            log_bytes: broker
                .queues
                .local_ids(topic)
                .into_iter()
                .map(|id| log_bytes(broker.queues.get(topic, id), 0))
                .sum(),
            local_pack_bytes: packs(true).map(|it| it.bytes).sum(),
            archived_pack_bytes: packs(false).map(|it| it.bytes).sum(),
            reserve_hours: config.and_then(attributes::reserved_ms).map(|it| it / attributes::HOUR_MS),
            groups: groups.remove(&**topic).unwrap_or_default(),
            limit_bytes: config.and_then(|it| Limits::of(it).storage),
            owed_bytes: config.filter(|it| Limits::of(it).storage.is_some()).map(|it| owed_bytes(broker, it)),
            fills_disk: false,
        }
    };
    // A light queue has only entries, and its messages count for their own topic.
    let mut all: Vec<_> = topics.iter().filter(|it| !light_queue::is_light(it)).map(of_topic).collect();
    let largest = all.iter().map(|it| it.local_pack_bytes).max().unwrap_or(0);
    for topic in &mut all {
        topic.fills_disk = full_disk.is_some_and(|disk| fills_disk(topic.local_pack_bytes, largest, disk));
    }
    all.sort_by_key(|it| std::cmp::Reverse(it.bytes()));
    all
}

/// What counts against `limit.storage`: the messages that a group has yet to read, that `reserve.time` keeps, and
/// timers that are not due. While no group reads the topic, `fileReservedTime` stands for its readers.
pub(crate) fn owed_bytes(broker: &Broker, config: &TopicConfig) -> u64 {
    let (settings, table, topic) = (broker.catalog.settings(), broker.queues.pack_table(), &*config.topic_name);
    let mut groups = broker.catalog.groups_of(topic);
    groups.retain(|group| is_reader(broker, &settings, group));
    let offsets: Vec<_> = groups.iter().map(|group| broker.catalog.offsets_of(group, topic)).collect();
    let newcomers = settings.groups.iter().filter(|group| !groups.contains(&group.group_name));
    let kept_ms = attributes::reserved_ms(config).or(groups.is_empty().then(|| broker.store.reserved_ms()));
    let kept_since = kept_ms.map(|ms| wall_ms().saturating_sub(ms));
    let since =
        newcomers.filter_map(|group| owed_since(broker, &settings, &group.group_name, topic)).chain(kept_since).min();
    let of_queue = |queue_id| {
        let queue = broker.queues.get(topic, queue_id);
        let unread = offsets.iter().map(|offsets| offsets.get(&queue_id).copied().unwrap_or(0));
        let from = unread.chain(since.map(|since| queue.offset_not_after(since))).min().unwrap_or(0);
        let log_begins = queue.local_bounds().map_or(i64::MAX, |(min, _)| min);
        let in_pack = |(pack, offsets): (&Arc<Pack>, Range<i64>)| {
            let owed = (offsets.end.min(log_begins) - offsets.start.max(from)).max(0);
            let all: i64 = pack.queues.iter().map(|(_, offsets)| offsets.end - offsets.start).sum();
            (u128::from(pack.bytes) * owed as u128 / all.max(1) as u128) as u64
        };
        table.of_queue(topic, queue_id).map(in_pack).sum::<u64>() + log_bytes(queue, from)
    };
    let timers = broker.catalog.timers(|timers| timers.waiting_bytes.get(topic).copied());
    broker.queues.ids(topic).into_iter().map(of_queue).chain(timers).sum()
}

/// Estimates the bytes of a queue's messages in the log, from an offset on.
fn log_bytes(queue: Queue<'_>, from: i64) -> u64 {
    let (min, end) = queue.local_bounds().map_or((0, 0), |(min, end)| (min.max(from), end));
    let step = ((end - min) / SAMPLES).max(SAMPLE_ENTRIES);
    let starts = (min..end).step_by(step as usize);
    let entries = starts.flat_map(|at| queue.local_entries(at, SAMPLE_ENTRIES).unwrap_or_default());
    let sizes: Vec<_> = entries.map(|it| if it.is_pre_blank() { 0 } else { it.size.max(0) as u128 }).collect();
    (sizes.iter().sum::<u128>() * (end - min).max(0) as u128 / sizes.len().max(1) as u128) as u64
}
