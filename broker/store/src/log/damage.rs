//! Damage of the commit log: what the disk cannot read, or has changed.
//!
//! Readers find it, because they compare the checksum of each message that may come from the disk. The broker then asks
//! other replicas for the bytes, and passes them to [`Store::repair`]. If no replica has them, it calls
//! [`Store::skip_damage`]: a filler ([`super::filler`]) takes the place of the message, and readers go on behind it.

use crate::disk::At;
use crate::log::disk_reader::{DiskReader, is_whole};
use crate::log::filler::Filler;
use crate::log::mapped_file::{MappedFile, PAGE, pieces};
use crate::log::scan::{Step, Verify, record_size};
use crate::sync::Mutex;
use crate::{Store, StoreError};
use node::clock::monotonic_ms;
use proto::message::checksum::Checksum;
use proto::message::{BLANK_SIZE, MIN_SIZE, QUEUE_ID, QUEUE_OFFSET, Record, RecordCheck, check, store_timestamp};
use proto::{Millis, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;
use tracing::{error, info, warn};

/// How long a repair may take before the controllers hear that this disk fails. Another replica answers within
/// milliseconds.
const REPAIR_MS: Millis = 3_000;
/// Most places that wait for a repair at a time. Readers find the others again later.
const MOST_OPEN: usize = 1_000;
/// Bytes of a filler in one write. This is a multiple of every page size.
const WRITE: usize = 1 << 20;

/// A place of the commit log that the disk has lost or changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    pub kind: DamageKind,
    /// Physical offset of the message, or of the page that cannot be read.
    pub offset: Offset,
    /// Bytes of the message or of the page. 0 if the damage hides how long the message is.
    pub size: usize,
    pub file: PathBuf,
    /// Place in the file, in bytes.
    pub position: usize,
    /// When it was found, on the monotonic clock in ms.
    pub found_ms: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DamageKind {
    /// The disk cannot read a page.
    Unreadable,
    /// The disk has changed a message: its checksum or its layout is wrong.
    Changed,
}

impl std::fmt::Display for Damage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = match self.kind {
            DamageKind::Unreadable => "the disk cannot read it",
            DamageKind::Changed => "the disk has changed it",
        };
        write!(f, "{} at byte {} (log offset {}): {what}", self.file.display(), self.position, self.offset)
    }
}

/// What became of damage so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DamageCounts {
    /// Places that wait for a repair.
    pub open: usize,
    /// Places that were repaired with another replica's bytes, or from memory.
    pub repaired: u64,
    /// Places in which messages are lost, because no replica had them.
    pub lost: u64,
}

/// What [`Store::repair`] has made of another replica's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RepairResult {
    Done,
    /// The message is this long, and the bytes were too few.
    NeedsBytes(usize),
    /// The other replica does not have the message either.
    NoCopy,
}

/// What [`Store::skip_damage`] has found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SkipResult {
    /// The message is lost, and readers skip its place.
    Lost,
    /// The place can be read again.
    Intact,
    /// The disk has not changed the place, but fails to read it, which may pass. The damage stays noted.
    Unreadable,
    /// Nothing intact follows yet that would show where the damage ends. The next message will.
    EndUnknown,
}

/// The damage that was found since the start.
#[derive(Default)]
pub(crate) struct Damages {
    open: Mutex<BTreeMap<Offset, Damage>>,
    /// Places and sizes of messages that the log does not have, although it is intact there.
    wrong_entries: Mutex<BTreeSet<(Offset, usize)>>,
    pub found: Notify,
    repaired: AtomicU64,
    lost: AtomicU64,
    /// Whether the disk could not read a consume queue. That is not repaired while the process runs.
    has_lost_queue: AtomicBool,
}

impl Damages {
    /// Returns whether it was not known yet.
    fn add(&self, damage: Damage) -> bool {
        let mut open = self.open.lock();
        if open.len() >= MOST_OPEN || open.contains_key(&damage.offset) {
            return false;
        }
        open.insert(damage.offset, damage);
        drop(open);
        self.found.notify_one();
        true
    }

    fn is_open(&self, damage: &Damage) -> bool {
        self.open.lock().get(&damage.offset) == Some(damage)
    }

