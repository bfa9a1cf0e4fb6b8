//! What has become of a message. Begin with [`find`].
//!
//! Nothing is stored for this. Each copy of a message, in a system topic, a retry topic or among the dead letters, has
//! the message's id, so the index finds them all. The tables of offsets and pops say where each group is. Only who has
//! got a message is known nowhere else, and [`groups::RecentReads`] keeps that in memory.

mod fate;
mod group;
mod search;
mod stored;
mod waits;

use crate::Broker;
use config::error::OperationError;
use proto::Offset;
use proto::body::{MessageTrace, Traces};
use proto::message::parse_offset_message_id;
use proto::properties::{KEY_SEPARATOR, KEYS, TAGS, has_keys};
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC};
use search::Search;
use stored::Stored;

/// Messages in one answer.
const MOST_MESSAGES: usize = 16;
/// Groups of one message.
const MOST_GROUPS: usize = 100;
const MOST_WORDS: usize = 4;
const WAITING_TOPICS: [&str; 3] = [SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC];

#[derive(Clone, Copy)]
pub enum Wanted<'a> {
    /// A key, or either kind of id.
    Named(&'a str),
    /// The same, unless it is in a pack.
    NamedInLog(&'a str),
    At(Offset),
}

/// The newest such messages of a topic. It waits for the disk and for packs, so it needs a thread of its own.
pub fn find(broker: &Broker, topic: &str, wanted: Wanted<'_>) -> Result<Traces, OperationError> {
    let search = Search::new(broker)?;
    let mut found = Vec::new();
    match wanted {
        Wanted::At(position) => found.extend(search.at(topic, position)?),
        Wanted::Named(name) | Wanted::NamedInLog(name) => {
            // A space separates keys, so the index has the words of `order 17` one by one.
            let words = || name.split(KEY_SEPARATOR).filter(|it| !it.is_empty());
            for place in WAITING_TOPICS.into_iter().chain([topic]) {
                for word in words().take(MOST_WORDS) {
                    found.extend(search.by_key(place, word)?);
                }
            }
            let is_named = |it: &Stored| it.unique_key() == Some(name) || has_keys(it.property(KEYS), name);
            found.retain(|it| is_named(it) && it.destination() == topic);
            if let Some((host, position)) = parse_offset_message_id(name).filter(|_| found.is_empty()) {
                // Another set has another message at this position.
                found.extend(
                    search.at(topic, position)?.filter(|it| [it.store_host, broker.replica.store_host].contains(&host)),
                );
            }
            // Packs may be far away, so a message that the log has does not wait for them.
            if let Some(word) = words().next().filter(|_| found.is_empty() && matches!(wanted, Wanted::Named(_))) {
                found.extend(search.packed_by_key(topic, word, 0)?.into_iter().filter(is_named));
            } else {
                search.leave_packs_out(topic);
            }
        }
    }
    found.retain(|it| it.destination() == topic && !it.is_recall());
    found.sort_by_key(|it| std::cmp::Reverse(it.position));
    let mut sends: Vec<Stored> = Vec::new();
    for record in found {
        if sends.len() <= MOST_MESSAGES && !sends.iter().any(|it| it.is_same_send(&record)) {
            sends.push(record);
        }
    }
    let is_cut = sends.len() > MOST_MESSAGES || search.is_cut();
    let mut messages = Vec::new();
    for send in sends.iter().take(MOST_MESSAGES).rev() {
        messages.push(of_send(&search, topic, send)?);
    }
    Ok(Traces { messages, is_cut })
}

/// `newest` is any record of the send. If a failover has queued a waiting message twice, that is the one to follow.
fn of_send(search: &Search<'_>, topic: &str, newest: &Stored) -> Result<MessageTrace, OperationError> {
    let broker = search.broker;
    let mut waited = Vec::new();
    for place in WAITING_TOPICS {
        waited.extend(search.copies(place, newest)?.into_iter().filter(|it| it.destination() == topic));
    }
    waited.retain(|it| it.is_same_send(newest) || it.is_recall());
    let is_queued = newest.topic == topic;
    if waited.is_empty() && !is_queued {
        waited.push(newest.clone());
    }
    // Before the look into the queue: a commit in between would seem to be a rollback.
    let half = waited.iter().rfind(|it| it.topic == TRANS_HALF_TOPIC).filter(|_| !is_queued);
    let transaction = half.map(|it| search.transaction(it)).transpose()?;
    let queued = match is_queued {
        true => Some(newest.clone()),
        false => search.copies(topic, newest)?.into_iter().rfind(|it| it.is_same_send(newest)),
    };
    let mut trace = MessageTrace {
        id: newest.id(),
        topic: topic.to_owned(),
        broker_name: broker.config.broker_name.clone(),
        position: queued.as_ref().unwrap_or(newest).position,
        tag: newest.property(TAGS).map(str::to_owned),
        keys: newest.property(KEYS).map(str::to_owned),
        steps: waits::steps(&waited, transaction, queued.as_ref(), &broker.replica.delay_levels),
        ..MessageTrace::default()
    };
    let readers = queued.map(|it| group::readers(broker, &it)).unwrap_or_default();
    trace.groups_left_out = readers.len().saturating_sub(MOST_GROUPS);
    for (group, message) in readers.into_iter().take(MOST_GROUPS) {
        trace.groups.push(group::trace(search, &group, topic, message)?);
    }
    Ok(trace)
}
