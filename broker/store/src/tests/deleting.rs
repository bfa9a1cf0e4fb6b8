//! Deletion of topics while other tasks run, and expired files.

use super::*;
use proto::Epoch;
use std::sync::atomic::{AtomicBool, Ordering};

fn append(store: &Store, topic: &str, body: &str) -> Appended {
    store.append(&[message(topic, 0, body)]).unwrap()
}

/// Deletes a topic just when the queue of another one is synced.
#[derive(Default)]
struct DeletesWhileSyncing {
    store: std::sync::OnceLock<std::sync::Weak<Store>>,
    deleting: Mutex<Option<std::thread::JoinHandle<()>>>,
    on: AtomicBool,
}

impl DiskObserver for DeletesWhileSyncing {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let of_busy = path.components().any(|it| it.as_os_str() == "busy");
        if access == DiskAccess::Sync && of_busy && self.on.swap(false, Ordering::SeqCst) {
            let store = self.store.get().and_then(std::sync::Weak::upgrade).unwrap();
            let folder = store.config.root.join("consumequeue/idle");
            *self.deleting.lock() = Some(std::thread::spawn(move || store.delete_topic("idle").unwrap()));
            // If the deletion waits for the checkpoint, the folder stays.
            let deadline = Instant::now() + Duration::from_millis(200);
            while folder.exists() && Instant::now() < deadline {
                std::thread::yield_now();
            }
        }
        Ok(())
    }
}

#[test]
fn a_topic_that_is_deleted_while_another_is_synced_leaves_the_store_in_service() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(DeletesWhileSyncing::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    disk.store.set(Arc::downgrade(&store)).unwrap();
    append(&store, "busy", "a");
    append(&store, "idle", "b");
    store.run_task(BackgroundTask::Dispatch);
    disk.on.store(true, Ordering::SeqCst);
    store.run_task(BackgroundTask::Checkpoint);
    disk.deleting.lock().take().expect("a deletion").join().unwrap();
    assert_eq!(store.health.failed.get(), None);
    append(&store, "busy", "c");
    assert_eq!(store.queue_bounds("idle", 0), Some((1, 1)));
}

#[test]
fn what_a_deleted_topic_had_comes_back_neither_from_the_log_s_tail_nor_from_a_rebuild() {
    for replicated in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let config = || StoreConfig { replicated, ..config(dir.path()) };
        let store = master_by_hand(config(), Arc::new(NoObserver));
        append(&store, "T", "old");
        append(&store, "kept", "k");
        store.set_confirm_offset(i64::MAX);
        store.run_task(BackgroundTask::Dispatch);
        append(&store, "T", "old, not in its queue yet");
        store.delete_topic("T").unwrap();
        store.set_confirm_offset(i64::MAX);
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(store.queue_bounds("T", 0), Some((2, 2)));
        assert_eq!(append(&store, "T", "new").queue_offset, 2);
        store.set_confirm_offset(i64::MAX);
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(bodies(&store, "T", 0), ["new"]);
        store.shutdown().unwrap();
        drop(store);
        for lost in ["checkpoint", "consumequeue"] {
            let path = dir.path().join(lost);
            if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) }.unwrap();
            let store = master_by_hand(config(), Arc::new(NoObserver));
            store.set_confirm_offset(i64::MAX);
            store.run_task(BackgroundTask::Dispatch);
            assert_eq!(bodies(&store, "T", 0), ["new"], "without {lost}");
            assert_eq!(bodies(&store, "kept", 0), ["k"], "without {lost}");
            store.shutdown().unwrap();
        }
    }
}

/// Records which locks are held while files are removed.
#[derive(Default)]
struct WhileRemoving {
    store: std::sync::OnceLock<std::sync::Weak<Store>>,
    said: Mutex<Vec<&'static str>>,
}

impl DiskObserver for WhileRemoving {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        if let (DiskAccess::Remove, Some(store)) = (access, self.store.get().and_then(std::sync::Weak::upgrade)) {
            let of_log = path.components().any(|it| it.as_os_str() == "commitlog");
            let (writer, dispatch) = (store.writer.is_locked(), store.dispatch.is_locked());
            if of_log && writer {
                self.said.lock().push("appends wait while a file of the log is deleted");
            }
            if !of_log && !dispatch {
                self.said.lock().push("a queue may be changed while its files are deleted");
            }
        }
        Ok(())
    }
}

