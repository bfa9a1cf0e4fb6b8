//! All that the archive needs of a store of objects. The simulation has its own.

use async_trait::async_trait;
use bytes::Bytes;
use proto::{Epoch, Offset};
use std::path::Path;

/// The parts of a name are separated by `/`.
#[async_trait]
pub trait Bucket: Send + Sync {
    /// The object is there whole or not at all. After an error it may still arrive.
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError>;

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError>;

    /// The first `most` names within `folder` that come after `after`, in order and without the folder.
    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError>;

    /// The folders directly within `folder`, in order.
    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError>;

    /// Succeeds if the object is missing.
    async fn delete(&self, name: &str) -> Result<(), ArchiveError>;

    /// Where the objects are, if they are files. A folder may lose its disk, and can only be listed whole.
    fn path(&self) -> Option<&Path> {
        None
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ArchiveError {
    #[error(
        "the bucket refuses these credentials: check `objectStoreAccessKey`, `objectStoreSecretKey`, \
         `objectStoreRegion`, the bucket's policy and this host's clock ({0})"
    )]
    Denied(String),
    #[error("there is no such bucket: create it, or correct `objectStoreBucket` ({0})")]
    NoBucket(String),
    /// The text names the cause.
    #[error("{0}")]
    Unavailable(String),
    #[error("the object {0} is missing")]
    Missing(String),
    #[error("the object {name} is damaged: {why}")]
    Damaged { name: String, why: String },
    #[error("the object {name} has format {format}, which only a later release of Baton reads")]
    NewerFormat { name: String, format: u8 },
    #[error("an object is missing in {folder}: none has the log from offset {from} on")]
    Gap { folder: String, from: Offset },
    #[error(
        "the history {0} is encrypted, and this broker has no shared secret: give it the set's `controllerAccessKey` \
         and `controllerSecretKey`, or see `If the secret is lost` in docs/BACKUP.md"
    )]
    NoSecret(String),
    #[error(
        "the history {0} is encrypted with another shared secret: give the one that its master had last as \
         `controllerSecretKey` or `controllerOtherSecretKey`, or see `If the secret is lost` in docs/BACKUP.md"
    )]
    OtherSecret(String),
    #[error(
        "the key of the object {0} is missing: bring back its history's folder `keys`, or see `If the secret is \
         lost` in docs/BACKUP.md"
    )]
    NoKey(String),
    /// Unlike that of another object, this damage cannot be passed over.
    #[error("the keys cannot be read: {0}. Bring that object back, or see `If the secret is lost` in docs/BACKUP.md")]
    DamagedKeys(String),
}

impl ArchiveError {
    pub(crate) fn later_master(epoch: Epoch) -> ArchiveError {
        ArchiveError::Unavailable(format!("a master of the later epoch {epoch} has written there"))
    }
}
