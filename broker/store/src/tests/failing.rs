//! Disks that fail. Linux reports a page that it could not write only once, and then takes it for written. So no later
//! sync of that page may be trusted (S11).

use super::*;
use proto::Epoch;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};

/// Refuses syncs in one folder while `on` is set, and records what was written.
struct Refusing {
    folder: &'static str,
    on: AtomicBool,
    wrote: Mutex<Vec<(PathBuf, Range<u64>)>>,
    synced: Mutex<Vec<PathBuf>>,
}

impl Refusing {
    fn new(folder: &'static str) -> Arc<Refusing> {
        Arc::new(Refusing { folder, on: AtomicBool::new(false), wrote: Mutex::default(), synced: Mutex::default() })
    }
}

impl DiskObserver for Refusing {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let refuses = self.on.load(Ordering::SeqCst) && access == DiskAccess::Sync;
        match refuses && path.components().any(|it| it.as_os_str() == self.folder) {
            true => Err(rustix::io::Errno::IO.into()),
            false => Ok(()),
        }
    }

    fn wrote(&self, path: &Path, range: Range<u64>) {
        self.wrote.lock().push((path.to_owned(), range));
    }

    fn synced(&self, path: &Path, _: Range<u64>) {
        self.synced.lock().push(path.to_owned());
    }
}

#[tokio::test]
async fn a_flush_that_failed_is_not_tried_again() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("commitlog");
    let store = master_by_hand(config(dir.path()), disk.clone());
    let end = store.append(&[message("T", 0, "body")]).unwrap().end;
    disk.on.store(true, Ordering::SeqCst);
    store.run_task(BackgroundTask::Flush);
    disk.on.store(false, Ordering::SeqCst);
    for task in [BackgroundTask::Dispatch, BackgroundTask::Checkpoint, BackgroundTask::Flush] {
        store.run_task(task);
        assert_eq!(store.flushed_offset(), 0, "{task:?}");
    }
    assert!(store.shutdown().is_err());
    assert_eq!(store.flushed_offset(), 0, "at the end");
    assert!(store.wait_flushed(end).await.is_err());
    assert_eq!(bodies(&store, "T", 0), ["body"], "reads go on");
}

/// A repair writes a part of an old file again.
#[test]
fn an_old_file_that_cannot_be_written_again_ends_no_flush() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("commitlog");
    let store = master_by_hand(config(dir.path()), disk.clone());
    (0..40).for_each(|i| drop(store.append(&[message("T", 0, format!("{i:0>100}"))]).unwrap()));
    store.run_task(BackgroundTask::Flush);
    let first = store.log.find(0).unwrap();
    assert!(first.end() < store.flushed_offset());
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.log.sync_file(&first).is_err());
    disk.on.store(false, Ordering::SeqCst);
    let end = store.append(&[message("T", 0, "more")]).unwrap().end;
    store.run_task(BackgroundTask::Flush);
    assert_eq!(store.flushed_offset(), end);
}

#[test]
fn a_queue_whose_sync_failed_is_not_vouched_for() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("consumequeue");
    let store = master_by_hand(config(dir.path()), disk.clone());
    store.append(&[message("T", 0, "body")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    disk.on.store(true, Ordering::SeqCst);
    store.run_task(BackgroundTask::Checkpoint);
    disk.on.store(false, Ordering::SeqCst);
    store.run_task(BackgroundTask::Checkpoint);
    assert_eq!(store.checkpoint.saved().verified.map(|it| it.dispatched), Some(0), "the empty log");
    assert!(store.append(&[message("T", 0, "more")]).is_err(), "another replica has a disk that works");
    assert_eq!(store.disk_probe_age_ms(), u64::MAX);
}

#[derive(Debug, PartialEq, Eq)]
enum Did {
    Begin(DiskAccess),
    Wrote,
    Synced,
}

/// Records all disk accesses in order.
#[derive(Default)]
struct Order(Mutex<Vec<(Did, PathBuf)>>);

impl Order {
    /// The position of the first such access.
    fn position(&self, did: Did, name: &str) -> Option<usize> {
        self.0.lock().iter().position(|it| it.0 == did && it.1.ends_with(name))
    }
}

impl DiskObserver for Order {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        self.0.lock().push((Did::Begin(access), path.to_owned()));
        Ok(())
    }

    fn wrote(&self, path: &Path, _: Range<u64>) {
        self.0.lock().push((Did::Wrote, path.to_owned()));
    }

    fn synced(&self, path: &Path, _: Range<u64>) {
        self.0.lock().push((Did::Synced, path.to_owned()));
    }
}

