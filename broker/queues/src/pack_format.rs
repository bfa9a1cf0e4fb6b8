//! The parts of a pack. Pure.
//!
//! ```text
//! <queue>-<first offset>   a block: the offset behind it i64, then each message's offset i64 and its record, unchanged
//! keys-<n>                 for 256 blocks each: a Bloom filter of 4 KiB with the keys of the block's messages
//! index                    JSON: the blocks in the order of queues and offsets. It is written last
//! ```
//! The blocks of a queue leave no offset out. A block lacks a message only if no replica had an intact copy.

use bytes::{Buf, Bytes};
use proto::Offset;
use proto::message::{Record, body_crc};
use serde::{Deserialize, Serialize};
use std::ops::{Range, RangeInclusive};

pub const INDEX: &str = "index";
/// A block ends with the message that reaches this size.
pub(crate) const BLOCK_BYTES: usize = 384 << 10;
pub const FILTER_BYTES: usize = 4 << 10;
pub const FILTERS_IN_PART: usize = 256;
const BITS_OF_KEY: u64 = 5;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    pub blocks: Vec<BlockEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BlockEntry {
    pub queue_id: i32,
    pub offsets: Range<i64>,
    /// From its first record to its last one.
    pub log: RangeInclusive<Offset>,
    /// Store times in ms since 1970.
    pub times: RangeInclusive<i64>,
}

impl BlockEntry {
    pub fn part(&self) -> String {
        format!("{}-{}", self.queue_id, self.offsets.start)
    }
}

pub fn keys_part(number: usize) -> String {
    format!("keys-{number}")
}

impl Index {
    pub fn decode(content: &[u8]) -> Result<Index, String> {
        serde_json::from_slice(content).map_err(|error| format!("the index of a pack: {error}"))
    }

    /// All but the index itself.
    pub fn parts(&self) -> Vec<String> {
        let keys = (0..self.blocks.len().div_ceil(FILTERS_IN_PART)).map(keys_part);
        self.blocks.iter().map(BlockEntry::part).chain(keys).collect()
    }
}

pub struct Block {
    /// The queue offset behind it.
    pub end: i64,
    /// Each record with its queue offset.
    pub messages: Vec<(i64, Bytes)>,
}

impl Block {
    pub(crate) fn encode(end: i64, messages: &[(i64, impl AsRef<[u8]>)]) -> Vec<u8> {
        let mut content = Vec::with_capacity(8 + messages.iter().map(|it| 8 + it.1.as_ref().len()).sum::<usize>());
        content.extend_from_slice(&end.to_be_bytes());
        for (offset, record) in messages {
            content.extend_from_slice(&offset.to_be_bytes());
            content.extend_from_slice(record.as_ref());
        }
        content
    }

    pub fn decode(content: Vec<u8>) -> Result<Block, String> {
        let (mut rest, mut messages) = (Bytes::from(content.into_boxed_slice()), Vec::new());
        let end = rest.try_get_i64().map_err(|error| error.to_string())?;
        while !rest.is_empty() {
            let offset = rest.try_get_i64().map_err(|error| error.to_string())?;
            let size = Record::decode(&rest).map_err(|error| format!("a block of a pack: {error}"))?.size;
            messages.push((offset, rest.split_to(size)));
        }
        Ok(Block { end, messages })
    }

    pub(crate) fn from(&self, offset: i64) -> &[(i64, Bytes)] {
        &self.messages[self.messages.partition_point(|it| it.0 < offset)..]
    }

    pub(crate) fn at(&self, offset: i64) -> Option<&Bytes> {
        self.from(offset).first().filter(|(own, _)| *own == offset).map(|(_, record)| record)
    }

    /// The first message for which `is_wanted` is true.
    pub(crate) fn find(&self, is_wanted: impl Fn(&Record<'_>) -> bool) -> Option<&(i64, Bytes)> {
        self.messages.iter().find(|it| Record::decode(&it.1).is_ok_and(|it| is_wanted(&it)))
    }
}

/// The bytes of a filter that a key has a bit in, each with that bit.
fn bits(key: &str) -> impl Iterator<Item = (usize, u8)> {
    let mixed = u64::from(body_crc(key.as_bytes()) as u32).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bit = move |round: u64| ((mixed >> 48) + round * ((mixed >> 32) & 0xffff | 1)) as usize % (8 * FILTER_BYTES);
    (0..BITS_OF_KEY).map(bit).map(|bit| (bit / 8, 1 << (bit % 8)))
}

pub(crate) fn add_key(filter: &mut [u8], key: &str) {
    bits(key).for_each(|(byte, bit)| filter[byte] |= bit);
}

pub(crate) fn may_have_key(filter: &[u8], key: &str) -> bool {
    bits(key).all(|(byte, bit)| filter.get(byte).is_none_or(|it| it & bit != 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_has_all_its_keys_and_few_others() {
        let mut filter = vec![0; FILTER_BYTES];
        (0..1_000).for_each(|it| add_key(&mut filter, &format!("order-{it}")));
        let count = |keys: Range<i32>| keys.filter(|it| may_have_key(&filter, &format!("order-{it}"))).count();
        assert_eq!(count(0..1_000), 1_000);
        assert!(count(1_000..11_000) < 20, "{}", count(1_000..11_000));
    }

    #[test]
    fn a_block_that_is_cut_off_is_refused() {
        assert!(Block::decode(Block::encode(7, &[(6, [0; 20])])).is_err());
        assert!(Block::decode(vec![0; 3]).is_err());
    }
}
