//! A queue as consumers see it: its packs, and then the log.
//!
//! The store is asked first, and the list of packs after it. A pack is listed before its file is deleted, so a message
//! that moves between the two is found.

use super::format::Block;
use crate::broker::Broker;
use crate::consume::unread::expires_unread;
use bytes::Bytes;
use catalog::attributes;
use node::clock::wall_ms;
use proto::message::Record;
use proto::properties;
use std::collections::BTreeSet;
use std::sync::Arc;
use store::{Gap, GapCause, GetResult, GetStatus, MessageBytes, MessageFilter};

/// How much one read returns. It has at least one message.
#[derive(Clone, Copy)]
pub(crate) struct Most {
    pub messages: usize,
    pub bytes: usize,
}

impl Broker {
    /// Like `Store::queue_bounds`, from the oldest message that log or packs have.
    pub fn readable_bounds(&self, topic: &str, queue_id: i32) -> Option<(i64, i64)> {
        let in_log = self.store.queue_bounds(topic, queue_id);
        if in_log.is_some_and(|(min, end)| min == 0 && end > 0) {
            return in_log;
        }
        let table = self.pack_table();
        let mut packed = table.of_queue(topic, queue_id).map(|it| it.1);
        let Some(first) = packed.next() else { return in_log };
        let end = packed.next_back().map_or(first.end, |last| last.end);
        Some(in_log.filter(|it| it.1 >= end).map_or((first.start, end), |(min, end)| (min.min(first.start), end)))
    }

    /// The queues of a topic that have messages in log or packs.
    pub fn readable_queues(&self, topic: &str) -> Vec<i32> {
        let table = self.pack_table();
        let packed = table.live(topic).flat_map(|it| &it.queues).map(|it| it.0);
        packed.chain(self.store.queues_with_messages(topic)).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// The topics with messages in log or packs.
    pub fn readable_topics(&self) -> BTreeSet<Arc<str>> {
        self.pack_table().topics().map(Arc::from).chain(self.store.topics_with_messages("")).collect()
    }

    /// The store time before which a topic's `reserve.time` hides messages.
    fn hidden_before(&self, topic: &str) -> Option<i64> {
        let reserved_ms = self.catalog.settings().topics.config(topic).and_then(attributes::reserved_ms)?;
        Some(wall_ms().saturating_sub(reserved_ms))
    }

    /// The offset of a queue's first message that `reserve.time` does not hide, also before the queue has one.
    pub fn first_shown(&self, topic: &str, queue_id: i32) -> i64 {
        let Some((oldest, _)) = self.readable_bounds(topic, queue_id) else {
            return self.store.queue_begin(topic, queue_id);
        };
        self.hidden_before(topic).map_or(oldest, |time| self.offset_not_after(topic, queue_id, time).max(oldest))
    }

    /// Whether a group gets the messages of a topic that it has not read, however old they are.
    pub(crate) fn keeps_unread_for(&self, group: &str, topic: &str) -> bool {
        !expires_unread(&self.catalog.settings(), topic) && self.catalog.has_offsets(group, topic)
    }

    /// Like `Store::get_filtered`. While a block is not in memory the status is [`GetStatus::OffsetFoundNull`], which
    /// moves nobody. Waiting pulls and pops are woken when it has come.
    pub(crate) fn read(
        &self,
        group: &str,
        (topic, queue_id, offset): (&str, i32, i64),
        most: Most,
        filter: &dyn MessageFilter,
    ) -> GetResult {
        let found = self.store.get_filtered(topic, queue_id, offset, most.messages, most.bytes, filter);
        if let Some(time) = self.hidden_before(topic)
            && !self.keeps_unread_for(group, topic)
            && self.store.store_time(topic, queue_id, offset).is_none_or(|stored| stored < time)
            && let Some(first) = Some(self.first_shown(topic, queue_id)).filter(|first| offset < *first)
        {
            let is_skip = self.catalog.has_offsets(group, topic);
            let gaps = Vec::from_iter(is_skip.then_some(Gap { offsets: offset..first, cause: GapCause::Expired }));
            return GetResult { gaps, ..nothing(GetStatus::OffsetTooSmall, first, (first, found.max_offset)) };
        }
        let has_read_log = matches!(found.status, GetStatus::Found | GetStatus::NoMatchedMessage);
        let is_answered = (has_read_log && found.gaps.is_empty()) || found.status == GetStatus::OffsetOverflowOne;
        if is_answered && found.min_offset == 0 {
            return found;
        }
        let table = self.pack_table();
        if is_answered {
            let oldest = table.of_queue(topic, queue_id).next().map_or(found.min_offset, |it| it.1.start);
            return GetResult { min_offset: oldest.min(found.min_offset), ..found };
        }
        let Some((pack, packed)) = table.at_or_after(topic, queue_id, offset) else { return found };
        // A slave's log may reach further back than the packs.
        if found.max_offset > offset && found.next_begin_offset <= packed.start && offset < packed.start {
            return found;
        }
        let bounds = self.readable_bounds(topic, queue_id).unwrap_or((packed.start, packed.end));
        if offset < packed.start {
            let gaps = self.store.gaps_before(topic, queue_id, offset, packed.start);
            return GetResult { gaps, ..nothing(GetStatus::OffsetTooSmall, packed.start, bounds) };
        }
        let Some(block) = self.cached_block(pack, queue_id, offset) else {
            self.packs.wanted.add(topic, queue_id, offset);
            return nothing(GetStatus::OffsetFoundNull, offset, bounds);
        };
        if let Some((next, offsets)) = table.at_or_after(topic, queue_id, block.end)
            && offsets.contains(&block.end)
            && self.cached_block(next, queue_id, block.end).is_none()
        {
            self.packs.wanted.add(topic, queue_id, block.end);
        }
        scan(&block, nothing(GetStatus::NoMatchedMessage, offset, bounds), most, filter)
    }

    /// The message at an offset that the log no longer has. `None` if no pack has it either. Fails until its block is
    /// in memory.
    pub(crate) fn packed_message(&self, topic: &str, queue_id: i32, offset: i64) -> Result<Option<Bytes>, String> {
        let table = self.pack_table();
        let Some((pack, _)) = table.at_or_after(topic, queue_id, offset).filter(|it| it.1.contains(&offset)) else {
            return Ok(None);
        };
        let Some(block) = self.cached_block(pack, queue_id, offset) else {
            self.packs.wanted.add(topic, queue_id, offset);
            return Err("its pack is being read".to_owned());
        };
        Ok(block.from(offset).first().filter(|it| it.0 == offset).map(|it| it.1.clone()))
    }
}

fn nothing(status: GetStatus, next_begin_offset: i64, (min_offset, max_offset): (i64, i64)) -> GetResult {
    let (messages, offsets, gaps) = Default::default();
    GetResult { status, next_begin_offset, min_offset, max_offset, messages, offsets, gaps, last_store_timestamp: 0 }
}

/// Adds the wanted messages of a block from `result.next_begin_offset` on. Pure.
fn scan(block: &Block, mut result: GetResult, most: Most, filter: &dyn MessageFilter) -> GetResult {
    let pass_lost = |result: &mut GetResult, to: i64| {
        let offsets = std::mem::replace(&mut result.next_begin_offset, to)..to;
        result.gaps.extend((!offsets.is_empty()).then_some(Gap { offsets, cause: GapCause::Lost }));
    };
    let (mut bytes, mut examined) = (0, 0);
    for (offset, message) in block.from(result.next_begin_offset) {
        let is_full = result.messages.len() >= most.messages || bytes + message.len() > most.bytes;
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
