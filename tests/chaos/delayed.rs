//! Delayed messages, and messages that a consumer has sent back, when their master dies.

use crate::left_behind::expiring_at_once;
use baton_tests::cluster::BROKER_SET;
use baton_tests::wire::{Connection, call};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until};
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::time::Duration;

const PROMPT: Duration = Duration::from_secs(5);

fn cluster(levels: &str) -> Cluster {
    let cluster = Cluster::start(ClusterSpec::one_controller().broker_key(&format!("messageDelayLevel={levels}")));
    cluster.create_topic("orders", 1);
    cluster
}

/// Sends a delayed message to the master until it is acknowledged.
fn send(cluster: &Cluster, body: &str, level: i32) {
    wait_until("a delayed message is acknowledged", TIMEOUT, || {
        let Some(master) = cluster.master() else { return false };
        let request = queries::send_request("orders", 0, body.to_owned());
        let request = request.with_ext("i", format!("DELAY\u{1}{level}\u{2}UNIQ_KEY\u{1}{body}\u{2}"));
        call(&cluster.brokers[master].address, request, PROMPT).is_ok_and(|it| it.code == queries::OK)
    });
}

/// CONSUMER_SEND_MSG_BACK (36) of the group `billing`, for the message whose send got this answer.
fn send_back(sent: &Frame) -> Frame {
    let id = sent.ext.get("msgId").expect("an id");
    let offset = i64::from_str_radix(&id[16..], 16).expect("an id ends with the physical offset");
    Frame::request(36).with_ext("offset", offset).with_ext("group", "billing").with_ext("delayLevel", 3)
}

/// Returns the bodies in queue 0 of the topic, in their order, or `None` while there is no master.
fn bodies(cluster: &Cluster, topic: &str) -> Option<Vec<String>> {
    let all = queries::read_queue(&cluster.brokers[cluster.master()?].address, topic, 0)?;
    Some(all.into_iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect())
}

/// Waits until the topic has all these messages, and returns everything that it has.
#[track_caller]
fn wait_delivered(cluster: &Cluster, topic: &str, wanted: &BTreeSet<String>) -> Vec<String> {
    wait_for("every acknowledged message is delivered", TIMEOUT, || {
        bodies(cluster, topic).filter(|all| wanted.iter().all(|it| all.contains(it)))
    })
}

/// Returns up to which queue offset `broker` knows level 1 to be delivered.
fn delivered(broker: &str) -> Option<i64> {
    let answer = call(broker, Frame::request(45), PROMPT).ok()?;
    let table: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
    Some(table["offsetTable"]["1"].as_i64().unwrap_or(0))
}

#[test]
fn what_waits_when_the_master_dies_is_delivered_by_its_successor() {
    let mut cluster = cluster("1s 5s 5s");
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let address = cluster.brokers[master].address.clone();
    let original = call(&address, queries::send_request("orders", 0, "failed"), PROMPT).expect("the master answers");
    cluster.create_group("billing");
    let mut wanted: BTreeSet<String> = (0..100).map(|i| format!("message {i}")).collect();
    wanted.iter().for_each(|it| send(&cluster, it, 2));

    // A consumer has failed to consume the first message, and sends it back to a slave. It must come again after 5 s.
    let slave = &cluster.brokers[(master + 1) % cluster.brokers.len()].address;
    let answer = call(slave, send_back(&original), PROMPT).expect("the slave answers");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);

    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    wanted.insert("failed".to_owned());
    wait_delivered(&cluster, "orders", &wanted);
    wait_delivered(&cluster, "%RETRY%billing", &BTreeSet::from(["failed".to_owned()]));
}

/// RocketMQ's C++ client closes its connection when an answer is late, and moves on as if the broker had the message.
#[test]
fn a_message_that_is_sent_back_comes_again_although_its_consumer_hangs_up() {
    let cluster = cluster("1s");
    let master = &cluster.brokers[cluster.wait_master()].address;
    let original = call(master, queries::send_request("orders", 0, "failed"), PROMPT).expect("the master answers");
    cluster.create_group("billing");
    // The request waits until the replicas have the group's retry topic.
    Connection::open(master, PROMPT).and_then(|mut it| it.send(send_back(&original))).expect("the master listens");
    wait_delivered(&cluster, "%RETRY%billing", &BTreeSet::from(["failed".to_owned()]));
}

/// A message that the slaves know to be delivered is not delivered again. One that was not delivered is not lost.
#[test]
fn a_failover_among_deliveries_goes_on_where_the_old_master_was() {
    let mut cluster = cluster("1s");
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let mut wanted = BTreeSet::new();
    let mut send_some = |cluster: &Cluster, from: usize, count: usize| {
        for body in (from..from + count).map(|i| format!("message {i}")) {
            send(cluster, &body, 1);
            wanted.insert(body);
        }
        wanted.clone()
    };
    let first = send_some(&cluster, 0, 200);
    wait_delivered(&cluster, "orders", &first);
    wait_until("every replica knows how far the level is delivered", TIMEOUT, || {
        cluster.brokers.iter().all(|it| delivered(&it.address).is_some_and(|it| it >= 200))
    });
    // When the master dies, some of these are delivered and some are not.
    let all = send_some(&cluster, 200, 200);
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    let found = wait_delivered(&cluster, "orders", &all);
    let twice = |body: &String| found.iter().filter(|it| *it == body).count() > 1;
    let repeated: Vec<_> = first.iter().filter(|it| twice(it)).collect();
    assert!(repeated.is_empty(), "delivered again: {repeated:?}");
    cluster.brokers[master].start();
    cluster.wait_whole();
    assert_eq!(bodies(&cluster, "orders").map(|it| it.len()), Some(found.len()), "the old master delivers nothing");
}

