//! A replica that is not the master passes a client's write on to the master, and the answer back (S10).
//!
//! Java's clients read their routes only every 30 s. After a change of the master they go on writing to the old one,
//! which is a slave by then.
//!
//! Begin with [`route`]. [`forwarding::queue`] decides where each request goes, and [`driver`] carries that out.
//! [`recover`] finds out whether the log has a send whose answer was lost. The master does that too, for a send that a
//! proxy repeats.

mod connection;
mod driver;
mod idempotency;
pub(crate) mod inbox;
pub(crate) mod metrics;
mod recover;
mod search;

pub use driver::run;
pub use idempotency::{Fallback, Forwarding, Idempotency};

use crate::connection_state::ConnectionState;
use crate::server::Server;
use crate::wire::{self, answered, refuse, with_send_fields};
pub(crate) use connection::call_master;
use forwarding::queue::{self, ForwardRefusal, MasterLocation, RequestId};
use ha::{Refusal, Role};
use inbox::{DeposedAppend, Entry};
use messaging::{Broker, OperationError};
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use node::unique_key;
use proto::code::response;
use proto::forward::{BY_OUTSIDER, EARLIER_TWINS, ForwardHeader, ForwardOutcome, repeat_age};
use proto::remoting::{Frame, MAX_FIELDS, MAX_FRAME, MAX_LONG_HEADER};
use proto::{Epoch, Millis, Offset, properties};
use recover::Origin;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// Keeps later requests of the same connection waiting. Drop it once this request has been appended or refused.
pub struct OrderGuard {
    _ends: oneshot::Sender<()>,
}

/// Held by a request that was executed and waits for the slaves. Later requests of its connection are not forwarded
/// meanwhile: if the mastership ends, this one may have to go first.
struct UnackedGuard(Arc<Connection>);

impl Drop for UnackedGuard {
    fn drop(&mut self) {
        ConnectionState::of(&self.0).unacked.fetch_sub(1, Ordering::AcqRel);
    }
}

/// A request and the connection on which it came.
pub struct ClientRequest {
    request_id: RequestId,
    pub connection: Arc<Connection>,
    pub command: Frame,
    /// Set if another replica or a proxy has passed the request on; `None` if a client sent it.
    pub forward_header: Option<ForwardHeader>,
    /// `None` if the request did not pass through the queue, so that no later request waits for it.
    order_guard: Option<OrderGuard>,
    unacked: Option<UnackedGuard>,
    /// When this process read it.
    pub read_at: Millis,
}

impl ClientRequest {
    pub fn new(
        server: &Server,
        connection: &Arc<Connection>,
        command: Frame,
        order_guard: Option<OrderGuard>,
    ) -> Result<ClientRequest, Frame> {
        let forward_header = forward_header(connection, &command)?;
        Ok(ClientRequest {
            request_id: server.forward.request_id(),
            connection: connection.clone(),
            command,
            forward_header,
            order_guard,
            unacked: None,
            read_at: monotonic_ms(),
        })
    }

    /// Whether later requests of its connection wait for this one.
    pub fn has_order_guard(&self) -> bool {
        self.order_guard.is_some()
    }

    /// This request has been executed, and waits for the slaves. Later requests of its connection go on here.
    pub fn await_confirmation(&mut self) {
        self.order_guard = None;
        ConnectionState::of(&self.connection).unacked.fetch_add(1, Ordering::AcqRel);
        self.unacked = Some(UnackedGuard(self.connection.clone()));
    }

    /// The address of the client that sent the message, even if another replica has forwarded it.
    pub fn born_host(&self) -> SocketAddr {
        self.forward_header.map_or(self.connection.peer, |it| it.born_host)
    }
}

/// What the replica or proxy says that has passed a request on.
#[derive(Clone, Copy)]
pub struct Hop {
    epoch: Epoch,
    is_repeat: bool,
}

impl Hop {
    /// `None` if a client sent the request.
    pub fn of(connection: &Connection, frame: &Frame) -> Result<Option<Hop>, Frame> {
        let header = forward_header(connection, frame)?;
        Ok(header.map(|header| Hop { epoch: header.epoch, is_repeat: repeat_age(&frame.ext).is_some() }))
    }
}

/// How a request is served.
pub enum Route {
    Local,
    /// The request goes through [`Forward`], which executes it here or sends it to the master.
    Forwarded,
}

