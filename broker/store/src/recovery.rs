//! Recovery at the start of a store: finds the log's end, cuts what is no record, and brings the consume queues in line
//! with the log (S12).
//!
//! Recovery verifies the log from one of these places to its end:
//! - from the checkpoint's `dispatched`, if the queues match it: everything below is known to be complete. After a
//!   clean stop the queues are not even read (`queues_at_stop`);
//! - from the beginning, if the queues do not match it, or if there is no checkpoint;
//! - from the newest file that RocketMQ's timestamps and the queues confirm, if the checkpoint has no `dispatched`
//!   inside the log. Then RocketMQ has written the checkpoint, or a part of the log is gone.

pub(crate) mod abort_file;
pub(crate) mod checkpoint;
pub(crate) mod host_boot;
pub(crate) mod log_end;
pub(crate) mod log_folder;
pub(crate) mod provenance;

use crate::disk::{At, unless_missing};
use crate::log::LOG_START;
use crate::log::disk_reader::DiskReader;
use crate::log::filler;
use crate::log::mapped_file::MappedFile;
use crate::log::scan::{Step, Verify};
use crate::queues::consume_queue::ConsumeQueue;
use crate::queues::dispatch::{Dispatcher, OnGap, Round};
use crate::queues::queues_at_stop::StoppedAt;
use crate::{QueueEnd, Recovery, Store, StoreError};
use checkpoint::{Checkpoint, Verified, weighted_sum};
use log_end::MaybeTorn;
use proto::Offset;
use proto::message::MIN_SIZE;
use std::fs::read_to_string;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tracing::warn;

impl Store {
    /// Recovers the store and sets every position. No thread may run yet. `known` says how the previous process ended,
    /// and recovery adds what it finds.
    pub(crate) fn recover(&self, known: Recovery) -> Result<Recovery, StoreError> {
        self.remove_unfinished_tail()?;
        self.finish_truncation()?;
        self.finish_deletions()?;
        let kept_from = self.checkpoint.saved().kept_from;
        let recovery = self.recover_positions(known)?;
        let begin = if self.log.min() < 0 { recovery.max_offset } else { self.log.min() };
        self.positions.kept_from.store(kept_from.map_or(begin, |it| it.min(begin)), Ordering::Release);
        let recovery = Recovery { lacks_oldest_files: self.lacks_oldest_files(), ..recovery };
        self.cut_topics(recovery.max_offset)?;
        // Nothing on disk says which bytes came from a master, so all of them count as copied.
        self.positions.copied_to.store(recovery.max_offset, Ordering::Release);
        self.lower_checkpoint(recovery.max_offset, self.confirm_offset())?;
        self.intent_done()?;
        Ok(recovery)
    }

    /// Takes over a log to which checkpoint and queues do not belong, so this clears them. It keeps the ends of the
    /// queues, because consumers have read up to there. A log from DLedger is confirmed up to `carried_over`.
    pub(crate) fn take_log_as_it_is(&self, carried_over: Option<Offset>) -> Result<(), StoreError> {
        // An unfinished truncation was meant for the other log, too.
        self.intent_done()?;
        let queues = self.queues.all();
        let mut ends = Vec::new();
        for queue in &queues {
            queue.recover_by_walking(Offset::MAX)?;
            ends.push(QueueEnd { topic: queue.topic.to_string(), queue_id: queue.id, end: queue.next() });
        }
        self.topics.change(|limits| limits.raise(&ends))?;
        queues.iter().try_for_each(|queue| queue.clear())?;
        // The converter has synced a log that it carried over.
        let (physic_timestamp, confirm_offset) = carried_over.map_or((0, 0), |it| (node::clock::wall_ms(), it));
        self.checkpoint.save(|it| *it = Checkpoint { physic_timestamp, confirm_offset, ..Checkpoint::default() })
    }