    /// When the damage at this offset was found, if it waits for a repair.
    pub fn found_ms(&self, at: Offset) -> Option<Millis> {
        self.open.lock().get(&at).map(|damage| damage.found_ms)
    }

    /// Forgets the damage in a part of the log. Call this when the part is repaired, or before it is cut.
    pub fn remove(&self, part: Range<Offset>) {
        self.open.lock().retain(|at, _| !part.contains(at));
        self.wrong_entries.lock().retain(|(at, _)| !part.contains(at));
    }

    /// Notes that the log is intact where a reader has reported damage. The reader has followed a wrong queue entry.
    fn note_wrong_entry(&self, damage: &Damage) {
        let mut wrong_entries = self.wrong_entries.lock();
        if wrong_entries.len() >= MOST_OPEN {
            // Readers move towards the log's end.
            wrong_entries.pop_first();
        }
        if wrong_entries.insert((damage.offset, damage.size)) {
            let advice = "follow `Build the queues again` in docs/RECOVERY.md";
            warn!(%damage, advice, "an entry of a queue is wrong, and consumers search the log for its message");
        }
    }

    pub fn forget_wrong_entry(&self, offset: Offset, size: usize) {
        self.wrong_entries.lock().retain(|it| ![(offset, size), (offset, 0)].contains(it));
    }

    /// Whether only a wrong queue entry can name this message. `size` is 0 if the reader does not know it.
    pub fn is_wrong_entry(&self, offset: Offset, size: usize) -> bool {
        self.wrong_entries.lock().contains(&(offset, size))
    }

    /// Notes that the disk cannot read a consume queue. Returns whether it is the first one.
    pub fn note_lost_queue(&self) -> bool {
        !self.has_lost_queue.swap(true, Ordering::AcqRel)
    }
}

impl Store {
    /// Waits until a reader has found more damage of the log. Only one task may call this: the repair does.
    pub async fn damage_found(&self) {
        self.damages.found.notified().await;
    }

    /// What the disk has lost or changed of the log, as far as readers have found it and it is not repaired.
    pub fn damages(&self) -> Vec<Damage> {
        self.damages.open.lock().values().cloned().collect()
    }

    pub fn damage_counts(&self) -> DamageCounts {
        let [repaired, lost] = [&self.damages.repaired, &self.damages.lost].map(|it| it.load(Ordering::Relaxed));
        DamageCounts { open: self.damages.open.lock().len(), repaired, lost }
    }

    /// Whether the disk has lost a consume queue, or a message that could not be repaired in time.
    pub fn has_lasting_damage(&self) -> bool {
        let now = monotonic_ms();
        let is_late = |it: &Damage| now.saturating_sub(it.found_ms) >= REPAIR_MS;
        self.damages.has_lost_queue.load(Ordering::Acquire) || self.damages.open.lock().values().any(is_late)
    }

    /// Notes damage, so that the broker has it repaired.
    pub(crate) fn report_damage(&self, file: &MappedFile, position: usize, size: usize, kind: DamageKind) {
        let (offset, found_ms) = (file.start + position as Offset, monotonic_ms());
        let damage = Damage { kind, offset, size, file: file.path.clone(), position, found_ms };
        let text = damage.to_string();
        if self.damages.add(damage) {
            warn!(damage = %text, "the commit log is damaged; asking other replicas for these bytes");
        }
    }

