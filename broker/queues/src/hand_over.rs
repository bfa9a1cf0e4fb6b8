//! Pauses deliveries and pops for a planned change of master, and passes their progress on to the successor (S10).
//!
//! Slaves get progress for which no response waits some 50 ms late, and a planned change takes less. The successor
//! would deliver the last messages a second time.

use crate::{Mastership, Replica};
use catalog::sync::SyncVersion;
use config::error::OperationError;
use ha::Gate;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedRwLockReadGuard, RwLockReadGuard};

/// How long the slaves may take for the progress. Sends wait meanwhile, and a lost update only repeats messages.
const REPLICATION_TIMEOUT: Duration = Duration::from_millis(100);
/// How long pops and deliveries may take to end. A pop without a response leaves its messages invisible.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);
/// How long a request waits for a planned change that holds appends.
const HOLD_TIMEOUT: Duration = Duration::from_secs(1);

/// A planned change waits for the pops that hold a permit.
pub type PopPermit = OwnedRwLockReadGuard<()>;

impl Replica {
    /// Begins a delivery. Keep the result until its progress is recorded. During a planned change this waits, and
    /// returns `None`, because the role may have changed.
    pub(crate) async fn begin_delivery(&self) -> Option<RwLockReadGuard<'_, ()>> {
        match self.replication.held(HOLD_TIMEOUT) {
            Some(released) => {
                released.await;
                None
            }
            None => Some(self.deliveries.read().await),
        }
    }

    /// Lets a pop take messages, once no planned change holds appends. Keep the permit until the pop can respond.
    /// `None` if the mastership may be about to end.
    pub async fn begin_pop(&self) -> Option<PopPermit> {
        self.until_released().await;
        // The permit comes first, so that a change that begins after the check of the gate waits for it.
        let permit = self.deliveries.clone().read_owned().await;
        (self.replication.gate() == Gate::Open || !self.is_master()).then_some(permit)
    }

    /// The mastership in which a client's request may append, once no planned change holds appends.
    pub async fn when_released(&self) -> Result<Arc<Mastership>, OperationError> {
        self.until_released().await;
        self.check_master()
    }

    async fn until_released(&self) {
        if let Some(released) = self.replication.held(HOLD_TIMEOUT) {
            released.await;
        }
    }

    /// Waits briefly until the deliveries and pops under way have ended, and the slaves have the version of the
    /// progress that `publish` then returns. Call this while appends are held.
    pub async fn drain(&self, mastership: &Mastership, publish: impl FnOnce() -> SyncVersion) {
        if tokio::time::timeout(DRAIN_TIMEOUT, self.deliveries.write()).await.is_err() {
            tracing::info!("a pop or a delivery is still under way: its messages may come late, or again");
        }
        if tokio::time::timeout(REPLICATION_TIMEOUT, mastership.tables.replicated(publish())).await != Ok(Ok(())) {
            tracing::info!("a slave lacks the newest offsets: the next master may deliver the last messages again");
        }
    }
}
