//! The requests of producers about messages that wait: transactions and timers.

use super::Asking;
use crate::broker::Broker;
use crate::ctx::{NodeId, SimContext};
use crate::packet::{HalfMessage, Packet, Sending, TransactionState, Waits};
use crate::records::Topic;
use proto::body::{HeartbeatData, ProducerData};
use proto::code::{request, response};
use proto::header::{CheckTransactionStateRequest, EndTransactionRequest, RecallMessageRequest, SendMessageResponse};
use proto::message::{parse_offset_message_id, sys_flag};
use proto::properties;
use proto::remoting::Frame;

/// Each producer has a group of its own, so it is asked about its own transactions.
pub fn group(client: NodeId) -> String {
    format!("p{}", client.0)
}

/// Adds the properties that make a message wait.
pub fn mark(own: &mut String, ctx: &SimContext, sending: Sending, asking: &Asking) {
    match sending.topic {
        Topic::Half => {
            properties::push(own, properties::TRANSACTION_PREPARED, "true");
            properties::push(own, properties::PRODUCER_GROUP, &group(asking.client));
        }
        // Another replica would add the delay to its own clock.
        Topic::Timer if asking.master && Sending::has_delay(sending.message) => {
            let delay = sending.due - ctx.wall(asking.broker);
            properties::push(own, properties::TIMER_DELAY_MS, &delay.to_string());
        }
        Topic::Timer => properties::push(own, properties::TIMER_DELIVER_MS, &sending.due.to_string()),
        _ => {}
    }
}

pub fn heartbeat(client: NodeId) -> Frame {
    let producer_data_set = vec![ProducerData { group_name: group(client) }];
    let data = HeartbeatData { client_id: format!("client-{}", client.0), producer_data_set, ..Default::default() };
    Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))
}

pub fn end(client: NodeId, half: HalfMessage, state: TransactionState, answers: bool) -> Frame {
    Frame::request(request::END_TRANSACTION).with_header(&EndTransactionRequest {
        producer_group: group(client),
        tran_state_table_offset: half.queue_offset,
        commit_log_offset: half.position,
        commit_or_rollback: match state {
            TransactionState::Commit => sys_flag::TRANSACTION_COMMIT,
            TransactionState::Rollback => sys_flag::TRANSACTION_ROLLBACK,
            TransactionState::Unknown => 0,
        },
        from_transaction_check: Some(answers),
        msg_id: format!("{:032X}", half.message),
        ..EndTransactionRequest::default()
    })
}

pub fn recall(client: NodeId, handle: &str) -> Frame {
    Frame::request(request::RECALL_MESSAGE).with_header(&RecallMessageRequest {
        producer_group: Some(group(client)),
        topic: Topic::Read.name().to_owned(),
        recall_handle: handle.to_owned(),
    })
}

/// Returns what the producer can do with the message, if it waits.
pub fn waits(message: u32, topic: Topic, answer: &Frame) -> Option<Waits> {
    let stored: SendMessageResponse = answer.header().ok().filter(|_| answer.code == response::SUCCESS)?;
    match topic {
        Topic::Half => {
            let (_, position) = parse_offset_message_id(&stored.msg_id)?;
            Some(Waits::ForEnd(HalfMessage { message, queue_offset: stored.queue_offset, position }))
        }
        Topic::Timer => stored.recall_handle.map(Waits::ForTime),
        _ => None,
    }
}

impl Broker {
    /// Passes on what the broker sends to a client unasked.
    pub(in crate::broker) fn on_pushed(&mut self, ctx: &mut SimContext, client: NodeId, command: &Frame) {
        let asks = command.header::<CheckTransactionStateRequest>();
        let Some(it) = asks.ok().filter(|_| command.code == request::CHECK_TRANSACTION_STATE) else { return };
        let key = it.msg_id.and_then(|it| u128::from_str_radix(&it, 16).ok()).unwrap_or_default();
        let (queue_offset, position) = (it.tran_state_table_offset, it.commit_log_offset);
        if !ctx.burns() {
            let half = HalfMessage { message: key as u32, queue_offset, position };
            ctx.datagram(self.node, client, Packet::Check(half));
        }
    }
}