/// If the checkpoint were lowered only in the page cache, the next start would take the cut record for a loss (S7).
#[test]
fn a_start_that_cuts_has_its_checkpoint_on_disk_before() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("checkpoint");
    let store = Store::open_without_threads(replicated(dir.path()), disk.clone()).unwrap().0;
    let mut record = Vec::new();
    let half = message("T", 0, "body").encode_into(&mut record, 0, 0, 1).unwrap() - 1;
    store.append_replicated(0, &record[..half]).unwrap();
    store.run_task(BackgroundTask::Flush);
    store.set_confirm_offset(half as i64);
    store.run_task(BackgroundTask::Checkpoint);
    assert_eq!(store.checkpoint.saved().master_flushed_offset, half as i64);
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.seal_tail().is_err());
    drop(store);
    let order = Arc::new(Order::default());
    let recovery = Store::open_without_threads(replicated(dir.path()), order.clone()).unwrap().1;
    assert_eq!((recovery.max_offset, recovery.cut.len()), (0, 1));
    let synced = order.position(Did::Synced, "checkpoint").expect("a sync of the checkpoint");
    let cut = order.position(Did::Begin(DiskAccess::Remove), "commitlog/00000000000000000000").expect("a cut");
    assert!(synced < cut, "{order:?}", order = order.0.lock());
}

/// The cut tail reads as zeroes, but the disk still has it. After a power failure it could be a part of a newer record.
#[test]
fn a_start_finishes_what_the_process_before_had_not_zeroed_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("commitlog");
    let store = Store::open_without_threads(replicated(dir.path()), disk.clone()).unwrap().0;
    let mut records = Vec::new();
    let first = message("T", 0, "whole").encode_into(&mut records, 0, 0, 1).unwrap();
    message("T", 0, "half").encode_into(&mut records, 1, first as i64, 1).unwrap();
    store.append_replicated(0, &records[..records.len() - 1]).unwrap();
    store.run_task(BackgroundTask::Flush);
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.seal_tail().is_err(), "the cut is not on disk");
    drop(store);
    let disk = Refusing::new("");
    let recovery = Store::open_without_threads(replicated(dir.path()), disk.clone()).unwrap().1;
    assert_eq!((recovery.max_offset, recovery.cut.len()), (first as i64, 0));
    let log = dir.path().join("commitlog").join(log::mapped_file::file_name(0));
    assert!(disk.wrote.lock().contains(&(log.clone(), first as u64..FILE_SIZE)));
    assert!(disk.synced.lock().contains(&log));
}

/// The process that made the file may have died before it synced the folder. A power failure would then remove the file
/// (S11).
#[test]
fn a_log_file_that_was_found_has_its_name_on_disk_before_it_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open_without_threads(config(dir.path()), Refusing::new("")).unwrap().0;
    store.start_at(100).unwrap();
    drop(store);
    std::fs::write(dir.path().join("commitlog/00000000000000000000"), [0; FILE_SIZE as usize]).unwrap();
    let order = Arc::new(Order::default());
    let store = Store::open_without_threads(config(dir.path()), order.clone()).unwrap().0;
    assert_eq!((store.min_offset(), store.max_offset()), (100, 100));
    order.0.lock().clear();
    store.append_replicated(100, b"bytes").unwrap();
    let named = order.position(Did::Synced, "commitlog").expect("a sync of the folder");
    let written = order.position(Did::Wrote, "commitlog/00000000000000000000").expect("a write");
    assert!(named < written, "{order:?}", order = order.0.lock());
}

