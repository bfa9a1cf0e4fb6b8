//! The offset table against Java's file, and its incremental form.

use super::*;
use crate::waiting::pop::progress::{InFlight, InFlightRun};

fn table() -> OffsetTable {
    let mut table = OffsetTable::default();
    table.commit("G", "T", 0, 12);
    table.commit("G", "T", 1, 3);
    table.commit("H", "T", 0, 7);
    table
}

#[test]
fn the_file_is_javas() {
    let text = proto::json::to_vec(&table().to_file());
    let want = concat!(
        r#"{"dataVersion":{"counter":0,"stateVersion":0,"timestamp":0},"#,
        r#""offsetTable":{"T@G":{"0":12,"1":3},"T@H":{"0":7}}}"#
    );
    assert_eq!(String::from_utf8_lossy(&text), want);
    let java = concat!(
        r#"{"dataVersion":{"counter":5,"stateVersion":2,"timestamp":1700000000000},"#,
        r#""groupTopicMap":{"G":["T"]},"offsetTable":{"T@G":{0:12,1:3}}}"#
    )
    .as_bytes();
    let read = OffsetTable::from_file(proto::json::from_slice(java).expect("Java's form, keys without quotes"));
    assert_eq!(read.get("G", "T", 1), Some(3));
    assert_eq!(read.version.state_version, 2);
}

fn popped(offset: i64) -> Option<PopProgress> {
    let message = InFlight { pop_time: 1_000, visible_at: 61_000, ..InFlight::default() };
    let run = InFlightRun { offset, count: 2, message };
    (offset > 1).then(|| PopProgress { next: offset + 5, in_flight: vec![run], ..PopProgress::default() })
}

/// RocketMQ's brokers ignore what belongs to pops. They find the lowest message that is not acknowledged.
#[test]
fn what_is_popped_is_kept_beside_the_offset_to_which_it_belongs() {
    let mut table = OffsetTable::default();
    table.commit_popped("G", "T", 0, 10, popped(10));
    let text = proto::json::to_vec(&table.to_file());
    let want = concat!(
        r#"{"dataVersion":{"counter":0,"stateVersion":0,"timestamp":0},"offsetTable":{"T@G":{"0":10}},"#,
        r#""popTable":{"T@G":{"0":{"next":15,"inFlight":[{"o":10,"n":2,"pt":1000,"v":61000}]}}}}"#
    );
    assert_eq!(String::from_utf8_lossy(&text), want);
    let read = OffsetTable::from_file(proto::json::from_slice(&text).expect("our own file"));
    assert_eq!(read.popped().collect::<Vec<_>>(), [("T", "G", 0, 10, &popped(10).expect("some"))]);
    assert!(!table.commit("G", "T", 0, 10) && table.popped().count() == 1, "a pulling consumer says the same");
    assert!(table.commit("G", "T", 0, 11) && table.popped().count() == 0, "it is further");

    table.commit_popped("G", "T", 0, 10, popped(10));
    table.clamp(table.sequence(), |_, _, _| 11);
    let (.., left) = table.popped().next().expect("the message below the end");
    assert_eq!((left.next, left.in_flight[0].count), (11, 1));
}

#[test]
fn a_slave_gets_what_is_newer_than_what_it_has() {
    let mut table = table();
    let had = table.sequence();
    assert!(!table.commit("G", "T", 0, 12), "nothing new");
    assert!(table.newer_than(Some(had)).is_empty());
    assert!(table.commit("G", "T", 0, 11), "a reset goes back");
    assert_eq!(table.newer_than(Some(had)), BTreeMap::from([("T@G".into(), BTreeMap::from([(0, 11)]))]));
    assert!(!table.is_whole(Some(had)));
}

#[test]
fn a_removal_makes_slaves_take_the_whole_table() {
    let mut table = table();
    let had = table.sequence();
    table.remove_group("G");
    assert!(table.is_whole(Some(had)));
    let mut slave = self::table();
    slave.replace(table.newer_than(Some(had)), BTreeMap::new());
    assert_eq!((slave.get("G", "T", 0), slave.get("H", "T", 0)), (None, Some(7)));
    table.remove_topic("T");
    assert_eq!(table.newer_than(None), BTreeMap::new());
}

#[test]
fn offsets_beyond_their_queue_are_clamped_to_its_end() {
    let mut table = table();
    let limit = |_: &str, queue_id, _| if queue_id == 0 { 10 } else { 0 };
    let promoted = table.sequence();
    table.commit("K", "T", 0, 11);
    assert_eq!(table.clamp(promoted, limit), [("T@G".into(), 0, 12, 10), ("T@G".into(), 1, 3, 0)]);
    assert_eq!(table.get("K", "T", 0), Some(11), "committed since");
    assert_eq!((table.get("G", "T", 0), table.get("G", "T", 1), table.get("H", "T", 0)), (Some(10), Some(0), Some(7)));
    assert_eq!(table.read_from("G", "T", 0, 12), ReadFrom::Moved(10), "a running consumer hears of it");
    table.commit(proto::topic::REVIVE_GROUP, "T", 0, 12);
    table.clamp(table.sequence(), limit);
    assert!(table.commit(proto::topic::REVIVE_GROUP, "T", 0, 11), "the broker itself goes on");
}

