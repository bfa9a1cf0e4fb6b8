//! Where an archive is.

use crate::bucket::{ArchiveError, Bucket};
use crate::folder::Folder;
use crate::s3::{S3, S3Bucket};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone)]
pub enum Location {
    /// It has to exist.
    Folder(PathBuf),
    S3(S3Bucket),
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Location::Folder(path) => write!(f, "{}", path.display()),
            Location::S3(s3) => write!(f, "{}/{}", s3.endpoint, s3.bucket),
        }
    }
}

impl Location {
    /// Sends no request yet.
    pub fn open(&self) -> Result<Arc<dyn Bucket>, ArchiveError> {
        Ok(match self {
            Location::Folder(path) => Arc::new(Folder::open(path)?),
            Location::S3(bucket) => Arc::new(S3::open(bucket)?),
        })
    }
}