/// Refuses writes to consume queues while set.
#[derive(Default)]
struct QueuesAreFull(AtomicBool);

impl DiskObserver for QueuesAreFull {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let of_a_queue = access == DiskAccess::Write && path.components().any(|it| it.as_os_str() == "consumequeue");
        match of_a_queue && self.0.load(Ordering::SeqCst) {
            true => Err(rustix::io::Errno::NOSPC.into()),
            false => Ok(()),
        }
    }
}

/// The checkpoint must not cover entries that are staged but not written.
#[test]
fn messages_that_no_queue_had_room_for_are_there_after_a_restart() {
    for clean in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let disk = Arc::new(QueuesAreFull::default());
        let store = master_by_hand(config(dir.path()), disk.clone());
        disk.0.store(true, Ordering::SeqCst);
        store.append(&[message("T", 0, "body")]).unwrap();
        store.run_task(BackgroundTask::Dispatch);
        assert_eq!(bodies(&store, "T", 0), Vec::<String>::new());
        store.run_task(BackgroundTask::Checkpoint);
        if clean {
            store.shutdown().unwrap();
        }
        drop(store);
        let store = Store::open(config(dir.path())).unwrap().0;
        assert_eq!(bodies(&store, "T", 0), ["body"], "clean stop: {clean}");
    }
}

