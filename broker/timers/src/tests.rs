//! Timers and delay levels on a master in a temporary folder.

use super::*;
use config::Config;
use config::error::OperationError;
use node::clock::wall_ms;
use proto::body::{DelayOffsetTable, TimerProgress};
use proto::message::Message;
use proto::properties::{self, DELAY, REAL_QUEUE_ID, REAL_TOPIC, TIMER_DELIVER_MS, UNIQ_KEY};
use queues::LogOffset;
use queues::standalone::Standalone;
use std::path::Path;
use tempfile::tempdir;

/// Longer than any test.
const NEVER_MS: i64 = 1_000_000;

struct Fixture {
    broker: Standalone,
    timers: Arc<Timers>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        Fixture::open_with(folder, |_| {}).await
    }

    async fn open_with(folder: &Path, change: impl FnOnce(&mut Config)) -> Fixture {
        let broker = Standalone::open(folder, |config| {
            (config.recall_message_enable, config.message_delay_level) = (true, "1s 1s 1h".into());
            change(config);
        })
        .await;
        broker.create_topic("T", 1).await;
        let timers = Timers::new(broker.replica.clone());
        timers.follow_mastership();
        broker.spawn(timers.tasks(&broker.stop));
        let woken = timers.clone();
        broker.on_growth(move |queue| woken.on_growth(&queue.topic));
        Fixture { broker, timers }
    }

    /// A timer whose unique key is its body. It is stored as a timer even if it is due already.
    fn timer(&self, body: &str, due: i64) -> Message {
        let message = self.broker.message("T", &[(UNIQ_KEY, body), (TIMER_DELIVER_MS, &due.to_string())], body);
        at_time(message, due - 1, 1).expect("a valid time")
    }

    fn delayed(&self, body: &str, level: &str) -> Message {
        at_delay_level(self.broker.message("T", &[(DELAY, level)], body), &self.broker.replica.delay_levels)
    }

    async fn recall(&self, timer: &Message) -> Result<String, OperationError> {
        let handle = recall_handle(&timer.topic, &timer.properties, "broker-a").expect("a timer");
        self.timers.recall("T", &handle, self.broker.replica.store_host).await
    }

    async fn until_progress(&self, holds: impl Fn(&TimerProgress) -> bool) {
        self.broker.until("the progress moves on", || self.broker.replica.catalog.timers(&holds)).await;
    }
}

#[tokio::test]
async fn timers_come_in_the_order_of_their_times_and_not_before() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let now = wall_ms();
    let timers = [("never", NEVER_MS), ("later", 200), ("soon", 100)];
    master.broker.append(&timers.map(|(body, after_ms)| master.timer(body, now + after_ms))).await;

    assert_eq!(master.broker.until_bodies("T", 0, 2).await, ["soon", "later"]);
    let stored = |offset| master.broker.replica.queues.get("T", 0).local_time(offset).unwrap() - now;
    assert!(stored(0) >= 100 && stored(1) >= 200, "after {} and {} ms", stored(0), stored(1));
    master.until_progress(|progress| progress.waiting.get("T") == Some(&1)).await;
    assert_eq!(master.timers.first_timer_position(), master.broker.position(TIMER_TOPIC, 0, 0));
}

/// There are more timers than the schedule keeps in memory.
#[tokio::test]
async fn a_restarted_broker_delivers_what_waits_and_repeats_nothing() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let (now, bodies) = (wall_ms(), Vec::from_iter((0..60).map(|number| number.to_string())));
    let late_and_soon = |at: usize| [first.timer(&bodies[30 + at], now + 800), first.timer(&bodies[at], now)];
    first.broker.append(&Vec::from_iter((0..30).flat_map(late_and_soon))).await;
    first.broker.until_bodies("T", 0, 30).await;
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    second
        .until_progress(|progress| progress.first_open == Some(progress.read_to) && progress.waiting.is_empty())
        .await;
    second.broker.until_dispatched().await;
    assert_eq!(second.broker.bodies("T", 0), bodies);
    assert_eq!(second.timers.first_timer_position(), LogOffset::MAX);
}

#[tokio::test]
async fn a_recall_holds_in_the_next_mastership() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    // The recall has to come in time, also on a busy machine.
    let due = wall_ms() + 1_500;
    let (recalled, last) = (master.timer("recalled", due), master.timer("last", due + 1));
    master.broker.append(std::slice::from_ref(&recalled)).await;
    assert_eq!(master.recall(&recalled).await.unwrap(), "recalled");

    master.broker.reelect();
    master.timers.follow_mastership();
    master.broker.append(std::slice::from_ref(&last)).await;
    assert_eq!(master.broker.until_bodies("T", 0, 1).await, ["last"]);
    let late = master.recall(&last).await;
    assert!(matches!(&late, Err(OperationError::IllegalOperation(why)) if why.contains("due already")), "{late:?}");
}

/// A Java producer that fills one `Message` object anew keeps its unique key.
#[tokio::test]
async fn copies_of_timers_that_differ_only_in_their_bodies_all_come() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let due = wall_ms().to_string();
    let of_copy = [
        (UNIQ_KEY, "k"),
        (REAL_TOPIC, "T"),
        (REAL_QUEUE_ID, "0"),
        (properties::TIMER_OUT_MS, &due),
        (properties::TIMER_ROLL_TIMES, "1"),
    ];
    let copy = master.broker.message(TIMER_TOPIC, &of_copy, "");
    master.broker.append(&["a", "a", "b"].map(|body| Message { body: body.into(), ..copy.clone() })).await;
    assert_eq!(master.broker.until_bodies("T", 0, 2).await, ["a", "b"]);
}

/// The queue of the second level is above that of the remaining level.
#[tokio::test]
async fn messages_of_a_level_that_is_configured_no_more_are_delivered() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    first.broker.append(&[first.delayed("of the second level", "2")]).await;
    first.broker.close().await;
    let second = Fixture::open_with(folder.path(), |config| config.message_delay_level = "1s".into()).await;
    assert_eq!(second.broker.until_bodies("T", 0, 1).await, ["of the second level"]);
}

/// This replica has the table of delivered levels. It has lost the log and its queues, or never got them.
#[tokio::test]
async fn no_delayed_message_is_skipped_because_more_was_delivered_than_the_queue_has() {
    let folder = tempdir().unwrap();
    let delivered = DelayOffsetTable { offset_table: [(1, 5000)].into(), ..Default::default() };
    std::fs::create_dir_all(folder.path().join("config")).unwrap();
    std::fs::write(folder.path().join("config/delayOffset.json"), proto::json::to_vec(&delivered)).unwrap();
    let master = Fixture::open(folder.path()).await;
    let bodies = ["first", "second", "third"];
    master.broker.append(&bodies.map(|body| master.delayed(body, "1"))).await;
    assert_eq!(master.broker.until_bodies("T", 0, 3).await, bodies);
}
