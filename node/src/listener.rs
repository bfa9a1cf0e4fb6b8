//! Serves remoting, HTTP/1 and gRPC (HTTP/2) on one port. The first bytes of a connection show its protocol.
//!
//! `PRI ` begins HTTP/2, any other upper-case letter HTTP/1. Everything else is remoting. Each protocol may come inside
//! TLS, which begins with the byte 16 (hexadecimal). A PROXY v1 or v2 header may come first and replaces the peer's
//! address. Only from a trusted proxy does it also replace the address that rights and quotas go by.

mod bind;
mod connection_limit;
mod gate;
mod http;
mod http_limit;
mod preface;
mod read_limit;
mod sniff;
pub mod socket_activation;
mod starting;

pub use bind::{BindError, bind_socket, is_of_this_host};
pub use gate::{Gate, Login, Standing, refuse_stranger};
pub use http::{ExtraRoutes, LocalAddress, PeerAddress};
pub(crate) use http_limit::HttpConnections;
pub use http_limit::HttpLimit;
pub(crate) use read_limit::ReadSchedule;

use crate::access::Closing;
use crate::grpc;
use crate::log_limiter::LogLimiter;
pub use crate::remoting::Limits;
use crate::remoting::server::AddressShare;
use crate::remoting::{Connection, Handler, server};
use crate::socket::{Rewound, Socket, unmapped};
use crate::tls::{Grpc, SecretTls, ServerTls};
use connection_limit::{ConnectionLimit, ConnectionPermit, LimitReached};
pub use connection_limit::{SharedConnections, file_limit, raise_file_limit};
use futures_util::FutureExt;
use http::Versions;
use preface::{Preface, Protocol, read_preface};
use proto::network::Network;
use starting::Waiting;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::{debug, info, warn};

/// How long the listener waits for its connections to end when the process stops.
const STOP_WITHIN: Duration = Duration::from_secs(2);
/// After a graceful stop has begun, a connection has this long to show its protocol or to finish an HTTP exchange.
const CLOSE_GRACE: Duration = Duration::from_millis(100);
/// The pause after a failed accept. Its usual cause is that no file descriptor is left, and other connections may close
/// meanwhile.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);

/// A bound port. Bind it first at the start: if the port is in use, the error names the address and the cure.
pub struct Listener {
    pub local: SocketAddr,
    socket: TcpListener,
    tls: Option<Arc<ServerTls>>,
    http: Versions,
    service: Option<Arc<dyn grpc::Service>>,
    grpc: Grpc,
    graceful_stop: CancellationToken,
    /// Connections that [`Listener::while_starting`] has accepted.
    waiting: (mpsc::Sender<Waiting>, mpsc::Receiver<Waiting>),
}

impl Listener {
    /// Listens with the socket that [`socket_activation`] has for this port, or binds a new one. Port 0 lets the
    /// operating system choose. Fails if the address cannot be resolved or bound.
    pub async fn bind(address: &str) -> Result<Listener, BindError> {
        let failed = |e| BindError::new(address, &e);
        let at = bind::resolve(address).await.map_err(failed)?;
        let socket = TcpListener::from_std(bind::inherited_or_new(address, at)?).map_err(failed)?;
        let mut local = socket.local_addr().map_err(failed)?;
        if local.ip().is_unspecified() && at.ip().is_unspecified() {
            // Logs and metrics name all addresses as the configuration does.
            local.set_ip(at.ip());
        }
        let (http, graceful_stop) = (Versions::Http1, CancellationToken::new());
        Ok(Listener {
            local,
            socket,
            tls: None,
            http,
            service: None,
            grpc: Grpc::NotServed,
            graceful_stop,
            waiting: mpsc::channel(1),
        })
    }

    /// The socket that [`Listener::bind`] would listen on. The supervisor uses it to keep a port open for another
    /// process.
    pub async fn socket(address: &str) -> Result<std::net::TcpListener, BindError> {
        bind::inherited_or_new(address, bind::resolve(address).await.map_err(|e| BindError::new(address, &e))?)
    }

    /// Serves TLS on this port, besides plain text or instead of it, as `tls` says. `None`: plain text only.
    pub fn with_tls(self, tls: Option<Arc<ServerTls>>) -> Listener {
        Listener { tls, ..self }
    }

    /// Serves gRPC on this port, too. [`Listener::serve`] gets its routes with the others.
    pub fn with_grpc(self) -> Listener {
        Listener { http: Versions::Both, ..self }
    }

