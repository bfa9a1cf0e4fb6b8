//! Pop consumption: consumers take messages without owning queues. The master remembers which messages are in flight,
//! and delivers again what is not acknowledged in time. Begin with [`Pops::pop`], then `queue`.
//!
//! ```text
//! POP_MESSAGE ──▶ in flight ──ACK_MESSAGE──▶ done
//!                     │ invisible time over
//!                     └──▶ copy in %RETRY%group_topic, confirmed ──▶ done
//! ```
//! A group's committed offset is the lowest message that is not done. Slaves get it together with what is in flight
//! above it (S13), so a new master goes on where the last one has stopped.
//!
//! - `request` serves a pop after its `check`, and `waiting_pops` holds it while there is no message.
//! - `receipts` takes acknowledgements and changes of the invisible time.
//! - `queue` and `table` decide what is in flight. `state` locks them, and `in_flight` loads them in a new mastership.
//! - `redelivery` copies what is not acknowledged in time, and `revive` takes over from a RocketMQ master.
//! - `lite_topics` says which client reads which lite topics.

#![warn(unreachable_pub)]

mod check;
mod in_flight;
mod lite_topics;
mod message;
mod queue;
mod receipts;
mod redelivery;
mod request;
mod revive;
mod state;
mod table;
mod waiting_pops;

pub use check::check_set;
pub use lite_topics::{LiteClient, LiteSubscriptions};
pub use receipts::{PoppedMessage, TimeChange};
pub use request::{PollResult, Polled, PopRequest, age};

use arc_swap::ArcSwapOption;
use config::error::OperationError;
use config::quotas::copy_budget::CopyBudget;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use groups::clients::ConnectionId;
use groups::{GroupQueue, Groups};
use parking_lot::Mutex;
use queues::{Mastership, Replica, WhileMaster};
use retries::Retries;
use state::{HeldPops, PopState};
use std::sync::Arc;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use topics::Topics;

/// A limit that is too high for a test to reach, with a smaller value for tests.
type Limit<T> = catalog::Limit<T, { cfg!(test) }>;

/// The connections of consumers that have sent a heartbeat. The process around the broker implements this.
pub trait LiteConsumers: Send + Sync {
    /// Tells a consumer that it has lost a lite topic. The notice may get lost.
    fn unsubscribe(&self, consumer: ConnectionId, client: &LiteClient, lite_topic: &str);
}

/// The pops of one replica.
pub struct Pops {
    replica: Arc<Replica>,
    groups: Arc<Groups>,
    topics: Arc<Topics>,
    retries: Arc<Retries>,
    consumers: Arc<dyn LiteConsumers>,
    master: WhileMaster<Master>,
    held: Arc<HeldPops>,
    lite_topics: Mutex<LiteSubscriptions>,
    /// For the copies of popped messages whose invisible time is over.
    redeliveries: Mutex<CopyBudget>,
}

/// The pops of one mastership.
struct Master {
    mastership: Arc<Mastership>,
    /// `None` until the queues have caught up with the log.
    state: ArcSwapOption<PopState>,
    loaded: Notify,
}

impl Pops {
    pub fn new(
        replica: Arc<Replica>,
        groups: Arc<Groups>,
        topics: Arc<Topics>,
        retries: Arc<Retries>,
        consumers: Arc<dyn LiteConsumers>,
    ) -> Arc<Pops> {
        let (master, held, lite_topics, redeliveries) = Default::default();
        Arc::new(Pops { replica, groups, topics, retries, consumers, master, held, lite_topics, redeliveries })
    }

    /// Call this whenever the replica's mastership has changed. Pops get messages after [`Pops::load`].
    pub fn follow_mastership(&self) {
        let master = |mastership| Master { mastership, state: ArcSwapOption::empty(), loaded: Notify::new() };
        self.master.replace(self.replica.mastership().map(master));
    }

    fn as_master(&self) -> Result<Arc<Master>, OperationError> {
        self.master.get().ok_or_else(|| self.replica.not_master())
    }

    /// The tasks that deliver messages again. They end when `stop` is cancelled.
    pub fn tasks(self: &Arc<Self>, stop: &CancellationToken) -> [BoxFuture<'static, ()>; 3] {
        let redeliver = |pops: Arc<Pops>, stop| async move {
            pops.replica.deliver::<in_flight::Redelivery>(&pops, &pops.master, stop).await;
        };
        let sweep = |pops: Arc<Pops>, stop| async move { pops.sweep_regularly(stop).await };
        let revive = |pops: Arc<Pops>, stop| async move { pops.take_over_from_rocketmq(stop).await };
        [
            redeliver(self.clone(), stop.clone()).boxed(),
            sweep(self.clone(), stop.clone()).boxed(),
            revive(self.clone(), stop.clone()).boxed(),
        ]
    }

    /// A queue has new messages. Wakes a waiting pop of each group that reads it.
    pub fn on_growth(&self, topic: &str, queue_id: i32) {
        self.held.grown(topic, queue_id);
    }

    /// Wakes a waiting pop that reads this queue.
    pub fn wake(&self, queue: &GroupQueue) {
        self.held.wake(queue);
    }

    pub fn wake_all(&self) {
        self.held.wake_all();
    }

    /// The number of pops that wait for a message.
    pub fn count_all_waiting(&self) -> usize {
        self.held.waiting.count_all()
    }
}

#[cfg(test)]
mod tests;
