//! The operations on the progress, and its file against Java's.

use super::locks::{EXPIRY, MOST_BYTES, OVERHEAD};
use super::offsets::{MOST, MOST_KEY_BYTES};
use super::*;
use crate::progress::pops::{InFlight, InFlightRun};
use std::collections::BTreeSet;

fn from_file(file: OffsetFile) -> Progress {
    Progress::from_files(file, DelayOffsetTable::default())
}

fn table() -> Progress {
    let mut table = Progress::default();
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
    let read = from_file(proto::json::from_slice(java).expect("Java's form, keys without quotes"));
    assert_eq!(read.offsets().get("G", "T", 1), Some(3));
    assert_eq!(read.version.state_version, 2);
}

fn popped(offset: i64) -> Option<PopProgress> {
    let message = InFlight { pop_time: 1_000, visible_at: 61_000, ..InFlight::default() };
    let run = InFlightRun { offset, count: 2, message };
    (offset > 1).then(|| PopProgress { next: offset + 5, in_flight: [run].into(), ..PopProgress::default() })
}

/// RocketMQ's brokers ignore what belongs to pops. They find the lowest message that is not acknowledged.
#[test]
fn what_is_popped_is_kept_beside_the_offset_to_which_it_belongs() {
    let mut table = Progress::default();
    table.commit_popped("G", "T", 0, 10, popped(10).map(PopChange::whole));
    let text = proto::json::to_vec(&table.to_file());
    let want = concat!(
        r#"{"dataVersion":{"counter":0,"stateVersion":0,"timestamp":0},"offsetTable":{"T@G":{"0":10}},"#,
        r#""popTable":{"T@G":{"0":{"next":15,"inFlight":[{"o":10,"n":2,"pt":1000,"v":61000}]}}}}"#
    );
    assert_eq!(String::from_utf8_lossy(&text), want);
    let read = from_file(proto::json::from_slice(&text).expect("our own file"));
    assert_eq!(read.offsets().popped().collect::<Vec<_>>(), [("T", "G", 0, 10, &popped(10).expect("some"))]);
    assert!(
        !table.commit("G", "T", 0, 10) && table.offsets().popped().count() == 1,
        "a pulling consumer says the same"
    );
    assert!(table.commit("G", "T", 0, 11) && table.offsets().popped().count() == 0, "it is further");

    table.commit_popped("G", "T", 0, 10, popped(10).map(PopChange::whole));
    table.clamp(table.revision(), |_, _, _| 11);
    let (.., left) = table.offsets().popped().next().expect("the message below the end");
    assert_eq!((left.next, left.in_flight[0].count), (11, 1));
}

#[test]
fn offsets_beyond_their_queue_are_clamped_to_its_end() {
    let mut table = table();
    let limit = |_: &str, queue_id, _| if queue_id == 0 { 10 } else { 0 };
    let promoted = table.revision();
    table.commit("K", "T", 0, 11);
    let clamped = |queue_id, from, to| Clamped { key: "T@G".into(), queue_id, from, to };
    assert_eq!(table.clamp(promoted, limit), [clamped(0, 12, 10), clamped(1, 3, 0)]);
    assert_eq!(table.offsets().get("K", "T", 0), Some(11), "committed since");
    assert_eq!(
        (table.offsets().get("G", "T", 0), table.offsets().get("G", "T", 1), table.offsets().get("H", "T", 0)),
        (Some(10), Some(0), Some(7))
    );
    assert_eq!(table.read_from("G", "T", 0, 12), ReadFrom::Moved(10), "a running consumer hears of it");
    table.commit(proto::topic::REVIVE_GROUP, "T", 0, 12);
    table.clamp(table.revision(), limit);
    assert!(table.commit(proto::topic::REVIVE_GROUP, "T", 0, 11), "the broker itself goes on");
}

