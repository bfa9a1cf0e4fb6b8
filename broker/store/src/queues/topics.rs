//! Deletes topics, and keeps the queue offsets with which queues continue.

use crate::log::append::AppendGate;
use crate::queues::consume_queue::ConsumeQueue;
use crate::queues::dispatch::{Dispatcher, OnGap, Round};
use crate::queues::offsets::QueueOffsets;
use crate::recovery::checkpoint::Verified;
use crate::{QueueEnd, Store, StoreError};
use proto::message::Record;
use proto::{Epoch, Offset, light_queue};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use tracing::warn;

impl Store {
    /// The queue offset with which a queue has begun. It is not 0 if the topic was deleted and created again.
    pub fn queue_begin(&self, topic: &str, queue_id: i32) -> i64 {
        self.topics.get().queue_begin(topic, queue_id)
    }

    /// Deletes a topic: its queues, and all its messages that are in the log now. Later messages belong to a new topic
    /// of the same name. Its queues continue the old queue offsets, because consumers that still run know only these.
    pub fn delete_topic(&self, topic: &str) -> Result<(), StoreError> {
        self.delete(topic, None, None)
    }

    /// Like [`Store::delete_topic`], but fails if the store does not take appends of `epoch`. Another master may have
    /// made the topic anew since, and this log may have its messages. Messages from `below` on stay.
    pub fn delete_topic_at(&self, epoch: Epoch, topic: &str, below: Option<Offset>) -> Result<(), StoreError> {
        self.delete(topic, below, Some(epoch))
    }

    /// Like [`Store::delete_topic`], for a slave, which hears of the deletion later. `below` is where the master's log
    /// ended at the deletion. Messages after it stay.
    pub fn delete_topic_below(&self, topic: &str, below: Offset) -> Result<(), StoreError> {
        self.delete(topic, Some(below), None)
    }

    /// The deleted topics, each with the offset for [`Store::delete_topic_below`]. Slaves and new replicas need them.
    pub fn deleted_topics(&self) -> Vec<(String, Offset)> {
        self.topics.get().deleted().collect()
    }

    /// Where the log ended when the topic was deleted; 0 if it never was.
    pub fn deleted_below(&self, topic: &str) -> Offset {
        self.topics.get().deleted_below(topic)
    }

    /// Removes the queues of a topic. A new topic of that name continues their queue offsets.
    ///
    /// The topic's records below `below` do not count from now on. Without `below` these are all that the log has now.
    /// Later records belong to the new topic and stay. With `required`, fails if the store does not take appends of
    /// that epoch.
    ///
    /// After an error either nothing has changed, or the store has failed and the next start finishes the deletion.
    fn delete(&self, topic: &str, below: Option<Offset>, required: Option<Epoch>) -> Result<(), StoreError> {
        // Wait for a checkpoint that is under way, because it syncs folders that are removed here.
        let checkpoint = self.checkpoint_lock.lock();
        let mut d = self.dispatch.lock();
        let below = self.forget_topic(&d, topic, below, required)?;
        self.retry_without_descriptors(|| self.queues.remove_topic(topic)).inspect_err(|error| {
            self.fail(format!(
                "deletion of topic {topic} not finished: {error}; it will be when the broker starts again"
            ));
        })?;
        self.grown.lock().retain(|(name, _), _| **name != *topic);
        if below < d.position {
            self.dispatch_again(&mut d, self.record_start(below));
        }
        drop(d);
        if let Err(error) = self.save_checkpoint_under(&checkpoint) {
            warn!(%error, "checkpoint not written; recovery would build all queues from the commit log");
        }
        Ok(())
    }

