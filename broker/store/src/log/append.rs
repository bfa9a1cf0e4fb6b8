//! Appends to the log: a producer's messages on the master, a master's bytes on a slave.
//!
//! Records are encoded before the append lock is taken. Under the lock they get their positions and are written to the
//! file. The gate is checked under the same lock. So once it is closed, no append is under way (S2).

use crate::disk::{At, lacks_descriptor};
use crate::log::mapped_file::{MappedFile, WriteBy};
use crate::queues::offsets::QueueOffsets;
use crate::{Appended, PutError, Store, StoreConfig, StoreError};
use proto::message::{BLANK_SIZE, Message, checksum, patch, sys_flag};
use proto::{Epoch, Offset, light_queue, properties};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::sync::atomic::Ordering;

/// Longest topic in bytes. `%RETRY%` names may be as long as this.
const MAX_TOPIC: usize = 255;
/// From so many bytes on, one system call is quicker than a copy into the map, which faults once for each page.
const MEDIUM_WRITE: usize = 4 << 10;
/// From so many bytes on, it does not pay to have pages zeroed ahead.
const LARGE_WRITE: usize = 48 << 10;

/// What the append lock guards.
pub(crate) struct AppendState {
    pub gate: AppendGate,
    pub next: QueueOffsets,
    /// Whether bytes of a master have arrived since `next` was derived. It must be derived again before the gate opens.
    pub stale: bool,
}

/// Whether the store takes messages of producers. It does so only on a master.
pub(crate) enum AppendGate {
    /// The master epoch at which messages are appended.
    Open(Epoch),
    /// The reason, for the producer.
    Closed(String),
}

impl AppendGate {
    /// Fails unless the gate is open, and with `only` unless it is open for that epoch.
    pub fn epoch(&self, only: Option<Epoch>) -> Result<Epoch, PutError> {
        let epoch = match self {
            AppendGate::Open(epoch) => *epoch,
            AppendGate::Closed(why) => return Err(PutError::Closed(why.clone())),
        };
        if let Some(only) = only.filter(|it| *it != epoch) {
            return Err(PutError::Closed(format!("the epoch is {epoch}, not {only}")));
        }
        Ok(epoch)
    }
}

/// Encoded records whose positions are not known yet.
struct Encoded {
    bytes: Vec<u8>,
    records: SmallVec<EncodedRecord, 1>,
}

struct EncodedRecord {
    size: usize,
    /// Whether it takes a queue offset.
    is_indexed: bool,
    has_checksum: bool,
    /// The light queues in which it also appears.
    light: Vec<String>,
}

fn encode(config: &StoreConfig, messages: &[Message], with_checksums: bool) -> Result<Encoded, PutError> {
    let illegal = |why: String| Err(PutError::Illegal(why));
    if messages.is_empty() {
        return illegal("no message".into());
    }
    let bytes = Vec::with_capacity(messages.iter().map(|message| message.encoded_size() + checksum::MOST_ADDED).sum());
    let mut encoded = Encoded { bytes, records: SmallVec::with_capacity(messages.len()) };
    for message in messages {
        if message.topic.is_empty() || message.topic.len() > MAX_TOPIC {
            return illegal(format!("topic of {} bytes, 1 to {MAX_TOPIC} are allowed", message.topic.len()));
        }
        // At the end of a disk sector a NUL would look like a part that a power failure has left unwritten (S12).
        if message.topic.contains('\0') || message.properties.contains('\0') {
            return illegal("topic or properties with a NUL character".into());
        }
        let is_indexed = sys_flag::is_indexed(message.sys_flag);
        let mut stored = properties::stored(&message.properties);
        let mut light = Vec::new();
        if config.light_queues && is_indexed {
            light.extend(light_queue::wanted(&message.topic, &stored).map(str::to_owned));
        }
        if !light.is_empty() {
            stored = light_queue::with_room(&stored, light.len()).into();
        } else if !config.light_queues
            && let Some(cleaned) = light_queue::without_offsets(&stored)
        {
            stored = cleaned.into();
        }
        let message = match stored {
            Cow::Borrowed(_) => message,
            Cow::Owned(properties) => &Message { properties, ..message.clone() },
        };
        let begin = encoded.bytes.len();
        if let Err(error) = message.encode_into(&mut encoded.bytes, 0, 0, 0) {
            return illegal(error.to_string());
        }
        let has_checksum = with_checksums && checksum::has_room(&message.properties);
        if has_checksum {
            checksum::reserve(&mut encoded.bytes, begin, &message.properties);
        }
        encoded.records.push(EncodedRecord { size: encoded.bytes.len() - begin, is_indexed, has_checksum, light });
    }
    if encoded.bytes.len() as u64 + BLANK_SIZE as u64 > config.commit_log_file_size {
        return illegal(format!("{} bytes do not fit one commit log file", encoded.bytes.len()));
    }
    Ok(encoded)
}

