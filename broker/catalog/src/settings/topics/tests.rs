//! The topic table against Java's file, and the rules of creation.

use super::*;
use proto::Epoch;

fn at(settings: u64) -> Stamp {
    Stamp { epoch: Epoch(3), settings, now_ms: 1_700_000_000_000 }
}

fn template() -> TopicConfig {
    TopicConfig { perm: 7, ..derived("TBW102".into(), 8) }
}

#[test]
fn the_file_is_javas() {
    let mut table = TopicTable::default();
    assert!(table.put(derived("T".into(), 4), at(1)));
    let want = concat!(
        r#"{"dataVersion":{"counter":1,"stateVersion":3,"timestamp":1700000000000},"topicConfigTable":{"T":{"#,
        r#""attributes":{},"order":false,"perm":6,"readQueueNums":4,"topicFilterType":"SINGLE_TAG","#,
        r#""topicName":"T","topicSysFlag":0,"writeQueueNums":4}}}"#
    );
    assert_eq!(String::from_utf8_lossy(&proto::json::to_vec(&table.to_file())), want);
    let read =
        TopicTable::from_file(proto::json::from_slice(&proto::json::to_vec(&table.to_file())).expect("readable"));
    assert_eq!(read.to_file(), table.to_file());
}

#[test]
fn an_unchanged_topic_does_not_move_the_version() {
    let mut table = TopicTable::default();
    assert!(table.put(derived("T".into(), 4), at(1)));
    let version = table.version;
    assert!(!table.put(derived("T".into(), 4), at(2)));
    assert_eq!(table.version, version);
    assert!(table.put(derived("T".into(), 8), at(3)));
    assert_eq!(table.version.counter, 2);
    assert_eq!(table.get("T").map(|it| it.created), Some(3), "sends wait for new queues");
    let mut smaller = table.clone();
    assert!(smaller.put(derived("T".into(), 2), at(4)));
    assert_eq!(smaller.get("T").map(|it| it.created), Some(3), "they wait for no other change");
    assert!(table.remove("T", at(4)) && !table.remove("T", at(5)));
    assert_eq!(table.version.counter, 3);
    assert!(!table.end_deletion("T", Epoch(2), None, at(6)), "the deletion of an earlier epoch leaves this mark");
    assert!(table.limit_deletion("T".into(), 900, at(6)));
    assert!(!table.end_deletion("T", Epoch(3), Some(800), at(6)), "so does that of a light queue's earlier messages");
    assert!(table.end_deletion("T", Epoch(3), Some(900), at(6)) && !table.end_deletion("T", Epoch(3), None, at(7)));
    assert_eq!(table.version.counter, 5);
}

#[test]
fn a_send_to_an_unknown_topic_creates_it_from_its_template() {
    let mut table = TopicTable::default();
    table.put(template(), at(1));
    let created = table.auto_created("New", "TBW102", 4).expect("the template lets it");
    assert_eq!((created.read_queue_nums, created.write_queue_nums, created.perm), (4, 4, 6));
    assert_eq!(table.auto_created("New", "TBW102", 99).map(|it| it.write_queue_nums), Some(8));
    assert_eq!(table.auto_created("New", "TBW102", 0), None, "a topic without queues is none");
    assert_eq!(table.auto_created("New", "Missing", 4), None);
    table.put(TopicConfig { perm: 6, ..template() }, at(2));
    assert_eq!(table.auto_created("New", "TBW102", 4), None, "the template does not pass itself on");
}

#[test]
fn attributes_are_added_and_removed_by_sign() {
    let current = BTreeMap::from([("a".to_owned(), "1".to_owned())]);
    let next = apply_attributes(&current, "+message.type=FIFO,-a", Repeats::Refused).expect("fine");
    assert_eq!(next, BTreeMap::from([("message.type".to_owned(), "FIFO".to_owned())]));
    assert_eq!(apply_attributes(&current, "", Repeats::Refused), Ok(current.clone()));
    for bad in ["a=1", "+a", "-b"] {
        assert!(apply_attributes(&current, bad, Repeats::Refused).is_err(), "{bad}");
    }
}
