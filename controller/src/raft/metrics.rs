//! Metrics of the Raft thread and its callers. They are written with relaxed stores, because readers need no order.

use super::RaftError;
use crate::replicas::Outcome;
use node::metrics::{Counters, Labels, Latencies, Registry, as_micros, micros, seconds};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

#[derive(Debug)]
pub struct RaftMetrics {
    /// An observer has applied all that was committed before this time of the monotonic clock.
    pub(super) current_at: Mutex<Option<proto::Millis>>,
    pub last_index: AtomicU64,
    pub committed_index: AtomicU64,
    pub applied_index: AtomicU64,
    /// For each other controller: the entries that it lacks, and whether it was heard lately. Only the leader knows
    /// this.
    pub followers: Mutex<Vec<Follower>>,
    pub(super) leader_deaths: Counter,
    disk_write: Histogram,
    /// This metric and the next have RocketMQ's names, although Baton has no DLedger.
    appends: Counters,
    append_latency: Latencies,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    pub id: u64,
    pub lag_entries: u64,
    /// How many checks in a row found that the controller was not heard. raft-rs forgets once per election timeout what
    /// it heard, so a single check says nothing.
    pub silent_looks: u32,
}

impl Follower {
    pub fn is_heard(&self) -> bool {
        self.silent_looks < 3
    }
}

impl Default for RaftMetrics {
    fn default() -> Self {
        RaftMetrics {
            last_index: AtomicU64::new(0),
            committed_index: AtomicU64::new(0),
            applied_index: AtomicU64::new(0),
            current_at: Mutex::default(),
            followers: Mutex::default(),
            leader_deaths: Counter::default(),
            disk_write: seconds(),
            appends: Counters::default(),
            append_latency: Latencies::new_with_constructor(micros),
        }
    }
}

impl RaftMetrics {
    pub fn register(&self, registry: &mut Registry) {
        let help = "Leaders that this controller has found dead by a refused connection";
        registry.register("baton_raft_leader_deaths", help, self.leader_deaths.clone());
        let help = "Synced writes of the Raft log, the fsync included";
        registry.register("baton_raft_fsync_seconds", help, self.disk_write.clone());
        registry.register("dledger_op", "Commands proposed to the Raft log", self.appends.clone());
        // Otherwise Prometheus would not see the first event as a rise.
        for status in ["success", "timeout", "failed"] {
            drop(self.appends.get_or_create(&append_labels(status)));
        }
        let help = "From proposing a command to its being applied";
        registry.register("dledger_op_latency_microseconds", help, self.append_latency.clone());
    }

    pub(super) fn synced(&self, took: Duration) {
        self.disk_write.observe(took.as_secs_f64());
    }

    pub(super) fn proposed(&self, took: Duration, outcome: &Result<Outcome, RaftError>) {
        let status = match outcome {
            Ok(_) => "success",
            Err(RaftError::Timeout) => "timeout",
            Err(_) => "failed",
        };
        let labels = append_labels(status);
        self.appends.get_or_create(&labels).inc();
        self.append_latency.get_or_create(&labels[..1].to_vec()).observe(as_micros(took));
    }

    pub(super) fn at(&self, last: u64, committed: u64, applied: u64) {
        self.last_index.store(last, Ordering::Relaxed);
        self.committed_index.store(committed, Ordering::Relaxed);
        self.applied_index.store(applied, Ordering::Relaxed);
    }
}

fn append_labels(status: &str) -> Labels {
    vec![("dledger_operation", "append".to_owned()), ("dLedger_operation_status", status.to_owned())]
}