    /// Notes the deletion on disk. This must happen before the queues are removed, because a rebuild from the log would
    /// bring them back. Appends wait meanwhile, so that each message either is deleted or belongs to the new topic.
    fn forget_topic(
        &self,
        d: &Dispatcher,
        topic: &str,
        below: Option<Offset>,
        required: Option<Epoch>,
    ) -> Result<Offset, StoreError> {
        let writer = self.writer.lock();
        if let Some(required) = required
            && !matches!(writer.gate, AppendGate::Open(epoch) if epoch == required)
        {
            return Err(StoreError::Unusable(format!(
                "topic {topic} stays: the store takes no messages of epoch {required}"
            )));
        }
        let max = self.log.max();
        let below = below.map_or(max, |below| below.clamp(0, max));
        let mut next = self.queues.next_offsets_of(topic, below)?;
        self.walk(d.position, below, &mut |record| {
            let light = light_queue::appearances(record);
            light
                .iter()
                .chain([record])
                .filter(|it| it.topic == topic && !self.is_deleted(it))
                .for_each(|it| next.follow(it));
        });
        let to_end = |(topic, queue_id, end): (&str, i32, i64)| QueueEnd { topic: topic.to_owned(), queue_id, end };
        let ends: Vec<QueueEnd> = next.all().map(to_end).collect();
        self.topics.change(|limits| limits.delete_topic(topic, below, &ends))?;
        Ok(below)
    }

    /// Whether the record is the first of a queue whose topic was created again. Such a record lacks no earlier
    /// entries, although its queue offset is not 0.
    pub(crate) fn begins_anew(&self, queue: &ConsumeQueue, record: &Record<'_>) -> bool {
        queue.max_physical() < 0 && record.queue_offset <= self.topics.get().queue_begin(&queue.topic, queue.id)
    }

    /// `offset` if a record begins there, or else the first record of its file. A deletion may name a place in the log
    /// of another replica.
    pub(super) fn record_start(&self, offset: Offset) -> Offset {
        match (self.record_at(offset), self.log.find(offset)) {
            (Ok(Some(_)), _) | (_, None) => offset,
            (_, Some(file)) => file.start.max(self.log.min()),
        }
    }

    /// Dispatches the log from `begin` on again, for the queues that were removed. The other queues have these entries
    /// already. After an error the dispatcher continues where this has stopped.
    pub(super) fn dispatch_again(&self, d: &mut Dispatcher, begin: Offset) {
        let reached = d.position;
        d.rewind(begin);
        let mut round = Ok(Round::Progress);
        while d.position < reached && matches!(round, Ok(Round::Progress)) {
            round = self.dispatch_round(d, reached, OnGap::Fill);
        }
        match round {
            // The dispatcher has the place repaired, and goes on from there.
            Ok(Round::Stuck(_) | Round::Changed) => {}
            Ok(_) => d.position = reached,
            Err(error) => warn!(%error, "consume queues cannot be written; trying again"),
        }
        self.set_dispatched(d.position);
    }

    /// Whether the record's topic was deleted after the record was written.
    pub(crate) fn is_deleted(&self, record: &Record<'_>) -> bool {
        record.physical_offset < self.topics.get().deleted_below(record.topic)
    }

    /// Forgets the queue offsets of deleted topics that are not used any more, once their messages have left the log. A
    /// new topic of such a name begins with 0. Returns how many topics were forgotten.
    ///
    /// Unused light queues go only if there are more than `light_queues`. They expire without an operator, and their
    /// consumers may keep their offsets themselves.
    pub fn forget_topics(&self, is_used: &dyn Fn(&str) -> bool, light_queues: usize) -> Result<usize, StoreError> {
        let is_used = |topic: &str| is_used(topic) || self.queues.has(topic);
        let before = self.topics.get();
        let mut unused = before.unused(is_used);
        if unused.iter().filter(|it| light_queue::is_light(it)).count() <= light_queues {
            unused.retain(|it| !light_queue::is_light(it));
        }
        self.topics.change(|limits| limits.forget(&unused))?;
        let mut writer = self.writer.lock();
        // A topic that was created again meanwhile may have messages already, and keeps their queue offsets. So does a
        // light queue, which is not created.
        let has_grown = |topic: &str| writer.next.has_passed(topic, |id| before.queue_end(topic, id));
        let forgotten: Vec<_> = unused.iter().filter(|it| !is_used(it) && !has_grown(it)).collect();
        forgotten.into_iter().for_each(|it| writer.next.forget(it));
        Ok(unused.len())
    }

