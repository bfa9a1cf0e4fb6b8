//! Takes a request that only the master can serve to the master, whichever replica that is or becomes (S10). Begin with
//! [`hold`].
//!
//! Java's clients read their routes only every 30 s. After a change of the master they go on writing to the old one,
//! which is a slave by then. So each replica is a relay, like `mqproxy` and with the same [rules](forwarding::relay).
//!
//! A request that cannot be executed at once waits in the [`line`] of its connection, until [`step`] lets it go on:
//!
//! - While this replica is the master, the request is executed here. If the mastership ends before the slaves have
//!   confirmed it, the request is held again. A send is then marked as a repeat ([`deposed`]).
//! - Otherwise the relay gets it, and repeats it at the next master if an answer is lost. If that master is this
//!   replica, the request comes back.
//! - A request that another relay has passed on goes back to that relay instead.

mod budget;
pub(crate) mod held;
pub(crate) mod line;
pub(crate) mod metrics;
mod step;
mod to_master;

pub(crate) use to_master::{call_master, is_repeated_send};

use crate::connection_state::ConnectionState;
use crate::remoting::quirks::{refused_query, waiting_pop};
use crate::server::Server;
use crate::wire::{self, Handled, answered, headers, later, refuse, with_send_fields};
use auth::Principal;
use config::error::OperationError;
use forwarding::ForwardRefusal;
use forwarding::remoting::Relayed;
use forwarding::treatment::{RequestKind, Treatment};
use ha::{Gate, Role};
use line::{Place, Stage};
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use node::unique_key;
use produce::Stored;
use proto::code::response;
use proto::forward::{BY_OUTSIDER, ForwardHeader, ForwardOutcome, Repeat};
use proto::remoting::{Frame, MAX_FIELDS, MAX_FRAME, MAX_LONG_HEADER};
use proto::{Epoch, Millis, batch, properties};
use queues::{Eventual, Outcome};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use step::{Location, Step};
use to_master::{Answer, Outgoing};

/// Pause before a request is executed again that this master has refused. Writes end a moment before the role changes.
/// The pause doubles with each refusal.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(5);

/// How a replica serves a request that needs the master. `remoting/requests` has this for each such request, and
/// [`Treatment`] says whether it may be repeated.
#[derive(Clone, Copy, Debug)]
pub struct Forwarding {
    pub fallback: Fallback,
    /// Whether the request changes how far a consumer group is, or must not overtake such a change.
    pub is_about_progress: bool,
    /// Whether a repeat at the next master has to come before later requests of its connection, which it would undo.
    pub keeps_order: bool,
    /// Whether the master may hold the request for seconds, until another client sends or answers.
    pub waits_for_clients: bool,
    /// Whether it is a consumer's that waits for messages.
    pub is_waiting_read: bool,
}

/// Who answers while the master is away, and no other replica will take its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fallback {
    Nobody,
    /// Consumers need the answer to read.
    AnySlave,
    /// It refuses messages that consumers send back, so that these send them to another master.
    ActingSlave,
}

impl Forwarding {
    pub const PLAIN: Forwarding = Forwarding {
        fallback: Fallback::Nobody,
        is_about_progress: false,
        keeps_order: false,
        waits_for_clients: false,
        is_waiting_read: false,
    };
}

/// Executes a request on this replica.
pub type Execute = fn(&Arc<Server>, ClientRequest) -> Reply;

/// A request that only the master can serve.
pub struct ClientRequest {
    pub frame: Frame,
    /// Set if a relay has passed the request on; `None` if a client sent it.
    pub forward_header: Option<ForwardHeader>,
    pub place: Place,
    /// Kept only for the handlers that take it.
    pub principal: Option<Box<Principal>>,
    /// When this process read it.
    pub read_at: Millis,
    forwarding: Forwarding,
    execute: Execute,
    /// Set once this replica has held it: when it stops waiting for this replica's role.
    deadline: Option<Millis>,
    /// How often an operation has refused it, because this replica was no longer the master.
    refusals: u32,
    /// Whether this replica has appended the send, in a mastership that is over.
    was_appended: bool,
    /// Set when the send is first relayed. See [`forwarding::twins`].
    earlier_twins: Option<u32>,
}

