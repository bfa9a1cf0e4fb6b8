//! Index files against those of RocketMQ, and the index of a whole store.

use super::file::IndexFile;
use super::layout::{Header, Key, key_hash};
use super::*;
use crate::disk::NoObserver;
use crate::tests::{config, master, master_by_hand, message, replicated, wait};
use crate::{BackgroundTask, DiskAccess, DiskObserver, Store, StoreConfig};
use proto::Epoch;
use proto::message::Record;
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicI64 as Counter, AtomicUsize};

const SMALL: IndexSize = IndexSize { slots: 4, entries: 6 };

fn hex(path: &Path) -> String {
    std::fs::read(path).unwrap().iter().map(|it| format!("{it:02x}")).collect()
}

fn key(name: &str, offset: Offset, timestamp: i64) -> Key {
    Key { hash: key_hash("T", name), offset, timestamp }
}

fn offsets(file: &IndexFile, name: &str) -> Vec<Offset> {
    let mut found = Vec::new();
    let mut take = |entry: &layout::Entry| {
        found.push(entry.offset);
        ControlFlow::Continue(())
    };
    _ = file.find(key_hash("T", name), &mut 100, &mut take).unwrap();
    found
}

/// The texts come from RocketMQ 5.5.0's `IndexFile`, which was given the same keys.
#[test]
fn files_are_a_jvms_byte_for_byte() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Disk(Arc::new(NoObserver)));
    let (first, second) = (dir.path().join("1"), dir.path().join("2"));
    let file = IndexFile::create(&first, SMALL, None, &disk).unwrap();
    let keys = [
        key("A", 0, 1_700_000_000_000),
        key("B", 0, 1_700_000_000_000),
        key("A", 150, 1_700_000_001_999),
        key("größe", 300, 1_700_000_062_000),
        key("E", 450, 1_699_999_999_000),
    ];
    file.put(&keys[..2], (0, 1_700_000_000_000)).unwrap();
    file.put(&keys[2..], (450, 1_699_999_999_000)).unwrap();
    expect_test::expect!["0000018bcfe568000000018bcfe56418000000000000000000000000000001c2000000020000000600000000000000000000000500000002000000000000000000000000000000000000000000013fd20000000000000000000000000000000000013fd30000000000000000000000000000000000013fd20000000000000096000000010000000162d7f2de000000000000012c0000003e0000000300013fd600000000000001c20000000000000004"].assert_eq(&hex(&first));
    assert_eq!((file.room(), offsets(&file, "A"), offsets(&file, "none")), (0, vec![150, 0], vec![]));

    let next = IndexFile::create(&second, SMALL, Some(file.header()), &disk).unwrap();
    next.put(&[key("F", 450, 1_699_999_999_000), key("A", 600, 1_700_000_100_000)], (600, 1_700_000_100_000)).unwrap();
    expect_test::expect!["0000018bcfe564180000018bcfe6eea000000000000001c20000000000000258000000020000000300000000000000000000000200000001000000000000000000000000000000000000000000013fd700000000000001c2000000000000000000013fd200000000000002580000006500000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"].assert_eq(&hex(&second));
    assert_eq!(IndexFile::open(&second, SMALL, &disk).unwrap().header(), next.header());
}

#[test]
fn a_file_that_is_cut_is_as_if_the_rest_had_never_come() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Disk(Arc::new(NoObserver)));
    let size = IndexSize { slots: 3, entries: 50 };
    let keys: Vec<Key> = (0..40).map(|it| key(&format!("{}", it % 7), it * 100, 1_000_000 + it * 1_000)).collect();
    let put = |file: &IndexFile, keys: &[Key]| {
        file.put(keys, keys.last().map_or((0, 0), |it| (it.offset, it.timestamp))).unwrap();
    };
    for kept in [1, 2, 17, 39] {
        let (cut, whole) = (dir.path().join(format!("cut{kept}")), dir.path().join(format!("whole{kept}")));
        let file = IndexFile::create(&cut, size, None, &disk).unwrap();
        put(&file, &keys);
        file.cut(kept as i32 + 1).unwrap();
        put(&file, &keys[kept..]);
        let other = IndexFile::create(&whole, size, None, &disk).unwrap();
        put(&other, &keys);
        assert_eq!(hex(&cut), hex(&whole), "{kept} kept");
    }
}

/// Fails or stops the writes to the index.
struct IndexDisk {
    /// How many writes still succeed.
    left: Counter,
    seen: AtomicUsize,
}

impl IndexDisk {
    fn with(left: i64) -> Arc<IndexDisk> {
        Arc::new(IndexDisk { left: Counter::new(left), seen: AtomicUsize::new(0) })
    }
}

