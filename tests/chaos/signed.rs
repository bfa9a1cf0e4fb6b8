//! A cluster that requires signatures everywhere works as usual (docs/SECURITY.md). [`super::untrusted_peers`] tests
//! what other processes can do there.

use baton_tests::cluster::Node;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, wait_for};
use proto::remoting::Frame;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

const ON: &str = "controllerAclEnable=true";
const SECRET: [&str; 2] = ["controllerAccessKey=baton", "controllerSecretKey=12345678"];

/// Returns the lines that every process has in its file.
pub(super) fn keys() -> Vec<String> {
    [&[ON][..], &SECRET].concat().into_iter().map(str::to_owned).collect()
}

pub(super) fn with_the_secret() -> ClusterSpec {
    ClusterSpec { controller_keys: keys(), nameserver_keys: keys(), broker_keys: keys(), ..ClusterSpec::default() }
}

/// Writes the operator's keys for `mqadmin`.
pub(super) fn write_tools(home: &Path) {
    std::fs::create_dir_all(home.join("conf")).expect("folder");
    let text = "accessKey: baton\nsecretKey: \"12345678\"\n";
    std::fs::write(home.join("conf/tools.yml"), text).expect("tools.yml");
}

#[test]
fn with_signatures_mastership_moves_by_order_and_by_death_and_a_replica_joins() {
    let mut cluster = Cluster::start(with_the_secret());
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let before = cluster.wait_whole();
    let refused = cluster.mqadmin_at_home(cluster.folder(), &["switchover", "-b", "broker-a"]);
    assert!(!refused.status.success(), "an unsigned switchover");
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch);
    write_tools(cluster.folder());
    let done = cluster.mqadmin_at_home(cluster.folder(), &["switchover", "-b", "broker-a"]);
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let moved = cluster.wait_master_after(before.master_epoch);
    load.wait_progress(20);

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(moved.master_epoch);
    load.wait_progress(20);
    // A new replica with an empty disk replaces the old one, and copies everything.
    std::fs::remove_dir_all(cluster.brokers[master].store()).expect("its store");
    cluster.brokers[master].start();
    cluster.wait_whole();
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
}

/// The secret protects the nameservers' routes. It does not protect the topics of brokers without users.
#[test]
fn an_unsigned_delete_topic_says_that_the_brokers_have_done_it() {
    let cluster = Cluster::start(with_the_secret());
    cluster.create_topic("orders", 2);
    let run = cluster.mqadmin_by_nameserver(&["deleteTopic", "-t", "orders", "-c", baton_tests::cluster::CLUSTER_NAME]);
    let said = String::from_utf8_lossy(&run.stderr);
    assert_eq!(run.status.code(), Some(3), "{said}");
    let master = &cluster.brokers[cluster.wait_master()].address;
    assert!(said.contains(&format!("done on {master}")) && said.contains("code 16"), "{said}");
}

/// docs/SECURITY.md has operators create the users before the brokers check them. Tools tell every replica.
#[test]
fn users_are_changed_through_a_slave_before_they_are_checked() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..with_the_secret() });
    cluster.wait_whole();
    write_tools(cluster.folder());
    let slave = &cluster.brokers[1 - cluster.wait_master()].address;
    for line in ["createUser -u app -p secret", "createAcl -s User:app -r Topic:t -a Pub -d Allow", "deleteUser -u app"]
    {
        let mut mqadmin = std::process::Command::new(baton_tests::process::binary("mqadmin"));
        mqadmin.env("ROCKETMQ_HOME", cluster.folder()).arg("--sign-for-brokers").args(line.split(' '));
        let run = mqadmin.args(["-b", slave]).output().expect("it runs");
        assert!(run.status.success(), "{line}: {}", String::from_utf8_lossy(&run.stderr));
    }
}

/// Stops the process gracefully, and starts it with these additional lines. The last line with a key counts.
fn restart_with(node: &mut Node, lines: &[&str]) {
    let config = std::fs::read_to_string(node.config()).expect("configuration");
    std::fs::write(node.config(), format!("{config}{}\n", lines.join("\n"))).expect("configuration");
    assert!(node.stop().success());
    node.start();
}

/// The procedure in docs/SECURITY.md: first all processes sign, then all require signatures.
#[test]
fn the_secret_is_introduced_while_the_cluster_works() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);
    for lines in [&[SECRET[0], SECRET[1], "controllerAclEnable=false"][..], &[ON]] {
        for i in 0..cluster.controllers.len() {
            restart_with(&mut cluster.controllers[i], lines);
            let address = &cluster.controllers[i].address;
            wait_for("the controller hears a leader", TIMEOUT, || queries::leader_according_to(address));
            cluster.wait_whole();
        }
        for i in 0..cluster.brokers.len() {
            restart_with(&mut cluster.brokers[i], lines);
            cluster.wait_whole();
            load.wait_progress(10);
        }
    }
    restart_with(&mut cluster.nameservers[0], &[&[ON][..], &SECRET].concat());
    let route = || queries::master_address(cluster.nameserver(), "orders", "broker-a");
    wait_for("the brokers have registered again", TIMEOUT, route);
    let leader = &cluster.controllers[cluster.wait_leader()].address;
    let elect = Frame::request(1002).with_ext("brokerName", "broker-a").with_ext("designateElect", true);
    for (address, request) in [(&**leader, elect), (cluster.nameserver(), Frame::request(104))] {
        let answer = baton_tests::wire::call(address, request, TIMEOUT).expect("an answer");
        assert_eq!(answer.code, 16, "{answer:?}");
    }
    load.wait_progress(10);
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    load.stop().check(cluster.nameserver());
}
