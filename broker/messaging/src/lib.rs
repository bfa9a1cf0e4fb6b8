//! Puts a broker's features together, and has what spans several of them. Begin with [`Broker`].
//!
//! It knows no protocol. A front end decodes requests, calls the features' operations, and encodes the results.
//!
//! - `promotion` begins and ends masterships, and lets each go on where the last one has stopped (S13).
//! - `tasks` lists what runs without a request.
//! - `deletions`, `undeletions` and `lite_expiry` delete topics in log, packs and each feature, and bring them back.
//! - `retry_transfer` brings retries to a group that has changed between pulls and pops.
//! - `unread` finds what retention has to keep, and `packs` lists the messages that have outlived their file.
//! - `trace` tells what has become of a message.

#![warn(unreachable_pub)]

mod broker;
mod deletions;
mod lite_expiry;
pub mod packs;
mod promotion;
mod retry_transfer;
mod tasks;
pub mod trace;
mod undeletions;
mod unread;

pub use broker::{Archiving, Broker};
pub use deletions::{DeletionError, delete_topic, finish_deletions, forget_deleted};
pub use lite_expiry::LiteExpiry;
pub use undeletions::{finish_undeletions, kept_for_undeletion, undelete_topic};
pub use unread::UnreadMessages;

/// A limit that is too high for a test to reach, with a smaller value for tests.
type Limit<T> = catalog::Limit<T, { cfg!(test) }>;
