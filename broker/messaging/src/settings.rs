//! The operations on topics, groups and users, whose tables the crate `catalog` owns. Begin with `change`.

mod change;
pub mod deletions;
pub mod lite_expiry;
pub mod on_demand;
mod system;