#[test]
fn expired_files_go_without_holding_up_appends_and_not_beside_the_dispatcher() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(WhileRemoving::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    disk.store.set(Arc::downgrade(&store)).unwrap();
    for _ in 0..60 {
        store.append(&[message("T", 0, [b'x'; 300])]).unwrap();
    }
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Flush);
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 3);
    assert_eq!(*disk.said.lock(), Vec::<&str>::new());
}

/// Stands still in the first removal of a log file, as a disk does that frees a gigabyte.
#[derive(Default)]
struct SlowRemoval {
    has_begun: AtomicBool,
    may_end: AtomicBool,
}

impl DiskObserver for SlowRemoval {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        if access == DiskAccess::Remove && path.ends_with("commitlog/00000000000000000000") {
            self.has_begun.store(true, Ordering::SeqCst);
            while !self.may_end.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(1));
            }
        }
        Ok(())
    }
}

#[test]
fn sends_are_stored_flushed_and_read_while_the_deletion_of_an_expired_file_stands_still() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(SlowRemoval::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    // These fill several files, so the sends also need new ones.
    let send = |topic: &str| {
        let end = (0..30).map(|_| append(&store, topic, &"x".repeat(300)).end).max();
        store.run_task(BackgroundTask::Flush);
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!((Some(store.flushed_offset()), bodies(&store, topic, 0).len()), (end, 30));
    };
    send("old");
    std::thread::scope(|threads| {
        let deleting = threads.spawn(|| store.clean_expired(i64::MAX / 2).unwrap());
        wait("the deletion begins", || disk.has_begun.load(Ordering::SeqCst));
        let sending = threads.spawn(|| send("new"));
        // The deletion has to end after a failure, too. Otherwise the test would hang.
        let sent =
            std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| wait("sends end", || sending.is_finished())));
        disk.may_end.store(true, Ordering::SeqCst);
        assert!(sent.is_ok(), "sends have waited for the deletion");
        assert!(deleting.join().unwrap() > 0);
    });
}

/// A deletion may wait while another replica becomes the master, and makes the topic anew.
#[test]
fn a_master_that_was_replaced_deletes_no_topic() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    append(&store, "T", "new");
    store.close_writes("another replica is master");
    assert!(store.delete_topic_at(Epoch(1), "T", None).is_err());
    store.open_writes(Epoch(2));
    assert!(store.delete_topic_at(Epoch(1), "T", Some(store.max_offset())).is_err());
    assert_eq!(store.deleted_topics(), []);
    store.delete_topic_at(Epoch(2), "T", None).unwrap();
    assert_eq!(store.deleted_topics().len(), 1);
}

/// A slave may hear of a deletion only after its log has messages of the new topic.
#[test]
fn a_slave_keeps_what_a_topic_has_got_since_it_was_deleted() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let master = master_by_hand(config(a.path()), Arc::new(NoObserver));
    for i in 0..3 {
        append(&master, "T", &format!("old {i}"));
    }
    master.delete_topic("T").unwrap();
    let [(topic, below)] = &master.deleted_topics()[..] else { panic!("one topic") };
    append(&master, "T", "new 0");
    append(&master, "T", "new 1");
    for confirmed in [0, *below, i64::MAX] {
        let dir = tempfile::tempdir_in(b.path()).unwrap();
        let slave = Store::open_without_threads(replicated(dir.path()), Arc::new(NoObserver)).unwrap().0;
        slave.append_replicated(0, &log_bytes(&master)).unwrap();
        slave.set_confirm_offset(confirmed);
        slave.run_task(BackgroundTask::Dispatch);
        slave.delete_topic_below(topic, *below).unwrap();
        slave.set_confirm_offset(i64::MAX);
        slave.run_task(BackgroundTask::Dispatch);
        assert_eq!(bodies(&slave, "T", 0), ["new 0", "new 1"], "confirmed {confirmed}");
        assert_eq!(slave.queue_ends(), master.queue_ends());
        slave.run_task(BackgroundTask::Checkpoint);
        drop(slave);
        let slave = Store::open_without_threads(replicated(dir.path()), Arc::new(NoObserver)).unwrap().0;
        assert_eq!(bodies(&slave, "T", 0), ["new 0", "new 1"], "confirmed {confirmed}, reopened");
    }
}

