//! Finds where the unread messages of each group begin in the log, which is kept from there on. So it is for
//! a topic with a long `reserve.time`, and for what a command has freed lately. A message that a pack has keeps
//! nothing.
//!
//! A group counts for the topics in which it has an offset in any set or for which it is declared, and for their retry
//! topics. These keep nothing:
//! - the groups of tools, and broadcasting groups, whose offsets only their consumers know;
//! - a group in a topic that lets unread messages expire;
//! - a group in a queue whose next message for it has expired already, until it reads there again. So a group that was
//!   abandoned under a broker without this rule does not fill the disk. Dead letters stay in any case.

use crate::Broker;
use catalog::{Settings, attributes};
use groups::{is_reader, owed, retry_topics};
use node::clock::wall_ms;
use proto::body::{LaggingGroup, TopicConfig};
use proto::message::Record;
use proto::topic::{DLQ_PREFIX, group_of, retry_topic, split_key};
use proto::{Offset, light_queue};
use queues::{GapCause, expires_unread, is_packable};
use std::collections::BTreeMap;

/// A group is named once it is behind by this part of `fileReservedTime`. By default that is two days before it keeps
/// the first file.
const NAMED_FROM_PART: i64 = 3;
const MOST_NAMED: usize = 10;

/// What a group has not read of a topic.
struct Unread {
    group: String,
    topic: String,
    /// The first unread offset, by queue id.
    offsets: BTreeMap<i32, i64>,
    /// Of the oldest unread message that only the log has, or [`Offset::MAX`].
    position: Offset,
}

/// The messages that have to stay.
pub struct UnreadMessages {
    /// The oldest first.
    groups: Vec<Unread>,
    /// By topic: the oldest message that `reserve.time` or an earlier pack keeps, and that only the log has.
    reserved: BTreeMap<String, Offset>,
    /// The same for what [`catalog::holds`] keep. They give way on a disk that is almost full.
    held: BTreeMap<String, Offset>,
}

impl UnreadMessages {
    /// Reads an entry of each queue in which a group is behind.
    pub fn find(broker: &Broker) -> UnreadMessages {
        UnreadMessages::with_packs_below(broker, Offset::MAX)
    }

    /// Relies only on the packs of the files below `below`.
    pub fn with_packs_below(broker: &Broker, below: Offset) -> UnreadMessages {
        let Broker { store, queues, .. } = broker;
        let (settings, safe) = (broker.catalog.settings().clone(), broker.packs.safe.load_full());
        let only_in_log = |topic: &str, queue_id, offset: i64| {
            let (min, _) = queues.get(topic, queue_id).local_bounds()?;
            let unpacked = safe.first_unpacked(topic, queue_id, offset.max(min), below);
            Some(queues.get(topic, queue_id).local_position_from(unpacked)?.get())
        };
        let unread = |((topic, group), committed): ((String, String), BTreeMap<i32, i64>)| {
            let in_queue = |id| Some((id, first_unread(broker, &topic, id, committed.get(&id).copied())?));
            // No group can begin in a queue that a lower `readQueueNums` hides.
            let readable = settings.topics.config(&topic).map_or(i32::MAX, |it| it.read_queue_nums);
            let ids = queues.ids(&topic).into_iter().filter(|id| *id < readable || committed.contains_key(id));
            let offsets: BTreeMap<i32, i64> = ids.filter_map(in_queue).collect();
            let positions = offsets.iter().filter_map(|(id, offset)| only_in_log(&topic, *id, *offset));
            let position = positions.min().unwrap_or(Offset::MAX);
            let stays = !offsets.is_empty() && !is_free_to_expire(broker, &settings, &topic, position);
            stays.then_some(Unread { group, topic, offsets, position })
        };
        let mut groups: Vec<Unread> = readers(broker, &settings).into_iter().filter_map(unread).collect();
        groups.sort_by_key(|it| it.position);
        let reserved = |config: &TopicConfig| {
            let (topic, ms) =
                (&config.topic_name, attributes::reserved_ms(config).filter(|it| *it > store.reserved_ms())?);
            let in_queue =
                |id| only_in_log(topic, id, queues.get(topic, id).local_offset_by_time(wall_ms().saturating_sub(ms)));
            Some((topic.clone(), queues.local_ids(topic).into_iter().filter_map(in_queue).min()?))
        };
        let mut reserved: BTreeMap<_, _> = settings.topics.iter().filter_map(reserved).collect();
        // A new group may begin in any pack, and must find no hole behind it.
        let packs = broker.queues.pack_table();
        for topic in packs.topics() {
            let in_queue = |id| only_in_log(topic, id, packs.of_queue(topic, id).next()?.1.start);
            if let Some(position) = queues.local_ids(topic).into_iter().filter_map(in_queue).min() {
                reserved.entry(topic.to_owned()).and_modify(|it| *it = position.min(*it)).or_insert(position);
            }
        }
        // Read last, because a group is moved after its hold is made.
        let (settings, now_ms) = (broker.catalog.settings(), wall_ms());
        let holds = settings.topics.holds();
        let held = |topic: &str| {
            let positions = holds.of(topic, now_ms).into_iter().filter_map(|(id, from)| only_in_log(topic, id, from));
            Some((topic.to_owned(), positions.min()?))
        };
        UnreadMessages { groups, reserved, held: holds.topics().filter_map(held).collect() }
    }

