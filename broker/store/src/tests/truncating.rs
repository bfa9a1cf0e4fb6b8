//! Truncation, and the crashes in it (S9).

use super::*;
use crate::log::truncate::StopAfter;
use proto::Epoch;
use std::ops::Range;

fn body(i: i64, generation: char) -> String {
    format!("{i:0>100}{generation}")
}

fn fill(store: &Store, range: std::ops::Range<i64>, generation: char) -> Vec<Appended> {
    range.map(|i| store.append(&[message("T", 0, body(i, generation))]).unwrap()).collect()
}

#[test]
fn a_crash_at_any_step_never_brings_the_tail_back() {
    let stops = [
        StopAfter::AfterCopy,
        StopAfter::AfterIntent,
        StopAfter::AfterLog,
        StopAfter::AfterQueues,
        StopAfter::AfterCheckpoint,
        StopAfter::Never,
    ];
    for keep in [0, 3, 20, 39] {
        for stop in stops {
            let case = format!("{keep} kept, {stop:?}");
            let dir = tempfile::tempdir().unwrap();
            let store = master(replicated(dir.path()));
            let old = fill(&store, 0..40, 'a');
            store.set_confirm_offset(i64::MAX);
            wait_dispatched(&store);
            store.save_checkpoint().unwrap();
            let before = log_bytes(&store);
            let to = old[keep].offsets[0];
            store.close_writes("deposed");
            let done = store.truncate_until(to, Epoch(7), stop);
            assert_eq!(done.is_ok(), stop == StopAfter::Never, "{case}");
            if stop != StopAfter::Never && stop != StopAfter::AfterCopy {
                assert!(
                    store.append_replicated(store.max_offset(), b"x").is_err(),
                    "a store that stopped half way takes nothing"
                );
            }
            drop(store);
            let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
            let undone = stop == StopAfter::AfterCopy;
            assert_eq!(recovery.max_offset, if undone { old[39].end } else { to }, "{case}");
            assert!(recovery.cut.is_empty(), "{case}: {:?}", recovery.cut);
            let [tail] = &store.truncated_tails()[..] else { panic!("{case}: one tail") };
            assert_eq!((tail.epoch, tail.from, tail.to), (Epoch(7), to, old[39].end), "{case}");
            assert_eq!(kept_bytes(tail), before[to as usize..], "{case}");
            if undone {
                store.truncate(to, Epoch(7)).unwrap();
            }
            // The new records have exactly the size of the old ones. So after a crash recovery would find old records
            // right behind the new ones.
            store.open_writes(Epoch(8));
            let new = fill(&store, keep as i64..keep as i64 + 5, 'b');
            assert_eq!((new[0].offsets[0], new[0].queue_offset), (to, keep as i64), "{case}");
            drop(store);
            let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
            assert_eq!(recovery.max_offset, new[4].end, "{case}");
            store.set_confirm_offset(i64::MAX);
            let expected: Vec<_> = (0..keep as i64)
                .map(|i| body(i, 'a'))
                .chain((keep as i64..keep as i64 + 5).map(|i| body(i, 'b')))
                .collect();
            wait(&case, || bodies(&store, "T", 0) == expected);
        }
    }
}

/// Reads the files of a log's folder, by name.
fn files(dir: &Path) -> std::collections::BTreeMap<String, Vec<u8>> {
    let entries = std::fs::read_dir(dir).unwrap().map(|it| it.unwrap()).filter(|it| it.path().is_file());
    entries.map(|it| (it.file_name().into_string().unwrap(), std::fs::read(it.path()).unwrap())).collect()
}

/// The bytes of a kept tail, without the zeroes behind it.
pub(super) fn kept_bytes(tail: &TruncatedTail) -> Vec<u8> {
    let mut bytes = files(&tail.path).into_values().flatten().collect::<Vec<_>>();
    assert!(bytes.split_off((tail.to - tail.from) as usize).iter().all(|it| *it == 0));
    bytes
}

