//! A record of the log without its body. Pure.

use proto::Offset;
use proto::message::{Record, offset_message_id};
use proto::properties::{self, KEY_SEPARATOR};
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC};
use queues::DelayLevels;
use std::net::SocketAddr;

#[derive(Clone, Debug)]
pub(super) struct Stored {
    pub topic: String,
    pub queue_id: i32,
    pub offset: i64,
    pub position: Offset,
    pub born_ms: i64,
    pub born_host: SocketAddr,
    pub stored_ms: i64,
    pub store_host: SocketAddr,
    /// Attempts that have failed before this copy was made.
    pub failures: i32,
    pub properties: String,
    /// Name and offset.
    pub light_queues: Vec<(String, i64)>,
}

impl Stored {
    pub(super) fn of(record: &Record<'_>) -> Stored {
        let light_queues = proto::light_queue::appearances(record);
        Stored {
            topic: record.topic.to_owned(),
            queue_id: record.queue_id,
            offset: record.queue_offset,
            position: record.physical_offset,
            born_ms: record.born_timestamp,
            born_host: record.born_host,
            stored_ms: record.store_timestamp,
            store_host: record.store_host,
            failures: record.reconsume_times,
            properties: record.properties.to_owned(),
            light_queues: light_queues.iter().map(|it| (it.topic.to_owned(), it.queue_offset)).collect(),
        }
    }

    pub(super) fn property(&self, name: &str) -> Option<&str> {
        properties::get(&self.properties, name)
    }

    pub(super) fn unique_key(&self) -> Option<&str> {
        self.property(properties::UNIQ_KEY)
    }

    pub(super) fn id(&self) -> String {
        self.unique_key().map_or_else(|| offset_message_id(&self.store_host, self.position), str::to_owned)
    }

    /// Under which the index has all its copies.
    pub(super) fn index_key(&self) -> Option<&str> {
        self.unique_key().or_else(|| self.property(properties::KEYS)?.split(KEY_SEPARATOR).find(|it| !it.is_empty()))
    }

    /// A producer that repeats a send keeps the id, but not the time.
    pub(super) fn is_same_send(&self, other: &Stored) -> bool {
        (self.unique_key(), self.born_ms) == (other.unique_key(), other.born_ms)
    }

    /// The topic that it is in, or waits for.
    pub(super) fn destination(&self) -> &str {
        let waits = super::WAITING_TOPICS.contains(&&*self.topic);
        self.property(properties::REAL_TOPIC).filter(|_| waits).unwrap_or(&self.topic)
    }

    pub(super) fn is_recall(&self) -> bool {
        self.topic == TIMER_TOPIC && self.property(properties::TIMER_DELETE_UNIQUE_KEY).is_some()
    }

    /// `None` unless it waits for a time.
    pub(super) fn due_ms(&self, levels: &DelayLevels) -> Option<i64> {
        match &*self.topic {
            SCHEDULE_TOPIC => Some(levels.due(self.queue_id.saturating_add(1), self.stored_ms)),
            TIMER_TOPIC => self.property(properties::TIMER_OUT_MS)?.parse().ok(),
            _ => None,
        }
    }
}
