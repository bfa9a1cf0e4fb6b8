//! The controllers forget a set whose brokers have a history: new ones replace them, or an operator cleans the set.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Node};
use baton_tests::queries::Replicas;
use baton_tests::recovery::Rest;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, holds_within, queries, wait_for, wait_until, wire};
use proto::code::{request, response};
use proto::remoting::Frame;
use std::time::{Duration, Instant};

/// Starts a set of three whose master was replaced once.
fn cluster_with_a_past() -> (Cluster, Load, Replicas) {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    let before = cluster.wait_whole();
    load.wait_progress(20);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    cluster.brokers[master].start();
    load.wait_progress(20);
    let before = cluster.wait_whole();
    (cluster, load, before)
}

fn replace_controllers(cluster: &mut Cluster) {
    cluster.controllers.iter_mut().filter(|it| it.runs()).for_each(|it| it.kill());
    for it in &cluster.controllers {
        std::fs::remove_dir_all(it.store()).expect("a killed controller's store");
    }
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
}

/// Kills a server, whose next start finds no store.
fn unmount(server: &mut Node) {
    server.kill();
    std::fs::rename(server.store(), server.store().with_extension("aside")).expect("its store");
}

/// Kills a server, whose next start finds the store that [`unmount`] has taken.
fn mount(server: &mut Node) {
    server.kill();
    std::fs::remove_dir_all(server.store()).expect("its second store");
    std::fs::rename(server.store().with_extension("aside"), server.store()).expect("its first store");
}

/// Changes a broker's configuration file for its next start.
fn replace_in_file(broker: &Node, old: &str, new: &str) {
    let config = std::fs::read_to_string(broker.config()).expect("its file");
    assert!(config.contains(old), "`{old}` is not in {config}");
    std::fs::write(broker.config(), config.replace(old, new)).expect("room for a file");
}

/// Whether the controllers know a replica of the set, which need not have a master.
fn knows_a_replica(cluster: &Cluster) -> bool {
    String::from_utf8_lossy(&cluster.mqadmin(&["getSyncStateSet", "-b", BROKER_SET]).stdout).contains("brokerId=")
}

