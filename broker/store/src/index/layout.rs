//! The format of RocketMQ's index files, by which messages are found by their keys. Pure.
//!
//! ```text
//! offset  0                8              16            24          32          36
//!         begin_timestamp  end_timestamp  begin_offset  end_offset  used_slots  next
//!         i64              i64            i64           i64         i32         i32
//! 40      slots, one i32 each: the newest entry whose hash belongs to the slot, or 0
//! behind  entries of 20 bytes, the first of which is never used
//!         hash  offset  seconds  previous
//!         i32   i64     i32      i32
//! ```
//! A hash belongs to the slot `hash % slots`. The entries of a slot form a chain, from the newest to the oldest. Each
//! names the `previous` one.

use proto::Offset;
use proto::message::{Record, sys_flag};
use proto::properties;

pub(crate) const HEADER_SIZE: usize = 40;
pub(crate) const SLOT_SIZE: usize = 4;
pub(crate) const ENTRY_SIZE: usize = 20;
/// The first entry that is used. In slots and in `previous`, 0 means that there is none.
pub(crate) const FIRST: i32 = 1;

/// How many slots and entries an index file has. Files with other sizes cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexSize {
    /// `maxHashSlotNum` (default 5,000,000), at least 1.
    pub slots: i32,
    /// `maxIndexNum` (default 20,000,000), at least 2. One of them is never used.
    pub entries: i32,
}

impl IndexSize {
    /// The size of a file in bytes.
    pub fn file_size(self) -> u64 {
        self.at_entry(self.entries)
    }

    pub(crate) fn at_slot(self, hash: i32) -> u64 {
        HEADER_SIZE as u64 + hash.rem_euclid(self.slots) as u64 * SLOT_SIZE as u64
    }

    pub(crate) fn at_entry(self, entry: i32) -> u64 {
        HEADER_SIZE as u64 + self.slots as u64 * SLOT_SIZE as u64 + entry as u64 * ENTRY_SIZE as u64
    }
}

/// What an index file says about its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// Store times of the first and the last record, in milliseconds since 1970. 0 if no record was indexed yet.
    pub begin_timestamp: i64,
    pub end_timestamp: i64,
    /// Where the first and the last record begin in the commit log.
    pub begin_offset: Offset,
    pub end_offset: Offset,
    /// How many slots have an entry.
    pub used_slots: i32,
    /// The entry that the next key gets.
    pub next: i32,
}

impl Header {
    /// The header of a new file. As in RocketMQ it begins where the file `before` has ended.
    pub fn following(before: Option<Header>) -> Header {
        let (timestamp, offset) = before.map_or((0, 0), |it| (it.end_timestamp, it.end_offset));
        Header {
            begin_timestamp: timestamp,
            end_timestamp: timestamp,
            begin_offset: offset,
            end_offset: offset,
            used_slots: 0,
            next: FIRST,
        }
    }

    pub fn encode(&self) -> [u8; HEADER_SIZE] {
        let mut out = [0; HEADER_SIZE];
        let longs = [self.begin_timestamp, self.end_timestamp, self.begin_offset, self.end_offset];
        for (field, value) in out.as_chunks_mut().0.iter_mut().zip(longs) {
            *field = value.to_be_bytes();
        }
        out[32..36].copy_from_slice(&self.used_slots.to_be_bytes());
        out[36..].copy_from_slice(&self.next.to_be_bytes());
        out
    }

    /// Decodes the header of a file with this many entries. A file that was never written counts as empty.
    pub fn decode(buf: &[u8; HEADER_SIZE], entries: i32) -> Header {
        let long = |at: usize| i64::from_be_bytes(std::array::from_fn(|i| buf[at + i]));
        let int = |at: usize| i32::from_be_bytes(std::array::from_fn(|i| buf[at + i]));
        Header {
            begin_timestamp: long(0),
            end_timestamp: long(8),
            begin_offset: long(16),
            end_offset: long(24),
            used_slots: int(32),
            next: int(36).clamp(FIRST, entries),
        }
    }

    /// Notes a record behind all others.
    pub fn follow(&mut self, offset: Offset, timestamp: i64) {
        (self.end_offset, self.end_timestamp) = (offset, timestamp);
    }

