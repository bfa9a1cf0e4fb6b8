//! Compares the sizes of topics, groups and offsets with a frame. RocketMQ's slaves and tools get each table in one
//! frame. If a table is larger, they get nothing and close the connection.

use proto::remoting::MAX_FRAME;
use std::path::{Path, PathBuf};

const TABLES: [(&str, &str); 3] =
    [("topics", "topics.json"), ("groups", "subscriptionGroup.json"), ("offsets", "consumerOffset.json")];
/// Share of a frame from which on a table is reported, early enough to delete unused entries.
const LARGE: f64 = 0.5;

/// The share of a frame that each table fills; above 1 it does not fit.
pub fn shares(root: &Path) -> [(&'static str, f64); 3] {
    TABLES.map(|(name, file)| {
        // A table without a file is small.
        let bytes = std::fs::metadata(root.join("config").join(file)).map_or(0, |it| it.len());
        (name, bytes as f64 / MAX_FRAME as f64)
    })
}

/// Logs an error once for each table that has become large.
pub struct Watched {
    root: PathBuf,
    large: Vec<&'static str>,
}

impl Watched {
    pub fn new(root: PathBuf) -> Watched {
        Watched { root, large: Vec::new() }
    }

    /// Tables that have become large since the last call, with their shares.
    fn grown(&mut self) -> Vec<(&'static str, f64)> {
        let large: Vec<_> = shares(&self.root).into_iter().filter(|it| it.1 >= LARGE).collect();
        let before = std::mem::replace(&mut self.large, large.iter().map(|it| it.0).collect());
        large.into_iter().filter(|it| !before.contains(&it.0)).collect()
    }

    pub fn look(&mut self) {
        for (table, share) in self.grown() {
            let percent = (share * 100.0) as u64;
            let advice = "delete unused topics and groups; beyond 100 % fixed slaves and RocketMQ's programs fail";
            tracing::error!(table, percent, advice, "this table fills a large part of the frame that it travels in");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_fills_half_a_frame_is_told_of_once() {
        let root = tempfile::tempdir().expect("temp dir");
        std::fs::create_dir(root.path().join("config")).expect("a folder");
        let file = std::fs::File::create(root.path().join("config/topics.json")).expect("a file");
        let mut watched = Watched::new(root.path().to_owned());
        file.set_len(MAX_FRAME as u64 / 2 - 1).expect("grown");
        assert_eq!(watched.grown(), []);
        file.set_len(MAX_FRAME as u64 / 2).expect("grown");
        assert_eq!(watched.grown(), [("topics", 0.5)]);
        assert_eq!(watched.grown(), [], "once");
    }
}
