//! Pops, receipts and redeliveries on a master in a temporary folder.

use super::*;
use config::Config;
use groups::Caller;
use node::clock::wall_ms;
use proto::message::records;
use proto::properties::{self, POP_CK};
use queues::standalone::Standalone;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use tempfile::tempdir;

/// Longer than any test, in ms.
const LONG: i64 = 1_000_000;
const RETRIES: &str = "%RETRY%G_T";

/// A connection that has room for every response.
#[derive(Default)]
struct Connection(Notify);

impl Caller for Connection {
    fn id(&self) -> ConnectionId {
        1
    }

    fn address(&self) -> IpAddr {
        self.client().ip()
    }

    fn client(&self) -> SocketAddr {
        ([10, 0, 0, 1], 4000).into()
    }

    fn heartbeat_received(&self) -> &Notify {
        &self.0
    }

    fn lacks_memory(&self) -> bool {
        false
    }

    fn admits(&self, _: usize) -> bool {
        true
    }

    fn reserve(&self, _: usize) -> Box<dyn Send> {
        Box::new(())
    }
}

impl LiteConsumers for Connection {
    fn unsubscribe(&self, _: ConnectionId, _: &LiteClient, _: &str) {}
}

/// A message as its consumer has it.
struct Received {
    body: String,
    attempts: i32,
    stored_ms: i64,
    receipt: PoppedMessage,
}

/// Has the group `G`, and the topic `T` with one queue.
struct Fixture {
    broker: Standalone,
    pops: Arc<Pops>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        Fixture::open_with(folder, |_| {}).await
    }

    async fn open_with(folder: &Path, change: impl FnOnce(&mut Config)) -> Fixture {
        let broker = Standalone::open(folder, change).await;
        broker.create_topic("T", 1).await;
        broker.create_group("G").await;
        let replica = || broker.replica.clone();
        let groups = Groups::new(replica());
        let topics = Topics::new(replica(), groups.clone());
        let retries = Retries::new(replica(), topics.clone());
        let pops = Pops::new(replica(), groups, topics, retries, Arc::new(Connection::default()));
        pops.follow_mastership();
        pops.load(&broker.mastership());
        broker.spawn(pops.tasks(&broker.stop));
        let woken = pops.clone();
        broker.on_growth(move |queue| woken.on_growth(&queue.topic, queue.queue_id));
        Fixture { broker, pops }
    }

    async fn send(&self, bodies: &[&str]) {
        for body in bodies {
            self.broker.append(&[self.broker.message("T", &[], body)]).await;
        }
    }

    async fn pop(&self, request: PopRequest) -> Vec<Received> {
        let polled = self.pops.pop(Arc::new(Connection::default()), request).unwrap().wait().await.unwrap();
        let received = records(&polled.messages).map(Result::unwrap).map(|record| {
            // Only a message from the retry topic comes with its handle.
            let (topic, handle) = match properties::get(record.properties, POP_CK) {
                Some(handle) => (RETRIES.into(), handle.to_owned()),
                None => ("T".into(), polled.handle.text(0, "T", "broker-a", 0, record.queue_offset)),
            };
            let offset = record.queue_offset;
            Received {
                body: String::from_utf8_lossy(record.body).into(),
                attempts: record.reconsume_times,
                stored_ms: record.store_timestamp,
                receipt: PoppedMessage { group: "G".into(), topic, lite_topic: None, queue_id: 0, offset, handle },
            }
        });
        received.collect()
    }

    /// Pops until it has `count` messages.
    async fn pop_all(&self, count: usize, invisible_ms: i64) -> Vec<Received> {
        let mut all = Vec::new();
        while all.len() < count {
            let popped = self.pop(PopRequest { poll_time: 20_000, ..request(32, invisible_ms) }).await;
            assert!(!popped.is_empty(), "only {} of {count} messages have come", all.len());
            all.extend(popped);
        }
        all
    }

    async fn ack(&self, message: &Received) {
        self.pops.ack(message.receipt.clone()).unwrap().wait().await.unwrap();
    }

    async fn make_visible(&self, message: &Received) {
        self.pops.change_invisible_time(message.receipt.clone(), TimeChange::default()).unwrap().wait().await.unwrap();
    }

    fn committed(&self, topic: &str) -> Option<i64> {
        self.pops.record();
        self.broker.replica.catalog.offset("G", topic, 0)
    }
}

fn request(max_messages: i32, invisible_ms: i64) -> PopRequest {
    PopRequest { group: "G".into(), topic: "T".into(), queue_id: -1, max_messages, invisible_ms, ..Default::default() }
}

fn bodies(messages: &[Received]) -> Vec<&str> {
    messages.iter().map(|message| &*message.body).collect()
}

#[tokio::test]
async fn a_restarted_master_knows_what_is_in_flight() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    first.send(&["open", "done", "next"]).await;
    let popped = first.pop(request(2, LONG)).await;
    assert_eq!(bodies(&popped), ["open", "done"]);
    first.ack(&popped[1]).await;
    assert_eq!(first.committed("T"), Some(0), "the lowest message that is not done");
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    assert_eq!(bodies(&second.pop(request(32, LONG)).await), ["next"]);
    second.ack(&popped[0]).await;
    assert_eq!((second.committed("T"), second.pops.in_flight_in("G", "T", 0)), (Some(2), 1));
}

