//! Finds messages in packs by key, and by the position that they had in the log.

use crate::load::unreadable;
use crate::pack_format::{FILTER_BYTES, FILTERS_IN_PART, keys_part, may_have_key};
use crate::{LogOffset, Queues};
use bytes::Bytes;
use config::error::OperationError;
use proto::Offset;
use proto::message::Record;
use std::ops::RangeInclusive;

/// Parts that one search reads. Each has about a megabyte at most.
const MAX_PARTS: usize = 256;

impl Queues {
    /// The message that the log had at `position`, if a block in memory has it.
    pub fn cached_message_at(&self, LogOffset(position): LogOffset) -> Option<Bytes> {
        let blocks = self.loader.cached_blocks();
        let place = |message: &Bytes| Record::decode(message).map_or(Offset::MAX, |it| it.physical_offset);
        let found = blocks.iter().find_map(|block| {
            let at = block.messages.binary_search_by_key(&position, |it| place(&it.1)).ok()?;
            Some(block.messages[at].1.clone())
        })?;
        // The topic may have been deleted since.
        let (table, topic) = (self.pack_table(), Record::decode(&found).ok()?.topic);
        table.live(topic).any(|it| it.log.contains(&position)).then(|| found.clone())
    }

    /// The message that the log had at `position`, if it is in memory or in a pack of these topics.
    pub async fn packed_message_at(
        &self,
        LogOffset(position): LogOffset,
        topics: &[String],
    ) -> Result<Option<Bytes>, OperationError> {
        if let Some(found) = self.cached_message_at(LogOffset(position)) {
            return Ok(Some(found));
        }
        let (table, mut parts) = (self.pack_table(), 0..MAX_PARTS);
        let packs: Vec<_> = topics.iter().flat_map(|it| table.live(it)).collect();
        for pack in packs {
            if !pack.log.contains(&position) {
                continue;
            }
            for entry in &self.pack_index(pack).await.map_err(unreadable)?.blocks {
                if entry.log.contains(&position) && parts.next().is_some() {
                    let block = self.pack_block(pack, entry).await.map_err(unreadable)?;
                    if let Some((_, found)) = block.find(|it| it.physical_offset == position) {
                        return Ok(Some(found.clone()));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Messages with a key from the packs below the log, the newest packs first. It ends at `max_messages` or at
    /// `max_bytes`, and fails if it finds none within its limit of work.
    pub async fn packed_by_key(
        &self,
        (topic, key): (&str, &str),
        times: RangeInclusive<i64>,
        (max_messages, max_bytes): (usize, usize),
    ) -> Result<Vec<Bytes>, OperationError> {
        let overlaps = |oldest: i64, newest: i64| oldest <= *times.end() && *times.start() <= newest;
        let is_wanted = |it: Record<'_>| times.contains(&it.store_timestamp) && store::keys(&it).any(|own| own == key);
        let (table, log_min) = (self.pack_table(), self.store.min_offset());
        let packs = table.live(topic).rev().filter(|it| it.log.start < log_min && overlaps(it.oldest_ms, it.newest_ms));
        let (mut found, mut bytes, mut parts) = (Vec::new(), 0, 0);
        for pack in packs.collect::<Vec<_>>() {
            let index = self.pack_index(pack).await.map_err(unreadable)?;
            for (number, entries) in index.blocks.chunks(FILTERS_IN_PART).enumerate() {
                let filters = self.pack_part(pack, &keys_part(number)).await.map_err(unreadable)?;
                parts += 1;
                for (entry, filter) in entries.iter().zip(filters.chunks(FILTER_BYTES)) {
                    if parts >= MAX_PARTS {
                        let why = "the older packs were not searched: query the key with a begin and an end time";
                        return if found.is_empty() { Err(OperationError::Failed(why.into())) } else { Ok(found) };
                    }
                    if !overlaps(*entry.times.start(), *entry.times.end()) || !may_have_key(filter, key) {
                        continue;
                    }
                    parts += 1;
                    for (_, message) in &self.pack_block(pack, entry).await.map_err(unreadable)?.messages {
                        if !Record::decode(message).is_ok_and(is_wanted) {
                            continue;
                        }
                        bytes += message.len();
                        if found.len() >= max_messages || (bytes > max_bytes && !found.is_empty()) {
                            return Ok(found);
                        }
                        // A slice would keep its whole block in memory.
                        found.push(Bytes::copy_from_slice(message));
                    }
                }
            }
        }
        Ok(found)
    }
}
