//! The checkpoint file: RocketMQ's six positions, and Baton's behind them.
//!
//! ```text
//! offset  0                 8                 16               24                     32               (Java)
//!         physic_timestamp  logics_timestamp  index_timestamp  master_flushed_offset  confirm_offset
//! offset  40                                                                                           (Java)
//!         dispatched
//! offset  48     56       64                                                                           (Baton)
//!         magic  entries  crc
//!         i64    i64      u32 over bytes 0..32 and 40..64
//! offset  68                 76               84                                                       (Baton)
//!         checksummed_begin  checksummed_end  crc
//!         i64                i64              u32 over bytes 0..32, 40..64 and 68..84
//! offset  88         96                                                                                (Baton)
//!         kept_from  crc
//!         i64        u32 over bytes 0..32, 40..64 and 68..96
//! ```
//! Below `dispatched`, where a record begins, log and consume queues are complete and on disk. `entries` is the
//! [`weighted_sum`] of the queues' ends. After a crash RocketMQ's broker dispatches from the file with `dispatched`.
//! The releases of formats 1 to 4 have written `magic` before `dispatched`.
//!
//! RocketMQ rewrites only its own positions. So a wrong checksum shows that RocketMQ has run since, and recovery goes
//! by RocketMQ's timestamps. Each further checksum shows the same of a program that does not know its fields.

use crate::StoreError;
use crate::disk::{At, Disk, open_or_create};
use crate::log::checksummed::ChecksummedPart;
use crate::queues::consume_queue::ConsumeQueue;
use crate::sync::Mutex;
use proto::Offset;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const FILE_SIZE: u64 = 4096;
const AT_CONFIRM: usize = 32;
const AT_VERIFIED: usize = 40;
const AT_CRC: usize = 64;
const AT_CHECKSUMMED: usize = 68;
const AT_SECOND_CRC: usize = 84;
const AT_KEPT_FROM: usize = 88;
const AT_THIRD_CRC: usize = 96;
const USED: usize = 100;
const MAGIC: i64 = 0x4241_544f_4e43_4b31;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    /// Store time of the last record that is on disk.
    pub physic_timestamp: i64,
    /// Store time of the last record whose consume queue entry is on disk.
    pub logics_timestamp: i64,
    pub index_timestamp: i64,
    pub master_flushed_offset: Offset,
    pub confirm_offset: Offset,
    pub verified: Option<Verified>,
    pub checksummed: ChecksummedPart,
    /// The store has deleted no file of the log from here on. `None` if another program has run since.
    pub kept_from: Option<Offset>,
}

/// What the next start need not verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Verified {
    pub dispatched: Offset,
    pub entries: i64,
}

impl Verified {
    /// Says nothing about log and queues. Unlike RocketMQ's, a checkpoint with this still tells what was flushed.
    pub const NOTHING: Verified = Verified { dispatched: -1, entries: -1 };

    /// Covers no queue, and nothing of the log above `min`. The queues never add up to −1, so the next start builds all
    /// of them.
    pub fn no_queues(min: Offset) -> Verified {
        Verified { dispatched: min, entries: -1 }
    }
}

/// Adds up the ends of the queues, each times its [`weight`]. The sum is never negative. It changes if a queue loses
/// entries, and also if its folder gets another name.
pub(crate) fn weighted_sum(queues: &[Arc<ConsumeQueue>]) -> i64 {
    queues.iter().map(|it| it.counted().wrapping_mul(weight(&it.topic, it.id))).fold(0, i64::wrapping_add) & i64::MAX
}

/// One more than the CRC-32 of a queue's topic and its big-endian id.
pub(crate) fn weight(topic: &str, queue_id: i32) -> i64 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(topic.as_bytes());
    hasher.update(&queue_id.to_be_bytes());
    i64::from(hasher.finalize()) + 1
}

impl Checkpoint {
    /// Records older than this were on disk, by RocketMQ's rule.
    pub fn min_timestamp(&self) -> i64 {
        (self.physic_timestamp.min(self.logics_timestamp) - 3000).max(0)
    }

    /// Everything below this offset is known to have been on disk. 0 if RocketMQ has written the checkpoint, because
    /// its brokers put another replica's position there.
    pub fn flushed(&self) -> Offset {
        if self.verified.is_some() { self.master_flushed_offset } else { 0 }
    }

    /// Records older than this were completely on disk. 0 if [`Checkpoint::flushed`] tells that more exactly.
    pub fn flushed_before_ms(&self) -> i64 {
        if self.verified.is_some() { 0 } else { self.physic_timestamp }
    }

    /// Lowers the positions to those of a log that ends at `end` and is confirmed up to `confirm`.
    pub fn lower(&mut self, end: Offset, confirm: Offset) {
        self.confirm_offset = self.confirm_offset.min(confirm);
        self.master_flushed_offset = self.master_flushed_offset.min(end);
        self.checksummed = self.checksummed.below(end);
        self.verified = self.verified.map(|it| if it.dispatched <= end { it } else { Verified::NOTHING });
    }

