//! Answers that make up for the faults and habits of particular clients.

pub(super) mod ignored_error;
pub(crate) mod late_group;
pub(crate) mod refused_query;
pub(crate) mod waiting_pop;