/// A copy would take too long, because a log may have terabytes.
#[test]
fn whole_files_of_a_cut_tail_are_kept_without_a_copy_where_the_disk_can_link_them() {
    use std::os::unix::fs::MetadataExt;
    struct Links(bool);
    impl DiskObserver for Links {
        fn before(&self, access: DiskAccess, _: &Path) -> std::io::Result<()> {
            if access == DiskAccess::Link && !self.0 { Err(rustix::io::Errno::XDEV.into()) } else { Ok(()) }
        }
    }
    let inode = |path: PathBuf| std::fs::metadata(path).unwrap().ino();
    for links in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let store = master_by_hand(config(dir.path()), Arc::new(Links(links)));
        let old = fill(&store, 0..60, 'a');
        let (before, of_log) = (log_bytes(&store), files(&dir.path().join("commitlog")));
        let to = old[3].offsets[0];
        let inodes: Vec<u64> = of_log.keys().map(|it| inode(dir.path().join("commitlog").join(it))).collect();
        store.close_writes("deposed");
        let kept = store.truncate(to, Epoch(1)).unwrap().unwrap();
        assert_eq!(kept_bytes(&kept), before[to as usize..]);
        let names = files(&kept.path).into_keys().collect::<Vec<_>>();
        assert_eq!(names[0], log::mapped_file::file_name(to), "the file that is cut in its middle");
        assert_eq!(names[1..], of_log.keys().skip(1).cloned().collect::<Vec<_>>());
        assert!(names.len() > 2);
        for (name, of_log) in names.iter().zip(&inodes).skip(1) {
            assert_eq!(inode(kept.path.join(name)) == *of_log, links, "{name}");
        }
    }
}

/// The links of an incomplete tail would keep blocks that the log gives back.
#[test]
fn what_a_crash_leaves_of_a_tail_that_was_being_kept_is_removed_by_the_next_start() {
    let dir = tempfile::tempdir().unwrap();
    let half = dir.path().join("truncated/unfinished");
    std::fs::create_dir_all(&half).unwrap();
    std::fs::write(half.join(log::mapped_file::file_name(0)), "x").unwrap();
    let store = master(config(dir.path()));
    assert!(!half.exists() && store.truncated_tails().is_empty());
}

#[test]
fn a_cut_inside_a_record_is_exact_and_the_rest_may_come_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let old = fill(&store, 0..40, 'a');
    wait_dispatched(&store);
    let bytes = log_bytes(&store);
    store.close_writes("deposed");
    for to in [old[30].offsets[0] + 50, old[12].end - 1, old[12].offsets[0] + 4, FILE_SIZE as i64 - 3, FILE_SIZE as i64]
    {
        let tail = store.truncate(to, Epoch(1)).unwrap().unwrap();
        assert_eq!((tail.from, tail.to, store.max_offset()), (to, bytes.len() as i64, to));
        let whole = old.iter().filter(|a| a.end <= to).count();
        wait_dispatched(&store);
        assert_eq!(bodies(&store, "T", 0).len(), whole);
        assert!(store.flushed_offset() <= to && store.confirm_offset() <= to);
        assert_eq!(store.truncate(to, Epoch(1)).unwrap(), None, "nothing left to cut");
        store.append_replicated(to, &bytes[to as usize..]).unwrap();
        wait_dispatched(&store);
        assert_eq!(bodies(&store, "T", 0), (0..40).map(|i| body(i, 'a')).collect::<Vec<_>>());
    }
    assert_eq!(store.truncated_tails().len(), 5);
}

#[test]
fn a_cut_below_the_log_empties_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    store.start_at(2 * FILE_SIZE as i64).unwrap();
    store.open_writes(Epoch(1));
    fill(&store, 0..30, 'a');
    store.close_writes("deposed");
    store.truncate(100, Epoch(1)).unwrap();
    assert_eq!((store.max_offset(), store.min_offset()), (100, -1));
    assert_eq!(bodies(&store, "T", 0), Vec::<String>::new());
    store.start_at(3 * FILE_SIZE as i64).unwrap();
    drop(store);
    let (store, recovery) = Store::open(config(dir.path())).unwrap();
    assert_eq!((recovery.max_offset, store.min_offset()), (3 * FILE_SIZE as i64, -1));
}

#[test]
fn an_emptied_log_goes_on_where_it_was_cut_whatever_was_its_start_before() {
    let file_size = FILE_SIZE as i64;
    for to in [file_size, file_size + 50] {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(replicated(dir.path())).unwrap().0;
        store.start_at(file_size + 100).unwrap();
        store.open_writes(Epoch(1));
        fill(&store, 0..3, 'a');
        store.close_writes("deposed");
        store.truncate(to, Epoch(1)).unwrap();
        drop(store);
        let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
        assert_eq!((recovery.max_offset, store.min_offset()), (to, -1));
        store.open_writes(Epoch(2));
        fill(&store, 0..3, 'b');
        assert_eq!(store.min_offset(), to);
    }
}

