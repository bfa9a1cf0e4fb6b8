//! Finds the copies of a message among the recent ones of the log, so that a repeated send is stored once.
//!
//! A table in memory leads from fingerprints to records. It follows the log, so a successor and a restarted master know
//! what the last master knew. A record counts as a copy only after its bytes are compared.
//!
//! A master's appends and a slave's dispatch add the records that they have at hand anyway. Whatever they leave out is
//! read from the log before the next look-up.

mod table;

use crate::sync::{AtomicI64, MappedMutexGuard, Mutex, MutexGuard};
use crate::{Appended, LogSlice, Store};
use foldhash::quality::RandomState;
use proto::Offset;
use proto::message::{Identity, Message, Record, store_timestamp};
use std::collections::BTreeSet;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::atomic::Ordering;
use table::Table;

/// After so many milliseconds an equal message is a new one. Clients give up a send within seconds.
const WINDOW_MS: u64 = 120_000;
/// A new table reads about so many bytes of the log at most, for each message that it may hold.
const BYTES_PER_MESSAGE: Offset = 2048;
/// Bytes that the disk has to provide at once. No record is longer.
const PART: usize = 32 << 20;
/// Messages that are alike and were born in one millisecond, and that the table tells apart. More would make it slow.
const MOST_TWINS: usize = 256;

/// Equal for a message and its repeats, within one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fingerprint(u64);

pub(crate) struct Recent {
    hasher: RandomState,
    table: Mutex<Option<Table>>,
    /// The table has the records below this offset, where one begins. It changes under the table's lock.
    read_to: AtomicI64,
    /// The lowest offset at which the log was cut since the table last looked.
    cut_to: AtomicI64,
}

/// The value of `read_to` before the first use, which is far behind any log.
const UNUSED: Offset = Offset::MIN / 2;

impl Recent {
    pub fn new() -> Recent {
        let (hasher, table) = Default::default();
        Recent { hasher, table, read_to: UNUSED.into(), cut_to: Offset::MAX.into() }
    }

    /// Where the table ends, if a walk that begins at `from` can continue it.
    pub fn wanted_from(&self, from: Offset) -> Option<Offset> {
        Some(self.read_to.load(Ordering::Acquire)).filter(|it| *it >= from)
    }

    pub fn entry(&self, record: &Record<'_>) -> (Fingerprint, Offset) {
        (Fingerprint(Identity::of_record(record).fingerprint(&self.hasher)), record.physical_offset)
    }

    /// Under this the table keeps a record once it has two newer copies.
    fn with_birth(&self, fingerprint: Fingerprint, born_timestamp: i64) -> Fingerprint {
        Fingerprint(self.hasher.hash_one((fingerprint.0, born_timestamp)))
    }

    /// Says that the log was cut at `to`, where a record began. The cut does not wait for the table.
    pub fn cut(&self, to: Offset) {
        self.cut_to.fetch_min(to, Ordering::AcqRel);
    }
}

/// The recent messages, locked. Keep it until a new message is appended, so that its repeat cannot come in between.
pub struct RecentMessages<'a> {
    store: &'a Store,
    table: MappedMutexGuard<'a, Table>,
}

impl RecentMessages<'_> {
    /// The records that equal `message`. Of more than two, it may know only the newest two. Those of a deleted topic
    /// do not count, because an application may fill the new topic with the same messages.
    pub fn copies(&self, message: &Message, fingerprint: Fingerprint) -> impl Iterator<Item = LogSlice> {
        let is_copy = move |record: &Record<'_>| {
            let is_recent = record.store_timestamp.abs_diff(node::clock::wall_ms()) <= WINDOW_MS;
            let identity = Identity::of_record(record);
            let is_deleted = record.physical_offset < self.store.topics.get().deleted_below(identity.topic);
            is_recent && !is_deleted && identity == Identity::of_message(message)
        };
        self.table.find(fingerprint).filter_map(move |at| self.store.record_if(at, is_copy))
    }

    /// The records that are like `message` and were born at its time, in the order of the log. The clocks of brokers do
    /// not count. Nor does a deletion of the topic, after which the same request must not bring its message back.
    pub fn twins(&self, message: &Message, fingerprint: Fingerprint) -> Vec<LogSlice> {
        let older = self.table.find(self.store.recent.with_birth(fingerprint, message.born_timestamp));
        let offsets: BTreeSet<Offset> = self.table.find(fingerprint).chain(older).collect();
        let wanted = Identity::of_message(message);
        let is_twin = |record: &Record<'_>| {
            record.born_timestamp == message.born_timestamp && Identity::of_record(record).is_like(&wanted)
        };
        offsets.into_iter().filter_map(|at| self.store.record_if(at, is_twin)).collect()
    }

    /// Whether the table has all records of the last `time_ms`.
    pub fn reaches_back(&self, time_ms: u64) -> bool {
        let forgotten_at = self.table.last_forgotten().and_then(|at| self.store.stored_at(at));
        // Another master's clock has stamped the record, and may be far ahead.
        forgotten_at.is_none_or(|time| time.abs_diff(node::clock::wall_ms()) > time_ms)
    }

    /// Adds the messages of an append, and unlocks the table.
    pub fn add(self, fingerprints: &[Fingerprint], appended: &Appended) {
        let entries = fingerprints.iter().copied().zip(appended.offsets.iter().copied());
        self.continue_with(appended.offsets[0]..appended.end, entries);
    }

    /// Adds all records of a part of the log, unless the table ends elsewhere.
    fn continue_with(mut self, part: Range<Offset>, entries: impl IntoIterator<Item = (Fingerprint, Offset)>) {
        let read_to = &self.store.recent.read_to;
        if read_to.load(Ordering::Acquire) == part.start {
            entries.into_iter().for_each(|it| self.store.remember(&mut self.table, it));
            read_to.store(part.end, Ordering::Release);
        }
    }
}

