//! The message store: commit log, consume queues and checkpoint, byte for byte as RocketMQ has them on disk.
//!
//! Begin with `append`, then read `recovery`. One writer at a time appends, under the append lock. Any number of
//! readers use the mapped files. Replication may read everything below [`Store::max_offset`]. Consumers see only
//! dispatched messages, and nothing above [`Store::confirm_offset`] is dispatched (S3).

mod allocator;
mod append;
mod blank;
mod bus_error;
mod checkpoint;
mod commit_log;
mod consume_queue;
mod damage;
mod delay_levels;
mod disk_reader;
mod dispatch;
pub mod dledger;
mod durable;
mod file_system;
mod filler;
mod flush;
mod format1;
mod host_boot;
mod index;
mod kept_tail;
mod lock_file;
mod log_end;
mod log_folder;
mod mapped_file;
mod open_files;
mod queue_table;
mod queues_at_stop;
mod read;
mod readable;
mod recovery;
mod retention;
mod scan;
mod shared;
mod topic_limits;
mod topics;
mod truncate;
mod wake;

pub use damage::{Damage, DamageCounts, DamageKind, RepairResult, SkipResult};
pub use delay_levels::DelayLevels;
pub use durable::{DiskAccess, DiskObserver};
pub use index::{FoundByKey, IndexSize};
pub use log_folder::FOLDER as OWN_FOLDER;
pub use queue_table::LOST_AND_FOUND;

use durable::{Disk, NoObserver};
use mapped_file::MappedFile;
use parking_lot::Mutex;
use proto::message::Message;
use proto::queue_entry::QueueEntry;
use proto::{Epoch, Offset};
use shared::Shared;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::watch;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushDiskType {
    AsyncFlush,
    SyncFlush,
}

/// What tells the age of a commit log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AgeOf {
    /// When the file was last written.
    File,
    /// Likewise, and a file that is missing has expired. Only an operator knows that it is not just being moved.
    FileUnlessMissing,
    /// When its messages were stored, if that is earlier. A new replica has only just written what it copied.
    Messages,
}

/// The settings of a store. The broker fills them from its configuration.
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// `storePathRootDir`
    pub root: PathBuf,
    /// `storePathCommitLog`
    pub commit_log: PathBuf,
    /// `mappedFileSizeCommitLog`, bytes (default 1 GiB)
    pub commit_log_file_size: u64,
    /// `mappedFileSizeConsumeQueue`, bytes, rounded up to a multiple of 20 (default 6,000,000)
    pub consume_queue_file_size: u64,
    pub flush: FlushDiskType,
    /// `fileReservedTime`, hours (default 72)
    pub file_reserved_hours: u64,
    /// `messageDelayLevel`. It determines the due times in the queue entries of the delay topic.
    pub delay_levels: DelayLevels,
    /// The size of new index files. `None` if messages are not found by their keys (`messageIndexEnable`).
    pub index: Option<IndexSize>,
    /// `enableLmq` and `enableMultiDispatch`: whether new messages also appear in the light queues that they name.
    pub light_queues: bool,
    /// Whether the broker is in controller mode. Dispatch and recovery then go only as far as the confirm offset that
    /// replication sets. Otherwise everything in the log counts as confirmed.
    pub replicated: bool,
    /// Whether another broker has what this log lacks: in controller mode, and on a slave with a fixed role.
    pub has_master: bool,
    /// Whether the replica has an id from the controllers. If its store is new, it has then lost an earlier one (S7).
    pub has_id: bool,
}

/// What recovery found, for the broker's log and for the controllers (S7, S12).
#[derive(Clone, Debug, Default)]
pub struct Recovery {
    /// The previous process did not shut down cleanly: its abort file was there.
    pub unclean: bool,
    /// The host has restarted after an unclean end, so unflushed data is gone. If only the process dies, the page cache
    /// keeps that data.
    pub host_restarted: bool,
    /// The host has restarted, and the previous process had acknowledged messages before it flushed them. Or
    /// recovery has cut intact records behind damage, which may have been acknowledged after the last checkpoint. Or
    /// the checkpoint is lost, so that nothing tells how long the log was.
    pub lost_unflushed: bool,
    /// Data that was on disk or confirmed is missing from the log: the disk has lost or changed it, or an operator has
    /// accepted another log.
    pub lost_flushed: bool,
    /// What recovery cut from the log's end, because it was no intact record. One text for each cut.
    pub cut: Vec<String>,
    /// The log's end after recovery.
    pub max_offset: Offset,
}