#[tokio::test]
async fn a_repeated_pop_gets_the_messages_of_its_lost_response_and_no_others() {
    for in_order in [false, true] {
        let folder = tempdir().unwrap();
        let with_id = |id: u32| PopRequest { id: id.try_into().ok(), in_order, ..request(1, LONG) };
        let repeat = |id, poll_time| PopRequest { is_repeat: true, max_messages: 32, poll_time, ..with_id(id) };
        let first = Fixture::open(folder.path()).await;
        first.send(&["received", "lost"]).await;
        let received = first.pop(with_id(1)).await;
        if in_order {
            first.ack(&received[0]).await;
        }
        assert_eq!(bodies(&first.pop(with_id(2)).await), ["lost"]);
        first.pops.record();
        first.broker.close().await;

        let second = Fixture::open(folder.path()).await;
        assert!(second.pop(repeat(3, 100)).await.is_empty());
        let again = second.pop(repeat(2, 20_000)).await;
        assert_eq!((bodies(&again), again[0].attempts), (vec!["lost"], 0));
    }
}

#[tokio::test]
async fn only_what_is_not_acknowledged_comes_again_and_not_before_its_time() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["done", "failed"]).await;
    master.ack(&master.pop(request(1, LONG)).await[0]).await;
    let popped_ms = wall_ms();
    assert_eq!(bodies(&master.pop(request(1, 100)).await), ["failed"]);

    let again = master.pop_all(1, LONG).await;
    assert_eq!((bodies(&again), again[0].attempts), (vec!["failed"], 1));
    assert!(again[0].stored_ms >= popped_ms + 100, "after {} ms", again[0].stored_ms - popped_ms);
    master.ack(&again[0]).await;
    master
        .broker
        .until("both are done", || ["T", RETRIES].map(|topic| master.committed(topic)) == [Some(2), Some(1)])
        .await;
}

#[tokio::test]
async fn a_new_master_hands_nothing_out_before_it_knows_what_is_in_flight() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["in flight", "next"]).await;
    let popped = master.pop(request(1, LONG)).await;
    master.pops.record();

    master.broker.reelect();
    master.pops.follow_mastership();
    assert_eq!(master.pop(request(32, LONG)).await.len(), 0);
    let early_ack = master.pops.ack(popped[0].receipt.clone()).unwrap();
    master.pops.load(&master.broker.mastership());
    early_ack.wait().await.unwrap();
    assert_eq!(bodies(&master.pop(request(32, LONG)).await), ["next"]);
    assert_eq!(master.committed("T"), Some(1));
}

#[tokio::test]
async fn in_order_a_message_holds_up_the_next_and_a_retried_attempt_gets_it_again() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["a", "b"]).await;
    let attempt = |id: &str| master.pop(PopRequest { in_order: true, attempt_id: Some(id.into()), ..request(1, LONG) });
    assert_eq!(bodies(&attempt("first").await), ["a"]);
    assert_eq!(attempt("second").await.len(), 0);
    let again = attempt("first").await;
    assert_eq!(bodies(&again), ["a"]);
    master.ack(&again[0]).await;
    assert_eq!(bodies(&attempt("second").await), ["b"]);
}

#[tokio::test]
async fn a_retried_request_for_a_dead_letter_makes_no_second_copy() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["hard"]).await;
    let popped = master.pop(request(1, LONG)).await;
    for _ in 0..2 {
        master.pops.dead_letter(popped[0].receipt.clone()).unwrap().wait().await.unwrap();
    }
    master.broker.until_dispatched().await;
    assert_eq!((master.broker.bodies("%DLQ%G", 0), master.committed("T")), (vec!["hard".to_owned()], Some(1)));
}

#[tokio::test]
async fn messages_that_exceed_the_budget_for_copies_come_again_later() {
    let folder = tempdir().unwrap();
    let master = Fixture::open_with(folder.path(), |config| config.mapped_file_size_commit_log = 64 << 20).await;
    master.send(&[&*"x".repeat(3 << 20); 3]).await;
    for message in master.pop_all(3, LONG).await {
        master.make_visible(&message).await;
    }
    assert_eq!(Vec::from_iter(master.pop_all(3, LONG).await.iter().map(|message| message.attempts)), [1; 3]);
}

/// Pops 16 messages of 8 kB, lets their time end together, and returns the store times of their copies.
async fn store_times_of_retries(master: &Fixture) -> Vec<i64> {
    master.send(&[&*"x".repeat(8_000); 16]).await;
    assert_eq!(master.pop(request(32, 0)).await.len(), 16);
    master.pop_all(16, LONG).await.iter().map(|message| message.stored_ms).collect()
}

#[tokio::test]
async fn copies_that_are_due_together_share_one_append() {
    let folder = tempdir().unwrap();
    let times = store_times_of_retries(&Fixture::open(folder.path()).await).await;
    assert_eq!(times, [times[0]; 16]);
}

#[tokio::test]
async fn copies_that_fit_no_file_together_all_come() {
    let folder = tempdir().unwrap();
    let master = Fixture::open_with(folder.path(), |config| config.mapped_file_size_commit_log = 64 << 10).await;
    assert_eq!(store_times_of_retries(&master).await.len(), 16);
}
