//! The requests of consumers that lock queues or pop in order.

use super::GROUP;
use crate::broker::Broker;
use crate::checks::{Answerer, ORDERED_INVISIBLE_MS};
use crate::ctx::SimContext;
use crate::orderly::{Claim, OrderlyAnswer, OrderlyRequest, Receipt};
use crate::packet::SetId;
use crate::records::Topic;
use proto::body::{LockBatchRequestBody, LockBatchResponseBody, MessageQueue};
use proto::code::{request, response};
use proto::header::{AckMessageRequest, PopMessageRequest, PopMessageResponse};
use proto::message::Record;
use proto::pop::{ORDER_REVIVE_QUEUE, ReceiptHandle};
use proto::remoting::Frame;

/// It falls behind. Named like one of RocketMQ's own groups it keeps no file, so files still expire in each run.
const ORDERED_GROUP: &str = "CID_RMQ_SYS_ordered";

pub fn frame(set: SetId, asked: OrderlyRequest) -> Frame {
    let consumer_group = ORDERED_GROUP.to_owned();
    let topic = Topic::Read.name().to_owned();
    match asked {
        OrderlyRequest::Lock(claim) => lock_frame(request::LOCK_BATCH_MQ, set, claim),
        OrderlyRequest::Unlock(claim) => lock_frame(request::UNLOCK_BATCH_MQ, set, claim),
        OrderlyRequest::Pop { queue } => Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
            consumer_group,
            topic,
            queue_id: queue as i32,
            max_msg_nums: 1,
            invisible_time: ORDERED_INVISIBLE_MS,
            order: Some(true),
            ..PopMessageRequest::default()
        }),
        OrderlyRequest::Ack(Receipt { queue, offset, pop_time }) => {
            let queue_id = queue as i32;
            let handle =
                ReceiptHandle { pop_time, invisible_ms: ORDERED_INVISIBLE_MS, revive_queue_id: ORDER_REVIVE_QUEUE };
            let extra_info = handle.text(offset, &topic, set.name(), queue_id, offset);
            let header = AckMessageRequest { consumer_group, topic, queue_id, extra_info, offset };
            Frame::request(request::ACK_MESSAGE).with_header(&header)
        }
    }
}

fn lock_frame(code: i32, set: SetId, claim: Claim) -> Frame {
    let queue = MessageQueue {
        broker_name: set.name().to_owned(),
        queue_id: claim.queue as i32,
        topic: Topic::Read.name().to_owned(),
    };
    Frame::request(code).with_body(proto::json::to_vec(&LockBatchRequestBody {
        client_id: format!("client-{}", claim.client),
        consumer_group: GROUP.to_owned(),
        mq_set: [queue].into(),
        only_this_broker: false,
    }))
}

impl Broker {
    /// Returns what the consumer learns. The checks hear only of a master's own answers.
    pub(super) fn orderly_answer(
        &self,
        ctx: &mut SimContext,
        asked: OrderlyRequest,
        asked_at: u64,
        master: Option<Answerer>,
        answer: &Frame,
    ) -> Option<OrderlyAnswer> {
        if answer.code != response::SUCCESS {
            return None;
        }
        let now = ctx.now;
        match asked {
            OrderlyRequest::Lock(claim) => {
                let granted: LockBatchResponseBody = proto::json::from_slice(&answer.body).ok()?;
                granted.lock_ok_mq_set.first()?;
                if let Some(master) = master {
                    ctx.truth(self.set).grants_lock(master, claim, asked_at..now);
                }
                Some(OrderlyAnswer::Locked(claim))
            }
            OrderlyRequest::Unlock(claim) => Some(OrderlyAnswer::Unlocked(claim)),
            OrderlyRequest::Pop { queue } => {
                let PopMessageResponse { pop_time, .. } = answer.header().ok()?;
                let receipt = Receipt { queue, offset: Record::decode(&answer.body).ok()?.queue_offset, pop_time };
                if let Some(master) = master.filter(|_| !ctx.truth(self.set).is_clock_set_since(asked_at)) {
                    let (queue_begin, _) = self.disk.store().queue_bounds(Topic::Read.name(), queue as i32)?;
                    ctx.truth(self.set).hands_out_in_order(master, receipt, queue_begin);
                }
                Some(OrderlyAnswer::Popped(receipt))
            }
            OrderlyRequest::Ack(receipt) => {
                let wall = ctx.wall(self.node);
                ctx.truth(self.set).takes_ack_in_order(master?, receipt, wall);
                None
            }
        }
    }
}
