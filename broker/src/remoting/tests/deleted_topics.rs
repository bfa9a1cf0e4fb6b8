//! Messages that wait while their topic is deleted, or gets fewer queues.

use super::settings::topic;
use super::transactions::{consumed, end, prepare};
use super::*;
use proto::message::sys_flag::TRANSACTION_COMMIT;

pub(super) fn waiting(queue_id: i32, body: &str, wait: &str) -> Frame {
    send("T", queue_id, body, &format!("UNIQ_KEY\u{1}{body}\u{2}{}\u{2}", wait.replace('=', "\u{1}")))
}

async fn set_queues(broker: &Fixture, read_queue_nums: i32, write_queue_nums: i32) {
    let request = CreateTopicRequest { read_queue_nums, write_queue_nums, ..topic("T", 0, "") };
    broker.succeed(Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&request)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_of_a_deleted_topic_appears_in_the_next_one() {
    let broker = Fixture::start_with(|it| it.message_delay_level = "2s".into()).await;
    let stored: SendMessageResponse = broker.send("T", 0, "stored").await.header().expect("a send answer");
    let open = prepare(&broker, "old transaction", "").await;
    broker.succeed(waiting(1, "old timer", "TIMER_DELAY_MS=2000")).await;
    broker.succeed(waiting(1, "old delay", "DELAY=1")).await;
    broker.succeed(Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "T")).await;

    let page = super::consumers::metrics(&broker).await;
    assert!(!page.lines().any(|it| it.contains("_total{") && it.contains("topic=\"T\"")), "{page}");
    let figures = ViewBrokerStatsDataRequest { stats_name: "TOPIC_PUT_NUMS".into(), stats_key: "T".into() };
    assert_eq!(broker.ask(request::VIEW_BROKER_STATS_DATA, &figures).await.code, response::SYSTEM_ERROR);
    let (_, offset) = proto::message::parse_offset_message_id(&stored.msg_id).expect("an id");
    let by_id = Frame::request(request::VIEW_MESSAGE_BY_ID).with_ext("offset", offset);
    assert_eq!(broker.call(by_id).await.code, response::SYSTEM_ERROR);

    // Each is due after the old one of its kind.
    broker.succeed(waiting(1, "new timer", "TIMER_DELAY_MS=2000")).await;
    broker.succeed(waiting(1, "new delay", "DELAY=1")).await;
    assert_eq!(end(&broker, &open, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    let mut found = consumed(&broker, "T", 1, 2).await;
    found.sort();
    assert_eq!(found, ["new delay", "new timer"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_message_changes_its_queue_only_if_that_is_gone() {
    let broker = Fixture::start().await;
    set_queues(&broker, 2, 1).await;
    let (stays, moves) = (prepare(&broker, "stays", "").await, prepare(&broker, "moves", "").await);
    assert_eq!(end(&broker, &stays, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["stays"]);
    broker.commit("T", 1, 1).await;
    set_queues(&broker, 1, 0).await;
    assert_eq!(end(&broker, &moves, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    set_queues(&broker, 2, 2).await;
    assert_eq!(consumed(&broker, "T", 0, 1).await, ["moves"]);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["stays"]);
    broker.stop().await;
}
