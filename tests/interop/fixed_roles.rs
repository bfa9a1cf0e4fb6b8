//! A master and a slave with fixed roles, one or both of them RocketMQ's.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, Load, queries, wait_until, wire};
use std::process::Command;

/// RocketMQ's master waits for a slave only with `inSyncReplicas=2`.
const MASTER: [&str; 3] = ["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"];
/// RocketMQ's slave serves only with `slaveReadEnable`.
const SLAVE: [&str; 3] = ["brokerRole=SLAVE", "brokerId=1", "slaveReadEnable=true"];

/// Which of the two brokers is RocketMQ's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Theirs {
    Master,
    Slave,
}

#[test]
fn a_java_slave_copies_from_our_master() {
    copies(Theirs::Slave);
}

#[test]
fn our_slave_copies_from_a_java_master() {
    copies(Theirs::Master);
}

/// Returns a broker of the set with these keys.
fn broker(cluster: &Cluster, name: &str, keys: &[&str]) -> Node {
    cluster.prepare_broker(name, BROKER_SET, &[keys, &JAVA_KEYS[..]].concat())
}

fn copies(theirs: Theirs) {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    for (name, keys, kind) in [("master", MASTER, Theirs::Master), ("slave", SLAVE, Theirs::Slave)] {
        let mut node = broker(&cluster, name, &keys);
        if kind == theirs {
            java.takes_over(&mut node);
        }
        cluster.brokers.push(node);
        cluster.brokers.last_mut().expect("just added").start();
        if kind == Theirs::Master {
            let address = &cluster.brokers[0].address;
            wait_until("the master creates a topic", JAVA_TIMEOUT, || {
                queries::create_topic(address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
            });
        }
    }
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    let send = |body: &str| {
        let answer = wire::call(&master, queries::send_request("orders", 0, body.to_owned()), JAVA_TIMEOUT);
        answer.is_ok_and(|it| it.code == queries::OK)
    };
    wait_until("the slave counts", JAVA_TIMEOUT, || send("probe"));
    for i in 0..100 {
        assert!(send(&format!("message {i}")), "{theirs:?}: message {i}");
    }
    let sent = queries::read_queue(&master, "orders", 0).expect("the master serves");
    wait_until("the slave serves the same messages", JAVA_TIMEOUT, || {
        queries::read_queue(&slave, "orders", 0).is_some_and(|it| it.len() == sent.len())
    });

    // The slave goes on where it was after a restart.
    assert!(cluster.brokers[1].stop().success() || theirs == Theirs::Slave);
    cluster.brokers[1].start();
    wait_until("the slave counts again", JAVA_TIMEOUT, || send("after the restart"));
}

/// Each broker restarts once, the master first (MIGRATION.md). The slave goes on with the log that it has.
#[test]
fn a_java_pair_gets_our_program_and_controllers_with_one_restart() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    cluster.wait_leader();
    for (name, keys) in [("master", MASTER), ("slave", SLAVE)] {
        let mut node = broker(&cluster, name, &keys);
        java.takes_over(&mut node);
        node.start();
        cluster.brokers.push(node);
    }
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    wait_until("the master creates a topic", JAVA_TIMEOUT, || {
        queries::create_topic(&master, "orders", 2).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes it", JAVA_TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(200);
    let history = load.stop();
    wait_until("the slave has every message", JAVA_TIMEOUT, || {
        (0..2).all(|queue| {
            let count = |broker: &str| queries::read_queue(broker, "orders", queue).map(|it| it.len());
            count(&slave).is_some_and(|it| Some(it) == count(&master))
        })
    });

    let controllers = cluster.controller_list();
    for node in &mut cluster.brokers {
        let _status = node.stop();
        let config = std::fs::read_to_string(node.config()).expect("its file").replace("inSyncReplicas=2\n", "");
        let config = format!("{config}enableControllerMode=true\ncontrollerAddr={controllers}\n");
        std::fs::write(node.config(), config).expect("its file");
        node.run_with(|| Command::new(binary("mqbroker")));
        node.start();
    }
    let whole = cluster.wait_whole();
    assert_eq!(whole.master_address, master);
    history.check(cluster.nameserver());
    let said = cluster.brokers[1].output();
    assert!(!said.contains("cut the log to where"), "the slave has begun its copy anew: {said}");
}

/// RocketMQ's slave acts for our master while that is away (`enableSlaveActingMaster`).
#[test]
#[ignore = "starts more of RocketMQ's brokers: make interop-long"]
fn our_master_takes_back_the_offsets_that_a_java_slave_has_kept() {
    let Some(java) = Java::find() else { return };
    let nameserver_keys = vec!["supportActingMaster=true".to_owned()];
    let spec = ClusterSpec { controllers: 0, brokers: 0, nameserver_keys, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec);
    cluster.nameservers[0].start();
    for (name, keys) in [("master", MASTER), ("slave", SLAVE)] {
        // With timers RocketMQ reads its whole timer wheel whenever it is asked for its log's end. That takes seconds
        // on a busy machine.
        let more = ["enableSlaveActingMaster=true", "timerWheelEnable=false"];
        let mut node = broker(&cluster, name, &[&keys[..], &more].concat());
        if name == "slave" {
            java.takes_over(&mut node);
        }
        node.start();
        cluster.brokers.push(node);
    }
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, "readers").expect("an answer").code, queries::OK);
    for i in 0..10 {
        let request = queries::send_request("orders", 0, format!("message {i}"));
        wire::call(&master, request, JAVA_TIMEOUT).expect("an answer");
    }
    let commit = |broker: &str, offset| {
        let answer = queries::commit_offset(broker, "readers", "orders", 0, offset);
        answer.is_ok_and(|it| it.code == queries::OK)
    };
    assert!(commit(&master, 3));
    wait_until("the slave has the topic and the offset", JAVA_TIMEOUT, || {
        queries::knows_topic(&slave, "orders") && queries::committed_offset(&slave, "readers", "orders", 0) == Some(3)
    });
    // The returning master asks the same, and waits 3 s. A JVM on a busy machine needs longer for its first answer.
    let end = queries::log_end(&master).expect("an answer");
    wait_until("the slave has the messages", JAVA_TIMEOUT, || queries::log_end(&slave) == Some(end));
    // RocketMQ's slave copies the groups after the offsets, and takes offsets of known groups only.
    wait_until("the slave knows the group", JAVA_TIMEOUT, || commit(&slave, 3));

    cluster.brokers[0].kill();
    wait_until("clients find the slave in the master's place", JAVA_TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&slave)
    });
    wait_until("the slave takes an offset", JAVA_TIMEOUT, || commit(&slave, 7));
    cluster.brokers[0].start();
    assert_eq!(queries::committed_offset(&master, "readers", "orders", 0), Some(7));
}
