//! Keeps the tails that are cut from the log, for an operator to look at (S9). They expire like messages.
//!
//! ```text
//! truncated/<epoch>-<from>-<to>/<physical offset of its first byte, 20 digits>
//! ```
//! The epoch is 0 for a tail that was cut before this replica knew of any.
//!
//! Files that a cut removes as a whole are linked, not copied, because a log may have terabytes and replication waits
//! meanwhile. So the folder is on the log's disk. The last file may have zeroes behind `to`.

use crate::disk::{At, unless_missing};
use crate::log::disk_reader::DiskReader;
use crate::log::filler;
use crate::log::mapped_file::{MappedFile, PAGE, file_name, numbered_files, pieces};
use crate::log::retention::modified_ms;
use crate::log::scan::{Step, Verify};
use crate::recovery::log_folder;
use crate::{NewestTail, Store, StoreError, TruncatedTail};
use proto::{Epoch, Offset, message};
use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use tracing::{info, warn};

const TAILS: &str = "truncated";
/// The name of a tail's folder until the tail is complete. The next cut or the next start removes what a crash has left
/// of it.
const UNFINISHED: &str = "unfinished";

/// What becomes of the files from which a part is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LogFiles {
    /// Those that are kept as a whole leave the log.
    Leave,
    /// They stay in the log and change.
    Stay,
}

impl Store {
    /// Keeps `[from, to)` of the log, durably. Call this just before the log is cut at `from`.
    pub(crate) fn keep_tail(&self, epoch: Epoch, from: Offset, to: Offset) -> Result<TruncatedTail, StoreError> {
        self.keep(epoch, from..to, LogFiles::Leave)
    }

    /// Keeps a damaged part of the log, durably. Call this just before a filler takes its place.
    pub(crate) fn keep_damaged(&self, part: Range<Offset>) -> Result<TruncatedTail, StoreError> {
        self.keep(Epoch::ZERO, part, LogFiles::Stay)
    }

    fn keep(&self, epoch: Epoch, part: Range<Offset>, files: LogFiles) -> Result<TruncatedTail, StoreError> {
        let Range { start: from, end: to } = part;
        let (parent, epoch) = (self.parent_of_tails(), epoch.max(Epoch::ZERO));
        let dir = parent.join(TAILS);
        std::fs::create_dir_all(&dir).at(&dir, "create")?;
        let (unfinished, path) = (dir.join(UNFINISHED), dir.join(format!("{epoch}-{from}-{to}")));
        let kept = self.remove_tail(&unfinished).and_then(|()| {
            std::fs::create_dir(&unfinished)?;
            self.gather(from, to, &unfinished, files)?;
            // An earlier cut may have kept this tail and then not happened. The log still has all of it.
            self.remove_tail(&path)?;
            self.disk.rename(&unfinished, &path)?;
            self.disk.sync_dir(&parent)
        });
        if kept.is_err() {
            // The incomplete tail may be what fills the disk. If its removal fails, the next try removes it.
            let _ = self.remove_tail(&unfinished);
        }
        kept.at(&path, "keep the cut tail")?;
        Ok(TruncatedTail { path, epoch, from, to })
    }

    fn parent_of_tails(&self) -> PathBuf {
        log_folder::on_own_disk(&self.config).unwrap_or_else(|| self.config.root.clone())
    }

    fn gather(&self, from: Offset, to: Offset, dir: &Path, files: LogFiles) -> io::Result<()> {
        for file in self.log.files().iter().filter(|file| file.end() > from && file.start < to) {
            let begin = from.max(file.start);
            let path = dir.join(file_name(begin));
            // The file that is cut in its middle stays in the log, so copy its tail.
            if begin > file.start || files == LogFiles::Stay || !self.link(file, &path) {
                self.copy(file, file.position(begin)..file.position(to.min(file.end())), &path)?;
            }
        }
        self.disk.sync_dir(dir)
    }

