//! Serves health checks, `/metrics` and `/status.json` on the nameserver's port.

use crate::metrics::metrics;
use crate::proxies::Proxies;
use crate::registry::Registry;
use crate::route::Source;
use crate::rpc::{Nameserver, Peer};
use axum::Router;
use axum::http::{StatusCode, header::CONTENT_TYPE};
use axum::response::IntoResponse;
use axum::routing::get;
use proto::Millis;
use proto::body::{ClusterInfo, ProxyReport};
use serde::Serialize;
use tokio_util::sync::CancellationToken;

/// A console reads a megabyte of the status at most.
const MOST_PROXIES: usize = 100;

/// The content of `/status.json`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Status {
    version: &'static str,
    bind_address: String,
    demands_secret: bool,
    trusts_other_hosts: bool,
    pub(crate) uptime_ms: Millis,
    pub(crate) live_replicas: usize,
    /// Replicas in the routes that are connected only to peers, and those that are connected to no nameserver.
    pub(crate) copied_replicas: usize,
    pub(crate) preserved_replicas: usize,
    pub(crate) namesrv_peers: Vec<Peer>,
    pub(crate) topics: usize,
    pub(crate) cluster: ClusterInfo,
    /// Some of the proxies, those with problems first.
    proxies: Vec<ProxyReport>,
    proxy_count: usize,
    /// Those that have lately stopped reporting.
    gone_proxies: Vec<ProxyReport>,
}

impl Status {
    pub(crate) fn of(nameserver: &Nameserver, reported: &Proxies, now: Millis) -> Status {
        let mut proxies = reported.list(now).proxies;
        let proxy_count = proxies.len();
        proxies.sort_by_key(|proxy| proxy.problems.is_empty());
        proxies.truncate(MOST_PROXIES);
        Status {
            version: proto::VERSION_NAME,
            bind_address: nameserver.config.bind_address.clone(),
            demands_secret: nameserver.config.access.demands_secret() || nameserver.config.rights().is_some(),
            trusts_other_hosts: !nameserver.config.access.trusted_networks.is_empty(),
            uptime_ms: now.saturating_sub(nameserver.started),
            live_replicas: nameserver.table.live_replicas(),
            copied_replicas: nameserver.table.count_replicas(Source::Peer),
            preserved_replicas: nameserver.table.count_replicas(Source::Preserved),
            namesrv_peers: nameserver.peers.clone(),
            topics: nameserver.table.topics().len(),
            cluster: nameserver.table.cluster_info(),
            proxies,
            proxy_count,
            gone_proxies: reported.gone(now),
        }
    }
}

pub(crate) fn router(registry: Registry, warm: CancellationToken) -> Router {
    let in_sync = move || match warm.is_cancelled() {
        true => Ok("in sync".to_owned()),
        false => Err("waiting for the brokers to register".to_owned()),
    };
    let (ready, counted) = (registry.clone(), registry.clone());
    node::health::role("/health/in-sync", in_sync)
        .route("/health/live", get(|| async { "ok\n" }))
        .route("/health/ready", get(move || is_ready(ready)))
        .route("/metrics", get(move || metrics(counted)))
        .route("/status.json", get(move || status(registry)))
}

/// The nameserver is ready while the owner of the tables runs. An empty table does not make it unready, because brokers
/// must be able to register.
async fn is_ready(registry: Registry) -> impl IntoResponse {
    match registry.is_open() {
        true => (StatusCode::OK, "ready\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "stopping\n"),
    }
}

async fn status(registry: Registry) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], proto::json::to_vec(&registry.status()))
}
