//! Transactions on a master in a temporary folder.

use super::*;
use CommitOrRollback::{Commit, Rollback};
use catalog::Settings;
use config::Config;
use config::error::OperationError;
use groups::clients::{Client, ConnectionId};
use parking_lot::Mutex;
use proto::message::offset_message_id;
use proto::properties::{PRODUCER_GROUP, REAL_TOPIC, TAGS, TRANSACTION_PREPARED, UNIQ_KEY};
use proto::topic::{TRANS_CHECK_MAX_TIME_TOPIC, TRANS_HALF_TOPIC, TRANS_OP_HALF_TOPIC, TRANSACTION_GROUP};
use queues::standalone::Standalone;
use std::collections::VecDeque;
use std::path::Path;
use tempfile::tempdir;

/// The checks that the producer has got.
#[derive(Default)]
struct Checks(Mutex<VecDeque<CheckRequest>>);

impl Producers for Checks {
    fn may_write(&self, _: &Settings, _: ConnectionId, _: &auth::Principal, _: &str) -> bool {
        true
    }

    fn check(&self, _: ConnectionId, request: CheckRequest, _: &str) -> bool {
        self.0.lock().push_back(request);
        true
    }
}

/// Has the topic `T` with one queue. It checks at each scan, and gives up after two responses without a decision.
struct Fixture {
    broker: Standalone,
    transactions: Arc<Transactions>,
    checks: Arc<Checks>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        Fixture::open_with(folder, |_| {}).await
    }

    async fn open_with(folder: &Path, change: impl FnOnce(&mut Config)) -> Fixture {
        let broker = Standalone::open(folder, |config| {
            (config.transaction_time_out, config.transaction_check_interval) = (1, 50);
            config.transaction_check_max = 2;
            change(config);
        })
        .await;
        broker.create_topic("T", 1).await;
        let (groups, checks) = (Groups::new(broker.replica.clone()), Arc::new(Checks::default()));
        let topics = Topics::new(broker.replica.clone(), groups.clone());
        let transactions = Transactions::new(broker.replica.clone(), groups, topics, checks.clone());
        transactions.follow_mastership();
        broker.spawn([transactions.task(&broker.stop)]);
        Fixture { broker, transactions, checks }
    }

    fn connect_producer(&self) {
        let (id, address) = ("p1".into(), "10.0.0.1:4000".into());
        let client = Client { id, address, language: "JAVA", version: 0, principal: Arc::default(), seen: 0 };
        self.transactions.groups.clients().register_producer("PG", 1, client);
    }

    /// Prepares a message whose unique key is its body. Returns its end, without a decision.
    async fn prepare(&self, body: &str) -> TransactionEnd {
        let properties = [(TRANSACTION_PREPARED, "true"), (PRODUCER_GROUP, "PG"), (UNIQ_KEY, body)];
        self.broker.until_dispatched().await;
        let half_offset = self.broker.replica.queues.get(TRANS_HALF_TOPIC, 0).end();
        self.broker.append(&[half(self.broker.message("T", &properties, body))]).await;
        // The scan may have moved another half message in between.
        let bodies = self.broker.bodies(TRANS_HALF_TOPIC, 0);
        let half_offset = (half_offset..).find(|offset| bodies[*offset as usize] == body).expect("the half message");
        undecided(half_offset, self.broker.position(TRANS_HALF_TOPIC, 0, half_offset), body.into())
    }

    async fn end(&self, transaction: &TransactionEnd, decision: CommitOrRollback) -> Result<(), OperationError> {
        self.transactions.end(&TransactionEnd { decision: Some(decision), ..transaction.clone() }).await
    }

    /// Waits for the next check. Returns its response, without a decision.
    async fn next_check(&self) -> TransactionEnd {
        self.broker.until("a check comes", || !self.checks.0.lock().is_empty()).await;
        let check = self.checks.0.lock().pop_front().expect("a check");
        let end = undecided(check.half_offset, check.position, check.unique_key.expect("a key"));
        TransactionEnd { is_check_response: true, ..end }
    }

    /// Waits until a successor would begin to read the half queue at `offset`, or behind it.
    async fn until_passed(&self, offset: i64) {
        let next = || self.broker.replica.catalog.offset(TRANSACTION_GROUP, TRANS_HALF_TOPIC, 0);
        self.broker.until("the progress moves on", || next() >= Some(offset)).await;
    }

    async fn committed(&self) -> Vec<String> {
        self.broker.until_dispatched().await;
        self.broker.bodies("T", 0)
    }
}

fn undecided(half_offset: i64, position: LogOffset, msg_id: String) -> TransactionEnd {
    TransactionEnd {
        topic: None,
        producer_group: "PG".into(),
        half_offset,
        position,
        decision: None,
        is_check_response: false,
        msg_id,
        transaction_id: None,
    }
}

