//! Tells a process that died from a host that restarted. In the first case the page cache has kept all writes. In the
//! second case unflushed data is gone (S7). This module also remembers a loss until the controllers know of it.
//!
//! `hostBootId` contains the kernel's boot id while a store is open whose losses the controllers know. It is removed
//! with the abort file.
//!
//! `flushDiskType` contains how earlier messages were flushed before their acknowledgement. So a change of the setting
//! hides no loss.

use crate::disk::{At, Disk};
use crate::{FlushDiskType, StoreError};
use std::path::Path;
use std::process::Command;

/// RocketMQ ignores this file, as all unknown files in the store's folder.
const FILE: &str = "hostBootId";
const FLUSH_TYPE: &str = "flushDiskType";
const KERNEL: &str = "/proc/sys/kernel/random/boot_id";
const TAIL: &str = "unreported: the host has started anew";
const FLUSHED: &str = "unreported: something that was on disk is gone";

/// What the previous process has left in `hostBootId`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LastShutdown {
    /// There is no file: after a clean stop, in a new store, or after another program.
    Unknown,
    ThisBoot,
    /// The host has restarted since, or its kernel tells no boot id.
    OtherBoot,
    /// Unflushed data may be gone, and the controllers do not know it yet.
    LostTail,
    /// Data that was on disk or confirmed is gone, and the controllers do not know it yet.
    LostFlushed,
}

/// Reads how the previous process ended.
pub(crate) fn last_shutdown(root: &Path) -> LastShutdown {
    let Ok(saved) = std::fs::read_to_string(root.join(FILE)) else { return LastShutdown::Unknown };
    match saved.as_str() {
        TAIL => LastShutdown::LostTail,
        FLUSHED => LastShutdown::LostFlushed,
        saved if boot_id().is_some_and(|current| current == saved) => LastShutdown::ThisBoot,
        _ => LastShutdown::OtherBoot,
    }
}

/// Call this when the controllers know of all losses. Writes the kernel's boot id to `hostBootId`, unless the file has
/// it already.
pub(crate) fn note_boot_id(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    if last_shutdown(root) == LastShutdown::ThisBoot {
        return Ok(());
    }
    put(root, disk, &boot_id().unwrap_or_default())
}

pub(crate) fn note_lost_flushed(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    put(root, disk, FLUSHED)
}

/// Notes that acknowledged messages may be gone, as after a restart of the host with asynchronous flush.
pub(crate) fn note_possible_loss(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    note_flush_type(root, disk, FlushDiskType::AsyncFlush)?;
    if last_shutdown(root) == LastShutdown::LostFlushed { Ok(()) } else { put(root, disk, TAIL) }
}

/// Keeps a loss noted that the controllers do not know. Call this while the abort file still tells of it, too.
pub(crate) fn note_unreported_loss(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    match last_shutdown(root) {
        LastShutdown::Unknown | LastShutdown::OtherBoot => put(root, disk, TAIL),
        LastShutdown::LostTail | LastShutdown::LostFlushed | LastShutdown::ThisBoot => Ok(()),
    }
}

/// The note of a loss stays.
pub(crate) fn forget_boot_id(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    let path = root.join(FILE);
    if last_shutdown(root) == LastShutdown::ThisBoot { disk.remove_file(&path).at(&path, "remove") } else { Ok(()) }
}

/// How earlier messages were flushed before their acknowledgement. Without a note the flush was asynchronous.
pub(crate) fn flush_type(root: &Path) -> FlushDiskType {
    match std::fs::read_to_string(root.join(FLUSH_TYPE)).as_deref() {
        Ok("SYNC_FLUSH") => FlushDiskType::SyncFlush,
        _ => FlushDiskType::AsyncFlush,
    }
}

/// Notes the flush type. Writes nothing if it is noted already.
pub(crate) fn note_flush_type(root: &Path, disk: &Disk, flush: FlushDiskType) -> Result<(), StoreError> {
    if flush_type(root) == flush {
        return Ok(());
    }
    let path = root.join(FLUSH_TYPE);
    let name = if flush == FlushDiskType::SyncFlush { "SYNC_FLUSH" } else { "ASYNC_FLUSH" };
    disk.replace(&path, name.as_bytes()).at(&path, "write")
}

/// Never empty: an empty id would be the same after a restart of the host.
fn boot_id() -> Option<String> {
    let id = if cfg!(target_os = "macos") { boot_session() } else { std::fs::read_to_string(KERNEL).ok() };
    id.filter(|it| !it.trim().is_empty())
}

/// The boot id of macOS.
fn boot_session() -> Option<String> {
    let answer = Command::new("/usr/sbin/sysctl").args(["-n", "kern.bootsessionuuid"]).output().ok()?;
    String::from_utf8(answer.stdout).ok().filter(|_| answer.status.success())
}

fn put(root: &Path, disk: &Disk, content: &str) -> Result<(), StoreError> {
    let path = root.join(FILE);
    disk.replace(&path, content.as_bytes()).at(&path, "write")
}
