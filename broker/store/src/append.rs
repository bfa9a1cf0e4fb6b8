//! Appends to the log: a producer's messages on the master, a master's bytes on a slave.
//!
//! Records are encoded before the append lock is taken. Under the lock they get their positions and are copied into the
//! map. The gate is checked under the same lock. So once it is closed, no append is under way (S2).

use crate::durable::lacks_descriptor;
use crate::mapped_file::WriteBy;
use crate::queue_table::has_queue_offset;
use crate::topic_limits::TopicLimits;
use crate::{Appended, PutError, Shared, StoreConfig, StoreError};
use proto::message::{BLANK_SIZE, Message, Record, patch, sys_flag};
use proto::{Epoch, Offset, light_queue, properties};
use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Longest topic in bytes. `%RETRY%` names may be as long as this.
const MAX_TOPIC: usize = 255;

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

/// The queue offset of the next message of each queue, counting messages that consumers do not see yet.
#[derive(Default)]
pub(crate) struct QueueOffsets(HashMap<Arc<str>, HashMap<i32, i64>>);

impl QueueOffsets {
    pub fn get(&self, topic: &str, queue_id: i32) -> i64 {
        self.0.get(topic).and_then(|queues| queues.get(&queue_id)).copied().unwrap_or(0)
    }

    pub fn set(&mut self, topic: &str, queue_id: i32, next: i64) {
        self.replace(topic, queue_id, next);
    }

    /// Like [`QueueOffsets::set`], and returns the offset that was set before.
    pub fn replace(&mut self, topic: &str, queue_id: i32, next: i64) -> Option<i64> {
        match self.0.get_mut(topic) {
            Some(queues) => queues.insert(queue_id, next),
            None => self.0.entry(topic.into()).or_default().insert(queue_id, next),
        }
    }

    /// Moves a queue's next offset behind a record, as its consume queue does (`ConsumeQueue::stage`). A record without
    /// a queue offset, or whose queue offset is taken, changes nothing. One with queue offset 0 begins the queue anew.
    pub fn follow(&mut self, record: &Record<'_>) {
        let (topic, id, at) = (record.topic, record.queue_id, record.queue_offset);
        if has_queue_offset(record) && (at == 0 || at >= self.get(topic, id)) {
            self.set(topic, id, at + 1);
        }
    }

    /// Raises the next offset of each queue to the end that it has reached according to `limits`. The log does not show
    /// this end if the queue's last messages have expired. Two kinds of queues stay as they are:
    /// - A RocketMQ master has begun the queue anew with 0. A jump would hide its new messages.
    /// - The jump would pass more than `most_blank` offsets. The queue would lose entries (`ConsumeQueue::skip_to`).
    pub fn raise_to(&mut self, limits: &TopicLimits, most_blank: i64) {
        for (topic, id, end) in limits.queue_ends() {
            let next = self.get(topic, id);
            let is_renumbered = limits.is_renumbered(topic, id, next);
            let is_too_far = next > 0 && end - next > most_blank;
            if end > next && !is_renumbered && !is_too_far {
                self.set(topic, id, end);
            }
        }
    }

    /// Whether a queue of the topic is beyond its `end`.
    pub fn has_passed(&self, topic: &str, end: impl Fn(i32) -> i64) -> bool {
        self.0.get(topic).is_some_and(|queues| queues.iter().any(|(id, next)| *next > end(*id)))
    }

    pub fn forget(&mut self, topic: &str) {
        self.0.remove(topic);
    }

    pub fn all(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.0.iter().flat_map(|(topic, queues)| queues.iter().map(|(id, next)| (&**topic, *id, *next)))
    }
}

/// Encoded records whose positions are not known yet.
struct Encoded {
    bytes: Vec<u8>,
    records: Vec<EncodedRecord>,
}

struct EncodedRecord {
    size: usize,
    /// Whether it takes a queue offset.
    is_indexed: bool,
    /// The light queues in which it also appears.
    light: Vec<String>,
}

fn encode(config: &StoreConfig, messages: &[Message]) -> Result<Encoded, PutError> {
    let illegal = |why: String| Err(PutError::Illegal(why));
    if messages.is_empty() {
        return illegal("no message".into());
    }
    let bytes = Vec::with_capacity(messages.iter().map(Message::encoded_size).sum());
    let mut encoded = Encoded { bytes, records: Vec::with_capacity(messages.len()) };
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
        let size = match stored {
            Cow::Borrowed(_) => message.encode_into(&mut encoded.bytes, 0, 0, 0),
            Cow::Owned(properties) => {
                Message { properties, ..message.clone() }.encode_into(&mut encoded.bytes, 0, 0, 0)
            }
        };
        match size {
            Ok(size) => encoded.records.push(EncodedRecord { size, is_indexed, light }),
            Err(error) => return illegal(error.to_string()),
        }
    }
    if encoded.bytes.len() as u64 + BLANK_SIZE as u64 > config.commit_log_file_size {
        return illegal(format!("{} bytes do not fit one commit log file", encoded.bytes.len()));
    }
    Ok(encoded)
}

impl crate::Store {
    /// Says whether this replica lacks many megabytes of its master's log. Call it before each
    /// [`crate::Store::append_replicated`].
    ///
    /// Such a replica copies first, because only its log protects messages. Its index thread pauses, and its flushes
    /// follow each other without an interval.
    pub fn set_far_behind(&self, is_far_behind: bool) {
        self.shared.is_far_behind.store(is_far_behind, Ordering::Relaxed);
        if is_far_behind {
            self.shared.defer_index();
        }
    }
}

