//! Sets that share a table of entries, as they do through the controllers.

use super::layout::{QueueEnds, Queues};
use super::propose::Reach;
use super::record::Recorder;
use super::*;
use crate::settings::{Change, Settings};
use crate::topics;
use proto::Epoch;
use std::collections::BTreeSet;

const AT: Stamp = Stamp { epoch: Epoch(1), settings: 1, now_ms: 1 };

/// Stands for all groups that have entries.
const ALL: &str = "*";

/// Each queue 0 has ten messages, and these groups have read them.
struct TenMessages(&'static [&'static str]);

impl Queues for TenMessages {
    fn ends(&self, _: &str) -> Option<QueueEnds> {
        Some([(0, 10)].into())
    }

    fn first(&self, _: &str, _: i32) -> i64 {
        0
    }

    fn groups_without_entry(&self, _: &str) -> BTreeSet<String> {
        self.0.iter().filter(|group| **group != ALL).map(|group| (*group).to_owned()).collect()
    }

    fn has_reached(&self, group: &str, _: &str, _: &QueueEnds) -> bool {
        self.0.contains(&group) || self.0.contains(&ALL)
    }
}

struct Cluster(BTreeMap<&'static str, Settings>);

impl Cluster {
    fn of(sets: &[&'static str]) -> Cluster {
        let mut cluster = Cluster(sets.iter().map(|set| (*set, Settings::default())).collect());
        for set in sets {
            cluster.write(propose::set_state(cluster.declaration(), set, SetState::Serving));
        }
        cluster
    }

    fn declaration(&self) -> &Declaration {
        &self.0["a"].declaration
    }

    fn topic(&self) -> &Topic {
        self.declaration().topic("T").expect("the topic")
    }

    fn change(&mut self, set: &str, changes: impl IntoIterator<Item = Change>) {
        let settings = self.0.get_mut(set).expect("a set");
        changes.into_iter().for_each(|change| _ = settings.apply(change, AT));
    }

    fn write(&mut self, entries: impl IntoIterator<Item = Entry>) {
        let entries: Vec<_> = entries.into_iter().map(Arc::new).collect();
        for set in Vec::from_iter(self.0.keys().copied()) {
            let arrival = follow::arrival(&self.0[set], set, false, entries.clone());
            let removals = arrival.deleted_topics.into_iter().map(|(name, _)| Change::RemoveTopic(name));
            self.change(set, removals.chain(arrival.changes));
        }
    }

    fn record_topic(&mut self, set: &str, finished: &'static [&'static str]) {
        self.write(Recorder { set, settings: &self.0[set], insists: false }.topic("T", &TenMessages(finished)));
    }

    fn record_group(&mut self, set: &str, group: &str, finished: &'static [&'static str]) {
        self.change(set, [Change::CreateGroup(crate::groups::auto_created(group))]);
        let recorder = Recorder { set, settings: &self.0[set], insists: false };
        self.write(recorder.group(group, ["T".into()].into(), Some(&TenMessages(finished)), 1));
    }

    /// Gives the topic a new layout, and has all sets close the old one.
    fn change_queues(&mut self, queues: i32) {
        self.place_fifo_queues("a", queues);
        Vec::from_iter(self.0.keys().copied()).into_iter().for_each(|set| self.record_topic(set, &[ALL]));
    }

    fn place_fifo_topic(&mut self, set: &str) {
        self.place_fifo_queues(set, 1);
    }

    fn place_fifo_queues(&mut self, set: &str, queues: i32) {
        let attributes = [("message.type".to_owned(), "FIFO".to_owned())].into();
        self.change(set, [Change::PutTopic(TopicConfig { attributes, ..topics::derived("T".into(), queues) })]);
        self.record_topic(set, &[]);
    }

    fn settle_users(&mut self, set: &str, insists: bool) {
        self.write(Recorder { set, settings: &self.0[set], insists }.users(&OwnUsers::default()));
        self.change(set, follow::users(&self.0[set], &OwnUsers::default()));
    }

    fn password(&self, set: &str) -> Option<&str> {
        Some(&self.0[set].directory.user("shop")?.password)
    }
}

fn create_user(password: &str) -> auth::Change {
    let (username, password) = (Some("shop".to_owned()), Some(password.to_owned()));
    auth::Change::CreateUser(UserInfo { username, password, ..UserInfo::default() })
}

#[test]
fn a_message_group_moves_when_its_old_set_has_closed_and_is_read_when_that_is_finished() {
    let mut cluster = Cluster::of(&["a", "b"]);
    cluster.place_fifo_topic("a");
    assert!(cluster.topic().takes("a", 1));
    cluster.place_fifo_topic("b");
    let layout = |cluster: &Cluster| cluster.declaration().layout_for(cluster.topic(), "key").map(|it| it.number);
    assert_eq!(layout(&cluster), Some(1));
    assert!(!cluster.topic().takes("a", 1) && !cluster.topic().takes("a", 2) && !cluster.topic().takes("b", 2));

    cluster.record_topic("b", &[]);
    assert_eq!((layout(&cluster), cluster.topic().takes("b", 2)), (Some(1), true));
    cluster.record_topic("a", &["quick"]);
    assert_eq!((layout(&cluster), cluster.topic().takes("a", 2)), (Some(2), true));
    assert!(!cluster.topic().takes("a", 1), "a send by the closed layout may still be on its way");
    let barrier = |set, queue, group| cluster.declaration().barrier("T", set, queue, group);
    assert_eq!([barrier("a", 0, "slow"), barrier("b", 1, "slow"), barrier("b", 1, "quick")], [Some(10), Some(0), None]);
}

