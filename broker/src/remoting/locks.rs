//! Handles the queue locks of ordered consumers: LOCK_BATCH_MQ (41), UNLOCK_BATCH_MQ (42).

use super::clients::check_client_id;
use crate::wire::consume::reply;
use crate::wire::{Handled, body, json, refusal, success};
use messaging::Broker;
use proto::body::{LockBatchRequestBody, LockBatchResponseBody};
use proto::remoting::Frame;
use std::sync::Arc;

pub(super) fn lock(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let request: LockBatchRequestBody = body(command)?;
    // Each lock keeps a copy of the id.
    check_client_id(&request.client_id)?;
    let mastership = broker.mastership().ok_or_else(|| refusal(broker.not_master()))?;
    let mut queues = request.mq_set;
    // Lock only for groups and queues that exist. A client may name any others, and each lock takes memory.
    let is_known = broker.catalog.settings().groups.get(&request.consumer_group).is_some();
    queues.retain(|it| is_known && broker.has_queue(&it.topic, it.queue_id));
    let locked = mastership.lock(&request.consumer_group, &request.client_id, queues);
    reply(locked, |lock_ok_mq_set| json(&LockBatchResponseBody { lock_ok_mq_set }))
}

pub(super) fn unlock(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let request: LockBatchRequestBody = body(command)?;
    let mastership = broker.mastership().ok_or_else(|| refusal(broker.not_master()))?;
    reply(mastership.unlock(&request.consumer_group, &request.client_id, &request.mq_set), |()| success())
}
