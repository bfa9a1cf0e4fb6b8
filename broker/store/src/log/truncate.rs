//! Cuts the log where it diverges from the master's (S9), and after its last whole record before a new epoch. Also
//! starts an empty log.
//!
//! A truncation first writes its intent to a small file. If it fails or the process dies, the next start finishes it.
//! So a crash between two steps never brings the tail back. The file has two decimal numbers: where to cut, and the
//! checkpoint's `logics_timestamp`.

use crate::disk::{At, lacks_descriptor, unless_missing};
use crate::log::append::AppendGate;
use crate::log::disk_reader::DiskReader;
use crate::log::scan::{Step, Verify};
use crate::log::{CutError, INTENT};
use crate::queues::dispatch::Dispatcher;
use crate::queues::offsets::QueueOffsets;
use crate::recovery::checkpoint::{Verified, weighted_sum};
use crate::{Store, StoreError, TruncatedTail};
use node::clock::monotonic_ms;
use proto::light_queue;
use proto::{Epoch, Offset, queue_entry};
use std::fs::read_to_string;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::{info, warn};

/// Pause before a step is tried again for which the process had no free file descriptor.
const DESCRIPTOR_RETRY: Duration = Duration::from_millis(50);

/// The steps of a truncation, for tests that stop after one of them as a crash would.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StopAfter {
    Never,
    AfterCopy,
    AfterIntent,
    AfterLog,
    AfterQueues,
    AfterCheckpoint,
}

/// The part of the log that is not in the consume queues yet.
pub(crate) struct Tail {
    /// The number of each queue's next message.
    pub next: QueueOffsets,
    /// The end of the last whole record.
    pub end: Offset,
    pub stop: TailStop,
}

/// Why no whole record follows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TailStop {
    LogEnd,
    /// The rest of a record is still to come.
    Unfinished,
    Damaged(String),
}

/// Returns the two numbers of an intent.
fn parse_intent(text: &str) -> Option<(Offset, i64)> {
    match text.trim().split_once(' ') {
        Some((to, timestamp)) => to.parse().ok().zip(timestamp.parse().ok()),
        None => crate::migrate::intent_without_timestamp(text.trim()),
    }
}

impl Store {
    /// Cuts the log at `to` in one crash-safe step (S9). The consume queues and all positions follow. Returns where the
    /// cut tail is kept, a folder whose name contains `epoch`, or `None` if there was nothing to cut. The cut is
    /// durable when this returns.
    pub fn truncate(&self, to: Offset, epoch: Epoch) -> Result<Option<TruncatedTail>, StoreError> {
        self.truncate_until(to, epoch, StopAfter::Never)
    }

    /// When [`Store::seal_tail`] has last read a message, in monotonic milliseconds. It reads all that are in no queue
    /// yet, which takes minutes for a large log without queues.
    pub fn tail_read_at(&self) -> u64 {
        self.health.counted_ms.load(Ordering::Relaxed)
    }

    pub(crate) fn truncate_until(
        &self,
        to: Offset,
        epoch: Epoch,
        stop: StopAfter,
    ) -> Result<Option<TruncatedTail>, StoreError> {
        let crash = |step: StopAfter| {
            if step == stop { Err(StoreError::Unusable(format!("stopped {step:?}"))) } else { Ok(()) }
        };
        // Take the locks in the order that `store` requires.
        let _checkpoint = self.checkpoint_lock.lock();
        let mut d = self.dispatch.lock();
        let mut writer = self.writer.lock();
        self.refuse_if_open(&writer.gate, "truncated")?;
        let max = self.log.max();
        if to >= max {
            return Ok(None);
        }
        let kept = self.keep_tail(epoch, to.max(self.log.min()), max)?;
        crash(StopAfter::AfterCopy)?;
        self.note_intent(to)?;
        let done = self.retry_without_descriptors(|| {
            crash(StopAfter::AfterIntent)?;
            writer.next = QueueOffsets::default();
            writer.stale = true;
            self.cut_log(to)?;
            self.cut_topics(to)?;
            crash(StopAfter::AfterLog)?;
            for queue in self.queues.all() {
                queue.cut(to)?;
            }
            crash(StopAfter::AfterQueues)?;
            if d.position > to {
                // The end of the last record that is still indexed is a record boundary below `to`, and `to` itself
                // need not be one.
                let built = self.queues.all().iter().map(|queue| queue.max_physical()).max().unwrap_or(-1);
                let floor = if self.log.files().is_empty() { to } else { self.log.min() };
                d.rewind(built.max(floor).min(to));
                self.set_dispatched(d.position);
            }
            self.cut_index(d.position);
            self.recent.cut(d.position);
            match self.checkpoint.saved().verified {
                // Usually nothing is cut that the checkpoint covers. Thousands of queues would take long to sync, and
                // the new master waits for this replica.
                Some(known) if known.dispatched <= to && !self.has_failed() => self.lower_checkpoint(to, to)?,
                _ => {
                    let queues = self.queues.all();
                    let entries = weighted_sum(&queues);
                    self.save_verified(Verified { dispatched: d.position, entries }, &queues, d.last_store_timestamp)?;
                }
            }
            crash(StopAfter::AfterCheckpoint)?;
            self.intent_done()
        });
        if let Err(error) = &done {
            self.fail(format!("truncation to {to} not finished: {error}; it will be when the broker starts again"));
        }
        done?;
        info!(to, from = max, bytes = max - to, kept = %kept.path.display(), "commit log truncated");
        Ok(Some(kept))
    }

