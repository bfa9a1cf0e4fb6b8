//! Handles the queue locks of ordered consumers: LOCK_BATCH_MQ (41), UNLOCK_BATCH_MQ (42).

use super::clients::check_client_id;
use crate::forward::{ClientRequest, answer_or_repeat};
use crate::server::Server;
use crate::wire::{Handled, body, json, success};
use proto::body::{LockBatchRequestBody, LockBatchResponseBody};
use queues::Eventual;
use std::sync::Arc;

pub(super) fn lock(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let broker = &server.broker;
    let LockBatchRequestBody { consumer_group: group, client_id, mq_set: mut queues, .. } = body(&request.frame)?;
    // Each lock keeps a copy of the id.
    check_client_id(&client_id)?;
    // Lock only for groups and queues that exist. A client may name any others, and each lock takes memory.
    let is_known = broker.catalog.settings().groups.get(&group).is_some();
    queues.retain(|queue| is_known && broker.replica.has_queue(&queue.topic, queue.queue_id));
    // Each member of a broadcasting group reads every queue, and Java's client asks for locks all the same.
    let is_shared = broker.groups.clients().consumers(&group).is_some_and(|it| it.broadcasts(&client_id));
    let locked = match is_shared {
        true => Ok(Eventual::Ready(queues)),
        false => broker.groups.lock_queues(&group, &client_id, queues),
    };
    answer_or_repeat(server, request, locked, |lock_ok_mq_set| json(&LockBatchResponseBody { lock_ok_mq_set }))
}

pub(super) fn unlock(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let LockBatchRequestBody { consumer_group: group, client_id, mq_set: queues, .. } = body(&request.frame)?;
    let unlocked = server.broker.groups.unlock_queues(&group, &client_id, &queues);
    answer_or_repeat(server, request, unlocked, |()| success())
}