impl Shared {
    /// Appends messages without a gap between them. With `only`, fails if the store does not take appends of that
    /// epoch.
    pub fn append(&self, messages: &[Message], only: Option<Epoch>) -> Result<Appended, PutError> {
        let size = messages.iter().map(|it| it.body.len()).sum();
        let mut encoded = node::task::copying(size, || encode(&self.config, messages))?;
        let mut writer = self.writer.lock();
        let epoch = match &writer.gate {
            AppendGate::Open(epoch) => *epoch,
            AppendGate::Closed(why) => return Err(PutError::Closed(why.clone())),
        };
        if let Some(only) = only.filter(|it| *it != epoch) {
            return Err(PutError::Closed(format!("the epoch is {epoch}, not {only}")));
        }
        if let Some(why) = self.failed.get() {
            return Err(PutError::NotWritable(why.clone()));
        }
        let reserved =
            self.log.reserve(encoded.bytes.len()).inspect_err(|it| self.note_refused(encoded.bytes.len(), it));
        let (file, begin) = reserved.map_err(|error| put_error(&self.config, &error))?;
        let store_timestamp = node::clock::wall_ms();
        let (mut first_queue_offset, mut at) = (None, 0);
        let mut offsets = Vec::with_capacity(encoded.records.len());
        let mut records = encoded.records.iter();
        for run in messages.chunk_by(|a, b| a.topic == b.topic && a.queue_id == b.queue_id) {
            let (topic, queue_id) = (&*run[0].topic, run[0].queue_id);
            let begun = writer.next.get(topic, queue_id);
            let mut next = begun;
            for EncodedRecord { size, is_indexed, light } in records.by_ref().take(run.len()) {
                let (offset, queue_offset) = (begin + at as Offset, if *is_indexed { next } else { 0 });
                let record = &mut encoded.bytes[at..at + size];
                patch(record, queue_offset, offset, store_timestamp);
                // A queue that the message names twice has it once, so all offsets are read before one moves on.
                let light_offsets: Vec<_> = light.iter().map(|it| writer.next.get(it, light_queue::QUEUE_ID)).collect();
                for (index, (name, light_offset)) in light.iter().zip(light_offsets).enumerate() {
                    light_queue::write_offset(record, index, light.len(), light_offset);
                    writer.next.set(name, light_queue::QUEUE_ID, light_offset + 1);
                }
                first_queue_offset.get_or_insert(queue_offset);
                offsets.push(offset);
                next += i64::from(*is_indexed);
                at += size;
            }
            if next > begun {
                writer.next.set(topic, queue_id, next);
            }
        }
        let queue_offset = first_queue_offset.unwrap_or(0);
        file.write(file.position(begin), &encoded.bytes);
        let end = begin + at as Offset;
        self.log.set_max(end);
        drop(writer);
        self.log.notify_max();
        self.on_grown();
        Ok(Appended { epoch, offsets, end, queue_offset, store_timestamp })
    }

    /// Appends bytes that a master has sent. `offset` must be the log's end. Returns the new end.
    pub fn append_replicated(&self, offset: Offset, bytes: &[u8]) -> Result<Offset, StoreError> {
        let mut writer = self.writer.lock();
        if matches!(writer.gate, AppendGate::Open(_)) {
            return Err(StoreError::Unusable("replicated bytes refused: this store takes its own appends".into()));
        }
        if let Some(why) = self.failed.get() {
            return Err(StoreError::Unusable(why.clone()));
        }
        let mut max = self.log.max();
        if offset != max {
            return Err(StoreError::NotContiguous { got: offset, want: max });
        }
        writer.stale = true;
        let mut rest = bytes;
        while !rest.is_empty() {
            let current = self.log.current(max).inspect_err(|error| self.note_refused(rest.len(), error));
            let (file, at) = current.map_err(|source| StoreError::Io {
                path: self.log.dir.display().to_string(),
                what: "allocate the next commit log file",
                source,
            })?;
            let (part, later) = rest.split_at(rest.len().min(file.size() - at));
            match self.is_far_behind() {
                // A page fault of the map would have the kernel zero the pages ahead, which the next packet overwrites.
                true => file.write_by(WriteBy::SystemCall, at, part),
                false => file.write(at, part),
            }
            self.log.prepare_next(&file, at + part.len());
            max += part.len() as i64;
            self.copied_to.store(max, Ordering::Release);
            self.log.publish_max(max);
            rest = later;
        }
        drop(writer);
        self.on_grown();
        Ok(max)
    }

    /// See [`crate::Store::set_far_behind`].
    pub fn is_far_behind(&self) -> bool {
        self.is_far_behind.load(Ordering::Relaxed)
    }

    /// Notes that the disk gave no file for `size` bytes. The disk probe then fails until it does, so the controllers
    /// choose another replica. A lack of file descriptors says nothing about the disk.
    pub(crate) fn note_refused(&self, size: usize, error: &std::io::Error) {
        if !lacks_descriptor(error) {
            self.was_refused_for_room.store(is_full(error), Ordering::Release);
            self.refused_append.store(size, Ordering::Release);
        }
    }

    /// Wakes the threads that process new bytes of the log.
    fn on_grown(&self) {
        if self.config.flush == crate::FlushDiskType::SyncFlush || self.has_backlog_to_flush() {
            self.flush_wake.wake();
        }
        // With replication only confirmed messages are dispatched, so the confirm offset wakes the dispatcher.
        if !self.config.replicated {
            self.dispatch_wake.wake();
        }
    }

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
