//! Gathers what log and tables know of one message and one group. [`super::fate`] concludes from it.

use super::fate::{Copy, Facts, Place};
use super::search::Search;
use super::stored::Stored;
use crate::Broker;
use config::error::OperationError;
use groups::filter::{SqlFilter, TagFilter, is_tag};
use groups::{Read, Reader, check_bound, is_of_other_group, retry_topics};
use node::clock::monotonic_ms;
use proto::body::{GroupTrace, SubscriptionData};
use proto::message::Record;
use proto::properties::{self, ORIGIN_MESSAGE_ID, RETRY_TOPIC, TAGS, UNIQ_KEY};
use proto::topic::{DLQ_PREFIX, RETRY_PREFIX, SCHEDULE_TOPIC, dlq_topic, is_system_group, retry_topic};
use proto::{light_queue, pop};
use std::collections::BTreeMap;

/// How often a trace follows a message that has moved on while it looked, or that an operator has sent again.
const MOST_ROUNDS: usize = 4;

/// The groups that read the message, each with the message in the queue in which that group reads it.
pub(super) fn readers(broker: &Broker, message: &Stored) -> BTreeMap<String, Stored> {
    let in_light_queues = message.light_queues.iter().map(|(name, offset)| Stored {
        topic: name.clone(),
        queue_id: light_queue::QUEUE_ID,
        offset: *offset,
        ..message.clone()
    });
    let mut all = BTreeMap::new();
    for place in [message.clone()].into_iter().chain(in_light_queues) {
        let mut groups = broker.catalog.groups_of(&place.topic);
        groups.extend(broker.groups.clients().groups_subscribed_to(&place.topic));
        // A lite group reads only the lite topics that its clients name.
        groups.retain(|it| check_bound(&broker.catalog, &place.topic, it).is_err());
        groups.retain(|it| !is_system_group(it) && !proto::topic::is_brokers_group(it));
        all.extend(groups.into_iter().map(|group| (group, place.clone())));
    }
    all
}

pub(super) fn trace(
    search: &Search<'_>,
    group: &str,
    topic: &str,
    message: Stored,
) -> Result<GroupTrace, OperationError> {
    let broker = search.broker;
    let mut records = vec![message.clone()];
    let mut place = Place::default();
    for _ in 0..MOST_ROUNDS {
        // First the place, then the copies: a group passes a failed message only after its copy is made.
        place = place_of(search, group, records.last().unwrap_or(&message))?;
        let found = with_copies(search, group, topic, &message)?;
        if std::mem::replace(&mut records, found).len() == records.len() {
            break;
        }
    }
    let last = records.last().unwrap_or(&message);
    let (position, copied_ms) = (last.position, last.stored_ms);
    let mut places =
        retry_topics(&broker.replica, group, topic).into_iter().chain([retry_topic(group), dlq_topic(group)]);
    let can_find_copies = message.index_key().is_some()
        && !search.is_below_log(position)
        && !places.any(|it| search.is_deleted(&it, position));
    let copy = |record: Stored| Copy {
        reads: reads_of(broker, group, &record),
        due_ms: record.due_ms(&broker.replica.delay_levels),
        is_dead_letter: record.position != message.position && record.topic.starts_with(DLQ_PREFIX),
        is_pop_retry: pop::popped_topic(group, &record.topic).is_some(),
        record,
    };
    let mut copies: Vec<Copy> = records.into_iter().map(copy).collect();
    if let [original, _, ..] = &mut copies[..]
        && let Some(again) = original.read_again_after(copied_ms)
    {
        place = place_of(search, group, &message)?;
        copies.push(again);
    }
    let clients = broker.groups.clients();
    let consumers = clients.consumers(group);
    let members = consumers.map(|it| it.members()).unwrap_or_default();
    let subscription = consumers.and_then(|it| it.newest_subscription(topic).filter(|_| !it.differs()));
    let broadcasts = consumers.is_some_and(|it| it.is_broadcasting());
    drop(clients);
    let facts = Facts {
        copies,
        place,
        client_ids: members.into_iter().map(|(_, it)| (it.address.to_string(), it.id.to_string())).collect(),
        is_wanted: subscription.and_then(|it| wants(&it, &message)),
        can_find_copies,
        broadcasts,
    };
    let is_online = !facts.client_ids.is_empty();
    Ok(GroupTrace { group: group.to_owned(), is_online, steps: facts.steps(), fate: facts.fate() })
}

/// What this process remembers. The tables also know the skips from before its time.
fn reads_of(broker: &Broker, group: &str, record: &Stored) -> Vec<(i64, Read)> {
    let Stored { ref topic, queue_id, offset, stored_ms, .. } = *record;
    let mut reads = broker.groups.reads().of(Reader { group, topic, queue_id }, offset, stored_ms);
    if reads.is_empty() {
        let skipped = broker.catalog.read(|progress| progress.skipped(group, topic, queue_id, offset));
        reads.extend(skipped.map(|reason| (stored_ms, Read::Skipped(reason))));
    }
    reads
}

