//! The broker is one replica of a broker set: it serves clients and operators, on top of [`messaging`], the message
//! store ([`store`]) and replication ([`ha`]). Begin with [`start`], then `remoting/requests`.
//!
//! The controllers decide who is master, and this crate follows [`ha::RoleState`]. A slave copies its settings from the
//! master.
//!
//! - `server` holds what only the process has: connections, forwarding, what nameservers know of it.
//! - `remoting` admits requests. `remoting/requests` has all facts about each; the other files handle those of
//!   operators and replicas.
//! - `remoting/quirks` makes up for the faults of particular clients.
//! - `wire` turns frames into operations, and their results and errors into frames.
//! - `grpc` turns the calls of RocketMQ 5's SDKs into the same operations. One becomes a frame only if another process
//!   has to execute it.
//! - `router` decides for both whether this replica executes a request, and lets the next master repeat it.
//! - `forward` sends clients' requests on to the master, by the rules of the crate `forwarding`.
//! - `peers/sync` copies topics, groups, users and offsets from the master (S13).
//! - `peers/registration` registers the broker with the nameservers.
//! - `peers/repair` replaces what this disk has lost or changed of the log with the bytes of another replica.
//! - `peers/silent_slaves` calls a slave whose acknowledgement is overdue.
//! - `peers/acting` lets a slave with a fixed role act for its master while that is away.
//! - `disk` deletes the log's oldest files (`retention`), verifies the others (`scrubber`), and checks whose store this
//!   is (`provenance`), and of which format.
//! - `backup` keeps the archive up to date, and `backup/restore` makes a store from it.
//! - `observe` serves health checks, `/status.json` and `/metrics`.
//! - `background` follows the role, and saves offsets.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

mod access_control;
mod background;
mod backup;
mod connection_state;
mod disk;
mod embedded;
mod forward;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
mod grpc;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
mod observe;
mod packs;
mod peers;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
mod remoting;
mod router;
mod server;
mod stop;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
mod wire;

pub use backup::restore;
pub use catalog::sync::SyncBody;
pub use config::{BrokerRole, Config, ConfigProblem, DLedgerGroup, DLedgerPeer, FlushDiskType, TieredStorageLevel};
pub use disk::retention::FreeSpace;
pub use embedded::{Embedded, Parts as EmbeddedParts};
pub use ha::{Role, RoleState};

use crate::access_control::AccessControl;
use crate::disk::provenance::{self, Provenance, loss};
use crate::disk::{access_choice, dledger_store, retention, scrubber, store_format};
use crate::observe::{status, trends};
use crate::peers::{acting, address_check, registration, repair, silent_slaves, sync};
use crate::remoting::Rpc;
use crate::remoting::reply::pass_on;
use crate::server::Server;
use anyhow::Context;
use catalog::{Catalog, Clamped, Progress, missing_tables};
use config::{Addressed, disk_space};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ha::{HaConfig, Replication};
use node::access::Access;
use node::listener::{ExtraRoutes, Gate, Limits, Listener};
use node::remoting::Client;
use node::tls::Tls;
use proto::remoting::Frame;
use proto::topic::SCHEDULE_TOPIC;
use queues::Parts;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::{DelayLevels, Recovery, Store, StoreThreads};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// The advice in the error if `listenPort` cannot be bound.
pub const PORT_TAKEN: &str =
    "another broker may be running, here or two ports higher (its VIP port); choose another `listenPort`";
/// How long a master that is told to end waits for another replica to take over.
const HAND_OVER: Duration = Duration::from_secs(2);
/// How long peers have to disconnect after that. Clients that know GO_AWAY take milliseconds, unless they are paused.
const GRACEFUL_CLOSE: Duration = Duration::from_secs(1);

/// A started broker.
pub struct Running {
    /// The address that clients are told: `brokerIP1` and the port that is really bound.
    pub address: String,
    pub role: watch::Receiver<RoleState>,
    /// Takes another `namesrvAddr` while the broker runs.
    pub namesrv_addr: watch::Sender<Option<String>>,
    /// Serves gRPC, for further ports of this process.
    pub grpc_service: Arc<dyn node::grpc::Service>,
    main: JoinHandle<anyhow::Result<()>>,
    #[cfg(test)]
    broker: std::sync::Weak<messaging::Broker>,
}

