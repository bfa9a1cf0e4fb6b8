//! Serves HTTP on a connection whose first bytes were already read. HTTP/2 is only for gRPC, because its peers can keep
//! a server from writing for ever.

use super::http_limit::HttpLimit;
use super::read_limit::LimitedReader;
use crate::socket::{Rewound, Socket};
use axum::Router;
use bytes::BytesMut;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use hyper_util::service::TowerToHyperService;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_io_timeout::TimeoutWriter;
use tower::Layer;
use tracing::debug;

/// Interval and timeout of HTTP/2 pings. They find a peer (another controller) that vanished without closing its
/// connection.
const PING_EVERY: Duration = Duration::from_secs(10);

/// A peer that has read nothing for this time loses its connection.
const UNREAD_FOR: Duration = Duration::from_secs(10);

/// Streams that an HTTP/2 peer may have open at once; controllers need one.
const STREAMS: u32 = 16;
/// Bytes of a request's header fields.
const HEADERS: u32 = 16 * 1024;

/// Which versions of HTTP a port serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Versions {
    Http1,
    /// HTTP/1, and HTTP/2 for gRPC.
    Both,
}

/// The address at which a connection has arrived. Each of its requests has it as an extension.
#[derive(Clone, Copy, Debug)]
pub struct LocalAddress(pub SocketAddr);

/// The address from which it comes, in the same way. It is never that of a PROXY header.
#[derive(Clone, Copy, Debug)]
pub struct PeerAddress(pub SocketAddr);

/// Routes that a program adds to those of a server. By default there are none.
#[derive(Clone)]
pub struct ExtraRoutes(Arc<dyn Fn(Router) -> Router + Send + Sync>);

impl ExtraRoutes {
    pub fn new(add: impl Fn(Router) -> Router + Send + Sync + 'static) -> ExtraRoutes {
        ExtraRoutes(Arc::new(add))
    }

    pub fn added_to(&self, router: Router) -> Router {
        (self.0)(router)
    }
}

impl Default for ExtraRoutes {
    fn default() -> ExtraRoutes {
        ExtraRoutes::new(|router| router)
    }
}

/// `input` has already been read from the stream. A peer that does not read would keep its answers in memory.
pub(super) fn with_write_timeout(stream: Socket, input: BytesMut) -> impl AsyncRead + AsyncWrite + Unpin {
    let mut stream = TimeoutWriter::new(Rewound { input, stream });
    stream.set_timeout(Some(UNREAD_FOR));
    Box::pin(stream)
}

/// `header` limits how long a request's header may take, and how long a connection may wait for its next request.
pub(super) async fn serve(
    stream: Socket,
    input: BytesMut,
    (local, peer): (LocalAddress, PeerAddress),
    router: Router,
    header: Duration,
    versions: Versions,
    limit: HttpLimit,
) {
    let (reader, writer) = tokio::io::split(with_write_timeout(stream, input));
    let reader = LimitedReader::new(reader, limit.lifted.clone(), limit.address.http_reads());
    let io = TokioIo::new(tokio::io::join(reader, writer));
    let service = TowerToHyperService::new(
        (axum::Extension(limit.clone()), axum::Extension(local), axum::Extension(peer)).layer(router),
    );
    let mut builder = auto::Builder::new(limit.clone());
    builder.http1().timer(TokioTimer::new()).header_read_timeout(header).max_buf_size(HEADERS as usize);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(PING_EVERY)
        .keep_alive_timeout(PING_EVERY)
        .adaptive_window(true)
        .max_concurrent_streams(STREAMS)
        .max_header_list_size(HEADERS);
    if versions == Versions::Http1 {
        builder = builder.http1_only();
    }
    if let Some(Err(e)) = limit.run(builder.serve_connection(io, service)).await {
        debug!(error = %e, "HTTP connection ended");
    }
}