    /// From where on the log has to stay.
    pub fn first_position(&self) -> Offset {
        self.groups
            .first()
            .map(|it| &it.position)
            .into_iter()
            .chain(self.reserved.values())
            .copied()
            .min()
            .unwrap_or(Offset::MAX)
    }

    /// From where on the log has to stay while the disk has room.
    pub fn first_held_position(&self) -> Offset {
        self.held.values().copied().min().unwrap_or(Offset::MAX)
    }

    /// The earlier of the two for each topic.
    pub fn positions(self) -> BTreeMap<String, Offset> {
        let mut positions = self.reserved;
        for (topic, position) in self.groups.into_iter().map(|it| (it.topic, it.position)).chain(self.held) {
            positions.entry(topic).and_modify(|it| *it = position.min(*it)).or_insert(position);
        }
        positions
    }

    /// Each topic and group, with the first unread offset of each queue in which it is behind.
    pub fn offsets(&self) -> impl Iterator<Item = (&str, &str, &BTreeMap<i32, i64>)> {
        self.groups.iter().map(|it| (&*it.topic, &*it.group, &it.offsets))
    }

    /// The groups that keep files, or soon will. `now_ms` is in ms since 1970.
    pub fn lagging_groups(&self, broker: &Broker, now_ms: i64) -> Vec<LaggingGroup> {
        let (store, end) = (&broker.store, broker.store.max_offset());
        // No group keeps the newest file, which never expires.
        let newest_file = end - end % store.log_file_size() as Offset;
        let uses_packs = broker.uses_packs();
        let lagging = |Unread { position, group, topic, .. }: &Unread| {
            // It keeps an expired file only until the pack is written.
            let is_packed = uses_packs && is_packable(topic);
            let named_from_ms = store.reserved_ms() / NAMED_FROM_PART + if is_packed { store.reserved_ms() } else { 0 };
            let stored = store.record_at(*position).ok().flatten().and_then(|it| proto::message::store_timestamp(&it));
            let age_ms = Some(now_ms - stored?).filter(|age_ms| *age_ms >= named_from_ms)?;
            Some(LaggingGroup { group: group.clone(), topic: topic.clone(), bytes: end - position, age_ms })
        };
        self.groups.iter().take(MOST_NAMED).filter(|it| it.position < newest_file).filter_map(lagging).collect()
    }
}

/// Only its message tells to which topic any other light queue belongs.
fn is_free_to_expire(broker: &Broker, settings: &Settings, topic: &str, position: Offset) -> bool {
    let record = light_queue::is_light(topic).then(|| broker.store.record_at(position).ok().flatten()).flatten();
    let stored_in = record.as_deref().and_then(|it| Record::decode(it).ok()).map(|it| it.topic);
    expires_unread(settings, stored_in.unwrap_or(topic))
}

/// The offsets by topic and group. A group has none in a retry topic before it has read the first retry.
fn readers(broker: &Broker, settings: &Settings) -> BTreeMap<(String, String), BTreeMap<i32, i64>> {
    let mut readers = owed(&broker.groups, settings);
    for (key, offsets) in broker.catalog.read(|progress| progress.offsets().all()) {
        let Some((topic, group)) = split_key(&key).filter(|it| is_reader(&broker.replica, settings, it.1)) else {
            continue;
        };
        readers.insert((topic.to_owned(), group.to_owned()), offsets);
        if group_of(topic).is_none() && !light_queue::is_light(topic) && !expires_unread(settings, topic) {
            let retries = retry_topics(&broker.replica, group, topic).into_iter().chain([retry_topic(group)]);
            for retry in retries.filter(|it| settings.topics.get(it).is_some()) {
                readers.entry((retry, group.to_owned())).or_default();
            }
        }
    }
    readers
}

/// The offset of a group's next message of a queue. Without a committed offset that is the queue's first one.
fn first_unread(broker: &Broker, topic: &str, queue_id: i32, committed: Option<i64>) -> Option<i64> {
    let (min, end) = broker.queues.get(topic, queue_id).bounds()?;
    let next = committed.unwrap_or(0);
    let gaps = broker.queues.get(topic, queue_id).gaps_before(next, min);
    let is_left_behind = !topic.starts_with(DLQ_PREFIX) && gaps.iter().any(|it| it.cause == GapCause::Expired);
    Some(next.max(min)).filter(|next| !is_left_behind && *next < end)
}