fn wants(subscription: &SubscriptionData, message: &Stored) -> Option<bool> {
    Some(match is_tag(Some(&subscription.expression_type)) {
        true => TagFilter::parse(&subscription.sub_string)?.wants(properties::tags_code(message.property(TAGS))),
        false => SqlFilter::compile(&subscription.sub_string).ok()?.check(&message.properties).is_wanted,
    })
}

/// The message, its retries and its dead letter, and the same of the copies that operators have sent.
fn with_copies(search: &Search<'_>, group: &str, topic: &str, message: &Stored) -> Result<Vec<Stored>, OperationError> {
    let broker = search.broker;
    let (pulled, dead) = (retry_topic(group), dlq_topic(group));
    let mut popped = retry_topics(&broker.replica, group, topic);
    // A trace may begin at a retry.
    let is_retry = topic.starts_with(RETRY_PREFIX);
    popped.extend((is_retry && topic != pulled).then(|| topic.to_owned()));
    let exists = |name: &&String| broker.catalog.settings().topics.get(name).is_some();
    let retries: Vec<&String> = popped.iter().chain([&pulled]).filter(exists).collect();
    let schedule = (!retries.is_empty()).then_some(SCHEDULE_TOPIC);
    let places = retries.iter().copied().chain([&dead].into_iter().filter(exists));
    let places: Vec<&str> = places.map(String::as_str).chain(schedule).collect();
    // An application may have sent the message on to another topic of this group, with the same id.
    let is_own = |copy: &Stored| {
        let (to, origin) = (copy.destination(), copy.property(RETRY_TOPIC));
        let is_of_topic =
            is_retry || origin.is_some_and(|it| it == topic || pop::popped_topic(group, it) == Some(topic));
        (popped.iter().any(|it| it == to) || (is_of_topic && (to == pulled || to == dead)))
            && !is_of_other_group(&copy.properties, to, group)
    };
    let (mut all, mut next) = (Vec::new(), Some(message.clone()));
    for _ in 0..MOST_ROUNDS {
        let Some(first) = next.take() else { break };
        let mut copies = Vec::new();
        for place in &places {
            copies.extend(search.copies(place, &first)?);
        }
        // Only a client's own copy has a new time. With one that has the old time, the others are of a repeated send.
        copies.retain(|it| it.position > first.position && is_own(it));
        let is_repeated = |it: &Stored| !it.is_same_send(&first) && it.failures <= first.failures.saturating_add(1);
        if copies.iter().any(|it| it.is_same_send(&first)) {
            copies.retain(|it| !is_repeated(it));
        }
        copies.sort_by_key(|it| it.position);
        // Retention appends a dead letter again.
        copies.dedup_by(|later, earlier| later.topic == dead && earlier.topic == dead);
        if let Some(letter) = copies.last().filter(|it| it.topic == dead) {
            next = sent_again(search, &retries, letter)?;
        }
        all.push(first);
        all.extend(copies);
    }
    Ok(all)
}

/// An operator's copy of a dead letter has an id of its own, and still names the same origin.
fn sent_again(search: &Search<'_>, retries: &[&String], letter: &Stored) -> Result<Option<Stored>, OperationError> {
    let Some(origin) = letter.property(ORIGIN_MESSAGE_ID) else { return Ok(None) };
    let is_copy = |it: &Record<'_>| {
        it.physical_offset > letter.position
            && properties::get(it.properties, ORIGIN_MESSAGE_ID) == Some(origin)
            && properties::get(it.properties, UNIQ_KEY) != letter.unique_key()
    };
    retries.iter().find_map(|topic| search.lately(topic, letter.stored_ms, is_copy).transpose()).transpose()
}

fn place_of(search: &Search<'_>, group: &str, record: &Stored) -> Result<Place, OperationError> {
    let (broker, Stored { topic, queue_id, offset, .. }) = (search.broker, record);
    broker.pops.record();
    let (first, _) = broker.queues.get(topic, *queue_id).bounds().unwrap_or_default();
    let (mut place, is_held_up) = broker.catalog.read(|progress| {
        let offsets = progress.offsets();
        // A group begins in all queues at once, and at the first message of one that came later.
        let has_begun = offsets.has(group, topic) || topic.starts_with(RETRY_PREFIX);
        let committed = offsets.get(group, topic, *queue_id).or(has_begun.then_some(first)).map(|it| it.max(first));
        let popped = offsets.popped_in(group, topic, *queue_id);
        let mut runs = popped.iter().flat_map(|it| &it.in_flight);
        let in_flight = runs.find_map(|run| run.within(&(*offset..offset + 1))).map(|run| run.message);
        let is_locked = || progress.locks().is_group_locked(monotonic_ms(), group);
        let place = Place { committed, next_pop: popped.map(|it| it.next), in_flight, ..Place::default() };
        (place, popped.map_or_else(is_locked, |it| it.orderly))
    });
    place.fetched_to = broker.replica.statistics.fetched.last_read(topic, group, *queue_id).map(|it| it.end);
    if let Some(head) = place.committed.filter(|it| is_held_up && it < offset && record.destination() == topic) {
        place.held_up_by = search.in_queue(topic, *queue_id, head)?.map(|it| it.id());
    }
    Ok(place)
}
