//! Refuses a store whose tables of topics, offsets or users are missing, or are in files of RocketMQ that this broker
//! does not read.
//!
//! Such a store would seem to have no topics and no offsets. Consumers would begin again. If this replica became the
//! master, the other replicas would forget their topics too.

use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, is_system_topic};
use std::path::Path;

pub const ROCKSDB_WAY_BACK: &str = "Topics, groups and offsets of such a store are in RocksDB. To keep them, stop \
    RocketMQ's broker and run its `mqadmin rocksDBConfigToJson -p CONFIG -t topics -e CONFIG/topics.json`, where \
    CONFIG is `config` in storePathRootDir; then the same with `subscriptionGroups` and subscriptionGroup.json, and \
    with `consumerOffsets` and consumerOffset.json. Remove `storeType`; the queues are built anew from the commit log. \
    One whose messages have all expired begins at 0 again, so let consumers connect before producers";

/// An empty file beside `users.json`. Only the broker's account can read that one, so a backup may lack it.
const HAS_USERS: &str = "hasUsers";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MissingTables {
    #[error(
        "{found}: RocketMQ kept this store with `storeType=defaultRocksDB`, so {file} is missing or out of date. \
         {way_back}. When that is done, or if RocketMQ ran last without that key, move this folder away",
        way_back = ROCKSDB_WAY_BACK
    )]
    RocksDb { found: String, file: &'static str },
    #[error(
        "{found}: RocketMQ kept topics, groups and offsets of this store there, with `configManagerVersion=v2`. So the \
         JSON files beside it are missing or out of date. Keep this store, and run RocketMQ's broker on it. Start this \
         broker with another, empty store as its slave: it copies the tables, but perhaps only the last file of the \
         log. Older messages are lost when it becomes master, so let consumers read them first, and wait for delayed \
         ones. If RocketMQ ran last without that key, move this folder away"
    )]
    Version2 { found: String },
    #[error(
        "{found}: RocketMQ kept the consumers' offsets of this store with `enableLmq=true`. Rename this file to \
         consumerOffset.json, which is missing or out of date. If a broker has since run without that key, or was \
         Baton's, move this file away instead"
    )]
    Lmq { found: String },
    #[error(
        "{path} is missing, and the store has messages of topic `{topic}`: a start would forget all topics, here and \
         on every replica that follows this one. Follow `A table is damaged or missing` in docs/RECOVERY.md"
    )]
    Topics { path: String, topic: String },
    #[error(
        "{path} is missing, and the store has messages of topic `{topic}`: a start would forget its consumer groups or \
         their offsets, here and on every replica that follows this one. Follow `A table is damaged or missing` in \
         docs/RECOVERY.md"
    )]
    Groups { path: String, topic: String },
    #[error(
        "{path} is missing: a start would deliver all delayed messages and timers in the log again. Follow `A table is \
         damaged or missing` in docs/RECOVERY.md"
    )]
    Delays { path: String },
    #[error(
        "{path} is missing, and this store had users: a start would forget them and their policies, here and on every \
         replica that follows this one. Only the broker's account can read the file, so a copy by another one lacks \
         it. Follow `A table is damaged or missing` in docs/RECOVERY.md"
    )]
    Users { path: String },
}

/// Notes that the folder of the tables has users, if it has. After a failure the next call tries again.
pub(super) fn note_users(folder: &Path) {
    if folder.join("users.json").exists() && !folder.join(HAS_USERS).exists() {
        let _noted = crate::files::json_file::write(&folder.join(HAS_USERS), b"");
    }
}

/// Checks the store below `root` (`storePathRootDir`). The error says how to restore the tables.
pub fn check(root: &Path) -> Result<(), MissingTables> {
    let config = root.join("config");
    // The tables were damaged, and this replica takes its master's.
    if config.join(super::lost::MARKER).exists() {
        return Ok(());
    }
    let lacks = |name: &str| !config.join(name).exists();
    let rocksdb = [
        ("topics", "topics.json"),
        ("subscriptionGroups", "subscriptionGroup.json"),
        ("consumerOffsets", "consumerOffset.json"),
    ];
    for (folder, file) in rocksdb {
        let found = config.join(folder);
        // Every RocksDB database has this file.
        if found.join("CURRENT").exists() {
            return Err(MissingTables::RocksDb { found: found.display().to_string(), file });
        }
    }
    let version_2 = config.join("rdb");
    if version_2.join("CURRENT").exists() {
        return Err(MissingTables::Version2 { found: version_2.display().to_string() });
    }
    let lmq = config.join("lmqConsumerOffset.json");
    if lmq.exists() {
        return Err(MissingTables::Lmq { found: lmq.display().to_string() });
    }
    let missing = |name: &str| (lacks(name) && lacks(&format!("{name}.bak"))).then(|| config.join(name));
    if let Some(path) = missing("users.json").filter(|_| !lacks(HAS_USERS)) {
        return Err(MissingTables::Users { path: path.display().to_string() });
    }
    let Some(topic) = topic_with_messages(root) else { return Ok(()) };
    // A broker writes this file before it takes the first message of a topic.
    if let Some(path) = missing("topics.json") {
        return Err(MissingTables::Topics { path: path.display().to_string(), topic });
    }
    // Baton writes these at its first start. RocketMQ does so some seconds later.
    let is_batons = is_batons(root);
    let has_delays = [SCHEDULE_TOPIC, TIMER_TOPIC].iter().any(|it| root.join("consumequeue").join(it).exists());
    if let Some(path) = missing("delayOffset.json").filter(|_| is_batons && has_delays) {
        return Err(MissingTables::Delays { path: path.display().to_string() });
    }
    match ["subscriptionGroup.json", "consumerOffset.json"].into_iter().find_map(missing).filter(|_| is_batons) {
        Some(path) => Err(MissingTables::Groups { path: path.display().to_string(), topic }),
        None => Ok(()),
    }
}

