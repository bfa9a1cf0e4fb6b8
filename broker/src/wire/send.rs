//! Sends: SEND_MESSAGE (10, 310) and SEND_BATCH_MESSAGE (320). Begin with [`pipeline`].
//!
//! A send has one way, whoever has passed it on. [`produce::append`] appends it with its neighbours, and they share the
//! wait for disk and replicas: its [`Confirmation`](queues::Confirmation) ends when `ha/replica/master` has moved the
//! confirm offset past them. What this replica cannot append now, or could not confirm, goes to [`forward`].

use super::{answered, headers, refusal, success, with_send_fields};
use crate::forward::line::Stage;
use crate::forward::{self, ClientRequest, Forwarding};
use crate::server::Server;
use config::error::OperationError;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use node::task::join_all;
use produce::{Accepted, Appended, Obstacle, PerSend, Prerequisite, SendOrigin, Stored};
use proto::code::response;
use proto::forward::MAY_HAVE_EFFECT;
use proto::remoting::Frame;
use queues::Durability;
use std::sync::Arc;

pub(crate) fn request(connection: &Arc<Connection>, frame: Frame) -> Result<ClientRequest, Frame> {
    ClientRequest::new(connection, frame, Forwarding::PLAIN, alone)
}

/// Its messages and its bytes. A batch that cannot be read is refused later.
pub(crate) fn size(frame: &Frame) -> [usize; 2] {
    let is_batch = headers::read_send(frame).is_ok_and(|it| it.is_batch);
    let batch = is_batch.then(|| proto::batch::decode(&frame.body).ok()).flatten();
    batch.map_or([1, frame.body.len()], |all| [all.len(), all.iter().map(|it| it.body.len()).sum()])
}

/// Appends a pipeline of one send.
pub(crate) fn alone(server: &Arc<Server>, request: ClientRequest) -> Reply {
    reply_to_only(pipeline(server, PerSend::from([request]), false))
}

/// The answers to the first sends of a pipeline, which become ready together, and the replies to those that wait.
pub(crate) type Replies<F> = (Option<F>, Vec<Reply>);

fn reply_to_only((shared, mut held): Replies<impl Future<Output = PerSend<Frame>> + Send + 'static>) -> Reply {
    shared.map_or_else(|| held.remove(0), |answers| Reply::Later(answers.map(|mut it| it.remove(0)).boxed()))
}

/// Appends sends of one connection that name the same epoch, or none. No earlier request of it may be held.
pub(crate) fn pipeline(
    server: &Arc<Server>,
    mut requests: PerSend<ClientRequest>,
    has_waited: bool,
) -> Replies<impl Future<Output = PerSend<Frame>> + use<>> {
    let read = |request: &ClientRequest| {
        let origin = SendOrigin { born_host: request.born_host(), from: request.connection().source.ip(), has_waited };
        Ok((headers::read_send(&request.frame)?, origin))
    };
    let Appended { outcomes, confirmation, mut obstacle } =
        server.broker.sends.append(requests[0].hop(), requests.iter().map(read));
    let hold = |request| match obstacle.take() {
        Some(Obstacle::Prerequisite(prerequisite)) => after(server, prerequisite, request),
        Some(Obstacle::NotMaster) => forward::hold_refused(server, request),
        None => forward::hold(server, request),
    };
    let held = requests.drain(outcomes.len()..).map(hold).collect();
    // The first send stands for all in the line, until they are confirmed.
    let Some(first) = requests.first_mut() else { return (None, held) };
    first.place.move_to(Stage::Unconfirmed);
    let (server, confirmation) = (server.clone(), OptionFuture::from(confirmation.map(|it| it.wait())));
    let answers = async move {
        let durability = confirmation.await.unwrap_or(Ok(Durability::Confirmed));
        let replies = requests.into_iter().zip(outcomes).map(|(request, outcome)| match outcome {
            Ok(stored) => settled(&server, request, stored, durability.clone()),
            // The master has looked the send up before it has counted it.
            Err(error @ OperationError::OverLimit(_)) => Reply::Now(refused(&server.broker, false, error)),
            Err(error) => Reply::Now(refused(&server.broker, forward::is_repeated_send(&request.frame), error)),
        });
        if !matches!(durability, Ok(Durability::Deposed)) {
            return replies.map(|reply| answered(reply).now_or_never().expect("only a deposed send waits")).collect();
        }
        // The box keeps the future of every other send small.
        Box::pin(join_all(replies.map(answered))).await.into()
    };
    (Some(answers), held)
}

/// Lets a send wait, for example for its new topic. Later sends of its connection wait behind it.
fn after(server: &Arc<Server>, prerequisite: Prerequisite, mut request: ClientRequest) -> Reply {
    request.place.move_to(Stage::Waiting);
    let server = server.clone();
    Reply::Later(Box::pin(async move {
        let reply = match prerequisite.await {
            Ok(()) => reply_to_only(pipeline(&server, PerSend::from([request]), true)),
            Err(OperationError::NotMaster(_)) => forward::hold_refused(&server, request),
            Err(error) => return refused(&server.broker, forward::is_repeated_send(&request.frame), error),
        };
        answered(reply).await
    }))
}

/// Answers a stored send, for both front ends, once its wait for disk and replicas is over.
pub(crate) fn settled(
    server: &Arc<Server>,
    request: ClientRequest,
    stored: Stored,
    durability: Result<Durability, OperationError>,
) -> Reply {
    let broker = &server.broker;
    if !matches!(durability, Ok(Durability::Confirmed | Durability::Deposed)) {
        broker.sends.expect_retry(request.born_host(), stored.position);
    }
    let with_code = |code, response| Frame { code, ..accepted(broker, response) };
    Reply::Now(match durability {
        Ok(Durability::Confirmed) => accepted(broker, stored.response),
        Ok(Durability::Deposed) => return forward::deposed(server, request, stored),
        Ok(Durability::FlushTimeout) => with_code(response::FLUSH_DISK_TIMEOUT, stored.response),
        // Java's consumers send a failed message to their retry topic if the broker has not taken it back. They take a
        // timeout for success, although a successor may cut the message.
        Ok(Durability::CopyTimeout) if stored.is_retry => {
            refused(broker, false, OperationError::Failed("FLUSH_SLAVE_TIMEOUT".into()))
        }
        Ok(Durability::CopyTimeout) => with_code(response::FLUSH_SLAVE_TIMEOUT, stored.response),
        Ok(Durability::NoSlave) => with_code(response::SLAVE_NOT_AVAILABLE, stored.response),
        Ok(Durability::TooFewCopies(why)) => {
            refused(broker, true, OperationError::Unavailable(format!("service not available now: {why}")))
        }
        Err(error) => refused(broker, false, error),
    })
}

pub(crate) fn refused(broker: &Broker, may_be_stored: bool, error: OperationError) -> Frame {
    let is_looked_up = error == OperationError::OtherLayout;
    let mut answer = with_send_fields(broker, refusal(error));
    if !may_be_stored || is_looked_up {
        return answer;
    }
    answer.remark.get_or_insert_default().push_str("; the message may have been stored");
    answer.with_ext(MAY_HAVE_EFFECT, true)
}

fn accepted(broker: &Broker, response: Accepted) -> Frame {
    with_send_fields(broker, success().with_header(&headers::of_accepted(response)))
}
