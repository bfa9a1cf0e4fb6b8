//! What a broker does without being asked.

use crate::broker::Broker;
use crate::consume::group_facts;
use crate::produce::deduplication;
use crate::settings::declaration;
use crate::waiting::{delay, parked, pop, retry_transfer, timers, transactions};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use node::clock::monotonic_ms;
use proto::topic::{PARKED_TOPIC, TIMER_TOPIC};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl Broker {
    /// The tasks that the process has to run. They end when `stop` is cancelled.
    pub fn tasks(self: &Arc<Self>, stop: &CancellationToken) -> Vec<BoxFuture<'static, ()>> {
        vec![
            delay::run(self.clone(), stop.clone()).boxed(),
            transactions::run(self.clone(), stop.clone()).boxed(),
            pop::run(self.clone(), stop.clone()).boxed(),
            pop::sweep(self.clone(), stop.clone()).boxed(),
            pop::revive::run(self.clone(), stop.clone()).boxed(),
            retry_transfer::run(self.clone(), stop.clone()).boxed(),
            timers::run(self.clone(), stop.clone()).boxed(),
            parked::run(self.clone(), stop.clone()).boxed(),
            deduplication::run(self.clone(), stop.clone()).boxed(),
            group_facts::run(self.clone(), stop.clone()).boxed(),
            declaration::run(self.clone(), stop.clone()).boxed(),
            load_packs(self.clone(), stop.clone()).boxed(),
            wake_readers(self.clone(), stop.clone()).boxed(),
        ]
    }

    /// Lets all waiting pulls and pops read again.
    pub fn wake_consumers(&self) {
        self.long_polling.wake_all();
        self.held_pops.wake_all();
    }

    /// Ends the locks and the subscriptions to lite topics that their clients have not renewed.
    pub fn expire_consumers(&self) {
        self.mastership().inspect(|mastership| mastership.expire_locks());
        self.lite_topics.lock().expire(monotonic_ms());
    }
}

/// Wakes those who wait for the queues that the store has added messages to.
async fn wake_readers(broker: Arc<Broker>, stop: CancellationToken) {
    while let Some(grown) = stop.run_until_cancelled(broker.store.dispatched()).await {
        for queue in &grown {
            match &*queue.topic {
                TIMER_TOPIC => broker.waiting.wake_timers(),
                PARKED_TOPIC => broker.waiting.has_parked.notify_one(),
                _ => {}
            }
            broker.long_polling.grown(queue);
            broker.held_pops.grown(&queue.topic, queue.queue_id);
        }
    }
}

/// Loads the blocks of packs that reads have asked for, and wakes the readers.
async fn load_packs(broker: Arc<Broker>, stop: CancellationToken) {
    let wake = async {
        loop {
            for queue in broker.queues.loaded().await {
                broker.held_pops.grown(&queue.topic, queue.queue_id);
                broker.long_polling.grown(&queue);
            }
        }
    };
    stop.run_until_cancelled(join(broker.queues.load_blocks(), wake)).await;
}
