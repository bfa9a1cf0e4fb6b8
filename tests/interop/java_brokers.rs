//! RocketMQ's own brokers with our controllers and nameserver. An operator who replaces the controllers first has this
//! combination.

use baton_tests::cluster::BROKER_SET;
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, queries, wait_until};
use std::collections::BTreeMap;
use std::time::Duration;

/// Returns a cluster whose brokers may be RocketMQ's.
pub fn spec(brokers: usize) -> ClusterSpec {
    let spec = ClusterSpec { brokers, ..ClusterSpec::default() };
    JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key))
}

/// Starts one of RocketMQ's brokers without controllers, with a topic. It shows what a Java program sees elsewhere.
pub fn alone(java: &Java, topic: &str) -> Cluster {
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key)));
    java.takes_over(&mut cluster.brokers[0]);
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    wait_until("the broker creates a topic", JAVA_TIMEOUT, || {
        queries::create_topic(&cluster.brokers[0].address, topic, 2).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes it", JAVA_TIMEOUT, || {
        queries::master_address(cluster.nameserver(), topic, BROKER_SET).is_some()
    });
    cluster
}

/// Three JVMs that start take both cores, so their test has to run alone.
fn java_set(java: &Java) -> Cluster {
    let mut cluster = Cluster::prepare(&spec(3));
    cluster.brokers.iter_mut().for_each(|it| java.takes_over(it));
    cluster.launch_all();
    ids(&cluster);
    cluster
}

/// Waits until all running brokers are in the set, and returns their addresses by id.
#[track_caller]
fn ids(cluster: &Cluster) -> BTreeMap<i64, String> {
    match cluster.whole_within(JAVA_TIMEOUT) {
        Ok(whole) => whole.addresses,
        Err(why) => panic!("{why}"),
    }
}

#[test]
fn a_java_set_grows_shrinks_and_outlives_its_master_and_our_leader() {
    let Some(java) = Java::find() else { return };
    let mut cluster = java_set(&java);
    let ids_at_first = ids(&cluster);
    cluster.create_topic_everywhere("orders", 3);
    let load = Load::start(cluster.nameserver(), "orders", 3);
    // A lone RocketMQ master takes a slave into its set only in a moment in which that has the whole log.
    load.history.rest(Duration::from_millis(20));
    load.wait_progress(50);

    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].kill();
    assert_eq!(cluster.wait_whole().in_sync.len(), 2);
    load.wait_progress(50);
    cluster.brokers[slave].start();
    assert_eq!(ids(&cluster), ids_at_first, "a restarted Java broker keeps its id");
    // It may have been killed before it had written the topic, and copies topics only every 10 s.
    wait_until("it has the topic", JAVA_TIMEOUT, || queries::knows_topic(&cluster.brokers[slave].address, "orders"));
    load.wait_progress(50);

    let leader = cluster.wait_leader();
    cluster.controllers[leader].kill();
    let master = cluster.wait_master();
    let before = cluster.wait_replicas();
    load.wait_progress(50);
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    assert!(before.in_sync.contains(&after.master_id), "{after:?} was not in sync: {before:?}");
    cluster.controllers[leader].start();
    load.wait_progress(50);
    cluster.brokers[master].start();
    assert_eq!(ids(&cluster), ids_at_first, "the old master keeps its id");
    load.wait_progress(50);

    let account = load.stop().check(cluster.nameserver());
    assert!(account.acknowledged > 0, "{account:?}");
    cluster.assert_one_log();
}

#[test]
#[ignore = "starts more of RocketMQ's brokers: make interop-long"]
fn a_java_set_lives_through_a_rolling_restart_of_our_controllers() {
    let Some(java) = Java::find() else { return };
    let mut cluster = java_set(&java);
    let before = cluster.wait_whole();
    cluster.create_topic_everywhere("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    for controller in 0..3 {
        cluster.controllers[controller].stop();
        cluster.wait_leader();
        load.wait_progress(50);
        cluster.controllers[controller].start();
        cluster.wait_leader();
    }
    // In this time the brokers' polls and heartbeats reach each new leader.
    for _ in 0..3 {
        load.wait_progress(50);
        std::thread::sleep(SECOND);
    }
    let after = cluster.wait_whole();
    assert_eq!(
        (after.master_id, after.master_epoch),
        (before.master_id, before.master_epoch),
        "nobody had to be elected"
    );
    assert_eq!(after.addresses, before.addresses);
    let history = load.stop();

    // All brokers are killed at once. They keep their ids, elect a master again, and have every message.
    cluster.brokers.iter_mut().for_each(|it| it.kill());
    cluster.brokers.iter_mut().for_each(|it| it.launch());
    cluster.brokers.iter_mut().for_each(|it| it.wait_booted());
    assert_eq!(ids(&cluster), before.addresses);
    history.check(cluster.nameserver());
}
