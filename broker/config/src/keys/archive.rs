//! The keys of the archive, as far as they depend on each other.

use super::{Config, ConfigProblem};
use serde::{Deserialize, Serialize};

/// RocketMQ's levels say when consumers read from its tiered store. Baton's consumers never read the archive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum TieredStorageLevel {
    Disable,
    NotInDisk,
    NotInMem,
    Force,
}

impl Config {
    pub fn has_archive(&self) -> bool {
        self.tiered_storage_level != TieredStorageLevel::Disable
    }

    /// Fails unless the keys name one folder, or one bucket with its credentials.
    pub fn check_archive_location(&self) -> Result<(), ConfigProblem> {
        let problem = |text: String| Err(ConfigProblem::Archive(text));
        let endpoint = self.object_store_endpoint.trim_end_matches('/');
        let host = endpoint.strip_prefix("http://").or(endpoint.strip_prefix("https://")).unwrap_or_default();
        let is_plain = |text: &str, others: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c));
        let of_bucket = [
            ("objectStoreBucket", &self.object_store_bucket),
            ("objectStoreRegion", &self.object_store_region),
            ("objectStoreAccessKey", &self.object_store_access_key),
            ("objectStoreSecretKey", &self.object_store_secret_key),
        ];
        let unusable =
            of_bucket.iter().find(|(_, value)| value.is_empty() || !value.bytes().all(|c| c.is_ascii_graphic()));
        match (self.tiered_store_file_path.is_empty(), endpoint.is_empty(), unusable) {
            (true, true, _) => {
                problem("name its place with `tieredStoreFilePath`, or with `objectStoreEndpoint`".into())
            }
            (false, false, _) => problem("`tieredStoreFilePath` and `objectStoreEndpoint` exclude each other".into()),
            (false, true, _) => Ok(()),
            // The value is not shown, because it may have a password.
            _ if host.is_empty() || !is_plain(host, ".-_:[]") => {
                problem("`objectStoreEndpoint`: want https://host or http://host:port, without the bucket".into())
            }
            (_, _, Some((key, _))) => {
                problem(format!("`{key}` is missing, or has blanks or other letters than ASCII's"))
            }
            _ if !is_plain(&self.object_store_bucket, ".-_") => {
                problem("`objectStoreBucket`: want the bucket's name alone, without `s3://` or a folder".into())
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_archive(&self) -> Result<(), ConfigProblem> {
        match self.has_archive() {
            false => Ok(()),
            true if self.has_controllers() => self.check_archive_location(),
            true => Err(ConfigProblem::Archive("`tieredStorageLevel` needs controllers, or a DLedger group".into())),
        }
    }

    /// An operator who has named a place expects a backup.
    pub fn unused_archive(&self) -> Option<String> {
        let has_place = !self.tiered_store_file_path.is_empty() || !self.object_store_endpoint.is_empty();
        let remark = "the archive has a place, but nothing is written there without `tieredStorageLevel=NOT_IN_DISK`";
        (has_place && !self.has_archive()).then(|| remark.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistake_in_the_archives_place_names_its_key() {
        let bucket = || Config {
            object_store_endpoint: "https://s3.example:9000/".into(),
            object_store_bucket: "backup".into(),
            object_store_access_key: "key".into(),
            object_store_secret_key: "se/cr+et".into(),
            ..Config::default()
        };
        assert_eq!(bucket().check_archive_location(), Ok(()));
        let mistakes = [
            (Config::default(), "name its place"),
            (Config { tiered_store_file_path: "/backup".into(), ..bucket() }, "exclude each other"),
            (Config { object_store_endpoint: "s3.example".into(), ..bucket() }, "`objectStoreEndpoint`: want"),
            (Config { object_store_endpoint: "https://s3.example/backup".into(), ..bucket() }, "without the bucket"),
            (Config { object_store_bucket: "s3://backup".into(), ..bucket() }, "`objectStoreBucket`: want"),
            (Config { object_store_secret_key: String::new(), ..bucket() }, "`objectStoreSecretKey` is missing"),
        ];
        for (config, words) in mistakes {
            let problem = config.check_archive_location().unwrap_err().to_string();
            assert!(problem.contains(words), "{problem}");
        }
    }
}
