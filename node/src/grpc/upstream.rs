//! Passes the calls of a peer on to another server, without reading them.

use super::{Exempt, Peer, Request, RequestMemory, Response, WINDOW};
use crate::socket::Socket;
use crate::tls::ClientTls;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use std::time::Duration;
use tokio::io::AsyncWriteExt;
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
    pub checks_users: bool,
}

impl Upstream {
    /// Returns once the server has answered a call. One that starts, or is cut off, accepts a connection and closes it.
    pub async fn connect(address: &str, peer: &Peer, tls: Option<&ClientTls>) -> anyhow::Result<Upstream> {
        let mut stream = crate::resolver::connect(address).await?;
        stream.set_nodelay(true)?;
        let (from, to, version) = (peer.address, peer.local, if peer.address.is_ipv4() { 4 } else { 6 });
        let header = format!("PROXY TCP{version} {} {} {} {}\r\n", from.ip(), to.ip(), from.port(), to.port());
        stream.write_all(header.as_bytes()).await?;
        let socket: Socket = if let Some(tls) = tls { tls.connect(stream, address).await? } else { stream.into() };
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder.timer(TokioTimer::new()).keep_alive_interval(PING).keep_alive_timeout(PING);
        builder.initial_connection_window_size(WINDOW).initial_stream_window_size(WINDOW);
        let (mut sender, connection) = builder.handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let greeting = hyper::Request::post(format!("http://{address}{GREETING}")).body(Body::empty())?;
        let checks_users = sender.send_request(greeting).await?.headers().contains_key(CHECKS_USERS);
        Ok(Upstream { sender, checks_users })
    }

    pub async fn call(mut self, request: Request) -> anyhow::Result<Response> {
        request.extensions().get().into_iter().for_each(RequestMemory::pass_through);
        let mut response = self.sender.send_request(request).await?.map(Body::new);
        // The server's quota decides, because only that one knows what a call costs.
        response.extensions_mut().insert(Exempt);
        Ok(response)
    }

    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

/// Answers a call that no server has answered. SDKs repeat it.
pub fn unavailable(why: String) -> Response {
    tonic::Status::unavailable(why).into_http()
}