impl Store {
    /// Appends messages one after another, all in one file. Each gets the next offset of its queue. The caller has
    /// checked topics and queues. This waits neither for the flush nor for other replicas.
    pub fn append(&self, messages: &[Message]) -> Result<Appended, PutError> {
        self.append_unannounced(messages, None).inspect(|_| self.announce())
    }

    /// From now on each record gets a checksum over all its bytes, unless its properties leave no room.
    pub fn append_checksums(&self) {
        self.appends_checksums.store(true, Ordering::Release);
    }

    /// The epoch at which [`Store::append_unannounced`] would append now.
    pub fn open_epoch(&self, only: Option<Epoch>) -> Result<Epoch, PutError> {
        self.writer.lock().gate.epoch(only)
    }

    /// Wakes replication, flush and dispatch, unless they know of all appends.
    pub fn announce(&self) {
        let is_due = &self.wakes.is_unannounced;
        if is_due.load(Ordering::Acquire) && is_due.swap(false, Ordering::AcqRel) {
            // The flush thread tells replication before its next flush. So all replicas flush the same group.
            if !self.wakes.is_flushing.load(Ordering::Acquire) {
                self.log.notify_max();
            }
            self.wake_flush();
            self.on_grown();
        }
    }

    /// Whether the disk or its quota has no room for the commit log file that an append needs.
    pub fn lacks_room(&self) -> bool {
        self.probe.refused_append.load(Ordering::Acquire) > 0 && self.probe.was_refused_for_room.load(Ordering::Acquire)
    }

    /// Says whether this replica lacks many megabytes of its master's log. Call it before each
    /// [`Store::append_replicated`].
    ///
    /// Such a replica copies first, because only its log protects messages. Its index thread pauses, and its flushes
    /// follow each other without an interval.
    pub fn set_far_behind(&self, is_far_behind: bool) {
        self.health.is_far_behind.store(is_far_behind, Ordering::Relaxed);
        if is_far_behind {
            self.defer_index();
        }
    }

    /// Like [`Store::append`], but wakes nobody before [`Store::announce`]. So many appends share a packet and a
    /// flush. With `only`, fails with [`PutError::Closed`] if the store does not take appends of that epoch.
    pub fn append_unannounced(&self, messages: &[Message], only: Option<Epoch>) -> Result<Appended, PutError> {
        let size = messages.iter().map(|it| it.body.len()).sum();
        let with_checksums = self.appends_checksums.load(Ordering::Acquire);
        let mut encoded = node::task::copying(size, || encode(&self.config, messages, with_checksums))?;
        let mut writer = self.writer.lock();
        let epoch = writer.gate.epoch(only)?;
        if let Some(why) = self.health.failed.get() {
            return Err(PutError::NotWritable(why.clone()));
        }
        let reserved =
            self.log.reserve(encoded.bytes.len()).inspect_err(|it| self.note_refused(encoded.bytes.len(), it));
        let (file, begin) = reserved.map_err(|error| put_error(&self.config, &error))?;
        let store_timestamp = node::clock::wall_ms();
        let (mut queue_offsets, mut at) = (SmallVec::<i64, 1>::with_capacity(encoded.records.len()), 0);
        let mut offsets = Vec::with_capacity(encoded.records.len());
        let mut records = encoded.records.iter();
        for run in messages.chunk_by(|a, b| a.topic == b.topic && a.queue_id == b.queue_id) {
            let (topic, queue_id) = (&*run[0].topic, run[0].queue_id);
            let begun = writer.next.get(topic, queue_id);
            let mut next = begun;
            for EncodedRecord { size, is_indexed, has_checksum, light } in records.by_ref().take(run.len()) {
                let (offset, queue_offset) = (begin + at as Offset, if *is_indexed { next } else { 0 });
                let record = &mut encoded.bytes[at..at + size];
                patch(record, queue_offset, offset, store_timestamp);
                // A queue that the message names twice has it once, so all offsets are read before one moves on.
                let light_offsets: Vec<_> = light.iter().map(|it| writer.next.get(it, light_queue::QUEUE_ID)).collect();
                let before_checksum = if *has_checksum { size - checksum::SIZE } else { *size };
                for (index, (name, light_offset)) in light.iter().zip(light_offsets).enumerate() {
                    light_queue::write_offset(&mut record[..before_checksum], index, light.len(), light_offset);
                    writer.next.set(name, light_queue::QUEUE_ID, light_offset + 1);
                }
                if *has_checksum {
                    checksum::write(record);
                }
                queue_offsets.push(queue_offset);
                offsets.push(offset);
                next += i64::from(*is_indexed);
                at += size;
            }
            if next > begun {
                writer.next.set(topic, queue_id, next);
            }
        }
        let queue_offset = queue_offsets[0];
        self.write(&file, file.position(begin), &encoded.bytes);
        let end = begin + at as Offset;
        self.log.set_max(end);
        self.wakes.is_unannounced.store(true, Ordering::Release);
        drop(writer);
        Ok(Appended { epoch, offsets, end, queue_offset, queue_offsets, store_timestamp })
    }

