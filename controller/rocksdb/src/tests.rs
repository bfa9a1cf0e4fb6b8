//! Databases whose write-ahead log is missing, torn or damaged.

use super::*;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

/// A database with the keys `a` and `b`, and its log. Each write is one record, and ends with zeroes.
fn written(size_of_b: usize) -> (TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    let mut database = RocksDb.open(folder.path()).unwrap();
    for (key, size) in [("a", 100), ("b", size_of_b)] {
        let value = [vec![7; size], vec![0; 4]].concat();
        database.write(&[Change::Put(key.into(), value)], Durability::Synced).unwrap();
    }
    let mut files = fs::read_dir(folder.path()).unwrap().map(|it| it.unwrap().path());
    (folder, files.find(|it| it.extension().is_some_and(|it| it == "log")).unwrap())
}

fn keys(folder: &TempDir) -> Result<Vec<u8>, DatabaseError> {
    Ok(RocksDb.open(folder.path())?.with_prefix(b"")?.into_iter().flat_map(|it| it.0).collect())
}

fn change(log: &Path, change: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = fs::read(log).unwrap();
    change(&mut bytes);
    fs::write(log, &bytes).unwrap();
    bytes
}

#[test]
fn a_database_without_its_log_is_refused() {
    let (folder, log) = written(100);
    assert!(RocksDb.has_its_files(folder.path()));
    fs::remove_file(log).unwrap();
    assert!(!RocksDb.has_its_files(folder.path()));
    for refusal in [keys(&folder).err(), RocksDb.peek(folder.path(), b"a").err(), keys(&folder).err()] {
        assert!(refusal.is_some_and(|it| it.to_string().contains("`*.log`")));
    }
}

#[test]
fn a_database_whose_creation_was_interrupted_before_its_log_opens() {
    let (folder, log) = written(100);
    fs::remove_file(log).unwrap();
    let files = fs::read_dir(folder.path()).unwrap().map(|it| it.unwrap());
    let options = files.filter(|it| it.file_name().to_string_lossy().starts_with("OPTIONS-"));
    options.for_each(|it| fs::remove_file(it.path()).unwrap());
    assert_eq!(keys(&folder).unwrap(), b"");
}

#[test]
fn a_torn_last_write_is_dropped_and_a_whole_one_is_kept() {
    // A large record has a part in each block of 32 KiB.
    for (size, torn, wanted) in [(100, 0, "ab"), (100, 50, "a"), (100_000, 50_000, "a"), (100_000, 99_000, "a")] {
        let (folder, log) = written(size);
        change(&log, |bytes| {
            let length = bytes.len();
            bytes.truncate(length - torn);
            bytes.resize(length + 4096, 0);
        });
        assert!(RocksDb.peek(folder.path(), b"a").unwrap().is_some());
        for _start in 0..2 {
            assert_eq!(keys(&folder).unwrap(), wanted.as_bytes(), "{torn} of {size} bytes");
        }
    }
}

#[test]
fn damage_before_the_last_write_is_refused_and_stays_as_it_is() {
    let (folder, log) = written(100);
    let damaged = change(&log, |bytes| bytes[50] ^= 1);
    assert!(keys(&folder).is_err_and(|it| it.to_string().contains("checksum mismatch")));
    assert_eq!(fs::read(log).unwrap(), damaged);
}
