//! Undoes the deletion of a topic: builds its queues again from the records that are still in the log.
//!
//! The log may have terabytes, so the old entries are collected in a folder of their own while dispatch goes on. Only
//! their copy into the real queues holds it up, and the part of the log that was written since the deletion.

use crate::disk::{At, unless_missing};
use crate::queues::QueueTable;
use crate::queues::consume_queue::ConsumeQueue;
use crate::queues::dispatch::tags_code;
use crate::queues::offsets::has_queue_offset;
use crate::recovery::checkpoint::Verified;
use crate::{Store, StoreError};
use proto::Offset;
use proto::message::Record;
use proto::queue_entry::QueueEntry;
use std::collections::BTreeMap;

/// In the store's root. RocketMQ ignores it.
const FOLDER: &str = "undeleting";
/// Log bytes whose entries are in memory at a time.
const ROUND_BYTES: Offset = 64 << 20;
/// Entries that are copied at a time.
const BATCH: i64 = 4096;

impl Store {
    /// Lets the records of a deleted topic count again from the log offset `from` on. They have their old queue
    /// offsets, and those of a new topic with the same name follow them. Nobody may read the topic meanwhile, and only
    /// one thread may call this at a time.
    ///
    /// After an error either nothing has changed, or the store has failed and the topic is deleted at the next start.
    pub fn undelete_topic(&self, topic: &str, from: Offset) -> Result<(), StoreError> {
        let below = self.deleted_below(topic);
        if below <= from {
            return Ok(());
        }
        let folder = self.config.root.join(FOLDER);
        let remove_folder = || unless_missing(self.disk.remove_dir_all(&folder)).at(&folder, "remove");
        remove_folder()?;
        let old = QueueTable::load(folder.clone(), self.config.consume_queue_file_size, self.disk.clone(), None)?;
        let undone = self.collect(&old, topic, from, below).and_then(|()| self.take_over(&old, topic, from, below));
        undone.and(remove_folder())
    }

    fn collect(&self, old: &QueueTable, topic: &str, from: Offset, below: Offset) -> Result<(), StoreError> {
        let mut at = self.record_start(from.max(self.log.min()));
        while at < below {
            let mut staged = Ok(());
            let mut stage = |record: &Record<'_>| {
                if record.topic == topic && record.physical_offset >= from && has_queue_offset(record) && staged.is_ok()
                {
                    let tags_code = tags_code(record, &self.config.delay_levels);
                    let entry = QueueEntry { offset: record.physical_offset, size: record.size as i32, tags_code };
                    let queue = old.get_or_create(topic, record.queue_id);
                    staged = queue.and_then(|it| it.stage(record.queue_offset, entry)).map(drop);
                }
            };
            let reached = self.walk(at, below.min(at + ROUND_BYTES), &mut stage);
            staged?;
            old.all().iter().try_for_each(|queue| queue.publish().map(drop))?;
            if self.is_stopped() {
                return Err(StoreError::Unusable(format!("topic {topic} stays deleted: the store is stopping")));
            }
            if reached <= at {
                // A deletion may name a place inside a record, which then is not deleted.
                let is_across = self.record_at(at)?.is_some_and(|record| at + record.len() as Offset > below);
                let why = || format!("topic {topic} stays deleted until the commit log is repaired at {at}");
                return if is_across { Ok(()) } else { Err(StoreError::Unusable(why())) };
            }
            at = reached;
        }
        Ok(())
    }

    /// Replaces the queues of the topic by the old ones, and adds what the log has from `below` on.
    fn take_over(&self, old: &QueueTable, topic: &str, from: Offset, below: Offset) -> Result<(), StoreError> {
        let checkpoint = self.checkpoint_lock.lock();
        let mut d = self.dispatch.lock();
        // No entry may be ahead of the dispatcher.
        if self.deleted_below(topic) != below || d.position < self.record_start(below) {
            return Err(StoreError::Unusable(format!("topic {topic} stays deleted until the queues have caught up")));
        }
        // After a crash from here on, the next start builds all queues from the log.
        let min = self.log.min();
        self.checkpoint.save(|it| {
            it.master_flushed_offset = it.flushed();
            it.verified = Some(Verified::no_queues(min));
        })?;
        let had_queues = self.queues.has(topic);
        let mut replace = || {
            self.retry_without_descriptors(|| self.queues.remove_topic(topic))?;
            let mut begins = BTreeMap::new();
            for queue in old.all() {
                begins.insert(queue.id, queue.min());
                self.copy_queue(&queue)?;
            }
            if had_queues {
                self.dispatch_again(&mut d, self.record_start(below));
            }
            self.topics.change(|limits| limits.undelete_topic(topic, from, &begins))
        };
        replace().inspect_err(|error| self.fail(format!("topic {topic} is not undeleted: {error}")))?;
        drop(d);
        if let Err(error) = self.save_checkpoint_under(&checkpoint) {
            tracing::warn!(%error, "checkpoint not written; recovery would build all queues from the commit log");
        }
        Ok(())
    }

    fn copy_queue(&self, old: &ConsumeQueue) -> Result<(), StoreError> {
        let queue = self.queues.get_or_create(&old.topic, old.id)?;
        let mut index = old.min();
        while let entries = old.entries(index, BATCH).at(&old.dir, "read")?
            && !entries.is_empty()
        {
            for entry in entries {
                if !entry.is_pre_blank() {
                    queue.stage(index, entry)?;
                }
                index += 1;
            }
            queue.publish()?;
        }
        // Files of the log may have expired meanwhile.
        queue.correct_min(self.log.min())
    }
}