    /// Lowers the checkpoint to the log's end. Otherwise the next start after a crash would take newer bytes there for
    /// verified and confirmed.
    pub(crate) fn lower_checkpoint(&self, end: Offset, confirm: Offset) -> Result<(), StoreError> {
        let mut lowered = self.checkpoint.saved();
        lowered.lower(end, confirm);
        if lowered == self.checkpoint.saved() && self.checkpoint.is_synced() {
            return Ok(());
        }
        self.checkpoint.save(|it| it.lower(end, confirm))
    }

    /// Finds the log's end, cuts what is behind it, and brings the queues in line with the log. Sets all positions.
    fn recover_positions(&self, known: Recovery) -> Result<Recovery, StoreError> {
        let saved = self.checkpoint.saved();
        let log_start = self.load_log_start()?;
        self.log.set_log_start(log_start);
        *self.checksummed.lock() = saved.checksummed;
        let Some(last) = self.log.files().last().cloned() else {
            let lost_flushed = self.detect_losses(&saved, log_start, &known)? || self.detect_lost_store(&saved)?;
            let entries = self.recover_queues_without_log(log_start)?;
            // The log of this checkpoint is gone. Reset the checkpoint to the beginning of the new log, of which
            // nothing is on disk yet.
            self.checkpoint.save(|checkpoint| {
                checkpoint.verified = Some(Verified { dispatched: log_start, entries });
                checkpoint.master_flushed_offset = log_start;
                checkpoint.confirm_offset = log_start;
            })?;
            self.set_positions(log_start, log_start, log_start);
            return Ok(Recovery { lost_flushed, max_offset: log_start, ..known });
        };
        let min = self.log.min();
        let flushed = saved.flushed();
        let suspect =
            if known.unclean && saved.verified.is_some() { MaybeTorn::Behind(flushed) } else { MaybeTorn::Nobody };
        let stopped_at = StoppedAt::new(&saved, min);
        let mut is_as_left = stopped_at.is_some() && self.queues.stopped_at == stopped_at;
        let begin = match saved.verified.filter(|verified| (min..=last.end()).contains(&verified.dispatched)) {
            Some(verified) if (is_as_left || self.queues_match(verified)?) && self.last_entry_is_right()? => {
                verified.dispatched
            }
            verified => {
                is_as_left = false;
                for queue in self.queues.all() {
                    queue.recover_by_walking(last.end())?;
                }
                if verified.is_some() {
                    // The queues do not match the checkpoint. Some are lost, and only the whole log tells what was in
                    // them. Save a checkpoint without queues: the rebuilt ones may match the old one before they are on
                    // disk.
                    self.checkpoint.save(|it| it.verified = Some(Verified::no_queues(min)))?;
                    min
                } else {
                    self.first_to_verify(&saved, &known)
                }
            }
        };
        let is_format_1 = !is_as_left && saved.verified.is_some_and(|it| self.matches_in_format_1(it));
        let end = self.find_end(begin, flushed, suspect)?;
        let lost_flushed = self.detect_losses(&saved, end.at, &known)?;
        let cut = self.cut_after(&end, &known)?;
        if known.unclean {
            self.log.finish_zeroing(end.at)?;
        }
        // The previous process may have died after a failed flush. No later flush would write those pages.
        if known.unclean
            && let Err(error) = self.log.dirty(begin.max(flushed).min(end.at), end.at)
        {
            warn!(%error, "what the process before had not flushed is taken for written if the kernel says so");
        }
        for queue in self.queues.all() {
            queue.cut(end.at)?;
        }
        // The queues have entries up to here.
        let built = match saved.verified {
            Some(verified) if verified.dispatched == begin => begin,
            _ => self.queues.all().iter().map(|queue| queue.max_physical()).max().unwrap_or(-1),
        };
        let confirm = if self.config.replicated { saved.confirm_offset.clamp(min, end.at.max(min)) } else { end.at };
        self.set_positions(end.at, begin.min(end.at), confirm);
        // Consumers may have seen the existing entries. If they were hidden again, these consumers would move back.
        self.rebuild_queues(begin.min(end.at), confirm.max(built).min(end.at), &saved)?;
        if is_format_1 {
            self.note_deletions_of_format_1(begin)?;
        }
        if !is_as_left {
            self.queues.all().iter().try_for_each(|queue| queue.correct_min(min))?;
            // An operator or RocketMQ may have deleted the oldest files. A broker with a full disk has to start.
            if min > 0
                && let Err(error) = self.keep_ends(min)
            {
                warn!(%error, "the ends of expired queues are not noted: do not remove the folder `consumequeue`");
            }
        }
        self.intent_done()?;
        let lost_unflushed = known.lost_unflushed || cut.may_have_lost;
        Ok(Recovery { cut: cut.said, lost_flushed, lost_unflushed, max_offset: end.at, ..known })
    }

