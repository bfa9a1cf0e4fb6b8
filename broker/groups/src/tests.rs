//! Pulls, offsets and locks on a master in a temporary folder.

use super::*;
use crate::clients::{Client, ConnectionId, HeartbeatForm};
use config::error::OperationError;
use proto::body::{ConsumerData, MessageQueue, SubscriptionData};
use proto::message::Record;
use queues::Commit;
use queues::standalone::Standalone;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use tempfile::tempdir;

const HOST: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// A connection that has room for every response.
struct Connection(ConnectionId, Notify);

impl Caller for Connection {
    fn id(&self) -> ConnectionId {
        self.0
    }

    fn address(&self) -> IpAddr {
        HOST
    }

    fn client(&self) -> SocketAddr {
        (HOST, 4000).into()
    }

    fn heartbeat_received(&self) -> &Notify {
        &self.1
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

/// Has the group `G`, and the topic `T` with one queue.
struct Fixture {
    broker: Standalone,
    groups: Arc<Groups>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        let broker = Standalone::open(folder, |_| {}).await;
        broker.create_topic("T", 1).await;
        broker.create_group("G").await;
        let groups = Groups::new(broker.replica.clone());
        let woken = groups.clone();
        broker.on_growth(move |queue| woken.long_polling().grown(queue));
        Fixture { broker, groups }
    }

    /// Each message has its body as its tag.
    async fn send(&self, bodies: &[&str]) {
        let message = |body: &&str| self.broker.message("T", &[(proto::properties::TAGS, body)], body);
        self.broker.append(&Vec::from_iter(bodies.iter().map(message))).await;
    }

    fn subscribe(&self, connection: ConnectionId, tag: &str) {
        let subscription = SubscriptionData { topic: "T".into(), sub_string: tag.into(), ..Default::default() };
        let consumer =
            ConsumerData { group_name: "G".into(), subscription_data_set: vec![subscription], ..Default::default() };
        let (id, address) = (format!("c{connection}").into(), format!("10.0.0.{connection}:4000").into());
        let client = Client { id, address, language: "JAVA", version: 0, principal: Arc::default(), seen: 0 };
        self.groups.clients().register_consumer(&consumer, connection, client, HeartbeatForm::Full { fingerprint: 0 });
    }

    /// Pulls on connection 1. Returns the outcome, the next offset and the bodies.
    async fn pull(&self, request: PullRequest) -> (PullOutcome, i64, Vec<String>) {
        let caller: Arc<dyn Caller> = Arc::new(Connection(1, Notify::new()));
        let pulled = self.groups.pull(&caller, request).unwrap().wait().await.unwrap();
        let body = |record: &[u8]| String::from_utf8_lossy(Record::decode(record).unwrap().body).into_owned();
        (pulled.outcome, pulled.next_offset, pulled.messages.iter().map(|record| body(record)).collect())
    }

    async fn commit(&self, offset: i64) -> Result<(), OperationError> {
        let commit = Commit { group: "G", topic: "T", queue_id: 0, offset };
        self.groups.update_offset(commit, CommittedBy::Request)?.wait().await
    }

    async fn committed(&self) -> i64 {
        let queue = GroupQueue { topic: "T".into(), group: "G".into(), queue_id: 0 };
        self.groups.query_offset(HOST, queue, false).unwrap().wait().await.unwrap()
    }
}

fn request(offset: i64, tags: &str) -> PullRequest {
    PullRequest {
        group: "G".into(),
        topic: "T".into(),
        queue_id: 0,
        offset,
        max_messages: 32,
        commit: None,
        wait_ms: None,
        expression_type: None,
        expression: Some(tags.into()),
        subscription_version: 0,
    }
}

fn found(next: i64, bodies: &[&str]) -> (PullOutcome, i64, Vec<String>) {
    (PullOutcome::Found, next, bodies.iter().map(ToString::to_string).collect())
}

#[tokio::test]
async fn a_pull_returns_what_its_tags_want_and_commits() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["a", "b", "c", "a"]).await;
    assert_eq!(master.pull(PullRequest { max_messages: 2, ..request(0, "*") }).await, found(2, &["a", "b"]));
    assert_eq!(master.pull(PullRequest { commit: Some(1), ..request(1, "a || c") }).await, found(4, &["c", "a"]));
    assert_eq!(master.pull(request(4, "*")).await, (PullOutcome::NotFound, 4, vec![]));
    assert_eq!(master.committed().await, 1);
}

#[tokio::test]
async fn a_long_poll_passes_unwanted_messages_and_ends_with_a_wanted_one() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let send = async {
        for body in ["unwanted", "wanted"] {
            master.broker.until("the pull waits", || master.groups.long_polling().count() == 1).await;
            master.send(&[body]).await;
        }
    };
    let (pulled, ()) = tokio::join!(master.pull(PullRequest { wait_ms: Some(30_000), ..request(0, "wanted") }), send);
    assert_eq!((pulled, master.groups.long_polling().count()), (found(2, &["wanted"]), 0));
}

/// The group would skip the next messages otherwise.
#[tokio::test]
async fn a_commit_is_lowered_to_the_end_of_its_queue_and_outlives_a_restart() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    first.send(&["a", "b"]).await;
    first.commit(1).await.unwrap();
    assert_eq!(first.committed().await, 1);
    first.commit(3).await.unwrap();
    first.broker.close().await;
    assert_eq!(Fixture::open(folder.path()).await.committed().await, 2);
}

#[tokio::test]
async fn a_member_does_not_pass_what_another_member_wants() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["own", "nobody's", "other", "own"]).await;
    let pull = || master.pull(PullRequest { expression: None, ..request(0, "") });
    master.subscribe(1, "own");
    assert_eq!(pull().await, found(4, &["own", "own"]));
    master.subscribe(2, "other");
    assert_eq!(pull().await, found(2, &["own"]));
}

#[tokio::test]
async fn a_reset_holds_until_the_consumer_has_pulled_at_its_offset() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    master.send(&["a", "b", "c"]).await;
    master.commit(3).await.unwrap();
    master.broker.replica.catalog.edit(|progress| progress.reset("G", "T", 0, 1));

    master.commit(3).await.unwrap();
    let unaware = master.pull(PullRequest { commit: Some(3), ..request(3, "*") }).await;
    assert_eq!((unaware, master.committed().await), ((PullOutcome::Moved, 1, vec![]), 1));
    assert_eq!(master.pull(request(1, "*")).await, found(3, &["b", "c"]));
    master.commit(2).await.unwrap();
    assert_eq!(master.committed().await, 2);
}

#[tokio::test]
async fn a_lock_outlives_the_mastership_and_only_a_master_takes_locks_and_commits() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let queues = BTreeSet::from([MessageQueue { broker_name: "broker-a".into(), queue_id: 0, topic: "T".into() }]);
    let lock = async |client| master.groups.lock_queues("G", client, queues.clone())?.wait().await;
    assert_eq!(lock("one").await.unwrap(), queues);

    master.broker.depose();
    assert!(matches!(lock("one").await, Err(OperationError::NotMaster(_))));
    assert!(matches!(master.commit(0).await, Err(OperationError::NotMaster(_))));

    master.broker.reelect();
    assert_eq!(lock("other").await.unwrap(), BTreeSet::new());
    master.groups.unlock_queues("G", "one", &queues).unwrap().wait().await.unwrap();
    assert_eq!(lock("other").await.unwrap(), queues);
}
