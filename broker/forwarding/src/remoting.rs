//! What a [`Transport`](crate::driver::Transport) for remoting needs: how each request is treated, and how it is
//! written. Fields and body stay as the client has signed them.

use crate::driver::Attempt;
use crate::masters::{Access, Target};
use crate::queue::ForwardRefusal;
use crate::relay::Treatment;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::remoting::{Client, ClientConnection};
use proto::Millis;
use proto::code::{request, response};
use proto::forward::{self, ForwardOutcome, MAY_HAVE_EFFECT, REPEAT_AGE};
use proto::header::{RelayHelloRequest, RelayHelloResponse};
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;

const HELLO_TIMEOUT: Duration = Duration::from_secs(3);
/// No client lets a broker wait longer for messages.
const LONGEST_POLL: Millis = 60_000;
/// By then each client has given up, so this only frees what a broker never answers.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(LONGEST_POLL + 10_000);

/// `None` for a request that no producer or consumer makes.
pub fn treatment(command: &Frame) -> Option<Treatment> {
    use request::*;
    let waiting = |field: &str| {
        let asked = command.ext.get(field).and_then(|text| text.parse().ok()).unwrap_or(0);
        Treatment { patience: LONGEST_POLL.min(asked), ..Treatment::REPEATABLE }
    };
    Some(match command.code {
        SEND_MESSAGE | SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE => Treatment::SEND,
        PULL_MESSAGE | LITE_PULL_MESSAGE => waiting("suspendTimeoutMillis"),
        POP_MESSAGE | POP_LITE_MESSAGE | NOTIFICATION => waiting("pollTime"),
        // The message may be consumed once more than its group allows. After a failure its client does the same.
        CONSUMER_SEND_MSG_BACK => Treatment::REPEATABLE,
        SEND_REPLY_MESSAGE | SEND_REPLY_MESSAGE_V2 | RECALL_MESSAGE | LITE_SUBSCRIPTION_CTL => Treatment::REPEATABLE,
        HEART_BEAT | UNREGISTER_CLIENT | CHECK_CLIENT_CONFIG => Treatment::REPEATABLE,
        GET_CONSUMER_LIST_BY_GROUP | QUERY_ASSIGNMENT | LOCK_BATCH_MQ | UNLOCK_BATCH_MQ => Treatment::REPEATABLE,
        QUERY_CONSUMER_OFFSET | UPDATE_CONSUMER_OFFSET => Treatment::REPEATABLE,
        GET_MAX_OFFSET | GET_MIN_OFFSET | SEARCH_OFFSET_BY_TIMESTAMP | GET_EARLIEST_MSG_STORETIME => {
            Treatment::REPEATABLE
        }
        ACK_MESSAGE | BATCH_ACK_MESSAGE | CHANGE_MESSAGE_INVISIBLETIME | END_TRANSACTION => Treatment::SETTLEMENT,
        PEEK_MESSAGE | POLLING_INFO | QUERY_MESSAGE | VIEW_MESSAGE_BY_ID => Treatment::REPEATABLE,
        _ => return None,
    })
}

/// The first request on a link to this broker. `None` if it would not know the request.
pub fn hello(target: &Target) -> Option<Frame> {
    let header = RelayHelloRequest { broker_name: target.set.clone(), epoch: target.epoch() };
    (target.access != Access::Foreign).then(|| Frame::request(request::BATON_RELAY_HELLO).with_header(&header))
}

pub struct Link {
    pub connection: Arc<ClientConnection>,
    /// Whether the broker says that it checks users.
    pub checks_users: bool,
}

/// Opens a connection that nobody else uses.
pub async fn connect(client: &Client, target: &Target) -> Result<Link, String> {
    let client = client.with_own_connections();
    let connection = client.connection(&target.address).await.map_err(|error| error.to_string())?;
    let Some(hello) = hello(target) else { return Ok(Link { connection, checks_users: false }) };
    let answer = connection.start(hello, HELLO_TIMEOUT).await.map_err(|error| error.to_string())?;
    if answer.code != response::SUCCESS {
        return Err(format!("code {}: {}", answer.code, answer.remark.unwrap_or_default()));
    }
    let checks_users = answer.header().is_ok_and(|header: RelayHelloResponse| header.checks_users);
    Ok(Link { connection, checks_users })
}

/// The request as it is written to a link.
pub fn attempt(request: &Frame, repeat_age: Option<Millis>) -> Frame {
    // Not one-way, even if the client's request is: only an answer shows that it need not be repeated.
    let command = Frame { flag: 0, ..request.clone() };
    match repeat_age {
        // An earlier relay may have repeated it, too.
        Some(age) => command.with_ext(REPEAT_AGE, age + forward::repeat_age(&request.ext).unwrap_or(0)),
        None => command,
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

pub fn send(
    link: &ClientConnection,
    request: &Frame,
    repeat_age: Option<Millis>,
) -> BoxFuture<'static, Attempt<Frame>> {
    if link.is_closed() {
        return std::future::ready(Attempt::Refused).boxed();
    }
    link.start(attempt(request, repeat_age), ATTEMPT_TIMEOUT)
        .map(|answer| answer.map_or(Attempt::Lost, outcome))
        .boxed()
}

/// The answer to a request that was not passed on, or whose answer was lost. Clients then try another broker set.
pub fn refusal(why: ForwardRefusal) -> Frame {
    let answer = Frame::error(response::SERVICE_NOT_AVAILABLE, format!("service not available now: {why}"));
    match why {
        ForwardRefusal::NotMaster => ForwardOutcome::NotAppended.write(answer),
        ForwardRefusal::Unknown => answer.with_ext(MAY_HAVE_EFFECT, true),
        // A slave must not try one of these again: later requests of its client may have found room.
        _ => answer,
    }
}
