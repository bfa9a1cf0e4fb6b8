//! RocketMQ's broker opens a store that Baton's has written, and the reverse.

use baton_tests::cluster::{BROKER_SET, Node, free_port};
use baton_tests::java::JAVA_KEYS;
use baton_tests::java::Java;
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, three_at_a_time, wait_until};
use std::process::Command;

/// How one broker ends before the other one takes over its store.
enum Leave {
    Stopped,
    Killed,
}

#[test]
fn each_broker_reads_everything_that_the_other_has_stored() {
    let _turn = three_at_a_time();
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

/// A group of one broker, whose acknowledged messages are all in this store.
#[test]
fn a_dledger_group_of_ours_has_what_rocketmqs_has_stored() {
    let _turn = three_at_a_time();
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let spec = spec
        .broker_key("enableDLegerCommitLog=true")
        .broker_key("dLegerGroup=orders")
        .broker_key("dLegerSelfId=n0")
        .broker_key(&format!("dLegerPeers=n0-127.0.0.1:{}", free_port()));
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key)));
    cluster.nameservers[0].start();
    java.takes_over(&mut cluster.brokers[0]);
    cluster.brokers[0].start();
    create_topic(&cluster, "before");
    let load = Load::start(cluster.nameserver(), "before", 3);
    load.wait_progress(1000);
    let before = load.stop();
    cluster.brokers[0].stop();

    ours_takes_over(&mut cluster.brokers[0]);
    cluster.brokers[0].start();
    before.check(cluster.nameserver());
    assert!(cluster.brokers[0].store().join("carried-over-dledger-n0").is_dir(), "its own files are kept");
    create_topic(&cluster, "after");
    let load = Load::start(cluster.nameserver(), "after", 3);
    load.wait_progress(100);
    load.stop().check(cluster.nameserver());
    cluster.brokers[0].kill();
    cluster.brokers[0].start();
    before.check(cluster.nameserver());
}

fn ours_takes_over(broker: &mut Node) {
    broker.run_with(|| Command::new(binary("mqbroker")));
}

fn create_topic(cluster: &Cluster, topic: &str) {
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&cluster.brokers[0].address, topic, 3).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes it", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), topic, BROKER_SET).is_some()
    });
}
