//! `mqproxy` gives clients an address that outlives every broker. Begin with [`start`].
//!
//! RocketMQ's clients keep calling a dead host until their next route. So the proxy names itself in routes, and
//! gives each client a link to the master. At a new epoch it opens a link to the next master, and repeats what was
//! open. The crate `forwarding` decides all that. The proxy keeps nothing that its clients and the brokers would not
//! tell it again.
//!
//! - `remoting` and `grpc` serve the two protocols.
//! - `discovery` learns the broker sets from the `nameservers`, and `own_topics` which topics they have.
//! - `ports` says which port stands for which set, `listeners` opens it, and `routes` tells clients.
//! - `stop` ends the reads that wait when the proxy stops.
//! - `observe` serves health checks, `/status.json` and `/metrics`.

mod config;
mod discovery;
mod grpc;
mod listeners;
mod nameservers;
mod observe;
mod own_topics;
mod ports;
mod remoting;
mod routes;
mod stop;

pub use config::{Config, GRPC_PORT, REMOTING_PORT, RemotingConfig};

use anyhow::Context;
use forwarding::driver::Environment;
use forwarding::masters::Masters;
use listeners::Listeners;
use nameservers::Nameservers;
use node::grpc::Service;
use node::listener::Standing;
use node::log_limiter::LogLimiter;
use node::properties::list;
use node::remoting::{Client, ClientOptions, Signing};
use node::tls::{ClientTls, Tls};
use observe::Metrics;
use own_topics::OwnTopics;
use parking_lot::Mutex;
use ports::Ports;
use routes::AccessAddresses;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// What all connections share.
struct Proxy {
    config: Config,
    /// Signs nothing, because the requests that it passes on are its clients'.
    client: Client,
    /// For its own questions to brokers. Signs them if the proxy has a user.
    own_client: Client,
    /// For gRPC.
    tls: Option<ClientTls>,
    /// See [`Config::inner_client_authentication_credentials`].
    user: Option<(String, String)>,
    nameservers: Nameservers,
    masters: Arc<Masters>,
    environment: Environment,
    ports: Mutex<Ports>,
    own_topics: OwnTopics,
    /// The sets that their clusters have retired. They may still run.
    retired: Mutex<std::collections::BTreeSet<String>>,
    access_addresses: AccessAddresses,
    listeners: Listeners,
    metrics: Metrics,
}

impl Proxy {
    /// The proxy checks no user itself. So a site that asks for users must not get a broker that lets everybody in.
    fn check_broker(&self, address: &str, checks_users: bool, client: Standing) -> Result<(), String> {
        static OPEN_BROKERS: LogLimiter = LogLimiter::new();
        if checks_users || (!self.config.authentication_enabled && client == Standing::Trusted) {
            return Ok(());
        }
        let advice = "set `authenticationEnabled=true` in its file, and upgrade it if it has that";
        OPEN_BROKERS.log(|suppressed| {
            tracing::warn!(address, advice, suppressed, "a broker is not used, because it checks no users");
        });
        Err(format!("{address} checks no users, and the proxy's configuration asks for them"))
    }
}

/// A started proxy.
pub struct Running {
    /// `None` in a broker's process.
    pub grpc_address: Option<SocketAddr>,
    /// `None` if `remotingListenPort` is 0, or another program has it.
    pub remoting_address: Option<SocketAddr>,
    proxy: Arc<Proxy>,
}

impl Running {
    /// Returns when the token given to [`start`] is cancelled and the clients have left.
    pub async fn finished(self) {
        self.proxy.listeners.closed().await;
    }
}

/// Fails if a setting is wrong, or `grpcServerPort` is in use. A proxy in a broker's process leaves gRPC to that
/// broker's `grpc_service`.
pub async fn start(
    config: Config,
    grpc_service: Option<Arc<dyn Service>>,
    stop: CancellationToken,
) -> anyhow::Result<Running> {
    let secret = config.access.secret().map_err(anyhow::Error::msg)?;
    // A separate proxy's `controllerSecretKey` may be any user's password, with which nothing can be encrypted.
    let (secret, password) = match secret {
        Some(secret) if secret.is_password() && grpc_service.is_none() => (None, Some(secret.credentials())),
        secret => (secret, None),
    };
    let tls = Tls::new(&config.tls)?.with_secret(secret)?;
    let user = config.user().map_err(anyhow::Error::msg)?;
    let own = match user.clone() {
        Some(user) => ClientOptions { credentials: Some(user), secret: None, ..tls.client_options(Signing::RocketMq) },
        None => ClientOptions { credentials: password, ..tls.client_options(config.access.signing()) },
    };
    if grpc_service.is_none() && !config.authentication_enabled {
        let listening = node::resolver::resolve(&config.listen_address(0)).await?;
        let named = list(&config.namesrv_addr).chain(list(&config.broker_addr)).map(str::to_owned);
        config.access.check_start(*listening.first().context("`bindAddress` has no address")?, named, None).await?;
    }
    let ports = Ports::new(&config.remoting).map_err(anyhow::Error::msg)?;
    let client = Client::new(tls.client_options(Signing::Unsigned));
    let own = Client::new(own);
    let own_client = if user.is_some() { &own } else { &client }.clone();
    let masters = Masters::new(&own_client, config.forward_hold_millis);
    let environment = Environment::new(masters.subscribe(), Arc::default(), config.forward_hold_millis);
    let proxy = Arc::new(Proxy {
        nameservers: Nameservers::new(&config, &client, own),
        listeners: Listeners::new(
            &config,
            |proxy, set| Arc::new(remoting::Port { proxy, set }),
            tls.server,
            grpc_service,
            stop.clone(),
        )?,
        tls: tls.client.or(tls.secret.map(Into::into)),
        user,
        ports: Mutex::new(ports),
        access_addresses: AccessAddresses::parse(&config.remoting.remoting_access_addr).map_err(anyhow::Error::msg)?,
        own_topics: OwnTopics::default(),
        retired: Mutex::default(),
        metrics: Metrics::new(),
        config,
        client,
        own_client,
        masters,
        environment,
    });
    let grpc_address = listeners::open_grpc_port(&proxy).await?;
    let remoting_address = listeners::open_remoting_port(&proxy).await;
    listeners::open_set_ports(&proxy).await;
    tokio::spawn(proxy.environment.pauses.clone().watch(stop.clone()));
    tokio::spawn(stop.run_until_cancelled_owned(discovery::run(proxy.clone())));
    Ok(Running { grpc_address, remoting_address, proxy })
}