    /// Writes the intent of a truncation. After an error there is none, or the store has failed.
    fn note_intent(&self, to: Offset) -> Result<(), StoreError> {
        let path = self.config.root.join(INTENT);
        let intent = format!("{to} {}", self.checkpoint.saved().logics_timestamp);
        self.disk.replace(&path, intent.as_bytes()).at(&path, "write").inspect_err(|_| {
            // The file may be there all the same. Then the next start would cut what is appended until then.
            if let Err(error) = self.retry_without_descriptors(|| self.intent_done()) {
                self.fail(format!("truncation to {to} not begun, and its intent stays: {error}"));
            }
        })
    }

    /// Does a step of a change that must be finished once it is begun. If the process has no free file descriptor, this
    /// waits until it has, because a restart would not help. The step must allow to be repeated.
    pub(crate) fn retry_without_descriptors<T>(
        &self,
        mut step: impl FnMut() -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        loop {
            match step() {
                Err(error) if self.free_descriptors_after(&error) && !self.is_stopped() => {
                    std::thread::sleep(DESCRIPTOR_RETRY);
                }
                done => return done,
            }
        }
    }

    /// Closes idle files if the process had no free file descriptor, so that a later try may succeed. Returns whether
    /// that was the error.
    pub(crate) fn free_descriptors_after(&self, error: &StoreError) -> bool {
        let lacks = matches!(error, StoreError::Io { source, .. } if lacks_descriptor(source));
        if lacks {
            self.queues.open_files.close_all();
        }
        lacks
    }

    fn refuse_if_open(&self, gate: &AppendGate, what: &str) -> Result<(), StoreError> {
        match gate {
            AppendGate::Open(epoch) => {
                Err(StoreError::Unusable(format!("the log cannot be {what} while it takes appends of epoch {epoch}")))
            }
            AppendGate::Closed(_) => Ok(()),
        }
    }

    /// Removes the tail, first for readers and then from the files. The caller holds the append lock.
    fn cut_log(&self, to: Offset) -> Result<(), StoreError> {
        let _flush = self.log.flush_lock.lock();
        let cut_to = self.note_start_of_empty(to)?;
        self.cut_checksummed(to);
        self.positions.confirm.fetch_min(to, Ordering::AcqRel);
        self.positions.copied_to.fetch_min(to, Ordering::AcqRel);
        self.log.publish_max(to);
        self.damages.remove(to..Offset::MAX);
        let flushed = self.log.flushed().min(to);
        self.log.flushed_watch.send_replace(flushed);
        self.positions.flush_wanted.fetch_min(to, Ordering::AcqRel);
        self.cut_files(cut_to)
    }

    /// Forgets what was verified from `to` on.
    pub(crate) fn cut_checksummed(&self, to: Offset) {
        let rest = self.checksummed().below(to);
        *self.checksummed.lock() = rest;
        // No record need begin at `to`.
        if self.positions.scrubbed.load(Ordering::Acquire) > to {
            self.begin_scrub();
        }
    }

    /// Cuts the files of the log. If that is begun and cannot be finished, the store fails, because the disk may bring
    /// back what was cut.
    fn cut_files(&self, to: Offset) -> Result<(), StoreError> {
        self.log.cut(to).map_err(|error| {
            if let CutError::Unfinished(error) = &error {
                self.fail(format!(
                    "commit log not completely cut at {to}: {error}; restart the broker once the disk works"
                ));
            }
            error.into()
        })
    }

