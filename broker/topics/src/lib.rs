//! Changes topics, groups' settings and users, whose tables the crate `catalog` owns. Begin with [`Topics`].
//!
//! - `change` applies a change in this set, and `declaration` in the whole cluster.
//! - `on_demand` creates what clients name, within the quota of `creations`.
//! - `holds` keeps what a change frees, and `unread` refuses a change that would hide messages.
//! - `deletion` has the changes that delete a topic and undo that.
//! - `group_facts` records what a master sees of the groups' consumers.

#![warn(unreachable_pub)]

mod change;
mod creations;
mod declaration;
mod deletion;
mod group_facts;
mod holds;
mod on_demand;
mod unread;

pub use creations::CreationKind;
pub use declaration::is_declarable;
pub use declaration::operator::Declaring;
pub use deletion::{Deletion, begin_undeletion, keep_for_undeletion, retries_to_delete};
pub use group_facts::GroupFacts;
pub use on_demand::check_group_name;
pub use unread::{check_order_stays, check_queues_stay_read};

use creations::Creations;
use declaration::Reconciler;
use groups::Groups;
use node::access::Secret;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use queues::{Replica, WhileMaster};
use std::sync::Arc;
use tokio::sync::watch;

/// The operations on one replica's metadata.
pub struct Topics {
    replica: Arc<Replica>,
    groups: Arc<Groups>,
    /// Encrypts the declaration's users and policies.
    secret: Option<Secret>,
    reconciler: WhileMaster<Reconciler>,
    creations: Mutex<Creations>,
    /// See [`Topics::lock_layouts`].
    layouts: RwLock<()>,
    registration: watch::Sender<()>,
    topic_changes: watch::Sender<()>,
}

impl Topics {
    pub fn new(replica: Arc<Replica>, groups: Arc<Groups>) -> Arc<Topics> {
        let secret = replica.config.secret().unwrap_or_default();
        let (reconciler, creations, layouts, registration, topic_changes) = Default::default();
        Arc::new(Topics { replica, groups, secret, reconciler, creations, layouts, registration, topic_changes })
    }

    /// Call this whenever the replica's mastership has changed.
    pub fn follow_mastership(&self) {
        self.reconciler.replace(self.replica.own_mastership().map(Reconciler::new));
    }

    /// Keeps the layouts of FIFO topics from being closed. A send holds this from the check of its layout until it is
    /// in the log.
    pub fn lock_layouts(&self) -> RwLockReadGuard<'_, ()> {
        self.layouts.read()
    }

    /// Has the process register with the nameservers at once.
    pub fn register_soon(&self) {
        self.registration.send_replace(());
    }

    /// Like [`Topics::register_soon`], if only topics have changed.
    pub fn register_topics(&self) {
        self.topic_changes.send_replace(());
    }

    pub fn urgent_registrations(&self) -> watch::Receiver<()> {
        self.registration.subscribe()
    }

    pub fn topic_registrations(&self) -> watch::Receiver<()> {
        self.topic_changes.subscribe()
    }
}

#[cfg(test)]
mod tests;
