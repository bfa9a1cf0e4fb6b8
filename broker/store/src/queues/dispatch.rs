//! Dispatch: adds the log's records to the consume queues, in the order of the log and not in the way of appends. Only
//! whole records below the confirm offset are added (S3).

use crate::disk::lacks_descriptor;
use crate::log::checksummed::{ChecksummedPart, Finding};
use crate::log::damage::DamageKind;
use crate::log::disk_reader::DiskReader;
use crate::log::filler::is_filler;
use crate::log::mapped_file::MappedFile;
use crate::log::scan::{Step, Verify};
use crate::queues::consume_queue::{ConsumeQueue, Staged};
use crate::queues::offsets::has_queue_offset;
use crate::queues::pace::Pace;
use crate::sync::MutexGuard;
use crate::{DelayLevels, Store, StoreError};
use node::clock::monotonic_ms;
use node::time_slice::BatchScheduling;
use proto::message::checksum::Checksum;
use proto::message::{MIN_SIZE, Record, sys_flag};
use proto::queue_entry::QueueEntry;
use proto::timer::TimerRank;
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC};
use proto::{Millis, Offset, light_queue, properties};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tracing::{error, warn};

/// Log bytes in one round. This limits how long a truncation or a role change waits for the dispatch lock, and the
/// memory for staged entries.
const ROUND_BYTES: i64 = 4 << 20;
/// Pause after a failed write of a consume queue (a full disk) and after bytes that are no record.
const RETRY: Duration = Duration::from_millis(200);
/// Longest sleep of the thread. Every change of the limit wakes it, except one that happens while it starts.
const IDLE: Duration = Duration::from_secs(1);
/// How far to look for the next record of a queue, in bytes, if a queue offset is in doubt.
const LOOK_AHEAD: Offset = 16 << 20;
/// How long a new record with a wrong checksum waits for its repair. RocketMQ may have written it so.
const SUSPICION_MS: Millis = 2_000;

/// What the dispatch lock guards.
pub(crate) struct Dispatcher {
    /// The consume queues have everything below this offset, where a record begins.
    pub position: Offset,
    /// Store time of the last record below.
    pub last_store_timestamp: i64,
    /// The queues that may have staged entries of the current round. A queue may be there more than once.
    touched: Vec<Arc<ConsumeQueue>>,
    /// How many queues the last round has written.
    written: usize,
    /// The place that was last reported as no record, so that it is logged once.
    reported: Offset,
}

/// Why a round ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    /// There may be more.
    Progress,
    /// There is no whole record below the limit.
    Idle,
    /// The bytes at the position are no record, so nothing behind them can be dispatched.
    Stuck(String),
    /// The record at the position has to be repaired first ([`Finding::ChangedElsewhere`]).
    Changed,
    /// A record's queue offset is beyond its queue's end (only when looking for gaps).
    Gap,
}

/// What to do when entries before a record's are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnGap {
    Fill,
    Report,
}

/// What is wrong in a record's header, which no checksum covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FalseClaim {
    /// It belongs to an unknown other queue.
    Queue,
    /// It is its queue's next record.
    QueueOffset,
}

impl Dispatcher {
    pub fn at(position: Offset) -> Dispatcher {
        Dispatcher { position, last_store_timestamp: 0, touched: Vec::new(), written: 0, reported: -1 }
    }

    /// Sets the position after a cut or in recovery. Nothing may be staged.
    pub fn rewind(&mut self, position: Offset) {
        *self = Dispatcher { last_store_timestamp: self.last_store_timestamp, ..Dispatcher::at(position) };
    }
}

impl Store {
    /// Bytes that are confirmed but not dispatched yet.
    pub fn dispatch_behind(&self) -> i64 {
        (self.confirm_offset() - self.dispatched_offset()).max(0)
    }

    /// Dispatches up to [`ROUND_BYTES`] of whole records below `limit`. After an error the position is as before and
    /// nothing stays staged. Otherwise records would count as dispatched whose entries are not written, and a cut could
    /// come before that.
    pub(crate) fn dispatch_round(&self, d: &mut Dispatcher, limit: Offset, on_gap: OnGap) -> Result<Round, StoreError> {
        let (position, last_store_timestamp) = (d.position, d.last_store_timestamp);
        let round = self.try_round(d, limit, on_gap);
        if round.is_err() {
            d.touched.drain(..).for_each(|queue| queue.unstage());
            (d.position, d.last_store_timestamp) = (position, last_store_timestamp);
        }
        round
    }

