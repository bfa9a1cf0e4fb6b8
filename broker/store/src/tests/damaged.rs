//! Damage of the log: readers find it, another replica's bytes repair it, and without replicas readers pass it.

use super::*;
use proto::Epoch;
use std::os::unix::fs::FileExt;

const COUNT: usize = 60;

/// A body of 100 bytes. All records have the same size, 20 of them in a file.
fn body(i: usize) -> String {
    format!("{i:0>100}")
}

fn all_but(lost: usize) -> Vec<String> {
    (0..COUNT).filter(|i| *i != lost).map(body).collect()
}

/// Fills a store with `count` messages and stops it. Returns where each message is.
fn stopped(root: &Path, count: usize) -> Vec<Offset> {
    let store = master(config(root));
    let offsets = (0..count).map(|i| store.append(&[message("T", 0, body(i))]).unwrap().offsets[0]).collect();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    offsets
}

fn log_file(root: &Path, offset: Offset) -> PathBuf {
    root.join("commitlog").join(log::mapped_file::file_name(offset - offset % FILE_SIZE as Offset))
}

fn overwrite(root: &Path, offset: Offset, bytes: &[u8]) {
    let file = std::fs::OpenOptions::new().write(true).open(log_file(root, offset)).unwrap();
    file.write_all_at(bytes, offset as u64 % FILE_SIZE).unwrap();
}

#[test]
fn a_broker_alone_loses_only_the_message_that_is_damaged() {
    let cases: [(&str, usize, Offset, &[u8]); 5] = [
        ("a body", 30, 120, b"?"),
        ("a size", 30, 0, b"\x7f"),
        ("a magic number", 30, 5, b"?"),
        ("the first message", 0, 4, b"????"),
        ("the last message of a file", 19, 5, b"?"),
    ];
    for (what, damaged, at, bytes) in cases {
        for keeps_queues in [true, false] {
            let case = format!("{what}, with its queue: {keeps_queues}");
            let dir = tempfile::tempdir().unwrap();
            let offsets = stopped(dir.path(), COUNT);
            // Without a checkpoint the next start verifies the whole log.
            std::fs::remove_file(dir.path().join("checkpoint")).unwrap();
            if !keeps_queues {
                std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
            }
            overwrite(dir.path(), offsets[damaged] + at, bytes);
            let (store, recovery) = Store::open(config(dir.path())).unwrap();
            assert!(recovery.cut.is_empty() && !recovery.lost_flushed, "{case}: {recovery:?}");
            assert_eq!(store.damage_counts(), DamageCounts { lost: 1, ..DamageCounts::default() }, "{case}");
            assert_eq!(bodies(&store, "T", 0), all_but(damaged), "{case}");
            let [kept] = &store.truncated_tails()[..] else { panic!("{case}: what is left of it is kept") };
            assert_eq!(kept.from, offsets[damaged], "{case}");
            store.shutdown().unwrap();
            drop(store);
            std::fs::remove_file(dir.path().join("checkpoint")).unwrap();
            let store = Store::open(config(dir.path())).unwrap().0;
            assert_eq!(store.damage_counts(), DamageCounts::default(), "{case}, opened again");
            assert_eq!(bodies(&store, "T", 0), all_but(damaged), "{case}, opened again");
        }
    }
}

#[test]
fn an_index_that_is_built_anew_has_the_messages_behind_a_damaged_header() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let keyed = |i| Message { properties: format!("KEYS\u{1}k{i}\u{2}"), ..message("T", 0, "body") };
    let offsets: Vec<_> = (0..3).map(|i| store.append(&[keyed(i)]).unwrap().offsets[0]).collect();
    wait_dispatched(&store);
    wait("the first index is built", || dir.path().join("index").exists());
    store.shutdown().unwrap();
    drop(store);
    overwrite(dir.path(), offsets[1], &[0xFF; 8]);
    std::fs::remove_dir_all(dir.path().join("index")).unwrap();
    let store = master(config(dir.path()));
    let is_found = |key| !store.query("T", key, 1, 1 << 20, 0..=i64::MAX).unwrap().messages.is_empty();
    wait("the index is built", || store.indexed_offset() == store.max_offset());
    assert!(is_found("k0") && is_found("k2"));
}

