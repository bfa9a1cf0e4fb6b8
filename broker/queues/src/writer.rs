//! The only way to append to the log. Begin with [`Writer`].
//!
//! What the broker itself appends is confirmed like any producer's message (S3). Only then may the caller give up the
//! original.

use crate::Replica;
use config::counters::metrics::Metrics;
use config::counters::statistics::Statistics;
use config::{Config, FlushDiskType};
use ha::{Ack, Refusal, Replication, WritePermit};
use proto::message::Message;
use proto::{Epoch, Offset};
use std::borrow::Cow;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::{Appended, PutError, Store};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Pause after `slaveTimeout` before the slaves are waited for again.
const CONFIRMATION_RETRY: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// Nothing was appended. The append may succeed later, or on another replica.
    #[error("{0}")]
    NotNow(String),
    /// Nothing was appended, and the append can never succeed.
    #[error("{0}")]
    Illegal(String),
}

/// Whether this disk has an append, as far as `flushDiskType` asks for it.
pub(crate) enum Flushed {
    Yes,
    Timeout,
    Failed(String),
}

/// An append that may not be confirmed yet.
#[derive(Clone, Copy, Debug)]
pub struct Append {
    permit: WritePermit,
    end: Offset,
}

impl Append {
    /// Whether both appends belong to one uninterrupted mastership. Only then does the confirmation of the later one
    /// cover the earlier one.
    fn is_same_mastership(&self, other: &Append) -> bool {
        self.permit.mastership_id == other.permit.mastership_id
    }
}

/// Appends that are confirmed together.
#[derive(Debug, Default)]
pub struct Appends {
    last: Option<Append>,
    /// Whether mastership was lost and won between two appends. It is then unknown whether the log keeps the earlier
    /// ones.
    torn: bool,
}

impl Appends {
    pub fn add(&mut self, append: Append) {
        self.torn |= self.last.is_some_and(|last| !last.is_same_mastership(&append));
        self.last = Some(append);
    }
}

/// Appends at the epoch of one [`crate::Mastership`]. The store's gate refuses its appends at any other epoch.
pub struct Writer {
    epoch: Epoch,
    ended: CancellationToken,
    config: Arc<Config>,
    pub(crate) store: Arc<Store>,
    pub(crate) replication: Arc<Replication>,
    statistics: Arc<Statistics>,
    metrics: Arc<Metrics>,
}

impl Writer {
    pub(crate) fn new(replica: &Replica, epoch: Epoch, ended: CancellationToken) -> Writer {
        Writer {
            epoch,
            ended,
            config: replica.config.clone(),
            store: replica.store.clone(),
            replication: replica.replication.clone(),
            statistics: replica.statistics.clone(),
            metrics: replica.metrics.clone(),
        }
    }

    /// Fails if the set is too small for appends (S3), or has another master.
    pub fn admit(&self) -> Result<WritePermit, Refusal> {
        self.replication.admit()
    }

    /// Whether the disk has no room for producers' messages. The broker's own appends go on, because scheduled messages
    /// have to move before their file can be deleted.
    pub fn has_full_disk(&self) -> bool {
        self.replication.has_full_disk()
    }

    /// Fails unless the store takes appends at this epoch. Within one epoch a master's log is not truncated.
    pub fn check_open(&self) -> Result<(), PutError> {
        self.store.open_epoch(Some(self.epoch)).map(drop)
    }

    /// Whether a refused append belongs to the next mastership. Writes end a moment before the role changes.
    pub fn is_superseded(&self) -> bool {
        self.ended.is_cancelled() || matches!(self.admit(), Err(Refusal::NotMaster(_))) || self.check_open().is_err()
    }

    /// Appends the messages of producers. Disk and slaves hear of them through a [`crate::Confirmation`].
    pub fn append_unannounced(&self, messages: &[Message]) -> Result<Appended, PutError> {
        if self.ended.is_cancelled() {
            return Err(PutError::Closed("this mastership is over".to_owned()));
        }
        self.store.append_unannounced(messages, Some(self.epoch))
    }

    /// Appends messages for any queues without a gap between them, so that replicas get them together. Does not wait
    /// for their confirmation.
    pub fn append(&self, messages: &[Message]) -> Result<Append, AppendError> {
        let not_now = |refusal: Refusal| AppendError::NotNow(refusal.to_string());
        let permit = self.admit().map_err(not_now)?;
        let messages = storable(messages);
        let appended = self.append_unannounced(&messages).map_err(|error| match error {
            PutError::Illegal(_) => AppendError::Illegal(error.to_string()),
            PutError::Closed(_) | PutError::NotWritable(_) | PutError::DiskFull(_) => {
                AppendError::NotNow(error.to_string())
            }
        })?;
        self.store.announce();
        for message in messages.iter() {
            self.statistics.put(&message.topic, 1, message.body.len());
            self.metrics.put(&message.topic, std::slice::from_ref(message));
        }
        Ok(Append { permit, end: appended.end })
    }

