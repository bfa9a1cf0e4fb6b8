//! One broker set with replicas of both Baton and RocketMQ, as during a replacement one by one.

use crate::java_brokers::spec;
use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, holds_within, logs, queries, wait_until, wire};

/// The index of RocketMQ's broker.
const JAVA: usize = 1;

#[test]
fn masters_of_both_kinds_replicate_to_slaves_of_both_kinds() {
    let Some(java) = Java::find() else { return };
    switched_both_ways(&java, 1 << 20);
}

/// The same with a log of more than 256 MiB.
#[test]
#[ignore = "takes minutes: make interop-long"]
fn masters_of_both_kinds_replicate_much_to_slaves_of_both_kinds() {
    let Some(java) = Java::find() else { return };
    switched_both_ways(&java, 28 << 20);
}

/// Its first epoch begins in the middle of its log.
#[test]
#[ignore = "starts more of RocketMQ's brokers: make interop-long"]
fn an_empty_slave_joins_a_java_master_that_had_messages_before_it_had_controllers() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, ..spec(2) });
    cluster.nameservers[0].start();
    let (master, store) = (cluster.brokers[0].address.clone(), cluster.brokers[0].store());
    let send = || {
        let stored = || wire::call(&master, queries::send_request("orders", 0, "m"), TIMEOUT);
        wait_until("a message is acknowledged", JAVA_TIMEOUT, || stored().is_ok_and(|it| it.code == queries::OK));
    };
    let config = std::fs::read_to_string(cluster.brokers[0].config()).expect("its file");
    let fixed = format!("{config}enableControllerMode=false\nbrokerRole=ASYNC_MASTER\nbrokerId=0\ncontrollerAddr=\n");
    std::fs::write(cluster.brokers[0].config(), fixed).expect("as above");
    cluster.brokers[0].start();
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    send();
    assert!(cluster.brokers[0].stop().success() && !store.join("brokerIdentity").exists());

    std::fs::write(cluster.brokers[0].config(), config).expect("as above");
    java.takes_over(&mut cluster.brokers[0]);
    cluster.controllers[0].start();
    cluster.brokers[0].start();
    cluster.wait_whole();
    send();
    cluster.brokers[1].start();
    cluster.wait_whole();
    cluster.assert_one_log();
}

#[test]
fn rocketmqs_broker_takes_over_a_stopped_slave_whose_last_messages_are_not_confirmed() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, ..spec(3) });
    cluster.create_topic("orders", 1);
    let master = cluster.wait_master();
    let (stopped, absent) = ((master + 1) % 3, (master + 2) % 3);
    let mut producer = wire::Connection::open(&cluster.brokers[master].address, TIMEOUT).expect("the master listens");
    assert_eq!(producer.call(queries::send_request("orders", 0, "a"), TIMEOUT).expect("an answer").code, queries::OK);
    let record_size = queries::log_end(&cluster.brokers[master].address).expect("an answer");
    // Without controllers the master cannot take the absent slave out of its set.
    cluster.controllers[0].kill();
    cluster.brokers[absent].kill();
    for body in ["b", "c", "d"] {
        producer.send(queries::send_request("orders", 0, body)).expect("the master reads");
    }
    wait_until("the other slave has all messages", TIMEOUT, || {
        queries::log_end(&cluster.brokers[stopped].address) == Some(4 * record_size)
    });
    assert!(cluster.brokers[stopped].stop().success());

    java.takes_over(&mut cluster.brokers[stopped]);
    cluster.controllers[0].start();
    [absent, stopped].into_iter().for_each(|it| cluster.brokers[it].start());
    cluster.switch_to(stopped);
    let mut bodies = Vec::new();
    holds_within(TIMEOUT, || {
        let records = queries::read_queue(&cluster.brokers[stopped].address, "orders", 0).unwrap_or_default();
        bodies = records.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect();
        bodies.last().is_some_and(|it| it == "d")
    });
    assert_eq!(bodies, ["a", "b", "c", "d"]);
}