impl Running {
    /// Waits until the broker has stopped and everything is on disk. It stops when the token given to [`start`] is
    /// cancelled. If it stops because it cannot go on, this is an error.
    pub async fn finished(self) -> anyhow::Result<()> {
        self.main.await.context("the broker's main task")?
    }
}

/// Opens the store, binds the ports and starts the broker. Its role comes later, from the controllers if there are any.
/// Fails if the configuration is wrong, a port is in use, or the store cannot be opened. Also fails if a live master
/// has other settings than this replica.
pub async fn start(config: Config, stop: CancellationToken) -> anyhow::Result<Running> {
    start_with(config, ExtraRoutes::default(), stop).await
}

/// Like [`start`], and serves `routes` over HTTP too.
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
pub async fn start_with(config: Config, routes: ExtraRoutes, stop: CancellationToken) -> anyhow::Result<Running> {
    let config = config.named().within_limits();
    config.validate()?;
    // This resolves host names, which may take seconds.
    let Addressed { config, why, ip } = node::task::blocking(|| config.addressed()).await?;
    node::ownership::check(&config.root())?;
    store_format::check(&config.root())?;
    let dledger = dledger_store::find(&config)?;
    missing_tables::check(&config.root())?;
    disk::unsupported_topics::check(&config.root())?;
    let access_control = AccessControl::open(&config)?;
    let tls = Tls::new(&config.tls)?.with_secret(config.secret()?)?;
    // Bind before the store is opened, so that a second broker fails before it touches a file.
    let listener = Listener::bind(&config.listen_address(config.listen_port))
        .await
        .map_err(|it| it.if_in_use(PORT_TAKEN))?
        .with_tls(tls.server.clone());
    let choice = access_choice::check(&config, listener.local).await?;
    let others = [
        vip_listener(&config).await,
        proxy_listener(&config, "grpcServerPort", config.grpc_port()).await,
        proxy_listener(&config, "grpcSecondPort", config.second_grpc_port()).await,
    ];
    let others = others.into_iter().flatten().map(|it| it.with_tls(tls.server.clone())).collect();
    let port = listener.local.port();
    let address = config.address(port)?;
    tracing::info!(durability = config.durability_in_words(), "starting");
    for weak in config.weak_settings() {
        tracing::warn!(advice = weak.cure(), "{}", weak.problem());
    }
    tracing::info!(address, why, "clients, nameservers and controllers are told this address; `brokerIP1` changes it");
    let by_network = config.address_by_network(port)?;
    if !by_network.is_empty() {
        tracing::info!(%by_network, "Baton's nameservers tell clients in these networks other addresses");
    }
    warn_about_loopback(&config, ip);
    let client = Client::new(tls.client_options(config.access.signing()));
    let file_size = config::log_file_size(&config.store()).unwrap_or(config.mapped_file_size_commit_log);
    // The connections of this check would otherwise stay open.
    let check = async {
        anyhow::Ok(ha::check_master_at_start(&config.ha(port)?, &client.with_own_connections(), file_size).await?)
    };
    listener.while_starting("it asks the master for its settings", check).await?;
    let opening = open(config, dledger, stop.clone());
    let (config, store, recovery, catalog) = listener.while_starting("it opens its store", opening).await?;
    choice.note(&config);
    disk_space::capped_levels(&config).chain(disk_space::too_small(&config)).for_each(|it| tracing::warn!("{it}"));
    for cut in &recovery.cut {
        tracing::warn!(cut, "recovery cut the log");
    }
    // Replication ends later than the listener and the registration, so it has a token of its own.
    let inner = CancellationToken::new();
    let archived_histories = restore::histories_for_empty_replica(&config, &store);
    let archived_histories = listener.while_starting("it looks into the archive", archived_histories).await;
    let ha_config = HaConfig { loss: loss(&recovery, &catalog), archived_histories, ..config.ha(port)? };
    if config.has_controllers() {
        let (epochs, identity) = (absolute(&ha_config.epoch_file), absolute(&ha_config.identity_file));
        tracing::info!(epochs, identity, "files of this replica");
    }
    if !config.may_be_slave() {
        // A slave also knows which waiting messages this master had delivered. If this log has lost some of their
        // copies, they have to be delivered again. So the master then keeps its own progress.
        if config.acting_master_enabled() && !recovery.lost_acknowledged() {
            let progress = sync::take_over_progress(&ha_config, &store, &catalog, &client);
            listener.while_starting("it asks its slaves for their progress", progress).await;
        }
        catalog.edit(|progress| move_back(&store, progress, &config.delay_levels()));
    }
    let replication = Replication::start(ha_config, store.clone(), client.clone(), inner.clone());
    let replication = match listener.while_starting("it prepares the replication", replication).await {
        Ok(replication) => replication,
        Err(refused) => {
            // A supervisor starts the broker again and again. Each time it would recover the store as after a crash.
            if let Err(error) = node::task::blocking(move || store.shutdown()).await? {
                tracing::warn!(%error, "the store is not closed; the next start recovers it as after a crash");
            }
            return Err(refused.into());
        }
    };
    if !config.may_be_slave() {
        // There are no controllers that need the report. Without this note each later start would repeat it. A start
        // that is refused notes nothing: the next one may have controllers, or a slave whose progress it takes over.
        let noting = store.clone();
        let noted = node::task::blocking(move || noting.losses_reported()).await?;
        noted.inspect_err(|_| inner.cancel())?;
    }
    let store_host = SocketAddr::new(ip, port);
    let parts = Parts { config, address: address.clone(), store_host, store: store.clone(), replication, catalog };
    let server = Server::new(parts, access_control, client);
    let role = server.broker.role.clone();
    let (namesrv_addr, nameservers) = (server.namesrv_addr.clone(), server.namesrv_addr.subscribe());
    #[cfg(test)]
    let broker = Arc::downgrade(&server.broker);
    let front_ends = FrontEnds::new(server, &tls)?;
    let grpc_service = front_ends.grpc_service.clone();
    let main = tokio::spawn(run(front_ends, (listener, routes), others, store, nameservers, stop, inner));
    Ok(Running {
        address,
        role,
        namesrv_addr,
        grpc_service,
        main,
        #[cfg(test)]
        broker,
    })
}

