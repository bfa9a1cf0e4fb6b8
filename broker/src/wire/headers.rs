//! Converts between remoting's headers and the types of [`messaging`]. The way back is for gRPC calls that another
//! process has to execute.

use super::{header, refuse};
use groups::{PullRequest, Pulled};
use pop::{Polled, PopRequest, PoppedMessage, TimeChange};
use produce::{Accepted, SendRequest, TopicTemplate};
use proto::code::{request, response};
use proto::forward::{POP_ID, PopId, REPEAT_AGE};
use proto::header::*;
use proto::light_queue::LITE_TOPIC_FIELD;
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_ROLLBACK};
use proto::pop::{INIT_MODE_MAX, INIT_MODE_MIN, OffsetInfo, ReceiptHandle};
use proto::remoting::Frame;
use transactions::{CommitOrRollback, TransactionEnd};

/// From this version on a client may set its own limit of attempts.
pub const V3_4_9: i32 = 121;

/// The header of a send, with full or with shortened field names.
pub fn send_header(frame: &Frame) -> Result<SendMessageRequest, HeaderError> {
    if frame.code == proto::code::request::SEND_MESSAGE {
        SendMessageRequest::read_v1(&frame.ext)
    } else {
        frame.header()
    }
}

pub fn read_send(frame: &Frame) -> Result<SendRequest, config::error::OperationError> {
    let header = send_header(frame).map_err(|error| config::error::OperationError::Failed(error.to_string()))?;
    let is_unit = header.unit_mode == Some(true);
    Ok(SendRequest {
        topic: header.topic,
        queue_id: header.queue_id,
        flag: header.flag,
        sys_flag: header.sys_flag,
        born_timestamp: header.born_timestamp,
        properties: header.properties.unwrap_or_default(),
        body: frame.body.clone(),
        is_batch: header.batch == Some(true),
        has_unique_ids: frame.ext.contains_key(proto::forward::UNIQUE_IDS),
        layout: frame.ext.get(proto::forward::LAYOUT).and_then(|number| number.parse().ok()),
        repeat: proto::forward::Repeat::read(&frame.ext),
        attempts: header.reconsume_times.unwrap_or(0),
        max_attempts: if frame.version >= V3_4_9 { header.max_reconsume_times } else { None },
        group: header.producer_group,
        broker_set: header.broker_name.unwrap_or_default(),
        template: Some(TopicTemplate { name: header.default_topic, queues: header.default_topic_queue_nums, is_unit }),
    })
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
        position: queues::LogOffset::new(header.commit_log_offset),
        decision: match header.commit_or_rollback {
            TRANSACTION_COMMIT => Some(CommitOrRollback::Commit),
            TRANSACTION_ROLLBACK => Some(CommitOrRollback::Rollback),
            0 => None,
            other => {
                let remark = format!("commitOrRollback={other}: want 8 (commit), 12 (roll back) or 0 (unknown)");
                return Err(refuse(response::SYSTEM_ERROR, remark));
            }
        },
        is_check_response: header.from_transaction_check == Some(true),
        msg_id: header.msg_id,
        transaction_id: header.transaction_id,
    })
}

pub fn of_end(end: TransactionEnd) -> EndTransactionRequest {
    EndTransactionRequest {
        topic: end.topic,
        producer_group: end.producer_group,
        tran_state_table_offset: end.half_offset,
        commit_log_offset: end.position.get(),
        commit_or_rollback: match end.decision {
            Some(CommitOrRollback::Commit) => TRANSACTION_COMMIT,
            Some(CommitOrRollback::Rollback) => TRANSACTION_ROLLBACK,
            None => 0,
        },
        from_transaction_check: Some(end.is_check_response),
        msg_id: end.msg_id,
        transaction_id: end.transaction_id,
    }
}

pub fn read_pull(header: PullMessageRequest) -> PullRequest {
    let has = |flag| header.sys_flag & flag != 0;
    PullRequest {
        group: header.consumer_group,
        topic: header.topic,
        queue_id: header.queue_id,
        offset: header.queue_offset,
        max_messages: header.max_msg_nums,
        commit: has(pull_sys_flag::COMMIT_OFFSET).then_some(header.commit_offset),
        wait_ms: has(pull_sys_flag::SUSPEND).then_some(header.suspend_timeout_millis),
        expression_type: header.expression_type,
        expression: has(pull_sys_flag::SUBSCRIPTION).then(|| header.subscription.unwrap_or_default()),
        subscription_version: header.sub_version,
    }
}

pub fn of_pulled(pulled: &Pulled) -> PullMessageResponse {
    PullMessageResponse {
        suggest_which_broker_id: pulled.next_replica,
        next_begin_offset: pulled.next_offset,
        min_offset: pulled.bounds.start,
        max_offset: pulled.bounds.end,
        topic_sys_flag: pulled.group_sys_flag.and(Some(0)),
        group_sys_flag: pulled.group_sys_flag,
        ..Default::default()
    }
}

pub fn read_pop(header: PopMessageRequest) -> PopRequest {
    PopRequest {
        group: header.consumer_group,
        topic: header.topic,
        queue_id: header.queue_id,
        lite_client: None,
        max_messages: header.max_msg_nums,
        invisible_ms: header.invisible_time,
        poll_time: header.poll_time,
        born_time: header.born_time,
        // As in RocketMQ, an unknown mode does not replay a topic's history.
        begins_at_end: header.init_mode != INIT_MODE_MIN,
        expression_type: header.expression_type,
        expression: header.expression,
        in_order: header.order == Some(true),
        attempt_id: header.attempt_id,
        is_continued: header.is_continued == Some(true),
        ..Default::default()
    }
}

