//! Total and free space of the file system that a folder is on.

use crate::Config;
use arc_swap::ArcSwap;
use proto::body::{LaggingGroup, TopicStorage};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// In bytes. Blocks that the file system keeps from this process count for neither number, as in `df` and RocketMQ.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    pub free: u64,
}

/// What fills the disks, as of their last check. Refusals name it.
#[derive(Default)]
pub struct DiskUse {
    /// The group that keeps most comes first.
    pub lagging_groups: ArcSwap<Vec<LaggingGroup>>,
    /// The topics that have packs, a `reserve.time` or a limit of storage.
    pub topics: ArcSwap<BTreeMap<String, TopicStorage>>,
}

/// The lowest and the highest value of each threshold that RocketMQ obeys, in percent.
const NEARLY_FULL: (i32, i32) = (10, 95);
const ALMOST_FULL: (i32, i32) = (30, 85);
const WARNING_LEVEL: (i32, i32) = (35, 90);

/// Says which thresholds count as another value. Many files have higher ones, because public advice says so.
pub fn capped_levels(config: &Config) -> impl Iterator<Item = String> {
    let warning = Some(config.disk_space_warning_level_ratio).filter(|it| *it < 100);
    let levels = [
        ("diskMaxUsedSpaceRatio", Some(config.disk_max_used_space_ratio), NEARLY_FULL, ""),
        ("diskSpaceCleanForciblyRatio", Some(config.disk_space_clean_forcibly_ratio), ALMOST_FULL, ""),
        ("diskSpaceWarningLevelRatio", warning, WARNING_LEVEL, "; 100 switches it off"),
    ];
    levels.into_iter().filter_map(|(key, level, (low, high), advice)| {
        let level = level.filter(|it| !(low..=high).contains(it))?;
        Some(format!("`{key}={level}` counts as {} percent{advice}", level.clamp(low, high)))
    })
}

/// A broker allocates the log's next file before it needs it.
pub fn too_small(config: &Config) -> Option<String> {
    let (folder, file) = (config.store().commit_log, config.mapped_file_size_commit_log);
    let total = Some(space(&folder).total).filter(|it| (1..2 * file).contains(it))?;
    Some(format!(
        "{}: sends will be refused, because this disk of {} has no room for two files of the commit log, of {} each. \
         Give it more, or start with an empty store and `mappedFileSizeCommitLog=16777216`",
        folder.display(),
        human(total),
        human(file)
    ))
}

impl Space {
    /// The used share, from 0 to 1; -1 if it is unknown, as in Java.
    pub fn used_ratio(self) -> f64 {
        if self.total == 0 { -1.0 } else { 1.0 - self.free as f64 / self.total as f64 }
    }

    /// Whether the broker makes room at any hour.
    pub fn is_nearly_full(self, config: &Config) -> bool {
        self.has_reached(config.disk_max_used_space_ratio, NEARLY_FULL) || self.is_almost_full(config)
    }

    /// Whether the broker also deletes what it would rather keep.
    pub fn is_almost_full(self, config: &Config) -> bool {
        self.has_reached(config.disk_space_clean_forcibly_ratio, ALMOST_FULL) || self.is_at_warning_level(config)
    }

    /// Whether the broker refuses sends. Once it has begun to, it goes on while the disk is almost full, as RocketMQ
    /// does. Otherwise each deleted file would let sends in for a moment.
    pub fn refuses_sends(self, config: &Config, has_refused: bool) -> bool {
        let is_on = config.disk_space_warning_level_ratio < 100;
        self.is_at_warning_level(config) || (is_on && has_refused && self.is_almost_full(config))
    }

    fn is_at_warning_level(self, config: &Config) -> bool {
        let level = config.disk_space_warning_level_ratio;
        level < 100 && self.has_reached(level, WARNING_LEVEL)
    }

    fn has_reached(self, percent: i32, (low, high): (i32, i32)) -> bool {
        self.used_ratio() >= f64::from(percent.clamp(low, high)) / 100.0
    }
}

/// The space of the file system that `path` is on; zeros if it cannot be read.
pub fn space(path: &Path) -> Space {
    match rustix::fs::statvfs(path) {
        Ok(it) => {
            let used = it.f_blocks.saturating_sub(it.f_bfree);
            Space { total: (used + it.f_bavail) * it.f_frsize, free: it.f_bavail * it.f_frsize }
        }
        Err(_) => Space::default(),
    }
}

/// The fullest disk of a store, with its folder. The commit log and the consume queues may each have their own.
pub fn fullest(config: &Config) -> (Space, PathBuf) {
    let folders = [config.store().commit_log, config.root(), queue_folder(config)];
    let disks = folders.into_iter().map(|it| (space(&it), it));
    disks.reduce(|a, b| if b.0.used_ratio() > a.0.used_ratio() { b } else { a }).unwrap_or_default()
}

pub fn queue_folder(config: &Config) -> PathBuf {
    config.root().join("consumequeue")
}

/// A number of bytes for people, such as `1.5 KiB`.
pub fn human(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let power = (bytes.max(1).ilog2() / 10).min(4);
    match power {
        0 => format!("{bytes} B"),
        _ => format!("{:.1} {}", bytes as f64 / (1u64 << (10 * power)) as f64, UNITS[power as usize]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_for_people() {
        assert_eq!(human(0), "0 B");
        assert_eq!(human(1536), "1.5 KiB");
        assert_eq!(human(3 << 40), "3.0 TiB");
    }

    #[test]
    fn the_thresholds_are_those_of_the_file_within_their_bounds() {
        let levels = |nearly, almost, used: u64| {
            let config = Config { disk_max_used_space_ratio: nearly, ..Config::default() };
            let config = Config { disk_space_clean_forcibly_ratio: almost, ..config };
            let space = Space { total: 100, free: 100 - used };
            [space.is_nearly_full(&config), space.is_almost_full(&config)]
        };
        assert_eq!([74, 76, 86].map(|used| levels(75, 85, used)), [[false, false], [true, false], [true, true]]);
        assert_eq!([84, 86].map(|used| levels(88, 99, used)), [[false, false], [true, true]]);
        assert_eq!([9, 11, 31].map(|used| levels(0, 0, used)), [[false, false], [true, false], [true, true]]);
    }

    #[test]
    fn sends_are_refused_from_the_warning_level_until_the_disk_is_not_almost_full() {
        let refusals = |level, uses: [u64; 4]| {
            let (config, mut refuses) = (Config { disk_space_warning_level_ratio: level, ..Config::default() }, false);
            uses.map(|used| {
                refuses = Space { total: 100, free: 100 - used }.refuses_sends(&config, refuses);
                refuses
            })
        };
        assert_eq!(refusals(90, [89, 91, 86, 84]), [false, true, true, false]);
        assert_eq!(refusals(98, [89, 91, 86, 84]), [false, true, true, false]);
        assert_eq!(refusals(0, [34, 36, 36, 34]), [false, true, true, false]);
        assert_eq!(refusals(100, [89, 91, 100, 86]), [false; 4]);
    }

    #[test]
    fn a_real_folder_has_space() {
        let space = space(Path::new("/"));
        assert!(space.total > 0 && (0.0..=1.0).contains(&space.used_ratio()));
    }
}
