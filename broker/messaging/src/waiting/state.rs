//! The state of the deliveries that outlasts a mastership.

use super::retry_transfer::readers::RetryReaders;
use crate::quotas::copy_budget::CopyBudget;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, RwLock};

/// What the deliveries keep from one mastership to the next.
#[derive(Default)]
pub struct Waiting {
    pub(super) timer_arrived: Notify,
    /// Notified when a message is parked, or a topic is back.
    pub(crate) has_parked: Notify,
    pub(super) has_rocketmq: AtomicBool,
    pub(super) has_rocketmqs_progress: AtomicBool,
    /// For the copies of popped messages whose invisible time is over.
    pub(super) redeliveries: Mutex<CopyBudget>,
    pub(crate) retry_readers: RetryReaders,
    /// Read by the deliveries that may have appended messages, and have not recorded that yet, and by the pops that
    /// have taken messages and cannot be answered yet.
    pub(super) deliveries: Arc<RwLock<()>>,
    /// An operator may ask for a cleaning while one is under way.
    pub(super) moving_dead_letters: tokio::sync::Mutex<()>,
}

impl Waiting {
    pub(crate) fn wake_timers(&self) {
        self.timer_arrived.notify_one();
    }

    /// A RocketMQ broker is or was a replica of this set.
    pub fn note_rocketmq(&self) {
        self.has_rocketmq.store(true, Ordering::Relaxed);
    }

    /// This process has taken the progress of a RocketMQ master. One without timers has none to give.
    pub fn note_rocketmqs_progress(&self) {
        self.has_rocketmqs_progress.store(true, Ordering::Relaxed);
    }
}