/// An operator moves a running group. Its consumers go on committing until they hear of it.
#[test]
fn only_a_group_that_has_followed_a_reset_commits_again() {
    let mut table = table();
    let read = |table: &mut Progress, offset| table.read_from("G", "T", 0, offset);
    assert_eq!(read(&mut table, 12), ReadFrom::Asked);
    table.reset("G", "T", 0, 5);
    assert!(!table.commit("G", "T", 0, 13), "a late commit");
    assert_eq!((read(&mut table, 13), table.offsets().get("G", "T", 0)), (ReadFrom::Moved(5), Some(5)));
    assert!(table.commit("G", "T", 1, 4), "the other queue is free");
    let saved = from_file(table.to_file());
    assert_eq!(saved.clone().read_from("G", "T", 0, 13), ReadFrom::Moved(5), "also after a restart");

    assert_eq!([5, 6].map(|it| read(&mut table, it)), [ReadFrom::Reset, ReadFrom::Asked]);
    assert!(table.commit("G", "T", 0, 6));
    // A slave tells that the group has begun to read there.
    table.reset("G", "T", 0, 2);
    assert!(table.commit("G", "T", 0, 2) && table.commit("G", "T", 0, 3));
    table.reset("G", "T", 0, 2);
    table.remove_group("G");
    assert!(table.commit("G", "T", 0, 9) && table.offsets().resets().is_empty());
}

#[test]
fn groups_and_topics_are_found_by_each_other() {
    let table = table();
    assert_eq!(table.offsets().groups_of("T"), BTreeSet::from(["G".to_owned(), "H".to_owned()]));
    assert_eq!(table.offsets().topics_of("G"), BTreeSet::from(["T".to_owned()]));
}

/// A client may commit an offset for each group and each queue.
#[test]
fn a_full_table_takes_what_it_has_and_nothing_new_until_there_is_room() {
    let mut table = table();
    (3..MOST.get() as i32)
        .for_each(|it| assert!(table.offsets().has_room("I", "T", it) && table.commit("I", "T", it, 1)));
    assert!(
        !table.offsets().has_room("I", "T", 0)
            && table.offsets().has_room("I", "T", 3)
            && table.offsets().has_room("G", "T", 1)
    );
    table.remove_group("G");
    assert!(table.offsets().has_room("I", "T", 0));
    table.apply(&Edit::Snapshot(Box::default()));
    assert!(!table.offsets().is_half_full());
}

#[test]
fn long_names_fill_the_table_before_its_number_of_offsets_does() {
    let (mut table, topic) = (Progress::default(), "T".repeat(250));
    let mut commit = |group: String| table.offsets().has_room(&group, &topic, 0) && table.commit(&group, &topic, 0, 1);
    assert_eq!((0..MOST.get()).take_while(|it| commit(format!("{it:05}"))).count(), MOST_KEY_BYTES.get() / 256);
    table.remove_group("00000");
    assert!(table.offsets().has_room("another", &topic, 0));
}