/// Decides how a request is served. If [`Forward`] has earlier requests of the connection, an append waits behind them.
pub fn route(
    server: &Server,
    connection: &Connection,
    hop: Option<Hop>,
    forwarding: Forwarding,
) -> Result<Route, Frame> {
    let broker = &server.broker;
    let Forwarding { idempotency, fallback, is_about_progress, .. } = forwarding;
    let is_answered_here = fallback == Fallback::AnySlave && broker.is_slave_without_master();
    if is_answered_here || (fallback == Fallback::ActingSlave && broker.is_acting_master()) {
        // Without its offset a group would begin at the end of its queues.
        broker.check_tables().map_err(wire::refusal)?;
        // The offsets of consumers belong to the master's log.
        broker.check_log().map_err(wire::refusal)?;
        return Ok(Route::Local);
    }
    let here = match (location(broker), hop) {
        (MasterLocation::Local { epoch }, Some(hop)) => hop.epoch == epoch || idempotency == Idempotency::Repeatable,
        (MasterLocation::Local { .. }, None) => true,
        // A draining master appends nothing, but its tables are still the newest. Its successor would miss a change.
        (MasterLocation::Draining { .. }, None) => idempotency == Idempotency::Repeatable && !is_about_progress,
        _ => false,
    };
    let may_append_now = || server.forward.is_free(connection.id) && hop.is_none_or(|hop| !hop.is_repeat);
    match here && (idempotency == Idempotency::Repeatable || may_append_now()) {
        true => Ok(Route::Local),
        false => Ok(Route::Forwarded),
    }
}

/// A proxy cannot add fields to what its client has signed, so it names the epoch once for its connection.
fn forward_header(connection: &Connection, command: &Frame) -> Result<Option<ForwardHeader>, Frame> {
    if let Some(epoch) = ConnectionState::of(connection).relay.get().and_then(|hello| hello.epoch) {
        return Ok(Some(ForwardHeader { by: BY_OUTSIDER, born_host: connection.peer, epoch }));
    }
    ForwardHeader::read(&command.ext).map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
}

/// Where writes go, as far as this replica's role tells. The driver adds whether a remote master can be reached.
fn location(broker: &Broker) -> MasterLocation {
    let (epoch, is_master) = {
        let role = broker.role.borrow();
        (role.master_epoch, role.role == Role::Master)
    };
    let stopping = broker.is_stopping();
    match broker.replication.admit() {
        _ if !is_master => MasterLocation::Unknown { epoch },
        _ if stopping => MasterLocation::ShuttingDown { epoch },
        Ok(_) | Err(Refusal::TooFewInSync(_)) => MasterLocation::Local { epoch },
        Err(Refusal::NotMaster(_)) if broker.replication.is_held() => MasterLocation::Draining { epoch },
        Err(Refusal::NotMaster(_)) => MasterLocation::Unknown { epoch },
    }
}

/// Hands a request to the driver. The present or the next master answers it, or it is refused.
pub fn forward(server: &Arc<Server>, request: ClientRequest, forwarding: Forwarding) -> Reply {
    enqueue(server, request, forwarding, None)
}

/// Answers a send that this replica has not appended. It is forwarded if another replica may append it, unless one has
/// forwarded it already.
pub fn not_appended(server: &Arc<Server>, request: ClientRequest, error: OperationError) -> Reply {
    let refused = |error| with_send_fields(&server.broker, wire::refusal(error));
    // A planned change has begun since `route`. If it fails, the sends that wait for it would overtake this one.
    let is_held = || !request.has_order_guard() && server.broker.replication.is_held();
    match error {
        OperationError::NotMaster(_) if request.forward_header.is_some() && !is_held() => {
            Reply::Now(ForwardOutcome::NotAppended.write(refused(error)))
        }
        // The queue makes the connection's next sends wait. One that had to wait comes back with an order guard.
        OperationError::NotMaster(_) | OperationError::MustWait => forward(server, request, Forwarding::SEND),
        error => Reply::Now(refused(error)),
    }
}

/// Answers a send that this replica appended in a mastership that is over. Its bytes are `begin..end` of `epoch`. If
/// they survive, the result is `answer`. Otherwise the send goes to the new master.
pub async fn deposed(
    server: &Arc<Server>,
    request: ClientRequest,
    answer: Frame,
    (epoch, Range { start: begin, end }): (Epoch, Range<Offset>),
) -> Frame {
    if request.forward_header.is_some() {
        let remark =
            "service not available now: this replica stopped being the master before the message was confirmed";
        let answer = Frame { code: response::SERVICE_NOT_AVAILABLE, remark: Some(remark.to_owned()), ..answer };
        return ForwardOutcome::Unknown { epoch, end }.write(answer);
    }
    answered(enqueue(server, request, Forwarding::SEND, Some(DeposedAppend { answer, epoch, begin, end }))).await
}

