//! Serves HTTP on the broker's port: health, role checks, `/metrics` and `/status.json`.

use crate::broker::Broker;
use crate::metrics::page;
use crate::tables::clients::Conflicts;
use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::routing::get;
use ha::{HaStatus, Role, SlaveStatus};
use node::shared_page::SharedPage;
use node::task;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::Ordering;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    cluster: String,
    broker_name: String,
    broker_id: i64,
    address: String,
    ha_address: String,
    version: &'static str,
    /// `master`, `slave` or `unassigned`.
    role: &'static str,
    master: Option<String>,
    master_epoch: i32,
    /// Wall clock of when this master opened its writes.
    promoted_ms: Option<i64>,
    sync_state_set: Vec<i64>,
    sync_state_set_epoch: i32,
    durability: String,
    min_offset: i64,
    max_offset: i64,
    flushed_offset: i64,
    confirm_offset: i64,
    dispatch_behind: i64,
    disk_probe_age_ms: u64,
    /// Places where the disk has lost or changed the commit log, as long as no replica has repaired them.
    damage: Vec<String>,
    /// On a master, its connected slaves.
    slaves: Vec<Slave>,
    topics: usize,
    groups: usize,
    producers: usize,
    consumers: usize,
    /// Consumer groups that are deployed wrongly.
    consumer_conflicts: Conflicts,
    held_pulls: usize,
    put_messages: u64,
    put_tps: f64,
    got_messages: u64,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Slave {
    broker_id: i64,
    in_sync: bool,
    lag_bytes: i64,
    copied_bytes_per_second: i64,
    /// Until a slave that is far behind has caught up.
    seconds_left: Option<i64>,
}

impl Slave {
    fn of(status: &HaStatus, it: &SlaveStatus) -> Slave {
        Slave {
            broker_id: it.id,
            in_sync: it.in_sync,
            lag_bytes: (status.master_max_offset - it.ack_offset).max(0),
            copied_bytes_per_second: it.progress.bytes_per_second,
            seconds_left: it.progress.seconds_left,
        }
    }
}

pub fn router(broker: Arc<Broker>) -> Router {
    let (ready, master, slave, counted) = (broker.clone(), broker.clone(), broker.clone(), broker.clone());
    let (statuses, figures) = (SharedPage::default(), SharedPage::default());
    // Both pages look at all topics, groups and clients, which may take as long as thousands of sends.
    let text = move || ([(CONTENT_TYPE, "application/json")], proto::json::to_vec(&status(&broker)));
    let status = move || async move { statuses.get(async move { task::blocking(text).await }).await };
    let metrics =
        move || async move { figures.get(async move { task::blocking(move || page::answer(&counted)).await }).await };
    node::health::router(move || own_address(&ready).and(readiness(&ready)).and_then(|it| found(&ready, it)))
        .merge(node::health::role("/role/master", move || has_role(&master, "master")))
        .merge(node::health::role("/role/slave", move || has_role(&slave, "slave")))
        .merge(Router::new().route("/status.json", get(status)).route("/metrics", get(metrics)))
}

/// For load balancers. A broker that is stopping has no role any more.
fn has_role(broker: &Broker, wanted: &str) -> Result<String, String> {
    let is = readiness(broker)?;
    if is == wanted { Ok(is) } else { Err(is) }
}

fn readiness(broker: &Broker) -> Result<String, String> {
    if broker.leaving.load(Ordering::Acquire) {
        return Err("stopping".into());
    }
    match broker.role.borrow().role {
        Role::Unassigned => Err("no role yet: waiting for the controllers".into()),
        Role::Master => Ok("master".into()),
        Role::Slave { .. } => Ok("slave".into()),
    }
}

/// Comes before the role, because a replica with its master's address never gets one.
fn own_address(broker: &Broker) -> Result<(), String> {
    match broker.is_address_taken.load(Ordering::Relaxed) {
        true => Err(format!("another broker has answered at {}: correct `brokerIP1`", broker.address)),
        false => Ok(()),
    }
}

/// A broker is ready only when a nameserver has registered it, because clients find it there. It stays ready if the
/// nameservers fail later.
fn found(broker: &Broker, role: String) -> Result<String, String> {
    let nameservers = broker.live().nameservers();
    if nameservers.is_empty() || broker.announced.load(Ordering::Acquire) {
        return Ok(role);
    }
    Err(format!("{role}, but not registered with any nameserver yet: {}", nameservers.join(", ")))
}

fn status(broker: &Broker) -> Status {
    let role = broker.role.borrow().clone();
    let store = &broker.store;
    let (name, master) = match &role.role {
        Role::Unassigned => ("unassigned", None),
        Role::Master => ("master", Some(broker.address.clone())),
        Role::Slave { master } => ("slave", Some(master.address.clone())),
    };
    let replication = broker.replication.status();
    let settings = broker.metadata.settings();
    let ((producers, consumers), consumer_conflicts) = {
        let clients = broker.clients.lock();
        (clients.count(), clients.conflicts())
    };
    Status {
        cluster: broker.config.broker_cluster_name.clone(),
        broker_name: broker.config.broker_name.clone(),
        broker_id: role.broker_id,
        address: broker.address.clone(),
        ha_address: broker.ha_address.clone(),
        version: proto::VERSION_NAME,
        role: name,
        master,
        master_epoch: role.master_epoch,
        promoted_ms: broker.promoted_ms(),
        sync_state_set: role.sync_state_set.iter().copied().collect(),
        sync_state_set_epoch: role.sync_state_set_epoch,
        durability: broker.config.durability_in_words(),
        min_offset: store.min_offset(),
        max_offset: store.max_offset(),
        flushed_offset: store.flushed_offset(),
        confirm_offset: store.confirm_offset(),
        dispatch_behind: store.dispatch_behind(),
        disk_probe_age_ms: store.disk_probe_age_ms(),
        damage: store.damages().iter().map(ToString::to_string).collect(),
        slaves: replication.slaves.iter().map(|it| Slave::of(&replication, it)).collect(),
        topics: settings.topics.count(),
        groups: settings.groups.count(),
        producers,
        consumers,
        consumer_conflicts,
        held_pulls: broker.long_polling.count(),
        put_messages: broker.statistics.all_sent.messages(),
        put_tps: broker.statistics.rates(node::clock::monotonic_ms()).put[0],
        got_messages: broker.statistics.all_fetched.messages(),
    }
}
