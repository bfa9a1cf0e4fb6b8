//! Finds messages by a key.

use super::layout::{Entry, key_hash, keys};
use crate::disk::At;
use crate::{LogSlice, Store, StoreError};
use proto::Offset;
use proto::message::Record;
use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

/// How many entries one query reads at most. Keys that have their slot in common with a very frequent one may therefore
/// not be found. The limit is about a second of work.
const MOST_STEPS: u32 = 1 << 20;
/// The same limit for the bytes of the properties in which a query looks for its key.
const MOST_EXAMINED: usize = 16 << 20;
/// How far the clocks of two masters may differ, in milliseconds. Store times do not grow when the next master's clock
/// is behind.
const CLOCK_SKEW: i64 = 10_000;

/// Messages that have a key, and how far the index has come.
#[derive(Default)]
pub struct FoundByKey {
    /// In the order of the log.
    pub messages: Vec<LogSlice>,
    /// Where the last record begins whose keys are in the index.
    pub last_offset: Offset,
    /// When that record was stored, in milliseconds since 1970.
    pub last_timestamp: i64,
    /// Bytes of the log from that record on. There are many while the index is being built.
    pub unindexed_bytes: Offset,
    /// Whether the search has ended at its limit of work. Older messages may have the key.
    pub is_incomplete: bool,
}

/// What a query asks for.
struct Question<'a> {
    topic: &'a str,
    key: &'a str,
    /// Store times in milliseconds since 1970.
    times: RangeInclusive<i64>,
    /// Records from here on are not visible.
    limit: Offset,
}

impl Store {
    /// The newest messages of a topic that have this unique key, or this word in KEYS. At most `max_messages` and
    /// `max_bytes`, but at least one. `times` are store times in milliseconds since 1970. It waits briefly for the
    /// keys of new messages. Fails if the disk cannot read the index or a message.
    pub fn query(
        &self,
        topic: &str,
        key: &str,
        max_messages: usize,
        max_bytes: usize,
        times: RangeInclusive<i64>,
    ) -> Result<FoundByKey, StoreError> {
        self.wait_indexed();
        self.query_indexed(topic, key, max_messages, max_bytes, times)
    }

    /// Like [`Store::query`], without the wait. Under load each wait costs a round of the index thread, so several
    /// queries share one [`Store::wait_indexed`].
    pub fn query_indexed(
        &self,
        topic: &str,
        key: &str,
        max_messages: usize,
        max_bytes: usize,
        times: RangeInclusive<i64>,
    ) -> Result<FoundByKey, StoreError> {
        let Some(index) = &self.index else { return Ok(FoundByKey::default()) };
        let files = index.files.load();
        let last = files.last().map(|it| it.header());
        let (begin, end) = (times.start().saturating_sub(CLOCK_SKEW), times.end().saturating_add(CLOCK_SKEW));
        let question = Question { topic, key, times, limit: self.dispatched_offset() };
        let (mut found, mut bytes, mut failed) = (BTreeMap::new(), 0, None);
        let mut steps = if max_messages > 0 { MOST_STEPS } else { 0 };
        // A message may have thousands of keys with one hash.
        let (mut previous, mut examined) = (None, 0);
        for file in files.iter().rev() {
            let header = file.header();
            let mut take = |entry: &Entry| {
                let time = header.begin_timestamp.saturating_add(i64::from(entry.seconds) * 1000);
                let is_repeated = previous.replace(entry.offset) == Some(entry.offset);
                if time > end || is_repeated || found.contains_key(&entry.offset) {
                    return ControlFlow::Continue(());
                }
                // The entry's time is up to a second too early.
                if time.saturating_add(1000) < begin || examined > MOST_EXAMINED {
                    return ControlFlow::Break(());
                }
                match self.answers(&question, entry.offset, &mut examined) {
                    Ok(Some(record)) if found.is_empty() || bytes + record.len <= max_bytes => {
                        bytes += record.len;
                        found.insert(entry.offset, record);
                        if found.len() < max_messages { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
                    }
                    Ok(Some(_)) => ControlFlow::Break(()),
                    Ok(None) => ControlFlow::Continue(()),
                    Err(error) => {
                        failed = Some(error);
                        ControlFlow::Break(())
                    }
                }
            };
            let is_newer = header.begin_timestamp > end;
            if !is_newer && file.find(key_hash(topic, key), &mut steps, &mut take).at(&file.path, "read")?.is_break() {
                break;
            }
        }
        let last_offset = last.map_or(0, |it| it.end_offset);
        match failed {
            Some(error) => Err(error),
            None => Ok(FoundByKey {
                messages: found.into_values().collect(),
                last_offset,
                is_incomplete: (max_messages > 0 && steps == 0) || examined > MOST_EXAMINED,
                unindexed_bytes: (self.confirm_offset() - last_offset.max(self.log.min())).max(0),
                last_timestamp: last.map_or(0, |it| it.end_timestamp),
            }),
        }
    }

    /// The record at `offset` if it is what the question asks for. Different keys may have the same hash, and records
    /// may have been cut or belong to a deleted topic.
    fn answers(
        &self,
        question: &Question<'_>,
        offset: Offset,
        examined: &mut usize,
    ) -> Result<Option<LogSlice>, StoreError> {
        if offset >= question.limit {
            return Ok(None);
        }
        let is_asked_for = |slice: &LogSlice| {
            Record::decode(slice).is_ok_and(|record| {
                *examined += record.properties.len();
                record.topic == question.topic
                    && question.times.contains(&record.store_timestamp)
                    && keys(&record).any(|key| key == question.key)
                    && !self.is_deleted(&record)
            })
        };
        let found = self.record_at(offset)?.filter(is_asked_for);
        found.map(|message| self.check_unchanged(&message, offset).map(|()| message)).transpose()
    }
}
