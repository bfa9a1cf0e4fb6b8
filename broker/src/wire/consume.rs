//! The requests of consumers: pulls, pops with their receipts, and offsets.

use super::{
    BROKER_SET, FROM_PULL, Handled, HandledNow, REPEATED, body, header, headers, later, refusal, refuse, success,
    unreadable,
};
use crate::connection_state::ConnectionState;
use crate::forward::{ClientRequest, answer_or_repeat};
use crate::remoting::quirks::late_group;
use crate::server::Server;
use bytes::{Bytes, BytesMut};
use config::error::OperationError;
use futures_util::TryFutureExt;
use groups::clients::ConnectionId;
use groups::{Caller, CommittedBy, GroupQueue, NO_MEMORY, PullCause, PullOutcome, Pulled};
use messaging::Broker;
use node::clock::wall_ms;
use node::remoting::{Connection, Reply};
use pop::{PollResult, Polled, PopRequest, check_set};
use proto::code::{request, response};
use proto::forward::{pop_id, repeat_age};
use proto::header::*;
use proto::json::from_request;
use proto::pop::ReceiptHandle;
use proto::remoting::{Frame, Language};
use queues::{Commit, Eventual, Outcome};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use store::{GetStatus, MessageBytes};
use tokio::sync::Notify;

const NO_MESSAGE: &str = "NO_MESSAGE_IN_QUEUE";

/// A connection as the operations see it, and the client for which it asks.
struct Consumer(Arc<Connection>, SocketAddr);

impl Caller for Consumer {
    fn id(&self) -> ConnectionId {
        self.0.id
    }

    fn address(&self) -> IpAddr {
        self.0.source.ip()
    }

    fn client(&self) -> SocketAddr {
        self.1
    }

    fn heartbeat_received(&self) -> &Notify {
        &ConnectionState::of(&self.0).heartbeat_received
    }

    fn lacks_memory(&self) -> bool {
        self.0.output.is_exhausted()
    }

    fn admits(&self, bytes: usize) -> bool {
        self.0.output.admits(bytes)
    }

    fn reserve(&self, bytes: usize) -> Box<dyn Send> {
        Box::new(self.0.output.reserve(bytes))
    }
}

// With its header, the answer to a small read has to be one that is always sent.
const _: () = assert!(groups::SMALL_READ <= node::remoting::SMALL / 2);

pub(crate) fn caller(connection: &Arc<Connection>) -> Arc<dyn Caller> {
    Arc::new(Consumer(connection.clone(), connection.peer))
}

fn reply<T: 'static>(outcome: Outcome<T>, encode: fn(T) -> Frame) -> Handled {
    match outcome.map_err(refusal)? {
        Eventual::Ready(value) => Ok(Reply::Now(encode(value))),
        Eventual::Pending(value) => later(async move { value.await.map(encode).map_err(refusal) }),
    }
}

/// PULL_MESSAGE (11), LITE_PULL_MESSAGE (361).
pub(crate) fn pull(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let mut request: PullMessageRequest = header(&command)?;
    if let Some(age) = repeat_age(&command.ext) {
        // The client has been waiting, and may have committed a newer offset meanwhile.
        request.suspend_timeout_millis = request.suspend_timeout_millis.saturating_sub(age as i64).max(0);
        request.sys_flag &= !pull_sys_flag::COMMIT_OFFSET;
    }
    reply(server.broker.topics.pull_on_demand(&caller(connection), headers::read_pull(request)), pulled)
}

fn pulled(pulled: Pulled) -> Frame {
    let code = match pulled.outcome {
        PullOutcome::Found => response::SUCCESS,
        PullOutcome::NotFound => response::PULL_NOT_FOUND,
        PullOutcome::Retry => response::PULL_RETRY_IMMEDIATELY,
        PullOutcome::Moved => response::PULL_OFFSET_MOVED,
    };
    let remark = match pulled.cause {
        PullCause::Read(status) => remark(status),
        PullCause::Reset => "OFFSET_RESET",
        PullCause::NoMemory => NO_MEMORY,
    };
    let answer = Frame { remark: Some(remark.to_owned()), ..Frame::response(code) };
    answer.with_header(&headers::of_pulled(&pulled)).with_body(concatenated(&pulled.messages))
}

