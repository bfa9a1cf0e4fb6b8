//! Cases for each way to consume.

use super::case::{Case, poll, pushed, take};
use super::two_sets::body;
use baton_tests::sdk::{Client, Delivery, Feature};
use baton_tests::{SECOND, TIMEOUT, ask_within, wait_for, wait_until};
use std::time::Duration;

pub fn filters(case: &Case) {
    let producer = case.producer("NORMAL");
    // The first two tags have the same hash.
    for (tag, color) in [("Aa", "red"), ("BB", "green"), ("C", "blue")] {
        producer.send(color, &[("tag", tag), ("color", color)]);
    }
    for (kind, expression, wanted) in [("tag", "BB || D", "green"), ("sql", "color = 'blue'", "blue")] {
        let consumer = case.client("simple", &[(kind, expression), ("group", &format!("{}-{kind}", case.name))]);
        assert_eq!(take(&consumer).body, wanted);
        assert!((0..2).all(|_| poll(&consumer, "600").is_none()), "{expression} lets more through");
    }
}

/// A message comes again early when its time is shortened, and can be acknowledged after a change.
pub fn invisibility(case: &Case) {
    case.producer("NORMAL").send("one", &[]);
    let consumer = case.client("simple", &[]);
    for (attempt, seconds) in [(1, "1"), (2, "4")] {
        assert_eq!(wait_for("the message comes", TIMEOUT, || poll(&consumer, "600")).attempt, attempt);
        consumer.run("change", &[("body", "one"), ("invisible", seconds)]);
    }
    consumer.run("ack", &[("body", "one")]);
    let again = ask_within(7 * SECOND, || poll(&consumer, "600"));
    assert!(again.is_none(), "{again:?}");
}

/// An orderly group repeats a message that fails, and goes on when that is a dead letter.
pub fn in_order(case: &Case) {
    let producer = case.producer("FIFO");
    case.create_group("-o true -r 1");
    for body in ["1", "2", "bad", "3", "4"] {
        producer.send(body, &[("group", "customer")]);
    }
    let consumer = case.client("push", &[]);
    assert_eq!([(); 6].map(|()| pushed(&consumer).body), ["1", "2", "bad", "bad", "3", "4"]);
    wait_for_dead_letter(case);
}

/// A simple consumer gets the next message of a group only when it has acknowledged the last.
pub fn in_order_one_by_one(case: &Case) {
    let producer = case.producer("FIFO");
    case.create_group("-o true");
    for body in ["1", "2", "3"] {
        producer.send(body, &[("group", "customer")]);
    }
    let consumer = case.client("simple", &[]);
    assert_eq!(wait_for("a message comes", TIMEOUT, || poll(&consumer, "600")).body, "1");
    let overtaking = (0..4).find_map(|_| poll(&consumer, "600"));
    assert!(overtaking.is_none(), "{overtaking:?}");
    consumer.run("ack", &[("body", "1")]);
    assert_eq!([(); 2].map(|()| take(&consumer).body), ["2", "3"]);
}

/// The same for a consumer that works for longer than `defaultInvisibleTimeMills`, beside a second one.
pub fn in_order_while_slow(case: &Case) {
    let producer = case.producer("FIFO");
    case.create_group("-o true");
    let consumers = [(); 2].map(|()| case.client("push", &[]));
    let next = || consumers.iter().find_map(|consumer| consumer.delivery(Duration::ZERO));
    producer.send("slow", &[("group", "customer")]);
    assert_eq!(wait_for("the first message comes", TIMEOUT, next).body, "slow");
    for body in ["2", "3"] {
        producer.send(body, &[("group", "customer")]);
    }
    // A message whose time has run out would come again before these.
    assert_eq!([(); 2].map(|()| wait_for("the next message comes", TIMEOUT, next).body), ["2", "3"]);
}

/// A push consumer works on a message for longer than `defaultInvisibleTimeMills`, and gets it once.
pub fn renewal(case: &Case) {
    case.producer("NORMAL").send("slow", &[]);
    let consumer = case.client("push", &[]);
    assert_eq!(pushed(&consumer).body, "slow");
    let again = consumer.delivery(18 * SECOND);
    assert!(again.is_none(), "{again:?}");
}

pub fn dead_letters(case: &Case) {
    case.create_group("-r 1");
    case.producer("NORMAL").send("bad", &[]);
    let consumer = case.client("push", &[]);
    assert_eq!([(); 2].map(|()| pushed(&consumer).attempt), [1, 2]);
    wait_for_dead_letter(case);
    assert!(consumer.delivery(SECOND).is_none());
}

pub fn seen_by_mqadmin(case: &Case) {
    let Case { site, name, driver } = case;
    case.producer("NORMAL").send("one", &[("tag", "paid")]);
    let consumer = case.client("push", &[("tag", "paid")]);
    pushed(&consumer);
    let connections = site.mqadmin(&format!("consumerConnection -g {name}"));
    let language = driver.library.language().to_uppercase();
    assert!(connections.contains(&language) && connections.contains("paid"), "{connections}");
    wait_until("the group has no lag", TIMEOUT, || {
        let progress = site.mqadmin(&format!("consumerProgress -g {name}"));
        progress.contains(name) && progress.contains("Diff Total: 0")
    });
    let explained = site.mqadmin(&format!("explainConsumer -g {name} -t {name}"));
    assert!(explained.contains("nothing left to read") && explained.contains("members that pop"), "{explained}");
}

pub fn lite_push(case: &Case) {
    lite_topics(case, "lite-push", pushed);
}

pub fn lite_simple(case: &Case) {
    if case.has(Feature::LiteSimpleConsumer) {
        lite_topics(case, "lite-simple", take);
    }
}

/// A consumer gets the messages of its own lite topic, in order.
fn lite_topics(case: &Case, kind: &str, next: fn(&Client) -> Delivery) {
    let producer = case.producer("LITE");
    case.create_group(&format!("-o true --attributes +lite.bind.topic={}", case.name));
    let consumer = case.client(kind, &[("lite", "mine")]);
    for bodies in [["1", "2"], ["3", "4"]] {
        for body in bodies {
            producer.send("other", &[("lite", "theirs")]);
            producer.send(body, &[("lite", "mine")]);
        }
        assert_eq!([(); 2].map(|()| next(&consumer).body), bodies);
    }
}

/// Each broker set hands out its highest priority first.
pub fn priorities(case: &Case) {
    let producer = case.producer("PRIORITY");
    let priorities = ["2", "2", "1", "1", "3", "3"];
    for (number, priority) in priorities.into_iter().enumerate() {
        producer.send(&format!("{priority}-{number}"), &[("priority", priority)]);
    }
    let consumer = case.client("simple", &[]);
    let received = priorities.map(|_| take(&consumer).body);
    let queues = case.site.queues(&case.name);
    for set in queues.chunks(queues.len() / 2) {
        let stored: Vec<_> = set.iter().flatten().map(body).collect();
        let of_set = received.iter().filter(|it| stored.contains(it));
        assert!(of_set.rev().is_sorted_by_key(|it| &it[..1]), "{received:?}, of which one set has {stored:?}");
    }
}

#[track_caller]
fn wait_for_dead_letter(case: &Case) {
    wait_until("there is a dead letter", TIMEOUT, || case.site.bodies(&format!("%DLQ%{}", case.name)) == ["bad"]);
}
