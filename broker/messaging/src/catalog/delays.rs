//! How far each delay level is delivered: the next offset of its queue in the delay topic. Also how far the timers are.
//!
//! The table is a part of [`super::OffsetTable`], which numbers its changes. Slaves get it with the consumer offsets,
//! always as a whole.

use proto::body::{DataVersion, DelayOffsetTable, TimerProgress};
use std::collections::BTreeMap;

/// Changes per step of the table's DataVersion (`delayOffsetUpdateVersionStep`).
const VERSION_STEP: u64 = 200;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DelayTable {
    pub version: DataVersion,
    /// Level, counted from 1 → queue offset.
    table: BTreeMap<i32, i64>,
    timers: TimerProgress,
    /// Sequence of the last change.
    changed: u64,
    /// Changes since this table was made.
    changes: u64,
}

impl DelayTable {
    pub fn from_file(file: DelayOffsetTable) -> DelayTable {
        let timers = file.timers.unwrap_or_default();
        DelayTable { version: file.data_version, table: file.offset_table, timers, ..Default::default() }
    }

    pub fn to_file(&self) -> DelayOffsetTable {
        let timers = (self.timers != TimerProgress::default()).then(|| self.timers.clone());
        DelayOffsetTable { data_version: self.version, offset_table: self.table.clone(), timers }
    }

    /// The next offset of a level's queue; 0 if nothing of the level was delivered yet.
    pub fn get(&self, level: i32) -> i64 {
        self.table.get(&level).copied().unwrap_or(0)
    }

    pub fn timers(&self) -> &TimerProgress {
        &self.timers
    }

    /// Number of changes so far. The metadata writer compares it with what the file has.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether enough has changed since `at_changes` for a new DataVersion.
    pub fn due_for_version(&self, at_changes: u64) -> bool {
        self.changes >= at_changes + VERSION_STEP
    }

    pub(super) fn newer_than(&self, sequence: Option<u64>) -> Option<DelayOffsetTable> {
        sequence.is_none_or(|it| it < self.changed || it == 0).then(|| self.to_file())
    }

    pub(super) fn put(&mut self, level: i32, offset: i64, sequence: u64) {
        self.table.insert(level, offset);
        self.note(sequence);
    }

    pub(super) fn change_timers(&mut self, change: impl FnOnce(&mut TimerProgress), sequence: u64) {
        change(&mut self.timers);
        self.note(sequence);
    }

    pub(super) fn replace(&mut self, file: DelayOffsetTable, sequence: u64) {
        (self.version, self.table) = (file.data_version, file.offset_table);
        self.timers = file.timers.unwrap_or_default();
        self.note(sequence);
    }

    fn note(&mut self, sequence: u64) {
        self.changed = sequence;
        self.changes += 1;
    }
}
