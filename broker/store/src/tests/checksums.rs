//! Checksums over whole records: no change of a record or of its queue entry reaches a reader.

use super::*;
use proto::Epoch;
use proto::message::checksum::Checksum;
use proto::properties::MAX_BYTES;
use std::os::unix::fs::FileExt;

const COUNT: usize = 5;
const CHANGED: usize = 2;
const TAG_A: i64 = 2_598_919;

/// A stopped store with five messages in one queue, and the log as another replica has it.
struct Stopped {
    dir: tempfile::TempDir,
    offsets: Vec<Offset>,
    log: Vec<u8>,
}

impl Stopped {
    fn new() -> Stopped {
        let dir = tempfile::tempdir().unwrap();
        let store = writer(dir.path());
        let mut offsets: Vec<_> =
            (0..COUNT).map(|i| store.append(&[message("T", 0, i.to_string())]).unwrap().offsets[0]).collect();
        offsets.push(store.max_offset());
        store.run_task(BackgroundTask::Dispatch);
        let log = log_bytes(&store);
        store.shutdown().unwrap();
        Stopped { dir, offsets, log }
    }

    fn open(&self) -> StoreThreads {
        Store::open_without_threads(config(self.dir.path()), Arc::new(NoObserver)).unwrap().0
    }

    fn changed_record(&self) -> std::ops::Range<u64> {
        self.offsets[CHANGED] as u64..self.offsets[CHANGED + 1] as u64
    }

    fn flip_in_log(&self, at: u64, bits: u8) {
        flip(&self.dir.path().join("commitlog/00000000000000000000"), at, bits);
    }

    fn flip_in_entry(&self, byte: u64, bits: u8) {
        flip(&self.dir.path().join("consumequeue/T/0/00000000000000000000"), CHANGED as u64 * 20 + byte, bits);
    }

    /// Does what the broker does with damage.
    fn repair(&self, store: &Store) {
        for damage in store.damages() {
            if store.repair(&damage, &self.log[damage.offset as usize..]).unwrap() != RepairResult::Done {
                assert_eq!(store.skip_damage(&damage).unwrap(), SkipResult::Intact);
            }
        }
        store.run_task(BackgroundTask::Dispatch);
    }

    /// All bytes that a consumer of the messages' tag gets.
    fn consume(&self, store: &Store) -> Vec<u8> {
        let mut received = Vec::new();
        let mut next = 0;
        for _ in 0..4 {
            let result = store.get("T", 0, next, 32, 1 << 20, &|code| code == TAG_A);
            result.messages.iter().for_each(|record| received.extend_from_slice(record));
            next = result.next_begin_offset;
            self.repair(store);
        }
        received
    }
}

fn writer(root: &Path) -> StoreThreads {
    let store = master_by_hand(config(root), Arc::new(NoObserver));
    store.append_checksums();
    store
}

fn flip(path: &Path, at: u64, bits: u8) {
    let file = std::fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ bits], at).unwrap();
}

fn scrub(store: &Store) {
    store.begin_scrub();
    while store.scrub(Offset::MAX, 300).is_some() {}
}

#[test]
fn a_consumer_gets_the_original_whichever_byte_of_the_record_is_changed() {
    let stopped = Stopped::new();
    let store = stopped.open();
    for at in stopped.changed_record() {
        for bits in [0x01, 0x80] {
            stopped.flip_in_log(at, bits);
            assert_eq!(stopped.consume(&store), stopped.log, "byte {at}, bits {bits:#x}");
            assert_eq!(log_bytes(&store), stopped.log, "byte {at}, bits {bits:#x}");
        }
    }
    assert_eq!(store.damage_counts().lost, 0);
}

#[test]
fn a_consumer_gets_the_original_whichever_bit_of_the_queue_entry_is_changed() {
    let stopped = Stopped::new();
    let store = stopped.open();
    let entries = store.entries("T", 0, 0, 8).unwrap();
    for bit in 0..20 * 8 {
        stopped.flip_in_entry(bit / 8, 1 << (bit % 8));
        assert_eq!(stopped.consume(&store), stopped.log, "bit {bit}");
        assert_eq!(store.entries("T", 0, 0, 8).unwrap(), entries, "bit {bit}");
        // What looks like an address in RocketMQ's `consumequeue_ext` stays, and the record has the code.
        let stays = store.queues.get("T", 0).unwrap().entry(CHANGED as i64).unwrap().unwrap().has_address();
        stopped.flip_in_entry(bit / 8, u8::from(stays) << (bit % 8));
    }
    assert!(!store.has_lasting_damage());
}

#[test]
fn an_entry_that_leads_to_its_neighbours_record_is_corrected() {
    let stopped = Stopped::new();
    let difference = (stopped.offsets[CHANGED] ^ stopped.offsets[CHANGED + 1]).to_be_bytes();
    (0..8).for_each(|byte| stopped.flip_in_entry(byte, difference[byte as usize]));
    let store = stopped.open();
    assert_eq!(stopped.consume(&store), stopped.log);
    assert_eq!(store.corrected_entries(), 1);
}