impl DiskObserver for IndexDisk {
    fn before(&self, access: DiskAccess, path: &Path) -> io::Result<()> {
        if access != DiskAccess::Write || !path.parent().is_some_and(|it| it.ends_with("index")) {
            return Ok(());
        }
        self.seen.fetch_add(1, std::sync::atomic::Ordering::AcqRel);
        match self.left.fetch_sub(1, std::sync::atomic::Ordering::AcqRel) {
            1.. => Ok(()),
            _ => Err(io::ErrorKind::StorageFull.into()),
        }
    }
}

/// Message number `i` has the unique key `u<i>` and the keys `k<i>` and `even` or `odd`.
fn append(store: &Store, numbers: std::ops::Range<usize>) {
    for i in numbers {
        let mut message = message("T", 0, i.to_string());
        let parity = if i.is_multiple_of(2) { "even" } else { "odd" };
        message.properties = format!("UNIQ_KEY\u{1}u{i}\u{2}KEYS\u{1}k{i} {parity}\u{2}");
        store.append(&[message]).unwrap();
    }
}

fn query(store: &Store, key: &str, most: usize) -> Vec<usize> {
    let found = store.query("T", key, most, 1 << 20, 0..=i64::MAX).unwrap();
    let number = |it: &crate::LogSlice| String::from_utf8_lossy(Record::decode(it).unwrap().body).parse().unwrap();
    found.messages.iter().map(number).collect()
}

#[track_caller]
fn assert_finds(store: &Store, numbers: std::ops::Range<usize>) {
    for i in numbers.clone() {
        for key in [format!("u{i}"), format!("k{i}")] {
            assert_eq!(query(store, &key, 9), [i], "{key}");
        }
    }
    let even: Vec<usize> = numbers.filter(|it| it.is_multiple_of(2)).collect();
    assert_eq!(query(store, "even", 1000), even);
}

fn index_files(root: &Path) -> usize {
    std::fs::read_dir(root.join("index")).unwrap().count()
}

fn wait_indexed(store: &Store) {
    wait("the files have all keys", || store.indexed_offset() == store.max_offset());
}

fn try_work(store: &Store) {
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Index);
}

/// Afterwards a query finds only what the files have.
#[track_caller]
fn work(store: &Store) {
    try_work(store);
    assert_eq!(store.indexed_offset(), store.max_offset());
}

#[test]
fn messages_are_found_by_each_key_also_after_a_restart_and_without_the_folder() {
    let dir = tempfile::tempdir().unwrap();
    let mut store = master(config(dir.path()));
    append(&store, 0..50);
    wait_indexed(&store);
    assert_finds(&store, 0..50);
    assert_eq!(query(&store, "odd", 3), [45, 47, 49], "the newest");
    assert!(query(&store, "none", 9).is_empty() && query(&store, "u1", 0).is_empty());
    let times = |from, to| store.query("T", "u7", 9, 1, from..=to).unwrap().messages.len();
    let now = node::clock::wall_ms();
    assert_eq!([times(now - 60_000, now), times(0, 1), times(now + 60_000, i64::MAX), times(9, 3)], [1, 0, 0, 0]);
    assert!(index_files(dir.path()) > 3, "a file has 39 keys");
    for is_lost in [false, true, true] {
        store.shutdown().unwrap();
        drop(store);
        if is_lost {
            std::fs::remove_dir_all(dir.path().join("index")).unwrap();
        }
        store = Store::open(config(dir.path())).unwrap().0;
        wait_indexed(&store);
        assert_finds(&store, 0..50);
    }
}

#[test]
fn a_query_finds_confirmed_messages_while_the_index_thread_stands_still() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    append(&store, 0..10);
    work(&store);
    let index = store.index.as_ref().unwrap();
    let syncing = index.builder.lock();
    append(&store, 10..20);
    store.run_task(BackgroundTask::Dispatch);
    assert_finds(&store, 0..20);
    append(&store, 20..30);
    assert!(store.dispatched_offset() < store.confirm_offset());
    assert_finds(&store, 0..30);
    assert_eq!(query(&store, "odd", 3), [25, 27, 29], "the newest");
    drop(syncing);
    work(&store);
    assert_finds(&store, 0..30);
}

