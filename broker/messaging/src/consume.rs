//! The operations of consumers, and what decides their answers. Begin with [`pull`] or [`pop`].

pub mod assignment;
mod commit;
pub mod lite_topics;
mod locks;
pub mod long_polling;
pub(crate) mod new_groups;
pub mod offsets;
mod page_cache;
pub mod pop;
pub mod pop_check;
pub mod pull;
pub mod pull_decision;
pub mod pull_filter;
mod read_replica;
pub mod receipts;
