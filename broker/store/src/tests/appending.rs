//! Appending and reading.

use super::*;
use proto::Epoch;
use proto::message::{BLANK_SIZE, RecordCheck, check, sys_flag};
use std::sync::atomic::{AtomicBool, Ordering};

#[test]
fn what_is_appended_is_read_in_queue_order() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..20 {
        let appended = store.append(&[message("T", i % 2, format!("m{i}"))]).unwrap();
        assert_eq!((appended.epoch, appended.queue_offset), (Epoch(1), i64::from(i / 2)));
    }
    wait_dispatched(&store);
    assert_eq!(bodies(&store, "T", 1), (0..10).map(|i| format!("m{}", 2 * i + 1)).collect::<Vec<_>>());
    assert_eq!(store.queue_bounds("T", 0), Some((0, 10)));
    assert_eq!(store.queue_bounds("T", 7), None);
    assert_eq!(store.dispatch_behind(), 0);
    let record = store.record_at(0).unwrap().unwrap();
    assert_eq!(check(&record), RecordCheck::Valid { size: record.len() });
    assert!(store.record_at(1).unwrap().is_none());
}

#[test]
fn wait_is_not_stored() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let properties = "WAIT\u{1}true\u{2}KEYS\u{1}k\u{2}".into();
    store.append(&[Message { properties, ..message("T", 0, "x") }]).unwrap();
    assert_eq!(Record::decode(&store.record_at(0).unwrap().unwrap()).unwrap().properties, "KEYS\u{1}k\u{2}");
}

#[test]
fn a_batch_that_does_not_fit_goes_to_the_next_file_as_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let first = store.append(&[message("T", 0, [b'a'; 1000]), message("T", 0, "")]).unwrap();
    let batch: Vec<_> = (0..3).map(|i| message("T", 0, [b'a' + i; 600])).collect();
    let appended = store.append(&batch).unwrap();
    let third = store.append(&batch[..1]).unwrap();
    assert_eq!((appended.offsets[0], third.queue_offset), (first.end, 5));
    let next = store.append(&batch).unwrap();
    assert_eq!(next.offsets[0], FILE_SIZE as i64, "all three in the second file");
    let blank = store.slice(third.end, usize::MAX).unwrap();
    assert_eq!(check(&blank), RecordCheck::Blank { size: blank.len() });
    wait_dispatched(&store);
    assert_eq!(store.queue_bounds("T", 0), Some((0, 9)));
}

#[test]
fn each_file_keeps_room_for_a_blank() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let mut last = 0;
    for i in 0..200usize {
        let appended = store.append(&[message("T", 0, vec![7; i * 7 % 1500])]).unwrap();
        let file_end = (appended.offsets[0] / FILE_SIZE as i64 + 1) * FILE_SIZE as i64;
        assert!(appended.end + BLANK_SIZE as i64 <= file_end);
        last = appended.end;
    }
    wait_dispatched(&store);
    assert_eq!(store.queue_bounds("T", 0), Some((0, 200)));
    assert_eq!((store.max_offset(), store.min_offset()), (last, 0));
}

#[test]
fn reading_answers_with_the_status_java_has_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..20 {
        store.append(&[message("T", 0, format!("m{i}"))]).unwrap();
    }
    wait_dispatched(&store);
    let get = |topic: &str, offset, wanted: &dyn Fn(i64) -> bool| {
        let result = store.get(topic, 0, offset, 5, 1 << 20, wanted);
        (result.status, result.next_begin_offset, result.messages.len())
    };
    assert_eq!(get("T", 0, &|_| true), (GetStatus::Found, 5, 5));
    assert_eq!(get("T", 18, &|_| true), (GetStatus::Found, 20, 2));
    assert_eq!(get("T", 20, &|_| true), (GetStatus::OffsetOverflowOne, 20, 0));
    assert_eq!(get("T", 30, &|_| true), (GetStatus::OffsetOverflowBadly, 20, 0));
    assert_eq!(get("T", -1, &|_| true), (GetStatus::OffsetTooSmall, 0, 0));
    assert_eq!(get("T", 3, &|code| code == 1), (GetStatus::NoMatchedMessage, 20, 0));
    let tag_a = proto::properties::tags_code(Some("TagA"));
    assert_eq!(get("T", 3, &|code| code == tag_a), (GetStatus::Found, 8, 5));
    assert_eq!(get("nobody", 3, &|_| true), (GetStatus::NoMatchedLogicQueue, 0, 0));
    let one = store.get("T", 0, 0, 32, 1, &|_| true);
    assert_eq!((one.messages.len(), one.next_begin_offset), (1, 1), "at least one, however small the limit");
    let two = store.get("T", 0, 0, 32, one.messages[0].len() * 2, &|_| true);
    assert_eq!((two.messages.len(), two.next_begin_offset), (2, 2));
}

