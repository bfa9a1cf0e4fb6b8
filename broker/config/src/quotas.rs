//! Limits what small requests can make the broker do.

pub mod copy_budget;

use crate::error::OperationError;
use copy_budget::CopyBudget;
use node::fair_semaphore::FairSemaphore;
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::atomic::AtomicU64;

/// Long answers of each kind that are computed at a time. Sends have the rest of the machine.
const LONG_WORK: usize = 2;

/// Kinds of requests that take long to compute, or that read old messages from the disk. Each kind has a limit of its
/// own, so that slaves that need tables do not wait behind statistics. Baton's slaves also have a kind of their own,
/// because new topics wait for them.
#[derive(Clone, Copy, Debug)]
pub enum LongWork {
    Statistics,
    Tables,
    Sync,
    Queries,
    /// Slaves forward these on the connection that carries their clients' sends, so no quota may delay them.
    Peeks,
    /// Bytes with which another replica compares or repairs its log.
    LogReads,
    /// Where a group begins, to where it is moved, or what it acknowledges at once.
    Offsets,
    /// A question to all consumers of a group.
    ConsumerStatus,
}

impl LongWork {
    /// Whether the work waits for its address's quota. What replicas and consumers need to go on does not.
    pub fn has_quota(self) -> bool {
        matches!(self, LongWork::Statistics | LongWork::Queries)
    }
}

pub struct Quotas {
    /// Limits the copies of stored messages that small requests cause.
    pub copies: Mutex<CopyBudget>,
    /// When a producer's send was last appended, on the monotonic clock. Copies leave room for producers.
    pub sent_at: AtomicU64,
    /// Limits how many long answers of each kind are computed at a time.
    pub long_work: [FairSemaphore; 8],
}

impl Default for Quotas {
    fn default() -> Quotas {
        let long_work = std::array::from_fn(|_| FairSemaphore::new(LONG_WORK));
        Quotas { copies: Mutex::default(), sent_at: AtomicU64::default(), long_work }
    }
}

impl Quotas {
    /// Does work on a blocking thread, when it is the turn of its kind and of the address that asks. All work without
    /// an address shares one turn.
    pub async fn computed<T: Send + 'static>(
        &self,
        kind: LongWork,
        from: Option<IpAddr>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, OperationError> {
        let permit = self.long_work[kind as usize].acquire(from).await;
        // The work keeps the permit, because it goes on when the client hangs up.
        let done = node::task::computing(move || (work(), permit)).await;
        done.map(|it| it.0).map_err(|error| OperationError::Failed(error.to_string()))
    }
}
