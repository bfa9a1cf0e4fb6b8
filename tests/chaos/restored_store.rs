//! A replica starts on a backup of its store.

use baton_tests::cluster::BROKER_SET;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, one_at_a_time, queries, wait_until};
use std::process::Command;

/// The master stops last, so it is the only member of the SyncStateSet.
fn stop_all(cluster: &mut Cluster) -> usize {
    cluster.wait_whole();
    let master = cluster.wait_master();
    assert!(cluster.brokers[1 - master].stop().success());
    cluster.wait_whole();
    assert!(cluster.brokers[master].stop().success());
    master
}

#[test]
fn the_last_member_does_not_lead_with_a_backup_while_another_replica_has_more() {
    let _turn = one_at_a_time();
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let master = stop_all(&mut cluster);
    let store = cluster.brokers[master].store();
    let backup = store.with_file_name("backup");
    assert!(Command::new("cp").arg("-a").args([&store, &backup]).status().expect("cp runs").success());

    cluster.brokers.iter_mut().for_each(|it| it.start());
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    let history = load.stop();
    assert_eq!(stop_all(&mut cluster), master);

    std::fs::remove_dir_all(&store).expect("the store");
    std::fs::rename(&backup, &store).expect("the backup");
    cluster.brokers[master].launch();
    wait_until("the controllers wait for the other replica", TIMEOUT, || {
        let leader = &cluster.controllers[cluster.wait_leader()].address;
        queries::explain(leader, BROKER_SET).contains("has started on an older copy of its store")
    });
    cluster.brokers[1 - master].start();
    assert_ne!(cluster.wait_whole().master_address, cluster.brokers[master].address);
    history.check(cluster.nameserver());
}