/// Wants the record with one body, and pretends to examine `cost` bytes of each.
struct OneBody {
    body: &'static str,
    cost: usize,
}

impl MessageFilter for OneBody {
    fn wants_tags(&self, _: i64) -> bool {
        true
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        *examined += self.cost;
        Record::decode(record).unwrap().body == self.body.as_bytes()
    }
}

#[test]
fn a_filter_looks_at_records_until_it_has_examined_too_much() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..20 {
        store.append(&[message("T", 0, format!("m{i}"))]).unwrap();
    }
    wait_dispatched(&store);
    let get = |offset, cost| {
        let result = store.get_filtered("T", 0, offset, 5, 1 << 20, &OneBody { body: "m13", cost });
        (result.status, result.next_begin_offset, result.messages.len())
    };
    assert_eq!(get(0, 0), (GetStatus::Found, 20, 1));
    assert_eq!(get(14, 0), (GetStatus::NoMatchedMessage, 20, 0));
    assert_eq!(get(0, 1 << 20), (GetStatus::NoMatchedMessage, 4, 0), "the consumer goes on there");
    assert_eq!(get(0, usize::MAX / 2), (GetStatus::NoMatchedMessage, 1, 0), "at least one");
    assert_eq!(get(12, 1 << 20), (GetStatus::Found, 16, 1));
}

/// With `enableConsumeQueueExt` RocketMQ writes an address instead of the tags code, also for delayed messages.
#[test]
fn a_queue_entry_of_rocketmq_with_an_address_has_its_tags_code_all_the_same() {
    use std::os::unix::fs::FileExt;
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    store.append(&[message("T", 0, "a")]).unwrap();
    wait_dispatched(&store);
    let file = dir.path().join("consumequeue/T/0/00000000000000000000");
    let file = std::fs::OpenOptions::new().write(true).open(file).unwrap();
    file.write_all_at(&(i64::MIN + 40).to_be_bytes(), 12).unwrap();
    let tag_a = proto::properties::tags_code(Some("TagA"));
    assert_eq!(store.entries("T", 0, 0, 1).unwrap()[0].tags_code, tag_a);
    assert_eq!(store.get("T", 0, 0, 1, 1, &|code| code == tag_a).messages.len(), 1);
    assert_eq!(store.get("T", 0, 0, 1, 1, &|code| code != tag_a).status, GetStatus::NoMatchedMessage);
}

#[test]
fn consumers_see_nothing_beyond_the_confirm_offset() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(replicated(dir.path()));
    let ends: Vec<_> = (0..10).map(|i| store.append(&[message("T", 0, format!("m{i}"))]).unwrap().end).collect();
    store.set_confirm_offset(ends[4] + 3);
    wait("five are visible", || store.queue_bounds("T", 0) == Some((0, 5)));
    wait_dispatched(&store);
    assert_eq!(store.queue_bounds("T", 0), Some((0, 5)), "the sixth is not whole below the confirm offset");
    assert_eq!(store.dispatch_behind(), 3);
    store.set_confirm_offset(i64::MAX);
    assert_eq!(store.confirm_offset(), ends[9], "never beyond the end");
    wait("all are visible", || store.queue_bounds("T", 0) == Some((0, 10)));
}

