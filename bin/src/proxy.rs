//! `mqproxy`: a separate entrance for gRPC clients. It passes each connection's calls on to one broker, and to another
//! when that one fails. The broker does all the rest, and reaches the other broker sets.

use client::{Admin, AdminOptions};
use futures_util::future::{BoxFuture, join_all};
use node::grpc::{Channel, Peer, Request, Response, Service, Upstream};
use node::listener::{Limits, Listener};
use node::log_limiter::LogLimiter;
use node::remoting::{Connection, Handler, Reply};
use node::tls::{ClientTls, Tls};
use proto::remoting::Command;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;

/// Start scripts wait for these words.
pub const STARTED: &str = "rocketmq-proxy startup successfully";
const REFRESH: Duration = Duration::from_secs(1);
/// After this time without an answer the next broker is tried.
const CONNECT: Duration = Duration::from_secs(1);
/// How long open calls may take at a stop.
const GRACEFUL_CLOSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    pub namesrv_addr: String,
    /// Only brokers of this cluster are used. Empty: those of all.
    #[serde(rename = "rocketMQClusterName")]
    pub cluster: String,
    /// Brokers to use instead of those that the nameservers know.
    pub broker_addr: String,
    pub bind_address: String,
    pub grpc_server_port: u16,
    /// A second port for gRPC. 0 opens none.
    pub remoting_listen_port: u16,
    /// Only brokers that check users are used.
    pub authentication_enabled: bool,
    #[serde(flatten)]
    pub tls: node::tls::Settings,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            namesrv_addr: String::new(),
            cluster: String::new(),
            broker_addr: String::new(),
            bind_address: "0.0.0.0".to_owned(),
            grpc_server_port: crate::proxy_file::PORT,
            remoting_listen_port: 0,
            authentication_enabled: false,
            tls: node::tls::Settings::default(),
        }
    }
}

impl Config {
    pub fn problem(&self) -> Option<String> {
        let is_lost = self.namesrv_addr.trim().is_empty() && self.broker_addr.trim().is_empty();
        is_lost.then(|| "`namesrvAddr` is missing: name the nameservers with `-n HOST:9876`".to_owned())
    }

    fn listen_address(&self, port: u16) -> String {
        match self.bind_address.parse() {
            Ok(ip) => std::net::SocketAddr::new(ip, port).to_string(),
            Err(_) => format!("{}:{port}", self.bind_address),
        }
    }
}

struct Proxy {
    /// For each broker set its replicas, the master first.
    sets: watch::Sender<Vec<Vec<String>>>,
    /// Connections go to the sets in turn, because a set stores the unordered messages that come to it.
    turn: AtomicUsize,
    tls: Option<ClientTls>,
    wants_users: bool,
}

pub async fn run(config: Config, stop: CancellationToken) -> anyhow::Result<()> {
    let tls = Tls::new(&config.tls)?;
    let address = config.listen_address(config.grpc_server_port);
    let listener = Listener::bind(&address).await.map_err(|it| it.if_in_use("choose another `grpcServerPort`"))?;
    let second_listener = second_listener(&config).await;
    let given = client::nameservers(&config.broker_addr).into_iter().map(|it| vec![it]).collect();
    let proxy = Arc::new(Proxy {
        sets: watch::Sender::new(given),
        turn: AtomicUsize::new(0),
        tls: tls.client,
        wants_users: config.authentication_enabled,
    });
    if proxy.sets.borrow().is_empty() {
        tokio::spawn(proxy.clone().follow_nameservers(config));
    }
    let sets = proxy.sets.subscribe();
    let health = node::health::router(move || match sets.borrow().len() {
        0 => Err("no broker is known yet".to_owned()),
        sets => Ok(format!("broker sets: {sets}")),
    });
    crate::serving(&format!("{STARTED}, at {}", listener.local));
    let limits = Limits::default();
    let serving = std::iter::once(listener).chain(second_listener).map(|listener| {
        let listener = listener.with_tls(tls.server.clone()).with_service(proxy.clone()).preferring_http2();
        let listener = listener.with_graceful_stop(stop.clone());
        listener.serve(proxy.clone(), Some(health.clone()), limits.clone(), CancellationToken::new())
    });
    let closed = async {
        stop.cancelled().await;
        tokio::time::sleep(GRACEFUL_CLOSE).await;
    };
    tokio::select! {
        _ = join_all(serving) => Ok(()),
        () = closed => Ok(()),
    }
}

