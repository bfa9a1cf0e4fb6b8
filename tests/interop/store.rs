//! RocketMQ's broker opens a store that Baton's has written, and the reverse.

use baton_tests::cluster::{BROKER_SET, Node, free_port};
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, wait_for, wait_until};
use std::process::Command;
use std::time::Duration;

/// How one broker ends before the other one takes over its store.
enum Leave {
    Stopped,
    Killed,
}

#[test]
fn each_broker_reads_everything_that_the_other_has_stored() {
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key)));
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    let mut histories = Vec::new();
    let hands = [Leave::Stopped, Leave::Stopped, Leave::Killed, Leave::Killed];
    for (turn, leave) in hands.iter().enumerate() {
        let topic = format!("orders-{turn}");
        create_topic(&cluster, &topic);
        let load = Load::start(cluster.nameserver(), &topic, 3);
        load.wait_progress(1000);
        histories.push(load.stop());

        let broker = &mut cluster.brokers[0];
        match leave {
            Leave::Stopped => _ = broker.stop(),
            Leave::Killed => broker.kill(),
        }
        if turn % 2 == 0 {
            java.takes_over(broker)
        } else {
            ours_takes_over(broker)
        }
        broker.start();
        // All messages are there, whichever broker wrote them.
        histories.iter().for_each(|it| _ = it.check(cluster.nameserver()));
    }
}

/// RocketMQ's three brokers are killed while one of them is behind. Their logs differ, and only two have every message.
#[test]
fn a_dledger_group_of_ours_has_what_rocketmqs_has_stored() {
    let Some(java) = Java::find() else { return };
    let mut cluster = prepare_dledger_group();
    cluster.nameservers[0].start();
    cluster.brokers.iter_mut().for_each(|it| java.takes_over(it));
    cluster.brokers.iter_mut().for_each(Node::launch);
    cluster.brokers.iter_mut().for_each(Node::wait_booted);
    // A slave of RocketMQ's would copy the topics only after seconds.
    for broker in &cluster.brokers {
        ["before", "after"].into_iter().for_each(|it| create_topic_on(broker, it));
    }
    let master = wait_routed_master(&cluster, JAVA_TIMEOUT);
    let load = Load::start(cluster.nameserver(), "before", 3);
    // On a busy machine RocketMQ's group takes only a dozen messages a second.
    load.wait_progress(50);
    let behind = usize::from(master == 0);
    cluster.brokers[behind].kill();
    load.wait_progress(50);
    let before = load.stop();
    cluster.brokers.iter_mut().filter(|it| it.runs()).for_each(Node::kill);

    // The old master is missing at first, so the one that is behind is half of the majority.
    cluster.brokers.iter_mut().for_each(ours_takes_over);
    let up_to_date = 3 - master - behind;
    [behind, up_to_date].into_iter().for_each(|it| cluster.brokers[it].launch());
    let load = Load::start(cluster.nameserver(), "after", 3);
    load.wait_progress(100);
    assert_eq!(wait_routed_master(&cluster, TIMEOUT), up_to_date);
    before.check(cluster.nameserver());

    cluster.brokers[master].start();
    cluster.brokers[up_to_date].kill();
    load.wait_progress(100);
    // A second start must not carry the messages over again.
    cluster.brokers[up_to_date].start();
    cluster.brokers[behind].kill();
    load.wait_progress(100);
    load.stop().check(cluster.nameserver());
    before.check(cluster.nameserver());
    for (i, broker) in cluster.brokers.iter().enumerate() {
        assert!(broker.store().join(format!("carried-over-dledger-n{i}")).is_dir(), "its own files are kept");
    }
}

fn prepare_dledger_group() -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    let peers: Vec<_> = (0..3).map(|i| format!("n{i}-127.0.0.1:{}", free_port())).collect();
    let peers = format!("dLegerPeers={}", peers.join(";"));
    for i in 0..3 {
        let own = ["enableDLegerCommitLog=true", "dLegerGroup=orders", &peers, &format!("dLegerSelfId=n{i}")];
        let broker = cluster.prepare_broker(&format!("broker-n{i}"), BROKER_SET, &[&JAVA_KEYS[..], &own].concat());
        cluster.brokers.push(broker);
    }
    cluster
}

fn wait_routed_master(cluster: &Cluster, timeout: Duration) -> usize {
    wait_for("the nameserver routes to a master", timeout, || {
        cluster.broker_at(&queries::master_address(cluster.nameserver(), "before", BROKER_SET)?)
    })
}

fn ours_takes_over(broker: &mut Node) {
    broker.run_with(|| Command::new(binary("mqbroker")));
}

fn create_topic_on(broker: &Node, topic: &str) {
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&broker.address, topic, 3).is_ok_and(|it| it.code == queries::OK)
    });
}

fn create_topic(cluster: &Cluster, topic: &str) {
    create_topic_on(&cluster.brokers[0], topic);
    wait_until("the nameserver routes it", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), topic, BROKER_SET).is_some()
    });
}