/// The lost message leaves a gap in its queue. The whole log may have terabytes.
#[test]
fn a_start_that_passes_damage_does_not_read_the_whole_log() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    let append = |i| store.append(&[message("T", 0, body(i))]).unwrap().offsets[0];
    let old: Vec<_> = (0..20).map(append).collect();
    for task in [BackgroundTask::Dispatch, BackgroundTask::Flush, BackgroundTask::Checkpoint] {
        store.run_task(task);
    }
    let new: Vec<_> = (20..30).map(append).collect();
    drop(store);
    overwrite(dir.path(), new[3] + 120, b"?");
    // Who reads this record, finds a message of another topic. Its name is behind 88 bytes, the body and its length.
    overwrite(dir.path(), old[0] + 88 + 100 + 1, b"U");
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(store.damage_counts().lost, 1);
    assert_eq!((store.queue_bounds("T", 0), store.queue_bounds("U", 0)), (Some((0, 30)), None));
}

/// The last record is no older than those before. What RocketMQ has cut and left behind the log's end is.
#[test]
fn what_was_cut_long_ago_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), 50);
    let mut old = Vec::new();
    let at = offsets[49] + 500;
    message("T", 0, "cut").encode_into(&mut old, 70, at, 1).unwrap();
    std::fs::remove_file(dir.path().join("checkpoint")).unwrap();
    overwrite(dir.path(), at - 200, b"the rest of another one that was cut, too");
    overwrite(dir.path(), at, &old);
    let (store, recovery) = Store::open(config(dir.path())).unwrap();
    assert_eq!(recovery.cut.len(), 1, "{:?}", recovery.cut);
    assert_eq!(bodies(&store, "T", 0), (0..50).map(body).collect::<Vec<_>>());
}

/// The clock was ahead for the first half of the messages.
#[test]
fn a_clock_that_was_set_back_costs_no_message_behind_the_damage() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(config(dir.path()));
    let append = |i| {
        let wall_ms = if i < COUNT / 2 { 2_000_000 } else { 1_000_000 };
        node::clock::simulate(node::clock::Virtual { monotonic_ms: 1, wall_ms });
        store.append(&[message("T", 0, body(i))]).unwrap().offsets[0]
    };
    // Only that thread has the simulated clock.
    let appended = || (0..COUNT).map(append).collect::<Vec<_>>();
    let offsets = std::thread::scope(|it| it.spawn(appended).join()).unwrap();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    // The next start verifies the whole log, to build the queue again.
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    overwrite(dir.path(), offsets[20] + 5, b"?");
    overwrite(dir.path(), offsets[40] + 5, b"?");
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(bodies(&store, "T", 0).len(), COUNT - 2);
}

#[test]
fn a_message_that_the_disk_has_changed_is_held_back_until_it_is_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), COUNT);
    let size = (offsets[31] - offsets[30]) as usize;
    let good = std::fs::read(log_file(dir.path(), offsets[30])).unwrap();
    let good = &good[offsets[30] as usize % FILE_SIZE as usize..];
    overwrite(dir.path(), offsets[30] + 120, b"?");
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(store.get("T", 0, 0, 60, 1 << 20, &|_| true).messages.len(), 30);
    let held = store.get("T", 0, 30, 60, 1 << 20, &|_| true);
    assert_eq!((held.status, held.next_begin_offset), (GetStatus::OffsetFoundNull, 30), "no consumer is moved over it");
    let [damage] = &store.damages()[..] else { panic!("one place") };
    assert_eq!((damage.kind, damage.offset, damage.size), (DamageKind::Changed, offsets[30], size));
    let text = damage.to_string();
    assert!(text.contains(&format!("{} at byte {}", damage.file.display(), damage.position)), "{text}");

    assert_eq!(store.repair(damage, &good[size..]).unwrap(), RepairResult::NoCopy, "another message");
    assert_eq!(store.repair(damage, &good[..100]).unwrap(), RepairResult::NeedsBytes(size));
    assert_eq!(store.repair(damage, good).unwrap(), RepairResult::Done);
    assert_eq!(store.damage_counts(), DamageCounts { repaired: 1, ..DamageCounts::default() });
    assert_eq!(bodies(&store, "T", 0), (0..COUNT).map(body).collect::<Vec<_>>());
}

/// Otherwise all replicas would have the damage one day, because each new one copies the log of another.
#[test]
fn no_slave_copies_a_message_that_the_disk_has_changed() {
    let dir = tempfile::tempdir().unwrap();
    let changed = stopped(dir.path(), COUNT)[30];
    overwrite(dir.path(), changed + 120, b"?");
    let store = Store::open(config(dir.path())).unwrap().0;
    let (mut next, mut from) = (0, 0);
    while let Ok(checked) = store.check_for_slave(next, from, 1000) {
        (next, from) = (checked, from + store.slice(from, 1000).expect("not behind the damage").len() as Offset);
    }
    assert!((from..from + 1000).contains(&changed));
    assert!(store.check_for_slave(0, from, 1000).is_err(), "nor over its next connection");
    let [damage] = &store.damages()[..] else { panic!("one place") };
    assert_eq!(damage.offset, changed);
}