    fn encode(&self) -> [u8; USED] {
        let mut out = [0; USED];
        let java = [
            self.physic_timestamp,
            self.logics_timestamp,
            self.index_timestamp,
            self.master_flushed_offset,
            self.confirm_offset,
        ];
        for (slot, value) in out.as_chunks_mut().0.iter_mut().zip(java) {
            *slot = value.to_be_bytes();
        }
        if let Some(verified) = self.verified {
            let ours = [verified.dispatched, MAGIC, verified.entries];
            for (slot, value) in out[AT_VERIFIED..].as_chunks_mut().0.iter_mut().zip(ours) {
                *slot = value.to_be_bytes();
            }
            let crc = crc(&out, AT_CHECKSUMMED);
            out[AT_CRC..AT_CHECKSUMMED].copy_from_slice(&crc);
        }
        if self.checksummed != ChecksummedPart::default() {
            out[AT_CHECKSUMMED..][..8].copy_from_slice(&self.checksummed.begin.to_be_bytes());
            out[AT_CHECKSUMMED + 8..][..8].copy_from_slice(&self.checksummed.end.to_be_bytes());
            let crc = crc(&out, AT_SECOND_CRC);
            out[AT_SECOND_CRC..AT_KEPT_FROM].copy_from_slice(&crc);
        }
        if let Some(kept_from) = self.kept_from {
            out[AT_KEPT_FROM..AT_THIRD_CRC].copy_from_slice(&kept_from.to_be_bytes());
            let crc = crc(&out, AT_THIRD_CRC);
            out[AT_THIRD_CRC..].copy_from_slice(&crc);
        }
        out
    }

    fn decode(buf: &[u8; USED]) -> Checkpoint {
        let long = |at: usize| i64::from_be_bytes(std::array::from_fn(|i| buf[at + i]));
        let verified = match [long(AT_VERIFIED), long(48)] {
            [dispatched, MAGIC] | [MAGIC, dispatched] => Some(Verified { dispatched, entries: long(56) }),
            _ => None,
        };
        let checksummed = ChecksummedPart { begin: long(AT_CHECKSUMMED), end: long(AT_CHECKSUMMED + 8) };
        let is_current = buf[AT_SECOND_CRC..AT_KEPT_FROM] == crc(buf, AT_SECOND_CRC);
        Checkpoint {
            physic_timestamp: long(0),
            logics_timestamp: long(8),
            index_timestamp: long(16),
            master_flushed_offset: long(24),
            confirm_offset: long(AT_CONFIRM),
            verified: verified.filter(|_| buf[AT_CRC..AT_CHECKSUMMED] == crc(buf, AT_CHECKSUMMED)),
            checksummed: if is_current { checksummed } else { ChecksummedPart::default() },
            kept_from: (buf[AT_THIRD_CRC..] == crc(buf, AT_THIRD_CRC)).then(|| long(AT_KEPT_FROM)),
        }
    }
}

/// The checksum of the fields before `end`. The confirm offset is left out, because it is also written alone.
fn crc(buf: &[u8; USED], end: usize) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&buf[..AT_CONFIRM]);
    hasher.update(&buf[AT_VERIFIED..AT_CRC]);
    hasher.update(&buf[AT_CHECKSUMMED..end]);
    hasher.finalize().to_be_bytes()
}

/// Reads a checkpoint without creating the file. If the file is missing or too short, all positions are 0.
pub(crate) fn read(path: &Path) -> Checkpoint {
    let mut buf = [0; USED];
    let read = File::open(path).and_then(|file| file.read_exact_at(&mut buf, 0));
    read.map_or_else(|_| Checkpoint::default(), |()| Checkpoint::decode(&buf))
}

/// The open file and its content.
pub(crate) struct CheckpointFile {
    path: PathBuf,
    file: File,
    disk: Disk,
    saved: Mutex<Saved>,
    /// The last write that is known to be on disk, as [`Saved`] counts them.
    synced: AtomicU64,
}

/// The content of the file, which may be in the page cache only.
struct Saved {
    checkpoint: Checkpoint,
    writes: u64,
}

impl CheckpointFile {
    pub fn open(path: &Path, disk: Disk) -> Result<CheckpointFile, StoreError> {
        let file = open_or_create(path).at(path, "open checkpoint")?;
        if file.metadata().at(path, "stat")?.len() < FILE_SIZE {
            disk.set_len(&file, path, FILE_SIZE).at(path, "grow checkpoint")?;
        }
        let mut buf = [0; USED];
        file.read_exact_at(&mut buf, 0).at(path, "read checkpoint")?;
        let saved = Saved { checkpoint: Checkpoint::decode(&buf), writes: 0 };
        Ok(CheckpointFile { path: path.to_path_buf(), file, disk, saved: Mutex::new(saved), synced: AtomicU64::new(0) })
    }

