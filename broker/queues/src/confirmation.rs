//! Waits until disk and replicas have the sends of a pipeline (S3, S11).

use crate::writer::Flushed;
use crate::{LogOffset, Mastership};
use config::error::OperationError;
use ha::{Ack, WritePermit};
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
    end: LogOffset,
}

/// Tells slaves and disk of an append when it is dropped. A pipeline keeps it until it begins to wait, which is after
/// its connection has handled all requests at hand. So these share one wake-up, and one packet to each slave.
struct Announcement(Arc<Mastership>);

impl Drop for Announcement {
    fn drop(&mut self) {
        self.0.writer.store.announce();
    }
}

impl Confirmation {
    pub fn new(mastership: &Arc<Mastership>, permit: WritePermit, end: LogOffset) -> Confirmation {
        Confirmation { announcement: Announcement(mastership.clone()), permit, end }
    }

    /// Also waits for a further send, which ends at `end`.
    pub fn extend_to(&mut self, end: LogOffset) {
        self.end = self.end.max(end);
    }

    /// Call this right after the append.
    ///
    /// `waitStoreMsgOK=false` changes nothing, because rocketmq-spring up to 2.2.1 sets it without being asked.
    pub fn wait(self) -> impl Future<Output = Result<Durability, OperationError>> + use<> {
        let Confirmation { announcement, permit, end } = self;
        let acknowledged = announcement.0.writer.replication.acknowledged(permit, end.0);
        async move {
            let mastership = announcement.0.clone();
            drop(announcement);
            // With controllers the acknowledgement includes this disk. To wait for both would wake the task twice.
            let began = Instant::now();
            let copied = match acknowledged.await {
                Ack::Acknowledged => Durability::Confirmed,
                // Java's client returns a timeout to its caller like a success, and throws only at a refusal.
                Ack::Timeout => match mastership.writer.replication.check_minimum() {
                    Err(why) => return Ok(Durability::TooFewCopies(why)),
                    Ok(()) => Durability::CopyTimeout,
                },
                Ack::SlaveNotAvailable => Durability::NoSlave,
                // The flush does not matter then, because what this disk has may still be truncated.
                Ack::Deposed => return Ok(Durability::Deposed),
            };
            match (copied, mastership.writer.flushed(end.0, began).await) {
                (_, Flushed::Failed(why)) => Err(OperationError::Failed(format!("flush failed: {why}"))),
                (Durability::Confirmed, Flushed::Timeout) => Ok(Durability::FlushTimeout),
                (copied, _) => Ok(copied),
            }
        }
    }
}