#[test]
fn what_no_queue_had_room_for_and_was_cut_does_not_come_back() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(QueuesAreFull::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    store.append(&[message("T", 0, "kept")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    disk.0.store(true, Ordering::SeqCst);
    let cut = store.append(&[message("T", 0, "a longer one that is cut")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    disk.0.store(false, Ordering::SeqCst);
    store.close_writes("deposed");
    store.truncate(cut.offsets[0], Epoch(1)).unwrap();
    store.seal_tail().unwrap();
    store.open_writes(Epoch(2));
    store.append(&[message("T", 0, "new")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    assert_eq!(bodies(&store, "T", 0), ["kept", "new"]);
}

/// Pages of a failed flush stay in memory after the process ends. The next process cannot tell them from written ones.
#[test]
fn the_next_process_writes_again_what_was_not_known_to_be_on_disk() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(replicated(dir.path()), Refusing::new(""));
    let append = |i: i64| store.append(&[message("T", 0, format!("{i:0>100}"))]).unwrap().end;
    let known = (0..30).map(append).last().unwrap();
    store.run_task(BackgroundTask::Flush);
    store.run_task(BackgroundTask::Checkpoint);
    let end = (30..60).map(append).last().unwrap();
    drop(store);
    let disk = Refusing::new("");
    let (store, recovery) = Store::open_without_threads(replicated(dir.path()), disk.clone()).unwrap();
    assert_eq!((store.flushed_offset(), recovery.max_offset), (0, end));
    let wrote = disk.wrote.lock();
    let covers = |at: Offset| {
        let name = log::mapped_file::file_name(at - at % FILE_SIZE as Offset);
        let at = (at % FILE_SIZE as Offset) as u64;
        wrote.iter().any(|(path, range)| path.ends_with(&name) && range.contains(&at))
    };
    assert!((known..end).all(covers));
}

/// Refuses new files while set. Existing files can be written.
#[derive(Default)]
struct NoNewFiles(AtomicBool);

impl DiskObserver for NoNewFiles {
    fn before(&self, access: DiskAccess, _: &Path) -> std::io::Result<()> {
        match access == DiskAccess::Allocate && self.0.load(Ordering::SeqCst) {
            true => Err(rustix::io::Errno::NOSPC.into()),
            false => Ok(()),
        }
    }
}

/// A replica with a full disk cannot begin an epoch. The controllers learn that from the disk probe (S14).
#[test]
fn a_full_disk_fails_the_probe_until_there_is_room() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(NoNewFiles::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    let fails = || store.probe.fails.load(Ordering::SeqCst);
    store.run_task(BackgroundTask::Probe);
    assert!(!fails());
    disk.0.store(true, Ordering::SeqCst);
    (0..10).for_each(|_| store.run_task(BackgroundTask::Probe));
    assert!(fails());
    store.run_task(BackgroundTask::Probe);
    assert!(fails(), "until a new file can be written");
    disk.0.store(false, Ordering::SeqCst);
    store.run_task(BackgroundTask::Probe);
    assert!(!fails());
}

/// Refuses to allocate files below `commitlog` while set, as a quota or a permission would.
#[derive(Default)]
struct NoLogFiles(AtomicBool);

impl DiskObserver for NoLogFiles {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        let is_logs = path.components().any(|it| it.as_os_str() == "commitlog");
        match access == DiskAccess::Allocate && is_logs && self.0.load(Ordering::SeqCst) {
            true => Err(rustix::io::Errno::ACCESS.into()),
            false => Ok(()),
        }
    }
}

#[test]
fn the_probe_fails_while_the_log_gets_no_file_although_the_disk_has_room() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(NoLogFiles::default()));
    let store = master_by_hand(config(dir.path()), disk.clone());
    for fails in [true, false] {
        disk.0.store(fails, Ordering::SeqCst);
        assert_eq!((0..1000).any(|_| store.append(&[message("T", 0, "body")]).is_err()), fails);
        store.run_task(BackgroundTask::Probe);
        assert_eq!(store.probe.fails.load(Ordering::SeqCst), fails);
    }
}

/// Has no room for files below `commitlog` while set.
#[derive(Default)]
struct LogIsFull(NoLogFiles);

impl DiskObserver for LogIsFull {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        self.0.before(access, path).map_err(|_| rustix::io::Errno::NOSPC.into())
    }
}

#[test]
fn a_lack_of_room_has_to_show_again_after_a_deletion() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), Arc::new(LogIsFull::default()));
    let store = master_by_hand(config(dir.path()), disk.clone());
    let append = || store.append(&[message("T", 0, "body")]);
    while store.log.files().len() < 2 {
        append().unwrap();
    }
    disk.0.0.store(true, Ordering::SeqCst);
    assert!((0..1000).any(|_| append().is_err()) && store.lacks_room());
    store.flush();
    while store.dispatched_offset() < FILE_SIZE as i64 {
        store.run_task(BackgroundTask::Dispatch);
    }
    assert!(store.clean_expired_before(i64::MAX, i64::MAX, AgeOf::Messages).unwrap() > 0);
    assert!(!store.lacks_room());
    store.run_task(BackgroundTask::Probe);
    assert!(store.lacks_room());
}

#[test]
fn the_probe_fails_with_the_disk_of_a_log_outside_the_root_folder() {
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let disk = Arc::new(NoLogFiles::default());
    let config = StoreConfig { commit_log: other.path().join("commitlog"), ..config(root.path()) };
    let store = master_by_hand(config, disk.clone());
    for fails in [true, false] {
        disk.0.store(fails, Ordering::SeqCst);
        store.run_task(BackgroundTask::Probe);
        assert_eq!(store.probe.fails.load(Ordering::SeqCst), fails);
    }
}

#[test]
fn a_store_whose_last_log_file_is_deleted_takes_no_more_messages() {
    let root = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(root.path()), Arc::new(NoLogFiles::default()));
    store.append(&[message("T", 0, "first")]).unwrap();
    store.run_task(BackgroundTask::Probe);
    assert_eq!(store.health.failed.get(), None);
    std::fs::remove_dir_all(root.path().join("commitlog")).unwrap();
    store.run_task(BackgroundTask::Probe);
    assert!(store.health.failed.get().is_some_and(|it| it.contains("was deleted or moved")));
    assert_eq!(store.disk_probe_age_ms(), u64::MAX, "the controllers replace such a master");
}