    fn try_round(&self, d: &mut Dispatcher, limit: Offset, on_gap: OnGap) -> Result<Round, StoreError> {
        let (begin, mut at) = (d.position, d.position.max(self.log.min()));
        let (mut outcome, mut reader) = (Round::Progress, DiskReader::default());
        let mut current: Option<Arc<MappedFile>> = None;
        let (recent_from, mut recent) = (self.recent.wanted_from(at).unwrap_or(Offset::MAX), Vec::new());
        let mut checksummed = self.checksummed();
        let mut records = 0;
        while at < limit && at - begin < ROUND_BYTES {
            current = current.filter(|it| at < it.end()).or_else(|| self.log.find(at));
            let Some(file) = &current else { break };
            let readable = (limit - at) as usize;
            let step = match self.may_be_on_disk_only(at) {
                true => reader.step(file, at, readable, Verify::Layout),
                false => file.step(at, readable, Verify::Layout),
            };
            match step {
                Step::Record(record) => {
                    let bytes = file.bytes(file.position(at)..file.position(at) + record.size);
                    let finding = checksummed.examine(&record, Checksum::of(bytes));
                    if finding == Finding::ChangedElsewhere {
                        outcome = Round::Changed;
                        break;
                    }
                    checksummed = checksummed.after(at, at + record.size as Offset, finding);
                    if self.index_everywhere(d, &record, on_gap)? == Indexed::Gap {
                        outcome = Round::Gap;
                        break;
                    }
                    if at >= recent_from && !is_filler(&record) {
                        recent.push(self.recent.entry(&record));
                    }
                    at += record.size as i64;
                    records += 1;
                    d.position = at;
                    d.last_store_timestamp = record.store_timestamp;
                }
                Step::NextFile(next) => {
                    checksummed = checksummed.after(at, next, Finding::Exempt);
                    at = next;
                }
                Step::Partial => break,
                Step::Unwritten => {
                    outcome = Round::Stuck("zeroes where a record should begin".into());
                    break;
                }
                Step::Invalid(why) => {
                    outcome = Round::Stuck(why);
                    break;
                }
            }
        }
        if outcome == Round::Progress && at == begin {
            outcome = Round::Idle;
        }
        d.position = at;
        *self.checksummed.lock() = checksummed;
        self.publish(d)?;
        self.positions.dispatched_records.fetch_add(records, Ordering::Relaxed);
        if at > recent_from {
            self.add_recent(recent_from..at, recent);
        }
        Ok(outcome)
    }

    /// Adds a record to its own queue and to its light queues. The master has decided on those, so all replicas have
    /// the same queues whatever their files say.
    fn index_everywhere(&self, d: &mut Dispatcher, record: &Record<'_>, on_gap: OnGap) -> Result<Indexed, StoreError> {
        let (levels, mut light_code) = (&self.config.delay_levels, None);
        let mut indexed = self.index(d, record, tags_code(record, levels), on_gap)?;
        for appearance in light_queue::appearances(record) {
            if indexed == Indexed::Done {
                let code = *light_code.get_or_insert_with(|| tags_code(&appearance, levels));
                indexed = self.index(d, &appearance, code, on_gap)?;
            }
        }
        Ok(indexed)
    }

    fn index(
        &self,
        d: &mut Dispatcher,
        record: &Record<'_>,
        tags_code: i64,
        on_gap: OnGap,
    ) -> Result<Indexed, StoreError> {
        if !has_queue_offset(record) {
            if sys_flag::is_indexed(record.sys_flag) {
                warn!(
                    topic = record.topic,
                    queue = record.queue_id,
                    offset = record.physical_offset,
                    queue_offset = record.queue_offset,
                    "record of an impossible queue or place in it; not indexed"
                );
            }
            return Ok(Indexed::Done);
        }
        if self.is_deleted(record) {
            return Ok(Indexed::Done);
        }
        let queue = self.queues.get_or_create(record.topic, record.queue_id)?;
        let entry = QueueEntry { offset: record.physical_offset, size: record.size as i32, tags_code };
        if let Some(claim) = self.false_claim(&queue, record) {
            let (topic, offset, queue_offset) = (record.topic, record.physical_offset, record.queue_offset);
            warn!(topic, queue = queue.id, offset, queue_offset, ?claim, "the disk has changed a record's header");
            return match claim {
                FalseClaim::Queue => Ok(Indexed::Done),
                FalseClaim::QueueOffset => {
                    self.index(d, &Record { queue_offset: queue.next(), ..*record }, tags_code, on_gap)
                }
            };
        }
        let lacks_entries = record.queue_offset > queue.next() && !self.begins_anew(&queue, record);
        if on_gap == OnGap::Report && lacks_entries && entry.end() > queue.max_physical() {
            return Ok(Indexed::Gap);
        }
        if record.queue_offset == 0 && queue.next() > 0 && entry.end() > queue.max_physical() {
            let end = queue.next();
            self.topics.change(|limits| limits.restart_at_zero(record.topic, record.queue_id, end))?;
        }
        // A round may touch thousands of queues, so do not search the list.
        if !queue.has_staged() {
            d.touched.push(queue.clone());
        }
        if queue.stage(record.queue_offset, entry)? == Staged::Gap {
            if lacks_entries {
                let Record { topic, queue_id, queue_offset, .. } = record;
                warn!(topic, queue = queue_id, queue_offset, "earlier messages of this queue are not in the log");
            }
            // The blank slots of all queues in this round might not fit the memory.
            if self.publish_queue(&queue)? {
                self.grown_notify.notify_one();
            }
        }
        Ok(Indexed::Done)
    }

