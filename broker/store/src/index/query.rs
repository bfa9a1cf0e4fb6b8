//! Finds messages by a key.

use super::Index;
use super::layout::{Entry, key_hash, keys};
use super::unindexed::FoundUnindexed;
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
    /// Where the last record begins whose keys are in the index files.
    pub last_offset: Offset,
    /// When that record was stored, in milliseconds since 1970.
    pub last_timestamp: i64,
    /// Bytes of the log that the search has left out, because the index is being built.
    pub unsearched_bytes: Offset,
    /// Whether the search has ended at its limit of work. Older messages may have the key.
    pub is_incomplete: bool,
}

impl FoundByKey {
    /// Says why newer messages may have the key, if they may.
    pub fn why_behind(&self) -> Option<String> {
        let lacks = self.unsearched_bytes.unsigned_abs().div_ceil(1 << 20);
        (lacks > 0).then(|| format!("the index is being built, and lacks {lacks} MiB of the log: ask again"))
    }
}

/// What a query asks for.
struct Question<'a> {
    topic: &'a str,
    key: &'a str,
    max_messages: usize,
    max_bytes: usize,
    /// Store times in milliseconds since 1970.
    times: RangeInclusive<i64>,
}

impl Store {
    /// The newest confirmed messages of a topic that have this unique key, or this word in KEYS. At most `max_messages`
    /// and `max_bytes`, but at least one. `times` are store times in milliseconds since 1970. Fails if the disk cannot
    /// read the index or a message.
    pub fn query(
        &self,
        topic: &str,
        key: &str,
        max_messages: usize,
        max_bytes: usize,
        times: RangeInclusive<i64>,
    ) -> Result<FoundByKey, StoreError> {
        let Some(index) = &self.index else { return Ok(FoundByKey::default()) };
        let question = Question { topic, key, max_messages, max_bytes, times };
        loop {
            let unindexed = self.find_unindexed(index, key_hash(topic, key));
            let found = self.search(index, &question, &unindexed);
            if index.generation() == unindexed.generation {
                return found;
            }
        }
    }

    /// From the newest key to the oldest.
    fn search(
        &self,
        index: &Index,
        question: &Question<'_>,
        unindexed: &FoundUnindexed,
    ) -> Result<FoundByKey, StoreError> {
        let Question { topic, key, max_messages, max_bytes, ref times } = *question;
        let (files, hash) = (index.files.load(), key_hash(topic, key));
        let (begin, end) = (times.start().saturating_sub(CLOCK_SKEW), times.end().saturating_add(CLOCK_SKEW));
        let (mut found, mut bytes, mut failed) = (BTreeMap::new(), 0, None);
        let mut steps = MOST_STEPS;
        // A message may have thousands of keys with one hash.
        let (mut previous, mut examined) = (None, 0);
        let mut take = |offset: Offset, time: i64| {
            let is_repeated = previous.replace(offset) == Some(offset);
            if time > end || offset >= unindexed.limit || is_repeated || found.contains_key(&offset) {
                return ControlFlow::Continue(());
            }
            // An entry's time is up to a second too early.
            if time.saturating_add(1000) < begin || examined > MOST_EXAMINED {
                return ControlFlow::Break(());
            }
            match self.answers(question, offset, &mut examined) {
                Ok(Some(record)) if found.is_empty() || bytes + record.len <= max_bytes => {
                    bytes += record.len;
                    found.insert(offset, record);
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
        if max_messages > 0 && unindexed.keys.iter().try_for_each(|it| take(it.offset, it.timestamp)).is_continue() {
            for file in files.iter().rev() {
                let began = file.header().begin_timestamp;
                let mut take = |it: &Entry| take(it.offset, began.saturating_add(i64::from(it.seconds) * 1000));
                if began <= end && file.find(hash, &mut steps, &mut take).at(&file.path, "read")?.is_break() {
                    break;
                }
            }
        }
        let last = files.last().map(|it| it.header());
        match failed {
            Some(error) => Err(error),
            None => Ok(FoundByKey {
                messages: found.into_values().collect(),
                last_offset: last.map_or(0, |it| it.end_offset),
                last_timestamp: last.map_or(0, |it| it.end_timestamp),
                unsearched_bytes: unindexed.unsearched_bytes,
                is_incomplete: steps == 0 || examined > MOST_EXAMINED,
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
