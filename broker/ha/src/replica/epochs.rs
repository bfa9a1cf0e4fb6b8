//! Which epoch wrote which part of the commit log, and where the logs of two replicas diverge (S9).
//!
//! Pure: `epoch_file.rs` loads and saves the history, and the HA handshake carries it.
//!
//! ```text
//! epoch      3            4              7
//! offset     0 ────────── 5000 ───────── 9200 ────▶ (still open)
//! ```
//! Unlike RocketMQ's, this history keeps *empty* epochs: `(N, S)` followed by `(N+1, S)`. They appear when a master is
//! elected twice without writing, or when nothing of its predecessor's epoch has arrived here.
//!
//! Without the second entry the bytes of N+1 would pass as bytes of N. An old master that has other bytes of N would
//! then keep them (KIP-279's double failover).

use proto::ha::{EpochEntry, MasterHandshake};
use proto::{Epoch, Offset};

/// Entries whose epochs grow and whose start offsets never fall. The last epoch has no end yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EpochHistory(Vec<EpochEntry>);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("epoch {} at {} does not follow epoch {} at {}: the history only \
    grows", .new.epoch, .new.start, .last.epoch, .last.start)]
pub struct NotAfterLast {
    pub last: EpochEntry,
    pub new: EpochEntry,
}

/// Where two histories diverge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommonPoint {
    /// Both logs hold the same bytes below this offset, by what the histories prove.
    pub at: Offset,
    /// How many entries of this history are in common. These entries stay.
    pub mine: usize,
    /// How many entries of the other history are in common. This history adopts the later entries.
    pub theirs: usize,
}

impl EpochHistory {
    pub fn from_entries(entries: impl IntoIterator<Item = EpochEntry>) -> Result<EpochHistory, NotAfterLast> {
        let mut history = EpochHistory::default();
        entries.into_iter().try_for_each(|it| history.push(it))?;
        Ok(history)
    }

    /// Adds an entry. Fails if its epoch is not newer than the last, or if it starts before the last.
    pub fn push(&mut self, new: EpochEntry) -> Result<(), NotAfterLast> {
        match self.0.last() {
            Some(&last) if new.epoch <= last.epoch || new.start < last.start => Err(NotAfterLast { last, new }),
            _ => {
                self.0.push(new);
                Ok(())
            }
        }
    }

    pub fn entries(&self) -> &[EpochEntry] {
        &self.0
    }

    pub fn last(&self) -> Option<EpochEntry> {
        self.0.last().copied()
    }

    /// What a master with this history tells a slave that connects.
    pub fn handshake(&self, max_offset: Offset) -> MasterHandshake {
        MasterHandshake { max_offset, last_epoch: self.last_epoch(), entries: self.entries().to_vec() }
    }

    /// The newest epoch in the log, for elections. −1 if there is none, as in RocketMQ.
    pub fn last_epoch(&self) -> Epoch {
        self.0.last().map_or(Epoch::NONE, |it| it.epoch)
    }

    /// Removes entries that start beyond the log's end, and returns whether there were any. A power failure can remove
    /// the log's tail and leave the epoch file. With these entries the replica would acknowledge bytes that it does not
    /// have.
    pub fn trim_to(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|it| it.start <= end);
        self.0.len() != before
    }

    /// The history of a new master whose epoch begins at the log's end (S2).
    pub fn begin(&self, epoch: Epoch, start: Offset) -> Result<EpochHistory, NotAfterLast> {
        let mut history = self.clone();
        history.trim_to(start);
        if history.last_epoch() < epoch {
            history.push(EpochEntry { epoch, start })?;
        }
        Ok(history)
    }

    /// The last offset up to which `self` and `other` provably hold the same bytes, or `None` when they share no epoch.
    /// `end` and `other_end` are where each log ends.
    ///
    /// Without an epoch in common this is the end of the bytes that both logs have from before their first epochs. The
    /// histories do not prove that these are the same: the caller has to compare bytes.
    pub fn common_point(&self, end: Offset, other: &EpochHistory, other_end: Offset) -> Option<CommonPoint> {
        let common = self.0.iter().enumerate().rev().find_map(|(mine, entry)| {
            let theirs = other.0.iter().position(|it| it.epoch == entry.epoch)?;
            // A log that was carried over from DLedger does not know where its first epoch has begun, and says 0.
            let is_unknown = (mine, entry.start) == (0, 0) || (theirs, other.0[theirs].start) == (0, 0);
            if other.0[theirs] != *entry && !is_unknown {
                return None;
            }
            let at = self.end_of(mine, end).min(other.end_of(theirs, other_end));
            Some(CommonPoint { at, mine: mine + 1, theirs: theirs + 1 })
        });
        let first = |history: &EpochHistory, end| history.0.first().map_or(end, |it| it.start);
        let at = first(self, end).min(first(other, other_end));
        common.or_else(|| (at > 0).then_some(CommonPoint { at, mine: 0, theirs: 0 }))
    }

    /// Like [`EpochHistory::common_point`], for a RocketMQ master. When such a master restarts within its epoch, it
    /// records the epoch anew at its log's end. The epoch then starts later there than here. Both logs have the bytes
    /// below that later start, because the same master wrote them (S1).
    pub fn common_point_with_java(
        &self,
        end: Offset,
        master: &EpochHistory,
        master_end: Offset,
    ) -> Option<CommonPoint> {
        let shared = |(mine, entry): (usize, &EpochEntry)| {
            let theirs = master.0.iter().position(|theirs| theirs.epoch == entry.epoch)?;
            (master.0[theirs].start >= entry.start).then_some((mine, theirs))
        };
        let (mine, theirs) = self.0.iter().enumerate().rev().find_map(shared)?;
        if master.0[theirs] == self.0[mine] {
            return self.common_point(end, master, master_end);
        }
        Some(CommonPoint { at: master.0[theirs].start.min(self.end_of(mine, end)), mine, theirs })
    }

    /// The history after this log was cut to `point`, and before any byte of `master` arrives. The common entries stay.
    /// The later entries are the master's, empty epochs included, as far as they start within this log.
    pub fn adopt(&self, point: Option<CommonPoint>, master: &EpochHistory, end: Offset) -> EpochHistory {
        let (mine, theirs) = point.map_or((0, 0), |it| (it.mine, it.theirs));
        let mut adopted = EpochHistory(self.0[..mine].to_vec());
        adopted.0.extend(master.0[theirs..].iter().filter(|it| it.start <= end));
        adopted
    }

    /// The newest entries, at most `most`, because a handshake takes no more. The bytes of older epochs count as epoch
    /// 0.
    pub fn newest(&self, most: usize) -> EpochHistory {
        EpochHistory(self.0[self.0.len().saturating_sub(most)..].to_vec())
    }

    /// The entry that covers the byte at `offset`, and where its bytes end (`None`: at the log's end). Bytes before the
    /// first entry count as epoch 0: the broker wrote them before it knew epochs.
    pub fn covering(&self, offset: Offset) -> (EpochEntry, Option<Offset>) {
        let next = self.0.partition_point(|it| it.start <= offset);
        let entry = next.checked_sub(1).map_or(EpochEntry { epoch: Epoch::ZERO, start: 0 }, |at| self.0[at]);
        (entry, self.0.get(next).map(|it| it.start))
    }

    fn end_of(&self, i: usize, log_end: Offset) -> Offset {
        self.0.get(i + 1).map_or(log_end, |next| next.start)
    }
}

#[cfg(test)]
mod tests;
