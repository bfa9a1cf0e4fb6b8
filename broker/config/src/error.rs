//! Why an operation is refused. Each front end maps these to its own codes.

use catalog::{CatalogError, NotReplicated};
use ha::TooFewInSync;
use store::StoreError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    #[error(transparent)]
    NotReplicated(#[from] NotReplicated),
    /// Nothing was changed.
    #[error(transparent)]
    TooFew(#[from] TooFewInSync),
    #[error("the cluster's declaration cannot be changed now, because the controllers do not confirm it: {0}")]
    Controllers(String),
    #[error("the declaration of {0} would take more than {most} bytes", most = proto::body::DECLARATION_BATCH)]
    TooLarge(String),
    #[error("{0} is encrypted with another shared secret: give all sets of the cluster the same one")]
    OtherSecret(String),
    #[error("this cluster has no declaration, which needs Baton's controllers and format version 5")]
    NoDeclaration,
}

/// Texts are for the client. Tools match some of them, so they are RocketMQ's where it has one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationError {
    /// Another replica is, or is about to be, the master.
    NotMaster(String),
    /// Not now: the client should ask again, or ask another broker set.
    Unavailable(String),
    /// A limit is reached for the moment.
    Busy(String),
    /// A topic or a user is beyond the limit that an operator has set.
    OverLimit(String),
    Failed(String),
    Forbidden(String),
    PullForbidden(ForbiddenBy, String),
    InvalidArgument(String),
    IllegalMessage(String),
    IllegalOperation(String),
    /// With the topic's name.
    TopicMissing(String),
    TopicNotCreated(String),
    /// With the group's name.
    GroupMissing(String),
    GroupNotCreated(String),
    OffsetMissing,
    MessageMissing(String),
    SubscriptionMissing(String),
    SubscriptionOutdated(String),
    BadExpression(String),
    FilterMissing(String),
    TooManyLightQueues(String),
    TooManyLiteTopics(String),
    /// The topic's queues are changing, and the send's message group may be about to move.
    OtherLayout,
}

/// Whose setting forbids a pull. The numbers are those of RocketMQ's `ForbiddenType`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForbiddenBy {
    Broker = 1,
    Group = 2,
    Topic = 3,
    Broadcasting = 4,
}

pub fn topic_missing(topic: &str) -> OperationError {
    OperationError::TopicMissing(topic.to_owned())
}

pub fn group_missing(group: &str) -> OperationError {
    OperationError::GroupMissing(group.to_owned())
}

impl From<StoreError> for OperationError {
    fn from(error: StoreError) -> OperationError {
        OperationError::Failed(error.to_string())
    }
}

impl From<NotReplicated> for OperationError {
    fn from(error: NotReplicated) -> OperationError {
        ChangeError::from(error).into()
    }
}

impl From<ChangeError> for OperationError {
    fn from(error: ChangeError) -> OperationError {
        let why = error.to_string();
        match error {
            ChangeError::Catalog(CatalogError::NotMaster) | ChangeError::NotReplicated(NotReplicated::Deposed) => {
                OperationError::NotMaster(why)
            }
            ChangeError::Catalog(CatalogError::Stopped) => OperationError::Unavailable(why),
            ChangeError::Catalog(
                CatalogError::NotWritten(_) | CatalogError::BeingDeleted(_) | CatalogError::OtherVersion,
            )
            | ChangeError::NotReplicated(NotReplicated::ReplicaBehind(_) | NotReplicated::TooFew(_))
            | ChangeError::TooFew(_)
            | ChangeError::Controllers(_)
            | ChangeError::TooLarge(_)
            | ChangeError::OtherSecret(_)
            | ChangeError::NoDeclaration => OperationError::Failed(why),
        }
    }
}
