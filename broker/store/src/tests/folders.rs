//! Folders that have changed: a disk that is not mounted, a mistyped path, another store's log.

use super::*;
use proto::Epoch;
use std::fs;

fn refused(config: StoreConfig) -> String {
    Store::open(config).err().expect("refused").to_string()
}

/// A store with ten messages that has stopped.
fn stopped(root: &Path) {
    let store = master(replicated(root));
    for i in 0..10 {
        store.append(&[message("T", 0, format!("m{i}"))]).unwrap();
    }
    store.set_confirm_offset(i64::MAX);
    wait_dispatched(&store);
    store.shutdown().unwrap();
}

/// Removes the identities, as in a store of RocketMQ's or of an early version of Baton.
fn without_identity(root: &Path) {
    fs::remove_dir_all(root.join("commitlog/baton")).unwrap();
    fs::remove_file(root.join("commitLogIdentity")).unwrap();
}

#[test]
fn a_log_that_is_missing_is_not_taken_for_a_new_one_and_nothing_is_lost_when_it_is_back() {
    for has_identity in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        stopped(dir.path());
        if !has_identity {
            without_identity(dir.path());
        }
        let log = dir.path().join("commitlog");
        let empty = dir.path().join("not-mounted");
        fs::create_dir(&empty).unwrap();
        for other in [dir.path().join("mistyped"), empty] {
            let why = refused(StoreConfig { commit_log: other.clone(), ..replicated(dir.path()) });
            assert!(why.contains("storePathCommitLog") && why.contains(&*other.to_string_lossy()), "{why}");
            assert!(why.contains("docs/RECOVERY.md"), "{why}");
        }
        assert!(!dir.path().join("mistyped").exists());
        for file in fs::read_dir(&log).unwrap().map(|it| it.unwrap().path()).filter(|it| it.is_file()) {
            let aside = dir.path().join("aside");
            fs::rename(&file, &aside).unwrap();
            let why = refused(replicated(dir.path()));
            assert!(why.contains("no file of the commit log"), "{why}");
            fs::rename(&aside, &file).unwrap();
        }
        let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
        assert_eq!((bodies(&store, "T", 0).len(), recovery.unclean, recovery.lost_flushed), (10, false, false));
    }
}

#[test]
fn the_log_of_another_store_is_refused_until_somebody_accepts_it() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    stopped(a.path());
    let other = master(config(b.path()));
    for i in 0..3 {
        other.append(&[message("T", 0, format!("other {i}"))]).unwrap();
    }
    other.shutdown().unwrap();
    drop(other);
    let exchanged = || StoreConfig { commit_log: b.path().join("commitlog"), ..replicated(a.path()) };
    assert!(refused(exchanged()).contains("another store"));
    fs::write(a.path().join("acceptCommitLog"), "").unwrap();
    // The old log was about to be cut.
    fs::write(a.path().join(log::INTENT), "0").unwrap();
    let (store, recovery) = Store::open(exchanged()).unwrap();
    assert!(recovery.lost_flushed, "the controllers have to know");
    assert_eq!(recovery.max_offset, store.max_offset());
    store.set_confirm_offset(i64::MAX);
    wait_dispatched(&store);
    assert_eq!(bodies(&store, "T", 0), ["other 0", "other 1", "other 2"]);
    store.seal_tail().unwrap();
    store.open_writes(Epoch(2));
    assert_eq!(store.append(&[message("T", 0, "new")]).unwrap().queue_offset, 10, "consumers have read up to there");
    store.shutdown().unwrap();
    drop(store);
    Store::open(exchanged()).unwrap();
    assert!(refused(replicated(a.path())).contains("another store"), "accepted once");
}

#[test]
fn a_log_that_is_accepted_as_lost_begins_anew_and_queues_go_on_with_their_numbers() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path());
    fs::remove_dir_all(dir.path().join("commitlog")).unwrap();
    assert!(refused(replicated(dir.path())).contains("not here"));
    fs::write(dir.path().join("acceptCommitLog"), "").unwrap();
    let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
    assert!(recovery.lost_flushed);
    assert_eq!((store.max_offset(), store.queue_bounds("T", 0)), (0, Some((10, 10))));
    store.open_writes(Epoch(2));
    assert_eq!(store.append(&[message("T", 0, "new")]).unwrap().queue_offset, 10);
}

#[test]
fn two_stores_do_not_write_one_log() {
    let (a, b) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let _first = master(config(a.path()));
    let why = refused(StoreConfig { commit_log: a.path().join("commitlog"), ..config(b.path()) });
    assert!(why.contains("another broker") && why.contains("storePathCommitLog"), "{why}");
}

#[test]
fn a_log_file_that_was_made_shorter_is_not_blamed_on_the_configuration() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path());
    let file = dir.path().join("commitlog").join(log::mapped_file::file_name(0));
    fs::OpenOptions::new().write(true).open(&file).unwrap().set_len(1024).unwrap();
    let why = refused(replicated(dir.path()));
    assert!(why.contains("has changed the file's length") && !why.contains("mappedFileSizeCommitLog"), "{why}");
    let why = refused(StoreConfig { commit_log_file_size: 8192, ..replicated(dir.path()) });
    assert!(why.contains("mappedFileSizeCommitLog=4096"), "{why}");
}

#[test]
fn the_consume_queues_may_have_a_volume_of_their_own() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(dir.path().join("consumequeue/lost+found/12")).unwrap();
    assert!(Store::open(config(dir.path())).unwrap().0.queues().is_empty());
}

#[test]
fn a_queue_whose_folder_was_renamed_is_built_again() {
    for (from, to) in [("T", "T_old"), ("T/0", "T/7")] {
        let dir = tempfile::tempdir().unwrap();
        let store = master(replicated(dir.path()));
        for topic in ["T", "T", "U"] {
            store.append(&[message(topic, 0, "m")]).unwrap();
        }
        store.set_confirm_offset(i64::MAX);
        wait_dispatched(&store);
        store.shutdown().unwrap();
        drop(store);
        let queues = dir.path().join("consumequeue");
        fs::rename(queues.join(from), queues.join(to)).unwrap();
        assert_eq!(master(replicated(dir.path())).queue_bounds("T", 0), Some((0, 2)), "{to}");
    }
}