/// The procedure in docs/MIGRATION.md that replaces RocketMQ's controllers.
#[test]
fn new_controllers_find_a_stopped_set_again() {
    let (mut cluster, load, before) = cluster_with_a_past();
    cluster.brokers.iter_mut().for_each(|it| it.kill());
    replace_controllers(&mut cluster);
    // The broker with the largest id comes first.
    cluster.brokers.iter_mut().rev().for_each(|it| it.launch());
    let after = cluster.wait_whole();
    assert!(after.master_epoch > before.master_epoch, "{after:?} after {before:?}");
    assert_eq!(after.addresses, before.addresses, "every replica keeps its id");
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

/// A replica with a new disk is the first to register. It must not lead with its empty log.
#[test]
fn new_controllers_keep_a_living_set_and_elect_no_new_replica() {
    let (mut cluster, load, before) = cluster_with_a_past();
    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].kill();
    std::fs::remove_dir_all(cluster.brokers[slave].store()).expect("a killed broker's store");
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    cluster.brokers[slave].launch();
    replace_controllers(&mut cluster);
    let after = cluster.wait_master_after(before.master_epoch);
    assert_ne!(cluster.broker_at(&after.master_address), Some(slave), "{after:?}");
    cluster.wait_whole();
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

/// The other replica is behind, and then empty.
#[test]
fn new_controllers_elect_the_newest_log_although_it_has_lost_its_id() {
    for other_is_empty in [false, true] {
        let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
        cluster.create_topic("orders", 1);
        let master = cluster.wait_master();
        assert!(cluster.brokers[1 - master].stop().success());
        cluster.wait_whole();
        let load = Load::start(cluster.nameserver(), "orders", 1);
        load.wait_progress(20);
        let history = load.stop();
        cluster.brokers[master].kill();
        cluster.controllers[0].kill();
        std::fs::remove_file(cluster.brokers[master].store().join("brokerIdentity")).expect("its id");
        if other_is_empty {
            std::fs::remove_dir_all(cluster.brokers[1 - master].store()).expect("a stopped broker's store");
        }
        cluster.brokers.iter_mut().for_each(|it| it.start());
        replace_controllers(&mut cluster);
        assert_eq!(cluster.wait_master(), master);
        cluster.wait_whole();
        history.check(cluster.nameserver());
    }
}

/// All controllers start once without their disks. Then their state names a slave that has fallen behind as in sync.
#[test]
fn controllers_that_get_their_old_disks_back_learn_that_the_set_has_gone_on() {
    let (mut cluster, load, before) = cluster_with_a_past();
    cluster.controllers.iter_mut().for_each(unmount);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.wait_master_after(before.master_epoch);
    cluster.wait_whole();
    let (master, old_master) = (cluster.wait_master(), cluster.broker_at(&before.master_address));
    let behind = (0..3).find(|it| *it != master && Some(*it) != old_master).expect("a third broker");
    cluster.brokers[behind].kill();
    let meanwhile = cluster.wait_whole();
    load.wait_progress(20);

    cluster.controllers.iter_mut().for_each(mount);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.wait_master_after(meanwhile.master_epoch);
    cluster.brokers[behind].start();
    cluster.wait_whole();
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

/// The whole cluster starts once without its disks. One slave gets its disk back, then the controllers, then the rest.
#[test]
fn empty_brokers_with_ids_from_other_controllers_do_not_take_the_places_of_the_replicas() {
    // The id belongs to another store, or is in use by a live one.
    const REFUSAL: &str = "follow `Choose the log that stays`";
    let (mut cluster, load, _) = cluster_with_a_past();
    let history = load.stop();
    cluster.controllers.iter_mut().chain(&mut cluster.brokers).for_each(unmount);
    cluster.controllers.iter_mut().chain(&mut cluster.brokers).for_each(|it| it.launch());
    cluster.wait_whole();
    let first = (cluster.wait_master() + 1) % 3;
    mount(&mut cluster.brokers[first]);
    cluster.brokers[first].launch();
    cluster.brokers[first].process().wait_for_output(REFUSAL, TIMEOUT);

    cluster.controllers.iter_mut().for_each(mount);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    for it in (1..3).map(|it| (first + it) % 3) {
        cluster.brokers[it].process().wait_for_output(REFUSAL, TIMEOUT);
        mount(&mut cluster.brokers[it]);
        cluster.brokers[it].launch();
    }
    cluster.wait_whole();
    wait_until("the nameserver names the master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    history.check(cluster.nameserver());
}

/// Whether bytes wait in an established connection to this local port. The kernel lists the local address, the state
/// and both queues in the columns 1, 3 and 4.
fn has_unread_bytes(port: u16) -> bool {
    let sockets = ["tcp", "tcp6"].map(|it| std::fs::read_to_string(format!("/proc/net/{it}")).unwrap_or_default());
    sockets.concat().lines().any(|line| {
        let columns: Vec<&str> = line.split_whitespace().collect();
        columns[1].ends_with(&format!(":{port:04X}")) && columns[3] == "01" && !columns[4].ends_with(":00000000")
    })
}

/// Both sets have the master 1 at one address, and the same epoch. Only the controllers know which process is meant.
#[test]
fn a_slave_does_not_follow_an_empty_master_from_other_controllers() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 2);
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let (history, master) = (load.stop(), cluster.wait_master());
    cluster.controllers.iter_mut().for_each(unmount);
    cluster.brokers[1 - master].kill();
    unmount(&mut cluster.brokers[master]);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.brokers[master].start();
    cluster.brokers[master].process().wait_for_output("this replica is master", TIMEOUT);

    // The empty master stands still until the slave has connected, so it hears of no refusal before.
    cluster.brokers[master].pause();
    cluster.controllers.iter_mut().for_each(mount);
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.brokers[1 - master].launch();
    cluster.brokers[1 - master].process().wait_for_output("this replica is a slave", TIMEOUT);
    let port = cluster.brokers[master].replication_address().port();
    wait_until("the slave has sent its handshake", TIMEOUT, || has_unread_bytes(port));
    // Otherwise the answer to a heartbeat could end its mastership before it reads the handshake.
    cluster.controllers.iter_mut().for_each(|it| it.pause());
    cluster.brokers[master].resume();
    cluster.brokers[master].process().wait_for_output("wants an earlier process at this address", TIMEOUT);
    cluster.controllers.iter_mut().for_each(|it| it.resume());
    cluster.brokers[master].process().wait_for_output("the controllers refuse this replica", TIMEOUT);
    mount(&mut cluster.brokers[master]);
    cluster.brokers[master].start();
    cluster.wait_whole();
    assert!(!cluster.brokers[1 - master].process().output().contains("cut the log"));
    history.check(cluster.nameserver());
}

/// The replica that is started first lacks acknowledged messages, and the controllers no longer know that.
#[test]
fn the_brokers_of_a_cleaned_set_return_with_every_message() {
    let (mut cluster, load, before) = cluster_with_a_past();
    let behind = (cluster.wait_master() + 1) % 3;
    cluster.brokers[behind].kill();
    cluster.wait_whole();
    load.wait_progress(20);
    cluster.brokers.iter_mut().filter(|it| it.runs()).for_each(|it| it.kill());
    wait_until("the controllers see no live replica, and forget the set", TIMEOUT, || {
        cluster.mqadmin(&["cleanBrokerMetadata", "-c", CLUSTER_NAME, "-bn", BROKER_SET]).status.success()
    });
    assert!(!knows_a_replica(&cluster));

    (0..3).for_each(|it| cluster.brokers[(behind + it) % 3].launch());
    let after = cluster.wait_whole();
    assert!(after.master_epoch > before.master_epoch, "{after:?} after {before:?}");
    assert_eq!(after.addresses, before.addresses, "every replica keeps its id");
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

/// Both histories are at epoch 1, and the master of both has the id 1. The old replica keeps running.
#[test]
fn an_empty_broker_that_new_controllers_have_elected_takes_no_old_replica() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 2);
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let history = load.stop();
    let addresses = cluster.wait_whole().addresses;
    let [empty, old] = [1, 2].map(|id| cluster.broker_at(&addresses[&id]).expect("a broker"));
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    cluster.brokers.iter_mut().for_each(|it| it.kill());
    std::fs::remove_dir_all(cluster.brokers[empty].store()).expect("a killed broker's store");
    replace_controllers(&mut cluster);
    cluster.brokers[empty].start();
    assert_eq!(cluster.wait_master(), empty);
    cluster.brokers[old].launch();
    cluster.brokers[old].process().wait_for_output("Its messages would be lost in the other history", TIMEOUT);

    cluster.brokers[empty].kill();
    std::fs::remove_dir_all(cluster.brokers[empty].store()).expect("a killed broker's store");
    wait_until("the controllers forget the set", TIMEOUT, || {
        cluster.mqadmin(&["cleanBrokerMetadata", "-c", CLUSTER_NAME, "-bn", BROKER_SET]).status.success()
    });
    assert_eq!(cluster.wait_master(), old);
    cluster.brokers[empty].start();
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// The same while the old replica runs on. It believes itself registered, and asks who is master.
#[test]
fn a_running_slave_does_not_follow_an_empty_broker_that_new_controllers_have_elected() {
    let broker_keys = vec!["haTrustedAddresses=127.0.0.1".to_owned()];
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, broker_keys, ..ClusterSpec::default() });
    cluster.create_topic("orders", 2);
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let (history, empty) = (load.stop(), cluster.wait_master());
    cluster.brokers[1 - empty].pause();
    cluster.controllers.iter_mut().for_each(|it| it.kill());
    unmount(&mut cluster.brokers[empty]);
    replace_controllers(&mut cluster);
    cluster.brokers[empty].start();
    assert_eq!(cluster.wait_master(), empty);
    // Whether the slave's question or its heartbeat comes first is chance. So this test asks as well.
    let leader = &cluster.controllers[cluster.leader().expect("a leader")].address;
    for code in [request::CONTROLLER_GET_REPLICA_INFO, request::CONTROLLER_ELECT_MASTER] {
        let asked = Frame::request(code).with_ext("brokerName", BROKER_SET).with_ext("bootId", "old");
        let answer = wire::call(leader, asked, TIMEOUT).expect("an answer");
        assert_eq!(answer.code, response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED, "request {code}");
    }
    cluster.brokers[1 - empty].resume();
    cluster.brokers[1 - empty].process().wait_for_output("Its messages would be lost in the other history", TIMEOUT);

    cluster.keep_only_log_of(1 - empty, Rest::Stays);
    cluster.brokers[1 - empty].start();
    assert_eq!(cluster.wait_master(), 1 - empty);
    cluster.brokers[empty].start();
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// To the other controllers it would look like a set whose metadata they have lost.
#[test]
fn a_slave_with_the_address_of_other_controllers_does_not_become_a_second_master() {
    let spec = || ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    let (mut cluster, mut other) = (Cluster::start(spec()), Cluster::prepare(&spec()));
    other.controllers[0].start();
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let (slave, right) = (1 - cluster.wait_master(), cluster.controller_list());
    let slave = &mut cluster.brokers[slave];
    assert!(slave.stop().success());
    replace_in_file(slave, &right, &other.controller_list());
    slave.launch();
    slave.process().wait_for_output("Otherwise the set would have two masters", TIMEOUT);
    assert!(!knows_a_replica(&other), "the other controllers know nothing of the set");
}