#[test]
fn a_query_finds_a_message_as_soon_as_all_of_it_is_confirmed() {
    for is_reopened in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = master_by_hand(replicated(dir.path()), Arc::new(NoObserver));
        append(&store, 0..1);
        let first_end = store.max_offset();
        append(&store, 1..2);
        if is_reopened {
            drop(store);
            store = master_by_hand(replicated(dir.path()), Arc::new(NoObserver));
        }
        for confirmed in 0..=store.max_offset() {
            store.set_confirm_offset(confirmed);
            let is_found = |key| {
                let found = store.query("T", key, 1, 1, 0..=i64::MAX).unwrap();
                assert_eq!(found.why_behind(), None);
                !found.messages.is_empty()
            };
            let wanted = [confirmed >= first_end, confirmed == store.max_offset()];
            assert_eq!([is_found("u0"), is_found("u1")], wanted, "{confirmed} confirmed");
        }
    }
}

#[test]
fn an_empty_log_that_begins_late_lacks_no_index() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(replicated(dir.path()), Arc::new(NoObserver));
    store.close_writes("another replica is master");
    store.start_at(1 << 30).unwrap();
    assert_eq!(store.query("T", "u0", 1, 1, 0..=i64::MAX).unwrap().why_behind(), None);
}

#[test]
fn a_query_follows_a_cut_before_the_index_thread_does() {
    for (indexed, kept) in [(0, 7), (20, 7), (20, 25)] {
        let dir = tempfile::tempdir().unwrap();
        let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        append(&store, 0..indexed);
        work(&store);
        append(&store, indexed..40);
        let to = position(&store, kept);
        assert_finds(&store, 0..40);
        store.close_writes("deposed");
        store.truncate(to, Epoch(1)).unwrap();
        store.seal_tail().unwrap();
        store.open_writes(Epoch(2));
        append(&store, 100..140);
        let even = Vec::from_iter((0..kept).chain(100..140).filter(|it| it.is_multiple_of(2)));
        assert_eq!(query(&store, "even", 1000), even, "{indexed} indexed, {kept} kept");
    }
}

#[test]
fn a_query_says_when_it_leaves_too_many_keys_to_the_index_thread() {
    let dir = tempfile::tempdir().unwrap();
    let sizes = Some(IndexSize { slots: 1 << 10, entries: 1 << 21 });
    let large = StoreConfig { index: sizes, commit_log_file_size: 8 << 20, ..config(dir.path()) };
    let store = master_by_hand(large, Arc::new(NoObserver));
    let mut many = message("T", 0, "body");
    many.properties = format!("KEYS\u{1}{}\u{2}", "k ".repeat(16_000));
    for _ in 0..110 {
        store.append(std::slice::from_ref(&many)).unwrap();
    }
    append(&store, 0..1);
    let found = store.query("T", "u0", 1, 1, 0..=i64::MAX).unwrap();
    assert!(found.messages.is_empty() && found.why_behind().is_some());
    work(&store);
    let found = store.query("T", "u0", 1, 1, 0..=i64::MAX).unwrap();
    assert_eq!((found.messages.len(), found.why_behind()), (1, None));
}

#[test]
fn a_process_may_die_at_any_write_of_the_index() {
    let complete = {
        let (dir, disk) = (tempfile::tempdir().unwrap(), IndexDisk::with(i64::MAX));
        let store = master_by_hand(config(dir.path()), disk.clone());
        append(&store, 0..30);
        work(&store);
        disk.seen.load(std::sync::atomic::Ordering::Acquire) as i64
    };
    for writes in 0..complete {
        let (dir, disk) = (tempfile::tempdir().unwrap(), IndexDisk::with(writes));
        let store = master_by_hand(config(dir.path()), disk.clone());
        append(&store, 0..10);
        try_work(&store);
        append(&store, 10..30);
        try_work(&store);
        // A full disk holds up neither consumers nor queries, and the index goes on when there is room.
        assert_eq!(store.dispatched_offset(), store.max_offset());
        assert_finds(&store, 0..30);
        if writes % 2 == 0 {
            disk.left.store(i64::MAX, std::sync::atomic::Ordering::Release);
            work(&store);
            assert_finds(&store, 0..30);
        }
        drop(store);
        let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        append(&store, 30..40);
        work(&store);
        assert_finds(&store, 0..40);
    }
}

