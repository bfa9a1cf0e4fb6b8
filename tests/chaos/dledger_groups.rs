//! A DLedger group with the files of `conf/dledger`: three brokers, and no controllers to start.

use super::archive::site::{restore, wait_archived};
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, FIXED_HEARTBEATS, Node, free_broker_port, free_port};
use baton_tests::interposed::Disk;
use baton_tests::process::binary;
use baton_tests::queries::{self, OK, Replicas};
use baton_tests::recovery::Rest;
use baton_tests::{
    Cluster, ClusterSpec, History, Load, SECOND, TIMEOUT, holds_within, http, wait_for, wait_until, wire,
};
use proto::remoting::Frame;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const FILES: [&str; 3] = [
    include_str!("../../conf/dledger/broker-n0.conf"),
    include_str!("../../conf/dledger/broker-n1.conf"),
    include_str!("../../conf/dledger/broker-n2.conf"),
];

struct Group {
    cluster: Cluster,
    /// The addresses of the controllers in the brokers.
    controllers: Vec<String>,
}

impl Group {
    fn start() -> Group {
        let mut group = Group::prepare();
        group.launch();
        group
    }

    fn launch(&mut self) {
        self.cluster.brokers.iter_mut().for_each(Node::launch);
        self.cluster.brokers.iter_mut().for_each(Node::wait_booted);
    }

    /// Starts only the nameserver.
    fn prepare() -> Group {
        let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
        cluster.nameservers[0].start();
        let controllers: Vec<_> = FILES.iter().map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let peers: Vec<_> = controllers.iter().enumerate().map(|(i, it)| format!("n{i}-{it}")).collect();
        for (i, file) in FILES.iter().enumerate() {
            let (name, port) = (format!("broker-n{i}"), free_broker_port());
            let own = [
                // The producers of these tests send to it.
                ("brokerName", BROKER_SET.to_owned()),
                ("listenPort", port.to_string()),
                ("haListenPort", free_port().to_string()),
                ("namesrvAddr", cluster.nameserver().to_owned()),
                ("storePathRootDir", cluster.folder().join(&name).join("store").display().to_string()),
                ("dLegerPeers", peers.join(";")),
            ];
            let local = "bindAddress=127.0.0.1\nbrokerIP1=127.0.0.1\nmappedFileSizeCommitLog=16777216\n";
            let config = with_values(file, &own) + local + FIXED_HEARTBEATS + "\n";
            let address = format!("127.0.0.1:{port}");
            cluster.brokers.push(Node::new(cluster.folder(), &name, "mqbroker", &address, &config));
        }
        Group { cluster, controllers }
    }

    fn leader(&self) -> Option<String> {
        self.controllers.iter().find_map(|it| queries::leader_according_to(it))
    }

    fn replicas(&self) -> Option<Replicas> {
        queries::replicas(&self.leader()?, BROKER_SET)
    }

