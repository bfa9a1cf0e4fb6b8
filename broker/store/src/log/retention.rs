//! Deletes what has expired: whole commit log files, and the queue files that point only into them.

use crate::disk::At;
use crate::log::mapped_file::MappedFile;
use crate::queues::consume_queue::ConsumeQueue;
use crate::sync::MutexGuard;
use crate::{AgeOf, QueueEnd, Store, StoreError};
use node::log_limiter::LogLimiter;
use proto::message::store_timestamp;
use proto::{Offset, light_queue};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::UNIX_EPOCH;
use tracing::{info, warn};

/// Most log files that one call deletes, as RocketMQ's `deleteFileBatchMax`. Deleting many files of 1 GiB in a row
/// stalls a disk.
const BATCH: usize = 10;

fn warn_of_missing(file: &Path) {
    static WARNINGS: LogLimiter = LogLimiter::new();
    let advice = "put it back or link it; to give up its messages, first remove it on the master and run \
                  `mqadmin deleteExpiredCommitLog` there. A slave that restarts before that copies the whole log anew";
    WARNINGS.log(|_| warn!(file = %file.display(), advice, "a commit log file is missing, and still takes its room"));
}

impl Store {
    /// Changes how long log files are kept from now on (`fileReservedTime`).
    pub fn set_reserved_hours(&self, hours: u64) {
        self.reserved_hours.store(hours, Ordering::Relaxed);
    }

    /// Deletes expired files and returns how many. The broker calls this every `cleanResourceInterval`. `now_ms` is in
    /// milliseconds since 1970.
    pub fn clean_expired(&self, now_ms: i64) -> Result<usize, StoreError> {
        self.clean_expired_before(now_ms, Offset::MAX, AgeOf::File)
    }

    /// Deletes the log's first files if they are older than `fileReservedTime`, and returns how many files went. A file
    /// stays if it is the last, if it is not dispatched and on disk, or if it ends above `keep_from`, from where
    /// a slave still has to copy.
    pub fn clean_expired_before(&self, now_ms: i64, keep_from: Offset, age: AgeOf) -> Result<usize, StoreError> {
        let mut removed = 0;
        let mut log = Ok(true);
        while removed < BATCH && matches!(log, Ok(true)) {
            log = self.remove_first_if_expired(now_ms, keep_from, age);
            removed += usize::from(matches!(log, Ok(true)));
        }
        if removed > 0 {
            removed += self.expire_queues()?;
        }
        log.map(|_| removed)
    }

    /// Whether files are missing at the log's beginning that this store has not deleted, but an operator for example.
    pub fn lacks_oldest_files(&self) -> bool {
        self.positions.kept_from.load(Ordering::Acquire) < self.log.min()
    }

    /// Takes the log's beginning as it is. Call this if the master does not have the missing files either.
    pub fn give_up_missing_files(&self) {
        self.positions.kept_from.fetch_max(self.log.min(), Ordering::AcqRel);
    }

    /// Where the log would begin after [`Store::clean_expired_before`].
    pub fn expired_below(&self, now_ms: i64, keep_from: Offset, age: AgeOf) -> Offset {
        let files = self.log.files().clone();
        let deletable = files.split_last().map_or(&[][..], |(_, older)| older).iter().take(BATCH);
        let expired = deletable.take_while(|file| file.end() <= keep_from && self.is_expired(file, now_ms, age));
        expired.last().map_or(self.log.min(), |file| file.end())
    }

    /// Removes what the queues have of records before the log's beginning, and returns how many files went.
    fn expire_queues(&self) -> Result<usize, StoreError> {
        let expire = |queue: &Arc<ConsumeQueue>| {
            self.retry_without_descriptors(|| {
                // Hold the dispatch lock. If the queue were emptied meanwhile, it would begin behind its end.
                let dispatch = self.dispatch.lock();
                // A log that was set aside meanwhile may begin lower.
                let removed = queue.remove_expired(self.log.min());
                MutexGuard::unlock_fair(dispatch);
                removed
            })
        };
        // A queue that the disk cannot read must not keep the files of the others.
        let removed: Vec<_> = self.queues.all().iter().map(expire).collect();
        // Write last. A full disk may have room only now, because the log may be on another one.
        let min = self.log.min();
        self.keep_ends(min)?;
        self.topics.change(|limits| limits.expire(min))?;
        self.remove_empty_light_queues()?;
        removed.into_iter().sum()
    }

    /// Removes the light queues whose messages have all expired. There may be one for each device that ever connected,
    /// and no operator deletes them. Their next messages continue the old queue offsets.
    fn remove_empty_light_queues(&self) -> Result<(), StoreError> {
        let empty = {
            let _dispatch = self.dispatch.lock();
            self.queues.empty_topics(light_queue::PREFIX)
        };
        self.topics.change(|limits| empty.iter().for_each(|(topic, ends)| limits.begin_topic_anew(topic, ends)))?;
        for (topic, _) in &empty {
            // Hold both locks for one topic at a time: consumers and a new master wait for them.
            let checkpoint = self.checkpoint_lock.lock();
            let dispatch = self.dispatch.lock();
            // A message may have come meanwhile.
            if self.queues.with_messages(topic).is_empty() {
                self.retry_without_descriptors(|| self.queues.remove_topic(topic))?;
            }
            // After an ordinary unlock this loop would have the locks again before a waiting thread has woken.
            MutexGuard::unlock_fair(dispatch);
            MutexGuard::unlock_fair(checkpoint);
        }
        if empty.is_empty() { Ok(()) } else { self.save_checkpoint() }
    }