    /// Recovers the queues of a log without files, and returns the sum of their ends. Queue offsets of lost messages
    /// must not be used again. Otherwise a consumer would miss a new message, or get one twice.
    fn recover_queues_without_log(&self, log_start: Offset) -> Result<i64, StoreError> {
        for queue in self.queues.all() {
            if log_start > 0 {
                queue.recover_by_walking(log_start)?;
                queue.correct_min(log_start)?;
            } else {
                queue.clear()?;
            }
        }
        Ok(weighted_sum(&self.queues.all()))
    }

    /// The start of the newest file that the queues reach, and after a crash the checkpoint's timestamps, too. These
    /// alone prove nothing: the queues may have been deleted, or be in RocketMQ's RocksDB.
    fn first_to_verify(&self, saved: &Checkpoint, known: &Recovery) -> Offset {
        let min = self.log.min();
        // The checkpoint is lost or knows no queue. Only the whole log tells what belongs into the queues.
        if (Checkpoint { physic_timestamp: 0, confirm_offset: 0, kept_from: None, ..*saved }) == Checkpoint::default() {
            return min;
        }
        let built = self.queues.all().iter().map(|queue| queue.max_physical()).max().unwrap_or(-1);
        let vouched = |file: &MappedFile| match examine(file, file.start, Verify::Whole) {
            Step::Record(first) => {
                let was_flushed = !known.unclean || (1..=saved.min_timestamp()).contains(&first.store_timestamp);
                was_flushed && first.physical_offset <= built
            }
            _ => false,
        };
        self.log.files().iter().rev().find(|file| vouched(file)).map_or(min, |file| file.start.max(min))
    }

    /// Finds out whether data is lost, and notes a loss on disk. This must happen before the cut, because the next
    /// start would find nothing missing.
    fn detect_losses(&self, saved: &Checkpoint, end: Offset, known: &Recovery) -> Result<bool, StoreError> {
        // With asynchronous flush a restart of the host loses confirmed messages, although its disk is fine.
        let keeps_confirmed = self.config.replicated && !known.lost_unflushed;
        let confirmed = if keeps_confirmed { saved.confirm_offset } else { 0 };
        let lost = self.has_lost(saved, confirmed, end);
        if lost {
            let advice = match self.config.has_master {
                true => "this replica leaves the SyncStateSet until it has copied that from the master",
                false => {
                    "look into the disk. If a slave has these messages, follow `Choose the log that stays` in \
                          docs/RECOVERY.md"
                }
            };
            let log = self.log.dir.display();
            warn!(end, %log, advice, "the log ends before something that was on disk or confirmed");
            host_boot::note_lost_flushed(&self.config.root, &self.disk)?;
        }
        Ok(lost)
    }

    /// Notes a loss if a replica with an id has a log and no checkpoint. Only the checkpoint tells how long
    /// the log was, so its newest files may be gone, too (S7).
    pub(crate) fn detect_lost_checkpoint(&self) -> Result<bool, StoreError> {
        let lost = self.config.has_id && self.checkpoint.saved() == Checkpoint::default() && self.log.min() >= 0;
        if lost {
            let advice = "this replica leaves the SyncStateSet until it has compared its log with the master's";
            warn!(store = %self.config.root.display(), advice, "the file `checkpoint` is missing or empty");
            host_boot::note_lost_flushed(&self.config.root, &self.disk)?;
        }
        Ok(lost)
    }

