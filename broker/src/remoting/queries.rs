//! Handles requests that look for one message: QUERY_MESSAGE (12), VIEW_MESSAGE_BY_ID (33), CONSUME_MESSAGE_DIRECTLY
//! (309). Every replica answers them from its own log and index, and from packs.

use super::clients;
use super::work::computed;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, later, refusal, refuse, success};
use bytes::{Bytes, BytesMut};
use config::quotas::LongWork;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::Offset;
use proto::code::response;
use proto::header::{ConsumeMessageDirectlyRequest, QueryMessageRequest, QueryMessageResponse, ViewMessageRequest};
use proto::message::{Record, parse_offset_message_id, replace_store_host};
use proto::remoting::Frame;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use store::{FoundByKey, LogSlice, Store};

/// Most messages with one key, as RocketMQ's `maxMsgsNumBatch`.
const MOST: usize = 64;
/// Most messages with one unique key, as RocketMQ's `defaultQueryMaxNum`.
const MOST_UNIQUE: usize = 32;
/// Most bytes of an answer, unless one message is longer.
const MOST_BYTES: usize = 4 << 20;
/// How long messages that the log has wait for older ones with their key. The bucket may be away, or have years.
const OLDER_ONES: Duration = Duration::from_secs(1);

pub(super) fn by_key(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (broker, request): (_, QueryMessageRequest) = (server.broker.clone(), header(&command)?);
    let is_unique = request.unique_key_query == Some(true);
    let most = if is_unique { MOST_UNIQUE } else { usize::try_from(request.max_num).unwrap_or(0).min(MOST) };
    let times = request.begin_timestamp..=request.end_timestamp;
    let (topic, key, in_times) = (request.topic.clone(), request.key.clone(), times.clone());
    let query =
        move |broker: &Broker| broker.queues.local_by_key(&topic, &key, most, MOST_BYTES, in_times).map_err(refusal);
    let in_log = computed(&broker, LongWork::Queries, connection, query);
    later(async move {
        let found = in_log.await?;
        let bytes: usize = found.messages.iter().map(|it| it.len()).sum();
        let room = (most - found.messages.len(), MOST_BYTES.saturating_sub(bytes));
        let is_enough = room.0 == 0 || room.1 == 0 || (is_unique && !found.messages.is_empty());
        if is_enough || !broker.queues.has_packs(&request.topic) {
            return with_key(&broker, found, Vec::new());
        }
        let in_packs = async {
            let _turn = broker.replica.quotas.long_work[LongWork::Queries as usize].acquire(None::<IpAddr>).await;
            broker.queues.packed_by_key((&request.topic, &request.key), times, room).await
        };
        let packed = match found.messages.is_empty() {
            true => in_packs.await.map_err(refusal)?,
            false => tokio::time::timeout(OLDER_ONES, in_packs).await.ok().and_then(Result::ok).unwrap_or_default(),
        };
        with_key(&broker, found, packed)
    })
}

fn with_key(broker: &Broker, found: FoundByKey, packed: Vec<Bytes>) -> HandledNow {
    let header = QueryMessageResponse {
        index_last_update_timestamp: found.last_timestamp,
        index_last_update_phyoffset: found.last_offset,
    };
    let messages: Vec<&[u8]> = packed.iter().map(|it| &**it).chain(found.messages.iter().map(|it| &**it)).collect();
    if !messages.is_empty() {
        return Ok(success().with_header(&header).with_body(copied(broker.replica.store_host, &messages)));
    }
    if let Some(why) = found.why_behind() {
        return Err(refuse(response::SYSTEM_BUSY, why).with_header(&header));
    }
    let (code, why) = match broker.config.message_index_enable {
        true if found.is_incomplete => {
            (response::SYSTEM_ERROR, "the search has ended early: too many keys have a similar hash")
        }
        true => (response::QUERY_NOT_FOUND, "can not find message, maybe time range not correct"),
        // The message may be here. `truncatedMessages` would send it again.
        false => (response::SYSTEM_ERROR, "can not find message: this broker has no index (messageIndexEnable=false)"),
    };
    Err(refuse(code, why).with_header(&header))
}