#[tokio::test]
async fn a_transaction_ends_once_and_in_one_way_also_in_the_next_mastership() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let (done, undone) = (master.prepare("done").await, master.prepare("undone").await);
    assert_eq!(master.committed().await, [""; 0]);
    for _ in 0..2 {
        for (transaction, decision, other) in [(&done, Commit, Rollback), (&undone, Rollback, Commit)] {
            master.end(transaction, decision).await.unwrap();
            let contradiction = master.end(transaction, other).await;
            assert!(matches!(contradiction, Err(OperationError::IllegalOperation(_))), "{contradiction:?}");
        }
        master.broker.reelect();
        master.transactions.follow_mastership();
    }
    assert_eq!(master.committed().await, ["done"]);
}

#[tokio::test]
async fn a_restarted_broker_asks_about_what_is_still_open() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let (done, open) = (first.prepare("done").await, first.prepare("open").await);
    first.end(&done, Commit).await.unwrap();
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    second.end(&done, Commit).await.unwrap();
    second.connect_producer();
    let response = second.next_check().await;
    assert_eq!((&*response.msg_id, response.position), ("open", open.position));
    second.end(&response, Commit).await.unwrap();
    second.until_passed(2).await;
    assert_eq!(second.committed().await, ["done", "open"]);
}

/// Each file of a queue has three entries here. One transaction stays open, so the new process reads the others again.
#[tokio::test]
async fn a_restarted_broker_commits_no_message_again_that_a_later_file_has_ended() {
    let folder = tempdir().unwrap();
    let open = || Fixture::open_with(folder.path(), |config| config.mapped_file_size_consume_queue = 60);
    let first = open().await;
    let (mut last, bodies) = (first.prepare("open").await, Vec::from_iter((0..10).map(|number| number.to_string())));
    for body in &bodies {
        last = first.prepare(body).await;
        first.end(&last, Commit).await.unwrap();
    }
    first.broker.close().await;

    let second = open().await;
    second.end(&last, Commit).await.unwrap();
    assert_eq!(second.committed().await, bodies);
}

#[tokio::test]
async fn a_transaction_that_was_moved_ends_where_it_was_prepared() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let old = first.prepare("old").await;
    for number in 0..6 {
        first.end(&first.prepare(&number.to_string()).await, Rollback).await.unwrap();
    }
    // The copy is behind at least four other half messages.
    first.until_passed(5).await;
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    for _ in 0..2 {
        second.end(&old, Commit).await.unwrap();
    }
    second.until_passed(8).await;
    assert_eq!(second.committed().await, ["old"]);
}

#[tokio::test]
async fn a_transaction_that_was_given_up_is_delivered_by_its_first_commit() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let late = first.prepare("late").await;
    first.connect_producer();
    let never_decide = async {
        loop {
            first.transactions.end(&first.next_check().await).await.unwrap();
        }
    };
    tokio::select! {
        listed = first.broker.until_bodies(TRANS_CHECK_MAX_TIME_TOPIC, 0, 1) => assert_eq!(listed, ["late"]),
        never = never_decide => never,
    }
    first.until_passed(1).await;
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    for _ in 0..2 {
        second.end(&late, Commit).await.unwrap();
    }
    assert_eq!(second.committed().await, ["late"]);
    let listed = second.broker.position(TRANS_CHECK_MAX_TIME_TOPIC, 0, 0);
    let resumed =
        second.transactions.resume_check(&offset_message_id(&second.broker.replica.store_host, listed.get())).await;
    assert!(matches!(&resumed, Err(OperationError::Failed(why)) if why.contains("was committed")), "{resumed:?}");
}

/// RocketMQ closes a transaction when it gives it up.
#[tokio::test]
async fn the_commit_of_what_rocketmq_has_given_up_is_refused_with_the_cure() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let late = first.prepare("late").await;
    let listed = first.broker.message(TRANS_CHECK_MAX_TIME_TOPIC, &[(REAL_TOPIC, "T")], "late");
    first.broker.append(&[listed, first.broker.message(TRANS_OP_HALF_TOPIC, &[(TAGS, "d")], "0,")]).await;
    first.broker.close().await;

    let refused = Fixture::open(folder.path()).await.end(&late, Commit).await;
    assert!(matches!(&refused, Err(OperationError::Failed(why)) if why.contains("resumeCheck")), "{refused:?}");
}

/// In tests a producer has room for two outstanding checks.
#[tokio::test]
async fn no_transaction_is_given_up_while_its_producer_is_silent() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    for body in ["a", "b", "c"] {
        master.prepare(body).await;
    }
    master.connect_producer();
    let checks_of =
        |half_offset| master.checks.0.lock().iter().filter(|check| check.half_offset == half_offset).count();
    master.broker.until("each is checked more often than the limit", || (0..3).all(|half| checks_of(half) > 2)).await;
    assert_eq!(master.broker.bodies(TRANS_CHECK_MAX_TIME_TOPIC, 0), [""; 0]);
}