#[cfg(target_os = "linux")]
#[test]
fn the_scrubber_reads_the_disk_although_the_log_is_in_memory() {
    let read_from_disk = || {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse::<Offset>().unwrap()
    };
    // The usual folder for temporary files may have no disk.
    let dir = tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap();
    let store = writer(dir.path());
    (0..100).for_each(|_| drop(store.append(&[message("T", 0, [b'x'; 500])]).unwrap()));
    store.run_task(BackgroundTask::Dispatch);
    store.run_task(BackgroundTask::Flush);
    scrub(&store);
    let before = read_from_disk();
    scrub(&store);
    assert!(read_from_disk() - before >= store.max_offset());
    assert_eq!(store.damage_counts(), DamageCounts::default());
}

#[cfg(target_os = "linux")]
#[test]
fn the_scrubber_writes_again_what_is_intact_only_in_memory() {
    let stopped = Stopped::new();
    let store = stopped.open();
    // The store keeps its map of the first file, so only a read by name meets the changed copy.
    let [path, copy] = ["commitlog/00000000000000000000", "copy"].map(|name| stopped.dir.path().join(name));
    std::fs::copy(&path, &copy).unwrap();
    flip(&copy, stopped.changed_record().start + 90, 0x04);
    std::fs::rename(&copy, &path).unwrap();
    scrub(&store);
    assert_eq!(store.damage_counts(), DamageCounts { repaired: 1, ..DamageCounts::default() });
    assert_eq!(log_bytes(&store), stopped.log);
}

#[test]
fn the_scrubber_finds_each_changed_byte_that_nobody_reads() {
    let stopped = Stopped::new();
    let store = stopped.open();
    scrub(&store);
    assert_eq!((store.damage_counts(), store.corrected_entries()), (DamageCounts::default(), 0));
    for at in stopped.changed_record() {
        stopped.flip_in_log(at, 0x04);
        scrub(&store);
        stopped.repair(&store);
        assert_eq!(log_bytes(&store), stopped.log, "byte {at}");
    }
    let entries = store.entries("T", 0, 0, 8).unwrap();
    for byte in 0..20 {
        stopped.flip_in_entry(byte, 0x04);
        scrub(&store);
        assert_eq!(store.entries("T", 0, 0, 8).unwrap(), entries, "byte {byte}");
    }
    assert_eq!(store.corrected_entries(), 20);
}

#[test]
fn queues_that_are_built_again_wait_for_the_repair_of_a_header() {
    for field in [proto::message::QUEUE_ID, proto::message::QUEUE_OFFSET] {
        let stopped = Stopped::new();
        stopped.flip_in_log(stopped.changed_record().start + field.end as u64 - 1, 1);
        std::fs::remove_dir_all(stopped.dir.path().join("consumequeue")).unwrap();
        let store = stopped.open();
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(store.dispatched_offset(), stopped.offsets[CHANGED]);
        assert_eq!(store.seal_tail().unwrap(), stopped.offsets[COUNT], "a master with a fixed role starts");
        assert_eq!(stopped.consume(&store), stopped.log);
        assert_eq!(store.queues().len(), 1);
    }
}

#[test]
fn a_copy_with_the_same_damage_repairs_nothing_and_without_another_the_message_is_lost() {
    let stopped = Stopped::new();
    let store = stopped.open();
    stopped.flip_in_log(stopped.changed_record().end - 23, 1);
    assert_eq!(store.get("T", 0, 0, 32, 1 << 20, &|_| true).messages.len(), CHANGED);
    let [damage] = &store.damages()[..] else { panic!("one place") };
    assert_eq!(store.repair(damage, &log_bytes(&store)[damage.offset as usize..]).unwrap(), RepairResult::NoCopy);
    assert_eq!(store.skip_damage(damage).unwrap(), SkipResult::Lost);
    assert_eq!(bodies(&store, "T", 0), ["0", "1", "3", "4"]);
    scrub(&store);
    assert_eq!(store.damage_counts(), DamageCounts { lost: 1, ..DamageCounts::default() });
}

/// A slave that has copied `log`.
fn slave_with(root: &Path, log: &[u8]) -> StoreThreads {
    let store = Store::open_without_threads(replicated(root), Arc::new(NoObserver)).unwrap().0;
    store.set_confirm_offset(store.append_replicated(0, log).unwrap());
    store.run_task(BackgroundTask::Dispatch);
    store
}

#[test]
fn a_slave_has_a_record_repaired_that_was_changed_on_its_way() {
    let stopped = Stopped::new();
    let mut arrived = stopped.log.clone();
    arrived[stopped.changed_record().end as usize - 23] ^= 1;
    let dir = tempfile::tempdir().unwrap();
    let slave = slave_with(dir.path(), &arrived);
    assert_eq!(slave.dispatched_offset(), stopped.offsets[CHANGED]);
    let [damage] = &slave.damages()[..] else { panic!("one place") };
    let of_sender = &arrived[damage.offset as usize..];
    assert_eq!(slave.repair(damage, of_sender).unwrap(), RepairResult::NoCopy);
    assert_eq!(stopped.consume(&slave), stopped.log);
    assert_eq!(slave.bytes_without_checksums(), 0);
}

