//! How far each delay level is delivered: the next offset of its queue in the delay topic. Also how far the timers are.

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

    /// Number of changes so far. The writer compares it with what the file has.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Whether enough has changed since `at_changes` for a new DataVersion.
    pub fn due_for_version(&self, at_changes: u64) -> bool {
        self.changes >= at_changes + VERSION_STEP
    }

    pub(super) fn put(&mut self, level: i32, offset: i64) {
        self.table.insert(level, offset);
        self.changes += 1;
    }

    pub(super) fn change_timers(&mut self, change: impl FnOnce(&mut TimerProgress)) {
        change(&mut self.timers);
        self.changes += 1;
    }

    pub(super) fn replace(&mut self, file: &DelayOffsetTable) {
        if self.to_file() != *file {
            *self = DelayTable { changes: self.changes + 1, ..DelayTable::from_file(file.clone()) };
        }
    }
}
