//! Simulated disks: what survives the end of a process, and what survives a loss of power.

use crate::packet::SetId;
use crate::records::{Authors, Entry, QUEUES, Records, Topic, Written, queue_of};
use crate::schedule::Promises;
use crate::storage;
use controller::raft::{Batch, Disk, MemoryDisk, Stored, disk::Durability};
use ha::replica::epochs::EpochHistory;
use ha::replica::role::Promise;
use proto::message::Message;
use proto::{BrokerId, Epoch, Millis, Offset};
use raft::eraftpb::HardState;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;
use store::{
    BackgroundTask, DiskAccess, DiskObserver, GetResult, PutError, Recovery, Store, StoreConfig, StoreError,
    StoreThreads,
};
use tempfile::TempDir;

/// File sizes in bytes. They are small, so that each run has several files.
pub const LOG_FILE: u64 = 64 * 1024;
pub const QUEUE_FILE: u64 = 20 * 1_000;
/// How many of the log's last bytes are read again when a process starts.
pub const READ_ANEW: Offset = 16 * 1024;
/// Time between two probes of a disk. A real broker probes each second, and its disk counts as stalled after two. The
/// probes write files, so here both times are three times as long.
const PROBE_MS: Millis = 3_000;
/// `diskStallTimeoutMills`.
pub const DISK_STALL_MS: Millis = 2 * PROBE_MS;
/// The highest number of messages in one answer to a consumer.
const MOST: usize = 26;

/// Refuses new files of the commit log while the disk is full.
#[derive(Default)]
struct Room(AtomicBool);

impl DiskObserver for Room {
    fn before(&self, access: DiskAccess, _path: &Path) -> io::Result<()> {
        match access {
            DiskAccess::Allocate if self.0.load(Ordering::Relaxed) => Err(rustix::io::Errno::NOSPC.into()),
            _ => Ok(()),
        }
    }
}

/// A broker's store directory: the real store, and the broker's other files. Those are durable as soon as they are
/// written.
#[derive(Default)]
pub struct StoreDisk {
    folder: Option<TempDir>,
    /// Open while a process runs.
    store: Option<StoreThreads>,
    /// When the process last probed the disk, by its own clock.
    probed: Millis,
    is_full: Arc<Room>,
    /// The records of the log. They remain here while the store is closed.
    pub records: Records,
    /// Above this offset the log may have changed since the last check.
    pub unjudged: Offset,
    /// The flushed offset that the store reported last.
    pub flushed: Offset,
    /// Up to here the log is on disk. A new process may know of less: of what the checkpoint says.
    pub on_disk: Offset,
    pub confirm: Offset,
    pub epochs: EpochHistory,
    pub promise: Option<Promise>,
    /// Baton's brokers keep their id in a real file. This is what they have last said.
    pub identity: Identity,
    pub authors: Authors,
    /// The epoch in which the store takes appends.
    writes: Option<Epoch>,
    /// Until this microsecond of true time the disk has no room for a new file.
    pub full_until: u64,
    /// The same for a promise.
    pub refuses_promises_until: u64,
    /// The host has restarted or the store is an older copy, and no registration has reported that yet (S7).
    pub has_unreported_loss: bool,
    /// For a planted bug: the bytes of a cut that was not durable. They return at the next start.
    pub revenant: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Identity {
    #[default]
    Unknown,
    Applying(BrokerId, String),
    Known(BrokerId),
}

/// Changes the store's files as if the host had restarted while the store was open.
fn note_other_boot(root: &Path) {
    let path = root.join("hostBootId");
    // A loss that the store has not reported yet must stay in the file.
    let says_boot = std::fs::read_to_string(&path).is_ok_and(|it| !it.starts_with("unreported"));
    if says_boot {
        std::fs::write(path, "an earlier boot").expect("room for a small file");
    }
}

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir_all(to)?;
    std::fs::read_dir(from)?.try_for_each(|entry| {
        let entry = entry?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() { copy_folder(&from, &to) } else { std::fs::copy(from, to).map(drop) }
    })
}

impl StoreDisk {
    pub fn end(&self) -> Offset {
        self.records.end()
    }

    /// Returns an empty disk. `authors` belongs to the whole set.
    pub fn new(authors: Authors) -> StoreDisk {
        StoreDisk { authors, ..StoreDisk::default() }
    }

    /// Returns an empty disk for the same replica.
    pub fn exchanged(&self) -> StoreDisk {
        StoreDisk::new(self.authors.clone())
    }