impl Recovery {
    /// Whether messages that this replica has acknowledged may be lost (S7). With synchronous flush such messages are
    /// on disk. They survive a restart of the host, but not a loss of the disk.
    pub fn lost_acknowledged(&self) -> bool {
        self.lost_flushed || self.lost_unflushed
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    // `r#` keeps the cause out of the chain of errors. A program would print it twice.
    #[error("{path}: {what}: {source}")]
    Io { path: String, what: &'static str, r#source: std::io::Error },
    /// A file, or the whole store, cannot be used. The text says why, and what to do about a file.
    #[error("{0}")]
    Unusable(String),
    #[error("replicated bytes at {got}, log ends at {want}")]
    NotContiguous { got: Offset, want: Offset },
}

/// Why a message was not appended. Nothing was written.
#[derive(Debug, thiserror::Error)]
pub enum PutError {
    /// This replica is not the master, not at the requested epoch, or shutting down. Another replica may take the
    /// message.
    #[error("store is not writable: {0}")]
    Closed(String),
    /// The disk has failed. The store may take no appends until a restart.
    #[error("store is not writable: {0}")]
    NotWritable(String),
    /// The disk has no room for the next log file, or for sends. Appends succeed again once it has.
    #[error("disk full: {0}")]
    DiskFull(String),
    /// The messages break a rule, for example a limit of their size.
    #[error("message illegal: {0}")]
    Illegal(String),
}

/// Where a message or a batch is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The epoch under which it was appended.
    pub epoch: Epoch,
    /// Physical offset of each record, in order.
    pub offsets: Vec<Offset>,
    /// The log's end after the last record. The messages may be acknowledged when everything below it is confirmed.
    pub end: Offset,
    /// Queue offset of the first record.
    pub queue_offset: i64,
    /// When the records were stored, in milliseconds since 1970.
    pub store_timestamp: i64,
}

/// Bytes of the log in a mapped file. The file stays mapped while the slice exists.
#[derive(Clone)]
pub struct LogSlice {
    file: Arc<MappedFile>,
    at: usize,
    len: usize,
}

impl LogSlice {
    /// Hands the file's pages to the socket with `sendfile`, except for the first `skip` bytes. Returns how many bytes
    /// the socket has taken. Fails if the socket does, or if this system or file system has no `sendfile`.
    ///
    /// The socket reads the pages after this call has returned. So the bytes must not be cut or written later.
    pub fn send_to(&self, socket: impl AsFd, skip: usize) -> std::io::Result<usize> {
        self.file.send_to(socket.as_fd(), self.at + skip.min(self.len)..self.at + self.len)
    }
}

impl std::ops::Deref for LogSlice {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        self.file.bytes(self.at..self.at + self.len)
    }
}

impl AsRef<[u8]> for LogSlice {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// RocketMQ's `GetMessageStatus`. The remark of a pull answer has the same names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GetStatus {
    Found,
    NoMatchedMessage,
    MessageWasRemoving,
    OffsetFoundNull,
    OffsetOverflowBadly,
    OffsetOverflowOne,
    OffsetTooSmall,
    NoMatchedLogicQueue,
    NoMessageInQueue,
}

/// Result of reading a queue.
pub struct GetResult {
    pub status: GetStatus,
    pub next_begin_offset: i64,
    pub min_offset: i64,
    pub max_offset: i64,
    /// One slice per message, in queue order.
    pub messages: Vec<LogSlice>,
    /// The place of each of these messages in the queue. No checksum covers the one that a record names itself.
    pub offsets: Vec<i64>,
    /// Store time of the last message read, in milliseconds since 1970.
    pub last_store_timestamp: i64,
}

/// Chooses the messages that a read returns.
pub trait MessageFilter {
    /// Whether messages with this tags code may be wanted. The records of others are not read.
    fn wants_tags(&self, tags_code: i64) -> bool;

    /// Decides about a record. Adds to `examined` about how many bytes it has looked at: a read that finds little ends
    /// when this has become too much.
    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool;
}

/// Chooses messages by their tags code alone.
struct ByTags<'a>(&'a dyn Fn(i64) -> bool);