#[test]
fn a_closed_store_refuses_and_says_why() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    assert!(matches!(store.append(&[message("T", 0, "x")]), Err(PutError::Closed(why)) if why == "starting"));
    store.open_writes(Epoch(3));
    assert_eq!(store.append(&[message("T", 0, "x")]).unwrap().epoch, Epoch(3));
    assert!(store.append_replicated(store.max_offset(), b"x").is_err());
    assert!(store.truncate(0, Epoch(1)).is_err());
    store.close_writes("deposed");
    assert!(matches!(store.append(&[message("T", 0, "x")]), Err(PutError::Closed(why)) if why == "deposed"));
}

#[test]
fn what_has_no_place_in_a_record_is_illegal_and_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let with = |properties: String| Message { properties, ..message("T", 0, "") };
    for (what, batch) in [
        ("no message", vec![]),
        ("topic", vec![message(&"t".repeat(256), 0, "")]),
        ("topic", vec![message("", 0, "")]),
        ("properties", vec![with("p".repeat(32768))]),
        ("NUL", vec![with("A\u{1}b\0".into())]),
        ("NUL", vec![message("T\0", 0, "")]),
        ("one commit log file", vec![with("p".repeat(4000))]),
    ] {
        assert!(matches!(store.append(&batch), Err(PutError::Illegal(why)) if why.contains(what)), "{what}");
    }
    assert_eq!(store.max_offset(), 0);
}

#[test]
fn messages_of_one_append_take_the_next_places_of_their_queues() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    store.append(&[message("T", 0, "before")]).unwrap();
    let mixed = ["T", "U", "T"].map(|topic| message(topic, 0, "x"));
    let appended = store.append(&mixed).unwrap();
    assert_eq!(appended.queue_offset, 1, "that of the first");
    let queue_offsets = appended.offsets.iter().map(|at| {
        let bytes = store.record_at(*at).unwrap().expect("a record");
        let record = Record::decode(&bytes).unwrap();
        (record.topic.to_owned(), record.queue_offset)
    });
    assert_eq!(queue_offsets.collect::<Vec<_>>(), [("T".to_owned(), 1), ("U".to_owned(), 0), ("T".to_owned(), 2)]);
}

#[derive(Default)]
struct FullWhenTold(AtomicBool);

impl DiskObserver for FullWhenTold {
    fn before(&self, access: DiskAccess, _: &Path) -> std::io::Result<()> {
        match access == DiskAccess::Allocate && self.0.load(Ordering::SeqCst) {
            true => Err(rustix::io::Errno::NOSPC.into()),
            false => Ok(()),
        }
    }
}

#[test]
fn a_full_disk_fails_appends_but_not_reads_and_passes_by_itself() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FullWhenTold::default());
    let full = &disk.0;
    let (store, _) = Store::open_without_threads(config(dir.path()), disk.clone()).unwrap();
    store.start_threads().unwrap();
    store.open_writes(Epoch(1));
    store.append(&[message("T", 0, "before")]).unwrap();
    full.store(true, Ordering::SeqCst);
    let mut appended = 1;
    let error = loop {
        match store.append(&[message("T", 0, [b'x'; 900])]) {
            Ok(_) => appended += 1,
            Err(error) => break error,
        }
        assert!(appended < 10);
    };
    assert!(matches!(&error, PutError::DiskFull(why) if why.contains("commitlog")), "{error}");
    wait_dispatched(&store);
    assert_eq!(bodies(&store, "T", 0).len(), appended);
    full.store(false, Ordering::SeqCst);
    assert_eq!(store.append(&[message("T", 0, [b'x'; 900])]).unwrap().queue_offset, appended as i64);
    wait_dispatched(&store);
    assert_eq!(bodies(&store, "T", 0).len(), appended + 1);
}

