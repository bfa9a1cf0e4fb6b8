//! The calls of producers: sends, ends of transactions, recalls.

use super::call::{Arrival, Relayed, topic_name};
use super::cluster::{Cluster, Target};
use super::operation::Append;
use super::placement::{self, Place};
use super::session::Session;
use super::status::{self, internal};
use super::topic_type::TopicType;
use crate::peers::topology::{BrokerSet, Sets};
use auth::Check;
use catalog::declaration::layout::Layout;
use config::Config;
use node::clock::{monotonic_ms, wall_ms};
use produce::{Accepted, Attempt, SendRequest};
use proto::Millis;
use proto::batch::{self, BatchMessage};
use proto::code::request;
use proto::forward::{BY_OUTSIDER, ForwardHeader, Repeat};
use proto::grpc::TransactionId;
use proto::grpc::incoming::{Bounds, Incoming};
use proto::grpc::v2::{self, Code, MessageType, SendResultEntry, Status, TransactionResolution};
use proto::header::RecallMessageRequest;
use proto::message::{parse_offset_message_id, sys_flag};
use proto::timer::RecallHandle;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::Instant;
use transactions::{CommitOrRollback, TransactionEnd};

/// For so long a set without a master still gets the repeats of its messages, where they are to be stored once. An SDK
/// has used up its attempts by then.
const REPEATS_END: Millis = 10_000;
/// For so long a send waits until its message group has moved to another queue. That mostly takes milliseconds.
const LONGEST_MOVE: Millis = 2_500;
const MOVE_PAUSE: Duration = Duration::from_millis(10);
/// Has a hash of the client's id. Producers with one MAC address and process id make equal message ids, and the message
/// of one is no repeat of the other's.
const PRODUCER: &str = "BATON_PRODUCER";

pub async fn send(arrival: Arrival, request: v2::SendMessageRequest) -> Result<v2::SendMessageResponse, Status> {
    let (resource, began) = (request.messages.first().and_then(|it| it.topic.clone()), Instant::now());
    let topic = topic_name(&resource)?;
    if request.messages.iter().any(|it| it.topic != resource) {
        return Err(Code::MessageCorrupted.because("the messages of one send have to be for one topic"));
    }
    let session = arrival.admit(request::SEND_MESSAGE_V2, &[Check::publish(topic)]).await?;
    let cluster = &session.cluster;
    let sets = cluster.sets(topic).await?;
    let arrived: usize = request.messages.iter().map(|it| it.body.len()).sum();
    let attempt = if arrival.relayed().repeat_age.is_some() { Attempt::Repeat } else { Attempt::First };
    cluster
        .broker()
        .sends
        .check_user_limits(&session.principal(), attempt, || [request.messages.len(), arrived])
        .map_err(status::of_error)?;
    let topic_type = cluster.topic_type(topic, &sets).await?;
    let mut messages = checked(&cluster.broker().replica.live(), topic, topic_type, request.messages)?;
    if arrival.abilities().makes_ids_per_call {
        let producer = format!("{:08X}", proto::message::body_crc(session.id.as_bytes()));
        messages.iter_mut().for_each(|it| proto::properties::push(&mut it.properties, PRODUCER, &producer));
    }
    let unpacked = messages.iter().map(|it| it.body.len()).sum::<usize>().saturating_sub(arrived);
    if !session.connection.output.admits(unpacked) {
        return Err(Code::TooManyRequests.because("the bodies of this address take too much memory; try again"));
    }
    let _counted = session.connection.output.reserve(unpacked);
    let mut entries = Vec::with_capacity(messages.len());
    for batch in messages.chunk_by(is_one_append) {
        match append(&session, topic, &sets, batch, &arrival).await {
            Ok((set, appended)) => entries.extend(batch.iter().zip(0..).map(|it| entry(&set, &appended, it))),
            // No later message may overtake these.
            Err(status) => {
                let refused = SendResultEntry { status: Some(status), ..Default::default() };
                let rest = messages[entries.len()..].iter();
                entries.extend(rest.map(|it| SendResultEntry { message_id: it.id.clone(), ..refused.clone() }));
                break;
            }
        }
    }
    cluster.server().send_answered(began.elapsed());
    Ok(v2::SendMessageResponse { status: Some(status::of_entries(entries.iter().flat_map(|it| &it.status))), entries })
}

/// `maxMessageSize` bounds all bodies together, as it does for a batch of remoting.
fn checked(
    config: &Config,
    topic: &str,
    topic_type: TopicType,
    all: Vec<v2::Message>,
) -> Result<Vec<Incoming>, Status> {
    let limit = i64::try_from(config.max_delay_time_mills).ok().filter(|limit| *limit > 0).unwrap_or(i64::MAX);
    let latest_delivery = wall_ms().saturating_add(config.longest_timer_s().saturating_mul(1000).min(limit));
    let mut bounds = Bounds { body_bytes: config.max_message_size, latest_delivery };
    let check = |message| {
        let message = Incoming::new(topic, message, bounds)?;
        bounds.body_bytes -= message.body.len();
        topic_type.check(topic, message.kind).map(|()| message)
    };
    all.into_iter().map(check).collect()
}