/// Whether a broker of Baton's has opened this store before.
pub fn is_batons(root: &Path) -> bool {
    root.join("commitLogIdentity").exists()
}

fn topic_with_messages(root: &Path) -> Option<String> {
    // If the folder cannot be read, the store reports the error.
    let queues = std::fs::read_dir(root.join("consumequeue")).into_iter().flatten().flatten();
    let topics = queues.filter(|it| it.path().is_dir()).filter_map(|it| it.file_name().into_string().ok());
    topics.filter(|it| !is_system_topic(it) && it != store::LOST_AND_FOUND).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_that_the_store_has_messages_of_are_not_forgotten() {
        let root = tempfile::tempdir().expect("temp dir");
        let has_queue = |topic: &str| {
            let queue = root.path().join("consumequeue").join(topic).join("0");
            std::fs::create_dir_all(queue).expect("created");
        };
        assert_eq!(check(root.path()), Ok(()), "a new store");
        ["SCHEDULE_TOPIC_XXXX", "lost+found"].into_iter().for_each(has_queue);
        std::fs::write(root.path().join("consumequeue/.probe"), "").expect("written");
        assert_eq!(check(root.path()), Ok(()));
        has_queue("orders");
        let why = check(root.path()).expect_err("topics.json is missing").to_string();
        assert!(
            why.contains("config/topics.json is missing") && why.contains("`orders`") && why.contains("RECOVERY.md"),
            "{why}"
        );
        std::fs::create_dir_all(root.path().join("config")).expect("created");
        std::fs::write(root.path().join("config/topics.json"), "{}").expect("written");
        assert_eq!(check(root.path()), Ok(()));

        std::fs::write(root.path().join("commitLogIdentity"), "").expect("written");
        for file in ["delayOffset.json", "subscriptionGroup.json", "consumerOffset.json"] {
            let why = check(root.path()).expect_err("Baton has used this store").to_string();
            assert!(why.contains(&format!("config/{file} is missing")), "{why}");
            std::fs::write(root.path().join("config").join(file), "{}").expect("written");
        }
        assert_eq!(check(root.path()), Ok(()));
    }

    #[test]
    fn tables_that_are_kept_elsewhere_are_not_taken_for_none() {
        let root = tempfile::tempdir().expect("temp dir");
        let config = root.path().join("config");
        let put = |name: &str| {
            let path = config.join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            std::fs::write(path, "{}").expect("written");
        };
        let refusal = || check(root.path()).map_err(|it| it.to_string());
        assert_eq!(refusal(), Ok(()), "a new store");
        put("topics/CURRENT");
        let why = refusal().expect_err("topics in RocksDB");
        assert!(why.contains("config/topics") && why.contains("rocksDBConfigToJson"), "{why}");
        put("topics.json");
        refusal().expect_err("that file may be from before RocksDB");
        std::fs::remove_dir_all(config.join("topics")).expect("removed");
        assert_eq!(refusal(), Ok(()), "converted");
        put("rdb/CURRENT");
        let why = refusal().expect_err("all tables in one RocksDB");
        assert!(why.contains("config/rdb") && why.contains("configManagerVersion=v2"), "{why}");
        std::fs::remove_dir_all(config.join("rdb")).expect("removed");
        put("lmqConsumerOffset.json");
        let why = refusal().expect_err("offsets beside");
        assert!(why.contains("lmqConsumerOffset.json") && why.contains("Rename"), "{why}");
        put("consumerOffset.json");
        refusal().expect_err("that file may be from before `enableLmq`");
        std::fs::rename(config.join("lmqConsumerOffset.json"), config.join("consumerOffset.json")).expect("renamed");
        assert_eq!(refusal(), Ok(()));
    }
}
