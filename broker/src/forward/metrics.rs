//! Metrics of forwarded requests.

use forwarding::queue::ForwardRefusal;
use node::metrics::{Counters, Registry, as_micros, micros};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use std::time::Duration;

#[derive(Debug)]
pub struct ForwardMetrics {
    forwarded: Counter,
    refused: Counters,
    resolved: Counters,
    hop: Histogram,
}

impl ForwardMetrics {
    pub fn new(registry: &mut Registry) -> ForwardMetrics {
        let it = ForwardMetrics {
            forwarded: Counter::default(),
            refused: Counters::default(),
            resolved: Counters::default(),
            hop: micros(),
        };
        registry.register("baton_forwarded", "Requests sent on to the master", it.forwarded.clone());
        let help = "Requests for the master that were refused instead";
        registry.register("baton_forward_refused", help, it.refused.clone());
        let help = "Sends whose answer was lost with a master, by what the next one's log says of them";
        registry.register("baton_forward_resolved", help, it.resolved.clone());
        let help = "From sending a request on to the master's answer";
        registry.register("baton_forward_hop_microseconds", help, it.hop.clone());
        // Create the counters at the start. Otherwise Prometheus would not see the first event as a rise.
        for why in [
            ForwardRefusal::Full,
            ForwardRefusal::Late,
            ForwardRefusal::Outdated,
            ForwardRefusal::NotMaster,
            ForwardRefusal::Unknown,
            ForwardRefusal::ShuttingDown,
        ] {
            drop(it.refused.get_or_create(&reason(why)));
        }
        for name in ["found", "absent"] {
            drop(it.resolved.get_or_create(&outcome(name)));
        }
        it
    }

    pub fn sent(&self) {
        self.forwarded.inc();
    }

    pub fn answered(&self, took: Duration) {
        self.hop.observe(as_micros(took));
    }

    pub fn refused(&self, why: ForwardRefusal) {
        self.refused.get_or_create(&reason(why)).inc();
    }

    /// The log has a send whose answer was lost.
    pub fn found(&self) {
        self.resolved.get_or_create(&outcome("found")).inc();
    }

    /// The log does not have a send whose answer was lost.
    pub fn absent(&self) {
        self.resolved.get_or_create(&outcome("absent")).inc();
    }
}

fn reason(why: ForwardRefusal) -> Vec<(&'static str, String)> {
    vec![("reason", why.label().to_owned())]
}

fn outcome(name: &str) -> Vec<(&'static str, String)> {
    vec![("outcome", name.to_owned())]
}