#[test]
fn a_thousand_groups_finish_old_layouts_without_a_change_of_the_topics_entry() {
    let mut cluster = Cluster::of(&["a", "b"]);
    ["a", "b"].into_iter().for_each(|set| cluster.place_fifo_topic(set));
    (2..5).for_each(|queues| cluster.change_queues(queues));
    let before = cluster.topic().clone();
    for group in (0..1_000).map(|number| format!("group-{number}")) {
        let is_held = |cluster: &Cluster| cluster.declaration().barrier("T", "a", 3, &group).is_some();
        cluster.record_group("a", &group, &[ALL]);
        cluster.record_group("b", &group, &[]);
        assert!(is_held(&cluster));
        cluster.record_group("b", &group, &[ALL]);
        assert!(!is_held(&cluster));
        assert_eq!(cluster.declaration().unfinished("T", "a", &group).next(), None, "nothing is left to watch");
    }
    ["a", "b"].into_iter().for_each(|set| cluster.record_topic(set, &[ALL]));
    assert_eq!(*cluster.topic(), before);
}

#[test]
fn what_a_group_has_finished_does_not_count_for_a_new_topic_of_that_name() {
    let mut cluster = Cluster::of(&["a"]);
    (1..3).for_each(|queues| cluster.change_queues(queues));
    cluster.record_group("a", "g", &[ALL]);
    cluster.change("a", [Change::RemoveTopic("T".into())]);
    cluster.record_topic("a", &[]);
    (1..3).for_each(|queues| cluster.change_queues(queues));
    assert_eq!(cluster.declaration().barrier("T", "a", 1, "g"), Some(0));
}

#[test]
fn a_retired_set_holds_no_message_group_and_no_consumer_up() {
    let mut cluster = Cluster::of(&["a", "b"]);
    cluster.place_fifo_topic("b");
    cluster.place_fifo_topic("a");
    cluster.record_topic("a", &[]);
    assert_eq!(cluster.declaration().barrier("T", "a", 0, "g"), Some(10));
    cluster.write(propose::set_state(cluster.declaration(), "b", SetState::Retired));
    (0..2).for_each(|_| cluster.record_topic("a", &["g"]));
    assert_eq!(cluster.declaration().barrier("T", "a", 0, "g"), None);
    assert_eq!(cluster.declaration().layout_for(cluster.topic(), "key").and_then(|it| it.place("key")), Some(("a", 0)));
}

#[test]
fn a_topic_is_deleted_once_and_never_because_an_entry_lacks_it() {
    let mut cluster = Cluster::of(&["a", "b"]);
    ["a", "b"].into_iter().for_each(|set| cluster.place_fifo_topic(set));
    let known = Entry::clone(cluster.declaration().entry(Kind::Topic, "T").unwrap());
    cluster.write([Entry { version: 10, value: None, ..known.clone() }, Entry { version: 11, ..known }]);
    assert!(cluster.0["b"].topics.get("T").is_some());

    cluster.write(deletion::delete(&cluster.0["a"], "a", "T", Reach::AllSets, None));
    assert!(cluster.0["b"].topics.get("T").is_none());
    cluster.change("b", [Change::CreateTopic(topics::derived("T".into(), 1))]);
    cluster.write(propose::put_topic(cluster.declaration(), "a", &topics::derived("T".into(), 1), None));
    assert!(cluster.0["b"].topics.get("T").is_some(), "it was created again before the set has confirmed");
}

#[test]
fn a_set_that_brings_tables_along_widens_no_right() {
    for own in [None, Some("second")] {
        let mut cluster = Cluster::of(&["a", "b", "new"]);
        cluster.write(propose::change_user(&cluster.0["a"], &OwnUsers::default(), &create_user("first")));
        cluster.settle_users("a", false);
        cluster.change("b", own.map(create_user).map(Change::Directory));
        cluster.settle_users("b", true);
        ["a", "new", "b"].into_iter().for_each(|set| cluster.settle_users(set, false));
        assert_eq!(["a", "b", "new"].map(|set| cluster.password(set)), [Some("first"), own, None]);
        assert!(cluster.declaration().summary().differences.contains_key("user/shop"));
    }
}

