//! Sends on a master in a temporary folder.

use super::*;
use catalog::Settings;
use config::error::OperationError;
use groups::clients::ConnectionId;
use proto::batch::{self, BatchMessage};
use proto::forward::Repeat;
use proto::properties::{self, DELAY, KEYS, PRODUCER_GROUP, TIMER_DELAY_SEC, TRANSACTION_PREPARED, UNIQ_KEY};
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC};
use queues::Durability;
use queues::standalone::Standalone;
use std::net::SocketAddr;
use std::path::Path;
use tempfile::tempdir;
use transactions::{CheckRequest, Producers};

const KEY: (&str, &str) = (UNIQ_KEY, "k");

struct NoProducers;

impl Producers for NoProducers {
    fn may_write(&self, _: &Settings, _: ConnectionId, _: &auth::Principal, _: &str) -> bool {
        false
    }

    fn check(&self, _: ConnectionId, _: CheckRequest, _: &str) -> bool {
        false
    }
}

/// Has the topics `T` and `U` with four queues, and `deduplicateSends`. A connection is named by its port.
struct Fixture {
    broker: Standalone,
    sends: Arc<Sends>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        let broker = Standalone::open(folder, |config| config.deduplicate_sends = true).await;
        let replica = || broker.replica.clone();
        let groups = Groups::new(replica());
        let topics = Topics::new(replica(), groups.clone());
        for topic in ["T", "U"] {
            topics.ensure_topic(catalog::topics::derived(topic.into(), 4)).await.unwrap();
        }
        let transactions = Transactions::new(replica(), groups.clone(), topics.clone(), Arc::new(NoProducers));
        transactions.follow_mastership();
        let sends = Sends::new(replica(), groups, topics, transactions.clone());
        broker.spawn([sends.task(&broker.stop), transactions.task(&broker.stop)]);
        transactions.until_loaded().await;
        Fixture { broker, sends }
    }

    fn append(&self, connection: u16, requests: &[SendRequest]) -> Appended {
        let born_host = SocketAddr::from(([10, 0, 0, 1], connection));
        let origin = SendOrigin { born_host, from: born_host.ip(), has_waited: false };
        self.sends.append(None, requests.iter().map(|request| Ok((request.clone(), origin))))
    }

    /// Appends a pipeline, and returns when the queues have it.
    async fn send_all(&self, connection: u16, requests: &[SendRequest]) -> Vec<Result<Accepted, OperationError>> {
        let Appended { outcomes, confirmation, obstacle: None } = self.append(connection, requests) else {
            panic!("a send has met an obstacle");
        };
        if let Some(confirmation) = confirmation {
            assert!(matches!(confirmation.wait().await, Ok(Durability::Confirmed)));
        }
        self.broker.until_dispatched().await;
        outcomes.into_iter().map(|outcome| outcome.map(|stored| stored.response)).collect()
    }

    /// Returns the queue and the offset.
    async fn send(&self, connection: u16, request: SendRequest) -> (i32, i64) {
        let accepted = self.send_all(connection, &[request]).await.remove(0).unwrap();
        (accepted.queue_id, accepted.queue_offset)
    }
}

fn request(queue_id: i32, body: &'static str, properties: &[(&str, &str)]) -> SendRequest {
    let properties = properties::build(properties.iter().copied());
    SendRequest { topic: "T".into(), queue_id, body: body.into(), properties, ..Default::default() }
}

#[tokio::test]
async fn a_pipeline_keeps_its_order_around_a_refused_send() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let outcomes = master.send_all(1, &[request(0, "a", &[]), request(9, "b", &[]), request(0, "c", &[])]).await;
    let [Ok(first), Err(OperationError::InvalidArgument(_)), Ok(last)] = &outcomes[..] else {
        panic!("only queue 9 is missing");
    };
    assert_eq!((first.queue_offset, last.queue_offset), (0, 1));
    assert_eq!(master.broker.bodies("T", 0), ["a", "c"]);
}

#[tokio::test]
async fn no_send_overtakes_one_that_waits_for_its_topic_or_for_a_master() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let pipeline = [SendRequest { topic: "%RETRY%G".into(), ..request(0, "first", &[]) }, request(0, "second", &[])];
    let Appended { outcomes, obstacle: Some(Obstacle::Prerequisite(creation)), .. } = master.append(1, &pipeline)
    else {
        panic!("the topic is missing");
    };
    assert_eq!(outcomes.len(), 0);
    creation.await.unwrap();

    master.broker.depose();
    assert!(matches!(master.append(1, &pipeline).obstacle, Some(Obstacle::NotMaster)));
    master.broker.reelect();
    master.send_all(1, &pipeline).await;
    assert_eq!(["%RETRY%G", "T"].map(|topic| master.broker.bodies(topic, 0)), [["first"], ["second"]]);
}

