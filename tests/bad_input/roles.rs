//! Brokers whose files do not fit their masters. Each says so, and copies nothing.

use crate::{assert_lines, assert_names, refusal_of};
use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};

const OTHER_SET: &str = "broker-b";
const MASTER: &str = "brokerRole=SYNC_MASTER\nbrokerId=0";
const SMALL: &str = "mappedFileSizeCommitLog=8388608";
const SET_THE_SIZE: &str = "set `mappedFileSizeCommitLog=16777216`";
const REFUSES_LATER: &str = "this replica refuses its master, and copies nothing";

#[test]
fn a_slave_that_does_not_fit_its_master_says_what_to_change() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    // A send to the first master succeeds only when the slave has the message, too.
    let (master, other) = (format!("{MASTER}\ninSyncReplicas=2"), MASTER);
    for (name, set, keys) in [
        ("master", BROKER_SET, master.as_str()),
        ("other", OTHER_SET, other),
        ("slave", BROKER_SET, "brokerRole=SLAVE\nbrokerId=1"),
    ] {
        cluster.brokers.push(cluster.prepare_broker(name, set, &[keys]));
        cluster.brokers.last_mut().expect("just added").start();
    }
    let [master, other] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    for address in [&master, &other] {
        assert_eq!(queries::create_topic(address, "orders", 1).expect("an answer").code, queries::OK);
    }
    let send = |to: &str, body: String| {
        wire::call(to, queries::send_request("orders", 0, body), TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    };
    wait_until("the slave has a message", TIMEOUT, || send(&master, "first".to_owned()));

    let mut lost = cluster.prepare_broker("lost", "broker-c", &["brokerRole=SLAVE\nbrokerId=2"]);
    lost.launch();
    lost.process().wait_for_output("no nameserver knows the master of this slave", TIMEOUT);
    drop(lost);
    for (name, keys, says, meant) in [
        ("twin", "brokerId=1", "give each slave a `brokerId` of its own", "brokerId"),
        ("rival", MASTER, "give each master a `brokerName` of its own", "brokerName"),
        ("small", SMALL, SET_THE_SIZE, "mappedFileSizeCommitLog"),
        ("foreign", "brokerClusterName=elsewhere", "belongs to the cluster", "brokerClusterName"),
    ] {
        let unfit = cluster.prepare_broker(name, BROKER_SET, &["brokerRole=SLAVE\nbrokerId=2", keys]);
        assert_refused(&unfit, says, meant);
    }

    let owner = cluster.brokers[2].store().join("brokerSet");
    wait_until("the slave has noted its set", TIMEOUT, || owner.exists());
    // The slave's log is shorter than that of the other master, which has other messages there.
    for _ in 0..50 {
        assert!(send(&other, "x".repeat(10_000)));
    }
    assert!(cluster.brokers[2].stop().success());
    let file = cluster.brokers[2].config();
    let config = std::fs::read_to_string(&file).expect("its configuration");
    let wrong = config.replace(&format!("brokerName={BROKER_SET}"), &format!("brokerName={OTHER_SET}"));
    std::fs::write(&file, wrong).expect("its configuration");
    assert_refused(&cluster.brokers[2], "this store was last used by", "brokerName");
    // RocketMQ's stores lack this file.
    std::fs::remove_file(&owner).expect("the store is ours");
    cluster.brokers[2].launch();
    cluster.brokers[2].process().wait_for_output("its log is no copy of the master's", TIMEOUT);
    assert_lines(&cluster.brokers[2].output(), &cluster.brokers[2], &["brokerName", "namesrvAddr"]);

    std::fs::write(&file, config).expect("its configuration");
    assert!(cluster.brokers[2].stop().success());
    cluster.brokers[2].start();
    wait_until("it copies its own master again", TIMEOUT, || send(&master, "last".to_owned()));
}

#[test]
fn a_slave_that_starts_before_its_master_refuses_it_when_it_comes() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    // The master's store keeps its size, and that counts, although its file has the slave's by now.
    let mut master = cluster.prepare_broker("master", BROKER_SET, &[MASTER]);
    master.start();
    assert_eq!(queries::create_topic(&master.address, "orders", 1).expect("an answer").code, queries::OK);
    let sent = wire::call(&master.address, queries::send_request("orders", 0, "x"), TIMEOUT);
    assert_eq!(sent.expect("an answer").code, queries::OK);
    assert!(master.stop().success());
    add_line(&master, SMALL);

    let mut slave = cluster.prepare_broker("slave", BROKER_SET, &["brokerRole=SLAVE\nbrokerId=1", SMALL]);
    slave.start();
    master.start();
    assert_refuses_later(&mut slave);
}