pub(super) fn by_id(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let ViewMessageRequest { topic, offset } = header(command)?;
    let answer = |broker: &Broker, message: &[u8]| success().with_body(copied(broker.replica.store_host, &[message]));
    let missing = match record(&broker.store, offset) {
        Ok(record) => return Ok(Reply::Now(answer(broker, &record))),
        Err(missing) if offset >= broker.store.min_offset() => return Err(missing),
        Err(missing) => missing,
    };
    let broker = broker.clone();
    later(async move {
        let _turn = broker.replica.quotas.long_work[LongWork::Queries as usize].acquire(None::<IpAddr>).await;
        let packed =
            broker.queues.packed_message_at(queues::LogOffset::new(offset), topic.as_slice()).await.map_err(refusal)?;
        Ok(answer(&broker, &packed.ok_or(missing)?))
    })
}

/// Copies messages for an answer, and names this replica as their store host. They are at the same offsets here.
/// RocketMQ's tools ask the store host to have a message consumed again, and compare it with the master. The replica
/// that stored the message may be gone.
fn copied(store_host: SocketAddr, messages: &[&[u8]]) -> Bytes {
    let mut body = BytesMut::with_capacity(messages.iter().map(|it| it.len()).sum());
    for message in messages {
        let begin = body.len();
        body.extend_from_slice(message);
        replace_store_host(&mut body[begin..], &store_host);
    }
    body.freeze()
}

/// Only confirmed messages are found, because others may still be cut (S3).
fn record(store: &Store, offset: Offset) -> Result<LogSlice, Frame> {
    let confirmed = offset >= 0 && offset < store.confirm_offset();
    let found = store.message_at(offset).map_err(refusal)?;
    let missing = || refuse(response::SYSTEM_ERROR, format!("can not find message by offset: {offset}"));
    let is_deleted = |it: Record<'_>| offset < store.deleted_below(it.topic);
    let found = found.filter(|it| !Record::decode(it).is_ok_and(is_deleted)).ok_or_else(missing)?;
    // A new master has acknowledged messages that it confirms only when its slaves are connected again.
    let early =
        || refuse(response::SYSTEM_BUSY, format!("the message at offset {offset} is not confirmed yet: ask again"));
    confirmed.then_some(found).ok_or_else(early)
}

/// Lets a consumer consume one message now, and answers what came of it. The group's progress does not change.
pub(super) fn consume_directly(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let (request, question) = directly(&server.broker, &command)?;
    clients::ask_consumer(server, &request.consumer_group, &request.client_id.unwrap_or_default(), question)
}

fn directly(broker: &Broker, command: &Frame) -> Result<(ConsumeMessageDirectlyRequest, Frame), Frame> {
    let mut request: ConsumeMessageDirectlyRequest = header(command)?;
    let id = request.msg_id.as_deref().unwrap_or_default();
    let bad_id = || refuse(response::SYSTEM_ERROR, format!("msgId `{id}` names no place in a commit log"));
    let (_, offset) = parse_offset_message_id(id).ok_or_else(bad_id)?;
    let record = record(&broker.store, offset)?;
    let settings = broker.catalog.settings();
    let topic = request.topic.as_deref().and_then(|it| settings.topics.config(it));
    request.topic_sys_flag = topic.map(|it| it.topic_sys_flag);
    request.group_sys_flag = settings.groups.get(&request.consumer_group).map(|it| it.group_sys_flag);
    request.broker_name = Some(broker.config.broker_name.clone());
    // The consumer may read the message late or never, so this makes no copy of it.
    let question = Frame::request(command.code).with_header(&request).with_body(Bytes::from_owner(record));
    Ok((request, question))
}