#[tokio::test]
async fn a_flush_is_waited_for() {
    for flush in [FlushDiskType::SyncFlush, FlushDiskType::AsyncFlush] {
        let dir = tempfile::tempdir().unwrap();
        let store = master(StoreConfig { flush, ..config(dir.path()) });
        let mut end = 0;
        for _ in 0..20 {
            end = store.append(&[message("T", 0, [b'x'; 900])]).unwrap().end;
            store.wait_flushed(end).await.unwrap();
            assert!(store.flushed_offset() >= end);
        }
        assert!(store.wait_flushed(end + 1).await.is_err(), "nothing there to flush");
        assert_eq!(*store.watch_flushed().borrow(), end);
    }
}

#[test]
fn a_master_without_controllers_shows_only_what_is_on_its_disk() {
    let dir = tempfile::tempdir().unwrap();
    let config = StoreConfig { flush: FlushDiskType::SyncFlush, ..config(dir.path()) };
    let store = master_by_hand(config, std::sync::Arc::new(crate::NoObserver));
    store.append(&[message("T", 0, "new")]).unwrap();
    store.run_task(crate::BackgroundTask::Dispatch);
    assert_eq!(store.dispatched_offset(), 0);
    store.run_task(crate::BackgroundTask::Flush);
    store.run_task(crate::BackgroundTask::Dispatch);
    assert_eq!(bodies(&store, "T", 0), ["new"]);
}

/// The kernel drops pages that it could not write, and reports the next sync as a success. Even if the disk works
/// again, these pages are gone (S11).
#[tokio::test]
async fn a_flush_that_failed_once_is_never_believed_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let before = store.append(&[message("T", 0, "on disk")]).unwrap().end;
    store.wait_flushed(before).await.unwrap();
    *store.log.flush_lock.lock() = crate::log::Flushes::Failed;
    let end = store.append(&[message("T", 0, "lost, maybe")]).unwrap().end;
    let why = store.wait_flushed(end).await.unwrap_err().to_string();
    assert!(why.contains("restart the broker once the disk works"), "{why}");
    // The checkpoint thread and a clean stop flush, too.
    store.flush();
    let _failed = store.save_checkpoint();
    assert_eq!(store.flushed_offset(), before);
    assert!(store.wait_flushed(end).await.is_err());
    assert!(store.append(&[message("T", 0, "more")]).is_err());
    assert_eq!(store.disk_probe_age_ms(), u64::MAX);
}

#[tokio::test]
async fn grown_queues_are_told_once() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    store.append(&[message("T", 3, "x")]).unwrap();
    assert_eq!(store.dispatched().await, [Grown { topic: "T".into(), queue_id: 3, max_offset: 1 }]);
    assert!(tokio::time::timeout(Duration::from_millis(20), store.dispatched()).await.is_err());
    store.append(&[message("T", 3, "y")]).unwrap();
    assert_eq!(store.dispatched().await, [Grown { topic: "T".into(), queue_id: 3, max_offset: 2 }]);
}

#[test]
fn a_second_store_on_the_same_directory_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let error = Store::open(config(dir.path())).err().unwrap().to_string();
    assert!(error.contains(&*dir.path().to_string_lossy()) && error.contains("storePathRootDir"), "{error}");
    store.shutdown().unwrap();
    Store::open(config(dir.path())).unwrap();
}

#[test]
fn half_transaction_records_take_no_queue_offset() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let with = |flag| Message { sys_flag: flag, ..message("T", 0, "x") };
    assert_eq!(store.append(&[message("T", 0, "x")]).unwrap().queue_offset, 0);
    assert_eq!(store.append(&[with(sys_flag::TRANSACTION_PREPARED)]).unwrap().queue_offset, 0);
    assert_eq!(store.append(&[with(sys_flag::TRANSACTION_COMMIT)]).unwrap().queue_offset, 1);
    wait_dispatched(&store);
    assert_eq!(store.queue_bounds("T", 0), Some((0, 2)));
}

