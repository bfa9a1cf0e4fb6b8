//! Transactional messages. A prepared message waits until its producer commits it or rolls it back. The master asks the
//! producer if it does neither. Begin with `scan`, which sends the checks; `end` takes the decisions.
//!
//! ```text
//! send, TRAN_MSG ──▶ RMQ_SYS_TRANS_HALF_TOPIC ──commit──▶ the real topic, and RMQ_SYS_TRANS_OP_HALF_TOPIC
//! ```
//! The two topics are RocketMQ's, so a RocketMQ broker can take over, and the reverse. Here the op entry is appended
//! together with the committed message. So a failover between the two, which would commit the message again, is all but
//! impossible.
//!
//! A producer's response and the task here may end the same transaction at once. So each of them first claims it
//! (`claims`), and appends only if the claim is granted.
//!
//! Only its producer ends a transaction, or the deletion of its topic. A transaction about which producers have
//! responded too often that they do not know is given up: it stays open without checks, and
//! `TRANS_CHECK_MAX_TIME_TOPIC` lists it.
//!
//! A slave that acts for its master cannot end a transaction. It passes the prepared message on to another master,
//! which asks the producer.

#![warn(unreachable_pub)]

mod check_window;
mod claims;
mod end;
mod message;
mod open;
mod producers;
mod scan;

pub use end::{CommitOrRollback, TransactionEnd};
pub use message::{LISTED, half, is_prepared, named_by, producer_group};
pub use producers::{CheckRequest, Producers};
pub use scan::first_half_position;

use claims::Claims;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use groups::Groups;
use proto::Epoch;
use queues::{LogOffset, Mastership, Replica, WhileMaster};
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use topics::Topics;

/// A limit that is too high for a test to reach, with a smaller value for tests.
type Limit<T> = catalog::Limit<T, { cfg!(test) }>;

/// The transactions of one replica.
pub struct Transactions {
    replica: Arc<Replica>,
    groups: Arc<Groups>,
    topics: Arc<Topics>,
    producers: Arc<dyn Producers>,
    master: WhileMaster<Master>,
}

/// The transactions of one mastership.
struct Master {
    mastership: Arc<Mastership>,
    claims: Claims,
}

impl Transactions {
    pub fn new(
        replica: Arc<Replica>,
        groups: Arc<Groups>,
        topics: Arc<Topics>,
        producers: Arc<dyn Producers>,
    ) -> Arc<Transactions> {
        Arc::new(Transactions { replica, groups, topics, producers, master: WhileMaster::default() })
    }

    /// Call this whenever the replica's mastership has changed.
    pub fn follow_mastership(&self) {
        let next = self.replica.mastership().map(|mastership| Master { mastership, claims: Claims::default() });
        self.master.replace(next).inspect(|last| last.claims.close());
    }

    /// The task that reads the queues of transactions, and asks producers. It ends when `stop` is cancelled.
    pub fn task(self: &Arc<Self>, stop: &CancellationToken) -> BoxFuture<'static, ()> {
        let (transactions, stop) = (self.clone(), stop.clone());
        async move { transactions.replica.deliver::<scan::Reading>(&transactions, &transactions.master, stop).await }
            .boxed()
    }

    /// Whether this replica has a mastership that knows which transactions are open.
    pub fn is_loaded(&self) -> bool {
        self.master.get().is_some_and(|master| master.claims.is_complete())
    }

    /// Waits until [`Transactions::is_loaded`] or the mastership is over, but not for ever.
    pub async fn until_loaded(&self) {
        if let Some(master) = self.master.get() {
            master.claims.until_read().await;
        }
    }

    /// False unless [`Transactions::is_loaded`].
    pub fn is_open(&self, half_offset: i64) -> bool {
        self.master.get().is_some_and(|master| master.claims.is_open(half_offset))
    }

    /// Whether so many transactions are open that no message may be prepared for this topic.
    pub fn is_full(&self, topic: &str) -> bool {
        self.master.get().is_some_and(|master| master.claims.is_full(topic))
    }

    pub fn open_by_topic(&self) -> Vec<(String, usize)> {
        self.master.get().map(|master| master.claims.open_by_topic()).unwrap_or_default()
    }

    /// The master of `epoch` has appended a half message.
    pub fn on_prepared(&self, epoch: Epoch, half_offset: i64, position: LogOffset) {
        if let Some(master) = self.master.get().filter(|master| master.mastership.epoch == epoch) {
            master.claims.appended(half_offset, position);
        }
    }
}

#[cfg(test)]
mod tests;