impl ClientRequest {
    pub fn new(
        connection: &Arc<Connection>,
        frame: Frame,
        forwarding: Forwarding,
        execute: Execute,
    ) -> Result<ClientRequest, Frame> {
        let (forward_header, place) = (forward_header(connection, &frame)?, Place::new(connection));
        Ok(ClientRequest {
            frame,
            forward_header,
            place,
            principal: None,
            read_at: monotonic_ms(),
            forwarding,
            execute,
            deadline: None,
            refusals: 0,
            was_appended: false,
            earlier_twins: None,
        })
    }

    pub fn connection(&self) -> &Arc<Connection> {
        &self.place.connection
    }

    /// The address of the client that sent the message, even if another replica has forwarded it.
    pub fn born_host(&self) -> SocketAddr {
        self.forward_header.map_or(self.connection().peer, |it| it.born_host)
    }

    /// A request makes one *hop* at most. This is the epoch that it names, if a relay has passed it on.
    pub fn hop(&self) -> Option<Epoch> {
        self.forward_header.map(|header| header.epoch)
    }
}

/// A proxy cannot add fields to what its client has signed, so it names the epoch once for its connection.
pub fn forward_header(connection: &Connection, frame: &Frame) -> Result<Option<ForwardHeader>, Frame> {
    if let Some(epoch) = ConnectionState::of(connection).relay.get().and_then(|hello| hello.epoch) {
        return Ok(Some(ForwardHeader { by: BY_OUTSIDER, born_host: connection.peer, epoch }));
    }
    ForwardHeader::read(&frame.ext).map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
}

/// Whether this replica executes a new request at once. An append waits behind the held requests of its connection.
pub fn is_executed_now(
    broker: &Broker,
    connection: &Connection,
    code: i32,
    hop: Option<Epoch>,
    Forwarding { fallback, is_about_progress, .. }: Forwarding,
) -> Result<bool, Frame> {
    let is_answered_here = fallback == Fallback::AnySlave && broker.replica.is_slave_without_master();
    if is_answered_here || (fallback == Fallback::ActingSlave && broker.replica.is_acting_master()) {
        // Without its offset a group would begin at the end of its queues.
        broker.replica.check_tables().map_err(wire::refusal)?;
        // The offsets of consumers belong to the master's log.
        broker.replica.check_log().map_err(wire::refusal)?;
        return Ok(true);
    }
    let (is_repeatable, (location, epoch)) = (RequestKind::of(code) == RequestKind::Repeatable, location(broker));
    Ok(match location {
        Location::Here if is_repeatable => true,
        Location::Here => hop.is_none_or(|named| named == epoch) && ConnectionState::of(connection).line.is_free(),
        // A draining master appends nothing, but its tables are still the newest. Its successor would miss a change.
        Location::Draining => hop.is_none() && is_repeatable && !is_about_progress,
        Location::Closed | Location::Stopping | Location::Elsewhere => false,
    })
}

fn location(broker: &Broker) -> (Location, Epoch) {
    let (epoch, is_master) = {
        let role = broker.role.borrow();
        (role.master_epoch, role.role == Role::Master)
    };
    let location = match broker.replication.gate() {
        _ if !is_master => Location::Elsewhere,
        _ if broker.replica.is_stopping() => Location::Stopping,
        Gate::Open => Location::Here,
        Gate::Held => Location::Draining,
        Gate::Closed => Location::Closed,
    };
    (location, epoch)
}

