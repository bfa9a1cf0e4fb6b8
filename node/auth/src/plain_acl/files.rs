//! Finds and reads the files of access control 1.0, and sees when they change.

use super::edit::Edit;
use super::text::{Mistake, PlainFile, mistake, read, write};
use super::{PlainAcl, migration};
use crate::directory::Change;
use proto::body::{DataVersion, PlainAclConfig};
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Folders inside folders, at most.
const DEPTH: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlainAclError {
    #[error("{path}{line}: {why}", line = line.map_or_else(String::new, |it| format!(":{it}")))]
    Wrong { path: String, line: Option<u64>, why: String },
    #[error(
        "{0} is missing, and there is no other .yml file in the folder `acl` beside it: write the accounts that may \
         use this broker into it"
    )]
    Missing(String),
}

/// When a file or its permissions were changed (seconds and nanoseconds), and its size. `None` if it cannot be read.
type Stamp = (PathBuf, Option<(i64, i64, u64)>);

/// `plain_acl.yml` in a folder, and every `.yml` and `.yaml` file below its folder `acl`.
pub struct PlainAclFiles {
    folder: PathBuf,
    seen: Vec<Stamp>,
}

impl PlainAclFiles {
    /// Fails if a file cannot be read or has a mistake.
    pub fn open(folder: &Path) -> Result<(PlainAclFiles, PlainAcl), PlainAclError> {
        let mut files = PlainAclFiles { folder: folder.to_owned(), seen: Vec::new() };
        let acl = files.reload()?;
        Ok((files, acl))
    }

    /// The users that the accounts become with access control 2.0; none if there are no files. Fails if a file cannot
    /// be read or has a mistake.
    pub fn migrated(folder: &Path) -> Result<Vec<Change>, PlainAclError> {
        let files = match (PlainAclFiles { folder: folder.to_owned(), seen: Vec::new() }).read() {
            Err(PlainAclError::Missing(_)) => return Ok(Vec::new()),
            files => files?,
        };
        let (mut checked, mut config) = (PlainAcl::default(), PlainAclConfig::default());
        for (path, file) in &files {
            file.add_to(&mut checked).map_err(|it| wrong(path, it))?;
            file.add_to_config(&mut config);
        }
        Ok(config.plain_access_configs.iter().map(migration::user).collect())
    }

    /// Reads the files again if one has changed since the last call. `None` if none has.
    pub fn reload_changed(&mut self) -> Option<Result<PlainAcl, PlainAclError>> {
        (self.stamps() != self.seen).then(|| self.reload())
    }

    fn reload(&mut self) -> Result<PlainAcl, PlainAclError> {
        // A change while the files are read is then seen the next time.
        self.seen = self.stamps();
        self.joined(&self.read()?)
    }

    /// What the files say together. Fails if nobody could pass: a tool may just be writing the file.
    fn joined(&self, files: &[(PathBuf, PlainFile)]) -> Result<PlainAcl, PlainAclError> {
        let mut acl = PlainAcl { ignored: ignored(files), ..PlainAcl::default() };
        for (path, file) in files {
            file.add_to(&mut acl).map_err(|it| wrong(path, it))?;
        }
        if acl.accounts.is_empty() && acl.open_to.is_empty() {
            let why = "it has neither `accounts` nor `globalWhiteRemoteAddresses`, so nobody could use this broker";
            return Err(wrong(&self.main(), Mistake { line: None, why: why.to_owned() }));
        }
        Ok(acl)
    }

    /// The file that an edit changes, and its new text. Fails if any of the files has a mistake, because the change
    /// would then not be in force.
    pub fn edited(&self, edit: &Edit, now_ms: i64) -> Result<(PathBuf, String), PlainAclError> {
        let mut files = self.read()?;
        let main = self.main();
        if !files.iter().any(|it| it.0 == main) {
            files.push((main.clone(), PlainFile::default()));
        }
        let at = edit.file_index(&files, &main).ok_or_else(|| wrong(&main, edit.no_file()))?;
        edit.apply(&mut files[at].1, now_ms);
        if let (Edit::DeleteAccount(key), Some(second)) = (edit, edit.file_index(&files, &main)) {
            let why =
                format!("nothing was deleted, because a second accessKey={key} here would count: remove it first");
            return Err(wrong(&files[second].0, Mistake { line: None, why }));
        }
        self.joined(&files)?;
        let (path, file) = files.swap_remove(at);
        let text = write(&file).map_err(|why| wrong(&path, Mistake { line: None, why }))?;
        Ok((path, text))
    }