/// Records one after another, as clients decode them.
fn concatenated(messages: &[MessageBytes]) -> Bytes {
    let mut body = BytesMut::with_capacity(messages.iter().map(|it| it.len()).sum());
    node::task::copying(body.capacity(), || messages.iter().for_each(|it| body.extend_from_slice(it)));
    body.freeze()
}

fn remark(status: GetStatus) -> &'static str {
    match status {
        GetStatus::Found => "FOUND",
        GetStatus::NoMatchedMessage => "NO_MATCHED_MESSAGE",
        GetStatus::MessageWasRemoving => "MESSAGE_WAS_REMOVING",
        GetStatus::OffsetFoundNull => "OFFSET_FOUND_NULL",
        GetStatus::OffsetOverflowBadly => "OFFSET_OVERFLOW_BADLY",
        GetStatus::OffsetOverflowOne => "OFFSET_OVERFLOW_ONE",
        GetStatus::OffsetTooSmall => "OFFSET_TOO_SMALL",
        GetStatus::NoMatchedLogicQueue => "NO_MATCHED_LOGIC_QUEUE",
        GetStatus::NoMessageInQueue => "NO_MESSAGE_IN_QUEUE",
    }
}

/// POP_MESSAGE (200050), POP_LITE_MESSAGE (200070).
pub(crate) fn pop(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let frame = &request.frame;
    let caller = Arc::new(Consumer(request.connection().clone(), request.born_host()));
    // The client writes this name into its receipt handles.
    check_set(&server.broker.replica, frame.ext.get(BROKER_SET).unwrap_or("")).map_err(refusal)?;
    let pop = match frame.code {
        request::POP_LITE_MESSAGE => headers::read_lite_pop(header(frame)?),
        _ => PopRequest { drops_exhausted: frame.language == Language::JAVA, ..headers::read_pop(header(frame)?) },
    };
    let pop = PopRequest { id: pop_id(&frame.ext), is_repeat: repeat_age(&frame.ext).is_some(), ..pop };
    let popped = server.broker.pops.pop(caller, pop);
    answer_or_repeat(server, request, popped, polled)
}

/// Clients read the header of an answer without messages, too.
pub(crate) fn polled(Polled { result, handle, info, rest, messages, is_retry }: Polled) -> Frame {
    match result {
        PollResult::HasMessages if is_retry => found(messages).with_ext(REPEATED, true),
        PollResult::HasMessages => found(messages),
        PollResult::Nothing => refuse(response::POLLING_TIMEOUT, NO_MESSAGE),
        PollResult::Full => refuse(response::POLLING_FULL, NO_MESSAGE),
    }
    .with_header(&headers::of_polled(handle, info, rest))
}

fn found(messages: Bytes) -> Frame {
    Frame { remark: Some("FOUND".to_owned()), ..success() }.with_body(messages)
}

/// NOTIFICATION (200054).
pub(crate) fn notification(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let NotificationRequest { consumer_group: group, topic, queue_id, poll_time, born_time, order, attempt_id } =
        header(&command)?;
    let in_order = order == Some(true);
    let pop = PopRequest { group, topic, queue_id, poll_time, born_time, in_order, attempt_id, ..Default::default() };
    reply(server.broker.pops.notification(connection.id, pop), notified)
}

pub(crate) fn notified(result: PollResult) -> Frame {
    let (has_msg, is_full) = (result == PollResult::HasMessages, result == PollResult::Full);
    success().with_header(&NotificationResponse { has_msg, polling_full: Some(is_full) })
}

/// PEEK_MESSAGE (200052).
pub(crate) fn peek(broker: &Broker, command: &Frame) -> HandledNow {
    let PeekMessageRequest { consumer_group: group, topic, queue_id, max_msg_nums: max_messages } = header(command)?;
    let pop = PopRequest { group, topic, queue_id, max_messages, ..Default::default() };
    let (messages, rest_num) = broker.pops.peek(&pop).map_err(refusal)?;
    let answer = match messages.is_empty() {
        true => refuse(response::PULL_NOT_FOUND, NO_MESSAGE),
        false => found(concatenated(&messages)),
    };
    Ok(answer.with_header(&PopMessageResponse { pop_time: wall_ms(), rest_num, ..Default::default() }))
}