fn is_one_append(one: &Incoming, next: &Incoming) -> bool {
    let may_be_batched = matches!(one.kind, MessageType::Normal | MessageType::Fifo | MessageType::Lite);
    may_be_batched && one.kind == next.kind && one.sharding_key == next.sharding_key
}

/// Stores messages that go together, and returns their set. A message group waits while its queue changes.
async fn append(
    session: &Session,
    topic: &str,
    sets: &Sets,
    messages: &[Incoming],
    arrival: &Arrival,
) -> Result<(String, Accepted), Status> {
    let first = &messages[0];
    let Some(key) = &first.sharding_key else {
        let places = places_without_group(session, topic, sets, &first.id, arrival.relayed());
        return append_at(session, topic, places, None, messages, arrival).await;
    };
    let (mut sets, until) = (sets.clone(), monotonic_ms() + LONGEST_MOVE);
    loop {
        let settings = Arc::clone(&session.cluster.broker().catalog.settings());
        let layout = placement::layout_of(&settings.declaration, &sets, topic, key);
        let away = session.cluster.server().topology.away_sets(&session.cluster.broker().replica, topic);
        let place = match layout {
            Some(layout) => Ok(layout.place(key).map(|(set, queue_id)| Place { set, queue_id })),
            None => placement::beside_away_sets(&sets, &away, key),
        };
        // A set may be in the declaration a moment before it is in the route.
        let has_no_address = |place: Place<'_>| sets.iter().all(|set| set.name != place.set || set.replicas.is_empty());
        let refusal = match place {
            Err(set) => unreachable_set(set),
            Ok(Some(place)) if has_no_address(place) => unreachable_set(place.set),
            Ok(place) => match append_at(session, topic, Vec::from_iter(place), layout, messages, arrival).await {
                Err(refusal) if refusal.code() == Code::PreconditionFailed => refusal.message,
                outcome => return outcome,
            },
        };
        if monotonic_ms() >= until {
            return Err(internal(refusal));
        }
        tokio::time::sleep(MOVE_PAUSE).await;
        sets = session.cluster.sets(topic).await?;
    }
}

fn unreachable_set(set: &str) -> String {
    format!(
        "broker set {set} cannot be reached, and message groups wait for it: start it, or if it is gone for good, run \
         `mqadmin retireSet -b {set} --lost`"
    )
}

/// Goes on to the next place if a set refuses the messages.
async fn append_at(
    session: &Session,
    topic: &str,
    places: Vec<Place<'_>>,
    layout: Option<&Layout>,
    messages: &[Incoming],
    arrival: &Arrival,
) -> Result<(String, Accepted), Status> {
    let (first, relayed) = (&messages[0], arrival.relayed());
    let layout = layout.map(|layout| layout.number);
    let repeat = relayed.repeat_age.map(|age| Repeat { age, ..Repeat::default() });
    let send = SendRequest {
        has_unique_ids: arrival.abilities().makes_ids_per_call,
        layout,
        repeat,
        ..as_one_send(topic, messages)?
    };
    let mut operation = Append { send, forward_header: None };
    let mut first_refusal = None;
    for Place { set, queue_id } in places {
        let target = Target { set, topic };
        if first.kind == MessageType::Transaction {
            session.publishes(topic);
            session.reaches(target);
        }
        operation.send.queue_id = queue_id;
        let own_epoch = relayed.epoch.filter(|_| set == session.cluster.own_set());
        operation.forward_header =
            own_epoch.map(|epoch| ForwardHeader { by: BY_OUTSIDER, born_host: session.connection.peer, epoch });
        let mut trouble = Trouble { cluster: &session.cluster, set: Some(set) };
        let refusal = match session.perform(target, &operation).await {
            Ok(appended) => {
                trouble.set = None;
                // Without an answer the proxy repeats the call at the next master, of which it is about to hear.
                let Some(appended) = appended else { return std::future::pending().await };
                return Ok((set.to_owned(), appended));
            }
            Err(refusal) => refusal,
        };
        match refusal.code() {
            Code::InternalServerError | Code::TooManyRequests => {}
            // These concern one topic, not the set.
            Code::Forbidden | Code::TopicNotFound => trouble.set = None,
            // The message may be stored, so only its client may repeat it.
            Code::ProxyTimeout | Code::MasterPersistenceTimeout | Code::SlavePersistenceTimeout => return Err(refusal),
            _ => {
                trouble.set = None;
                return Err(refusal);
            }
        }
        first_refusal.get_or_insert(refusal);
    }
    let unwritable = || Code::Forbidden.because(format!("no broker set lets producers write to topic {topic}"));
    Err(first_refusal.unwrap_or_else(unwritable))
}

/// Notes the trouble of a set when it is dropped. So a send counts, too, that ends at its deadline.
struct Trouble<'a> {
    cluster: &'a Cluster,
    set: Option<&'a str>,
}

