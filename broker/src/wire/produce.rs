//! The requests that append: sends, messages that consumers send back, recalls, and the ends of transactions.
//!
//! What this replica cannot append goes to [`forward`]. So does a send that has to wait before its append, because
//! later sends of its connection wait there too.

use super::{Handled, answered, header, headers, later, refusal, success, with_send_fields};
use crate::forward::{self, ClientRequest, Hop, OrderGuard};
use crate::router::refuse_or_repeat;
use crate::server::Server;
use futures_util::future::{OptionFuture, join_all};
use messaging::produce::{self, Accepted, Durability, PipelinedSends, SendOrigin, SendRequest, Sent, end_transaction};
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
    produce::send(&server.broker, headers::read_send(send_header(command)?, command), origin(request))
}

fn send_header(command: &Frame) -> Result<SendMessageRequest, OperationError> {
    let header = if command.code == request::SEND_MESSAGE {
        SendMessageRequest::read_v1(&command.ext)
    } else {
        command.header()
    };
    let mut header = header.map_err(|error| OperationError::Failed(error.to_string()))?;
    header.max_reconsume_times.take_if(|_| command.version < V3_4_9);
    Ok(header)
}

/// `None` if the send goes alone: it names an epoch, because a replica or proxy has passed it on.
fn read_for_pipeline(connection: &Connection, command: &Frame) -> Option<SendRequest> {
    if !matches!(Hop::of(connection, command), Ok(None)) {
        return None;
    }
    let header = send_header(command).ok()?;
    Some(headers::read_send(header, command))
}

fn origin(request: &ClientRequest) -> SendOrigin {
    SendOrigin {
        born_host: request.born_host(),
        from: request.connection.source.ip(),
        epoch: request.forward_header.map(|forwarded| forwarded.epoch),
        may_wait: request.has_order_guard(),
    }
}

/// Appends as many of the first `most` sends at once as it can, and takes them out of `commands`. Returns their
/// answers.
pub(crate) fn send_pipelined(
    server: &Arc<Server>,
    connection: &Arc<Connection>,
    commands: &mut Vec<Frame>,
    most: usize,
) -> Option<impl Future<Output = Vec<Frame>> + use<>> {
    let mut sends = PipelinedSends::new(&server.broker, most)?;
    for command in &commands[..most] {
        let origin =
            SendOrigin { born_host: connection.peer, from: connection.source.ip(), epoch: None, may_wait: false };
        if read_for_pipeline(connection, command).and_then(|send| sends.add(send, origin)).is_none() {
            break;
        }
    }
    let mut sent = sends.append()?;
    let durability = OptionFuture::from(sent.last_mut().and_then(Sent::durability));
    let awaiting = |command| {
        let mut request = ClientRequest::new(server, connection, command, None);
        request.iter_mut().for_each(ClientRequest::await_confirmation);
        request
    };
    let requests: Vec<_> = commands.drain(..sent.len()).map(awaiting).collect();
    let server = server.clone();
    Some(async move {
        let durability = durability.await.unwrap_or(Ok(Durability::Confirmed));
        if matches!(durability, Ok(Durability::Confirmed)) {
            return sent.into_iter().map(|sent| accepted(&server.broker, sent.response)).collect();
        }
        let (server, durability) = (&server, &durability);
        let answers = sent.into_iter().zip(requests).map(|(sent, request)| async move {
            let outcome = settle(server, sent, durability.clone(), || request).await;
            outcome.map_or_else(|answer| answer, |response| accepted(&server.broker, response))
        });
        join_all(answers).await
    })
}

fn acknowledge(server: &Arc<Server>, mut request: ClientRequest, sent: Result<Sent, OperationError>) -> Reply {
    let sent = match sent {
        Ok(sent) => sent,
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
        let durability = durability.await.unwrap_or(Ok(Durability::Confirmed));
        answer(&server.broker, settle(&server, sent, durability, request).await)
    }
}

/// The send's own result, or the frame that says what has become of it.
async fn settle(
    server: &Arc<Server>,
    sent: Sent,
    durability: Result<Durability, OperationError>,
    request: impl FnOnce() -> Result<ClientRequest, Frame>,
) -> Result<Accepted, Frame> {
    let broker = &server.broker;
    let with_code = |code, response| Frame { code, ..accepted(broker, response) };
    Err(match durability {
        Ok(Durability::Confirmed) => return Ok(sent.response),
        Ok(Durability::FlushTimeout) => with_code(response::FLUSH_DISK_TIMEOUT, sent.response),
        Ok(Durability::CopyTimeout) => with_code(response::FLUSH_SLAVE_TIMEOUT, sent.response),
        Ok(Durability::TooFewCopies(why)) => {
            let why = format!("service not available now, and the message may have been stored: {why}");
            let refused = Frame::error(response::SERVICE_NOT_AVAILABLE, why);
            with_send_fields(broker, refused.with_ext(proto::forward::MAY_HAVE_EFFECT, true))
        }
        Ok(Durability::NoSlave) => with_code(response::SLAVE_NOT_AVAILABLE, sent.response),
        Ok(Durability::Deposed) => {
            let if_kept = accepted(broker, sent.response);
            Box::pin(forward::deposed(server, request()?, if_kept, sent.position)).await
        }
        Err(error) => with_send_fields(broker, refusal(error)),
    })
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