    /// Like [`Store::detect_losses`], for a store without a log. The identity file may be outside the store, or be all
    /// that an operator has left of it.
    fn detect_lost_store(&self, saved: &Checkpoint) -> Result<bool, StoreError> {
        let lost = self.config.has_id && *saved == Checkpoint::default();
        if lost {
            let advice = "it does not count as in sync; if its disk is only not mounted, stop the broker and mount it";
            warn!(store = %self.config.root.display(), advice, "this replica has an id, and its store is new");
            host_boot::note_lost_flushed(&self.config.root, &self.disk)?;
        }
        Ok(lost)
    }

    /// Whether a whole record is missing that was on disk or confirmed (S7). Half a record is no loss: a slave flushes
    /// and confirms what it has of a record before the rest arrives.
    fn has_lost(&self, saved: &Checkpoint, confirmed: Offset, end: Offset) -> bool {
        // The disk may have changed the size field, so that a whole record looks like the half of a larger one.
        let smaller_size = |file: Arc<MappedFile>| {
            let mut reader = DiskReader::default();
            let size = reader.record_size(&file, end)?;
            Some(size.min(reader.size_by_lengths(&file, end, file.end()).unwrap_or(size)))
        };
        let size = self.log.find(end).and_then(smaller_size).unwrap_or(0).max(MIN_SIZE);
        saved.flushed().max(confirmed) >= end + size as Offset
    }

    /// `flushed` is where recovery began to verify. Everything below it counts as on disk, and as dispatched.
    fn set_positions(&self, max: Offset, flushed: Offset, confirm: Offset) {
        self.cut_checksummed(max);
        self.log.flushed_watch.send_replace(flushed);
        self.positions.confirm.store(confirm, Ordering::Release);
        self.set_dispatched(flushed);
        self.dispatch.lock().rewind(flushed);
        self.log.set_appended_from(max);
        self.log.publish_max(max);
    }

    /// Cuts each queue to the checkpoint. Returns whether the queues have as many entries as the checkpoint says.
    fn queues_match(&self, verified: Verified) -> Result<bool, StoreError> {
        for queue in self.queues.all() {
            queue.recover_below(verified.dispatched)?;
            if self.lacks_beginning(&queue)? {
                warn!(queue = %queue.dir.display(), "the first file of a consume queue is missing");
                queue.clear()?;
            }
        }
        let matches = weighted_sum(&self.queues.all()) == verified.entries || self.matches_in_format_1(verified);
        if !matches {
            warn!("consume queues are not what the checkpoint says; rebuilding from the commit log");
        }
        Ok(matches)
    }

    /// Whether a queue may have lost its first file. Otherwise its first slot is blank or has expired, or the store has
    /// noted that the queue begins there.
    fn lacks_beginning(&self, queue: &ConsumeQueue) -> Result<bool, StoreError> {
        let (limits, start) = (self.topics.get(), queue.state().start);
        let noted = [0, limits.queue_end(&queue.topic, queue.id), limits.queue_begin(&queue.topic, queue.id)];
        if noted.contains(&start) {
            return Ok(false);
        }
        let first = queue.entry(start).at(&queue.dir, "read")?;
        Ok(first.is_some_and(|it| it.is_written() && !it.is_pre_blank() && it.offset > self.log.min()))
    }

    /// Whether the newest entry of all queues points at its record. If not, log and queues do not belong together, or a
    /// disk has lost data. Only the whole log can tell.
    fn last_entry_is_right(&self) -> Result<bool, StoreError> {
        let Some(queue) = self.queues.all().into_iter().max_by_key(|queue| queue.max_physical()) else {
            return Ok(true);
        };
        let Some((index, entry)) = queue.last_entry()? else { return Ok(true) };
        // The record may have expired, or be behind the log's end.
        let Some(file) = self.log.find(entry.offset).filter(|_| entry.offset >= self.log.min()) else {
            return Ok(true);
        };
        let (at, head) = (file.position(entry.offset), MIN_SIZE.min((file.end() - entry.offset) as usize));
        let is_readable = DiskReader::default().can_read(&file, entry.offset, head);
        // The message is lost, and a filler has taken its place.
        if is_readable && filler::covers(file.bytes(at..at + head)) {
            return Ok(true);
        }
        let is_right = match examine(&file, entry.offset, Verify::Checksum) {
            Step::Record(record) => self.is_at(&record, &queue, index) && record.size as i32 == entry.size,
            _ => false,
        };
        if !is_right {
            warn!(
                topic = %queue.topic,
                queue = queue.id,
                index,
                offset = entry.offset,
                "the newest entry of the consume queues points at no record of theirs; verifying the whole commit log"
            );
        }
        Ok(is_right)
    }

