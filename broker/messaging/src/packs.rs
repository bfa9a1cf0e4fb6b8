//! Messages below the log. Before a file of the log expires, each topic that has to outlive it gets a *pack* with its
//! messages of that file. The crate `queues` reads them.
//!
//! - `plan` says when a pack can go. Pure.
//! - `listing` changes the catalog's list of packs.
//! - `usage` says what each topic takes, and why.
//!
//! The process writes, copies and deletes the packs (`broker/packs`).

pub mod listing;
pub mod plan;
pub mod usage;

use crate::Broker;
use arc_swap::ArcSwap;
use catalog::PackTable;
use parking_lot::Mutex;
use proto::ha::SlaveKind;
use proto::release::LOWEST_VERSION;

/// What a broker keeps in memory about packs.
#[derive(Default)]
pub struct Packs {
    /// The packs that may replace this replica's log: it can read them, and neither a restart nor a failover makes it
    /// forget them.
    pub safe: ArcSwap<PackTable>,
    /// [`queues::Replica::promoted_ms`] when they became safe. What a slave has listed may be known to no other
    /// replica.
    pub safe_under: Mutex<Option<i64>>,
}

impl Broker {
    /// Whether new packs may be written. Each replica that could succeed the master has to serve them.
    pub fn uses_packs(&self) -> bool {
        if !self.config.has_controllers() {
            return self.config.pack_enable == Some(true) && self.replica.is_master();
        }
        let members = self.replication.required_replicas().borrow().clone();
        self.config.pack_enable != Some(false)
            && self.replica.format_version() >= LOWEST_VERSION
            && members.is_none_or(|it| it.others.values().all(|kind| *kind == Some(SlaveKind::Baton)))
    }
}