/// Lets a request wait in the line of its connection. The present or the next master answers it, or it is refused.
pub fn hold(server: &Arc<Server>, mut request: ClientRequest) -> Reply {
    let broker = &server.broker;
    request.deadline.get_or_insert(monotonic_ms() + broker.config.forward_hold_millis);
    // Only a request that waits for a master needs a share of the budget. The limits of its connection bound one that
    // this replica takes or has taken as the master, like any send.
    let is_taken = match (location(broker), request.hop()) {
        ((Location::Here | Location::Draining, epoch), Some(named)) => named == epoch,
        (_, Some(_)) => false,
        ((location, _), None) => location == Location::Here || request.was_appended,
    };
    let from = request.connection().source.ip();
    let share = match is_taken {
        true => None,
        false => match server.forward.share(from, &request.frame, request.forwarding.is_waiting_read) {
            None => return Reply::Now(refusal(server, &request, ForwardRefusal::Full)),
            share => share,
        },
    };
    request.place.move_to(Stage::Waiting);
    request.frame = waiting_pop::with_short_wait(broker.groups.long_polling(), request.frame);
    let (code, question) = (request.frame.code, refused_query::Question::of(&request.frame));
    let (server, counted) = (server.clone(), server.forward.counted.clone());
    let reply = Reply::Later(Box::pin(async move {
        let answer = match wait_or_relay(&server, &mut request).await {
            Ok(None) => {
                drop((share, counted));
                return answered((request.execute)(&server, request)).await;
            }
            Ok(Some(answer)) => answer,
            Err(why) => refusal(&server, &request, why),
        };
        request.place.move_to(Stage::Outside);
        if answer.code != response::SERVICE_NOT_AVAILABLE {
            return answer;
        }
        if is_outdated(&server, &request.frame, request.read_at) {
            server.forward.pauses.backlog_read().await;
        }
        question.and_then(|it| it.answer_from_copy(&server.broker)).unwrap_or(answer)
    }));
    waiting_pop::until_stop(broker, code, reply)
}

/// Returns the answer of another replica, or `None` when it is the request's turn to be executed here.
async fn wait_or_relay(server: &Server, request: &mut ClientRequest) -> Result<Option<Frame>, ForwardRefusal> {
    let broker = &server.broker;
    let (mut role, mut needs_pause) = (broker.role.clone(), request.refusals > 0);
    loop {
        role.mark_unchanged();
        let gate_changed = broker.replication.gate_changed();
        let ((location, epoch), ahead) = (location(broker), request.place.ahead());
        let left = Duration::from_millis(request.deadline.unwrap_or_default().saturating_sub(monotonic_ms()));
        let pause = match step::next(location, epoch, request.hop(), ahead) {
            Step::Refuse(why) => return Err(why),
            Step::Relay => match relay(server, request).await? {
                Some(answer) => return Ok(Some(answer)),
                None => continue,
            },
            Step::Execute if is_outdated(server, &request.frame, request.read_at) => {
                return Err(ForwardRefusal::Outdated);
            }
            Step::Execute if !needs_pause => return Ok(None),
            Step::Execute | Step::AwaitRole if left.is_zero() => return Err(ForwardRefusal::Late),
            Step::Execute => left.min(FIRST_RETRY_PAUSE.saturating_mul(1 << request.refusals.min(16)) / 2),
            Step::AwaitRole => left,
            Step::Queue => Duration::MAX,
        };
        needs_pause = false;
        // Only the first in the line watches the role.
        tokio::select! {
            biased;
            () = request.place.moved_up(ahead) => {}
            Ok(()) = role.changed(), if !ahead.waiting => {}
            () = gate_changed, if !ahead.waiting => {}
            () = tokio::time::sleep(pause), if pause < Duration::MAX => {}
        }
    }
}

