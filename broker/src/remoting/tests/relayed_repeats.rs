//! A master looks up the sends that a slave or a proxy marks as repeats. It stores each once, and drops none.

use super::pipelines::in_one_write;
use super::*;
use proto::forward::{LogPosition, MAY_HAVE_EFFECT, Repeat};
use proto::{BrokerId, Epoch};

const TOPIC: &str = "BenchmarkTest";
const KEY: &str = "UNIQ_KEY\u{1}k\u{2}";

fn born_at(time: i64, queue_id: i32, body: &str) -> Frame {
    send(TOPIC, queue_id, body, KEY).with_ext("g", time)
}

fn marked(mut send: Frame, repeat: Repeat) -> Frame {
    repeat.write(&mut send.ext);
    send
}

fn behind_twins(earlier_twins: u32, send: Frame) -> Frame {
    marked(send, Repeat { earlier_twins, ..Repeat::default() })
}

fn repeat(send: Frame) -> Frame {
    behind_twins(0, send)
}

async fn accepted(broker: &Fixture, sends: Vec<Frame>) -> Vec<SendMessageResponse> {
    let header = |answer: Frame| answer.header().unwrap_or_else(|_| panic!("{answer:?}"));
    in_one_write(broker, sends).await.into_iter().map(header).collect()
}

async fn offsets(broker: &Fixture, sends: Vec<Frame>) -> Vec<i64> {
    accepted(broker, sends).await.into_iter().map(|answer| answer.queue_offset).collect()
}

