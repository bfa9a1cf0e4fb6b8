//! Failover aliases: who carries a set's alias while replicas join, lead and die, and where sends to it go.

use baton_tests::queries::{OK, send_request};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, http, wait_for, wait_until, wire};
use proto::remoting::Frame;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::collections::BTreeMap;

const TOPIC: &str = "orders";
const QUEUES: i32 = 8;
const ALIAS: &str = "broker-a@1";

fn cluster() -> Cluster {
    let cluster = Cluster::start(ClusterSpec::default().broker_key("enableFailoverAlias=true"));
    cluster.create_topic(TOPIC, QUEUES);
    cluster
}

fn json(address: &str, request: Frame) -> Option<Value> {
    let answer = wire::call(address, request, TIMEOUT).ok().filter(|it| it.code == OK)?;
    serde_json::from_slice(&answer.body).ok()
}

fn route(cluster: &Cluster, topic: &str) -> Option<Value> {
    json(cluster.nameserver(), Frame::request(105).with_ext("topic", topic).with_ext("acceptStandardJsonOnly", true))
}

/// Returns the aliases in the topic's route, each with the address of its replica.
fn aliases(cluster: &Cluster, topic: &str) -> BTreeMap<String, String> {
    let route = route(cluster, topic).unwrap_or_default();
    let sets = route["brokerDatas"].as_array().into_iter().flatten();
    let named = sets.filter_map(|it| Some((it["brokerName"].as_str()?, it["brokerAddrs"]["0"].as_str()?)));
    named.filter(|(name, _)| name.contains('@')).map(|(name, address)| (name.to_owned(), address.to_owned())).collect()
}