/// An operator moves a running group. Its consumers go on committing until they hear of it.
#[test]
fn only_a_group_that_has_followed_a_reset_commits_again() {
    let mut table = table();
    let read = |table: &mut OffsetTable, offset| table.read_from("G", "T", 0, offset);
    assert_eq!(read(&mut table, 12), ReadFrom::Asked);
    table.reset("G", "T", 0, 5);
    assert!(!table.commit("G", "T", 0, 13), "a late commit");
    assert_eq!((read(&mut table, 13), table.get("G", "T", 0)), (ReadFrom::Moved(5), Some(5)));
    assert!(table.commit("G", "T", 1, 4), "the other queue is free");
    let saved = OffsetTable::from_file(table.to_file());
    assert_eq!(saved.clone().read_from("G", "T", 0, 13), ReadFrom::Moved(5), "also after a restart");

    assert_eq!([5, 6].map(|it| read(&mut table, it)), [ReadFrom::Reset, ReadFrom::Asked]);
    assert!(table.commit("G", "T", 0, 6));
    // A slave tells that the group has begun to read there.
    table.reset("G", "T", 0, 2);
    assert!(table.commit("G", "T", 0, 2) && table.commit("G", "T", 0, 3));
    table.reset("G", "T", 0, 2);
    table.remove_group("G");
    assert!(table.commit("G", "T", 0, 9) && table.resets.is_empty());
}

#[test]
fn groups_and_topics_are_found_by_each_other() {
    let table = table();
    assert_eq!(table.groups_of("T"), BTreeSet::from(["G".to_owned(), "H".to_owned()]));
    assert_eq!(table.topics_of("G"), BTreeSet::from(["T".to_owned()]));
}

proptest::proptest! {
    /// However commits, removals and deliveries are cut into rounds, the slave ends with the master's table.
    #[test]
    fn a_slave_that_asks_now_and_then_ends_with_the_masters_table(
        steps in proptest::collection::vec((0..9u8, 0..3u8, 0..3u8, 0..3i32, 0..5i64), 1..60)
    ) {
        let (mut master, mut slave) = (OffsetTable::default(), OffsetTable::default());
        let mut has = None;
        for (kind, group, topic, queue, offset) in steps {
            match kind {
                0 | 1 => { master.commit(&format!("g{group}"), &format!("t{topic}"), queue, offset); }
                2 => master.remove_group(&format!("g{group}")),
                3 => master.delivered(queue, offset),
                4 => master.clamp_delay(queue, offset),
                5 => master.reset(&format!("g{group}"), &format!("t{topic}"), queue, offset),
                6 => { master.commit_popped(&format!("g{group}"), &format!("t{topic}"), queue, offset, popped(offset)); }
                _ => {
                    let (whole, newer) = (master.is_whole(has), master.newer_than(has));
                    let popped = master.popped_newer_than(has);
                    if whole { slave.replace(newer, popped) } else { slave.merge(newer, popped) }
                    if let Some(queues) = master.resets_newer_than(has) {
                        slave.replace_resets(queues);
                    }
                    if let Some(delays) = master.delays_newer_than(has) {
                        slave.replace_delays(delays);
                    }
                    has = Some(master.sequence());
                    proptest::prop_assert_eq!(slave.to_file(), master.to_file());
                    proptest::prop_assert_eq!(slave.delays().to_file(), master.delays().to_file());
                }
            }
        }
    }
}

/// A client may commit an offset for each group and each queue.
#[test]
fn a_full_table_takes_what_it_has_and_nothing_new_until_there_is_room() {
    let mut table = table();
    (3..MOST.get() as i32).for_each(|it| assert!(table.has_room("I", "T", it) && table.commit("I", "T", it, 1)));
    assert!(!table.has_room("I", "T", 0) && table.has_room("I", "T", 3) && table.has_room("G", "T", 1));
    table.remove_group("G");
    assert!(table.has_room("I", "T", 0));
    table.replace(BTreeMap::new(), BTreeMap::new());
    assert_eq!(table.count, 0);
}

#[test]
fn long_names_fill_the_table_before_its_number_of_offsets_does() {
    let (mut table, topic) = (OffsetTable::default(), "T".repeat(250));
    let mut commit = |group: String| table.has_room(&group, &topic, 0) && table.commit(&group, &topic, 0, 1);
    assert_eq!((0..MOST.get()).take_while(|it| commit(format!("{it:05}"))).count(), MOST_KEY_BYTES.get() / 256);
    table.remove_group("00000");
    assert!(table.has_room("another", &topic, 0));
}

#[test]
fn rocketmqs_offsets_of_light_groups_are_read() {
    let file = proto::json::from_slice(br#"{"offsetTable":{},"lmqOffsetTable":{"%LMQ%q@%LMQ%g":5}}"#).expect("a table");
    assert_eq!(OffsetTable::from_file(file).get("%LMQ%g", "%LMQ%q", 0), Some(5));
}

#[test]
fn groups_and_topics_are_found_by_each_other_until_they_are_removed() {
    let mut table = OffsetTable::default();
    for (group, topic) in [("G", "T"), ("G", "T2"), ("G2", "T2"), ("F", "S")] {
        table.commit(group, topic, 0, 1);
    }
    assert_eq!(Vec::from_iter(table.topics_of("G")), ["T", "T2"]);
    assert_eq!(Vec::from_iter(table.groups_of("T")), ["G"]);
    table.remove_topic("T2");
    assert_eq!(["G", "G2"].map(|it| table.has_group(it)), [true, false]);
    table.replace(ByQueue::new(), ByQueue::new());
    assert!(!table.has_group("G"));
}