    fn remove_first_if_expired(&self, now_ms: i64, keep_from: Offset, age: AgeOf) -> Result<bool, StoreError> {
        // Hold the checkpoint lock, so that no truncation empties the log meanwhile and creates this file anew.
        let _checkpoint = self.checkpoint_lock.lock();
        let files = self.log.files().clone();
        let [first, .., last] = files.as_slice() else { return Ok(false) };
        let safe = self.dispatched_offset().min(self.log.flushed()).min(keep_from);
        // An operator may have deleted the file to make room, which it keeps while it is mapped. If the last file is
        // missing too, the folder may only have been moved.
        let is_missing = first.path.try_exists().is_ok_and(|it| !it) && last.path.exists();
        // A link may lead to a disk that is not mounted at present.
        let is_given_up = is_missing && !first.path.is_symlink() && age == AgeOf::FileUnlessMissing;
        let age = if is_missing { AgeOf::Messages } else { age };
        if first.end() > safe || !(is_given_up || self.is_expired(first, now_ms, age)) {
            if is_missing {
                warn_of_missing(&first.path);
            }
            return Ok(false);
        }
        // On a full disk this may fail. It is repeated when the deletion has made room.
        let _noted = self.keep_ends(first.end());
        // Before the deletion, because the next start would otherwise miss the file. The next checkpoint repeats this.
        self.positions.kept_from.store(first.end(), Ordering::Release);
        let _noted = self.checkpoint.save(|it| it.kept_from = Some(first.end()));
        info!(file = %first.path.display(), "deleting expired commit log file");
        // Release the append lock before the deletion, which takes long for a large file.
        let writer = self.writer.lock();
        // A new master may have cut the other file meanwhile, which had only the beginning of a record.
        if self.log.files().len() == 1 {
            return Ok(false);
        }
        self.log.forget_first();
        drop(writer);
        let deleted = self.disk.remove(&first.path).at(&first.path, "remove an expired commit log file");
        if deleted.is_err() && first.path.exists() {
            // If the next file were deleted and this one not, the log would have a gap.
            let _writer = self.writer.lock();
            self.log.take_back_first(first.clone());
        }
        deleted?;
        // Only a new refusal may cost a further batch. The probe does not try again while another disk fails.
        self.probe.was_refused_for_room.store(false, Ordering::Release);
        Ok(true)
    }

    fn is_expired(&self, file: &MappedFile, now_ms: i64, age: AgeOf) -> bool {
        let stored = match age {
            AgeOf::File | AgeOf::FileUnlessMissing => None,
            AgeOf::Messages => self.stored_until(file),
        };
        let at = stored.into_iter().chain(modified_ms(&file.path)).min();
        at.is_some_and(|at| at.saturating_add(self.reserved_ms()) <= now_ms)
    }

    /// When the message behind this file was stored. `None` if the clock was wrong then: it showed an earlier time than
    /// at the file's first message.
    fn stored_until(&self, file: &MappedFile) -> Option<i64> {
        let stored = |at| self.record_at(at).ok().flatten().and_then(|it| store_timestamp(&it));
        let next = stored(file.end())?;
        stored(file.start).is_none_or(|first| first <= next).then_some(next)
    }

    /// `fileReservedTime` in ms.
    pub fn reserved_ms(&self) -> i64 {
        i64::try_from(self.reserved_hours.load(Ordering::Relaxed)).unwrap_or(i64::MAX).saturating_mul(3_600_000)
    }

    /// Notes the ends of queues that have no record behind `begin`, the log's new beginning. Otherwise only the queues'
    /// files would have them, and these may be lost and built again from the log.
    ///
    /// Also notes the end of what expires if a queue's file ends there. The next start would take that file for lost.
    pub(crate) fn keep_ends(&self, begin: Offset) -> Result<(), StoreError> {
        let mut ends = Vec::new();
        // Only these need a search on the disk: a queue's last file never expires.
        for queue in self.queues.all().into_iter().filter(|it| it.max_physical() <= begin || it.state().files > 1) {
            // A queue that cannot be read must not keep the disk full.
            let Ok(end) = queue.next_at(begin) else { continue };
            if queue.max_physical() <= begin || queue.begins_file(end) {
                ends.push(QueueEnd { topic: queue.topic.to_string(), queue_id: queue.id, end });
            }
        }
        self.topics.change(|limits| limits.note_emptied(&ends))
    }
}

/// When a file was last written, in milliseconds since 1970.
pub(crate) fn modified_ms(path: &Path) -> Option<i64> {
    let modified = std::fs::metadata(path).and_then(|meta| meta.modified()).ok()?;
    modified.duration_since(UNIX_EPOCH).ok().map(|since| since.as_millis() as i64)
}
