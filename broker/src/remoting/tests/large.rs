//! Tables and requests of unusual size: answers in parts, limits for what clients can name.

use super::*;
use crate::peers::sync::ask_master;
use catalog::sync::{SyncBody, SyncRequest, SyncVersion, Wanted};
use proto::{BrokerId, Epoch};

fn group(name: String) -> ConsumerData {
    ConsumerData { group_name: name, ..Default::default() }
}

async fn heartbeat(broker: &Fixture, groups: impl Iterator<Item = String>) {
    let data = HeartbeatData {
        client_id: "c".into(),
        consumer_data_set: groups.map(group).collect(),
        ..HeartbeatData::default()
    };
    let answer = broker.call(Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
}

async fn groups(broker: &Fixture) -> usize {
    let answer = broker.call(Frame::request(request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG)).await;
    let wrapper: SubscriptionGroupWrapper = proto::json::from_slice(&answer.body).expect("groups");
    wrapper.subscription_group_table.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_heartbeat_creates_no_thousands_of_groups() {
    let broker = Fixture::start().await;
    let before = groups(&broker).await;
    heartbeat(&broker, (0..2000).map(|it| format!("g{it}"))).await;
    assert_eq!(groups(&broker).await - before, 500);
    broker.stop().await;
}

/// Decoded, each empty object would take a hundred times its size.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heartbeat_of_millions_of_nothings_is_refused() {
    let broker = Fixture::start().await;
    let data = format!("{{\"clientID\":\"c\",\"consumerDataSet\":[{}{{}}]}}", "{},".repeat(1 << 21));
    let answer = broker.call(Frame::request(request::HEART_BEAT).with_body(data)).await;
    assert_eq!(answer.code, response::SYSTEM_ERROR);
    assert!(answer.remark.is_some_and(|it| it.contains("want at most 4194304")));
    broker.stop().await;
}

/// Parts are small in these tests.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_puts_together_what_does_not_fit_one_frame() {
    let broker = Fixture::start().await;
    heartbeat(&broker, (0..400).map(|it| format!("group-{}", it * 7919 % 10_007))).await;
    let has = SyncVersion { master_epoch: Epoch(-1), settings: 0, offsets: 0 };
    let request = SyncRequest { broker_id: BrokerId(2), has, ..SyncRequest::default() };
    let (header, body) = ask_master(&broker.client, &broker.as_master(), "broker-a", request).await.expect("an answer");
    assert!(header.begins.is_some());
    let body: SyncBody = proto::json::from_slice(&header.packing.unpack(body).expect("unpacked")).expect("readable");
    assert!(body.groups.expect("all groups").subscription_group_table.len() >= 400);
    let gone = SyncRequest { wants: Wanted::Rest { answer: 99, from: 0 }, ..request };
    assert!(ask_master(&broker.client, &broker.as_master(), "broker-a", gone).await.is_err());
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_does_not_wait_for_the_statistics_of_a_wide_topic() {
    let broker = Fixture::start().await;
    let wide = CreateTopicRequest {
        topic: "Wide".into(),
        default_topic: Some("TBW102".into()),
        read_queue_nums: 65_536,
        write_queue_nums: 65_536,
        perm: 6,
        ..Default::default()
    };
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &wide).await.code, response::SUCCESS);
    assert_eq!(broker.send("T", 0, "x").await.code, response::SUCCESS);
    let ask = GetTopicStatsInfoRequest { topic: "Wide".into() };
    {
        let mut stats = std::pin::pin!(broker.ask(request::GET_TOPIC_STATS_INFO, &ask));
        tokio::select! {
            biased;
            _ = &mut stats => panic!("the send was behind it"),
            sent = broker.send("T", 0, "y") => assert_eq!(sent.code, response::SUCCESS),
        }
        assert_eq!(stats.await.code, response::SUCCESS);
    }
    broker.stop().await;
}

