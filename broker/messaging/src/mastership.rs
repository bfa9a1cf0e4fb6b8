//! What a replica has only while it is the master, or acts for it. `promotion` begins and ends it.

use crate::settings::declaration::Declarer;
use crate::waiting::pop::pops::Pops;
use crate::waiting::timers::schedule::Schedule;
use crate::waiting::transactions::claims::Transactions;
use arc_swap::ArcSwapOption;
use catalog::Leadership;
use catalog::sync::SyncVersion;
use parking_lot::Mutex;
use proto::body::ArchiveStatus;
use proto::{Epoch, Offset};
use std::sync::Arc;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// One uninterrupted time as master. It may be over while somebody holds it, so `WritePermit` and the store's gate are
/// the fence. But a late holder changes nothing of the next mastership.
pub struct Mastership {
    /// With fixed roles all masterships have the same one.
    pub(crate) epoch: Epoch,
    /// Where the log ended when it began. Until the queues reach this, an offset beyond a queue's end may be right.
    pub(crate) log_end: Offset,
    /// Wall clock in ms.
    pub(crate) began_ms: i64,
    pub tables: Arc<Leadership>,
    /// `None` until the queues have caught up with the log.
    pub(crate) pops: ArcSwapOption<Pops>,
    pub(crate) pops_loaded: Notify,
    pub(crate) ended: CancellationToken,
    pub(crate) schedule: Mutex<Schedule>,
    pub transactions: Transactions,
    pub(crate) declarer: Declarer,
    /// What this master knows of the set's archive.
    pub archive: watch::Sender<ArchiveStatus>,
}

impl Mastership {
    /// Lets the slaves have all progress so far, and returns its version.
    pub fn publish(&self) -> SyncVersion {
        self.record_pops();
        self.tables.publish()
    }

    pub fn lasts(&self) -> bool {
        !self.ended.is_cancelled()
    }

    /// Refuses what waits for this mastership, and all later requests to it.
    pub(crate) fn end(&self) {
        self.transactions.close();
        self.tables.end();
        self.ended.cancel();
    }

    /// Gives `work` up when this mastership ends.
    pub async fn while_it_lasts<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.ended.run_until_cancelled(work).await
    }

    pub(crate) fn record_pops(&self) {
        if let Some(pops) = &*self.pops.load() {
            pops.record();
        }
    }
}