#[test]
fn a_user_that_is_created_in_a_further_set_keeps_its_policies_in_the_first() {
    let mut cluster = Cluster::of(&["a", "b"]);
    let acl = r#"{"subject": "User:shop", "policies": [{"policyType": "Custom", "entries": [
        {"resource": "Topic:T", "actions": ["Pub"], "decision": "Allow"}]}]}"#;
    let acl = auth::Change::PutAcl(proto::json::from_slice(acl.as_bytes()).unwrap());
    cluster.change("a", [create_user("first"), acl].map(Change::Directory));
    ["a", "b"].into_iter().for_each(|set| cluster.settle_users(set, true));
    cluster.write(propose::change_user(&cluster.0["b"], &OwnUsers::default(), &create_user("first")));
    ["a", "b"].into_iter().for_each(|set| cluster.settle_users(set, false));
    assert_eq!(cluster.password("b"), Some("first"));
    assert!(users::policy(&cluster.0["a"].directory, "shop").is_some());
}

#[test]
fn other_queues_in_one_set_erase_no_attribute_of_another() {
    let mut cluster = Cluster::of(&["a", "b", "new"]);
    cluster.place_fifo_topic("a");
    cluster.change("b", [Change::PutTopic(topics::derived("T".into(), 1))]);
    for set in ["b", "a"] {
        cluster.write(Recorder { set, settings: &cluster.0[set], insists: true }.topic("T", &TenMessages(&[])));
    }
    cluster.write(propose::put_topic(cluster.declaration(), "b", &topics::derived("T".into(), 16), None));
    assert!(follow::topic(&cluster.0["a"], "a", "T").is_none());
    assert!(cluster.0["new"].attributes_to_change("T").is_some_and(is_fifo_type));
}

#[test]
fn a_queue_that_is_closed_to_readers_holds_no_new_group_up() {
    let mut cluster = Cluster::of(&["a", "b"]);
    ["a", "b"].into_iter().for_each(|set| cluster.place_fifo_topic(set));
    let closed =
        TopicConfig { read_queue_nums: 0, write_queue_nums: 0, ..cluster.0["a"].topics.config("T").unwrap().clone() };
    cluster.change("a", [Change::PutTopic(closed)]);
    for _ in 0..2 {
        cluster.record_topic("a", &[]);
        cluster.record_topic("b", &["new"]);
    }
    assert_eq!(cluster.declaration().barrier("T", "b", 0, "new"), None);
}

#[test]
fn a_new_group_is_owed_all_since_its_creation_also_by_a_set_that_was_down() {
    let mut cluster = Cluster::of(&["a", "b"]);
    let group = SubscriptionGroupConfig { group_name: "G".into(), ..Default::default() };
    cluster.write(propose::put_group(&cluster.0["a"], &group, AT.now_ms));
    cluster.change("a", follow::group(&cluster.0["a"], "G"));
    cluster.write(Recorder { set: "a", settings: &cluster.0["a"], insists: false }.group(
        "G",
        ["T".into()].into(),
        None,
        9_000,
    ));
    assert_eq!(cluster.declaration().group("G").unwrap().reads_elsewhere_since("b", "T"), Some(AT.now_ms));
}

#[test]
fn a_deleted_user_does_not_come_back_with_a_set() {
    let mut cluster = Cluster::of(&["a", "b"]);
    cluster.change("b", [Change::Directory(create_user("old"))]);
    cluster.write(propose::change_user(
        &cluster.0["a"],
        &OwnUsers::default(),
        &auth::Change::DeleteUser("shop".into()),
    ));
    cluster.settle_users("b", true);
    assert_eq!(cluster.password("b"), None);
}

#[test]
fn the_copy_survives_its_file_and_has_no_secret() {
    let mut cluster = Cluster::of(&["a", "b"]);
    ["a", "b", "a"].into_iter().for_each(|set| cluster.place_fifo_topic(set));
    let own = OwnUsers { secret: Some(("operators".into(), "the-key".into())), ..OwnUsers::default() };
    cluster.write(propose::change_user(&cluster.0["a"], &own, &create_user("the-key")));
    cluster.write(propose::put_group(&cluster.0["a"], &crate::groups::auto_created("g"), 5));
    let file = proto::json::to_vec(&cluster.declaration().to_file());
    assert!(!String::from_utf8_lossy(&file).contains("the-key"));
    assert_eq!(Declaration::from_file(&proto::json::from_slice(&file).unwrap()), *cluster.declaration());
    cluster.change("b", follow::users(&cluster.0["b"], &own));
    assert_eq!(cluster.password("b"), Some("the-key"));
}

#[test]
fn a_set_retires_beside_another_one_only_if_a_third_takes_their_topic() {
    let mut cluster = Cluster::of(&["a", "b", "c"]);
    cluster.place_fifo_topic("a");
    cluster.place_fifo_topic("b");
    assert_eq!(cluster.declaration().topic_shared_with_retiring("a"), None);
    cluster.write(propose::set_state(cluster.declaration(), "b", SetState::Retiring));
    assert_eq!(cluster.declaration().topic_shared_with_retiring("a"), Some(("T", "b")));
    assert_eq!(cluster.declaration().topic_shared_with_retiring("c"), None);
    cluster.place_fifo_topic("c");
    assert_eq!(cluster.declaration().topic_shared_with_retiring("a"), None);
}
