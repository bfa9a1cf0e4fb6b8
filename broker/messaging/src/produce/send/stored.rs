//! Puts the messages of a send into the log, or finds them there, and says where they are.

use super::Send;
use super::message::Encoded;
use crate::broker::Broker;
use crate::produce::deduplication::{Evidence, first_copies};
use crate::waiting::timers;
use proto::message::{Record, offset_message_id};
use proto::topic::TRANS_HALF_TOPIC;
use proto::{Epoch, Offset, properties};
use smallvec::SmallVec;
use std::ops::Range;
use store::{Appended, PutError};

/// What a producer is told about its messages.
pub struct Accepted {
    /// The [`offset_message_id`] of each, separated by commas.
    pub offset_ids: String,
    pub queue_id: i32,
    pub queue_offset: i64,
    pub unique_key: Option<String>,
    pub recall_handle: Option<String>,
}

pub(super) struct Stored {
    pub response: Accepted,
    /// See [`super::Sent::position`].
    pub position: (Epoch, Range<Offset>),
}

impl Send {
    /// Appends and counts the messages, with `only` just at that epoch.
    pub(super) fn store(&self, broker: &Broker, encoded: Encoded, only: Option<Epoch>) -> Result<Stored, PutError> {
        append(broker, &encoded, only).map(|it| self.count(broker, encoded, &it))
    }

    fn count(&self, broker: &Broker, encoded: Encoded, appended: &Appended) -> Stored {
        let (topic, messages, bytes) = (encoded.counted_for(&self.topic), encoded.messages.len(), encoded.bytes());
        // A message that waits in a system topic counts for its own topic when it is delivered, as in RocketMQ.
        broker.statistics.put(encoded.messages.first().map_or(topic, |it| &it.topic), messages, bytes);
        broker.metrics.put(topic, &encoded.messages);
        let response = Accepted {
            offset_ids: joined(appended.offsets.iter().map(|it| offset_message_id(&broker.store_host, *it))),
            queue_id: encoded.queue_id,
            queue_offset: appended.queue_offset,
            unique_key: encoded.unique_key,
            recall_handle: encoded.recall_handle,
        };
        Stored { response, position: (appended.epoch, appended.offsets[0]..appended.end) }
    }

    /// Like [`Send::store`], but leaves out what the log has already.
    pub(super) fn store_once(
        &self,
        broker: &Broker,
        mut encoded: Encoded,
        evidence: Evidence,
    ) -> Result<Stored, PutError> {
        // Ask this first: within one epoch the log of a master is not cut.
        let epoch = broker.store.open_epoch(self.origin.epoch)?;
        let fingerprints: SmallVec<[_; 1]> = encoded.messages.iter().map(|it| broker.store.fingerprint(it)).collect();
        let recent = broker.store.recent_messages(broker.config.deduplication_window_messages);
        let copies = first_copies(broker, &recent, &encoded.messages, &fingerprints, evidence);
        let copies: Vec<_> = copies.iter().map_while(|it| Record::decode(it).ok()).collect();
        let Some(first) = copies.first() else {
            let appended = append(broker, &encoded, Some(epoch))?;
            recent.add(&fingerprints, &appended);
            return Ok(self.count(broker, encoded, &appended));
        };
        broker.metrics.repeats.inc_by(copies.len() as u64);

        let real_queue = properties::get(first.properties, properties::REAL_QUEUE_ID).and_then(|it| it.parse().ok());
        let mut response = Accepted {
            offset_ids: joined(copies.iter().map(Record::offset_message_id)),
            queue_id: real_queue.filter(|_| first.topic != self.topic).unwrap_or(first.queue_id),
            queue_offset: first.queue_offset,
            unique_key: encoded.unique_key.take(),
            recall_handle: timers::recall_handle(first.topic, first.properties, &broker.config.broker_name),
        };
        let mut end = copies.iter().map(|it| it.physical_offset + it.size as Offset).max().unwrap_or_default();
        encoded.messages.drain(..copies.len());
        if !encoded.messages.is_empty() {
            // A batch keeps its order only within one queue.
            encoded.messages.iter_mut().for_each(|it| it.queue_id = response.queue_id);
            let rest = self.store(broker, encoded, Some(epoch))?;
            (response.offset_ids, end) = (joined([response.offset_ids, rest.response.offset_ids]), rest.position.1.end);
        }
        Ok(Stored { response, position: (epoch, first.physical_offset..end) })
    }
}

fn append(broker: &Broker, encoded: &Encoded, only: Option<Epoch>) -> Result<Appended, PutError> {
    let appended = broker.store.append_unannounced(&encoded.messages, only)?;
    if let ([half], [position]) = (&*encoded.messages, &*appended.offsets)
        && *half.topic == *TRANS_HALF_TOPIC
        && let Some(mastership) = broker.mastership().filter(|it| it.epoch == appended.epoch)
    {
        mastership.transactions.appended(appended.queue_offset, *position);
    }
    Ok(appended)
}

fn joined(ids: impl IntoIterator<Item = String>) -> String {
    ids.into_iter().reduce(|all, id| all + "," + &id).unwrap_or_default()
}
