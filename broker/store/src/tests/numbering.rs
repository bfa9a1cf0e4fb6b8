//! With which queue offset a queue continues when the log no longer tells.

use super::*;
use proto::Epoch;

fn end(topic: &str, queue_id: i32, end: i64) -> QueueEnd {
    QueueEnd { topic: topic.to_owned(), queue_id, end }
}

fn by_hand(root: &Path) -> StoreThreads {
    Store::open_without_threads(replicated(root), Arc::new(NoObserver)).unwrap().0
}

fn lead(store: &Store) {
    store.seal_tail().unwrap();
    store.open_writes(Epoch(2));
}

fn append(store: &Store, topic: &str) -> i64 {
    store.append(&[message(topic, 0, "body")]).unwrap().queue_offset
}

/// A store in whose log retention has deleted everything that queue old/0 had.
fn expired(root: &Path) -> StoreThreads {
    let store = by_hand(root);
    lead(&store);
    (0..3).for_each(|_| assert!(append(&store, "old") < 3));
    for _ in 0..60 {
        store.append(&[message("new", 0, [b'x'; 300])]).unwrap();
    }
    store.set_confirm_offset(i64::MAX);
    for task in [BackgroundTask::Dispatch, BackgroundTask::Flush, BackgroundTask::Checkpoint] {
        store.run_task(task);
    }
    while store.clean_expired(i64::MAX / 2).unwrap() > 0 {}
    assert!(store.min_offset() > 0);
    store
}

#[test]
fn a_replica_that_joins_after_a_queue_has_expired_goes_on_with_its_numbers() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let master = expired(a.path());
    let ends = master.queue_ends();
    assert!(ends.contains(&end("old", 0, 3)) && ends.contains(&end("new", 0, 60)), "{ends:?}");
    let mut joined = by_hand(b.path());
    joined.start_at(master.min_offset()).unwrap();
    joined.raise_queue_ends(&ends).unwrap();
    joined.append_replicated(master.min_offset(), &log_bytes(&master)).unwrap();
    // If it is elected now, commits are held against this end.
    assert_eq!((joined.queue_bounds("old", 0), joined.known_bounds("old", 0).1), (None, 3));
    joined.set_confirm_offset(i64::MAX);
    joined.run_task(BackgroundTask::Dispatch);
    let ends = |store: &Store| ["old", "new"].map(|topic| store.queue_bounds(topic, 0).map(|(_, end)| end));
    assert_eq!((joined.queue_bounds("old", 0), ends(&joined)), (Some((3, 3)), ends(&master)));
    for restart in ["none", "killed", "without queues"] {
        if restart != "none" {
            drop(joined);
            if restart == "without queues" {
                std::fs::remove_dir_all(b.path().join("consumequeue")).unwrap();
            }
            joined = by_hand(b.path());
        }
        assert_eq!((joined.queue_bounds("old", 0), ends(&joined)), (Some((3, 3)), ends(&master)), "{restart}");
    }
    lead(&joined);
    assert_eq!((append(&joined, "old"), append(&joined, "new")), (3, 60));
    joined.set_confirm_offset(i64::MAX);
    joined.run_task(BackgroundTask::Dispatch);
    assert_eq!(joined.queue_bounds("old", 0), Some((3, 4)));
    assert_eq!(bodies(&joined, "old", 0), ["body"]);
}

/// Operators remove the queues' folder to have it rebuilt. The log no longer tells how far the queue was.
#[test]
fn queues_that_are_built_again_go_on_with_the_numbers_of_what_has_expired() {
    let dir = tempfile::tempdir().unwrap();
    expired(dir.path()).shutdown().unwrap();
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    let store = by_hand(dir.path());
    lead(&store);
    assert_eq!(append(&store, "old"), 3);
}

#[test]
fn files_that_an_operator_has_deleted_count_as_expired() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    append(&store, "old");
    (0..100).for_each(|i| assert_eq!(append(&store, "new"), i));
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    std::fs::remove_file(dir.path().join("commitlog").join(log::mapped_file::file_name(0))).unwrap();
    master(config(dir.path())).shutdown().unwrap();
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    assert_eq!(append(&master(config(dir.path())), "old"), 1);
}

