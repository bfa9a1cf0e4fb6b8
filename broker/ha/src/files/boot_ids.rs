//! `bootIds`: the boot ids of the last processes that have used this store, the newest first. RocketMQ has no such
//! file.
//!
//! The controllers know which process has registered last. A store that does not know it is an older copy, and may lack
//! acknowledged messages (S7). Kafka recognizes such a store in the same way (KIP-966).

use crate::files::durable_file::{self, Loaded};
use std::path::Path;
use tracing::warn;

/// A process may end before it has registered. After so many such starts in a row an intact store counts as a copy.
const KEPT: usize = 32;

/// Adds this process to the file, and returns the earlier ones. Call it before the process registers.
///
/// Nothing fails here, because a replica with a full disk has to start. A store without the file is trusted.
pub(crate) fn add(path: &Path, boot_id: &str) -> Vec<String> {
    let mut earlier: Vec<_> = match durable_file::read_text(path) {
        Loaded::Present(text) => text.lines().map(str::to_owned).collect(),
        Loaded::Empty | Loaded::Unreadable { .. } => Vec::new(),
    };
    // The very first one stays at the end. It tells a copy of this store from another store.
    if earlier.len() > KEPT {
        earlier.drain(KEPT - 1..earlier.len() - 1);
    }
    let text = format!("{boot_id}\n{}", earlier.join("\n"));
    if let Err(error) = durable_file::replace(path, text.as_bytes()).or_else(|_| durable_file::remove(path)) {
        warn!(%error, "after the next start the controllers will take this store for an older copy");
    }
    earlier
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_processes_and_the_first_one_are_kept() {
        let folder = tempfile::tempdir().unwrap();
        let earlier = (0..=50).fold(Vec::new(), |_, it| add(&folder.path().join("bootIds"), &it.to_string()));
        assert_eq!((earlier.len(), &*earlier[0], &*earlier[KEPT - 2], &*earlier[KEPT - 1]), (KEPT, "49", "19", "0"));
    }
}
