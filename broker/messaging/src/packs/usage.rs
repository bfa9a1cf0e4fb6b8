//! What each topic takes in the log and in packs, and why. It reads the queues.

use super::plan::{fills_disk, has_unread};
use crate::Broker;
use crate::unread::UnreadMessages;
use catalog::attributes::{self, Limits};
use catalog::{Pack, PackState};
use groups::owed_bytes;
use proto::body::TopicStorage;
use proto::light_queue;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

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
                .map(|id| broker.queues.get(topic, id).local_bytes(0))
                .sum(),
            local_pack_bytes: packs(true).map(|it| it.bytes).sum(),
            archived_pack_bytes: packs(false).map(|it| it.bytes).sum(),
            reserve_hours: config.and_then(attributes::reserved_ms).map(|it| it / attributes::HOUR_MS),
            groups: groups.remove(&**topic).unwrap_or_default(),
            limit_bytes: config.and_then(|it| Limits::of(it).storage),
            owed_bytes: config.filter(|it| Limits::of(it).storage.is_some()).map(|it| owed_bytes(&broker.replica, it)),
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
