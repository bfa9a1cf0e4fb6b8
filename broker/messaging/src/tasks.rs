//! What a broker does without being asked.

use crate::broker::Broker;
use crate::retry_transfer;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use topics::Topics;

impl Broker {
    /// The tasks that the process has to run. They end when `stop` is cancelled.
    pub fn tasks(self: &Arc<Self>, stop: &CancellationToken) -> Vec<BoxFuture<'static, ()>> {
        let reconcile = |topics: Arc<Topics>, stop| async move { topics.reconcile(stop).await };
        let record_facts = |topics: Arc<Topics>, stop| async move { topics.record_group_facts(stop).await };
        let single = [
            self.transactions.task(stop),
            self.sends.task(stop),
            reconcile(self.topics.clone(), stop.clone()).boxed(),
            record_facts(self.topics.clone(), stop.clone()).boxed(),
            retry_transfer::run(self.clone(), stop.clone()).boxed(),
            load_packs(self.clone(), stop.clone()).boxed(),
            wake_readers(self.clone(), stop.clone()).boxed(),
        ];
        self.timers.tasks(stop).into_iter().chain(self.pops.tasks(stop)).chain(single).collect()
    }

    /// Lets all waiting pulls and pops read again.
    pub fn wake_consumers(&self) {
        self.groups.long_polling().wake_all();
        self.pops.wake_all();
    }

    /// Ends the locks and the subscriptions to lite topics that their clients have not renewed.
    pub fn expire_consumers(&self) {
        self.groups.expire_locks();
        self.pops.expire_lite_subscriptions();
    }
}

/// Wakes those who wait for the queues that the store has added messages to.
async fn wake_readers(broker: Arc<Broker>, stop: CancellationToken) {
    while let Some(grown) = stop.run_until_cancelled(broker.store.dispatched()).await {
        for queue in &grown {
            broker.timers.on_growth(&queue.topic);
            broker.groups.long_polling().grown(queue);
            broker.pops.on_growth(&queue.topic, queue.queue_id);
        }
    }
}

/// Loads the blocks of packs that reads have asked for, and wakes the readers.
async fn load_packs(broker: Arc<Broker>, stop: CancellationToken) {
    let wake = async {
        loop {
            for queue in broker.queues.loaded().await {
                broker.pops.on_growth(&queue.topic, queue.queue_id);
                broker.groups.long_polling().grown(&queue);
            }
        }
    };
    stop.run_until_cancelled(join(broker.queues.load_blocks(), wake)).await;
}
