//! `epochPromise`: the newest master epoch that this replica has acted upon, and its master (S2). RocketMQ has no such
//! file.
//!
//! The file has two slots of 64 bytes, which are written in turn and in place. So a promise costs one small fdatasync,
//! and a torn write leaves the other slot intact.
//!
//! ```text
//! <sequence> <epoch> <master id, 0 = none> <crc32 of the text before it>  padded with blanks, newline last
//! ```

use crate::HaError;
use crate::files::durable_file::{self, Loaded, REPAIR_OR_COPY, failed};
use crate::replica::role::Promise;
use proto::BrokerId;
use std::fs::{File, OpenOptions, TryLockError};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const SLOT: usize = 64;

pub(crate) struct PromiseFile {
    path: PathBuf,
    file: File,
    sequence: u64,
}

impl PromiseFile {
    /// Locks the file, and returns the newest promise in it. That promise is durable when this returns.
    pub(crate) fn open(path: PathBuf) -> Result<(PromiseFile, Option<Promise>), HaError> {
        let advice = format!("the epoch that this replica has promised is unknown, so {REPAIR_OR_COPY}");
        let newest = load(&path).map_err(|why| failed(&path, &format!("{why}; {advice}")))?;
        if newest.is_none() && !path.exists() {
            durable_file::replace(&path, &[b' '; 2 * SLOT])?;
        }
        let file = OpenOptions::new().write(true).open(&path).map_err(|e| cannot_write(&path, &e))?;
        // Two replicas with one promise would each act upon the other's epochs.
        file.try_lock().map_err(|e| match e {
            TryLockError::WouldBlock => {
                let why = "another broker uses this file: give each broker a storePathEpochFile in a folder of its own";
                failed(&path, &why)
            }
            TryLockError::Error(e) => failed(&path, &e),
        })?;
        let mut opened = PromiseFile { path, file, sequence: 0 };
        // If the previous process could not sync the promise, only the page cache has it. Linux marks such a page as
        // clean, so a sync alone would write nothing.
        newest.map_or(Ok(()), |(sequence, promise)| opened.write(sequence, promise))?;
        Ok((opened, newest.map(|(_, promise)| promise)))
    }

    /// Writes the promise to disk. It is durable when this returns.
    pub(crate) fn save(&mut self, promise: Promise) -> Result<(), HaError> {
        // After an error the next try writes to the same slot, because the other one has the last promise.
        self.write(self.sequence + 1, promise)
    }

    fn write(&mut self, sequence: u64, promise: Promise) -> Result<(), HaError> {
        let at = (sequence % 2) * SLOT as u64;
        let write = self.file.write_all_at(&encode(sequence, promise), at).and_then(|()| self.file.sync_data());
        write.map_err(|e| cannot_write(&self.path, &e))?;
        self.sequence = sequence;
        Ok(())
    }
}

fn cannot_write(path: &Path, error: &std::io::Error) -> HaError {
    let cure = "make room on this disk, or repair it or the file's permissions; do not delete the file";
    failed(path, &format_args!("cannot write: {error}; {cure}"))
}

fn load(path: &Path) -> Loaded<(u64, Promise)> {
    let text = durable_file::read_ascii(path)?.filter(|it| !it.trim().is_empty());
    text.map(|it| newest(&it).ok_or_else(|| "neither slot holds a whole promise".to_owned())).transpose()
}

pub(crate) fn newest(text: &str) -> Option<(u64, Promise)> {
    text.as_bytes().chunks(SLOT).filter_map(decode).max_by_key(|(sequence, _)| *sequence)
}

fn encode(sequence: u64, promise: Promise) -> [u8; SLOT] {
    let text = format!("{sequence} {} {} ", promise.epoch, promise.master.unwrap_or(BrokerId::UNASSIGNED));
    let text = format!("{text}{}", crc32fast::hash(text.as_bytes()));
    let mut slot = [b' '; SLOT];
    slot[..text.len()].copy_from_slice(text.as_bytes());
    slot[SLOT - 1] = b'\n';
    slot
}

