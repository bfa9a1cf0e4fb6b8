//! Where this replica stands in its set: its last mastership, and whether it is about to leave.

use arc_swap::ArcSwapOption;
use proto::{Epoch, Offset};
use std::sync::atomic::AtomicBool;
use tokio::sync::watch;

/// What held when this replica became master. It does not say that the mastership lasts: `WritePermit` and the store's
/// gate are the fence, because a holder may be late.
#[derive(Clone, Copy, Debug)]
pub struct Mastership {
    pub epoch: Epoch,
    /// Where the log ended. Until the queues reach it, an offset beyond a queue's end may still be right.
    pub log_end: Offset,
    /// Wall clock in ms.
    pub began_ms: i64,
    /// Sequence number of the newest consumer offset.
    pub offset_sequence: u64,
}

#[derive(Default)]
pub struct Standing {
    /// The newest mastership of this process, which may be over.
    pub(crate) mastership: ArcSwapOption<Mastership>,
    /// Where the log ended when this process began.
    pub(crate) opened_at: Offset,
    /// Set when another replica has taken over, or none could. The process begins no new work.
    pub stopping: AtomicBool,
    /// Changes when the broker should register before the next period.
    pub registration: watch::Sender<u64>,
}