/// The log's only file was cut inside its only record, which the next start removes.
#[test]
fn a_log_that_recovery_empties_is_not_taken_for_a_new_one() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(replicated(dir.path()));
    let old = fill(&store, 0..60, 'a');
    store.set_confirm_offset(i64::MAX);
    wait_dispatched(&store);
    store.close_writes("deposed");
    store.save_checkpoint().unwrap();
    while store.clean_expired(i64::MAX / 2).unwrap() > 0 {}
    let begin = store.min_offset();
    let first = old.iter().find(|it| it.offsets[0] == begin).unwrap();
    assert!(begin > 0 && first.queue_offset > 0);
    store.truncate(first.end - 3, Epoch(1)).unwrap();
    drop(store);
    for start in 0..3 {
        let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
        assert_eq!((recovery.max_offset, store.min_offset()), (begin, -1), "start {start}");
        let bounds = (first.queue_offset, first.queue_offset);
        assert_eq!(store.queue_bounds("T", 0), Some(bounds), "the next message's place, start {start}");
    }
}

#[tokio::test]
async fn whoever_waits_for_a_cut_byte_is_told() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let end = fill(&store, 0..3, 'a')[2].end;
    store.close_writes("deposed");
    store.truncate(10, Epoch(1)).unwrap();
    assert!(store.wait_flushed(end).await.is_err());
}

#[test]
fn an_unreadable_intent_stops_the_broker() {
    let dir = tempfile::tempdir().unwrap();
    drop(master(config(dir.path())));
    std::fs::write(dir.path().join("truncate-intent"), "12x").unwrap();
    let error = Store::open(config(dir.path())).err().unwrap().to_string();
    assert!(error.contains("truncate-intent") && error.contains("12x"), "{error}");
}

#[test]
fn an_intent_is_dropped_only_if_rocketmq_has_stored_messages_since() {
    use std::os::unix::fs::FileExt;
    for has_stored in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let store = master(replicated(dir.path()));
        let old = fill(&store, 0..10, 'a');
        store.set_confirm_offset(i64::MAX);
        wait_dispatched(&store);
        store.save_checkpoint().unwrap();
        store.close_writes("deposed");
        store.truncate_until(old[3].end, Epoch(1), StopAfter::AfterIntent).unwrap_err();
        let timestamp = store.checkpoint.saved().logics_timestamp + i64::from(has_stored);
        drop(store);
        // RocketMQ writes its own positions, and no checksum.
        let positions = [1, timestamp].map(i64::to_be_bytes).concat();
        let checkpoint = std::fs::File::options().write(true).open(dir.path().join("checkpoint")).unwrap();
        checkpoint.write_all_at(&positions, 0).unwrap();
        let recovery = Store::open(replicated(dir.path())).unwrap().1;
        assert_eq!(recovery.max_offset, old[if has_stored { 9 } else { 3 }].end);
        assert!(!dir.path().join(log::INTENT).exists());
    }
}

/// Records what was written and not synced since.
#[derive(Default)]
struct Unsynced(Mutex<Vec<(PathBuf, Range<u64>)>>);

impl DiskObserver for Unsynced {
    fn wrote(&self, path: &Path, range: Range<u64>) {
        self.0.lock().push((path.to_owned(), range));
    }

    fn synced(&self, path: &Path, range: Range<u64>) {
        self.0.lock().retain(|it| it.0 != path || it.1.start < range.start || range.end < it.1.end);
    }
}

/// The part of a rebuilt queue that is on disk may have as many entries as the checkpoint says, and yet have a hole.
#[test]
fn the_checkpoint_vouches_for_no_queue_that_was_built_again_and_is_not_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(replicated(dir.path()), Arc::new(Unsynced::default()));
    fill(&store, 0..60, 'a');
    store.set_confirm_offset(i64::MAX);
    for task in [BackgroundTask::Flush, BackgroundTask::Dispatch, BackgroundTask::Checkpoint] {
        store.run_task(task);
    }
    let counted = store.checkpoint.saved().verified.map(|it| it.entries);
    assert_eq!(counted, Some(60 * recovery::checkpoint::weight("T", 0)));
    drop(store);
    std::fs::remove_dir_all(dir.path().join("consumequeue/T/0")).unwrap();
    let disk = Arc::new(Unsynced::default());
    let store = Store::open_without_threads(replicated(dir.path()), disk.clone()).unwrap().0;
    let of_queues = || disk.0.lock().iter().filter(|it| it.0.starts_with(dir.path().join("consumequeue"))).count();
    assert!(of_queues() > 0 && store.checkpoint.saved().verified.map(|it| it.entries) != counted);
    store.run_task(BackgroundTask::Checkpoint);
    assert_eq!((of_queues(), store.checkpoint.saved().verified.map(|it| it.entries)), (0, counted));
}

