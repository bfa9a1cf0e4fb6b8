//! Reads the commit log by position, and says how far it is confirmed and dispatched.

use crate::{LogOffset, Replica};
use proto::message::Message;
use std::sync::Arc;
use std::time::Duration;
use store::{Fingerprint, LogSlice, RecentMessages, Store, StoreError};

/// How long a reader waits until the queues have what was acknowledged before its request. Usually that takes less than
/// a millisecond. While the disk is busy, the first message of a queue may take much longer.
pub const DISPATCH_TIMEOUT: Duration = Duration::from_millis(400);

/// The commit log of one replica, for reading.
pub struct Log {
    store: Arc<Store>,
}

impl Log {
    pub(crate) fn new(store: Arc<Store>) -> Log {
        Log { store }
    }

    pub fn start(&self) -> LogOffset {
        LogOffset(self.store.min_offset())
    }

    pub fn end(&self) -> LogOffset {
        LogOffset(self.store.max_offset())
    }

    /// No failover truncates the log below this position (S3).
    pub fn confirmed_to(&self) -> LogOffset {
        LogOffset(self.store.confirm_offset())
    }

    /// The queues have the messages below this position.
    pub fn dispatched_to(&self) -> LogOffset {
        LogOffset(self.store.dispatched_offset())
    }

    /// Confirmed bytes that are in no queue yet.
    pub fn dispatch_behind(&self) -> i64 {
        self.store.dispatch_behind()
    }

    /// The topic's messages below this position belong to a deleted topic of the same name.
    pub fn deleted_below(&self, topic: &str) -> LogOffset {
        LogOffset(self.store.deleted_below(topic))
    }

    /// In bytes.
    pub fn file_size(&self) -> u64 {
        self.store.log_file_size()
    }

    /// `fileReservedTime` in ms.
    pub fn reserved_ms(&self) -> i64 {
        self.store.reserved_ms()
    }

    /// The record at a position, if there is one. Fails if the disk cannot read it.
    pub fn record_at(&self, position: LogOffset) -> Result<Option<LogSlice>, StoreError> {
        self.store.record_at(position.0)
    }

    /// Like [`Log::record_at`], for a record that is to be copied. `None` also if no replica has it any more. Fails
    /// while the disk has changed it, because the repair asks the other replicas first.
    pub fn intact_record_at(&self, position: LogOffset) -> Result<Option<LogSlice>, StoreError> {
        self.store.intact_record_at(position.0)
    }

    /// Like [`Log::record_at`], for a position that a client names. It may lie within another message's body.
    pub fn message_at(&self, position: LogOffset) -> Result<Option<LogSlice>, StoreError> {
        self.store.message_at(position.0)
    }

    pub fn fingerprint(&self, message: &Message) -> Fingerprint {
        self.store.fingerprint(message)
    }

    /// The last `count` messages, by their fingerprints.
    pub fn recent_messages(&self, count: usize) -> RecentMessages<'_> {
        self.store.recent_messages(count)
    }
}

impl Replica {
    /// The log offset up to which this master's queues still lack acknowledged messages. `None` if they have all, and
    /// on a slave. A queue gets a message moments after the producer's response.
    pub fn undispatched(&self) -> Option<LogOffset> {
        let end = self.log.confirmed_to();
        (self.is_master() && self.log.dispatched_to() < end).then_some(end)
    }

    /// Waits a moment for the messages that [`Replica::undispatched`] tells of.
    pub async fn until_queues_are_complete(&self) {
        if let Some(end) = self.undispatched() {
            self.wait_dispatched(end, DISPATCH_TIMEOUT).await;
        }
    }

    /// Waits until the queues have the log up to `end`. Returns false if that takes longer than `limit`.
    pub async fn wait_dispatched(&self, end: LogOffset, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.store.until_dispatched(end.0)).await.is_ok()
    }
}
