//! Reads a topic's messages of one file of the log as the blocks of a pack. It waits for the disk.

use crate::local::{first_from, position_from};
use crate::pack_format::{BLOCK_BYTES, Block, BlockEntry, FILTER_BYTES, add_key};
use catalog::Pack;
use proto::Offset;
use proto::message::Record;
use std::collections::BTreeSet;
use std::ops::Range;
use store::{GapCause, GetStatus, Store, StoreError};

/// Messages in one read of the store.
const BATCH: i64 = 512;

/// The pack for the file that has `position`, as far as the queues tell it: without its size.
pub fn outline(store: &Store, topic: &str, position: Offset) -> Result<Pack, StoreError> {
    let size = store.log_file_size() as Offset;
    let begin = position - position % size;
    let mut pack = Pack { topic: topic.to_owned(), log: begin + size..begin + size, ..Pack::default() };
    let mut times = BTreeSet::new();
    for queue_id in store.queues_with_messages(topic) {
        let offsets = first_from(store, topic, queue_id, begin)?..first_from(store, topic, queue_id, begin + size)?;
        if let Some(first) = position_from(store, topic, queue_id, offsets.start)?.filter(|_| !offsets.is_empty()) {
            let time = |offset| store.store_time(topic, queue_id, offset);
            // A message that is lost has no time.
            times.extend(offsets.clone().find_map(time).into_iter().chain(offsets.clone().rev().find_map(time)));
            pack.log.start = pack.log.start.min(first);
            pack.queues.push((queue_id, offsets));
        }
    }
    (pack.oldest_ms, pack.newest_ms) = (times.first().copied().unwrap_or(0), times.last().copied().unwrap_or(0));
    pack.queues.sort_by_key(|it| it.0);
    Ok(pack)
}

pub struct CutBlock {
    pub entry: BlockEntry,
    pub content: Vec<u8>,
    pub filter: Vec<u8>,
}

/// The block with which `offsets` begin. Fails unless the store has each message, or knows that it is lost.
pub fn block(store: &Store, topic: &str, queue_id: i32, offsets: Range<i64>) -> Result<CutBlock, String> {
    let (mut next, mut messages, mut bytes) = (offsets.start, Vec::new(), 0);
    while next < offsets.end && bytes < BLOCK_BYTES {
        let count = (offsets.end - next).min(BATCH) as usize;
        let found = store.get(topic, queue_id, next, count, BLOCK_BYTES - bytes, &|_| true);
        let is_read =
            matches!(found.status, GetStatus::Found | GetStatus::NoMatchedMessage | GetStatus::MessageWasRemoving);
        if !is_read || found.next_begin_offset <= next || found.gaps.iter().any(|it| it.cause != GapCause::Lost) {
            return Err(format!("the log does not give offset {next} of queue {queue_id} of {topic} at present"));
        }
        // Behind a lost message the store goes on, maybe into the next file.
        for message in found.offsets.into_iter().zip(found.messages).filter(|it| it.0 < offsets.end) {
            bytes += message.1.len();
            messages.push(message);
        }
        next = found.next_begin_offset.min(offsets.end);
    }
    let mut filter = vec![0; FILTER_BYTES];
    let (mut log, mut times) = ((Offset::MAX, 0), (i64::MAX, 0));
    let widened = |(least, most): (i64, i64), value: i64| (least.min(value), most.max(value));
    for (_, message) in &messages {
        let record = Record::decode(message).map_err(|error| error.to_string())?;
        store::keys(&record).for_each(|key| add_key(&mut filter, key));
        (log, times) = (widened(log, record.physical_offset), widened(times, record.store_timestamp));
    }
    let entry = BlockEntry { queue_id, offsets: offsets.start..next, log: log.0..=log.1, times: times.0..=times.1 };
    Ok(CutBlock { entry, content: Block::encode(next, &messages), filter })
}