    /// Appends raw bytes from the master at `offset`, which must be the log's end. Records may be split anywhere.
    /// Returns the new end. The flush thread finds them within its interval, unless [`Store::flush_replicated`]
    /// follows.
    pub fn append_replicated(&self, offset: Offset, bytes: &[u8]) -> Result<Offset, StoreError> {
        let mut writer = self.writer.lock();
        if matches!(writer.gate, AppendGate::Open(_)) {
            return Err(StoreError::Unusable("replicated bytes refused: this store takes its own appends".into()));
        }
        self.check_usable()?;
        let mut max = self.log.max();
        if offset != max {
            return Err(StoreError::NotContiguous { got: offset, want: max });
        }
        writer.stale = true;
        let mut rest = bytes;
        while !rest.is_empty() {
            let current = self.log.current(max).inspect_err(|error| self.note_refused(rest.len(), error));
            let (file, at) = current.at(&self.log.dir, "allocate the next commit log file")?;
            let (part, later) = rest.split_at(rest.len().min(file.size() - at));
            self.write(&file, at, part);
            self.log.prepare_next(&file, at + part.len());
            max += part.len() as i64;
            self.positions.copied_to.store(max, Ordering::Release);
            self.log.publish_max(max);
            rest = later;
        }
        drop(writer);
        self.on_grown();
        Ok(max)
    }

    fn write(&self, file: &std::sync::Arc<MappedFile>, at: usize, bytes: &[u8]) {
        // A page fault of the map marks up to megabytes as changed, which each synchronous flush would write again.
        if self.config.flush == crate::FlushDiskType::SyncFlush {
            file.write_by(WriteBy::SystemCall, at, bytes);
            if self.overwrites_blocks {
                self.log.prefill.after_append(file, at + bytes.len());
            }
            return;
        }
        // It also has the kernel zero the pages ahead, which a large packet overwrites at once.
        if bytes.len() >= LARGE_WRITE || self.is_far_behind() {
            return file.write_by(WriteBy::SystemCall, at, bytes);
        }
        if bytes.len() < MEDIUM_WRITE {
            file.write(at, bytes)
        } else {
            file.write_by(WriteBy::SystemCall, at, bytes)
        }
        self.log.allocator.request_pages(file, at, bytes.len());
    }

    /// See [`Store::set_far_behind`].
    pub fn is_far_behind(&self) -> bool {
        self.health.is_far_behind.load(Ordering::Relaxed)
    }

    /// Notes that the disk gave no file for `size` bytes. The disk probe then fails until it does, so the controllers
    /// choose another replica. A lack of file descriptors says nothing about the disk.
    pub(crate) fn note_refused(&self, size: usize, error: &std::io::Error) {
        if !lacks_descriptor(error) {
            self.probe.was_refused_for_room.store(is_full(error), Ordering::Release);
            self.probe.refused_append.store(size, Ordering::Release);
        }
    }

    /// Wakes dispatch if new bytes of the log need no confirmation.
    fn on_grown(&self) {
        // With replication only confirmed messages are dispatched, so the confirm offset wakes the dispatcher.
        if !self.config.replicated && !self.confirms_by_flush() {
            self.wakes.dispatch.wake();
        }
    }

    /// Refuses appends from now on. When this returns, no append is under way, and none succeeds until
    /// [`Store::open_writes`] (S2, S10). `why` is the reason in their errors.
    pub fn close_writes(&self, why: &str) {
        self.writer.lock().gate = AppendGate::Closed(why.into());
    }
}

fn put_error(config: &StoreConfig, error: &std::io::Error) -> PutError {
    let (dir, size) = (config.commit_log.display(), config.commit_log_file_size);
    match is_full(error) {
        true => PutError::DiskFull(format!(
            "{dir}: no room for the next commit log file of {size} bytes; free some, appending resumes by itself"
        )),
        false => PutError::NotWritable(format!("{dir}: allocate the next commit log file: {error}")),
    }
}

fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded)
}
