//! Who has lately read which messages, and which ones a group has skipped. Only this process knows it.
//!
//! One entry stands for a whole read. Each pair of group and topic has its entries in one of the rings, so a busy pair
//! displaces those of few others.

use node::clock::wall_ms;
use parking_lot::Mutex;
use proto::body::SkipReason;
use proto::topic::is_system_group;
use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::ops::Range;

/// Together 12 MiB. With filters an entry may take 256 bytes more.
const RINGS: usize = 64;
const ENTRIES: usize = 2_048;
/// A read that has passed messages lists those that it has not passed. A longer list is left out.
const MAX_LISTED: usize = 32;

pub struct RecentReads([Mutex<VecDeque<Entry>>; RINGS]);

/// A queue as one group reads it.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub queue_id: i32,
}

struct Entry {
    /// A hash of group and topic, so that an entry needs no allocation.
    pair: u64,
    queue_id: i32,
    offsets: Range<i64>,
    /// `None` stands for all.
    delivered: Option<Box<[i64]>>,
    at_ms: i64,
    what: Read,
}

/// What a read has meant for one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    Pulled(SocketAddr),
    /// With the number of earlier attempts, which only a pop in order makes of the same record.
    Popped(SocketAddr, i32),
    Filtered,
    Skipped(SkipReason),
    /// An operator has moved the group beyond a message that it had fetched, and may have finished.
    Abandoned,
    /// An operator has moved the group back, so that it gets the message again.
    Rewound,
}

impl Default for RecentReads {
    fn default() -> RecentReads {
        RecentReads(std::array::from_fn(|_| Mutex::default()))
    }
}

impl Reader<'_> {
    fn pair(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one((self.group, self.topic))
    }
}

impl RecentReads {
    /// A pull has gone through `offsets`, and its filter has wanted those in `delivered`.
    pub(crate) fn pulled(&self, reader: Reader<'_>, offsets: Range<i64>, delivered: &[i64], by: SocketAddr) {
        self.read(reader, offsets, delivered.iter().copied(), Read::Pulled(by));
    }

    /// `delivered` has each offset with the number of its earlier attempts.
    pub fn popped(&self, reader: Reader<'_>, offsets: Range<i64>, delivered: &[(i64, i32)], by: SocketAddr) {
        let mut from = offsets.start;
        for same in delivered.chunk_by(|one, next| one.1 == next.1) {
            let (last, attempts) = same[same.len() - 1];
            self.read(reader, from..last + 1, same.iter().map(|it| it.0), Read::Popped(by, attempts));
            from = last + 1;
        }
        self.read(reader, from..offsets.end, std::iter::empty(), Read::Filtered);
    }

    pub(crate) fn skipped(&self, reader: Reader<'_>, offsets: Range<i64>, reason: SkipReason) {
        self.add(reader, offsets, None, Read::Skipped(reason));
    }

    /// An operator moves a group from `from` to `to`. It has fetched the messages before `fetched_to`.
    pub(crate) fn reset(&self, reader: Reader<'_>, Range { start: from, end: to }: Range<i64>, fetched_to: i64) {
        for (offsets, what) in [(from..to.min(fetched_to), Read::Abandoned), (to..from.max(fetched_to), Read::Rewound)]
        {
            if !offsets.is_empty() {
                self.add(reader, offsets, None, what);
            }
        }
    }

    fn read(&self, reader: Reader<'_>, offsets: Range<i64>, delivered: impl ExactSizeIterator<Item = i64>, what: Read) {
        let is_whole = delivered.len() as i64 == offsets.end.saturating_sub(offsets.start);
        if !offsets.is_empty() && (is_whole || delivered.len() <= MAX_LISTED) && !is_system_group(reader.group) {
            self.add(reader, offsets, (!is_whole).then(|| delivered.collect()), what);
        }
    }

    fn add(&self, reader: Reader<'_>, offsets: Range<i64>, delivered: Option<Box<[i64]>>, what: Read) {
        let pair = reader.pair();
        let entry = Entry { pair, queue_id: reader.queue_id, offsets, delivered, at_ms: wall_ms(), what };
        let mut ring = self.ring(pair).lock();
        if ring.len() == ENTRIES {
            ring.pop_front();
        }
        ring.push_back(entry);
    }

    /// The reads of one message with their times, the oldest first. Before `stored_ms` another message was there.
    pub fn of(&self, reader: Reader<'_>, offset: i64, stored_ms: i64) -> Vec<(i64, Read)> {
        let pair = reader.pair();
        let has_it = |entry: &&Entry| {
            (entry.pair, entry.queue_id) == (pair, reader.queue_id)
                && entry.offsets.contains(&offset)
                && entry.at_ms >= stored_ms
        };
        let read = |entry: &Entry| match &entry.delivered {
            Some(delivered) if !delivered.contains(&offset) => (entry.at_ms, Read::Filtered),
            _ => (entry.at_ms, entry.what),
        };
        self.ring(pair).lock().iter().filter(has_it).map(read).collect()
    }

    fn ring(&self, pair: u64) -> &Mutex<VecDeque<Entry>> {
        &self.0[pair as usize % RINGS]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_group_forgets_its_own_reads_and_not_those_of_another() {
        let (reads, client) = (RecentReads::default(), SocketAddr::from(([10, 0, 0, 1], 7)));
        let [busy, quiet] = ["busy", "quiet"].map(|group| Reader { group, topic: "T", queue_id: 0 });
        reads.pulled(quiet, 0..3, &[1], client);
        (0..=ENTRIES as i64).for_each(|offset| reads.popped(busy, offset..offset + 1, &[(offset, 0)], client));
        let of = |reader, offset| Vec::from_iter(reads.of(reader, offset, 0).into_iter().map(|it| it.1));
        assert_eq!([of(busy, 0), of(busy, 1)], [vec![], vec![Read::Popped(client, 0)]]);
        assert_eq!([of(quiet, 0), of(quiet, 1)], [[Read::Filtered], [Read::Pulled(client)]]);
        assert_eq!(reads.of(quiet, 1, i64::MAX), []);
        assert!(size_of::<Entry>() * RINGS * ENTRIES <= 12 << 20);
    }
}
