//! A broker does not start, and an operator follows the procedure of docs/RECOVERY.md that its error names.
//!
//! The tests of fixed roles, of DLedger groups and of lost metadata follow that page for their own cases.

use baton_tests::cluster::Node;
use baton_tests::recovery::{Rest, block};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, logs, queries, wait_until};
use std::process::Command;

/// Starts a broker whose error has to name this procedure.
#[track_caller]
fn is_sent_to(broker: &mut Node, heading: &str) {
    broker.launch();
    broker.process().wait_for_output(&format!("`{heading}` in docs/RECOVERY.md"), TIMEOUT);
    broker.kill();
}

fn in_store(broker: &Node, script: &str) {
    let status = Command::new("sh").args(["-ec", script]).current_dir(broker.store()).status();
    assert!(status.expect("sh runs").success(), "{script}");
}

/// Only the last master has the messages. `damage` strikes its store, and `rest` gets the index of the other replica.
fn the_last_masters_log_leads(damage: &str, rest: fn(usize) -> Rest) {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let master = cluster.wait_master();
    assert!(cluster.brokers[1 - master].stop().success());
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    let history = load.stop();
    assert!(cluster.brokers[master].stop().success());
    in_store(&cluster.brokers[master], damage);
    is_sent_to(&mut cluster.brokers[master], "Choose the log that stays");

    cluster.keep_only_log_of(master, rest(1 - master));
    cluster.brokers[master].start();
    assert_eq!(cluster.wait_master(), master);
    cluster.brokers[1 - master].start();
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

#[test]
fn a_log_that_has_outlived_its_store_is_refused_until_an_operator_lets_it_lead() {
    let damage = "mv config commitlog ..; rm -r ./*; mv ../config ../commitlog .; touch acceptCommitLog";
    the_last_masters_log_leads(damage, Rest::IsTakenFrom);
}

#[test]
fn a_log_without_its_epochs_is_refused_until_an_operator_lets_it_lead() {
    the_last_masters_log_leads("rm epochFileCheckpoint*", |_| Rest::Stays);
}

#[test]
fn the_only_replica_is_repaired_part_by_part() {
    let spec = ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(spec.broker_key("mappedFileSizeCommitLog=65536"));
    cluster.create_topic("orders", 1);
    let (load, log) = (Load::start(cluster.nameserver(), "orders", 1), cluster.brokers[0].commit_log());
    wait_until("the log has several files", TIMEOUT, || logs::files(&log).len() > 3);
    let history = load.stop();
    let broker = &mut cluster.brokers[0];
    assert!(broker.stop().success());
    let (backup, second) = (broker.folder.join("backup"), format!("commitlog/{:020}", 65536));
    in_store(broker, &format!("cp -a . ../backup; rm config/topics.json* {second}"));
    in_store(broker, "for FILE in consumequeue/orders/0/*; do echo >> $FILE; done");

    is_sent_to(broker, "A table is damaged or missing");
    broker.recover(block("A table is damaged or missing", 0), Some(&backup));
    is_sent_to(broker, "A file of the log is damaged or missing");
    in_store(broker, &format!("cp ../backup/{second} commitlog"));
    broker.recover(block("Build the queues again", 0), None);
    broker.start();
    wait_until("it serves its queue", TIMEOUT, || queries::read_queue(&broker.address, "orders", 0).is_some());
    cluster.wait_whole();
    history.check(cluster.nameserver());
}
