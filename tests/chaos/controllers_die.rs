//! Controllers die or lose their stores, alone or together with the master.

use baton_tests::commands::{Commands, wait_same};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, wait_until};

/// Brokers acknowledge messages without any controller (S8).
#[test]
fn a_killed_controller_leader_changes_no_master() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let leader = cluster.wait_leader();
    cluster.controllers[leader].kill();
    load.wait_progress(20);
    let successor = cluster.wait_leader();
    assert_ne!(successor, leader);
    let after = cluster.wait_whole();
    assert_eq!((after.master_id, after.master_epoch), (before.master_id, before.master_epoch));
    cluster.controllers[leader].start();
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

#[test]
fn without_any_controller_the_set_goes_on_acknowledging() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    load.wait_progress(200);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
    let after = cluster.wait_whole();
    assert_eq!((after.master_id, after.master_epoch), (before.master_id, before.master_epoch));
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

#[test]
fn explain_consumer_says_that_a_set_without_controllers_waits_for_a_dead_slave() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let waits = |cluster: &Cluster| {
        let said = cluster.mqadmin_by_nameserver(&["explainConsumer", "-g", "shop", "-t", "orders"]).stdout;
        String::from_utf8_lossy(&said).contains("waits for a replica")
    };
    assert!(!waits(&cluster));
    let slave = 1 - cluster.wait_master();
    cluster.controllers[0].kill();
    cluster.brokers[slave].kill();
    assert!(!cluster.mqadmin_by_nameserver(&["sendMessage", "-t", "orders", "-p", "waits"]).status.success());
    wait_until("it says so", TIMEOUT, || waits(&cluster));
}

#[test]
fn controller_leader_and_master_killed_together_lose_nothing_acknowledged() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    for _ in 0..3 {
        let before = cluster.wait_whole();
        load.wait_progress(20);
        let (leader, master) = (cluster.wait_leader(), cluster.wait_master());
        cluster.controllers[leader].kill();
        cluster.brokers[master].kill();
        let after = cluster.wait_master_after(before.master_epoch);
        assert_ne!(after.master_id, before.master_id);
        load.wait_progress(20);
        cluster.controllers[leader].start();
        cluster.brokers[master].start();
    }
    cluster.wait_whole();
    load.stop().check(cluster.nameserver());
}

#[test]
fn brokers_whose_files_name_one_controller_outlive_it_and_their_master() {
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    let (all, first) = (cluster.controller_list(), cluster.controllers[0].address.clone());
    for broker in &cluster.brokers {
        let config = std::fs::read_to_string(broker.config()).expect("its file");
        std::fs::write(broker.config(), config.replace(&all, &first)).expect("as above");
    }
    cluster.launch_all();
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    assert!(cluster.brokers[master].output().contains("others than `controllerAddr` names"));
    cluster.controllers[0].kill();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
}

#[test]
fn running_brokers_fail_over_under_controllers_that_were_added() {
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    let first = cluster.controllers[0].address.clone();
    cluster.controllers[0].set_keys(&[&format!("controllerDLegerPeers=n0-{first}")]);
    cluster.controllers[1..].iter().for_each(|it| it.set_keys(&["controllerJoin=true"]));
    cluster.brokers.iter().for_each(|it| it.set_keys(&[&format!("controllerAddr={first}")]));
    // A controller has booted only when it was added.
    cluster.nodes_mut().for_each(|it| it.launch());
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    for (id, added) in cluster.controllers.iter().enumerate().skip(1) {
        let run = cluster.mqadmin(&["addController", "--id", &format!("n{id}"), "--address", &added.address]);
        assert!(run.status.success(), "{run:?}");
        wait_until("the brokers name it", TIMEOUT, || {
            cluster.brokers.iter().all(|it| it.output().contains(&added.address))
        });
    }
    cluster.controllers[0].kill();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
}

/// They go on, because each can take the state from the others while these run.
#[test]
fn controllers_whose_stores_are_deleted_say_so() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, nameservers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    cluster.wait_leader();
    std::fs::remove_dir_all(cluster.controllers[0].store()).expect("its store");
    wait_until("it logs an ERROR", TIMEOUT, || cluster.controllers[0].output().contains("store is gone"));
}

/// One of three controllers is killed again and again under load. Snapshots are taken and installed all the time.
#[test]
fn a_controller_killed_again_and_again_loses_no_acknowledged_command() {
    let keys = vec!["snapshotEntries=40".to_owned()];
    let spec = ClusterSpec { brokers: 0, nameservers: 0, controller_keys: keys, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec);
    cluster.launch_all();
    cluster.wait_leader();
    let addresses = cluster.controllers.iter().map(|it| it.address.clone()).collect::<Vec<_>>();
    let commands = Commands::start(addresses.clone());
    let victim = 1;
    for round in 0..12 {
        commands.wait_progress(30);
        if round % 3 == 2 {
            // A transfer fails if its target needs a snapshot, and installs it too slowly.
            let id = cluster.controllers[victim].name.trim_start_matches("controller-");
            wait_until("the victim leads", 2 * TIMEOUT, || {
                cluster.wait_leader() == victim || cluster.mqadmin(&["transferLeadership", "-i", id]).status.success()
            });
        }
        cluster.controllers[victim].kill();
        commands.wait_progress(60);
        cluster.controllers[victim].start();
    }
    commands.wait_progress(30);
    let acknowledged = commands.stop();
    let all = addresses.iter().map(String::as_str).collect::<Vec<_>>();
    wait_same(&all, &acknowledged);
    // Everything that was acknowledged is on disk.
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    cluster.controllers.iter_mut().for_each(|it| it.start());
    wait_same(&all, &acknowledged);
    let output = std::fs::read_to_string(cluster.controllers[0].folder.join("output.log")).expect("it wrote");
    let taken = output.matches("snapshot taken").count();
    assert!(taken >= 3, "only {taken} snapshots");
    println!("{} acknowledged commands, {taken} snapshots by one controller", acknowledged.len());
}