/// A disk that hangs makes no dispatch fail. So the probe itself has to write there.
#[test]
fn the_probe_fails_with_the_disk_of_the_queues() {
    let (root, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::os::unix::fs::symlink(other.path(), root.path().join("consumequeue")).unwrap();
    let disk = Arc::new(QueuesAreFull::default());
    let store = master_by_hand(config(root.path()), disk.clone());
    for fails in [true, false] {
        disk.0.store(fails, Ordering::SeqCst);
        store.run_task(BackgroundTask::Probe);
        assert_eq!(store.probe.fails.load(Ordering::SeqCst), fails);
    }
    drop(store);
    master_by_hand(config(root.path()), disk).append(&[message("T", 0, "after a restart")]).unwrap();
}

/// A slave with half a record, all of which is flushed and confirmed.
fn with_half_a_record(root: &Path, disk: Arc<dyn DiskObserver>) -> (StoreThreads, usize) {
    let store = Store::open_without_threads(replicated(root), disk).unwrap().0;
    let mut record = Vec::new();
    let half = message("T", 0, "body").encode_into(&mut record, 0, 0, 1).unwrap() - 1;
    store.append_replicated(0, &record[..half]).unwrap();
    store.run_task(BackgroundTask::Flush);
    store.set_confirm_offset(half as i64);
    store.run_task(BackgroundTask::Checkpoint);
    (store, half)
}

/// After the first try the checkpoint is lowered in the page cache, but not on disk.
#[test]
fn a_second_try_to_seal_the_log_has_the_checkpoint_on_disk_too() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("checkpoint");
    let (store, _) = with_half_a_record(dir.path(), disk.clone());
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.seal_tail().is_err());
    disk.on.store(false, Ordering::SeqCst);
    disk.synced.lock().clear();
    assert_eq!(store.seal_tail().unwrap(), 0);
    assert!(disk.synced.lock().iter().any(|path| path.ends_with("checkpoint")));
}

