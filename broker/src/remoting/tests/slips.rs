//! Mistakes of operators and applications that are refused before they hide messages, or go unnoticed.

use super::settings::topic;
use super::*;
use expect_test::expect;

async fn update(broker: &Fixture, read_queue_nums: i32, write_queue_nums: i32, attributes: &str) -> String {
    let request = CreateTopicRequest { read_queue_nums, write_queue_nums, ..topic("T", 0, attributes) };
    broker.ask(request::UPDATE_AND_CREATE_TOPIC, &request).await.remark.unwrap_or("done".into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_change_of_a_topic_hides_a_queue_that_has_or_gets_unread_messages() {
    let broker = Fixture::start().await;
    let mut said = vec![update(&broker, 8, 16, "").await, update(&broker, 8, 8, "").await];
    broker.succeed(send("T", 7, "unread", "")).await;
    said.push(update(&broker, 4, 4, "").await);
    broker.commit("T", 0, 0).await;
    said.extend([update(&broker, 4, 4, "").await, update(&broker, 8, 4, "").await]);
    broker.commit("T", 7, 1).await;
    said.push(update(&broker, 4, 4, "").await);
    expect![[r#"
        topic T: writeQueueNums 16 is above readQueueNums 8, so nobody would get the messages of the other queues: give both numbers, as in `updateTopic -r 16 -w 16`
        done
        topic T: readQueueNums 4 would hide queue 7, in which no group has read 1 of the messages: lower only writeQueueNums with `updateTopic -r 8 -w 4`, and readQueueNums when they are read or have expired
        topic T: readQueueNums 4 would hide queue 7, in which group CG has not read 1 of the messages: lower only writeQueueNums with `updateTopic -r 8 -w 4`, and readQueueNums when it has read them, or after `skipAccumulatedMessage`
        done
        done"#]].assert_eq(&said.join("\n"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_attribute_without_effect_is_refused() {
    let broker = Fixture::start().await;
    let mut said = Vec::new();
    for attributes in
        ["+deduplicateSend=true", "+message.typ=FIFO", "+retention.ms=1", "+reserve.time=3d", "+expireUnread=1"]
    {
        said.push(update(&broker, 1, 1, attributes).await);
    }
    let attributes = [("+priority.facter".into(), "1".into())].into();
    let group = SubscriptionGroupConfig { group_name: "G".into(), attributes, ..Default::default() };
    let create = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group));
    said.extend(broker.call(create).await.remark);
    expect![[r#"
        topics have no attribute `deduplicateSend`; did you mean `deduplicateSends`?
        topics have no attribute `message.typ`; did you mean `message.type`?
        topics have no attribute `retention.ms`; they have message.type, deduplicateSends, expireUnread, lite.topic.expiration, queue.type, cleanup.policy, reserve.time, limit.messages, limit.bytes, limit.storage
        reserve.time=3d: want a number of hours, at least -1
        expireUnread=1: want true or false
        groups have no attribute `priority.facter`; did you mean `priority.factor`?"#]].assert_eq(&said.join("\n"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_with_a_namespace_is_refused_by_name() {
    let broker = Fixture::start().await;
    for request in [send("T", 0, "x", ""), pull("T", 0, "*", Duration::ZERO), Frame::request(request::HEART_BEAT)] {
        let answer = broker.call(request.with_ext("nsd", true).with_ext("ns", "staging")).await;
        assert!(answer.remark.as_ref().is_some_and(|it| it.starts_with("namespaceV2 is `staging`")), "{answer:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_store_with_controllers_gets_no_fixed_role() {
    let root = Fixture::start().await.stop().await;
    std::fs::write(root.path().join("brokerIdentity"), "DefaultCluster#broker-a#2").expect("written");
    let refused = crate::start(config(root.path()), CancellationToken::new()).await.err().expect("no start");
    assert!(refused.to_string().contains("`enableControllerMode=true`"), "{refused}");
}