    pub fn saved(&self) -> Checkpoint {
        self.saved.lock().checkpoint
    }

    /// Whether the content is on disk. False after a failed sync.
    pub fn is_synced(&self) -> bool {
        self.synced.load(Ordering::Acquire) >= self.saved.lock().writes
    }

    /// Writes the confirm offset without a sync. It survives the process. After a power failure the file may have an
    /// older one, which is always safe.
    pub fn note_confirm(&self, confirm: Offset) -> Result<(), StoreError> {
        let mut saved = self.saved.lock();
        if saved.checkpoint.confirm_offset != confirm {
            let (bytes, at) = (confirm.to_be_bytes(), AT_CONFIRM as u64);
            self.disk.write_at(&self.file, &self.path, &bytes, at).at(&self.path, "write checkpoint")?;
            saved.checkpoint.confirm_offset = confirm;
        }
        Ok(())
    }

    /// Changes and writes the checkpoint, durably.
    pub fn save(&self, change: impl FnOnce(&mut Checkpoint)) -> Result<(), StoreError> {
        let mut saved = self.saved.lock();
        let mut next = saved.checkpoint;
        change(&mut next);
        saved.writes += 1;
        let write = saved.writes;
        self.disk.write_at(&self.file, &self.path, &next.encode(), 0).at(&self.path, "write checkpoint")?;
        saved.checkpoint = next;
        drop(saved);
        self.disk.sync_data(&self.file, &self.path).at(&self.path, "sync checkpoint")?;
        self.synced.fetch_max(write, Ordering::AcqRel);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn java_reads_its_six_positions_where_it_expects_them() {
        let verified = Some(Verified { dispatched: 6, entries: 7 });
        let checkpoint = Checkpoint {
            physic_timestamp: 1,
            logics_timestamp: 2,
            index_timestamp: 3,
            master_flushed_offset: 4,
            confirm_offset: 5,
            verified,
            ..Checkpoint::default()
        };
        let hex: String = checkpoint.encode().iter().map(|b| format!("{b:02x}")).collect();
        expect_test::expect![
            "000000000000000100000000000000020000000000000003000000000000000400000000000000050000000000000006"
        ]
        .assert_eq(&hex[..96]);
    }

    #[test]
    fn a_checkpoint_of_format_4_is_ours() {
        let checkpoint = Checkpoint { verified: Some(Verified { dispatched: 6, entries: 7 }), ..Checkpoint::default() };
        let mut buf = checkpoint.encode();
        buf[AT_VERIFIED..56].rotate_left(8);
        let crc = crc(&buf, AT_CHECKSUMMED);
        buf[AT_CRC..AT_CHECKSUMMED].copy_from_slice(&crc);
        assert_eq!((&buf[AT_VERIFIED..48], Checkpoint::decode(&buf)), (&b"BATONCK1"[..], checkpoint));
    }

    #[test]
    fn a_checkpoint_that_java_has_written_since_is_not_taken_for_ours() {
        let verified = Some(Verified { dispatched: 6, entries: 7 });
        let mut buf = Checkpoint { physic_timestamp: 1, verified, ..Checkpoint::default() }.encode();
        buf[AT_CONFIRM + 7] = 9;
        assert_eq!(Checkpoint::decode(&buf).verified, verified, "the confirm offset alone changes all the time");
        buf[7] = 2;
        assert_eq!(Checkpoint::decode(&buf).verified, None);
    }

    #[test]
    fn a_release_that_writes_no_checksums_leaves_no_part_that_must_have_them() {
        let at =
            |dispatched| Checkpoint { verified: Some(Verified { dispatched, entries: 7 }), ..Checkpoint::default() };
        let mut buf =
            Checkpoint { checksummed: ChecksummedPart { begin: 0, end: 6 }, kept_from: Some(0), ..at(6) }.encode();
        buf[..AT_CHECKSUMMED].copy_from_slice(&at(9).encode()[..AT_CHECKSUMMED]);
        assert_eq!(Checkpoint::decode(&buf), at(9));
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(
            long: [i64; 5], begin: i64, end: i64, kept_from: Option<i64>,
            ours in proptest::option::of(any::<(i64, i64)>())
        ) {
            let [physic_timestamp, logics_timestamp, index_timestamp, master_flushed_offset, confirm_offset] = long;
            let verified = ours.map(|(dispatched, entries)| Verified { dispatched, entries });
            let checksummed = ChecksummedPart { begin, end };
            let checkpoint = Checkpoint {
                physic_timestamp, logics_timestamp, index_timestamp, master_flushed_offset, confirm_offset, verified,
                checksummed, kept_from,
            };
            prop_assert_eq!(Checkpoint::decode(&checkpoint.encode()), checkpoint);
        }
    }
}
