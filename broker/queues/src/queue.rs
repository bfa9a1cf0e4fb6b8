//! Where a queue begins and ends, and which of its offsets belongs to a time.
//!
//! Each method asks the store first, and the list of packs after it. A pack is listed before its file is deleted, so a
//! message that moves between the two is found.

use crate::Queues;
use crate::load::unreadable;
use catalog::{Pack, attributes};
use config::error::OperationError;
use node::clock::wall_ms;
use proto::message::store_timestamp;
use std::ops::Range;
use std::sync::Arc;
use store::Gap;

/// One queue of a topic, over its packs and the log. Times are store times in ms since 1970.
#[derive(Clone, Copy)]
pub struct Queue<'a> {
    pub(crate) queues: &'a Queues,
    pub(crate) topic: &'a str,
    pub(crate) id: i32,
}

impl Queue<'_> {
    /// The offsets of the oldest message and of the next one. `None` if the queue never had a message.
    pub fn bounds(self) -> Option<(i64, i64)> {
        let in_log = self.local_bounds();
        if in_log.is_some_and(|(min, end)| min == 0 && end > 0) {
            return in_log;
        }
        if self.lacks_undeleted() {
            return in_log.map(|(_, end)| (0, end));
        }
        let Some(table) = self.queues.packs_for(self.topic) else { return in_log };
        let mut packed = table.of_queue(self.topic, self.id).map(|(_, offsets)| offsets);
        let Some(first) = packed.next() else { return in_log };
        let packed_end = packed.next_back().map_or(first.end, |last| last.end);
        Some(match in_log {
            Some((min, end)) if end >= packed_end => (min.min(first.start), end),
            _ => (first.start, packed_end),
        })
    }

    /// The offset of the oldest message, or of the next one if the queue has none.
    pub fn first(self) -> i64 {
        self.bounds().map_or_else(|| self.origin(), |(min, _)| min)
    }

    /// The offset of the next message.
    pub fn end(self) -> i64 {
        self.bounds().map_or(0, |(_, end)| end)
    }

    /// The offset at which the queue began. The lower ones belong to a deleted topic of the same name.
    pub fn origin(self) -> i64 {
        self.queues.store.queue_begin(self.topic, self.id)
    }

    /// Like [`Queue::first`], without the messages that the topic's `reserve.time` hides.
    pub fn first_shown(self) -> i64 {
        let Some((oldest, _)) = self.bounds() else { return self.origin() };
        self.hidden_before().map_or(oldest, |time| self.offset_not_after(time).max(oldest))
    }

    /// The time before which the topic's `reserve.time` hides messages.
    pub(crate) fn hidden_before(self) -> Option<i64> {
        let reserved_ms = self.queues.catalog.settings().topics.config(self.topic).and_then(attributes::reserved_ms)?;
        Some(wall_ms().saturating_sub(reserved_ms))
    }

    /// What has become of the messages from `offset` up to `first`, where the queue begins.
    pub fn gaps_before(self, offset: i64, first: i64) -> Vec<Gap> {
        self.queues.store.gaps_before(self.topic, self.id, offset, first)
    }

    /// Where a consumer continues whose offset is beyond these bounds.
    pub fn corrected(self, bounds: (i64, i64)) -> i64 {
        self.queues.store.corrected(self.topic, self.id, bounds)
    }

    /// The offset of the first message from `time` on. It may have to read a pack.
    pub async fn offset_by_time(self, time: i64) -> Result<i64, OperationError> {
        if self.lacks_undeleted() {
            return Err(OperationError::Unavailable(format!("topic {} is being undeleted; ask again", self.topic)));
        }
        let in_log = self.local_offset_by_time(time);
        let packs = self.packs_from_time(time);
        let Some((pack, offsets)) = packs.first() else { return Ok(in_log) };
        if time <= pack.oldest_ms {
            return Ok(offsets.start);
        }
        let index = self.queues.pack_index(pack).await.map_err(unreadable)?;
        let Some(entry) = index.blocks.iter().find(|it| it.queue_id == self.id && *it.times.end() >= time) else {
            return Ok(packs.get(1).map_or(in_log, |(_, offsets)| offsets.start));
        };
        let block = self.queues.pack_block(pack, entry).await.map_err(unreadable)?;
        Ok(block.find(|record| record.store_timestamp >= time).map_or(block.end, |(offset, _)| *offset))
    }

    /// Like [`Queue::offset_by_time`], but it reads no pack, and returns the beginning of that pack instead.
    pub fn offset_not_after(self, time: i64) -> i64 {
        if self.lacks_undeleted() {
            return 0;
        }
        let in_log = self.local_offset_by_time(time);
        self.packs_from_time(time).first().map_or(in_log, |(_, offsets)| offsets.start)
    }

    /// The time of a message. If its block of a pack is not in memory, this is the time of the pack's first message.
    pub fn time_not_after(self, offset: i64) -> Option<i64> {
        self.local_time(offset).or_else(|| {
            let pack = self.pack_with(offset)?;
            let block = self.queues.loader.cached_block(&pack, self.id, offset);
            block.and_then(|block| store_timestamp(&block.from(offset).first()?.1)).or(Some(pack.oldest_ms))
        })
    }

    pub(crate) fn lacks_undeleted(self) -> bool {
        self.queues.lacks_undeleted(&self.queues.catalog.settings(), self.topic)
    }

    pub(crate) fn pack_with(self, offset: i64) -> Option<Arc<Pack>> {
        let table = self.queues.packs_for(self.topic)?;
        let (pack, offsets) = table.at_or_after(self.topic, self.id, offset)?;
        offsets.contains(&offset).then(|| pack.clone())
    }

    /// The first packs below the log that may have a message from `time` on.
    fn packs_from_time(self, time: i64) -> Vec<(Arc<Pack>, Range<i64>)> {
        let min = self.local_bounds().map_or(i64::MAX, |(min, _)| min);
        let Some(table) = self.queues.packs_for(self.topic) else { return Vec::new() };
        let packs = table.of_queue(self.topic, self.id);
        let packs = packs.filter(|(pack, offsets)| pack.newest_ms >= time && offsets.start < min);
        // Of two packs that are both new enough, the second has only newer messages.
        packs.take(2).map(|(pack, offsets)| (pack.clone(), offsets)).collect()
    }
}