#[test]
fn a_switchover_repeats_no_delivery_and_keeps_the_last_offset() {
    let cluster = cluster("1s");
    cluster.create_group("billing");
    let (mut wanted, mut checked) = (BTreeSet::new(), 0);
    // Slaves also copy offsets every 50 ms, which hides a fault in a slow switchover. So there are many.
    wait_until("enough switchovers have passed on the progress in time", 3 * TIMEOUT, || {
        let epoch = cluster.wait_whole().master_epoch;
        let master = &cluster.brokers[cluster.wait_master()];
        let end = || queries::queue_end(&master.address, "orders", 0).unwrap_or(0);
        // On a busy machine the master may give up waiting for its slaves.
        let given_up = || master.output().matches("a slave lacks the newest offsets").count();
        let (first, begin, given_up_before) = (wanted.len(), end(), given_up());
        let stored_before = queries::queue_end(&master.address, "SCHEDULE_TOPIC_XXXX", 0);
        let count = if checked < 3 { 100 } else { 0 };
        let new: Vec<String> = (first..first + count).map(|i| format!("message {i}")).collect();
        new.iter().for_each(|it| send(&cluster, it, 1));
        wanted.extend(new.iter().cloned());
        let leader = &cluster.controllers[cluster.wait_leader()].address;
        wait_until("deliveries begin", TIMEOUT, || count == 0 || end() > begin);
        let offset = checked + 1;
        let committed = queries::commit_offset(&master.address, "billing", "orders", 0, offset);
        assert_eq!(committed.expect("an answer").code, queries::OK);
        // Slaves would copy the offset by themselves while `mqadmin` starts.
        let switchover = Frame::request(proto::code::request::BATON_SWITCHOVER).with_ext("brokerName", BROKER_SET);
        let has_switched = call(leader, switchover, TIMEOUT).is_ok_and(|it| it.code == queries::OK);
        let successor = cluster.wait_whole().master_address;
        let found = wait_delivered(&cluster, "orders", &wanted);
        let stored = queries::queue_end(&successor, "SCHEDULE_TOPIC_XXXX", 0);
        let was_sent_once = stored.zip(stored_before).is_some_and(|(now, before)| now - before == count as i64);
        let was_planned = has_switched && cluster.wait_whole().master_epoch == epoch + 1;
        if was_sent_once && was_planned && given_up() == given_up_before {
            assert_eq!(found.iter().filter(|it| new.contains(it)).count(), new.len());
            let kept = wait_for("an offset", TIMEOUT, || queries::committed_offset(&successor, "billing", "orders", 0));
            assert_eq!(kept, offset);
            checked += 1;
        }
        checked == 12
    });
}

/// A new replica copies the log from the master's oldest byte on. If all messages of a queue are deleted, the log does
/// not say where the queue continues. Consumers and delay levels are far beyond 0 by then.
#[test]
fn a_replica_that_joins_after_a_queue_has_expired_goes_on_with_its_numbers() {
    let mut cluster = Cluster::start(expiring_at_once().broker_key("messageDelayLevel=1s"));
    ["orders", "others"].iter().for_each(|it| cluster.create_topic(it, 1));
    let old: BTreeSet<String> = (0..20).map(|i| format!("message {i}")).collect();
    old.iter().for_each(|it| send(&cluster, it, 1));
    let master = cluster.wait_master();
    let address = cluster.brokers[master].address.clone();
    wait_until("all are delivered", TIMEOUT, || queries::queue_end(&address, "orders", 0) == Some(20));
    wait_until("all are deleted again", TIMEOUT, || {
        let _some_fail = call(&address, queries::send_request("others", 0, vec![b'x'; 20_000]), PROMPT);
        let first = Frame::request(31).with_ext("topic", "orders").with_ext("queueId", 0);
        call(&address, first, PROMPT).is_ok_and(|it| it.ext.get("offset").is_some_and(|it| it == "20"))
    });

    let joins = (master + 1) % cluster.brokers.len();
    cluster.brokers[joins].kill();
    std::fs::remove_dir_all(cluster.brokers[joins].store()).expect("a killed broker's store");
    cluster.brokers[joins].start();
    cluster.switch_to(joins);
    let address = cluster.brokers[joins].address.clone();
    let new: BTreeSet<String> = (0..5).map(|i| format!("later {i}")).collect();
    new.iter().for_each(|it| send(&cluster, it, 1));
    let mut connection = Connection::open(&address, PROMPT).expect("the master listens");
    wait_until("what was sent to the new master is delivered behind the old messages", TIMEOUT, || {
        let found = queries::pull(&mut connection, "orders", 0, 20).map(|it| it.0).unwrap_or_default();
        found.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect::<BTreeSet<_>>() == new
    });
}