    /// Returns a copy of this disk, which no process may have open.
    pub fn backup(&mut self) -> StoreDisk {
        let folder = storage::home();
        copy_folder(self.folder(), folder.path()).expect("room for a copy");
        StoreDisk {
            folder: Some(folder),
            records: self.records.clone(),
            on_disk: self.on_disk,
            epochs: self.epochs.clone(),
            promise: self.promise,
            identity: self.identity.clone(),
            ..self.exchanged()
        }
    }

    /// For a planted bug: takes the id of another disk, if that has one.
    pub fn take_identity(&mut self, of: &mut StoreDisk) {
        if std::fs::copy(of.folder().join("brokerIdentity"), self.folder().join("brokerIdentity")).is_ok() {
            self.identity = of.identity.clone();
        }
    }

    /// Whether the store opens with an empty folder in the place of its commit log. Afterwards the log is back.
    pub fn opens_without_log(&mut self, config: StoreConfig) -> bool {
        let (log, away) = (config.commit_log.clone(), storage::home());
        std::fs::rename(&log, away.path()).and_then(|()| std::fs::create_dir(&log)).expect("the log can be moved");
        let opens = Store::open_without_threads(config, self.is_full.clone()).is_ok();
        std::fs::remove_dir_all(&log).and_then(|()| std::fs::rename(away.path(), &log)).expect("and back");
        opens
    }

    pub fn store(&self) -> &Arc<Store> {
        self.store.as_ref().expect("a process has it open")
    }

    /// Returns the error's text without the folder's name, which differs in each run.
    pub fn told(&self, error: &dyn Display) -> String {
        let folder = self.folder.as_ref().map(|it| it.path().to_string_lossy().into_owned()).unwrap_or_default();
        error.to_string().replace(&*folder, "")
    }

    // ---- processes

    /// Returns the folder, which is `storePathRootDir`.
    pub fn folder(&mut self) -> &Path {
        self.folder.get_or_insert_with(storage::home).path()
    }

    /// Opens the store for a new process. Returns an error if the store refuses.
    pub fn open(&mut self, config: StoreConfig) -> Result<Recovery, String> {
        let (store, recovery) =
            Store::open_without_threads(config, self.is_full.clone()).map_err(|it| self.told(&it))?;
        let revenant = std::mem::take(&mut self.revenant);
        if !revenant.is_empty() {
            let back = store.append_replicated(store.max_offset(), &revenant).and_then(|_| store.seal_tail());
            back.map_err(|it| self.told(&it))?;
        }
        // What has expired can be read no more.
        let unread = (store.max_offset() - READ_ANEW).max(store.min_offset());
        let (known, on_disk) = (self.records.whole_end_below(unread), self.on_disk);
        self.forget_from(known);
        self.on_disk = on_disk.min(store.max_offset());
        (self.store, self.probed, self.writes) = (Some(store), 0, None);
        self.look();
        Ok(recovery)
    }

    /// Ends the process without a clean stop of the store.
    pub fn close(&mut self) {
        self.store = None;
    }

    /// Loses the host's memory. The log then ends somewhere between the flushed and the written bytes, perhaps in the
    /// middle of a message.
    pub fn lose_memory(&mut self, kept_percent: u64) {
        self.has_unreported_loss = true;
        let Some(root) = self.folder.as_ref().map(|it| it.path().to_owned()) else { return };
        let kept = self.on_disk + (self.end() - self.on_disk) * kept_percent as Offset / 100;
        let first = kept - kept % LOG_FILE as Offset;
        for start in (first..self.end()).step_by(LOG_FILE as usize) {
            let from = kept.max(start) - start;
            let path = root.join("commitlog").join(format!("{start:020}"));
            if let Ok(file) = std::fs::OpenOptions::new().write(true).open(path) {
                let zeroes = vec![0; LOG_FILE as usize - from as usize];
                file.write_all_at(&zeroes, from as u64).expect("its blocks are there");
            }
        }
        note_other_boot(&root);
        self.forget_from(kept);
        self.on_disk = kept;
    }

    fn forget_from(&mut self, offset: Offset) {
        self.records.cut(offset);
        (self.unjudged, self.on_disk) = (self.unjudged.min(offset), self.on_disk.min(offset));
    }

    /// Reads the log's new records and offsets from the store.
    pub fn look(&mut self) {
        let Some(store) = &self.store else { return };
        let end = store.max_offset();
        if end != self.records.end() {
            self.records.grow(end, &self.authors, self.writes, |at| store.slice(at, usize::MAX));
        }
        (self.flushed, self.confirm) = (store.flushed_offset(), store.confirm_offset());
        self.on_disk = self.on_disk.max(self.flushed);
    }

    /// Leaves no room until this microsecond of true time.
    pub fn fill(&mut self, promises: Promises, until: u64) {
        self.full_until = until;
        self.refuses_promises_until = if promises == Promises::Refused { until } else { 0 };
    }

