//! Reads and writes RocketMQ's JSON files under `<root>/config`. A write replaces the whole file atomically, and keeps
//! the previous content beside it as `.bak`. A file with a wrong [checksum](super::table_checksum) counts as damaged.

use super::table_checksum;
use node::atomic_file::{self, Readers};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("{path}: cannot {what}: {why}")]
    Io { path: String, what: &'static str, why: String },
    #[error(
        "{path}: {why}, and there is no readable backup beside it; follow `A table is damaged or missing` in \
         docs/RECOVERY.md"
    )]
    Unreadable { path: String, why: String },
    /// An account of access control 1.0 cannot become a user.
    #[error("`migrateAuthFromV1Enabled=true`: {0}")]
    Accounts(#[from] auth::PlainAclError),
}

/// Where a table was read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    #[default]
    File,
    /// The backup may lack the last change.
    Backup,
}

/// One file. [`JsonFile::load`] distinguishes a file that was never written from one that is lost.
#[derive(Clone, Debug)]
pub struct JsonFile {
    pub(super) path: PathBuf,
    pub(super) readers: Readers,
}

impl JsonFile {
    pub fn new(folder: &Path, name: &str) -> JsonFile {
        JsonFile { path: folder.join(name), readers: Readers::Umask }
    }

    /// A file with secrets, which no other user of the host can read.
    pub fn secret(folder: &Path, name: &str) -> JsonFile {
        JsonFile { readers: Readers::OwnerOnly, ..JsonFile::new(folder, name) }
    }

    /// Reads the file, or its `.bak` if the file is damaged or missing. `None` if neither was ever written. If neither
    /// can be read, this is an error, never an empty table.
    pub fn load<T: DeserializeOwned>(&self) -> Result<Option<(T, Source)>, FileError> {
        match (read(&self.path), read(&self.backup())) {
            (Read::Present(it), _) => Ok(Some((it, Source::File))),
            (Read::Forbidden(error), _) => Err(self.failed("read", error)),
            (_, Read::Forbidden(error)) => Err(failed(&self.backup(), "read", error)),
            (Read::Missing, Read::Missing) => Ok(None),
            (damaged, Read::Present(it)) => {
                let why = if let Read::Damaged(why) = damaged { why } else { "missing".to_owned() };
                tracing::warn!(path = %self.path.display(), why, "using the backup of a configuration file");
                Ok(Some((it, Source::Backup)))
            }
            (Read::Damaged(why), _) | (Read::Missing, Read::Damaged(why)) => {
                Err(FileError::Unreadable { path: self.path.display().to_string(), why })
            }
        }
    }

    /// Renames a damaged file and its backup, so that an operator can look at them. Returns the file's new name.
    pub fn put_aside(&self) -> Result<PathBuf, FileError> {
        let kept = self.path.with_extension("json.damaged");
        for (from, to) in
            [(self.backup(), self.path.with_extension("json.bak.damaged")), (self.path.clone(), kept.clone())]
        {
            match fs::rename(&from, to) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(self.failed("put aside", error)),
                _ => {}
            }
        }
        atomic_file::sync_folder(&self.path).map_err(|it| self.failed("sync the folder of", it))?;
        Ok(kept)
    }

    /// Replaces the file. The new content is durable when this returns.
    pub fn save(&self, value: &impl Serialize) -> Result<(), FileError> {
        let bytes = table_checksum::add(&proto::json::to_vec(value));
        atomic_file::replace_with_backup(&self.path, &bytes, self.readers).map_err(|it| self.failed("write", it))
    }

    /// Saves `value` if neither the file nor its backup exists.
    pub(crate) fn create(&self, value: &impl Serialize) -> Result<(), FileError> {
        if self.path.exists() || self.backup().exists() { Ok(()) } else { self.save(value) }
    }

    fn backup(&self) -> PathBuf {
        atomic_file::with_suffix(&self.path, ".bak")
    }

    fn failed(&self, what: &'static str, error: std::io::Error) -> FileError {
        failed(&self.path, what, error)
    }
}

/// A file of its own, durable when this returns.
pub fn write(path: &Path, bytes: &[u8]) -> Result<(), FileError> {
    atomic_file::replace(path, bytes, Readers::Umask).map_err(|it| failed(path, "write", it))
}

pub(crate) fn failed(path: &Path, what: &'static str, error: std::io::Error) -> FileError {
    FileError::Io { path: path.display().to_string(), what, why: error.to_string() }
}

enum Read<T> {
    Missing,
    Present(T),
    Damaged(String),
    /// The file may be intact: another user has started the broker before.
    Forbidden(std::io::Error),
}

fn read<T: DeserializeOwned>(path: &Path) -> Read<T> {
    match node::text_file::read_bytes(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Read::Missing,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Read::Forbidden(error),
        Err(error) => Read::Damaged(error.to_string()),
        Ok(bytes) if bytes.is_empty() => Read::Damaged("the file is empty".to_owned()),
        Ok(bytes) if table_checksum::is_wrong(&bytes) => Read::Damaged(table_checksum::WRONG.to_owned()),
        Ok(bytes) => match proto::json::from_slice(&bytes) {
            Ok(value) => Read::Present(value),
            Err(error) => Read::Damaged(error.to_string()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
    struct Table {
        a: i64,
    }

    fn table(a: i64) -> Table {
        Table { a }
    }

    #[test]
    fn no_changed_bit_gives_another_table() {
        let folder = tempfile::tempdir().expect("temp dir");
        let file = JsonFile::new(folder.path(), "t.json");
        file.save(&table(5)).expect("saved");
        file.save(&table(10)).expect("saved");
        let saved = fs::read(&file.path).expect("written");
        for bit in 0..saved.len() * 8 {
            let mut changed = saved.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            fs::write(&file.path, changed).expect("damage");
            let loaded = file.load::<Table>().expect("the backup is intact").expect("written");
            assert!([(table(10), Source::File), (table(5), Source::Backup)].contains(&loaded), "bit {bit}: {loaded:?}");
        }
    }

    #[test]
    fn a_table_that_an_editor_has_saved_with_a_byte_order_mark_is_read() {
        let folder = tempfile::tempdir().expect("temp dir");
        fs::write(folder.path().join("t.json"), "\u{feff}{\"a\":1}").expect("written");
        assert!(matches!(read::<Table>(&folder.path().join("t.json")), Read::Present(it) if it == table(1)));
    }

    #[test]
    fn a_file_that_was_never_written_is_empty_not_broken() {
        let folder = tempfile::tempdir().expect("temp dir");
        assert!(JsonFile::new(folder.path(), "t.json").load::<Table>().expect("readable").is_none());
    }

    #[test]
    fn a_damaged_file_falls_back_to_what_was_before() {
        let folder = tempfile::tempdir().expect("temp dir");
        let file = JsonFile::new(folder.path(), "t.json");
        file.save(&table(1)).expect("saved");
        file.save(&table(2)).expect("saved");
        assert_eq!(file.load::<Table>().expect("readable"), Some((table(2), Source::File)));
        fs::write(folder.path().join("t.json"), b"").expect("damage");
        assert_eq!(file.load::<Table>().expect("readable"), Some((table(1), Source::Backup)));
        fs::remove_file(folder.path().join("t.json")).expect("crash between two renames");
        assert_eq!(file.load::<Table>().expect("readable"), Some((table(1), Source::Backup)));
        fs::write(folder.path().join("t.json.bak"), b"{").expect("damage");
        let error = file.load::<Table>().expect_err("nothing readable is left");
        assert!(error.to_string().contains("t.json"), "{error}");
    }
}
