//! Handles requests of consumers that take no message: NOTIFICATION (200054) waits until there is one, PEEK_MESSAGE
//! (200052) reads without taking, and POLLING_INFO (200055) counts the pops that wait.

use super::check::{PoppedTopic, check};
use super::{RECHECK_INTERVAL, awaited, deadline, is_end_of_turn, limits, order};
use crate::broker::Broker;
use crate::pop::queue::PopOrder;
use crate::pop::table::GroupQueue;
use crate::rpc::pull::concatenated;
use crate::rpc::{Answer, header, refuse, success};
use node::clock::wall_ms;
use node::remoting::{Connection, Reply};
use proto::Command;
use proto::code::response;
use proto::header::{
    NotificationRequest, NotificationResponse, PeekMessageRequest, PollingInfoRequest, PollingInfoResponse,
    PopMessageResponse,
};
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

pub(in crate::rpc) fn notification(broker: &Arc<Broker>, connection: &Arc<Connection>, command: &Command) -> Reply {
    let checked = header::<NotificationRequest>(command).and_then(|request| {
        let from = check(broker, &request.topic, &request.consumer_group, request.queue_id)?;
        Ok((request, from))
    });
    let (request, from) = match checked {
        Ok(checked) => checked,
        Err(refused) => return Reply::Now(refused),
    };
    let (broker, connection) = (broker.clone(), connection.id);
    Reply::Later(Box::pin(async move { notified(&broker, connection, request, &from).await }))
}

async fn notified(broker: &Broker, connection: u64, request: NotificationRequest, from: &PoppedTopic) -> Command {
    let order = order(request.order, request.attempt_id);
    if has_messages(broker, from, request.queue_id, &order).await {
        return answer(PollResult::HasMessages);
    }
    if request.poll_time <= 0 {
        return answer(PollResult::Nothing);
    }
    let deadline = deadline(request.born_time, request.poll_time);
    let Some(_permit) = broker.long_polling.permit(connection) else { return answer(PollResult::Full) };
    wait(broker, from, request.queue_id, &order, deadline).await
}

async fn wait(broker: &Broker, from: &PoppedTopic, queue_id: i32, order: &PopOrder, deadline: Instant) -> Command {
    let (awaited, retry_topics) = (awaited(from, queue_id), from.retry_topics(broker));
    let id = broker.pops.notifications.next_id();
    loop {
        // Register before the look, so that no message in between is missed.
        let waiting = broker.pops.notifications.wait(&awaited, &retry_topics, id, limits(broker));
        let Some(mut waiting) = waiting else { return answer(PollResult::Full) };
        if has_messages(broker, from, queue_id, order).await {
            return answer(PollResult::HasMessages);
        }
        if Instant::now() >= deadline || broker.long_polling.is_closed() || !broker.serves_groups() {
            return answer(PollResult::Nothing);
        }
        tokio::select! {
            biased;
            () = waiting.woken() => {}
            () = tokio::time::sleep_until(deadline.min(Instant::now() + RECHECK_INTERVAL)) => {}
        }
    }
}

/// What the consumer is told.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PollResult {
    HasMessages,
    Nothing,
    /// Too many requests wait already.
    Full,
}

pub(super) fn answer(result: PollResult) -> Command {
    let (has_msg, is_full) = (result == PollResult::HasMessages, result == PollResult::Full);
    success().with_header(&NotificationResponse { has_msg, polling_full: Some(is_full) })
}

/// The queues from which a pop would take messages, those of the retry topics last.
fn queues(broker: &Broker, from: &PoppedTopic, queue_id: i32) -> impl Iterator<Item = GroupQueue> + use<> {
    let settings = broker.metadata.settings();
    let own = if queue_id < 0 { 0..from.queues } else { queue_id..queue_id + 1 };
    let mut topics: Vec<(Arc<str>, Range<i32>)> = vec![(from.topic.clone(), own)];
    for retry_topic in from.retry_topics(broker) {
        let known = settings.topics.entry(&retry_topic);
        topics.extend(known.map(|(name, topic)| (name.clone(), 0..topic.config.read_queue_nums)));
    }
    let group = from.group.clone();
    topics.into_iter().flat_map(move |(topic, ids)| {
        let group = group.clone();
        ids.map(move |queue_id| GroupQueue { topic: topic.clone(), group: group.clone(), queue_id })
    })
}

async fn has_messages(broker: &Broker, from: &PoppedTopic, queue_id: i32, order: &PopOrder) -> bool {
    if !broker.pops.is_loaded(broker) {
        return false;
    }
    for (at, queue) in queues(broker, from, queue_id).enumerate() {
        let is_free = *order == PopOrder::Any || !broker.pops.is_blocked(&queue, order);
        if is_free && broker.pops.unread(broker, &queue, order) > 0 {
            return true;
        }
        if is_end_of_turn(at) {
            super::end_turn().await;
        }
    }
    false
}

pub(in crate::rpc) fn peek(broker: &Broker, command: &Command) -> Answer {
    let request: PeekMessageRequest = header(command)?;
    let from = check(broker, &request.topic, &request.consumer_group, request.queue_id)?;
    let most = request.max_msg_nums.max(1) as usize;
    let max_bytes = broker.largest_read();
    let (mut messages, mut bytes, mut rest_num) = (Vec::new(), 0, 0);
    for queue in queues(broker, &from, request.queue_id) {
        let unread = broker.pops.unread(broker, &queue, &PopOrder::Any);
        rest_num += unread;
        if unread > 0 && messages.len() < most && bytes < max_bytes {
            let (_, end) = broker.store.queue_bounds(&queue.topic, queue.queue_id).unwrap_or((0, 0));
            let (room, from) = (most - messages.len(), end - unread);
            let found = broker.store.get(&queue.topic, queue.queue_id, from, room, max_bytes - bytes, &|_| true);
            bytes += found.messages.iter().map(|it| it.len()).sum::<usize>();
            messages.extend(found.messages);
        }
    }
    let header = PopMessageResponse { pop_time: wall_ms(), rest_num, ..Default::default() };
    if messages.is_empty() {
        return Err(refuse(response::PULL_NOT_FOUND, "NO_MESSAGE_IN_QUEUE").with_header(&header));
    }
    let answer = Command { remark: Some("FOUND".to_owned()), ..success() };
    Ok(answer.with_header(&header).with_body(concatenated(&messages)))
}

pub(in crate::rpc) fn polling_info(broker: &Broker, command: &Command) -> Answer {
    let request: PollingInfoRequest = header(command)?;
    let from = check(broker, &request.topic, &request.consumer_group, request.queue_id)?;
    let polling_num = broker.pops.waiting.count(&awaited(&from, request.queue_id)) as i32;
    Ok(success().with_header(&PollingInfoResponse { polling_num }))
}
