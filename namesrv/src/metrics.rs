//! Builds `/metrics` of a nameserver. RocketMQ's nameserver has no metrics, so all names are Baton's own.

use crate::registry::Registry;
use crate::status::Status;
use axum::response::{IntoResponse, Response};
use node::metrics::{Counters, Gauges, Labels, Latencies, as_micros, micros, page};
use proto::code::request;
use std::time::Duration;

/// Counters and latencies of answered requests.
#[derive(Debug)]
pub(crate) struct Metrics {
    registry: node::metrics::Registry,
    requests: Counters,
    latency: Latencies,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = node::metrics::Registry::default();
        let (requests, latency) = (Counters::default(), Latencies::new_with_constructor(micros));
        registry.register("baton_namesrv_requests", "Requests answered", requests.clone());
        registry.register("baton_namesrv_request_latency_microseconds", "Time to answer a request", latency.clone());
        Metrics { registry, requests, latency }
    }
}

impl Metrics {
    pub(crate) fn answered(&self, code: i32, answer: i32, took: Duration) {
        let kind = ("request_code", request_code(code).to_owned());
        let labels: Labels = vec![kind.clone(), ("response_code", answer.to_string())];
        self.requests.get_or_create(&labels).inc();
        self.latency.get_or_create(&vec![kind]).observe(as_micros(took));
    }
}

fn request_code(code: i32) -> &'static str {
    match code {
        request::REGISTER_BROKER => "register_broker",
        request::UNREGISTER_BROKER => "unregister_broker",
        request::BROKER_HEARTBEAT => "broker_heartbeat",
        request::GET_ROUTEINFO_BY_TOPIC => "get_routeinfo_by_topic",
        request::GET_BROKER_CLUSTER_INFO => "get_broker_cluster_info",
        request::GET_BROKER_MEMBER_GROUP => "get_broker_member_group",
        request::QUERY_DATA_VERSION => "query_data_version",
        // Peers may send any code, and each label value costs memory.
        _ => "other",
    }
}

/// Answers `GET /metrics`.
pub(crate) async fn metrics(registry: Registry) -> Response {
    let mut gauges = Gauges::new(&[]);
    write_gauges(&mut gauges, &registry.status());
    let help = "Broker sets without the write permission for any topic";
    gauges.one("baton_namesrv_broker_sets_read_only", help, registry.read_only_sets() as f64);
    gauges.process();
    page(&[&registry.metrics().registry], &gauges).into_response()
}

fn write_gauges(gauges: &mut Gauges, status: &Status) {
    let sets = &status.cluster.broker_addr_table;
    let headless = sets.values().filter(|set| !set.broker_addrs.contains_key(&proto::MASTER_ID)).count();
    gauges.one("baton_namesrv_live_replicas", "Replicas registered", status.live_replicas as f64);
    gauges.one("baton_namesrv_copied_replicas", "Replicas that only peers hear", status.copied_replicas as f64);
    gauges.one("baton_namesrv_preserved_replicas", "Replicas that nobody hears", status.preserved_replicas as f64);
    let failing = status.namesrv_peers.iter().filter(|it| it.error.is_some()).count();
    gauges.one("baton_namesrv_peers", "Other nameservers in namesrvPeers", status.namesrv_peers.len() as f64);
    gauges.one("baton_namesrv_peers_failing", "Peers that tell no routes", failing as f64);
    gauges.one("baton_namesrv_topics", "Topics routed", status.topics as f64);
    gauges.one("baton_namesrv_broker_sets", "Broker sets registered", sets.len() as f64);
    gauges.one("baton_namesrv_broker_sets_without_master", "Broker sets without a master's route", headless as f64);
    gauges.one("baton_namesrv_uptime_seconds", "Since the process began to serve", status.uptime_ms as f64 / 1000.0);
}
