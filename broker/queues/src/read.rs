//! Reads a queue's messages without ever waiting for a pack.

use crate::load::unreadable;
use crate::pack_format::Block;
use crate::{LogOffset, Queue, expires_unread};
use config::error::OperationError;
use proto::message::Record;
use proto::properties;
use store::{Gap, GapCause, GetResult, GetStatus, MessageBytes, MessageFilter, StoreError};

/// How much one read returns. It has at least one message.
#[derive(Clone, Copy)]
pub struct ReadLimit {
    pub messages: usize,
    pub bytes: usize,
}

/// Why a message cannot be read now. It must not be skipped.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("its pack is being read")]
    Loading,
    #[error("its topic is being undeleted")]
    Undeleting,
}

impl Queue<'_> {
    /// Reads for a group. While a block is not in memory the status is [`GetStatus::OffsetFoundNull`], which moves
    /// nobody, and [`crate::Queues::loaded`] tells when the block has come.
    pub fn read(self, group: &str, offset: i64, limit: ReadLimit, filter: &dyn MessageFilter) -> GetResult {
        let catalog = &self.queues.catalog;
        let keeps_unread =
            || !expires_unread(&catalog.settings(), self.topic) && catalog.has_offsets(group, self.topic);
        if let Some(time) = self.hidden_before()
            && !keeps_unread()
            && self.local_time(offset).is_none_or(|stored| stored < time)
            && let first = self.first_shown()
            && offset < first
        {
            let is_skip = catalog.has_offsets(group, self.topic);
            let gaps = Vec::from_iter(is_skip.then_some(Gap { offsets: offset..first, cause: GapCause::Expired }));
            return GetResult { gaps, ..nothing(GetStatus::OffsetTooSmall, first, (first, self.end())) };
        }
        self.read_stored(offset, limit, filter)
    }

    /// Like [`Queue::read`], with the messages that `reserve.time` hides.
    pub fn read_stored(self, offset: i64, limit: ReadLimit, filter: &dyn MessageFilter) -> GetResult {
        let (Queue { queues, topic, id }, loader) = (self, &self.queues.loader);
        let found = queues.store.get_filtered(topic, id, offset, limit.messages, limit.bytes, filter);
        let has_read_log = matches!(found.status, GetStatus::Found | GetStatus::NoMatchedMessage);
        let is_answered = (has_read_log && found.gaps.is_empty()) || found.status == GetStatus::OffsetOverflowOne;
        if is_answered && found.min_offset == 0 {
            return found;
        }
        if offset < found.min_offset && self.lacks_undeleted() {
            return nothing(GetStatus::OffsetFoundNull, offset, (0, found.max_offset));
        }
        let Some(table) = queues.packs_for(topic) else { return found };
        if is_answered {
            let oldest = table.of_queue(topic, id).next().map_or(found.min_offset, |(_, offsets)| offsets.start);
            return GetResult { min_offset: oldest.min(found.min_offset), ..found };
        }
        let Some((pack, packed)) = table.at_or_after(topic, id, offset) else { return found };
        // A slave's log may reach further back than the packs.
        if found.max_offset > offset && found.next_begin_offset <= packed.start && offset < packed.start {
            return found;
        }
        let bounds = self.bounds().unwrap_or((packed.start, packed.end));
        if offset < packed.start {
            let gaps = self.gaps_before(offset, packed.start);
            return GetResult { gaps, ..nothing(GetStatus::OffsetTooSmall, packed.start, bounds) };
        }
        let Some(block) = loader.cached_block(pack, id, offset) else {
            loader.request(topic, id, offset);
            return nothing(GetStatus::OffsetFoundNull, offset, bounds);
        };
        if let Some((next, offsets)) = table.at_or_after(topic, id, block.end)
            && offsets.contains(&block.end)
            && loader.cached_block(next, id, block.end).is_none()
        {
            loader.request(topic, id, block.end);
        }
        scan(&block, nothing(GetStatus::NoMatchedMessage, offset, bounds), limit, filter)
    }

    /// The message at an offset. `None` if it has expired, was deleted, or is lost on all replicas.
    pub fn record(self, offset: i64) -> Result<Option<MessageBytes>, Unreadable> {
        if let Some(entry) = self.local_entries(offset, 1)?.first()
            && let Some(record) = self.local_record(offset, entry)?
        {
            return Ok(Some(MessageBytes::InLog(record)));
        }
        if self.lacks_undeleted() {
            return Err(Unreadable::Undeleting);
        }
        let Some(pack) = self.pack_with(offset) else { return Ok(None) };
        let Some(block) = self.queues.loader.cached_block(&pack, self.id, offset) else {
            self.queues.loader.request(self.topic, self.id, offset);
            return Err(Unreadable::Loading);
        };
        Ok(block.at(offset).cloned().map(MessageBytes::InMemory))
    }

    /// Where the log has, or had, the message at an offset. It may have to read a pack.
    pub async fn position(self, offset: i64) -> Result<Option<LogOffset>, OperationError> {
        if let Some(entry) = self.local_entries(offset, 1)?.first() {
            return Ok(Some(LogOffset::of_entry(entry)));
        }
        let Some(pack) = self.pack_with(offset) else { return Ok(None) };
        let block = self.queues.block_at(&pack, self.id, offset).await.map_err(unreadable)?;
        Ok(block.at(offset).and_then(|record| Some(LogOffset::of(&Record::decode(record).ok()?))))
    }
}

fn nothing(status: GetStatus, next_begin_offset: i64, (min_offset, max_offset): (i64, i64)) -> GetResult {
    let (messages, offsets, gaps) = Default::default();
    GetResult { status, next_begin_offset, min_offset, max_offset, messages, offsets, gaps, last_store_timestamp: 0 }
}

/// Adds the wanted messages of a block from `result.next_begin_offset` on. Pure.
fn scan(block: &Block, mut result: GetResult, limit: ReadLimit, filter: &dyn MessageFilter) -> GetResult {
    let pass_lost = |result: &mut GetResult, to: i64| {
        let offsets = std::mem::replace(&mut result.next_begin_offset, to)..to;
        result.gaps.extend((!offsets.is_empty()).then_some(Gap { offsets, cause: GapCause::Lost }));
    };
    let (mut bytes, mut examined) = (0, 0);
    for (offset, message) in block.from(result.next_begin_offset) {
        let is_full = result.messages.len() >= limit.messages || bytes + message.len() > limit.bytes;
        if is_full && !result.messages.is_empty() {
            return result;
        }
        pass_lost(&mut result, *offset);
        result.next_begin_offset += 1;
        let record = Record::decode(message).expect("decoded with its block");
        let tags_code = properties::tags_code(properties::get(record.properties, properties::TAGS));
        if filter.wants_tags(tags_code) && filter.wants_record(message, &mut examined) {
            (result.status, result.last_store_timestamp) = (GetStatus::Found, record.store_timestamp);
            result.messages.push(MessageBytes::InMemory(message.clone()));
            result.offsets.push(*offset);
            bytes += message.len();
        }
    }
    pass_lost(&mut result, block.end);
    result
}
