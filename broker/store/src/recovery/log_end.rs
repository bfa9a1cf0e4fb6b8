//! Finds the log's end when a process starts: after the last whole record (S12). Everything behind it is cut.

use crate::disk::At;
use crate::disk::blank::is_blank;
use crate::log::REPAIR_FILE;
use crate::log::disk_reader::DiskReader;
use crate::log::mapped_file::{MappedFile, file_name};
use crate::log::scan::{SECTOR, Step, Verify, may_lack_queue_offset};
use crate::queues::offsets::{QueueOffsets, has_queue_offset};
use crate::recovery::host_boot;
use crate::{Recovery, Store, StoreError};
use proto::message::checksum::Checksum;
use proto::message::{BLANK_SIZE, Record};
use proto::{Epoch, Offset};
use tracing::warn;

/// Bytes that one append writes at most with the default `maxMessageSize`, with room to spare.
const LONGEST_APPEND: Offset = 8 << 20;

/// Where the log ends. `why` says what is wrong there, if anything is.
pub(crate) struct LogEnd {
    pub at: Offset,
    pub why: Option<String>,
    /// A record behind the end belongs to this log only if it was not stored earlier, in milliseconds since 1970.
    pub not_before: i64,
}

/// What was cut behind the log's end.
#[derive(Default)]
pub(crate) struct Cut {
    /// For the operator.
    pub said: Vec<String>,
    /// Whether intact records stood behind damage that may have been acknowledged after the last checkpoint.
    pub may_have_lost: bool,
}

/// Which records may have lost their queue offset in a power failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MaybeTorn {
    /// No record. Either a clean stop has flushed everything, or no checkpoint of Baton's says what was flushed. In the
    /// second case a torn record passes for whole. If its queue offset reads as 0, it begins its queue anew.
    ///
    /// To suspect every record instead would cost more: acknowledged messages of a topic that was deleted and created
    /// again.
    Nobody,
    /// Records that end above this offset. Everything below it is known to be on disk.
    Behind(Offset),
}

impl Store {
    /// Verifies record after record from `begin`, where one must begin. Records that end at `flushed` or before were
    /// completely on disk, so their checksum is enough.
    pub(crate) fn find_end(&self, begin: Offset, flushed: Offset, suspect: MaybeTorn) -> Result<LogEnd, StoreError> {
        let mut at = begin;
        let mut suspicion = match suspect {
            MaybeTorn::Nobody => None,
            MaybeTorn::Behind(on_disk) => Some((on_disk, self.queues.taken_offsets(begin)?)),
        };
        // A changed body in an old message must not cost all later ones. Its reader has it repaired (`damage`).
        // Without controllers a slave gets no repair before its log has matched its master's, so it copies again.
        let repairable = match (self.config.has_master, self.config.replicated) {
            (true, true) => flushed.min(self.checkpoint.saved().confirm_offset),
            (true, false) => 0,
            // A master with a fixed role may have a slave.
            (false, _) => flushed,
        };
        // An intact record of RocketMQ's may look torn, because its properties may have zeroes.
        let flushed_times = 1..self.checkpoint.saved().flushed_before_ms();
        let is_old = |step: Step| matches!(step, Step::Record(it) if flushed_times.contains(&it.store_timestamp));
        let (mut reader, mut stored) = (DiskReader::default(), 0);
        let checksummed = self.checksummed();
        let mut follows_checksum = checksummed.ends_at(begin);
        loop {
            let Some(file) = self.log.find(at) else { return Ok(LogEnd { at, why: None, not_before: stored }) };
            let size = reader.record_size(&file, at).unwrap_or(0);
            // Dispatch had not seen the records behind the checksummed part.
            let checksum = (!checksummed.covers(at)).then(|| reader.checksum(&file, at));
            let verify = match at + size as Offset {
                end if size > 0 && end <= repairable => Verify::Layout,
                _ if checksum == Some(Checksum::Right) => Verify::Layout,
                _ if checksum.is_none_or(|found| found == Checksum::Wrong && follows_checksum) => Verify::EveryByte,
                end if end <= flushed => Verify::Checksum,
                _ if !flushed_times.is_empty() && is_old(reader.step(&file, at, file.size(), Verify::Layout)) => {
                    Verify::Checksum
                }
                _ => Verify::Whole,
            };
            let why = match reader.step(&file, at, file.size(), verify) {
                Step::Record(record) => {
                    let end = at + record.size as Offset;
                    // Records of a deleted topic have no place in a queue that has continued since.
                    if let Some((on_disk, next)) = suspicion.as_mut().filter(|_| !self.is_deleted(&record)) {
                        if end > *on_disk
                            && may_lack_queue_offset(file.bytes(0..file.size()), file.position(at))
                            && is_taken(&record, next)
                        {
                            let why = format!("record with queue offset {}: not all was written", record.queue_offset);
                            return Ok(LogEnd { at, why: Some(why), not_before: stored });
                        }
                        next.follow(&record);
                    }
                    // What was on disk belongs to the log, even if the clock was set back meanwhile.
                    stored = if end <= flushed { 0 } else { record.store_timestamp.max(stored) };
                    follows_checksum = checksum.is_none_or(|found| found == Checksum::Right);
                    at = end;
                    continue;
                }
                Step::NextFile(next) => {
                    at = next;
                    continue;
                }
                Step::Unwritten => None,
                Step::Partial => Some("record longer than its file".to_owned()),
                Step::Invalid(why) => Some(why),
            };
            let end = LogEnd { at, why, not_before: stored };
            let Some(next) = self.resume_behind(&file, &end, verify)? else { return Ok(end) };
            at = next;
        }
    }

