//! Retries and dead letters on a master in a temporary folder.

use super::*;
use catalog::Change;
use config::error::OperationError;
use groups::Groups;
use proto::body::SubscriptionGroupConfig;
use proto::message::{Message, Record, offset_message_id};
use proto::properties::{self, DELAY, ORIGIN_MESSAGE_ID, RETRY_TOPIC, TAGS};
use proto::topic::SCHEDULE_TOPIC;
use queues::LogOffset;
use queues::standalone::Standalone;
use std::os::unix::fs::FileExt;
use std::path::Path;
use tempfile::tempdir;

const RETRIES: &str = "%RETRY%G";
const DEAD_LETTERS: &str = "%DLQ%G";

/// Has the topic `T`, and the group `G`, which retries a message twice.
struct Fixture {
    broker: Standalone,
    retries: Arc<Retries>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        let broker = Standalone::open(folder, |_| {}).await;
        let replica = &broker.replica;
        broker.create_topic("T", 1).await;
        let group = SubscriptionGroupConfig { group_name: "G".into(), retry_max_times: 2, ..Default::default() };
        replica.catalog.change(vec![Change::PutGroup(group)]).await.unwrap();
        let topics = Topics::new(replica.clone(), Groups::new(replica.clone()));
        topics.follow_mastership();
        Fixture { retries: Retries::new(replica.clone(), topics), broker }
    }

    /// Appends the only message of `T`, and returns its position.
    async fn send(&self) -> LogOffset {
        self.broker.append(&[self.broker.message("T", &[(TAGS, "A")], "hard")]).await;
        self.broker.position("T", 0, 0)
    }

    async fn send_back(&self, offset: LogOffset, delay_level: i32) -> Result<(), OperationError> {
        let failed = FailedMessage { offset, group: "G".into(), delay_level, ..Default::default() };
        self.retries.send_back(&failed, &|_| false).await?;
        self.broker.until_dispatched().await;
        Ok(())
    }

    /// Delivers the only message of a delay level without waiting for its time.
    async fn deliver(&self, level: i32) -> Message {
        let record = self.broker.replica.log.record_at(self.broker.position(SCHEDULE_TOPIC, level - 1, 0));
        let message = timers::delivered(&Record::decode(&record.unwrap().unwrap()).unwrap()).unwrap();
        self.broker.append(std::slice::from_ref(&message)).await;
        message
    }
}

#[tokio::test]
async fn a_message_that_is_sent_back_comes_again_and_then_is_a_dead_letter() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let mut failed = master.send().await;
    let id = offset_message_id(&master.broker.replica.store_host, failed.get());
    for (attempt, level) in [(1, 3), (2, 4)] {
        master.send_back(failed, 0).await.unwrap();
        let retry = master.deliver(level).await;
        assert_eq!((&*retry.topic, &retry.body[..], retry.reconsume_times), (RETRIES, &b"hard"[..], attempt));
        let values = [RETRY_TOPIC, ORIGIN_MESSAGE_ID, TAGS, DELAY].map(|name| properties::get(&retry.properties, name));
        assert_eq!(values, [Some("T"), Some(&*id), Some("A"), None]);
        failed = master.broker.position(RETRIES, 0, i64::from(attempt - 1));
    }
    master.send_back(failed, 0).await.unwrap();
    let [letter] = &master.broker.messages(DEAD_LETTERS, 0)[..] else { panic!("want one dead letter") };
    assert_eq!((&letter.body[..], letter.reconsume_times), (&b"hard"[..], 3));
    assert_eq!(properties::get(&letter.properties, RETRY_TOPIC), Some("T"));
}

/// The consumer moves on after a success, and sends a copy itself after a refusal.
#[tokio::test]
async fn a_send_back_fails_between_two_masterships() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let failed = master.send().await;
    master.broker.depose();
    assert!(matches!(master.send_back(failed, -1).await, Err(OperationError::NotMaster(_))));
    master.broker.reelect();
    master.send_back(failed, -1).await.unwrap();
    assert_eq!(master.broker.bodies(DEAD_LETTERS, 0), ["hard"]);
}

/// The copy would have a valid checksum.
#[tokio::test]
async fn a_message_that_the_disk_has_changed_gets_no_copy() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let failed = master.send().await;
    let path = folder.path().join("commitlog/00000000000000000000");
    let body = std::fs::read(&path).unwrap().windows(4).position(|bytes| bytes == b"hard").expect("the message");
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(b"soft", body as u64).unwrap();

    let end = master.broker.replica.log.end();
    assert!(matches!(master.send_back(failed, 0).await, Err(OperationError::Failed(_))));
    assert_eq!(master.broker.replica.log.end(), end);
}

#[tokio::test]
async fn a_dead_letter_keeps_the_log_until_it_has_a_copy_also_after_a_restart() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    first.send_back(first.send().await, -1).await.unwrap();
    assert_eq!(first_dead_letter_position(&first.broker.replica), first.broker.position(DEAD_LETTERS, 0, 0));
    let expired = first.broker.replica.log.end();
    first.retries.move_dead_letters(expired).await;
    first.broker.close().await;

    let second = Fixture::open(folder.path()).await;
    second.retries.move_dead_letters(expired).await;
    second.broker.until_dispatched().await;
    assert_eq!(second.broker.bodies(DEAD_LETTERS, 0), ["hard"; 2], "the letter and one copy");
    assert_eq!(first_dead_letter_position(&second.broker.replica), expired);
}

/// The group would get each copy as a further message.
#[tokio::test]
async fn dead_letters_that_a_group_reads_get_no_copies() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let replica = &master.broker.replica;
    master.send_back(master.send().await, -1).await.unwrap();
    master.broker.create_group("reader").await;
    replica.catalog.edit(|progress| progress.commit("reader", DEAD_LETTERS, 0, 0));

    let end = replica.log.end();
    master.retries.move_dead_letters(end).await;
    assert_eq!((replica.log.end(), first_dead_letter_position(replica)), (end, LogOffset::MAX));
}
