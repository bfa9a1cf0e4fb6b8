//! Passes the calls of a peer on to another server, without reading them.

use super::{Exempt, Peer, Request, Response, WINDOW};
use crate::proxy_header::ProxyHeader;
use crate::socket::Socket;
use crate::tls::ClientTls;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;

/// A server that is silent for this long while calls are open gets a ping, and loses the connection as much later.
const PING: Duration = Duration::from_secs(2);
/// The path of a connection's first call, and the header of its answer that a server with users sets.
pub(super) const GREETING: &str = "/";
pub(super) const CHECKS_USERS: &str = "baton-checks-users";

/// Clones share the connection.
#[derive(Clone)]
pub struct Upstream {
    sender: http2::SendRequest<Body>,
    closed: CancellationToken,
    pub checks_users: bool,
}

/// Why a call has no response.
#[derive(Debug)]
pub enum CallFailure {
    /// The server takes no more calls on this connection, and has not seen this one.
    NotBegun,
    Broken,
}

impl From<hyper::Error> for CallFailure {
    fn from(error: hyper::Error) -> CallFailure {
        let stream = error.source().and_then(|cause| cause.downcast_ref::<h2::Error>());
        // RFC 9113, section 8.7: a server has not processed what its GOAWAY leaves out.
        let is_left_out = stream.is_some_and(|cause| {
            cause.is_remote() && cause.is_go_away() && cause.reason() == Some(h2::Reason::NO_ERROR)
        });
        if is_left_out { CallFailure::NotBegun } else { CallFailure::Broken }
    }
}

impl Upstream {
    /// Returns once the server has answered a call. One that starts, or is cut off, accepts a connection and closes it.
    pub async fn connect(address: &str, peer: &Peer, tls: Option<&ClientTls>) -> anyhow::Result<Upstream> {
        let mut stream = crate::resolver::connect(address).await?;
        stream.set_nodelay(true)?;
        ProxyHeader { client: peer.source, reached: peer.local }.write(&mut stream).await?;
        let socket: Socket = if let Some(tls) = tls { tls.connect(stream, address).await? } else { stream.into() };
        let closed = CancellationToken::new();
        let socket = Closable { socket, _closed_with_it: closed.clone().drop_guard() };
        let mut builder = http2::Builder::new(UntilClosed(closed.clone()));
        builder.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PING);
        builder.initial_connection_window_size(WINDOW).initial_stream_window_size(WINDOW);
        let unless_connected = closed.clone().drop_guard();
        let (mut sender, connection) = builder.handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let greeting = hyper::Request::post(format!("http://{address}{GREETING}")).body(Body::empty())?;
        let checks_users = sender.send_request(greeting).await?.headers().contains_key(CHECKS_USERS);
        unless_connected.disarm();
        Ok(Upstream { sender, closed, checks_users })
    }

    /// Begins the call now.
    pub fn call(&self, request: Request) -> impl Future<Output = Result<Response, CallFailure>> + Send + use<> {
        let response = (!self.is_closed()).then(|| self.sender.clone().send_request(request));
        async move {
            let mut response = response.ok_or(CallFailure::NotBegun)?.await?.map(Body::new);
            // The server's quota decides, because only that one knows what a call costs.
            response.extensions_mut().insert(Exempt);
            Ok(response)
        }
    }

    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled() || self.sender.is_closed()
    }

    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }

    /// `None` if the connection closes first.
    pub async fn run_until_closed<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.closed.run_until_cancelled(work).await
    }

    /// Breaks all calls.
    pub fn close(&self) {
        self.closed.cancel();
    }
}

/// Runs hyper's tasks for one connection. One of them owns the socket, and would keep it for as long as calls are open.
#[derive(Clone)]
struct UntilClosed(CancellationToken);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for UntilClosed {
    fn execute(&self, task: F) {
        tokio::spawn(self.0.clone().run_until_cancelled_owned(task));
    }
}

/// Tells when hyper is done with a socket.
struct Closable {
    socket: Socket,
    _closed_with_it: DropGuard,
}

impl AsyncRead for Closable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buf)
    }
}

impl AsyncWrite for Closable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