/// What answers the two protocols.
struct FrontEnds {
    rpc: Arc<Rpc>,
    grpc: Arc<grpc::FrontEnd>,
    grpc_service: Arc<dyn node::grpc::Service>,
    limits: Limits,
}

impl FrontEnds {
    fn new(server: Arc<Server>, tls: &Tls) -> anyhow::Result<FrontEnds> {
        let broker = &server.broker;
        let settings = &broker.config.access;
        let by_network = broker.config.address_by_network(broker.replica.store_host.port())?;
        let names = settings.published().chain([broker.replica.address.clone()]);
        let names = names.chain(by_network.addresses().map(str::to_owned)).collect();
        let access = Access::new(broker.config.wanted_secret()?, names).with_tls(tls);
        let checks_users = server.access_control.is_on();
        let gate = Gate {
            networks: settings.trusted_networks().map_err(anyhow::Error::msg)?.into(),
            login: access_control::login(broker),
            checks_calls: checks_users,
            checked_path: None,
        };
        let proxies = node::listener::networks("trustedProxies", &broker.config.trusted_proxies);
        let limits = Limits { trusted_proxies: proxies.map_err(anyhow::Error::msg)?.into(), gate, ..Limits::default() };
        let rpc = Arc::new(Rpc { server, access });
        let grpc = grpc::FrontEnd::new(rpc.server.clone());
        Ok(FrontEnds { grpc_service: node::grpc::greeting(grpc.clone(), checks_users), rpc, grpc, limits })
    }
}

/// The second port, `listenPort` - 2. Only Java's slaves need it, so the broker also starts without it.
async fn vip_listener(config: &Config) -> Option<Listener> {
    let port = config.vip_port()?;
    match Listener::bind(&config.listen_address(port)).await {
        Ok(listener) => Some(listener),
        Err(error) => {
            let advice = "Java slaves of this broker get no topics; choose another `listenPort`, or set \
                          `enableVipListener=false` if there are none";
            tracing::warn!(%error, advice, "the second port, listenPort - 2, is not served");
            None
        }
    }
}

/// A port on which applications expect RocketMQ's proxy. Such a proxy, or another broker of this host, may have it.
async fn proxy_listener(config: &Config, key: &str, port: Option<u16>) -> Option<Listener> {
    let bound = Listener::bind(&config.listen_address(port?)).await;
    let advice = "give gRPC clients `listenPort`, or choose another port";
    bound
        .inspect_err(|error| tracing::warn!(%error, advice, "`{key}` is not served"))
        .ok()
        .map(Listener::preferring_http2)
}

