//! What a start touches of a store with many queues, after a clean stop and after a crash.

use super::*;

const QUEUES: i32 = 20;

/// Records what was synced.
#[derive(Default)]
struct Synced(Mutex<Vec<PathBuf>>);

impl DiskObserver for Synced {
    fn synced(&self, path: &Path, _: std::ops::Range<u64>) {
        self.0.lock().push(path.to_owned());
    }
}

/// Fills a store with a message in each queue. Its checkpoint covers all of them.
fn filled(root: &Path) -> StoreThreads {
    let store = master_by_hand(config(root), Arc::new(NoObserver));
    (0..QUEUES).for_each(|queue_id| drop(store.append(&[message("T", queue_id, "old")]).unwrap()));
    [BackgroundTask::Dispatch, BackgroundTask::Checkpoint].iter().for_each(|it| store.run_task(*it));
    store
}

/// The files of queues that this process has open.
fn open_files(root: &Path) -> usize {
    let queues = root.join("consumequeue").canonicalize().unwrap();
    let open = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
    let paths = open.filter_map(|it| std::fs::read_link(it.path()).ok());
    paths.filter(|it| it.starts_with(&queues) && it.is_file()).count()
}

/// A broker may have 100,000 queues. If its start opened or synced each of them, producers would wait for many seconds.
/// But a process that was killed may not have synced what it had changed below its checkpoint.
#[test]
fn a_start_opens_and_syncs_no_queue_after_a_clean_stop_and_syncs_all_after_a_crash() {
    for clean in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let store = filled(dir.path());
        if clean {
            store.shutdown().unwrap();
        }
        drop(store);
        let disk = Arc::new(Synced::default());
        let store = master_by_hand(config(dir.path()), disk.clone());
        if clean {
            assert_eq!(open_files(dir.path()), 1, "the newest entry must point at its record");
        }
        store.append(&[message("T", 3, "new")]).unwrap();
        [BackgroundTask::Dispatch, BackgroundTask::Checkpoint].iter().for_each(|it| store.run_task(*it));
        let queues = dir.path().join("consumequeue");
        let synced: Vec<_> = disk.0.lock().iter().filter(|it| it.starts_with(&queues)).cloned().collect();
        let file = |queue_id: i32| queues.join("T").join(queue_id.to_string()).join(log::mapped_file::file_name(0));
        let expected: Vec<_> = (0..QUEUES).filter(|it| !clean || *it == 3).map(file).collect();
        assert_eq!(synced, expected, "clean: {clean}");
        assert_eq!(bodies(&store, "T", 3), ["old", "new"]);
        assert!((0..QUEUES).filter(|it| *it != 3).all(|queue_id| bodies(&store, "T", queue_id) == ["old"]));
    }
}