    /// Judges an old record that does not continue its queue, by the queue's next record. One wrong number would
    /// otherwise hide all records before it or behind it.
    fn false_claim(&self, queue: &ConsumeQueue, record: &Record<'_>) -> Option<FalseClaim> {
        let (at, next) = (record.physical_offset, queue.next());
        let is_new = || (0..=at).contains(&queue.max_physical());
        // After a cut the next master may take blank slots.
        let takes_blank = || !queue.has_staged() && (queue.max()..next).contains(&record.queue_offset);
        if record.queue_offset == next || !self.may_be_on_disk_only(at) || !is_new() || takes_blank() {
            return None;
        }
        match self.next_queue_offset(queue, at + record.size as Offset)? - next {
            // After 0 the topic may be a new one with the same name.
            0 if record.queue_offset > 0 => Some(FalseClaim::Queue),
            1 => Some(FalseClaim::QueueOffset),
            _ => None,
        }
    }

    /// The queue offset of the queue's first record from `from` on, if that is near.
    fn next_queue_offset(&self, queue: &ConsumeQueue, from: Offset) -> Option<i64> {
        let (mut reader, mut at, end) = (DiskReader::default(), from, self.log.max());
        while at < end.min(from + LOOK_AHEAD) {
            let file = self.log.find(at)?;
            at = match reader.step(&file, at, (end - at) as usize, Verify::Layout) {
                Step::Record(it) if has_queue_offset(&it) && (it.topic, it.queue_id) == (&*queue.topic, queue.id) => {
                    return Some(it.queue_offset);
                }
                Step::Record(it) => at + it.size as Offset,
                Step::NextFile(next) => next,
                Step::Partial | Step::Unwritten | Step::Invalid(_) => return None,
            };
        }
        None
    }

    /// Writes the staged entries, then publishes the position. So the position never runs ahead of the queues.
    fn publish(&self, d: &mut Dispatcher) -> Result<(), StoreError> {
        let mut has_grown = false;
        d.written = d.touched.len();
        while let Some(queue) = d.touched.last() {
            has_grown |= self.publish_queue(queue)?;
            d.touched.pop();
        }
        self.set_dispatched(d.position);
        if has_grown {
            self.grown_notify.notify_one();
        }
        Ok(())
    }

    /// Writes the staged entries of one queue. Returns whether it has grown.
    fn publish_queue(&self, queue: &ConsumeQueue) -> Result<bool, StoreError> {
        let Some(max_offset) = queue.publish()? else { return Ok(false) };
        self.grown.lock().insert((queue.topic.clone(), queue.id), max_offset);
        Ok(true)
    }

    /// The dispatch thread: sleeps until the log or the confirm offset moves.
    pub(crate) fn run_dispatch(&self) {
        self.wakes.dispatch.register_thread();
        let (mut batch, mut pace) = (BatchScheduling::default(), Pace::default());
        while !self.is_stopped() {
            batch.set(self.is_far_behind());
            if !self.has_to_dispatch() {
                std::thread::park_timeout(IDLE);
            } else if self.dispatch_once() == Next::Pause {
                std::thread::park_timeout(RETRY);
            } else if self.dispatch_behind() < ROUND_BYTES / 4 {
                let (is_slave, is_read) = (self.copies_log(), self.wakes.is_read.swap(false, Ordering::Relaxed));
                let queues = self.dispatch.lock().written;
                let pause = pace.pause_after_round(monotonic_ms(), is_slave, is_read, queues);
                self.wakes.is_dispatch_paused.store(pause > 0 && !is_slave, Ordering::Release);
                // Not `park_timeout`: the next message would end it.
                std::thread::sleep(Duration::from_millis(pause));
                self.wakes.is_dispatch_paused.store(false, Ordering::Release);
            }
        }
    }

