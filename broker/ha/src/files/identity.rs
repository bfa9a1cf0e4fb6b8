//! `brokerIdentity`, the file with this replica's id, in RocketMQ's format. The diagram shows how a replica gets its id
//! from the controllers.
//!
//! ```text
//! ask 1012 ─▶ next id ─▶ write temp file ─▶ apply 1013 ─▶ granted ─▶ write identity file, remove temp file
//!                             ▲                   │ 2014: taken ─▶ remove temp file, ask again
//!                             └── crash or time-out: the same 1013 again, with the same check code
//! ```
//! Only the answer "taken" discards the temporary file. After a lost answer the replica applies again with the same
//! check code, and the controllers find the id granted. RocketMQ's broker uses up an id in that case.

use crate::HaError;
use crate::files::durable_file;
use proto::BrokerId;
use std::path::{Path, PathBuf};

/// The advice for a file that holds no identity.
const RESTORE_OR_COPY: &str = "follow `The identity is damaged or missing` in docs/RECOVERY.md";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Identity {
    /// Neither file exists. The replica asks for the next id.
    Unknown,
    /// Only the temporary file exists. The replica applies for this id with this check code.
    Applying {
        id: BrokerId,
        check_code: String,
    },
    Known(BrokerId),
}

pub(crate) struct IdentityFile {
    path: PathBuf,
    temp: PathBuf,
    cluster: String,
    broker_set: String,
}

impl IdentityFile {
    pub(crate) fn new(path: PathBuf, cluster: &str, broker_set: &str) -> IdentityFile {
        let mut temp = path.clone().into_os_string();
        temp.push("-temp");
        IdentityFile { path, temp: temp.into(), cluster: cluster.to_owned(), broker_set: broker_set.to_owned() }
    }

    pub(crate) fn load(&self) -> Result<Identity, HaError> {
        let unreadable = |why| durable_file::failed(&self.path, &format!("{why}; {RESTORE_OR_COPY}"));
        if let Some(text) = durable_file::read_text(&self.path).map_err(unreadable)? {
            return self.parse_identity(&text).map(Identity::Known);
        }
        let text = durable_file::read_text(&self.temp).map_err(|why| durable_file::failed(&self.temp, &why))?;
        // The controllers may have refused the application for its names, which an operator has corrected since.
        let names = format!("{}#{}#", self.cluster, self.broker_set);
        let Some(text) = text.filter(|it| it.starts_with(&names)) else { return Ok(Identity::Unknown) };
        let (id, check_code) = self.parse(&self.temp, &text, 4)?;
        Ok(Identity::Applying { id, check_code })
    }

    pub(crate) fn apply_for(&self, id: BrokerId, check_code: &str) -> Result<Identity, HaError> {
        let text = format!("{}#{}#{id}#{check_code}", self.cluster, self.broker_set);
        durable_file::replace(&self.temp, text.as_bytes())?;
        Ok(Identity::Applying { id, check_code: check_code.to_owned() })
    }

    pub(crate) fn taken(&self) -> Result<Identity, HaError> {
        durable_file::remove(&self.temp)?;
        Ok(Identity::Unknown)
    }

    pub(crate) fn granted(&self, id: BrokerId) -> Result<Identity, HaError> {
        durable_file::replace(&self.path, format!("{}#{}#{id}", self.cluster, self.broker_set).as_bytes())?;
        durable_file::remove(&self.temp)?;
        Ok(Identity::Known(id))
    }

    /// Parses the text of the identity file.
    pub(crate) fn parse_identity(&self, text: &str) -> Result<BrokerId, HaError> {
        self.parse(&self.path, text, 3).map(|fields| fields.0)
    }

    /// Parses `cluster#set#id`, which `#check code` follows in the temporary file. Fails if the names differ from the
    /// configured ones, because the directory then belongs to another broker.
    fn parse(&self, path: &Path, text: &str, parts: usize) -> Result<(BrokerId, String), HaError> {
        let fields: Vec<&str> = text.trim_end_matches(['\r', '\n']).splitn(parts, '#').collect();
        let id = fields.get(2).and_then(|it| it.parse().ok()).filter(|id| *id >= BrokerId::FIRST);
        let (Some(id), true) = (id, fields.len() == parts) else {
            return Err(HaError::Identity(format!(
                "{}: `{}` is no identity (want cluster#brokerName#id with an id from 1); {RESTORE_OR_COPY}",
                path.display(),
                text.trim_end()
            )));
        };
        if fields[0] != self.cluster || fields[1] != self.broker_set {
            return Err(HaError::Identity(format!(
                "{} belongs to replica {id} of {}/{}, the configuration says brokerClusterName={}, brokerName={}; \
                 correct the names, or point storePathRootDir at this broker's own directory. To join another set, \
                 start with an empty one",
                path.display(),
                fields[0],
                fields[1],
                self.cluster,
                self.broker_set
            )));
        }
        Ok((id, fields.get(3).copied().unwrap_or_default().to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files() -> (tempfile::TempDir, IdentityFile) {
        let folder = tempfile::tempdir().unwrap();
        let file = IdentityFile::new(folder.path().join("brokerIdentity"), "c", "broker-a");
        (folder, file)
    }

    #[test]
    fn each_step_is_found_again_after_a_crash() {
        let (folder, file) = files();
        assert_eq!(file.load().unwrap(), Identity::Unknown);
        file.apply_for(BrokerId(2), "10.0.0.1:10911;17").unwrap();
        assert_eq!(
            std::fs::read_to_string(folder.path().join("brokerIdentity-temp")).unwrap(),
            "c#broker-a#2#10.0.0.1:10911;17"
        );
        assert_eq!(
            file.load().unwrap(),
            Identity::Applying { id: BrokerId(2), check_code: "10.0.0.1:10911;17".to_owned() }
        );
        file.taken().unwrap();
        assert_eq!(file.load().unwrap(), Identity::Unknown);
        file.apply_for(BrokerId(3), "x;1").unwrap();
        file.granted(BrokerId(3)).unwrap();
        assert_eq!(std::fs::read_to_string(folder.path().join("brokerIdentity")).unwrap(), "c#broker-a#3");
        assert!(!folder.path().join("brokerIdentity-temp").exists());
        assert_eq!(file.load().unwrap(), Identity::Known(BrokerId(3)));
    }

    #[test]
    fn a_crash_between_the_identity_file_and_the_removal_of_the_temp_file_keeps_the_id() {
        let (folder, file) = files();
        file.apply_for(BrokerId(3), "x;1").unwrap();
        std::fs::write(folder.path().join("brokerIdentity"), "c#broker-a#3").unwrap();
        assert_eq!(file.load().unwrap(), Identity::Known(BrokerId(3)));
    }

    #[test]
    fn the_directory_of_another_broker_is_refused_by_name() {
        let (folder, file) = files();
        std::fs::write(folder.path().join("brokerIdentity-temp"), "c#broker-b#1#x;1").unwrap();
        assert_eq!(file.load().unwrap(), Identity::Unknown, "it has only applied");
        std::fs::write(folder.path().join("brokerIdentity"), "c#broker-b#1\n").unwrap();
        let err = file.load().unwrap_err().to_string();
        assert!(err.contains("replica 1 of c/broker-b") && err.contains("brokerName=broker-a"), "{err}");
        std::fs::write(folder.path().join("brokerIdentity"), "c#broker-a#0").unwrap();
        assert!(file.load().unwrap_err().to_string().contains("is no identity"));
    }
}
