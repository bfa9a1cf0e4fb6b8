//! Cases for each type of message.

use super::case::{Case, take};
use super::two_sets::{Site, body};
use baton_tests::sdk::{Driver, Feature};
use baton_tests::{TIMEOUT, queries, wait_until, wire};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// What one protocol sends, the other receives with its tag, key and property.
pub fn both_protocols(case: &Case) {
    let properties = ["TAGS\u{1}paid", "KEYS\u{1}order-1", "color\u{1}red"];
    case.producer("NORMAL").send("grpc", &[("tag", "paid"), ("key", "order-1"), ("color", "red")]);
    let stored = case.site.queues(&case.name).concat().remove(0);
    assert!(body(&stored) == "grpc" && properties.iter().all(|it| stored.properties.contains(it)), "{stored:?}");

    for (master, body) in case.site.masters.iter().zip(["a", "b"]) {
        let send = queries::send_request(&case.name, 0, body).with_ext("i", properties.join("\u{2}"));
        assert_eq!(wire::call(master, send, TIMEOUT).expect("an answer").code, queries::OK);
    }
    let consumer = case.client("simple", &[]);
    let received = [(); 3].map(|()| take(&consumer));
    assert!(received.iter().all(|it| it.labels == ["paid", "order-1", "red"] && it.attempt == 1), "{received:?}");
    assert!(["a", "b", "grpc"].iter().all(|body| received.iter().any(|it| it.body == *body)), "{received:?}");
}

/// Its route names several types, and an old SDK throws at one that it does not know.
pub fn topic_without_a_type(case: &Case) {
    case.site.create_topic_with(&case.name, "");
    let producer = case.client("producer", &[]);
    producer.send("normal", &[]);
    producer.call("send", &[("body", "ordered"), ("group", "customer")]).expect_err("nobody would keep its order");
    producer.send("delayed", &[("due", &in_seconds(1).to_string())]);
    producer.send("transactional", &[("transaction", "commit")]);
    let consumer = case.client("simple", &[]);
    let mut received = [(); 3].map(|()| take(&consumer).body);
    received.sort();
    assert_eq!(received, ["delayed", "normal", "transactional"]);
}

/// A message group has one queue, although each SDK hashes it in its own way.
pub fn message_groups(site: &Site, drivers: &[Arc<Driver>]) {
    site.create_topic("groups", "FIFO");
    let groups: Vec<_> = (0..12).map(|it| format!("customer-{it}")).collect();
    for driver in drivers {
        let producer = driver.client("producer", site.endpoint_for(driver), "groups", &[]).expect("a producer");
        for group in &groups {
            producer.send(group, &[("group", group)]);
        }
        let queues = site.queues("groups");
        for group in &groups {
            let homes = queues.iter().filter(|queue| queue.iter().any(|it| body(it) == *group));
            assert_eq!(homes.count(), 1, "{}: {group}", driver.library);
        }
        assert!(queues.chunks(queues.len() / 2).all(|set| !set.concat().is_empty()), "one set has all groups");
    }
}

pub fn delay_and_recall(case: &Case) {
    let producer = case.producer("DELAY");
    let soon = || in_seconds(5);
    // The SDKs send to the two sets in turn, and recall at one.
    let recalls = if case.has(Feature::Recalls) { 2 } else { 0 };
    for _ in 0..recalls {
        let handle = producer.send("recalled", &[("due", &soon().to_string())]);
        producer.run("recall", &[("handle", &handle)]);
    }
    let due = soon();
    for body in ["a", "b"] {
        producer.send(body, &[("due", &due.to_string())]);
    }
    wait_for_only(case, &["a", "b"]);
    assert!(case.site.queues(&case.name).concat().iter().all(|it| it.store_timestamp >= due * 1000));
}

pub fn transactions(case: &Case) {
    let producer = case.producer("TRANSACTION");
    // A check would decide the first two the other way.
    let ends = [("bad", "commit"), ("good", "rollback"), ("bad-open", "open"), ("good-1", "open"), ("good-2", "open")];
    for (body, end) in ends {
        producer.send(body, &[("transaction", end)]);
    }
    while producer.delivery(TIMEOUT).expect("the producer is asked").body != "bad-open" {}
    wait_for_only(case, &["bad", "good-1", "good-2"]);
}

fn in_seconds(seconds: i64) -> i64 {
    UNIX_EPOCH.elapsed().expect("after 1970").as_secs() as i64 + seconds
}

#[track_caller]
fn wait_for_only(case: &Case, bodies: &[&str]) {
    wait_until("the messages reach their topic", TIMEOUT, || case.site.bodies(&case.name).len() >= bodies.len());
    assert_eq!(case.site.bodies(&case.name), bodies);
}
