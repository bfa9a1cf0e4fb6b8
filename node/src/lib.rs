//! What every server process needs besides wire formats and decisions. Begin with [`listener`], which serves one port,
//! and [`remoting`], the protocol's client and server. Configuration files, logs, shutdown and clocks are here too.
//!
//! This crate knows no topic, no replica and no epoch.
//!
//! - `listener` serves remoting, gRPC, HTTP and TLS on one port, and health checks while the server starts.
//! - `remoting` has the remoting client and server.
//! - `grpc` serves the gRPC connections of clients within the limits of remoting.
//! - `resolver` resolves host names, with the last answer while the name server is slow.
//! - `access` checks signatures.
//! - `text_file`, `properties`, `yaml` read the files that operators write.
//! - `background_writer` writes the log on a thread of its own, so that a full pipe stops no server.
//! - `fair_semaphore` lets peers take turns at limited work.
//! - `time_slice` lets the threads that serve messages interrupt long computations, and the copying of a replica that
//!   is far behind.
//! - `token_bucket` limits rates.
//! - `clock`, `task` and `random` have what a simulation replaces.
//! - `parent` ends a child process with its parent.

pub mod access;
pub mod atomic_file;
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
mod proxy_header;
pub mod random;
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
pub mod token_bucket;
pub mod unique_key;
pub mod yaml;
