//! Deleted topics that an operator brings back.

use super::deleted_topics::waiting;
use super::settings::{parsed, topic};
use super::transactions::{consumed, end, prepare};
use super::*;
use proto::message::sys_flag::TRANSACTION_COMMIT;

async fn delete(broker: &Fixture) -> DeleteTopicResponse {
    let answer = broker.succeed(Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "T")).await;
    answer.header().expect("a deletion's answer")
}

/// Returns how many messages the topic has, and how many earlier deletions can be undone.
async fn undelete(broker: &Fixture, earlier: bool) -> (i64, i64) {
    let request = UndeleteTopicRequest { topic: "T".into(), earlier: Some(earlier) };
    let answer = broker.succeed(Frame::request(request::BATON_UNDELETE_TOPIC).with_header(&request)).await;
    answer.header().map(|it: UndeleteTopicResponse| (it.messages, it.earlier)).expect("an undeletion's answer")
}

async fn send_all(broker: &Fixture, bodies: &[&str]) {
    for body in bodies {
        broker.succeed(send("T", 0, body, "")).await;
    }
}

async fn committed(broker: &Fixture) -> i64 {
    let ask = QueryConsumerOffsetRequest { consumer_group: "CG".into(), topic: "T".into(), ..Default::default() };
    broker.ask(request::QUERY_CONSUMER_OFFSET, &ask).await.header::<OffsetResponse>().expect("an offset").offset
}

