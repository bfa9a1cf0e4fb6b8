//! The operations on topics, groups and users, whose tables the crate `catalog` owns. Begin with `change`.

mod change;
pub(crate) mod deletions;
mod lite_expiry;
pub(crate) mod on_demand;
mod system;

pub use deletions::{DeletionError, delete_topic, finish_deletions, forget_deleted};
pub use lite_expiry::LiteExpiry;
pub use on_demand::{as_in_other_sets, existing_group, may_create, strictest};
