//! Waits until disk and replicas have the sends of a pipeline (S3, S11).

use crate::append::Flushed;
use crate::broker::Broker;
use crate::error::OperationError;
use ha::{Ack, Refusal, WritePermit};
use proto::Offset;
use std::sync::Arc;
use tokio::time::Instant;

/// What is known of a message when its producer has waited long enough.
#[derive(Clone, Copy)]
pub enum Durability {
    Confirmed,
    FlushTimeout,
    /// Whether the required replicas have the message is unknown.
    CopyTimeout,
    /// The set has become too small. It confirms the message if a slave returns.
    TooFewCopies(ha::TooFewInSync),
    /// Too few slaves keep up to copy it.
    NoSlave,
    /// The mastership has ended. Only the successor's log tells whether the message survives.
    Deposed,
}

/// The sends of a pipeline are appended up to `end`, and not confirmed yet.
pub struct Confirmation {
    announcement: Announcement,
    permit: WritePermit,
    pub(super) end: Offset,
}

/// Tells slaves and disk of an append when it is dropped. A pipeline keeps it until it begins to wait, which is after
/// its connection has handled all requests at hand. So these share one wake-up, and one packet to each slave.
struct Announcement(Arc<Broker>);

impl Drop for Announcement {
    fn drop(&mut self) {
        self.0.store.announce();
    }
}

impl Confirmation {
    pub(super) fn new(broker: &Arc<Broker>, permit: WritePermit, end: Offset) -> Confirmation {
        Confirmation { announcement: Announcement(broker.clone()), permit, end }
    }

    /// Call this right after the append.
    ///
    /// `waitStoreMsgOK=false` changes nothing, because rocketmq-spring up to 2.2.1 sets it without being asked.
    pub fn wait(self) -> impl Future<Output = Result<Durability, OperationError>> + use<> {
        let Confirmation { announcement, permit, end } = self;
        let acknowledged = announcement.0.replication.acknowledged(permit, end);
        async move {
            let broker = announcement.0.clone();
            drop(announcement);
            // With controllers the acknowledgement includes this disk. To wait for both would wake the task twice.
            let began = Instant::now();
            let copied = match acknowledged.await {
                Ack::Acknowledged => Durability::Confirmed,
                // Java's client returns a timeout to its caller like a success, and throws only at a refusal.
                Ack::Timeout => match broker.replication.admit() {
                    Err(Refusal::TooFewInSync(why)) => return Ok(Durability::TooFewCopies(why)),
                    _ => Durability::CopyTimeout,
                },
                Ack::SlaveNotAvailable => Durability::NoSlave,
                // The flush does not matter then, because what this disk has may still be cut.
                Ack::Deposed => return Ok(Durability::Deposed),
            };
            match (copied, broker.flushed(end, began).await) {
                (_, Flushed::Failed(why)) => Err(OperationError::Failed(format!("flush failed: {why}"))),
                (Durability::Confirmed, Flushed::Timeout) => Ok(Durability::FlushTimeout),
                (copied, _) => Ok(copied),
            }
        }
    }
}