#[test]
fn raised_ends_are_never_lowered_and_disturb_no_lower_numbers_from_the_master() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let master = master_by_hand(config(a.path()), Arc::new(NoObserver));
    (0..5).for_each(|i| assert_eq!(append(&master, "T"), i));
    let slave = by_hand(b.path());
    slave.raise_queue_ends(&[end("T", 0, 9)]).unwrap();
    slave.raise_queue_ends(&[end("T", 0, 7), end("U", 3, 0)]).unwrap();
    assert_eq!((slave.queue_bounds("T", 0), slave.queue_bounds("U", 3)), (Some((9, 9)), None));
    let status = |offset| slave.get("T", 0, offset, 1, 1, &|_| true).status;
    assert_eq!(
        (status(8), status(9), status(10)),
        (GetStatus::OffsetTooSmall, GetStatus::OffsetOverflowOne, GetStatus::OffsetOverflowBadly)
    );
    slave.append_replicated(0, &log_bytes(&master)).unwrap();
    assert_ne!(slave.queue_bounds("T", 0), Some((9, 9)), "there are messages that consumers have to see first");
    slave.set_confirm_offset(i64::MAX);
    slave.run_task(BackgroundTask::Dispatch);
    assert_eq!(slave.queue_bounds("T", 0), Some((0, 5)));
    lead(&slave);
    assert_eq!((append(&slave, "T"), slave.queue_ends()), (9, vec![end("T", 0, 10)]));
    slave.raise_queue_ends(&[end("T", 0, 20)]).unwrap();
    assert_eq!(append(&slave, "T"), 20, "a master's, too");
    slave.delete_topic("T").unwrap();
    assert_eq!((append(&slave, "T"), slave.queue_ends()), (21, vec![end("T", 0, 22)]));
}

/// After an unclean election a queue may lack more messages than one of its files has entries.
#[test]
fn a_queue_that_lacks_many_messages_keeps_those_that_it_has() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let master = master_by_hand(config(a.path()), Arc::new(NoObserver));
    (0..5).for_each(|i| assert_eq!(append(&master, "T"), i));
    let elected = by_hand(b.path());
    elected.append_replicated(0, &log_bytes(&master)).unwrap();
    elected.raise_queue_ends(&[end("T", 0, 1000)]).unwrap();
    lead(&elected);
    let beyond = || elected.get("T", 0, 990, 1, 1, &|_| true).next_begin_offset;
    elected.set_confirm_offset(i64::MAX);
    elected.run_task(BackgroundTask::Dispatch);
    assert_eq!((beyond(), append(&elected, "T")), (5, 5));
    elected.set_confirm_offset(i64::MAX);
    elected.run_task(BackgroundTask::Dispatch);
    assert_eq!((elected.queue_bounds("T", 0), bodies(&elected, "T", 0).len()), (Some((0, 6)), 6));
    assert_eq!(beyond(), 5, "a consumer that has read the lost messages misses no new one");
    (6..1001).for_each(|i| assert_eq!(append(&elected, "T"), i));
    elected.set_confirm_offset(i64::MAX);
    elected.run_task(BackgroundTask::Dispatch);
    let beyond = elected.get("T", 0, 1005, 1, 1, &|_| true).next_begin_offset;
    assert_eq!(beyond, 1001, "no consumer has read so far on the lost replica");
}

/// Deletes a topic as a RocketMQ master does: its queue begins with 0 again.
fn delete_as_java(master: &Store, topic: &str) {
    master.queues.remove_topic(topic).unwrap();
    master.writer.lock().next.forget(topic);
}