#[test]
fn the_index_is_cut_with_the_log() {
    for (kept, reopen) in [(0, false), (7, false), (7, true), (25, false), (25, true), (39, false), (39, true)] {
        let dir = tempfile::tempdir().unwrap();
        let mut store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        append(&store, 0..40);
        work(&store);
        let to = position(&store, kept);
        store.close_writes("deposed");
        store.truncate(to, Epoch(1)).unwrap();
        assert!(query(&store, "u39", 9).is_empty(), "the index itself may not know of the cut yet");
        store.seal_tail().unwrap();
        store.open_writes(Epoch(2));
        // The new records have other sizes, so that old entries point into their middle.
        let mut other = message("T", 0, "x".repeat(77));
        other.properties = "UNIQ_KEY\u{1}other\u{2}".into();
        store.append(&[other]).unwrap();
        append(&store, 50..60);
        if reopen {
            drop(store);
            store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
        }
        work(&store);
        assert_eq!(store.query("T", "other", 9, 1, 0..=i64::MAX).unwrap().messages.len(), 1, "cut at {kept}");
        for i in (0..kept).chain(50..60) {
            assert_eq!(query(&store, &format!("u{i}"), 9), [i], "cut at {kept}");
        }
        assert!(query(&store, "u39", 9).is_empty());
    }
}

/// Where message number `i` begins.
fn position(store: &Store, i: usize) -> Offset {
    let found = store.query("T", &format!("u{i}"), 1, 1, 0..=i64::MAX).unwrap();
    Record::decode(&found.messages[0]).unwrap().physical_offset
}

#[test]
fn after_a_restart_of_the_host_only_files_that_were_full_are_trusted() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    append(&store, 0..30);
    work(&store);
    let before = index_files(dir.path());
    // Store times of one millisecond count as not covered, so wait for the next one.
    let now = node::clock::wall_ms();
    wait("time goes on", || node::clock::wall_ms() > now);
    append(&store, 30..45);
    work(&store);
    assert!(index_files(dir.path()) > before);
    drop(store);
    std::fs::write(dir.path().join("hostBootId"), "an earlier boot").unwrap();
    let newest = std::fs::read_dir(dir.path().join("index")).unwrap().map(|it| it.unwrap().path()).max().unwrap();
    // The slots were not on disk, but the header was.
    let bytes = std::fs::read(&newest).unwrap();
    std::fs::write(&newest, [&bytes[..40], &[0; 28], &bytes[68..]].concat()).unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    work(&store);
    assert_finds(&store, 0..45);
}

#[test]
fn files_expire_with_the_log_and_other_sizes_are_built_again() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    append(&store, 0..80);
    work(&store);
    let before = index_files(dir.path());
    store.run_task(BackgroundTask::Flush);
    assert!(store.clean_expired(i64::MAX / 2).unwrap() > 0);
    store.run_task(BackgroundTask::Index);
    assert!(index_files(dir.path()) < before);
    assert!(query(&store, "u0", 9).is_empty());
    assert_eq!(query(&store, "u79", 9), [79]);
    store.shutdown().unwrap();
    drop(store);
    let other = StoreConfig { index: Some(IndexSize { slots: 5, entries: 300 }), ..config(dir.path()) };
    let store = master_by_hand(other, Arc::new(NoObserver));
    work(&store);
    assert_eq!((query(&store, "u79", 9), index_files(dir.path())), (vec![79], 1));
    let off = StoreConfig { index: None, ..config(tempfile::tempdir().unwrap().path()) };
    let store = master_by_hand(off, Arc::new(NoObserver));
    append(&store, 0..1);
    try_work(&store);
    assert!(query(&store, "u0", 9).is_empty());
}

#[test]
fn names_are_local_times_and_always_grow() {
    let zone = TimeZone::fixed(jiff::tz::offset(8));
    assert_eq!(file_name(1_700_000_000_007, &zone), 20231115061320007);
    let dir = tempfile::tempdir().unwrap();
    let index = Index::new(dir.path().join("index"), SMALL, Disk(Arc::new(NoObserver)), Trust::All);
    index.open_files(None).unwrap();
    std::fs::write(dir.path().join("index/99990101000000000"), vec![0; SMALL.file_size() as usize]).unwrap();
    index.open_files(None).unwrap();
    assert_eq!(index.newest().unwrap().header(), Header::following(None));
    assert!(index.add_file().unwrap().path.ends_with("99990101000000001"));
}

/// The index thread reads how far the log is dispatched, and a cut may come before it reads the log.
#[test]
fn a_round_ends_if_the_log_was_cut_within_its_first_record() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(StoreConfig { index: Some(SMALL), ..config(dir.path()) }, Arc::new(NoObserver));
    let end = store.append(&[message("T", 0, "body")]).unwrap().end;
    store.close_writes("another replica is master");
    store.truncate(end - 1, Epoch(1)).unwrap();
    store.positions.dispatched.store(end, std::sync::atomic::Ordering::Release);
    let index = store.index.as_ref().unwrap();
    assert_eq!(store.index_once(index), Ok(crate::queues::dispatch::Next::Pause));
}
