//! Owns the tables of a broker, keeps them on disk, and keeps them in step with the other replicas of its set (S13).
//! Begin with `leader`, which has the rule of their replication, then [`Catalog`].
//!
//! There are two kinds of tables. The *settings* (topics, groups, users) change seldom, by a [`Change`] that is on disk
//! before anybody sees it. The *progress* (offsets, pops, queue locks, deliveries) changes all the time, by an
//! [`Update`] that names the position of the commit log that it needs.
//!
//! ```text
//! master   operation ─▶ Progress ─▶ Update ─▶ journal        Leader ─▶ the consumer's answer
//!                                     │                        ▲
//! slave                               └─▶ Follower ─▶ Progress ─▶ journal ─▶ next poll
//! ```
//! - `settings`, `progress` are the tables. Pure. `progress` says how to add one.
//! - [`declaration`] is the part of the settings that holds for the whole cluster, with its rules. Pure.
//! - `leader` decides when a master may answer, and which slaves have enough to be in the SyncStateSet. Pure.
//! - [`follower`] decides what a slave may apply and acknowledge. Pure.
//! - `ledger` numbers the updates, keeps them for the slaves, and refuses those of a replaced master. Pure.
//! - `handle` is the [`Catalog`], and `leadership` adds what only a master may do. They own locks, clocks and waits.
//! - [`sync`] has the request with which slaves copy the tables.
//! - `files` writes RocketMQ's JSON files and their journals, and deals with damaged ones.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

pub mod declaration;
mod error;
mod files;
pub mod follower;
mod handle;
mod leader;
mod leadership;
mod ledger;
mod limit;
mod progress;
mod settings;
mod shared;
pub mod sync;

pub use error::{CatalogError, NotReplicated};
pub use files::writer::{Applied, CatalogOptions, CatalogWriter};
pub use files::{json_file, missing_tables, table_sizes, timer_checkpoint};
pub use handle::Catalog;
pub use leadership::{Leadership, LeadershipOptions, StoredBy};
pub use limit::{Limit, use_small_limits};
pub use progress::locks::LockedQueue;
pub use progress::packs::{Pack, PackState, PackTable};
pub use progress::pops::{InFlight, InFlightRun, PopChange, PopProgress};
pub use progress::snapshot::{ByQueue, OffsetFile, WITH_POPS};
pub use progress::update::{Edit, Update};
pub use progress::{Clamped, Progress, ReadFrom};
pub use settings::{
    Change, MOST_GROUPS, MOST_TOPICS, Settings, Stamp, attributes, deleted_topics, groups, holds, retry_topics, topics,
};
