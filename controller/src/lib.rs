//! RocketMQ 5's controller. It decides who is master of each broker set, and replicates this with Raft. Begin with
//! [`replicas`], the replicated state, and [`liveness`], which decides when an election is due.
//!
//! ```text
//! brokers, mqadmin ──remoting──▶ rpc ──▶ leader ──command──▶ raft ──committed──▶ replicas (pure: who is master)
//!                                 │                            │ views
//!                                 └─heartbeats──────────────▶ monitor ──▶ liveness (pure: who is alive) ──▶ probes …
//! other controllers ────gRPC────▶ raft
//! ```
//! The controller serves all of this on one port, that of its own entry in `controllerDLegerPeers`.
//!
//! - `replicas` is the replicated state: broker sets, masters, epochs, SyncStateSets, and each cluster's declaration.
//! - `liveness` decides when an election is due.
//! - `monitor` turns heartbeats, closed connections and requests into commands.
//! - `leader` carries out registrations, elections and switchovers step by step, in a process and in the simulation.
//! - `raft` replicates the commands, and stores them in a key-value database. `raft/replay` gives each entry the effect
//!   that it had when it was committed, and `raft/thread/succession` replaces a leader whose death is proven.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

pub mod config;
pub mod leader;
mod listen_address;
pub mod liveness;
mod metrics;
pub mod monitor;
pub mod raft;
pub mod replicas;
mod rpc;
mod status;

pub use config::Config;
pub use monitor::indirect_check::{question_to_slave, slave_hears};
pub use monitor::notify::notification;
pub use monitor::task::settings as liveness_settings;
pub use rpc::{BrokerRequests, decode_heartbeat, replicas_info};

use crate::leader::Leader;
use crate::leader::process::Process;
use ::raft::eraftpb::Message;
use anyhow::Context;
use arc_swap::ArcSwap;
use database::Engine;
use node::access::Access;
use node::fair_semaphore::FairSemaphore;
use node::listener::{ExtraRoutes, Listener, Login};
use node::log_limiter::LogLimiter;
use node::remoting::{Client, ClientOptions, Signing};
use node::tls::Tls;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch as channel};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

/// Views and changes of leadership that may wait for the monitor. With more of them the Raft thread waits.
const EVENTS: usize = 16_384;

/// What the controller's process adds to its HTTP pages.
#[derive(Clone, Default)]
pub struct Pages {
    pub routes: ExtraRoutes,
    /// Who may read all pages without the secret. The controller itself knows no users.
    pub users: Option<Login>,
}

/// A running controller.
pub struct Running {
    /// The address on which the controller listens.
    pub local: SocketAddr,
    /// Says who leads the controllers, and changes that.
    pub raft: raft::Raft,
    config: Arc<ArcSwap<Config>>,
    engine: &'static dyn Engine,
    pages: Pages,
    ended: JoinHandle<Option<String>>,
    server: JoinHandle<()>,
    stop: CancellationToken,
    /// Stops this controller, and the one that [`Running::rejoined`] starts in its place.
    stop_for_good: CancellationToken,
}

impl Running {
    /// Stops if another group has started at the same time. Of two that serve, the later one finds the other.
    async fn without_second_group(self, check: raft::SecondGroupCheck) -> anyhow::Result<Running> {
        if let Err(found) = check.run().await {
            self.stop.cancel();
            self.raft.stop().await;
            return Err(found.into());
        }
        tokio::spawn(self.stop.clone().run_until_cancelled_owned(check.repeat(self.raft.clone())));
        Ok(self)
    }

    /// Waits until the controller has stopped. Fails if it had to give up. If its disk was lost, it joins the others as
    /// a new member and goes on.
    pub async fn finished(self) -> anyhow::Result<()> {
        let mut running = self;
        while let Some(anew) = running.rejoined().await? {
            running = anew;
        }
        Ok(())
    }

    /// Waits until the controller has stopped, and returns `None`. If the others refuse it because its disk is new, it
    /// joins them as a new member, and this returns it as soon as it serves again. Fails if it had to give up.
    pub async fn rejoined(self) -> anyhow::Result<Option<Running>> {
        let Running { raft, config, engine, pages, mut ended, server, stop, stop_for_good, .. } = self;
        let why = tokio::select! {
            why = &mut ended => why,
            () = stop.cancelled() => {
                raft.stop().await;
                ended.await
            }
        };
        stop.cancel();
        // The listener ends by itself once cancelled; a panic in it has been reported.
        let _ = server.await;
        let config = Config::clone(&config.load());
        match why.context("the controller's task panicked")? {
            None => Ok(None),
            Some(_) if raft.was_refused_without_log() => {
                start_as_new_member(config, engine, pages, stop_for_good).await
            }
            Some(why) => anyhow::bail!("controller stopped: {why}"),
        }
    }
}

