//! Brokers go from fixed roles to controllers and back, in ways that would lose messages.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Node};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};

const MESSAGES: usize = 30;

/// Returns a running master and its stopped slave, whose logs have several files. The controller knows neither.
fn fixed_pair() -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, brokers: 0, ..ClusterSpec::default() });
    for (name, keys) in
        [("master", ["brokerRole=SYNC_MASTER", "brokerId=0"]), ("slave", ["brokerRole=SLAVE", "brokerId=1"])]
    {
        let broker = cluster.prepare_broker(name, BROKER_SET, &keys);
        broker.set_keys(&["mappedFileSizeCommitLog=1048576", "maxMessageSize=200000"]);
        broker.set_keys(&[&format!("controllerAddr={}", cluster.controller_list()), "enableControllerMode=false"]);
        cluster.brokers.push(broker);
    }
    cluster.launch_all();
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    (0..MESSAGES).for_each(|_| send(&master));
    let end = queries::log_end(&master).expect("an answer");
    wait_until("the slave has all messages and their topic", TIMEOUT, || {
        queries::log_end(&slave) == Some(end) && queries::knows_topic(&slave, "orders")
    });
    assert!(cluster.brokers[1].stop().success());
    cluster
}

fn send(master: &str) {
    wire::call(master, queries::send_request("orders", 0, "x".repeat(100_000)), TIMEOUT).expect("an answer");
}

fn restart(broker: &mut Node, has_controllers: bool) {
    if broker.runs() {
        assert!(broker.stop().success());
    }
    broker.set_keys(&[&format!("enableControllerMode={has_controllers}")]);
    broker.launch();
}

#[test]
fn a_slave_without_the_oldest_files_does_not_join_the_set() {
    let mut cluster = fixed_pair();
    restart(&mut cluster.brokers[0], true);
    let slave = &mut cluster.brokers[1];
    std::fs::remove_file(slave.commit_log().join("0".repeat(20))).expect("the first file");
    restart(slave, true);
    slave.process().wait_for_output("this broker's log begins at 1048576", TIMEOUT);

    slave.kill();
    std::fs::remove_dir_all(slave.store()).expect("the store");
    slave.start();
    cluster.wait_whole();
    let master = cluster.switch_to(1).master_address;
    wait_until("it serves all messages", TIMEOUT, || {
        queries::read_queue(&master, "orders", 0).is_some_and(|it| it.len() == MESSAGES)
    });
}

#[test]
fn a_longer_log_that_comes_while_the_first_master_is_down_is_not_cut() {
    let mut cluster = fixed_pair();
    send(&cluster.brokers[0].address);
    assert!(cluster.brokers[0].stop().success());
    cluster.brokers[1].set_keys(&["brokerRole=SYNC_MASTER", "brokerId=0"]);
    restart(&mut cluster.brokers[1], true);
    cluster.wait_whole();
    assert!(cluster.brokers[1].stop().success());

    restart(&mut cluster.brokers[0], true);
    cluster.brokers[0].process().wait_for_output("no master of its set answers", TIMEOUT);
    cluster.brokers[1].start();
    cluster.brokers[0].process().wait_for_output("has another log", TIMEOUT);
}

#[test]
fn a_slave_with_an_id_from_earlier_controllers_waits_for_its_fixed_master() {
    let mut cluster = fixed_pair();
    cluster.brokers.iter_mut().for_each(|it| restart(it, true));
    cluster.wait_whole();
    assert!(cluster.brokers[1].stop().success());
    // With its identity a replica gets no fixed role.
    let (identity, aside) = (cluster.brokers[0].store().join("brokerIdentity"), cluster.folder().join("identity"));
    std::fs::rename(&identity, &aside).expect("its id");
    restart(&mut cluster.brokers[0], false);
    cluster.brokers[0].wait_booted();
    wait_until("only clients know the master", TIMEOUT, || {
        cluster.master().is_none() && queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET).is_some()
    });

    cluster.brokers[1].launch();
    cluster.brokers[1].process().wait_for_output("has other controllers, or a fixed role", TIMEOUT);
    std::fs::rename(aside, identity).expect("its id");
    restart(&mut cluster.brokers[0], true);
    cluster.wait_whole();
}

#[test]
fn a_former_master_with_other_messages_does_not_join_a_longer_log() {
    let mut cluster = fixed_pair();
    let only_here = queries::send_request("orders", 0, "only here".to_owned());
    wire::call(&cluster.brokers[0].address, only_here, TIMEOUT).expect("an answer");
    assert!(cluster.brokers[0].stop().success());
    cluster.brokers[1].set_keys(&["brokerRole=SYNC_MASTER", "brokerId=0"]);
    cluster.brokers[1].start();
    queries::create_topic(&cluster.brokers[1].address, "orders", 1).expect("an answer");
    send(&cluster.brokers[1].address);
    restart(&mut cluster.brokers[1], true);
    cluster.wait_whole();
    restart(&mut cluster.brokers[0], true);
    cluster.brokers[0].process().wait_for_output("has another log", TIMEOUT);
}

/// The way back is that of docs/MIGRATION.md.
#[test]
fn the_longest_log_leads_when_a_set_returns_to_controllers_that_have_erased_it() {
    let mut cluster = fixed_pair();
    restart(&mut cluster.brokers[0], true);
    cluster.wait_whole();
    assert!(cluster.brokers[0].stop().success());
    wait_until("the set is erased", TIMEOUT, || {
        cluster.mqadmin(&["cleanBrokerMetadata", "-c", CLUSTER_NAME, "-bn", BROKER_SET]).status.success()
    });
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", "rm -f brokerIdentity bootIds commitlog/baton/bootIds epoch*"]);
    shell.current_dir(cluster.brokers[0].store());
    assert!(shell.status().expect("a shell").success());
    restart(&mut cluster.brokers[0], false);
    cluster.brokers[0].wait_booted();
    queries::create_topic(&cluster.brokers[0].address, "orders", 1).expect("an answer");
    send(&cluster.brokers[0].address);
    assert!(cluster.brokers[0].stop().success());

    cluster.brokers[1].set_keys(&["brokerRole=SYNC_MASTER", "brokerId=0"]);
    restart(&mut cluster.brokers[1], true);
    cluster.brokers[1].process().wait_for_output("this replica's id", TIMEOUT);
    restart(&mut cluster.brokers[0], true);
    assert_eq!(cluster.wait_whole().master_address, cluster.brokers[0].address);
}