    /// Gives the HTTP/2 connections of this port to a service for clients. Most of these use TLS by default, so they
    /// get a self-signed certificate if the server has none.
    pub fn with_service(self, service: Arc<dyn grpc::Service>) -> Listener {
        let grpc = if self.grpc == Grpc::NotServed { Grpc::Served } else { self.grpc };
        Listener { service: Some(service), grpc, ..self }
    }

    /// Gives HTTP/2 to TLS clients that offer both versions, as proxies do. Probes do so too, so pages that need no
    /// more than their path are served over HTTP/2 as well. The console is not.
    pub fn preferring_http2(self) -> Listener {
        Listener { grpc: Grpc::Preferred, ..self }
    }

    /// Cancelling `graceful_stop` makes [`Listener::serve`] end gracefully. It accepts no new connection and tells
    /// peers to connect anew. Each connection closes when its requests are answered.
    pub fn with_graceful_stop(self, graceful_stop: CancellationToken) -> Listener {
        Listener { graceful_stop, ..self }
    }

    /// Runs a step of the server's start that may take long, and answers health checks meanwhile: the process lives,
    /// and is not ready because of `reason`. All other connections wait for [`Listener::serve`].
    pub async fn while_starting<T>(&self, reason: &'static str, step: impl Future<Output = T>) -> T {
        let serving = Serving {
            server: Server::Starting(self.waiting.0.clone()),
            trusted: Offer { http: Some(starting::health_checks(reason)), service: None },
            strangers: Offer { http: Some(starting::health_checks(reason)), service: None },
            versions: self.http,
            grpc: Grpc::NotServed,
            limits: Limits::default(),
            tls: self.tls.clone(),
            local: self.local,
            stop: CancellationToken::new(),
            graceful_stop: CancellationToken::new(),
        };
        let connections = TaskTracker::new();
        tokio::select! {
            biased;
            done = step => done,
            never = accept(&self.socket, None, serving, &connections) => match never {},
        }
    }

    /// Serves until `stop` is cancelled or a graceful stop is complete. HTTP requests go to `http`.
    /// Without it the listener closes HTTP connections.
    pub async fn serve(
        self,
        handler: Arc<dyn Handler>,
        http: Option<axum::Router>,
        limits: Limits,
        stop: CancellationToken,
    ) {
        let connections = TaskTracker::new();
        let (tls, graceful_stop) = (self.tls, self.graceful_stop);
        let (_, waiting) = self.waiting;
        let offer = |http: Option<axum::Router>, service: Option<Arc<dyn grpc::Service>>| {
            let pages = http.clone().filter(|_| self.grpc == Grpc::Preferred);
            Offer { http, service: service.map(|service| pages.into_iter().fold(service, grpc::with_pages)) }
        };
        let gate = &limits.gate;
        let guarded = |service: Arc<dyn grpc::Service>| match gate.checks_calls {
            true => service,
            false => Arc::new(grpc::Closed(gate::logged_cure)),
        };
        let serving = Serving {
            server: Server::Started(handler),
            strangers: offer(http.clone().map(|pages| gate.guarding(pages)), self.service.clone().map(guarded)),
            trusted: offer(http, self.service),
            versions: self.http,
            grpc: self.grpc,
            limits,
            tls: tls.clone(),
            local: self.local,
            stop: stop.clone(),
            graceful_stop: graceful_stop.clone(),
        };
        let accepting = async {
            tokio::select! {
                never = accept(&self.socket, Some(waiting), serving, &connections) => match never {},
                () = follow_files(tls.as_deref()) => {}
            }
        };
        tokio::select! {
            () = accepting => {}
            () = stop.cancelled() => {}
            () = graceful_stop.cancelled() => {}
        }
        drop(self.socket);
        connections.close();
        stop.run_until_cancelled(connections.wait()).await;
        if tokio::time::timeout(STOP_WITHIN, connections.wait()).await.is_err() {
            warn!(local = %self.local, open = connections.len(), "connections are still open at the end");
        }
    }
}

async fn follow_files(tls: Option<&ServerTls>) {
    match tls {
        Some(tls) => tls.follow_files().await,
        None => std::future::pending().await,
    }
}

/// What every connection of a listener needs.
#[derive(Clone)]
struct Serving {
    server: Server,
    trusted: Offer,
    strangers: Offer,
    versions: Versions,
    grpc: Grpc,
    limits: Limits,
    tls: Option<Arc<ServerTls>>,
    local: SocketAddr,
    stop: CancellationToken,
    graceful_stop: CancellationToken,
}

/// What a peer gets besides remoting.
#[derive(Clone)]
struct Offer {
    http: Option<axum::Router>,
    service: Option<Arc<dyn grpc::Service>>,
}

