//! One process at a time has a full, failing or slow disk, or a wrong clock, under load.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::interposed::Disk;
use baton_tests::process::binary;
use baton_tests::queries::{self, Replicas};
use baton_tests::small_disk::on_small_disk;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, wait_until, wire};

/// Starts three replicas and two producers. The test can change the clock and the disk of every process.
fn loaded() -> (Cluster, Load, Replicas) {
    loaded_with(ClusterSpec::default())
}

/// The same, for a set whose master goes on alone.
fn loaded_without_minimum() -> (Cluster, Load, Replicas) {
    loaded_with(ClusterSpec::default().broker_key("minInSyncReplicas=1"))
}

fn loaded_with(spec: ClusterSpec) -> (Cluster, Load, Replicas) {
    let mut cluster = Cluster::prepare(&spec);
    cluster.nodes_mut().for_each(Node::interpose);
    cluster.launch_all();
    let before = cluster.wait_whole();
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(50);
    (cluster, load, before)
}

/// Checks that all acknowledged messages are there, and that all logs are the same.
#[track_caller]
fn verify(cluster: &Cluster, load: Load) {
    cluster.wait_whole();
    load.wait_progress(50);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

#[track_caller]
fn wait_said(node: &Node, text: &str) {
    wait_until(text, TIMEOUT, || node.output().contains(text));
}

#[track_caller]
fn wait_explained_by_own_disk(cluster: &Cluster, slave: usize) {
    let who = format!("({}) says", cluster.brokers[slave].address);
    wait_until("explain names the slave's own disk", TIMEOUT, || {
        let said = cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
        said.lines().any(|it| it.contains(&who) && it.contains("check this replica's own disk"))
    });
}

/// The kernel may have dropped what it could not write. Only a new process knows what is on the disk (S11, S14).
#[test]
fn a_master_whose_disk_fails_is_replaced_and_is_not_believed_before_it_starts_anew() {
    let (mut cluster, load, before) = loaded();
    let old = cluster.wait_master();
    cluster.brokers[old].interposed().set_disk(Disk::Fails);
    let after = cluster.wait_master_after(before.master_epoch);
    assert_ne!(after.master_address, cluster.brokers[old].address);
    load.wait_progress(50);
    wait_said(&cluster.brokers[old], "store failed; no appends until a restart");

    cluster.brokers[old].interposed().set_disk(Disk::Works);
    load.wait_progress(500);
    let still = cluster.wait_replicas();
    assert!(!still.in_sync.contains(&before.master_id), "its disk works, its log does not: {still:?}");
    cluster.brokers[old].kill();
    cluster.brokers[old].start();
    verify(&cluster, load);
}

#[test]
fn a_slave_whose_disk_fails_leaves_the_set_and_returns_when_it_starts_anew() {
    let (mut cluster, load, before) = loaded();
    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].interposed().set_disk(Disk::Fails);
    wait_until("the set goes on without it", TIMEOUT, || cluster.replicas().is_some_and(|it| it.in_sync.len() == 2));
    load.wait_progress(50);
    wait_until("it no longer counts as alive", TIMEOUT, || {
        cluster.mqadmin_says(&["getSyncStateSet", "-b", BROKER_SET]).contains("alive=false")
    });
    wait_explained_by_own_disk(&cluster, slave);
    cluster.brokers[slave].kill();
    cluster.brokers[slave].interposed().set_disk(Disk::Works);
    cluster.brokers[slave].start();
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch, "a slave's disk changes no master");
    verify(&cluster, load);
}

/// Both heal by themselves as soon as there is room.
#[test]
fn a_full_disk_of_master_or_slave_loses_nothing_and_heals() {
    let (cluster, load, _) = loaded();
    let master = cluster.wait_master();
    for broker in [(master + 1) % 3, master] {
        cluster.brokers[broker].interposed().set_disk(Disk::Full);
        let struck = cluster.brokers[broker].interposed().struck();
        wait_until("it wants room", TIMEOUT, || cluster.brokers[broker].interposed().struck() > struck + 5);
        cluster.brokers[broker].interposed().set_disk(Disk::Works);
        cluster.wait_whole();
        load.wait_progress(50);
    }
    verify(&cluster, load);
}

/// The slave's log has room for the new master's bytes. Only the entry of the new epoch needs another file.
#[test]
fn a_slave_that_cannot_write_a_new_epoch_names_its_own_disk() {
    let (mut cluster, load, _) = loaded();
    let old = cluster.wait_master();
    let slave = (old + 1) % 3;
    cluster.brokers[slave].interposed().set_disk(Disk::Full);
    cluster.brokers[old].kill();
    cluster.brokers[old].start();
    wait_explained_by_own_disk(&cluster, slave);
    cluster.brokers[slave].interposed().set_disk(Disk::Works);
    verify(&cluster, load);
}