    /// Notes the queues that continue with `next`, although they had reached a higher offset on a replica that is lost.
    /// See [`QueueOffsets::raise_to`].
    pub(crate) fn note_resumed(&self, next: &QueueOffsets) -> Result<(), StoreError> {
        self.topics.change(|limits| {
            let all: Vec<_> = limits.queue_ends().map(|(topic, id, end)| (topic.to_owned(), id, end)).collect();
            for (topic, id, end) in all {
                let next = next.get(&topic, id);
                if next < end && next > limits.queue_begin(&topic, id) {
                    limits.resume(&topic, id, next, end);
                }
            }
        })
    }

    /// The queue offset at which a consumer continues if its own is beyond the queue's end. Usually it has read
    /// messages that this replica has lost, and continues at the end, or where the queue went on without them. If a
    /// RocketMQ master has begun the queue with 0 again, the consumer has read none of its messages, and continues with
    /// the first.
    ///
    /// Pass the bounds that the offset was compared with. The queue may have grown past it since.
    pub fn corrected(&self, topic: &str, queue_id: i32, (min, max): (i64, i64)) -> i64 {
        let limits = self.topics.get();
        match limits.queue_resumed(topic, queue_id) {
            // The queue has passed its old end, so the consumer's offset is no longer from that time.
            _ if max >= limits.queue_begin(topic, queue_id) => max,
            Some(resumed) if (min..=max).contains(&resumed) => resumed,
            _ => min,
        }
    }

    /// Removes what the previous process has not removed of deleted topics. Called at the start.
    pub(crate) fn finish_deletions(&self) -> Result<(), StoreError> {
        let limits = self.topics.get();
        let mut left = Vec::new();
        for queue in self.queues.all() {
            let below = limits.deleted_below(&queue.topic);
            if below > 0 && queue.first_record()?.is_some_and(|first| first < below) {
                left.push(queue);
            }
        }
        if left.is_empty() || self.log.files().is_empty() {
            return left.iter().try_for_each(|queue| queue.clear());
        }
        // RocketMQ's broker may have built these queues again from the old records, instead of those of the new topic.
        // Only the whole log tells what belongs into them.
        self.log.set_log_start(self.load_log_start()?);
        let min = self.log.min();
        self.checkpoint.save(|it| {
            it.master_flushed_offset = it.flushed();
            it.verified = Some(Verified::no_queues(min));
        })?;
        left.iter().try_for_each(|queue| queue.clear())
    }

    /// Adapts the deletions to a log that ends at `end`: later records are new.
    pub(crate) fn cut_topics(&self, end: Offset) -> Result<(), StoreError> {
        self.topics.change(|limits| limits.cut(end))
    }

    /// The queue offset that each queue's next message would get on this replica.
    pub fn queue_ends(&self) -> Vec<QueueEnd> {
        let to_end = |(topic, queue_id, end): (&str, i32, i64)| QueueEnd { topic: topic.to_owned(), queue_id, end };
        self.with_next_offsets(|next| next.all().filter(|it| it.2 > 0).map(to_end).collect())
    }

    /// [`Store::queue_ends`] of the queues of one topic that have had messages since its last deletion.
    pub fn queue_ends_of(&self, topic: &str) -> BTreeMap<i32, i64> {
        let mut ends = self.with_next_offsets(|next| next.of(topic));
        ends.retain(|queue_id, end| *end > self.queue_begin(topic, *queue_id));
        ends
    }

    fn with_next_offsets<T>(&self, read: impl FnOnce(&QueueOffsets) -> T) -> T {
        let dispatch = self.dispatch.lock();
        let writer = self.writer.lock();
        if writer.stale { read(&self.count_tail(&dispatch).next) } else { read(&writer.next) }
    }

