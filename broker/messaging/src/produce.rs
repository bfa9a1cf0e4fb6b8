//! The operations that append messages for clients. Begin with `send`.

pub(crate) mod deduplication;
mod end_transaction;
mod recall;
pub(crate) mod send;
pub(crate) mod send_back;

pub use deduplication::deduplicates;
pub use end_transaction::{CommitOrRollback, TransactionEnd, end_transaction};
pub use recall::recall;
pub use send::{
    Accepted, Durability, PipelinedSends, SendOrigin, SendRequest, Sent, TopicTemplate, admit, check_size, send,
};
pub use send_back::{FailedMessage, send_back};