#[test]
fn a_slave_that_returns_succeeds_a_lone_master_whose_disk_is_full() {
    let (mut cluster, load, before) = loaded_without_minimum();
    let master = cluster.wait_master();
    let slaves = [(master + 1) % 3, (master + 2) % 3];
    slaves.iter().for_each(|it| cluster.brokers[*it].kill());
    wait_until("the master is alone", TIMEOUT, || cluster.replicas().is_some_and(|it| it.in_sync.len() == 1));
    load.wait_progress(50);
    cluster.brokers[master].interposed().set_disk(Disk::Full);
    let leader = cluster.controllers[cluster.wait_leader()].address.clone();
    wait_until("the controllers know", TIMEOUT, || {
        queries::explain(&leader, BROKER_SET).contains("its disk has taken no write")
    });
    cluster.brokers[slaves[0]].start();
    assert_eq!(cluster.wait_master_after(before.master_epoch).master_address, cluster.brokers[slaves[0]].address);
    load.wait_progress(50);
    cluster.brokers[master].interposed().set_disk(Disk::Works);
    cluster.brokers[slaves[1]].start();
    verify(&cluster, load);
}

/// Small files still fit on its disk.
#[test]
fn a_master_without_room_for_another_log_file_is_replaced() {
    let spec = ClusterSpec::default().broker_key("mappedFileSizeCommitLog=4194304");
    let mut cluster = Cluster::prepare(&spec.broker_key("mappedFileSizeConsumeQueue=60000"));
    let small = &mut cluster.brokers[0];
    let Some(on_disk) = on_small_disk("40m", &small.store()) else { return };
    small.run_with(move || on_disk(&binary("mqbroker")));
    let address = small.address.clone();
    cluster.launch_all();
    let first = cluster.wait_whole();
    ["orders", "large"].iter().for_each(|it| cluster.create_topic(it, 2));
    let before = if first.master_address == address { first } else { cluster.switch_to(0) };
    let load = Load::start(cluster.nameserver(), "orders", 2);
    wait_until("its disk is full, and another replica leads", TIMEOUT, || {
        let _ = wire::call(&address, queries::send_request("large", 0, vec![b'm'; 1 << 20]), TIMEOUT);
        cluster.replicas().is_some_and(|it| it.master_epoch > before.master_epoch)
    });
    load.wait_progress(50);
    load.stop().check(cluster.nameserver());
}

#[test]
fn a_replica_that_would_refuse_sends_is_elected_last() {
    let spec = ClusterSpec::default().broker_key("mappedFileSizeCommitLog=4194304");
    let mut cluster = Cluster::prepare(&spec.broker_key("mappedFileSizeConsumeQueue=60000"));
    let full = &mut cluster.brokers[2];
    let keys = "brokerElectionPriority=1\ndiskSpaceWarningLevelRatio=50\ncleanResourceInterval=20";
    let config = std::fs::read_to_string(full.config()).expect("its file");
    std::fs::write(full.config(), format!("{config}\n{keys}\n")).expect("written");
    let Some(on_disk) = on_small_disk("80m", &full.store()) else { return };
    full.run_with(move || on_disk(&binary("mqbroker")));
    cluster.start_in_order();
    let before = cluster.wait_whole();
    let full = &mut cluster.brokers[2];
    let address = full.address.clone();
    assert_ne!(before.master_address, address);
    let ballast = format!("/proc/{}/root{}/ballast", full.process().id(), full.store().display());
    std::fs::write(ballast, vec![0; 48 << 20]).expect("the ballast fits");
    let explain = |cluster: &Cluster| cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
    wait_until("the controllers know of it", TIMEOUT, || {
        explain(&cluster).contains("without room for sends (diskSpaceWarningLevelRatio), in the SyncStateSet")
    });
    assert!(!cluster.mqadmin_says(&["switchover", "-b", BROKER_SET, "--dry-run"]).contains(&address));

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    assert_ne!(cluster.wait_master_after(before.master_epoch).master_address, address);
    assert!(explain(&cluster).contains("its disk has reached diskSpaceWarningLevelRatio"));
}

/// A master that was started anew reads its old messages from the disk, and only for the slave that lacks them.
#[test]
fn a_slow_read_for_one_slave_holds_up_nobody_else() {
    let (mut cluster, load, _) = loaded();
    let old = cluster.wait_master();
    let (new, empty) = ((old + 1) % 3, (old + 2) % 3);
    cluster.brokers[new].kill();
    cluster.brokers[new].start();
    cluster.switch_to(new);
    cluster.brokers[empty].kill();
    std::fs::remove_dir_all(cluster.brokers[empty].store()).expect("a killed broker's store");
    let disk = cluster.brokers[new].interposed();
    let struck = disk.struck();
    disk.set_disk(Disk::SlowReads(2 * TIMEOUT));
    cluster.brokers[empty].start();
    wait_until("it reads for the slave", TIMEOUT, || cluster.brokers[new].interposed().struck() > struck);
    load.wait_progress(50);
    cluster.brokers[new].interposed().set_disk(Disk::Works);
    load.stop().check(cluster.nameserver());
}

