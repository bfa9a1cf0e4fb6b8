//! Operations of consumers that take no message: [`notification`] waits until there is one, [`peek`] reads without
//! taking, and [`count_waiting`] counts the pops that wait. Each takes the pop that it asks about.

use super::{PollResult, PopRequest, RECHECK_INTERVAL, awaited, deadline, is_end_of_turn, limits, order};
use crate::broker::Broker;
use crate::clients::ConnectionId;
use crate::consume::own_retries::OwnRetries;
use crate::consume::pop_check::{PoppedTopic, check};
use crate::error::OperationError;
use crate::operation::{Eventual, Outcome};
use crate::waiting::pop::queue::PopOrder;
use crate::waiting::pop::table::GroupQueue;
use queues::ReadLimit;
use std::ops::Range;
use std::sync::Arc;
use store::{ByTags, MessageBytes};
use tokio::time::Instant;

pub fn notification(broker: &Arc<Broker>, connection: ConnectionId, request: PopRequest) -> Outcome<PollResult> {
    let from = check(broker, &request.topic, &request.group, request.queue_id)?;
    let broker = broker.clone();
    Eventual::later(async move { Ok(notified(&broker, connection, request, &from).await) })
}

async fn notified(broker: &Broker, connection: u64, request: PopRequest, from: &PoppedTopic) -> PollResult {
    let order = order(request.in_order, request.attempt_id);
    if has_messages(broker, from, request.queue_id, &order).await {
        return PollResult::HasMessages;
    }
    if request.poll_time <= 0 {
        return PollResult::Nothing;
    }
    let deadline = deadline(request.born_time, request.poll_time);
    let Some(_permit) = broker.long_polling.permit(connection) else { return PollResult::Full };
    wait(broker, from, request.queue_id, &order, deadline).await
}

async fn wait(broker: &Broker, from: &PoppedTopic, queue_id: i32, order: &PopOrder, deadline: Instant) -> PollResult {
    let (awaited, retry_topics) = (awaited(from, queue_id), from.retry_topics(broker));
    let id = broker.held_pops.notifications.next_id();
    loop {
        // Register before the look, so that no message in between is missed.
        let waiting = broker.held_pops.notifications.wait(&awaited, &retry_topics, id, limits(&broker.live()));
        let Some(mut waiting) = waiting else { return PollResult::Full };
        if has_messages(broker, from, queue_id, order).await {
            return PollResult::HasMessages;
        }
        if Instant::now() >= deadline || broker.long_polling.is_closed() || !broker.serves_groups() {
            return PollResult::Nothing;
        }
        tokio::select! {
            biased;
            () = waiting.woken() => {}
            () = tokio::time::sleep_until(deadline.min(Instant::now() + RECHECK_INTERVAL)) => {}
        }
    }
}

/// The queues from which a pop would take messages, those of the retry topics last.
fn queues(broker: &Broker, from: &PoppedTopic, queue_id: i32) -> impl Iterator<Item = GroupQueue> + use<> {
    let settings = broker.catalog.settings();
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
    let Some(pops) = broker.pops() else { return false };
    for (at, queue) in queues(broker, from, queue_id).enumerate() {
        let is_free = *order == PopOrder::Any || !pops.is_blocked(&queue, order);
        if is_free && broker.unpopped(&queue, order) > 0 {
            return true;
        }
        if is_end_of_turn(at) {
            super::end_turn().await;
        }
    }
    false
}

/// Returns the next messages, and how many are unread in all.
pub fn peek(broker: &Broker, request: &PopRequest) -> Result<(Vec<MessageBytes>, i64), OperationError> {
    let from = check(broker, &request.topic, &request.group, request.queue_id)?;
    let most = request.max_messages.max(1) as usize;
    let max_bytes = broker.largest_read();
    let (mut messages, mut bytes, mut rest_num) = (Vec::new(), 0, 0);
    for queue in queues(broker, &from, request.queue_id) {
        let unread = broker.unpopped(&queue, &PopOrder::Any);
        rest_num += unread;
        if unread > 0 && messages.len() < most && bytes < max_bytes {
            let source = broker.queues.get(&queue.topic, queue.queue_id);
            let limit = ReadLimit { messages: most - messages.len(), bytes: max_bytes - bytes };
            let own = OwnRetries { filter: &ByTags(&|_| true), topic: &queue.topic, group: &queue.group };
            let found = source.read(&queue.group, source.end() - unread, limit, &own);
            bytes += found.messages.iter().map(|it| it.len()).sum::<usize>();
            messages.extend(found.messages);
        }
    }
    Ok((messages, rest_num))
}

pub fn count_waiting(broker: &Broker, request: &PopRequest) -> Result<usize, OperationError> {
    let from = check(broker, &request.topic, &request.group, request.queue_id)?;
    Ok(broker.held_pops.waiting.count(&awaited(&from, request.queue_id)))
}
