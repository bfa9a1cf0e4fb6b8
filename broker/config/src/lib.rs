//! What each part of a broker may use. It holds no feature's state. Begin with [`Config`].
//!
//! - `keys` has the keys of the broker's file.
//! - `error` says why an operation is refused.
//! - `counters` counts the traffic for RocketMQ's tools and for Prometheus.
//! - `quotas` limits what small requests can make the broker do.
//! - `disk_space` measures the store's disks.

pub mod counters;
pub mod disk_space;
pub mod error;
mod keys;
pub mod quotas;

pub use keys::*;