/// Who takes the connections.
#[derive(Clone)]
enum Server {
    /// Only health checks are answered. Other connections go here.
    Starting(mpsc::Sender<Waiting>),
    Started(Arc<dyn Handler>),
}

/// A connection that is to be served.
enum Arrival {
    New(TcpStream),
    Waited(Box<Opened>),
}

/// A connection whose protocol is known.
struct Opened {
    socket: Socket,
    preface: Preface,
    local: SocketAddr,
    /// That of the secret, if the peer has proved it in the TLS handshake.
    retirement: Option<CancellationToken>,
}

/// The next connection, and its peer. Those that have waited for the server's start come first.
async fn next_arrival(
    socket: &TcpListener,
    waiting: Option<&mut mpsc::Receiver<Waiting>>,
) -> io::Result<(Arrival, SocketAddr)> {
    tokio::select! {
        biased;
        Some(it) = async { waiting?.recv().await } => Ok((Arrival::Waited(Box::new(it.opened)), it.peer)),
        new = socket.accept() => new.map(|(stream, peer)| (Arrival::New(stream), unmapped(peer))),
    }
}

async fn accept(
    socket: &TcpListener,
    mut waiting: Option<mpsc::Receiver<Waiting>>,
    serving: Serving,
    connections: &TaskTracker,
) -> Infallible {
    /// All ports of a process share its file descriptors.
    static OF_PROCESS: OnceLock<Arc<ConnectionLimit>> = OnceLock::new();
    let Limits { connections: most, descriptors, per_address, address_memory, .. } = serving.limits;
    let limit = |all: usize| ConnectionLimit::new(all, (all.saturating_mul(per_address) / 100).max(1), address_memory);
    let of_server = serving.limits.open.0.get_or_init(|| limit(most));
    let of_process = OF_PROCESS.get_or_init(|| limit(raise_file_limit()));
    let limits =
        Arc::new(ConnectionLimits { of_server: of_server.clone(), of_process: of_process.clone(), descriptors });
    loop {
        // A flood of new connections must not keep this thread from the open ones.
        tokio::task::yield_now().await;
        let (arrival, peer) = match next_arrival(socket, waiting.as_mut()).await {
            Ok(arrived) => arrived,
            Err(e) => {
                static FAILED: LogLimiter = LogLimiter::new();
                FAILED.log(
                    |suppressed| warn!(local = %serving.local, error = %e, suppressed, "cannot accept a connection"),
                );
                tokio::time::sleep(ACCEPT_AGAIN).await;
                continue;
            }
        };
        let Some(mut permits) = limits.admit(peer) else { continue };
        let serving = serving.clone();
        let limits = limits.clone();
        // Each stage and each protocol is boxed, so that an idle connection keeps only the state of its own.
        connections.spawn(async move {
            let opened = match arrival {
                Arrival::New(stream) => Box::pin(serving.opened(stream, peer, &permits.of_server.share)).await,
                Arrival::Waited(opened) => Some(*opened),
            };
            let client = opened.as_ref().and_then(|opened| serving.client_behind(peer, opened));
            if let Some(client) = client {
                let Some(of_client) = limits.admit(client) else { return };
                permits = of_client;
            }
            let Permits { of_server: permit, descriptors } = permits;
            if let Some(opened) = opened {
                serving.connection(opened, peer, client, permit.share.clone()).await;
            }
            drop(descriptors);
            // The quotas are forgotten with the address's last connection, so hanging up must not renew them.
            serving.until_silent(permit.share.replenished()).await;
            drop(permit);
        });
    }
}

struct ConnectionLimits {
    of_server: Arc<ConnectionLimit>,
    of_process: Arc<ConnectionLimit>,
    descriptors: usize,
}

struct Permits {
    of_server: ConnectionPermit,
    descriptors: Vec<ConnectionPermit>,
}

impl ConnectionLimits {
    /// Logs why there is no room for a connection.
    fn admit(&self, peer: SocketAddr) -> Option<Permits> {
        static REFUSED: LogLimiter = LogLimiter::new();
        let take = || {
            let descriptors = (0..self.descriptors).map(|_| self.of_process.take(peer.ip()));
            Ok(Permits {
                of_server: self.of_server.take(peer.ip())?,
                descriptors: descriptors.collect::<Result<_, _>>()?,
            })
        };
        let log = |full| {
            REFUSED.log(|suppressed| match full {
                LimitReached::All(limit) => warn!(%peer, limit, suppressed, "connection refused: too many are open"),
                LimitReached::Address(limit) => {
                    warn!(%peer, limit, suppressed, "connection refused: this address has too many")
                }
            });
        };
        take().map_err(log).ok()
    }
}