    /// Returns where verification goes on after it has found no record at `end`, or `None` if the log ends there. A
    /// filler replaces what is skipped.
    pub(crate) fn resume_behind(
        &self,
        file: &MappedFile,
        end: &LogEnd,
        verify: Verify,
    ) -> Result<Option<Offset>, StoreError> {
        let (at, stored) = (end.at, end.not_before);
        // With a master the log is cut here, and the rest is copied from it. Without one the messages behind the
        // damage would be lost, too.
        let next = if self.config.has_master { None } else { self.end_of_damage(file, at, Offset::MAX, stored) };
        let again = DiskReader::default().step(file, at, file.size(), verify);
        let has_disk_recovered = matches!(again, Step::Record(_) | Step::NextFile(_));
        if has_disk_recovered {
            return Ok(Some(at));
        }
        let Some(next) = next else { return Ok(None) };
        self.replace_with_filler(file, at..next, end.why.as_deref().unwrap_or("zeroes where a record should begin"))?;
        Ok(Some(next))
    }

    /// Cuts the log at `end`, so that the bytes after it can never become records again.
    pub(crate) fn cut_after(&self, end: &LogEnd, known: &Recovery) -> Result<Cut, StoreError> {
        let files = self.log.files().clone();
        let data_end = self.data_end_behind(end.at)?;
        let mut cut = Cut::default();
        if let Some(data_end) = data_end {
            let name = self.log.find(end.at).map_or_else(|| file_name(end.at), |file| file_name(file.start));
            let why = end.why.as_deref().unwrap_or("not written, yet there is data behind");
            let mut note = format!("commit log {name} at {}: {why}; recovery cut the log here", end.at);
            let near = self.intact_behind(end.at);
            // A process that dies while it appends may have written the later bytes first. It has acknowledged none.
            let is_short = self.data_end_behind(end.at + LONGEST_APPEND)?.is_none();
            let data_end = if is_short { data_end.min(end.at + LONGEST_APPEND) } else { data_end };
            let is_near_end = is_short && end.at >= self.checkpoint.saved().flushed();
            // A power failure may keep the later sectors of a flush, too. A synchronous one had acknowledged nothing.
            let is_last_flush = || !known.lost_unflushed && self.lacks_sector(end.at);
            let is_last_append = known.unclean && is_near_end && (!known.host_restarted || is_last_flush());
            // A bad page may have several records.
            let far = || self.end_of_damage(&*self.log.find(end.at)?, end.at, Offset::MAX, end.not_before);
            if let Some(next) = near.or_else(far) {
                // A power failure may leave a young log without its first page.
                if end.at == self.log.min() && (near.is_some() || self.checkpoint.saved().flushed() > end.at) {
                    return Err(StoreError::Unusable(format!(
                        "{}: commit log {name} is damaged at its very start ({why}) and intact at {next}; \
                         {REPAIR_FILE}",
                        self.log.dir.display()
                    )));
                }
                cut.may_have_lost = self.config.replicated && !is_last_append;
                if cut.may_have_lost {
                    host_boot::note_possible_loss(&self.config.root, &self.disk)?;
                }
                note += &format!("; intact records stood behind (at {next}), ");
                note += &match self.keep_tail(Epoch::ZERO, end.at, data_end) {
                    Ok(kept) => format!("kept in {}", kept.path.display()),
                    // A broker with a full disk has to start.
                    Err(error) if is_last_append => format!("not kept: {error}"),
                    Err(error) => return Err(error),
                };
            }
            let advice = cut.may_have_lost.then_some("`mqadmin truncatedMessages` sends again what no replica has");
            warn!(offset = end.at, advice, "{note}");
            cut.said.push(note);
        }
        if data_end.is_some() || files.iter().any(|file| file.start >= end.at) {
            if files.iter().all(|file| file.start >= end.at) {
                // No file will be left whose name tells where the log ends.
                self.save_log_start(end.at)?;
            }
            if data_end.is_some() {
                // After a crash the next start must not take a flushed half record for a loss. Save the checkpoint even
                // if it already reads so: the previous process may not have synced it.
                self.checkpoint.save(|it| it.lower(end.at, end.at))?;
            }
            self.log.cut(end.at)?;
        }
        Ok(cut)
    }