/// The crash comes when the deletion is noted on disk and the queues are still there.
#[test]
fn a_deletion_that_a_crash_interrupts_is_finished_at_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    append(&store, "T", "old");
    append(&store, "kept", "k");
    for task in [BackgroundTask::Dispatch, BackgroundTask::Flush, BackgroundTask::Checkpoint] {
        store.run_task(task);
    }
    let end = store.max_offset();
    let ends = [QueueEnd { topic: "T".into(), queue_id: 0, end: 1 }];
    store.topics.change(|limits| limits.delete_topic("T", end, &ends)).unwrap();
    drop(store);
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    assert_eq!((bodies(&store, "T", 0), bodies(&store, "kept", 0)), (Vec::new(), vec!["k".to_owned()]));
    assert_eq!(append(&store, "T", "new").queue_offset, 1);
}

/// A consumer that still runs continues with its old offset, on this replica and on every later master.
#[test]
fn a_topic_that_is_made_anew_goes_on_with_its_numbers() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut store = master_by_hand(config(a.path()), Arc::new(NoObserver));
    (0..3).for_each(|i| assert_eq!(append(&store, "T", "old").queue_offset, i));
    store.delete_topic("T").unwrap();
    assert_eq!(store.queue_begin("T", 0), 3);
    let deleted = store.deleted_topics();
    for killed in [false, true] {
        if killed {
            drop(store);
            store = master_by_hand(config(a.path()), Arc::new(NoObserver));
        }
        append(&store, "T", "new");
    }
    store.run_task(BackgroundTask::Dispatch);
    let read = store.get("T", 0, 3, 32, 1 << 20, &|_| true);
    assert_eq!((read.messages.len(), store.queue_bounds("T", 0)), (2, Some((3, 5))));
    let slave = Store::open_without_threads(replicated(b.path()), Arc::new(NoObserver)).unwrap().0;
    slave.append_replicated(0, &log_bytes(&store)).unwrap();
    slave.delete_topic_below("T", deleted[0].1).unwrap();
    slave.set_confirm_offset(i64::MAX);
    slave.run_task(BackgroundTask::Dispatch);
    assert_eq!((slave.queue_bounds("T", 0), slave.queue_begin("T", 0)), (Some((3, 5)), 3));
}

/// If the next file were deleted and this one not, the log would have a gap, and the next start would refuse it.
#[test]
fn an_expired_file_that_cannot_be_deleted_stays_part_of_the_log() {
    struct Once(AtomicBool);
    impl DiskObserver for Once {
        fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
            let of_log = access == DiskAccess::Remove && path.components().any(|it| it.as_os_str() == "commitlog");
            if of_log && self.0.swap(false, Ordering::SeqCst) { Err(rustix::io::Errno::IO.into()) } else { Ok(()) }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(Once(AtomicBool::new(false)));
    let store = master_by_hand(config(dir.path()), disk.clone());
    for _ in 0..60 {
        store.append(&[message("T", 0, [b'x'; 300])]).unwrap();
    }
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Flush);
    disk.0.store(true, Ordering::SeqCst);
    assert!(store.clean_expired(i64::MAX / 2).is_err());
    assert_eq!(store.min_offset(), 0);
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 0);
    drop(store);
    Store::open(config(dir.path())).unwrap();
}

#[test]
fn a_deletion_that_the_disk_has_no_room_for_leaves_the_topic_as_it_is() {
    struct Full(AtomicBool);
    impl DiskObserver for Full {
        fn before(&self, access: DiskAccess, _: &Path) -> std::io::Result<()> {
            let refuses = access == DiskAccess::Write && self.0.load(Ordering::SeqCst);
            if refuses { Err(rustix::io::Errno::NOSPC.into()) } else { Ok(()) }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(Full(AtomicBool::new(false)));
    let store = master_by_hand(config(dir.path()), disk.clone());
    append(&store, "T", "a");
    disk.0.store(true, Ordering::SeqCst);
    assert!(store.delete_topic("T").is_err());
    disk.0.store(false, Ordering::SeqCst);
    assert_eq!(append(&store, "T", "b").queue_offset, 1);
    store.run_task(BackgroundTask::Dispatch);
    assert_eq!(bodies(&store, "T", 0), ["a", "b"]);
}

/// The deletion makes room for the note about the deleted messages. The log may be on another disk than the note.
#[test]
fn a_full_disk_gets_its_room_from_expired_files() {
    struct FullUntilRemoved(AtomicBool);
    impl DiskObserver for FullUntilRemoved {
        fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
            if access == DiskAccess::Remove && path.components().any(|it| it.as_os_str() == "consumequeue") {
                self.0.store(false, Ordering::SeqCst);
            }
            let refuses = access == DiskAccess::Write && self.0.load(Ordering::SeqCst);
            if refuses { Err(rustix::io::Errno::NOSPC.into()) } else { Ok(()) }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(FullUntilRemoved(AtomicBool::new(false)));
    let store = master_by_hand(config(dir.path()), disk.clone());
    append(&store, "old", "a");
    for _ in 0..60 {
        store.append(&[message("T", 0, [b'x'; 300])]).unwrap();
    }
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Flush);
    disk.0.store(true, Ordering::SeqCst);
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 3);
    assert_eq!(store.topics.get().queue_end("old", 0), 1);
}

/// RocketMQ's broker builds the queue of a deleted topic again, and takes the entries of the new topic for repeats.
#[test]
fn what_java_has_brought_back_of_a_deleted_topic_hides_nothing_of_the_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    (0..3).for_each(|i| assert_eq!(append(&store, "T", "old").queue_offset, i));
    store.run_task(BackgroundTask::Dispatch);
    let queue = dir.path().join("consumequeue/T/0").join(log::mapped_file::file_name(0));
    let old = std::fs::read(&queue).unwrap();
    store.delete_topic("T").unwrap();
    append(&store, "T", "new 0");
    append(&store, "T", "new 1");
    for _ in 0..60 {
        store.append(&[message("other", 0, [b'x'; 300])]).unwrap();
    }
    store.run_task(BackgroundTask::Dispatch);
    store.shutdown().unwrap();
    drop(store);
    std::fs::write(&queue, old).unwrap();
    recovering::as_java_left_it(dir.path());
    let store = Store::open_without_threads(config(dir.path()), Arc::new(NoObserver)).unwrap().0;
    assert_eq!(bodies(&store, "T", 0), ["new 0", "new 1"]);
}