/// Passes a client's request on. `None` if it has come back, because this replica has become the master.
async fn relay(server: &Server, request: &mut ClientRequest) -> Result<Option<Frame>, ForwardRefusal> {
    let treatment = Treatment::of(&request.frame);
    if treatment.kind == RequestKind::Send && request.earlier_twins.is_none() {
        // A new key would hide the first copy of a repeat.
        if !is_repeated_send(&request.frame) {
            add_key(&mut request.frame, || unique_key::next(server.broker.replica.store_host.ip()));
        }
        let twins = ConnectionState::of(request.connection()).twins.lock().count(&request.frame);
        request.earlier_twins = Some(twins);
    }
    if !fits_a_frame(&request.frame) {
        let (fields, bytes) = (request.frame.ext.len(), request.frame.body.len());
        let why = format!("a request of {fields} fields and {bytes} bytes is too large to pass on to the master");
        return Ok(Some(refuse(response::MESSAGE_ILLEGAL, why)));
    }
    let outgoing = Outgoing {
        relayed: Relayed { frame: request.frame.clone(), earlier_twins: request.earlier_twins.unwrap_or(0) },
        connection_id: request.connection().id,
        born_host: request.born_host(),
        waits_for_clients: request.forwarding.waits_for_clients,
    };
    let call = server.forward.relay.call_read_at(request.read_at, outgoing, treatment);
    request.place.move_to(Stage::Relayed);
    match call.await? {
        // The link may have refused the send itself.
        Answer::OfMaster(answer) if treatment.kind == RequestKind::Send && answer.code != response::SUCCESS => {
            Ok(Some(with_send_fields(&server.broker, answer)))
        }
        Answer::OfMaster(answer) => Ok(Some(answer)),
        Answer::ExecuteHere(marked) => {
            request.frame.ext = marked.ext;
            request.place.move_to(Stage::Waiting);
            Ok(None)
        }
    }
}

