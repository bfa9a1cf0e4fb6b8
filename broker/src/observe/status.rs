//! Serves HTTP on the broker's port: health, role checks, `/metrics`, `/status.json` and `/trends.json`.

use super::{health, page};
use crate::server::Server;
use axum::Router;
use axum::extract::{RawQuery, State};
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use config::disk_space;
use ha::{HaStatus, Role, SlaveStatus};
use node::shared_page::SharedPage;
use node::task;
use proto::BrokerId;
use serde::Serialize;
use std::sync::Arc;

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Slave {
    broker_id: BrokerId,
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

pub fn router(server: Arc<Server>) -> Router {
    let (checks, counted) = (health::router(&server), server.clone());
    let checks = checks.route("/trends.json", get(trends).with_state(server.clone()));
    let (statuses, figures) = (SharedPage::default(), SharedPage::default());
    // Both pages look at all topics, groups and clients, which may take as long as thousands of sends.
    let text = move || ([(CONTENT_TYPE, "application/json")], proto::json::to_vec(&status(&server)));
    let status = move || async move { statuses.get(async move { task::blocking(text).await }).await };
    let metrics =
        move || async move { figures.get(async move { task::blocking(move || page::answer(&counted)).await }).await };
    checks.route("/status.json", get(status)).route("/metrics", get(metrics))
}

/// The query may be `group=NAME`. The name is not escaped: `%` is one of its letters, and `&` is none.
async fn trends(State(server): State<Arc<Server>>, RawQuery(query): RawQuery) -> impl IntoResponse {
    let group = query.as_deref().and_then(|query| query.strip_prefix("group="));
    ([(CONTENT_TYPE, "application/json")], proto::json::to_vec(&server.trends.samples(group)))
}

fn status(server: &Server) -> serde_json::Value {
    let broker = &server.broker;
    let role = broker.role.borrow().clone();
    let store = &broker.store;
    let (name, master) = match &role.role {
        Role::Unassigned => ("unassigned", None),
        Role::Master => ("master", Some(broker.replica.address.clone())),
        Role::Slave { master } => ("slave", Some(master.address.clone())),
    };
    let replication = broker.replication.status();
    let settings = broker.catalog.settings();
    let ((producers, consumers), consumer_conflicts) = {
        let clients = broker.groups.clients();
        (clients.count(), clients.conflicts())
    };
    let nameservers = server.namesrv_addr.borrow().clone().unwrap_or_default();
    let by_network = broker.replica.live().address_by_network(broker.replica.store_host.port()).unwrap_or_default();
    serde_json::json!({
        "cluster": broker.config.broker_cluster_name,
        "brokerName": broker.config.broker_name,
        "brokerId": role.broker_id,
        "address": broker.replica.address,
        "haAddress": broker.replication.ha_address(),
        "version": proto::VERSION_NAME,
        "build": proto::release::Release::own().build,
        "addressByNetwork": by_network.to_string(),
        "nameservers": node::properties::list(&nameservers).collect::<Vec<_>>(),
        "controllers": broker.config.controllers(),
        // Consoles use only brokers with this field, because others ignore `proto::network::ON_BEHALF_OF`.
        "accessControl": server.access_control.is_on(),
        "diskUsedRatio": disk_space::fullest(&broker.config).0.used_ratio(),
        "role": name,
        "master": master,
        "masterEpoch": role.master_epoch,
        // Wall clock of when this master opened its writes.
        "promotedMs": broker.replica.promoted_ms(),
        "syncStateSet": role.sync_state_set,
        "syncStateSetEpoch": role.sync_state_set_epoch,
        "durability": broker.config.durability_in_words(),
        "minOffset": store.min_offset(),
        "maxOffset": store.max_offset(),
        "flushedOffset": store.flushed_offset(),
        "confirmOffset": store.confirm_offset(),
        "dispatchBehind": store.dispatch_behind(),
        "diskProbeAgeMs": store.disk_probe_age_ms(),
        // Places where the disk has lost or changed the commit log, as long as no replica has repaired them.
        "damage": store.damages().iter().map(ToString::to_string).collect::<Vec<_>>(),
        // Only the master of a set with an archive has this.
        "archive": crate::backup::status(broker),
        "slaves": replication.slaves.iter().map(|it| Slave::of(&replication, it)).collect::<Vec<_>>(),
        "topics": settings.topics.count(),
        "groups": settings.groups.count(),
        "producers": producers,
        "consumers": consumers,
        // Consumer groups that are deployed wrongly.
        "consumerConflicts": consumer_conflicts,
        // Groups whose unread messages keep files of the log, or soon will.
        "laggingGroups": **broker.replica.disk_use.lagging_groups.load(),
        // Messages that groups were moved past in the last day, although nobody has asked for it.
        "skips": broker.groups.recent_skips(),
        "heldPulls": broker.groups.long_polling().count(),
        "putMessages": broker.replica.statistics.all_sent.messages(),
        "putTps": broker.replica.statistics.rates(node::clock::monotonic_ms()).put[0],
        "gotMessages": broker.replica.statistics.all_fetched.messages(),
    })
}