fn enqueue(
    server: &Arc<Server>,
    request: ClientRequest,
    forwarding: Forwarding,
    deposed_append: Option<DeposedAppend>,
) -> Reply {
    let ClientRequest { request_id, connection, mut command, forward_header, order_guard, unacked, read_at } = request;
    drop(order_guard);
    let is_send = forwarding.idempotency == Idempotency::Send;
    let repeat_age = repeat_age(&command.ext).filter(|_| is_send && forward_header.is_some());
    // A new key would hide the first copy of a repeat.
    if is_send && repeat_age.is_none() {
        with_key(server.broker.store_host, &mut command);
    }
    if forward_header.is_none() && deposed_append.is_none() && !fits_a_frame(&command) {
        let (fields, bytes) = (command.ext.len(), command.body.len());
        let why = format!("a request of {fields} fields and {bytes} bytes is too large to pass on to the master");
        return Reply::Now(refuse(response::MESSAGE_ILLEGAL, why));
    }
    let origin = match forward_header {
        _ if !is_send => Origin::default(),
        Some(_) => Origin { earlier_twins: command.ext.get(EARLIER_TWINS).and_then(|it| it.parse().ok()).unwrap_or(0) },
        None => {
            let earlier_twins = ConnectionState::of(&connection).twins.lock().count(&command);
            Origin { earlier_twins }
        }
    };
    let permit = server.forward.permit(connection.id);
    let has_predecessors =
        deposed_append.is_none() && ConnectionState::of(&connection).unacked.load(Ordering::Acquire) > 0;
    let (answer, answered) = oneshot::channel();
    let requester = Some((connection, answer));
    // The replica that has passed a request on watches its age itself.
    let age = if forward_header.is_none() { age(server, &command, read_at) } else { 0 };
    let entry = Entry {
        permit,
        request_id,
        command,
        forwarding,
        forward_header,
        requester,
        deposed_append,
        repeat_age,
        origin,
        has_predecessors,
        age,
    };
    if let Err(why) = server.forward.enqueue(entry) {
        server.metrics.forward.refused(why);
        return Reply::Now(for_requester(refusal(&server.broker, why), forward_header));
    }
    drop(unacked);
    let server = server.clone();
    Reply::Later(Box::pin(async move {
        // A driver that stops may have sent the request already.
        let answer = answered.await.unwrap_or_else(|_| refusal(&server.broker, ForwardRefusal::Unknown));
        if answer.code == response::SERVICE_NOT_AVAILABLE && is_outdated(&server, age) {
            server.forward.pauses.backlog_read().await;
        }
        for_requester(answer, forward_header)
    }))
}

/// How long the request may have waited here, if that can keep it from being passed on.
fn age(server: &Server, command: &Frame, read_at: Millis) -> Millis {
    let may_be_late = forwarding::remoting::treatment(command).is_some_and(|treatment| treatment.may_be_late);
    if may_be_late { 0 } else { server.forward.pauses.age(monotonic_ms(), read_at) }
}

fn is_outdated(server: &Server, age: Millis) -> bool {
    age > queue::oldest_sent(server.broker.config.forward_hold_millis)
}

/// Refuses to pass a request on to another broker set if it may have waited through a pause of this process.
pub async fn check_age(server: &Server, command: &Frame) -> Result<(), Frame> {
    if !is_outdated(server, age(server, command, monotonic_ms())) {
        return Ok(());
    }
    server.forward.pauses.backlog_read().await;
    Err(refusal(&server.broker, ForwardRefusal::Outdated))
}

/// Whether the master can certainly read the request with the fields that forwarding adds. At a longer frame it would
/// close the connection that all forwarded requests share.
fn fits_a_frame(command: &Frame) -> bool {
    /// JSON escapes a byte by six at most.
    const ESCAPED: usize = 6;
    /// Room for the header's fixed part, the added fields and a signature.
    const ADDED: usize = 4096;
    const ADDED_FIELDS: usize = 16;
    let fields: usize = command.ext.iter().map(|(key, value)| key.len() + value.len() + 1).sum();
    let header = ESCAPED * (fields + command.remark.as_ref().map_or(0, String::len)) + ADDED;
    // The header may have grown since it was read: the number `1e308` has become 309 digits.
    header <= MAX_LONG_HEADER
        && command.body.len() + header <= MAX_FRAME
        && command.ext.len() + ADDED_FIELDS <= MAX_FIELDS
}

/// Removes what only another replica understands, unless one has forwarded the request.
fn for_requester(mut answer: Frame, forward_header: Option<ForwardHeader>) -> Frame {
    if forward_header.is_none() {
        ForwardOutcome::erase(&mut answer);
    }
    answer
}

/// Gives a message without a key one, as the master would. Only the key identifies the message in the log.
fn with_key(store_host: SocketAddr, command: &mut Frame) {
    let Some(mut header) = recover::send_header(command).filter(|it| it.batch != Some(true)) else { return };
    let properties = header.properties.get_or_insert_default();
    if properties::get(properties, properties::UNIQ_KEY).is_some() {
        return;
    }
    properties::push(properties, properties::UNIQ_KEY, &unique_key::next(store_host.ip()));
    match command.code {
        proto::code::request::SEND_MESSAGE => header.write_v1(&mut command.ext),
        _ => header.write_v2(&mut command.ext),
    }
}

fn refusal(broker: &Broker, why: ForwardRefusal) -> Frame {
    with_send_fields(broker, forwarding::remoting::refusal(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_at_which_the_master_would_close_the_connection_is_not_passed_on() {
        let fits = |size| fits_a_frame(&Frame::request(30).with_ext("grown", "0".repeat(size)));
        assert_eq!([proto::remoting::MAX_HEADER, MAX_LONG_HEADER].map(fits), [true, false]);
        let with_fields = |count| (0..count).fold(Frame::request(30), |it, n: usize| it.with_ext(&n.to_string(), n));
        assert_eq!([MAX_FIELDS / 2, MAX_FIELDS].map(|it| fits_a_frame(&with_fields(it))), [true, false]);
    }
}
