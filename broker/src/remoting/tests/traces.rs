//! What a broker tells of the way of a message.

use super::pop::{ack, pop, request as pop_request};
use super::transactions::{end, prepare};
use super::*;
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_ROLLBACK};
use proto::properties::{self, ORIGIN_MESSAGE_ID, RETRY_TOPIC, UNIQ_KEY};

async fn start_on(root: tempfile::TempDir) -> Fixture {
    Fixture::start_on(root, |it| {
        it.message_delay_level = "1s 1h".into();
        it.recall_message_enable = true;
    })
    .await
}

async fn start() -> Fixture {
    start_on(tempfile::tempdir().expect("temp dir")).await
}

/// The message has `id` as its id, and the keys `order` and `key-ID`.
async fn order(broker: &Fixture, id: &str, more: &[(&str, &str)]) -> SendMessageResponse {
    let keys = format!("order key-{id}");
    let properties = properties::build([(UNIQ_KEY, id), ("KEYS", &keys)].into_iter().chain(more.iter().copied()));
    broker.succeed(send("T", 0, id, &properties)).await.header().expect("a send answer")
}

pub(super) async fn traces(broker: &Fixture, topic: &str, key: &str) -> Traces {
    let header = TraceRequest { topic: topic.into(), key: Some(key.into()), ..TraceRequest::default() };
    let answer = broker.succeed(Frame::request(request::BATON_TRACE).with_header(&header)).await;
    proto::json::from_slice(&answer.body).expect("traces")
}

async fn trace(broker: &Fixture, key: &str) -> MessageTrace {
    let [trace] = traces(broker, "T", key).await.messages.try_into().expect("one message");
    trace
}

async fn fate(broker: &Fixture, key: &str) -> Fate {
    trace(broker, key).await.groups.remove(0).fate
}