fn has_proved_secret(socket: &Socket) -> bool {
    matches!(socket, Socket::Tls(stream) if SecretTls::is_used(stream.get_ref().1))
}

/// Reads the value of a key that lists networks. An error names the wrong entry.
pub fn networks(key: &str, text: &str) -> Result<Vec<Network>, String> {
    let mistake =
        |entry| format!("`{key}`: `{}`: want an IP address, or a network such as 10.0.0.0/24", proto::printable(entry));
    crate::properties::list(text).map(|entry| Network::parse(entry).ok_or_else(|| mistake(entry))).collect()
}

/// What an HTTP connection costs its quota at least. The listener and the kernel work for it, too.
const HTTP_CONNECTION: Duration = Duration::from_millis(2);
/// Bytes that the kernel takes beyond those under way. By default it copies 4 MiB for each peer that does not read, and
/// no budget counts them.
#[cfg(target_os = "linux")]
const UNSENT_IN_KERNEL: u32 = 128 * 1024;
/// How long a TLS handshake waits to begin. Clients give up after 3 s.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(2);

/// Peers can cause these log lines as often as they like.
static BAD_CONNECTIONS: LogLimiter = LogLimiter::new();
static BAD_PROXY_HEADERS: LogLimiter = LogLimiter::new();
static TLS_REFUSALS: LogLimiter = LogLimiter::new();

