//! The pace of a replica's heartbeats.

use crate::cluster::{Broker, FakeController, wait};

/// The replica's own interval is 100 ms, and its timeout 2000 ms.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_takes_the_interval_that_its_controller_asks_for_within_bounds() {
    let controller = FakeController::start().await;
    let broker = Broker::adaptive(&controller).await;
    let id = broker.id().await;
    for (wanted, taken) in [(Some(50), 50), (None, 100), (Some(0), 10), (Some(-1), 100), (Some(60_000), 4_000)] {
        controller.ask_for_interval(wanted);
        wait(&format!("{wanted:?} gives {taken} ms"), || controller.interval(id) == Some(taken)).await;
    }
    broker.stop().await;
}