#[test]
fn a_record_in_a_body_does_not_make_the_rest_of_that_body_look_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let store = master(StoreConfig { commit_log_file_size: 16 * FILE_SIZE, ..config(dir.path()) });
    let (mut body, at_body) = (vec![b'x'; 3_000], 88);
    message("T", 0, "forged").encode_into(&mut body, 0, at_body + 3_000, 1).unwrap();
    body.resize(9_000, b'x');
    store.append(&[message("T", 0, body)]).unwrap();
    wait_dispatched(&store);
    assert!(store.record_at(at_body + 3_000).unwrap().is_some());
    assert_eq!(store.check_for_slave(0, 5_000, 4_096).unwrap(), store.max_offset());
    assert_eq!(store.damages(), []);
}

/// While damage waits for its repair, no slave copies the log or joins the SyncStateSet.
#[test]
fn a_message_that_enters_its_queue_during_the_check_for_a_slave_is_no_damage() {
    /// Few checks meet the moment, above all on a busy machine.
    const RACES: usize = 600;
    struct SlowWrites;
    impl DiskObserver for SlowWrites {
        fn wrote(&self, _: &Path, _: std::ops::Range<u64>) {
            std::thread::sleep(Duration::from_micros(300));
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(SlowWrites));
    for i in 0..RACES {
        let at = store.append(&[message("T", 0, body(i))]).unwrap().offsets[0];
        std::thread::scope(|scope| {
            let dispatch = scope.spawn(|| store.run_task(BackgroundTask::Dispatch));
            while !dispatch.is_finished() {
                store.check_for_slave(at, at, 1000).unwrap();
            }
        });
    }
    assert_eq!((store.damages(), bodies(&store, "T", 0).len()), (Vec::new(), RACES));
}

/// The log is intact, and has the message between its neighbours.
#[test]
fn a_queue_entry_that_the_disk_has_changed_hides_no_message() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path(), COUNT);
    // The queue's files have 8 entries each, and each entry has its size at byte 8.
    let queue = dir.path().join("consumequeue/T/0").join(log::mapped_file::file_name(24 * 20));
    let file = std::fs::OpenOptions::new().write(true).open(queue).unwrap();
    file.write_all_at(&100_i32.to_be_bytes(), (30 - 24) * 20 + 8).unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    store.get("T", 0, 30, 60, 1 << 20, &|_| true);
    let [damage] = &store.damages()[..] else { panic!("it looks like a changed message") };
    assert_eq!(store.skip_damage(damage).unwrap(), SkipResult::Intact);
    assert_eq!(bodies(&store, "T", 0), (0..COUNT).map(body).collect::<Vec<_>>());
    assert!(store.damages().is_empty());
}

/// The file was made shorter, which looks like pages that the disk cannot read.
#[test]
fn pages_that_the_disk_cannot_read_are_written_again() {
    let dir = tempfile::tempdir().unwrap();
    let config = || StoreConfig { commit_log_file_size: 16 * FILE_SIZE, ..config(dir.path()) };
    let store = master(config());
    (0..COUNT).for_each(|i| drop(store.append(&[message("T", 0, body(i))]).unwrap()));
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    let path = log_file(dir.path(), 0);
    let good = std::fs::read(&path).unwrap();
    let store = Store::open_without_threads(config(), Arc::new(NoObserver)).unwrap().0;
    std::fs::OpenOptions::new().write(true).open(path).unwrap().set_len(FILE_SIZE).unwrap();
    let mut at = 0;
    for _ in 0..10 * COUNT {
        at = store.get("T", 0, at, 60, 1 << 20, &|_| true).next_begin_offset;
        for damage in store.damages() {
            // This fails for a message on a bad page, until the page is written.
            let _later = store.repair(&damage, &good[damage.offset as usize..]);
        }
    }
    assert_eq!(at, COUNT as i64);
    assert_eq!(bodies(&store, "T", 0), (0..COUNT).map(body).collect::<Vec<_>>());
}

