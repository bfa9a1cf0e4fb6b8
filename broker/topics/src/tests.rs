//! Changes of topics and groups on a master in a temporary folder.

use super::*;
use catalog::topics::derived;
use catalog::{Change, Settings};
use config::error::{ChangeError, OperationError};
use node::clock::wall_ms;
use proto::body::TopicConfig;
use proto::message::Message;
use proto::topic::perm;
use queues::standalone::Standalone;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use tempfile::tempdir;

const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

struct Fixture {
    broker: Standalone,
    topics: Arc<Topics>,
}

impl Fixture {
    async fn open(folder: &Path) -> Fixture {
        let broker = Standalone::open(folder, |_| {}).await;
        let topics = Topics::new(broker.replica.clone(), Groups::new(broker.replica.clone()));
        topics.follow_mastership();
        Fixture { broker, topics }
    }

    /// The second queue of the topic `T` has three messages, of which the group `G` has read one.
    async fn with_backlog(folder: &Path) -> Fixture {
        let master = Fixture::open(folder).await;
        master.broker.create_topic("T", 2).await;
        master.broker.create_group("G").await;
        let message = |body| Message { queue_id: 1, ..master.broker.message("T", &[], body) };
        master.broker.append(&["read", "unread", "unread"].map(message)).await;
        master.commit(1);
        master
    }

    fn commit(&self, offset: i64) {
        self.broker.replica.catalog.edit(|progress| progress.commit("G", "T", 1, offset));
    }

    async fn declare(&self, change: Change) -> Result<(), ChangeError> {
        let decide = |_: &Settings| Ok::<_, ()>(Declaring::from(change.clone()));
        self.topics.declare(decide).await.map(|decided| decided.expect("no refusal"))
    }

    fn settings(&self) -> Arc<Settings> {
        self.broker.replica.catalog.settings().clone()
    }

    fn queues_of(&self, topic: &str) -> Option<i32> {
        self.settings().topics.config(topic).map(|config| config.read_queue_nums)
    }
}

#[tokio::test]
async fn a_declared_topic_is_registered_and_outlives_a_restart() {
    let folder = tempdir().unwrap();
    let first = Fixture::open(folder.path()).await;
    let registrations = first.topics.topic_registrations();
    first.declare(Change::PutTopic(derived("T".into(), 3))).await.unwrap();
    assert!(registrations.has_changed().unwrap());
    first.broker.close().await;
    assert_eq!(Fixture::open(folder.path()).await.queues_of("T"), Some(3));
}

#[tokio::test]
async fn only_a_master_declares_a_change() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    let change = || master.declare(Change::PutTopic(derived("T".into(), 3)));
    master.broker.depose();
    master.topics.follow_mastership();
    assert!(change().await.is_err());
    assert_eq!(master.queues_of("T"), None);

    master.broker.reelect();
    master.topics.follow_mastership();
    change().await.unwrap();
    assert_eq!(master.queues_of("T"), Some(3));
}

#[tokio::test]
async fn creation_on_demand_leaves_what_exists_as_it_is() {
    let folder = tempdir().unwrap();
    let master = Fixture::open(folder.path()).await;
    for queues in [2, 8] {
        master.topics.ensure_topic(derived("T".into(), queues)).await.unwrap();
    }
    assert_eq!(master.queues_of("T"), Some(2));
    master.declare(Change::PutTopic(TopicConfig { perm: perm::READ, ..derived("T".into(), 2) })).await.unwrap();
    assert!(matches!(master.topics.ensure_topic(derived("T".into(), 2)).await, Err(OperationError::Forbidden(_))));

    let creation = master.topics.group_to_create(CLIENT, "G").unwrap().expect("a new group");
    master.topics.change(vec![creation]).await.unwrap();
    assert!(master.settings().groups.get("G").is_some());
    assert!(master.topics.group_to_create(CLIENT, "G").unwrap().is_none());
    assert!(matches!(master.topics.group_to_create(CLIENT, "no name"), Err(OperationError::GroupNotCreated(_))));
}

#[tokio::test]
async fn a_queue_is_not_removed_before_its_messages_are_read() {
    let folder = tempdir().unwrap();
    let master = Fixture::with_backlog(folder.path()).await;
    let check = || check_queues_stay_read(&master.broker.replica, &derived("T".into(), 1));
    let refusal = check().unwrap_err();
    assert!(refusal.contains("would hide queue 1, in which group G has not read 2 of the messages"), "{refusal}");
    master.commit(3);
    assert_eq!(check(), Ok(()));
}

#[tokio::test]
async fn what_a_deleted_group_has_not_read_is_held() {
    let folder = tempdir().unwrap();
    let master = Fixture::with_backlog(folder.path()).await;
    master.declare(Change::RemoveGroup("G".into())).await.unwrap();
    assert!(master.settings().groups.get("G").is_none());
    assert_eq!(master.settings().topics.holds().of("T", wall_ms()), [(1, 1)].into());
}

#[tokio::test]
async fn a_deletion_keeps_the_offsets_and_the_unread_messages_for_an_undeletion() {
    let folder = tempdir().unwrap();
    let master = Fixture::with_backlog(folder.path()).await;
    let (deletion, changes) = keep_for_undeletion(&master.topics, "T", &[], None).expect("a topic");
    let [Change::KeepDeletedTopic(kept)] = &changes[..] else { panic!("{} changes", changes.len()) };
    assert_eq!((deletion.unread, deletion.kept_until), (2, Some(kept.kept_until)));
    assert_eq!(kept.offsets["G"], [(1, 1)].into());
    assert_eq!((kept.keeps_messages, kept.first_unread), (true, master.broker.position("T", 1, 1).get()));
}