    /// Links a file of the log. Returns false where that is impossible: some file systems have no links.
    fn link(&self, file: &MappedFile, path: &Path) -> bool {
        let linked = self.log.sync_file(file).and_then(|()| self.disk.link(&file.path, path));
        if let Err(error) = &linked {
            warn!(file = %file.path.display(), %error, "a file that is cut from the log is copied, not linked");
        }
        linked.is_ok()
    }

    /// Copies a part of a log file. What the disk cannot read becomes zeroes.
    fn copy(&self, from: &MappedFile, part: Range<usize>, path: &Path) -> io::Result<()> {
        let file = OpenOptions::new().write(true).create_new(true).open(path)?;
        if from.populate(part.clone()).is_ok() {
            self.disk.write_at(&file, path, from.bytes(part), 0)?;
        } else {
            self.disk.set_len(&file, path, part.len() as u64)?;
            for page in pieces(part.clone(), PAGE).filter(|page| from.populate(page.clone()).is_ok()) {
                let at = (page.start - part.start) as u64;
                self.disk.write_at(&file, path, from.bytes(page), at)?;
            }
        }
        self.disk.sync(&file, path)
    }

    /// Removes a kept tail, be it a folder or a file.
    fn remove_tail(&self, path: &Path) -> io::Result<()> {
        let Some(found) = unless_missing(path.symlink_metadata().map(Some))? else { return Ok(()) };
        if found.is_dir() { self.disk.remove_dir_all(path) } else { self.disk.remove_file(path) }
    }

    /// Removes an incomplete tail at the start. Its links would keep the blocks of files that the log deletes.
    pub(crate) fn remove_unfinished_tail(&self) -> Result<(), StoreError> {
        let path = self.parent_of_tails().join(TAILS).join(UNFINISHED);
        self.remove_tail(&path).at(&path, "remove")
    }

    /// Deletes the tails that are older than `fileReservedTime`. `now_ms` is in milliseconds since 1970.
    pub fn expire_truncated(&self, now_ms: i64) -> Result<(), StoreError> {
        let oldest = now_ms.saturating_sub(self.reserved_ms());
        for tail in self.truncated_tails() {
            if modified_ms(&tail.path).is_some_and(|at| at <= oldest) {
                info!(tail = %tail.path.display(), "deleting an expired tail that was cut from the commit log");
                self.remove_tail(&tail.path).at(&tail.path, "remove an expired tail")?;
            }
        }
        Ok(())
    }

    /// Whole records of a kept tail from log offset `from` on, one after another, and where to go on reading. That is
    /// the tail's end if none is left. The records have at most `most` bytes, but there is at least one.
    pub fn truncated_records(
        &self,
        tail: &TruncatedTail,
        from: Offset,
        most: usize,
    ) -> Result<(Vec<u8>, Offset), StoreError> {
        let (mut records, mut at) = (Vec::new(), from.max(tail.from));
        for (start, path) in files_of(tail).at(&tail.path, "list")? {
            let file = MappedFile::open(&path, start, &self.disk).at(&path, "map")?;
            let (until, mut reader) = (file.end().min(tail.to), DiskReader::default());
            at = at.max(start.min(tail.to));
            while at < until {
                match reader.step(&file, at, (until - at) as usize, Verify::Checksum) {
                    Step::Record(record) => {
                        if !records.is_empty() && records.len() + record.size > most {
                            return Ok((records, at));
                        }
                        let begin = file.position(at);
                        if !filler::is_filler(&record) {
                            records.extend_from_slice(file.bytes(begin..begin + record.size));
                        }
                        at += record.size as Offset;
                    }
                    Step::NextFile(_) => at = until,
                    // A cut may be inside a record, and a disk may have changed one.
                    step @ (Step::Partial | Step::Unwritten | Step::Invalid(_)) => {
                        if matches!(step, Step::Partial)
                            && let Some(record) = self.split_record(tail.epoch, &file, at..until)
                        {
                            return Ok(if records.is_empty() { (record, until) } else { (records, at) });
                        }
                        let behind_body = reader.skip_bodies(&file, at, until);
                        at = reader.first_intact(&file, behind_body, until).unwrap_or(until);
                    }
                }
            }
        }
        Ok((records, tail.to))
    }