impl Serving {
    /// Prepares a new connection, and finds out its protocol. `None` if it does not get so far.
    async fn opened(&self, stream: TcpStream, peer: SocketAddr, share: &AddressShare) -> Option<Opened> {
        if let Err(e) = stream.set_nodelay(true) {
            debug!(%peer, error = %e, "connection lost");
            return None;
        }
        #[cfg(target_os = "linux")]
        if let Err(error) = socket2::SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT_IN_KERNEL) {
            debug!(%peer, %error, "this kernel does not limit unsent bytes");
        }
        // A signature names the address that the peer has reached. That of the listener may be 0.0.0.0.
        let local = stream.local_addr().map_or(self.local, unmapped);
        let retirement = self.tls.as_ref().and_then(|tls| tls.retirement());
        let first = async {
            drop(share.quota().acquire_soon().await);
            let opening = self.open(stream, share);
            tokio::time::timeout(self.limits.opening.min(self.limits.idle), opening).await
        };
        match self.until_silent(first).await? {
            Ok(Ok((socket, preface))) => {
                let retirement = if has_proved_secret(&socket) { retirement } else { None };
                return Some(Opened { socket, preface, local, retirement });
            }
            // A load balancer only sees a closed connection, so the log has to say why.
            Ok(Err(why)) if why.get_ref().is_some_and(|it| it.is::<preface::BadProxyHeader>()) => {
                BAD_PROXY_HEADERS.log(|suppressed| warn!(%peer, %why, suppressed, "connection closed"));
            }
            Ok(Err(e)) => BAD_CONNECTIONS
                .log(|suppressed| debug!(%peer, why = %e, suppressed, "connection closed before its first request")),
            Err(_) => debug!(%peer, "connection closed: it never said enough"),
        }
        None
    }

    /// The client that a trusted proxy names.
    fn client_behind(&self, peer: SocketAddr, opened: &Opened) -> Option<SocketAddr> {
        let is_trusted = || self.limits.trusted_proxies.iter().any(|network| network.contains(peer.ip()));
        opened.preface.peer.filter(|_| is_trusted()).map(unmapped)
    }

    /// `client` is the one that a trusted proxy names.
    async fn connection(&self, opened: Opened, peer: SocketAddr, client: Option<SocketAddr>, share: AddressShare) {
        let peer = client.unwrap_or(peer);
        if let Server::Starting(waiting) = &self.server
            && !starting::is_health_check(&opened.preface)
        {
            // A gRPC client would wait here, although it knows other replicas.
            if opened.preface.is_http2() && self.versions == Versions::Http1 {
                return;
            }
            // If the start fails, the connection closes.
            return drop(waiting.send(Waiting { opened, peer }).await);
        }
        let Opened { socket, preface: opening, local, retirement } = opened;
        let has_secret = has_proved_secret(&socket);
        let standing = if has_secret { Standing::Trusted } else { self.limits.gate.standing(peer.ip(), local.ip()) };
        let offer = if standing == Standing::Trusted { &self.trusted } else { &self.strangers };
        if let Some(service) = offer.service.clone().filter(|_| opening.is_http2()) {
            let (closed, graceful_stop) = (self.stop.child_token(), self.graceful_stop.child_token());
            let stop = CancellationToken::new();
            if let Some(retirement) = retirement {
                Closing { graceful_stop: graceful_stop.clone(), stop: stop.clone(), ended: closed.clone() }
                    .after(retirement);
            }
            let (address, output) = (opening.peer.unwrap_or(peer), share.output(&self.limits.output));
            let number = grpc::Peer::next_number();
            let peer =
                grpc::Peer { number, address, source: peer, local, standing, closed, graceful_stop, output, share };
            let io = http::with_write_timeout(socket, opening.input);
            stop.run_until_cancelled(Box::pin(grpc::serve(io, service, peer, &self.limits))).await;
            return;
        }
        match (opening.protocol, &offer.http, &self.server) {
            (Protocol::Http, Some(router), _) => {
                let header = self.limits.opening.min(self.limits.idle);
                if self.until_silent(share.http().prepay(HTTP_CONNECTION)).await.is_some() {
                    let (limit, ends) = (HttpLimit::new(share.clone()), (LocalAddress(local), PeerAddress(peer)));
                    let served =
                        http::serve(socket, opening.input, ends, router.clone(), header, self.versions, limit.clone());
                    // Raft repeats what a closed stream has lost.
                    let served = Box::pin(retirement.unwrap_or_default().run_until_cancelled_owned(served).map(drop));
                    if self.until_silent(share.http_connections().until_evicted(&limit, served)).await == Some(None) {
                        let why = "this address has too many HTTP connections";
                        BAD_CONNECTIONS.log(|suppressed| warn!(%peer, why, suppressed, "connection closed"));
                    }
                }
            }
            (Protocol::Http, None, _) | (_, _, Server::Starting(_)) => {
                BAD_CONNECTIONS
                    .log(|suppressed| info!(%peer, suppressed, "connection closed: HTTP is not served on this port"));
            }
            (_, _, Server::Started(handler)) => {
                let peers = (opening.peer.unwrap_or(peer), peer);
                let output = share.output(&self.limits.output);
                let (connection, outbound) = Connection::new(
                    peers,
                    local,
                    standing,
                    output,
                    share.long_work(),
                    self.stop.child_token(),
                    self.graceful_stop.child_token(),
                );
                connection.close_after(retirement);
                connection.is_proxied.store(client.is_some(), Ordering::Relaxed);
                let (handler, limits) = (handler.clone(), self.limits.clone());
                Box::pin(server::serve(socket, opening.input, connection, outbound, handler, limits, share)).await;
            }
        }
    }

    /// Runs `work`. `None` if the server stops first, or if `work` is not done [`CLOSE_GRACE`] after a graceful stop
    /// began.
    async fn until_silent<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let silent = async {
            self.graceful_stop.cancelled().await;
            tokio::time::sleep(CLOSE_GRACE).await;
        };
        tokio::select! {
            done = work => Some(done),
            () = self.stop.cancelled() => None,
            () = silent => None,
        }
    }

    /// Reads the protocol of the connection, after the TLS handshake if there is one. The caller sets the deadline.
    async fn open(&self, mut stream: TcpStream, share: &AddressShare) -> io::Result<(Socket, Preface)> {
        let opening = share.quota().metered(read_preface(&mut stream)).await?;
        let peer = unmapped(stream.peer_addr()?);
        // Clients only see a closed connection, so the log has to say why.
        let refused = |why: io::Error| {
            TLS_REFUSALS.log(|suppressed| warn!(%peer, %why, suppressed, "connection refused because of TLS"));
            why
        };
        match (opening.protocol, &self.tls) {
            (Protocol::Tls, Some(tls)) => {
                let handshake = Box::pin(async {
                    let stream = Rewound { input: opening.input, stream };
                    let mut stream = tls.accept(stream, self.grpc).await.map_err(refused)?;
                    read_preface(&mut stream).await.map(|inside| (stream, inside))
                });
                let done = share.http().throttled(HANDSHAKE_WAIT, handshake).await;
                let too_many = || refused(io::Error::other("this address begins too many handshakes for its quota"));
                let (stream, inside) = done.ok_or_else(too_many)??;
                if matches!(inside.protocol, Protocol::Tls) || inside.peer.is_some() {
                    return Err(io::Error::other("TLS or a PROXY header inside TLS"));
                }
                Ok((Socket::Tls(Box::new(stream)), Preface { peer: opening.peer, ..inside }))
            }
            (Protocol::Tls, None) => Err(refused(io::Error::other("TLS, but `tls.server.mode=disabled`"))),
            (_, Some(tls)) if !tls.admits_plain() => {
                Err(refused(io::Error::other("plain text, but `tls.server.mode=enforcing`")))
            }
            _ => Ok((stream.into(), opening)),
        }
    }
}
