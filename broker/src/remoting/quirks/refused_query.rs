//! Makes up for a fault of RocketMQ's clients in C++, in Java before 5.0 and in Go before 2.1.1. They take every
//! refusal of QUERY_CONSUMER_OFFSET (14) for "this group has no offset". The group would then begin anew: at offset 0,
//! or at the queue's end.
//!
//! A slave without a master gives them its own copy of the offset. If it has none, it also refuses their next question,
//! which is for the queue's end. Java's client asks again with its next rebalance if it gets no answer in time. So the
//! broker delays its refusal. The others take a timeout for "no offset", too.

use crate::connection_state::ConnectionState;
use crate::forward::ClientRequest;
use crate::wire::{answered, header, refuse, success};
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use proto::Millis;
use proto::code::{request, response};
use proto::forward::ForwardHeader;
use proto::header::{OffsetResponse, QueryConsumerOffsetRequest};
use proto::remoting::Frame;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long after a refusal the client may ask where to begin instead.
const FOLLOWS_MS: Millis = 3_000;
/// Java's client waits for 5 s.
const TOO_LATE: Duration = Duration::from_millis(5_500);
/// The ordinal of `MQVersion.V5_0_0`.
const JAVA_5: i32 = 413;

/// Whether this is such a client's own question for its offset. A replica that passes it on notes the refusal itself.
fn is_query(command: &Frame) -> bool {
    let has_fault = || match command.language.name() {
        "JAVA" => command.version < JAVA_5,
        // All versions of the Go client name the same version.
        language => matches!(language, "CPP" | "GO"),
    };
    command.code == request::QUERY_CONSUMER_OFFSET
        && has_fault()
        && matches!(ForwardHeader::read(&command.ext), Ok(None))
}

/// A client that has asked such a question.
pub(crate) struct Asker {
    connection: Arc<Connection>,
    /// How long a refusal is delayed.
    delay: Duration,
}

impl Asker {
    /// Returns `None` for all other requests.
    pub(crate) fn of(connection: &Arc<Connection>, command: &Frame) -> Option<Asker> {
        is_query(command).then(|| {
            let delay = if command.language.name() == "JAVA" { TOO_LATE } else { Duration::ZERO };
            Asker { connection: connection.clone(), delay }
        })
    }

    /// Notes a refusal, and then delays it. A pull consumer in Java asks for the queue's end once it has given up.
    pub(crate) fn watch(self, reply: Reply) -> Reply {
        Reply::Later(Box::pin(async move {
            let answer = answered(reply).await;
            if ![response::SUCCESS, response::QUERY_NOT_FOUND].contains(&answer.code) {
                let until = monotonic_ms() + self.delay.as_millis() as Millis + FOLLOWS_MS;
                ConnectionState::of(&self.connection).doubts_offset_until.fetch_max(until, Ordering::Relaxed);
                tokio::time::sleep(self.delay).await;
            }
            answer
        }))
    }
}

/// Forwards a request. If it is such a question and no master answers, a member of the SyncStateSet answers it itself.
/// The group then repeats what it has consumed since this replica copied the offsets.
pub(crate) fn with_copy(
    broker: &Arc<Broker>,
    request: ClientRequest,
    forward: impl FnOnce(ClientRequest) -> Reply,
) -> Reply {
    let asked =
        is_query(&request.command).then(|| header::<QueryConsumerOffsetRequest>(&request.command).ok()).flatten();
    let Some(asked) = asked else { return forward(request) };
    let (broker, reply) = (broker.clone(), forward(request));
    Reply::Later(Box::pin(async move {
        let answer = answered(reply).await;
        let copy = if answer.code == response::SERVICE_NOT_AVAILABLE { copy(&broker, &asked) } else { None };
        copy.map_or(answer, |offset| success().with_header(&OffsetResponse { offset }))
    }))
}

/// A replica outside the SyncStateSet may have missed an operator's reset (S13).
fn copy(broker: &Broker, asked: &QueryConsumerOffsetRequest) -> Option<i64> {
    let role = broker.role.borrow().clone();
    let offset = broker.catalog.offset(&asked.consumer_group, &asked.topic, asked.queue_id);
    offset.filter(|_| role.sync_state_set.contains(&role.broker_id))
}

/// Refuses the question that follows a refusal.
pub(crate) fn check(connection: &Connection, command: &Frame) -> Result<(), Frame> {
    let asks_for_beginning = matches!(command.code, request::GET_MAX_OFFSET | request::SEARCH_OFFSET_BY_TIMESTAMP);
    let until = || ConnectionState::of(connection).doubts_offset_until.load(Ordering::Relaxed);
    if asks_for_beginning && monotonic_ms() < until() {
        let remark =
            "service not available now: a group's offset was just refused on this connection; ask for it again";
        return Err(refuse(response::SERVICE_NOT_AVAILABLE, remark));
    }
    Ok(())
}
