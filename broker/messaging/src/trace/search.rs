//! Looks records up for one trace, with a limit on its work.

use super::stored::Stored;
use super::waits::Transaction;
use crate::Broker;
use config::error::OperationError;
use proto::Offset;
use proto::message::Record;
use proto::topic::TRANS_OP_HALF_TOPIC;
use std::cell::Cell;
use std::ops::Range;
use tokio::runtime::Handle;
use transactions::named_by;

/// Records with one key in one topic. Sixteen retries leave as many in the delay topic, for each group.
const MOST_COPIES: usize = 512;
/// Records that one trace reads.
const MOST_RECORDS: usize = 50_000;
/// Entries of a queue in which a record is looked for that the index does not have.
const MOST_SCANNED: i64 = 1_024;
/// Of the messages that one search copies out of packs.
const MOST_PACKED_BYTES: usize = 16 << 20;
/// Another master may have stored a copy.
const CLOCKS_DIFFER_MS: i64 = 3_600_000;

pub(super) struct Search<'a> {
    pub broker: &'a Broker,
    records: Cell<usize>,
    is_cut: Cell<bool>,
}

impl<'a> Search<'a> {
    pub(super) fn new(broker: &'a Broker) -> Result<Search<'a>, OperationError> {
        if !broker.config.message_index_enable {
            let why = "a trace needs the index, and this broker has messageIndexEnable=false";
            return Err(OperationError::Failed(why.into()));
        }
        broker.replica.check_tables()?;
        Ok(Search { broker, records: Cell::new(0), is_cut: Cell::new(false) })
    }

    /// Whether a search has left older records out.
    pub(super) fn is_cut(&self) -> bool {
        self.is_cut.get()
    }

    /// In the order of the log.
    pub(super) fn by_key(&self, topic: &str, key: &str) -> Result<Vec<Stored>, OperationError> {
        let found = self.broker.queues.local_by_key(topic, key, MOST_COPIES, usize::MAX, 0..=i64::MAX)?;
        if let Some(why) = found.why_behind() {
            return Err(OperationError::Busy(why));
        }
        self.count(found.messages.len())?;
        self.is_cut.set(self.is_cut() || found.is_incomplete || found.messages.len() == MOST_COPIES);
        let found = found.messages.iter().filter_map(|it| Record::decode(it).ok()).map(|it| Stored::of(&it));
        Ok(found.filter(|it| !self.is_deleted(it.destination(), it.position)).collect())
    }

    /// Like [`Search::by_key`], below the log.
    pub(super) fn packed_by_key(&self, topic: &str, key: &str, since_ms: i64) -> Result<Vec<Stored>, OperationError> {
        if !self.has_packs(topic) {
            return Ok(Vec::new());
        }
        let search =
            self.broker.queues.packed_by_key((topic, key), since_ms..=i64::MAX, (MOST_COPIES, MOST_PACKED_BYTES));
        let found = Handle::current().block_on(search)?;
        self.count(found.len())?;
        let mut found: Vec<_> =
            found.iter().filter_map(|it| Record::decode(it).ok()).map(|it| Stored::of(&it)).collect();
        found.sort_by_key(|it| it.position);
        Ok(found)
    }

    pub(super) fn leave_packs_out(&self, topic: &str) {
        self.is_cut.set(self.is_cut() || self.has_packs(topic));
    }

    fn has_packs(&self, topic: &str) -> bool {
        self.broker.queues.pack_table().live(topic).any(|it| self.is_below_log(it.log.start))
    }

    /// Whether the topic was deleted since the log ended at `position`.
    pub(super) fn is_deleted(&self, topic: &str, position: Offset) -> bool {
        position < self.broker.store.deleted_below(topic)
    }

    pub(super) fn is_below_log(&self, position: Offset) -> bool {
        position < self.broker.store.min_offset()
    }

    /// The records in `topic` that have this message's id.
    pub(super) fn copies(&self, topic: &str, of: &Stored) -> Result<Vec<Stored>, OperationError> {
        let Some(key) = of.index_key() else { return Ok(Vec::new()) };
        let mut found = self.by_key(topic, key)?;
        if self.is_below_log(of.position) {
            found.splice(..0, self.packed_by_key(topic, key, of.stored_ms - CLOCKS_DIFFER_MS)?);
        }
        found.retain(|it| if of.unique_key().is_some() { it.unique_key() == Some(key) } else { it.is_same_send(of) });
        Ok(found)
    }

    /// Only a confirmed record, because others may still be cut (S3).
    pub(super) fn at(&self, topic: &str, position: Offset) -> Result<Option<Stored>, OperationError> {
        let store = &self.broker.store;
        if self.is_below_log(position) && self.has_packs(topic) {
            let found = Handle::current().block_on(
                self.broker.queues.packed_message_at(queues::LogOffset::new(position), &[topic.to_owned()]),
            )?;
            return Ok(found.as_deref().and_then(|it| Record::decode(it).ok()).map(|it| Stored::of(&it)));
        }
        let found = store.message_at(position)?.filter(|_| position < store.confirm_offset());
        let found = found.as_deref().and_then(|it| Record::decode(it).ok()).map(|it| Stored::of(&it));
        Ok(found.filter(|it| !self.is_deleted(it.destination(), position)))
    }

    pub(super) fn in_queue(&self, topic: &str, queue_id: i32, offset: i64) -> Result<Option<Stored>, OperationError> {
        self.first(topic, queue_id, offset..offset + 1, |_| true)
    }

    /// The first record that passes `test`, among the newest of a topic since `since_ms`.
    pub(super) fn lately(
        &self,
        topic: &str,
        since_ms: i64,
        test: impl Fn(&Record<'_>) -> bool,
    ) -> Result<Option<Stored>, OperationError> {
        for queue_id in self.broker.queues.local_ids(topic) {
            let queue = self.broker.queues.get(topic, queue_id);
            let end = queue.end();
            let from = queue.local_offset_by_time(since_ms).max(end - MOST_SCANNED);
            if let Some(found) = self.first(topic, queue_id, from..end, &test)? {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Whether the transaction of a half message has ended.
    pub(super) fn transaction(&self, half: &Stored) -> Result<Transaction, OperationError> {
        let knows_open = self.broker.replica.own_mastership().is_some() && self.broker.transactions.is_loaded();
        if knows_open && self.broker.transactions.is_open(half.offset) {
            return Ok(Transaction::Open);
        }
        let ends = self.broker.queues.get(TRANS_OP_HALF_TOPIC, 0);
        let (end, from) = (ends.end(), ends.local_offset_by_time(half.stored_ms));
        let ends_it = |op: &Record<'_>| named_by(op.body).contains(&half.offset);
        Ok(match self.first(TRANS_OP_HALF_TOPIC, 0, from..end.min(from + MOST_SCANNED), ends_it)? {
            Some(op) => Transaction::Ended { at_ms: Some(op.stored_ms) },
            None if !knows_open => Transaction::NotKnown,
            // Its end is being appended.
            None if end <= from + MOST_SCANNED => Transaction::Open,
            None => Transaction::Ended { at_ms: None },
        })
    }

    fn first(
        &self,
        topic: &str,
        queue_id: i32,
        mut offsets: Range<i64>,
        test: impl Fn(&Record<'_>) -> bool,
    ) -> Result<Option<Stored>, OperationError> {
        let Broker { store, queues, .. } = self.broker;
        while !offsets.is_empty() {
            let entries = queues.get(topic, queue_id).local_entries(offsets.start, offsets.end - offsets.start)?;
            if entries.is_empty() {
                break;
            }
            offsets.start += entries.len() as i64;
            for entry in entries {
                self.count(1)?;
                let record = store.message_at(entry.offset)?;
                if let Some(found) = record.as_deref().and_then(|it| Record::decode(it).ok()).filter(&test) {
                    return Ok(Some(Stored::of(&found)));
                }
            }
        }
        Ok(None)
    }

    fn count(&self, records: usize) -> Result<(), OperationError> {
        self.records.set(self.records.get() + records);
        match self.records.get() {
            0..=MOST_RECORDS => Ok(()),
            _ => Err(OperationError::Failed("too many copies have this key: ask for one message's id".into())),
        }
    }
}
