//! Topics, groups, users, consumer offsets and the progress of deliveries. Begin with [`settings`], then [`metadata`],
//! which keeps the tables on disk.
//!
//! The tables are pure. [`Settings`] (topics and groups) changes only by [`Change`]s, and a change waits until the
//! slaves have it (S13). [`OffsetTable`] reaches the slaves in batches.

pub mod attributes;
pub mod change;
pub mod delays;
pub mod deletions;
pub mod delta;
pub mod groups;
pub mod lite_expiry;
pub mod metadata;
pub mod offsets;
pub mod on_demand;
pub mod owner;
pub(crate) mod replica_versions;
pub(crate) mod resets;
pub mod settings;
pub mod topics;

pub use groups::GroupTable;
pub use offsets::OffsetTable;
pub use owner::OwnedSettings;
pub use replica_versions::ReplicaVersions;
pub use settings::{Change, Settings, Stamp};