/// The rest of half a record must not stand behind new messages.
#[test]
fn a_log_s_end_that_could_not_be_cut_is_cut_by_the_next_try() {
    struct KeepsLog(AtomicBool);
    impl DiskObserver for KeepsLog {
        fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
            let cuts = matches!(access, DiskAccess::Write | DiskAccess::Remove)
                && path.parent().is_some_and(|folder| folder.ends_with("commitlog"));
            if cuts && self.0.load(Ordering::SeqCst) { Err(rustix::io::Errno::NOSPC.into()) } else { Ok(()) }
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(KeepsLog(AtomicBool::new(false)));
    let (store, half) = with_half_a_record(dir.path(), disk.clone());
    disk.0.store(true, Ordering::SeqCst);
    assert!(store.seal_tail().is_err());
    disk.0.store(false, Ordering::SeqCst);
    assert_eq!((store.max_offset(), store.seal_tail().unwrap(), store.max_offset()), (half as i64, 0, 0));
    let left = std::fs::read(dir.path().join("commitlog").join(log::mapped_file::file_name(0))).unwrap_or_default();
    assert!(left.iter().all(|byte| *byte == 0));
}

#[test]
fn a_queue_that_cannot_be_read_moves_no_consumer_over_its_messages() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Refusing::new(""));
    store.append(&[message("T", 0, "body")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    let file = std::fs::OpenOptions::new().write(true).open(dir.path().join("consumequeue/T/0/00000000000000000000"));
    file.unwrap().set_len(0).unwrap();
    let result = store.get("T", 0, 0, 32, 1 << 20, &|_| true);
    assert_eq!((result.status, result.next_begin_offset), (GetStatus::OffsetFoundNull, 0));
    assert_eq!(store.disk_probe_age_ms(), u64::MAX, "another replica has a disk that works");
    store.append(&[message("U", 0, "body")]).unwrap();
    store.run_task(BackgroundTask::Dispatch);
    assert_eq!(bodies(&store, "U", 0), ["body"], "there may be no other replica");
}

/// The disk has lost a part of the log. Access to that part of the map would end the process with SIGBUS.
#[test]
fn a_message_that_the_disk_cannot_read_fails_its_readers_and_not_the_process() {
    let dir = tempfile::tempdir().unwrap();
    let size = 16 * FILE_SIZE;
    let config = || StoreConfig { commit_log_file_size: size, ..config(dir.path()) };
    let store = master_by_hand(config(), Arc::new(NoObserver));
    let ends: Vec<_> = (0..40).map(|_| store.append(&[message("T", 0, [b'x'; 1000])]).unwrap().end).collect();
    store.run_task(BackgroundTask::Dispatch);
    store.shutdown().unwrap();
    drop(store);
    let store = master_by_hand(config(), Arc::new(NoObserver));
    let log =
        std::fs::OpenOptions::new().write(true).open(dir.path().join("commitlog").join(log::mapped_file::file_name(0)));
    log.unwrap().set_len(2 * FILE_SIZE).unwrap();
    assert_eq!(store.get("T", 0, 0, 1, 1 << 20, &|_| true).messages.len(), 1, "others are there");
    assert_ne!(store.disk_probe_age_ms(), u64::MAX);
    let read = store.get("T", 0, 0, 40, 1 << 20, &|_| true);
    assert!(read.messages.len() > 3 && read.next_begin_offset == read.messages.len() as i64);
    let read = store.get("T", 0, read.next_begin_offset, 40, 1 << 20, &|_| true);
    assert_eq!((read.status, read.messages.len()), (GetStatus::OffsetFoundNull, 0), "no consumer is moved over it");
    let error = store.record_at(ends[20]).err().unwrap().to_string();
    assert!(error.contains("00000000000000000000 at byte") && error.contains("the disk fails there"), "{error}");
    assert!(store.read_log(ends[20], 100).is_err(), "nor is it sent to a slave");
    // No replica has repaired it for a minute.
    let monotonic_ms = node::clock::monotonic_ms() + 60_000;
    node::clock::simulate(node::clock::Virtual { monotonic_ms, wall_ms: 0 });
    assert_eq!(store.disk_probe_age_ms(), u64::MAX, "another replica has a disk that works");
    assert_ne!(store.disk_write_age_ms(), u64::MAX, "a slave can still become the master");
}

/// Refuses one sync of a folder, after a file there was removed or renamed while `on` was set.
struct FolderFails {
    of: PathBuf,
    changed: AtomicBool,
    on: AtomicBool,
}

impl FolderFails {
    fn after_a_change_of(path: PathBuf) -> Arc<FolderFails> {
        Arc::new(FolderFails { of: path, changed: AtomicBool::new(false), on: AtomicBool::new(false) })
    }
}

impl DiskObserver for FolderFails {
    fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
        if matches!(access, DiskAccess::Remove | DiskAccess::Rename) && path == self.of {
            self.changed.store(self.on.swap(false, Ordering::SeqCst), Ordering::SeqCst);
        }
        let is_folder = access == DiskAccess::Sync && Some(path) == self.of.parent();
        match is_folder && self.changed.swap(false, Ordering::SeqCst) {
            true => Err(rustix::io::Errno::IO.into()),
            false => Ok(()),
        }
    }
}

/// Bytes in a removed file would be acknowledged, and gone with the process.
#[test]
fn a_log_that_is_cut_by_half_takes_no_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FolderFails::after_a_change_of(dir.path().join("commitlog").join(log::mapped_file::file_name(0)));
    let (store, half) = with_half_a_record(dir.path(), disk.clone());
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.seal_tail().unwrap_err().to_string().contains("sync"));
    for end in [0, half as i64] {
        assert!(store.append_replicated(end, b"more").is_err(), "at {end}");
    }
    assert!(store.log.files().is_empty());
    assert_eq!(store.disk_probe_age_ms(), u64::MAX, "another replica has a disk that works");
    drop(store);
    let recovery = Store::open(replicated(dir.path())).unwrap().1;
    assert_eq!(recovery.max_offset, 0);
}

