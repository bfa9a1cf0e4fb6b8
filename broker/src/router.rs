//! Decides for both front ends where an admitted request is executed: on this replica, or on the master. Begin with
//! [`serve`].

use crate::connection_state::ConnectionState;
use crate::forward::{self, ClientRequest, Forwarding};
use crate::remoting::requests::{self, Handler};
use crate::remoting::users;
use crate::remoting::work::blocking;
use crate::server::Server;
use crate::wire::{BROKER_SET, Handled, refuse, send};
use auth::Principal;
use futures_util::FutureExt;
use node::remoting::{Connection, PipelineReply, Reply};
use produce::PerSend;
use proto::code::{request, response};
use proto::remoting::Frame;
use std::sync::Arc;

/// Executes a request here, or holds it for the master.
pub fn serve(server: &Arc<Server>, connection: &Arc<Connection>, principal: &Principal, frame: Frame) -> Handled {
    let row = requests::of(frame.code);
    // If the set is another one, the sender's route is old, and this process has the address of that set's replica.
    if let Some(named) = frame.ext.get(BROKER_SET).filter(|_| row.has_offsets) {
        server.broker.replica.check_set(named).map_err(|why| refuse(response::SERVICE_NOT_AVAILABLE, why))?;
    }
    ConnectionState::of(connection).doubt.check(frame.code)?;
    let Some(forwarding) = needed_forwarding(server, connection, &frame)? else {
        return execute(server, connection, principal, frame);
    };
    users::check_forwarded(&server.broker, principal, &frame)?;
    let mut request = ClientRequest::new(connection, frame, forwarding, execute_held)?;
    request.principal = matches!(row.handler, Handler::WithPrincipal(_)).then(|| Box::new(principal.clone()));
    Ok(forward::hold(server, request))
}

/// Serves as many of the first `most` sends as this replica can append together now, and takes them out of `frames`.
pub fn serve_sends(
    server: &Arc<Server>,
    connection: &Arc<Connection>,
    frames: &mut Vec<Frame>,
    most: usize,
) -> PipelineReply {
    let hop = |frame| forward::forward_header(connection, frame).map(|header| header.map(|it| it.epoch)).ok();
    let count = match frames[..most].first() {
        Some(first) if matches!(needed_forwarding(server, connection, first), Ok(None)) => {
            let epoch = hop(first);
            frames[..most].iter().take_while(|frame| hop(frame) == epoch).count()
        }
        _ => return PipelineReply { shared: None, single: Vec::new() },
    };
    let requests = frames.drain(..count).map(|frame| send::request(connection, frame).expect("its hop was read"));
    let (shared, single) = send::pipeline(server, requests.collect(), false);
    PipelineReply { shared: shared.map(|answers| answers.map(PerSend::into_vec).boxed()), single }
}

/// `None` if this replica executes the request at once.
pub fn needed_forwarding(server: &Server, connection: &Connection, frame: &Frame) -> Result<Option<Forwarding>, Frame> {
    let Some(forwarding) = requests::of(frame.code).forwarding else { return Ok(None) };
    let hop = forward::forward_header(connection, frame)?.map(|header| header.epoch);
    let is_now = forward::is_executed_now(&server.broker, connection, frame.code, hop, forwarding)?;
    Ok((!is_now).then_some(forwarding))
}

/// Whether this replica would execute a request with this code at once, if it came straight from a client.
pub fn is_local(server: &Server, connection: &Connection, code: i32) -> bool {
    let Some(forwarding) = requests::of(code).forwarding else { return true };
    forward::is_executed_now(&server.broker, connection, code, None, forwarding) == Ok(true)
}

/// Executes a request on this replica, in any role.
fn execute(server: &Arc<Server>, connection: &Arc<Connection>, principal: &Principal, frame: Frame) -> Handled {
    let (broker, row) = (&server.broker, requests::of(frame.code));
    if !matches!(row.handler, Handler::Send) && frame.code != request::END_TRANSACTION {
        broker.store.dispatch_if_paused();
    }
    match row.handler {
        Handler::Send => Ok(send::alone(server, send::request(connection, frame)?)),
        Handler::Now(handle) => handle(broker, &frame).map(Reply::Now),
        Handler::Blocking(kind, handle) => blocking(broker, kind, connection, move |broker| handle(broker, &frame)),
        Handler::Later(handle) => handle(broker, &frame),
        Handler::Connected(handle) => handle(server, connection, frame),
        Handler::WithPrincipal(handle) => handle(server, connection, principal, frame),
        Handler::Repeatable(handle) => {
            let forwarding = row.forwarding.unwrap_or(Forwarding::PLAIN);
            handle(server, ClientRequest::new(connection, frame, forwarding, execute_held)?)
        }
    }
}

/// Executes a request whose turn has come. One that may be repeated keeps its place in the line.
fn execute_held(server: &Arc<Server>, request: ClientRequest) -> Reply {
    let handled = match requests::of(request.frame.code).handler {
        Handler::Send => return send::alone(server, request),
        Handler::Repeatable(handle) => {
            server.broker.store.dispatch_if_paused();
            handle(server, request)
        }
        Handler::WithPrincipal(_) => {
            let principal = request.principal.expect("`serve` has kept it");
            execute(server, &request.place.connection, &principal, request.frame)
        }
        _ => execute(server, &request.place.connection, &Principal::default(), request.frame),
    };
    handled.unwrap_or_else(Reply::Now)
}

#[cfg(test)]
mod tests;
