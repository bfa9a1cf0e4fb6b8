//! A position in the commit log, as a type of its own.

use proto::Offset;
use proto::message::Record;
use proto::queue_entry::QueueEntry;
use std::fmt;

/// Bytes from the beginning of the commit log. An offset in a queue is an `i64`, so neither can pass for the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogOffset(pub(crate) Offset);

impl LogOffset {
    pub const ZERO: LogOffset = LogOffset(0);
    /// Behind every record.
    pub const MAX: LogOffset = LogOffset(Offset::MAX);

    /// For a position that a request, a table or the store names.
    pub const fn new(bytes: Offset) -> LogOffset {
        LogOffset(bytes)
    }

    /// For a response, a table or the store.
    pub const fn get(self) -> Offset {
        self.0
    }

    /// Where a record begins.
    pub fn of(record: &Record<'_>) -> LogOffset {
        LogOffset(record.physical_offset)
    }

    /// Where a record ends.
    pub fn behind(record: &Record<'_>) -> LogOffset {
        LogOffset::of(record).plus(record.size as u64)
    }

    /// Where the record of a queue's entry begins.
    pub fn of_entry(entry: &QueueEntry) -> LogOffset {
        LogOffset(entry.offset)
    }

    pub fn plus(self, bytes: u64) -> LogOffset {
        LogOffset(self.0.saturating_add_unsigned(bytes))
    }

    /// Negative if `earlier` is the later one.
    pub fn bytes_since(self, earlier: LogOffset) -> i64 {
        self.0 - earlier.0
    }
}

impl fmt::Display for LogOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
