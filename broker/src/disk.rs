//! Looks after the store's folder: whose it is, which format it has, whether it is intact, and which files may go.

pub(crate) mod access_choice;
pub(crate) mod deleted_waiting;
pub(crate) mod dledger_store;
pub(crate) mod provenance;
pub(crate) mod retention;
pub(crate) mod scrubber;
pub(crate) mod store_format;
pub(crate) mod unsupported_topics;