#[test]
fn a_slave_that_starts_first_with_other_controllers_does_not_become_a_second_master() {
    let spec = || ClusterSpec { controllers: 1, brokers: 3, ..ClusterSpec::default() };
    let (mut cluster, mut other) = (Cluster::start(spec()), Cluster::prepare(&spec()));
    other.controllers[0].start();
    cluster.wait_whole();
    let (master, right) = (cluster.wait_master(), cluster.controller_list());
    let [slave, third] = [1, 2].map(|it| (master + it) % 3);
    assert!([slave, third, master].iter().all(|it| cluster.brokers[*it].stop().success()));
    replace_in_file(&cluster.brokers[slave], &right, &other.controller_list());
    cluster.brokers[slave].launch();
    wait_until("the slave has entered", TIMEOUT, || knows_a_replica(&other));
    // The other controllers wait 5 s for more replicas. On a busy machine the master needs longer.
    cluster.brokers[slave].pause();
    cluster.brokers[master].start();
    wait_until("clients find the master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET).is_some()
    });
    let [slave, third] = cluster.brokers.get_disjoint_mut([slave, third]).expect("two brokers");
    slave.resume();
    slave.process().wait_for_output("This broker does not lead", TIMEOUT);

    // As its slave another replica could be elected next.
    replace_in_file(third, &right, &other.controller_list());
    third.launch();
    third.process().wait_for_output("This broker follows neither", TIMEOUT);
    third.kill();

    // The other controllers still take it for their master when it returns.
    other.controllers[0].kill();
    slave.kill();
    slave.launch();
    other.controllers[0].start();
    slave.process().wait_for_output("This broker does not lead", TIMEOUT);
}

