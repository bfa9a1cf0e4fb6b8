//! Delivers messages at a later time. Begin with [`Timers`], then `wheel`.
//!
//! - `wheel` has timers, whose producers choose the millisecond, and `recall` takes one back.
//! - `delay` has messages with a delay level.
//! - `due` appends a message of either kind to its real topic, and `escape` sends it to another set instead.
//! - `orphans` recognizes a message whose topic was deleted, and `parked` keeps it while that can be undone.

#![warn(unreachable_pub)]

mod clock_set_back;
mod delay;
mod due;
mod escape;
mod orphans;
mod parked;
mod recall;
mod wheel;

pub use clock_set_back::SetBackDetector;
pub use delay::first_delayed_position;
pub use delay::message::{Undeliverable, at_delay_level, delay_level, delivered};
pub use due::in_present_queue;
pub use escape::{append_or_send, send_to_other_master};
pub use orphans::{can_return, is_orphan, marked_copy};
pub use parked::{first_parked_position, parked};
pub use wheel::message::{BadTime, at_time, due, recall_handle, recall_message, without_time};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use proto::topic::{PARKED_TOPIC, TIMER_TOPIC};
use queues::{Delivery, Mastership, Replica, WhileMaster};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use wheel::schedule::Schedule;

/// A limit that is too high for a test to reach, with a smaller value for tests.
type Limit<T> = catalog::Limit<T, { cfg!(test) }>;

/// The scheduled messages of one replica.
pub struct Timers {
    replica: Arc<Replica>,
    master: WhileMaster<Master>,
    timer_arrived: Notify,
    /// Notified when a message is parked, or a topic is back.
    has_parked: Notify,
    has_rocketmq: AtomicBool,
    has_rocketmqs_progress: AtomicBool,
}

/// The timers of one mastership.
struct Master {
    mastership: Arc<Mastership>,
    schedule: Mutex<Schedule>,
}

impl Timers {
    pub fn new(replica: Arc<Replica>) -> Arc<Timers> {
        let (master, timer_arrived, has_parked, has_rocketmq, has_rocketmqs_progress) = Default::default();
        Arc::new(Timers { replica, master, timer_arrived, has_parked, has_rocketmq, has_rocketmqs_progress })
    }

    /// Call this whenever the replica's mastership has changed.
    pub fn follow_mastership(&self) {
        let master = |mastership| Master { mastership, schedule: Mutex::default() };
        self.master.replace(self.replica.mastership().map(master));
    }

    /// The tasks that deliver due messages. They end when `stop` is cancelled.
    pub fn tasks(self: &Arc<Self>, stop: &CancellationToken) -> [BoxFuture<'static, ()>; 3] {
        [self.task::<delay::Levels>(stop), self.task::<wheel::Reading>(stop), self.task::<parked::Parked>(stop)]
    }

    fn task<D>(self: &Arc<Self>, stop: &CancellationToken) -> BoxFuture<'static, ()>
    where
        D: Delivery<Feature = Timers, Master = Master> + 'static,
    {
        let (timers, stop) = (self.clone(), stop.clone());
        async move { timers.replica.deliver::<D>(&timers, &timers.master, stop).await }.boxed()
    }

    /// A queue of this topic has new messages.
    pub fn on_growth(&self, topic: &str) {
        match topic {
            TIMER_TOPIC => self.timer_arrived.notify_one(),
            PARKED_TOPIC => self.wake_parked(),
            _ => {}
        }
    }

    /// Call this when a deleted topic is back.
    pub fn wake_parked(&self) {
        self.has_parked.notify_one();
    }

    /// A RocketMQ broker is or was a replica of this set.
    pub fn note_rocketmq(&self) {
        self.has_rocketmq.store(true, Ordering::Relaxed);
    }

    /// This process has taken the progress of a RocketMQ master. A master without timers has none to give.
    pub fn note_rocketmqs_progress(&self) {
        self.has_rocketmqs_progress.store(true, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
