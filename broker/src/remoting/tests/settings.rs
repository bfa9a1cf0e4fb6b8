//! Topics, groups, offsets of groups, clients, and what operators ask.

use super::*;
use crate::peers::sync::ask_master;
use catalog::Edit;
use catalog::sync::{SyncBody, SyncRequest, SyncVersion};
use catalog::topics::TopicFile;
use proto::{BrokerId, Epoch};

pub(crate) fn topic(name: &str, queues: i32, attributes: &str) -> CreateTopicRequest {
    CreateTopicRequest {
        topic: name.into(),
        default_topic: Some("TBW102".into()),
        read_queue_nums: queues,
        write_queue_nums: queues,
        perm: 6,
        attributes: Some(attributes.into()),
        ..Default::default()
    }
}

pub(super) fn parsed<T: serde::de::DeserializeOwned>(answer: &Frame) -> T {
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    proto::json::from_slice(&answer.body).expect("a readable body")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_created_changed_shown_and_deleted() {
    let broker = Fixture::start().await;
    let create = topic("T", 3, "+message.type=FIFO");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &create).await.code, response::SUCCESS);
    let shown: TopicConfig =
        parsed(&broker.ask(request::GET_TOPIC_CONFIG, &GetTopicConfigRequest { topic: "T".into() }).await);
    assert_eq!((shown.read_queue_nums, shown.attributes.get("message.type").map(String::as_str)), (3, Some("FIFO")));
    let all: TopicConfigSerializeWrapper = parsed(&broker.call(Frame::request(request::GET_ALL_TOPIC_CONFIG)).await);
    assert!(all.topic_config_table.contains_key("T") && all.topic_config_table.contains_key("TBW102"));
    broker.send("T", 1, "counted").await;
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let ends = async || {
        let asked = GetTopicStatsInfoRequest { topic: "T".into() };
        let stats: TopicStatsTable = parsed(&broker.ask(request::GET_TOPIC_STATS_INFO, &asked).await);
        stats.offset_table.iter().map(|(_, it)| it.max_offset).collect::<Vec<_>>()
    };
    assert_eq!(ends().await, [0, 1, 0]);
    broker.commit("T", 1, 1).await;
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic("T", 1, "")).await.code, response::SUCCESS);
    assert_eq!(ends().await, [0, 1], "a queue with messages is not forgotten");
    let delete = DeleteTopicRequest { topic: "T".into() };
    assert_eq!(broker.ask(request::DELETE_TOPIC_IN_BROKER, &delete).await.code, response::SUCCESS);
    let gone = broker.ask(request::GET_TOPIC_CONFIG, &GetTopicConfigRequest { topic: "T".into() }).await;
    assert_eq!(gone.code, response::TOPIC_NOT_EXIST);
    for bad in [
        topic("TBW102", 1, ""),
        topic("a b", 1, ""),
        topic("T", -1, ""),
        topic("T", 1, "+message.type=Delay"),
        CreateTopicRequest { perm: 99, ..topic("T", 1, "") },
    ] {
        let answer = broker.ask(request::UPDATE_AND_CREATE_TOPIC, &bad).await;
        assert_eq!(answer.code, response::INVALID_PARAMETER, "{bad:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn topics_are_listed_in_pages() {
    let broker = Fixture::start().await;
    let page = |seq, version: Option<String>| GetAllTopicConfigRequest {
        topic_seq: Some(seq),
        data_version: version,
        max_topic_num: Some(4),
    };
    let first = broker.ask(request::GET_ALL_TOPIC_CONFIG, &page(0, None)).await;
    let total = first.header::<GetAllTopicConfigResponse>().ok().and_then(|it| it.total_topic_num).expect("a total");
    let first: TopicConfigSerializeWrapper = parsed(&first);
    let version = String::from_utf8(proto::json::to_vec(&first.data_version)).ok();
    let second: TopicConfigSerializeWrapper =
        parsed(&broker.ask(request::GET_ALL_TOPIC_CONFIG, &page(4, version)).await);
    assert_eq!((first.topic_config_table.len(), second.topic_config_table.len()), (4, 4));
    assert!(first.topic_config_table.keys().all(|it| !second.topic_config_table.contains_key(it)));
    assert!(total > 8, "{total}");
    let stale: TopicConfigSerializeWrapper =
        parsed(&broker.ask(request::GET_ALL_TOPIC_CONFIG, &page(4, Some("{}".into()))).await);
    assert_eq!(stale.topic_config_table, first.topic_config_table, "a changed table starts over");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_are_kept_per_group_and_unknown_ones_start_at_zero_on_a_young_queue() {
    let broker = Fixture::start().await;
    broker.send("T", 0, "x").await;
    let query = |group: &str, zero| QueryConsumerOffsetRequest {
        consumer_group: group.into(),
        topic: "T".into(),
        queue_id: 0,
        set_zero_if_not_found: zero,
    };
    let zero = broker.ask(request::QUERY_CONSUMER_OFFSET, &query("CG", None)).await;
    assert_eq!(zero.header::<OffsetResponse>().map(|it| it.offset), Ok(0));
    let none = broker.ask(request::QUERY_CONSUMER_OFFSET, &query("CG", Some(false))).await;
    assert_eq!(none.code, response::QUERY_NOT_FOUND);
    let commit = |group: &str, topic: &str| UpdateConsumerOffsetRequest {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: 0,
        commit_offset: 1,
    };
    let code = async |it: UpdateConsumerOffsetRequest| broker.ask(request::UPDATE_CONSUMER_OFFSET, &it).await.code;
    assert_eq!(code(commit("Unknown", "T")).await, response::SUBSCRIPTION_GROUP_NOT_EXIST);
    assert_eq!(code(commit("TOOLS_CONSUMER", "Unknown")).await, response::TOPIC_NOT_EXIST);
    assert_eq!(code(commit("TOOLS_CONSUMER", "T")).await, response::SUCCESS);
    let table: ConsumerOffsetTable = parsed(&broker.call(Frame::request(request::GET_ALL_CONSUMER_OFFSET)).await);
    assert_eq!(table.offset_table.get("T@TOOLS_CONSUMER").and_then(|it| it.get(&0)), Some(&1));
    let by: GroupList = parsed(
        &broker.ask(request::QUERY_TOPIC_CONSUME_BY_WHO, &QueryTopicConsumeByWhoRequest { topic: "T".into() }).await,
    );
    assert!(by.group_list.contains("TOOLS_CONSUMER"));
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let stats =
        GetConsumeStatsRequest { consumer_group: "TOOLS_CONSUMER".into(), topic: Some("T".into()), topic_list: None };
    let stats: ConsumeStats = parsed(&broker.ask(request::GET_CONSUME_STATS, &stats).await);
    let first = stats
        .offset_table
        .iter()
        .find(|(it, _)| it.queue_id == 0)
        .map(|(_, it)| (it.broker_offset, it.consumer_offset));
    assert_eq!(first, Some((1, 1)));
    broker.stop().await;
}

/// RocketMQ's clients begin at the end of a queue without an offset.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_misses_nothing_of_a_queue_that_was_added_while_it_was_away() {
    let broker = Fixture::start_with(|it| it.file_reserved_time = 0).await;
    let query = QueryConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
        queue_id: 1,
        set_zero_if_not_found: None,
    };
    let one = broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic("T", 1, "")).await;
    assert_eq!((one.code, broker.send("T", 0, "read").await.code), (response::SUCCESS, response::SUCCESS));
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let read = UpdateConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
        queue_id: 0,
        commit_offset: 1,
    };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &read).await.code, response::SUCCESS);
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic("T", 2, "")).await.code, response::SUCCESS);
    // The first messages expire, so the queue no longer begins with 0.
    for _ in 0..5 {
        assert_eq!(broker.send("T", 1, &"x".repeat(400 << 10)).await.code, response::SUCCESS);
    }
    let begins = async {
        loop {
            broker.call(Frame::request(request::DELETE_EXPIRED_COMMITLOG)).await;
            let first = GetMinOffsetRequest { topic: "T".into(), queue_id: 1 };
            match broker.ask(request::GET_MIN_OFFSET, &first).await.header::<OffsetResponse>() {
                Ok(OffsetResponse { offset: 1.. }) => return,
                _ => tokio::time::sleep(Duration::from_millis(5)).await,
            }
        }
    };
    tokio::time::timeout(DEADLINE, begins).await.expect("files expire");
    let first = broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(first.code, response::SUCCESS, "{:?}", first.remark);
    broker.stop().await;
}

