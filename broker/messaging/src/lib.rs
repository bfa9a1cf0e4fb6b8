//! What a broker does with messages, apart from any protocol. Begin with [`Broker`], then [`produce::append()`].
//!
//! The operations in [`produce`] and [`consume`] take typed arguments, and refuse with an [`OperationError`]. A
//! front end decodes requests, calls them, and encodes the results. It also reaches clients and other brokers for this
//! crate ([`ClientLinks`], [`Peers`]). Only the top-level modules are public, and each lists what it offers.
//!
//! - `broker` is the state that operations share, and says what this replica may do in its role.
//! - `operation` says who calls an operation, and what comes of it.
//! - `links` has the two traits through which the crate reaches clients and other brokers.
//! - `produce` has sends, messages that consumers send back, recalls, ends of transactions.
//! - `consume` has pulls, pops, their receipts, consumer offsets, lite topics. `consume/skips` is the one place at
//!   which a group goes on without a delivery, and `consume/unread` keeps the log for those that are behind.
//! - `packs` lists the messages that have outlived their file of the log. The crate `queues` reads them.
//! - `append` appends and confirms what the broker itself writes.
//! - `mastership`, `promotion` own what only a master has (pops, timers, transactions), and go on where the last one
//!   stopped (S13).
//! - `waiting` delivers messages that wait. `hand_over` passes its progress on in a planned change (S10).
//! - `trace` tells what has become of a message.
//! - `tasks` lists what runs without a request.
//! - `settings` changes topics, groups and users, and deletes topics. The crate `catalog` owns all tables.
//! - `clients` knows the connected producers and consumers, and their subscriptions.
//! - `filter` evaluates tags and SQL92 expressions.

#![warn(unreachable_pub)]

mod append;
mod broker;
pub mod clients;
pub mod consume;
pub mod filter;
mod limit;
mod links;
mod mastership;
mod operation;
pub mod packs;
pub mod produce;
mod promotion;
pub mod settings;
mod tasks;
pub mod trace;
pub mod waiting;

use config::{error, quotas};

pub use broker::{Broker, LONGEST_DISPATCH, Parts};
pub use config::{self, counters, disk_space};
pub use error::{OperationError, group_missing, topic_missing};
pub use links::{ClientLinks, Peers, Question};
pub use mastership::Mastership;
pub use operation::{Caller, Eventual, Outcome};
pub use quotas::LongWork;
pub use quotas::creations::CreationKind;
