//! What the attributes of groups and parents change about lite topics, and what operators see of them.

use super::*;
use crate::remoting::tests::settings::{heartbeat, topic};
use LiteAction::{CompleteAdd, PartialAdd, PartialRemove};
use serde_json::{Value, json};

pub(super) async fn start(attributes: &[(&str, &str)]) -> Fixture {
    let broker = Fixture::start_with(|it| (it.enable_lmq, it.enable_multi_dispatch) = (true, true)).await;
    create_parent(&broker).await;
    for (key, value) in attributes.iter().chain(&[("lite.bind.topic", "L")]) {
        assert_eq!(broker.call(group(key, value)).await.code, response::SUCCESS);
    }
    broker
}

pub(super) async fn put(broker: &Fixture, name: &str, body: &str) {
    let sent = broker.call(send("L", 0, body, &format!("__LITE_TOPIC\u{1}{name}\u{2}"))).await;
    assert_eq!(sent.code, response::SUCCESS);
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
}

/// A client that has subscribed to `a`.
pub(super) async fn reader<'a>(broker: &'a Fixture, id: &'a str) -> LiteReader<'a> {
    let reader = LiteReader { broker, id };
    assert_eq!(reader.subscribe(PartialAdd, &["a"]).await, response::SUCCESS);
    reader
}

pub(super) async fn consume(reader: &LiteReader<'_>) -> Vec<String> {
    reader.finish(&reader.pop(600_000).await).await.into_iter().map(|it| it.1).collect()
}

async fn info(broker: &Fixture, code: i32, lite_topic: &str) -> Value {
    let fields =
        [("topic", "L"), ("parentTopic", "L"), ("group", "LG"), ("clientId", "one"), ("liteTopic", lite_topic)];
    let answer =
        broker.call(fields.iter().fold(Frame::request(code), |it, (name, value)| it.with_ext(name, value))).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    serde_json::from_slice(&answer.body).unwrap_or_default()
}

async fn set_expiration(broker: &Fixture, minutes: i32) -> i32 {
    broker
        .ask(request::UPDATE_AND_CREATE_TOPIC, &topic("L", 1, &format!("+lite.topic.expiration={minutes}")))
        .await
        .code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_subscriber_takes_an_exclusive_lite_topic_and_the_loser_is_told() {
    let broker = start(&[("lite.sub.model", "Exclusive"), ("lite.sub.reset.offset.exclusive", "true")]).await;
    let (told, mut notices) = tokio::sync::mpsc::unbounded_channel();
    let connected = Client::new(ClientOptions::default()).with_handler(std::sync::Arc::new(move |_, command| {
        if command.code == request::NOTIFY_UNSUBSCRIBE_LITE {
            let _ = told.send(command.ext);
        }
        None
    }));
    connected.call(&broker.address, heartbeat("one", &["L"]), DEADLINE).await.expect("an answer");
    let one = reader(&broker, "one").await;
    put(&broker, "a", "0").await;
    assert_eq!(consume(&one).await, ["0"]);
    let two = reader(&broker, "two").await;
    // As if it had missed the first notice.
    assert_eq!(one.subscribe(CompleteAdd, &["a", "b"]).await, response::SUCCESS);
    for _ in 0..2 {
        let notice = tokio::time::timeout(DEADLINE, notices.recv()).await.expect("in time").expect("a notice");
        assert_eq!(["liteTopic", "consumerGroup", "clientId"].map(|it| &notice[it]), ["a", "LG", "one"]);
    }
    put(&broker, "b", "x").await;
    assert_eq!(consume(&one).await, ["x"]);
    assert_eq!(consume(&two).await, ["0"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_may_begin_anew_when_a_client_unsubscribes() {
    let broker = start(&[("lite.sub.reset.offset.unsubscribe", "true")]).await;
    put(&broker, "a", "0").await;
    for _ in 0..2 {
        let one = reader(&broker, "one").await;
        assert_eq!(consume(&one).await, ["0"]);
        assert_eq!(one.subscribe(PartialRemove, &["a"]).await, response::SUCCESS);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wrong_attributes_and_subscriptions_beyond_the_quota_are_refused() {
    let broker = start(&[("lite.sub.client.quota", "1")]).await;
    for key in ["lite.sub.model", "lite.sub.wildcard", "lite.sub.client.quota", "lite.sub.other", "priority.factor"] {
        assert_eq!(broker.call(group(key, "2001")).await.code, response::INVALID_PARAMETER, "{key}");
    }
    assert_eq!(set_expiration(&broker, 43_201).await, response::INVALID_PARAMETER);
    let one = reader(&broker, "one").await;
    assert_eq!(one.subscribe(PartialAdd, &["b"]).await, response::LITE_SUBSCRIPTION_QUOTA_EXCEEDED);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wildcard_group_gets_new_lite_topics_without_subscribing() {
    let broker = start(&[("lite.sub.wildcard", "true")]).await;
    let one = LiteReader { broker: &broker, id: "one" };
    assert_eq!(one.subscribe(PartialAdd, &["a"]).await, response::ILLEGAL_OPERATION);
    for name in ["a", "b"] {
        assert_eq!(tokio::join!(consume(&one), put(&broker, name, name)).0, [name]);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_may_begin_at_a_time() {
    let broker = start(&[]).await;
    put(&broker, "a", "old").await;
    let time = LiteOffset { kind: LiteOffsetKind::Timestamp, value: wall_ms() + 1 };
    broker.until(|_| wall_ms() > time.value).await;
    put(&broker, "a", "new").await;
    let one = LiteReader { broker: &broker, id: "one" };
    assert_eq!(one.subscribe_at(PartialAdd, &["a"], Some(time)).await, response::SUCCESS);
    assert_eq!(consume(&one).await, ["new"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_lite_topic_is_deleted_and_its_reader_gets_later_messages() {
    let broker = start(&[]).await;
    let one = reader(&broker, "one").await;
    put(&broker, "a", "old").await;
    assert_eq!(set_expiration(&broker, 15).await, response::SUCCESS);
    let deleted = async {
        while info(&broker, request::GET_PARENT_TOPIC_INFO, "").await["liteTopicCount"] != 0 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(DEADLINE, deleted).await.expect("deleted");
    assert_eq!(set_expiration(&broker, -1).await, response::SUCCESS);
    put(&broker, "a", "new").await;
    assert_eq!(consume(&one).await, ["new"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_see_lite_topics_with_their_clients_and_lag() {
    let broker = start(&[]).await;
    put(&broker, "a", "0").await;
    assert_eq!(bodies(&reader(&broker, "one").await.pop(600_000).await), ["0"]);
    for (code, name, field, wanted) in [
        (request::GET_BROKER_LITE_INFO, "", "/groupMeta", json!({ "L": ["LG"] })),
        (request::GET_PARENT_TOPIC_INFO, "", "/liteTopicCount", json!(1)),
        (request::GET_LITE_TOPIC_INFO, "a", "/subscriber", json!([{ "clientId": "one", "group": "LG" }])),
        (request::GET_LITE_CLIENT_INFO, "", "/liteTopicSet", json!(["%LMQ%$L$a"])),
        (request::GET_LITE_GROUP_INFO, "", "/lagCountTopK/0/liteTopic", json!("a")),
        (request::GET_LITE_GROUP_INFO, "a", "/liteTopicOffsetWrapper/brokerOffset", json!(1)),
        (request::TRIGGER_LITE_DISPATCH, "", "", Value::Null),
    ] {
        assert_eq!(info(&broker, code, name).await.pointer(field), Some(&wanted), "{code}");
    }
    broker.stop().await;
}