/// Returns a running cluster, and one whose controller has yet to start.
fn broker_with_the_address_of_a_second_group() -> (Cluster, Cluster) {
    let spec = || ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() };
    let (mut cluster, other) = (Cluster::prepare(&spec()), Cluster::prepare(&spec()));
    let right = cluster.controller_list();
    replace_in_file(&cluster.brokers[0], &right, &format!("{right};{}", other.controller_list()));
    cluster.start_in_order();
    (cluster, other)
}

#[test]
fn a_broker_whose_file_names_two_groups_of_controllers_registers_with_one_at_most() {
    let (mut cluster, mut other) = broker_with_the_address_of_a_second_group();
    other.controllers[0].start();
    cluster.brokers[0].process().wait_for_output("leads to two groups", TIMEOUT);
    cluster.controllers[0].kill();
    cluster.brokers[0].process().wait_for_output("no controller of `controllerAddr` leads", TIMEOUT);
    assert!(!knows_a_replica(&other));
}

/// If a busy host cost the right group its leader, a broker would take a second group for the successor.
fn with_stable_leader(brokers: usize) -> ClusterSpec {
    let mut spec = ClusterSpec { brokers, ..ClusterSpec::default() };
    spec.controller_keys.push("electionTimeoutMills=1500".to_owned());
    spec
}

