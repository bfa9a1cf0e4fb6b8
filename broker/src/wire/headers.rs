//! Converts between remoting's headers and the types of [`messaging`]. The way back is for gRPC calls that another
//! process has to execute.

use super::{header, refuse};
use bytes::Bytes;
use messaging::produce::end_transaction::{CommitOrRollback, TransactionEnd};
use messaging::produce::send::{Accepted, SendRequest, TopicTemplate};
use proto::code::response;
use proto::header::*;
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_ROLLBACK};
use proto::remoting::Frame;

pub fn read_send(header: SendMessageRequest, body: Bytes) -> SendRequest {
    let is_unit = header.unit_mode == Some(true);
    SendRequest {
        topic: header.topic,
        queue_id: header.queue_id,
        flag: header.flag,
        sys_flag: header.sys_flag,
        born_timestamp: header.born_timestamp,
        properties: header.properties.unwrap_or_default(),
        body,
        is_batch: header.batch == Some(true),
        attempts: header.reconsume_times.unwrap_or(0),
        max_attempts: header.max_reconsume_times,
        group: header.producer_group,
        broker_set: header.broker_name.unwrap_or_default(),
        template: Some(TopicTemplate { name: header.default_topic, queues: header.default_topic_queue_nums, is_unit }),
    }
}

/// For a send without group, template and attempts. The header has to name the first two, so the topic stands in: as
/// its own template, a topic that was just deleted is not created again.
pub fn of_plain_send(send: &SendRequest) -> SendMessageRequest {
    SendMessageRequest {
        producer_group: send.topic.clone(),
        topic: send.topic.clone(),
        default_topic: send.topic.clone(),
        queue_id: send.queue_id,
        flag: send.flag,
        sys_flag: send.sys_flag,
        born_timestamp: send.born_timestamp,
        properties: (!send.is_batch).then(|| send.properties.clone()),
        batch: Some(send.is_batch),
        ..Default::default()
    }
}

pub fn read_accepted(header: SendMessageResponse) -> Accepted {
    let SendMessageResponse { msg_id, queue_id, queue_offset, transaction_id, recall_handle, .. } = header;
    Accepted { offset_ids: msg_id, queue_id, queue_offset, unique_key: transaction_id, recall_handle }
}

pub fn of_accepted(accepted: Accepted) -> SendMessageResponse {
    let Accepted { offset_ids: msg_id, queue_id, queue_offset, unique_key: transaction_id, recall_handle } = accepted;
    SendMessageResponse { msg_id, queue_id, queue_offset, transaction_id, batch_uniq_id: None, recall_handle }
}

pub fn read_end(frame: &Frame) -> Result<TransactionEnd, Frame> {
    let header: EndTransactionRequest = header(frame)?;
    Ok(TransactionEnd {
        topic: header.topic,
        producer_group: header.producer_group,
        half_offset: header.tran_state_table_offset,
        position: header.commit_log_offset,
        decision: match header.commit_or_rollback {
            TRANSACTION_COMMIT => Some(CommitOrRollback::Commit),
            TRANSACTION_ROLLBACK => Some(CommitOrRollback::Rollback),
            0 => None,
            other => {
                let remark = format!("commitOrRollback={other}: want 8 (commit), 12 (roll back) or 0 (unknown)");
                return Err(refuse(response::SYSTEM_ERROR, remark));
            }
        },
        answers_check: header.from_transaction_check == Some(true),
        msg_id: header.msg_id,
        transaction_id: header.transaction_id,
    })
}

pub fn of_end(end: TransactionEnd) -> EndTransactionRequest {
    EndTransactionRequest {
        topic: end.topic,
        producer_group: end.producer_group,
        tran_state_table_offset: end.half_offset,
        commit_log_offset: end.position,
        commit_or_rollback: match end.decision {
            Some(CommitOrRollback::Commit) => TRANSACTION_COMMIT,
            Some(CommitOrRollback::Rollback) => TRANSACTION_ROLLBACK,
            None => 0,
        },
        from_transaction_check: Some(end.answers_check),
        msg_id: end.msg_id,
        transaction_id: end.transaction_id,
    }
}