/// The next start does not verify what the checkpoint covers (S11, S12).
#[test]
fn the_checkpoint_of_a_cut_vouches_for_nothing_that_is_not_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(Unsynced::default());
    let store = master_by_hand(replicated(dir.path()), disk.clone());
    let old = fill(&store, 0..60, 'a');
    store.set_confirm_offset(i64::MAX);
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Checkpoint);
    fill(&store, 60..70, 'a');
    store.set_confirm_offset(i64::MAX);
    store.run_task(BackgroundTask::Dispatch);
    store.close_writes("deposed");
    assert!(disk.0.lock().iter().any(|it| it.0.starts_with(dir.path().join("commitlog"))), "nothing more was flushed");
    let to = old[50].end;
    store.truncate(to, Epoch(1)).unwrap();
    assert_eq!(store.checkpoint.saved().verified.map(|it| it.dispatched), Some(to));
    let of_store = |path: &Path| path.exists() && !path.ends_with("checkpoint");
    let unsynced: Vec<_> = disk.0.lock().iter().filter(|it| of_store(&it.0)).cloned().collect();
    assert_eq!(unsynced, []);
    assert_eq!(store.flushed_offset(), to);
}

/// A new master waits for its slaves, and a slave may have thousands of queues.
#[test]
fn a_cut_of_what_no_consumer_has_seen_does_not_sync_the_queues() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(Unsynced::default());
    let store = master_by_hand(replicated(dir.path()), disk.clone());
    let old = fill(&store, 0..60, 'a');
    store.set_confirm_offset(old[40].end);
    store.run_task(BackgroundTask::Dispatch);
    store.close_writes("deposed");
    store.truncate(old[50].end, Epoch(1)).unwrap();
    assert!(disk.0.lock().iter().any(|it| it.0.starts_with(dir.path().join("consumequeue"))));
    drop(store);
    let (store, recovery) = Store::open_without_threads(replicated(dir.path()), Arc::new(NoObserver)).unwrap();
    assert_eq!((recovery.max_offset, bodies(&store, "T", 0).len()), (old[50].end, 41));
}

/// A slave's log of ten records. Five are known to be confirmed, and the seventh is damaged.
fn damaged_slave(dir: &Path, damage: impl FnOnce(&mut [u8])) -> (StoreThreads, Vec<Appended>) {
    let other = tempfile::tempdir().unwrap();
    let source = master(config(other.path()));
    let appended = fill(&source, 0..10, 'a');
    let mut bytes = log_bytes(&source);
    damage(&mut bytes[appended[6].offsets[0] as usize..appended[6].end as usize]);
    let store = Store::open_without_threads(replicated(dir), Arc::new(NoObserver)).unwrap().0;
    store.append_replicated(0, &bytes).unwrap();
    store.set_confirm_offset(appended[4].end);
    (store, appended)
}

/// The records behind the damaged one may have been acknowledged, because a slave hears late what is confirmed.
#[test]
fn a_log_with_intact_records_behind_a_damaged_one_is_not_cut_for_a_new_epoch() {
    type Damage = fn(&mut [u8]);
    let damages: [(&str, Damage); 4] = [
        ("a body", |record| record[90] ^= 1),
        ("no record", |record| record[..8].fill(0)),
        ("a size that is too small", |record| record[3] = 9),
        ("a size that reaches beyond the log's end", |record| record[2] = 9),
    ];
    for (what, damage) in damages {
        let dir = tempfile::tempdir().unwrap();
        let (store, appended) = damaged_slave(dir.path(), damage);
        let error = store.seal_tail().expect_err(what).to_string();
        let offset = appended[6].offsets[0];
        assert!(
            error.contains(&format!("at {offset}")) && error.contains(&log::mapped_file::file_name(0)),
            "{what}: {error}"
        );
        assert_eq!(store.max_offset(), appended[9].end, "{what}: nothing is cut");
    }
}

/// Without this, the tails would fill the disk of a replica that often changes its master.
#[test]
fn tails_that_were_cut_expire_like_messages() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(replicated(dir.path()));
    let old = fill(&store, 0..5, 'a');
    store.close_writes("deposed");
    store.truncate(old[2].end, Epoch(1)).unwrap();
    // A replica that knows of no epoch yet has −1. Earlier versions of Baton wrote that into the name.
    let kept = store.truncate(old[1].end, Epoch(-1)).unwrap().unwrap();
    assert!(store.truncated_tails().contains(&kept));
    std::fs::create_dir(dir.path().join("truncated/-1-0-500")).unwrap();
    let now = node::clock::wall_ms();
    store.expire_truncated(now + 71 * 3_600_000).unwrap();
    assert_eq!(store.truncated_tails().len(), 3);
    store.expire_truncated(now + 73 * 3_600_000).unwrap();
    assert_eq!(std::fs::read_dir(dir.path().join("truncated")).unwrap().count(), 0);
}