#[test]
fn rocketmqs_offsets_of_light_groups_are_read() {
    let file = proto::json::from_slice(br#"{"offsetTable":{},"lmqOffsetTable":{"%LMQ%q@%LMQ%g":5}}"#).expect("a table");
    assert_eq!(from_file(file).offsets().get("%LMQ%g", "%LMQ%q", 0), Some(5));
}

#[test]
fn groups_and_topics_are_found_by_each_other_until_they_are_removed() {
    let mut table = Progress::default();
    for (group, topic) in [("G", "T"), ("G", "T2"), ("G2", "T2"), ("F", "S")] {
        table.commit(group, topic, 0, 1);
    }
    assert_eq!(Vec::from_iter(table.offsets().topics_of("G")), ["T", "T2"]);
    assert_eq!(Vec::from_iter(table.offsets().groups_of("T")), ["G"]);
    table.remove_topic("T2");
    assert_eq!(["G", "G2"].map(|it| !table.offsets().topics_of(it).is_empty()), [true, false]);
    table.apply(&Edit::Snapshot(Box::default()));
    assert!(table.offsets().topics_of("G").is_empty());
}

#[test]
fn a_part_of_the_pops_without_the_rest_takes_no_message_for_done() {
    let mut table = Progress::default();
    let part = PopChange { progress: popped(20).expect("some"), touched: Some(vec![20..22, 23..24]) };
    table.commit_popped("G", "T", 0, 10, Some(part));
    assert_eq!(table.offsets().get("G", "T", 0), Some(10));
    assert!(!table.offsets().is_popped("G", "T", 0));
}

#[test]
fn pops_that_do_not_fit_a_frame_count_as_not_popped() {
    let runs = (0..60_000).map(|index| InFlightRun { offset: 2 * index, count: 1, ..InFlightRun::default() });
    let progress = PopProgress { next: 120_000, in_flight: runs.collect(), ..PopProgress::default() };
    let pop_table = [("T@G".to_owned(), [(0, progress.clone()), (1, progress)].into())].into();
    let file = OffsetFile { pop_table, ..OffsetFile::default() }.for_one_frame();
    let sizes: Vec<_> = file.pop_table["T@G"].values().map(|left| (left.in_flight.len(), left.next)).collect();
    assert_eq!(sizes, [(60_000, 120_000), (40_000, 80_000)]);
}

fn queue(group: &str) -> LockedQueue {
    LockedQueue { group: group.into(), topic: "T".into(), queue_id: 0 }
}

#[test]
fn a_lock_is_exclusive_until_it_expires() {
    let mut table = Progress::default();
    assert!(table.lock(0, &queue("G"), "a"));
    assert!(!table.lock(EXPIRY - 1, &queue("G"), "b"));
    assert!(table.locks().is_group_locked(EXPIRY - 1, "G") && !table.locks().is_group_locked(0, "F"));
    assert!(!table.locks().is_group_locked(EXPIRY, "G"));
    assert!(table.lock(EXPIRY, &queue("G"), "b"));
    assert!(!table.lock(EXPIRY, &queue("G"), "a"), "b has it now");
}

#[test]
fn a_refresh_prolongs_a_lock_and_groups_do_not_meet() {
    let mut table = Progress::default();
    assert!(table.lock(0, &queue("G"), "a"));
    assert!(table.lock(EXPIRY - 1, &queue("G"), "a"));
    assert!(!table.lock(EXPIRY, &queue("G"), "b"));
    assert!(table.lock(0, &queue("H"), "b"));
}

#[test]
fn a_full_table_refreshes_locks_and_gives_no_new_one_until_some_have_expired() {
    let mut table = Progress::default();
    let taken = (0..10_000).take_while(|id| table.lock(0, &LockedQueue { queue_id: *id, ..queue("G") }, "a")).count();
    assert_eq!(taken, MOST_BYTES.get().div_ceil(OVERHEAD + 3));
    assert!(table.lock(1, &queue("G"), "a"));
    table.expire_locks(EXPIRY);
    assert_eq!(table.to_file().lock_table, [(queue("G"), "a".to_owned())]);
    assert!(table.lock(EXPIRY, &queue("H"), "b"));
}

#[test]
fn only_the_holder_unlocks() {
    let mut table = Progress::default();
    assert!(table.lock(0, &queue("G"), "a"));
    table.unlock(queue("G"), "b");
    assert!(!table.lock(1, &queue("G"), "b"));
    table.unlock(queue("G"), "a");
    assert!(table.lock(2, &queue("G"), "b"));
}

#[test]
fn an_inherited_lock_gets_its_full_time() {
    const PROMOTED: Millis = 10 * EXPIRY;
    let mut master = Progress::default();
    master.lock(0, &queue("G"), "a");
    let mut successor = from_file(master.to_file());
    let mut relaxed = successor.clone();
    successor.inherit_locks(PROMOTED);
    assert!(!successor.lock(PROMOTED + EXPIRY - 1, &queue("G"), "b"));
    assert!(successor.lock(PROMOTED + EXPIRY, &queue("G"), "b"));
    relaxed.drop_inherited_locks();
    assert!(relaxed.lock(PROMOTED, &queue("G"), "b"));
}