/// The right group still counts that controller as its member, so the two lists overlap.
#[test]
fn brokers_ignore_a_controller_that_was_set_up_anew_with_itself_as_the_only_member() {
    let mut cluster = Cluster::prepare(&with_stable_leader(1));
    cluster.nameservers[0].start();
    cluster.controllers[1..].iter_mut().for_each(Node::launch);
    wait_for("a leader", TIMEOUT, || queries::leader_according_to(&cluster.controllers[1].address));
    cluster.brokers[0].start();
    cluster.wait_master();
    let (wrong, right_file) = (cluster.controllers[0].address.clone(), std::fs::read(cluster.controllers[0].config()));
    cluster.controllers[0].set_keys(&[&format!("controllerDLegerPeers=n0-{wrong}")]);
    cluster.controllers[0].start();
    cluster.brokers[0].process().wait_for_output("compare their `controllerDLegerPeers`", TIMEOUT);
    cluster.controllers[1..].iter_mut().for_each(Node::kill);
    cluster.brokers[0].process().wait_for_output("no controller of `controllerAddr` leads", TIMEOUT);
    assert!(!knows_a_replica(&cluster));

    // The cure of CONTROLLER.md.
    cluster.controllers[1..].iter_mut().for_each(Node::launch);
    unmount(&mut cluster.controllers[0]);
    std::fs::write(cluster.controllers[0].config(), right_file.expect("readable")).expect("written");
    cluster.controllers[0].start();
    wait_until("it follows the right group", TIMEOUT, || {
        let leaders = [&wrong, &cluster.controllers[1].address].map(|it| queries::leader_according_to(it));
        leaders[0].is_some() && leaders[0] == leaders[1]
    });
    cluster.wait_whole();
}

/// The wrong controller knows the set, so it answers heartbeats as a leader does. Its master has a newer epoch.
#[test]
fn a_replica_keeps_its_log_although_a_controller_with_a_wrong_list_has_elected_a_stale_one() {
    let mut cluster = Cluster::start(with_stable_leader(2));
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let (master, wrong) = (cluster.wait_master(), cluster.controllers[0].address.clone());
    cluster.brokers[1 - master].kill();
    unmount(&mut cluster.controllers[0]);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    load.stop();

    cluster.brokers[master].kill();
    cluster.controllers[0].set_keys(&[&format!("controllerDLegerPeers=n0-{wrong}")]);
    cluster.controllers[0].start();
    cluster.brokers[1 - master].set_keys(&[&format!("controllerAddr={wrong}"), "namesrvAddr="]);
    cluster.brokers[1 - master].launch();
    wait_for("the stale replica is elected", TIMEOUT, || queries::replicas(&wrong, BROKER_SET));
    // The new process finds the right group, and hears the wrong one before it compares them.
    cluster.controllers[0].pause();
    cluster.brokers[master].launch();
    cluster.brokers[master].process().wait_for_output("found the controller leader", TIMEOUT);
    cluster.controllers[0].resume();
    cluster.brokers[master].process().wait_for_output("leads to two groups", TIMEOUT);
    let set = wait_for("an answer", TIMEOUT, || queries::replicas(&wrong, BROKER_SET));
    assert_eq!(set.addresses.len(), 1, "only the stale replica has registered there");
    assert!(!cluster.brokers[master].process().output().contains("cut the log"));
}

