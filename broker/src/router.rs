//! Decides for both front ends where an admitted request is executed: on this replica, or on the master. Begin with
//! [`serve`].

use crate::connection_state::ConnectionState;
use crate::forward::{self, ClientRequest, Forwarding, Hop, OrderGuard, Route};
use crate::remoting::quirks::{refused_query, waiting_pop};
use crate::remoting::requests::{self, Handler, RequestRow};
use crate::remoting::users;
use crate::remoting::work::blocking;
use crate::server::Server;
use crate::wire::{BROKER_SET, Handled, answered, later, produce, refusal, refuse};
use messaging::{Eventual, OperationError, Outcome};
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use proto::code::{request, response};
use proto::forward::ForwardOutcome;
use proto::remoting::Frame;
use std::sync::Arc;

/// Executes a request here, or forwards it to the master.
pub fn serve(server: &Arc<Server>, connection: &Arc<Connection>, frame: Frame) -> Handled {
    let row = requests::of(frame.code);
    // If the set is another one, the sender's route is old, and this process has the address of that set's replica.
    if let Some(named) = frame.ext.get(BROKER_SET).filter(|_| row.has_offsets) {
        server.broker.check_set(named).map_err(|why| refuse(response::SERVICE_NOT_AVAILABLE, why))?;
    }
    ConnectionState::of(connection).doubt.check(frame.code)?;
    let Some(forwarding) = needed_forwarding(server, connection, &frame, row)? else {
        return Ok(dispatch(server, connection, frame, None));
    };
    users::check_forwarded(&server.broker, &frame)?;
    Ok(pass_on(server, ClientRequest::new(server, connection, frame, None)?, forwarding))
}

/// `None` if this replica executes the request at once.
pub fn needed_forwarding(
    server: &Server,
    connection: &Connection,
    frame: &Frame,
    row: RequestRow,
) -> Result<Option<Forwarding>, Frame> {
    let Some(forwarding) = row.forwarding else { return Ok(None) };
    let route = forward::route(server, connection, Hop::of(connection, frame)?, forwarding)?;
    Ok(matches!(route, Route::Forwarded).then_some(forwarding))
}

/// Whether this replica would execute a request with this code at once, if it came straight from a client.
pub fn is_local(server: &Server, connection: &Connection, code: i32) -> bool {
    let Some(forwarding) = requests::of(code).forwarding else { return true };
    matches!(forward::route(server, connection, None, forwarding), Ok(Route::Local))
}

/// Executes a request on this replica, in any role.
pub fn dispatch(server: &Arc<Server>, connection: &Arc<Connection>, frame: Frame, guard: Option<OrderGuard>) -> Reply {
    let broker = &server.broker;
    let handler = requests::of(frame.code).handler;
    if !matches!(handler, Handler::Send) && frame.code != request::END_TRANSACTION {
        broker.store.dispatch_if_paused();
    }
    let handled = match handler {
        Handler::Send => Ok(produce::send(server, connection, frame, guard)),
        Handler::Now(handle) => handle(broker, &frame).map(Reply::Now),
        Handler::Blocking(kind, handle) => blocking(broker, kind, connection, move |broker| handle(broker, &frame)),
        Handler::Later(handle) => handle(broker, &frame),
        Handler::Connected(handle) => handle(server, connection, frame),
        Handler::Repeatable(handle) => {
            ClientRequest::new(server, connection, frame, None).and_then(|request| handle(server, request))
        }
    };
    handled.unwrap_or_else(Reply::Now)
}

/// Answers with the outcome of an operation. If the mastership ends first, the next master repeats the request.
pub fn answer_or_repeat<T: Send + 'static>(
    server: &Arc<Server>,
    mut request: ClientRequest,
    outcome: Outcome<T>,
    encode: impl FnOnce(T) -> Frame + Send + 'static,
) -> Handled {
    let pending = match outcome {
        Ok(Eventual::Ready(value)) => return Ok(Reply::Now(encode(value))),
        Ok(Eventual::Pending(pending)) => pending,
        Err(error) => return Ok(refuse_or_repeat(server, request, error)),
    };
    if forwarding_of(&request).keeps_order {
        request.await_confirmation();
    }
    let server = server.clone();
    later(async move {
        let repeated = match pending.await {
            Ok(value) => return Ok(encode(value)),
            // The box keeps the future of every other request small.
            Err(error) => Box::pin(answered(refuse_or_repeat(&server, request, error))),
        };
        Ok(repeated.await)
    })
}

/// Answers a request whose operation has failed here.
pub fn refuse_or_repeat(server: &Arc<Server>, mut request: ClientRequest, error: OperationError) -> Reply {
    if !matches!(error, OperationError::NotMaster(_)) {
        return Reply::Now(refusal(error));
    }
    // A request makes one hop at most, so the slave or proxy that has passed it on repeats it.
    if request.forward_header.is_some() {
        return Reply::Now(ForwardOutcome::NotAppended.write(refusal(error)));
    }
    let forwarding = forwarding_of(&request);
    if forwarding.is_waiting_read {
        // Its client has asked for the wait so far, and has not given it up.
        request.read_at = monotonic_ms();
    }
    pass_on(server, request, forwarding)
}

fn forwarding_of(request: &ClientRequest) -> Forwarding {
    requests::of(request.command.code).forwarding.unwrap_or(Forwarding::REPEATABLE)
}

fn pass_on(server: &Arc<Server>, mut request: ClientRequest, forwarding: Forwarding) -> Reply {
    let broker = &server.broker;
    let code = request.command.code;
    request.command = waiting_pop::with_short_wait(&broker.long_polling, request.command);
    refused_query::with_copy(broker, request, |request| {
        waiting_pop::until_stop(broker, code, forward::forward(server, request, forwarding))
    })
}

#[cfg(test)]
mod tests;