    /// Returns the controllers as their leader lists them, one a line.
    fn members(&self) -> Option<String> {
        let list = Frame::request(31020).with_ext("action", "list");
        let answer = wire::call(&self.leader()?, list, TIMEOUT).ok().filter(|it| it.code == OK)?;
        Some(String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// Creates a topic on the master, and returns producers that send to it.
    fn load(&self, master: &str) -> Load {
        wait_until("the master creates a topic", TIMEOUT, || {
            queries::create_topic(master, "orders", 2).is_ok_and(|it| it.code == OK)
        });
        let load = Load::start(self.cluster.nameserver(), "orders", 2);
        load.wait_progress(50);
        load
    }

    /// Waits until a master has all three brokers in its SyncStateSet.
    #[track_caller]
    fn wait_whole(&self) -> Replicas {
        wait_for("all brokers are in sync", TIMEOUT, || self.replicas().filter(|it| it.in_sync.len() == FILES.len()))
    }

    fn broker_at(&self, address: &str) -> usize {
        self.cluster.broker_at(address).expect("a broker of the group")
    }
}

/// Returns the file with the values of these keys replaced.
fn with_values(file: &str, values: &[(&str, String)]) -> String {
    let replaced = |line: &str| {
        let own = values.iter().find(|it| line.split_once('=').is_some_and(|(key, _)| key == it.0));
        own.map_or_else(|| format!("{line}\n"), |(key, value)| format!("{key}={value}\n"))
    };
    file.lines().map(replaced).collect()
}

#[test]
fn a_dledger_group_replaces_its_killed_master_and_keeps_every_acknowledged_message() {
    let mut group = Group::start();
    let nameserver = group.cluster.nameserver().to_owned();
    let before = group.wait_whole();
    for (id, broker) in (1..).zip(&group.cluster.brokers) {
        assert_eq!(before.addresses.get(&id), Some(&broker.address), "the id of n0 is 1, as in RocketMQ");
    }
    let load = group.load(&before.master_address);

    let old = group.broker_at(&before.master_address);
    group.cluster.brokers[old].kill();
    let after = wait_for("another broker is master", TIMEOUT, || {
        group.replicas().filter(|it| it.master_epoch > before.master_epoch)
    });
    assert_ne!(after.master_id, before.master_id);
    load.wait_progress(50);

    group.cluster.brokers[old].start();
    let whole = group.wait_whole();
    assert_eq!((whole.master_id, whole.master_epoch), (after.master_id, after.master_epoch));
    let mut public = whole.addresses.clone();
    let master = public.remove(&whole.master_id).expect("the master has an address");
    public.insert(0, master.clone());
    wait_until("clients know the master as 0 and the others by their numbers", TIMEOUT, || {
        queries::route(&nameserver, "orders", BROKER_SET).as_ref() == Some(&public)
    });
    load.stop().check(&nameserver);
    every_slave_serves_what_the_master_has(&group, &master);

    // One broker of three is no majority, so it acknowledges nothing.
    let master = group.broker_at(&master);
    for slave in (0..FILES.len()).filter(|it| *it != master) {
        group.cluster.brokers[slave].kill();
    }
    let alone = wire::call(&group.cluster.brokers[master].address, queries::send_request("orders", 0, "x"), TIMEOUT);
    assert!(alone.as_ref().is_ok_and(|it| it.code != OK), "{alone:?}");
}

fn every_slave_serves_what_the_master_has(group: &Group, master: &str) {
    let bodies = |broker: &str| {
        queries::read_queue(broker, "orders", 0).map(|all| all.into_iter().map(|it| it.body).collect::<Vec<_>>())
    };
    for slave in group.cluster.brokers.iter().filter(|it| it.address != master) {
        wait_until("a slave serves the master's messages", TIMEOUT, || {
            bodies(master).is_some_and(|all| !all.is_empty() && bodies(&slave.address) == Some(all))
        });
    }
}

#[test]
fn a_master_that_has_lost_its_disk_comes_back_with_all_messages_and_without_an_operator() {
    let mut group = Group::start();
    let before = group.wait_whole();
    let load = group.load(&before.master_address);
    let lost = group.broker_at(&before.master_address);
    let broker = &mut group.cluster.brokers[lost];
    broker.kill();
    std::fs::remove_dir_all(broker.store()).expect("a killed broker's store");
    broker.start();
    let whole = wait_for("a new replica is in sync in the place of the old one", TIMEOUT, || {
        let is_whole = |it: &Replicas| it.in_sync.len() == FILES.len() && it.addresses.len() == FILES.len();
        group.replicas().filter(|it| is_whole(it) && !it.addresses.contains_key(&before.master_id))
    });
    assert_ne!(whole.master_address, before.master_address);
    wait_until("its controller votes under a new Raft id", TIMEOUT, || {
        let is_so = |it: &str| it.lines().count() == FILES.len() && it.contains("raft id 4") && !it.contains("learner");
        group.members().is_some_and(|it| is_so(&it))
    });
    load.wait_progress(50);

    // Messages and votes now depend on the broker that was lost.
    let master = group.broker_at(&whole.master_address);
    group.cluster.brokers[master].kill();
    wait_for("another broker is master", TIMEOUT, || {
        group.replicas().filter(|it| it.master_epoch > whole.master_epoch && it.master_address != whole.master_address)
    });
    load.wait_progress(50);
    load.stop().check(group.cluster.nameserver());
}

/// The steps of docs/RECOVERY.md for a group that has lost two of its three disks.
#[test]
fn the_broker_that_is_left_begins_a_new_group_and_the_others_join_it() {
    let mut group = Group::start();
    let before = group.wait_whole();
    let acknowledged = group.load(&before.master_address).stop();
    let left = group.broker_at(&before.master_address);
    let own = group.controllers[left].clone();
    wait_until("the controller that will be left knows who is in sync", TIMEOUT, || {
        http::metric(&own, "baton_sync_state_set_size") == Some(3.0)
    });
    group.cluster.brokers.iter_mut().for_each(Node::kill);
    // As after a power failure. The broker then leaves the SyncStateSet, whose other members are lost.
    std::fs::write(group.cluster.brokers[left].store().join("hostBootId"), "another boot").expect("a store");
    let dir = group.cluster.brokers[left].store().join("controller").display().to_string();
    let said =
        says("mqcontroller", &["force-new-cluster", "--dir", &dir, "--confirm", "the other controllers are gone"]);
    assert!(said.contains(&format!("{} ({})", before.master_id, before.master_address)), "{said}");
    assert!(said.contains(&format!("n{left} is its only controller")) && said.contains("dLegerPeers"), "{said}");
    group.cluster.brokers[left].start();
    wait_until("it is master", TIMEOUT, || group.replicas().is_some_and(|it| it.master_epoch > 1_001));
    let said = says("mqadmin", &["explain", "-a", &own, "-b", BROKER_SET]);
    assert!(said.contains("the one with the newest log leads"), "{said}");
    assert_eq!(http::metric(&own, "baton_raft_voters"), Some(1.0));
    assert_eq!(http::metric(&own, "baton_raft_configured_controllers"), Some(3.0));

    for lost in (0..FILES.len()).filter(|it| *it != left) {
        let broker = &mut group.cluster.brokers[lost];
        std::fs::remove_dir_all(broker.store()).expect("a killed broker's store");
        let config = std::fs::read_to_string(broker.config()).expect("its file");
        std::fs::write(broker.config(), config + "controllerJoin=true\n").expect("its file");
        broker.launch();
        broker.process().wait_for_output("mqadmin addController", TIMEOUT);
        assert!(broker.stop().success(), "a broker that waits to join ends when it is told to");
        broker.launch();
        let (id, address) = (format!("n{lost}"), &group.controllers[lost]);
        says("mqadmin", &["addController", "-a", &group.controllers.join(";"), "--id", &id, "--address", address]);
        broker.wait_booted();
    }
    wait_until("two vote beside the leader", TIMEOUT, || {
        group.members().is_some_and(|it| it.matches("voter").count() == 2)
    });
    group.wait_whole();
    acknowledged.check(group.cluster.nameserver());
}

/// The steps of docs/DEPLOYMENT.md to grow a group.
#[test]
fn a_group_of_one_grows_to_three_and_survives_its_first_broker() {
    let mut group = Group::prepare();
    let first = &mut group.cluster.brokers[0];
    let whole_list = std::fs::read_to_string(first.config()).expect("its file");
    first.set_keys(&[&format!("dLegerPeers=n0-{}", group.controllers[0])]);
    first.start();
    let load = group.load(&group.cluster.brokers[0].address);
    for new in 1..FILES.len() {
        let broker = &mut group.cluster.brokers[new];
        broker.set_keys(&["controllerJoin=true"]);
        broker.launch();
        broker.process().wait_for_output("mqadmin addController", TIMEOUT);
        let (id, address) = (format!("n{new}"), &group.controllers[new]);
        says("mqadmin", &["addController", "-a", &group.controllers.join(";"), "--id", &id, "--address", address]);
        wait_until("it votes", TIMEOUT, || group.members().is_some_and(|it| it.matches("voter").count() == new));
    }
    group.wait_whole();
    let first = &mut group.cluster.brokers[0];
    first.kill();
    load.wait_progress(50);
    std::fs::write(first.config(), whole_list).expect("its file");
    first.start();
    group.wait_whole();
    load.stop().check(group.cluster.nameserver());
}

/// Runs a program that has to succeed, and returns its output.
#[track_caller]
fn says(program: &str, arguments: &[&str]) -> String {
    let output = std::process::Command::new(binary(program)).args(arguments).output().expect("it runs");
    assert!(output.status.success(), "{program} {arguments:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Lets a broker take messages as a master with a fixed role, and stops it.
fn store_without_group(broker: &mut Node, messages: usize) {
    let file = std::fs::read_to_string(broker.config()).expect("its file");
    let alone = with_values(&file, &[("enableDLegerCommitLog", "false".to_owned())]);
    std::fs::write(broker.config(), alone).expect("room for a file");
    broker.start();
    assert_eq!(queries::create_topic(&broker.address, "orders", 1).expect("an answer").code, OK);
    for _ in 0..messages {
        let send = queries::send_request("orders", 0, "order".to_owned());
        assert_eq!(wire::call(&broker.address, send, TIMEOUT).expect("an answer").code, OK);
    }
    assert!(broker.stop().success());
    std::fs::write(broker.config(), file).expect("room for a file");
}

#[test]
fn a_former_master_keeps_the_messages_that_the_first_master_of_its_group_lacks() {
    let mut group = Group::prepare();
    store_without_group(&mut group.cluster.brokers[0], 5);
    // The second broker has the beginning of the same log, as a slave that lags.
    let stores = [0, 1].map(|it| group.cluster.brokers[it].store());
    assert!(std::process::Command::new("cp").arg("-aT").args(stores).status().expect("cp runs").success());
    store_without_group(&mut group.cluster.brokers[0], 5);
    group.cluster.brokers[1..].iter_mut().for_each(Node::start);
    wait_until("the others have a master", TIMEOUT, || group.replicas().is_some_and(|it| it.in_sync.len() == 2));
    let brokers = &mut group.cluster.brokers;
    brokers[0].launch();
    brokers[0].process().wait_for_output("follow `Choose the log that stays`", TIMEOUT);
    // The broker does not wait for its own controller.
    wait_until("that folder exists", TIMEOUT, || brokers[0].store().join("controller").exists());

    group.cluster.keep_only_log_of(0, Rest::Stays);
    group.cluster.brokers.iter_mut().for_each(Node::start);
    let master = group.wait_whole().master_address;
    wait_until("the group serves all messages", TIMEOUT, || {
        queries::read_queue(&master, "orders", 0).is_some_and(|it| it.len() == 10)
    });
}

/// The other brokers have older logs, with epochs. Those would win against a log without any.
#[test]
fn the_log_of_the_last_master_leads_its_group_when_the_rest_of_its_store_is_lost() {
    let mut group = Group::start();
    let master = group.wait_whole().master_address;
    let (load, master) = (group.load(&master), group.broker_at(&master));
    let (behind, lost) = ((master + 1) % 3, (master + 2) % 3);
    group.cluster.brokers[behind].kill();
    load.wait_progress(50);
    let history = load.stop();
    group.cluster.brokers[lost].kill();

    group.cluster.keep_only_log_of(master, Rest::IsTakenFrom(behind));
    [master, behind, lost].into_iter().for_each(|it| group.cluster.brokers[it].start());
    let whole = group.wait_whole();
    assert_eq!(group.broker_at(&whole.master_address), master);
    wait_until("the nameserver names the master", TIMEOUT, || {
        queries::master_address(group.cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    history.check(group.cluster.nameserver());
}

/// Logs without controllers are what a move from RocketMQ's DLedger begins with.
#[test]
fn a_broker_that_is_behind_and_an_empty_one_wait_for_the_third() {
    let mut group = Group::start();
    let load = group.load(&group.wait_whole().master_address);
    load.wait_progress(20);
    group.cluster.brokers[0].kill();
    load.wait_progress(20);
    let history = load.stop();
    let brokers = &mut group.cluster.brokers;
    brokers[1..].iter_mut().for_each(Node::kill);
    for folder in [brokers[0].store().join("controller"), brokers[1].store(), brokers[2].store().join("controller")] {
        std::fs::remove_dir_all(folder).expect("a folder");
    }
    brokers[..2].iter_mut().for_each(Node::start);
    wait_until("both have promised the new epoch", TIMEOUT, || {
        brokers[..2].iter().all(|it| it.output().contains("role=Unassigned epoch=100"))
    });
    let has_master = || group.replicas().is_some_and(|it| !it.in_sync.is_empty());
    assert!(!holds_within(7 * SECOND, has_master), "other controllers elect after 5 s");
    group.cluster.brokers[2].start();
    group.wait_whole();
    history.check(group.cluster.nameserver());
}

/// The broker whose store is restored.
const RESTORED: usize = 1;

fn with_archive(folder: &Path) -> Group {
    let (place, cluster) =
        (format!("tieredStoreFilePath={}", folder.display()), format!("brokerClusterName={CLUSTER_NAME}"));
    let group = Group::prepare();
    let keys = [&place, &cluster, "tieredStorageLevel=NOT_IN_DISK", "tieredStoreGroupCommitTimeout=300"];
    group.cluster.brokers.iter().for_each(|broker| broker.set_keys(&keys));
    group
}

/// Returns what a group has acknowledged before it was lost, and where its log has ended.
fn fill_archive(folder: &Path) -> (Arc<History>, i64) {
    let mut lost = with_archive(folder);
    lost.launch();
    let master = lost.wait_whole().master_address;
    let history = lost.load(&master).stop();
    wait_archived(&lost.cluster);
    (history, queries::log_end(&master).expect("an answer"))
}

fn restored_from(folder: &Path) -> Group {
    let group = with_archive(folder);
    restore(&group.cluster.brokers[RESTORED], &[]).unwrap();
    group
}

/// Brokers that know the archive begin no new log, whatever the restored one does.
fn hide_archive_from_empty_brokers(group: &Group) {
    [0, 2].into_iter().for_each(|it| group.cluster.brokers[it].set_keys(&["tieredStorageLevel=DISABLE"]));
}

#[test]
fn a_lost_group_comes_back_from_its_archive() {
    comes_back_from_its_archive(|_| {});
}

#[test]
fn a_lost_group_comes_back_also_if_only_the_restored_broker_knows_the_archive() {
    comes_back_from_its_archive(hide_archive_from_empty_brokers);
}

fn comes_back_from_its_archive(prepare: fn(&Group)) {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (history, _) = fill_archive(folder.path());
    let mut group = restored_from(folder.path());
    prepare(&group);
    group.cluster.brokers[RESTORED].interpose();
    group.cluster.brokers[RESTORED].start();
    // So the empty brokers get their ids sooner.
    group.cluster.brokers[RESTORED].interposed().set_disk(Disk::Slow(Duration::from_millis(100)));
    [0, 2].into_iter().for_each(|it| group.cluster.brokers[it].launch());
    wait_until("the group has a master", TIMEOUT, || group.replicas().is_some_and(|it| !it.master_address.is_empty()));
    group.cluster.brokers[RESTORED].interposed().set_disk(Disk::Works);
    group.wait_whole();
    history.check(group.cluster.nameserver());
}

#[test]
fn a_restored_broker_keeps_its_log_if_the_others_have_begun_a_new_one() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (_, restored_end) = fill_archive(folder.path());
    let new_logs = ["empty", "longer", "empty, in a later epoch"];
    for (new_log, mut group) in new_logs.map(|new_log| (new_log, restored_from(folder.path()))) {
        hide_archive_from_empty_brokers(&group);
        [0, 2].into_iter().for_each(|it| group.cluster.brokers[it].launch());
        let two = wait_for("two brokers are in sync", TIMEOUT, || group.replicas().filter(|it| it.in_sync.len() == 2));
        if new_log == "longer" {
            let _load = group.load(&two.master_address);
            wait_until("the new log is longer", TIMEOUT, || queries::log_end(&two.master_address) > Some(restored_end));
        } else if new_log != "empty" {
            let master = group.broker_at(&two.master_address);
            group.cluster.brokers[master].stop();
            group.cluster.brokers[master].start();
            let is_later = |it: &Replicas| it.master_epoch > two.master_epoch && it.in_sync.len() == 2;
            let has_begun = |it: &Replicas| queries::knows_topic(&it.master_address, CLUSTER_NAME);
            wait_for("a master has a later epoch", TIMEOUT, || group.replicas().filter(is_later).filter(has_begun));
        }
        let restored = &mut group.cluster.brokers[RESTORED];
        restored.launch();
        restored.process().wait_for_output("has another log", TIMEOUT);
        assert!(!restored.store().join("truncated").exists(), "{new_log}");
    }
}
