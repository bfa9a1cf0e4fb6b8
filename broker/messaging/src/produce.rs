//! The operations that append messages for clients. Begin with `send`.

pub(crate) mod deduplication;
mod end_transaction;
mod limits;
mod recall;
pub(crate) mod send;
pub(crate) mod send_back;

pub use crate::quotas::rates::Attempt;
pub use deduplication::{deduplicates, expect_retry};
pub use end_transaction::{CommitOrRollback, TransactionEnd, end_transaction};
pub use recall::recall;
pub use send::{
    Accepted, Appended, Confirmation, Durability, Obstacle, PerSend, Prerequisite, SendOrigin, SendRequest, Stored,
    TopicTemplate, append, check_size,
};
pub use send_back::{FailedMessage, send_back};