/// Starts a controller whose disk was lost as a new member of its group, under a new Raft id. It has forgotten what it
/// had promised, and must not vote under the old one. Returns `None` if it is stopped while it waits for the leader.
async fn start_as_new_member(
    config: Config,
    engine: &'static dyn Engine,
    pages: Pages,
    stop: CancellationToken,
) -> anyhow::Result<Option<Running>> {
    warn!("the others know this controller with another disk: it joins them as a new member and copies their state");
    let path = config.store_path();
    let forgotten = tokio::task::spawn_blocking(move || raft::DataDirectory::forget_identity(engine, &path)).await;
    forgotten.context("emptying the data directory")??;
    match start_with(Config { controller_join: true, ..config }, engine, pages, stop.clone(), || ()).await {
        Err(_) if stop.is_cancelled() => Ok(None),
        started => started.map(Some),
    }
}

/// Checks the configuration, binds the port, opens the data directory with `engine` and starts Raft. Fails if one of
/// these fails. The controller serves requests when this returns, and the group may elect a leader a moment later.
pub async fn start(config: Config, engine: &'static dyn Engine, stop: CancellationToken) -> anyhow::Result<Running> {
    start_with(config, engine, Pages::default(), stop, || ()).await
}

/// Like [`start`], and serves `pages` over HTTP too. Calls `waits` before the controller waits to join its group,
/// which may last until an operator adds it.
pub async fn start_with(
    config: Config,
    engine: &'static dyn Engine,
    pages: Pages,
    stop: CancellationToken,
    waits: fn(),
) -> anyhow::Result<Running> {
    let peers = config.peers()?;
    config.warnings(&peers).iter().for_each(|it| warn!("{it}"));
    let secret = config.access.secret().map_err(anyhow::Error::msg)?;
    let tls = Tls::new(&config.tls)?.with_secret(secret.clone())?;
    // RocketMQ's brokers want no signature from a controller.
    let options =
        tls.client_options(if config.access.is_strict() { config.access.signing() } else { Signing::ChallengeOnly });
    let names: Vec<_> = config.access.published().chain([peers.own_address().to_owned()]).collect();
    let readers = if config.authentication_enabled { rpc::Readers::Members } else { rpc::Readers::Everybody };
    let is_demanded = config.authentication_enabled || config.access.demands_secret();
    if is_demanded && secret.is_none() {
        return Err(config::ConfigError::NoCredentials("controllerSecretKey").into());
    }
    let wanted = secret.filter(|_| is_demanded);
    let connector = raft::PeerConnector {
        group: config.group().to_owned(),
        options: options.clone(),
        wanted: wanted.clone(),
        names: names.clone(),
    };
    let limits = rpc::limits(&config, wanted.clone(), pages.users.clone())?;
    let access = rpc::ControllerAccess::new(Access::new(wanted, names).with_tls(&tls), readers);
    let (stop, stop_for_good) = (stop.child_token(), stop);
    let others: Vec<String> = peers.others().into_values().collect();
    let second_group =
        raft::SecondGroupCheck::new(engine, config.store_path(), others.clone(), connector.clone()).await;
    // Before the port is bound: an empty controller that starts now would wait in vain for an answer there.
    if let Some(check) = &second_group {
        check.run().await?;
    }
    // Bind the port first: if a controller is started twice, only one process may change the data.
    let listener = Listener::bind(&listen_address::choose(&config, &peers).await).await?;
    let listener = listener.with_tls(tls.server).with_grpc();
    let local = listener.local;
    config.access.check_start(local, others.clone(), None).await?;
    let store = std::path::absolute(config.store_path()).unwrap_or_else(|_| config.store_path());
    info!(path = %store.display(), "the controller's store");
    if engine.has_its_files(&store) {
        node::ownership::close_to_others(&store);
    }
    let (events, listening) = mpsc::channel(EVENTS);
    let identity = identify(&config, engine, &peers, &connector, &stop, waits);
    let identity = listener.while_starting("it waits to join the other controllers", identity).await?;
    let starting = start_raft(&config, engine, identity, &peers, &connector, &stop, events);
    let (raft, identity) = listener.while_starting("it opens its store", starting).await?;
    tokio::spawn(stop.clone().run_until_cancelled_owned(report_deleted_store(engine, store)));
    warn_about_other_addresses(&raft.members(), &peers);
    let group = config.group().to_owned();
    let config = Arc::new(ArcSwap::from_pointee(config));
    let own_name = peers.name(peers.self_id).unwrap_or_default().to_owned();
    let labels = metrics::common_labels(local.to_string(), group.clone(), own_name);
    let metrics = Arc::new(metrics::Metrics::new(&labels, &raft.metrics));
    let notifier = Client::new(ClientOptions { connect_timeout: Duration::from_secs(1), ..options.clone() });
    let (monitor, ended) = monitor::task::start(config.clone(), raft.clone(), listening, notifier, metrics.clone());
    let transport = raft::transport::service(&identity, raft.clone(), connector, others, config.clone(), &stop);
    let router = tonic::service::Routes::new(transport).into_axum_router();
    let router = router.layer(axum::middleware::from_fn(raft::transport::limit_questions));
    info!(%local, group, self_id = peers.name(peers.self_id), peers = ?peers.addresses, "controller serving");
    let client = Client::new(options);
    let leader = Leader::new(Process {
        raft: raft.clone(),
        monitor: monitor.clone(),
        client,
        metrics: metrics.clone(),
        declared: Default::default(),
    });
    let service = Arc::new(rpc::Service {
        config: config.clone(),
        peers,
        raft: raft.clone(),
        monitor,
        leader,
        metrics,
        local,
        access,
        questions: FairSemaphore::new(rpc::QUESTIONS),
        large_questions: FairSemaphore::new(1),
    });
    let router = pages.routes.added_to(status::routes(router, service.clone()));
    let server = tokio::spawn(listener.serve(Arc::new(rpc::Rpc(service)), Some(router), limits, stop.clone()));
    let running = Running { local, raft, config, engine, pages, ended, server, stop, stop_for_good };
    match second_group {
        Some(check) => running.without_second_group(check).await,
        None => Ok(running),
    }
}

