//! Passes the progress of consumers and deliveries on to the successor in a planned change of master (S10).
//!
//! Slaves get progress for which no answer waits some 50 ms late, and a planned change takes less. The successor would
//! deliver the last messages a second time.

use crate::broker::Broker;
use crate::error::OperationError;
use crate::mastership::Mastership;
use ha::Gate;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedRwLockReadGuard, RwLockReadGuard};

/// Longest wait for the slaves. Sends wait meanwhile, and a lost update only repeats messages.
const LONGEST_WAIT: Duration = Duration::from_millis(100);
/// Longest wait for what is under way. A pop that is not answered leaves its messages invisible.
const LONGEST_DELIVERY: Duration = Duration::from_millis(300);
/// Longest wait for a planned change that holds appends.
pub(crate) const LONGEST_HELD: Duration = Duration::from_secs(1);

/// Begins a delivery. Keep the result until its progress is recorded. During a planned change this waits, and returns
/// `None`: the role may have changed.
pub(crate) async fn begin_delivery(broker: &Broker) -> Option<RwLockReadGuard<'_, ()>> {
    match broker.replication.held(LONGEST_HELD) {
        Some(released) => {
            released.await;
            None
        }
        None => Some(broker.waiting.deliveries.read().await),
    }
}

/// A planned change waits for the pops that have one.
pub(crate) type PopPermit = OwnedRwLockReadGuard<()>;

/// Lets a pop take messages, once no planned change holds appends. Keep the permit until the pop can be answered.
/// `None` if the mastership may be about to end.
pub(crate) async fn begin_pop(broker: &Broker) -> Option<PopPermit> {
    if let Some(released) = broker.replication.held(LONGEST_HELD) {
        released.await;
    }
    // The permit first, so that a change that begins after the look at the gate waits for it.
    let permit = broker.waiting.deliveries.clone().read_owned().await;
    (broker.replication.gate() == Gate::Open || !broker.is_master()).then_some(permit)
}

/// The mastership in which a client's request may append, once no planned change holds appends.
pub(crate) async fn when_released(broker: &Broker) -> Result<Arc<Mastership>, OperationError> {
    if let Some(released) = broker.replication.held(LONGEST_HELD) {
        released.await;
    }
    broker.check_master()?;
    broker.as_master()
}

/// Waits briefly until the deliveries and pops under way have ended, and the slaves have all progress. Call this while
/// appends are held.
pub async fn pass_on_progress(broker: &Broker) {
    let Some(mastership) = broker.mastership() else { return };
    if tokio::time::timeout(LONGEST_DELIVERY, broker.waiting.deliveries.write()).await.is_err() {
        tracing::info!("a pop or a delivery is still under way: its messages may come late, or again");
    }
    if tokio::time::timeout(LONGEST_WAIT, mastership.tables.replicated(mastership.publish())).await != Ok(Ok(())) {
        tracing::info!("a slave lacks the newest offsets: the next master may deliver the last messages again");
    }
}
