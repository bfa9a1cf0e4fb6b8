//! What every server process needs besides wire formats and decisions. Begin with [`listener`], which serves one port,
//! and [`remoting`], the protocol's client and server. Configuration files, logs, shutdown and clocks are here too.
//!
//! This crate knows no topic, no replica and no epoch.

pub mod access;
pub mod atomic_file;
pub mod audit;
pub mod background_writer;
pub mod clock;
pub mod fair_semaphore;
pub mod grpc;
pub mod health;
pub mod listener;
pub mod log_limiter;
pub mod memory;
pub mod metrics;
pub mod ownership;
pub mod parent;
pub mod properties;
pub mod remoting;
pub mod resolver;
pub mod shared_page;
pub mod shutdown;
pub mod socket;
pub mod task;
pub mod telemetry;
pub mod text_file;
pub mod time_slice;
pub mod tls;
pub mod unique_key;
pub mod yaml;
