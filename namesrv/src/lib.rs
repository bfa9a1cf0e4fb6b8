//! The nameserver tells clients which broker serves which topic. Brokers register their routes again and again, so only
//! key-value settings are kept on disk. Nameservers that know each other also copy routes from their [`peers`].
//!
//! Begin with [`route`], the route table. [`rpc`] decodes RocketMQ's requests. [`registry`] owns the table and the
//! clock, and answers questions from [`published`], a snapshot.
//!
//! The sets of `wipeWritePerm` are kept in `kvConfig.json`, in the namespace `BATON_WRITE_PERM_WIPED`.

mod access;
mod config;
mod kv;
mod metrics;
mod on_demand;
mod peers;
mod proxies;
mod published;
mod registration;
mod registry;
mod route;
mod rpc;
mod saved;
mod status;
mod users;
mod warm_up;

pub use config::Config;

use anyhow::Context;
use node::access::Access;
use node::clock::monotonic_ms;
use node::grpc::WrongPort;
use node::listener::{ExtraRoutes, Gate, Limits, Listener, Login};
use node::remoting::{Client, ClientOptions};
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use users::Users;

/// Registrations and changes that one connection may have under way. Questions are answered at once and do not count. A
/// broker or an operator has one or two.
const CHANGES: usize = 16;
const NO_GRPC: &str = "this is a nameserver, which serves no gRPC: give the SDK the address of a broker (port 10911, \
                       or 8081 with --enable-proxy) or of mqproxy (port 8081) as its endpoint";

/// A running nameserver.
#[derive(Debug)]
pub struct Running {
    /// The address on which the nameserver listens. If port 0 was configured, this has the real port.
    pub address: SocketAddr,
    users: Option<Arc<Users>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    /// Who may read this nameserver's pages. `None` if it knows no users.
    pub fn login(&self) -> Option<Login> {
        self.users.clone().map(Users::login)
    }

    /// Returns when the token given to [`start`] is cancelled and every connection is closed. Fails if a part of the
    /// server has died.
    pub async fn finished(self) -> anyhow::Result<()> {
        for task in self.tasks {
            task.await.context("a task of the nameserver failed")?;
        }
        Ok(())
    }
}

/// Starts a nameserver, which is ready when this returns. Brokers register within their next period. Fails if a file
/// cannot be read, a setting is missing, or the port cannot be bound.
pub async fn start(config: Config, stop: CancellationToken) -> anyhow::Result<Running> {
    start_with(config, ExtraRoutes::default(), stop).await
}

/// Like [`start`], and serves `routes` over HTTP too.
pub async fn start_with(config: Config, routes: ExtraRoutes, stop: CancellationToken) -> anyhow::Result<Running> {
    let secret = config.access.secret().map_err(anyhow::Error::msg)?;
    let tls = node::tls::Tls::new(&config.tls)?.with_secret(secret.clone())?;
    let kv_path = std::path::absolute(config.kv_path()).unwrap_or_else(|_| config.kv_path());
    let kv = saved::load_kv(&kv_path)?;
    let at = format!("{}:{}", config.bind_address, config.listen_port);
    let idle = Duration::from_secs(config.server_channel_max_idle_time_seconds.max(1));
    let (settings, checks_users) = (config.access.clone(), config.rights().is_some());
    let users = match (config.rights(), &secret) {
        (Some(rights), Some(secret)) => Some(Arc::new(Users::new(secret, rights))),
        (None, None) if settings.demands_secret() => anyhow::bail!(settings.problems().join("; ")),
        (None, _) => None,
        (Some(_), None) => anyhow::bail!(
            "`authenticationEnabled=true` needs `secretFile` or `controllerSecretKey`: with the secret the nameserver \
             asks the brokers for their users"
        ),
    };
    let options = tls.client_options(settings.signing());
    let wanted = secret.filter(|_| checks_users || settings.demands_secret());
    let access = Access::new(wanted, settings.published().collect()).with_tls(&tls);
    let networks = settings.trusted_networks().map_err(anyhow::Error::msg)?.into();
    let login = users.clone().map(Users::login);
    let named = config.peers();
    let (warm, longest_wait) = (CancellationToken::new(), config.wait_seconds_for_service.saturating_mul(1000));
    let creates_topics = config.creates_topics.then(|| Client::new(options.clone()));
    let mut nameserver = rpc::Nameserver { config, kv: Arc::new(kv), started: monotonic_ms(), ..Default::default() };
    // The port opens afterwards. Until then clients are refused, and ask another nameserver.
    let peers = join_peers(&mut nameserver, &options).await;
    let listener = Listener::bind(&at).await?.with_tls(tls.server).with_service(Arc::new(WrongPort(NO_GRPC)));
    let address = listener.local;
    settings.check_start(address, named, None).await?;
    nameserver.apply_kv();
    let (registry, inbox) = registry::channel(nameserver);
    let http = routes.added_to(status::router(registry.clone(), warm.clone()));
    let gate = Gate { networks, login, ..Gate::default() };
    let limits = Limits { idle, in_flight: CHANGES, gate, ..Limits::default() };
    let mut tasks = vec![tokio::spawn(registry::run(inbox, stop.clone()))];
    tasks.push(tokio::spawn(warm_up::run(registry.clone(), longest_wait, warm, stop.clone())));
    tasks.extend(peers.map(|it| tokio::spawn(it.follow(registry.clone(), stop.clone()))));
    if let Some(users) = users.clone() {
        tasks.push(tokio::spawn(users.follow(registry.clone(), Client::new(options), stop.clone())));
    }
    let guard = Arc::new(access::Guard { access: Arc::new(access), users: users.clone(), registry, creates_topics });
    tasks.push(tokio::spawn(listener.serve(guard, Some(http), limits, stop)));
    tracing::info!(%address, kv_config = %kv_path.display(), "nameserver serves");
    Ok(Running { address, users, tasks })
}

/// Takes the routes of the peers, if there are any.
async fn join_peers(nameserver: &mut rpc::Nameserver, options: &ClientOptions) -> Option<peers::Peers> {
    let addresses = Some(nameserver.config.peers()).filter(|it| !it.is_empty())?;
    nameserver.instance = format!("{:016x}", RandomState::new().hash_one(()));
    let peers = peers::Peers { addresses, instance: nameserver.instance.clone(), client: Client::new(options.clone()) };
    let (round, _) = peers.ask_all(&route::Known::new()).await;
    nameserver.table = route::RouteTable::with_peers();
    nameserver.table.reconcile(monotonic_ms(), round);
    Some(peers)
}

#[cfg(test)]
mod tests;
