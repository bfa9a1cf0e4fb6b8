//! Finds messages in packs by time, key and log offset.

use super::format::{FILTER_BYTES, FILTERS_IN_PART, keys_part, may_have_key};
use crate::broker::Broker;
use crate::error::OperationError;
use bytes::Bytes;
use catalog::Pack;
use proto::Offset;
use proto::message::{Record, store_timestamp};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

/// Parts that one search by key or log offset reads. Each has about a megabyte at most.
const MOST_PARTS: usize = 256;

fn unreadable(why: String) -> OperationError {
    OperationError::Unavailable(format!("a pack cannot be read at present: {why}"))
}

impl Broker {
    /// The first packs below the log that may have a message of the queue from `time` on.
    fn packs_from_time(&self, topic: &str, queue_id: i32, time: i64) -> Vec<(Arc<Pack>, Range<i64>)> {
        let min = self.store.queue_bounds(topic, queue_id).map_or(i64::MAX, |it| it.0);
        let table = self.pack_table();
        let packs = table.of_queue(topic, queue_id).filter(|(it, offsets)| it.newest_ms >= time && offsets.start < min);
        // Of two packs that are both new enough, the second has only newer messages.
        packs.take(2).map(|(pack, offsets)| (pack.clone(), offsets)).collect()
    }

    /// Like `Store::offset_by_time`. It reads no pack, and answers the beginning of one instead.
    pub fn offset_not_after(&self, topic: &str, queue_id: i32, time: i64) -> i64 {
        let in_log = self.store.offset_by_time(topic, queue_id, time);
        self.packs_from_time(topic, queue_id, time).first().map_or(in_log, |it| it.1.start)
    }

    /// The offset of a queue's first message from `time` on, if packs have it. Ask the store before this.
    pub async fn packed_offset_by_time(
        &self,
        topic: &str,
        queue_id: i32,
        time: i64,
    ) -> Result<Option<i64>, OperationError> {
        let packs = self.packs_from_time(topic, queue_id, time);
        let Some((pack, offsets)) = packs.first() else { return Ok(None) };
        if time <= pack.oldest_ms {
            return Ok(Some(offsets.start));
        }
        let index = self.pack_index(pack).await.map_err(unreadable)?;
        let Some(entry) = index.blocks.iter().find(|it| it.queue_id == queue_id && *it.times.end() >= time) else {
            return Ok(packs.get(1).map(|it| it.1.start));
        };
        let block = self.block(pack, entry).await.map_err(unreadable)?;
        Ok(Some(block.find(|it| it.store_timestamp >= time).map_or(block.end, |it| it.0)))
    }

    /// Like `Store::store_time`. For a message in a pack that is not in memory, it is the time of the pack's first one.
    pub fn time_not_after(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        self.store.store_time(topic, queue_id, offset).or_else(|| {
            let table = self.pack_table();
            let (pack, _) = table.at_or_after(topic, queue_id, offset).filter(|it| it.1.contains(&offset))?;
            let exact = self.cached_block(pack, queue_id, offset);
            exact.and_then(|it| store_timestamp(&it.from(offset).first()?.1)).or(Some(pack.oldest_ms))
        })
    }

    /// [`Broker::packed_message`] for a caller that can wait.
    pub(crate) async fn load_packed_message(
        &self,
        topic: &str,
        queue_id: i32,
        offset: i64,
    ) -> Result<Option<Bytes>, OperationError> {
        let table = self.pack_table();
        let Some((pack, _)) = table.at_or_after(topic, queue_id, offset).filter(|it| it.1.contains(&offset)) else {
            return Ok(None);
        };
        let block = self.block_at(pack, queue_id, offset).await.map_err(unreadable)?;
        Ok(block.from(offset).first().filter(|it| it.0 == offset).map(|it| it.1.clone()))
    }

    /// The message that the log had at `position`, if a block in memory has it.
    pub fn cached_message_at(&self, position: Offset) -> Option<Bytes> {
        let blocks: Vec<_> = self.packs.blocks.lock().values().cloned().collect();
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
        position: Offset,
        topics: &[String],
    ) -> Result<Option<Bytes>, OperationError> {
        if let Some(found) = self.cached_message_at(position) {
            return Ok(Some(found));
        }
        let (table, mut parts) = (self.pack_table(), 0..MOST_PARTS);
        let packs: Vec<_> = topics.iter().flat_map(|it| table.live(it)).collect();
        for pack in packs {
            if !pack.log.contains(&position) {
                continue;
            }
            for entry in &self.pack_index(pack).await.map_err(unreadable)?.blocks {
                if entry.log.contains(&position) && parts.next().is_some() {
                    let block = self.block(pack, entry).await.map_err(unreadable)?;
                    if let Some((_, found)) = block.find(|it| it.physical_offset == position) {
                        return Ok(Some(found.clone()));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Messages with a key from the packs below the log, the newest packs first. It ends at `most` messages or at
    /// `most_bytes`, and fails if it finds none within its limit of work.
    pub async fn packed_by_key(
        &self,
        (topic, key): (&str, &str),
        times: RangeInclusive<i64>,
        (most, most_bytes): (usize, usize),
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
                    if parts >= MOST_PARTS {
                        let why = "the older packs were not searched: query the key with a begin and an end time";
                        return if found.is_empty() { Err(OperationError::Failed(why.into())) } else { Ok(found) };
                    }
                    if !overlaps(*entry.times.start(), *entry.times.end()) || !may_have_key(filter, key) {
                        continue;
                    }
                    parts += 1;
                    for (_, message) in &self.block(pack, entry).await.map_err(unreadable)?.messages {
                        if !Record::decode(message).is_ok_and(is_wanted) {
                            continue;
                        }
                        bytes += message.len();
                        if found.len() >= most || (bytes > most_bytes && !found.is_empty()) {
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