/// Answers a send that this replica has appended in a mastership that is over. The next master knows from the mark
/// whether its log has kept the send, and stores it otherwise.
pub fn deposed(server: &Arc<Server>, mut request: ClientRequest, stored: Stored) -> Reply {
    let position = stored.position;
    if request.hop().is_some() {
        let why = "service not available now: this replica stopped being the master before the message was confirmed";
        let answer = refuse(response::SERVICE_NOT_AVAILABLE, why).with_header(&headers::of_accepted(stored.response));
        let unknown = ForwardOutcome::Unknown { epoch: position.epoch, end: position.end };
        return Reply::Now(unknown.write(with_send_fields(&server.broker, answer)));
    }
    add_key(&mut request.frame, || stored.response.unique_key.unwrap_or_default());
    add_keys_to_batch(&mut request.frame, stored.added_keys);
    // A send that was a repeat already keeps its mark, with which the next master also finds this append.
    if !is_repeated_send(&request.frame) {
        let age = monotonic_ms().saturating_sub(request.read_at);
        Repeat { age, earlier_twins: 0, first_append: Some(position) }.write(&mut request.frame.ext);
    }
    (request.was_appended, request.deadline) = (true, None);
    hold(server, request)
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
    request.place.move_to(if request.forwarding.keeps_order { Stage::Unconfirmed } else { Stage::Outside });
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
fn refuse_or_repeat(server: &Arc<Server>, mut request: ClientRequest, error: OperationError) -> Reply {
    if !matches!(error, OperationError::NotMaster(_)) {
        return Reply::Now(wire::refusal(error));
    }
    // The relay that has passed the request on knows best where it goes next.
    if request.hop().is_some() {
        return Reply::Now(ForwardOutcome::NotAppended.write(wire::refusal(error)));
    }
    if request.forwarding.is_waiting_read && request.refusals == 0 {
        // Its client has asked for the wait so far, and has not given it up.
        (request.read_at, request.deadline) = (monotonic_ms(), None);
    }
    hold_refused(server, request)
}

/// Like [`hold`], for a request that an operation has refused with [`OperationError::NotMaster`].
pub fn hold_refused(server: &Arc<Server>, mut request: ClientRequest) -> Reply {
    request.refusals += 1;
    hold(server, request)
}

/// Whether the request's client may have given it up, for example during a pause of this process.
fn is_outdated(server: &Server, frame: &Frame, read_at: Millis) -> bool {
    let age = server.forward.pauses.age(monotonic_ms(), read_at);
    Treatment::of(frame).time_left(age, server.broker.config.forward_hold_millis).is_none()
}

/// Refuses to pass a request on to another broker set if it may have waited through a pause of this process.
pub async fn check_age(server: &Server, frame: &Frame) -> Result<(), Frame> {
    if !is_outdated(server, frame, monotonic_ms()) {
        return Ok(());
    }
    server.forward.pauses.backlog_read().await;
    Err(forwarding::remoting::refusal(ForwardRefusal::Outdated))
}

fn refusal(server: &Server, request: &ClientRequest, why: ForwardRefusal) -> Frame {
    // A relay that gets its request back knows of its earlier attempts itself.
    let may_be_stored = why != ForwardRefusal::NotMaster && is_repeated_send(&request.frame);
    let why = if may_be_stored { ForwardRefusal::Unknown } else { why };
    server.metrics.forward.refused(why);
    with_send_fields(&server.broker, forwarding::remoting::refusal(why))
}

/// Whether the master can certainly read the request with the fields that forwarding adds. At a longer one it would
/// close the connection that all forwarded requests share.
fn fits_a_frame(frame: &Frame) -> bool {
    /// JSON escapes a byte by six at most.
    const ESCAPED: usize = 6;
    /// Room for the header's fixed part, the added fields and a signature.
    const ADDED: usize = 4096;
    const ADDED_FIELDS: usize = 16;
    let fields: usize = frame.ext.iter().map(|(key, value)| key.len() + value.len() + 1).sum();
    let header = ESCAPED * (fields + frame.remark.as_ref().map_or(0, String::len)) + ADDED;
    // The header may have grown since it was read: the number `1e308` has become 309 digits.
    header <= MAX_LONG_HEADER && frame.body.len() + header <= MAX_FRAME && frame.ext.len() + ADDED_FIELDS <= MAX_FIELDS
}

/// Gives a single message without a key one. A master can look up only a message with its key.
fn add_key(send: &mut Frame, key: impl FnOnce() -> String) {
    let Some(mut header) = headers::send_header(send).ok().filter(|it| it.batch != Some(true)) else { return };
    let properties = header.properties.get_or_insert_default();
    if properties::get(properties, properties::UNIQ_KEY).is_some() {
        return;
    }
    properties::push(properties, properties::UNIQ_KEY, &key());
    match send.code {
        proto::code::request::SEND_MESSAGE => header.write_v1(&mut send.ext),
        _ => header.write_v2(&mut send.ext),
    }
}

/// Gives the messages of a batch that have no key these, in their order.
fn add_keys_to_batch(send: &mut Frame, keys: Vec<String>) {
    if keys.is_empty() {
        return;
    }
    let Ok(mut messages) = batch::decode(&send.body) else { return };
    let without_key = messages.iter_mut().filter(|it| properties::get(&it.properties, properties::UNIQ_KEY).is_none());
    without_key.zip(keys).for_each(|(it, key)| properties::push(&mut it.properties, properties::UNIQ_KEY, &key));
    if let Ok(body) = batch::encode(&messages) {
        send.body = body.into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_gets_the_keys_under_which_its_messages_were_stored() {
        let of = |keys: [&str; 3]| {
            let properties =
                keys.map(|key| if key.is_empty() { String::new() } else { properties::build([("UNIQ_KEY", key)]) });
            let messages = properties.map(|properties| batch::BatchMessage { flag: 0, body: "a".into(), properties });
            Frame::request(320).with_body(batch::encode(&messages).unwrap())
        };
        let mut send = of(["", "own", ""]);
        add_keys_to_batch(&mut send, vec!["first".into(), "third".into()]);
        assert_eq!(send, of(["first", "own", "third"]));
    }

    #[test]
    fn a_header_at_which_the_master_would_close_the_connection_is_not_passed_on() {
        let fits = |size| fits_a_frame(&Frame::request(30).with_ext("grown", "0".repeat(size)));
        assert_eq!([proto::remoting::MAX_HEADER, MAX_LONG_HEADER].map(fits), [true, false]);
        let with_fields = |count| (0..count).fold(Frame::request(30), |it, n: usize| it.with_ext(&n.to_string(), n));
        assert_eq!([MAX_FIELDS / 2, MAX_FIELDS].map(|it| fits_a_frame(&with_fields(it))), [true, false]);
    }
}