#[test]
fn the_delay_topic_s_entries_say_when_a_message_is_due() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let properties = "DELAY\u{1}3\u{2}".into();
    let stored = store.append(&[Message { properties, ..message("SCHEDULE_TOPIC_XXXX", 2, "x") }]).unwrap();
    wait_dispatched(&store);
    let due = std::cell::Cell::new(0);
    store.get("SCHEDULE_TOPIC_XXXX", 2, 0, 1, 1, &|code| due.replace(code) == 0);
    assert_eq!(due.get(), stored.store_timestamp + 10_000);
}

#[test]
fn offsets_are_found_by_time() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let mut times = Vec::new();
    for i in 0..5 {
        times.push(store.append(&[message("T", 0, format!("{i}"))]).unwrap().store_timestamp);
        wait("the clock moves", || node::clock::wall_ms() > times[i]);
    }
    wait_dispatched(&store);
    for (i, time) in times.iter().enumerate() {
        assert_eq!(store.store_time("T", 0, i as i64), Some(*time));
        assert_eq!(store.offset_by_time("T", 0, *time), i as i64);
        assert_eq!(store.offset_by_time("T", 0, time + 1), i as i64 + 1);
    }
    assert_eq!((store.offset_by_time("T", 0, 0), store.store_time("T", 0, 5)), (0, None));
}

#[test]
fn a_deleted_topic_begins_anew_behind_its_old_numbers() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..12 {
        store.append(&[message("T", 0, format!("old{i}"))]).unwrap();
    }
    store.append(&[message("U", 0, "other")]).unwrap();
    wait_dispatched(&store);
    store.delete_topic("T").unwrap();
    assert_eq!(store.queue_bounds("T", 0), Some((12, 12)));
    assert!(!dir.path().join("consumequeue/T").exists());
    assert_eq!(store.append(&[message("T", 0, "new")]).unwrap().queue_offset, 12);
    wait_dispatched(&store);
    assert_eq!(bodies(&store, "T", 0), ["new"]);
    assert_eq!(store.queues().len(), 2);
}

#[test]
fn expired_files_that_a_slave_still_copies_are_kept() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..60 {
        store.append(&[message("T", 0, format!("{i:0300}"))]).unwrap();
    }
    wait_dispatched(&store);
    store.flush();
    let copied = 2 * FILE_SIZE as i64 + 1;
    while store.clean_expired_before(i64::MAX / 2, copied, AgeOf::File).unwrap() > 0 {}
    assert_eq!(store.min_offset(), 2 * FILE_SIZE as i64);
}

#[test]
fn a_new_replica_need_not_keep_old_messages_as_long_as_new_ones() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..60 {
        store.append(&[message("T", 0, format!("{i:0300}"))]).unwrap();
    }
    wait_dispatched(&store);
    store.flush();
    let hours = |it: u64| Duration::from_secs(it * 3600);
    for file in store.log.files().iter() {
        let copied = std::fs::File::options().write(true).open(&file.path).unwrap();
        copied.set_modified(std::time::SystemTime::now() + hours(50)).unwrap();
    }
    let later = node::clock::wall_ms() + hours(73).as_millis() as i64;
    let clean = |age| store.clean_expired_before(later, i64::MAX, age).unwrap();
    assert_eq!(clean(AgeOf::File), 0);
    assert!(clean(AgeOf::Messages) > 0);
}

#[test]
fn files_that_an_operator_has_deleted_give_their_room_back() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..60 {
        store.append(&[message("T", 0, format!("{i:0300}"))]).unwrap();
    }
    wait_dispatched(&store);
    store.flush();
    let clean = |age| store.clean_expired_before(node::clock::wall_ms(), i64::MAX, age).unwrap();
    let (log, moved) = (dir.path().join("commitlog"), dir.path().join("moved"));
    std::fs::rename(&log, &moved).unwrap();
    assert_eq!(clean(AgeOf::FileUnlessMissing), 0, "the folder may come back");
    std::fs::rename(&moved, &log).unwrap();
    std::fs::remove_file(&store.log.files()[0].path).unwrap();
    assert_eq!(clean(AgeOf::Messages), 0, "the file may be on its way to another disk");
    clean(AgeOf::FileUnlessMissing);
    assert_eq!(store.min_offset(), FILE_SIZE as i64);

    let second = store.log.files()[0].path.clone();
    std::fs::remove_file(&second).and_then(|()| std::os::unix::fs::symlink(&moved, &second)).unwrap();
    assert_eq!(clean(AgeOf::FileUnlessMissing), 0, "the link's disk may come back");
    let next_week = node::clock::wall_ms() + 7 * 86_400_000;
    store.clean_expired_before(next_week, i64::MAX, AgeOf::File).unwrap();
    assert!(store.min_offset() > FILE_SIZE as i64, "its messages expire all the same");
}