impl Store {
    pub fn fingerprint(&self, message: &Message) -> Fingerprint {
        Fingerprint(Identity::of_message(message).fingerprint(&self.recent.hasher))
    }

    /// Adds the records that dispatch has seen in this part of the log. It does not wait for the table, whose holder
    /// may wait for a cut, and that for dispatch.
    pub(crate) fn add_recent(&self, part: Range<Offset>, entries: Vec<(Fingerprint, Offset)>) {
        if let Some(table) = self.recent.table.try_lock().and_then(|it| MutexGuard::try_map(it, Option::as_mut).ok()) {
            RecentMessages { store: self, table }.continue_with(part, entries);
        }
    }

    /// Reads what the log has got since the last call. The table holds the last `count` messages, and up to as many
    /// earlier ones. Call this often on all replicas, so that no send has much to read.
    pub fn recent_messages(&self, count: usize) -> RecentMessages<'_> {
        let unread = self.log.max() - self.recent.read_to.load(Ordering::Acquire);
        node::task::copying(unread.max(0) as usize, || {
            let mut table = MutexGuard::map(self.recent.table.lock(), |it| it.get_or_insert_with(|| Table::new(count)));
            let from = self.resume_recent(&mut table, count);
            self.recent.read_to.store(self.read_recent(&mut table, from), Ordering::Release);
            RecentMessages { store: self, table }
        })
    }

    /// Forgets what was cut, and returns where to go on.
    fn resume_recent(&self, table: &mut Table, count: usize) -> Offset {
        let mut from = self.recent.read_to.load(Ordering::Acquire);
        let cut_to = self.recent.cut_to.swap(Offset::MAX, Ordering::AcqRel);
        if cut_to < from {
            table.cut(cut_to);
            from = cut_to;
        }
        if from < 0 {
            from = self.window_start(BYTES_PER_MESSAGE.saturating_mul(count as Offset));
            if from > self.log.min().max(0) {
                table.begin_at(from);
            }
        }
        from
    }

    /// A record that is older than the window, or about `longest` bytes before the end of the queues.
    fn window_start(&self, longest: Offset) -> Offset {
        let (oldest, end) = (node::clock::wall_ms() - WINDOW_MS as i64, self.dispatched_offset());
        let mut distance = 1 << 20;
        while let Some(file) = self.log.find(end - distance) {
            let at = self.record_before(&file, end - distance, |at| self.stored_at(at).is_some());
            if distance >= longest || self.stored_at(at).is_some_and(|it| it < oldest) {
                return at;
            }
            distance = longest.min(2 * distance);
        }
        0
    }

    /// When the record at `offset` was stored.
    fn stored_at(&self, offset: Offset) -> Option<i64> {
        store_timestamp(&self.message_at(offset).ok()??)
    }

    /// Adds the whole records from `at` on. Returns where the next one begins.
    fn read_recent(&self, table: &mut Table, mut at: Offset) -> Offset {
        let (dispatched, end) = (self.dispatched_offset(), self.log.max());
        while at < end {
            at = at.max(self.log.min());
            let readable = self.read_log(at, PART).ok().flatten().map_or(0, |it| it.len() as Offset);
            at = match self.walk(at, at + readable, &mut |record| self.remember(table, self.recent.entry(record))) {
                next if next > at => next,
                // The disk has damaged this place. A repeat of a message behind it is stored again.
                _ if at < dispatched => dispatched,
                _ => break,
            };
        }
        at
    }

    /// A fingerprint leads to two copies at most, because more would make the table slow. Two show that an application
    /// sends equal messages. Only a relay's repeat needs the older ones, and it knows their time of birth.
    fn remember(&self, table: &mut Table, (fingerprint, at): (Fingerprint, Offset)) {
        let copy = |(slot, offset)| {
            let slice = self.record_at(offset).ok()??;
            let record = Record::decode(&slice).ok()?;
            (self.recent.entry(&record).0 == fingerprint).then_some((slot, offset, record.born_timestamp))
        };
        let mut copies = table.find_newer(fingerprint).filter_map(copy);
        let older_of_two = copies.next().zip(copies.next()).map(|(a, b)| if a.1 < b.1 { a } else { b });
        drop(copies);
        let Some((slot, displaced, born_timestamp)) = older_of_two else { return table.insert(fingerprint, at) };
        table.replace(slot, fingerprint, at);
        let with_birth = self.recent.with_birth(fingerprint, born_timestamp);
        if table.find_newer(with_birth).count() < MOST_TWINS {
            table.insert(with_birth, displaced);
        }
    }

    /// The record at `offset`, if it is wanted.
    fn record_if(&self, offset: Offset, is_wanted: impl Fn(&Record<'_>) -> bool) -> Option<LogSlice> {
        let slice = self.record_at(offset).ok()??;
        is_wanted(&Record::decode(&slice).ok()?).then_some(slice)
    }
}