#[test]
fn a_page_that_stays_unreadable_does_not_count_as_repaired() {
    struct LosesWrites;
    impl DiskObserver for LosesWrites {
        fn wrote(&self, path: &Path, range: std::ops::Range<u64>) {
            if range.start == FILE_SIZE {
                std::fs::OpenOptions::new().write(true).open(path).unwrap().set_len(FILE_SIZE).unwrap();
            }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let config = || StoreConfig { commit_log_file_size: 16 * FILE_SIZE, ..config(dir.path()) };
    let store = master(config());
    store.append(&[message("T", 0, [b'x'; 2 * FILE_SIZE as usize])]).unwrap();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    let store = Store::open_without_threads(config(), Arc::new(LosesWrites)).unwrap().0;
    LosesWrites.wrote(&log_file(dir.path(), 0), FILE_SIZE..FILE_SIZE);
    store.get("T", 0, 0, 1, 1 << 20, &|_| true);
    let found = store.damages();
    assert!(store.repair(&found[0], &[b'x'; FILE_SIZE as usize]).is_err());
    assert_eq!(store.damages(), found, "it grows older, until another replica takes over");
}

/// The disk or its cable may fail for a moment only.
#[test]
fn a_message_that_reaches_into_a_bad_page_gets_no_filler_as_a_changed_one() {
    let dir = tempfile::tempdir().unwrap();
    let config = || StoreConfig { commit_log_file_size: 16 * FILE_SIZE, ..config(dir.path()) };
    let store = master(config());
    store.append(&[message("T", 0, [b'x'; 2 * FILE_SIZE as usize])]).unwrap();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    // A thread of the store that read the shortened file would end the process.
    let store = master_by_hand(config(), Arc::new(NoObserver));
    std::fs::OpenOptions::new().write(true).open(log_file(dir.path(), 0)).unwrap().set_len(FILE_SIZE).unwrap();
    assert!(store.check_for_slave(0, 0, 100).is_err());
    assert_eq!(store.skip_damage(&store.damages()[0]).unwrap(), SkipResult::Unreadable);
    assert_eq!(store.damages().iter().map(|it| it.kind).collect::<Vec<_>>(), [DamageKind::Unreadable]);
}

/// Another replica may answer so late that another master's bytes are there.
#[test]
fn a_repair_that_comes_after_a_cut_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let at = stopped(dir.path(), COUNT)[30];
    let good = std::fs::read(log_file(dir.path(), at)).unwrap();
    overwrite(dir.path(), at + 120, b"?");
    let store = Store::open(config(dir.path())).unwrap().0;
    store.get("T", 0, 30, 60, 1 << 20, &|_| true);
    let [damage] = &store.damages()[..] else { panic!("one place") };
    store.truncate(at, Epoch(1)).unwrap();
    store.append_replicated(at, &[b'x'; 1000]).unwrap();
    assert_eq!(store.repair(damage, &good[damage.position..]).unwrap(), RepairResult::Done);
    assert!(store.holds(at, &[b'x'; 1000]).unwrap());
}

#[test]
fn readers_go_on_behind_a_message_that_no_replica_has() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), COUNT);
    let last = COUNT - 1;
    overwrite(dir.path(), offsets[30] + 5, b"?");
    let store = master(config(dir.path()));
    store.get("T", 0, 30, 60, 1 << 20, &|_| true);
    let [damage] = &store.damages()[..] else { panic!("one place") };
    assert_eq!(store.skip_damage(damage).unwrap(), SkipResult::Lost);
    assert_eq!(store.skip_damage(damage).unwrap(), SkipResult::Intact, "a filler is there");
    assert_eq!(bodies(&store, "T", 0), all_but(30));

    overwrite(dir.path(), offsets[last] + 120, b"?");
    store.get("T", 0, last as i64, 60, 1 << 20, &|_| true);
    let [damage] = &store.damages()[..] else { panic!("one place") };
    let (mut long, unsized_damage) = (Vec::new(), Damage { size: 0, ..damage.clone() });
    message("T", 0, [b'x'; FILE_SIZE as usize]).encode_into(&mut long, last as i64, damage.offset, 1).unwrap();
    assert_eq!(store.repair(&unsized_damage, &long).unwrap(), RepairResult::NoCopy, "too long for the file");
    assert_eq!(store.skip_damage(damage).unwrap(), SkipResult::Lost, "although nothing follows it");
    store.append(&[message("T", 0, "next")]).unwrap();
    wait_dispatched(&store);
    let held = store.get("T", 0, last as i64, 60, 1 << 20, &|_| true);
    assert_eq!((held.messages.len(), held.next_begin_offset), (1, COUNT as i64 + 1));
}