    pub fn make_room(&mut self) {
        (self.full_until, self.refuses_promises_until) = (0, 0);
    }

    pub fn set_room(&self, now: u64) {
        self.is_full.0.store(now < self.full_until, Ordering::Relaxed);
    }

    // ---- what processes do

    /// Appends a message without the broker's service. Its body is `more` bytes longer than necessary.
    pub fn append(&mut self, set: SetId, message: u32, more: usize) -> Result<Offset, PutError> {
        let host = ([10, 0, 0, set.0 as u8], 10911).into();
        let message = Message {
            topic: Topic::Read.name().into(),
            queue_id: queue_of(message) as i32,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1,
            born_host: host,
            store_host: host,
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: Written::body(message, more).into(),
            properties: String::new(),
        };
        let appended = self.store().append(&[message])?;
        self.look();
        Ok(appended.end)
    }

    /// Appends bytes that came from a master.
    pub fn copy(&mut self, at: Offset, bytes: &[u8]) -> Result<(), StoreError> {
        let copied = self.store().append_replicated(at, bytes);
        self.look();
        copied.map(drop)
    }

    /// Returns at most `most` bytes from `at` on, and nothing beyond the end of the file.
    pub fn read(&self, at: Offset, most: Offset) -> Vec<u8> {
        self.store().slice(at, most.max(0) as usize).map_or_else(Vec::new, |it| it.to_vec())
    }

    pub fn truncate(&mut self, to: Offset, epoch: Epoch) -> Result<(), StoreError> {
        let cut = self.store().truncate(to, epoch);
        self.forget_from(self.store().max_offset());
        self.look();
        cut.map(drop)
    }

    pub fn start_at(&mut self, offset: Offset) -> Result<(), StoreError> {
        self.store().start_at(offset)?;
        self.unjudged = 0;
        self.records.start_at(offset);
        self.look();
        Ok(())
    }

    /// Cuts the log after its last whole message, and returns its end.
    pub fn seal(&mut self) -> Result<Offset, StoreError> {
        let sealed = self.store().seal_tail();
        self.forget_from(self.store().max_offset());
        self.look();
        sealed
    }

    pub fn open_writes(&mut self, epoch: Epoch) {
        self.look();
        self.store().open_writes(epoch);
        self.writes = Some(epoch);
    }

    pub fn close_writes(&mut self, why: &str) {
        if let Some(it) = &self.store {
            it.close_writes(why);
        }
        self.look();
        self.writes = None;
    }

    pub fn set_confirm(&mut self, offset: Offset) {
        self.store().set_confirm_offset(offset);
        self.look();
    }

    pub fn run_task(&mut self, task: BackgroundTask) {
        self.store().run_task(task);
        self.look();
    }

    /// Probes the disk every [`PROBE_MS`], as the store's thread does.
    pub fn probe(&mut self, now: Millis) {
        if now >= self.probed + PROBE_MS {
            self.probed = now;
            self.store().run_task(BackgroundTask::Probe);
        }
    }

    /// Lets the log's files expire that end at or below this offset: they seem to be written long ago.
    pub fn age_files(&mut self, needed_from: Offset) {
        let Some(begin) = self.store.as_ref().map(|it| it.min_offset()).filter(|it| *it >= 0) else { return };
        let (first, needed_from) = (begin - begin % LOG_FILE as Offset, needed_from.min(self.store().max_offset()));
        for start in (first..).step_by(LOG_FILE as usize).take_while(|it| it + LOG_FILE as Offset <= needed_from) {
            let path = self.folder().join("commitlog").join(format!("{start:020}"));
            let file = std::fs::OpenOptions::new().write(true).open(path);
            file.and_then(|it| it.set_modified(SystemTime::UNIX_EPOCH)).expect("the log has the file");
        }
    }

    /// Undoes [`StoreDisk::age_files`] for all files.
    pub fn renew_files(&mut self) {
        let files = std::fs::read_dir(self.folder().join("commitlog")).into_iter().flatten().flatten();
        for file in files.filter_map(|it| File::options().write(true).open(it.path()).ok()) {
            file.set_modified(SystemTime::now()).expect("the file is ours");
        }
    }

    // ---- damage

    fn log_file_with(&mut self, at: Offset) -> io::Result<File> {
        let path = self.folder().join("commitlog").join(format!("{:020}", at - at % LOG_FILE as Offset));
        File::options().read(true).write(true).open(path)
    }

    /// Returns a byte of the log as the disk has it, unless its file is gone.
    pub fn byte_at(&mut self, at: Offset) -> Option<u8> {
        let mut byte = [0];
        self.log_file_with(at).and_then(|file| file.read_exact_at(&mut byte, at as u64 % LOG_FILE)).ok()?;
        Some(byte[0])
    }