#[test]
fn a_log_whose_last_file_is_missing_can_be_cut() {
    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Refusing::new(""));
    let ends: Vec<_> = (0..60).map(|_| store.append(&[message("T", 0, [b'x'; 300])]).unwrap().end).collect();
    store.close_writes("deposed");
    let last = store.log.files().last().unwrap().path.clone();
    std::fs::remove_file(last).unwrap();
    store.truncate(ends[3], Epoch(1)).unwrap();
    store.append_replicated(ends[3], b"more").unwrap();
}

/// The next start would cut what was appended since.
#[test]
fn a_truncation_that_fails_before_it_begins_leaves_no_intent() {
    let dir = tempfile::tempdir().unwrap();
    let disk = FolderFails::after_a_change_of(dir.path().join(log::INTENT));
    let store = master_by_hand(config(dir.path()), disk.clone());
    let ends: Vec<_> = (0..5).map(|_| store.append(&[message("T", 0, "body")]).unwrap().end).collect();
    store.close_writes("deposed");
    disk.on.store(true, Ordering::SeqCst);
    assert!(store.truncate(ends[2], Epoch(1)).is_err());
    assert_eq!((store.health.failed.get(), store.max_offset()), (None, ends[4]));
    drop(store);
    assert_eq!(Store::open(config(dir.path())).unwrap().1.max_offset, ends[4]);
}

#[test]
fn a_truncation_vouches_for_no_queue_whose_sync_failed() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Refusing::new("consumequeue");
    let store = master_by_hand(config(dir.path()), disk.clone());
    let ends: Vec<_> = (0..5).map(|_| store.append(&[message("T", 0, "body")]).unwrap().end).collect();
    store.run_task(BackgroundTask::Dispatch);
    disk.on.store(true, Ordering::SeqCst);
    store.run_task(BackgroundTask::Checkpoint);
    disk.on.store(false, Ordering::SeqCst);
    store.close_writes("deposed");
    assert!(store.truncate(ends[3], Epoch(1)).is_err());
    assert_eq!(store.checkpoint.saved().verified.map(|it| it.dispatched), Some(0), "the empty log");
}

/// One bad sector in one queue stops all consumers. The controllers must hear of it, and let another replica lead.
#[test]
fn the_probe_fails_while_a_queue_cannot_be_written() {
    let dir = tempfile::tempdir().unwrap();
    let disk = Arc::new(QueuesAreFull::default());
    let store = master_by_hand(config(dir.path()), disk.clone());
    store.append(&[message("T", 0, "body")]).unwrap();
    for fails in [true, false] {
        disk.0.store(fails, Ordering::SeqCst);
        [BackgroundTask::Dispatch, BackgroundTask::Probe].iter().for_each(|it| store.run_task(*it));
        assert_eq!(store.probe.fails.load(Ordering::SeqCst), fails);
    }
}

/// The last process may have died between the removal of a truncation's intent and the sync of its folder. A power
/// failure would bring the intent back, and the next start would cut what was flushed since.
#[test]
fn a_start_after_a_crash_syncs_the_stores_folder() {
    #[derive(Default)]
    struct Syncs(Mutex<Vec<PathBuf>>);

    impl DiskObserver for Syncs {
        fn before(&self, access: DiskAccess, path: &Path) -> std::io::Result<()> {
            self.0.lock().extend((access == DiskAccess::Sync).then(|| path.to_owned()));
            Ok(())
        }
    }

    let dir = tempfile::tempdir().unwrap();
    let store = master_by_hand(config(dir.path()), Arc::new(Syncs::default()));
    store.append(&[message("T", 0, "body")]).unwrap();
    store.shutdown().unwrap();
    drop(store);
    // A start after a clean stop writes files anew. Its process is killed.
    drop(Store::open_without_threads(config(dir.path()), Arc::new(Syncs::default())).unwrap());
    let disk = Arc::new(Syncs::default());
    let (_store, recovery) = Store::open_without_threads(config(dir.path()), disk.clone()).unwrap();
    assert!(recovery.unclean && !recovery.host_restarted);
    assert!(disk.0.lock().contains(&dir.path().to_owned()), "{:?}", disk.0.lock());
}