    /// Dispatches the log from `begin` to `limit`. If a queue may lack earlier entries, this starts again at the log's
    /// beginning.
    fn rebuild_queues(&self, begin: Offset, limit: Offset, saved: &Checkpoint) -> Result<(), StoreError> {
        let mut d = self.dispatch.lock();
        *d = Dispatcher::at(begin);
        d.last_store_timestamp = saved.logics_timestamp;
        // If the queues have everything below `begin`, only a lost message leaves a gap. To read the whole log again
        // would take hours, and not fill it.
        let has_all = begin <= self.log.min() || saved.verified.is_some_and(|it| it.dispatched == begin);
        let mut on_gap = if has_all { OnGap::Fill } else { OnGap::Report };
        // The next start goes by the queues' ends, so it would begin later than this one.
        if self.log.files().last().is_some_and(|last| begin < last.start) {
            self.forget_flush_of_queues()?;
        }
        loop {
            match self.dispatch_round(&mut d, limit, on_gap)? {
                Round::Progress => {}
                Round::Idle => return Ok(()),
                Round::Gap => {
                    warn!(
                        offset = d.position,
                        "a consume queue lacks entries; rebuilding from the start of the commit log"
                    );
                    self.forget_flush_of_queues()?;
                    on_gap = OnGap::Fill;
                    d.rewind(self.log.min());
                }
                Round::Stuck(why) if d.position < begin => {
                    warn!(offset = d.position, %why, "no record where one should begin; consume queues are rebuilt \
                        from behind it");
                    d.rewind(begin);
                }
                // The dispatch thread has it repaired.
                Round::Stuck(_) | Round::Changed => return Ok(()),
            }
        }
    }

    /// Call this before queues are built anew. After a crash RocketMQ's checkpoint would vouch for half-built ones.
    fn forget_flush_of_queues(&self) -> Result<(), StoreError> {
        let saved = self.checkpoint.saved();
        let vouches = saved.verified.is_none() && saved.logics_timestamp > 0;
        if vouches { self.checkpoint.save(|it| it.logics_timestamp = 0) } else { Ok(()) }
    }

    /// Where the log begins, or where an empty log ends, if no file's name tells it ([`LOG_START`]). Otherwise 0.
    pub(crate) fn load_log_start(&self) -> Result<Offset, StoreError> {
        let path = self.config.root.join(LOG_START);
        let Some(start) = unless_missing(read_to_string(&path).map(Some)).at(&path, "read")? else { return Ok(0) };
        let start: Offset = start.trim().parse().map_err(|_| {
            StoreError::Unusable(format!(
                "{}: `{}` is no offset; delete it if the log has files and begins where the first of them does",
                path.display(),
                start.trim()
            ))
        })?;
        let applies = self.log.files().first().is_none_or(|first| (first.start..first.end()).contains(&start));
        Ok(if applies { start } else { 0 })
    }

    pub(crate) fn save_log_start(&self, offset: Offset) -> Result<(), StoreError> {
        let path = self.config.root.join(LOG_START);
        self.disk.replace(&path, offset.to_string().as_bytes()).at(&path, "write")?;
        self.log.set_log_start(offset);
        Ok(())
    }
}

/// Examines one place of a log file, which the disk may not be able to read.
fn examine(file: &MappedFile, at: Offset, verify: Verify) -> Step<'_> {
    DiskReader::default().step(file, at, file.size(), verify)
}
