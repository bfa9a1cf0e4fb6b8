//! What the deliveries of waiting messages share with the operations of clients.

use super::timers::schedule::Schedule;
use super::transactions::claims::Transactions;
use parking_lot::Mutex;
use std::sync::atomic::AtomicBool;
use store::DelayLevels;
use tokio::sync::{Notify, RwLock};

pub struct Waiting {
    pub delay_levels: DelayLevels,
    pub timers: Timers,
    pub transactions: Transactions,
    /// Read by the deliveries that may have appended messages, and have not recorded that yet.
    pub(super) deliveries: RwLock<()>,
}

impl Waiting {
    pub(crate) fn new(delay_levels: DelayLevels) -> Waiting {
        let (timers, transactions, deliveries) = Default::default();
        Waiting { delay_levels, timers, transactions, deliveries }
    }
}

/// What the task of timers shares with the requests of producers.
#[derive(Default)]
pub struct Timers {
    pub schedule: Mutex<Schedule>,
    /// Notified when the timer topic has grown.
    pub arrived: Notify,
    /// Whether a RocketMQ broker is or was a replica of this set, as far as this process knows.
    pub has_rocketmq: AtomicBool,
    /// Whether this process has taken the progress of a RocketMQ master. One without timers has none to give.
    pub has_rocketmqs_progress: AtomicBool,
}