#[tokio::test]
async fn a_repeat_gets_the_first_answer_wherever_its_message_waits() {
    let kinds = ["", "DELAY\u{1}5", "TIMER_DELAY_SEC\u{1}900", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG"];
    let sends = kinds.map(|kind| send(TOPIC, 1, "a", &format!("{KEY}{kind}")));
    let broker = Fixture::start().await;
    let first = accepted(&broker, sends.to_vec()).await;
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(accepted(&broker, sends.map(repeat).into()).await, first);
    broker.stop().await;
}

#[tokio::test]
async fn another_time_body_or_queue_makes_another_send() {
    let broker = Fixture::start().await;
    offsets(&broker, vec![born_at(1, 0, "a"), born_at(9, 1, "first of its queue")]).await;
    let others = [born_at(2, 0, "a"), born_at(1, 0, "b"), born_at(1, 1, "a"), born_at(1, 0, "a"), born_at(1, -1, "a")];
    assert_eq!(offsets(&broker, others.map(repeat).into()).await, [1, 2, 1, 0, 0]);
    broker.stop().await;
}

/// Two consumers of a broadcast may send the same received message on, each with a property of its own.
#[tokio::test]
async fn another_property_of_the_application_makes_another_send() {
    let broker = Fixture::start().await;
    let of_node = |node: &str| repeat(send(TOPIC, 0, "a", &format!("{KEY}node\u{1}{node}\u{2}")).with_ext("g", 1));
    assert_eq!(offsets(&broker, ["A", "B", "C", "A", "B"].map(of_node).into()).await, [0, 1, 2, 0, 1]);
    broker.stop().await;
}

#[tokio::test]
async fn each_of_many_equal_sends_is_known_by_its_time_and_its_earlier_twins() {
    let broker = Fixture::start().await;
    let twins = |count: u32| (1..=5).flat_map(move |time| (0..count).map(move |twin| (twin, born_at(time, 0, "a"))));
    offsets(&broker, twins(4).map(|(_, send)| send).collect()).await;
    let repeats = twins(5).map(|(twin, send)| behind_twins(twin, send)).collect();
    let of_each_time = (0..5).flat_map(|time| (4 * time..4 * time + 4).chain([20 + time]));
    assert_eq!(offsets(&broker, repeats).await, Vec::from_iter(of_each_time));
    broker.stop().await;
}

#[tokio::test]
async fn a_batch_is_completed_and_needs_a_record_for_each_equal_message() {
    let batch = |count: usize| {
        let message = batch::BatchMessage { flag: 0, body: "a".into(), properties: KEY.into() };
        let header = SendMessageRequest { batch: Some(true), ..send_header(TOPIC, 0, "") };
        let body = batch::encode(&vec![message; count]).expect("a batch");
        Frame::request(request::SEND_BATCH_MESSAGE).with_header(&header).with_body(body)
    };
    let broker = Fixture::start().await;
    let [beginning] = accepted(&broker, vec![batch(2)]).await.try_into().expect("one answer");
    let [whole, again] = accepted(&broker, vec![repeat(batch(3)); 2]).await.try_into().expect("two answers");
    assert!(whole.msg_id.starts_with(&beginning.msg_id) && whole.msg_id.split(',').count() == 3, "{whole:?}");
    assert_eq!(again, whole);
    assert_eq!(offsets(&broker, vec![behind_twins(1, batch(3))]).await, [3]);
    broker.stop().await;
}

#[tokio::test]
async fn a_deposed_masters_send_is_not_taken_for_the_twin_before_it() {
    let broker = Fixture::start().await;
    let stored = accepted(&broker, vec![born_at(1, 0, "a"); 2]).await;
    let size = proto::message::parse_offset_message_id(&stored[1].msg_id).expect("an id").1;
    let appended_as = |number| {
        let first_append = Some(LogPosition { epoch: Epoch(0), begin: number * size, end: (number + 1) * size });
        marked(born_at(1, 0, "a"), Repeat { first_append, ..Repeat::default() })
    };
    assert_eq!(offsets(&broker, [1, 0, 2].map(appended_as).into()).await, [1, 0, 2]);
    broker.stop().await;
}

#[tokio::test]
async fn a_repeat_that_cannot_be_looked_up_is_refused_as_possibly_stored() {
    let broker = Fixture::start_with(|config| config.deduplication_window_messages = 4).await;
    let is_in_doubt = async |send| {
        let answer = broker.call(send).await;
        answer.code == response::SERVICE_NOT_AVAILABLE && answer.ext.contains_key(MAY_HAVE_EFFECT)
    };
    assert!(is_in_doubt(repeat(send(TOPIC, 0, "without an id", ""))).await);
    offsets(&broker, (0..20).map(|number| born_at(1, 0, &number.to_string())).collect()).await;
    let old = |body| marked(born_at(1, 0, body), Repeat { age: 100_000, ..Repeat::default() });
    assert!(is_in_doubt(old("0")).await);
    assert_eq!(offsets(&broker, vec![old("19")]).await, [19]);
    broker.stop().await;
}

/// The first send waits for its topic, and all others behind it.
#[tokio::test]
async fn repeats_need_no_place_among_the_writes_that_wait() {
    let broker = Fixture::start_with(|config| config.forward_hold_count = 1).await;
    let relayed = |number: i64| {
        let mut send = repeat(send("New", 0, &number.to_string(), KEY));
        proto::forward::ForwardHeader { by: BrokerId(2), born_host: ([10, 0, 0, 1], 4000).into(), epoch: Epoch(0) }
            .write(&mut send.ext);
        send
    };
    assert_eq!(offsets(&broker, (0..10).map(relayed).collect()).await, Vec::from_iter(0..10));
    broker.stop().await;
}

/// RocketMQ's master keeps `WAIT`, and each release may add properties of its own.
#[tokio::test]
async fn a_repeat_is_found_although_another_master_has_stored_other_properties() {
    let root = Fixture::start().await.stop().await;
    let properties = format!("{KEY}WAIT\u{1}true\u{2}");
    let first = crate::tests::message(TOPIC, "");
    append_offline(
        root.path(),
        &[proto::message::Message { properties, body: "a".into(), born_timestamp: 1, ..first }],
    );
    let broker = Fixture::start_on(root, |_| {}).await;
    let again = send(TOPIC, 0, "a", &format!("{KEY}BATON_PRODUCER\u{1}1\u{2}")).with_ext("g", 1);
    assert_eq!(offsets(&broker, vec![repeat(again)]).await, [0]);
    broker.stop().await;
}