    /// Appends messages together, and waits until they are confirmed.
    pub async fn append_confirmed(&self, messages: &[Message]) -> Result<(), AppendError> {
        let appends = Appends { last: Some(self.append(messages)?), torn: false };
        let deposed = || AppendError::NotNow("this replica is not the master any more".to_owned());
        self.all_confirmed(&appends).await.then_some(()).ok_or_else(deposed)
    }

    /// Waits until this append and everything before it is confirmed, for at most `slaveTimeout`. With a fixed role the
    /// disk may take `syncFlushTimeout` more.
    pub async fn confirmed(&self, append: Append) -> Ack {
        let ack = self.replication.acknowledged(append.permit, append.end).await;
        if self.config.has_controllers() || matches!(ack, Ack::Timeout | Ack::Deposed) {
            return ack;
        }
        match self.flushed(append.end, Instant::now()).await {
            Flushed::Yes => ack,
            Flushed::Timeout => Ack::Timeout,
            Flushed::Failed(why) => {
                tracing::error!(why, "cannot flush the commit log");
                Ack::Timeout
            }
        }
    }

    /// S11: waits until this disk has the log up to `end`, if `flushDiskType` asks for it. `syncFlushTimeout` counts
    /// from `began`.
    pub(crate) async fn flushed(&self, end: Offset, began: Instant) -> Flushed {
        if self.config.flush_disk_type == FlushDiskType::AsyncFlush || self.store.flushed_offset() >= end {
            return Flushed::Yes;
        }
        let deadline = began + Duration::from_millis(self.config.sync_flush_timeout);
        // The box keeps the future of every other send small.
        match Box::pin(tokio::time::timeout_at(deadline, self.store.wait_flushed(end))).await {
            Ok(Ok(())) => Flushed::Yes,
            Ok(Err(error)) => Flushed::Failed(error.to_string()),
            Err(_) => Flushed::Timeout,
        }
    }

    /// Like [`Writer::confirmed`], for all that the log has now.
    pub async fn log_confirmed(&self) -> Ack {
        match self.replication.admit() {
            Ok(permit) => self.confirmed(Append { permit, end: self.store.max_offset() }).await,
            Err(Refusal::TooFewInSync(_)) => Ack::Timeout,
            Err(Refusal::NotMaster(_)) => Ack::Deposed,
        }
    }

    /// Waits for the confirmation without a time limit, because appending the messages again would repeat them without
    /// end. Returns false if the mastership has ended.
    pub async fn all_confirmed(&self, appends: &Appends) -> bool {
        if appends.torn {
            return false;
        }
        let Some(last) = appends.last else { return true };
        loop {
            match self.confirmed(last).await {
                Ack::Acknowledged | Ack::SlaveNotAvailable => return true,
                Ack::Deposed => return false,
                Ack::Timeout => tokio::time::sleep(CONFIRMATION_RETRY).await,
            }
        }
    }
}

/// An empty message that the broker at `host` itself makes, for the first queue of a topic.
pub fn own_message(topic: &str, properties: String, host: SocketAddr, now: i64) -> Message {
    Message {
        topic: topic.into(),
        queue_id: 0,
        flag: 0,
        sys_flag: 0,
        born_timestamp: now,
        born_host: host,
        store_host: host,
        reconsume_times: 0,
        prepared_transaction_offset: 0,
        body: bytes::Bytes::new(),
        properties,
    }
}

/// The messages without NUL characters in their properties. RocketMQ's brokers accept these, so the log may have them.
/// This broker appends none (S12), and it has to copy such a message all the same.
fn storable(messages: &[Message]) -> Cow<'_, [Message]> {
    if messages.iter().all(|message| !message.properties.contains('\0')) {
        return Cow::Borrowed(messages);
    }
    let without = |message: &Message| Message { properties: message.properties.replace('\0', ""), ..message.clone() };
    Cow::Owned(messages.iter().map(without).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(topic: &str, properties: &str) -> Message {
        let host = "10.0.0.1:4000".parse().expect("an address");
        Message { body: "body".into(), ..own_message(topic, properties.into(), host, 1) }
    }

    /// Otherwise its transaction could never end, and would keep the others from being checked.
    #[test]
    fn a_message_that_rocketmq_has_accepted_is_copied_without_its_nul() {
        let messages = [message("T", "KEYS\u{1}a\0b\u{2}"), message("T", "KEYS\u{1}c\u{2}")];
        let properties: Vec<_> = storable(&messages).iter().map(|it| it.properties.clone()).collect();
        assert_eq!(properties, ["KEYS\u{1}ab\u{2}", "KEYS\u{1}c\u{2}"]);
        assert!(matches!(storable(&messages[1..]), Cow::Borrowed(_)));
    }
}
