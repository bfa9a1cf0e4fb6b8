//! Registers this broker and its topics with the nameservers. Begin with [`run`]. `addresses` resolves the configured
//! names, and `requests` encodes a registration.
//! `triggers` decides when a change is registered.
//!
//! Each nameserver has a task of its own, so that an unreachable one delays no other. The task registers in each
//! period, when something has changed, and when the connection is lost, because a restarted nameserver has forgotten
//! everything. After a failure it soon tries again. A replica without a role does not register, because clients cannot
//! use it yet.

mod addresses;
mod requests;
mod triggers;

use crate::server::Server;
use config::Config;
use ha::Role;
use messaging::Broker;
use node::remoting::{CallError, Client, ClientConnection};
use proto::MASTER_ID;
use proto::body::SetState;
use proto::code::{request, response};
use proto::header::{
    BrokerHeartbeatRequest, CheckReplicaRequest, RegisterBrokerRequest, RegisterBrokerResponse, UnregisterBrokerRequest,
};
use proto::network::ADDRESS_BY_NETWORK;
use proto::remoting::Frame;
use proto::topic::perm;
use requests::{LARGEST, Requests, requests};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use triggers::Triggers;

/// Pause after a failed registration. It is short, because clients wait for the routes of a restarted nameserver.
const RETRY: Duration = Duration::from_millis(250);
/// A replica that has just got its role is registered by then.
const REGISTERS_WITHIN: Duration = Duration::from_secs(2);
/// Time between two heartbeats of a broker whose slave may have to act for it.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the nameservers keep such a broker without a heartbeat, in ms. RocketMQ's default is the same.
const SILENCE_MS: i64 = 10_000;
/// How long a broker that stops waits for a nameserver.
const UNREGISTER_TIMEOUT: Duration = Duration::from_secs(1);
/// A deposed master has learnt its new role by then. If a newer master still has its place, two sets may have one name.
const FAILOVER: Duration = Duration::from_secs(10);

/// What a nameserver has made of a registration.
enum NameserverDecision {
    Registered,
    /// A master with a newer epoch has the place. The text names both addresses.
    Superseded(String),
}

/// Runs until cancelled, then unregisters everywhere at once. Follows the changes of `namesrv_addr`.
pub async fn run(
    server: Arc<Server>,
    client: Client,
    mut namesrv_addr: watch::Receiver<Option<String>>,
    stop: CancellationToken,
) {
    let mut tasks = JoinSet::new();
    tasks.spawn(report_to_controllers(server.clone(), stop.clone()));
    let apart = client.with_own_connections();
    let one = move |server: Arc<Server>, nameserver: String, stop: CancellationToken| {
        let (client, apart) = (client.clone(), apart.clone());
        async move {
            let reported = report_departures(server.broker.clone(), client.clone(), nameserver.clone());
            let reported = stop.clone().run_until_cancelled_owned(reported);
            let registered = keep_registered(server.clone(), client, nameserver.clone(), stop.clone());
            tokio::join!(registered, reported, keep_alive(server.broker.clone(), apart, nameserver, stop));
        }
    };
    let mut followed = BTreeMap::<String, CancellationToken>::new();
    loop {
        let names = server.broker.replica.live().nameservers();
        for (_, stop) in followed.extract_if(.., |name, _| !names.contains(name)) {
            stop.cancel();
            // Another name may stand for the same nameserver, so register again after this one has unregistered.
            tasks.join_next().await;
            server.broker.topics.register_soon();
        }
        for name in names {
            followed.entry(name.clone()).or_insert_with(|| {
                let stop = stop.child_token();
                tasks.spawn(addresses::follow(server.clone(), name, stop.clone(), one.clone()));
                stop
            });
        }
        let Some(Ok(())) = stop.run_until_cancelled(namesrv_addr.changed()).await else { break };
        let _turn = server.configuring.lock().await;
        let namesrv_addr = namesrv_addr.borrow_and_update().clone();
        server.broker.replica.set_live(Config { namesrv_addr, ..Config::clone(&server.broker.replica.live()) });
    }
    while tasks.join_next().await.is_some() {}
}

