//! What operators see: health checks, `/status.json`, `/metrics`, and the report that tools get from the nameservers.

use crate::Proxy;
use axum::Router;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use forwarding::ForwardRefusal;
use forwarding::masters::{Availability, Target};
use node::metrics::{Counters, Gauges, Registry};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use proto::body::ProxyReport;
use proto::release::Release;
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A nameserver keeps a report of a few kilobytes at most.
const MOST_REPORTED_PROBLEMS: usize = 5;

pub struct Metrics {
    registry: Registry,
    pub requests: Counter,
    pub repeats: Counter,
    pub moves: Counter,
    refusals: Counters,
    /// Each client with a link holds a clone.
    clients: Arc<()>,
    pub discovery_problem: Mutex<Option<String>>,
    has_been_ready: AtomicBool,
}

/// Counts a client until it is dropped.
pub struct CountedClient {
    _count: Arc<()>,
}

impl Metrics {
    pub fn new() -> Metrics {
        let mut registry = Registry::default();
        let mut counter = |name: &str, help: &str| {
            let counter = Counter::default();
            registry.register(name, help, counter.clone());
            counter
        };
        let requests = counter("baton_proxy_requests", "Requests and calls that clients have made of brokers");
        let repeats = counter("baton_proxy_repeats", "Requests and calls that were sent to a broker again");
        let moves = counter("baton_proxy_moves", "Times that a client has got a new link to a broker");
        let refusals = Counters::default();
        registry.register("baton_proxy_refusals", "Requests and calls that no broker has answered", refusals.clone());
        for why in
            [ForwardRefusal::Late, ForwardRefusal::Outdated, ForwardRefusal::Unknown, ForwardRefusal::Unreachable]
        {
            // A series that begins at 1 would show no increase.
            drop(refusals.get_or_create(&vec![("reason", why.label().to_owned())]));
        }
        Metrics {
            registry,
            requests,
            repeats,
            moves,
            refusals,
            clients: Arc::default(),
            discovery_problem: Mutex::default(),
            has_been_ready: AtomicBool::new(false),
        }
    }

    pub fn refused(&self, why: ForwardRefusal) {
        self.refusals.get_or_create(&vec![("reason", why.label().to_owned())]).inc();
    }

    pub fn count_client(&self) -> CountedClient {
        CountedClient { _count: self.clients.clone() }
    }

    fn connections(&self) -> usize {
        Arc::strong_count(&self.clients) - 1
    }
}

pub fn router(proxy: Arc<Proxy>) -> Router {
    let pages = Router::new().route("/metrics", get(metrics_page)).route("/status.json", get(status_page));
    pages.with_state(proxy.clone()).merge(node::health::router(move || readiness(&proxy)))
}

async fn metrics_page(State(proxy): State<Arc<Proxy>>) -> impl IntoResponse {
    node::metrics::page(&[&proxy.metrics.registry], &gauges(&proxy))
}

async fn status_page(State(proxy): State<Arc<Proxy>>) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], status(&proxy).to_string())
}

/// An election must not take all proxies out of a load balancer at once.
fn readiness(proxy: &Proxy) -> Result<String, String> {
    let sets = proxy.environment.availabilities.borrow();
    let has_been_ready = &proxy.metrics.has_been_ready;
    has_been_ready.fetch_or(sets.values().any(|set| set.target().is_some()), Ordering::Relaxed);
    if proxy.listeners.stop.is_cancelled() {
        Err("it is stopping".to_owned())
    } else if !has_been_ready.load(Ordering::Relaxed) {
        Err("no broker is known yet".to_owned())
    } else if sets.values().all(|set| *set == Availability::Down) {
        Err("no broker can be reached".to_owned())
    } else {
        Ok(format!("broker sets: {}", sets.len()))
    }
}

fn gauges(proxy: &Proxy) -> Gauges {
    let mut gauges = Gauges::new(&[]);
    let connections = proxy.metrics.connections() as f64;
    gauges.one("baton_proxy_connections", "Connections of clients that use a broker set", connections);
    let sets = proxy.environment.availabilities.borrow().clone();
    let reached = sets
        .into_iter()
        .map(|(name, set)| (vec![("broker_set", name)], f64::from(u8::from(matches!(set, Availability::Master(_))))));
    gauges.many("baton_proxy_reaches_master", "Whether the proxy reaches the set's master", reached);
    gauges.process();
    gauges
}

fn status(proxy: &Proxy) -> serde_json::Value {
    let availabilities = proxy.environment.availabilities.borrow().clone();
    let describe = |(name, set): (&String, &Availability)| {
        let own_port = proxy.ports.lock().of(name).ok();
        json!({
            "name": name,
            "hasMaster": matches!(set, Availability::Master(_)),
            "epoch": set.target().and_then(Target::epoch),
            "port": own_port.map(|port| port.unwrap_or(proxy.config.remoting.remoting_listen_port)),
        })
    };
    let ProxyReport { release, connections, problems, .. } = report(proxy);
    let sets: Vec<_> = availabilities.iter().map(describe).collect();
    json!({ "kind": "proxy", "release": release, "connections": connections, "brokerSets": sets, "problems": problems })
}

pub fn report(proxy: &Proxy) -> ProxyReport {
    let mut problems = problems_of_setup(proxy);
    for (name, set) in proxy.environment.availabilities.borrow().iter() {
        problems.extend(match set {
            Availability::Master(_) | Availability::Electing => None,
            Availability::WithoutMaster(_) => Some(format!("it reaches no master of {name}")),
            Availability::Down => Some(format!("it reaches no replica of {name}")),
        });
    }
    problems.truncate(MOST_REPORTED_PROBLEMS);
    ProxyReport {
        host: String::new(),
        grpc_port: proxy.config.grpc_server_port,
        remoting_port: proxy.config.remoting.remoting_listen_port,
        release: Release::own().to_string(),
        connections: proxy.metrics.connections(),
        problems,
    }
}

/// The problems that only an operator can mend.
pub fn problems_of_setup(proxy: &Proxy) -> Vec<String> {
    let of_discovery = proxy.metrics.discovery_problem.lock().clone();
    let of_certificate = node::tls::first_expiry().and_then(|it| node::tls::expiry_warning(it, node::clock::wall_ms()));
    of_discovery.into_iter().chain(proxy.ports.lock().problems()).chain(of_certificate).collect()
}
