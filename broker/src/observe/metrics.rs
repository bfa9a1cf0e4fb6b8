//! The metrics of requests, and the registry that also has those of messages.

use crate::forward::metrics::ForwardMetrics;
use config::Config;
use config::counters::millis;
use node::metrics::{Latencies, Registry, as_micros, micros};
use parking_lot::RwLock;
use prometheus_client::metrics::histogram::Histogram;
use proto::code::response;
use proto::grpc::v2::Code;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

pub struct ServerMetrics {
    pub registry: Registry,
    pub(super) constant: [(&'static str, String); 3],
    pub forward: ForwardMetrics,
    rpc_latency: Latencies,
    /// The series of `rpc_latency`, so that a request builds no labels.
    rpc_series: RwLock<BTreeMap<(ResponseCode, &'static str), Histogram>>,
    put_latency: Histogram,
    /// Uncompressed size of the last registration with a nameserver.
    pub registration_bytes: AtomicUsize,
}

impl ServerMetrics {
    /// RocketMQ's common labels are on every sample.
    pub fn new(config: &Config) -> ServerMetrics {
        let (cluster, set) = (config.broker_cluster_name.clone(), config.broker_name.clone());
        let constant = [("cluster", cluster), ("node_type", "broker".to_owned()), ("node_id", set)];
        let mut registry = Registry::with_labels(constant.iter().map(|(k, v)| ((*k).into(), v.clone().into())));
        let forward = ForwardMetrics::new(&mut registry);
        let registration_bytes = AtomicUsize::new(0);
        let (rpc_latency, put_latency) = (Latencies::new_with_constructor(millis), micros());
        let help = "Time to answer a request; pulls and pops, which may be held, are left out";
        registry.register("rocketmq_rpc_latency_milliseconds", help, rpc_latency.clone());
        let help = "From a send's arrival to its answer, the wait for disks and replicas included";
        registry.register("baton_put_latency_microseconds", help, put_latency.clone());
        ServerMetrics {
            registry,
            constant,
            forward,
            rpc_latency,
            rpc_series: RwLock::default(),
            put_latency,
            registration_bytes,
        }
    }

    pub fn send_answered(&self, took: Duration) {
        self.put_latency.observe(as_micros(took));
    }

    pub fn answered(&self, name: &'static str, answer: i32, took: Duration) {
        // RocketMQ's codes. A client that answers for another may send any number.
        let is_known = matches!(answer, 0..=30 | 200..=215 | 604 | 1500);
        self.observe(name, ResponseCode::Remoting(is_known.then_some(answer)), took);
    }

    pub fn call_answered(&self, name: &'static str, answer: Code, took: Duration) {
        self.observe(name, ResponseCode::Grpc(answer), took);
    }

    fn observe(&self, name: &'static str, answer: ResponseCode, took: Duration) {
        let ms = took.as_secs_f64() * 1000.0;
        if let Some(series) = self.rpc_series.read().get(&(answer, name)) {
            return series.observe(ms);
        }
        let (protocol, code) = match answer {
            ResponseCode::Remoting(Some(response::SUCCESS)) => ("remoting", "success".to_owned()),
            ResponseCode::Remoting(code) => ("remoting", code.map_or("other".to_owned(), |it| it.to_string())),
            ResponseCode::Grpc(Code::Ok) => ("grpc", "success".to_owned()),
            ResponseCode::Grpc(code) => ("grpc", i32::from(code).to_string()),
        };
        let labels = vec![("protocol_type", protocol.into()), ("request_code", name.into()), ("response_code", code)];
        let series = self.rpc_latency.get_or_create_owned(&labels);
        series.observe(ms);
        self.rpc_series.write().insert((answer, name), series);
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ResponseCode {
    Remoting(Option<i32>),
    Grpc(Code),
}