pub(super) fn heartbeat(client: &str, subscribed: &[&str]) -> Frame {
    let subscription = |topic: &&str| SubscriptionData {
        topic: (*topic).into(),
        sub_string: "*".into(),
        sub_version: 1,
        ..Default::default()
    };
    let consumer = ConsumerData {
        group_name: "CG".into(),
        message_model: "CLUSTERING".into(),
        subscription_data_set: subscribed.iter().map(subscription).collect(),
        ..Default::default()
    };
    let data = HeartbeatData {
        client_id: client.into(),
        consumer_data_set: vec![consumer],
        producer_data_set: vec![ProducerData { group_name: "PG".into() }],
        ..Default::default()
    };
    Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))
}

/// All heartbeats and most pulls need the same lock.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heartbeat_that_names_a_large_group_many_times_keeps_nobody_waiting() {
    let broker = Fixture::start().await;
    let topics: Vec<_> = (0..99_000).map(|it| format!(r#"{{"topic":"{it}"}}"#)).collect();
    let beat = |more: &str, groups: &str| {
        let body = format!(r#"{{"clientID":"c","heartbeatFingerprint":7,{more}"consumerDataSet":[{groups}]}}"#);
        Frame::request(request::HEART_BEAT).with_body(body)
    };
    let full = format!(r#"{{"groupName":"CG","subscriptionDataSet":[{}]}}"#, topics.join(","));
    assert_eq!(broker.call(beat("", &full)).await.code, response::SUCCESS);
    let short = vec![r#"{"groupName":"CG"}"#; 5_000].join(",");
    assert_eq!(broker.call(beat(r#""withoutSub":true,"#, &short)).await.code, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_heartbeat_brings_group_retry_topic_and_client_list() {
    let broker = Fixture::start().await;
    let list = GetConsumerListByGroupRequest { consumer_group: "CG".into() };
    assert_eq!(broker.ask(request::GET_CONSUMER_LIST_BY_GROUP, &list).await.code, response::SYSTEM_ERROR);
    let answer = broker.call(heartbeat("c1", &["T"])).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    assert_eq!(answer.version, proto::VERSION, "clients decide by it what the broker can do");
    let ids: GetConsumerListByGroupResponseBody = parsed(&broker.ask(request::GET_CONSUMER_LIST_BY_GROUP, &list).await);
    assert_eq!(ids.consumer_id_list, ["c1"]);
    let retry = GetTopicConfigRequest { topic: "%RETRY%CG".into() };
    assert_eq!(parsed::<TopicConfig>(&broker.ask(request::GET_TOPIC_CONFIG, &retry).await).write_queue_nums, 1);
    let connections = GetConsumerConnectionListRequest { consumer_group: "CG".into() };
    let connection: ConsumerConnection = parsed(&broker.ask(request::GET_CONSUMER_CONNECTION_LIST, &connections).await);
    assert!(connection.subscription_table.contains_key("T"));
    // A second client on a connection of its own; when that closes, the group shrinks.
    let other = Client::new(ClientOptions::default());
    let beat = other.call(&broker.address, heartbeat("c2", &["T"]), DEADLINE).await.expect("an answer");
    assert_eq!(beat.code, response::SUCCESS);
    broker.until(|it| it.contains("\"consumers\":2")).await;
    other.close(&broker.address);
    broker.until(|it| it.contains("\"consumers\":1")).await;
    let leave = UnregisterClientRequest {
        client_id: "c1".into(),
        producer_group: Some("PG".into()),
        consumer_group: Some("CG".into()),
    };
    assert_eq!(broker.ask(request::UNREGISTER_CLIENT, &leave).await.code, response::SUCCESS);
    assert_eq!(
        broker.ask(request::GET_CONSUMER_CONNECTION_LIST, &connections).await.code,
        response::CONSUMER_NOT_ONLINE
    );
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_are_told_to_rebalance_when_one_joins() {
    let broker = Fixture::start().await;
    let (told, mut notices) = tokio::sync::mpsc::unbounded_channel();
    let first = Client::new(ClientOptions::default()).with_handler(std::sync::Arc::new(move |_, command| {
        let _ = told.send((command.code, command.ext));
        None
    }));
    first.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
    let wait = async |notices: &mut tokio::sync::mpsc::UnboundedReceiver<(i32, PackedFields)>| {
        tokio::time::timeout(DEADLINE, notices.recv()).await.expect("a notice").expect("a connection")
    };
    assert_eq!(wait(&mut notices).await.0, request::NOTIFY_CONSUMER_IDS_CHANGED);
    broker.call(heartbeat("c2", &["T"])).await;
    let (code, ext) = wait(&mut notices).await;
    assert_eq!(code, request::NOTIFY_CONSUMER_IDS_CHANGED);
    assert_eq!(ext.get("consumerGroup"), Some("CG"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_locked_by_one_client_at_a_time() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "x").await.code, response::SUCCESS);
    let queue = MessageQueue { broker_name: "broker-a".into(), queue_id: 0, topic: "T".into() };
    let ask = |code, client: &str| {
        let body = LockBatchRequestBody {
            client_id: client.into(),
            consumer_group: "TOOLS_CONSUMER".into(),
            mq_set: [queue.clone()].into(),
            only_this_broker: false,
        };
        Frame::request(code).with_body(proto::json::to_vec(&body))
    };
    let held = async |client| {
        let answer = broker.call(ask(request::LOCK_BATCH_MQ, client)).await;
        parsed::<LockBatchResponseBody>(&answer).lock_ok_mq_set.len()
    };
    assert_eq!((held("a").await, held("b").await), (1, 0));
    assert_eq!(broker.call(ask(request::LOCK_BATCH_MQ, &"x".repeat(1025))).await.code, response::SYSTEM_ERROR);
    assert_eq!(broker.call(ask(request::UNLOCK_BATCH_MQ, "a")).await.code, response::SUCCESS);
    assert_eq!(held("b").await, 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operators_see_figures_settings_and_roles() {
    let broker = Fixture::start().await;
    let info: KvTable = parsed(&broker.call(Frame::request(request::GET_BROKER_RUNTIME_INFO)).await);
    for key in [
        "brokerVersionDesc",
        "putTps",
        "getTransferredTps",
        "commitLogDiskRatio",
        "earliestMessageTimeStamp",
        "brokerActive",
    ] {
        assert!(info.table.contains_key(key), "{key}");
    }
    let config = broker.call(Frame::request(request::GET_BROKER_CONFIG)).await;
    let text = String::from_utf8_lossy(&config.body).into_owned();
    assert!(text.contains("brokerName=broker-a\n") && config.ext.contains_key("version"), "{text}");
    let epochs = broker.call(Frame::request(request::GET_BROKER_EPOCH_CACHE)).await;
    assert_eq!(epochs.code, response::SYSTEM_ERROR, "only in controller mode");
    let status: HaRuntimeInfo = parsed(&broker.call(Frame::request(request::GET_BROKER_HA_STATUS)).await);
    assert!(status.master && status.ha_connection_info.is_empty());
    let ha: ExchangeHaInfo =
        broker.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO)).await.header().expect("addresses");
    assert_eq!(ha.master_address.as_deref(), Some(broker.address.as_str()));
    for code in [request::GET_ALL_DELAY_OFFSET, request::GET_ALL_MESSAGE_REQUEST_MODE, request::GET_TIMER_METRICS] {
        let _: serde_json::Value = parsed(&broker.call(Frame::request(code)).await);
    }
    assert_eq!(broker.call(Frame::request(request::GET_TIMER_CHECK_POINT)).await.body.len(), 56);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invented_slaves_are_limited() {
    let broker = Fixture::start().await;
    let poll = async |broker_id| {
        let has = SyncVersion { master_epoch: Epoch(-1), settings: 0, offsets: 0 };
        let header = SyncRequest { broker_id, has, wait: 0, ..SyncRequest::default() };
        broker.ask(request::BATON_METADATA_SYNC, &header).await.code
    };
    for id in (2..).take(crate::server::MOST_SLAVES) {
        assert_eq!(poll(BrokerId(id)).await, response::SUCCESS);
    }
    assert_eq!([poll(BrokerId(1_000)).await, poll(BrokerId(2)).await], [response::SYSTEM_BUSY, response::SUCCESS]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_that_reads_no_updates_is_refused() {
    let broker = Fixture::start().await;
    let answer = broker.call(Frame::request(request::BATON_METADATA_SYNC).with_ext("waitMills", 0)).await;
    assert_eq!(answer.remark.as_deref(), Some(proto::release::TOO_OLD));
    broker.stop().await;
}

/// The answer to a slave's poll, with the version that it brings.
async fn poll_as_slave(broker: &Fixture, has: SyncVersion) -> (SyncVersion, SyncBody) {
    let request =
        SyncRequest { broker_id: BrokerId(2), has, wait: DEADLINE.as_millis() as u64, ..SyncRequest::default() };
    let (header, body) = ask_master(&broker.client, &broker.as_master(), "broker-a", request).await.expect("an answer");
    (header.version, proto::json::from_slice(&header.packing.unpack(body).expect("unpacked")).expect("readable"))
}

fn edits(body: &SyncBody) -> impl Iterator<Item = &Edit> {
    body.updates.iter().flatten().flat_map(|update| &update.edits)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slaves_poll_brings_everything_first_and_then_what_changes() {
    let broker = Fixture::start().await;
    let poll = |has| poll_as_slave(&broker, has);
    let (mut has, body) = poll(SyncVersion::NOTHING).await;
    assert!(matches!(edits(&body).next(), Some(Edit::Snapshot(_))) && body.groups.is_some());
    assert!(body.topics.is_some_and(|it| it.topic_config_table.contains_key("TBW102")));
    let create = topic("New", 1, "");
    // The version may rise once before the topic is created, because a new master raises it.
    let brings_it = async {
        loop {
            let (version, body) = poll(has).await;
            has = version;
            if body.topics.is_some_and(|it| it.topic_config_table.contains_key("New")) {
                break has;
            }
        }
    };
    let brings_it = tokio::time::timeout(DEADLINE, brings_it);
    let (has, created) = tokio::join!(brings_it, broker.ask(request::UPDATE_AND_CREATE_TOPIC, &create));
    assert_eq!(created.code, response::SUCCESS);
    let has = has.expect("the new topic is brought");
    let commit = UpdateConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "New".into(),
        queue_id: 0,
        commit_offset: 0,
    };
    let ((_, body), committed) = tokio::join!(poll(has), broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit));
    assert_eq!(committed.code, response::SUCCESS);
    assert!(body.topics.is_none(), "only the offsets changed");
    let committed = Edit::Offset { key: "New@TOOLS_CONSUMER".into(), queue: 0, offset: 0, popped: None };
    assert!(edits(&body).any(|edit| *edit == committed), "{body:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_beyond_the_end_of_its_queue_is_kept_as_the_end() {
    let broker = Fixture::start().await;
    for body in ["a", "b"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let kept = async |queue_id, commit_offset| {
        let (consumer_group, topic) = ("TOOLS_CONSUMER".to_owned(), "T".to_owned());
        let commit = UpdateConsumerOffsetRequest { consumer_group, topic, queue_id, commit_offset };
        assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
        let query = QueryConsumerOffsetRequest {
            consumer_group: "TOOLS_CONSUMER".into(),
            topic: "T".into(),
            queue_id,
            set_zero_if_not_found: Some(false),
        };
        broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await.header::<OffsetResponse>().map(|it| it.offset)
    };
    assert_eq!(kept(0, 1_000_000).await, Ok(2));
    assert_eq!(kept(0, 1).await, Ok(1), "backwards is a reset");
    assert_eq!(kept(0, 2).await, Ok(2));
    assert_eq!(kept(1, 7).await, Ok(0), "nothing was ever sent there");
    for (queue_id, commit_offset) in [(-1, 0), (4, 0), (0, -1)] {
        let (consumer_group, topic) = ("TOOLS_CONSUMER".to_owned(), "T".to_owned());
        let commit = UpdateConsumerOffsetRequest { consumer_group, topic, queue_id, commit_offset };
        assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SYSTEM_ERROR);
    }
    broker.stop().await;
}

/// The log and its queues were lost or moved away, but the table of offsets was not.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_offset_beyond_the_end_is_moved_back_before_anything_is_appended() {
    let root = tempfile::tempdir().expect("temp dir");
    let offset_table = [("T@TOOLS_CONSUMER".to_owned(), [(0, 5000)].into())].into();
    let offsets = ConsumerOffsetTable { offset_table, ..Default::default() };
    std::fs::create_dir_all(root.path().join("config")).expect("a folder");
    std::fs::write(root.path().join("config/consumerOffset.json"), proto::json::to_vec(&offsets)).expect("written");
    let broker = Fixture::start_on(root, |_| {}).await;
    assert_eq!(broker.send("T", 0, "new").await.code, response::SUCCESS);
    let query = QueryConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
        queue_id: 0,
        set_zero_if_not_found: Some(false),
    };
    let answer = broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(answer.header::<OffsetResponse>().map(|it| it.offset), Ok(0), "{:?}", answer.remark);
    broker.stop().await;
}

/// Java's brokers check the setting at each send. The template topic may still exist from an earlier start.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_makes_no_topic_once_the_setting_says_so() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("Before", 0, "x").await.code, response::SUCCESS);
    let broker = Fixture::start_on(broker.stop().await, |it| it.auto_create_topic_enable = false).await;
    assert_eq!(broker.send("Before", 0, "x").await.code, response::SUCCESS);
    assert_eq!(broker.send("After", 0, "x").await.code, response::TOPIC_NOT_EXIST);
    broker.stop().await;
}

/// A producer that goes on sending creates a deleted topic again. These messages belong to the new topic.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn what_is_sent_after_a_topic_was_gone_is_not_deleted_with_it() {
    /// So many queues that their removal takes a while.
    const QUEUES: i32 = 50;
    let broker = Fixture::start().await;
    let get = GetTopicConfigRequest { topic: "T".into() };
    for round in 0..5 {
        let create = topic("T", QUEUES, "");
        assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &create).await.code, response::SUCCESS);
        for queue_id in 0..QUEUES {
            assert_eq!(broker.send("T", queue_id, "old").await.code, response::SUCCESS);
        }
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        let deleted = std::sync::atomic::AtomicBool::new(false);
        let delete = async {
            let delete = DeleteTopicRequest { topic: "T".into() };
            assert_eq!(broker.ask(request::DELETE_TOPIC_IN_BROKER, &delete).await.code, response::SUCCESS);
            deleted.store(true, std::sync::atomic::Ordering::Release);
        };
        // Send as soon as the topic is gone.
        let produce = async {
            while broker.ask(request::GET_TOPIC_CONFIG, &get).await.code != response::TOPIC_NOT_EXIST {}
            let mut sent = Vec::new();
            while sent.len() < 3 || !deleted.load(std::sync::atomic::Ordering::Acquire) {
                let body = format!("{round}-{}", sent.len());
                assert_eq!(broker.send("T", 0, &body).await.code, response::SUCCESS);
                sent.push(body);
            }
            sent
        };
        let ((), mut sent) = tokio::join!(delete, produce);
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        // The offsets go on after those of the old messages.
        let (_, moved) = broker.pull("T", 0, "*", DEADLINE).await;
        let (answer, _) = broker.pull("T", moved.next_begin_offset, "*", DEADLINE).await;
        // One pull brings at most 32 messages.
        sent.truncate(32);
        assert_eq!(bodies(&answer), sent, "round {round}");
    }
    broker.stop().await;
}

/// The last process has ended between the two parts of a deletion.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_was_begun_is_finished_by_the_next_process() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "old").await.code, response::SUCCESS);
    let root = broker.stop().await;
    let path = root.path().join("config/topics.json");
    let mut topics: TopicFile = proto::json::from_slice(&std::fs::read(&path).expect("written")).expect("readable");
    topics.topic_config_table.remove("T").expect("it is there");
    topics.being_deleted.insert("T".into(), Epoch(0));
    std::fs::write(&path, proto::json::to_vec(&topics)).expect("written");

    let broker = Fixture::start_on(root, |_| {}).await;
    assert_eq!(broker.send("T", 0, "new").await.code, response::SUCCESS, "it waits until the old message is gone");
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let (_, moved) = broker.pull("T", 0, "*", DEADLINE).await;
    let (answer, _) = broker.pull("T", moved.next_begin_offset, "*", DEADLINE).await;
    assert_eq!(bodies(&answer), ["new"]);
    broker.stop().await;
}

/// The log of a broker with a fixed role has only epoch 0. So its message is later than a mark of epoch -1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_is_finished_late_leaves_the_messages_of_later_epochs() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "later").await.code, response::SUCCESS);
    let root = broker.stop().await;
    let path = root.path().join("config/topics.json");
    let mut topics: TopicFile = proto::json::from_slice(&std::fs::read(&path).expect("written")).expect("readable");
    topics.topic_config_table.remove("T").expect("it is there");
    topics.being_deleted.insert("T".into(), Epoch(-1));
    std::fs::write(&path, proto::json::to_vec(&topics)).expect("written");

    let broker = Fixture::start_on(root, |_| {}).await;
    assert_eq!(broker.send("T", 0, "new").await.code, response::SUCCESS, "it waits until the deletion is finished");
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let (answer, _) = broker.pull("T", 0, "*", DEADLINE).await;
    assert_eq!(bodies(&answer), ["later", "new"]);
    broker.stop().await;
}

/// The log of a new replica may lack its beginning, and with it the offsets of old queues and old deletions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_hears_first_where_queues_go_on_and_what_was_deleted() {
    let broker = Fixture::start().await;
    for (topic, count) in [("Deleted", 1), ("T", 3)] {
        for _ in 0..count {
            assert_eq!(broker.send(topic, 1, "x").await.code, response::SUCCESS);
        }
    }
    let delete = DeleteTopicRequest { topic: "Deleted".into() };
    assert_eq!(broker.ask(request::DELETE_TOPIC_IN_BROKER, &delete).await.code, response::SUCCESS);
    let (_, body) = poll_as_slave(&broker, SyncVersion::NOTHING).await;
    let ends = [("Deleted".to_owned(), [(1, 1)].into()), ("T".to_owned(), [(1, 3)].into())];
    assert_eq!(body.queue_ends, ends.into());
    assert!(body.deleted_topics.get("Deleted").is_some_and(|it| *it > 0 && Some(*it) <= body.log_end), "{body:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_made_anew_is_read_from_its_first_message_by_old_and_new_consumers() {
    let broker = Fixture::start().await;
    for body in ["old 0", "old 1"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let delete = DeleteTopicRequest { topic: "T".into() };
    assert_eq!(broker.ask(request::DELETE_TOPIC_IN_BROKER, &delete).await.code, response::SUCCESS);
    for body in ["new 0", "new 1", "new 2"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let (answer, _) = broker.pull("T", 2, "*", DEADLINE).await;
    assert_eq!(bodies(&answer), ["new 0", "new 1", "new 2"], "a consumer that has read both old ones");
    let query = QueryConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
        queue_id: 0,
        set_zero_if_not_found: None,
    };
    let answer = broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(answer.header::<OffsetResponse>().map(|it| it.offset), Ok(2), "a new group");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_gets_no_tables_from_another_process_at_its_masters_address() {
    let broker = Fixture::start().await;
    let elected = ha::MasterAddress { boot_id: Some("another".into()), ..broker.as_master() };
    let request = SyncRequest { broker_id: BrokerId(2), ..Default::default() };
    let refusal = ask_master(&broker.client, &elected, "broker-a", request).await.expect_err("a refusal").to_string();
    assert!(refusal.contains("elected another process"), "{refusal}");
    broker.stop().await;
}
