//! `queuesAtStop`: what each consume queue had when the store stopped cleanly. The next start takes that over, and only
//! looks whether the files are still there. With 100,000 queues it would take long to read one entry of each.
//!
//! ```text
//! CRC-32 of the second line, as 8 hexadecimal digits
//! {"stoppedAt":{…},"fileSize":6000000,"queues":{"topic":{"queue id":[start,files,min,max,next,maxPhysical]}}}
//! ```
//! Each start removes the file before it changes a queue. So after a crash there is none, and the queues are read.

use crate::StoreError;
use crate::disk::{At, Disk};
use crate::recovery::checkpoint::{Checkpoint, Verified};
use proto::Offset;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

/// RocketMQ ignores this file, as all unknown files in the store's folder.
pub(crate) const FILE: &str = "queuesAtStop";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct QueuesAtStop {
    pub stopped_at: StoppedAt,
    /// Bytes of each file of a queue.
    pub file_size: u64,
    /// By topic and queue id.
    pub queues: BTreeMap<String, BTreeMap<i32, QueueState>>,
}

/// The checkpoint and the log to which the queues belong. A program that does not know this file leaves it as it is,
/// and may have put other messages of the same length in the place of those that it has cut (S9).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StoppedAt {
    dispatched: Offset,
    entries: i64,
    /// Store time of the last dispatched record.
    timestamp: i64,
    log_min: Offset,
}

impl StoppedAt {
    /// `None` if RocketMQ has written the checkpoint.
    pub fn new(checkpoint: &Checkpoint, log_min: Offset) -> Option<StoppedAt> {
        let Verified { dispatched, entries } = checkpoint.verified?;
        Some(StoppedAt { dispatched, entries, timestamp: checkpoint.logics_timestamp, log_min })
    }
}

/// One consume queue while nothing is staged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[i64; 6]", into = "[i64; 6]")]
pub(crate) struct QueueState {
    /// Index of the first entry in the first file. 0 if there is no file.
    pub start: i64,
    /// Number of files.
    pub files: i64,
    pub min: i64,
    pub max: i64,
    /// Index that the next entry gets.
    pub next: i64,
    /// End of the last record; -1 when there is none.
    pub max_physical: Offset,
}

impl From<[i64; 6]> for QueueState {
    fn from([start, files, min, max, next, max_physical]: [i64; 6]) -> QueueState {
        QueueState { start, files, min, max, next, max_physical }
    }
}

impl From<QueueState> for [i64; 6] {
    fn from(it: QueueState) -> [i64; 6] {
        [it.start, it.files, it.min, it.max, it.next, it.max_physical]
    }
}

impl QueuesAtStop {
    /// Reads the file and removes it, because the queues may change from now on. `None` if there is none, if it is
    /// damaged, or if it does not belong to the checkpoint: another program has run since.
    pub fn take(root: &Path, disk: &Disk, checkpoint: &Checkpoint) -> Result<Option<QueuesAtStop>, StoreError> {
        let path = root.join(FILE);
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.unwrap_or_default(),
        };
        // The removal need not be durable. After a power failure the abort file tells that the note is old.
        disk.remove_file(&path).at(&path, "remove")?;
        let is_of = |it: &QueuesAtStop| StoppedAt::new(checkpoint, it.stopped_at.log_min) == Some(it.stopped_at);
        Ok(decode(&bytes).filter(is_of))
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let json = serde_json::to_vec(self)?;
        let mut bytes = format!("{:08x}\n", crc32fast::hash(&json)).into_bytes();
        bytes.extend_from_slice(&json);
        Ok(bytes)
    }
}

fn decode(bytes: &[u8]) -> Option<QueuesAtStop> {
    let (crc, json) = (bytes.get(..8)?, bytes.get(9..)?);
    let is_whole = crc == format!("{:08x}", crc32fast::hash(json)).as_bytes();
    is_whole.then(|| serde_json::from_slice(json).ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_log_of_the_same_length_has_other_queues() {
        let known = Checkpoint { verified: Some(Verified { dispatched: 5, entries: 6 }), ..Checkpoint::default() };
        let at = |logics_timestamp| StoppedAt::new(&Checkpoint { logics_timestamp, ..known }, 0);
        assert!(at(7).is_some() && at(7) == at(7) && at(7) != at(8));
    }

    #[test]
    fn a_damaged_note_is_not_believed() {
        let state = QueueState { start: 0, files: 1, min: 2, max: 3, next: 4, max_physical: -1 };
        let queues = BTreeMap::from([("T".to_owned(), BTreeMap::from([(7, state)]))]);
        let stopped_at = StoppedAt { dispatched: 5, entries: 6, timestamp: 7, log_min: 0 };
        let at_stop = QueuesAtStop { stopped_at, file_size: 160, queues };
        let bytes = at_stop.encode().unwrap();
        assert_eq!(decode(&bytes), Some(at_stop));
        for damaged in 0..bytes.len() {
            let mut bytes = bytes.clone();
            bytes[damaged] ^= 1;
            assert!(damaged == 8 || decode(&bytes).is_none(), "byte {damaged}");
        }
        assert_eq!((decode(&bytes[..bytes.len() - 1]), decode(b"")), (None, None));
    }
}
