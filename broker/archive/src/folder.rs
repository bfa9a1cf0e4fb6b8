//! A folder as a [`Bucket`]. The folders that it creates within that are only for their owner.

use crate::bucket::{ArchiveError, Bucket};
use async_trait::async_trait;
use bytes::Bytes;
use object_store::ObjectStoreExt;
use object_store::local::LocalFileSystem;
use std::fs::{DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

const OWNER_ONLY: u32 = 0o700;
const OF_OTHERS: u32 = 0o007;

pub(crate) struct Folder {
    path: PathBuf,
    files: LocalFileSystem,
}

impl Folder {
    pub(crate) fn open(path: &Path) -> Result<Folder, ArchiveError> {
        let why = "is no folder: create it, mount its disk, or correct `tieredStoreFilePath`";
        let files = LocalFileSystem::new_with_prefix(path).ok().filter(|_| path.is_dir());
        let files = files.ok_or_else(|| failed(format!("{} {why}", path.display())))?;
        Ok(Folder { path: path.to_owned(), files: files.with_fsync(true) })
    }

    /// In order. The listing of `object_store` would ask for the size and the time of each file.
    async fn entries(&self, folder: &str, wants_folders: bool) -> Result<Vec<String>, ArchiveError> {
        let path = self.files.path_to_filesystem(&folder.into()).map_err(failed)?;
        let read = move || match names(&path, wants_folders) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.map_err(|error| failed(format!("{}: cannot list: {error}", path.display()))),
        };
        node::task::blocking(read).await.map_err(failed)?
    }

    /// `object_store` would create the folders of this object for everybody.
    async fn prepare(&self, name: &str) -> io::Result<()> {
        let file = self.files.path_to_filesystem(&name.into())?;
        let depth = name.matches('/').count();
        let prepare = move || {
            let folders: Vec<_> = file.ancestors().skip(1).take(depth).collect();
            folders.into_iter().rev().try_for_each(make_private)
        };
        node::task::blocking(prepare).await.map_err(io::Error::other)?
    }
}

/// A folder that is there keeps the rights of its group, which Kubernetes' `fsGroup` needs.
fn make_private(folder: &Path) -> io::Result<()> {
    let Ok(mode) = folder.metadata().map(|it| it.permissions().mode()) else {
        // Being recursive, this succeeds if another put comes first.
        DirBuilder::new().recursive(true).mode(OWNER_ONLY).create(folder)?;
        return node::atomic_file::sync_folder(folder);
    };
    if mode & OF_OTHERS != 0 {
        // Some shares have fixed rights, and must be written all the same.
        let _closed = std::fs::set_permissions(folder, Permissions::from_mode(mode & !OF_OTHERS));
    }
    Ok(())
}

fn names(folder: &Path, wants_folders: bool) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let is_wanted = !wants_folders || entry.path().is_dir();
        // A put that is under way, or was interrupted, has `#` in its name.
        names.extend(entry.file_name().into_string().ok().filter(|name| is_wanted && !name.contains('#')));
    }
    names.sort_unstable();
    Ok(names)
}

#[async_trait]
impl Bucket for Folder {
    async fn put(&self, name: &str, content: Bytes) -> Result<(), ArchiveError> {
        let unwritten = |why: String| failed(format!("{}: cannot write: {why}", self.path.join(name).display()));
        self.prepare(name).await.map_err(|error| unwritten(error.to_string()))?;
        self.files.put(&name.into(), content.into()).await.map(drop).map_err(|error| unwritten(error.to_string()))
    }

    async fn get(&self, name: &str) -> Result<Bytes, ArchiveError> {
        match async { self.files.get(&name.into()).await?.bytes().await }.await {
            Err(object_store::Error::NotFound { .. }) => Err(ArchiveError::Missing(name.to_owned())),
            read => read.map_err(failed),
        }
    }

    async fn list(&self, folder: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        Ok(self.entries(folder, false).await?.into_iter().filter(|name| name.as_str() > after).take(most).collect())
    }

    async fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        self.entries(folder, true).await
    }

    async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        match self.files.delete(&name.into()).await {
            Err(object_store::Error::NotFound { .. }) => Ok(()),
            deleted => deleted.map_err(failed),
        }
    }

    fn path(&self) -> Option<&Path> {
        Some(&self.path)
    }
}

fn failed(error: impl ToString) -> ArchiveError {
    ArchiveError::Unavailable(error.to_string())
}
