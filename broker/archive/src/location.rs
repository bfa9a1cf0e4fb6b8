//! Opens a folder or an S3 bucket, with the crate `object_store`.

use crate::bucket::{ArchiveError, Bucket};
use crate::http::Http;
use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt};
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Clone)]
pub enum Location {
    /// It has to exist, so that a disk that is not mounted is noticed.
    Folder(PathBuf),
    S3(S3Bucket),
}

/// The keys are always given, so no cloud's metadata address is asked for any.
#[derive(Clone)]
pub struct S3Bucket {
    /// `http://host:port` or `https://host:port`, without the bucket.
    pub endpoint: String,
    pub bucket: String,
    pub region: String,
    pub access_key: String,
    pub secret_key: String,
    /// Whether the bucket's name goes into the host's name instead of the path.
    pub is_virtual_hosted: bool,
    /// The certificates that the server's has to lead to. Empty for those of this system.
    pub trust_path: String,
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
        Ok(Arc::new(match self {
            Location::Folder(path) => {
                let why = "is no folder: create it, mount its disk, or correct `tieredStoreFilePath`";
                let folder = LocalFileSystem::new_with_prefix(path).ok().filter(|_| path.is_dir());
                let folder = folder.ok_or_else(|| ArchiveError::Unavailable(format!("{} {why}", path.display())))?;
                Objects { store: Box::new(folder.with_fsync(true)), lists_in_order: false }
            }
            Location::S3(s3) => Objects { store: s3.open()?, lists_in_order: true },
        }))
    }
}

impl S3Bucket {
    fn open(&self) -> Result<Box<dyn ObjectStore>, ArchiveError> {
        let is_encrypted = self.endpoint.starts_with("https://");
        let endpoint = match self.is_virtual_hosted {
            true => self.endpoint.replacen("://", &format!("://{}.", self.bucket), 1),
            false => self.endpoint.clone(),
        };
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_bucket_name(&self.bucket)
            .with_region(&self.region)
            .with_access_key_id(&self.access_key)
            .with_secret_access_key(&self.secret_key)
            .with_virtual_hosted_style_request(self.is_virtual_hosted)
            .with_allow_http(true)
            // TLS protects the bytes already.
            .with_unsigned_payload(is_encrypted)
            // Some services lack it.
            .with_disable_bulk_delete(true)
            // The caller tries again later, and says meanwhile what is wrong.
            .with_retry(RetryConfig { max_retries: 3, ..RetryConfig::default() })
            .with_http_connector(Http::new(is_encrypted.then_some(&self.trust_path))?);
        Ok(Box::new(builder.build().map_err(explained)?))
    }
}

struct Objects {
    store: Box<dyn ObjectStore>,
    lists_in_order: bool,
}

#[async_trait]
impl Bucket for Objects {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        self.store.put(&name.into(), content.into()).await.map(drop).map_err(explained)
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        match async { self.store.get(&name.into()).await?.bytes().await }.await {
            Err(object_store::Error::NotFound { .. }) => Err(ArchiveError::Missing(name.to_owned())),
            read => read.map_err(explained),
        }
    }

    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        let prefix = Path::from(folder);
        let objects = match after {
            "" => self.store.list(Some(&prefix)),
            _ => self.store.list_with_offset(Some(&prefix), &Path::from(format!("{folder}/{after}"))),
        };
        let objects = objects.take(if self.lists_in_order { most } else { usize::MAX });
        let mut names: Vec<String> =
            objects.map_ok(|object| last_part(&object.location)).try_collect().await.map_err(explained)?;
        names.sort_unstable();
        names.truncate(most);
        Ok(names)
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let listed = self.store.list_with_delimiter(Some(&folder.into())).await.map_err(explained)?;
        let mut names: Vec<String> = listed.common_prefixes.iter().map(last_part).collect();
        names.sort_unstable();
        Ok(names)
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        match self.store.delete(&name.into()).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => deleted.map_err(explained),
        }
    }
}

fn last_part(path: &Path) -> String {
    path.filename().unwrap_or_default().to_owned()
}

/// The errors of listings have the service's answer only as text.
fn explained(error: object_store::Error) -> ArchiveError {
    let text = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    let code =
        text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code.to_owned());
    let is_refused = ["401 Unauthorized", "403 Forbidden"].iter().any(|status| text.contains(status));
    match code {
        Some(code) if code == "NoSuchBucket" => ArchiveError::NoBucket(code),
        code if is_refused => ArchiveError::Denied(code.unwrap_or(text)),
        _ => ArchiveError::Unavailable(text),
    }
}
