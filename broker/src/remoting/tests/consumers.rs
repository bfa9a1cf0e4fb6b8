//! What operators ask about consumers: which queues one has, and how far behind a group is.

use super::settings::heartbeat;
use super::*;
use std::sync::Arc;

/// `GET /metrics`.
pub(super) async fn metrics(broker: &Fixture) -> String {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut socket = tokio::net::TcpStream::connect(&broker.address).await.expect("connected");
    let ask = b"GET /metrics HTTP/1.1\r\nHost: broker\r\nConnection: close\r\n\r\n";
    socket.write_all(ask).await.expect("asked");
    let mut page = String::new();
    socket.read_to_string(&mut page).await.expect("answered");
    page
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_is_asked_which_queues_it_has() {
    let broker = Fixture::start().await;
    let consumer = Client::new(ClientOptions::default()).with_handler(Arc::new(|_, asked: Frame| {
        let fields = ["consumerGroup", "clientId"].map(|it| asked.ext.get(it).unwrap_or(""));
        let is_it = asked.code == request::GET_CONSUMER_RUNNING_INFO && fields == ["CG", "c1"];
        let answer = Frame::response(response::SUCCESS).with_body(r#"{"mqTable":{}}"#);
        is_it.then(|| Frame { remark: Some("fine".to_owned()), ..answer })
    }));
    consumer.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
    let ask = |client: &str| GetConsumerRunningInfoRequest {
        consumer_group: "CG".into(),
        client_id: client.into(),
        jstack_enable: None,
    };
    let answer = broker.ask(request::GET_CONSUMER_RUNNING_INFO, &ask("c1")).await;
    assert_eq!((answer.code, &answer.body[..]), (response::SUCCESS, &br#"{"mqTable":{}}"#[..]));
    assert_eq!(answer.remark.as_deref(), Some("fine"), "what the consumer says about its answer");
    let nobody = broker.ask(request::GET_CONSUMER_RUNNING_INFO, &ask("c2")).await;
    assert_eq!(nobody.remark.as_deref(), Some("The Consumer <CG> <c2> not online"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_lag_of_a_group_is_a_metric() {
    let broker = Fixture::start().await;
    for body in ["a", "b", "c"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let commit = UpdateConsumerOffsetRequest {
        consumer_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
        queue_id: 0,
        commit_offset: 1,
    };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
    let page = metrics(&broker).await;
    let sample = |name: &str| page.lines().find(|it| it.starts_with(name)).unwrap_or_else(|| panic!("{name}: {page}"));
    let lag = sample("rocketmq_consumer_lag_messages{");
    assert!(lag.contains(r#"topic="T""#) && lag.contains(r#"consumer_group="TOOLS_CONSUMER""#), "{lag}");
    assert!(lag.ends_with(" 2.0"), "{lag}");
    assert!(sample("rocketmq_send_to_dlq_messages_total{").ends_with(" 0"), "from 0 on");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metric_and_the_progress_of_a_group_have_the_same_lag() {
    let sync = config::FlushDiskType::SyncFlush;
    let broker = Fixture::start_with(|it| (it.file_reserved_time, it.flush_disk_type) = (0, sync)).await;
    let lags = async || {
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        let ask = Frame::request(request::GET_CONSUME_STATS).with_ext("consumerGroup", "TOOLS_CONSUMER");
        let stats: ConsumeStats = super::settings::parsed(&broker.call(ask).await);
        let page = metrics(&broker).await;
        let sample = page.lines().find(|it| it.starts_with("rocketmq_consumer_lag_messages{")).expect("a sample");
        let metric: f64 = sample.rsplit(' ').next().and_then(|it| it.parse().ok()).expect("a number");
        (stats.offset_table.iter().map(|(_, it)| it.broker_offset - it.consumer_offset).sum::<i64>(), metric)
    };
    for queue_id in [0, 0, 1] {
        assert_eq!(broker.send("T", queue_id, "m").await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let (consumer_group, topic) = ("TOOLS_CONSUMER".into(), "T".into());
    let commit = UpdateConsumerOffsetRequest { consumer_group, topic, queue_id: 0, commit_offset: 1 };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
    assert_eq!(lags().await, (2, 2.0), "a queue without an offset counts");
    assert!(!broker.keeps_first_file().await);
    assert_eq!(lags().await, (1, 1.0), "what has expired does not");
    broker.stop().await;
}

/// Thousands of such pulls would be checked after each heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_waits_for_few_heartbeats_and_only_for_its_own_clients() {
    let broker = Fixture::start().await;
    broker.send("T", 0, "a").await;
    let pull = async || {
        let mut header: PullMessageRequest = pull("T", 0, "*", DEADLINE).header().expect("a pull");
        (header.consumer_group, header.sys_flag) = ("Unheard".into(), pull_sys_flag::SUSPEND);
        broker.ask(request::PULL_MESSAGE, &header).await
    };
    pull().await; // creates the group
    for (by, waits) in [(&broker.client, false), (&Client::new(ClientOptions::default()), true)] {
        let heartbeats = async {
            loop {
                by.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
            }
        };
        let began = std::time::Instant::now();
        tokio::select! {
            answer = pull() => assert_eq!(answer.code, response::SUBSCRIPTION_NOT_EXIST, "{:?}", answer.remark),
            () = heartbeats => {}
        }
        assert_eq!(began.elapsed() >= Duration::from_secs(1), waits);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_pull_of_an_unknown_group_waits_for_the_heartbeat_as_later_ones_do() {
    let broker = Fixture::start().await;
    broker.send("T", 0, "a").await;
    let pull = PullMessageRequest {
        consumer_group: "CG".into(),
        topic: "T".into(),
        max_msg_nums: 32,
        sys_flag: pull_sys_flag::SUSPEND,
        suspend_timeout_millis: DEADLINE.as_millis() as i64,
        ..Default::default()
    };
    let settings = GetSubscriptionGroupConfigRequest { group: "CG".into() };
    let heartbeat_after_the_pull = async {
        // The pull creates the group.
        while broker.ask(request::GET_SUBSCRIPTIONGROUP_CONFIG, &settings).await.code != response::SUCCESS {
            tokio::task::yield_now().await;
        }
        broker.call(heartbeat("c1", &["T"])).await
    };
    let (answer, _) = tokio::join!(broker.ask(request::PULL_MESSAGE, &pull), heartbeat_after_the_pull);
    assert_eq!((answer.code, bodies(&answer)), (response::SUCCESS, vec!["a".to_owned()]), "{:?}", answer.remark);
    broker.stop().await;
}

/// This process has got the address of that set's replica, and the consumer's route is old.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_for_another_broker_set_gets_no_messages_of_this_one() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "ours").await.code, response::SUCCESS);
    for (named, code) in [("broker-b", response::SERVICE_NOT_AVAILABLE), ("broker-a", response::SUCCESS)] {
        assert_eq!(broker.call(pull("T", 0, "*", DEADLINE).with_ext("bname", named)).await.code, code, "{named}");
    }
    broker.stop().await;
}

/// Old clients would take the end for the offset of a new group.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_refused_offset_a_client_is_not_told_the_end_of_the_queue() {
    let broker = Fixture::start().await;
    let end = GetMaxOffsetRequest { topic: "T".into(), ..Default::default() };
    let query = QueryConsumerOffsetRequest { consumer_group: "CG".into(), topic: "T".into(), ..Default::default() };
    let query = Frame::request(request::QUERY_CONSUMER_OFFSET).with_header(&query);
    let query = Frame { language: proto::remoting::Language::from_name("GO"), ..query };
    for (named, code) in [("broker-a", response::SUCCESS), ("broker-b", response::SERVICE_NOT_AVAILABLE)] {
        assert_eq!(broker.call(query.clone().with_ext("bname", named)).await.code, code);
        assert_eq!(broker.ask(request::GET_MAX_OFFSET, &end).await.code, code);
    }
    broker.stop().await;
}

/// After a refusal the client would consume its retry topic from offset 0, and ask nobody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_java_client_gives_up_before_its_offset_is_refused() {
    const CLIENT_WAITS: Duration = Duration::from_secs(5);
    let broker = Fixture::start().await;
    let query = QueryConsumerOffsetRequest { consumer_group: "CG".into(), topic: "T".into(), ..Default::default() };
    let query = Frame::request(request::QUERY_CONSUMER_OFFSET).with_header(&query);
    let query = Frame { language: proto::remoting::Language::from_name("JAVA"), version: 401, ..query };
    assert_eq!(broker.call(query.clone().with_ext("bname", "broker-a")).await.code, response::SUCCESS);
    let asked = std::time::Instant::now();
    let refused = async { (broker.call(query.with_ext("bname", "broker-b")).await.code, asked.elapsed()) };
    let gives_up = async {
        tokio::time::sleep(CLIENT_WAITS).await;
        broker.ask(request::GET_MAX_OFFSET, &GetMaxOffsetRequest { topic: "T".into(), ..Default::default() }).await.code
    };
    let ((code, took), end) = tokio::join!(refused, gives_up);
    assert_eq!([code, end], [response::SERVICE_NOT_AVAILABLE; 2]);
    assert!(took > CLIENT_WAITS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_of_a_broadcasting_group_gets_the_lock_of_a_queue() {
    let broker = Fixture::start().await;
    broker.succeed(send("T", 0, "x", "")).await;
    let queue = MessageQueue { topic: "T".into(), broker_name: "broker-a".into(), queue_id: 0 };
    for (group, model, locked) in [("all", "BROADCASTING", [1, 1]), ("one", "CLUSTERING", [1, 0])] {
        broker.create_group(group, 16).await;
        let members = ["first", "second"].map(|id| (id, Client::new(ClientOptions::default())));
        for ((id, client), locked) in members.iter().zip(locked) {
            let consumer = ConsumerData { group_name: group.into(), message_model: model.into(), ..Default::default() };
            let data =
                HeartbeatData { client_id: (*id).into(), consumer_data_set: vec![consumer], ..Default::default() };
            let heartbeat = Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data));
            client.call(&broker.address, heartbeat, DEADLINE).await.expect("an answer");
            let (consumer_group, client_id, mq_set) = (group.into(), (*id).into(), [queue.clone()].into());
            let lock = LockBatchRequestBody { consumer_group, client_id, mq_set, ..Default::default() };
            let answer =
                broker.call(Frame::request(request::LOCK_BATCH_MQ).with_body(proto::json::to_vec(&lock))).await;
            assert_eq!(
                super::settings::parsed::<LockBatchResponseBody>(&answer).lock_ok_mq_set.len(),
                locked,
                "{model}"
            );
        }
    }
    broker.stop().await;
}
