//! Appends to a log file, and rotates it by size.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

const LARGEST: u64 = 64 << 20;
/// `broker.log.1` to `broker.log.4`.
const OLDER: u32 = 4;

#[derive(Clone)]
pub(super) struct LogFile {
    path: PathBuf,
    largest: u64,
}

impl LogFile {
    pub fn create(path: PathBuf) -> io::Result<LogFile> {
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let file = LogFile { path, largest: LARGEST };
        file.append(b"").map(|()| file)
    }

    /// Opens the file each time. So a supervisor and its broker can share it, and an operator may move or delete it.
    pub fn append(&self, line: &[u8]) -> io::Result<()> {
        if fs::metadata(&self.path).is_ok_and(|it| it.len() >= self.largest) {
            let older = |number: u32| self.path.with_added_extension(number.to_string());
            for number in (1..OLDER).rev().filter(|it| older(*it).exists()) {
                fs::rename(older(number), older(number + 1))?;
            }
            fs::rename(&self.path, older(1))?;
        }
        File::options().create(true).append(true).open(&self.path)?.write_all(line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_newest_files_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        let log = LogFile { largest: 2, ..LogFile::create(folder.path().join("new/a.log")).unwrap() };
        (b'a'..=b'm').for_each(|it| log.append(&[it]).unwrap());
        let read = |end| fs::read_to_string(folder.path().join(format!("new/a.log{end}"))).unwrap_or_default();
        assert_eq!(["", ".1", ".2", ".3", ".4", ".5"].map(read), ["m", "kl", "ij", "gh", "ef", ""]);
    }
}
