//! One open connection of a [`super::Client`].

use super::signer::{Encryption, Signer};
use super::task::{self, Outgoing};
use super::window::Window;
use super::{CallError, ClientOptions, OnBehalf, PeerHandler};
use crate::proxy_header::ProxyHeader;
use crate::remoting::pending::Pending;
use crate::socket::Socket;
use crate::telemetry::REQUESTS;
use crate::tls::SecretTls;
use futures_util::future::Either;
use proto::remoting::Frame;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;

/// A connection ends when the peer has not confirmed written bytes for this long. It finds lost hosts, but no hung
/// process, whose kernel still confirms. On macOS the kernel's own, longer limit applies.
#[cfg(target_os = "linux")]
const LOST_AFTER: Duration = Duration::from_secs(20);

/// One open connection.
pub struct ClientConnection {
    pub address: String,
    pub(super) shared: Arc<Shared>,
    pub(super) signer: Signer,
}

/// What the connection's task shares with its users.
pub(super) struct Shared {
    pub(super) address: String,
    pub(super) pending: Pending,
    pub(super) outgoing: Outgoing,
    pub(super) stop: CancellationToken,
    pub(super) ended: CancellationToken,
}

pub(super) async fn connect(
    address: &str,
    options: &ClientOptions,
    handler: Option<PeerHandler>,
    on_behalf: Option<&OnBehalf>,
) -> Result<ClientConnection, CallError> {
    let failed = |why: String| CallError::Connect { address: address.to_owned(), why };
    let opening = open(address, options, on_behalf.and_then(|it| it.proxy_header));
    let stream = match tokio::time::timeout(options.connect_timeout, opening).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(e)) if e.kind() == io::ErrorKind::ConnectionRefused => {
            return Err(CallError::Refused { address: address.to_owned() });
        }
        Ok(Err(e)) => return Err(failed(e.to_string())),
        Err(_) => return Err(failed(format!("no answer within {} ms", options.connect_timeout.as_millis()))),
    };
    let (stream, reached) = stream;
    let encryption = match &stream {
        Socket::Tls(session) if SecretTls::is_used(session.get_ref().1) => Encryption::BySecret,
        Socket::Tls(_) => Encryption::NotTried,
        _ if options.secret.is_some() => Encryption::NotOffered,
        _ => Encryption::NotTried,
    };
    let shared = Arc::new(Shared {
        address: address.to_owned(),
        pending: Pending::new(address.to_owned()),
        outgoing: Outgoing::default(),
        stop: CancellationToken::new(),
        ended: CancellationToken::new(),
    });
    // The server's requests count only after its proof.
    let is_agreed = Arc::new(AtomicBool::new(!options.signing.needs_proof()));
    let handler = handler.map(|handler| -> PeerHandler {
        let is_agreed = is_agreed.clone();
        Arc::new(move |from, request| is_agreed.load(Ordering::Acquire).then(|| handler(from, request))?)
    });
    let window = on_behalf.map(|it| Window::new(it.output.clone()));
    tokio::spawn(task::run(stream, Arc::clone(&shared), handler, window));
    let mut connection = ClientConnection { address: address.to_owned(), shared, signer: Signer::Nobody };
    Signer::agree(&mut connection, reached, encryption, options).await.map_err(failed)?;
    is_agreed.store(true, Ordering::Release);
    Ok(connection)
}

/// Connects, and returns the socket and the peer's address.
async fn open(
    address: &str,
    options: &ClientOptions,
    proxy_header: Option<ProxyHeader>,
) -> io::Result<(Socket, SocketAddr)> {
    let dial = async || {
        let mut stream = crate::resolver::connect_from(options.source, address).await?;
        configure(&stream)?;
        if let Some(header) = proxy_header {
            header.write(&mut stream).await?;
        }
        stream.peer_addr().map(|reached| (stream, reached))
    };
    if let Some(tls) = options.tls.clone().or_else(|| options.secret.clone().map(Into::into)) {
        let (stream, reached) = dial().await?;
        match tls.connect(stream, address).await {
            Ok(socket) => return Ok((socket, reached)),
            Err(error) if options.tls.is_none() && crate::tls::is_not_offered(&error) => {}
            Err(error) => return Err(io::Error::other(format!("TLS: {error}"))),
        }
    }
    dial().await.map(|(stream, reached)| (stream.into(), reached))
}

fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    #[cfg(target_os = "linux")]
    socket2::SockRef::from(stream).set_tcp_user_timeout(Some(LOST_AFTER))?;
    Ok(())
}

impl ClientConnection {
    /// Queues the request now, in the order of the calls, and returns a future of its answer.
    pub fn start(
        &self,
        mut request: Frame,
        timeout: Duration,
    ) -> impl Future<Output = Result<Frame, CallError>> + Send + 'static + use<> {
        let queued = self.shared.pending.expect(&mut request, timeout).and_then(|waiting| {
            self.queue(request)?;
            Ok(waiting)
        });
        queued.map_or_else(|error| Either::Left(std::future::ready(Err(error))), Either::Right)
    }

    /// Answers a request of the server that the [`PeerHandler`] has left open. Dropped if the server does not read.
    pub fn answer(&self, opaque: i32, answer: Frame) {
        let _full = self.shared.outgoing.push(&answer.answering(opaque));
    }

    /// Queues a one-way request.
    pub(super) fn notify(&self, request: Frame) -> Result<(), CallError> {
        self.queue(request.one_way())
    }

    fn queue(&self, request: Frame) -> Result<(), CallError> {
        if self.is_closed() {
            return Err(self.shared.pending.closed_error(request.code));
        }
        tracing::trace!(target: REQUESTS, "request {} to {}", request.code, self.address);
        let queued = self.signer.signed(request, |request| self.shared.outgoing.push(request));
        queued.map_err(|full| CallError::Connect {
            address: self.address.clone(),
            why: format!("{} bytes wait to be written: the peer does not read", full.waiting),
        })
    }

    /// Whether requests get RocketMQ's signature, which the peer can use at other servers too.
    pub fn signs_as_rocketmq(&self) -> bool {
        matches!(self.signer, Signer::RocketMq { .. })
    }

    pub fn is_closed(&self) -> bool {
        self.shared.stop.is_cancelled() || self.shared.ended.is_cancelled()
    }

    /// Returns when the connection has closed.
    pub async fn closed(&self) {
        self.shared.ended.cancelled().await;
    }

    /// Closes the connection. Requests that wait for an answer end with [`CallError::Closed`] at once.
    pub(super) fn close(&self) {
        self.shared.stop.cancel();
        self.shared.pending.close();
    }
}

/// Closes the connection with its last user, because no caller is left that could read an answer.
impl Drop for ClientConnection {
    fn drop(&mut self) {
        self.close();
    }
}

impl std::fmt::Debug for ClientConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientConnection").field("address", &self.address).finish_non_exhaustive()
    }
}
