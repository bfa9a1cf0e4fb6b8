//! Opens the proxy's ports. Each serves remoting, gRPC and the pages for operators.

use crate::config::Config;
use crate::ports::vip_port;
use crate::{Proxy, observe};
use node::grpc::Service;
use node::listener::{BindError, Gate, Limits, Listener, Login};
use node::remoting::Handler;
use node::tls::ServerTls;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// How long open requests may take at a stop.
const GRACEFUL_CLOSE: Duration = Duration::from_secs(1);

/// Makes what serves remoting on the port of this broker set, or on a port of none. What it serves opens further ports.
pub type NewHandler = fn(Arc<Proxy>, Option<String>) -> Arc<dyn Handler>;

pub struct Listeners {
    new_handler: NewHandler,
    tls: Option<Arc<ServerTls>>,
    /// See [`crate::start`].
    grpc_service: Option<Arc<dyn Service>>,
    /// All ports share them.
    limits: Limits,
    tasks: TaskTracker,
    /// Held while the ports of sets are opened.
    opening: tokio::sync::Mutex<()>,
    pub stop: CancellationToken,
}

impl Listeners {
    pub fn new(
        config: &Config,
        new_handler: NewHandler,
        tls: Option<Arc<ServerTls>>,
        grpc_service: Option<Arc<dyn Service>>,
        stop: CancellationToken,
    ) -> anyhow::Result<Listeners> {
        let trusted_proxies = config.trusted_proxies().map_err(anyhow::Error::msg)?.into();
        let networks = config.access.trusted_networks().map_err(anyhow::Error::msg)?.into();
        // The proxy knows no user but its own.
        let user = config.user().map_err(anyhow::Error::msg)?;
        let user = user.map(|(name, password)| config.access.fixed_secret(&name, &password));
        let login = user.map(|user| Arc::new(move |name: &str, password: &str| user.is_login(name, password)) as Login);
        let gate = Gate { networks, login, checks_calls: config.admits_strangers(), ..Gate::default() };
        let limits = Limits { trusted_proxies, gate, descriptors: 2, ..Limits::default() };
        Ok(Listeners {
            new_handler,
            tls,
            grpc_service,
            limits,
            tasks: TaskTracker::new(),
            opening: Default::default(),
            stop,
        })
    }

    pub async fn closed(&self) {
        self.stop.cancelled().await;
        self.tasks.close();
        _ = tokio::time::timeout(GRACEFUL_CLOSE, self.tasks.wait()).await;
    }
}

pub async fn open_grpc_port(proxy: &Arc<Proxy>) -> anyhow::Result<Option<SocketAddr>> {
    if proxy.listeners.grpc_service.is_some() {
        return Ok(None);
    }
    let opened = open(proxy, proxy.config.grpc_server_port, None).await;
    opened.map(Some).map_err(|error| error.if_in_use("choose another `grpcServerPort`"))
}

/// Other programs like RocketMQ's 8080 too, so the proxy also starts without this port.
pub async fn open_remoting_port(proxy: &Arc<Proxy>) -> Option<SocketAddr> {
    let port = proxy.config.remoting.remoting_listen_port;
    if port == 0 || port == proxy.config.grpc_server_port {
        return None;
    }
    let opened = open_with_vip(proxy, port, None).await;
    opened.inspect_err(|error| tracing::warn!(%error, "`remotingListenPort` is not served: choose another one")).ok()
}

/// Opens the ports that sets need and lack.
pub async fn open_set_ports(proxy: &Arc<Proxy>) {
    let _opening = proxy.listeners.opening.lock().await;
    let missing = proxy.ports.lock().missing();
    for (set, port) in missing {
        let outcome = open_with_vip(proxy, port, Some(&set)).await.map(|_| port).map_err(|error| error.to_string());
        if proxy.ports.lock().opened(&set, outcome.clone()) && outcome.is_ok() {
            tracing::info!(broker_set = set, port, "remoting clients reach the set at this port");
        }
    }
}

async fn open_with_vip(proxy: &Arc<Proxy>, port: u16, set: Option<&str>) -> Result<SocketAddr, BindError> {
    let address = open(proxy, port, set).await?;
    if let Some(vip) = vip_port(port)
        && let Err(error) = open(proxy, vip, set).await
    {
        tracing::info!(%error, port, "at this port Java's clients up to 4.5 need `vipChannelEnabled=false`");
    }
    Ok(address)
}

async fn open(proxy: &Arc<Proxy>, port: u16, set: Option<&str>) -> Result<SocketAddr, BindError> {
    let Listeners { new_handler, tls, grpc_service, limits, tasks, stop, .. } = &proxy.listeners;
    let listener = Listener::bind(&proxy.config.listen_address(port)).await?;
    let address = listener.local;
    let service = grpc_service.clone().unwrap_or_else(|| proxy.clone());
    let listener = listener.with_tls(tls.clone()).with_service(service).preferring_http2();
    let handler = new_handler(proxy.clone(), set.map(str::to_owned));
    let pages = observe::router(proxy.clone());
    let never = CancellationToken::new();
    tasks.spawn(listener.with_graceful_stop(stop.clone()).serve(handler, Some(pages), limits.clone(), never));
    Ok(address)
}
