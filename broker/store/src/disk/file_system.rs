//! What depends on the kind of the file system.

use rustix::fs::fstatfs;
use std::fs::File;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// Syncs everything on a file system at once. With 80,000 changed files this takes a second or two. To sync them one by
/// one takes many seconds, in which all other syncs on that disk are slow, too.
pub(crate) struct FileSystem {
    /// The kernel reports the errors since this folder was opened, or since the last call. `None` if it may not report
    /// all.
    folder: Option<File>,
    /// Whether the kernel has reported an error. It does so once, and the error may be of a file that the caller syncs
    /// only later.
    has_failed: AtomicBool,
}

impl FileSystem {
    /// The file system of `folder`. Call this before anything is written there.
    pub fn of(folder: &Path) -> FileSystem {
        let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        // ext4 and XFS. An overlay may not know of errors in the file system below.
        let is_known = |it: &File| fstatfs(it).is_ok_and(|it| matches!(it.f_type, 0xEF53 | 0x5846_5342));
        let opened = if reports_errors(&release) { File::open(folder).ok() } else { None };
        FileSystem { folder: opened.filter(is_known), has_failed: AtomicBool::new(false) }
    }

    /// Writes to disk what any process has written before. The disk itself may still have it in its cache: sync one
    /// file afterwards. False if anything may be missing, maybe of another process. Then sync each file, from now on.
    pub fn sync(&self) -> bool {
        let is_synced = !self.has_failed.load(Ordering::Acquire) && self.folder.as_ref().is_some_and(sync_whole);
        self.has_failed.store(!is_synced, Ordering::Release);
        is_synced
    }
}

/// Whether a write in this folder uses the blocks that its file has. Warns otherwise, because these blocks then do not
/// protect a mapped file from a full disk.
pub(crate) fn check_overwrites(folder: &Path) -> bool {
    let copying = rustix::fs::statfs(folder).ok().and_then(|it| copy_on_write(it.f_type as u32));
    if let Some(file_system) = copying {
        let effect = "if another program fills this disk, the broker ends; on ext4 and XFS it only refuses sends";
        tracing::warn!(folder = %folder.display(), file_system, effect, "each write here needs new blocks");
    }
    copying.is_none()
}

/// The name of a file system that never overwrites a block, by its number in `statfs`.
fn copy_on_write(magic: u32) -> Option<&'static str> {
    match magic {
        0x9123_683E => Some("btrfs"),
        0x2FC1_2FC1 => Some("ZFS"),
        0xCA45_1A4E => Some("bcachefs"),
        _ => None,
    }
}

#[cfg(target_os = "linux")]
fn sync_whole(folder: &File) -> bool {
    rustix::fs::syncfs(folder).is_ok()
}

/// macOS has no call that reports failed writes.
#[cfg(not(target_os = "linux"))]
fn sync_whole(_: &File) -> bool {
    false
}

/// Whether `syncfs` reports failed writes: since Linux 5.8.
fn reports_errors(release: &str) -> bool {
    let mut numbers = release.split('.').map_while(|it| it.parse::<u32>().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    version >= (5, 8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_an_error_the_file_system_is_not_synced_as_a_whole_any_more() {
        let dir = tempfile::tempdir().unwrap();
        let file_system = FileSystem::of(dir.path());
        file_system.has_failed.store(true, Ordering::Release);
        assert!(!file_system.sync() && !file_system.sync());
    }

    #[test]
    fn old_kernels_are_not_believed() {
        let releases = ["6.1.0-13-amd64\n", "5.15.0", "5.8.0", "5.7.19", "4.18.0-553.el8", "6", "", "five"];
        assert_eq!(releases.map(reports_errors), [true, true, true, false, false, true, false, false]);
    }

    #[test]
    fn btrfs_is_known_to_need_new_blocks() {
        let kinds = [libc::BTRFS_SUPER_MAGIC, libc::EXT4_SUPER_MAGIC, libc::XFS_SUPER_MAGIC];
        assert_eq!(kinds.map(|it| copy_on_write(it as u32)), [Some("btrfs"), None, None]);
    }
}
