//! Metrics of forwarded requests.

use forwarding::ForwardRefusal;
use node::metrics::{Counters, Registry, as_micros, micros};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct ForwardMetrics {
    forwarded: Counter,
    refused: Counters,
    hop: Histogram,
}

impl ForwardMetrics {
    pub fn new(registry: &mut Registry) -> ForwardMetrics {
        let it = ForwardMetrics { forwarded: Counter::default(), refused: Counters::default(), hop: micros() };
        registry.register("baton_forwarded", "Requests sent on to the master", it.forwarded.clone());
        let help = "Requests for the master that were refused instead";
        registry.register("baton_forward_refused", help, it.refused.clone());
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
}

fn reason(why: ForwardRefusal) -> Vec<(&'static str, String)> {
    vec![("reason", why.label().to_owned())]
}