/// POLLING_INFO (200055).
pub(crate) fn polling_info(broker: &Broker, command: &Frame) -> HandledNow {
    let PollingInfoRequest { consumer_group: group, topic, queue_id } = header(command)?;
    let pop = PopRequest { group, topic, queue_id, ..Default::default() };
    let polling_num = broker.pops.count_waiting(&pop).map_err(refusal)? as i32;
    Ok(success().with_header(&PollingInfoResponse { polling_num }))
}

/// LITE_SUBSCRIPTION_CTL (200071).
pub(crate) fn subscribe_lite(broker: &Broker, command: &Frame) -> HandledNow {
    broker.pops.subscribe_lite(body(command)?).map(|()| success()).map_err(refusal)
}

/// ACK_MESSAGE (200051).
pub(crate) fn ack(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let message = headers::read_ack(&request.frame)?;
    let acknowledged = server.broker.pops.ack(message);
    answer_or_repeat(server, request, acknowledged, |()| success())
}

/// BATCH_ACK_MESSAGE (200151).
pub(crate) fn ack_batch(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let body = request.frame.body.clone();
    let size = body.len();
    let read = move || if size == 0 { Ok(Default::default()) } else { from_request(&body).map_err(unreadable) };
    let from = request.connection().source.ip();
    let acknowledged = server.broker.pops.ack_batch(from, size, read);
    answer_or_repeat(server, request, acknowledged, |()| success())
}

/// CHANGE_MESSAGE_INVISIBLETIME (200053).
pub(crate) fn change_invisible_time(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let (message, time) = headers::read_change(&request.frame)?;
    let changed = server.broker.pops.change_invisible_time(message, time);
    answer_or_repeat(server, request, changed, |ReceiptHandle { pop_time, invisible_ms, revive_queue_id }| {
        success().with_header(&ChangeInvisibleTimeResponse { pop_time, invisible_time: invisible_ms, revive_queue_id })
    })
}

/// BATON_RENEW_MESSAGE (31040).
pub(crate) fn renew(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let (message, time) = headers::read_change(&request.frame)?;
    let renewed = server.broker.pops.renew(message, time);
    answer_or_repeat(server, request, renewed, |()| success())
}

/// BATON_DEAD_LETTER (31041).
pub(crate) fn dead_letter(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let message = headers::read_ack(&request.frame)?;
    let copied = server.broker.pops.dead_letter(message);
    answer_or_repeat(server, request, copied, |()| success())
}

/// QUERY_CONSUMER_OFFSET (14).
pub(crate) fn query_offset(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let QueryConsumerOffsetRequest { consumer_group, topic, queue_id, set_zero_if_not_found } = header(&command)?;
    let queue = GroupQueue { group: consumer_group.into(), topic: topic.into(), queue_id };
    let may_begin = set_zero_if_not_found != Some(false);
    let offset = match server.broker.groups.query_offset(connection.source.ip(), queue.clone(), may_begin) {
        Ok(Eventual::Pending(offset)) if may_begin => {
            let connection = connection.clone();
            Ok(Eventual::Pending(Box::pin(offset.inspect_err(move |error| {
                if matches!(error, OperationError::OffsetMissing) {
                    late_group::note_missing(&connection, queue);
                }
            }))))
        }
        known => known,
    };
    reply(offset, |offset| success().with_header(&OffsetResponse { offset }))
}

/// UPDATE_CONSUMER_OFFSET (15).
pub(crate) fn update_offset(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let command = &request.frame;
    let by = match command.ext.contains_key(FROM_PULL) {
        true => CommittedBy::Pull,
        false if command.is_one_way() => CommittedBy::OneWayRequest,
        false => CommittedBy::Request,
    };
    let UpdateConsumerOffsetRequest { consumer_group, topic, queue_id, commit_offset: offset } = header(command)?;
    let committed =
        server.broker.groups.update_offset(Commit { group: &consumer_group, topic: &topic, queue_id, offset }, by);
    answer_or_repeat(server, request, committed, |()| success())
}
