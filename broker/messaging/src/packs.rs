//! Messages below the log. Before a file of the log expires, each topic that has to outlive it gets a *pack* with its
//! messages of that file. Begin with `read`.
//!
//! - `format` says what the parts of a pack have, and `plan` when a pack can go. Pure.
//! - `read` serves consumers from log and packs alike. It never waits: `load` brings into the `cache` what is missing.
//! - `search` finds messages in packs by time, key and log offset.
//! - `cut` reads a topic's messages of one file as blocks.
//! - `listing` changes the catalog's list of packs.
//! - `usage` says what each topic takes, and why.
//!
//! The process writes, copies and deletes the packs (`broker/packs`).

mod cache;
pub mod cut;
pub mod format;
pub mod listing;
pub(crate) mod load;
pub mod plan;
pub(crate) mod read;
mod search;
pub mod usage;

use crate::broker::Broker;
use arc_swap::ArcSwap;
use cache::Cache;
use catalog::{Pack, PackTable};
use format::{Block, Index};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proto::body::TopicStorage;
use proto::ha::SlaveKind;
use proto::light_queue;
use proto::release::PACK_FORMAT;
use proto::topic::is_system_topic;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

/// Reads the parts of packs, wherever they lie.
pub trait PackSource: Send + Sync {
    fn get<'a>(&'a self, pack: &'a Pack, part: &'a str) -> BoxFuture<'a, Result<Vec<u8>, String>>;
}

/// What a broker keeps in memory about packs.
#[derive(Default)]
pub struct Packs {
    pub source: OnceLock<Arc<dyn PackSource>>,
    /// The packs that may replace this replica's log: it can read them, and neither a restart nor a failover makes it
    /// forget them.
    pub safe: ArcSwap<PackTable>,
    /// [`Broker::promoted_ms`] when they became safe. What a slave has listed may be known to no other replica.
    pub safe_under: Mutex<Option<i64>>,
    /// As of the last look at the disks, for the topics that [`usage::watched`] names.
    pub usage: ArcSwap<BTreeMap<String, TopicStorage>>,
    /// By the pack's name, the queue and the first offset.
    blocks: Mutex<Cache<(String, i32, i64), Arc<Block>, { 16 << 20 }>>,
    indexes: Mutex<Cache<String, Arc<Index>, { 4 << 20 }>>,
    wanted: load::Wanted,
}

/// Light queues have entries that point into the log, and the broker reads its own topics only there.
pub fn is_packable(topic: &str) -> bool {
    !light_queue::is_light(topic) && !is_system_topic(topic)
}

impl Broker {
    pub fn pack_table(&self) -> PackTable {
        self.catalog.read(|progress| progress.packs().clone())
    }

    /// Whether new packs may be written. Each replica that could succeed the master has to serve them.
    pub fn uses_packs(&self) -> bool {
        if !self.config.has_controllers() {
            return self.config.pack_enable == Some(true) && self.is_master();
        }
        let members = self.replication.required_replicas().borrow().clone();
        self.config.pack_enable != Some(false)
            && *self.replication.format_version().borrow() >= PACK_FORMAT
            && members.is_none_or(|it| it.others.values().all(|kind| *kind == Some(SlaveKind::Baton)))
    }
}