#[test]
fn a_start_finds_the_queues_of_a_topic_whose_folder_is_a_link() {
    let (dir, other_disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    filled(dir.path()).shutdown().unwrap();
    let (link, moved) = (dir.path().join("consumequeue/T"), other_disk.path().join("T"));
    std::fs::rename(&link, &moved).and_then(|()| std::os::unix::fs::symlink(&moved, &link)).unwrap();
    let disk = Arc::new(Synced::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    store.run_task(BackgroundTask::Checkpoint);
    assert_eq!(store.queue_bounds("T", 1), Some((0, 1)));
    assert!(!disk.0.lock().iter().any(|it| it.starts_with(&link)), "the queues were built again");
}

#[test]
fn a_clean_stop_leaves_each_acknowledged_message_in_its_queue_and_in_the_index() {
    for flush in [FlushDiskType::AsyncFlush, FlushDiskType::SyncFlush] {
        let dir = tempfile::tempdir().unwrap();
        let store = master_by_hand(StoreConfig { flush, ..config(dir.path()) }, Arc::new(NoObserver));
        let end = store.append(&[message("T", 0, "last")]).unwrap().end;
        store.shutdown().unwrap();
        assert_eq!((store.queue_bounds("T", 0), store.indexed_offset()), (Some((0, 1)), end), "{flush:?}");
    }
}

#[test]
fn a_clean_stop_with_unconfirmed_messages_is_a_crash_only_for_rocketmq() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(replicated(dir.path()), Arc::new(NoObserver));
    let end = store.append(&[message("T", 0, "unconfirmed")]).unwrap().end;
    store.shutdown().unwrap();
    drop(store);
    assert!(dir.path().join("abort").exists());
    assert!(dir.path().join("hostBootId").exists(), "the last release would take the stop for a loss of power");
    // The second start follows a crash.
    for is_unclean in [false, true] {
        let (_store, recovery) = Store::open(replicated(dir.path())).unwrap();
        assert_eq!((recovery.unclean, recovery.host_restarted), (is_unclean, false));
    }
    let store = Store::open(replicated(dir.path())).unwrap().0;
    store.set_confirm_offset(end);
    store.shutdown().unwrap();
    assert!(!dir.path().join("abort").exists());
}

/// A slave hears late that a topic was deleted, and builds the queue of the new topic again. The checkpoint says the
/// same before and after that.
#[test]
fn a_clean_stop_syncs_a_queue_that_a_killed_process_has_built_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    let below = store.append(&[message("T", 0, "old")]).unwrap().end;
    store.append(&[message("T", 0, "new"), message("U", 0, "newest")]).unwrap();
    [BackgroundTask::Dispatch, BackgroundTask::Checkpoint].iter().for_each(|it| store.run_task(*it));
    store.delete_topic_below("T", below).unwrap();
    assert!(store.queues.get("T", 0).unwrap().is_dirty());
    drop(store);
    let disk = Arc::new(Synced::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    assert_eq!(bodies(&store, "T", 0), ["new"]);
    store.shutdown().unwrap();
    let file = dir.path().join("consumequeue/T/0").join(log::mapped_file::file_name(0));
    assert!(disk.0.lock().contains(&file), "after a power failure the next start would believe an empty queue");
}

/// On a file system whose errors may stay unknown, each queue still has to be synced.
#[test]
fn queues_that_are_synced_together_are_clean_except_for_those_that_are_left() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    (0..QUEUES).for_each(|queue_id| drop(store.append(&[message("T", queue_id, "body")]).unwrap()));
    store.run_task(BackgroundTask::Dispatch);
    let queues = store.queues.all();
    let mut left: Vec<_> = queues.iter().collect();
    store.sync_together(&mut left);
    assert!(left.len() == 1 || left.len() == queues.len());
    let left: Vec<i32> = left.iter().map(|it| it.id).collect();
    assert!(queues.iter().all(|it| it.is_dirty() == left.contains(&it.id)), "{left:?}");
}

/// The second stop writes what the queues have anew, and a crash in between leaves nothing that is out of date.
#[test]
fn queues_go_on_where_they_were_after_any_stop() {
    let dir = tempfile::tempdir().unwrap();
    filled(dir.path()).shutdown().unwrap();
    for (round, clean) in [true, false, true, true].into_iter().enumerate() {
        let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        assert_eq!(store.append(&[message("T", 0, "more")]).unwrap().queue_offset, 1 + round as i64);
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(store.queue_bounds("T", 0), Some((0, 2 + round as i64)));
        assert_eq!(store.queue_bounds("T", 1), Some((0, 1)));
        if clean {
            store.shutdown().unwrap();
        }
        assert_eq!(dir.path().join("queuesAtStop").exists(), clean);
    }
}

/// The first message of a topic that was made anew comes with blank slots. The whole log may have terabytes.
#[test]
fn a_crash_after_the_first_message_of_a_topic_made_anew_makes_no_start_read_the_whole_log() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    store.append(&[message("T", 0, "old"), message("U", 0, "other")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    store.delete_topic("T").unwrap();
    store.run_task(BackgroundTask::Checkpoint);
    let covered = store.checkpoint.saved().verified;
    assert_eq!(store.append(&[message("T", 0, "new")]).unwrap().queue_offset, 1);
    store.run_task(BackgroundTask::Dispatch);
    drop(store);
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    assert_eq!((store.checkpoint.saved().verified, bodies(&store, "T", 0)), (covered, vec!["new".to_owned()]));
}
