//! The folder of `baton dev`. A temporary one is deleted at the end, or after a kill by the next start.

use anyhow::Context;
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use tempfile::TempDir;

pub(super) const STORE: &str = "store";
const PREFIX: &str = "baton-dev-";
/// Only a temporary folder has this file, from the moment at which its process has locked the folder.
const MARK: &str = "temporary";

pub(super) enum Folder {
    Kept(PathBuf),
    Temporary { folder: TempDir, _lock: File },
}

impl Folder {
    pub fn open(kept: Option<&Path>) -> anyhow::Result<Folder> {
        if let Some(path) = kept {
            return Ok(Folder::Kept(std::path::absolute(path).context("--dir")?));
        }
        delete_abandoned();
        let made = tempfile::Builder::new().prefix(PREFIX).permissions(fs::Permissions::from_mode(0o700)).tempdir();
        let folder = made.context("cannot make a temporary folder; name another place in TMPDIR, or with --dir")?;
        let lock = File::open(folder.path())?;
        lock.lock()?;
        File::create(folder.path().join(MARK))?;
        Ok(Folder::Temporary { folder, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        match self {
            Folder::Kept(path) => path,
            Folder::Temporary { folder, .. } => folder.path(),
        }
    }
}

fn delete_abandoned() {
    let all = fs::read_dir(std::env::temp_dir()).into_iter().flatten().flatten();
    for entry in all.filter(|it| it.file_name().to_string_lossy().starts_with(PREFIX)) {
        let is_ours = entry.metadata().is_ok_and(|it| it.is_dir() && it.uid() == rustix::process::geteuid().as_raw());
        if is_ours && entry.path().join(MARK).exists() && File::open(entry.path()).is_ok_and(|it| it.try_lock().is_ok())
        {
            let _tried_again_next_time = fs::remove_dir_all(entry.path());
        }
    }
}