/// The database goes on writing to its open files after their deletion, and no restart finds them. The controller does
/// not end, because it may be one of the last that have the state.
async fn report_deleted_store(engine: &'static dyn Engine, store: PathBuf) {
    const PERIOD: Duration = Duration::from_secs(2);
    static ERRORS: LogLimiter = LogLimiter::new();
    loop {
        tokio::time::sleep(PERIOD).await;
        let folder = store.clone();
        if let Ok(false) = tokio::task::spawn_blocking(move || engine.has_its_files(&folder)).await {
            let advice = "restart such controllers one at a time, and wait until `mqadmin listControllers` shows each \
                          as a voter again: it copies the state from the others";
            ERRORS.log(|_| error!(path = %store.display(), advice, "this controller's store is gone, or a file of it"));
        }
    }
}

/// Only the first controllers of a group move with the files. A file may be out of date on purpose.
fn warn_about_other_addresses(members: &raft::Members, peers: &config::Peers) {
    for it in members.members.values() {
        if let Some(in_file) = peers.address_of(&it.name).filter(|address| *address != it.address) {
            let advice = "if it has moved, see \"Move a controller\" in docs/CONTROLLER.md; otherwise correct the file";
            warn!(controller = it.name, used = it.address, in_file, advice, "the group knows another address");
        }
    }
}

async fn start_raft(
    config: &Config,
    engine: &'static dyn Engine,
    identity: raft::Identity,
    peers: &config::Peers,
    connector: &raft::PeerConnector,
    stop: &CancellationToken,
    events: mpsc::Sender<raft::RaftEvent>,
) -> anyhow::Result<(raft::Raft, raft::Identity)> {
    let path = config.store_path();
    // Opening and replaying block, and must not keep a worker thread from serving connections.
    let opened = tokio::task::spawn_blocking(move || raft::DataDirectory::open(engine, &path, &identity));
    let disk = opened.await.context("opening the data directory")??;
    let identity = disk.identity.clone();
    let address = |name: &String| peers.address_of(name).unwrap_or_default().to_owned();
    let founders = raft::Members::founders(identity.peers.iter().map(|it| (it.clone(), address(it))));
    let options = raft::Options {
        id: identity.raft_id(),
        election_timeout: config.election_timeout_mills,
        snapshot_entries: config.snapshot_entries.max(1),
        snapshot_bytes: config.snapshot_bytes.max(1) as usize,
        founders,
        address: peers.own_address().to_owned(),
    };
    let (members, following) = channel::channel(raft::Members::default());
    let (ban, mut banned) = mpsc::channel(1);
    let outbox: Box<dyn Fn(Message) -> bool + Send> =
        raft::transport::connect(&identity, peers.own_address(), following, ban, connector.clone(), stop);
    let raft = tokio::task::spawn_blocking(move || raft::start(options, disk, outbox, events, members))
        .await
        .context("reading the data directory")??;
    let told = raft.clone();
    let stop = stop.clone();
    tokio::spawn(async move {
        while let Some(Some((by, why))) = stop.run_until_cancelled(banned.recv()).await {
            told.refused(by, why);
        }
    });
    Ok((raft, identity))
}

/// The identity of this controller, from its configuration. A controller that joins a group asks the others for it,
/// unless its data directory already has one. One with an empty directory also joins if its group exists already.
async fn identify(
    config: &Config,
    engine: &'static dyn Engine,
    peers: &config::Peers,
    connector: &raft::PeerConnector,
    stop: &CancellationToken,
    waits: fn(),
) -> anyhow::Result<raft::Identity> {
    let group = config.group();
    let own_name = peers.name(peers.self_id).unwrap_or_default();
    let mut identity = raft::Identity::new(group, own_name, &peers.names);
    let path = config.store_path();
    let others = peers.others().into_values().collect::<Vec<_>>();
    let joins =
        config.controller_join || !engine.has_written(&path) && raft::is_founded(&identity, &others, connector).await;
    let has_identity = || tokio::task::spawn_blocking(move || raft::DataDirectory::has_identity(engine, &path));
    if joins && !has_identity().await.context("reading the data directory")?? {
        waits();
        let (raft_id, founders) = raft::transport::join(group, own_name, &others, connector, stop).await?;
        (identity.joined_as, identity.peers) = (Some(raft_id), founders);
    }
    Ok(identity)
}

#[cfg(test)]
mod tests;