/// A replica that is still copying has the first messages of a damaged part, and not the last ones.
#[test]
fn a_filler_leaves_earlier_damaged_messages_to_be_repaired() {
    // The second part reaches the end of its file.
    for (first, end) in [(30, 34), (36, 40)] {
        let dir = tempfile::tempdir().unwrap();
        let offsets = stopped(dir.path(), COUNT);
        let good = std::fs::read(log_file(dir.path(), offsets[first])).unwrap();
        overwrite(dir.path(), offsets[first], &vec![0; (offsets[end] - offsets[first]) as usize]);
        let store = master(config(dir.path()));
        let damage_of = |message: usize| {
            store.get("T", 0, message as i64, 1, 1 << 20, &|_| true);
            store.damages().into_iter().find(|it| it.offset == offsets[message]).expect("damage")
        };
        assert_eq!(store.skip_damage(&damage_of(first + 2)).unwrap(), SkipResult::Lost);
        let damage = damage_of(first);
        assert_eq!(store.repair(&damage, &good[damage.position..]).unwrap(), RepairResult::Done);
        assert_eq!(store.skip_damage(&damage_of(first + 1)).unwrap(), SkipResult::Lost);
        assert_eq!(bodies(&store, "T", 0), (0..=first).chain(end..COUNT).map(body).collect::<Vec<_>>());
    }
}

fn overwrite_entry(root: &Path, index: u64, bytes: &[u8]) {
    let (size, per_file) = (proto::queue_entry::SIZE as u64, config(root).consume_queue_file_size);
    let (at, queue) = (index * size % per_file, root.join("consumequeue/T/0"));
    let path = queue.join(log::mapped_file::file_name((index * size - at) as Offset));
    std::fs::OpenOptions::new().write(true).open(path).unwrap().write_all_at(bytes, at).unwrap();
}

#[test]
fn queue_entries_that_read_as_zeroes_move_no_consumer() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path(), COUNT);
    overwrite_entry(dir.path(), 28, &[0; 80]);
    let store = Store::open(config(dir.path())).unwrap().0;
    let held = store.get("T", 0, 28, 32, 1 << 20, &|_| true);
    assert_eq!((held.status, held.next_begin_offset), (GetStatus::OffsetFoundNull, 28));
    assert!(store.entries("T", 0, 28, 1).is_err() && store.has_lasting_damage());
    let queue = store.queues.get("T", 0).unwrap();
    assert_eq!((queue.remove_expired(1).unwrap(), queue.min()), (0, 1), "only the first message has expired");
}

#[test]
fn a_search_by_time_does_not_take_zeroed_entries_for_expired_ones() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path(), COUNT);
    let store = master(config(dir.path()));
    store.clean_expired_before(i64::MAX / 2, FILE_SIZE as Offset, AgeOf::File).unwrap();
    let (min, max) = store.queue_bounds("T", 0).unwrap();
    assert!(min > 0);
    (min + 1..max).for_each(|index| overwrite_entry(dir.path(), index as _, &[0; 20]));
    assert_eq!(store.offset_by_time("T", 0, 0), min);
}

#[test]
fn a_waiting_message_is_found_although_its_entry_points_outside_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), COUNT);
    let store = Store::open(config(dir.path())).unwrap().0;
    overwrite_entry(dir.path(), 30, &[1]);
    let entry = store.entries("T", 0, 30, 1).unwrap()[0];
    let found = store.waiting_record(("T", 0, 30), &entry).unwrap().expect("the message");
    assert_eq!(proto::message::Record::decode(&found).unwrap().physical_offset, offsets[30]);
}

#[test]
fn a_sector_of_changed_entries_moves_no_consumer() {
    let foreign =
        |root: &Path| std::fs::read(root.join("consumequeue/U/0").join(log::mapped_file::file_name(0))).unwrap();
    for is_foreign in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        stopped(dir.path(), COUNT);
        let store = master(config(dir.path()));
        (0..3).for_each(|i| drop(store.append(&[message("U", 0, body(i))]).unwrap()));
        wait_dispatched(&store);
        store.shutdown().unwrap();
        drop(store);
        let store = Store::open(config(dir.path())).unwrap().0;
        overwrite_entry(dir.path(), 25, &if is_foreign { foreign(dir.path())[..60].to_vec() } else { vec![0xFF; 60] });
        let read = store.get("T", 0, 24, 8, 1 << 20, &|_| true);
        let found = read
            .messages
            .iter()
            .map(|it| String::from_utf8_lossy(proto::message::Record::decode(it).unwrap().body).into_owned());
        assert_eq!(found.collect::<Vec<_>>(), (24..read.next_begin_offset as usize).map(body).collect::<Vec<_>>());
    }
}

