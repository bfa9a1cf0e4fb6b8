//! Carries the messages of RocketMQ's DLedger over into a commit log, before the store is opened for the first time.
//!
//! ```text
//! dledger-n0/data/*  ──▶  <storePathCommitLog>/from-dledger/*  ──▶  <storePathCommitLog>/*
//!                                                                    dledger-n0 ──▶ carried-over-dledger-n0
//! ```
//! Nothing is moved before all files are converted and on disk. After a crash the next start begins again. Then the
//! store builds its consume queues and its index from the log.

mod converter;

pub use converter::OnDamage;

use crate::disk::blank::is_blank;
use crate::disk::lock_file::LockFile;
use crate::disk::{At, Disk, NoObserver, unless_missing};
use crate::log::mapped_file::{file_name, numbered_files};
use crate::recovery::log_folder::{ACCEPT, CARRIED_OVER, carried_over};
use crate::{StoreConfig, StoreError};
use converter::{Converter, FileEnd, HEADER, begins_entry};
use proto::Offset;
use proto::ha::EpochEntry;
use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tracing::{info, warn};

/// Holds the converted files until all are there. RocketMQ and the store ignore folders in that of the commit log.
const CONVERTED: &str = "from-dledger";
/// The name of DLedger's folder begins with this after the conversion.
pub const KEPT_PREFIX: &str = "carried-over-";
/// The cure for a damaged log.
const REPAIR: &str = "Follow `DLedger's log is damaged` in docs/RECOVERY.md";
/// Bytes in one read or write.
const PART: usize = 1 << 20;
/// Bytes that are searched for entries behind the first one that cannot be read: four of the largest usual messages.
const LOOK_AHEAD: u64 = 16 << 20;
/// How often the conversion logs its progress, after the first file.
const PROGRESS: Duration = Duration::from_secs(5);

/// A converted log that is not in its place yet. The store's folder is locked meanwhile.
pub struct CarriedOver {
    /// Which term of DLedger's wrote which part of the log. Each epoch is the term + 1.
    pub epochs: Vec<EpochEntry>,
    /// See [`carried_over`].
    renumbered_to: Offset,
    config: StoreConfig,
    from: PathBuf,
    disk: Disk,
    _lock: LockFile,
}

/// A file of DLedger's log.
struct DataFile {
    start: Offset,
    path: PathBuf,
    len: u64,
}

/// Converts the log in `from`, a folder such as `dledger-n0`. This takes as much time and space as a copy. Fails if the
/// log cannot be read, and when `is_stopped` returns true.
#[expect(clippy::disallowed_methods, reason = "only for the progress in the log")]
pub fn convert(
    config: StoreConfig,
    from: &Path,
    on_damage: OnDamage,
    is_stopped: &dyn Fn() -> bool,
) -> Result<CarriedOver, StoreError> {
    let disk = Disk(Arc::new(NoObserver));
    let lock = LockFile::acquire(&config.root, "storePathRootDir")?;
    let files = data_files(&from.join("data"))?;
    let (to, bytes) = (config.commit_log.join(CONVERTED), files.iter().map(|it| it.len).sum::<u64>());
    unless_missing(disk.remove_dir_all(&to)).at(&to, "remove what an interrupted start has left")?;
    std::fs::create_dir_all(&to).at(&to, "create")?;
    check(&config, &files, bytes)?;
    info!(from = %from.display(), bytes, "carrying the messages of RocketMQ's DLedger over");
    let mut converter = Converter::new(files.first().map_or(0, |it| it.start), on_damage);
    let (began, mut logged) = (Instant::now(), Instant::now());
    for (i, file) in files.iter().enumerate() {
        if is_stopped() {
            return Err(StoreError::Unusable("stopped while messages were carried over".to_owned()));
        }
        if let FileEnd::Log(end) = convert_file(&mut converter, file, &to, &disk)? {
            check_end(&files[i + 1..], end)?;
            check_rest(&converter, file, end)?;
            break;
        }
        if i == 0 || logged.elapsed() >= PROGRESS {
            logged = Instant::now();
            let done = (i as u64 + 1) * file.len;
            let seconds_left = began.elapsed().as_secs() * (bytes - done) / done.max(1);
            info!(done, bytes, seconds_left, "carrying messages over");
        }
    }
    disk.sync_dir(&to).at(&to, "sync")?;
    let Converter { epochs, renumbered_to, messages, damaged, .. } = converter;
    match on_damage {
        _ if damaged == 0 => {}
        OnDamage::EndLog => {
            warn!("DLedger's last message is damaged: only another broker that is elected can bring it back")
        }
        OnDamage::Fill => warn!(damaged, "some messages of DLedger's are damaged, and are left out"),
    }
    info!(messages, seconds = began.elapsed().as_secs(), "all messages are carried over");
    Ok(CarriedOver { epochs, renumbered_to, config, from: from.to_owned(), disk, _lock: lock })
}