#[test]
fn a_running_broker_joins_the_group_that_appears_after_its_own_is_lost() {
    let (mut cluster, mut new) = broker_with_the_address_of_a_second_group();
    cluster.controllers[0].kill();
    new.controllers[0].start();
    wait_until("it has registered", TIMEOUT, || knows_a_replica(&new));
}

/// The master goes on without its lost controllers. The new ones would elect the first replica that reaches them.
#[test]
fn a_stale_slave_waits_until_its_live_master_has_the_addresses_of_new_controllers() {
    let spec = || ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    let (mut cluster, mut new) = (Cluster::start(spec()), Cluster::prepare(&spec()));
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    let (master, old_addresses) = (cluster.wait_master(), cluster.controller_list());
    let slave = 1 - master;
    cluster.brokers[slave].kill();
    cluster.wait_whole();
    load.wait_progress(20);
    let history = load.stop();
    cluster.controllers[0].kill();
    std::mem::swap(&mut cluster.controllers, &mut new.controllers);
    cluster.controllers[0].start();
    cluster.brokers.iter().for_each(|it| replace_in_file(it, &old_addresses, &cluster.controller_list()));
    cluster.brokers[slave].launch();
    cluster.brokers[slave].process().wait_for_output("restart that master with these controllers", TIMEOUT);

    assert!(cluster.brokers[master].stop().success());
    // The slave tries four times a second. It goes on waiting, however long the master takes to start again.
    assert!(!holds_within(Duration::from_secs(2), || knows_a_replica(&cluster)), "the slave has entered");
    cluster.brokers[master].launch();
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// An operator has exchanged a controller for that one, and has not changed the brokers' files yet.
#[test]
fn a_leader_that_no_file_names_hears_the_brokers_and_replaces_their_master() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    let unnamed = format!(";{}", cluster.controllers[2].address);
    cluster.brokers.iter().for_each(|it| replace_in_file(it, &unnamed, ";127.0.0.1:1"));
    cluster.launch_all();
    cluster.wait_whole();
    let hears_both = || {
        if cluster.leader() != Some(2) {
            cluster.mqadmin(&["transferLeadership", "--id", "n2"]);
            return false;
        }
        let listed = cluster.mqadmin(&["getSyncStateSet", "-b", BROKER_SET]);
        String::from_utf8_lossy(&listed.stdout).matches("alive=true").count() == 2 && cluster.leader() == Some(2)
    };
    // Without heartbeats a broker may still count as alive for one timeout of 2 s.
    let mut since = None;
    wait_until("n2 leads, and hears both brokers for two timeouts", TIMEOUT, || {
        since = hears_both().then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|it| it.elapsed() > Duration::from_secs(4))
    });
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    assert_eq!(cluster.broker_at(&after.master_address), Some(1 - master));
}

/// A successor without the file would let every group begin at the end of its queues.
#[test]
fn a_new_member_has_the_offsets_on_its_disk() {
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::default() }.broker_key("flushConsumerOffsetInterval=600000");
    let mut cluster = Cluster::start(spec);
    cluster.create_topic("orders", 1);
    cluster.create_group("readers");
    cluster.wait_whole();
    let master = cluster.wait_master();
    cluster.brokers[1 - master].kill();
    std::fs::remove_dir_all(cluster.brokers[1 - master].store()).expect("a killed broker's store");
    cluster.wait_whole();
    let committed = queries::commit_offset(&cluster.brokers[master].address, "readers", "orders", 0, 0);
    assert_eq!(committed.expect("an answer").code, queries::OK);
    cluster.brokers[1 - master].start();
    cluster.wait_whole();
    let file = cluster.brokers[1 - master].store().join("config/consumerOffset.json");
    assert!(std::fs::read_to_string(file).unwrap_or_default().contains("orders@readers"));
}
