//! RocketMQ's scenarios C1 to C6 (tests/SCENARIOS.md): whole brokers, with controllers inside the nameservers. RocketMQ
//! has disabled these tests.

use baton_tests::cluster::{Cluster, ClusterSpec, ControllerForm, Node};
use baton_tests::{Load, SECOND, TIMEOUT, http, logs, queries, wait_for, wait_until, wire};
use std::path::Path;
use std::process::Command;

fn spec(brokers: usize) -> ClusterSpec {
    ClusterSpec { brokers, ..ClusterSpec::of(ControllerForm::InNameservers) }
}

#[track_caller]
fn send(cluster: &Cluster, topic: &str, count: u64) {
    let load = Load::start(cluster.nameserver(), topic, 1);
    load.wait_progress(count);
    load.stop().check(cluster.nameserver());
}

/// Starts a cluster, and returns some of its brokers without starting them.
fn holding_back(spec: &ClusterSpec, late: usize) -> (Cluster, Vec<Node>) {
    let mut cluster = Cluster::prepare(spec);
    let held = cluster.brokers.split_off(cluster.brokers.len() - late);
    cluster.launch_all();
    cluster.wait_whole();
    (cluster, held)
}

#[test]
fn c1_two_brokers_are_in_the_set_and_a_stopped_slave_leaves_it() {
    let mut cluster = Cluster::start(spec(2));
    assert_eq!(cluster.wait_whole().in_sync.len(), 2);
    let slave = 1 - cluster.wait_master();
    cluster.brokers[slave].stop();
    assert_eq!(cluster.wait_whole().in_sync.len(), 1);
}

#[test]
fn c2_a_slave_follows_a_killed_master_which_returns_as_its_slave() {
    let mut cluster = Cluster::start(spec(2));
    cluster.create_topic("before", 1);
    send(&cluster, "before", 10);
    let before = cluster.wait_whole();
    let old = cluster.wait_master();
    cluster.brokers[old].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    assert_ne!(after.master_id, before.master_id);
    assert_eq!(after.master_epoch, before.master_epoch + 1);
    cluster.create_topic("after", 1);
    send(&cluster, "after", 10);
    cluster.brokers[old].start();
    let whole = cluster.wait_whole();
    assert_eq!(whole.master_id, after.master_id);
    cluster.assert_one_history();
    wait_until("the nameserver shows the old master as a slave", TIMEOUT, || {
        let route = queries::route(cluster.nameserver(), "after", "broker-a").unwrap_or_default();
        route.get(&0) == Some(&after.master_address) && route.get(&before.master_id) == Some(&before.master_address)
    });
}

#[test]
fn c3_a_broker_that_comes_back_at_another_address_has_the_same_id() {
    let mut cluster = Cluster::start(spec(1));
    cluster.create_topic("orders", 1);
    send(&cluster, "orders", 10);
    let before = cluster.wait_whole();
    cluster.brokers[0].stop();
    let config = cluster.brokers[0].config();
    let text = std::fs::read_to_string(&config).expect("its configuration");
    let (port, ha_port) = (baton_tests::cluster::free_port(), baton_tests::cluster::free_port());
    let moved = changed(&changed(&text, "listenPort", port), "haListenPort", ha_port);
    std::fs::write(&config, moved).expect("its configuration");
    cluster.brokers[0].address = format!("127.0.0.1:{port}");
    cluster.brokers[0].start();
    let after = cluster.wait_whole();
    assert_eq!((after.master_id, &after.master_address), (before.master_id, &cluster.brokers[0].address));
    assert!(after.master_epoch > before.master_epoch, "a new process is a new master (S2)");
    assert_eq!(after.addresses.len(), 1, "{after:?}");
    send_more(&cluster);
}

/// An operator takes the master's host for lost, and starts a copy of its disk on another one.
#[test]
fn a_master_whose_id_another_process_has_taken_steps_down() {
    let (mut cluster, held) = holding_back(&spec(2), 1);
    cluster.create_topic("orders", 1);
    let before = cluster.wait_whole();
    cluster.brokers.extend(held);
    cluster.brokers[0].pause();
    let copied = Command::new("cp").arg("-aT").args(cluster.brokers.iter().map(Node::store)).status();
    assert!(copied.expect("cp").success());
    cluster.brokers[1].start();
    assert_eq!(cluster.wait_master_after(before.master_epoch).master_address, cluster.brokers[1].address);
    cluster.brokers[0].resume();
    wait_until("the old master has left its role", TIMEOUT, || {
        let answer = wire::call(&before.master_address, queries::send_request("orders", 0, "body"), TIMEOUT);
        answer.is_ok_and(|it| it.code != queries::OK)
    });
    assert!(cluster.brokers[0].output().contains("the controllers refuse this replica"));
}

