//! A slave with a fixed role acts for its master while that is away (`enableSlaveActingMaster`).

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, record, wait_for, wait_until, wire};
use proto::code::request;
use proto::header::PopMessageRequest;
use proto::remoting::Frame;
use std::collections::BTreeSet;

/// GET_ALL_DELAY_OFFSET, which tells how far the delay levels are delivered.
const ALL_DELAYS: i32 = 45;
/// GET_ALL_SUBSCRIPTIONGROUP_CONFIG.
const ALL_GROUPS: i32 = 201;
const DELAYED: i64 = 20;
const TIMERS: i64 = 5;

/// Returns a broker of a set with this name and these keys.
fn broker(cluster: &Cluster, name: &str, set: &str, keys: &[&str]) -> Node {
    let all =
        ["enableSlaveActingMaster=true", "enableRemoteEscape=true", "enableRetryTopicV2=true", "messageDelayLevel=5s"];
    cluster.prepare_broker(name, set, &[keys, &all[..]].concat())
}

/// Returns the bodies in the queue of the topic on this broker, or nothing if it does not serve it.
fn bodies(broker: &str) -> BTreeSet<String> {
    let all = queries::read_queue(broker, "orders", 0).unwrap_or_default();
    all.into_iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect()
}

/// Returns how many messages of the first delay level are delivered, as far as this broker knows.
fn delivered(broker: &str) -> Option<i64> {
    let answer = wire::call(broker, Frame::request(ALL_DELAYS), TIMEOUT).ok()?;
    let table: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
    table["offsetTable"]["1"].as_i64()
}

/// Waits for a message, and pops it for `invisible_time` milliseconds.
fn pop_for(broker: &str, invisible_time: i64) -> record::Record {
    let header = PopMessageRequest {
        consumer_group: "poppers".into(),
        topic: "orders".into(),
        max_msg_nums: 1,
        invisible_time,
        ..Default::default()
    };
    wait_for("a message is popped", TIMEOUT, || {
        let answer = wire::call(broker, Frame::request(request::POP_MESSAGE).with_header(&header), TIMEOUT).ok()?;
        record::decode_all(&answer.body).ok()?.pop()
    })
}

/// Pops one message for an hour, and returns its queue offset.
fn pop(broker: &str) -> i64 {
    let offset = pop_for(broker, 3_600_000).queue_offset;
    wait_until("the broker has noted the pop", TIMEOUT, || popped(broker) > Some(offset));
    offset
}

/// Returns the next message to pop, as far as this broker knows.
fn popped(broker: &str) -> Option<i64> {
    let question = Frame::request(request::GET_ALL_CONSUMER_OFFSET).with_ext("batonWithPops", "true");
    let table: serde_json::Value = serde_json::from_slice(&wire::call(broker, question, TIMEOUT).ok()?.body).ok()?;
    table["popTable"]["orders@poppers"]["0"]["next"].as_i64()
}

fn has_settings(slave: &str) -> bool {
    let groups = wire::call(slave, Frame::request(ALL_GROUPS), TIMEOUT).expect("an answer");
    queries::knows_topic(slave, "orders") && String::from_utf8_lossy(&groups.body).contains(queries::TEST_GROUP)
}

/// Starts a master, its slave, and the master of another set. Both sets have the topic and the groups.
fn two_sets() -> Cluster {
    let nameserver_keys = vec!["supportActingMaster=true".to_owned()];
    let spec = ClusterSpec { controllers: 0, brokers: 0, nameserver_keys, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec);
    cluster.nameservers[0].start();
    for (name, set, keys) in [
        ("master", BROKER_SET, &["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"][..]),
        ("slave", BROKER_SET, &["brokerRole=SLAVE", "brokerId=1"][..]),
        ("other", "broker-b", &["brokerRole=ASYNC_MASTER", "autoCreateSubscriptionGroup=false"][..]),
    ] {
        cluster.brokers.push(broker(&cluster, name, set, keys));
        cluster.brokers.last_mut().expect("just added").start();
    }
    for address in [0, 2].map(|it: usize| &cluster.brokers[it].address) {
        assert_eq!(queries::create_topic(address, "orders", 1).expect("an answer").code, queries::OK);
        for group in ["readers", "poppers", queries::TEST_GROUP] {
            assert_eq!(queries::create_group(address, group).expect("an answer").code, queries::OK);
        }
    }
    cluster
}

