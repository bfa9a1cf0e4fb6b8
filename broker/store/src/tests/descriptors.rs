//! Stores whose process may open fewer files than they have queues, or none for a while.

use super::*;
use proto::Epoch;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs::File;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

const CHILD: &str = "BATON_TEST_FEW_DESCRIPTORS";

/// Runs `test`, whose name is `name`, in a process of its own that may have `limit` file descriptors.
fn with_few_descriptors(name: &str, limit: u64, test: impl FnOnce()) {
    if std::env::var_os(CHILD).is_some() {
        setrlimit(Resource::Nofile, Rlimit { current: Some(limit), ..getrlimit(Resource::Nofile) }).unwrap();
        return test();
    }
    let mut child = Command::new(std::env::current_exe().unwrap());
    let name = format!("tests::descriptors::{name}");
    let ended = child.args(["--exact", &name, "--nocapture"]).env(CHILD, "1").output().unwrap();
    let said = [ended.stdout, ended.stderr].concat();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// Opens files until the process has no descriptor left.
fn take_all_descriptors() -> Vec<File> {
    std::iter::from_fn(|| File::open("/dev/null").ok()).collect()
}

#[test]
fn a_store_may_have_more_queues_than_its_process_may_open_files() {
    with_few_descriptors("a_store_may_have_more_queues_than_its_process_may_open_files", 64, || {
        let dir = tempfile::tempdir().unwrap();
        let config = || StoreConfig { commit_log_file_size: 1 << 20, ..config(dir.path()) };
        for round in 1..=3 {
            let store = master_by_hand(config(), Arc::new(NoObserver));
            for queue_id in 0..600 {
                store.append(&[message("many", queue_id, "body")]).unwrap();
            }
            store.append(&[message("other", 0, "body")]).unwrap();
            for task in [BackgroundTask::Dispatch, BackgroundTask::Flush, BackgroundTask::Checkpoint] {
                store.run_task(task);
            }
            assert_eq!(store.health.failed.get(), None);
            assert_eq!(checkpointed(&store), Some(601 * round));
            assert!((0..600).all(|queue_id| bodies(&store, "many", queue_id).len() as i64 == round));
            assert_eq!(bodies(&store, "other", 0).len() as i64, round);
            // The last process is killed.
            if round < 3 {
                store.shutdown().unwrap();
            }
        }
        let store = Store::open(config()).unwrap().0;
        assert!((0..600).all(|queue_id| bodies(&store, "many", queue_id).len() == 3));
    });
}

#[test]
fn a_store_without_a_free_descriptor_goes_on_when_there_is_one() {
    with_few_descriptors("a_store_without_a_free_descriptor_goes_on_when_there_is_one", 64, || {
        let dir = tempfile::tempdir().unwrap();
        let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        store.append(&[message("T", 0, "a")]).unwrap();
        store.append(&[message("T", 1, "b")]).unwrap();
        store.run_task(BackgroundTask::Dispatch);
        let open_files = &store.queues.open_files;
        assert!(open_files.close_all());
        assert_eq!(bodies(&store, "T", 0), ["a"]);
        let taken = take_all_descriptors();
        assert_eq!(bodies(&store, "T", 1), ["b"], "the file of the other queue is closed for it");

        store.append(&[message("T", 2, "new")]).unwrap();
        store.run_task(BackgroundTask::Dispatch);
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(bodies(&store, "T", 2), ["new"], "the second try has the descriptor of an idle file");

        assert!(open_files.close_all());
        let the_last = take_all_descriptors();
        assert_eq!(the_last.len(), 1);
        let read = store.get("T", 0, 0, 32, 1 << 20, &|_| true);
        assert_eq!((read.status, read.next_begin_offset), (GetStatus::OffsetFoundNull, 0), "the consumer waits");
        let end = store.append(&[message("T", 0, "c")]).unwrap().end;
        store.run_task(BackgroundTask::Dispatch);
        store.run_task(BackgroundTask::Checkpoint);
        assert_eq!(store.health.failed.get(), None);
        assert_eq!(store.checkpoint.saved().verified.map(|it| it.dispatched), Some(0), "nothing is synced");

        drop((taken, the_last));
        store.run_task(BackgroundTask::Dispatch);
        store.run_task(BackgroundTask::Checkpoint);
        assert_eq!(store.checkpoint.saved().verified.map(|it| it.dispatched), Some(end));
        assert_eq!((bodies(&store, "T", 0).len(), bodies(&store, "T", 1).len()), (2, 1));
    });
}

/// Says a few times that the process has no descriptor for the sync of a queue.
struct Few(AtomicUsize);

impl DiskObserver for Few {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let of_queue = access == DiskAccess::Sync && path.components().any(|it| it.as_os_str() == "consumequeue");
        let is_left = |left: usize| left.checked_sub(1);
        match of_queue && self.0.try_update(Ordering::SeqCst, Ordering::SeqCst, is_left).is_ok() {
            true => Err(rustix::io::Errno::MFILE.into()),
            false => Ok(()),
        }
    }
}

/// The store cannot go on with half a truncation, and a restart would not help.
#[test]
fn a_truncation_waits_for_a_free_descriptor() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(Few(AtomicUsize::new(0)));
    let store = master_by_hand(config(dir.path()), disk.clone());
    let ends: Vec<_> = (0..30).map(|i| store.append(&[message("T", i % 3, [b'x'; 300])]).unwrap().end).collect();
    [BackgroundTask::Dispatch, BackgroundTask::Checkpoint].iter().for_each(|it| store.run_task(*it));
    store.close_writes("deposed");
    disk.0.store(4, Ordering::SeqCst);
    store.truncate(ends[9], Epoch(1)).unwrap();
    assert_eq!((disk.0.load(Ordering::SeqCst), store.health.failed.get()), (0, None));
    assert!((0..3).all(|queue_id| store.queue_bounds("T", queue_id).is_some_and(|it| it.1 >= 3)));
    assert_eq!(store.queues().iter().map(|it| store.queue_bounds(&it.0, it.1).unwrap().1).sum::<i64>(), 10);
    assert_eq!(checkpointed(&store), Some(10));
}

/// How many entries the queues have, if the checkpoint covers all of them.
fn checkpointed(store: &Store) -> Option<i64> {
    let (queues, verified) = (store.queues.all(), store.checkpoint.saved().verified?);
    (verified.entries == recovery::checkpoint::weighted_sum(&queues))
        .then(|| queues.iter().map(|it| it.counted()).sum())
}