    /// The record that begins with this part of a file, if another tail has its rest. A log of another history is cut
    /// twice: at the master's end, which may be inside a record, and where the bytes differ.
    fn split_record(&self, epoch: Epoch, file: &MappedFile, part: Range<Offset>) -> Option<Vec<u8>> {
        let head = file.position(part.start)..file.position(part.end);
        let mut tails = self.truncated_tails();
        tails.sort_by_key(|it| it.epoch.get().abs_diff(epoch.get()));
        tails.iter().filter(|it| it.from == part.end).find_map(|next| {
            file.populate(head.clone()).ok()?;
            let mut both = file.bytes(head.clone()).chain(File::open(next.path.join(file_name(next.from))).ok()?);
            let mut size = [0; 4];
            both.read_exact(&mut size).ok()?;
            let mut bytes = Vec::new();
            size.chain(both).take(u32::from_be_bytes(size).into()).read_to_end(&mut bytes).ok()?;
            let record = message::records(&bytes).next()?.ok()?;
            let is_intact = message::body_crc(record.body) == record.body_crc && !filler::is_filler(&record);
            is_intact.then_some(bytes)
        })
    }

    /// Keeps the newest tails that fit into `most` bytes together. Returns how many it has deleted.
    pub fn limit_truncated(&self, most: u64, newest: NewestTail) -> Result<usize, StoreError> {
        let mut tails: Vec<_> = self.truncated_tails().into_iter().map(|it| (modified_ms(&it.path), it)).collect();
        tails.sort_by(|(one, _), (other, _)| other.cmp(one));
        let (mut sum, mut deleted) = (0_u64, 0);
        for (index, (_, tail)) in tails.iter().enumerate() {
            // A whole log that was set aside must not push out the small tail that was cut just before.
            let fits = sum.saturating_add(tail.bytes()) <= most;
            sum += if fits { tail.bytes() } else { 0 };
            if fits || (index == 0 && newest == NewestTail::Stays) {
                continue;
            }
            info!(tail = %tail.path.display(), most, "deleting what was cut from the log: there is too much of it");
            self.remove_tail(&tail.path).at(&tail.path, "remove what was cut")?;
            deleted += 1;
        }
        Ok(deleted)
    }

    /// What [`Store::truncate`] has cut and kept.
    pub fn truncated_tails(&self) -> Vec<TruncatedTail> {
        // The log may have moved to its own disk since a cut.
        let parents = [Some(self.config.root.clone()), log_folder::on_own_disk(&self.config)];
        let entries = parents.into_iter().flatten().filter_map(|it| std::fs::read_dir(it.join(TAILS)).ok()).flatten();
        let mut tails: Vec<TruncatedTail> = entries.filter_map(|entry| parse_tail(entry.ok()?.path())).collect();
        tails.sort_by_key(|tail| (tail.epoch, tail.from, tail.to));
        tails
    }
}

fn parse_tail(path: PathBuf) -> Option<TruncatedTail> {
    // The epoch may be −1, so only the last two signs separate.
    let mut parts = path.file_name()?.to_str()?.rsplitn(3, '-');
    let (to, from, epoch) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
    Some(TruncatedTail { path, epoch, from, to })
}

/// The files of a tail that have bytes, each with the log offset of its first one.
fn files_of(tail: &TruncatedTail) -> io::Result<Vec<(Offset, PathBuf)>> {
    if let Some(file) = crate::migrate::tail_as_one_file(tail) {
        return Ok(vec![file]);
    }
    let mut files = numbered_files(&tail.path)?;
    files.retain(|(_, path)| path.symlink_metadata().is_ok_and(|it| it.len() > 0));
    Ok(files)
}