/// Opens the store. If `dledger` has messages of RocketMQ's DLedger, they are carried over first.
async fn open(
    config: Config,
    dledger: Option<PathBuf>,
    stop: CancellationToken,
) -> anyhow::Result<(Config, StoreThreads, Recovery, Catalog)> {
    // Recovery reads the whole tail of the log.
    node::task::blocking(move || {
        let files = config.store();
        let folders = ["config", "consumequeue", "index"].map(|name| files.root.join(name));
        folders.iter().chain([&files.commit_log]).for_each(|folder| node::ownership::close_to_others(folder));
        tracing::info!(root = absolute(&files.root), commit_log = absolute(&files.commit_log), "store");
        provenance::check_role(&config)?;
        let had_tables = dledger.is_none() && missing_tables::is_batons(&files.root);
        if let Some(from) = dledger {
            dledger_store::carry_over(&config, &from, &|| stop.is_cancelled())?;
        }
        let (store, recovery) = Store::open(config::keep_file_sizes(files))?;
        let accepted = Provenance::read(&config, had_tables).decide(&config, store.max_offset() > 0);
        if let Err(refused) = accepted.and_then(|()| restore::take_over(&config.root())) {
            store.shutdown()?;
            return Err(refused);
        }
        store_format::mark(&config.root());
        // Slaves ask for this setting, and need the size that is in force.
        let config = Config { mapped_file_size_commit_log: store.log_file_size(), ..config };
        let catalog = Catalog::open(config.catalog(store.max_offset())?)?;
        Ok((config, store, recovery, catalog))
    })
    .await?
}

/// The absolute path, because a reader of the log may not know this process's folder.
fn absolute(path: &Path) -> String {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).display().to_string()
}

/// Moves consumer offsets and delay levels back that are beyond the ends of their queues. Otherwise the next messages
/// would be skipped. Only a master with a fixed role can do this at its start: another replica may lack the rest of its
/// queues.
fn move_back(store: &Store, progress: &mut Progress, levels: &DelayLevels) {
    let ends: BTreeMap<_, _> = store.queue_ends().into_iter().map(|it| ((it.topic, it.queue_id), it.end)).collect();
    let end = |topic: &str, queue_id| ends.get(&(topic.to_owned(), queue_id)).copied().unwrap_or(0);
    for Clamped { key: queue, queue_id: id, from, to } in
        progress.clamp(u64::MAX, |topic, queue_id, _| end(topic, queue_id))
    {
        tracing::warn!(queue, id, from, to, "a consumer offset was beyond its queue's end and was moved back");
    }
    for level in 1..=levels.max() {
        let (from, to) = (progress.delays().get(level), end(SCHEDULE_TOPIC, level - 1));
        if from > to {
            tracing::warn!(
                level,
                from,
                to,
                "more of a delay level was delivered than its queue has; it was moved back"
            );
            progress.clamp_delay(level, to);
        }
    }
}

/// Other hosts cannot reach a loopback address.
fn warn_about_loopback(config: &Config, ip: IpAddr) {
    let elsewhere =
        |list: Vec<String>| list.into_iter().find(|it| !it.starts_with("127.") && !it.starts_with("localhost"));
    if ip.is_loopback()
        && let Some(other) = elsewhere(config.controllers()).or_else(|| elsewhere(config.nameservers()))
    {
        tracing::warn!(%ip, other, "clients on other hosts cannot reach this address; set `brokerIP1`");
    }
}

/// The tasks behind the answers to clients and slaves: forwarding, copying tables, delivering delayed messages, and so
/// on. They run until `stop` is cancelled.
fn services(server: &Arc<Server>, client: &Client, stop: &CancellationToken) -> Vec<BoxFuture<'static, ()>> {
    let broker = server.broker.clone();
    let passing_on = server.clone();
    let from_master = Arc::new(move |_: &str, request: Frame| Some(pass_on(&passing_on, &request)));
    let mut tasks = vec![
        server.forward.clone().run(stop.clone()).boxed(),
        silent_slaves::run(server.clone(), stop.clone()).boxed(),
        access_control::follow_files(server.access_control.clone(), stop.clone()).boxed(),
        background::follow_role(server.clone(), stop.clone()).boxed(),
        background::notify_consumers(server.clone(), stop.clone()).boxed(),
        background::replicate_progress(broker.clone(), stop.clone()).boxed(),
        background::keep_journal(broker.clone(), stop.clone()).boxed(),
        background::save_offsets(broker.clone(), stop.clone()).boxed(),
        background::save_delays(broker.clone(), stop.clone()).boxed(),
        background::finish_deletions(broker.clone(), stop.clone()).boxed(),
        background::finish_undeletions(broker.clone(), stop.clone()).boxed(),
        sync::run(server.clone(), server.for_replicas(client.clone()).with_handler(from_master), stop.clone()).boxed(),
    ];
    tasks.extend(server.broker.tasks(stop));
    tasks
}

