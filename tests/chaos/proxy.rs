//! Clients behind `mqproxy` keep their connection and repeat nothing, whatever becomes of the master.

use baton_tests::cluster::BROKER_SET;
use baton_tests::proxy::Mqproxy;
use baton_tests::queries::{self, OK};
use baton_tests::wire::{self, Connection};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until};
use proto::remoting::Frame;
use std::collections::BTreeMap;

const TOPIC: &str = "orders";
/// A busy machine may take longer for an election than clients usually wait.
const PATIENT: &str = "forwardHoldMillis=30000";

fn send(client: &mut Connection, number: usize) -> i32 {
    let request = queries::send_request(TOPIC, 0, number.to_string());
    client.send(request.with_ext("i", format!("UNIQ_KEY\u{1}{number:032X}\u{2}"))).unwrap()
}

/// Returns the next answers by their `opaque`.
fn answers(client: &mut Connection, count: usize) -> BTreeMap<i32, Frame> {
    (0..count).map(|_| client.receive(TIMEOUT).unwrap()).map(|answer| (answer.opaque, answer)).collect()
}

fn stored(cluster: &Cluster) -> Vec<usize> {
    let records = queries::read_queue(&cluster.brokers[cluster.wait_master()].address, TOPIC, 0).unwrap();
    records.iter().map(|record| String::from_utf8_lossy(&record.body).parse().unwrap()).collect()
}

#[test]
fn sends_that_a_hanging_master_has_stored_or_never_read_are_stored_once_and_in_order() {
    // The next master takes more repeats than may wait for a master.
    let spec = ClusterSpec::one_controller().broker_key("forwardHoldCount=4");
    let mut cluster = Cluster::start(spec.broker_key("haMaxTimeSlaveNotCatchup=60000"));
    cluster.create_topic_everywhere(TOPIC, 1);
    let proxy = Mqproxy::start(&cluster, &[PATIENT]);
    let master = cluster.wait_master();
    let [copying, stopped] = [1, 2].map(|step| (master + step) % 3);
    assert_eq!(queries::master_address(&proxy.remoting, TOPIC, BROKER_SET), Some(proxy.remoting.clone()));
    let mut client = Connection::open(&proxy.remoting, TIMEOUT).unwrap();

    // Without a controller the stopped slave stays in the set, so these sends get no answer.
    cluster.controllers[0].pause();
    cluster.brokers[stopped].pause();
    let empty = queries::log_end(&cluster.brokers[master].address);
    let mut sends: Vec<_> = (0..5).map(|number| send(&mut client, number)).collect();
    wait_until("a slave has the sends", TIMEOUT, || queries::log_end(&cluster.brokers[copying].address) > empty);
    cluster.brokers[master].pause();
    sends.extend((5..10).map(|number| send(&mut client, number)));
    cluster.brokers[stopped].resume();
    cluster.controllers[0].resume();

    let answers = answers(&mut client, sends.len());
    for (number, answer) in sends.iter().map(|opaque| &answers[opaque]).enumerate() {
        assert_eq!((answer.code, answer.ext.get("queueOffset")), (OK, Some(&*number.to_string())), "{answer:?}");
    }
    assert!(proxy.counter("repeats") >= 5.0, "{}", proxy.counters());
    // The old master reads the other sends now.
    cluster.brokers[master].resume();
    cluster.wait_whole();
    assert_eq!(stored(&cluster), Vec::from_iter(0..10));
}

#[test]
fn a_send_in_doubt_is_not_taken_for_an_equal_one_by_a_proxy_or_a_slave() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key(PATIENT));
    cluster.create_topic_everywhere(TOPIC, 1);
    let proxy = Mqproxy::start(&cluster, &[PATIENT]);
    let master = cluster.wait_master();
    let entrances = [proxy.remoting.clone(), cluster.brokers[(master + 1) % 3].address.clone()];
    let mut clients = [0, 1].map(|number| {
        let twin = queries::send_request(TOPIC, 0, number.to_string());
        let twin = twin.with_ext("i", format!("UNIQ_KEY\u{1}{number:032X}\u{2}"));
        let mut client = Connection::open(&entrances[number], TIMEOUT).unwrap();
        assert_eq!(client.call(twin.clone(), TIMEOUT).unwrap().code, OK);
        (client, twin)
    });
    cluster.brokers[master].pause();
    clients.iter_mut().for_each(|(client, twin)| _ = client.send(twin.clone()).unwrap());
    for (client, _) in &mut clients {
        assert_eq!(client.receive(TIMEOUT).unwrap().code, OK);
    }
    cluster.brokers[master].resume();
    cluster.wait_whole();
    let mut stored = stored(&cluster);
    stored.sort_unstable();
    assert_eq!(stored, [0, 0, 1, 1]);
}

#[test]
fn a_consumers_registration_and_its_waiting_pull_move_to_the_next_master() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic_everywhere(TOPIC, 1);
    cluster.create_group("billing");
    let proxy = Mqproxy::start(&cluster, &[PATIENT]);
    let mut consumer = Connection::open(&proxy.remoting, TIMEOUT).unwrap();
    let group =
        serde_json::json!({ "groupName": "billing", "subscriptionDataSet": [{ "topic": TOPIC, "subString": "*" }] });
    let heartbeat = serde_json::json!({ "clientID": "till@1", "consumerDataSet": [group] });
    assert_eq!(consumer.call(Frame::request(34).with_body(heartbeat.to_string()), TIMEOUT).unwrap().code, OK);
    let pull = consumer.send(queries::pull_request("billing", TOPIC, 0, 0, TIMEOUT)).unwrap();

    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    cluster.brokers[master].pause();
    let after = cluster.wait_master_after(before.master_epoch);
    wait_until("the next master knows the consumer", TIMEOUT, || {
        let members =
            wire::call(&after.master_address, Frame::request(38).with_ext("consumerGroup", "billing"), TIMEOUT);
        members.is_ok_and(|answer| String::from_utf8_lossy(&answer.body).contains("till@1"))
    });
    let mut producer = Connection::open(&proxy.remoting, TIMEOUT).unwrap();
    send(&mut producer, 7);
    assert_eq!(producer.receive(TIMEOUT).unwrap().code, OK);
    let (records, _) = queries::pulled(&answers(&mut consumer, 1)[&pull]).unwrap();
    assert_eq!(records[0].body, b"7");
}

#[test]
fn a_set_that_is_down_refuses_sends_and_is_served_again_on_the_same_connection() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    cluster.create_topic_everywhere(TOPIC, 1);
    let proxy = Mqproxy::start(&cluster, &[]);
    let mut client = Connection::open(&proxy.remoting, TIMEOUT).unwrap();
    let mut code_of_send = |number| {
        send(&mut client, number);
        client.receive(TIMEOUT).unwrap().code
    };
    assert_eq!(code_of_send(0), OK);
    cluster.brokers[0].stop();
    assert_eq!(code_of_send(1), 14);
    wait_until("the proxy is not ready", TIMEOUT, || {
        baton_tests::http::status(&proxy.remoting, "/health/ready") == 503
    });
    cluster.brokers[0].start();
    wait_until("a send succeeds", TIMEOUT, || code_of_send(2) == OK);
    assert_eq!(stored(&cluster), [0, 2]);
}
