//! Operations of consumers that take no message: [`Pops::notification`] waits until there is one, [`Pops::peek`] reads
//! without taking, and [`Pops::count_waiting`] counts the pops that wait. Each takes the pop that it asks about.

use super::{PollResult, PopRequest, RECHECK_INTERVAL, awaited, deadline, end_slice, is_end_of_slice, limits, order};
use crate::Pops;
use crate::check::{PoppedTopic, check};
use crate::queue::PopOrder;
use config::error::OperationError;
use groups::clients::ConnectionId;
use groups::{GroupQueue, OwnRetries};
use queues::{ByTags, Eventual, MessageBytes, Outcome, ReadLimit, Replica};
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

impl Pops {
    pub fn notification(self: &Arc<Self>, connection: ConnectionId, request: PopRequest) -> Outcome<PollResult> {
        let from = check(&self.replica, &request.topic, &request.group, request.queue_id)?;
        let pops = self.clone();
        Eventual::later(async move { Ok(notified(&pops, connection, request, &from).await) })
    }

    /// Returns the next messages, and how many are unread in all.
    pub fn peek(&self, request: &PopRequest) -> Result<(Vec<MessageBytes>, i64), OperationError> {
        let replica = &self.replica;
        let from = check(replica, &request.topic, &request.group, request.queue_id)?;
        let max = request.max_messages.max(1) as usize;
        let max_bytes = replica.largest_read();
        let (mut messages, mut bytes, mut rest_num) = (Vec::new(), 0, 0);
        for queue in queues(replica, &from, request.queue_id) {
            let unread = self.unpopped(&queue, &PopOrder::Any);
            rest_num += unread;
            if unread > 0 && messages.len() < max && bytes < max_bytes {
                let source = replica.queues.get(&queue.topic, queue.queue_id);
                let limit = ReadLimit { messages: max - messages.len(), bytes: max_bytes - bytes };
                let own = OwnRetries { filter: &ByTags(&|_| true), topic: &queue.topic, group: &queue.group };
                let found = source.read(&queue.group, source.end() - unread, limit, &own);
                bytes += found.messages.iter().map(|it| it.len()).sum::<usize>();
                messages.extend(found.messages);
            }
        }
        Ok((messages, rest_num))
    }

    pub fn count_waiting(&self, request: &PopRequest) -> Result<usize, OperationError> {
        let from = check(&self.replica, &request.topic, &request.group, request.queue_id)?;
        Ok(self.held.waiting.count(&awaited(&from, request.queue_id)))
    }
}

async fn notified(pops: &Pops, connection: ConnectionId, request: PopRequest, from: &PoppedTopic) -> PollResult {
    let order = order(request.in_order, request.attempt_id);
    if has_messages(pops, from, request.queue_id, &order).await {
        return PollResult::HasMessages;
    }
    if request.poll_time <= 0 {
        return PollResult::Nothing;
    }
    let deadline = deadline(request.born_time, request.poll_time);
    let Some(_permit) = pops.groups.long_polling().permit(connection) else { return PollResult::Full };
    wait(pops, from, request.queue_id, &order, deadline).await
}

async fn wait(pops: &Pops, from: &PoppedTopic, queue_id: i32, order: &PopOrder, deadline: Instant) -> PollResult {
    let replica = &pops.replica;
    let (awaited, retry_topics) = (awaited(from, queue_id), from.retry_topics(replica));
    let id = pops.held.notifications.next_id();
    loop {
        // Register before the check, so that no message in between is missed.
        let waiting = pops.held.notifications.wait(&awaited, &retry_topics, id, limits(&replica.live()));
        let Some(mut waiting) = waiting else { return PollResult::Full };
        if has_messages(pops, from, queue_id, order).await {
            return PollResult::HasMessages;
        }
        if Instant::now() >= deadline || pops.groups.long_polling().is_closed() || !replica.serves_groups() {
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
fn queues(replica: &Replica, from: &PoppedTopic, queue_id: i32) -> impl Iterator<Item = GroupQueue> + use<> {
    let settings = replica.catalog.settings();
    let own = if queue_id < 0 { 0..from.queues } else { queue_id..queue_id + 1 };
    let mut topics: Vec<(Arc<str>, Range<i32>)> = vec![(from.topic.clone(), own)];
    for retry_topic in from.retry_topics(replica) {
        let known = settings.topics.entry(&retry_topic);
        topics.extend(known.map(|(name, topic)| (name.clone(), 0..topic.config.read_queue_nums)));
    }
    let group = from.group.clone();
    topics.into_iter().flat_map(move |(topic, ids)| {
        let group = group.clone();
        ids.map(move |queue_id| GroupQueue { topic: topic.clone(), group: group.clone(), queue_id })
    })
}

async fn has_messages(pops: &Pops, from: &PoppedTopic, queue_id: i32, order: &PopOrder) -> bool {
    let Some(state) = pops.state() else { return false };
    for (at, queue) in queues(&pops.replica, from, queue_id).enumerate() {
        let is_free = *order == PopOrder::Any || !state.is_blocked(&queue, order);
        if is_free && pops.unpopped(&queue, order) > 0 {
            return true;
        }
        if is_end_of_slice(at) {
            end_slice().await;
        }
    }
    false
}
