//! Checkpoints while messages are appended, cut and deleted.

use super::*;
use proto::Epoch;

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