    pub fn overwrite(&mut self, at: Offset, byte: u8) {
        if let Ok(file) = self.log_file_with(at) {
            file.write_all_at(&[byte], at as u64 % LOG_FILE).expect("its blocks are there");
        }
    }

    /// Makes a whole pass, as the broker's scrubber does in steps.
    pub fn scrub(&self) {
        self.store().begin_scrub();
        while self.store().scrub(Offset::MAX, LOG_FILE as usize).is_some() {}
    }

    // ---- readers

    /// Returns the end of a queue of [`Topic::Read`] as consumers see it.
    pub fn queue_end(&self, queue: usize) -> i64 {
        self.store().queue_bounds(Topic::Read.name(), queue as i32).map_or(0, |it| it.1)
    }

    pub fn get(&self, queue: usize, at: i64) -> GetResult {
        self.store().get(Topic::Read.name(), queue as i32, at, MOST, usize::MAX, &|_| true)
    }

    /// Returns the offset of the first byte in the log.
    pub fn begin(&self) -> Offset {
        self.store.as_ref().map_or(0, |it| it.min_offset().max(0))
    }

    /// Returns the messages that consumers see in a topic, each with its offset in the log.
    pub fn shown(&self, topic: Topic) -> BTreeMap<u32, Offset> {
        let Some(store) = &self.store else { return BTreeMap::new() };
        let mut shown = BTreeMap::new();
        for queue in 0..QUEUES as i32 {
            let (mut at, end) = store.queue_bounds(topic.name(), queue).unwrap_or_default();
            while at < end {
                let entries = store.entries(topic.name(), queue, at, end - at).unwrap_or_default();
                let offsets = entries.iter().filter(|it| !it.is_pre_blank()).map(|it| it.offset);
                shown.extend(offsets.filter_map(|it| Some((self.records.at(it)?.message()?, it))));
                at += entries.len().max(1) as i64;
            }
        }
        shown
    }

    /// Decodes the messages that a consumer receives.
    pub fn entries(&self, body: &[u8]) -> Vec<Entry> {
        Entry::all_of(body, &self.authors)
    }

    /// Returns the number of confirmed bytes that are not in the queue yet.
    pub fn dispatch_behind(&self) -> i64 {
        self.store().dispatch_behind()
    }

    /// For a planted bug: shows consumers messages that are not confirmed.
    pub fn show_all(&mut self) {
        let confirmed = self.store().confirm_offset();
        self.store().set_confirm_offset(Offset::MAX);
        self.store().run_task(BackgroundTask::Dispatch);
        self.store().set_confirm_offset(confirmed);
    }
}

#[derive(Default)]
struct Inner {
    disk: MemoryDisk,
    /// A commit index that was written without a sync. A loss of power takes it.
    lazy: Option<HardState>,
    /// For a planted bug: the last entry is not durable.
    forgetful: bool,
}

/// A controller's directory. Its processes use it one after the other.
#[derive(Clone)]
pub struct RaftDisk(Arc<Mutex<Inner>>);

impl RaftDisk {
    pub fn new(voters: &[u64], forgetful: bool) -> RaftDisk {
        let disk = MemoryDisk::new(voters);
        RaftDisk(Arc::new(Mutex::new(Inner { disk, forgetful, ..Default::default() })))
    }

    fn with<T>(&self, work: impl FnOnce(&mut Inner) -> T) -> T {
        work(&mut self.0.lock().expect("one thread"))
    }

    pub fn lose_memory(&self) {
        self.with(|it| it.lazy = None);
    }

    /// Returns the directory with which the controller of this Raft id first introduced itself.
    pub fn directory_of(&self, raft_id: u64) -> Option<u64> {
        self.with(|it| it.disk.load().ok()?.directories.get(&raft_id).copied())
    }
}

impl Disk for RaftDisk {
    fn load(&mut self) -> anyhow::Result<Stored> {
        self.with(|it| {
            let hard_state = it.lazy.take();
            it.disk.write(&Batch { hard_state: hard_state.as_ref(), ..Default::default() })?;
            let mut stored = it.disk.load()?;
            if it.forgetful {
                let gone = stored.entries.pop();
                let last = gone.map_or(u64::MAX, |it| it.index - 1);
                stored.hard_state.commit = stored.hard_state.commit.min(last);
            }
            Ok(stored)
        })
    }

    fn write(&mut self, batch: &Batch<'_>) -> anyhow::Result<()> {
        self.with(|it| {
            if batch.durability == Durability::Lazy {
                it.lazy = batch.hard_state.cloned();
                return Ok(());
            }
            if batch.hard_state.is_some() {
                it.lazy = None;
            }
            it.disk.write(batch)
        })
    }
}
