//! What a store knows beside its log, as it travels with the settings: deleted topics, and where queues begin and end.

use catalog::sync::{QueueOffsets, SyncBody};
use std::collections::BTreeMap;
use store::{QueueEnd, Store};

/// Adds what belongs to the settings, and what a slave cannot read from its own log.
pub fn describe_store(store: &Store, is_first_answer: bool, body: &mut SyncBody) {
    body.log_file_size = Some(store.log_file_size());
    body.deleted_topics = store.deleted_topics().into_iter().collect();
    body.log_begin = Some(store.min_offset());
    // Later the slave may have forgotten the numbers of a deleted topic that is created again.
    let ends = if is_first_answer { store.queue_ends() } else { store.ends_at_deletion() };
    let needed =
        |all| by_topic(all).into_iter().filter(|(topic, _)| is_first_answer || body.has_topic(topic)).collect();
    (body.queue_ends, body.queue_begins) = (needed(ends), needed(store.queue_begins()));
}

fn by_topic(all: Vec<QueueEnd>) -> QueueOffsets {
    let mut ends = QueueOffsets::new();
    for QueueEnd { topic, queue_id, end } in all {
        ends.entry(topic).or_default().insert(queue_id, end);
    }
    ends
}

pub fn from_table(ends: QueueOffsets) -> Vec<QueueEnd> {
    let of_topic = |(topic, queues): (String, BTreeMap<i32, i64>)| {
        queues.into_iter().map(move |(queue_id, end)| QueueEnd { topic: topic.clone(), queue_id, end })
    };
    ends.into_iter().flat_map(of_topic).collect()
}