#[test]
fn a_message_that_is_changed_again_is_repaired_again() {
    let dir = tempfile::tempdir().unwrap();
    let at = stopped(dir.path(), COUNT)[30];
    let good = std::fs::read(log_file(dir.path(), at)).unwrap().split_off((at % FILE_SIZE as i64) as usize);
    let store = Store::open(config(dir.path())).unwrap().0;
    for _ in 0..2 {
        overwrite(dir.path(), at + 120, b"?");
        assert_eq!(store.get("T", 0, 30, 1, 1 << 20, &|_| true).next_begin_offset, 30);
        // An earlier repair has reached the page cache only.
        overwrite(dir.path(), at + 120, &good[120..121]);
        assert_eq!(store.repair(&store.damages()[0], &good).unwrap(), RepairResult::Done);
    }
}

#[test]
fn a_changed_entry_of_a_quiet_queue_moves_no_consumer() {
    let dir = tempfile::tempdir().unwrap();
    let config = || StoreConfig { commit_log_file_size: 32 << 20, ..config(dir.path()) };
    let store = master(config());
    store.append(&[message("T", 0, "first"), message("T", 0, "second")]).unwrap();
    (0..17).for_each(|_| drop(store.append(&[message("busy", 0, vec![b'x'; 1 << 20])]).unwrap()));
    store.append(&[message("T", 0, "third")]).unwrap();
    wait_dispatched(&store);
    store.shutdown().unwrap();
    drop(store);
    overwrite_entry(dir.path(), 1, b"\x10");
    let store = Store::open(config()).unwrap().0;
    let held = store.get("T", 0, 1, 32, 1 << 20, &|_| true);
    assert_eq!((held.status, held.next_begin_offset), (GetStatus::OffsetFoundNull, 1));
}

#[test]
fn a_start_that_verifies_the_whole_log_of_a_replica_leaves_an_old_changed_body_to_its_reader() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), COUNT);
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    overwrite(dir.path(), offsets[30] + 120, b"?");
    let (store, recovery) = Store::open(replicated(dir.path())).unwrap();
    assert!(recovery.cut.is_empty(), "{:?}", recovery.cut);
    assert_eq!(store.queue_bounds("T", 0), Some((0, COUNT as i64)));
    assert_eq!(store.get("T", 0, 30, 1, 1 << 20, &|_| true).status, GetStatus::OffsetFoundNull);
    assert_eq!(store.damages()[0].offset, offsets[30]);
}

/// Its repair would wait for the comparison with its master, and that for the repair.
#[test]
fn a_slave_with_a_fixed_role_cuts_a_changed_last_message() {
    let dir = tempfile::tempdir().unwrap();
    let last = stopped(dir.path(), COUNT)[COUNT - 1];
    overwrite(dir.path(), last + 120, b"?");
    let store = Store::open(StoreConfig { has_master: true, ..config(dir.path()) }).unwrap().0;
    assert_eq!(store.max_offset(), last);
}

/// A slave asks for its last bytes again. If they differ, it sets its whole log aside.
#[test]
fn neither_master_nor_slave_compares_a_changed_message() {
    type Check = fn(&Store, Offset, &[u8]) -> bool;
    let of_master: Check = |store, at, bytes| store.check_for_slave(0, at, bytes.len()).is_ok();
    let of_slave: Check = |store, at, bytes| store.holds(at, bytes).is_ok();
    // A byte of the body, and one of the queue offset.
    for (passes, changed) in [(of_master, 120), (of_slave, 120), (of_master, 25), (of_slave, 25)] {
        let dir = tempfile::tempdir().unwrap();
        let offsets = stopped(dir.path(), COUNT);
        let good = std::fs::read(log_file(dir.path(), offsets[55])).unwrap();
        overwrite(dir.path(), offsets[55] + changed, b"?");
        let store = Store::open(replicated(dir.path())).unwrap().0;
        let from = |at: Offset| passes(&store, at, &good[at as usize % FILE_SIZE as usize..][..500]);
        assert!(from(offsets[56] + 7) && store.damages().is_empty(), "the damage is before these bytes");
        assert!(!from(offsets[54] + 7));
        assert_eq!(store.damages()[0].offset, offsets[55]);
    }
}

