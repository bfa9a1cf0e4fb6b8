//! The progress together with the order of its updates: who may make them, their numbers, and those that the slaves or
//! the journal still lack. Pure.

use crate::limit::Limit;
use crate::progress::Progress;
use crate::progress::snapshot::OffsetFile;
use crate::progress::update::Update;
use proto::{Epoch, Offset};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// The [`Update::weight`] that a replica keeps for later. A slave that lacks more gets a snapshot.
pub(crate) const MOST_WEIGHT: Limit<usize> = Limit { usual: 250_000, small: 50 };

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    pub(crate) progress: Progress,
    /// The newest mastership that has led these tables, here or on another replica.
    epoch: Epoch,
    /// The number of this process's last own update.
    sequence: u64,
    /// The updates up to `sequence` that a slave may lack.
    backlog: VecDeque<Arc<Update>>,
    backlog_weight: usize,
    /// The number of the journal's last line. `None` without a journal.
    pub(crate) journal_line: Option<u64>,
    unwritten: Vec<JournalEntry>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct JournalEntry {
    pub(crate) line: u64,
    pub(crate) update: Arc<Update>,
}

impl Ledger {
    /// S2: whether the master of `epoch` may still change the tables. If a replaced master could, it might get an
    /// acknowledgement for a lock that its successor has given to another client.
    pub(crate) fn admits(&self, epoch: Epoch) -> bool {
        self.epoch <= epoch
    }

    /// Refuses older masters from now on.
    pub(crate) fn fence(&mut self, epoch: Epoch) {
        self.epoch = self.epoch.max(epoch);
    }

    pub(crate) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Makes this replica's edits the next update, even if there are none.
    pub(crate) fn seal(&mut self, needs: Offset) {
        let update = Arc::new(Update { needs, edits: self.progress.take_edits() });
        self.journal(&update);
        self.sequence += 1;
        self.backlog_weight += update.weight();
        self.backlog.push_back(update);
        while self.backlog_weight > MOST_WEIGHT.get() {
            self.forget_oldest();
        }
    }

    /// Journals the edits of a replica that is no master, such as the end of a reset.
    pub(crate) fn seal_locally(&mut self, needs: Offset) {
        if self.progress.has_edits() {
            self.seal(needs);
        }
        self.forget_up_to(self.sequence);
    }

    /// Applies a master's update.
    pub(crate) fn apply(&mut self, update: &Arc<Update>) {
        // The journal has all edits in the order in which they were applied.
        self.seal_locally(update.needs);
        update.edits.iter().for_each(|edit| self.progress.apply(edit));
        self.journal(update);
    }

    /// The updates behind `sequence`. `None` if a slave with that number needs a snapshot.
    pub(crate) fn since(&self, sequence: u64) -> Option<Vec<Arc<Update>>> {
        let lacking = self.sequence.checked_sub(sequence).filter(|_| sequence > 0)?;
        let first = self.backlog.len().checked_sub(usize::try_from(lacking).ok()?)?;
        Some(self.backlog.range(first..).cloned().collect())
    }

    pub(crate) fn forget_up_to(&mut self, sequence: u64) {
        while self.backlog.len() as u64 > self.sequence.saturating_sub(sequence) {
            self.forget_oldest();
        }
    }

    pub(crate) fn take_unwritten(&mut self) -> Vec<JournalEntry> {
        std::mem::take(&mut self.unwritten)
    }

    /// The content of `consumerOffset.json`. Without a journal its locks would be outdated, so it has none.
    pub(crate) fn to_file(&self) -> OffsetFile {
        let file = self.progress.to_file();
        match self.journal_line {
            None => OffsetFile { lock_table: Vec::new(), ..file },
            journal_line => OffsetFile { journal_line, ..file },
        }
    }

    fn forget_oldest(&mut self) {
        self.backlog_weight -= self.backlog.pop_front().map_or(0, |update| update.weight());
    }

    fn journal(&mut self, update: &Arc<Update>) {
        let is_needed = update.edits.iter().any(|edit| edit.is_journaled());
        if let Some(line) = self.journal_line.as_mut().filter(|_| is_needed) {
            *line += 1;
            self.unwritten.push(JournalEntry { line: *line, update: update.clone() });
        }
    }
}
