//! The file `abort`, which says that a store runs or has crashed.
//!
//! Without this file RocketMQ's broker leaves the first record behind the consume queues out of its queue. So the file
//! stays after a clean stop if there is such a record, and its content then tells Baton that the stop was clean.

use crate::disk::{At, Disk};
use crate::{Recovery, StoreError};
use std::path::Path;
use tracing::warn;

const FILE: &str = "abort";
/// A running broker of either kind has written its process id instead.
const STOPPED: &[u8] = b"stopped cleanly, and the consume queues end before the log";

pub(crate) fn has_crashed(root: &Path) -> bool {
    let path = root.join(FILE);
    path.exists() && !std::fs::read(path).is_ok_and(|content| content == STOPPED)
}

/// `known` says how the store has ended the last time.
pub(crate) fn on_start(root: &Path, disk: &Disk, known: &Recovery) -> Result<(), StoreError> {
    let (path, own) = (root.join(FILE), std::process::id().to_string());
    // After a crash without a restart of the host the file is on disk already. So do not sync it again: a sync takes
    // long under load. The folder needs one, which is quick if nothing has changed: a power failure must not bring back
    // what the last process has removed, such as the intent of a cut.
    let written = if known.unclean && !known.host_restarted {
        disk.write(&path, own.as_bytes()).and_then(|()| disk.sync_dir(root))
    } else {
        disk.replace(&path, own.as_bytes())
    };
    written.at(&path, "write")
}

pub(crate) fn remove(root: &Path, disk: &Disk) -> Result<(), StoreError> {
    let path = root.join(FILE);
    disk.remove(&path).at(&path, "remove")
}

/// A full disk may refuse this, which does not make the stop fail.
pub(crate) fn mark_as_stopped(root: &Path, disk: &Disk) {
    let path = root.join(FILE);
    if let Err(error) = disk.replace(&path, STOPPED) {
        warn!(path = %path.display(), %error, "not written; the next start recovers the store as after a crash");
    }
}