    /// The entry for a key, behind the `previous` one of its slot.
    pub fn add(&mut self, key: &Key, previous: i32) -> Entry {
        if self.next == FIRST {
            (self.begin_offset, self.begin_timestamp) = (key.offset, key.timestamp);
        }
        self.used_slots = self.used_slots.saturating_add(i32::from(previous == 0));
        self.next += 1;
        self.follow(key.offset, key.timestamp);
        let seconds = key.timestamp.saturating_sub(self.begin_timestamp) / 1000;
        let seconds = if self.begin_timestamp > 0 { seconds.clamp(0, i32::MAX.into()) as i32 } else { 0 };
        Entry { hash: key.hash, offset: key.offset, seconds, previous }
    }
}

/// One key of one record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub hash: i32,
    /// Where the record begins in the commit log.
    pub offset: Offset,
    /// Seconds from the file's first record to this one.
    pub seconds: i32,
    /// The entry before this one in the chain of its slot, or 0.
    pub previous: i32,
}

impl Entry {
    pub fn encode(&self) -> [u8; ENTRY_SIZE] {
        let mut out = [0; ENTRY_SIZE];
        out[..4].copy_from_slice(&self.hash.to_be_bytes());
        out[4..12].copy_from_slice(&self.offset.to_be_bytes());
        out[12..16].copy_from_slice(&self.seconds.to_be_bytes());
        out[16..].copy_from_slice(&self.previous.to_be_bytes());
        out
    }

    pub fn decode(buf: &[u8; ENTRY_SIZE]) -> Entry {
        let int = |at: usize| i32::from_be_bytes(std::array::from_fn(|i| buf[at + i]));
        let offset = i64::from_be_bytes(std::array::from_fn(|i| buf[4 + i]));
        Entry { hash: int(0), offset, seconds: int(12), previous: int(16) }
    }

    /// Whether this entry was never written.
    pub fn is_blank(&self) -> bool {
        *self == Entry::default()
    }
}

/// What gets an entry: a key's hash, and its record's place and store time in milliseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub hash: i32,
    pub offset: Offset,
    pub timestamp: i64,
}

/// The hash of a key within its topic. It is never negative.
pub(crate) fn key_hash(topic: &str, key: &str) -> i32 {
    properties::java_hash_of_parts(&[topic, "#", key]).checked_abs().unwrap_or(0)
}

/// The keys by which a message is found: its unique key, and each word of KEYS. A transaction that was rolled back has
/// none.
pub fn keys<'a>(record: &Record<'a>) -> impl Iterator<Item = &'a str> + use<'a> {
    let is_found = record.sys_flag & sys_flag::TRANSACTION_MASK != sys_flag::TRANSACTION_ROLLBACK;
    let properties = if is_found { record.properties } else { "" };
    let words = properties::get(properties, properties::KEYS).unwrap_or_default();
    let words = words.split(properties::KEY_SEPARATOR).filter(|it| !it.is_empty());
    properties::get(properties, properties::UNIQ_KEY).into_iter().chain(words)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn hashes_are_those_of_a_jvm() {
        assert_eq!([key_hash("T", "A"), key_hash("T", "B"), key_hash("T", "größe")], [81874, 81875, 1658319582]);
        assert_eq!(properties::java_hash("T#9U6ULB7w"), i32::MIN, "its absolute value is no int");
        assert_eq!(key_hash("T", "9U6ULB7w"), 0);
    }

    #[test]
    fn a_jvms_file_has_the_size_that_its_settings_say() {
        assert_eq!(IndexSize { slots: 5_000_000, entries: 20_000_000 }.file_size(), 420_000_040);
    }

    proptest! {
        #[test]
        fn what_is_encoded_is_decoded(long: [i64; 4], used_slots: i32, next in 1..99, hash: i32, previous: i32) {
            let [begin_timestamp, end_timestamp, begin_offset, end_offset] = long;
            let header = Header { begin_timestamp, end_timestamp, begin_offset, end_offset, used_slots, next };
            prop_assert_eq!(Header::decode(&header.encode(), 99), header);
            let entry = Entry { hash, offset: end_offset, seconds: used_slots, previous };
            prop_assert_eq!(Entry::decode(&entry.encode()), entry);
        }

        #[test]
        fn any_bytes_are_decoded(header: [u8; HEADER_SIZE], entry: [u8; ENTRY_SIZE]) {
            prop_assert!((FIRST..=9).contains(&Header::decode(&header, 9).next));
            prop_assert_eq!(Entry::decode(&entry).encode(), entry);
        }
    }
}