impl CarriedOver {
    /// Puts the converted files in their place. Returns the folder that has DLedger's files from then on.
    pub fn put_in_place(self) -> Result<PathBuf, StoreError> {
        let CarriedOver { renumbered_to, config, from, disk, .. } = &self;
        let (log, converted) = (&config.commit_log, config.commit_log.join(CONVERTED));
        // From now on the next start knows that files in the log are no other messages.
        let accept = config.root.join(ACCEPT);
        disk.replace(&accept, format!("{CARRIED_OVER}{renumbered_to}").as_bytes()).at(&accept, "write")?;
        for file in data_files(&converted)? {
            let target = log.join(file_name(file.start));
            std::fs::rename(&file.path, &target).at(&target, "rename a converted file to")?;
        }
        disk.remove_dir_all(&converted).at(&converted, "remove")?;
        disk.sync_dir(log).at(log, "sync")?;
        // The index has offsets in DLedger's files. The store builds a new one.
        let index = config.root.join("index");
        unless_missing(disk.remove_dir_all(&index)).at(&index, "remove")?;
        let name = from.file_name().unwrap_or_default().to_string_lossy();
        let kept = config.root.join(format!("{KEPT_PREFIX}{name}"));
        disk.rename(from, &kept).at(&kept, "rename DLedger's folder to")?;
        Ok(kept)
    }
}

/// Returns the files of a log in order.
fn data_files(folder: &Path) -> Result<Vec<DataFile>, StoreError> {
    let files = numbered_files(folder).at(folder, "list")?.into_iter();
    files.map(|(start, path)| Ok(DataFile { start, len: path.metadata().at(&path, "stat")?.len(), path })).collect()
}

/// Checks that the converted files will fit: beside each other, to those of the commit log, and onto the disk.
/// Removes those of an interrupted start first.
fn check(config: &StoreConfig, files: &[DataFile], bytes: u64) -> Result<(), StoreError> {
    let (size, log) = (config.commit_log_file_size, &config.commit_log);
    if let Some(other) = files.iter().find(|it| it.len != size) {
        return Err(StoreError::Unusable(format!(
            "{}: {} bytes, mappedFileSizeCommitLog is {size}: set it to the size that DLedger's files have",
            other.path.display(),
            other.len
        )));
    }
    if let Some(pair) = files.windows(2).find(|it| it[0].start + size as Offset != it[1].start) {
        return Err(StoreError::Unusable(format!("{}: a file is missing before it. {REPAIR}", pair[1].path.display())));
    }
    let first = files.first().map_or(Offset::MAX, |it| it.start);
    let plain = data_files(log)?;
    // An interrupted start may have left some of the converted files here.
    if let Some(other) = plain.iter().find(|it| it.start >= first).filter(|_| carried_over(&config.root).is_none()) {
        return Err(StoreError::Unusable(format!(
            "{}: the commit log has messages here, and so has DLedger: this store has run with and without DLedger, \
             and only one of its logs can be opened. Follow `A store has two logs` in docs/RECOVERY.md",
            other.path.display()
        )));
    }
    for left in plain.iter().filter(|it| it.start >= first) {
        std::fs::remove_file(&left.path).at(&left.path, "remove what an interrupted start has left")?;
    }
    let space = rustix::fs::statvfs(log).map_err(std::io::Error::from).at(log, "look for free space")?;
    let free = space.f_bavail * space.f_frsize;
    if free < bytes {
        return Err(StoreError::Unusable(format!(
            "{}: {free} bytes are free, and carrying DLedger's messages over takes {bytes}: its own files stay until \
             that is done",
            log.display()
        )));
    }
    Ok(())
}

fn convert_file(converter: &mut Converter, file: &DataFile, to: &Path, disk: &Disk) -> Result<FileEnd, StoreError> {
    let target = to.join(file_name(file.start));
    let opened = File::open(&file.path).at(&file.path, "open")?;
    let created = File::create(&target).at(&target, "create")?;
    let (mut source, mut out) = (BufReader::with_capacity(PART, opened), BufWriter::with_capacity(PART, created));
    let end = converter.file(&mut source, file.start, file.len as usize, &mut out).at(&file.path, "convert")?;
    out.flush().at(&target, "write")?;
    // Behind the last record the file reads as zeroes.
    disk.set_len(out.get_ref(), &target, file.len).at(&target, "grow")?;
    disk.sync(out.get_ref(), &target).at(&target, "sync")?;
    Ok(end)
}

/// Fails if DLedger has entries behind `end`, where none could be read.
fn check_end(behind: &[DataFile], end: Offset) -> Result<(), StoreError> {
    for file in behind {
        let mut header = [0; HEADER];
        File::open(&file.path).and_then(|mut it| it.read_exact(&mut header)).at(&file.path, "read")?;
        if begins_entry(&header, file.start) {
            return Err(StoreError::Unusable(format!(
                "{}: DLedger's log is damaged at offset {end}, before this file. {REPAIR}",
                file.path.display()
            )));
        }
    }
    Ok(())
}

/// Like [`check_end`], for the file that has `end`. A shortened log would count in the election of the master.
fn check_rest(converter: &Converter, file: &DataFile, end: Offset) -> Result<(), StoreError> {
    let (path, len, position) = (&file.path, file.len, (end - file.start) as u64);
    let mut rest = vec![0; LOOK_AHEAD.min(len - position) as usize];
    File::open(path).and_then(|it| it.read_exact_at(&mut rest, position)).at(path, "read")?;
    if is_blank(&rest) || !(converter.has_later_entry(&rest, end) || converter.may_have_raised_term(&rest, end)) {
        return Ok(());
    }
    Err(StoreError::Unusable(format!(
        "{}: DLedger's log is damaged at offset {end}, and messages follow. That is byte {position} of this file's \
         {len}. {REPAIR}",
        path.display()
    )))
}

#[cfg(test)]
mod tests;
