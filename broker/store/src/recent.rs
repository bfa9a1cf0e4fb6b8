//! Finds the first copy of a message among the recent ones of the log, for `deduplicateSends`.
//!
//! A table in memory leads from fingerprints to records. It is only ever filled by reading the log, so a successor and
//! a restarted master know what the last master knew. A record counts as a copy only after its bytes are compared.

mod identity;

use crate::{LogSlice, Shared};
use foldhash::quality::RandomState;
use identity::Identity;
use parking_lot::{Mutex, MutexGuard};
use proto::Offset;
use proto::message::{Message, Record, store_timestamp};
use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, Ordering};

/// After so many milliseconds an equal message is a new one. Clients give up a send within seconds.
const WINDOW_MS: u64 = 120_000;
/// A new table reads about so many bytes of the log at most, for each message that it may hold.
const BYTES_PER_MESSAGE: Offset = 2048;
/// Bytes that the disk has to provide at once. No record is longer.
const PART: usize = 32 << 20;

pub(crate) struct Recent {
    table: Mutex<Table>,
    /// The table has the records below this offset, where one begins. It changes under the table's lock.
    read_to: AtomicI64,
    /// The lowest offset at which the log was cut since the table last looked.
    cut_to: AtomicI64,
}

/// The value of `read_to` before the first use, which is far behind any log.
const UNUSED: Offset = Offset::MIN / 2;

#[derive(Default)]
struct Table {
    hasher: RandomState,
    /// When the newer generation is full, it takes the place of the older one.
    older: HashMap<u64, Offset, RandomState>,
    newer: HashMap<u64, Offset, RandomState>,
}

impl Recent {
    pub fn new() -> Recent {
        Recent { table: Mutex::default(), read_to: UNUSED.into(), cut_to: Offset::MAX.into() }
    }

    /// Says that the log was cut at `to`, where a record began. The cut does not wait for the table.
    pub fn cut(&self, to: Offset) {
        self.cut_to.fetch_min(to, Ordering::AcqRel);
    }
}

/// The recent messages, locked. Keep it until a new message is appended, so that its repeat cannot come in between.
pub struct RecentMessages<'a> {
    store: &'a Shared,
    table: MutexGuard<'a, Table>,
}

impl RecentMessages<'_> {
    /// The record that `message` would repeat, if it still `counts`.
    pub fn first_copy(&self, message: &Message, counts: impl Fn(Record<'_>) -> bool) -> Option<LogSlice> {
        let (store, wanted) = (self.store, Identity::of_message(message));
        let fingerprint = wanted.fingerprint(&self.table.hasher);
        let offsets = [&self.table.older, &self.table.newer].into_iter().filter_map(|it| it.get(&fingerprint));
        let mut copies = offsets.filter_map(|offset| store.copy_at(*offset, &wanted, node::clock::wall_ms()));
        copies.find(|it| Record::decode(it).is_ok_and(&counts))
    }
}

impl Shared {
    /// Reads what the log has got since the last call. The table holds the last `count` messages, and up to as many
    /// earlier ones. Call this often on all replicas, so that no send has much to read.
    pub fn recent_messages(&self, count: usize) -> RecentMessages<'_> {
        let unread = self.log.max() - self.recent.read_to.load(Ordering::Acquire);
        node::task::copying(unread.max(0) as usize, || {
            let mut table = self.recent.table.lock();
            let from = self.resume_recent(&mut table, count);
            self.recent.read_to.store(self.read_recent(&mut table, from, count), Ordering::Release);
            RecentMessages { store: self, table }
        })
    }

    /// Frees the table's memory.
    pub fn forget_recent_messages(&self) {
        let mut table = self.recent.table.lock();
        *table = Table::default();
        self.recent.read_to.store(UNUSED, Ordering::Release);
    }

    /// Forgets what was cut, and returns where to go on.
    fn resume_recent(&self, table: &mut Table, count: usize) -> Offset {
        let mut from = self.recent.read_to.load(Ordering::Acquire);
        let cut_to = self.recent.cut_to.swap(Offset::MAX, Ordering::AcqRel);
        if cut_to < from {
            [&mut table.older, &mut table.newer].into_iter().for_each(|it| it.retain(|_, at| *at < cut_to));
            from = cut_to;
        }
        if from < 0 { self.window_start(BYTES_PER_MESSAGE.saturating_mul(count as Offset)) } else { from }
    }

    /// A record that is older than the window, or about `longest` bytes before the end of the queues.
    fn window_start(&self, longest: Offset) -> Offset {
        let (end, oldest) = (self.dispatched_offset(), node::clock::wall_ms() - WINDOW_MS as i64);
        let time_at = |at| store_timestamp(&self.message_at(at).ok()??);
        let mut distance = 1 << 20;
        while let Some(file) = self.log.find(end - distance) {
            let at = self.record_before(&file, end - distance, |at| time_at(at).is_some());
            if distance >= longest || time_at(at).is_some_and(|it| it < oldest) {
                return at;
            }
            distance = longest.min(2 * distance);
        }
        0
    }

    /// Adds the whole records from `at` on. Returns where the next one begins.
    fn read_recent(&self, table: &mut Table, mut at: Offset, count: usize) -> Offset {
        let (dispatched, end) = (self.dispatched_offset(), self.log.max());
        at = at.max(self.log.min());
        while at < end {
            let readable = self.read_log(at, PART).ok().flatten().map_or(0, |it| it.len() as Offset);
            at = match self.walk(at, at + readable, &mut |record| self.remember(table, record, count)) {
                next if next > at => next,
                // The disk has damaged this place. A repeat of a message behind it is stored again.
                _ if at < dispatched => dispatched,
                _ => break,
            };
        }
        at
    }

    fn remember(&self, table: &mut Table, record: &Record<'_>, count: usize) {
        if table.newer.len() >= count {
            std::mem::swap(&mut table.older, &mut table.newer);
            table.newer.clear();
        }
        let (identity, at) = (Identity::of_record(record), record.physical_offset);
        let first = table.newer.entry(identity.fingerprint(&table.hasher)).or_insert(at);
        // These are stored again only when their first copy was withdrawn.
        let supersedes = || matches!(record.topic, proto::topic::TRANS_HALF_TOPIC | proto::topic::TIMER_TOPIC);
        if *first != at && (supersedes() || self.copy_at(*first, &identity, record.store_timestamp).is_none()) {
            *first = at;
        }
    }

    /// The record at `offset`, if it is a copy that still counts at this time.
    fn copy_at(&self, offset: Offset, wanted: &Identity<'_>, now: i64) -> Option<LogSlice> {
        let slice = self.record_at(offset).ok()??;
        let record = Record::decode(&slice).ok()?;
        let is_recent = record.store_timestamp.abs_diff(now) <= WINDOW_MS;
        let is_deleted = offset < self.topics.get().deleted_below(wanted.topic);
        (is_recent && !is_deleted && Identity::of_record(&record) == *wanted).then_some(slice)
    }
}