/// The clock of a host may show 1970 until the host has asked for the time.
#[test]
fn a_file_does_not_expire_because_the_clock_was_wrong_for_a_moment() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let append = |messages: usize, wall_ms: i64| {
        node::clock::simulate(node::clock::Virtual { monotonic_ms: 0, wall_ms });
        (0..messages).for_each(|_| drop(store.append(&[message("T", 0, [b'x'; 300])]).unwrap()));
    };
    let now = node::clock::wall_ms();
    // A file has room for ten of these messages. The second one begins with a wrong time.
    let appending = || [(5, now), (10, 1_000), (25, now)].map(|(messages, at)| append(messages, at));
    std::thread::scope(|scope| scope.spawn(appending).join().map(drop)).unwrap();
    wait_dispatched(&store);
    store.flush();
    assert_eq!(store.clean_expired_before(now, i64::MAX, AgeOf::Messages).unwrap(), 0);
}

#[test]
fn expired_files_go_and_queues_begin_later() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    for i in 0..60 {
        store.append(&[message("T", 0, format!("{i:0300}"))]).unwrap();
    }
    wait_dispatched(&store);
    store.flush();
    assert_eq!(store.clean_expired(node::clock::wall_ms()).unwrap(), 0, "nothing is old enough");
    let later = node::clock::wall_ms() + 73 * 3_600_000;
    assert!(store.clean_expired(later).unwrap() > 0);
    while store.clean_expired(later).unwrap() > 0 {}
    let min = store.min_offset();
    assert_eq!(min, store.max_offset() - store.max_offset() % FILE_SIZE as i64, "the last file stays");
    let (first, end) = store.queue_bounds("T", 0).unwrap();
    assert!(first > 0 && end == 60);
    assert_eq!(bodies(&store, "T", 0), (first..60).map(|i| format!("{i:0300}")).collect::<Vec<_>>());
    assert_eq!(store.get("T", 0, 0, 1, 1, &|_| true).next_begin_offset, first);
    drop(store);
    let (store, recovery) = Store::open(config(dir.path())).unwrap();
    assert_eq!(recovery.cut, Vec::<String>::new());
    assert_eq!((store.min_offset(), store.queue_bounds("T", 0)), (min, Some((first, 60))));
}

#[test]
fn the_disk_probe_is_young() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    wait("a probe", || dir.path().join("probe").exists() && store.probe.succeeded_ms.load(Ordering::SeqCst) > 0);
    assert!(store.disk_probe_age_ms() < 5000);
    store.fail("disk gone".into());
    assert_eq!(store.disk_probe_age_ms(), u64::MAX);
    assert!(matches!(store.append(&[message("T", 0, "x")]), Err(PutError::NotWritable(why)) if why == "disk gone"));
}

#[test]
fn the_confirmed_records_end_before_a_record_that_is_confirmed_in_part() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(replicated(dir.path()), Arc::new(NoObserver));
    let first = store.append(&[message("T", 0, "first")]).unwrap();
    let second = store.append(&[message("T", 0, "second")]).unwrap();
    for (confirm, records_end) in [(first.end, first.end), (second.end - 1, first.end), (second.end, second.end)] {
        store.set_confirm_offset(confirm);
        assert_eq!(store.confirmed_records_end(), records_end);
    }
}