/// One pop looks at all queues of a topic, for any group that a stranger invents.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_of_a_wide_topic_keeps_no_send_waiting_and_leaves_room_for_other_groups() {
    let broker = Fixture::start().await;
    // The table of offsets has room for 10,000 in these tests.
    let wide = super::settings::topic("Wide", 12_000, "");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &wide).await.code, response::SUCCESS);
    assert_eq!(broker.send("T", 0, "x").await.code, response::SUCCESS);
    let pop = PopMessageRequest {
        consumer_group: "invented".into(),
        topic: "Wide".into(),
        queue_id: -1,
        max_msg_nums: 32,
        invisible_time: 60_000,
        ..Default::default()
    };
    {
        let mut popped = std::pin::pin!(broker.ask(request::POP_MESSAGE, &pop));
        tokio::select! {
            biased;
            _ = &mut popped => panic!("the send was behind it"),
            sent = broker.send("T", 0, "y") => assert_eq!(sent.code, response::SUCCESS),
        }
        assert_eq!(popped.await.code, response::POLLING_TIMEOUT);
    }
    let (consumer_group, topic) = ("TOOLS_CONSUMER".to_owned(), "T".to_owned());
    let read = UpdateConsumerOffsetRequest { consumer_group, topic, queue_id: 0, commit_offset: 1 };
    let committed = broker.ask(request::UPDATE_CONSUMER_OFFSET, &read).await;
    assert_eq!(committed.code, response::SUCCESS, "{:?}", committed.remark);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_queues_that_exist_are_locked_by_groups_that_exist() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "x").await.code, response::SUCCESS);
    let queue = |topic: &str, queue_id| MessageQueue { broker_name: "broker-a".into(), topic: topic.into(), queue_id };
    let lock = async |group: &str| {
        let body = LockBatchRequestBody {
            consumer_group: group.into(),
            client_id: "c".into(),
            mq_set: [queue("T", 0), queue("T", 4), queue("None", 0)].into(),
            ..Default::default()
        };
        let answer = broker.call(Frame::request(request::LOCK_BATCH_MQ).with_body(proto::json::to_vec(&body))).await;
        let locked: LockBatchResponseBody = proto::json::from_slice(&answer.body).expect("queues");
        locked.lock_ok_mq_set.into_iter().collect::<Vec<_>>()
    };
    assert_eq!(lock("TOOLS_CONSUMER").await, [queue("T", 0)]);
    assert_eq!(lock("nobody").await, []);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_of_lite_topics_has_limits_too() {
    let broker = Fixture::start().await;
    for (topic, names, times, want) in [
        (1, 1, 1, response::SUCCESS),
        (1_000, 1, 1, response::ILLEGAL_OPERATION),
        (1, 2_001, 1, response::LITE_SUBSCRIPTION_QUOTA_EXCEEDED),
        (1, 1, 1_001, response::ILLEGAL_OPERATION),
    ] {
        let (topic, names) = ("T".repeat(topic), Vec::from_iter((0..names).map(|it| format!("n{it}"))));
        let one = serde_json::json!({
            "action": "PARTIAL_REMOVE", "clientId": "c", "group": "g", "topic": topic, "liteTopicSet": names
        });
        let body = serde_json::json!({ "subscriptionSet": vec![one; times] }).to_string();
        let answer = broker.call(Frame::request(request::LITE_SUBSCRIPTION_CTL).with_body(body)).await;
        assert_eq!(answer.code, want, "{:?}", answer.remark);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_that_fits_no_frame_is_not_computed() {
    let broker = Fixture::start().await;
    let of_group = |code| Frame::request(code).with_ext("consumerGroup", "TOOLS_CONSUMER");
    for topic in ["A", "B", "C"] {
        let wide = CreateTopicRequest {
            topic: topic.into(),
            read_queue_nums: 65_536,
            write_queue_nums: 1,
            perm: 6,
            ..Default::default()
        };
        assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &wide).await.code, response::SUCCESS);
        let commit = of_group(request::UPDATE_CONSUMER_OFFSET).with_ext("topic", topic).with_ext("queueId", 0);
        assert_eq!(broker.call(commit.with_ext("commitOffset", 0)).await.code, response::SUCCESS);
    }
    for code in [request::GET_CONSUME_STATS, request::GET_BROKER_CONSUME_STATS] {
        let why = broker.call(of_group(code)).await.remark.unwrap_or_default();
        assert!(why.starts_with("too many queues"), "{code}: {why}");
    }
    for (code, field) in [(request::GET_CONSUME_STATS, "consumerGroup"), (request::QUERY_CONSUME_TIME_SPAN, "group")] {
        let answer = broker.call(Frame::request(code).with_ext("topic", "A").with_ext(field, "g".repeat(2000))).await;
        assert!(answer.remark.is_some_and(|it| it.contains("name of 2000 bytes")), "{code}");
    }
    broker.stop().await;
}
