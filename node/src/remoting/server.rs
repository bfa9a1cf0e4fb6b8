//! Serves the requests of a connection: reads frames, calls a [`Handler`], and writes its answers.
//!
//! Each connection is one task. It calls [`Handler::handle`] for each request in order of arrival. So what a handler
//! does before it returns, such as an append to a log, keeps the sender's order. What the handler leaves to
//! [`Reply::Later`] runs concurrently. Each such answer is sent when it is ready, as Java's thread pools do.

mod pipeline;
mod quota;
mod task;
mod turn;
mod unanswered;

pub use quota::{Quota, Reservation};
pub use task::counted_size;
pub(crate) use task::serve;
pub(crate) use turn::{AddressShare, Turn};

use super::{CallError, OutputBudget, pending::Pending};
use crate::access::Closing;
use crate::listener::Standing;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proto::remoting::Frame;
use proto::signature::Session;
use std::any::Any;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Once, OnceLock};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Requests to one peer that may wait to be written. If the peer does not read them, further ones are refused. The
/// caller then repeats or drops them.
const PUSH_CAPACITY: usize = 1024;
/// Most bytes of a request, times the number of those that wait before it. So a peer that does not read keeps a
/// thousand small requests here, or eight large ones.
const PUSH_BYTES: usize = 32 << 20;

/// How a handler answers a request.
pub enum Reply {
    /// The answer. The server sets its opaque and response flag. It writes no answer to a one-way request.
    Now(Frame),
    /// A future of the answer. It is dropped when the connection closes, but see [`Handler::outlives_connection`].
    Later(BoxFuture<'static, Frame>),
    /// No answer at all.
    None,
}

/// How a handler answers requests that have arrived in a row.
pub struct PipelineReply {
    /// The answers to the first requests, which become ready together.
    pub shared: Option<BoxFuture<'static, Vec<Frame>>>,
    /// The replies to the last requests, for which `shared` has no answers.
    pub single: Vec<Reply>,
}

pub trait Handler: Send + Sync + 'static {
    /// Answers a request. Must not block: leave long work to [`Reply::Later`].
    fn handle(&self, connection: &Arc<Connection>, request: Frame) -> Reply;
    /// Whether this request goes to [`Handler::handle_pipeline`], if its neighbours in one read do.
    fn joins_pipeline(&self, _request: &Frame) -> bool {
        false
    }
    /// Like [`Handler::handle`] for each request, but they may share locks and waits.
    fn handle_pipeline(&self, connection: &Arc<Connection>, requests: Vec<Frame>) -> PipelineReply {
        let single = requests.into_iter().map(|request| self.handle(connection, request)).collect();
        PipelineReply { shared: None, single }
    }
    /// Whether a [`Reply::Later`] to this request code stands still while the peer reads no answers. Its answer is
    /// then not built yet, and takes no memory. It must hold no lock or permit for which other peers wait.
    fn waits_for_reader(&self, _code: i32) -> bool {
        false
    }
    /// Whether the answer to this request code is written even if its peer has read too little. It has been built
    /// elsewhere, and may have messages that no other consumer gets.
    fn keeps_answer(&self, _code: i32) -> bool {
        false
    }
    /// Whether a [`Reply::Later`] to such a request goes on for up to 5 s after [`Handler::closed`]. The sender of a
    /// one-way request has nothing to wait for, and may close the connection at once.
    fn outlives_connection(&self, _code: i32, _is_one_way: bool) -> bool {
        false
    }
    /// Whether a request with this code, or its answer, moves messages. The [`Quota`] does not limit those.
    fn is_exempt(&self, _code: i32, _answer: Option<&Frame>) -> bool {
        false
    }
    /// Called once, after the connection's last request.
    fn closed(&self, connection: &Arc<Connection>);
}

/// How the peer of a connection signs its requests.
#[derive(Default)]
pub(crate) enum PeerSigning {
    /// The peer has asked for no challenge.
    #[default]
    Unknown,
    Session(Session),
    /// The peer asked for a challenge and got none, for this reason.
    Unfit(String),
}

/// A peer that connected to us. Handlers may keep it and push requests to it.
pub struct Connection {
    /// Unique within the process.
    pub id: u64,
    /// The peer's address, or the one that a PROXY header names.
    pub peer: SocketAddr,
    /// The address that the connection comes from, or that a trusted proxy names. Unlike `peer` no client can choose
    /// it.
    pub source: SocketAddr,
    pub local: SocketAddr,
    /// As it has arrived. See [`Connection::is_stranger`].
    pub standing: Standing,
    /// See [`Connection::state`].
    state: OnceLock<Box<dyn Any + Send + Sync>>,
    pub(crate) signs: Mutex<PeerSigning>,
    is_trusted: AtomicBool,
    /// See [`Connection::close_after`].
    follows_secret: Once,
    pub(crate) is_proxied: AtomicBool,
    /// The budget for answers that peers have not read. Check it before you build a large answer.
    pub output: Arc<OutputBudget>,
    /// The quota of the peer's address for work on other threads.
    pub long_work: Arc<Quota>,
    outbound: mpsc::Sender<Frame>,
    /// Our requests that the peer has not answered.
    pending: Pending,
    /// Asks the task to end.
    stop: CancellationToken,
    /// Asks the task to end when everything is answered.
    pub graceful_stop: CancellationToken,
    /// The task has ended.
    ended: CancellationToken,
}