async fn restarted(broker: Fixture) -> Fixture {
    Fixture::start_on(broker.stop().await, |_| {}).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_comes_back_with_its_settings_messages_and_offsets() {
    let broker = Fixture::start().await;
    broker
        .succeed(Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&topic("T", 3, "+expireUnread=true")))
        .await;
    send_all(&broker, &["read", "b", "c"]).await;
    broker.commit("T", 0, 1).await;
    let open = prepare(&broker, "open", "").await;
    let deletion = delete(&broker).await;
    assert!(deletion.unread == Some(2) && deletion.kept_until > Some(node::clock::wall_ms()), "{deletion:?}");
    // RocketMQ's tools ask every replica.
    assert_eq!(delete(&broker).await.unread, None);

    let broker = restarted(broker).await;
    assert_eq!([undelete(&broker, false).await, undelete(&broker, false).await], [(3, 0); 2]);
    send_all(&broker, &["d"]).await;
    let broker = restarted(broker).await;
    let config: TopicConfig =
        parsed(&broker.call(Frame::request(request::GET_TOPIC_CONFIG).with_ext("topic", "T")).await);
    assert_eq!((config.read_queue_nums, config.attributes.len(), committed(&broker).await), (3, 1, 1));
    assert_eq!(bodies(&broker.pull("T", 1, "*", DEADLINE).await.0), ["b", "c", "d"]);
    assert_eq!(end(&broker, &open, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["open"]);
    let unknown = Frame::request(request::BATON_UNDELETE_TOPIC).with_ext("topic", "U");
    assert_eq!(broker.call(unknown).await.code, response::TOPIC_NOT_EXIST);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_that_producers_have_created_again_gets_its_old_messages_one_deletion_at_a_time() {
    let broker = Fixture::start().await;
    send_all(&broker, &["read", "first"]).await;
    broker.commit("T", 0, 1).await;
    for next in ["second", "third"] {
        delete(&broker).await;
        send_all(&broker, &[next]).await;
    }
    broker.commit("T", 0, 4).await;
    assert_eq!(undelete(&broker, false).await, (2, 1));
    assert_eq!(undelete(&broker, false).await, (2, 1), "a repeated command undoes no more");
    assert_eq!(undelete(&broker, true).await, (4, 0));
    assert_eq!(committed(&broker).await, 1);
    assert_eq!(bodies(&broker.pull("T", 1, "*", DEADLINE).await.0), ["first", "second", "third"]);
    assert_eq!(delete(&broker).await.unread, Some(3));
    send_all(&broker, &["fourth"]).await;
    assert_eq!(broker.pull("T", 4, "*", DEADLINE).await.1.min_offset, 4, "the new deletion counts");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undeletion_that_was_begun_is_finished_by_the_next_process() {
    let broker = Fixture::start().await;
    send_all(&broker, &["read", "unread"]).await;
    broker.commit("T", 0, 1).await;
    delete(&broker).await;
    send_all(&broker, &["new"]).await;
    let root = broker.stop().await;
    let path = root.path().join("config/topics.json");
    let mut topics: catalog::topics::TopicFile =
        proto::json::from_slice(&std::fs::read(&path).expect("read")).expect("JSON");
    let deleted = std::sync::Arc::make_mut(&mut topics.deleted);
    let mark = catalog::deleted_topics::Undeletion { from: 0, to: i64::MAX, pending: deleted.kept.pop() };
    deleted.undeleted.insert("T".into(), mark);
    std::fs::write(&path, proto::json::to_vec(&topics)).expect("written");

    let broker = Fixture::start_on(root, |_| {}).await;
    let served = async |request: Frame| loop {
        match broker.call(request.clone()).await {
            waits if waits.code == response::SERVICE_NOT_AVAILABLE => {
                tokio::time::sleep(Duration::from_millis(20)).await
            }
            answer => return answer,
        }
    };
    let search = SearchOffsetRequest { topic: "T".into(), timestamp: i64::MAX, ..Default::default() };
    let search = Frame::request(request::SEARCH_OFFSET_BY_TIMESTAMP).with_header(&search);
    let both = async { tokio::join!(biased; served(pull("T", 1, "*", Duration::ZERO)), served(search)) };
    let (pulled, found) = tokio::time::timeout(DEADLINE, both).await.expect("in time");
    assert_eq!(bodies(&pulled), ["unread", "new"]);
    assert_eq!(found.header::<OffsetResponse>().expect("an offset").offset, 3);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_keeps_the_unread_messages_of_a_deleted_topic_for_the_time_that_was_promised() {
    let broker = Fixture::start_with(|it| it.flush_disk_type = config::FlushDiskType::SyncFlush).await;
    send_all(&broker, &["unread"]).await;
    delete(&broker).await;
    broker.succeed(Frame::request(request::UPDATE_BROKER_CONFIG).with_body("fileReservedTime=0")).await;
    assert!(broker.keeps_first_file().await);
    assert_eq!(undelete(&broker, false).await, (3, 0));
    assert!(!broker.begins_at_0_after_cleaning().await, "no group reads the topic");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_becomes_due_while_its_topic_is_deleted_comes_when_that_is_undone() {
    let broker = Fixture::start_with(|it| it.message_delay_level = "2s".into()).await;
    let open = prepare(&broker, "commit", "").await;
    broker.succeed(send("U", 0, "of another topic", "DELAY\u{1}1\u{2}")).await;
    broker.succeed(waiting(1, "delay", "DELAY=1")).await;
    broker.succeed(waiting(1, "timer", "TIMER_DELAY_MS=2000")).await;
    delete(&broker).await;
    broker.succeed(Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "U")).await;
    assert_eq!(end(&broker, &open, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    let parked = async || broker.broker().queues.get(proto::topic::PARKED_TOPIC, 0).end() == 4;
    super::packs::eventually("all are parked", parked).await;

    let broker = restarted(broker).await;
    undelete(&broker, false).await;
    let mut found = consumed(&broker, "T", 1, 3).await;
    found.sort();
    assert_eq!(found, ["commit", "delay", "timer"]);
    broker.succeed(Frame::request(request::BATON_UNDELETE_TOPIC).with_ext("topic", "U")).await;
    assert_eq!(consumed(&broker, "U", 0, 1).await, ["of another topic"]);
    assert_eq!(broker.broker().queues.get("T", 1).end(), 3, "each has come once");
    broker.stop().await;
}
