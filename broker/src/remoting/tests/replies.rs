//! Requests and their replies.

use super::*;
use proto::topic::reply_topic;
use std::sync::Arc;
use tokio::sync::mpsc;

/// A connected producer, and the requests that the broker sends to it. It answers each with success.
async fn requester(broker: &Fixture, id: &str) -> (Client, mpsc::UnboundedReceiver<Frame>) {
    let (told, pushed) = mpsc::unbounded_channel();
    let client = Client::new(ClientOptions::default()).with_handler(Arc::new(move |_, command| {
        let _ = told.send(command);
        Some(Frame::response(response::SUCCESS))
    }));
    let group = ProducerData { group_name: "PG".into() };
    let data = HeartbeatData { client_id: id.into(), producer_data_set: vec![group], ..Default::default() };
    let heartbeat = Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data));
    client.call(&broker.address, heartbeat, DEADLINE).await.expect("an answer");
    (client, pushed)
}

/// SEND_REPLY_MESSAGE_V2 (325).
fn reply(to: &str, body: &str) -> Frame {
    let properties = format!("MSG_TYPE\u{1}reply\u{2}CORRELATION_ID\u{1}7\u{2}REPLY_TO_CLIENT\u{1}{to}\u{2}");
    let header = send_header(&reply_topic("DefaultCluster"), 0, &properties);
    Frame::request(request::SEND_REPLY_MESSAGE_V2).with_header(&header).with_body(body.to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reply_reaches_the_client_that_has_asked_and_is_stored() {
    let broker = Fixture::start().await;
    let (_client, mut pushed) = requester(&broker, "c1").await;
    let (_other, mut nothing) = requester(&broker, "c2").await;
    let answer = broker.call(reply("c1", "yes")).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    assert!(answer.ext.contains_key(MSG_REGION) && answer.header::<SendMessageResponse>().is_ok());
    let push = pushed.recv().await.expect("a push");
    let header: PushReplyMessageRequest = push.header().expect("a push's header");
    let properties = header.properties.unwrap_or_default();
    assert_eq!((push.code, &push.body[..]), (request::PUSH_REPLY_MESSAGE_TO_CLIENT, &b"yes"[..]));
    assert_eq!(proto::properties::get(&properties, "CORRELATION_ID"), Some("7"));
    assert!(proto::properties::get(&properties, "PUSH_REPLY_TIME").is_some());
    assert!(nothing.try_recv().is_err());
    let (stored, _) = broker.pull(&reply_topic("DefaultCluster"), 0, "*", DEADLINE).await;
    assert_eq!(bodies(&stored), ["yes"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replier_is_told_what_became_of_its_reply() {
    let broker = Fixture::start_with(|it| it.store_reply_message_enable = false).await;
    let (_client, mut pushed) = requester(&broker, "c1").await;
    let gone = broker.call(reply("c3", "to nobody")).await;
    assert_eq!(gone.code, response::SYSTEM_ERROR);
    assert!(gone.remark.as_deref().is_some_and(|it| it.contains("channel of <c3> not found")), "{:?}", gone.remark);
    // The old form, whose fields have long names.
    let mut old = Frame::request(request::SEND_REPLY_MESSAGE).with_body("yes");
    reply("c1", "").header::<SendMessageRequest>().expect("a send").write_v1(&mut old.ext);
    let answer = broker.call(old.clone()).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    assert_eq!(answer.header::<SendMessageResponse>().map(|it| it.msg_id), Ok("0".to_owned()), "not stored");
    assert_eq!(pushed.recv().await.expect("a push").body, "yes");
    old.ext.insert("topic", "unknown");
    assert_eq!(broker.call(old).await.code, response::TOPIC_NOT_EXIST);
    broker.stop().await;
}