/// Returns the carrier of the alias. Fails if the route has other queues than the set's and one alias.
#[track_caller]
fn carrier(cluster: &Cluster) -> usize {
    let route = route(cluster, TOPIC).expect("a route");
    let list = |key: &str| route[key].as_array().expect("a list").iter();
    let queues = list("queueDatas").map(|it| format!("{} {} {}", it["brokerName"], it["writeQueueNums"], it["perm"]));
    assert_eq!(queues.collect::<Vec<_>>(), [r#""broker-a" 8 6"#, r#""broker-a@1" 1 2"#]);
    let addresses = list("brokerDatas").map(|it| it["brokerAddrs"]["0"].as_str().expect("clients need id 0"));
    cluster.broker_at(addresses.collect::<Vec<_>>()[1]).expect("a broker")
}

/// Waits until a running slave other than `former` carries the alias.
#[track_caller]
fn wait_slave_carries(cluster: &Cluster, former: Option<usize>) -> usize {
    wait_for("a slave carries the alias", TIMEOUT, || {
        let (carrier, master) = (carrier(cluster), cluster.replicas()?.master_address);
        let broker = &cluster.brokers[carrier];
        (broker.runs() && broker.address != master && Some(carrier) != former).then_some(carrier)
    })
}

#[test]
fn the_alias_is_handed_on_and_the_queues_of_the_route_stay() {
    let mut cluster = cluster();
    wait_slave_carries(&cluster, None);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    let slave = wait_for("the remaining slave carries it", TIMEOUT, || {
        let (slave, new) = (wait_slave_carries(&cluster, None), cluster.replicas()?.master_address);
        // The controllers know the successor first. Until it has registered, only the carrier keeps the set's route.
        let is_routed = route(&cluster, TOPIC)?["brokerDatas"][0]["brokerAddrs"]["0"] == new;
        (is_routed && new != cluster.brokers[master].address && new != cluster.brokers[slave].address).then_some(slave)
    });

    cluster.brokers[slave].kill();
    wait_until("the master carries it", TIMEOUT, || ![master, slave].contains(&carrier(&cluster)));
    cluster.brokers[master].start();
    assert_eq!(wait_slave_carries(&cluster, None), master);
}

#[test]
fn a_carrier_that_stops_serves_its_producers_until_they_have_gone() {
    let mut cluster = cluster();
    let slave = wait_slave_carries(&cluster, None);
    let mut producer = wire::Connection::open(&cluster.brokers[slave].address, TIMEOUT).expect("connected");
    let mut send =
        || producer.call(send_request(TOPIC, 0, "keyed").with_ext("n", ALIAS), TIMEOUT).expect("an answer").code;
    assert_eq!(send(), OK);
    let process = Pid::from_raw(cluster.brokers[slave].process().id() as i32).expect("a process id");
    kill_process(process, Signal::TERM).expect("told to stop");
    wait_slave_carries(&cluster, Some(slave));
    // Other clients keep a broker that stops for a second at most.
    for _ in 0..15 {
        assert_eq!(send(), OK);
        std::thread::sleep(SECOND / 10);
    }
    drop(producer);
    assert!(cluster.brokers[slave].process().wait_for_end(TIMEOUT).success());
}

#[test]
fn a_slave_that_is_cut_off_from_its_master_has_no_alias() {
    let Some(spec) = ClusterSpec::default().broker_key("enableFailoverAlias=true").on_a_network() else { return };
    let network = spec.network.clone().expect("a network");
    let cluster = Cluster::start(spec);
    cluster.create_topic(TOPIC, QUEUES);
    let (master, first) = (cluster.wait_master(), wait_slave_carries(&cluster, None));
    let slave = &cluster.brokers[first];
    network.part(&[&slave.name], &[&cluster.brokers[master].name]);
    // An idle connection does not notice that its packets vanish.
    let mut producer = wire::Connection::open(&slave.address, TIMEOUT).expect("connected");
    producer.send(send_request(TOPIC, 0, "forwarded")).expect("sent");
    wait_slave_carries(&cluster, Some(first));
}

#[test]
fn the_alias_of_a_hung_slave_runs_out_and_another_one_takes_it() {
    let mut cluster = cluster();
    let hung = wait_slave_carries(&cluster, None);
    cluster.brokers[hung].pause();
    wait_slave_carries(&cluster, Some(hung));
    cluster.brokers[hung].resume();
}

#[test]
fn aliases_are_writeable_brokers_in_routes_and_nothing_elsewhere() {
    let cluster = cluster();
    wait_slave_carries(&cluster, None);
    let names = aliases(&cluster, TOPIC);
    let route = route(&cluster, TOPIC).expect("a route");
    for set in route["brokerDatas"].as_array().expect("a list") {
        let alias = names.contains_key(set["brokerName"].as_str().expect("a name"));
        assert_eq!(set["cluster"], if alias { "test-cluster@alias" } else { "test-cluster" });
    }
    for queues in route["queueDatas"].as_array().expect("a list") {
        if names.contains_key(queues["brokerName"].as_str().expect("a name")) {
            let numbers = ["perm", "readQueueNums", "writeQueueNums"].map(|key| queues[key].as_i64());
            assert_eq!(numbers, [Some(2), Some(0), Some(1)]);
        }
    }
    let info = json(cluster.nameserver(), Frame::request(106)).expect("cluster info");
    assert_eq!(info["clusterAddrTable"], serde_json::json!({ "test-cluster": ["broker-a"] }));
    let all = json(cluster.nameserver(), Frame::request(106).with_ext("batonAliases", true)).expect("cluster info");
    assert_eq!(all["clusterAddrTable"]["test-cluster@alias"].as_array().map(Vec::len), Some(1));

    // A new topic has the alias at once, unless it promises an order.
    cluster.create_topic("bills", 4);
    assert_eq!(aliases(&cluster, "bills").len(), 1);
    let queues =
        Frame::request(17).with_ext("topic", "bills").with_ext("readQueueNums", 4).with_ext("writeQueueNums", 4);
    let fifo = queues.with_ext("perm", 6).with_ext("attributes", "+message.type=FIFO");
    assert_eq!(wire::call(&cluster.brokers[cluster.wait_master()].address, fifo, TIMEOUT).expect("an answer").code, OK);
    wait_until("a FIFO topic has no alias", TIMEOUT, || aliases(&cluster, "bills").is_empty());
}

/// Sends a message to an alias, and returns the queue in which it was stored.
fn sent(address: &str, alias: &str) -> Result<i32, (i32, String)> {
    let request = send_request(TOPIC, 0, format!("through {alias}")).with_ext("n", alias);
    let answer = wire::call(address, request, TIMEOUT).expect("an answer");
    match answer.code {
        OK => Ok(answer.ext["queueId"].parse().expect("a number")),
        code => Err((code, answer.remark.unwrap_or_default())),
    }
}

#[test]
fn all_sends_of_an_alias_go_to_one_queue_of_the_set_whoever_gets_them() {
    let cluster = cluster();
    wait_slave_carries(&cluster, None);
    let names = aliases(&cluster, TOPIC);
    let master = cluster.brokers[cluster.wait_master()].address.clone();
    // Slaves of earlier releases register these.
    let others = ["broker-a@1", "broker-a@2", "broker-a@3", "broker-a@12"].map(|it| (it, &master));
    let own = names.iter().map(|(name, address)| (name.as_str(), address));
    for (alias, address) in own.chain(others) {
        let id: i32 = alias.rsplit('@').next().and_then(|it| it.parse().ok()).expect("an id");
        for _ in 0..2 {
            assert_eq!(sent(address, alias), Ok((id - 1) % QUEUES), "{alias} at {address}");
        }
    }
    assert_eq!(
        http::metric(&master, "baton_alias_sends_total"),
        Some(10.0),
        "each is counted once, where it is stored"
    );
    sent(&master, "broker-b@2").expect("Java's asynchronous retry keeps the alias of the set that it has tried first");
}