    /// Returns where to cut the files so that the log ends at `to`. If no file stays, no name tells where the log ends.
    /// This then notes it, in place of an earlier start.
    fn note_start_of_empty(&self, to: Offset) -> Result<Offset, StoreError> {
        if !self.log.files().is_empty() && to > self.log.min() {
            return Ok(to);
        }
        self.save_log_start(to)?;
        Ok(0)
    }

    /// Finishes a truncation that the previous process has begun. Called at the start, before recovery cuts the queues.
    pub(crate) fn finish_truncation(&self) -> Result<(), StoreError> {
        let path = self.config.root.join(INTENT);
        let Some(text) = unless_missing(read_to_string(&path).map(Some)).at(&path, "read")? else { return Ok(()) };
        let (to, dispatched_at) = parse_intent(&text).ok_or_else(|| {
            StoreError::Unusable(format!(
                "{}: `{}` is no offset; a truncation was under way, and where it cut is lost. The end of this log may \
                be no part of the set's: follow `Copy a replica anew` in docs/RECOVERY.md",
                path.display(),
                text.trim()
            ))
        })?;
        // RocketMQ's broker ignores the file. The log may now have newer messages where the tail was. If the tail is
        // still there, the next handshake cuts it.
        let saved = self.checkpoint.saved();
        if saved.verified.is_none() && saved.logics_timestamp > dispatched_at {
            warn!(to, "an unfinished truncation is dropped, because RocketMQ's broker has used the store since");
            return self.intent_done();
        }
        warn!(to, "finishing the truncation that the process before did not");
        let start = self.load_log_start()?;
        self.log.set_log_start(start);
        if !self.log.files().is_empty() {
            let cut_to = self.note_start_of_empty(to)?;
            self.log.cut(cut_to)?;
        } else if to < start {
            self.save_log_start(to)?;
        }
        self.checkpoint.save(|it| it.lower(to, to))
    }

    /// Removes the intent. Call this when all steps of the truncation are done.
    pub(crate) fn intent_done(&self) -> Result<(), StoreError> {
        let path = self.config.root.join(INTENT);
        if path.exists() { self.disk.remove(&path).at(&path, "remove") } else { Ok(()) }
    }

    /// Cuts the log after its last whole record, and derives the next queue offsets from the log. Returns the log's
    /// end, where a new epoch starts. Fails while the store takes appends, and if the log is damaged.
    pub fn seal_tail(&self) -> Result<Offset, StoreError> {
        let d = self.dispatch.lock();
        let mut writer = self.writer.lock();
        self.refuse_if_open(&writer.gate, "sealed")?;
        let Tail { next, end, stop } = self.count_tail(&d);
        match stop {
            TailStop::LogEnd => {}
            TailStop::Unfinished => {
                info!(at = end, cut = self.log.max() - end, "cutting the log after its last whole record");
                // Lower the checkpoint first. After a crash a confirm offset inside the cut record would confirm what
                // the new master writes there, and the flushed part of the record would look like a loss. Lower it once
                // more after the cut, because the checkpoint thread may have saved older values meanwhile.
                self.positions.confirm.fetch_min(end, Ordering::AcqRel);
                self.lower_checkpoint(end, end)?;
                let max = self.log.max();
                // If the cut is not begun, publish the old end again. The next try must find the rest of the record, or
                // it would stand behind new messages.
                self.cut_log(end).inspect_err(|_| {
                    if !self.has_failed() {
                        self.log.publish_max(max);
                    }
                })?;
                self.cut_index(end);
                self.lower_checkpoint(end, end)?;
            }
            TailStop::Damaged(why) => return Err(self.damaged(end, &why)),
        }
        // Do this even without a cut: an earlier call may have cut the log and failed afterwards.
        self.cut_topics(end)?;
        self.note_resumed(&next)?;
        // The log may have messages of this replica's own earlier mastership that are in no queue yet.
        self.positions.copied_to.fetch_max(end, Ordering::AcqRel);
        writer.next = next;
        writer.stale = false;
        Ok(end)
    }