/// RocketMQ's broker deletes no file in its first minute. So it copies a log whose beginning is deleted already.
#[test]
fn a_slave_that_a_java_master_has_left_behind_names_the_cure() {
    let Some(java) = Java::find() else { return };
    // A process that stalls must cause no election. After one the replica would begin anew by itself: under Baton's
    // master, or because RocketMQ's master knows none of its epochs.
    let spec = ClusterSpec { controllers: 1, ..spec(3) }.broker_key("controllerHeartBeatTimeoutMills=600000");
    let mut cluster = Cluster::prepare(&spec.broker_key("mappedFileSizeCommitLog=65536"));
    let hours = (0..24).map(|it| format!("{it:02}")).collect::<Vec<_>>().join(";");
    let config = std::fs::read_to_string(cluster.brokers[0].config()).expect("its file");
    let expiring = format!("{config}fileReservedTime=0\ncleanResourceInterval=50\ndeleteWhen={hours}\n");
    std::fs::write(cluster.brokers[0].config(), expiring).expect("as above");
    java.takes_over(&mut cluster.brokers[JAVA]);
    cluster.nameservers[0].start();
    cluster.controllers[0].start();
    for broker in [0, 2] {
        cluster.brokers[broker].start();
        cluster.wait_whole();
    }
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(5);
    cluster.brokers[2].kill();
    let end = logs::files(&cluster.brokers[2].commit_log()).last().expect("a file").0 + 65536;
    wait_until("the master has deleted what follows the absent replica's log", TIMEOUT, || {
        logs::files(&cluster.brokers[0].commit_log()).first().is_some_and(|it| it.0 > end)
    });
    drop(load);
    cluster.brokers[JAVA].start();
    cluster.switch_to(JAVA);

    const CURE: &str = "follow `Copy a replica anew`";
    cluster.brokers[2].start();
    wait_until("the replica logs an ERROR", JAVA_TIMEOUT, || {
        cluster.brokers[2].output().lines().any(|it| it.contains("ERROR") && it.contains(CURE))
    });
    wait_until("`explain` has the cure", TIMEOUT, || {
        cluster.mqadmin_says(&["explain", "-b", "broker-a"]).contains(CURE)
    });
    cluster.brokers[2].stop();
    std::fs::rename(cluster.brokers[2].store(), cluster.folder().join("moved-away")).expect("its store");
    cluster.brokers[2].start();
    cluster.wait_whole();
}

/// There is no load when RocketMQ's master has to step down. It would acknowledge sends that its slaves lack, because
/// `CommitLog#needHandleHA` looks at the role, which is SLAVE by then. A killed master acknowledges nothing.
fn switched_both_ways(java: &Java, bytes: i64) {
    let mut cluster = Cluster::prepare(&spec(3));
    java.takes_over(&mut cluster.brokers[JAVA]);
    cluster.nameservers.iter_mut().for_each(|it| it.start());
    cluster.controllers.iter_mut().for_each(|it| it.start());
    // Baton's broker starts first, so it is the first master.
    cluster.brokers[0].start();
    assert_eq!(cluster.wait_master(), 0);
    cluster.brokers[JAVA].launch();
    cluster.brokers[2].start();
    cluster.brokers[JAVA].wait_booted();
    let first = cluster.wait_whole();
    assert_eq!(first.master_address, cluster.brokers[0].address);
    let topics = ["orders-0", "orders-1", "orders-2"];
    topics.iter().for_each(|it| cluster.create_topic_everywhere(it, 3));
    let mut histories = Vec::new();

    for (topic, next) in [("orders-0", 2), ("orders-1", 0)] {
        let load = Load::start(cluster.nameserver(), topic, 3);
        write(&load, bytes);
        cluster.switch_to(JAVA);
        write(&load, bytes);
        histories.push(load.stop());
        cluster.wait_equal_logs();
        cluster.switch_to(next);
    }

    let load = Load::start(cluster.nameserver(), "orders-2", 3);
    // RocketMQ's replica is killed, misses bytes, and copies them from Baton's master.
    cluster.brokers[JAVA].kill();
    assert_eq!(cluster.wait_whole().in_sync.len(), 2);
    write(&load, bytes);
    cluster.brokers[JAVA].start();
    cluster.switch_to(JAVA);
    // A replica of Baton misses bytes, and copies them from RocketMQ's master.
    cluster.brokers[2].kill();
    write(&load, bytes);
    cluster.brokers[2].start();
    let before = cluster.wait_whole();
    write(&load, bytes);
    // RocketMQ's master is killed under load, and a replica of Baton takes over.
    cluster.brokers[JAVA].kill();
    cluster.wait_master_after(before.master_epoch);
    write(&load, bytes);
    cluster.brokers[JAVA].start();
    assert_eq!(cluster.wait_whole().addresses, first.addresses);
    histories.push(load.stop());

    histories.iter().for_each(|it| _ = it.check(cluster.nameserver()));
    let end = cluster.assert_one_log()[0].max_offset;
    println!("{end} bytes, identical on all three");
}

/// Waits until so many more bytes are acknowledged. A message of the load has about 1 KiB. The time limit is for each
/// MiB, because one for all would demand a rate of the machine.
#[track_caller]
fn write(load: &Load, bytes: i64) {
    for _ in 0..bytes >> 20 {
        load.history.wait_progress(1024 / load.history.producers() as u64, JAVA_TIMEOUT);
    }
}