/// A master with a wrong `brokerIP1` registers the address of another broker.
#[test]
fn a_slave_whose_master_has_another_name_does_not_start() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let mut other = cluster.prepare_broker("other", OTHER_SET, &[MASTER, "namesrvAddr="]);
    other.start();
    let mut master = cluster.prepare_broker("master", BROKER_SET, &[MASTER, &format!("brokerIP1={}", other.address)]);
    master.start();
    master.process().wait_for_output("registered: clients find this broker", TIMEOUT);
    let slave = cluster.prepare_broker("slave", BROKER_SET, &["brokerRole=SLAVE\nbrokerId=1"]);
    assert_refused(&slave, &format!("at {}, is named {OTHER_SET}", other.address), "brokerName");
}

#[test]
fn a_master_starts_although_another_set_has_got_its_former_address() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let mut other = cluster.prepare_broker("other", OTHER_SET, &[MASTER]);
    let mut former = cluster.prepare_broker("former", BROKER_SET, &[MASTER, &format!("brokerIP1={}", other.address)]);
    let register = |broker: &mut Node| {
        broker.start();
        broker.process().wait_for_output("registered: clients find this broker", TIMEOUT);
    };
    register(&mut former);
    // As after a loss of power, the nameserver sees no closed connection.
    former.process().pause();
    register(&mut other);
    register(&mut cluster.prepare_broker("moved", BROKER_SET, &[MASTER]));
}

#[test]
fn a_slave_copies_nothing_from_another_set_that_its_master_names() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let mut master = cluster.prepare_broker("master", BROKER_SET, &[MASTER, "brokerIP2=127.0.0.2"]);
    master.start();
    let file = std::fs::read_to_string(master.config()).expect("readable");
    let ports = file.lines().filter(|it| it.contains("istenPort=")).collect::<Vec<_>>().join("\n");
    let mut other = cluster.prepare_broker("other", OTHER_SET, &[MASTER]);
    add_line(&other, &format!("{ports}\nbindAddress=127.0.0.2\nbrokerIP1=127.0.0.2"));
    other.launch();
    other.process().wait_for_output("registered: clients find this broker", TIMEOUT);
    let mut slave = cluster.prepare_broker("slave", BROKER_SET, &["brokerRole=SLAVE\nbrokerId=1"]);
    slave.launch();
    slave.process().wait_for_output("correct `brokerIP2`", TIMEOUT);
}

#[test]
fn a_new_replica_with_another_size_of_files_copies_nothing_from_the_master_of_its_controllers() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let sent = wire::call(&cluster.brokers[0].address, queries::send_request("orders", 0, "x"), TIMEOUT);
    assert_eq!(sent.expect("an answer").code, queries::OK);
    let registered = || queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET);
    wait_until("the master is registered", TIMEOUT, || registered().is_some());
    let controllers = format!("enableControllerMode=true\ncontrollerAddr={}", cluster.controller_list());
    let mut small = cluster.prepare_broker("small", BROKER_SET, &[&controllers, SMALL]);
    assert_refused(&small, SET_THE_SIZE, "mappedFileSizeCommitLog");
    assert!(!small.store().exists(), "a store would keep the wrong size");

    // Without a nameserver it learns of the master only after its start.
    add_line(&small, "namesrvAddr=");
    small.start();
    assert_refuses_later(&mut small);
}

fn add_line(broker: &Node, line: &str) {
    let file = std::fs::read_to_string(broker.config()).expect("its configuration");
    std::fs::write(broker.config(), format!("{file}{line}\n")).expect("its configuration");
}

#[track_caller]
fn assert_refused(broker: &Node, says: &str, meant: &str) {
    let refusal = refusal_of(broker, "mqbroker");
    assert_names(&refusal, &[says]);
    assert_lines(&refusal, broker, &[meant]);
}

#[track_caller]
fn assert_refuses_later(replica: &mut Node) {
    replica.process().wait_for_output(REFUSES_LATER, TIMEOUT);
    assert_names(&replica.output(), &[SET_THE_SIZE]);
    assert_lines(&replica.output(), replica, &["mappedFileSizeCommitLog"]);
    let first = std::fs::read(replica.commit_log().join("00000000000000000000")).unwrap_or_default();
    assert!(first.iter().take(1024).all(|it| *it == 0), "it has copied bytes");
}