    /// Repairs damage with the bytes that another replica has from its offset on. They are on disk when this returns.
    pub fn repair(&self, damage: &Damage, bytes: &[u8]) -> Result<RepairResult, StoreError> {
        let part = damage.offset..damage.offset + damage.size.max(1) as Offset;
        let Some(file) = self.log.find(damage.offset).filter(|_| damage.offset >= self.log.min()) else {
            // It has expired, or was cut.
            self.damages.remove(part);
            return Ok(RepairResult::Done);
        };
        let size =
            match repaired_size(damage, bytes, file.size() - damage.position, self.verification_at(damage.offset)) {
                Ok(size) => size,
                Err(why) => return Ok(why),
            };
        if damage.kind == DamageKind::Changed {
            // A page that the disk cannot read can only be written as a whole, so it is repaired before this message.
            self.check_readable(&file, damage.position..damage.position + size)?;
        }
        let writer = self.writer.lock();
        if !self.damages.is_open(damage) {
            // A truncation has cut it meanwhile, and another master's bytes may be there now.
            return Ok(RepairResult::Done);
        }
        // The log may end inside a page. What is behind its end is blank.
        let known = size.min((self.log.max() - damage.offset).max(0) as usize);
        if bytes.len() < known || (damage.kind == DamageKind::Changed && known < size) {
            return Ok(RepairResult::NoCopy);
        }
        // These bytes are written all the same. After a failed repair only the page cache may have them.
        let was_intact = damage.kind == DamageKind::Changed && self.log.holds(damage.offset, &bytes[..known]);
        // The change may have come with the bytes of this replica. A third one may have the original.
        let is_suspected = self.checksummed().ends_at(damage.offset) && damage.size == 0;
        if was_intact && is_suspected && Checksum::of(&bytes[..known]) == Checksum::Wrong {
            return Ok(RepairResult::NoCopy);
        }
        let mut content = bytes[..known].to_vec();
        content.resize(size, 0);
        file.replace(damage.position, &content).at(&file.path, "repair")?;
        drop(writer);
        self.log.sync_file(&file).at(&file.path, "sync a repaired part")?;
        // The kernel may fail in larger units than a page. The damage then has to last, so that another replica leads.
        file.populate(damage.position..damage.position + size).at(&file.path, "read a repaired part")?;
        self.damages.remove(part);
        if was_intact {
            // Both replicas have the same whole message. Each reader would otherwise report it again.
            self.blame_entry(damage);
            return Ok(RepairResult::Done);
        }
        self.damages.repaired.fetch_add(1, Ordering::Relaxed);
        info!(%damage, "the commit log is repaired with the bytes of another replica");
        self.wakes.dispatch.wake();
        Ok(RepairResult::Done)
    }

    /// Writes verified parts of a file again, which the disk has changed or lost. If that fails, they count as damage,
    /// so that another replica leads.
    pub(crate) fn repair_from_memory(&self, file: &MappedFile, pages: &[Range<usize>]) {
        let writer = self.writer.lock();
        let written = pages.iter().try_for_each(|page| {
            file.populate(page.clone())?;
            // The kernel must not copy a page onto itself.
            let bytes = file.bytes(page.clone()).to_vec();
            file.replace(page.start, &bytes)
        });
        drop(writer);
        let has_worked = written.and_then(|()| self.log.sync_file(file)).is_ok();
        for page in pages {
            let position = page.start - page.start % PAGE;
            if has_worked {
                self.damages.repaired.fetch_add(1, Ordering::Relaxed);
                let file = file.path.display();
                warn!(%file, position, "a page of the commit log was damaged on the disk, and is repaired from memory");
            } else {
                self.report_damage(file, position, PAGE.min(file.size() - position), DamageKind::Unreadable);
            }
        }
    }

    /// Puts a filler in the place of damaged messages that no replica has, so that readers go on behind them. What is
    /// left of them is kept in `truncated/`. This verifies a whole file, which takes up to seconds.
    pub fn skip_damage(&self, damage: &Damage) -> Result<SkipResult, StoreError> {
        // No truncation may change the log meanwhile.
        let _checkpoint = self.checkpoint_lock.lock();
        let wanted = damage.offset..damage.offset + damage.size.max(1) as Offset;
        let Some(file) = self.log.find(damage.offset).filter(|_| damage.offset >= self.log.min()) else {
            // It has expired, or was cut.
            self.damages.remove(wanted);
            return Ok(SkipResult::Intact);
        };
        match self.damaged_part(&file, &wanted, self.confirm_offset()) {
            DamagedPart::None => {
                let is_entry_wrong = damage.kind == DamageKind::Changed && !self.restore_header(&file, damage)?;
                self.damages.remove(wanted);
                if is_entry_wrong {
                    self.blame_entry(damage);
                }
                Ok(SkipResult::Intact)
            }
            DamagedPart::EndUnknown => Ok(SkipResult::EndUnknown),
            DamagedPart::Between(part) => {
                if damage.kind == DamageKind::Changed && self.is_unreadable_instead(&file, damage, &part) {
                    return Ok(SkipResult::Unreadable);
                }
                // The search is slow on a disk that fails, and the disk may have recovered meanwhile.
                let again =
                    DiskReader::default().step(&file, part.start, file.size(), self.verification_at(part.start));
                if matches!(again, Step::Record(_)) {
                    return Ok(SkipResult::Unreadable);
                }
                self.replace_with_filler(&file, from_message(part, damage), &damage.to_string())?;
                self.wakes.dispatch.wake();
                Ok(SkipResult::Lost)
            }
        }
    }

