//! The limits of a topic count what it owes, and refuse no send that is stored.

use super::pipelines::in_one_write;
use super::unread::change_topic;
use super::*;
use proto::forward::{MAY_HAVE_EFFECT, Repeat};

/// A broker whose topic `T` may owe four of these messages, and of which `CG` is a reader.
async fn with_storage_limit() -> (Fixture, String) {
    let broker = Fixture::start().await;
    change_topic(&broker, "T", &[("limit.storage", "40000")]).await;
    broker.commit("T", 0, 0).await;
    (broker, "x".repeat(10_000))
}

/// Returns how many sends pass before the first one that the limit refuses.
async fn fill(broker: &Fixture, body: &str, properties: &str) -> i64 {
    for passed in 0..20 {
        if broker.call(send("T", 0, body, properties)).await.code == response::FLOW_CONTROL {
            return passed;
        }
    }
    panic!("the limit refuses nothing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_storage_limit_ends_when_the_messages_are_read() {
    let (broker, body) = with_storage_limit().await;
    let stored = fill(&broker, &body, "").await;
    assert!(stored >= 4, "{stored}");
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    broker.commit("T", 0, stored).await;
    let passes = async {
        while broker.send("T", 0, &body).await.code != response::SUCCESS {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, passes).await.expect("sends pass again");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_storage_limit_counts_messages_that_are_not_due() {
    let (broker, body) = with_storage_limit().await;
    assert_eq!(fill(&broker, &body, "DELAY\u{1}18").await, 4);
    broker.stop().await;

    let (broker, body) = with_storage_limit().await;
    let timer = "TIMER_DELAY_SEC\u{1}900";
    let stored = fill(&broker, &body, timer).await as u64;
    broker.until(|_| broker.broker().catalog.timers(|timers| timers.waiting.get("T") == Some(&stored))).await;
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(fill(&broker, &body, timer).await, 0, "the next master knows of them");
    broker.stop().await;
}

#[tokio::test]
async fn a_limit_refuses_no_repeat_of_a_stored_send() {
    let broker = Fixture::start().await;
    change_topic(&broker, "T", &[("limit.bytes", "1")]).await;
    let of = |id: &str| send("T", 0, &"x".repeat(1_000), &format!("UNIQ_KEY\u{1}{id}\u{2}"));
    let repeat = |mut send: Frame| {
        Repeat::default().write(&mut send.ext);
        send
    };
    let first = in_one_write(&broker, vec![of("stored"), of("refused")]).await;
    let again = in_one_write(&broker, vec![repeat(of("stored")), repeat(of("refused"))]).await;
    for answers in [first, again] {
        assert_eq!([answers[0].code, answers[1].code], [response::SUCCESS, response::FLOW_CONTROL]);
        assert_eq!((answers[0].ext.get("queueOffset"), answers[1].ext.get(MAY_HAVE_EFFECT)), (Some("0"), None));
    }
    broker.stop().await;
}
