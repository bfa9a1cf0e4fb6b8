//! The folders into which a set is restored. They have to be empty, and are empty again if the archive is
//! unusable.
//!
//! The file `restored` marks a store on which no broker has run yet. Only such a store is continued by a later restore,
//! and no broker starts on it before it is complete.

use anyhow::{Context, bail, ensure};
use catalog::json_file;
use config::Config;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const MARK: &str = "restored";

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mark {
    pub history: String,
    /// Only a restore up to the same time goes on.
    pub until_ms: Option<i64>,
    pub is_complete: bool,
}

impl Mark {
    pub fn read(root: &Path) -> Option<Mark> {
        serde_json::from_slice(&std::fs::read(root.join(MARK)).ok()?).ok()
    }

    pub fn write(&self, root: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(root).with_context(|| format!("{}: cannot create", root.display()))?;
        Ok(json_file::write(&root.join(MARK), &serde_json::to_vec(self)?)?)
    }
}

/// Call this when a broker has the store's lock. Fails if a restore was interrupted.
pub fn take_over(root: &Path) -> anyhow::Result<()> {
    let Some(mark) = Mark::read(root) else { return Ok(()) };
    ensure!(mark.is_complete, "{}: the restore of this store was interrupted: run it again", root.display());
    node::atomic_file::remove(&root.join(MARK)).with_context(|| format!("{}: cannot remove", root.join(MARK).display()))
}

/// Places that had no files.
pub(super) struct EmptyTarget {
    places: Vec<PathBuf>,
    /// The folders that were there, such as mount points.
    folders: BTreeSet<PathBuf>,
}

impl EmptyTarget {
    pub fn check(config: &Config) -> anyhow::Result<EmptyTarget> {
        let replica = config.ha(config.listen_port)?;
        let places = vec![
            config.root(),
            config.store().commit_log,
            replica.epoch_file,
            replica.promise_file,
            replica.identity_file,
        ];
        let mut folders = BTreeSet::new();
        places.iter().try_for_each(|place| add_folders(place, &mut folders))?;
        Ok(EmptyTarget { places, folders })
    }

    /// Removes all that was made since the check.
    pub fn clear(&self) {
        let within = self.folders.iter().filter(|folder| !is_lost_and_found(folder));
        let entries = within.flat_map(std::fs::read_dir).flatten().flatten().map(|entry| entry.path());
        for path in entries.chain(self.places.iter().cloned()).filter(|path| !self.folders.contains(path)) {
            // The next restore names what is left.
            let _removed = if path.is_dir() { std::fs::remove_dir_all(&path) } else { std::fs::remove_file(&path) };
        }
    }
}

/// Fails if there is a file at or below `path`.
fn add_folders(path: &Path, folders: &mut BTreeSet<PathBuf>) -> anyhow::Result<()> {
    if !path.exists() {
        return Ok(());
    }
    if !path.is_dir() {
        bail!(
            "the store is not empty: it has {}. Move the old store away, or choose another `storePathRootDir`",
            path.display()
        );
    }
    folders.insert(path.to_owned());
    if is_lost_and_found(path) {
        return Ok(());
    }
    let mut entries = std::fs::read_dir(path).with_context(|| format!("{}: cannot read", path.display()))?;
    entries.try_for_each(|entry| add_folders(&entry?.path(), folders))
}

fn is_lost_and_found(path: &Path) -> bool {
    path.ends_with(store::LOST_AND_FOUND)
}