/// The second file has kept the `brokerIP1` of the first. So clients reach the old master, whichever of the two leads.
#[test]
fn a_master_steps_down_for_a_successor_with_its_own_address() {
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() };
    let (mut cluster, held) = holding_back(&spec.controller_key("enableElectUncleanMaster=true"), 1);
    cluster.create_topic("orders", 1);
    let before = cluster.wait_whole();
    cluster.brokers.extend(held);
    cluster.brokers[1].set_keys(&[&format!("brokerIP1={}", before.master_address)]);
    cluster.brokers[1].launch();
    cluster.brokers[1].process().wait_for_output("another broker answers at this replica's address", TIMEOUT);
    wait_until("`explain` names the key", TIMEOUT, || {
        cluster.mqadmin_says(&["explain", "-b", "broker-a"]).contains("Broker 2 has the address of broker 1")
    });
    let (status, why) = http::get(&cluster.brokers[1].address, "/health/ready").expect("an answer");
    assert!(status == 503 && why.contains("correct `brokerIP1`"), "{status}: {why}");
    cluster.brokers[0].pause();
    assert_ne!(cluster.wait_master_after(before.master_epoch).master_id, before.master_id);
    cluster.brokers[0].resume();
    wait_until("the old master has left its role", TIMEOUT, || {
        let answer = wire::call(&before.master_address, queries::send_request("orders", 0, "body"), TIMEOUT);
        answer.is_ok_and(|it| it.code != queries::OK)
    });
    cluster.brokers[0].process().wait_for_output("is another process with this broker's address", TIMEOUT);
}

/// Both sets have a replica 2 on this host, and both are at epoch 1.
#[test]
fn a_master_refuses_the_slave_of_another_set() {
    let (cluster, _slave) = holding_back(&spec(2), 1);
    let port = cluster.brokers[0].replication_address().port();
    let (mode, controllers) = ("enableControllerMode=true", format!("controllerAddr={}", cluster.controller_list()));
    let wrong = format!("brokerIP2=127.0.0.1:{port}");
    let mut master = cluster.prepare_broker("other-n0", "broker-b", &[mode, &controllers, &wrong]);
    let mut slave = cluster.prepare_broker("other-n1", "broker-b", &[mode, &controllers]);
    master.start();
    master.process().wait_for_output("this replica is master", TIMEOUT);
    slave.start();
    wait_until("the slave is refused", TIMEOUT, || {
        cluster.brokers[0].output().contains("belongs to another broker set")
    });
}

fn changed(config: &str, key: &str, value: u16) -> String {
    let line = |it: &str| match it.split_once('=') {
        Some((found, _)) if found == key => format!("{key}={value}\n"),
        _ => format!("{it}\n"),
    };
    config.lines().map(line).collect()
}

#[track_caller]
fn send_more(cluster: &Cluster) {
    cluster.create_topic("more", 1);
    send(cluster, "more", 10);
}

#[test]
fn c4_sends_and_replication_go_on_without_controllers() {
    // Here the nameservers are separate processes. Otherwise they would end with their controllers.
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let before = cluster.wait_whole();
    cluster.controllers[0].kill();
    send(&cluster, "orders", 50);
    cluster.assert_one_history();
    cluster.controllers[0].start();
    let after = cluster.wait_whole();
    assert_eq!((after.master_id, after.master_epoch), (before.master_id, before.master_epoch));
    send_more(&cluster);
}

#[test]
fn c5_a_third_broker_joins_and_gets_what_was_and_what_comes() {
    let (mut cluster, held) = holding_back(&spec(3), 1);
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(50);
    cluster.brokers.extend(held);
    cluster.brokers[2].start();
    assert_eq!(cluster.wait_whole().in_sync.len(), 3);
    load.wait_progress(50);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_history();
}

/// The first file of the log and the beginning of the history are gone. A new replica copies the rest and becomes a
/// member.
#[test]
fn c6_a_new_replica_copies_a_log_whose_beginning_is_gone() {
    const FILE: i64 = 128 * 1024;
    let spec = spec(3).broker_key(&format!("mappedFileSizeCommitLog={FILE}")).broker_key("maxMessageSize=65536");
    let (mut cluster, held) = holding_back(&spec, 1);
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(150);
    let before = cluster.wait_whole();
    let old = cluster.wait_master();
    cluster.brokers[old].kill();
    cluster.wait_master_after(before.master_epoch);
    load.wait_progress(150);
    cluster.brokers[old].start();
    cluster.wait_whole();
    load.stop();
    let epochs = cluster.wait_equal_logs();
    assert!(epochs[0].entries.len() > 1 && epochs[0].max_offset > 3 * FILE, "{epochs:?}");
    cluster.brokers.iter_mut().for_each(|it| assert!(it.stop().success()));
    // This removes the first file as retention does, which would take hours.
    cluster.brokers.iter().for_each(|it| remove_first_file(&it.commit_log()));
    cluster.brokers.iter_mut().for_each(Node::launch);
    cluster.brokers.iter_mut().for_each(Node::wait_booted);
    cluster.wait_whole();
    cluster.brokers.extend(held);
    cluster.brokers[2].start();
    assert_eq!(cluster.wait_whole().in_sync.len(), 3);
    send_more(&cluster);
    let end = cluster.wait_equal_logs()[0].max_offset;
    let [first, new] = [0, 2].map(|it| logs::read(&cluster.brokers[it].commit_log(), FILE, end));
    assert!(first == new, "the new replica's log is the others' from {FILE} to {end}");
    let names = std::fs::read_dir(cluster.brokers[2].commit_log()).expect("its log").flatten();
    assert!(names.into_iter().all(|it| it.file_name() != format!("{:020}", 0).as_str()), "it begins where theirs does");
    let master = cluster.wait_master();
    wait_for("the queue begins at its first message that is left", TIMEOUT, || {
        let mut master = baton_tests::wire::Connection::open(&cluster.brokers[master].address, SECOND).ok()?;
        let (records, next) = queries::pull(&mut master, "orders", 0, 0).ok()?;
        (records.is_empty() && next > 0).then_some(())
    });
}

#[track_caller]
fn remove_first_file(commit_log: &Path) {
    std::fs::remove_file(commit_log.join(format!("{:020}", 0))).expect("the log's first file");
}
