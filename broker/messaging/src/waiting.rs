//! Messages that wait before they come to their consumers: for a `delay` level, as `timers`, in `transactions`,
//! and after a `pop`. Begin with `runner`, which drives all four kinds. `dead_letters` wait for an operator.
//! `retry_transfer` brings retries to a group that has changed between pulls and pops.

mod clock_set_back;
mod dead_letters;
pub(crate) mod delay;
mod escape;
pub(crate) mod hand_over;
pub(crate) mod pop;
pub(crate) mod retry_transfer;
mod runner;
pub(crate) mod timers;
pub(crate) mod transactions;

pub use dead_letters::{first_dead_letter_position, move_dead_letters};
pub use delay::{first_delayed_position, log_position};
pub use hand_over::pass_on_progress;
pub use pop::table::GroupQueue;
pub use timers::{first_timer_position, recall_handle, timers_delivered_before};
pub use transactions::first_half_position;

use crate::quotas::copy_budget::CopyBudget;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::{Notify, RwLock};

/// What the deliveries keep from one mastership to the next.
#[derive(Default)]
pub struct Waiting {
    timer_arrived: Notify,
    has_rocketmq: AtomicBool,
    has_rocketmqs_progress: AtomicBool,
    /// For the copies of popped messages whose invisible time is over.
    redeliveries: Mutex<CopyBudget>,
    pub(crate) retry_readers: retry_transfer::RetryReaders,
    /// Read by the deliveries that may have appended messages, and have not recorded that yet.
    deliveries: RwLock<()>,
    /// An operator may ask for a cleaning while one is under way.
    moving_dead_letters: tokio::sync::Mutex<()>,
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
