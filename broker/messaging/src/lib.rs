//! What a broker does with messages, apart from any protocol. Begin with [`Broker`], then [`produce::send`].
//!
//! The operations in [`produce`] and [`consume`] take typed arguments, and refuse with an [`error::OperationError`]. A
//! front end decodes requests, calls them, and encodes the results. It also reaches clients and other brokers for this
//! crate ([`links`]).
//!
//! - `broker` is the state that operations share, and says what this replica may do in its role.
//! - `operation`, `error` say who calls an operation, and what comes of it.
//! - `links` has the two traits through which the crate reaches clients and other brokers.
//! - `produce` has sends, messages that consumers send back, recalls, ends of transactions.
//! - `consume` has pulls, pops, their receipts, consumer offsets, lite topics.
//! - `append` appends and confirms what the broker itself writes.
//! - `mastership`, `promotion` own what only a master has (pops, timers, transactions), and go on where the last one
//!   stopped (S13).
//! - `waiting` delivers messages that wait. `hand_over` passes its progress on in a planned change (S10).
//! - `settings` changes topics, groups and users, and deletes topics. The crate `catalog` owns all tables.
//! - `clients` knows the connected producers and consumers, and their subscriptions.
//! - `filter` evaluates tags and SQL92 expressions.
//! - `quotas` limits what small requests can make the broker do.
//! - `counters` counts the traffic for RocketMQ's tools and for Prometheus.
//! - `config` has the keys of the broker's file.

mod append;
pub mod broker;
pub mod clients;
pub mod config;
pub mod consume;
pub mod counters;
pub mod disk_space;
pub mod error;
pub mod filter;
mod limit;
pub mod links;
mod mastership;
pub mod operation;
pub mod produce;
mod promotion;
pub mod quotas;
pub mod settings;
mod tasks;
pub mod waiting;

pub use broker::{Broker, Parts};
pub use mastership::Mastership;