impl MessageFilter for ByTags<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        (self.0)(tags_code)
    }

    fn wants_record(&self, _: &[u8], _: &mut usize) -> bool {
        true
    }
}

/// A queue that has grown since the last [`Store::dispatched`] call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grown {
    pub topic: Arc<str>,
    pub queue_id: i32,
    pub max_offset: i64,
}

/// The end of a queue: the queue offset that its next message gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueEnd {
    pub topic: String,
    pub queue_id: i32,
    pub end: i64,
}

/// A tail that truncation cut and kept: the folder `truncated/<epoch>-<from>-<to>` (S9).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TruncatedTail {
    pub path: PathBuf,
    pub epoch: Epoch,
    pub from: Offset,
    pub to: Offset,
}

impl TruncatedTail {
    pub fn bytes(&self) -> u64 {
        self.to.saturating_sub(self.from).max(0) as u64
    }
}

/// What becomes of the newest [`TruncatedTail`] if it alone has too many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NewestTail {
    Stays,
    Goes,
}

/// The loop of one of the store's threads. It runs until the store stops.
type ThreadLoop = fn(&Shared);

/// The work of the store's threads. A store without threads runs it through [`Store::run_task`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackgroundTask {
    /// Adds everything that is confirmed to the consume queues.
    Dispatch,
    Flush,
    Checkpoint,
    /// Creates the next commit log file if one was requested.
    Allocate,
    Probe,
    /// Adds the keys of everything that is dispatched to the index.
    Index,
}

/// An open message store. Its folders are locked against other processes.
pub struct Store {
    shared: Arc<Shared>,
    threads: Mutex<Vec<std::thread::JoinHandle<()>>>,
}

impl Store {
    /// Opens and recovers a store, and starts its threads. The store takes no appends before [`Store::open_writes`].
    /// Fails if another process uses its folders, or if a file cannot be used.
    pub fn open(config: StoreConfig) -> Result<(Arc<Store>, Recovery), StoreError> {
        let (store, recovery) = Store::open_without_threads(config, Arc::new(NoObserver))?;
        store.start_threads()?;
        Ok((Arc::new(store), recovery))
    }

    /// Like [`Store::open`], but without threads, for the simulation: each task runs only when the caller starts it
    /// with [`Store::run_task`]. `watch` observes every disk access.
    pub fn open_without_threads(
        config: StoreConfig,
        watch: Arc<dyn DiskObserver>,
    ) -> Result<(Store, Recovery), StoreError> {
        let (shared, recovery) = Shared::open(config, Disk(watch))?;
        Ok((Store { shared: Arc::new(shared), threads: Mutex::default() }, recovery))
    }

    /// Runs one round of a background task.
    pub fn run_task(&self, task: BackgroundTask) {
        self.shared.run_task(task);
    }

    // ---- master

    /// Cuts the log after its last whole record, and derives the next queue offsets from the log. Returns the log's
    /// end, where a new epoch starts. Fails while the store takes appends, and if the log is damaged.
    pub fn seal_tail(&self) -> Result<Offset, StoreError> {
        self.shared.seal_tail()
    }

    /// Accepts appends from now on, under `epoch`. If the log is damaged, the store fails instead.
    pub fn open_writes(&self, epoch: Epoch) {
        self.shared.open_writes(epoch)
    }

    /// Refuses appends from now on. When this returns, no append is under way, and none succeeds until
    /// [`Store::open_writes`] (S2, S10). `why` is the reason in their errors.
    pub fn close_writes(&self, why: &str) {
        self.shared.close_writes(why)
    }

    /// Appends messages one after another, all in one file. Each gets the next offset of its queue. The caller has
    /// checked topics and queues. This waits neither for the flush nor for other replicas.
    pub fn append(&self, messages: &[Message]) -> Result<Appended, PutError> {
        self.shared.append(messages, None)
    }

    /// Like [`Store::append`], but fails with [`PutError::Closed`] if the store does not take appends of `epoch`.
    pub fn append_at(&self, epoch: Epoch, messages: &[Message]) -> Result<Appended, PutError> {
        self.shared.append(messages, Some(epoch))
    }

    // ---- slave

    /// Appends raw bytes from the master at `offset`, which must be the log's end. Records may be split anywhere.
    /// Returns the new end.
    pub fn append_replicated(&self, offset: Offset, bytes: &[u8]) -> Result<Offset, StoreError> {
        self.shared.append_replicated(offset, bytes)
    }

