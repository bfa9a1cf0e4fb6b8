//! A bucket of an S3 service as a [`Bucket`], with the crate `object_store`.

use crate::bucket::{ArchiveError, Bucket};
use crate::http::Http;
use async_trait::async_trait;
use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// The most names that S3 gives in one answer.
const PAGE: usize = 1000;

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

pub(crate) struct S3 {
    plain: AmazonS3,
    /// A bucket with Object Lock refuses a put without a checksum, and some services refuse one with it.
    with_checksums: AmazonS3,
    demands_checksums: AtomicBool,
}

impl S3 {
    pub(crate) fn open(bucket: &S3Bucket) -> Result<S3, ArchiveError> {
        let is_encrypted = bucket.endpoint.starts_with("https://");
        let endpoint = match bucket.is_virtual_hosted {
            true => bucket.endpoint.replacen("://", &format!("://{}.", bucket.bucket), 1),
            false => bucket.endpoint.clone(),
        };
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint)
            .with_bucket_name(&bucket.bucket)
            .with_region(&bucket.region)
            .with_access_key_id(&bucket.access_key)
            .with_secret_access_key(&bucket.secret_key)
            .with_virtual_hosted_style_request(bucket.is_virtual_hosted)
            .with_allow_http(true)
            // TLS protects the bytes already.
            .with_unsigned_payload(is_encrypted)
            // Some services lack it.
            .with_disable_bulk_delete(true)
            // The caller tries again later, and says meanwhile what is wrong.
            .with_retry(RetryConfig { max_retries: 3, ..RetryConfig::default() })
            .with_http_connector(Http::new(is_encrypted.then_some(&bucket.trust_path))?);
        Ok(S3 {
            plain: builder.clone().build().map_err(explained)?,
            with_checksums: builder.with_checksum_algorithm(Checksum::SHA256).build().map_err(explained)?,
            demands_checksums: AtomicBool::new(false),
        })
    }
}

#[async_trait]
impl Bucket for S3 {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        let name = Path::from(name);
        if !self.demands_checksums.load(Relaxed) {
            match self.plain.put(&name, content.clone().into()).await {
                Err(error) if asks_for_checksum(&error) => self.demands_checksums.store(true, Relaxed),
                put => return put.map(drop).map_err(explained),
            }
        }
        self.with_checksums.put(&name, content.into()).await.map(drop).map_err(explained)
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        match async { self.plain.get(&name.into()).await?.bytes().await }.await {
            Err(object_store::Error::NotFound { .. }) => Err(ArchiveError::Missing(name.to_owned())),
            read => read.map_err(explained),
        }
    }

    /// Some services cut a listing without giving a token for the rest. So only a page with nothing new ends it.
    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        let prefix = format!("{}/", Path::from(folder));
        let mut names: Vec<String> = Vec::new();
        let mut page_token = None;
        while names.len() < most {
            let last = names.last().map_or(after, String::as_str).to_owned();
            let options = PaginatedListOptions {
                offset: (page_token.is_none() && !last.is_empty()).then(|| format!("{prefix}{last}")),
                max_keys: Some(PAGE.min(most)),
                page_token,
                ..PaginatedListOptions::default()
            };
            let page = self.plain.list_paginated(Some(&prefix), options).await.map_err(explained)?;
            let (objects, known) = (page.result.objects, names.len());
            let listed = objects.iter().filter_map(|object| object.location.as_ref().strip_prefix(&prefix));
            names.extend(listed.filter(|name| **name > *last).map(str::to_owned));
            names[known..].sort_unstable();
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() && names.len() == known {
                if objects.len() < PAGE {
                    break;
                }
                return Err(ArchiveError::Unavailable(format!(
                    "the service lists only the first {PAGE} objects of {prefix}, because it gives no continuation \
                     token and ignores `start-after`: choose another `objectStoreEndpoint`"
                )));
            }
        }
        names.truncate(most);
        Ok(names)
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let listed = self.plain.list_with_delimiter(Some(&folder.into())).await.map_err(explained)?;
        let mut names: Vec<_> = listed.common_prefixes.iter().filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        match self.plain.delete(&name.into()).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => deleted.map_err(explained),
        }
    }
}

/// The services have different codes for it, but all name this header.
fn asks_for_checksum(error: &object_store::Error) -> bool {
    error.to_string().to_ascii_lowercase().contains("content-md5")
}

/// The errors of listings have the service's answer only as text.
fn explained(error: object_store::Error) -> ArchiveError {
    let text = error.to_string().split_whitespace().collect::<Vec<_>>().join(" ");
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
    let is_refused = ["401 Unauthorized", "403 Forbidden"].iter().any(|status| text.contains(status));
    let advice = match code {
        Some(code @ "NoSuchBucket") => return ArchiveError::NoBucket(code.to_owned()),
        // Tencent's COS, and Alibaba's OSS.
        Some("PathStyleDomainForbidden" | "SecondLevelDomainForbidden") => {
            "the service wants the bucket's name in the host's name: set `objectStoreVirtualHosted=true`"
        }
        Some("InvalidObjectState") => {
            "an object is in cold storage: bring the archive's objects back, and remove the rule that moves them"
        }
        _ if is_refused => return ArchiveError::Denied(code.unwrap_or(&text).to_owned()),
        _ if text.contains("CaUsedAsEndEntity") => {
            "the service's certificate is that of an authority: give the service one with \
             `basicConstraints=CA:FALSE`, and name that or its issuer as `objectStoreTrustCertPath`"
        }
        _ if text.contains("UnknownIssuer") => {
            "the issuer of the service's certificate is unknown: name its PEM file as `objectStoreTrustCertPath`"
        }
        _ => return ArchiveError::Unavailable(text),
    };
    ArchiveError::Unavailable(format!("{advice} ({})", code.unwrap_or(&text)))
}

#[cfg(test)]
mod tests;