/// The old queue offsets are far beyond the new ones. If the queue continued them, it would hide the new messages, or
/// send consumers past them.
#[test]
fn a_topic_that_a_java_master_has_made_anew_keeps_its_messages_and_consumers_under_its_successor() {
    for heard in [true, false] {
        let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let master = master_by_hand(config(a.path()), Arc::new(NoObserver));
        (0..50).for_each(|i| assert_eq!(append(&master, "T"), i));
        let slave = by_hand(b.path());
        let copy = || {
            slave.append_replicated(slave.max_offset(), &log_bytes(&master)[slave.max_offset() as usize..]).unwrap();
            slave.set_confirm_offset(i64::MAX);
            slave.run_task(BackgroundTask::Dispatch);
        };
        copy();
        delete_as_java(&master, "T");
        if heard {
            slave.delete_topic_below("T", slave.max_offset()).unwrap();
        }
        (0..3).for_each(|i| assert_eq!(append(&master, "T"), i));
        copy();
        let beyond = slave.get("T", 0, 50, 1, 1, &|_| true);
        assert_eq!((beyond.status, beyond.next_begin_offset), (GetStatus::OffsetOverflowBadly, 0), "none is skipped");
        lead(&slave);
        assert_eq!(append(&slave, "T"), 3);
        slave.set_confirm_offset(i64::MAX);
        slave.run_task(BackgroundTask::Dispatch);
        assert_eq!((slave.queue_bounds("T", 0), bodies(&slave, "T", 0).len()), (Some((0, 4)), 4), "heard: {heard}");
        slave.delete_topic("T").unwrap();
        assert_eq!((slave.queue_bounds("T", 0), append(&slave, "T")), (Some((4, 4)), 4), "heard: {heard}");
    }
}

#[test]
fn the_numbers_of_a_deleted_topic_are_forgotten_when_nothing_is_left_that_knows_them() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    ["gone", "used", "anew"].iter().for_each(|topic| assert_eq!(append(&store, topic), 0));
    ["gone", "used", "anew"].iter().for_each(|topic| store.delete_topic(topic).unwrap());
    assert_eq!(append(&store, "anew"), 1);
    let is_used = |topic: &str| topic == "used";
    assert_eq!(store.forget_topics(&is_used, 0).unwrap(), 0, "the log has what was deleted");
    (0..60).for_each(|i| assert_eq!(append(&store, "other"), i));
    for task in [BackgroundTask::Dispatch, BackgroundTask::Flush] {
        store.run_task(task);
    }
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 0);
    assert_eq!(store.forget_topics(&is_used, 0).unwrap(), 1);
    assert_eq!([append(&store, "gone"), append(&store, "used"), append(&store, "anew")], [0, 1, 2]);
    let file = std::fs::read_to_string(dir.path().join("topicLimits")).unwrap();
    assert!(!file.contains("gone") && file.contains("used"), "{file}");
}

/// A master that knew of lost messages has left out their numbers. Its message is cut, and the next master, which did
/// not know of them, uses these numbers.
#[test]
fn numbers_that_were_left_out_may_be_used_after_a_cut() {
    let dir = tempfile::tempdir().unwrap();
    for first in [0, 3] {
        let store = by_hand(&dir.path().join(first.to_string()));
        let copy = |number: i64, body: &str| {
            let (at, mut record) = (store.max_offset(), Vec::new());
            message("T", 0, body).encode_into(&mut record, number, at, 1).unwrap();
            store.append_replicated(at, &record).unwrap();
            store.set_confirm_offset(i64::MAX);
            store.run_task(BackgroundTask::Dispatch);
            at
        };
        copy(first, "first");
        let cut = copy(first + 3, "cut");
        assert_eq!(store.queue_bounds("T", 0), Some((first, first + 4)));
        store.truncate(cut, Epoch(1)).unwrap();
        assert_eq!(store.queue_bounds("T", 0), Some((first, first + 1)), "a consumer skips no number that may come");
        copy(first + 1, "second");
        copy(first + 2, "third");
        assert_eq!(bodies(&store, "T", 0), ["first", "second", "third"]);
        // A master without any of the queue's messages begins below the first of them.
        store.truncate(0, Epoch(1)).unwrap();
        copy(first + 1, "anew");
        assert_eq!(bodies(&store, "T", 0), ["anew"]);
    }
}

/// The next master had the message, and has told its queue's end. Then this replica is elected again.
#[test]
fn a_queue_does_not_begin_behind_a_message_of_an_earlier_mastership() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(replicated(dir.path())).unwrap().0;
    store.seal_tail().unwrap();
    store.open_writes(Epoch(1));
    store.append(&[message("T", 0, "not confirmed")]).unwrap();
    store.close_writes("deposed");
    store.raise_queue_ends(&[QueueEnd { topic: "T".into(), queue_id: 0, end: 1 }]).unwrap();
    store.seal_tail().unwrap();
    assert_eq!(store.get("T", 0, 0, 1, 1 << 20, &|_| true).next_begin_offset, 0);
}
