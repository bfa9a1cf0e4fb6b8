//! Consumer groups: their members, filters and offsets, and their pulls. Begin with [`Groups`], then `pull`.
//!
//! - `clients` knows the connected producers and consumers, and their subscriptions.
//! - `filter` evaluates tags and SQL92 expressions. `read_filter`, `other_members` and `own_retries` apply them.
//! - `pull` reads a queue, and waits in `long_polling`. `assignment` and `locks` say which member reads it.
//! - `offsets`, `commit`, `lite_pull` and `resets` move a group, and `reused_offsets` holds it back after a loss.
//! - `new_groups` says where a group begins, and `owed` which messages have to stay for it.
//! - `skips` is the one place at which a group goes on without a delivery. `reads` remembers the deliveries.
//! - `settings` says which groups exist, `retry_names` where their retries are, and `retry_readers` who asks for them.

#![warn(unreachable_pub)]

mod assignment;
mod caller;
pub mod clients;
mod commit;
pub mod filter;
mod lite_pull;
mod locks;
mod long_polling;
mod new_groups;
mod offsets;
mod other_members;
mod owed;
mod own_retries;
mod page_cache;
mod pull;
mod read_filter;
mod reads;
mod resets;
mod retry_names;
mod retry_readers;
mod reused_offsets;
mod settings;
mod skips;

pub use assignment::{Strategy, to_pop, to_pull};
pub use caller::Caller;
pub use long_polling::{LongPolling, max_wait};
pub use new_groups::{Begun, YoungQueues, first_since_creation};
pub use offsets::CommittedBy;
pub use other_members::{OtherMembers, knows_all_members};
pub use owed::{owed, owed_bytes, owed_since, owed_topics, readers_of};
pub use own_retries::{OwnRetries, is_of_other_group};
pub use pull::decision::{PullDecision, PullOutcome, decide};
pub use pull::{NO_MEMORY, PullCause, PullRequest, Pulled, SMALL_READ, master_authority};
pub use read_filter::{ReadFilter, check_expression_type};
pub use reads::{Read, Reader, RecentReads};
pub use retry_names::{created_for, has_retry_owners, retry_topics};
pub use retry_readers::{Reading, RetryReaders};
pub use settings::{check_bound, existing_group, is_light_group, is_reader};

use clients::ClientTable;
use lite_pull::tables::{FirstPulls, UnwantedMessages};
use parking_lot::{Mutex, MutexGuard};
use queues::Replica;
use reused_offsets::Forks;
use skips::recent::RecentSkips;
use std::sync::Arc;
use tokio::sync::Notify;

/// A limit that is too high for a test to reach, with a smaller value for tests.
type Limit<T> = catalog::Limit<T, { cfg!(test) }>;

/// A queue of a topic, as one group reads it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupQueue {
    pub topic: Arc<str>,
    pub group: Arc<str>,
    pub queue_id: i32,
}

/// The consumer groups of one replica. Their settings and offsets are in the catalog.
pub struct Groups {
    replica: Arc<Replica>,
    clients: Arc<Mutex<ClientTable>>,
    /// Held while a group gets its first offsets in a topic.
    new_groups: Mutex<()>,
    first_pulls: Mutex<FirstPulls>,
    unwanted: Mutex<UnwantedMessages>,
    filters_differ: Notify,
    forks: Mutex<Forks>,
    skips: Mutex<RecentSkips>,
    reads: RecentReads,
    long_polling: LongPolling,
    retry_readers: RetryReaders,
}

impl Groups {
    pub fn new(replica: Arc<Replica>) -> Arc<Groups> {
        Arc::new(Groups {
            replica,
            clients: Arc::default(),
            new_groups: Mutex::default(),
            first_pulls: Mutex::default(),
            unwanted: Mutex::default(),
            filters_differ: Notify::new(),
            forks: Mutex::default(),
            skips: Mutex::default(),
            reads: RecentReads::default(),
            long_polling: LongPolling::default(),
            retry_readers: RetryReaders::default(),
        })
    }

    /// All heartbeats and pulls wait while the caller keeps the result.
    pub fn clients(&self) -> MutexGuard<'_, ClientTable> {
        self.clients.lock()
    }

    pub fn long_polling(&self) -> &LongPolling {
        &self.long_polling
    }

    pub fn reads(&self) -> &RecentReads {
        &self.reads
    }

    pub fn retry_readers(&self) -> &RetryReaders {
        &self.retry_readers
    }

    /// Returns when a read has met members that differ, and their group's settings do not say so yet.
    pub async fn until_filters_differ(&self) {
        self.filters_differ.notified().await;
    }
}

#[cfg(test)]
mod tests;