    /// Walks the log from the end of the consume queues to its own end. This process has verified these bytes at its
    /// start or received them itself, so no power failure has torn them.
    pub(crate) fn count_tail(&self, d: &Dispatcher) -> Tail {
        let max = self.log.max();
        let mut end = d.position.max(self.log.min()).min(max);
        let mut next = self.queues.ends();
        let mut stop = TailStop::LogEnd;
        let mut reader = DiskReader::default();
        while end < max {
            self.health.counted_ms.store(monotonic_ms(), Ordering::Relaxed);
            let Some(file) = self.log.find(end) else { break };
            // Without controllers no other replica can lead, and this one repairs its log only once it runs.
            let verify = if self.config.replicated { self.verification_at(end) } else { Verify::Checksum };
            let step = match self.may_be_on_disk_only(end) {
                true => reader.step(&file, end, (max - end) as usize, verify),
                false => file.step(end, (max - end) as usize, verify),
            };
            match step {
                Step::Record(record) => {
                    if !self.is_deleted(&record) {
                        next.follow(&record);
                    }
                    light_queue::appearances(&record).iter().for_each(|it| next.follow(it));
                    end += record.size as i64;
                    continue;
                }
                Step::NextFile(file_start) => {
                    end = file_start;
                    continue;
                }
                Step::Partial => {
                    // Only the lengths tell a changed size field. A search for intact records would find those that a
                    // producer has put into a body.
                    stop = match DiskReader::default().size_by_lengths(&file, end, max) {
                        Some(size) if end + size as Offset <= max => {
                            TailStop::Damaged(format!("a record of {size} bytes whose size field says more"))
                        }
                        _ => TailStop::Unfinished,
                    }
                }
                Step::Unwritten => stop = TailStop::Damaged("zeroes where a record should begin".to_owned()),
                Step::Invalid(why) => stop = TailStop::Damaged(why),
            }
            break;
        }
        next.raise_to(&self.topics.get(), self.config.consume_queue_file_size as i64 / queue_entry::SIZE as i64);
        Tail { next, end, stop }
    }

    /// The error for a damaged log, which must not be cut. The damaged record and those behind it may have been
    /// acknowledged, because a slave hears late what is confirmed. If a new master cut them, every other replica would
    /// cut them, too (S9).
    fn damaged(&self, at: Offset, why: &str) -> StoreError {
        let path = self.log.find(at).map_or_else(|| self.log.dir.clone(), |file| file.path.clone());
        StoreError::Unusable(format!(
            "{}: commit log at {at}: {why}; this replica cannot be master with a damaged log: let another one lead and \
             restart this one, which then copies from the master what is damaged here",
            path.display()
        ))
    }

    /// Accepts appends from now on, under `epoch`. If the log is damaged, the store fails instead.
    pub fn open_writes(&self, epoch: Epoch) {
        if self.writer.lock().stale
            && let Err(error) = self.retry_without_descriptors(|| self.seal_tail())
        {
            self.fail(format!("writes stay closed: {error}"));
            return;
        }
        // Otherwise the first append would sync the folder, and all others would wait with it. If this fails, that
        // append tries again.
        if let Some(last) = self.log.files().last()
            && let Err(error) = last.ensure_ready()
        {
            warn!(file = %last.path.display(), %error, "the commit log's last file cannot be written yet");
        }
        self.health.is_far_behind.store(false, Ordering::Relaxed);
        self.writer.lock().gate = AppendGate::Open(epoch);
    }

    /// Starts an empty log at `offset`, for a new replica whose master no longer has the log's beginning. Fails if the
    /// log has bytes.
    pub fn start_at(&self, offset: Offset) -> Result<(), StoreError> {
        let _checkpoint = self.checkpoint_lock.lock();
        let mut d = self.dispatch.lock();
        let mut writer = self.writer.lock();
        self.refuse_if_open(&writer.gate, "started anew")?;
        let max = self.log.max();
        if offset < 0 || self.log.files().first().is_some_and(|first| first.start.max(self.log.min()) < max) {
            return Err(StoreError::Unusable(format!(
                "a log cannot start at {offset}: it holds bytes from {} to {max}",
                self.log.min()
            )));
        }
        // If this process dies half way, the checkpoint of the old log must not look like a loss.
        self.lower_checkpoint(offset, offset)?;
        self.cut_checksummed(0);
        let flush = self.log.flush_lock.lock();
        self.save_log_start(offset)?;
        self.cut_files(0)?;
        self.queues.all().iter().try_for_each(|queue| queue.clear())?;
        // The new log may lack every message of an idle queue.
        let ends = self.ends_in_log.lock().clone();
        self.topics.change(|limits| limits.raise(&ends))?;
        self.cut_topics(offset)?;
        self.positions.copied_to.store(offset, Ordering::Release);
        self.positions.kept_from.store(offset, Ordering::Release);
        self.log.publish_max(offset);
        self.log.flushed_watch.send_replace(offset);
        self.positions.confirm.store(offset, Ordering::Release);
        self.set_dispatched(offset);
        d.rewind(offset);
        self.cut_index(0);
        self.recent.cut(0);
        writer.stale = true;
        drop(flush);
        self.save_verified(Verified { dispatched: offset, entries: 0 }, &self.queues.all(), 0)
    }
}