async fn keep_registered(server: Arc<Server>, client: Client, nameserver: String, stop: CancellationToken) {
    let broker = &server.broker;
    let mut triggers = Triggers::of(broker);
    let period = Duration::from_millis(broker.config.register_name_server_period);
    let mut registered = false;
    let mut failing = false;
    let mut superseded_since = None;
    let mut connection = None;
    loop {
        triggers.clear();
        let mut pause = period;
        if let Some(Requests { commands, size }) = registration(&server) {
            if server.metrics.registration_bytes.swap(size, Ordering::Relaxed) <= LARGEST && size > LARGEST {
                let advice = "the topics of this broker outgrow what one request to a nameserver can hold: delete \
                              unused ones, or spread them over more broker sets";
                tracing::error!(size, largest = LARGEST, parts = commands.len(), advice, "registration too large");
            }
            let registering = register(&broker.config, &client, &nameserver, commands);
            let Some(outcome) = stop.run_until_cancelled(registering).await else {
                // The nameserver may have taken it.
                registered = true;
                break;
            };
            match outcome.is_ok() {
                true => server.presence.reached_nameservers.lock().insert(nameserver.clone()),
                false => server.presence.reached_nameservers.lock().remove(&nameserver),
            };
            match outcome {
                Ok((NameserverDecision::Superseded(why), carrier)) => {
                    let since = *superseded_since.get_or_insert_with(Instant::now);
                    if registered && since.elapsed() < FAILOVER {
                        tracing::info!(nameserver, why, "not registered; this is normal after a failover");
                    } else {
                        tracing::warn!(nameserver, why, "not registered: another broker has this name");
                    }
                    // No quick retry: a deposed master must not hurry to take the place of a successor that has died.
                    (failing, connection) = (false, Some(carrier));
                }
                Ok((NameserverDecision::Registered, carrier)) => {
                    if superseded_since.take().is_some() || !registered || failing {
                        tracing::info!(nameserver, "registered: clients find this broker");
                    }
                    server.presence.announced.store(true, Ordering::Release);
                    (registered, failing, connection) = (true, false, Some(carrier));
                }
                Err(why) => {
                    if !failing {
                        tracing::warn!(nameserver, why, "not registered; trying again four times a second");
                    }
                    (failing, connection, pause) = (true, None, RETRY);
                }
            }
        }
        let topics = broker.catalog.settings().topics.count();
        let is_lost = tokio::select! {
            () = triggers.next(topics) => false,
            () = tokio::time::sleep(pause) => false,
            () = lost(connection.as_deref()) => true,
            () = stop.cancelled() => break,
        };
        if is_lost {
            tracing::info!(nameserver, "connection lost, registering again");
            connection = None;
        }
    }
    server.presence.reached_nameservers.lock().remove(&nameserver);
    // A nameserver unregisters by address, and would remove the broker that owns it.
    if registered && !server.presence.is_address_taken.load(Ordering::Relaxed) {
        unregister(broker, &client, &nameserver).await;
    }
}

/// As master, has the nameserver check each replica that leaves the SyncStateSet. It would otherwise keep one on a lost
/// host in its routes for minutes. Ends when the broker stops.
async fn report_departures(broker: Arc<Broker>, client: Client, nameserver: String) {
    let mut role = broker.role.clone();
    let mut members = role.borrow_and_update().sync_state_set.clone();
    while role.changed().await.is_ok() {
        let state = role.borrow_and_update().clone();
        let departed = members.difference(&state.sync_state_set);
        for id in departed.filter(|_| state.role == Role::Master && broker.config.has_controllers()) {
            let header = CheckReplicaRequest { broker_name: broker.config.broker_name.clone(), broker_id: *id };
            let check = Frame::request(request::BATON_CHECK_REPLICA).with_header(&header);
            let _or_it_expires = client.notify(&nameserver, check).await;
        }
        members = state.sync_state_set;
    }
}

/// Lets the controllers know while clients would not find this replica as master.
async fn report_to_controllers(server: Arc<Server>, stop: CancellationToken) {
    let mut failing_since = None;
    while stop.run_until_cancelled(tokio::time::sleep(RETRY)).await.is_some() {
        // A wrong address is reported as such. The nameservers are not its cause.
        if !server.presence.reached_nameservers.lock().is_empty()
            || server.presence.is_address_taken.load(Ordering::Relaxed)
        {
            failing_since = None;
        } else if server.broker.role.borrow().role != Role::Unassigned {
            failing_since.get_or_insert_with(Instant::now);
        }
        server
            .broker
            .replication
            .report_no_nameserver(failing_since.is_some_and(|it| it.elapsed() >= REGISTERS_WITHIN));
    }
}

/// Lets the nameserver notice soon that this broker's host is lost, so that a slave acts for it.
async fn keep_alive(broker: Arc<Broker>, client: Client, nameserver: String, stop: CancellationToken) {
    if !broker.config.acting_master_enabled() {
        return;
    }
    let header = BrokerHeartbeatRequest {
        cluster_name: broker.config.broker_cluster_name.clone(),
        broker_addr: broker.replica.address.clone(),
        broker_name: broker.config.broker_name.clone(),
        ..Default::default()
    };
    while stop.run_until_cancelled(tokio::time::sleep(HEARTBEAT_INTERVAL)).await.is_some() {
        let heartbeat = Frame::request(request::BROKER_HEARTBEAT).with_header(&header);
        // The registration warns if the nameserver cannot be reached.
        let _lost = client.call(&nameserver, heartbeat, HEARTBEAT_INTERVAL).await;
    }
}