fn decode(slot: &[u8]) -> Option<(u64, Promise)> {
    let text = std::str::from_utf8(slot).ok()?.trim_end();
    let (checked, crc) = text.rsplit_once(' ').map(|(head, crc)| (format!("{head} "), crc))?;
    if crc.parse() != Ok(crc32fast::hash(checked.as_bytes())) {
        return None;
    }
    let mut fields = checked.split_whitespace();
    let sequence = fields.next()?.parse().ok()?;
    let epoch = fields.next()?.parse().ok()?;
    let master = fields.next()?.parse().ok().map(|id: BrokerId| (id != BrokerId::UNASSIGNED).then_some(id))?;
    Some((sequence, Promise { epoch, master }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Epoch;
    use std::time::UNIX_EPOCH;

    #[test]
    fn the_newest_promise_is_loaded_and_a_torn_slot_leaves_the_one_before() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("promise");
        let (mut file, none) = PromiseFile::open(path.clone()).unwrap();
        assert_eq!(none, None);
        let kept = || load(&path).map(|it| it.map(|it| it.1));
        assert_eq!(kept().unwrap(), None, "created, never promised");
        for (epoch, master) in [(3, Some(1)), (4, None), (i32::MAX, Some(i64::MAX))] {
            let (epoch, master) = (Epoch(epoch), master.map(BrokerId));
            file.save(Promise { epoch, master }).unwrap();
            assert_eq!(kept().unwrap(), Some(Promise { epoch, master }));
        }
        let newest_slot = SLOT as u64; // the third write went to slot 1
        OpenOptions::new().write(true).open(&path).unwrap().write_all_at(b"9", newest_slot).unwrap();
        assert_eq!(kept().unwrap(), Some(Promise { epoch: Epoch(4), master: None }));
        std::fs::write(&path, "x".repeat(2 * SLOT)).unwrap();
        drop(file);
        assert!(PromiseFile::open(path).err().unwrap().to_string().contains("neither slot"));
    }

    #[test]
    fn a_promise_that_the_disk_refuses_costs_none_of_the_others() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("promise");
        let (mut file, _) = PromiseFile::open(path.clone()).unwrap();
        let promise = |epoch| Promise { epoch, master: Some(BrokerId(1)) };
        file.save(promise(Epoch(4))).unwrap();
        let works = std::mem::replace(&mut file.file, File::open(&path).unwrap());
        assert!(file.save(promise(Epoch(5))).unwrap_err().to_string().ends_with("do not delete the file"));
        file.file = works;
        file.save(promise(Epoch(6))).unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        let kept: Vec<_> = text.as_bytes().chunks(SLOT).filter_map(decode).map(|it| it.1.epoch).collect();
        assert_eq!(kept, [6, 4].map(Epoch), "if the last write is torn, the one before counts");
    }

    #[test]
    fn a_start_writes_the_newest_promise_again_and_keeps_the_one_before() {
        let folder = tempfile::tempdir().unwrap();
        let (path, promise) = (folder.path().join("promise"), |epoch| Promise { epoch, master: Some(BrokerId(1)) });
        let slots = [encode(2, promise(Epoch(5))), encode(1, promise(Epoch(4)))].concat();
        std::fs::write(&path, &slots).unwrap();
        File::open(&path).unwrap().set_modified(UNIX_EPOCH).unwrap();
        assert_eq!(PromiseFile::open(path.clone()).unwrap().1, Some(promise(Epoch(5))));
        assert!(path.metadata().unwrap().modified().unwrap() > UNIX_EPOCH, "the file was not written");
        assert_eq!(std::fs::read(&path).unwrap(), slots);
    }

    #[test]
    fn a_changed_byte_spoils_only_its_own_slot() {
        let folder = tempfile::tempdir().unwrap();
        let (path, promise) = (folder.path().join("promise"), Promise { epoch: Epoch(4), master: Some(BrokerId(1)) });
        std::fs::write(&path, [[0xFF; SLOT], encode(1, promise)].concat()).unwrap();
        assert_eq!(PromiseFile::open(path).unwrap().1, Some(promise));
    }

    #[test]
    fn a_second_broker_with_the_same_file_is_refused_by_the_name_of_the_key() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("epochPromise");
        let first = PromiseFile::open(path.clone()).unwrap();
        let why = PromiseFile::open(path.clone()).err().unwrap().to_string();
        assert!(why.contains("another broker uses this file") && why.contains("storePathEpochFile"), "{why}");
        drop(first);
        PromiseFile::open(path).unwrap();
    }
}