/// Each device may have a light queue, and leaves it behind.
#[test]
fn an_expired_light_queue_leaves_no_folder_and_goes_on_with_its_number() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(StoreConfig { light_queues: true, ..config(dir.path()) }, Arc::new(NoObserver));
    let light = |name: &str| {
        let properties = format!("INNER_MULTI_DISPATCH\u{1}{name}\u{2}");
        store.append(&[Message { properties, ..message("T", 0, [b'x'; 300]) }]).unwrap();
    };
    let has_folder = |name: &str| dir.path().join("consumequeue").join(name).exists();
    let expire = || {
        (0..60).for_each(|_| light("%LMQ%busy"));
        store.run_task(BackgroundTask::Dispatch);
        store.run_task(BackgroundTask::Flush);
        assert!(store.clean_expired(i64::MAX / 2).unwrap() > 3);
    };
    light("%LMQ%gone");
    light("%LMQ%gone");
    expire();
    assert_eq!([has_folder("%LMQ%gone"), has_folder("%LMQ%busy"), has_folder("T")], [false, true, true]);
    assert_eq!(store.queue_bounds("%LMQ%gone", 0), Some((2, 2)));
    light("%LMQ%gone");
    store.run_task(BackgroundTask::Dispatch);
    assert_eq!(store.queue_bounds("%LMQ%gone", 0), Some((2, 3)));
    let late = master_by_hand(config(&dir.path().join("late")), Arc::new(NoObserver));
    late.keep_queue_begins(store.queue_begins()).unwrap();
    assert_eq!(["%LMQ%gone", "%LMQ%busy"].map(|it| late.queue_begin(it, 0)), [2, 0], "a new replica learns it");
    expire();
    store.forget_topics(&|it| it != "%LMQ%gone", 1).unwrap();
    assert_eq!(store.queue_bounds("%LMQ%gone", 0), Some((3, 3)), "there is room for its number");
    store.forget_topics(&|it| it != "%LMQ%gone", 0).unwrap();
    assert_eq!(store.queue_bounds("%LMQ%gone", 0), None, "no consumer knows its offsets");
    assert_eq!(store.health.failed.get(), None);
}

#[test]
fn light_queues_follow_the_log_and_not_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let properties = "INNER_MULTI_DISPATCH\u{1}%LMQ%a\u{2}INNER_MULTI_QUEUE_OFFSET\u{1}1\u{2}".to_owned();
    let light = [Message { properties, ..message("T", 0, "body") }];
    let store = master(StoreConfig { light_queues: true, ..config(dir.path()) });
    store.append(&light).unwrap();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    let store = master(config(dir.path()));
    store.append(&light).unwrap();
    wait_dispatched(&store);
    assert_eq!(store.queue_bounds("%LMQ%a", 0), Some((0, 1)), "the offset that a client has sent does not count");
}