    /// Sets the lowest queue offsets that this replica gives to new messages when it is master. Consumers have read up
    /// to these offsets on another replica, so no new message may get a lower one.
    ///
    /// This never lowers an offset. Messages that a master has numbered lower are read as before. Until there are any,
    /// a queue without entries begins and ends at `end`. The change is durable when this returns.
    pub fn raise_queue_ends(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
        // Entries that are confirmed and on disk already tell the end of their queue. Retention notes that end when it
        // deletes them.
        let kept = self.dispatched_offset().min(self.log.flushed());
        let follows_from_log = |it: &QueueEnd| {
            self.queues.get(&it.topic, it.queue_id).is_some_and(|queue| {
                let (min, max) = queue.bounds();
                min < max && queue.next_at(kept).is_ok_and(|next| next >= it.end)
            })
        };
        let mut in_log = self.ends_in_log.lock();
        let unknown: Vec<QueueEnd>;
        (*in_log, unknown) = ends.iter().cloned().partition(follows_from_log);
        drop(in_log);
        self.keep_queue_ends(&unknown)
    }

    /// The queue offsets with which the queues of deleted topics go on.
    pub fn ends_at_deletion(&self) -> Vec<QueueEnd> {
        let limits = self.topics.get();
        let is_begin = |(topic, id, end): &(&str, i32, i64)| {
            let next = self.queues.get(topic, *id).map_or(0, |it| it.max());
            let has_begun_lower = (1..*end).contains(&next);
            limits.queue_begin(topic, *id) == *end && !has_begun_lower && limits.queue_resumed(topic, *id).is_none()
        };
        let to_end = |(topic, queue_id, end): (&str, i32, i64)| QueueEnd { topic: topic.to_owned(), queue_id, end };
        limits.queue_ends().filter(is_begin).map(to_end).collect()
    }

    /// [`Store::queue_begin`] of the queues that have begun anew, and of which nothing has expired since.
    pub fn queue_begins(&self) -> Vec<QueueEnd> {
        let is_first = |it: &QueueEnd| self.queue_bounds(&it.topic, it.queue_id).is_some_and(|(min, _)| min == it.end);
        self.topics.get().queue_begins().filter(is_first).collect()
    }

    /// Takes over a master's [`Store::queue_begins`]. This log may begin too late to show them.
    pub fn keep_queue_begins(&self, mut begins: Vec<QueueEnd>) -> Result<(), StoreError> {
        // A queue with earlier entries notes its beginning when those are removed.
        begins.retain(|it| self.queues.get(&it.topic, it.queue_id).is_none_or(|queue| queue.bounds().0 >= it.end));
        self.topics.change(|limits| begins.iter().for_each(|it| limits.raise_begin(it)))
    }

    /// Like [`Store::raise_queue_ends`], for some of the queues.
    pub fn keep_queue_ends(&self, ends: &[QueueEnd]) -> Result<(), StoreError> {
        self.topics.change(|limits| limits.raise(ends))?;
        self.writer.lock().next.raise_to(&self.topics.get(), i64::MAX);
        Ok(())
    }

    /// The first and the next queue offset that consumers see. `None` if the queue never had a message. An empty queue
    /// begins at its end, but only after all copied records are in the queues.
    pub fn queue_bounds(&self, topic: &str, queue_id: i32) -> Option<(i64, i64)> {
        let complete = self.dispatched_offset() >= self.positions.copied_to.load(Ordering::Acquire);
        let own = self.queues.get(topic, queue_id).map(|queue| queue.bounds());
        if !complete || own.is_some_and(|(min, max)| min < max) {
            return own;
        }
        let end = self.known_end(topic, queue_id, own.map_or(0, |(_, max)| max));
        if end > 0 { Some((end, end)) } else { own }
    }

    /// Like [`Store::queue_bounds`], with the end that the queue is known to reach: from its entries, or from the
    /// master that this log was copied from. Before all copied records are in the queues, that may be beyond what
    /// consumers see.
    pub fn known_bounds(&self, topic: &str, queue_id: i32) -> (i64, i64) {
        let (min, max) = self.queues.get(topic, queue_id).map_or((0, 0), |queue| queue.bounds());
        let end = self.known_end(topic, queue_id, max);
        (if min < max { min } else { end }, end)
    }

    /// `next` is where the queue's entries end. Read it first: the limits change before entries are removed.
    fn known_end(&self, topic: &str, queue_id: i32, next: i64) -> i64 {
        let limits = self.topics.get();
        // Consumers must not be moved beyond the offset of the next append.
        if limits.is_renumbered(topic, queue_id, next) { next } else { limits.queue_end(topic, queue_id).max(next) }
    }
}