#[tokio::test]
async fn scheduled_and_prepared_messages_wait_outside_their_topic() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(1, request(1, "delayed", &[(DELAY, "3")])).await;
    master.send(1, request(1, "timer", &[(TIMER_DELAY_SEC, "900")])).await;
    master.send(1, request(1, "prepared", &[(TRANSACTION_PREPARED, "true"), (PRODUCER_GROUP, "PG")])).await;
    let queues = [(SCHEDULE_TOPIC, 2), (TIMER_TOPIC, 0), (TRANS_HALF_TOPIC, 0)];
    assert_eq!(queues.map(|(topic, id)| master.broker.bodies(topic, id)), [["delayed"], ["timer"], ["prepared"]]);
    assert_eq!(master.broker.bodies("T", 1), [""; 0]);
}

/// Without its mark the send would be a new one, because its connection has had a success.
#[tokio::test]
async fn the_retry_of_a_relay_is_stored_once_also_after_a_restart() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    first.send(1, request(0, "a", &[KEY])).await;
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    let retry = |body| SendRequest { repeat: Some(Repeat::default()), ..request(0, body, &[KEY]) };
    assert_eq!([second.send(1, retry("a")).await, second.send(1, retry("lost")).await], [(0, 0), (0, 1)]);
    assert_eq!(second.broker.bodies("T", 0), ["a", "lost"]);
}

#[tokio::test]
async fn an_equal_id_alone_makes_no_retry() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    // The first two bodies have the same checksum.
    let requests = [
        request(0, "plumless", &[KEY]),
        request(0, "buckeroo", &[KEY]),
        request(0, "plumless", &[KEY, (KEYS, "x")]),
        request(0, "no id", &[]),
        request(0, "no id", &[]),
    ];
    for (request, connection) in requests.into_iter().zip(0..) {
        assert_eq!(master.send(connection, request).await, (0, connection.into()));
    }
    master.send(9, SendRequest { topic: "U".into(), ..request(0, "plumless", &[KEY]) }).await;
    assert_eq!(master.broker.bodies("U", 0), ["plumless"]);
}

#[tokio::test]
async fn the_rest_of_a_batch_follows_its_beginning() {
    let batch = |queue_id, bodies: &[&'static str]| {
        let message =
            |body: &&'static str| BatchMessage { flag: 0, body: (*body).into(), properties: properties::build([KEY]) };
        let body = batch::encode(&Vec::from_iter(bodies.iter().map(message))).unwrap().into();
        SendRequest { is_batch: true, body, ..request(queue_id, "", &[]) }
    };
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(1, batch(1, &["a", "b"])).await;
    let whole = master.send_all(2, &[batch(2, &["a", "b", "c"])]).await.remove(0).unwrap();
    assert_eq!((whole.queue_id, whole.queue_offset, whole.offset_ids.split(',').count()), (1, 0, 3));
    let again = master.send_all(3, &[batch(3, &["a", "b", "c"])]).await.remove(0).unwrap();
    assert_eq!((again.queue_id, again.offset_ids), (1, whole.offset_ids));
    assert_eq!(master.broker.bodies("T", 1), ["a", "b", "c"]);
}

#[tokio::test]
async fn one_object_that_is_sent_a_hundred_times_is_stored_as_often() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    for offset in 0..100 {
        assert_eq!(master.send(1, request(0, "a", &[KEY])).await, (0, offset));
    }
    assert_eq!(master.send(2, request(0, "a", &[KEY])).await, (0, 100), "the log has two copies");
    master.send_all(3, &vec![request(1, "b", &[KEY]); 50]).await;
    assert_eq!(master.broker.bodies("T", 1), ["b"; 50]);
}

#[tokio::test]
async fn a_connection_whose_retry_has_succeeded_sends_new_messages() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(1, request(0, "a", &[KEY])).await;
    for offset in [0, 1, 2] {
        assert_eq!(master.send(2, request(0, "a", &[KEY])).await, (0, offset));
    }
}