    /// Does what a master's dispatch thread has put off. Call this before a request that may look at the queues, so
    /// that no answer shows the pause.
    pub fn dispatch_if_paused(&self) {
        if self.wakes.is_dispatch_paused.load(Ordering::Acquire) && self.has_to_dispatch() {
            node::task::waiting(|| self.dispatch_once());
        }
    }

    /// Whether the end of the log comes from a master. This does not wait for an append, which may wait for the disk.
    fn copies_log(&self) -> bool {
        self.writer.try_lock().is_some_and(|it| it.stale)
    }

    pub(crate) fn has_to_dispatch(&self) -> bool {
        self.confirm_offset() > self.positions.dispatched.load(Ordering::Acquire)
    }

    pub(crate) fn dispatch_once(&self) -> Next {
        let mut d = self.dispatch.lock();
        // Read the limit under the lock, because a truncation may have lowered it while this thread waited.
        let limit = self.confirm_offset();
        let round = self.dispatch_round(&mut d, limit, OnGap::Fill);
        let noted = if self.config.replicated { self.checkpoint.note_confirm(self.confirm_offset()) } else { Ok(()) };
        let round = round.and_then(|round| noted.map(|()| round));
        let position = d.position;
        let first_time = matches!(round, Err(_) | Ok(Round::Stuck(_) | Round::Changed))
            && std::mem::replace(&mut d.reported, position) != position;
        let fails = matches!(&round, Err(StoreError::Io { source, .. }) if !lacks_descriptor(source));
        self.health.dispatch_fails.store(fails, Ordering::Release);
        let is_suspicion_over = matches!(round, Ok(Round::Changed)) && !first_time && self.drop_suspicion(position);
        // The next round may follow at once, and a truncation or a new master may be waiting.
        MutexGuard::unlock_fair(d);
        match round {
            Ok(Round::Progress) => Next::GoOn,
            Ok(Round::Changed) if is_suspicion_over => Next::GoOn,
            Ok(Round::Changed) => {
                self.report_no_record(position);
                Next::Pause
            }
            // The limit is inside a record: only a new limit helps.
            Ok(Round::Idle | Round::Gap) if self.confirm_offset() == limit => Next::Pause,
            Ok(Round::Idle | Round::Gap) => Next::GoOn,
            Ok(Round::Stuck(why)) => {
                self.report_no_record(position);
                if first_time {
                    error!(offset = position, %why, "no record in the commit log where one should begin; consumers \
                        see nothing behind it");
                }
                Next::Pause
            }
            Err(error) => {
                self.free_descriptors_after(&error);
                if first_time {
                    error!(offset = position, %error, "consume queues cannot be written; trying again");
                }
                Next::Pause
            }
        }
    }

    /// Takes a new record with a wrong checksum as one without, if no replica has repaired it. Returns whether it has.
    fn drop_suspicion(&self, at: Offset) -> bool {
        let may_be_repaired = self.damages.found_ms(at).is_some_and(|found| monotonic_ms() < found + SUSPICION_MS);
        if may_be_repaired || self.checksummed().covers(at) {
            return false;
        }
        let advice = "this is harmless if RocketMQ's broker has become the master. Otherwise look into disk and memory";
        warn!(offset = at, advice, "a message does not match its `__CRC32#`, and is taken as it is");
        self.damages.remove(at..at + 1);
        *self.checksummed.lock() = ChecksummedPart::default();
        true
    }

    /// Has a place repaired at which an intact record should begin. It may have come from the master as it is.
    pub(crate) fn report_no_record(&self, position: Offset) {
        // If the disk cannot read it, this read notes the damage.
        let is_readable = self.read_log(position, MIN_SIZE).is_ok();
        if let Some(file) = self.log.find(position).filter(|_| is_readable) {
            self.report_damage(&file, file.position(position), 0, DamageKind::Changed);
        }
    }
}

/// What the dispatch thread does after a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    GoOn,
    Pause,
}

#[derive(PartialEq, Eq)]
enum Indexed {
    Done,
    Gap,
}

/// The tags code of a queue entry. In the delay topic this is the time when the message is due, in milliseconds since
/// 1970. In the timer topic it is the timer's rank.
pub(crate) fn tags_code(record: &Record<'_>, levels: &DelayLevels) -> i64 {
    if record.topic == SCHEDULE_TOPIC
        && let Some(wanted) = properties::get(record.properties, properties::DELAY).and_then(|it| it.parse().ok())
        && let Some(level) = levels.clip(wanted)
    {
        return levels.due(level, record.store_timestamp);
    }
    if record.topic == TIMER_TOPIC {
        return TimerRank::of_message(record.properties).map_or(0, TimerRank::tags_code);
    }
    properties::tags_code(properties::get(record.properties, properties::TAGS))
}