    /// Whether the record at `at` lacks a sector, or its own part of its first one. Other damage is not what an
    /// unfinished write leaves, so the record may have been on disk.
    fn lacks_sector(&self, at: Offset) -> bool {
        let Some(file) = self.log.find(at) else { return false };
        let (mut reader, begin) = (DiskReader::default(), file.position(at));
        // A changed size must not reach into the zeroes behind the log.
        let sizes = [reader.record_size(&file, at), reader.size_by_lengths(&file, at, file.end())];
        let end = file.size().min(begin + sizes.into_iter().flatten().min().unwrap_or(BLANK_SIZE));
        let later_sectors = ((begin + 1).next_multiple_of(SECTOR)..end).step_by(SECTOR);
        std::iter::once(begin).chain(later_sectors).any(|from| {
            // The first bytes of an intact size are zeroes, too.
            let to = (from + size_of::<i32>()).next_multiple_of(SECTOR).min(file.size());
            reader.can_read(&file, file.start + from as Offset, to - from) && is_blank(file.bytes(from..to))
        })
    }

    /// An offset behind which the files have only zeroes. `None` if they have nothing else from `at` on.
    fn data_end_behind(&self, at: Offset) -> Result<Option<Offset>, StoreError> {
        let (files, mut data_end) = (self.log.files().clone(), None);
        for file in files.iter().filter(|file| file.end() > at) {
            let from = at.max(file.start);
            if file.has_data_after(file.position(from)).at(&file.path, "look for data after the log's end")? {
                data_end = Some(file.data_end(from));
            }
        }
        Ok(data_end)
    }

    /// Looks for a whole record behind a damaged one. It may follow where the damaged record's size or its other
    /// lengths say, or begin a later file.
    fn intact_behind(&self, at: Offset) -> Option<Offset> {
        let is_record = |at: Offset| {
            let Some(file) = self.log.find(at) else { return false };
            matches!(DiskReader::default().step(&file, at, file.size(), Verify::Whole), Step::Record(_))
        };
        let file = self.log.find(at)?;
        let head = 4_usize.min((file.end() - at) as usize);
        let is_readable = DiskReader::default().can_read(&file, at, head);
        let head = file.bytes(file.position(at)..file.position(at) + if is_readable { head } else { 0 });
        let size = head.first_chunk().map_or(0, |size| i32::from_be_bytes(*size));
        let sizes = [usize::try_from(size).ok(), DiskReader::default().size_by_lengths(&file, at, file.end())];
        let neighbours = sizes.into_iter().flatten().map(|size| at + size as Offset);
        let neighbours = neighbours.filter(|next| (at + 1..file.end()).contains(next));
        let later = self.log.files().iter().map(|file| file.start).filter(|start| *start > at).collect::<Vec<_>>();
        neighbours.chain(later).find(|next| is_record(*next))
    }
}

/// Whether the record's queue offset is already taken. That alone does not prove damage: a topic that the master has
/// deleted, and this replica not yet, looks the same.
fn is_taken(record: &Record<'_>, next: &QueueOffsets) -> bool {
    has_queue_offset(record) && record.queue_offset < next.get(record.topic, record.queue_id)
}