impl Drop for Trouble<'_> {
    fn drop(&mut self) {
        self.set.iter().for_each(|set| self.cluster.note_trouble(set));
    }
}

/// With `deduplicateSends` a message's id alone chooses the set, because only that set knows its first copy.
fn places_without_group<'a>(
    session: &Session,
    topic: &str,
    sets: &'a [BrokerSet],
    id: &str,
    relayed: Relayed,
) -> Vec<Place<'a>> {
    let cluster = &session.cluster;
    let broker = cluster.broker();
    let is_stored_once = match broker.catalog.settings().topics.config(topic) {
        Some(config) => produce::deduplicates(&broker.replica.live(), config),
        None => broker.replica.live().deduplicate_sends,
    };
    if is_stored_once {
        let is_given_up = |set: &BrokerSet| cluster.masterless_for(set) > REPEATS_END || set.replicas.is_empty();
        return placement::in_turn(sets, id, None, is_given_up).into_iter().take(1).collect();
    }
    let chosen = session.chooses_sets.load(Ordering::Relaxed).then(|| cluster.own_set());
    // This set has been in trouble just now, and may have the first copy of a repeat all the same.
    let may_have_copy = |set: &BrokerSet| relayed.repeat_age.is_some() && set.name == cluster.own_set();
    placement::in_turn(sets, id, chosen, |set| cluster.is_in_trouble(set) && !may_have_copy(set))
}

fn as_one_send(topic: &str, messages: &[Incoming]) -> Result<SendRequest, Status> {
    let first = &messages[0];
    let is_prepared = first.kind == MessageType::Transaction;
    let (properties, body) = match messages {
        [only] => (only.properties.clone(), only.body.clone()),
        _ => {
            let inner =
                |it: &Incoming| BatchMessage { flag: 0, body: it.body.clone(), properties: it.properties.clone() };
            (String::new(), batch::encode(&messages.iter().map(inner).collect::<Vec<_>>()).map_err(internal)?.into())
        }
    };
    Ok(SendRequest {
        topic: topic.to_owned(),
        sys_flag: if is_prepared { sys_flag::TRANSACTION_PREPARED } else { 0 },
        born_timestamp: first.born_timestamp.unwrap_or_else(wall_ms),
        properties,
        body,
        is_batch: messages.len() > 1,
        ..Default::default()
    })
}

fn entry(set: &str, appended: &Accepted, (message, index): (&Incoming, i64)) -> SendResultEntry {
    let half =
        (message.kind == MessageType::Transaction).then(|| parse_offset_message_id(&appended.offset_ids)).flatten();
    let (offset, is_check) = (appended.queue_offset + index, false);
    let id =
        half.map(|(_, position)| TransactionId { half_offset: offset, position, is_check, broker_set: set.into() });
    SendResultEntry {
        status: Some(Status::ok()),
        message_id: message.id.clone(),
        transaction_id: id.map(|it| it.to_string()).unwrap_or_default(),
        offset,
        recall_handle: appended.recall_handle.clone().unwrap_or_default(),
    }
}

pub async fn end_transaction(arrival: Arrival, request: v2::EndTransactionRequest) -> Result<(), Status> {
    let topic = topic_name(&request.topic)?;
    let session = arrival.admit(request::END_TRANSACTION, &[Check::publish(topic)]).await?;
    let invalid =
        || Code::InvalidTransactionId.because("pass on both ids that came with the send's answer or the check");
    // The master compares the message's id. After a failover another transaction may be at the same place.
    let id =
        TransactionId::parse(&request.transaction_id).filter(|_| !request.message_id.is_empty()).ok_or_else(invalid)?;
    let end = TransactionEnd {
        topic: Some(topic.to_owned()),
        producer_group: topic.to_owned(),
        half_offset: id.half_offset,
        position: queues::LogOffset::new(id.position),
        decision: match request.resolution() {
            TransactionResolution::Commit => Some(CommitOrRollback::Commit),
            TransactionResolution::Rollback => Some(CommitOrRollback::Rollback),
            TransactionResolution::Unspecified => None,
        },
        is_check_response: id.is_check,
        msg_id: request.message_id.clone(),
        transaction_id: Some(request.message_id),
    };
    session.perform(Target { set: &id.broker_set, topic }, &end).await
}

pub async fn recall(arrival: Arrival, request: v2::RecallMessageRequest) -> Result<v2::RecallMessageResponse, Status> {
    let (topic, recall_handle) = (topic_name(&request.topic)?, request.recall_handle);
    let session = arrival.admit(request::RECALL_MESSAGE, &[Check::publish(topic)]).await?;
    let invalid = || Code::BadRequest.because("pass on the recall handle that came with the answer to a delayed send");
    let set = &RecallHandle::decode(&recall_handle).ok_or_else(invalid)?.broker_name;
    let recall =
        RecallMessageRequest { producer_group: Some(topic.to_owned()), topic: topic.to_owned(), recall_handle };
    let message_id = session.perform(Target { set, topic }, &recall).await?;
    Ok(v2::RecallMessageResponse { status: Some(Status::ok()), message_id })
}