#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
async fn run(
    front_ends: FrontEnds,
    (listener, routes): (Listener, ExtraRoutes),
    others: Vec<Listener>,
    store: StoreThreads,
    namesrv_addr: watch::Receiver<Option<String>>,
    stop: CancellationToken,
    inner: CancellationToken,
) -> anyhow::Result<()> {
    let FrontEnds { rpc: handler, grpc, grpc_service: service, limits } = front_ends;
    let server = handler.server.clone();
    let client = server.client.clone();
    let (broker, mut tasks) = (&server.broker, JoinSet::new());
    let http = routes.added_to(status::router(server.clone()));
    let (mut listening, graceful_stop) = (JoinSet::new(), CancellationToken::new());
    let prepared = |it: Listener| it.with_graceful_stop(graceful_stop.clone()).with_service(service.clone());
    for other in others {
        listening.spawn(prepared(other).serve(handler.clone(), None, limits.clone(), inner.clone()));
    }
    for task in services(&server, &client, &inner) {
        tasks.spawn(task);
    }
    listening.spawn(prepared(listener).serve(handler, Some(http), limits, inner.clone()));
    tasks.spawn(grpc.watch_isolation(inner.clone()));
    tasks.spawn(background::every_second(server.clone(), inner.clone()));
    tasks.spawn(peers::other_sets::run(server.clone(), inner.clone()));
    tasks.spawn(trends::run(server.clone(), inner.clone()));
    tasks.spawn(retention::clean_up(broker.clone(), inner.clone()));
    tasks.spawn(repair::run(server.clone(), server.for_replicas(client.clone()), inner.clone()));
    tasks.spawn(packs::run(server.clone(), server.for_replicas(client.clone()), inner.clone()));
    tasks.spawn(scrubber::run(server.clone(), inner.clone()));
    if broker.config.has_archive() {
        let location = backup::location(&broker.config);
        tasks.spawn(backup::run(server.clone(), Arc::new(move || location.open()), inner.clone()));
    }
    tasks.spawn(provenance::claim_when_proved(broker.clone(), inner.clone()));
    tasks.spawn(acting::run(server.clone(), inner.clone()));
    tasks.spawn(address_check::run(server.clone(), client.clone(), inner.clone()));
    let leaving = CancellationToken::new();
    let registration = tokio::spawn(registration::run(server.clone(), client, namesrv_addr, leaving.clone()));

    let mut failed = server.failed.subscribe();
    tokio::select! {
        () = stop.cancelled() => {}
        _ = failed.wait_for(Option::is_some) => {}
    }
    let failed = *failed.borrow();
    tracing::info!("stopping");
    server.presence.leaving.store(true, Ordering::Release);
    // Another replica takes over before the ports close, so that writes go on (S10).
    if failed.is_none()
        && let Err(why) = broker.replication.hand_over(HAND_OVER).await
    {
        tracing::warn!(why, "stopping as the master: no other replica has taken over");
    }
    leaving.cancel();
    // From now on clients are told to connect again. They reach the next process on this address, or another replica.
    graceful_stop.cancel();
    broker.groups.long_polling().close();
    broker.wake_consumers();
    let gone = async { while listening.join_next().await.is_some() {} };
    if tokio::time::timeout(GRACEFUL_CLOSE, gone).await.is_err() {
        tracing::info!("some peers have not gone away");
    }
    broker.replica.begin_stopping();
    registration.await.context("the registration task")?;
    broker.replica.mastership().inspect(|mastership| _ = broker.publish(mastership));
    broker.replication.shutdown().await;
    inner.cancel();
    for tasks in [&mut listening, &mut tasks] {
        while let Some(ended) = tasks.join_next().await {
            ended.context("a task of the broker")?;
        }
    }
    background::save_offsets_now(broker).await;
    background::save_delays_now(broker).await;
    broker.catalog.renew_backups().await;
    node::task::blocking(move || store.shutdown()).await??;
    tracing::info!("stopped");
    failed.map_or(Ok(()), |why| Err(anyhow::anyhow!(why)))
}

#[cfg(test)]
mod tests;
