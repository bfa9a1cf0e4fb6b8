//! The archive: a copy of a broker set's confirmed log and tables in a folder or an S3 bucket. Begin with `uploader`.
//!
//! ```text
//! <cluster>/<set>/<history>/log/<from>-<to>-<epoch>             a chunk: whole records of one epoch and one log file
//!                           settings/<epoch>-<number>-<time>    topics, groups and users
//!                           points/<…>-<time>-<log begin>       consumers' progress, and the log and settings for it
//!                           keys/<epoch>-<number>               the keys of all others, which the shared secret opens
//!                           packs/<pack>/<part>                 messages that have outlived their file of the log
//!                           news                                in a folder: the names of the newest objects
//! <cluster>.<set>.archive                                       in a folder: shows that its disk is mounted
//! ```
//! A *point* is written last, so each one can be restored. Nothing that a restore needs is ever changed, and nothing
//! needs a lock or a conditional put: confirmed bytes are the same on all replicas, so a replaced master that uploads
//! late writes the same bytes under the same name. A *history* belongs to one life of a set. A restored set begins a
//! new one, so it can never harm the set that it was copied from.
//!
//! - `names`, `plan` say what an object is called, which chunks make up a log, and what has expired. Pure.
//! - `envelope`, `data_key`, `secrets`, `users` compress, check and encrypt the objects. Pure.
//! - `keyring` reads the keys, and `key_keeper` writes them anew when the master or the secret changes. `plain_part`
//!   says which objects are older than the keys.
//! - `history` reads and writes them, through a [`Bucket`]. `location` opens a `folder`, or a bucket of `s3`, whose
//!   requests `http` carries. `marker` notices a folder that is not mounted.
//! - `uploader` adds to a history, `upkeep` expires and verifies it, and `follower` finds what is new in it.
//! - `shelf` has the packs of a history, or of a replica without an archive.
//!
//! This crate does not look into the tables. The broker encodes them, and makes a store of them again.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the simulation does not run these tests")
)]

mod bucket;
mod data_key;
mod envelope;
mod folder;
mod follower;
mod history;
mod http;
mod key_keeper;
mod keyring;
mod location;
mod marker;
mod names;
mod plain_part;
mod plan;
mod s3;
mod secrets;
mod shelf;
mod upkeep;
mod uploader;
mod users;

pub use bucket::{ArchiveError, Bucket};
pub use follower::Follower;
pub use history::{History, Point, Settings};
pub use location::Location;
pub use marker::Marker;
pub use names::{ChunkName, PointName};
pub use plan::Piece;
pub use s3::S3Bucket;
pub use secrets::Secrets;
pub use shelf::Shelf;
pub use uploader::{Log, Records, Snapshot, Uploader};
pub use users::StoredUsers;

#[cfg(test)]
mod tests;