    /// Starts an empty log at `offset`, for a new replica whose master no longer has the log's beginning. Fails if the
    /// log has bytes.
    pub fn start_at(&self, offset: Offset) -> Result<(), StoreError> {
        self.shared.start_at(offset)
    }

    /// Cuts the log at `to` in one crash-safe step (S9). The consume queues and all positions follow. Returns where the
    /// cut tail is kept, a folder whose name contains `epoch`, or `None` if there was nothing to cut. The cut is
    /// durable when this returns.
    pub fn truncate(&self, to: Offset, epoch: Epoch) -> Result<Option<TruncatedTail>, StoreError> {
        self.shared.truncate(to, epoch, truncate::StopAfter::Never)
    }

    // ---- positions

    pub fn max_offset(&self) -> Offset {
        self.shared.log.max()
    }

    /// Bytes of each file of the commit log.
    pub fn log_file_size(&self) -> u64 {
        self.shared.config.commit_log_file_size
    }

    /// The offset of the log's first byte, or −1 if the log has no file.
    pub fn min_offset(&self) -> Offset {
        self.shared.log.min()
    }

    pub fn flushed_offset(&self) -> Offset {
        self.shared.log.flushed()
    }

    pub fn confirm_offset(&self) -> Offset {
        self.shared.confirm_offset()
    }

    /// Sets the confirm offset, at most to the log's end. Only replication calls this. A lower offset hides nothing
    /// that is already dispatched.
    pub fn set_confirm_offset(&self, offset: Offset) {
        self.shared.set_confirm_offset(offset)
    }

    /// Receives the log's end whenever it changes.
    pub fn watch_max(&self) -> watch::Receiver<Offset> {
        self.shared.log.max_watch.subscribe()
    }

    pub fn watch_flushed(&self) -> watch::Receiver<Offset> {
        self.shared.log.flushed_watch.subscribe()
    }

    /// Flushes now, and returns when everything below `end` is on disk. Fails if the disk has failed, the store stops,
    /// or the log ends before `end`.
    pub async fn wait_flushed(&self, end: Offset) -> Result<(), StoreError> {
        self.shared.wait_flushed(end).await
    }

    /// Whether the disk has failed, so that the store takes no appends and flushes nothing until a restart.
    pub fn has_failed(&self) -> bool {
        self.shared.failed.get().is_some()
    }

    /// Whether the disk or its quota has no room for the commit log file that an append needs.
    pub fn lacks_room(&self) -> bool {
        use std::sync::atomic::Ordering::Acquire;
        self.shared.refused_append.load(Acquire) > 0 && self.shared.was_refused_for_room.load(Acquire)
    }

    /// When [`Store::seal_tail`] has last read a message, in monotonic milliseconds. It reads all that are in no queue
    /// yet, which takes minutes for a large log without queues.
    pub fn tail_read_at(&self) -> u64 {
        self.shared.counted_ms.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Milliseconds since a small write to the store's disk last succeeded (S14). `u64::MAX` after a failure that lasts
    /// until a restart.
    pub fn disk_probe_age_ms(&self) -> u64 {
        self.shared.probe_age_ms()
    }

    /// Like [`Store::disk_probe_age_ms`], but a message that the disk has lost does not count. A replica that lacks one
    /// can still become the master.
    pub fn disk_write_age_ms(&self) -> u64 {
        self.shared.write_age_ms()
    }

    // ---- reading

    /// Up to `max_len` bytes from `offset`, within one file. `None` at the log's end or outside the log. If the disk
    /// cannot read these bytes, access to them ends the process. [`Store::read_log`] checks that.
    pub fn slice(&self, offset: Offset, max_len: usize) -> Option<LogSlice> {
        self.shared.log.slice(offset, max_len)
    }

    /// Whether the log has these bytes at `offset`. Fails until what the disk has lost or changed there is repaired.
    pub fn holds(&self, offset: Offset, bytes: &[u8]) -> Result<bool, StoreError> {
        self.shared.holds(offset, bytes)
    }

    /// Like [`Store::slice`], but fails if the disk cannot read the bytes. If they are not repaired within seconds,
    /// this replica reports its disk to the controllers as failed.
    pub fn read_log(&self, offset: Offset, max_len: usize) -> Result<Option<LogSlice>, StoreError> {
        self.shared.read_log(offset, max_len)
    }

    /// Reads old bytes into memory before a slave copies them, and compares the checksums of their messages. Fails
    /// until what is damaged there is repaired. `next` is 0 at first, and then what the last call has returned.
    pub fn check_for_slave(&self, next: Offset, from: Offset, size: usize) -> Result<Offset, StoreError> {
        self.shared.check_for_slave(next, from, size)
    }

    /// Whether the log's bytes at `offset` may have to be read from the disk, which may take long.
    pub fn may_be_on_disk_only(&self, offset: Offset) -> bool {
        self.shared.may_be_on_disk_only(offset)
    }

    /// The record at a physical offset, or `None` if there is none. Fails if the disk cannot read it.
    pub fn record_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        self.shared.record_at(offset)
    }

