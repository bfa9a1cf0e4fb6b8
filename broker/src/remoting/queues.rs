//! Handles requests about the messages of a queue: GET_MAX_OFFSET (30), GET_MIN_OFFSET (31), SEARCH_OFFSET_BY_TIMESTAMP
//! (29), GET_EARLIEST_MSG_STORETIME (32), QUERY_CONSUME_QUEUE (321).

use super::connections::subscribed;
use super::quirks::late_group;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, json, later, refusal, refuse, success};
use groups::filter::{TagFilter, is_tag};
use groups::first_since_creation;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::body::{ConsumeQueueData, QueryConsumeQueueResponseBody, SubscriptionData};
use proto::code::response;
use proto::header::{
    GetEarliestMsgStoretimeResponse, GetMaxOffsetRequest, GetMinOffsetRequest, OffsetResponse,
    QueryConsumeQueueRequest, SearchOffsetRequest,
};
use proto::queue_entry::QueueEntry;
use proto::remoting::Frame;
use queues::DISPATCH_TIMEOUT;
use std::sync::Arc;

/// Most entries of a queue that an answer shows.
const MOST_ENTRIES: i64 = 1_000;

/// Answers once the queues have every message that was acknowledged before the request.
pub(super) fn max_offset(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (broker, request): (_, GetMaxOffsetRequest) = (&server.broker, header(&command)?);
    let beginner = late_group::take_beginner(connection, &request.topic, request.queue_id);
    if let Some(offset) = beginner.and_then(|queue| first_since_creation(&broker.replica, &queue)) {
        return Ok(Reply::Now(success().with_header(&OffsetResponse { offset })));
    }
    let answer = move |broker: &Broker| {
        success().with_header(&OffsetResponse { offset: broker.queues.get(&request.topic, request.queue_id).end() })
    };
    let Some(end) = broker.replica.undispatched() else { return Ok(Reply::Now(answer(broker))) };
    let broker = broker.clone();
    later(async move {
        broker.replica.wait_dispatched(end, DISPATCH_TIMEOUT).await;
        Ok(answer(&broker))
    })
}

pub(super) fn min_offset(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetMinOffsetRequest = header(command)?;
    let known = broker.queues.get(&request.topic, request.queue_id).bounds();
    let offset = known.map_or(0, |_| broker.queues.get(&request.topic, request.queue_id).first_shown());
    Ok(success().with_header(&OffsetResponse { offset }))
}

/// Finds a message by its store time. `lower`, the default, is the first message that is not older. `upper` is the last
/// one that is not newer.
pub(super) fn offset_by_time(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let SearchOffsetRequest { topic, queue_id, timestamp, boundary_type, .. } = header(command)?;
    // `upper` is the message before the first newer one; 0 if all are newer.
    let upper = i64::from(boundary_type.is_some_and(|it| it.eq_ignore_ascii_case("upper")));
    let time = timestamp.saturating_add(upper);
    broker.replica.check_undeleted(&broker.catalog.settings(), &topic).map_err(refusal)?;
    let queue = broker.queues.get(&topic, queue_id);
    let shown = queue.bounds().map_or(0, |_| queue.first_shown());
    let answer = move |first: i64| success().with_header(&OffsetResponse { offset: (first.max(shown) - upper).max(0) });
    // Without packs, that offset is exact.
    let estimate = queue.offset_not_after(time);
    if !broker.queues.has_packs(&topic) {
        return Ok(Reply::Now(answer(estimate)));
    }
    let broker = broker.clone();
    later(async move { Ok(answer(broker.queues.get(&topic, queue_id).offset_by_time(time).await.map_err(refusal)?)) })
}

pub(super) fn earliest_time(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetMinOffsetRequest = header(command)?;
    let min = broker.queues.get(&request.topic, request.queue_id).first_shown();
    let timestamp = broker.queues.get(&request.topic, request.queue_id).time_not_after(min).unwrap_or(-1);
    Ok(success().with_header(&GetEarliestMsgStoretimeResponse { timestamp }))
}

/// Shows a queue's entries, and with a group which of them its tags let pass.
pub(super) fn entries(broker: &Broker, command: &Frame) -> HandledNow {
    let request: QueryConsumeQueueRequest = header(command)?;
    let QueryConsumeQueueRequest { topic, queue_id, index, count, consumer_group: group } = request;
    let missing = || refuse(response::SYSTEM_ERROR, format!("{queue_id}@{topic} is not exist!"));
    let (min_queue_index, max_queue_index) = broker.queues.get(&topic, queue_id).local_bounds().ok_or_else(missing)?;
    let count = i64::from(count).clamp(0, MOST_ENTRIES);
    let entries =
        broker.queues.get(&topic, queue_id).local_entries(index.max(min_queue_index), count).map_err(refusal)?;
    let subscription_data = group.as_ref().and_then(|it| subscribed(broker, it, &topic));
    let offline = group.filter(|_| subscription_data.is_none()).map(|it| format!("{it}@{topic} is not online!"));
    let tags = subscription_data.as_ref().and_then(tags);
    let shown = |it: QueueEntry| ConsumeQueueData {
        eval: tags.as_ref().is_some_and(|tags| tags.wants(it.tags_code)),
        physic_offset: it.offset,
        physic_size: it.size,
        tags_code: it.tags_code,
    };
    let queue_data = entries.into_iter().filter(|it| !it.is_pre_blank()).map(shown).collect();
    let body = QueryConsumeQueueResponseBody {
        filter_data: offline,
        max_queue_index,
        min_queue_index,
        queue_data,
        subscription_data,
    };
    Ok(json(&body))
}

fn tags(subscription: &SubscriptionData) -> Option<TagFilter> {
    is_tag(Some(&subscription.expression_type)).then(|| TagFilter::parse(&subscription.sub_string))?
}
