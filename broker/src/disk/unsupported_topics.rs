//! Refuses a store of RocketMQ's that has static or compacted topics. Baton would serve a static topic under other
//! queue numbers, and a compacted one without the keys that only its own log still has.

use anyhow::{Context, ensure};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

const MAPPINGS: &str = "config/topicQueueMapping.json";
/// It has a folder for each topic, and in that one for each queue.
const COMPACTED_LOGS: &str = "compaction/compactionLog";

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Mappings {
    topic_queue_mapping_info_map: BTreeMap<String, IgnoredAny>,
}

/// Call this before recovery changes the store.
pub fn check(root: &Path) -> anyhow::Result<()> {
    let (mappings, logs) = (root.join(MAPPINGS), root.join(COMPACTED_LOGS));
    refuse("static", &mappings, &static_topics(&mappings).with_context(|| mappings.display().to_string())?)?;
    refuse("compacted", &logs, &compacted_topics(&logs))
}

fn refuse(kind: &str, path: &Path, topics: &[String]) -> anyhow::Result<()> {
    ensure!(
        topics.is_empty(),
        "{}: this store has {kind} topics, which Baton cannot serve: {}. Copy their messages into ordinary topics \
         with RocketMQ's broker, delete them there, and then move this path away",
        path.display(),
        topics.join(", ")
    );
    Ok(())
}

fn static_topics(file: &Path) -> anyhow::Result<Vec<String>> {
    let text = match std::fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let mappings: Mappings = if text.is_empty() { Mappings::default() } else { proto::json::from_slice(&text)? };
    Ok(mappings.topic_queue_mapping_info_map.into_keys().collect())
}

fn compacted_topics(folder: &Path) -> Vec<String> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let with_files = entries(folder).filter(|topic| entries(&topic.path()).any(|it| entries(&it.path()).count() > 0));
    let mut topics: Vec<_> = with_files.map(|topic| topic.file_name().to_string_lossy().into_owned()).collect();
    topics.sort();
    topics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_store_with_static_or_compacted_topics_does_not_start() {
        let root = tempfile::tempdir().expect("temp dir");
        let write = |name: &str, text: &str| {
            let path = root.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("created");
            std::fs::write(path, text).expect("written");
        };
        let refusal = async || {
            let store_path_root_dir = Some(root.path().display().to_string());
            let bind_address = "127.0.0.1".to_owned();
            let config = crate::Config { store_path_root_dir, bind_address, listen_port: 0, ..Default::default() };
            format!("{:#}", crate::start(config, Default::default()).await.err().expect("refused"))
        };
        write(MAPPINGS, r#"{"topicQueueMappingInfoMap":{"shuffle":{"hostedQueues":{0:[{"bname":"a"}]}}}}"#);
        assert!(refusal().await.contains("static topics, which Baton cannot serve: shuffle."));

        // Each store of RocketMQ's has these.
        write(MAPPINGS, r#"{"dataVersion":{"counter":0},"topicQueueMappingInfoMap":{}}"#);
        std::fs::create_dir_all(root.path().join(COMPACTED_LOGS).join("unused/0")).expect("created");
        check(root.path()).expect("nothing would be lost");

        write("compaction/compactionLog/prices/0/00000000000000000000", "messages");
        assert!(refusal().await.contains("compacted topics, which Baton cannot serve: prices."));
    }
}
