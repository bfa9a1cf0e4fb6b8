//! The operations of consumers, and what decides their answers. Begin with `pull` or `pop`.

mod assignment;
mod commit;
pub(crate) mod group_facts;
pub(crate) mod lite_pull;
pub(crate) mod lite_topics;
mod locks;
pub(crate) mod long_polling;
pub(crate) mod new_groups;
pub(crate) mod offsets;
mod other_members;
mod own_retries;
mod page_cache;
pub(crate) mod pop;
mod pop_check;
mod pull;
pub(crate) mod pull_decision;
mod pull_filter;
mod read_replica;
mod receipts;
pub(crate) mod skips;
pub(crate) mod unread;

pub use assignment::{Strategy, to_pop, to_pull};
pub use group_facts::GroupFacts;
pub use lite_topics::{BOUND_TO, LiteClient};
pub use long_polling::LongPolling;
pub use new_groups::{begin_in_missing_topics, first_since_creation};
pub use offsets::{Commit, CommittedBy, query_offset, update_offset};
pub use pop::lite::{check_bound, subscribe_lite, wake_lite_pops};
pub use pop::peek::{count_waiting, notification, peek};
pub use pop::{PollResult, Polled, PopRequest, age};
pub use pop_check::check_set;
pub use pull::{NO_MEMORY, PullCause, PullRequest, Pulled, SMALL_READ, pull};
pub use pull_decision::PullOutcome;
pub use pull_filter::check_expression_type;
pub use receipts::{PoppedMessage, TimeChange};
pub use unread::UnreadMessages;
