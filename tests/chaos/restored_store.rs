//! A replica starts on a backup of its store, or has lost its store.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::{Cluster, ClusterSpec, History, Load, SECOND, TIMEOUT};
use baton_tests::{holds_within, logs, queries, wait_until};
use std::process::Command;
use std::sync::Arc;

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
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    // These files outlive the store, and must not vouch for the backup.
    for it in &cluster.brokers {
        it.set_keys(&[&format!("storePathEpochFile={}/epochs", it.folder.display())]);
    }
    cluster.launch_all();
    cluster.wait_whole();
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
    start_last_member_first(&mut cluster, master);
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// Nothing else tells whether its newest log files are gone too.
#[test]
fn the_last_member_without_its_checkpoint_waits_for_all_replicas() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(1);
    load.stop();
    let master = stop_all(&mut cluster);
    std::fs::remove_file(cluster.brokers[master].store().join("checkpoint")).expect("a file of the store");
    cluster.brokers[master].launch();
    wait_explained(&cluster, "has lost messages or started on a backup");
    cluster.brokers[1 - master].start();
    cluster.wait_whole();
}

/// An operator adds a replica by copying the master's store, and overlooks that the controllers refuse it. The master
/// is killed before they have heard it for another heartbeat timeout.
#[test]
fn the_last_member_takes_its_id_back_from_a_copy_of_its_store() {
    let mut cluster = Cluster::prepare(&ClusterSpec::default().broker_key("controllerHeartBeatTimeoutMills=30000"));
    let mut copy = cluster.brokers.remove(2);
    cluster.launch_all();
    cluster.wait_whole();
    cluster.create_topic("orders", 1);
    let master = cluster.wait_master();
    assert!(cluster.brokers[1 - master].stop().success());
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    cluster.brokers[master].pause();
    let stores = [cluster.brokers[master].store(), copy.store()];
    assert!(Command::new("cp").arg("-aT").args(stores).status().expect("cp runs").success());
    cluster.brokers[master].resume();
    load.wait_progress(20);
    let history = load.stop();
    copy.launch();
    copy.process().wait_for_output("is in use by the live broker", TIMEOUT);

    cluster.brokers[master].kill();
    // The copy has registered.
    cluster.controllers[0].process().wait_for_output("cause=InSyncUnknown", TIMEOUT);
    cluster.brokers[master].launch();
    // The controllers cannot tell which of the two is the copy, so they wait for all replicas.
    wait_explained(&cluster, "has lost messages or started on a backup");
    cluster.brokers[1 - master].start();
    assert_eq!(cluster.wait_master(), master);
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// The other replica comes only when the controllers say that they wait for it. It has to become the master.
fn start_last_member_first(cluster: &mut Cluster, last: usize) {
    cluster.brokers[last].launch();
    wait_explained(cluster, "has lost messages or started on a backup");
    cluster.brokers[1 - last].start();
    assert_eq!(cluster.wait_master(), 1 - last);
}

#[track_caller]
fn wait_explained(cluster: &Cluster, text: &str) {
    wait_until(text, TIMEOUT, || {
        queries::explain(&cluster.controllers[cluster.wait_leader()].address, BROKER_SET).contains(text)
    });
}

fn start_learner(cluster: &Cluster) -> Node {
    let controllers = format!("controllerAddr={}", cluster.controller_list());
    let keys = ["asyncLearner=true", "enableControllerMode=true", &controllers];
    let mut learner = cluster.prepare_broker("learner", BROKER_SET, &keys);
    learner.launch();
    wait_until("the learner has an id", TIMEOUT, || cluster.wait_replicas().addresses.len() > cluster.brokers.len());
    learner
}

fn lose_all_but_the_id(broker: &Node) {
    let store = broker.store();
    let identity = std::fs::read(store.join("brokerIdentity")).expect("its id");
    std::fs::remove_dir_all(&store).and_then(|()| std::fs::create_dir(&store)).expect("the store");
    std::fs::write(store.join("brokerIdentity"), identity).expect("room for a file");
    std::fs::write(store.join("acceptCommitLog"), "").expect("room for a file");
}

/// The controllers never hear a learner as a candidate, so they must not wait for it either.
#[test]
fn the_last_member_does_not_lead_with_an_empty_store_and_its_old_id() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    let history = load.stop();
    let _learner = start_learner(&cluster);
    let master = stop_all(&mut cluster);

    lose_all_but_the_id(&cluster.brokers[master]);
    start_last_member_first(&mut cluster, master);
    wait_until("the nameserver names the master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    let said = String::from_utf8_lossy(&cluster.mqadmin(&["explain", "-b", BROKER_SET]).stdout).into_owned();
    assert!(said.contains("acknowledged messages may be lost"), "the controllers cannot know that none is: {said}");
    history.check(cluster.nameserver());
}

/// After `lose_master` only a learner has the messages. It has to lead when it restarts as an ordinary replica.
fn learner_keeps_the_messages(lose_master: impl FnOnce(&mut Cluster)) {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let mut learner = start_learner(&cluster);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    let history = load.stop();
    let end = |it: &Node| queries::epochs(&it.address).map(|it| it.max_offset);
    wait_until("the learner has all", TIMEOUT, || {
        end(&learner) == end(&cluster.brokers[0]) && queries::knows_topic(&learner.address, "orders")
    });
    lose_master(&mut cluster);
    learner.stop();
    learner.extend_program("asyncLearner=false");
    learner.start();
    cluster.brokers.push(learner);
    assert_eq!(cluster.wait_master(), 1);
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

#[test]
fn the_last_member_does_not_lead_with_an_empty_store_while_only_a_learner_has_the_messages() {
    learner_keeps_the_messages(|cluster| {
        assert!(cluster.brokers[0].stop().success());

        lose_all_but_the_id(&cluster.brokers[0]);
        cluster.brokers[0].launch();
        wait_explained(cluster, "restart it with `asyncLearner=false`");
        assert!(!holds_within(3 * SECOND, || cluster.master().is_some()), "the controllers compare logs after 1 s");
    });
}

#[test]
fn new_controllers_elect_no_empty_replica_while_a_learner_has_the_messages() {
    learner_keeps_the_messages(|cluster| {
        for it in [&mut cluster.controllers[0], &mut cluster.brokers[0]] {
            it.kill();
            std::fs::remove_dir_all(it.store()).expect("the store");
        }
        cluster.controllers[0].start();
        wait_explained(cluster, "restart it with `asyncLearner=false`");
        cluster.brokers[0].start();
        cluster.brokers[0].process().wait_for_output("this replica's id", TIMEOUT);
        assert!(!holds_within(7 * SECOND, || cluster.master().is_some()), "the empty replica leads");
    });
}

/// Only the checkpoint tells how long the log was.
#[test]
fn a_member_without_its_checkpoint_and_its_newest_log_file_does_not_lead() {
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(spec.broker_key("mappedFileSizeCommitLog=65536"));
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    wait_until("the log has several files", TIMEOUT, || {
        load.wait_progress(20);
        logs::files(&cluster.brokers[0].commit_log()).len() > 2
    });
    let history = load.stop();
    cluster.wait_whole();
    // Without controllers both replicas stay in the SyncStateSet.
    cluster.controllers.iter_mut().chain(&mut cluster.brokers).for_each(Node::kill);

    let files = logs::files(&cluster.brokers[0].commit_log()).into_iter().skip(1).map(|it| it.1);
    for lost in files.chain([cluster.brokers[0].store().join("checkpoint")]) {
        std::fs::remove_file(lost).expect("a file of the store");
    }
    cluster.controllers.iter_mut().for_each(Node::launch);
    cluster.brokers[0].launch();
    wait_explained(&cluster, "is alive, not in the SyncStateSet");
    cluster.brokers[1].start();
    assert_eq!(cluster.wait_master(), 1);
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

/// Three replicas with several files. The second one is stopped.
fn with_several_files() -> (Cluster, Arc<History>) {
    let spec = ClusterSpec { controllers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec.broker_key("mappedFileSizeCommitLog=65536"));
    cluster.start_in_order();
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    let files = |cluster: &Cluster| logs::files(&cluster.brokers[1].commit_log());
    wait_until("the log has several files", TIMEOUT, || files(&cluster).len() > 2);
    let history = load.stop();
    cluster.wait_equal_logs();
    assert!(cluster.brokers[1].stop().success());
    cluster.wait_whole();
    (cluster, history)
}

fn delete_first_file(broker: &Node) {
    std::fs::remove_file(broker.commit_log().join("0".repeat(20))).expect("the first file");
}

#[test]
fn a_slave_whose_oldest_file_was_deleted_copies_anew_before_it_joins() {
    let (mut cluster, history) = with_several_files();
    delete_first_file(&cluster.brokers[1]);
    cluster.brokers[1].start();
    cluster.wait_whole();
    assert_eq!(logs::files(&cluster.brokers[1].commit_log())[0].0, 0);
    cluster.switch_to(1);
    history.check(cluster.nameserver());
}

#[test]
fn a_last_member_whose_oldest_file_was_deleted_does_not_lead() {
    let (mut cluster, history) = with_several_files();
    assert!(cluster.brokers[2].stop().success());
    assert!(cluster.brokers[0].stop().success());
    delete_first_file(&cluster.brokers[0]);
    cluster.brokers.iter_mut().for_each(Node::start);
    cluster.wait_whole();
    assert_eq!(logs::files(&cluster.brokers[0].commit_log())[0].0, 0);
    history.check(cluster.nameserver());
}

#[test]
fn a_replica_without_the_oldest_files_is_elected_last() {
    let (mut cluster, history) = with_several_files();
    delete_first_file(&cluster.brokers[1]);
    cluster.brokers[1].set_keys(&["syncFromLastFile=true"]);
    cluster.brokers[1].start();
    cluster.wait_whole();
    let plan = cluster.mqadmin_says(&["switchover", "-b", BROKER_SET, "-i", "2", "--dry-run"]);
    assert!(plan.contains("risk: the successor lacks the oldest log files"), "{plan}");
    cluster.brokers[0].kill();
    wait_explained(&cluster, "it lacks the oldest log files");
    cluster.wait_whole();
    history.check(cluster.nameserver());
}

#[test]
fn a_replica_whose_offsets_have_changed_on_disk_does_not_let_a_group_skip() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(100);
    load.stop();
    let master = &cluster.brokers[cluster.wait_master()].address;
    assert_eq!(queries::commit_offset(master, "billing", "orders", 0, 10).expect("an answer").code, queries::OK);
    let last = stop_all(&mut cluster);
    let file = cluster.brokers[last].store().join("config/consumerOffset.json");
    let intact = std::fs::read_to_string(&file).expect("the offsets");
    assert!(intact.contains(r#""0":10"#), "{intact}");
    std::fs::write(&file, intact.replace(r#""0":10"#, r#""0":90"#)).expect("the file is ours");
    cluster.brokers[last].start();
    cluster.brokers[1 - last].start();
    cluster.wait_whole();
    let master = &cluster.brokers[cluster.wait_master()].address;
    assert_eq!(queries::committed_offset(master, "billing", "orders", 0), Some(10));
}