    /// Like [`Store::record_at`], for an offset that a client names: `None` unless a message of a queue begins there.
    pub fn message_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        self.shared.message_at(offset)
    }

    /// Like [`Store::record_at`], for a message that is stored again: `None` only where the log has no bytes. Fails
    /// if the disk has changed the message, until it is repaired.
    pub fn intact_record_at(&self, offset: Offset) -> Result<Option<LogSlice>, StoreError> {
        self.shared.intact_record_at(offset)
    }

    /// Like [`Store::intact_record_at`], for the message of a queue's entry. `place` is its topic, queue and queue
    /// offset. If the disk has changed the entry, this searches the log. `None` for a blank slot.
    pub fn waiting_record(&self, place: (&str, i32, i64), entry: &QueueEntry) -> Result<Option<LogSlice>, StoreError> {
        self.shared.waiting_record(place, entry)
    }

    /// Reads up to `max_messages` messages or `max_bytes` bytes (at least one message) whose tags code passes `wanted`.
    pub fn get(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        max_messages: usize,
        max_bytes: usize,
        wanted: &dyn Fn(i64) -> bool,
    ) -> GetResult {
        self.get_filtered(topic, queue_id, offset, max_messages, max_bytes, &ByTags(wanted))
    }

    /// Like [`Store::get`], for messages that `filter` wants. It may end before the queue does and return no message.
    /// The next read then continues at `next_begin_offset`.
    pub fn get_filtered(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
        max_messages: usize,
        max_bytes: usize,
        filter: &dyn MessageFilter,
    ) -> GetResult {
        self.shared.get(topic, queue_id, offset, max_messages, max_bytes, filter)
    }

    /// The newest messages of a topic that have this unique key, or this word in KEYS. At most `max_messages` and
    /// `max_bytes`, but at least one. `times` are store times in milliseconds since 1970. It waits briefly for the
    /// keys of new messages. Fails if the disk cannot read the index or a message.
    pub fn query(
        &self,
        topic: &str,
        key: &str,
        max_messages: usize,
        max_bytes: usize,
        times: std::ops::RangeInclusive<i64>,
    ) -> Result<FoundByKey, StoreError> {
        self.shared.query(topic, key, max_messages, max_bytes, times)
    }

    /// Up to `count` entries of a queue from `offset` on, within one file. Empty beyond what consumers see. Fails if
    /// the disk cannot read them.
    pub fn entries(&self, topic: &str, queue_id: i32, offset: i64, count: i64) -> Result<Vec<QueueEntry>, StoreError> {
        self.shared.entries(topic, queue_id, offset, count)
    }

    /// The first and the next queue offset that consumers see. `None` if the queue does not exist.
    pub fn queue_bounds(&self, topic: &str, queue_id: i32) -> Option<(i64, i64)> {
        self.shared.queue_bounds(topic, queue_id)
    }

    /// The queues of a topic that have messages, also those that its settings no longer have.
    pub fn queues_with_messages(&self, topic: &str) -> Vec<i32> {
        self.shared.queues.with_messages(topic)
    }

    /// How many topics with messages have a name that begins with `prefix`.
    pub fn count_topics(&self, prefix: &str) -> usize {
        self.shared.queues.count(prefix)
    }

    /// The queue offset with which a queue has begun. It is not 0 if the topic was deleted and created again.
    pub fn queue_begin(&self, topic: &str, queue_id: i32) -> i64 {
        self.shared.topics.get().queue_begin(topic, queue_id)
    }

    /// The smallest queue offset whose store time is at least `timestamp`, in milliseconds since 1970 (RocketMQ's
    /// `LOWER`).
    pub fn offset_by_time(&self, topic: &str, queue_id: i32, timestamp: i64) -> i64 {
        self.shared.offset_by_time(topic, queue_id, timestamp)
    }

    /// Store time of the message at a queue offset, in milliseconds since 1970. `None` if the message is not there.
    pub fn store_time(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        self.shared.store_time(topic, queue_id, offset)
    }

    /// Every queue that exists, as (topic, queue id).
    pub fn queues(&self) -> Vec<(Arc<str>, i32)> {
        self.shared.queues.all().iter().map(|queue| (queue.topic.clone(), queue.id)).collect()
    }

    /// Waits until at least one queue has grown, then returns all that have since the last call. Only one task may call
    /// this: long polling does.
    pub async fn dispatched(&self) -> Vec<Grown> {
        self.shared.take_grown().await
    }

    /// Calls `each` for the records from `from`, where one must begin, to `to`. Returns how far it came. That is less
    /// than `to` if it found something other than a whole record.
    pub fn walk(&self, from: Offset, to: Offset, each: &mut dyn FnMut(&proto::message::Record<'_>)) -> Offset {
        self.shared.walk(from, to, each)
    }

    /// The consume queues have everything below this offset. It is the beginning of a record, and not above the confirm
    /// offset.
    pub fn dispatched_offset(&self) -> Offset {
        self.shared.dispatched_offset()
    }

    /// Bytes that are confirmed but not dispatched yet.
    pub fn dispatch_behind(&self) -> i64 {
        (self.shared.dispatch_limit() - self.shared.dispatched_offset()).max(0)
    }

    /// The queue offset that each queue's next message would get on this replica.
    pub fn queue_ends(&self) -> Vec<QueueEnd> {
        self.shared.queue_ends()
    }

    /// The queue offsets with which the queues of deleted topics go on.
    pub fn ends_at_deletion(&self) -> Vec<QueueEnd> {
        self.shared.ends_at_deletion()
    }

    /// [`Store::queue_begin`] of the queues that have begun anew, and of which nothing has expired since.
    pub fn queue_begins(&self) -> Vec<QueueEnd> {
        self.shared.queue_begins()
    }

    /// Takes over a master's [`Store::queue_begins`]. This log may begin too late to show them.
    pub fn keep_queue_begins(&self, begins: Vec<QueueEnd>) -> Result<(), StoreError> {
        self.shared.keep_queue_begins(begins)
    }

    /// Like [`Store::raise_queue_ends`], for some of the queues.
    pub fn keep_queue_ends(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
        self.shared.keep_queue_ends(ends)
    }

    /// Sets the lowest queue offsets that this replica gives to new messages when it is master. Consumers have read up
    /// to these offsets on another replica, so no new message may get a lower one.
    ///
    /// This never lowers an offset. Messages that a master has numbered lower are read as before. Until there are any,
    /// a queue without entries begins and ends at `end`. The change is durable when this returns.
    pub fn raise_queue_ends(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
        self.shared.raise_queue_ends(ends)
    }

    /// Deletes a topic: its queues, and all its messages that are in the log now. Later messages belong to a new topic
    /// of the same name. Its queues continue the old queue offsets, because consumers that still run know only these.
    pub fn delete_topic(&self, topic: &str) -> Result<(), StoreError> {
        self.shared.delete_topic(topic, None, None)
    }

    /// Like [`Store::delete_topic`], but fails if the store does not take appends of `epoch`. Another master may have
    /// made the topic anew since, and this log may have its messages. Messages from `below` on stay.
    pub fn delete_topic_at(&self, epoch: Epoch, topic: &str, below: Option<Offset>) -> Result<(), StoreError> {
        self.shared.delete_topic(topic, below, Some(epoch))
    }

    /// Like [`Store::delete_topic`], for a slave, which hears of the deletion later. `below` is where the master's log
    /// ended at the deletion. Messages after it stay.
    pub fn delete_topic_below(&self, topic: &str, below: Offset) -> Result<(), StoreError> {
        self.shared.delete_topic(topic, Some(below), None)
    }

    /// The deleted topics, each with the offset for [`Store::delete_topic_below`]. Slaves and new replicas need them.
    pub fn deleted_topics(&self) -> Vec<(String, Offset)> {
        self.shared.topics.get().deleted().collect()
    }

    /// Where the log ended when the topic was deleted; 0 if it never was.
    pub fn deleted_below(&self, topic: &str) -> Offset {
        self.shared.topics.get().deleted_below(topic)
    }

    /// Forgets the queue offsets of deleted topics that are not used any more, once their messages have left the log. A
    /// new topic of such a name begins with 0. Returns how many topics were forgotten.
    ///
    /// Unused light queues go only if there are more than `light_queues`. They expire without an operator, and their
    /// consumers may keep their offsets themselves.
    pub fn forget_topics(&self, is_used: &dyn Fn(&str) -> bool, light_queues: usize) -> Result<usize, StoreError> {
        self.shared.forget_topics(is_used, light_queues)
    }

    /// The queue offset at which a consumer continues if its own is beyond the queue's end: that end, or the first
    /// message if the queue was numbered anew.
    pub fn corrected(&self, topic: &str, queue_id: i32) -> i64 {
        self.shared.corrected(topic, queue_id)
    }

    /// Changes how long log files are kept from now on (`fileReservedTime`).
    pub fn set_reserved_hours(&self, hours: u64) {
        self.shared.reserved_hours.store(hours, Ordering::Relaxed);
    }

    /// Deletes expired files and returns how many. The broker calls this every `cleanResourceInterval`. `now_ms` is in
    /// milliseconds since 1970.
    pub fn clean_expired(&self, now_ms: i64) -> Result<usize, StoreError> {
        self.clean_expired_before(now_ms, Offset::MAX, AgeOf::File)
    }

    /// Like [`Store::clean_expired`], but keeps the log from `keep_from` on, because a slave still has to copy it.
    pub fn clean_expired_before(&self, now_ms: i64, keep_from: Offset, age: AgeOf) -> Result<usize, StoreError> {
        self.shared.clean_expired(now_ms, keep_from, age)
    }

    /// Call this when the controllers know of the losses in [`Recovery`]. Until then every start reports them again.
    pub fn losses_reported(&self) -> Result<(), StoreError> {
        self.shared.losses_reported()
    }

    /// Call this before acknowledged bytes below `end` are cut (S7). The next start then reports a loss. Fails if the
    /// disk takes no note of it.
    pub fn note_loss(&self, end: Offset) -> Result<(), StoreError> {
        self.shared.note_loss(end)
    }

    /// Takes the note of [`Store::note_loss`] back if the log is that long again. Call this after copying bytes.
    pub fn forget_copied_loss(&self) -> Result<(), StoreError> {
        self.shared.forget_copied_loss()
    }

    /// Whether the log ends before what [`Store::note_loss`] was told.
    pub fn lacks_lost_bytes(&self) -> bool {
        self.shared.lacks_lost_bytes()
    }

    /// Stops the store: flushes everything, writes the checkpoint, and removes the abort file. After an error the next
    /// start recovers as after a crash.
    pub fn shutdown(&self) -> Result<(), StoreError> {
        self.close_writes("store is shut down");
        let closed = self.shared.close();
        self.stop_threads();
        closed.and_then(|()| self.shared.release())
    }

    fn start_threads(&self) -> Result<(), StoreError> {
        let loops: [(&str, ThreadLoop); 6] = [
            ("store-dispatch", Shared::run_dispatch),
            ("store-flush", Shared::run_flush),
            ("store-check", Shared::run_checkpoint),
            ("store-allocate", Shared::run_allocator),
            ("store-probe", Shared::run_probe),
            ("store-index", Shared::run_index),
        ];
        for (name, run) in loops {
            let shared = self.shared.clone();
            let thread =
                std::thread::Builder::new().name(name.into()).spawn(move || run(&shared)).map_err(|source| {
                    StoreError::Io {
                        path: self.shared.config.root.display().to_string(),
                        what: "start a store thread",
                        source,
                    }
                })?;
            self.threads.lock().push(thread);
        }
        Ok(())
    }

    fn stop_threads(&self) {
        self.shared.stop();
        for thread in self.threads.lock().drain(..) {
            // A thread that has panicked has reported that already.
            let _ = thread.join();
        }
    }
}

impl Drop for Store {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

#[cfg(test)]
mod tests;
