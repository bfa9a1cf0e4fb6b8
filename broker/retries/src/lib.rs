//! What becomes of a message that a consumer has failed at: a retry, and in the end a dead letter. Begin with
//! [`Retries::send_back`].
//!
//! - `policy` says how often a message comes again, and when if it is pulled.
//! - `send_back` copies a failed message to its group's retry topic or dead-letter topic.
//! - `dead_letters` keeps the dead letters that no group reads.

#![warn(unreachable_pub)]

mod dead_letters;
mod policy;
mod send_back;

pub use dead_letters::first_dead_letter_position;
pub use policy::{PoppedRetry, is_exhausted, max_retries};
pub use send_back::FailedMessage;

use queues::Replica;
use std::sync::Arc;
use topics::Topics;

/// The retries and dead letters of one replica.
pub struct Retries {
    replica: Arc<Replica>,
    topics: Arc<Topics>,
    /// An operator may ask for a cleaning while one is under way.
    moving_dead_letters: tokio::sync::Mutex<()>,
}

impl Retries {
    pub fn new(replica: Arc<Replica>, topics: Arc<Topics>) -> Arc<Retries> {
        Arc::new(Retries { replica, topics, moving_dead_letters: Default::default() })
    }
}

#[cfg(test)]
mod tests;
