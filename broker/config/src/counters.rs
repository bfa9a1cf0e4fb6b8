//! Counts the traffic: `statistics` for RocketMQ's tools, `metrics` for Prometheus.

mod flows;
pub mod metrics;
pub mod statistics;

pub use metrics::{Metrics, labels, millis};
pub use statistics::traffic::{Traffic, Unit};
pub use statistics::{Rates, Totals};