impl Connection {
    /// Returns the connection, and the queue from which its task writes requests to the peer.
    pub(crate) fn new(
        (peer, source): (SocketAddr, SocketAddr),
        local: SocketAddr,
        standing: Standing,
        output: Arc<OutputBudget>,
        long_work: Arc<Quota>,
        stop: CancellationToken,
        graceful_stop: CancellationToken,
    ) -> (Arc<Connection>, mpsc::Receiver<Frame>) {
        static NEXT_ID: AtomicU64 = AtomicU64::new(1);
        let (outbound, queue) = mpsc::channel(PUSH_CAPACITY);
        let connection = Connection {
            id: NEXT_ID.fetch_add(1, Ordering::Relaxed),
            peer,
            source,
            local,
            standing,
            state: OnceLock::new(),
            signs: Mutex::default(),
            is_trusted: AtomicBool::new(false),
            follows_secret: Once::new(),
            is_proxied: AtomicBool::new(false),
            output,
            long_work,
            outbound,
            pending: Pending::new(peer.to_string()),
            stop,
            graceful_stop,
            ended: CancellationToken::new(),
        };
        (Arc::new(connection), queue)
    }

    /// A connection without a socket, for tests of handlers. The queue receives what is pushed to it.
    pub fn detached(peer: SocketAddr) -> (Arc<Connection>, mpsc::Receiver<Frame>) {
        let never = CancellationToken::new;
        let output = Arc::new(OutputBudget::new(usize::MAX));
        Connection::new(
            (peer, peer),
            SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
            Standing::Trusted,
            output,
            Arc::default(),
            never(),
            never(),
        )
    }

    /// Whether the peer has signed a request with the shared secret. It then shares no quota with its address.
    pub fn is_trusted(&self) -> bool {
        self.is_trusted.load(Ordering::Relaxed)
    }

    /// Whether the peer gets nothing without a user's signature ([`crate::listener::Gate`]).
    pub fn is_stranger(&self) -> bool {
        self.standing == Standing::Stranger && !self.is_trusted()
    }

    /// Whether one of the `trustedProxies` has opened it for a client.
    pub fn is_proxied(&self) -> bool {
        self.is_proxied.load(Ordering::Relaxed)
    }

    pub(crate) fn trust(&self) {
        self.is_trusted.store(true, Ordering::Relaxed);
    }

    /// Closes the connection after a [`crate::access::Secret::retirement`]. The first call counts, whose token is the
    /// first to be cancelled.
    pub(crate) fn close_after(&self, retirement: Option<CancellationToken>) {
        let Some(retirement) = retirement else { return };
        self.follows_secret.call_once(|| {
            let (graceful_stop, stop, ended) = (self.graceful_stop.clone(), self.stop.clone(), self.ended.clone());
            Closing { graceful_stop, stop, ended }.after(retirement);
        });
    }

    /// What the handler keeps for this connection. It begins as the default of its type, which must always be the same.
    pub fn state<T: Default + Send + Sync + 'static>(&self) -> &T {
        let state = self.state.get_or_init(|| Box::new(T::default()));
        state.downcast_ref().expect("a handler has one type of state")
    }

    /// Queues a one-way request to the peer. False if the connection is closed or too many requests wait already.
    pub fn push(&self, request: Frame) -> bool {
        self.queue(request.one_way())
    }

    /// A peer that does not read may not keep megabytes here.
    fn queue(&self, mut request: Frame) -> bool {
        let (size, waiting) = (request.body.len() + request.header_memory(), PUSH_CAPACITY - self.outbound.capacity());
        if !self.output.admits(size * (waiting + 1)) || size * waiting > PUSH_BYTES {
            return false;
        }
        request.body = self.output.counted(request.body, size);
        self.outbound.try_send(request).is_ok()
    }

    /// Sends a request to the peer and waits for its answer. A full queue fails with [`CallError::Closed`], as a closed
    /// connection does.
    pub async fn call(&self, mut request: Frame, timeout: Duration) -> Result<Frame, CallError> {
        let code = request.code;
        let waiting = self.pending.expect(&mut request, timeout)?;
        if !self.queue(request) {
            return Err(CallError::Closed { address: self.peer.to_string(), code });
        }
        waiting.await
    }

    /// Ends a [`Connection::call`] whose request was taken from the queue, and given to the peer in another protocol.
    pub fn answered(&self, answer: Frame) {
        self.pending.answer(answer);
    }

    /// Returns when the connection has closed.
    pub async fn closed(&self) {
        self.ended.cancelled().await;
    }

    /// Whether answers can no longer reach the peer.
    pub fn is_closed(&self) -> bool {
        self.stop.is_cancelled() || self.ended.is_cancelled()
    }

    /// Asks the connection's task to end.
    pub fn close(&self) {
        self.stop.cancel();
    }
}

impl std::fmt::Debug for Connection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Connection").field("id", &self.id).field("peer", &self.peer).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_to_a_peer_counts_for_the_budget_while_it_is_queued() {
        let (budget, address) = (Arc::new(OutputBudget::new(1 << 20)), SocketAddr::from((Ipv4Addr::LOCALHOST, 1)));
        let never = CancellationToken::new;
        let [first, second] = [0; 2].map(|_| {
            Connection::new(
                (address, address),
                address,
                Standing::Trusted,
                budget.clone(),
                Arc::default(),
                never(),
                never(),
            )
        });
        let request = Frame::request(1).with_ext("long", "x".repeat(1 << 20));
        assert!(first.0.push(request.clone()) && !second.0.push(request.clone()));
        drop(first);
        assert!(second.0.push(request));
    }
}
