//! Appends the messages of producers. Begin with [`Sends::append`].
//!
//! - `send` checks a pipeline of sends, makes their messages, and appends them.
//! - `deduplication` stores a retry of a send only once.
//! - `limits` refuses the sends of a topic or a user that is beyond its limits.

#![warn(unreachable_pub)]

mod deduplication;
mod limits;
mod send;

pub use deduplication::deduplicates;
pub use limits::rates::Attempt;
pub use send::{
    Accepted, Appended, Obstacle, PerSend, Prerequisite, SendOrigin, SendRequest, Stored, TopicTemplate, check_size,
};

use deduplication::responses::RetryResponses;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use groups::Groups;
use limits::coming_queues::ComingQueues;
use limits::owed::OwedBytes;
use limits::rates::Rates;
use parking_lot::Mutex;
use queues::Replica;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;
use topics::Topics;
use transactions::Transactions;

/// The sends of one replica.
pub struct Sends {
    replica: Arc<Replica>,
    groups: Arc<Groups>,
    topics: Arc<Topics>,
    transactions: Arc<Transactions>,
    retry_responses: Mutex<RetryResponses>,
    light_queues: Mutex<ComingQueues>,
    topic_rates: Mutex<Rates>,
    user_rates: Mutex<Rates>,
    /// By topic.
    owed: Mutex<BTreeMap<String, OwedBytes>>,
}

impl Sends {
    pub fn new(
        replica: Arc<Replica>,
        groups: Arc<Groups>,
        topics: Arc<Topics>,
        transactions: Arc<Transactions>,
    ) -> Arc<Sends> {
        let (retry_responses, light_queues, topic_rates, user_rates, owed) = Default::default();
        Arc::new(Sends {
            replica,
            groups,
            topics,
            transactions,
            retry_responses,
            light_queues,
            topic_rates,
            user_rates,
            owed,
        })
    }

    /// The task that keeps this replica ready to recognize retries. It ends when `stop` is cancelled.
    pub fn task(self: &Arc<Self>, stop: &CancellationToken) -> BoxFuture<'static, ()> {
        let (sends, stop) = (self.clone(), stop.clone());
        async move { sends.follow_log(stop).await }.boxed()
    }
}

#[cfg(test)]
mod tests;