#[test]
fn the_oldest_tails_go_when_there_are_too_many_bytes_of_them() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    let now = std::time::SystemTime::now();
    for (name, age) in [("1-0-1000", 30), ("2-500-900", 20), ("3-0-700", 10)] {
        let folder = dir.path().join("truncated").join(name);
        std::fs::create_dir_all(&folder).unwrap();
        std::fs::File::open(folder).unwrap().set_modified(now - Duration::from_secs(age)).unwrap();
    }
    let epochs = || store.truncated_tails().iter().map(|it| it.epoch).collect::<Vec<_>>();
    assert_eq!(store.limit_truncated(5000, NewestTail::Stays).unwrap(), 0);
    assert_eq!((store.limit_truncated(1100, NewestTail::Stays).unwrap(), epochs()), (1, vec![Epoch(2), Epoch(3)]));
    assert_eq!(
        (store.limit_truncated(600, NewestTail::Stays).unwrap(), epochs()),
        (0, vec![Epoch(2), Epoch(3)]),
        "the newest stays"
    );
    assert_eq!(
        (store.limit_truncated(600, NewestTail::Goes).unwrap(), epochs()),
        (1, vec![Epoch(2)]),
        "a small one fits"
    );
}

#[test]
fn the_messages_of_a_tail_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(replicated(dir.path()));
    let all = fill(&store, 0..60, 'a');
    store.close_writes("deposed");
    // The cut is inside the record before.
    let tail = store.truncate(all[5].end - 10, Epoch(1)).unwrap().unwrap();
    let (mut at, mut found) = (tail.from, Vec::new());
    while at < tail.to {
        let (records, next) = store.truncated_records(&tail, at, 1000).unwrap();
        let offsets = proto::message::records(&records).map(|it| it.unwrap().physical_offset);
        found.extend(offsets);
        assert!(next > at, "it comes to an end");
        at = next;
    }
    assert_eq!(found, all[6..].iter().map(|it| it.offsets[0]).collect::<Vec<_>>());
}

#[test]
fn a_message_that_two_cuts_have_split_is_read_with_the_earlier_part() {
    for inside in [2, 40, 95] {
        let dir = tempfile::tempdir().unwrap();
        let store = master(replicated(dir.path()));
        let all = fill(&store, 0..5, 'a');
        store.close_writes("deposed");
        store.truncate(all[2].offsets[0] + inside, Epoch(1)).unwrap();
        let tail = store.truncate(0, Epoch(1)).unwrap().unwrap();
        let (_whole_ones, next) = store.truncated_records(&tail, 0, usize::MAX).unwrap();
        let (split, end) = store.truncated_records(&tail, next, usize::MAX).unwrap();
        let found: Vec<_> = proto::message::records(&split).map(|it| it.unwrap().physical_offset).collect();
        assert_eq!((found, end), (vec![all[2].offsets[0]], tail.to), "cut after {inside} bytes");
    }
}

/// A copy of a whole log would fill the disk of the root folder.
#[test]
fn a_log_outside_the_root_folder_keeps_its_tails_beside_it() {
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let store = master(StoreConfig { commit_log: other.path().join("commitlog"), ..config(root.path()) });
    fill(&store, 0..20, 'a');
    store.close_writes("test");
    let kept = store.truncate(0, Epoch(1)).unwrap().unwrap();
    assert!(kept.path.starts_with(other.path().join("commitlog/baton/truncated")), "{kept:?}");
    assert_eq!(store.truncated_tails(), [kept]);
}

#[test]
fn a_log_that_begins_anew_keeps_the_queue_ends_that_its_master_has_told() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    fill(&store, 0..20, 'a');
    // The store writes down only those ends that it does not find in its queues.
    let wait_all_dispatched = |store: &Store| {
        store.set_confirm_offset(store.max_offset());
        wait("all is dispatched", || store.dispatched_offset() == store.max_offset());
    };
    wait_all_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    let store = Store::open(config(dir.path())).unwrap().0;
    wait_all_dispatched(&store);
    let told = store.queue_ends();
    assert!(!told.is_empty());
    store.raise_queue_ends(&told).unwrap();
    store.truncate(0, Epoch(1)).unwrap();
    store.start_at(100 * FILE_SIZE as Offset).unwrap();
    let ends = store.queue_ends();
    assert!(told.iter().all(|it| ends.contains(it)), "{ends:?}");
}
