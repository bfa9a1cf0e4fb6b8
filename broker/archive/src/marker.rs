//! An empty file that tells a set's archive from a mount point without its disk. A bucket needs none.

use crate::bucket::{ArchiveError, Bucket};
use bytes::Bytes;
use std::sync::Arc;

/// Each set has its own, so that a new set cannot make a bare mount point pass for the archive of another one.
#[derive(Clone)]
pub struct Marker {
    bucket: Arc<dyn Bucket>,
    name: Arc<str>,
}

impl Marker {
    pub fn new(bucket: Arc<dyn Bucket>, cluster: &str, broker_set: &str) -> Marker {
        Marker { bucket, name: format!("{cluster}.{broker_set}.archive").into() }
    }

    /// Only for a set that has no archive yet, or in a folder that evidently has it.
    pub async fn write(&self) -> Result<(), ArchiveError> {
        if self.bucket.path().is_some() { self.bucket.put(&self.name, Bytes::new()).await } else { Ok(()) }
    }

    pub(crate) async fn demand(&self) -> Result<(), ArchiveError> {
        let Some(path) = self.bucket.path() else { return Ok(()) };
        match self.bucket.get(&self.name).await {
            Err(ArchiveError::Missing(_)) => Err(ArchiveError::Unavailable(format!(
                "the folder is not this set's archive, because it lacks the file {}: mount its disk, or correct \
                 `tieredStoreFilePath`. To begin anew in this folder, create that file",
                path.join(object_store::path::Path::from(&*self.name).as_ref()).display()
            ))),
            read => read.map(drop),
        }
    }
}
