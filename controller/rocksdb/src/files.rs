//! Looks at the files in RocksDB's folder, for damage that RocksDB itself overlooks or does not forgive.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{fs, io};

pub(crate) struct Files {
    folder: PathBuf,
    names: Vec<String>,
}

/// The zeroes with which a write-ahead log ends.
pub(crate) struct ZeroTail {
    pub log: PathBuf,
    pub zeroes: Range<u64>,
}

impl Files {
    pub fn list(folder: &Path) -> io::Result<Files> {
        let names = fs::read_dir(folder)?.map(|it| Ok(it?.file_name().to_string_lossy().into_owned()));
        Ok(Files { folder: folder.to_owned(), names: names.collect::<io::Result<_>>()? })
    }

    pub fn has_manifest(&self) -> bool {
        self.names.iter().any(|it| it.starts_with("MANIFEST-"))
    }

    /// Whether the write-ahead log is gone. A database has one from the end of its creation on, before it gets a file
    /// of options or a table.
    pub fn lacks_log(&self) -> bool {
        let was_created = self.names.iter().any(|it| it.starts_with("OPTIONS-") || it.ends_with(".sst"));
        was_created && self.logs().is_empty()
    }

    /// `None` unless the newest log with records ends in zeroes.
    pub fn zero_tail(&self) -> Option<ZeroTail> {
        for log in self.logs().into_iter().rev() {
            let bytes = fs::read(&log).ok()?;
            if let Some(last) = bytes.iter().rposition(|it| *it != 0) {
                let zeroes = last as u64 + 1..bytes.len() as u64;
                return (!zeroes.is_empty()).then_some(ZeroTail { log, zeroes });
            }
        }
        None
    }

    /// The write-ahead logs, the oldest first.
    fn logs(&self) -> Vec<PathBuf> {
        let numbered = |name: &String| Some((name.strip_suffix(".log")?.parse::<u64>().ok()?, self.folder.join(name)));
        let mut logs: Vec<_> = self.names.iter().filter_map(numbered).collect();
        logs.sort();
        logs.into_iter().map(|it| it.1).collect()
    }
}
