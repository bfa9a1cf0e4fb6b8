//! The message store: commit log, consume queues and checkpoint, byte for byte as RocketMQ has them on disk.
//!
//! Begin with `log/append`, then read `recovery`. One writer at a time appends, under the append lock. Any number of
//! readers use the mapped files. Replication may read everything below [`Store::max_offset`]. Consumers see only
//! dispatched messages, and nothing above [`Store::confirm_offset`] is dispatched (S3).
//!
//! - `log` appends, flushes, cuts and expires the commit log. `log/damage` repairs what the disk has lost or changed,
//!   `log/checksummed` says where each byte can be verified, and `log/scrub` does so before anybody reads them.
//! - `queues` builds the consume queues from the log, reads them, and deletes topics.
//! - `index` finds messages by their keys.
//! - `recent` finds the first copy of a repeated send.
//! - `recovery` finds the log's end at a start. `recovery/provenance` decides first whose log it is, and what may be
//!   lost.
//! - `disk` reports every disk access to an observer. The simulation uses it to crash the store at any access.
//! - `sync` has the locks and positions that threads share, so that tests can try the orders of their steps.
//! - `dledger` carries the messages of RocketMQ's DLedger over, and `migrate` reads stores of earlier formats.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

mod disk;
pub mod dledger;
mod index;
mod log;
mod migrate;
mod queues;
mod recent;
mod recovery;
mod store;
mod sync;
mod wake;

pub use disk::{DiskAccess, DiskObserver};
pub use index::{FoundByKey, IndexSize, keys};
pub use log::damage::{Damage, DamageCounts, DamageKind, RepairResult, SkipResult};
pub use log::sync_times::SyncTimes;
pub use queues::LOST_AND_FOUND;
pub use queues::delay_levels::DelayLevels;
pub use queues::read::ByTags;
pub use recent::{Fingerprint, RecentMessages};
pub use recovery::log_folder::FOLDER as OWN_FOLDER;
pub use store::Store;

use disk::{At, Disk, NoObserver};
use log::mapped_file::MappedFile;
use proto::{Epoch, Offset};
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::sync::Arc;
use sync::Mutex;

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
    /// replication sets. Otherwise everything in the log counts as confirmed, on a master with synchronous flush once
    /// it is on disk.
    pub replicated: bool,
    /// Whether another broker has what this log lacks: in controller mode, and on a slave with a fixed role.
    pub has_master: bool,
    /// Whether the replica has an id from the controllers. If its store is new, it has then lost an earlier one (S7).
    pub has_id: bool,
}