pub fn read_lite_pop(header: PopLiteMessageRequest) -> PopRequest {
    PopRequest {
        group: header.consumer_group,
        topic: header.topic,
        lite_client: Some(header.client_id),
        max_messages: header.max_msg_num,
        invisible_ms: header.invisible_time,
        poll_time: header.poll_time,
        born_time: Some(header.born_time),
        attempt_id: header.attempt_id,
        is_continued: header.is_continued == Some(true),
        ..Default::default()
    }
}

pub fn frame_of_pop(pop: PopRequest) -> Frame {
    let marks = [(POP_ID, pop.id.map(PopId::get)), (REPEAT_AGE, pop.is_repeat.then_some(0))];
    let marks = marks.into_iter().filter_map(|(name, value)| Some((name, value?)));
    let frame = match pop.lite_client {
        Some(client_id) => Frame::request(request::POP_LITE_MESSAGE).with_header(&PopLiteMessageRequest {
            client_id,
            consumer_group: pop.group,
            topic: pop.topic,
            max_msg_num: pop.max_messages,
            invisible_time: pop.invisible_ms,
            poll_time: pop.poll_time,
            born_time: pop.born_time.unwrap_or(0),
            attempt_id: pop.attempt_id,
            is_continued: pop.is_continued.then_some(true),
        }),
        None => Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
            consumer_group: pop.group,
            topic: pop.topic,
            queue_id: pop.queue_id,
            max_msg_nums: pop.max_messages,
            invisible_time: pop.invisible_ms,
            poll_time: pop.poll_time,
            born_time: pop.born_time,
            init_mode: if pop.begins_at_end { INIT_MODE_MAX } else { INIT_MODE_MIN },
            expression_type: pop.expression_type,
            expression: pop.expression,
            order: Some(pop.in_order),
            attempt_id: pop.attempt_id,
            is_continued: pop.is_continued.then_some(true),
        }),
    };
    marks.fold(frame, |frame, (name, value)| frame.with_ext(name, value))
}

pub fn read_polled(header: PopMessageResponse) -> Polled {
    let PopMessageResponse { pop_time, invisible_time: invisible_ms, revive_queue_id, rest_num: rest, .. } = header;
    let info = OffsetInfo {
        start_offsets: header.start_offset_info.unwrap_or_default(),
        offsets: header.msg_offset_info.unwrap_or_default(),
        counts: header.order_count_info.unwrap_or_default(),
    };
    Polled { handle: ReceiptHandle { pop_time, invisible_ms, revive_queue_id }, info, rest, ..Default::default() }
}

pub fn of_polled(handle: ReceiptHandle, info: OffsetInfo, rest_num: i64) -> PopMessageResponse {
    let unless_empty = |text: String| (!text.is_empty()).then_some(text);
    PopMessageResponse {
        pop_time: handle.pop_time,
        invisible_time: handle.invisible_ms,
        revive_queue_id: handle.revive_queue_id,
        rest_num,
        start_offset_info: unless_empty(info.start_offsets),
        msg_offset_info: unless_empty(info.offsets),
        order_count_info: unless_empty(info.counts),
    }
}

pub fn read_ack(frame: &Frame) -> Result<PoppedMessage, Frame> {
    let AckMessageRequest { consumer_group: group, topic, queue_id, extra_info: handle, offset } = header(frame)?;
    Ok(PoppedMessage { group, topic, lite_topic: lite_topic(frame), queue_id, offset, handle })
}

pub fn read_change(frame: &Frame) -> Result<(PoppedMessage, TimeChange), Frame> {
    let header: ChangeInvisibleTimeRequest = header(frame)?;
    let ChangeInvisibleTimeRequest { consumer_group: group, topic, queue_id, extra_info: handle, offset, .. } = header;
    let time = TimeChange {
        invisible_ms: header.invisible_time,
        is_suspended: header.suspend == Some(true),
        needs_issuer: header.needs_issuer == Some(true),
    };
    Ok((PoppedMessage { group, topic, lite_topic: lite_topic(frame), queue_id, offset, handle }, time))
}

fn lite_topic(frame: &Frame) -> Option<String> {
    frame.ext.get(LITE_TOPIC_FIELD).filter(|name| !name.is_empty()).map(str::to_owned)
}

pub fn frame_of_receipt(code: i32, message: PoppedMessage, time: Option<TimeChange>) -> Frame {
    let PoppedMessage { group: consumer_group, topic, lite_topic, queue_id, offset, handle: extra_info } = message;
    let mut frame = Frame::request(code);
    lite_topic.put(&mut frame.ext, LITE_TOPIC_FIELD);
    match time {
        None => frame.with_header(&AckMessageRequest { consumer_group, topic, queue_id, extra_info, offset }),
        Some(time) => frame.with_header(&ChangeInvisibleTimeRequest {
            consumer_group,
            topic,
            queue_id,
            extra_info,
            offset,
            invisible_time: time.invisible_ms,
            suspend: time.is_suspended.then_some(true),
            needs_issuer: time.needs_issuer.then_some(true),
        }),
    }
}
