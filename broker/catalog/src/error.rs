//! Why a table was not changed, or why the change may not last.

use ha::TooFewInSync;
use proto::BrokerId;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    #[error("not the master; ask the master to change topics and groups")]
    NotMaster,
    #[error("{0}")]
    NotWritten(String),
    #[error("topic {0} is being deleted; it can be made anew when that is done")]
    BeingDeleted(String),
    #[error("the master's changes continue another version of the topics and groups than this replica has")]
    OtherVersion,
    #[error("the broker is shutting down")]
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReplicated {
    #[error("applied here, but replica {0} has not confirmed it; it may not survive a change of the master, try again")]
    ReplicaBehind(BrokerId),
    #[error("applied here, but {0}; it may not survive a change of the master, try again")]
    TooFew(TooFewInSync),
    #[error("this replica stopped being the master; whether its successor has the change is unknown")]
    Deposed,
}