async fn until(broker: &Fixture, key: &str, holds: impl Fn(&MessageTrace) -> bool) -> MessageTrace {
    let began = std::time::Instant::now();
    loop {
        let trace = trace(broker, key).await;
        if holds(&trace) {
            return trace;
        }
        assert!(began.elapsed() < DEADLINE, "{trace:#?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

fn events(steps: &[TraceStep]) -> String {
    let name = |it: &TraceStep| serde_json::json!(it)["event"].as_str().expect("a name").to_owned();
    steps.iter().map(name).collect::<Vec<_>>().join(" ")
}

pub(super) async fn send_back(broker: &Fixture, offset: i64, delay_level: i32) {
    let header = ConsumerSendMsgBackRequest { offset, group: "CG".into(), delay_level, ..Default::default() };
    broker.succeed(Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&header)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pulled_message_waits_and_is_consumed_only_by_its_commit() {
    let broker = start().await;
    order(&broker, "a", &[("TAGS", "Other")]).await;
    let sent = order(&broker, "b", &[("TAGS", "Wanted")]).await;
    for name in ["b", "key-b", "order key-b", &sent.msg_id] {
        let found = trace(&broker, name).await;
        assert_eq!((&*found.id, &*events(&found.steps), found.groups.len()), ("b", "stored queued", 0));
    }
    assert_eq!(traces(&broker, "T", "order").await.messages.len(), 2);
    assert_eq!(traces(&broker, "Other", &sent.msg_id).await.messages, [], "the rights are those of the named topic");

    broker.commit("T", 0, 0).await;
    assert_eq!(fate(&broker, "b").await, Fate::Waiting { attempt: 1, behind: 1, held_up_by: None });
    broker.pull("T", 0, "Wanted", Duration::ZERO).await;
    assert!(matches!(fate(&broker, "b").await, Fate::Uncommitted { attempt: 1, behind: 1, .. }));
    broker.commit("T", 0, 2).await;
    assert_eq!(fate(&broker, "a").await, Fate::Filtered { is_inferred: false });
    assert_eq!(fate(&broker, "b").await, Fate::Consumed { is_inferred: false });

    let broker = start_on(broker.stop().await).await;
    assert_eq!([fate(&broker, "a").await, fate(&broker, "b").await], [Fate::Passed, Fate::Passed]);
    order(&broker, "c", &[]).await;
    trace(&broker, "c").await;
    reset(&broker, 3);
    assert_eq!(fate(&broker, "c").await, Fate::Skipped { reason: SkipReason::Reset });
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_skipped_message_stays_skipped_after_a_restart_until_its_group_goes_back() {
    let broker = start().await;
    for id in ["a", "b"] {
        order(&broker, id, &[]).await;
    }
    trace(&broker, "b").await;
    broker.commit("T", 0, 0).await;
    reset(&broker, 2);
    reset(&broker, 1);
    broker.pull("T", 1, "*", DEADLINE).await;
    broker.commit("T", 0, 2).await;
    let broker = start_on(broker.stop().await).await;
    let skipped = Fate::Skipped { reason: SkipReason::Reset };
    assert_eq!([fate(&broker, "a").await, fate(&broker, "b").await], [skipped, Fate::Passed]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_message_is_followed_to_its_dead_letter_and_beyond() {
    let broker = start().await;
    order(&broker, "a", &[]).await;
    order(&broker, "late", &[]).await;
    broker.commit("T", 0, 2).await;
    send_back(&broker, trace(&broker, "late").await.position, 2).await;
    assert!(matches!(fate(&broker, "late").await, Fate::Retrying { attempt: 2, .. }));

    send_back(&broker, trace(&broker, "a").await.position, 1).await;
    until(&broker, "a", |it| matches!(it.groups[0].fate, Fate::Waiting { attempt: 2, .. })).await;
    let (retry, _) = broker.pull("%RETRY%CG", 0, "*", DEADLINE).await;
    let retry = records(&retry.body).next().expect("a retry").expect("a record");
    send_back(&broker, retry.physical_offset, -1).await;
    broker.commit("%RETRY%CG", 0, 1).await;
    let dead = trace(&broker, "a").await.groups.remove(0);
    assert_eq!((dead.fate, &*events(&dead.steps)), (Fate::DeadLetter, "delivered failed delivered failed deadLetter"));

    let origin = properties::get(retry.properties, ORIGIN_MESSAGE_ID).expect("an origin");
    let copy = properties::build([(UNIQ_KEY, "copy"), (RETRY_TOPIC, "T"), (ORIGIN_MESSAGE_ID, origin)]);
    broker.succeed(send("%RETRY%CG", 0, "a", &copy)).await;
    let again = trace(&broker, "a").await.groups.remove(0);
    assert_eq!(again.steps.last().map(|it| &it.event), Some(&TraceEvent::SentAgain { id: "copy".into() }));
    assert_eq!(again.fate, Fate::Waiting { attempt: 1, behind: 0, held_up_by: None });
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_fails_during_its_trace_does_not_seem_to_be_consumed() {
    let broker = start().await;
    for number in 0..16 {
        order(&broker, &number.to_string(), &[]).await;
    }
    broker.commit("T", 0, 0).await;
    let (pulled, _) = broker.pull("T", 0, "*", Duration::ZERO).await;
    let fail_all = async {
        for record in records(&pulled.body).map(|it| it.expect("a record")) {
            send_back(&broker, record.physical_offset, -1).await;
            broker.commit("T", 0, record.queue_offset + 1).await;
        }
    };
    let watch = async {
        loop {
            let messages = traces(&broker, "T", "order").await.messages;
            let fates = Vec::from_iter(messages.iter().map(|it| &it.groups[0].fate));
            assert!(fates.iter().all(|it| matches!(it, Fate::Uncommitted { .. } | Fate::DeadLetter)), "{fates:?}");
            if fates == [&Fate::DeadLetter; 16] {
                break;
            }
        }
    };
    tokio::time::timeout(DEADLINE, async { tokio::join!(fail_all, watch) }).await.expect("all are dead letters");
    broker.stop().await;
}

fn reset(broker: &Fixture, offset: i64) {
    let queue = groups::GroupQueue { topic: "T".into(), group: "CG".into(), queue_id: 0 };
    broker.broker().pops.reset_offset(&queue, offset);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reset_claims_nothing_of_what_was_fetched_and_gives_a_dead_letter_a_new_way() {
    let broker = start().await;
    order(&broker, "a", &[]).await;
    order(&broker, "b", &[]).await;
    broker.commit("T", 0, 0).await;
    broker.pull("T", 0, "*", DEADLINE).await;
    send_back(&broker, trace(&broker, "a").await.position, -1).await;
    order(&broker, "c", &[]).await;
    let died_ms = trace(&broker, "c").await.steps[0].at_ms.expect("a time");
    reset(&broker, 3);
    assert_eq!(fate(&broker, "b").await, Fate::Passed);
    assert_eq!(fate(&broker, "c").await, Fate::Skipped { reason: SkipReason::Reset });
    until(&broker, "a", |it| it.groups[0].fate == Fate::DeadLetter && node::clock::wall_ms() > died_ms).await;
    reset(&broker, 0);
    assert_eq!(fate(&broker, "a").await, Fate::Waiting { attempt: 1, behind: 0, held_up_by: None });
    broker.pull("T", 0, "*", DEADLINE).await;
    broker.commit("T", 0, 3).await;
    assert_eq!(fate(&broker, "a").await, Fate::Consumed { is_inferred: false });
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_message_that_holds_a_queue_is_uncommitted_also_when_its_pull_is_forgotten() {
    let broker = start().await;
    order(&broker, "poison", &[]).await;
    broker.commit("T", 0, 0).await;
    broker.pull("T", 0, "*", DEADLINE).await;
    order(&broker, "next", &[]).await;
    for _ in 0..2_048 {
        broker.pull("T", 1, "*", DEADLINE).await;
    }
    assert_eq!(fate(&broker, "poison").await, Fate::Uncommitted { attempt: 1, with: None, behind: 0 });
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_makes_no_dead_letter_consumed_and_takes_the_timers_along() {
    let broker = start().await;
    let delete =
        async |topic| broker.succeed(Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", topic)).await;
    order(&broker, "a", &[]).await;
    order(&broker, "timer", &[("TIMER_DELAY_SEC", "600")]).await;
    broker.pull("T", 0, "*", DEADLINE).await;
    send_back(&broker, trace(&broker, "a").await.position, -1).await;
    broker.commit("T", 0, 1).await;
    delete("%DLQ%CG").await;
    assert_eq!(fate(&broker, "a").await, Fate::Passed);
    delete("T").await;
    order(&broker, "new", &[]).await;
    assert_eq!(traces(&broker, "T", "timer").await.messages, []);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_popped_message_is_in_flight_with_its_attempt_also_after_a_restart() {
    let broker = start().await;
    order(&broker, "a", &[]).await;
    pop(&broker, &pop_request(50, DEADLINE)).await;
    until(&broker, "a", |it| matches!(it.groups[0].fate, Fate::Waiting { attempt: 2, .. })).await;
    let popped = pop(&broker, &pop_request(600_000, DEADLINE)).await;
    let group = trace(&broker, "a").await.groups.remove(0);
    let Fate::InFlight { attempt: 2, with: Some(_), until_ms } = group.fate else { panic!("{group:?}") };
    assert_eq!(events(&group.steps), "delivered failed delivered");

    let broker = start_on(broker.stop().await).await;
    assert_eq!(fate(&broker, "a").await, Fate::InFlight { attempt: 2, with: None, until_ms });
    assert_eq!(ack(&broker, &popped[0]).await, response::SUCCESS);
    assert_eq!(fate(&broker, "a").await, Fate::Consumed { is_inferred: true });
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_in_order_names_the_one_that_holds_it_up() {
    let broker = start().await;
    order(&broker, "first", &[]).await;
    order(&broker, "second", &[]).await;
    pop(&broker, &PopMessageRequest { order: Some(true), max_msg_nums: 1, ..pop_request(600_000, DEADLINE) }).await;
    let Fate::Waiting { held_up_by, .. } = fate(&broker, "second").await else { panic!("it waits") };
    assert_eq!(held_up_by.as_deref(), Some("first"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timers_and_transactions_are_found_before_and_without_their_delivery() {
    let broker = start().await;
    order(&broker, "level", &[("DELAY", "1")]).await;
    until(&broker, "key-level", |it| events(&it.steps) == "stored delayed queued").await;
    let timer = order(&broker, "timer", &[("TIMER_DELAY_SEC", "600")]).await;
    assert_eq!(events(&trace(&broker, &timer.msg_id).await.steps), "stored delayed");
    let recall = Frame::request(request::RECALL_MESSAGE).with_ext("topic", "T").with_ext("producerGroup", "PG");
    broker.succeed(recall.with_ext("recallHandle", timer.recall_handle.expect("a handle"))).await;
    assert_eq!(events(&trace(&broker, "key-timer").await.steps), "stored delayed recalled");

    for (id, how, steps) in
        [("yes", TRANSACTION_COMMIT, "committed queued"), ("no", TRANSACTION_ROLLBACK, "rolledBack")]
    {
        let transaction = prepare(&broker, id, &format!("KEYS\u{1}key-{id}\u{2}")).await;
        until(&broker, id, |it| events(&it.steps) == "stored prepared").await;
        assert_eq!(end(&broker, &transaction, how).await.code, response::SUCCESS);
        let ended = until(&broker, &format!("key-{id}"), |it| it.steps.len() > 2).await;
        assert_eq!(events(&ended.steps), format!("stored prepared {steps}"));
    }
    assert_eq!(traces(&broker, "Other", "key-no").await.messages, [], "it waits for another topic");
    broker.stop().await;
}
