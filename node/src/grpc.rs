//! Serves the gRPC connections of clients, within the same [`Limits`] and quotas as those of remoting.
//!
//! Each connection is one task, which also runs its calls. So one system call writes all answers that are ready, and
//! the connections of an address take turns. A call is dropped when its client cancels it, or its connection closes.

mod body;
mod client;
mod layers;
mod refusal;
mod upstream;

pub use body::RequestMemory;
pub use client::{Call, Client};
pub use layers::greeting;
pub(crate) use layers::with_pages;
pub(crate) use refusal::Closed;
pub use refusal::WrongPort;
pub use upstream::{CallFailure, Upstream};

use crate::listener::Standing;
use crate::remoting::server::{AddressShare, Turn};
use crate::remoting::{Connection, Limits, OutputBudget};
use body::{Arriving, Unread};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use proto::remoting::Frame;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;

/// Calls that a connection may have open. Further ones wait in the client.
const STREAMS: u32 = 1024;
/// Bytes of a call's header fields.
const HEADERS: u32 = 16 * 1024;
/// Bytes that a peer may send ahead of what the calls have read.
const WINDOW: u32 = 1 << 20;

pub type Request = hyper::Request<Body>;
pub type Response = hyper::Response<Body>;

pub trait Service: Send + Sync + 'static {
    /// `None` closes the new connection.
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn Channel>>;
}

/// Answers the calls of one connection.
pub trait Channel: Send + Sync + 'static {
    fn call(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response>;
    /// Returns when the server wants the connection closed at once.
    fn dismissed(&self) -> BoxFuture<'_, ()>;
}

/// An extension of a response that moves messages. See [`crate::remoting::Handler::is_exempt`].
#[derive(Clone, Copy)]
pub struct Exempt;

/// The other end of a connection. [`Connection`] explains the addresses.
#[derive(Clone)]
pub struct Peer {
    /// Tells the connections of this process apart.
    pub number: u64,
    pub address: SocketAddr,
    pub source: SocketAddr,
    pub local: SocketAddr,
    pub standing: Standing,
    /// Cancelled when the connection has closed.
    pub closed: CancellationToken,
    /// Cancelled when the server stops. The connection closes with its last call, so long ones have to end then.
    pub graceful_stop: CancellationToken,
    /// The budget for answers that peers have not read.
    pub output: Arc<OutputBudget>,
    pub(crate) share: AddressShare,
}

impl Peer {
    /// A peer without a socket, for simulations.
    pub fn detached(address: SocketAddr) -> Peer {
        Peer {
            number: Peer::next_number(),
            address,
            source: address,
            local: address,
            standing: Standing::Trusted,
            closed: CancellationToken::new(),
            graceful_stop: CancellationToken::new(),
            output: Arc::new(OutputBudget::new(usize::MAX)),
            share: AddressShare::new(&Arc::new(1.into()), 1, usize::MAX),
        }
    }

    pub(crate) fn next_number() -> u64 {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        NEXT.fetch_add(1, Ordering::Relaxed)
    }

    /// What stands for one client of this peer in the server's tables until it has `ended`, and the requests that the
    /// server makes of it.
    pub fn client(&self, ended: CancellationToken) -> (Arc<Connection>, mpsc::Receiver<Frame>) {
        let Peer { address, source, local, standing, graceful_stop, output, share, .. } = self.clone();
        Connection::new((address, source), local, standing, output, share.long_work(), ended, graceful_stop)
    }
}

/// What has happened in a connection's turn.
#[derive(Default)]
struct Events {
    begun: Vec<BoxFuture<'static, ()>>,
    /// For each answer, whether it is [`Exempt`].
    answered: Vec<bool>,
}

#[derive(Clone, Default)]
struct Executor(Arc<Mutex<Events>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, call: F) {
        self.0.lock().begun.push(call.boxed());
    }
}

pub(crate) async fn serve(
    io: impl AsyncRead + AsyncWrite + Unpin,
    service: Arc<dyn Service>,
    peer: Peer,
    limits: &Limits,
) {
    let _closed = peer.closed.clone().drop_guard();
    let Some(channel) = service.accept(peer.clone()) else { return };
    let (executor, has_called) = (Executor::default(), AtomicBool::new(false));
    let unanswered = peer.share.unanswered(&limits.waiting);
    let answer = hyper::service::service_fn(|request| {
        has_called.store(true, Ordering::Relaxed);
        let executor = executor.clone();
        call(channel.clone(), request, unanswered.clone(), peer.output.clone()).map(move |response| {
            executor.0.lock().answered.push(response.extensions().get::<Exempt>().is_some());
            Ok::<_, Infallible>(response)
        })
    });
    let mut builder = http2::Builder::new(executor.clone());
    builder.max_concurrent_streams(STREAMS).max_header_list_size(HEADERS).auto_date_header(false);
    builder.initial_connection_window_size(WINDOW).initial_stream_window_size(WINDOW);
    // After a pause of this process a client may have cancelled all of its calls.
    builder.max_pending_accept_reset_streams(STREAMS as usize);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), answer));
    let mut stopping = pin!(peer.graceful_stop.cancelled().fuse());
    let (mut turn, mut calls) = (Turn::new(peer.share.clone()), FuturesUnordered::new());
    let served = std::future::poll_fn(|cx| {
        ready!(turn.poll_begin(cx));
        if stopping.poll_unpin(cx).is_ready() {
            connection.as_mut().graceful_shutdown();
        }
        while calls.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
        let ended = connection.poll_unpin(cx);
        calls.extend(executor.0.lock().begun.drain(..));
        while calls.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
        executor.0.lock().answered.drain(..).for_each(|is_exempt| turn.count(is_exempt));
        turn.end();
        ended.map_err(|it| it.to_string())
    });
    let why = tokio::select! {
        biased;
        () = peer.closed.cancelled() => "the server stops".to_owned(),
        () = channel.dismissed() => "the server cannot serve it".to_owned(),
        () = idle(&has_called, limits.idle) => "it is idle".to_owned(),
        ended = served => ended.err().unwrap_or_else(|| "the peer closed it".to_owned()),
    };
    tracing::debug!(peer = %peer.address, why, "gRPC connection closed");
}

/// Counts the request against `unanswered` until it has its answer, and that against `output` until it is written.
async fn call(
    channel: Arc<dyn Channel>,
    mut request: hyper::Request<Incoming>,
    unanswered: Arc<OutputBudget>,
    output: Arc<OutputBudget>,
) -> hyper::Response<Unread> {
    let headers = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    let memory = RequestMemory::new(&unanswered, headers);
    request.extensions_mut().insert(memory.clone());
    let response = match memory.add(0) {
        Ok(()) => channel.call(request.map(|body| Body::new(Arriving { body, memory: memory.clone() }))).await,
        Err(refusal) => refusal.into_http(),
    };
    memory.release_body();
    response.map(|body| Unread { body, output, _call: memory })
}

/// Returns after a whole `period` without a new call. Live clients send heartbeats.
async fn idle(has_called: &AtomicBool, period: Duration) {
    tokio::time::sleep(period).await;
    while has_called.swap(false, Ordering::Relaxed) {
        tokio::time::sleep(period).await;
    }
}
