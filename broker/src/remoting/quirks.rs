//! Answers that make up for the faults and habits of particular clients.

pub(super) mod ignored_error;
pub(super) mod refused_query;
pub(super) mod waiting_pop;
