//! The other requests that append: messages that consumers send back, recalls, and the ends of transactions.

use super::headers::V3_4_9;
use super::{Handled, header, headers, later, refusal, success, with_send_fields};
use crate::forward::{ClientRequest, answer_or_repeat};
use crate::server::Server;
use messaging::Broker;
use proto::header::*;
use proto::remoting::Frame;
use queues::Eventual;
use std::sync::Arc;

/// CONSUMER_SEND_MSG_BACK (36).
pub(crate) fn send_back(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let ConsumerSendMsgBackRequest {
        offset, group, delay_level, unit_mode, max_reconsume_times, origin_msg_id, ..
    } = header(command)?;
    let max_attempts = max_reconsume_times.filter(|_| command.version >= V3_4_9);
    let (id, is_unit) = (origin_msg_id, unit_mode == Some(true));
    let request = retries::FailedMessage {
        offset: queues::LogOffset::new(offset),
        id,
        group,
        delay_level,
        max_attempts,
        is_unit,
    };
    let broker = broker.clone();
    later(async move { broker.send_back(&request).await.map(|()| success()).map_err(refusal) })
}

/// RECALL_MESSAGE (370).
pub(crate) fn recall(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let RecallMessageRequest { topic, recall_handle, .. } = header(&request.frame)?;
    let (broker, born_host) = (server.broker.clone(), request.born_host());
    let recalled = Eventual::later(async move {
        let msg_id = broker.timers.recall(&topic, &recall_handle, born_host).await?;
        Ok(with_send_fields(&broker, success().with_header(&RecallMessageResponse { msg_id })))
    });
    answer_or_repeat(server, request, recalled, |answer| answer)
}

/// END_TRANSACTION (37).
pub(crate) fn end(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let (broker, end) = (server.broker.clone(), headers::read_end(&request.frame)?);
    let ended = Eventual::later(async move { broker.transactions.end(&end).await });
    answer_or_repeat(server, request, ended, |()| success())
}

/// RESUME_CHECK_HALF_MESSAGE (323).
pub(crate) fn resume(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let id = header::<ResumeCheckHalfMessageRequest>(command)?.msg_id.unwrap_or_default();
    broker.replica.own_mastership().ok_or_else(|| refusal(broker.replica.not_master()))?;
    let broker = broker.clone();
    later(async move { broker.transactions.resume_check(&id).await.map(|()| success()).map_err(refusal) })
}
