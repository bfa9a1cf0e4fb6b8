//! The file `abort`, which says that a store runs or has crashed.
//!
//! Without this file RocketMQ's broker leaves the first record behind the consume queues out of its queue. So the file
//! stays after a clean stop if there is such a record, and its content then tells Baton that the stop was clean.

use crate::disk::{At, Disk};
use crate::{Recovery, StoreError};
use std::path::Path;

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

pub(crate) fn on_clean_stop(root: &Path, disk: &Disk, is_all_dispatched: bool) -> Result<(), StoreError> {
    let path = root.join(FILE);
    if is_all_dispatched {
        disk.remove(&path).at(&path, "remove")
    } else {
        disk.replace(&path, STOPPED).at(&path, "write")
    }
}
