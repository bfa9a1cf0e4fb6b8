//! Handles BATON_BACKLOG (31023): lists all messages that would never be consumed if this set were stopped now.
//! BATON_MOVE_DEAD_LETTERS (31032) makes them fewer.

use crate::wire::{Handled, HandledNow, json, later, refusal, refuse, success};
use catalog::attributes::{HOUR_MS, reserved_ms};
use groups::{is_reader, owed};
use messaging::Broker;
use proto::body::{Backlog, BacklogKind, BacklogPart};
use proto::code::response;
use proto::remoting::Frame;
use proto::topic::{
    DEAD_LETTER_GROUP, RETRY_PREFIX, SCHEDULE_TOPIC, TIMER_TOPIC, is_brokers_group, is_system_topic, split_key,
};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn list(broker: &Broker, _: &Frame) -> HandledNow {
    broker.replica.own_mastership().ok_or_else(|| refusal(broker.replica.not_master()))?;
    let log_end = broker.store.max_offset();
    let has_read_log = broker.store.dispatched_offset() >= log_end && broker.transactions.is_loaded();
    let is_complete = broker.pops.is_loaded() && has_read_log;
    let mut parts = unconsumed(broker);
    parts.extend(waiting(broker));
    parts.extend(reserved(broker));
    parts.retain(|part| part.messages > 0);
    Ok(json(&Backlog { log_end, is_complete, parts }))
}

pub(super) fn move_dead_letters(broker: &Arc<Broker>, _: &Frame) -> Handled {
    let broker = broker.clone();
    later(async move {
        let moved = broker.retries.send_dead_letters_away().await;
        moved.map(|()| success()).map_err(|why| refuse(response::SYSTEM_ERROR, format!("dead letters stay: {why}")))
    })
}

fn part(kind: BacklogKind, topic: &str, messages: i64) -> BacklogPart {
    BacklogPart { kind, topic: topic.to_owned(), group: String::new(), messages }
}

fn unconsumed(broker: &Broker) -> Vec<BacklogPart> {
    let offsets = broker.catalog.read(|progress| progress.offsets().all());
    let mut readers = BTreeMap::<&str, Vec<&str>>::new();
    let settings = broker.catalog.settings().clone();
    let reads = |group: &str| !is_brokers_group(group) && is_reader(&broker.replica, &settings, group);
    for (topic, group) in offsets.keys().filter_map(|key| split_key(key)).filter(|it| reads(it.1)) {
        readers.entry(topic).or_default().push(group);
    }
    let owed = owed(&broker.groups, &settings);
    owed.keys().for_each(|(topic, group)| readers.entry(topic).or_default().push(group));
    let offsets_of = |group: &str, topic: &str| {
        let declared = owed.get(&(topic.to_owned(), group.to_owned()));
        declared.cloned().unwrap_or_else(|| broker.catalog.offsets_of(group, topic))
    };
    let mut parts = Vec::new();
    for topic in broker.queues.topics("").iter().filter(|topic| !is_system_topic(topic)) {
        let queues = broker.queues.ids(topic);
        // A group without an offset in a queue begins at its first message.
        let behind = |committed: &BTreeMap<i32, i64>| {
            let in_queue = |id: &i32| {
                let (first, end) = broker.queues.get(topic, *id).bounds()?;
                Some(end - committed.get(id).map_or(first, |offset| first.max(*offset)).min(end))
            };
            queues.iter().filter_map(in_queue).sum()
        };
        match readers.get(&**topic) {
            // Its group has no offset there before it has read the first retry.
            None if is_retried_by_a_group(broker, topic) => {
                parts.push(part(BacklogKind::Lag, topic, behind(&BTreeMap::new())));
            }
            None => {
                let moved = broker.catalog.offsets_of(DEAD_LETTER_GROUP, topic);
                parts.push(part(BacklogKind::Unread, topic, behind(&moved)));
            }
            Some(groups) => parts.extend(groups.iter().map(|group| BacklogPart {
                group: (*group).to_owned(),
                ..part(BacklogKind::Lag, topic, behind(&offsets_of(group, topic)))
            })),
        }
    }
    parts
}

/// What topics keep for longer than the log does.
fn reserved(broker: &Broker) -> Vec<BacklogPart> {
    let (settings, log_ms) =
        (broker.catalog.settings().clone(), broker.replica.live().file_reserved_time as i64 * HOUR_MS);
    let topics = settings.topics.iter().filter(|it| reserved_ms(it).is_some_and(|ms| ms > log_ms));
    let of_topic = |topic: &str| {
        let shown = |id| Some(broker.queues.get(topic, id).bounds()?.1 - broker.queues.get(topic, id).first_shown());
        part(BacklogKind::Reserved, topic, broker.queues.ids(topic).into_iter().filter_map(shown).sum())
    };
    topics.map(|it| of_topic(&it.topic_name)).collect()
}

/// The group's name follows the prefix. In the retry topic of a pop, a separator and the topic follow that.
fn is_retried_by_a_group(broker: &Broker, topic: &str) -> bool {
    let Some(name) = topic.strip_prefix(RETRY_PREFIX) else { return false };
    let settings = broker.catalog.settings();
    let mut ends = name.match_indices(['_', '+']).map(|(at, _)| at).chain([name.len()]);
    ends.any(|end| settings.groups.get(&name[..end]).is_some())
}

fn waiting(broker: &Broker) -> Vec<BacklogPart> {
    let behind = |topic, queue_id, offset: i64| {
        broker.queues.get(topic, queue_id).bounds().map_or(0, |(first, end)| (end - offset.max(first)).max(0))
    };
    let levels = broker.queues.local_ids(SCHEDULE_TOPIC).into_iter();
    let delayed = levels.map(|id| behind(SCHEDULE_TOPIC, id, broker.catalog.delay_offset(id + 1))).sum();
    let timers = broker.catalog.timers(Clone::clone);
    let mut parts = vec![
        part(BacklogKind::Delayed, "", delayed),
        // These are not counted by topic yet.
        part(BacklogKind::Timers, "", behind(TIMER_TOPIC, 0, timers.read_to)),
    ];
    parts.extend(timers.waiting.iter().map(|(topic, count)| part(BacklogKind::Timers, topic, *count as i64)));
    let open = broker.transactions.open_by_topic();
    parts.extend(open.iter().map(|(topic, count)| part(BacklogKind::Transactions, topic, *count as i64)));
    parts
}
