//! Handles the queue locks of ordered consumers: LOCK_BATCH_MQ (41), UNLOCK_BATCH_MQ (42).

use super::clients::check_client_id;
use crate::wire::{HandledNow, body, json, success};
use messaging::Broker;
use node::clock::monotonic_ms;
use proto::body::{LockBatchRequestBody, LockBatchResponseBody};
use proto::remoting::Frame;

pub(super) fn lock(broker: &Broker, command: &Frame) -> HandledNow {
    let request: LockBatchRequestBody = body(command)?;
    // Each lock keeps a copy of the id.
    check_client_id(&request.client_id)?;
    let now = monotonic_ms();
    let mut taken = request.mq_set;
    // Lock only for groups and queues that exist. A client may name any others, and each lock takes memory.
    let is_known = broker.metadata.settings().groups.get(&request.consumer_group).is_some();
    taken.retain(|it| is_known && broker.has_queue(&it.topic, it.queue_id));
    let mut locks = broker.consumption.locks.lock();
    taken.retain(|it| locks.lock(now, &request.consumer_group, &request.client_id, (it.topic.clone(), it.queue_id)));
    Ok(json(&LockBatchResponseBody { lock_ok_mq_set: taken }))
}

pub(super) fn unlock(broker: &Broker, command: &Frame) -> HandledNow {
    let request: LockBatchRequestBody = body(command)?;
    let mut locks = broker.consumption.locks.lock();
    for queue in request.mq_set {
        locks.unlock(&request.consumer_group, &request.client_id, &(queue.topic, queue.queue_id));
    }
    Ok(success())
}