/// Each slave is elected and has no room to begin its epoch. The old master has room, and every acknowledged message.
#[test]
fn the_old_master_leads_again_if_no_slave_can_begin_an_epoch() {
    let (mut cluster, load, before) = loaded_without_minimum();
    let old = cluster.wait_master();
    let slaves = [(old + 1) % 3, (old + 2) % 3];
    let set_slaves = |cluster: &Cluster, disk| slaves.map(|it| cluster.brokers[it].interposed().set_disk(disk));
    set_slaves(&cluster, Disk::Full);
    cluster.brokers[old].kill();
    slaves.iter().for_each(|it| wait_said(&cluster.brokers[*it], "this replica cannot take its role"));

    cluster.brokers[old].start();
    let after = cluster.wait_master_after(before.master_epoch + 2);
    assert_eq!(after.master_address, cluster.brokers[old].address);
    load.wait_progress(50);
    set_slaves(&cluster, Disk::Works);
    verify(&cluster, load);
}

#[test]
fn a_controller_leader_whose_disk_fails_is_replaced_and_changes_no_master() {
    for disk in [Disk::Fails, Disk::Full] {
        let (mut cluster, load, before) = loaded();
        let leader = cluster.wait_leader();
        cluster.controllers[leader].interposed().set_disk(disk);
        // The controllers need something to write, so a slave leaves and joins again.
        let slave = (cluster.wait_master() + 1) % 3;
        cluster.brokers[slave].kill();
        wait_until("another leads and has the set shrink", TIMEOUT, || {
            cluster.leader().is_some_and(|it| it != leader)
                && cluster.replicas().is_some_and(|it| it.in_sync.len() == 2)
        });
        load.wait_progress(50);
        cluster.brokers[slave].start();
        cluster.controllers[leader].kill();
        cluster.controllers[leader].interposed().set_disk(Disk::Works);
        cluster.controllers[leader].start();
        assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);
        verify(&cluster, load);
    }
}

/// RocketMQ's brokers and `mqadmin` believe the first controller that names a leader.
#[test]
fn a_controller_leader_whose_disk_hangs_stops_calling_itself_the_leader() {
    let (mut cluster, load, _) = loaded();
    let (leader, slave) = (cluster.wait_leader(), (cluster.wait_master() + 1) % 3);
    cluster.controllers[leader].interposed().set_disk(Disk::Slow(2 * TIMEOUT));
    // The controllers need something to write.
    cluster.brokers[slave].kill();
    wait_until("it names no leader", TIMEOUT, || {
        queries::leader_according_to(&cluster.controllers[leader].address).is_none()
    });
    load.wait_progress(50);
    load.stop().check(cluster.nameserver());
}

/// Deadlines, leases and timeouts use the monotonic clock.
#[test]
fn a_wall_clock_that_is_set_changes_nothing() {
    let (mut cluster, load, before) = loaded();
    let hour = 3_600_000;
    let (master, leader) = (cluster.wait_master(), cluster.wait_leader());
    let names = [
        cluster.brokers[master].name.clone(),
        cluster.controllers[leader].name.clone(),
        cluster.brokers[(master + 1) % 3].name.clone(),
    ];
    for (name, by) in names.iter().flat_map(|name| [(name, 3 * hour), (name, -3 * hour), (name, 0)]) {
        let node = cluster.nodes_mut().find(|it| it.name == *name).expect("a node of the cluster");
        node.interposed().set_clock(by);
        load.wait_progress(300);
    }
    let after = cluster.wait_whole();
    assert_eq!((after.master_epoch, cluster.leader()), (before.master_epoch, Some(leader)), "nobody was replaced");
    verify(&cluster, load);
}

#[test]
fn a_disk_of_the_queues_alone_has_the_same_thresholds() {
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let keys = ["mappedFileSizeConsumeQueue=20000", "diskSpaceWarningLevelRatio=90", "cleanResourceInterval=20"];
    let mut cluster = Cluster::prepare(&keys.into_iter().fold(spec, ClusterSpec::broker_key));
    let Some(on_disk) = on_small_disk("1m", &cluster.brokers[0].store().join("consumequeue")) else { return };
    cluster.brokers[0].run_with(move || on_disk(&binary("mqbroker")));
    cluster.launch_all();
    let broker = &cluster.brokers[0];
    wait_until("it has the topic", TIMEOUT, || queries::create_topic(&broker.address, "orders", 300).is_ok());
    for queue_id in 0..300 {
        wire::call(&broker.address, queries::send_request("orders", queue_id, "m"), TIMEOUT).expect("an answer");
    }
    wait_said(broker, &format!("sends are refused folder={}", broker.store().join("consumequeue").display()));
}
