//! Closes a connection whose server stops, without leaving a request unanswered.
//!
//! Once the server begins to stop, it answers new requests with GO_AWAY. Clients then connect anew and ask again.
//! Earlier requests are answered as usual. The connection closes when nothing is left to answer and the peer is quiet.
//! Peers that do not know GO_AWAY are served until then.
//!
//! A quiet peer may only be paused, for example by its garbage collector. It would then write to the closed connection,
//! and Java's client fails such a send. So the server first waits for a round trip, as in RFC 9113, section 6.8.

use super::Connection;
use crate::log_limiter::LogLimiter;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use proto::code::{request, response};
use proto::header::GetConsumerRunningInfoRequest;
use proto::remoting::Frame;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tracing::info;

/// The time without a request or an answer before the ping, and again after it.
const QUIET: Duration = Duration::from_millis(25);
/// How long the server waits for the answer to its first ping. Then it tries another request.
const FIRST_PING_TIMEOUT: Duration = Duration::from_millis(100);
/// How long it waits for the answer to that one. Clients that have left wait for the next process meanwhile.
const PING_TIMEOUT: Duration = Duration::from_millis(800);
/// The quiet time after a ping is longer by the ping's round trip, up to this limit.
const LONGEST_LAG: Duration = Duration::from_millis(200);
/// A connection without traffic for so long gets no ping. Its peer's host may be gone, and would delay the stop.
const UNUSED: Duration = Duration::from_secs(5);
/// `MQVersion.V5_3_1`. RocketMQ's servers send GO_AWAY only to newer peers.
const LAST_WITHOUT: i32 = 475;

/// All clients of a lost host cause this log line at once.
static SILENT: LogLimiter = LogLimiter::new();

pub(super) struct GracefulClose {
    graceful_stop: Pin<Box<WaitForCancellationFutureOwned>>,
    is_stopping: bool,
    /// By the version in the peer's last request.
    knows_go_away: bool,
    /// Runs while nothing is left to answer. Each request ends it.
    quiet: Option<BoxFuture<'static, ()>>,
}

impl GracefulClose {
    pub(super) fn new(graceful_stop: CancellationToken) -> GracefulClose {
        let graceful_stop = Box::pin(graceful_stop.cancelled_owned());
        GracefulClose { graceful_stop, is_stopping: false, knows_go_away: false, quiet: None }
    }

    /// GO_AWAY, if the graceful stop has begun and the request is not to be served. One-way requests are still served,
    /// because their senders would not repeat them.
    pub(super) fn answer(&mut self, request: &Frame) -> Option<Frame> {
        self.quiet = None;
        self.knows_go_away = request.version > LAST_WITHOUT;
        let told = self.is_stopping && self.knows_go_away && !request.is_one_way();
        told.then(|| Frame::error(response::GO_AWAY, "please go away"))
    }

    /// Checks whether the graceful stop has begun. If not, the task wakes when it does.
    pub(super) fn listen(&mut self, cx: &mut Context<'_>) {
        self.is_stopping = self.is_stopping || self.graceful_stop.as_mut().poll(cx).is_ready();
    }

    /// Ready each time the peer has been quiet during the graceful stop. Call this only while all answers are written,
    /// because a peer that waits for one is quiet, too. `last_traffic` is the time of the last read or write.
    pub(super) fn poll_quiet(
        &mut self,
        cx: &mut Context<'_>,
        connection: &Arc<Connection>,
        last_traffic: Instant,
    ) -> Poll<()> {
        if !self.is_stopping {
            return Poll::Pending;
        }
        let quiet = self.quiet.get_or_insert_with(|| match self.knows_go_away && last_traffic.elapsed() < UNUSED {
            true => wait_with_ping(connection.clone()).boxed(),
            false => sleep(2 * QUIET).boxed(),
        });
        ready!(quiet.poll_unpin(cx));
        self.quiet = None;
        Poll::Ready(())
    }
}

/// Waits until the peer has had the processor time to send another request.
async fn wait_with_ping(connection: Arc<Connection>) {
    sleep(QUIET).await;
    let sent = Instant::now();
    if ping(&connection).await {
        // The peer's other threads may be as late as the one that has answered.
        sleep(QUIET + sent.elapsed().min(LONGEST_LAG)).await;
    } else {
        let peer = connection.peer;
        SILENT.log(|suppressed| info!(%peer, suppressed, "a client has delayed the stop: it has answered no ping"));
    }
}

/// Whether the peer answers in time. Remoting has no ping, so any answer to a request without an effect will do.
async fn ping(connection: &Connection) -> bool {
    // Java's client answers a question about a group that cannot exist, and logs nothing. RocketMQ's proxy ignores it.
    let (consumer_group, client_id) = ("<ping>".to_owned(), "<ping>".to_owned());
    let header = GetConsumerRunningInfoRequest { consumer_group, client_id, jstack_enable: None };
    let question = Frame::request(request::GET_CONSUMER_RUNNING_INFO).with_header(&header);
    // Both answer that they do not know this request, but they log an error.
    let unknown = Frame::request(request::BROKER_HEARTBEAT);
    connection.call(question, FIRST_PING_TIMEOUT).await.is_ok() || connection.call(unknown, PING_TIMEOUT).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_peer_that_knows_go_away_and_uses_its_connection_gets_a_ping() {
        for (version, unused_for, wanted) in [
            (proto::VERSION, Duration::ZERO, true),
            (proto::VERSION, UNUSED, false),
            (LAST_WITHOUT, Duration::ZERO, false),
        ] {
            let (connection, pushed) = Connection::detached(([127, 0, 0, 1], 1).into());
            let mut close = GracefulClose { is_stopping: true, ..GracefulClose::new(CancellationToken::new()) };
            close.answer(&Frame { version, ..Frame::request(request::SEND_MESSAGE) });
            std::future::poll_fn(|cx| close.poll_quiet(cx, &connection, Instant::now() - unused_for)).await;
            assert_eq!(!pushed.is_empty(), wanted, "version {version}, unused for {unused_for:?}");
        }
    }
}