/// Other programs like RocketMQ's 8080 too, so the proxy also starts without this port.
async fn second_listener(config: &Config) -> Option<Listener> {
    let port = Some(config.remoting_listen_port).filter(|it| ![0, config.grpc_server_port].contains(it))?;
    let bound = Listener::bind(&config.listen_address(port)).await;
    bound.inspect_err(|error| tracing::warn!(%error, "`remotingListenPort` is not served: choose another one")).ok()
}

impl Proxy {
    /// While the nameservers know no broker, the last ones stay.
    async fn follow_nameservers(self: Arc<Self>, config: Config) {
        let (namesrv, tls) = (client::nameservers(&config.namesrv_addr), self.tls.clone());
        let (admin, mut reported) = (Admin::new(AdminOptions { namesrv, tls, ..AdminOptions::default() }), None);
        loop {
            let found = admin.cluster_info().await.map_err(|it| it.to_string()).and_then(|info| {
                let sets = info.broker_addr_table.into_values();
                let own = sets.filter(|it| config.cluster.is_empty() || it.cluster == config.cluster);
                let sets: Vec<_> = own.map(|it| it.broker_addrs.into_values().collect()).collect();
                if sets.is_empty() {
                    Err(format!("none has registered (`rocketMQClusterName={}`)", config.cluster))
                } else {
                    Ok(sets)
                }
            });
            let why = found.map(|sets| self.sets.send_replace(sets)).err();
            if why.is_some() && why != reported {
                tracing::warn!(why, "the nameservers name no broker");
            }
            reported = why;
            tokio::time::sleep(REFRESH).await;
        }
    }

    async fn connect(&self, peer: &Peer) -> Result<Upstream, String> {
        let _known_or_not =
            tokio::time::timeout(CONNECT, self.sets.subscribe().wait_for(|it| !it.is_empty())).await.is_ok();
        let (mut sets, mut why) = (self.sets.borrow().clone(), "the nameservers name none".to_owned());
        let first = self.turn.fetch_add(1, Ordering::Relaxed) % sets.len().max(1);
        sets.rotate_left(first);
        for address in sets.concat() {
            why = match tokio::time::timeout(CONNECT, Upstream::connect(&address, peer, self.tls.as_ref())).await {
                Ok(Ok(upstream)) if upstream.checks_users || !self.wants_users => return Ok(upstream),
                Ok(Ok(_)) => {
                    static OPEN_BROKERS: LogLimiter = LogLimiter::new();
                    let advice = "set `authenticationEnabled=true` in its file, and upgrade it if it has that";
                    OPEN_BROKERS.log(|suppressed| {
                        tracing::warn!(address, advice, suppressed, "a broker is not used, because it checks no users");
                    });
                    format!("{address} checks no users, and the proxy's configuration asks for them")
                }
                Ok(Err(error)) => format!("{address}: {error}"),
                Err(_) => format!("{address} does not answer"),
            };
        }
        Err(format!("mqproxy reaches no broker: {why}"))
    }
}

impl Service for Proxy {
    fn accept(self: Arc<Self>, peer: Peer) -> Option<Arc<dyn Channel>> {
        Some(Arc::new(Relay { proxy: self, peer, upstream: Mutex::default() }))
    }
}

impl Handler for Proxy {
    fn handle(&self, _: &Arc<Connection>, _: Command) -> Reply {
        let why = "mqproxy serves only gRPC: give this client the address of a nameserver";
        Reply::Now(Command::error(proto::code::response::REQUEST_CODE_NOT_SUPPORTED, why))
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

/// A client's connection. It has one of its own to a broker, so that the broker notices when the client leaves.
struct Relay {
    proxy: Arc<Proxy>,
    peer: Peer,
    upstream: Mutex<Option<Upstream>>,
}

impl Relay {
    async fn pass_on(&self, request: Request) -> Result<Response, String> {
        let upstream = match &mut *self.upstream.lock().await {
            Some(open) if !open.is_closed() => open.clone(),
            closed => closed.insert(self.proxy.connect(&self.peer).await?).clone(),
        };
        upstream.call(request).await.map_err(|error| format!("mqproxy has lost its broker: {error}"))
    }
}

impl Channel for Relay {
    fn call(self: Arc<Self>, request: Request) -> BoxFuture<'static, Response> {
        Box::pin(async move { self.pass_on(request).await.unwrap_or_else(node::grpc::unavailable) })
    }

    fn dismissed(&self) -> BoxFuture<'_, ()> {
        Box::pin(std::future::pending())
    }
}
