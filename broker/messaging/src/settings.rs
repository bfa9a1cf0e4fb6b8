//! The operations on topics, groups and users, whose tables the crate `catalog` owns. Begin with `change`.

mod change;
pub(crate) mod declaration;
pub(crate) mod deletions;
mod holds;
mod lite_expiry;
pub(crate) mod on_demand;
mod undeletions;
mod unread;

pub use declaration::Declaring;
pub use deletions::{DeletionError, delete_topic, finish_deletions, forget_deleted};
pub use lite_expiry::LiteExpiry;
pub use on_demand::{check_group_name, existing_group, may_create};
pub use undeletions::{Deletion, finish_undeletions, kept_for_undeletion, undelete_topic};
pub use unread::{check_order_stays, check_queues_stay_read};
