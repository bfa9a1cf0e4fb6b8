//! The sizes of a store's files are those that it was made with, whatever the configuration says by now.
//!
//! A file's name is the offset at which it begins, so that two that follow each other tell their size.

use std::fs::DirEntry;
use std::path::Path;
use store::StoreConfig;

/// What the store keeps beside its queues about the log that belongs to it.
#[derive(serde::Deserialize)]
#[serde(rename_all = "camelCase")]
struct MadeWith {
    mapped_file_size_commit_log: u64,
}

/// `config` with the sizes of the files that are there. Reads folders, changes nothing.
pub fn keep_file_sizes(mut config: StoreConfig) -> StoreConfig {
    let of_log = log_file_size(&config);
    adopt("mappedFileSizeCommitLog", &mut config.commit_log_file_size, of_log);
    // The store rounds up to whole entries.
    let configured = config.consume_queue_file_size.next_multiple_of(ENTRY);
    let of_queues = queue_file_size(&config.root.join("consumequeue"), configured);
    if of_queues != Some(configured) {
        adopt("mappedFileSizeConsumeQueue", &mut config.consume_queue_file_size, of_queues);
    }
    config
}

/// The size of the commit log's files, unless the store is new.
pub fn log_file_size(config: &StoreConfig) -> Option<u64> {
    let recorded = std::fs::read(config.root.join("commitLogIdentity")).ok();
    let recorded = recorded.and_then(|it| serde_json::from_slice::<MadeWith>(&it).ok());
    // One file alone may have been cut short by a copy: the store looks into that.
    recorded.map(|it| it.mapped_file_size_commit_log).or_else(|| distance(&offsets(&config.commit_log)))
}

/// Bytes of an entry of a consume queue.
const ENTRY: u64 = proto::queue_entry::SIZE as u64;

fn adopt(key: &str, size: &mut u64, of_files: Option<u64>) {
    if let Some(there) = of_files.filter(|it| it != size) {
        let configured = std::mem::replace(size, there);
        tracing::warn!(
            "`{key}={configured}` is not in force: the files of this store have {there} bytes, and keep them"
        );
    }
}

/// Queues that have one file each tell it by the longest: a crash may leave one shorter, never longer.
///
/// The first file with the `configured` size ends the search. Otherwise each start would list the folders of all
/// queues, and there may be 100,000.
fn queue_file_size(root: &Path, configured: u64) -> Option<u64> {
    let queues = entries(root).flat_map(|topic| entries(&topic.path())).map(|it| it.path());
    let mut longest = 0;
    for queue in queues {
        if let Some(distance) = distance(&offsets(&queue)) {
            return Some(distance);
        }
        let first = entries(&queue).find(|it| offset(it) == Some(0)).and_then(|it| it.metadata().ok());
        longest = longest.max(first.map_or(0, |it| it.len()));
        if longest > 0 && longest == configured {
            return Some(configured);
        }
    }
    (longest > 0 && longest.is_multiple_of(ENTRY)).then_some(longest)
}

/// The size of a file: the smallest distance between two neighbouring offsets. Where a file is missing, the distance is
/// larger.
fn distance(offsets: &[u64]) -> Option<u64> {
    offsets.windows(2).map(|it| it[1] - it[0]).filter(|it| *it > 0).min()
}

fn offsets(folder: &Path) -> Vec<u64> {
    let mut offsets = entries(folder).filter_map(|it| offset(&it)).collect::<Vec<_>>();
    offsets.sort_unstable();
    offsets
}

/// File names have 20 digits.
fn offset(entry: &DirEntry) -> Option<u64> {
    entry.file_name().to_str().filter(|it| it.len() == 20)?.parse().ok()
}

/// A folder that is missing or cannot be read is the store's to report.
fn entries(folder: &Path) -> impl Iterator<Item = DirEntry> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_tell_their_size_by_their_names_and_queues_by_the_longest() {
        let root = tempfile::tempdir().expect("temp dir");
        let put = |name: &str, len: usize| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            std::fs::write(path, vec![0; len]).expect("written");
        };
        let config =
            crate::Config { store_path_root_dir: Some(root.path().display().to_string()), ..Default::default() };
        let sizes = || {
            let kept = keep_file_sizes(config.store());
            (kept.commit_log_file_size, kept.consume_queue_file_size)
        };
        assert_eq!(sizes(), (1 << 30, 6_000_000), "a new store");
        put("commitlog/00000000000000000000", 10);
        put("consumequeue/T/0/00000000000000000000", 400);
        put("consumequeue/T/1/00000000000000000000", 380);
        assert_eq!(sizes(), (1 << 30, 400), "one file of the log may have been cut");
        put("commitlog/00000000000000065536", 10);
        put("consumequeue/T/1/00000000000000000600", 380);
        assert_eq!(sizes(), (65_536, 600));
        let identity = root.path().join("commitLogIdentity");
        std::fs::write(identity, r#"{"id":"x","mappedFileSizeCommitLog":70000}"#).expect("written");
        assert_eq!(sizes().0, 70_000);
    }
}