#[test]
fn popped_messages_go_only_to_a_master_that_has_their_topic() {
    let mut cluster = two_sets();
    let mut unrelated = broker(&cluster, "unrelated", "broker-c", &["brokerRole=ASYNC_MASTER"]);
    unrelated.start();
    let [master, slave, other] = [0, 1, 2].map(|it: usize| cluster.brokers[it].address.clone());
    for body in ["first", "second"] {
        let request = queries::send_request("orders", 0, body.to_owned());
        wait_until("the slave counts", TIMEOUT, || {
            wire::call(&master, request.clone(), TIMEOUT).is_ok_and(|it| it.code == queries::OK)
        });
    }
    wait_until("the slave has the topic and the groups", TIMEOUT, || has_settings(&slave));
    cluster.brokers[0].kill();
    // The masters that take them would take turns.
    for _ in 0..2 {
        let popped = pop_for(&slave, 1_000);
        assert_eq!(pop_for(&other, 3_600_000).body, popped.body);
    }
    assert!(!queries::knows_topic(&unrelated.address, "%RETRY%poppers+orders"));
}

#[test]
fn a_slave_delivers_to_another_master_and_gives_the_progress_back() {
    let mut cluster = two_sets();
    let [master, slave, other] = [0, 1, 2].map(|it: usize| cluster.brokers[it].address.clone());
    let send = |body: &str, properties: &str| {
        let request = queries::send_request("orders", 0, body.to_owned()).with_ext("i", properties);
        wire::call(&master, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    };
    wait_until("the slave counts", TIMEOUT, || send("probe", ""));
    assert!(send("second", "") && send("third", ""));
    assert_eq!(pop(&master), 0);
    wait_until("the slave knows of the pop", TIMEOUT, || popped(&slave) == Some(1));
    wait_until("the slave has the topic and the groups", TIMEOUT, || has_settings(&slave));
    assert!(send("early delayed", "DELAY\u{1}1\u{2}") && send("early timer", "TIMER_DELAY_MS\u{1}1000\u{2}"));
    let early = BTreeSet::from(["early delayed", "early timer"].map(str::to_owned));
    wait_until("the slave knows what the master has delivered", TIMEOUT, || {
        bodies(&slave).is_superset(&early) && delivered(&slave) == Some(1)
    });
    let delayed: BTreeSet<String> = (0..DELAYED).map(|it| format!("delayed {it}")).collect();
    for body in &delayed {
        assert!(send(body, &format!("DELAY\u{1}1\u{2}UNIQ_KEY\u{1}{body}\u{2}")));
    }

    let due = node::clock::wall_ms() + 5_000;
    let timers: BTreeSet<String> = (0..TIMERS).map(|it| format!("timer {it}")).collect();
    for body in &timers {
        assert!(send(body, &format!("TIMER_DELIVER_MS\u{1}{due}\u{2}UNIQ_KEY\u{1}{body}\u{2}")));
    }

    cluster.brokers[0].kill();
    wait_until("clients find the slave in the master's place", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&slave)
    });
    wait_until("every message is delivered", TIMEOUT, || {
        // On a slow machine the master may have delivered some.
        let found: BTreeSet<_> = bodies(&slave).into_iter().chain(bodies(&other)).collect();
        found.is_superset(&delayed) && found.is_superset(&timers)
    });
    wait_until("the slave knows that", TIMEOUT, || delivered(&slave) == Some(1 + DELAYED));
    assert!(bodies(&other).is_disjoint(&early), "the slave goes on where its master was");
    assert_eq!(pop(&slave), 1, "the slave does not hand out again what is invisible");
    let mut consumer = wire::Connection::open(&slave, TIMEOUT).expect("connected");
    for outside in [-1, 1_000] {
        let next = queries::pull(&mut consumer, "orders", 0, outside).map(|it| it.1);
        assert_eq!(next, Ok(outside), "only the master knows where the queue begins and ends");
    }
    let committed = queries::commit_offset(&slave, "readers", "orders", 0, 1).expect("an answer");
    assert_eq!(committed.code, queries::OK, "{:?}", committed.remark);
    // The slave's new process has never been connected to the master.
    assert!(cluster.brokers[1].stop().success());
    cluster.brokers[1].start();
    wait_until("clients find the slave again", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&slave)
    });

    cluster.brokers[0].start();
    assert_eq!(delivered(&master), Some(1 + DELAYED), "the master does not deliver them again");
    assert_eq!(queries::committed_offset(&master, "readers", "orders", 0), Some(1));
    assert_eq!(pop(&master), 2);
    wait_until("clients find the master again", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&master)
    });
    wait_until("the slave follows again", TIMEOUT, || send("after the return", ""));
}