    /// The version of each file.
    pub fn versions(&self) -> Result<Vec<(PathBuf, DataVersion)>, PlainAclError> {
        let version = |file: &PlainFile| {
            let it = file.data_version.iter().flatten().next().copied().unwrap_or_default();
            DataVersion { counter: it.counter, state_version: it.state_version, timestamp: it.timestamp }
        };
        Ok(self.read()?.into_iter().map(|(path, file)| (path, version(&file))).collect())
    }

    /// All accounts with their secrets, for administrators.
    pub fn config(&self) -> Result<PlainAclConfig, PlainAclError> {
        let mut config = PlainAclConfig::default();
        self.read()?.iter().for_each(|(_, file)| file.add_to_config(&mut config));
        Ok(config)
    }

    pub fn main(&self) -> PathBuf {
        self.folder.join("plain_acl.yml")
    }

    /// All files, in the order in which they count.
    pub(super) fn read(&self) -> Result<Vec<(PathBuf, PlainFile)>, PlainAclError> {
        let paths = self.paths();
        if paths.is_empty() {
            return Err(PlainAclError::Missing(self.main().display().to_string()));
        }
        let one = |path: PathBuf| {
            let yaml = node::text_file::read(&path).map_err(|it| Mistake { line: None, why: it.to_string() });
            let file = yaml.and_then(|it| read(&it)).map_err(|it| wrong(&path, it))?;
            Ok((path, file))
        };
        paths.into_iter().map(one).collect()
    }

    fn paths(&self) -> Vec<PathBuf> {
        let mut paths = Vec::new();
        // A folder that is missing has no files. One that cannot be read is as good as empty: fewer accounts may pass.
        let _unreadable = find(&self.folder.join("acl"), DEPTH, &mut paths);
        paths.sort();
        paths.extend(Some(self.main()).filter(|it| it.exists()));
        paths
    }

    fn stamps(&self) -> Vec<Stamp> {
        let stamp = |path: PathBuf| {
            let seen = fs::metadata(&path).ok();
            (path, seen.map(|it| (it.ctime(), it.ctime_nsec(), it.len())))
        };
        self.paths().into_iter().map(stamp).collect()
    }
}

/// Finds unknown keys, and the accounts whose access key an earlier account has.
fn ignored(files: &[(PathBuf, PlainFile)]) -> Vec<PlainAclError> {
    let (mut first, mut ignored) = (BTreeMap::<&str, &Path>::new(), Vec::new());
    for (path, file) in files {
        ignored.extend(file.unknown.iter().map(|it| wrong(path, it.ignored())));
        for key in file.accounts.iter().flatten().filter_map(|it| it.access_key.as_ref()) {
            match first.get(key.value.as_str()) {
                Some(earlier) => {
                    let why = format!("accessKey {} is ignored: it is in {} already", key.value, earlier.display());
                    ignored.push(wrong(path, mistake(key, why)));
                }
                None => _ = first.insert(&key.value, path),
            }
        }
    }
    ignored
}

fn wrong(path: &Path, mistake: Mistake) -> PlainAclError {
    PlainAclError::Wrong { path: path.display().to_string(), line: mistake.line, why: mistake.why }
}

fn find(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        match path.extension().and_then(|it| it.to_str()) {
            // Kubernetes mounts the files of a ConfigMap in such folders, and links to them.
            _ if path.file_name().is_some_and(|it| it.as_encoded_bytes().starts_with(b"..")) => {}
            _ if path.is_dir() && depth > 0 => find(&path, depth - 1, found)?,
            Some("yml" | "yaml") => found.push(path),
            _ => {}
        }
    }
    Ok(())
}