#[test]
fn messages_of_lite_topics_are_deleted_with_their_parent() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(StoreConfig { light_queues: true, ..config(dir.path()) });
    let properties = "INNER_MULTI_DISPATCH\u{1}%LMQ%$T$lite,%LMQ%own\u{2}".to_owned();
    let messages = [Message { properties, ..message("T", 0, "body") }];
    store.append(&messages).unwrap();
    store.delete_topic_below("T", store.max_offset()).unwrap();
    store.append(&messages).unwrap();
    wait_dispatched(&store);
    let offsets = |topic| store.get(topic, 0, 0, 32, 1 << 20, &|_| true).offsets;
    assert_eq!((offsets("%LMQ%$T$lite"), offsets("%LMQ%own")), (vec![1], vec![0, 1]));
}

#[test]
fn a_deleted_light_queue_counts_the_messages_that_were_not_dispatched_yet() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(StoreConfig { light_queues: true, ..config(dir.path()) }, Arc::new(NoObserver));
    let properties = "INNER_MULTI_DISPATCH\u{1}%LMQ%a\u{2}".to_owned();
    store.append(&[Message { properties, ..message("T", 0, "body") }]).unwrap();
    store.delete_topic_below("%LMQ%a", store.max_offset()).unwrap();
    assert_eq!(store.queue_begin("%LMQ%a", 0), 1);
}

/// Its master had forgotten the deleted topic, and this replica had not.
#[test]
fn an_expired_queue_that_was_renumbered_ends_where_the_next_message_goes() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    let append = |topic| {
        store.append(&[message(topic, 0, [b'x'; 300])]).unwrap();
        store.run_task(BackgroundTask::Dispatch);
    };
    append("T");
    store.topics.change(|it| it.restart_at_zero("T", 0, 100)).unwrap();
    (0..60).for_each(|_| append("other"));
    store.run_task(BackgroundTask::Flush);
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 0);
    store.keep_queue_ends(&[crate::QueueEnd { topic: "T".into(), queue_id: 0, end: 100 }]).unwrap();
    assert!(store.ends_at_deletion().is_empty(), "other replicas do not learn the old end");
    assert_eq!(store.queue_bounds("T", 0), Some((1, 1)));
    append("T");
    assert_eq!(store.queue_bounds("T", 0), Some((1, 2)));
}

/// While the first light queue is removed, it lets another thread wait for the dispatch lock.
#[cfg(target_os = "linux")]
#[derive(Default)]
struct WaitsForDispatch {
    store: std::sync::OnceLock<std::sync::Weak<Store>>,
    /// Returns how many light queues are left when it gets the lock.
    waiter: std::sync::Mutex<Option<std::thread::JoinHandle<usize>>>,
}

#[cfg(target_os = "linux")]
impl DiskObserver for WaitsForDispatch {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let is_light_queue = path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"%LMQ%"));
        if access != DiskAccess::Remove || !is_light_queue {
            return Ok(());
        }
        self.waiter.lock().unwrap().get_or_insert_with(|| {
            let (store, (tell, told)) = (self.store.get().unwrap().upgrade().unwrap(), std::sync::mpsc::channel());
            let waiter = std::thread::spawn(move || {
                tell.send(std::fs::canonicalize("/proc/thread-self/stat").unwrap()).unwrap();
                let _dispatch = store.dispatch.lock();
                store.queues.empty_topics(proto::light_queue::PREFIX).len()
            });
            let state = told.recv().unwrap();
            while !std::fs::read_to_string(&state).unwrap().contains(") S ") {
                std::thread::yield_now();
            }
            waiter
        });
        Ok(())
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_expiry_of_light_queues_passes_the_dispatch_lock_on_after_each_one() {
    const QUEUES: usize = 20;
    let (dir, observer) = (tempfile::tempdir().unwrap(), Arc::new(WaitsForDispatch::default()));
    let store = master_by_hand(StoreConfig { light_queues: true, ..config(dir.path()) }, observer.clone());
    observer.store.set(Arc::downgrade(&store)).unwrap();
    for device in 0..QUEUES {
        let properties = format!("INNER_MULTI_DISPATCH\u{1}%LMQ%{device}\u{2}");
        store.append(&[Message { properties, ..message("T", 0, "body") }]).unwrap();
    }
    (0..30).for_each(|_| _ = store.append(&[message("T", 0, [b'x'; 300])]).unwrap());
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Flush);
    store.clean_expired(i64::MAX / 2).unwrap();
    let waiter = observer.waiter.lock().unwrap().take().expect("light queues have expired");
    assert_eq!(waiter.join().unwrap(), QUEUES - 1);
}
