//! A repeated send gets the first one's answer, and is not stored again. A send that may be new is stored.

use super::pipelines::in_one_write;
use super::transactions::{consumed, end, prepare, prepared};
use super::*;
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_ROLLBACK};
use tokio::io::AsyncWriteExt;

const KEY: &str = "UNIQ_KEY\u{1}k\u{2}";

fn deduplicating(config: &mut Config) {
    config.deduplicate_sends = true;
}

/// Sends on a new connection.
async fn stored(broker: &Fixture, send: Frame) -> SendMessageResponse {
    accepted(in_one_write(broker, vec![send]).await.remove(0))
}

fn accepted(answer: Frame) -> SendMessageResponse {
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    answer.header().expect("the answer to a send")
}

#[tokio::test]
async fn a_repeat_gets_the_first_answer_in_any_queue_and_after_a_restart() {
    let kinds = ["", "DELAY\u{1}5", "TIMER_DELAY_SEC\u{1}900", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG"];
    let send_all = async |broker: &Fixture, queue_id| {
        let mut answers = Vec::new();
        for kind in kinds {
            let send = send("T", queue_id, "a", &format!("{KEY}{kind}")).with_ext("g", node::clock::wall_ms());
            answers.push(stored(broker, send).await);
        }
        answers
    };
    let broker = Fixture::start_with(deduplicating).await;
    let first = send_all(&broker, 1).await;
    assert!(first.is_sorted_by(|a, b| a.msg_id < b.msg_id), "{first:?}");
    assert_eq!(send_all(&broker, 2).await, first);
    let broker = Fixture::start_on(broker.stop().await, deduplicating).await;
    assert_eq!(send_all(&broker, 3).await, first);
    broker.stop().await;
}

#[tokio::test]
async fn a_message_that_was_rolled_back_can_begin_another_transaction() {
    let broker = Fixture::start_with(deduplicating).await;
    let first = prepare(&broker, "a", "").await;
    end(&broker, &first, TRANSACTION_ROLLBACK).await;
    let broker = Fixture::start_on(broker.stop().await, deduplicating).await;
    let second = prepare(&broker, "a", "").await;
    assert_ne!(second, first);
    assert_eq!(stored(&broker, prepared("a", "")).await.queue_offset, second.tran_state_table_offset);
    end(&broker, &second, TRANSACTION_COMMIT).await;
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["a"]);
    broker.stop().await;
}

#[tokio::test]
async fn a_topics_attribute_counts_more_than_the_brokers_key() {
    for of_broker in [false, true] {
        let broker = Fixture::start_with(|it| it.deduplicate_sends = of_broker).await;
        let create = Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_ext("topic", "T").with_ext("perm", 6);
        let create = create.with_ext("readQueueNums", 1).with_ext("writeQueueNums", 1);
        let refused = broker.call(create.clone().with_ext("attributes", "+deduplicateSends=yes")).await;
        assert!(refused.remark.is_some_and(|it| it.contains("want true or false")));
        broker.call(create.with_ext("attributes", format!("+deduplicateSends={}", !of_broker))).await;
        for (topic, is_once) in [("T", !of_broker), ("U", of_broker)] {
            let first = stored(&broker, send(topic, 0, "a", KEY)).await;
            assert_eq!(stored(&broker, send(topic, 0, "a", KEY)).await == first, is_once, "{topic}");
        }
        broker.stop().await;
    }
}

#[tokio::test]
async fn a_timer_that_was_recalled_can_be_set_again() {
    let broker = Fixture::start_with(|it| (it.deduplicate_sends, it.recall_message_enable) = (true, true)).await;
    let timer = || send("T", 0, "a", &format!("{KEY}TIMER_DELAY_SEC\u{1}900"));
    let first = stored(&broker, timer()).await;
    let recall_handle = first.recall_handle.expect("a handle");
    let recall = RecallMessageRequest { producer_group: None, topic: "T".into(), recall_handle };
    assert_eq!(broker.ask(request::RECALL_MESSAGE, &recall).await.code, response::SUCCESS);
    assert_ne!(stored(&broker, timer()).await.msg_id, first.msg_id);
    broker.stop().await;
}

#[tokio::test]
async fn a_repeat_among_the_sends_of_one_read_is_found() {
    let broker = Fixture::start_with(deduplicating).await;
    let sends = |bodies: &[&str]| bodies.iter().map(|it| send("T", 0, it, KEY)).collect();
    stored(&broker, send("T", 0, "a", KEY)).await;
    in_one_write(&broker, sends(&["b", "c"])).await;
    let answers = in_one_write(&broker, sends(&["d", "c", "e"])).await;
    assert_eq!(Vec::from_iter(answers.into_iter().map(|it| accepted(it).queue_offset)), [3, 2, 4]);
    broker.stop().await;
}

#[tokio::test]
async fn without_a_setting_only_a_repeat_that_names_its_ids_unique_is_stored_once() {
    let broker = Fixture::start().await;
    let marked = || send("T", 0, "a", KEY).with_ext(proto::forward::UNIQUE_IDS, true);
    let first = stored(&broker, send("T", 0, "a", KEY)).await;
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!([stored(&broker, marked()).await, stored(&broker, marked()).await], [first.clone(), first]);
    assert_eq!(stored(&broker, send("T", 0, "a", KEY)).await.queue_offset, 1);
    broker.stop().await;
}

#[tokio::test]
async fn a_connection_that_got_no_success_repeats_its_send() {
    let broker = Fixture::start_with(|config| {
        (config.deduplicate_sends, config.broker_role) = (true, config::BrokerRole::SyncMaster);
        (config.in_sync_replicas, config.ha_trusted_addresses) = (Some(2), "127.0.0.1".to_owned());
    })
    .await;
    let info: ExchangeHaInfo = broker.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO)).await.header().unwrap();
    let mut slave = tokio::net::TcpStream::connect(info.master_ha_address.expect("one for slaves")).await.unwrap();
    slave.write_i64(0).await.expect("its log's end");
    broker.until(|status| !status.contains("\"slaves\":[]")).await;
    let attempt = async || {
        let answer = broker.call(send("T", 0, "a", KEY)).await;
        (answer.code, answer.ext["queueOffset"].to_owned())
    };
    assert_eq!(attempt().await, (response::FLUSH_SLAVE_TIMEOUT, "0".into()));
    let end = broker.broker().store.max_offset();
    slave.write_i64(end).await.expect("acknowledged");
    // The silent slave may have left the set, and is back only when the master has read that.
    let is_back = async {
        while broker.broker().replica.as_master().expect("the master").writer.log_confirmed().await
            != ha::Ack::Acknowledged
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, is_back).await.expect("the slave is in sync");
    assert_eq!(attempt().await, (response::SUCCESS, "0".into()));
    broker.stop().await;
}

#[tokio::test]
async fn attempts_with_unique_ids_in_one_read_are_stored_once() {
    let broker = Fixture::start().await;
    let marked = |body| send("T", 0, body, KEY).with_ext(proto::forward::UNIQUE_IDS, true);
    stored(&broker, marked("a")).await;
    let answers = in_one_write(&broker, ["b", "c", "b"].map(marked).into()).await;
    assert_eq!(Vec::from_iter(answers.into_iter().map(|it| accepted(it).queue_offset)), [1, 2, 1]);
    broker.stop().await;
}