#[test]
fn a_changed_header_that_no_replica_has_is_restored_before_a_slave_copies_it() {
    // The queue id ends with byte 15, and the queue offset is in the bytes 20 to 27.
    for (changed, byte) in [(15, 1), (20, 0x80), (24, 1), (27, 0)] {
        let dir = tempfile::tempdir().unwrap();
        let at = stopped(dir.path(), COUNT)[55];
        let good = std::fs::read(log_file(dir.path(), at)).unwrap();
        overwrite(dir.path(), at + changed, &[byte]);
        let store = Store::open(config(dir.path())).unwrap().0;
        assert!(store.check_for_slave(0, at, 500).is_err());
        store.skip_damage(&store.damages()[0]).unwrap();
        assert!(store.check_for_slave(0, at, 500).is_ok());
        assert!(std::fs::read(log_file(dir.path(), at)).unwrap() == good, "byte {changed}");
    }
}

#[test]
fn zeroes_that_a_lost_sector_has_left_in_the_masters_log_do_not_make_it_another_log() {
    let dir = tempfile::tempdir().unwrap();
    let end = stopped(dir.path(), COUNT)[3] as usize;
    let store = Store::open(replicated(dir.path())).unwrap().0;
    for (changed, byte, is_same) in [(end - 3..end, 0, true), (end - 3..end, 7, false), (0..1500, 0, false)] {
        let mut masters = std::fs::read(log_file(dir.path(), 0)).unwrap();
        masters[changed].fill(byte);
        assert_eq!(store.holds(7, &masters[7..1500]).unwrap(), is_same);
    }
}

#[test]
fn a_slave_that_cannot_read_its_last_bytes_reports_damage() {
    let dir = tempfile::tempdir().unwrap();
    let at = stopped(dir.path(), COUNT)[55];
    let store = Store::open_without_threads(config(dir.path()), Arc::new(NoObserver)).unwrap().0;
    std::fs::OpenOptions::new().write(true).open(log_file(dir.path(), at)).unwrap().set_len(0).unwrap();
    assert!(store.holds(at, b"the bytes of the master").is_err());
    assert_eq!(store.damages()[0].kind, DamageKind::Unreadable);
}

#[test]
fn a_queue_that_has_lost_its_first_file_is_built_again() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path(), COUNT);
    std::fs::remove_file(dir.path().join("consumequeue/T/0").join(log::mapped_file::file_name(0))).unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(store.queue_bounds("T", 0), Some((0, COUNT as i64)));
    assert_eq!(bodies(&store, "T", 0), (0..COUNT).map(body).collect::<Vec<_>>());
}

#[test]
fn a_changed_queue_offset_hides_no_message_when_its_queue_is_built_again() {
    // The queue offset is in the bytes 20 to 27: a larger one, a smaller one, and 0.
    for (at, byte) in [(24, 1), (27, 2), (27, 0)] {
        let dir = tempfile::tempdir().unwrap();
        let offsets = stopped(dir.path(), COUNT);
        std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
        overwrite(dir.path(), offsets[32] + at, &[byte]);
        let store = Store::open(config(dir.path())).unwrap().0;
        assert_eq!(store.queue_bounds("T", 0), Some((0, COUNT as i64)), "byte {at} is {byte}");
        assert_eq!(store.entries("T", 0, 32, 1).unwrap()[0].offset, offsets[32], "byte {at} is {byte}");
        assert_eq!(store.get("T", 0, 31, 3, 1 << 20, &|_| true).offsets, [31, 32, 33], "byte {at} is {byte}");
    }
}

/// Stops a store with two queues. Then the disk moves message 30 of queue 0 to queue 1, which has two messages of its
/// own before it and two behind it. Returns where that message is, and its true bytes.
fn stopped_with_a_changed_queue_id(root: &Path) -> (Offset, Vec<u8>) {
    let store = master(config(root));
    let append = |queue_id, i| store.append(&[message("T", queue_id, body(i))]).unwrap().offsets[0];
    let queue_ids = [1; 2].into_iter().chain([0; 35]).chain([1; 2]);
    let offsets: Vec<_> = queue_ids.enumerate().map(|(i, queue_id)| append(queue_id, i)).collect();
    wait_dispatched(&store);
    let good = store.slice(offsets[32], (offsets[33] - offsets[32]) as usize).unwrap().to_vec();
    store.shutdown().unwrap();
    overwrite(root, offsets[32] + 15, &[1]);
    (offsets[32], good)
}

