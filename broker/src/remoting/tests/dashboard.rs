//! The requests behind the pages of RocketMQ's Dashboard, with the values that each page needs. RocketMQ's exporter
//! needs the same, and fails at a value that it cannot parse.

use super::settings::{heartbeat, parsed, topic};
use super::*;
use crate::FlushDiskType;
use std::sync::Arc;

/// A broker with a topic, a producer, and a consumer that has read one of three messages.
async fn busy() -> (Fixture, Client) {
    let broker = Fixture::start().await;
    let create = topic("T", 1, "+message.type=NORMAL");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &create).await.code, response::SUCCESS);
    for body in ["a", "b", "c"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    let consumer = Client::new(ClientOptions::default()).with_handler(Arc::new(|_, asked: Frame| {
        let body = match asked.code {
            request::GET_CONSUMER_RUNNING_INFO if asked.ext.get("jstackEnable").is_some_and(|it| it == "true") => {
                r#"{"jstack":"main\n","mqTable":{}}"#
            }
            request::CONSUME_MESSAGE_DIRECTLY => r#"{"consumeResult":"CR_SUCCESS"}"#,
            _ => return None,
        };
        Some(Frame::response(response::SUCCESS).with_body(body))
    }));
    consumer.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let (_, next) = broker.pull("T", 1, "*", DEADLINE).await;
    assert_eq!(next.next_begin_offset, 3);
    let commit =
        UpdateConsumerOffsetRequest { consumer_group: "CG".into(), topic: "T".into(), queue_id: 0, commit_offset: 1 };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
    (broker, consumer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_page_gets_figures_in_rocketmqs_forms() {
    let (broker, _consumer) = busy().await;
    let KvTable { table } = parsed(&broker.call(Frame::request(request::GET_BROKER_RUNTIME_INFO)).await);
    let value = |key: &str| table.get(key).unwrap_or_else(|| panic!("{key} is missing"));
    for key in [
        "bootTimestamp",
        "brokerVersion",
        "commitLogMaxOffset",
        "commitLogMinOffset",
        "dispatchBehindBytes",
        "dispatchMaxBuffer",
        "earliestMessageTimeStamp",
        "getMessageEntireTimeMax",
        "msgGetTotalTodayMorning",
        "msgGetTotalTodayNow",
        "msgGetTotalYesterdayMorning",
        "msgPutTotalTodayMorning",
        "msgPutTotalTodayNow",
        "msgPutTotalYesterdayMorning",
        "pageCacheLockTimeMills",
        "pullThreadPoolQueueCapacity",
        "pullThreadPoolQueueHeadWaitTimeMills",
        "pullThreadPoolQueueSize",
        "putMessageEntireTimeMax",
        "putMessageSizeTotal",
        "putMessageTimesTotal",
        "queryThreadPoolQueueCapacity",
        "queryThreadPoolQueueHeadWaitTimeMills",
        "queryThreadPoolQueueSize",
        "remainTransientStoreBufferNumbs",
        "sendThreadPoolQueueCapacity",
        "sendThreadPoolQueueHeadWaitTimeMills",
        "sendThreadPoolQueueSize",
        "startAcceptSendRequestTimeStamp",
    ] {
        assert!(value(key).parse::<i64>().is_ok(), "{key}={}: want an integer", value(key));
    }
    assert_eq!((value("msgPutTotalTodayNow").as_str(), value("brokerActive").as_str()), ("3", "true"));
    for key in ["commitLogDiskRatio", "consumeQueueDiskRatio", "putMessageAverageSize", "putLatency99", "putLatency999"]
    {
        assert!(value(key).parse::<f64>().is_ok(), "{key}={}: want a number", value(key));
    }
    for key in ["putTps", "getFoundTps", "getMissTps", "getTotalTps", "getTransferredTps"] {
        let rates: Result<Vec<f64>, _> = value(key).split(' ').map(str::parse).collect();
        assert_eq!(rates.map(|it| it.len()), Ok(3), "{key}={}", value(key));
    }
    let counts: Vec<u64> = value("putMessageDistributeTime")
        .split_whitespace()
        .filter_map(|it| it.rsplit_once(':')?.1.parse().ok())
        .collect();
    assert_eq!((counts.len(), counts.iter().sum::<u64>()), (13, 3));
    assert_eq!(value("commitLogDirCapacity").split(' ').count(), 8, "the exporter takes the words 2, 3, 6 and 7");
    assert!(value("brokerVersionDesc").starts_with('V'));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_topic_page_gets_types_offsets_and_consumers() {
    let (broker, _consumer) = busy().await;
    let all: TopicConfigSerializeWrapper = parsed(&broker.call(Frame::request(request::GET_ALL_TOPIC_CONFIG)).await);
    let kind = |it: &TopicConfig| it.attributes.get("message.type").cloned();
    assert_eq!(all.topic_config_table.get("T").and_then(kind).as_deref(), Some("NORMAL"));
    let stats: TopicStatsTable =
        parsed(&broker.ask(request::GET_TOPIC_STATS_INFO, &GetTopicStatsInfoRequest { topic: "T".into() }).await);
    let [(_, offset)] = stats.offset_table.as_slice() else { panic!("{stats:?}") };
    assert_eq!((offset.min_offset, offset.max_offset), (0, 3));
    assert!(offset.last_update_timestamp > 0);
    let system: proto::body::TopicList =
        parsed(&broker.call(Frame::request(request::GET_SYSTEM_TOPIC_LIST_FROM_BROKER)).await);
    assert_eq!(
        ["DefaultCluster_REPLY_TOPIC", "T"].map(|name| system.topic_list.iter().any(|it| it == name)),
        [true, false]
    );
    let who = QueryTopicConsumeByWhoRequest { topic: "T".into() };
    let groups: GroupList = parsed(&broker.ask(request::QUERY_TOPIC_CONSUME_BY_WHO, &who).await);
    assert_eq!(groups.group_list, ["CG".to_owned()].into());
    // The page sends a topic's attributes with a sign when it changes them, and a list of topics does so too.
    let list = r#"{"topicConfigList":[{"topicName":"T","attributes":{"+message.type":"FIFO"},"readQueueNums":1,
        "writeQueueNums":1,"perm":6}]}"#;
    let put = Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(list);
    assert_eq!(broker.call(put).await.code, response::SUCCESS);
    let get = GetTopicConfigRequest { topic: "T".into() };
    let changed: TopicConfig = parsed(&broker.ask(request::GET_TOPIC_CONFIG, &get).await);
    assert_eq!(changed.attributes, [("message.type".to_owned(), "FIFO".to_owned())].into());
    for (name, key) in [
        ("TOPIC_PUT_NUMS", "T"),
        ("TOPIC_PUT_SIZE", "T"),
        ("GROUP_GET_NUMS", "T@CG"),
        ("GROUP_GET_SIZE", "T@CG"),
        ("BROKER_PUT_NUMS", "DefaultCluster"),
        ("BROKER_GET_NUMS", "DefaultCluster"),
    ] {
        let view = ViewBrokerStatsDataRequest { stats_name: name.into(), stats_key: key.into() };
        let _: BrokerStatsData = parsed(&broker.ask(request::VIEW_BROKER_STATS_DATA, &view).await);
    }
    let unknown = ViewBrokerStatsDataRequest { stats_name: "TOPIC_PUT_NUMS".into(), stats_key: "U".into() };
    let unknown = broker.ask(request::VIEW_BROKER_STATS_DATA, &unknown).await;
    assert_eq!(unknown.remark.as_deref(), Some("The stats <TOPIC_PUT_NUMS> <U> not exist"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_consumer_page_gets_groups_progress_and_clients() {
    let (broker, _consumer) = busy().await;
    let groups = broker.call(Frame::request(request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG)).await;
    assert!(parsed::<SubscriptionGroupWrapper>(&groups).subscription_group_table.contains_key("CG"));
    let stats = GetConsumeStatsRequest { consumer_group: "CG".into(), topic: None, topic_list: None };
    let stats: ConsumeStats = parsed(&broker.ask(request::GET_CONSUME_STATS, &stats).await);
    let of_topic = |stats: &ConsumeStats| {
        stats.offset_table.iter().find(|(queue, _)| queue.topic == "T").map(|it| it.1.clone()).expect("the topic")
    };
    let progress = of_topic(&stats);
    assert_eq!((progress.broker_offset, progress.consumer_offset, progress.pull_offset), (3, 1, 1));
    assert!(progress.last_timestamp > 0);
    let all = GetConsumeStatsInBrokerRequest { is_order: Some(false) };
    let all: ConsumeStatsList = parsed(&broker.ask(request::GET_BROKER_CONSUME_STATS, &all).await);
    assert_eq!((all.total_diff, all.total_inflight_diff), (2, 0));
    let connections = GetConsumerConnectionListRequest { consumer_group: "CG".into() };
    let connections: ConsumerConnection =
        parsed(&broker.ask(request::GET_CONSUMER_CONNECTION_LIST, &connections).await);
    assert_eq!(connections.connection_set.len(), 1);
    assert!(connections.connection_set[0].version > 0 && connections.message_model.is_some());
    let running = GetConsumerRunningInfoRequest {
        consumer_group: "CG".into(),
        client_id: "c1".into(),
        jstack_enable: Some(true),
    };
    let running = broker.ask(request::GET_CONSUMER_RUNNING_INFO, &running).await;
    assert!(String::from_utf8_lossy(&running.body).contains("jstack"));
    let span = QueryConsumeTimeSpanRequest { topic: "T".into(), group: "CG".into() };
    let span: QueryConsumeTimeSpanBody = parsed(&broker.ask(request::QUERY_CONSUME_TIME_SPAN, &span).await);
    let [queue] = span.consume_time_span_set.as_slice() else { panic!("{span:?}") };
    assert!(0 < queue.min_time_stamp && queue.min_time_stamp <= queue.max_time_stamp, "{queue:?}");
    let subscription = QuerySubscriptionByConsumerRequest { group: "CG".into(), topic: Some("T".into()) };
    let subscription: QuerySubscriptionResponseBody =
        parsed(&broker.ask(request::QUERY_SUBSCRIPTION_BY_CONSUMER, &subscription).await);
    assert_eq!(subscription.subscription_data.map(|it| it.sub_string).as_deref(), Some("*"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_producer_page_gets_all_producers() {
    let (broker, _consumer) = busy().await;
    let all: ProducerTableInfo = parsed(&broker.call(Frame::request(request::GET_ALL_PRODUCER_INFO)).await);
    let [producer] = all.data.get("PG").map(Vec::as_slice).unwrap_or_default() else { panic!("{all:?}") };
    assert_eq!((producer.client_id.as_str(), producer.remote_ip.starts_with("127.0.0.1")), ("c1", true));
    let age = node::clock::wall_ms() - producer.last_update_timestamp;
    assert!((-1_000..DEADLINE.as_millis() as i64).contains(&age), "{age} ms");
    let group = GetProducerConnectionListRequest { producer_group: "PG".into() };
    let group: ProducerConnection = parsed(&broker.ask(request::GET_PRODUCER_CONNECTION_LIST, &group).await);
    assert_eq!(group.connection_set.len(), 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_message_page_finds_a_message_and_has_it_consumed() {
    let (broker, _consumer) = busy().await;
    let sent: SendMessageResponse = broker.send("T", 0, "d").await.header().expect("a send answer");
    let directly = ConsumeMessageDirectlyRequest {
        consumer_group: "CG".into(),
        client_id: Some("c1".into()),
        msg_id: Some(sent.msg_id),
        topic: Some("T".into()),
        ..Default::default()
    };
    let result: ConsumeMessageDirectlyResult = parsed(&broker.ask(request::CONSUME_MESSAGE_DIRECTLY, &directly).await);
    assert_eq!(result.consume_result.as_deref(), Some("CR_SUCCESS"));
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let queue = QueryConsumeQueueRequest {
        topic: "T".into(),
        queue_id: 0,
        index: 1,
        count: 2,
        consumer_group: Some("CG".into()),
    };
    let queue: QueryConsumeQueueResponseBody = parsed(&broker.ask(request::QUERY_CONSUME_QUEUE, &queue).await);
    assert_eq!((queue.min_queue_index, queue.max_queue_index, queue.queue_data.len()), (0, 4, 2));
    assert!(queue.queue_data.iter().all(|it| it.eval && it.physic_size > 0), "{queue:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_may_have_expired_files_deleted_at_once() {
    let broker = Fixture::start_with(|it| {
        it.file_reserved_time = 0;
        it.flush_disk_type = FlushDiskType::SyncFlush;
        // The broker itself deletes nothing meanwhile.
        it.clean_resource_interval = 3_600_000;
    })
    .await;
    let first = async || {
        let info: KvTable = parsed(&broker.call(Frame::request(request::GET_BROKER_RUNTIME_INFO)).await);
        info.table["commitLogMinOffset"].parse::<i64>().expect("an offset")
    };
    for code in [request::CLEAN_EXPIRED_CONSUMEQUEUE, request::CLEAN_UNUSED_TOPIC, request::DELETE_EXPIRED_COMMITLOG] {
        // A file of the log has room for one of them.
        for _ in 0..2 {
            assert_eq!(broker.send("T", 0, &"x".repeat(600_000)).await.code, response::SUCCESS);
        }
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        let before = first().await;
        assert_eq!(broker.call(Frame::request(code)).await.code, response::SUCCESS);
        assert!(first().await > before, "{code}");
    }
    broker.stop().await;
}

#[tokio::test]
async fn the_refusal_of_a_list_names_its_entry() {
    let broker = Fixture::start().await;
    let topics = r#"{"topicConfigList":[{"topicName":"good"},{"topicName":"bad","perm":99}]}"#;
    let groups = r#"{"groupConfigList":[{"groupName":"good"},{"groupName":"bad","retryQueueNums":99999}]}"#;
    for (code, list) in
        [(request::UPDATE_AND_CREATE_TOPIC_LIST, topics), (request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST, groups)]
    {
        let why = broker.call(Frame::request(code).with_body(list)).await.remark.unwrap_or_default();
        assert!(why.starts_with("`bad` in the list: "), "{why}");
    }
    broker.stop().await;
}
