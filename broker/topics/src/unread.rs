//! Finds the messages that a change of a topic would take from its groups.

use catalog::attributes::is_fifo;
use groups::{is_reader, readers_of};
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::message::Record;
use proto::properties;
use queues::Replica;
use std::ops::Range;

/// The messages of a queue that some group has not read.
pub(crate) struct Unread {
    pub(crate) queue_id: i32,
    pub(crate) offsets: Range<i64>,
    /// The group that is furthest behind. `None` if no group reads the topic.
    group: Option<String>,
}

pub(crate) fn unread(replica: &Replica, topic: &str) -> Vec<Unread> {
    let groups = readers_of(replica, &replica.catalog.settings(), topic);
    let of_queue = |queue_id| {
        let (min, end) = replica.queues.get(topic, queue_id).bounds()?;
        let offsets =
            groups.iter().map(|group| (replica.catalog.offset(group, topic, queue_id).unwrap_or(min), Some(group)));
        let (first, group) = offsets.min().unwrap_or((min, None));
        (first < end).then(|| Unread { queue_id, offsets: first.max(min)..end, group: group.cloned() })
    };
    replica.queues.ids(topic).into_iter().filter_map(of_queue).collect()
}

/// Refuses settings under which consumers would not get messages that producers have sent, or can send. A topic may
/// keep the numbers that it has.
pub fn check_queues_stay_read(replica: &Replica, wanted: &TopicConfig) -> Result<(), String> {
    let TopicConfig { topic_name: topic, read_queue_nums: read, write_queue_nums: write, .. } = wanted;
    let present =
        replica.catalog.settings().topics.config(topic).map(|config| (config.read_queue_nums, config.write_queue_nums));
    if write > read && present.is_none_or(|(were_read, were_written)| *read < were_read || *write > were_written) {
        return Err(format!(
            "writeQueueNums {write} is above readQueueNums {read}, so nobody would get the messages of the other \
             queues: give both numbers, as in `updateTopic -r {write} -w {write}`"
        ));
    }
    let Some((were_read, _)) = present.filter(|(were_read, _)| read < were_read) else { return Ok(()) };
    let Some(hidden) = unread(replica, topic).into_iter().find(|queue| (*read..were_read).contains(&queue.queue_id))
    else {
        return Ok(());
    };
    let Unread { queue_id, offsets, group } = hidden;
    let (reader, cure) = match group {
        Some(group) => (format!("group {group} has not"), "it has read them, or after `skipAccumulatedMessage`"),
        None => ("no group has".to_owned(), "they are read or have expired"),
    };
    Err(format!(
        "readQueueNums {read} would hide queue {queue_id}, in which {reader} read {} of the messages: lower only \
         writeQueueNums with `updateTopic -r {were_read} -w {write}`, and readQueueNums when {cure}",
        offsets.end - offsets.start
    ))
}

/// Refuses other queues for a FIFO topic while that would let a message overtake an earlier one. Brokers keep the order
/// across such a change only where they choose the queues and hand the messages out, as they do for gRPC clients.
pub fn check_order_stays(replica: &Replica, wanted: &TopicConfig) -> Result<(), String> {
    let (settings, topic) = (replica.catalog.settings(), &wanted.topic_name);
    if settings
        .topics
        .config(topic)
        .is_none_or(|config| !is_fifo(config) || config.write_queue_nums == wanted.write_queue_nums)
    {
        return Ok(());
    }
    for group in replica.catalog.groups_of(topic).into_iter().filter(|group| is_reader(replica, &settings, group)) {
        let pulls_in_order = replica.catalog.read(|progress| progress.locks().is_group_locked(monotonic_ms(), &group));
        for queue_id in replica.queues.ids(topic) {
            let (first, end) = replica.queues.get(topic, queue_id).bounds().unwrap_or_default();
            let next = replica.catalog.offset(&group, topic, queue_id).map_or(first, |committed| committed.max(first));
            if next >= end {
                continue;
            }
            // A message that only a pack has counts as one whose producer chose the queue.
            let found = replica.queues.get(topic, queue_id).local_next(next);
            let unread = found.messages.first().and_then(|bytes| Record::decode(bytes).ok());
            let is_placed =
                unread.is_some_and(|record| properties::get(record.properties, properties::SHARDING_KEY).is_some());
            if pulls_in_order || !is_placed || !replica.has_declaration() {
                return Err(format!(
                    "group {group} has a backlog in queue {queue_id}, which later messages of the same keys would \
                     overtake in other queues: stop the producers, and change the queues when it has caught up"
                ));
            }
        }
    }
    Ok(())
}