#[test]
fn a_changed_queue_id_hides_no_message_of_the_other_queue() {
    let dir = tempfile::tempdir().unwrap();
    stopped_with_a_changed_queue_id(dir.path());
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(bodies(&store, "T", 1), [0, 1, 37, 38].map(body));
}

#[test]
fn no_slave_copies_a_changed_queue_id_unless_another_replica_has_the_same() {
    for is_same in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (at, good) = stopped_with_a_changed_queue_id(dir.path());
        let store = Store::open(config(dir.path())).unwrap().0;
        assert!(store.check_for_slave(at, at, good.len()).is_err());
        let others = if is_same { store.slice(at, good.len()).unwrap().to_vec() } else { good };
        assert_eq!(store.repair(&store.damages()[0], &others).unwrap(), RepairResult::Done);
        assert!(store.check_for_slave(at, at, others.len()).is_ok(), "the same bytes: {is_same}");
    }
}

/// Producers take the queues in turn, so all are at the same offset.
#[test]
fn no_slave_copies_a_changed_queue_id_that_continues_the_other_queue() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    let offsets = [0, 1, 0, 1].map(|id| store.append(&[message("T", id, body(0))]).unwrap().offsets[0]);
    store.run_task(BackgroundTask::Dispatch);
    assert!(store.check_for_slave(0, 0, FILE_SIZE as usize).is_ok());
    overwrite(dir.path(), offsets[2] + 15, &[1]);
    assert!(store.check_for_slave(0, 0, FILE_SIZE as usize).is_err());
    assert_eq!(store.damages()[0].offset, offsets[2]);
}

/// On a quiet broker the newest messages may be days old.
#[test]
fn a_message_of_this_process_is_checked_after_a_minute() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(NoObserver));
    let mut aging = store.begin_aging(0);
    let at = store.append(&[message("T", 0, body(0))]).unwrap().offsets[0];
    store.run_task(BackgroundTask::Dispatch);
    store.age_messages(&mut aging, 30_000);
    assert!(!store.may_be_on_disk_only(at));
    store.age_messages(&mut aging, 60_000);
    overwrite(dir.path(), at + 120, b"?");
    assert_eq!(store.get("T", 0, 0, 1, 1 << 20, &|_| true).status, GetStatus::OffsetFoundNull);
}

#[test]
fn a_log_that_was_set_aside_counts_as_lost_until_it_is_copied_again() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path(), 10);
    let store = Store::open(replicated(dir.path())).unwrap().0;
    let (end, log) = (store.max_offset(), store.slice(0, FILE_SIZE as usize).unwrap().to_vec());
    store.note_loss(end).unwrap();
    // The answer to an earlier registration may arrive before the cut.
    store.losses_reported().unwrap();
    store.truncate(0, Epoch(1)).unwrap();
    store.append_replicated(0, &log[..1000]).unwrap();
    assert!(store.lacks_lost_bytes());
    // The registration of a running process reports no loss.
    store.losses_reported().unwrap();
    store.append_replicated(1000, &log[1000..]).unwrap();
    assert!(!store.lacks_lost_bytes());
    store.shutdown().unwrap();
    drop(store);
    assert!(Store::open(replicated(dir.path())).unwrap().1.lost_acknowledged());
}

#[test]
fn a_slave_copies_messages_whose_queue_entries_the_masters_disk_has_lost() {
    let dir = tempfile::tempdir().unwrap();
    let at = stopped(dir.path(), COUNT)[29];
    overwrite_entry(dir.path(), 28, &[0; 80]);
    let store = Store::open(config(dir.path())).unwrap().0;
    assert!(store.check_for_slave(at, at, 1000).is_ok());
}

/// Its slave may have the message.
#[test]
fn a_master_with_a_fixed_role_leaves_an_old_changed_body_to_its_reader_too() {
    let dir = tempfile::tempdir().unwrap();
    let offsets = stopped(dir.path(), COUNT);
    std::fs::remove_dir_all(dir.path().join("consumequeue")).unwrap();
    overwrite(dir.path(), offsets[30] + 120, b"?");
    let store = Store::open(config(dir.path())).unwrap().0;
    assert_eq!(store.get("T", 0, 30, 1, 1 << 20, &|_| true).status, GetStatus::OffsetFoundNull);
    assert_eq!((store.damage_counts().lost, store.damages()[0].offset), (0, offsets[30]));
}