/// What recovery found, for the broker's log and for the controllers (S7, S12).
#[derive(Clone, Debug, Default)]
pub struct Recovery {
    /// The previous process did not shut down cleanly.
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
    /// See [`Store::lacks_oldest_files`].
    pub lacks_oldest_files: bool,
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
    /// Queue offset of each record, in order.
    pub queue_offsets: smallvec::SmallVec<i64, 1>,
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

/// A record for a consumer. The store itself returns only those of the log.
#[derive(Clone)]
pub enum MessageBytes {
    InLog(LogSlice),
    InMemory(bytes::Bytes),
}

impl std::ops::Deref for MessageBytes {
    type Target = [u8];
    fn deref(&self) -> &[u8] {
        match self {
            MessageBytes::InLog(slice) => slice,
            MessageBytes::InMemory(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for MessageBytes {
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
    pub messages: Vec<MessageBytes>,
    /// The place of each of these messages in the queue. Without a checksum, the one that a record names may be wrong.
    pub offsets: Vec<i64>,
    /// The messages before `next_begin_offset` that the store cannot return, in queue order.
    pub gaps: Vec<Gap>,
    /// Store time of the last message read, in milliseconds since 1970.
    pub last_store_timestamp: i64,
}

impl GetResult {
    /// Makes a read from `from` on end before the offset `end`, as if the queue ended there.
    pub fn end_at(&mut self, from: i64, end: i64) {
        let kept = self.offsets.partition_point(|offset| *offset < end);
        self.messages.truncate(kept);
        self.offsets.truncate(kept);
        self.gaps.retain(|gap| gap.offsets.end <= end);
        self.next_begin_offset = end;
        self.status = match kept {
            1.. => GetStatus::Found,
            0 if end > from => GetStatus::NoMatchedMessage,
            0 => GetStatus::OffsetOverflowOne,
        };
    }

    fn add_gap(&mut self, offsets: Range<i64>, cause: GapCause) {
        match self.gaps.last_mut() {
            Some(last) if (last.offsets.end, last.cause) == (offsets.start, cause) => last.offsets.end = offsets.end,
            _ => self.gaps.push(Gap { offsets, cause }),
        }
    }
}

/// Messages that a queue has had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub offsets: Range<i64>,
    pub cause: GapCause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// With their topic.
    Deleted,
    /// With their file of the log.
    Expired,
    /// The disk has damaged them, and no replica had them.
    Lost,
}

/// Chooses the messages that a read returns.
pub trait MessageFilter {
    /// Whether messages with this tags code may be wanted. The records of others are not read.
    fn wants_tags(&self, tags_code: i64) -> bool;

    /// Decides about a record. Adds to `examined` about how many bytes it has looked at: a read that finds little ends
    /// when this has become too much.
    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool;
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
type ThreadLoop = fn(&Store);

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

impl Store {
    /// Opens and recovers a store, and starts its threads. The store takes no appends before [`Store::open_writes`].
    /// Fails if another process uses its folders, or if a file cannot be used.
    pub fn open(config: StoreConfig) -> Result<(StoreThreads, Recovery), StoreError> {
        let (store, recovery) = Store::open_without_threads(config, Arc::new(NoObserver))?;
        store.start_threads()?;
        Ok((store, recovery))
    }

    /// Like [`Store::open`], but without threads, for the simulation: each task runs only when the caller starts it
    /// with [`Store::run_task`]. `watch` observes every disk access.
    pub fn open_without_threads(
        config: StoreConfig,
        watch: Arc<dyn DiskObserver>,
    ) -> Result<(StoreThreads, Recovery), StoreError> {
        let (store, recovery) = Store::load(config, Disk(watch))?;
        Ok((StoreThreads { store: Arc::new(store), threads: Mutex::default() }, recovery))
    }
}

/// The guard of a store's threads, which end when it is dropped. Whoever only uses the store holds an `Arc<Store>`.
pub struct StoreThreads {
    store: Arc<Store>,
    threads: Mutex<Vec<std::thread::JoinHandle<()>>>,
}

impl StoreThreads {
    /// Stops the store: flushes everything, writes the checkpoint, and notes the clean stop. After an error the next
    /// start recovers as after a crash.
    pub fn shutdown(&self) -> Result<(), StoreError> {
        self.close_writes("store is shut down");
        self.flush();
        let saved = self.save_checkpoint();
        self.stop_threads();
        saved.and_then(|()| self.release())
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    fn start_threads(&self) -> Result<(), StoreError> {
        let loops: [(&str, ThreadLoop); 6] = [
            ("store-dispatch", Store::run_dispatch),
            ("store-flush", Store::run_flush),
            ("store-check", Store::run_checkpoint),
            ("store-allocate", |it| it.log.allocator.run(&|| it.is_stopped())),
            ("store-probe", Store::run_probe),
            ("store-index", Store::run_index),
        ];
        for (name, run) in loops {
            let store = self.store.clone();
            let thread = std::thread::Builder::new().name(name.into()).spawn(move || run(&store));
            self.threads.lock().push(thread.at(&self.config.root, "start a store thread")?);
        }
        Ok(())
    }

    fn stop_threads(&self) {
        self.stop();
        for thread in self.threads.lock().drain(..) {
            // A thread that has panicked has reported that already.
            let _ = thread.join();
        }
    }
}

impl std::ops::Deref for StoreThreads {
    type Target = Arc<Store>;
    fn deref(&self) -> &Arc<Store> {
        &self.store
    }
}

impl Drop for StoreThreads {
    fn drop(&mut self) {
        self.stop_threads();
    }
}

#[cfg(test)]
mod tests;
