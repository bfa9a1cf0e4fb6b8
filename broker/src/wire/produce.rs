//! The requests that append: sends, messages that consumers send back, recalls, and the ends of transactions.
//!
//! What this replica cannot append goes to [`forward`]. So does a send that has to wait before its append, because
//! later sends of its connection wait there too.

use super::{Handled, answered, header, later, refusal, success, with_send_fields};
use crate::forward::{self, ClientRequest, OrderGuard};
use crate::peers::alias;
use crate::server::Server;
use messaging::Broker;
use messaging::error::OperationError;
use messaging::operation::{self, Outcome};
use messaging::produce::end_transaction::{end_transaction, resume_check};
use messaging::produce::send::{self, Durability, SendRequest, Sent};
use messaging::produce::{recall, send_back};
use node::remoting::{Connection, Reply};
use proto::code::{request, response};
use proto::header::{ConsumerSendMsgBackRequest, RecallMessageResponse, SendMessageRequest};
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
    match start(server, connection, &request) {
        Ok(operation::Eventual::Ready(sent)) => acknowledge(server, request, Ok(sent)),
        Ok(operation::Eventual::Pending(sent)) => {
            let server = server.clone();
            Reply::Later(Box::pin(async move { answered(acknowledge(&server, request, sent.await)).await }))
        }
        Err(error) => acknowledge(server, request, Err(error)),
    }
}

fn start(server: &Server, connection: &Connection, request: &ClientRequest) -> Outcome<Sent> {
    let command = &request.command;
    send::admit(&server.broker, command.body.len())?;
    let header = if command.code == request::SEND_MESSAGE {
        SendMessageRequest::read_v1(&command.ext)
    } else {
        command.header()
    };
    let mut header = header.map_err(|error| OperationError::Failed(error.to_string()))?;
    header.max_reconsume_times.take_if(|_| command.version < V3_4_9);
    alias::resolve(server, &mut header);
    let (body, born_host, from) = (command.body.clone(), request.born_host(), connection.source.ip());
    let (epoch, may_wait) = (request.forward_header.map(|it| it.epoch), request.has_order_guard());
    send::send(&server.broker, SendRequest { header, body, born_host, from, epoch, may_wait })
}

fn acknowledge(server: &Arc<Server>, mut request: ClientRequest, sent: Result<Sent, OperationError>) -> Reply {
    let mut sent = match sent {
        Ok(sent) => sent,
        Err(error) => return forward::not_appended(server, request, error),
    };
    let unacked = request.appended();
    let answer = with_send_fields(&server.broker, success().with_header(&sent.response));
    let Some(durability) = sent.durability() else { return Reply::Now(answer) };
    let (server, position) = (server.clone(), sent.position);
    Reply::Later(Box::pin(async move {
        match durability.await.map(code_of) {
            Ok(Some(code)) => Frame { code, ..answer },
            Ok(None) => Box::pin(forward::deposed(&server, request, unacked, answer, position)).await,
            Err(error) => with_send_fields(&server.broker, refusal(error)),
        }
    }))
}

/// The code of a send's answer. `None` if only the next master's log can tell.
pub(crate) fn code_of(durability: Durability) -> Option<i32> {
    match durability {
        Durability::Confirmed => Some(response::SUCCESS),
        Durability::FlushTimeout => Some(response::FLUSH_DISK_TIMEOUT),
        Durability::CopyTimeout => Some(response::FLUSH_SLAVE_TIMEOUT),
        Durability::NoSlave => Some(response::SLAVE_NOT_AVAILABLE),
        Durability::Deposed => None,
    }
}

/// CONSUMER_SEND_MSG_BACK (36).
pub(crate) fn send_back(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let (broker, mut request) = (broker.clone(), header::<ConsumerSendMsgBackRequest>(command)?);
    request.max_reconsume_times.take_if(|_| command.version < V3_4_9);
    later(async move { send_back::send_back(&broker, &request).await.map(|()| success()).map_err(refusal) })
}

/// RECALL_MESSAGE (370).
pub(crate) fn recall(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (server, request) = (server.clone(), ClientRequest::new(server, connection, command, None)?);
    later(async move {
        let recalled = recall::recall(&server.broker, &header(&request.command)?, request.born_host()).await;
        let encode =
            |msg_id| with_send_fields(&server.broker, success().with_header(&RecallMessageResponse { msg_id }));
        Ok(forward::answer_or_forward(&server, request, recalled.map(encode)).await)
    })
}

/// END_TRANSACTION (37).
pub(crate) fn end(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (server, request) = (server.clone(), ClientRequest::new(server, connection, command, None)?);
    later(async move {
        let ended = end_transaction(&server.broker, &header(&request.command)?).await;
        Ok(forward::answer_or_forward(&server, request, ended.map(|()| success())).await)
    })
}

/// RESUME_CHECK_HALF_MESSAGE (323).
pub(crate) fn resume(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let (broker, request) = (broker.clone(), header(command)?);
    later(async move { resume_check(&broker, &request).await.map(|()| success()).map_err(refusal) })
}
