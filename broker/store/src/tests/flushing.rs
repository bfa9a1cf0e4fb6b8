//! Synchronous flushes, and checkpoints while messages are appended, cut and deleted.

use super::*;
use parking_lot::Mutex;
use proto::Epoch;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// A store with one dispatched message of U. Returns the log's end, too.
fn store_with_u(dir: &Path) -> (StoreThreads, Offset) {
    let store = master_by_hand(config(dir), Arc::new(NoObserver));
    let end = store.append(&[message("U", 0, "old")]).unwrap().end;
    store.run_task(BackgroundTask::Dispatch);
    (store, end)
}

/// An append would wait for the flush of its own page.
#[test]
fn a_checkpoint_flushes_only_what_was_noted_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let (store, end) = store_with_u(dir.path());
    store.note_covered();
    store.append(&[message("U", 0, "new")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    store.save_noted().unwrap();
    let verified = store.checkpoint.saved().verified.unwrap();
    assert_eq!(
        (store.flushed_offset(), verified.dispatched, verified.entries),
        (end, end, recovery::checkpoint::weight("U", 0))
    );
}

#[test]
fn what_was_noted_for_a_checkpoint_does_not_outlive_a_cut_or_a_deletion() {
    let removals: [fn(&Store, Offset); 2] = [
        |store, _| store.delete_topic("T").unwrap(),
        |store, end_of_u| {
            store.close_writes("another replica is master");
            store.truncate(end_of_u, Epoch(1)).unwrap();
        },
    ];
    for remove_t in removals {
        let dir = tempfile::tempdir().unwrap();
        let (store, end_of_u) = store_with_u(dir.path());
        store.run_task(BackgroundTask::Checkpoint);
        store.append(&[message("T", 0, "body")]).unwrap();
        store.run_task(BackgroundTask::Dispatch);
        store.note_covered();
        remove_t(&store, end_of_u);
        store.save_noted().unwrap();
        let verified = store.checkpoint.saved().verified.unwrap();
        assert_eq!((verified.dispatched, verified.entries), (store.max_offset(), recovery::checkpoint::weight("U", 0)));
    }
}

/// Notes the writes and syncs of the log's files. A sync waits while `gate` is locked.
#[derive(Default)]
struct LogAccesses {
    written: Mutex<Vec<Range<u64>>>,
    synced: Mutex<Vec<Range<u64>>>,
    gate: Mutex<()>,
}

fn is_log_file(path: &Path) -> bool {
    path.ends_with(format!("commitlog/{:020}", 0))
}

impl DiskObserver for LogAccesses {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        if access == DiskAccess::Sync && is_log_file(path) {
            drop(self.gate.lock());
        }
        Ok(())
    }

    fn wrote(&self, path: &Path, range: Range<u64>) {
        self.written.lock().extend(is_log_file(path).then_some(range));
    }

    fn synced(&self, path: &Path, range: Range<u64>) {
        self.synced.lock().extend(is_log_file(path).then_some(range));
    }
}

fn flushing_at_once(dir: &Path) -> StoreConfig {
    StoreConfig { flush: FlushDiskType::SyncFlush, commit_log_file_size: 16 << 20, ..replicated(dir) }
}

#[test]
fn most_small_flushes_only_overwrite_blocks_and_no_zeroes_land_on_a_message() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(LogAccesses::default()));
    let store = master_by_hand(flushing_at_once(dir.path()), disk.clone());
    let sent: Vec<String> = (0..300).map(|number| format!("{number:3000}")).collect();
    for (number, body) in sent.iter().enumerate() {
        if number == 200 {
            let end = store.max_offset();
            store.append(&[message("T", 0, "cut")]).unwrap();
            store.close_writes("another replica is master");
            store.truncate(end, Epoch(1)).unwrap();
            store.seal_tail().unwrap();
            store.open_writes(Epoch(2));
        }
        let appended = store.append(&[message("T", 0, body)]).unwrap();
        store.run_task(BackgroundTask::Flush);
        assert_eq!(store.flushed_offset(), appended.end, "zeroes are no part of the log");
    }
    let size = store.max_offset() as u64 / sent.len() as u64;
    let with_zeroes = disk.synced.lock().iter().filter(|it| (size + 1..1 << 20).contains(&(it.end - it.start))).count();
    assert_eq!(with_zeroes, 5, "three before the cut, and two behind it");
    store.set_confirm_offset(store.max_offset());
    store.run_task(BackgroundTask::Dispatch);
    assert_eq!(bodies(&store, "T", 0), sent);
}

#[test]
fn large_flushes_get_no_zeroes() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(LogAccesses::default()));
    let store = master_by_hand(flushing_at_once(dir.path()), disk.clone());
    let append = || {
        let appended = store.append(&[message("T", 0, vec![b'x'; 1 << 20])]).unwrap();
        store.run_task(BackgroundTask::Flush);
        appended.offsets[0] as u64..appended.end as u64
    };
    append();
    disk.written.lock().clear();
    let records = [append(), append()];
    assert_eq!(*disk.written.lock(), records);
}

#[test]
fn a_slave_flushes_a_small_group_itself_and_leaves_a_large_one_to_the_flush_thread() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open_without_threads(flushing_at_once(dir.path()), Arc::new(NoObserver)).unwrap().0;
    let small = store.append_replicated(0, &[1; 1000]).unwrap();
    store.flush_replicated();
    assert_eq!(store.flushed_offset(), small);
    store.health.flushes_slowly.store(false, Ordering::Relaxed);
    store.append_replicated(small, &vec![1; 1 << 20]).unwrap();
    store.flush_replicated();
    assert_eq!(store.flushed_offset(), small);
}

#[test]
fn replication_hears_of_the_appends_during_a_flush_together() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(LogAccesses::default()));
    let store = master_by_hand(flushing_at_once(dir.path()), disk.clone());
    let (append, told) = (|| store.append(&[message("T", 0, "body")]).unwrap().end, store.watch_max());
    let first = append();
    let closed = disk.gate.lock();
    store.start_threads().unwrap();
    wait("the flush has begun", || store.wakes.is_flushing.load(Ordering::Acquire));
    let last = [append(), append()][1];
    assert_eq!(*told.borrow(), first);
    drop(closed);
    wait("replication is told", || *told.borrow() == last);
}
