//! The requests that append: sends, messages that consumers send back, recalls, and the ends of transactions.
//!
//! What this replica cannot append goes to [`forward`]. So does a send that has to wait before its append, because
//! later sends of its connection wait there too.

use super::{Handled, answered, header, headers, later, refusal, success, with_send_fields};
use crate::forward::{self, ClientRequest, OrderGuard};
use crate::peers::alias;
use crate::router::refuse_or_repeat;
use crate::server::Server;
use futures_util::future::OptionFuture;
use messaging::produce::{self, Accepted, Durability, SendOrigin, Sent, end_transaction};
use messaging::{Broker, Eventual, OperationError, Outcome};
use node::remoting::{Connection, Reply};
use proto::code::{request, response};
use proto::header::*;
use proto::remoting::Frame;
use std::sync::Arc;

/// From this version on a client may set its own limit of attempts.
const V3_4_9: i32 = 121;

/// SEND_MESSAGE (10, 310), SEND_BATCH_MESSAGE (320).
pub(crate) fn send(
    server: &Arc<Server>,
    connection: &Arc<Connection>,
    command: Frame,
    order_guard: Option<OrderGuard>,
) -> Reply {
    let request = match ClientRequest::new(server, connection, command, order_guard) {
        Ok(request) => request,
        Err(refused) => return Reply::Now(with_send_fields(&server.broker, refused)),
    };
    match start(server, &request) {
        Ok(Eventual::Ready(sent)) => acknowledge(server, request, Ok(sent)),
        Ok(Eventual::Pending(sent)) => {
            let server = server.clone();
            Reply::Later(Box::pin(async move { answered(acknowledge(&server, request, sent.await)).await }))
        }
        Err(error) => acknowledge(server, request, Err(error)),
    }
}

fn start(server: &Server, request: &ClientRequest) -> Outcome<Sent> {
    let command = &request.command;
    produce::admit(&server.broker, command.body.len())?;
    let header = if command.code == request::SEND_MESSAGE {
        SendMessageRequest::read_v1(&command.ext)
    } else {
        command.header()
    };
    let mut header = header.map_err(|error| OperationError::Failed(error.to_string()))?;
    header.max_reconsume_times.take_if(|_| command.version < V3_4_9);
    alias::resolve(server, &mut header);
    let origin = SendOrigin {
        born_host: request.born_host(),
        from: request.connection.source.ip(),
        epoch: request.forward_header.map(|forwarded| forwarded.epoch),
        may_wait: request.has_order_guard(),
    };
    produce::send(&server.broker, headers::read_send(header, command.body.clone()), origin)
}

fn acknowledge(server: &Arc<Server>, mut request: ClientRequest, sent: Result<Sent, OperationError>) -> Reply {
    let sent = match sent {
        Ok(sent) if sent.is_awaited() => sent,
        Ok(sent) => return Reply::Now(accepted(&server.broker, sent.response)),
        Err(error) => return forward::not_appended(server, request, error),
    };
    request.await_confirmation();
    let answer = |broker: &Broker, outcome: Result<_, Frame>| match outcome {
        Ok(response) => accepted(broker, response),
        Err(answer) => answer,
    };
    Reply::Later(Box::pin(when_durable(server.clone(), sent, || Ok(request), answer)))
}

/// Waits for disk and replicas, for both front ends. `answer` gets the send's own result if they confirm it, and else a
/// frame that says what has become of it. `request` is called only if the send may have to go to the next master.
pub(crate) fn when_durable<T>(
    server: Arc<Server>,
    mut sent: Sent,
    request: impl FnOnce() -> Result<ClientRequest, Frame>,
    answer: impl FnOnce(&Broker, Result<Accepted, Frame>) -> T,
) -> impl Future<Output = T> {
    let durability = OptionFuture::from(sent.durability());
    async move {
        let broker = &server.broker;
        let with_code = |code, response| Frame { code, ..accepted(broker, response) };
        let frame = match durability.await.unwrap_or(Ok(Durability::Confirmed)) {
            Ok(Durability::Confirmed) => return answer(broker, Ok(sent.response)),
            Ok(Durability::FlushTimeout) => with_code(response::FLUSH_DISK_TIMEOUT, sent.response),
            Ok(Durability::CopyTimeout) => with_code(response::FLUSH_SLAVE_TIMEOUT, sent.response),
            Ok(Durability::NoSlave) => with_code(response::SLAVE_NOT_AVAILABLE, sent.response),
            Ok(Durability::Deposed) => match request() {
                Ok(request) => {
                    let if_kept = accepted(broker, sent.response);
                    Box::pin(forward::deposed(&server, request, if_kept, sent.position)).await
                }
                Err(refused) => refused,
            },
            Err(error) => with_send_fields(broker, refusal(error)),
        };
        answer(broker, Err(frame))
    }
}

fn accepted(broker: &Broker, response: Accepted) -> Frame {
    with_send_fields(broker, success().with_header(&headers::of_accepted(response)))
}

/// CONSUMER_SEND_MSG_BACK (36).
pub(crate) fn send_back(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let ConsumerSendMsgBackRequest { offset, group, delay_level, unit_mode, max_reconsume_times, .. } =
        header(command)?;
    let max_attempts = max_reconsume_times.filter(|_| command.version >= V3_4_9);
    let request = produce::FailedMessage { offset, group, delay_level, max_attempts, is_unit: unit_mode == Some(true) };
    let broker = broker.clone();
    later(async move { produce::send_back(&broker, &request).await.map(|()| success()).map_err(refusal) })
}

/// RECALL_MESSAGE (370).
pub(crate) fn recall(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let server = server.clone();
    later(async move {
        let RecallMessageRequest { topic, recall_handle, .. } = header(&request.command)?;
        Ok(match produce::recall(&server.broker, &topic, &recall_handle, request.born_host()).await {
            Ok(msg_id) => with_send_fields(&server.broker, success().with_header(&RecallMessageResponse { msg_id })),
            Err(error) => answered(refuse_or_repeat(&server, request, error)).await,
        })
    })
}

/// END_TRANSACTION (37).
pub(crate) fn end(server: &Arc<Server>, request: ClientRequest) -> Handled {
    let server = server.clone();
    later(async move {
        Ok(match end_transaction(&server.broker, &headers::read_end(&request.command)?).await {
            Ok(()) => success(),
            Err(error) => answered(refuse_or_repeat(&server, request, error)).await,
        })
    })
}

/// RESUME_CHECK_HALF_MESSAGE (323).
pub(crate) fn resume(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let id = header::<ResumeCheckHalfMessageRequest>(command)?.msg_id.unwrap_or_default();
    let master = broker.own_mastership().ok_or_else(|| refusal(broker.not_master()))?;
    let broker = broker.clone();
    later(async move { master.resume_check(&broker, &id).await.map(|()| success()).map_err(refusal) })
}
