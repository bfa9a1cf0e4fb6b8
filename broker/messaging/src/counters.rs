//! Counts the traffic: [`statistics`] for RocketMQ's tools, [`metrics`] for Prometheus.

pub mod metrics;
pub mod statistics;
