//! The steps of docs/UPGRADING.md on a cluster under load. `make upgrade` runs those that need a release's programs.

use crate::Programs;
use crate::version::version;
use baton_tests::cluster::Node;
use baton_tests::queries;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, http, wait_for, wait_until, wire};
use std::sync::atomic::Ordering::Relaxed;

const SECRET: [&str; 3] = ["controllerAclEnable=true", "controllerAccessKey=baton", "controllerSecretKey=12345678"];
const STRICT: &str = "controllerAclStrict=true";
const TRUSTING: &str = "trustedNetworks=0.0.0.0/0";

#[test]
#[ignore = "`make upgrade` runs this"]
fn a_rolling_upgrade_fails_no_send() {
    upgrade_under_load(&[]);
}

#[test]
#[ignore = "`make upgrade` runs this"]
fn a_rolling_upgrade_with_a_secret_fails_no_send() {
    upgrade_under_load(&SECRET);
}

#[test]
#[ignore = "`make upgrade` runs this"]
fn a_rolling_upgrade_of_a_strict_cluster_on_several_hosts_fails_no_send() {
    upgrade_under_load(&[&SECRET[..], &[STRICT, TRUSTING]].concat());
}

#[test]
#[ignore = "`make upgrade` runs this"]
fn a_topic_that_the_last_release_has_deleted_comes_back_on_both_sets() {
    let (released, today) = (Programs::released(), Programs::today());
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    let mut second = cluster.prepare_replica("broker-b", "broker-b", &[]);
    cluster.nodes_mut().chain([&mut second]).for_each(|it| released.install(it));
    cluster.start_in_order();
    second.start();
    cluster.create_topic("orders", 2);
    let (load, b) = (Load::with_our_client(cluster.nameserver(), "orders", 2), second.address.clone());
    let a = cluster.brokers[cluster.wait_master()].address.clone();
    for set in [&a, &b] {
        wait_until("the topic is created", TIMEOUT, || {
            queries::create_topic(set, "payments", 1).is_ok_and(|it| it.code == queries::OK)
        });
        let sent = wire::call(set, queries::send_request("payments", 0, "unread"), TIMEOUT).expect("an answer");
        assert_eq!(sent.code, queries::OK);
    }
    for set in [&a, &b] {
        assert_eq!(queries::delete_topic(set, "payments").expect("an answer").code, queries::OK);
    }

    roll_controllers(&mut cluster, &today, &load);
    roll_the_rest(&mut cluster, &today, &load);
    restart(&mut second, &today);
    wait_until("the version is raised", TIMEOUT, || raise(&cluster).0);
    let masters = [&cluster.brokers[cluster.wait_master()].address, &b];
    assert!(!masters.iter().any(|master| queries::knows_topic(master, "payments")));
    let undelete = format!("undeleteTopic -c {} -t payments", baton_tests::cluster::CLUSTER_NAME);
    wait_until(&undelete, TIMEOUT, || cluster.mqadmin_line(&undelete).is_ok());
    for master in masters {
        let bodies = || Some(Vec::from_iter(queries::read_queue(master, "payments", 0)?.into_iter().map(|it| it.body)));
        wait_until("the message is back", TIMEOUT, || bodies().is_some_and(|bodies| bodies == [b"unread"]));
    }
    load.wait_progress(20);
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    load.stop().check(cluster.nameserver());
}

fn upgrade_under_load(keys: &[&str]) {
    let (released, today) = (Programs::released(), Programs::today());
    let (is_strict, has_hosts) = (keys.contains(&STRICT), keys.contains(&TRUSTING));
    let keys: Vec<_> = keys.iter().map(|it| (*it).to_owned()).collect();
    let spec = ClusterSpec {
        controller_keys: keys.clone(),
        nameserver_keys: keys.clone(),
        broker_keys: keys,
        ..ClusterSpec::default()
    };
    let Some(spec) = (if has_hosts { spec.on_a_network() } else { Some(spec) }) else { return };
    let mut cluster = Cluster::prepare(&spec);
    let tools = format!("accessKey: baton\nsecretKey: \"12345678\"\ncontrollerAclStrict: {is_strict}\n");
    std::fs::create_dir(cluster.folder().join("conf")).expect("a folder");
    std::fs::write(cluster.folder().join("conf/tools.yml"), tools).expect("written");
    cluster.nodes_mut().for_each(|it| released.install(it));
    cluster.start_in_order();
    cluster.create_topic("orders", 2);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);

    roll_controllers(&mut cluster, &today, &load);
    let is_format_new = released.format() < today.format();
    if is_format_new {
        let (is_raised, why) = raise(&cluster);
        assert!(!is_raised && why.contains(&format!("formats 1 to {}", released.format())), "{why}");
    }
    roll_the_rest(&mut cluster, &today, &load);
    let kept = released.format();
    assert_eq!(version(&cluster), kept);
    roll_the_rest(&mut cluster, &released, &load);
    roll_controllers(&mut cluster, &released, &load);
    roll_the_rest(&mut cluster, &today, &load);
    roll_controllers(&mut cluster, &today, &load);
    assert_eq!(version(&cluster), kept);
    wait_until("the version is raised", TIMEOUT, || raise(&cluster).0);
    if is_format_new {
        check_that_the_release_stays_out(&mut cluster, &released, &today);
    }

    load.wait_progress(20);
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    load.stop().check(cluster.nameserver());
}

fn check_that_the_release_stays_out(cluster: &mut Cluster, released: &Programs, today: &Programs) {
    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].stop();
    released.install(&mut cluster.brokers[slave]);
    // Either its store refuses it, or the controllers do.
    cluster.brokers[slave].launch();
    cluster.brokers[slave].process().wait_for_output(&format!("format {} is in use", today.format()), TIMEOUT);
    cluster.brokers[slave].kill();
    today.install(&mut cluster.brokers[slave]);
    cluster.brokers[slave].start();
    cluster.wait_whole();
    let follower = (cluster.wait_leader() + 1) % 3;
    let follower = &mut cluster.controllers[follower];
    follower.stop();
    released.install(follower);
    follower.launch();
    assert!(!follower.process().wait_for_end(TIMEOUT).success());
    let refusal = format!("format {} is in use", today.format());
    assert!(follower.output().contains(&refusal), "{}", follower.output());
}

fn restart(node: &mut Node, programs: &Programs) {
    assert!(node.stop().success(), "{}", node.name);
    programs.install(node);
    node.start();
}

fn roll_controllers(cluster: &mut Cluster, programs: &Programs, load: &Load) {
    for i in 0..cluster.controllers.len() {
        restart(&mut cluster.controllers[i], programs);
        wait_until("the controller is ready", TIMEOUT, || {
            http::status(&cluster.controllers[i].address, "/health/ready") == 200
        });
        cluster.wait_whole();
        load.wait_progress(20);
    }
}

fn roll_the_rest(cluster: &mut Cluster, programs: &Programs, load: &Load) {
    restart(&mut cluster.nameservers[0], programs);
    wait_for("the brokers have registered", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", "broker-a")
    });
    for i in 0..cluster.brokers.len() {
        restart(&mut cluster.brokers[i], programs);
        cluster.wait_whole();
        load.wait_progress(20);
    }
}

pub fn raise(cluster: &Cluster) -> (bool, String) {
    Programs::today()
        .try_run(&format!("mqadmin raiseFormatVersion -a {}", cluster.controller_list()), Some(cluster.folder()))
}