/// Waits until the connection is lost. Waits forever if there is none.
async fn lost(connection: Option<&ClientConnection>) {
    match connection {
        Some(connection) => connection.closed().await,
        None => std::future::pending().await,
    }
}

/// Sends a registration. Also returns the connection whose end means that the nameserver may have forgotten it.
async fn register(
    config: &Config,
    client: &Client,
    nameserver: &str,
    commands: Vec<Frame>,
) -> Result<(NameserverDecision, Arc<ClientConnection>), String> {
    let timeout = Duration::from_millis(config.register_broker_timeout_mills);
    let why = |error: CallError| error.to_string();
    // Take the connection before the call. If the call opens another one, the broker registers once too often, and
    // never once too rarely.
    let connection = client.connection(nameserver).await.map_err(why)?;
    for command in commands {
        let answer = client.call(nameserver, command, timeout).await.map_err(why)?;
        match answer.code {
            response::SUCCESS => {
                // Only Baton's nameserver has this field.
                if let Ok(RegisterBrokerResponse { superseded_by: Some(holder), .. }) = answer.header() {
                    let why = answer.remark.unwrap_or(holder);
                    return Ok((NameserverDecision::Superseded(why), connection));
                }
            }
            response::REQUEST_CODE_NOT_SUPPORTED => {
                return Err("no nameserver, but something else, answers there; see `namesrvAddr`".to_owned());
            }
            code => return Err(format!("code {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
    Ok((NameserverDecision::Registered, connection))
}

/// The requests that register this replica; `None` without a role, and for a slave with another broker's address.
fn registration(server: &Server) -> Option<Requests> {
    let broker = &server.broker;
    let id = {
        let role = broker.role.borrow();
        match role.role {
            Role::Unassigned => return None,
            // It may lack users, and have topics that were deleted while it was down.
            Role::Master if broker.replica.has_declaration() && !broker.catalog.is_current() => return None,
            Role::Master => MASTER_ID,
            // A nameserver lists an address once. It would drop the owner of this one, which may be the master.
            Role::Slave { .. } if server.presence.is_address_taken.load(Ordering::Relaxed) => return None,
            Role::Slave { .. } => role.broker_id,
        }
    };
    let config = &broker.config;
    let header = RegisterBrokerRequest {
        cluster_name: config.broker_cluster_name.clone(),
        broker_name: config.broker_name.clone(),
        broker_addr: broker.replica.address.clone(),
        broker_id: id,
        ha_server_addr: Some(broker.replication.ha_address().to_owned()),
        heartbeat_timeout_millis: config.acting_master_enabled().then_some(SILENCE_MS),
        enable_acting_master: Some(config.acting_master_enabled()),
        compressed: Some(false),
        body_crc32: Some(0),
        zone_name: config.broker_zone.clone(),
    };
    let settings = broker.catalog.settings();
    let (mut topics, mut broker_permission) = (settings.topics.configs(), broker.replica.live().broker_permission);
    if settings.declaration.state(&config.broker_name) >= Some(SetState::Retiring) {
        broker_permission &= !perm::WRITE;
    }
    for topic in topics.values_mut() {
        // A route shows what the broker itself permits (`brokerPermission`).
        topic.perm &= broker_permission | !6;
    }
    let mut all = requests(&header, settings.topics.version, topics, LARGEST);
    all.commands = all.commands.into_iter().map(|it| with_addresses(broker, it)).collect();
    Some(all)
}

/// Adds the addresses for clients in other networks to a registration.
fn with_addresses(broker: &Broker, command: Frame) -> Frame {
    match broker.replica.live().address_by_network(broker.replica.store_host.port()) {
        Ok(it) if !it.is_empty() => command.with_ext(ADDRESS_BY_NETWORK, it),
        // A broker with a wrong entry does not start.
        _ => command,
    }
}

async fn unregister(broker: &Broker, client: &Client, nameserver: &str) {
    let header = UnregisterBrokerRequest {
        cluster_name: broker.config.broker_cluster_name.clone(),
        broker_name: broker.config.broker_name.clone(),
        broker_addr: broker.replica.address.clone(),
        broker_id: broker.replica.public_id(),
    };
    let command = Frame::request(request::UNREGISTER_BROKER).with_header(&header);
    if let Err(error) = client.call(nameserver, command, UNREGISTER_TIMEOUT).await {
        tracing::info!(nameserver, %error, "not unregistered; the nameserver finds out by itself");
    }
}