    /// Notes that the log is intact where damage was reported. Dispatch follows no queue entry, but every reader does.
    fn blame_entry(&self, damage: &Damage) {
        if damage.size > 0 || damage.offset != self.dispatched_offset() {
            self.damages.note_wrong_entry(damage);
        }
    }

    /// Gives a record without a checksum of these fields the queue id or the queue offset at which the queues have it.
    /// A new replica would number a whole queue by them. Returns whether one was wrong.
    fn restore_header(&self, file: &MappedFile, damage: &Damage) -> Result<bool, StoreError> {
        if self.checksummed().covers(damage.offset) {
            return Ok(false);
        }
        let step = DiskReader::default().step(file, damage.offset, file.size(), Verify::Checksum);
        let Step::Record(record) = step else { return Ok(false) };
        let written = if let Some(id) = self.real_queue_id(&record) {
            file.replace(damage.position + QUEUE_ID.start, &id.to_be_bytes())
        } else if let Some(index) = self.real_queue_offset(&record)? {
            file.replace(damage.position + QUEUE_OFFSET.start, &index.to_be_bytes())
        } else {
            return Ok(false);
        };
        written.and_then(|()| self.log.sync_file(file)).at(&file.path, "repair")?;
        self.damages.repaired.fetch_add(1, Ordering::Relaxed);
        info!(%damage, "the commit log is repaired with what the consume queues know of the message");
        Ok(true)
    }

    /// Where its queue has this record, if that is not the place that the record names.
    fn real_queue_offset(&self, record: &Record<'_>) -> Result<Option<i64>, StoreError> {
        let Some(queue) = self.queues.get(record.topic, record.queue_id) else { return Ok(None) };
        let has_at = |index| {
            let entries = self.entries(record.topic, record.queue_id, index, 1)?;
            Ok::<_, StoreError>(entries.first().is_some_and(|it| it.offset == record.physical_offset))
        };
        let index = queue.next_at(record.physical_offset)?;
        Ok((has_at(index)? && !has_at(record.queue_offset)?).then_some(index))
    }

    /// Whether the disk cannot read a part that a reader took for changed. The damage is then noted as that.
    fn is_unreadable_instead(&self, file: &MappedFile, damage: &Damage, part: &Range<Offset>) -> bool {
        let bytes = file.position(part.start)..file.position(part.end);
        if file.populate(bytes.clone()).is_ok() {
            return false;
        }
        self.damages.remove(damage.offset..damage.offset + 1);
        let _noted = self.check_readable(file, bytes);
        true
    }

    /// Looks for the damaged part of a file that has something of `wanted`. This verifies the file from its beginning,
    /// because only the records before show where a record begins.
    fn damaged_part(&self, file: &MappedFile, wanted: &Range<Offset>, until: Offset) -> DamagedPart {
        let mut reader = DiskReader::default();
        let mut at = file.start.max(self.log.min());
        while at < wanted.end.min(until) {
            match reader.step(file, at, file.size(), self.verification_at(at)) {
                Step::Record(record) => {
                    at += record.size as Offset;
                    continue;
                }
                Step::NextFile(_) => return DamagedPart::None,
                Step::Partial | Step::Unwritten | Step::Invalid(_) => {}
            }
            // A record ends where the queues have come to. Without its slave, a set may take no further message.
            let dispatched = Some(self.dispatched_offset()).filter(|it| (at + 1..=until).contains(it));
            let next = self.end_of_damage(file, at, until, 0).or(dispatched.map(|it| it.min(file.end())));
            let Some(next) = next else { return DamagedPart::EndUnknown };
            if next > wanted.start {
                return DamagedPart::Between(at..next);
            }
            at = next;
        }
        DamagedPart::None
    }

