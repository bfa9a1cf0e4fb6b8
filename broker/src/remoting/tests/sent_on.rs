//! Properties that a message gets from its batch, and those that it loses when its consumer sends it on.

use super::transactions::{consumed, end, prepare};
use super::*;
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_PREPARED};
use proto::properties;

/// Waits for a message of the second queue, or of a retry topic. Returns its properties.
async fn received(broker: &Fixture, topic: &str, offset: i64) -> String {
    let mut header: PullMessageRequest = pull(topic, offset, "*", DEADLINE).header().expect("a pull");
    header.queue_id = i32::from(!topic.starts_with("%RETRY%"));
    let answer = broker.ask(request::PULL_MESSAGE, &header).await;
    Record::decode(&answer.body).expect("a message").properties.to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_sent_on_is_a_new_one() {
    let broker = Fixture::start_with(|it| it.message_delay_level = "1s".into()).await;
    broker.create_group("CG", 16).await;
    let transaction = prepare(&broker, "paid", "").await;
    assert_eq!(end(&broker, &transaction, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    let committed = received(&broker, "T", 0).await;
    broker.succeed(send("T", 1, "timer", "TIMER_DELAY_MS\u{1}50\u{2}")).await;
    let timer = received(&broker, "T", 1).await;
    let sent: SendMessageResponse = broker.send("T", 0, "failed").await.header().expect("a send answer");
    let (_, offset) = proto::message::parse_offset_message_id(&sent.msg_id).expect("an id");
    let failed = ConsumerSendMsgBackRequest { offset, group: "CG".into(), ..Default::default() };
    broker.succeed(Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&failed)).await;
    let retry = received(&broker, "%RETRY%CG", 0).await;

    broker.succeed(send("B", 1, "later", &format!("{timer}TIMER_DELAY_SEC\u{1}3600\u{2}"))).await;
    broker.succeed(send("B", 1, "retry", &retry)).await;
    broker.succeed(send("B", 1, "committed", &committed)).await;
    let of_rocketmq = "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}other\u{2}MIN_OFFSET\u{1}0\u{2}";
    let header = SendMessageRequest { sys_flag: TRANSACTION_PREPARED, ..send_header("B", 1, of_rocketmq) };
    broker.succeed(Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("of RocketMQ")).await;
    assert_eq!(consumed(&broker, "B", 1, 3).await, ["retry", "committed", "of RocketMQ"]);
    let new = received(&broker, "B", 0).await;
    assert_eq!(properties::pairs(&new).find(|(name, _)| properties::is_history(name)), None);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_of_a_batch_gets_what_a_hook_has_set_on_the_batch() {
    let broker = Fixture::start().await;
    let inner = |own: &str| batch::BatchMessage { flag: 0, body: "a".into(), properties: own.into() };
    let body = batch::encode(&[inner(""), inner("tenant\u{1}own\u{2}")]).expect("encoded");
    let header = send_header("T", 1, "tenant\u{1}acme\u{2}UNIQ_KEY\u{1}batch\u{2}");
    let header = SendMessageRequest { batch: Some(true), ..header };
    broker.succeed(Frame::request(request::SEND_BATCH_MESSAGE).with_header(&header).with_body(body)).await;
    for (offset, tenant) in [(0, "acme"), (1, "own")] {
        let stored = received(&broker, "T", offset).await;
        assert_eq!(properties::get(&stored, "tenant"), Some(tenant));
        assert_ne!(properties::get(&stored, "UNIQ_KEY"), Some("batch"));
    }
    broker.stop().await;
}
