//! What a [`Transport`](crate::driver::Transport) for remoting needs: how a link is opened, and how a request is
//! written. Fields and body stay as the client has signed them.

use crate::driver::Attempt;
use crate::masters::{Access, Target};
use crate::refusal::ForwardRefusal;
use crate::treatment::LONGEST_POLL;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::remoting::{Client, ClientConnection};
use proto::Millis;
use proto::code::{request, response};
use proto::forward::{self, EARLIER_TWINS, ForwardOutcome, MAY_HAVE_EFFECT, POP_ID, PopId, REPEAT_AGE};
use proto::header::{RelayHelloRequest, RelayHelloResponse};
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;

const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// By then each client has given up, so this only frees what a broker never answers.
pub const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(LONGEST_POLL + 10_000);

/// The first request on a link to this broker. `None` if it would not know the request.
pub fn hello(target: &Target) -> Option<Frame> {
    let header = RelayHelloRequest { broker_name: target.set.clone(), epoch: target.epoch() };
    (target.access != Access::Foreign).then(|| Frame::request(request::BATON_RELAY_HELLO).with_header(&header))
}

pub struct Link {
    pub connection: Arc<ClientConnection>,
    /// Whether the broker says that it checks users.
    pub checks_users: bool,
    /// Whether a client's pop may have [`POP_ID`].
    pub knows_pop_ids: bool,
}

/// Opens a connection that nobody else uses. A relay that is a stranger to the broker signs its hello as `user`.
pub async fn connect(client: &Client, target: &Target, user: Option<&(String, String)>) -> Result<Link, String> {
    let client = client.with_own_connections();
    let connection = client.connection(&target.address).await.map_err(|error| error.to_string())?;
    let Some(mut hello) = hello(target) else {
        return Ok(Link { connection, checks_users: false, knows_pop_ids: false });
    };
    if let Some((name, password)) = user {
        proto::acl::sign(&mut hello, name, password);
    }
    let answer = connection.start(hello, HELLO_TIMEOUT).await.map_err(|error| error.to_string())?;
    if answer.code != response::SUCCESS {
        return Err(format!("code {}: {}", answer.code, answer.remark.unwrap_or_default()));
    }
    let RelayHelloResponse { checks_users, knows_pop_ids } = answer.header().unwrap_or_default();
    Ok(Link { connection, checks_users, knows_pop_ids: knows_pop_ids == Some(true) })
}

/// See [`POP_ID`].
pub fn new_pop_id() -> PopId {
    PopId::new(node::random::id() as u32).unwrap_or(PopId::MIN)
}

/// A client's request.
pub struct Relayed {
    pub frame: Frame,
    /// See [`crate::twins`].
    pub earlier_twins: u32,
}

impl From<Frame> for Relayed {
    fn from(frame: Frame) -> Relayed {
        Relayed { frame, earlier_twins: 0 }
    }
}

impl Link {
    /// Queues an attempt of a client's request.
    pub fn send(&self, mut attempt: Frame) -> BoxFuture<'static, Attempt<Frame>> {
        if !self.knows_pop_ids {
            attempt.ext.remove(POP_ID);
        }
        send(&self.connection, attempt, ATTEMPT_TIMEOUT)
    }
}

impl Relayed {
    /// The request as it is written to a link.
    pub fn attempt(&self, repeat_age: Option<Millis>) -> Frame {
        // Not one-way, even if the client's request is: only an answer shows that it need not be repeated.
        let frame = Frame { flag: 0, ..self.frame.clone() };
        // An earlier relay may have repeated it, too.
        let ages = repeat_age.into_iter().chain(forward::repeat_age(&frame.ext));
        match (ages.reduce(|own, earlier| own + earlier), self.earlier_twins) {
            (None, _) => frame,
            (Some(age), 0) => frame.with_ext(REPEAT_AGE, age),
            (Some(age), twins) => frame.with_ext(REPEAT_AGE, age).with_ext(EARLIER_TWINS, twins),
        }
    }
}

/// What a broker's answer says about the attempt.
pub fn outcome(answer: Frame) -> Attempt<Frame> {
    match ForwardOutcome::read(&answer) {
        _ if answer.code == response::GO_AWAY => Attempt::SentAway,
        None => Attempt::Answered(answer),
        Some(ForwardOutcome::NotAppended) => Attempt::Refused,
        Some(ForwardOutcome::Unknown { .. }) => Attempt::Lost,
    }
}

pub fn send(link: &ClientConnection, attempt: Frame, timeout: Duration) -> BoxFuture<'static, Attempt<Frame>> {
    if link.is_closed() {
        return std::future::ready(Attempt::Refused).boxed();
    }
    link.start(attempt, timeout).map(|answer| answer.map_or(Attempt::Lost, outcome)).boxed()
}

/// The answer to a request that was not passed on, or whose answer was lost. Clients then try another broker set.
pub fn refusal(why: ForwardRefusal) -> Frame {
    let answer = Frame::error(response::SERVICE_NOT_AVAILABLE, format!("service not available now: {why}"));
    match why {
        ForwardRefusal::NotMaster => ForwardOutcome::NotAppended.write(answer),
        ForwardRefusal::Unknown => answer.with_ext(MAY_HAVE_EFFECT, true),
        // A relay must not try one of these again: later requests of its client may have found room.
        _ => answer,
    }
}