    /// Returns where the damage at `at` ends: at the file's next intact record, or where the next file begins. `None`
    /// if no intact record follows that ends at `until` or before.
    ///
    /// RocketMQ leaves what it has cut behind the log's end. So a record that was stored before `not_before` does not
    /// count.
    pub(crate) fn end_of_damage(
        &self,
        file: &MappedFile,
        at: Offset,
        until: Offset,
        not_before: i64,
    ) -> Option<Offset> {
        let files = self.log.files().clone();
        let mut reader = DiskReader::default();
        for it in files.iter().filter(|it| it.start >= file.start && it.start < until) {
            let from = at.max(it.start);
            let until = until.min(it.data_end(from));
            let begins_here = from > at && reader.is_intact(it, from, until);
            let next = if begins_here { Some(from) } else { reader.next_intact(it, from, until) };
            if let Some(next) = next {
                let stored = store_timestamp(it.bytes(it.position(next)..it.size())).unwrap_or(0);
                let resumes_at = if it.start == file.start { next } else { file.end() };
                // Only fillers have no store time.
                return (stored == 0 || stored >= not_before).then_some(resumes_at);
            }
        }
        None
    }

    /// Keeps a damaged part of the log in `truncated/`, and puts a filler in its place. No truncation may change the
    /// log meanwhile, so call this during recovery, or with the checkpoint lock.
    pub(crate) fn replace_with_filler(
        &self,
        file: &MappedFile,
        part: Range<Offset>,
        why: &str,
    ) -> Result<(), StoreError> {
        let kept = self.keep_damaged(part.clone())?;
        let (begin, end) = (file.position(part.start), file.position(part.end));
        let filler = Filler::new(part.start, end - begin, file.size() - begin);
        let writer = self.writer.lock();
        // The head comes last. If the process dies before, the place is as damaged as it was.
        for piece in pieces(begin..end, WRITE).rev() {
            let bytes = filler.bytes(piece.start - begin..piece.end - begin);
            file.replace(piece.start, &bytes).at(&file.path, "write a filler")?;
        }
        drop(writer);
        self.log.sync_file(file).at(&file.path, "sync a filler")?;
        let (path, offset, bytes) = (file.path.display(), part.start, part.end - part.start);
        let kept = kept.path.display();
        let what = "messages are lost: the commit log is damaged. Reading goes on behind them";
        let advice = "a replica may still have them if it is away, or if this broker is just starting";
        error!(file = %path, position = begin, offset, bytes, why, %kept, advice, "{what}");
        self.damages.remove(part);
        self.damages.lost.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// The rest of a damaged part from the message on that no replica has. One that still copies may have earlier ones.
fn from_message(part: Range<Offset>, damage: &Damage) -> Range<Offset> {
    // Each of the two pieces must have room for a filler.
    let inside = part.start + MIN_SIZE as Offset..=part.end - MIN_SIZE as Offset;
    let splits = damage.kind == DamageKind::Changed && inside.contains(&damage.offset);
    if splits { damage.offset..part.end } else { part }
}

/// What a file has around a place that was found damaged.
enum DamagedPart {
    None,
    /// Nothing intact follows.
    EndUnknown,
    /// From the end of an intact record to the beginning of the next one.
    Between(Range<Offset>),
}

/// How many of these bytes replace the damage. `room` is what the file has from its place on. An `Err` says what is
/// wrong with the bytes.
fn repaired_size(damage: &Damage, bytes: &[u8], room: usize, verify: Verify) -> Result<usize, RepairResult> {
    if damage.kind == DamageKind::Unreadable {
        return Ok(damage.size);
    }
    let fits = |size: usize| size <= room && [0, size].contains(&damage.size);
    match check(bytes) {
        RecordCheck::Valid { size } if fits(size) && is_whole(&bytes[..size], damage.offset, verify) => Ok(size),
        RecordCheck::Blank { size } if damage.size == 0 && size == room => Ok(BLANK_SIZE),
        RecordCheck::NeedMore => match record_size(bytes).filter(|size| (bytes.len() + 1..=room).contains(size)) {
            Some(size) => Err(RepairResult::NeedsBytes(size)),
            None => Err(RepairResult::NoCopy),
        },
        _ => Err(RepairResult::NoCopy),
    }
}
