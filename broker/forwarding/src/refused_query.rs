//! Makes up for a fault of RocketMQ's clients in C++, in Java before 5.0 and in Go before 2.1.1. They take every
//! refusal of QUERY_CONSUMER_OFFSET (14) for "this group has no offset". The group would then begin anew: at offset 0,
//! or at the queue's end.
//!
//! So a slave or a proxy also refuses their next question, which is for the queue's end. Java's client asks again with
//! its next rebalance if it gets no answer in time, so its refusal is delayed. The others take a timeout for "no
//! offset" too, and may then ask on another connection, so their refusal has to come before it.

use crate::refusal::ForwardRefusal;
use crate::remoting::refusal;
use node::clock::monotonic_ms;
use proto::Millis;
use proto::code::{request, response};
use proto::forward::ForwardHeader;
use proto::remoting::Frame;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// How long after a refusal the client may ask where to begin instead.
const FOLLOWS_MS: Millis = 3_000;
/// The ordinal of `MQVersion.V5_0_0`.
const JAVA_5: i32 = 413;

/// A client that has the fault.
#[derive(Clone, Copy)]
pub struct Asker {
    /// Its question is refused after this time, which is just below its own.
    timeout: Duration,
    /// How long a refusal is delayed.
    delay: Duration,
}

const OLD_JAVA: Asker = Asker { timeout: Duration::from_millis(4_800), delay: Duration::from_millis(5_500) };
const CPP_OR_GO: Asker = Asker { timeout: Duration::from_millis(2_800), delay: Duration::ZERO };

impl Asker {
    /// `None` unless this is such a client's own question for its offset. A replica that passes it on notes the refusal
    /// itself.
    pub fn of(command: &Frame) -> Option<Asker> {
        if command.code != request::QUERY_CONSUMER_OFFSET || !matches!(ForwardHeader::read(&command.ext), Ok(None)) {
            return None;
        }
        match command.language.name() {
            "JAVA" if command.version < JAVA_5 => Some(OLD_JAVA),
            // All versions of the Go client name the same version.
            "CPP" | "GO" => Some(CPP_OR_GO),
            _ => None,
        }
    }

    /// Notes a refusal, and then delays it. A pull consumer in Java asks for the queue's end once it has given up.
    pub async fn watch(self, doubt: &Doubt, answer: impl Future<Output = Frame>) -> Frame {
        let answer = tokio::time::timeout(self.timeout, answer).await.unwrap_or_else(|_| refusal(ForwardRefusal::Late));
        if ![response::SUCCESS, response::QUERY_NOT_FOUND].contains(&answer.code) {
            let until = monotonic_ms() + self.delay.as_millis() as Millis + FOLLOWS_MS;
            doubt.until.fetch_max(until, Ordering::Relaxed);
            tokio::time::sleep(self.delay).await;
        }
        answer
    }
}

/// Whether the client of a connection may take a refused offset for a missing one.
#[derive(Default)]
pub struct Doubt {
    until: AtomicU64,
}

impl Doubt {
    /// Refuses the question that follows a refusal.
    pub fn check(&self, code: i32) -> Result<(), Frame> {
        let asks_for_beginning = matches!(code, request::GET_MAX_OFFSET | request::SEARCH_OFFSET_BY_TIMESTAMP);
        let until = || self.until.load(Ordering::Relaxed);
        if asks_for_beginning && monotonic_ms() < until() {
            let remark =
                "service not available now: a group's offset was just refused on this connection; ask for it again";
            return Err(Frame::error(response::SERVICE_NOT_AVAILABLE, remark));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_question_at_a_master_that_hangs_is_refused_before_its_client_gives_up() {
        let doubt = Doubt::default();
        let answer = tokio::time::timeout(Duration::from_secs(3), CPP_OR_GO.watch(&doubt, std::future::pending()));
        assert_eq!(answer.await.map(|answer| answer.code), Ok(response::SERVICE_NOT_AVAILABLE));
        assert!(doubt.check(request::GET_MAX_OFFSET).is_err());
    }
}
