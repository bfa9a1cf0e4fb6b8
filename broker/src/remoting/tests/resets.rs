//! Consumer groups that an operator moves, with their consumers connected or not.

use super::settings::heartbeat;
use super::*;
use std::sync::Arc;
use tokio::sync::mpsc;

const GROUP: &str = "CG";

async fn with_messages(count: i64, change: impl FnOnce(&mut Config)) -> Fixture {
    let broker = Fixture::start_with(change).await;
    for number in 0..count {
        assert_eq!(broker.send("T", 0, &number.to_string()).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    broker
}

fn reset(timestamp: i64) -> ResetOffsetRequest {
    ResetOffsetRequest { topic: "T".into(), group: GROUP.into(), timestamp, is_force: Some(true), ..Default::default() }
}

async fn commit(broker: &Fixture, commit_offset: i64) {
    let header =
        UpdateConsumerOffsetRequest { consumer_group: GROUP.into(), topic: "T".into(), queue_id: 0, commit_offset };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &header).await.code, response::SUCCESS);
}

async fn committed(broker: &Fixture) -> i64 {
    let header = QueryConsumerOffsetRequest {
        consumer_group: GROUP.into(),
        topic: "T".into(),
        queue_id: 0,
        ..Default::default()
    };
    broker.ask(request::QUERY_CONSUMER_OFFSET, &header).await.header::<OffsetResponse>().expect("an offset").offset
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_consumer_follows_a_reset_and_its_late_commits_do_not_undo_it() {
    let broker = with_messages(3, |_| {}).await;
    broker.call(heartbeat("c1", &["T"])).await;
    commit(&broker, 3).await;
    let waiting = broker.pull("T", 3, "*", DEADLINE);
    let operator = async {
        broker.until(|it| it.contains("\"heldPulls\":1")).await;
        broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset(0)).await
    };
    let ((moved, header), answer) = tokio::join!(waiting, operator);
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    let body: ResetOffsetBody = proto::json::from_slice(&answer.body).expect("a table");
    assert!(body.offset_table.iter().any(|(queue, offset)| (queue.queue_id, *offset) == (0, 0)), "{body:?}");
    assert_eq!((moved.code, header.next_begin_offset), (response::PULL_OFFSET_MOVED, 0));
    commit(&broker, 3).await;
    assert_eq!(committed(&broker).await, 0, "a late commit");
    let (again, _) = broker.pull("T", 0, "*", DEADLINE).await;
    assert_eq!(bodies(&again), ["0", "1", "2"]);
    commit(&broker, 2).await;
    assert_eq!(committed(&broker).await, 2);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_reads_ahead_follows_a_reset_to_the_offset_that_it_commits() {
    let broker = with_messages(3, |_| {}).await;
    broker.call(heartbeat("c1", &["T"])).await;
    assert_eq!(broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset(0)).await.code, response::SUCCESS);
    let mut ahead: PullMessageRequest = pull("T", 2, "*", DEADLINE).header().expect("a pull");
    ahead.sys_flag |= pull_sys_flag::COMMIT_OFFSET;
    ahead.commit_offset = 0;
    let pull_ahead = async || broker.ask(request::PULL_MESSAGE, &ahead).await.code;
    assert_eq!(pull_ahead().await, response::PULL_OFFSET_MOVED, "the pull has the commit");
    commit(&broker, 0).await;
    assert_eq!(pull_ahead().await, response::PULL_OFFSET_MOVED, "the commit came alone");
    let read =
        UpdateConsumerOffsetRequest { consumer_group: GROUP.into(), topic: "T".into(), queue_id: 0, commit_offset: 0 };
    let from_slave = Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&read);
    broker.call(from_slave.with_ext(crate::wire::FROM_PULL, true)).await;
    assert_eq!(pull_ahead().await, response::SUCCESS, "the group has read there from a slave");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_wish_of_an_operator_has_its_offset_or_its_error() {
    let broker = with_messages(3, |_| {}).await;
    let ask = async |reset: ResetOffsetRequest| broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset).await;
    let unknown = ask(reset(0)).await;
    assert_eq!(unknown.code, response::SUBSCRIPTION_GROUP_NOT_EXIST);
    broker.call(heartbeat("c1", &["T"])).await;
    assert_eq!(ask(ResetOffsetRequest { topic: "U".into(), ..reset(0) }).await.code, response::TOPIC_NOT_EXIST);
    let one = |queue_id, offset| ResetOffsetRequest { queue_id: Some(queue_id), offset: Some(offset), ..reset(0) };
    for (what, wish, wanted) in [
        ("the end", reset(-1), Some(3)),
        ("the beginning of time", reset(0), Some(0)),
        ("an offset", one(0, 2), Some(2)),
        ("behind the end", one(0, 5), None),
        ("no such queue", one(77, 0), None),
        ("the time in one queue", one(0, -1), Some(0)),
    ] {
        let answer = ask(wish).await;
        match wanted {
            Some(offset) => {
                assert_eq!((answer.code, committed(&broker).await), (response::SUCCESS, offset), "{what}");
            }
            None => assert_eq!(answer.code, response::SYSTEM_ERROR, "{what}"),
        }
    }
    let clone = CloneGroupOffsetRequest {
        src_group: GROUP.into(),
        dest_group: "TOOLS_CONSUMER".into(),
        topic: None,
        offline: None,
    };
    assert_eq!(ask(one(0, 2)).await.code, response::SUCCESS);
    assert_eq!(broker.ask(request::CLONE_GROUP_OFFSET, &clone).await.code, response::SUCCESS);
    let compare = QueryCorrectionOffsetRequest {
        filter_groups: Some(GROUP.into()),
        compare_group: "TOOLS_CONSUMER".into(),
        topic: "T".into(),
    };
    let answer = broker.ask(request::QUERY_CORRECTION_OFFSET, &compare).await;
    let body: QueryCorrectionOffsetBody = proto::json::from_slice(&answer.body).expect("a table");
    assert_eq!(body.correction_offsets.get(&0), Some(&2));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn consumers_can_be_left_to_move_themselves() {
    let broker = with_messages(3, |it| it.use_server_side_reset_offset = false).await;
    let (told, mut pushed) = mpsc::unbounded_channel();
    let status = r#"{"messageQueueTable":{{"brokerName":"broker-a","queueId":0,"topic":"T"}:3}}"#;
    let consumer = Client::new(ClientOptions::default()).with_handler(Arc::new(move |_, asked: Frame| {
        let is_status = asked.code == request::GET_CONSUMER_STATUS_FROM_CLIENT;
        let _ = told.send(asked);
        is_status.then(|| Frame::response(response::SUCCESS).with_body(status))
    }));
    consumer.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
    for queue_id in 0..4 {
        let header =
            UpdateConsumerOffsetRequest { consumer_group: GROUP.into(), topic: "T".into(), queue_id, commit_offset: 0 };
        assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &header).await.code, response::SUCCESS);
    }
    let answer = broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset(-1)).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    let push = async |pushed: &mut mpsc::UnboundedReceiver<Frame>, code| loop {
        let push = pushed.recv().await.expect("a request");
        if push.code == code {
            return push;
        }
    };
    let push = push(&mut pushed, request::RESET_CONSUMER_CLIENT_OFFSET).await;
    assert_eq!(push.body, answer.body);
    assert_eq!(committed(&broker).await, 0, "the consumer commits it");

    let wanted = GetConsumerStatusRequest { topic: "T".into(), group: GROUP.into(), client_addr: None };
    let answer = broker.ask(request::INVOKE_BROKER_TO_GET_CONSUMER_STATUS, &wanted).await;
    let body: GetConsumerStatusBody = proto::json::from_slice(&answer.body).expect("a table");
    assert_eq!(body.consumer_table["c1"].0[0].1, 3);
    consumer.close(&broker.address);
    broker.until(|it| it.contains("\"consumers\":0")).await;
    let answer = broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset(-1)).await;
    assert_eq!(answer.code, response::CONSUMER_NOT_ONLINE);
    broker.stop().await;
}

/// A group that is created again after a crash would otherwise go on at the old offsets.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offsets_of_a_deleted_group_have_left_the_disk_with_the_answer() {
    let broker = with_messages(3, |it| it.flush_consumer_offset_interval = 600_000).await;
    let file = broker.root.path().join("config/consumerOffset.json");
    let has_offsets = || std::fs::read_to_string(&file).expect("the offsets").contains("T@CG");
    broker.call(heartbeat("c1", &["T"])).await;
    commit(&broker, 2).await;
    assert_eq!(broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset(0)).await.code, response::SUCCESS);
    assert!(has_offsets());
    let delete = DeleteSubscriptionGroupRequest { group_name: GROUP.into(), clean_offset: Some(true) };
    assert_eq!(broker.ask(request::DELETE_SUBSCRIPTIONGROUP, &delete).await.code, response::SUCCESS);
    assert!(!has_offsets());
    broker.stop().await;
}
