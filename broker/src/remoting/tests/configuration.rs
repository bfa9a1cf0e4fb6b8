//! Changes of the configuration while the broker runs.

use super::settings::{parsed, topic};
use super::*;

async fn update(broker: &Fixture, text: &str) -> Frame {
    broker.call(Frame::request(request::UPDATE_BROKER_CONFIG).with_body(text.to_owned())).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_has_its_effect_at_once_and_is_kept_in_the_file() {
    let folder = tempfile::tempdir().expect("temp dir");
    let path = folder.path().join("broker.conf");
    std::fs::write(&path, "# ours\nmaxMessageSize=4194304\n").expect("written");
    let broker = Fixture::start_with(|it| {
        it.file = Some(path.clone());
        it.origins.insert("autoCreateTopicEnable".to_owned(), node::properties::Origin::CommandLine);
        it.auto_create_topic_enable = false;
    })
    .await;
    assert_eq!(broker.send("T", 0, "refused").await.code, response::TOPIC_NOT_EXIST);
    let changed = update(&broker, "autoCreateTopicEnable=true\nmaxMessageSize=5\n").await;
    assert_eq!(changed.code, response::SUCCESS, "{:?}", changed.remark);
    assert!(changed.body.starts_with(b"remove `autoCreateTopicEnable` from the broker's command line"), "{changed:?}");
    assert_eq!(broker.send("T", 0, "short").await.code, response::SUCCESS);
    assert_eq!(broker.send("T", 0, "too long").await.code, response::MESSAGE_ILLEGAL);
    let text = std::fs::read_to_string(&path).expect("readable");
    assert_eq!(text, "# ours\nmaxMessageSize=5\nautoCreateTopicEnable=true\n");
    let saved = update(&broker, "defaultTopicQueueNums=3").await;
    assert_eq!(saved.body, "`defaultTopicQueueNums` is saved, and takes effect when the server is started again");
    assert!(std::fs::read_to_string(&path).expect("readable").ends_with("\ndefaultTopicQueueNums=3\n"));
    let shown = broker.call(Frame::request(request::GET_BROKER_CONFIG)).await;
    let shown = String::from_utf8_lossy(&shown.body);
    assert!(shown.contains("\nmaxMessageSize=5\n") && shown.contains("\ndefaultTopicQueueNums=8\n"), "{shown}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_cannot_change_is_refused_by_name_and_nothing_changes() {
    let broker = Fixture::start().await;
    for (text, code, words) in [
        ("rocketmqHome=/x", response::NO_PERMISSION, "Can not update config in black list."),
        ("traceOn=false\nhaListenPort=1", response::SYSTEM_ERROR, "`haListenPort` is read only at the start"),
        ("traceOn=false\nsendThreadPoolNums=1", response::SYSTEM_ERROR, "no key `sendThreadPoolNums`"),
    ] {
        let refused = update(&broker, text).await;
        assert_eq!(refused.code, code, "{text}");
        assert!(refused.remark.as_deref().is_some_and(|it| it.contains(words)), "{text}: {:?}", refused.remark);
    }
    assert_eq!(broker.send("T", 0, "x").await.ext.get(TRACE_ON), Some("true"));
    for code in [
        request::UPDATE_COLD_DATA_FLOW_CTR_CONFIG,
        request::REMOVE_COLD_DATA_FLOW_CTR_CONFIG,
        request::GET_COLD_DATA_FLOW_CTR_INFO,
        request::SET_COMMITLOG_READ_MODE,
    ] {
        let refused = broker.call(Frame::request(code)).await;
        assert_eq!(refused.code, response::REQUEST_CODE_NOT_SUPPORTED);
        assert!(refused.remark.as_deref().is_some_and(|it| it.contains("this broker")), "{:?}", refused.remark);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_that_cannot_be_written_fails_only_what_needs_a_restart() {
    let broker = Fixture::start_with(|it| it.file = Some("/dev/null/broker.conf".into())).await;
    let live = update(&broker, "maxMessageSize=5").await;
    assert!(
        live.code == response::SUCCESS && live.body.starts_with(b"changed until the broker is started"),
        "{live:?}"
    );
    assert_eq!(update(&broker, "listenPort=3").await.code, response::SYSTEM_ERROR);
    broker.stop().await;
}

/// Nameservers ignore a registration whose version they know.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_permission_comes_with_a_new_version_of_the_topics() {
    let broker = Fixture::start().await;
    let version = async || {
        let all: TopicConfigSerializeWrapper =
            parsed(&broker.call(Frame::request(request::GET_ALL_TOPIC_CONFIG)).await);
        all.data_version
    };
    let create = topic("Ordered", 1, "");
    let create = CreateTopicRequest { order: Some(true), ..create };
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &create).await.code, response::SUCCESS);
    let before = version().await;
    assert_eq!(update(&broker, "brokerPermission=4").await.code, response::SUCCESS);
    assert!(version().await.compare(&before).is_gt());
    assert_eq!(broker.send("Ordered", 0, "x").await.code, response::NO_PERMISSION);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_without_queues_takes_no_message() {
    let broker = Fixture::start().await;
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic("Closed", 0, "")).await.code, response::SUCCESS);
    for queue_id in [-1, 0] {
        assert_eq!(broker.send("Closed", queue_id, "x").await.code, response::INVALID_PARAMETER, "queue {queue_id}");
    }
    broker.stop().await;
}