#[test]
fn a_checksum_that_rocketmq_has_kept_in_a_copy_costs_no_message() {
    let stopped = Stopped::new();
    let mut log = stopped.log.clone();
    let copy = Message { properties: "__CRC32#\u{1}0123456789\u{2}".into(), ..message("T", 0, "retried") };
    copy.encode_into(&mut log, COUNT as i64, stopped.log.len() as Offset, 1).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let slave = slave_with(dir.path(), &log);
    let [damage] = &slave.damages()[..] else { panic!("it is suspected") };
    assert_eq!(slave.skip_damage(damage).unwrap(), SkipResult::Intact);
    slave.run_task(BackgroundTask::Dispatch);
    assert_eq!(bodies(&slave, "T", 0), ["0", "1", "2", "3", "4", "retried"]);
    scrub(&slave);
    assert_eq!(
        (slave.damage_counts(), slave.bytes_without_checksums()),
        (DamageCounts::default(), log.len() as Offset)
    );
}

#[test]
fn a_start_cuts_a_new_record_whose_properties_are_changed() {
    let stopped = Stopped::new();
    let store = writer(stopped.dir.path());
    let torn = store.append(&[message("T", 0, "torn")]).unwrap();
    drop(store);
    stopped.flip_in_log(torn.end as u64 - 23, 1);
    assert_eq!(stopped.open().max_offset(), torn.offsets[0]);
}

#[test]
fn each_record_gets_its_own_checksum_unless_its_properties_leave_no_room() {
    let dir = tempfile::tempdir().unwrap();
    let config = StoreConfig { commit_log_file_size: 1 << 20, light_queues: true, ..config(dir.path()) };
    let store = master_by_hand(config, Arc::new(NoObserver));
    store.append_checksums();
    let cases = [
        ("a\u{1}b\u{2}__CRC32#\u{1}0123456789\u{2}c\u{1}d".to_owned(), Checksum::Right),
        ("INNER_MULTI_DISPATCH\u{1}%LMQ%a,%LMQ%b\u{2}".to_owned(), Checksum::Right),
        (format!("a\u{1}{}", "b".repeat(MAX_BYTES - 2)), Checksum::Absent),
        (String::new(), Checksum::Right),
    ];
    for (properties, checksum) in cases {
        let at = store.append(&[Message { properties, ..message("T", 0, "body") }]).unwrap().offsets[0];
        let record = store.record_at(at).unwrap().unwrap();
        assert_eq!(Checksum::of(&record), checksum);
        assert!(!Record::decode(&record).unwrap().properties.contains("__CRC32#"));
    }
    store.run_task(BackgroundTask::Dispatch);
    scrub(&store);
    assert_eq!(bodies(&store, "T", 0).len(), 4);
    assert_eq!(store.get("%LMQ%b", 0, 0, 1, 1 << 20, &|_| true).messages.len(), 1);
    assert_eq!((store.bytes_without_checksums(), store.corrected_entries(), store.damages()), (0, 0, Vec::new()));
}

#[test]
fn what_follows_a_cut_need_not_have_checksums() {
    let stopped = Stopped::new();
    let store = stopped.open();
    store.truncate(stopped.offsets[CHANGED], Epoch(1)).unwrap();
    store.open_writes(Epoch(2));
    store.append(&[message("T", 0, "plain")]).unwrap();
    drop(store);
    let store = stopped.open();
    assert_eq!(bodies(&store, "T", 0), ["0", "1", "plain"]);
}

/// A slave that takes its master's log for another one sets its own aside, with the last intact copy of a message.
#[test]
fn a_masters_damaged_copy_of_a_message_does_not_make_its_log_another_one() {
    let stopped = Stopped::new();
    let store = stopped.open();
    // The comparison begins inside the first record.
    let from = 30;
    for byte in from..stopped.log.len() {
        let mut masters = stopped.log.clone();
        masters[byte] ^= 1;
        assert!(store.holds(from as Offset, &masters[from..]).unwrap(), "byte {byte}");
    }

    let dir = tempfile::tempdir().unwrap();
    let other = writer(dir.path());
    for body in ["0", "1", "2", "3", "x"] {
        other.append(&[message("T", 0, body)]).unwrap();
    }
    let other = log_bytes(&other);
    assert_eq!(other.len(), stopped.log.len());
    let last = stopped.offsets[COUNT - 1] as usize;
    for part in [from..other.len(), last..other.len(), last..other.len() - 15, other.len() - 15..other.len()] {
        assert!(!store.holds(part.start as Offset, &other[part.clone()]).unwrap(), "{part:?}");
    }
}
