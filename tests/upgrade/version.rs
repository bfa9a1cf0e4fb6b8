//! When the format version rises: by an operator's order, in a new cluster, and after the controllers have lost it.

use crate::rolling::raise;
use baton_tests::cluster::{Node, free_port};
use baton_tests::queries::OK;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_for, wait_until, wire};
use proto::code::{request, response};
use proto::release::{FormatVersion, NEWEST_FORMAT};
use proto::remoting::Frame;

fn frame(code: i32, fields: &[(&'static str, &str)]) -> Frame {
    fields.iter().fold(Frame::request(code), |frame, (key, value)| frame.with_ext(key, value))
}

fn ask_leader(cluster: &Cluster, question: &Frame) -> Frame {
    wait_for("the leader answers", TIMEOUT, || {
        let answer = wire::call(&cluster.controllers[cluster.wait_leader()].address, question.clone(), TIMEOUT).ok();
        answer.filter(|answer| answer.code != response::CONTROLLER_NOT_LEADER)
    })
}

fn version(cluster: &Cluster) -> FormatVersion {
    wait_for("the leader names the version", TIMEOUT, || {
        let said = String::from_utf8(cluster.mqadmin(&["getFormatVersion"]).stdout).ok()?;
        said.lines().next()?.strip_prefix("format version ")?.parse().ok()
    })
}

/// A cluster in which a broker of an earlier release was the first to apply for an id.
fn founded_by_an_earlier_release(spec: &ClusterSpec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    cluster.nameservers.iter_mut().chain(&mut cluster.controllers).for_each(Node::start);
    let fields = [
        ("clusterName", "c"),
        ("brokerName", "founder"),
        ("appliedBrokerId", "1"),
        ("registerCheckCode", "h:1;1"),
        ("promisedEpoch", "0"),
    ];
    assert_eq!(ask_leader(&cluster, &frame(request::CONTROLLER_APPLY_BROKER_ID, &fields)).code, OK);
    cluster.brokers.iter_mut().for_each(Node::start);
    cluster.wait_whole();
    cluster
}

fn wipe_controllers(cluster: &mut Cluster) {
    for controller in &mut cluster.controllers {
        controller.kill();
        std::fs::remove_dir_all(controller.store()).expect("removed");
    }
    cluster.controllers.iter_mut().for_each(Node::start);
    cluster.wait_whole();
}

/// Needs the topic `orders`.
pub fn check_that_a_commit_writes_no_journal(cluster: &Cluster) {
    let fields = [("consumerGroup", "TOOLS_CONSUMER"), ("topic", "orders"), ("queueId", "0"), ("commitOffset", "0")];
    let master = &cluster.brokers[cluster.wait_master()].address;
    let answer = wire::call(master, frame(request::UPDATE_CONSUMER_OFFSET, &fields), TIMEOUT).expect("an answer");
    assert_eq!(answer.code, OK, "{:?}", answer.remark);
    for broker in &cluster.brokers {
        for file in std::fs::read_dir(broker.store().join("config")).expect("its tables").flatten() {
            assert!(!file.file_name().to_string_lossy().starts_with("consumerOffset.json.journal"), "{file:?}");
        }
        assert_eq!(std::fs::read_to_string(broker.store().join("format")).expect("a mark"), "3\n");
    }
}

#[test]
fn a_new_cluster_has_the_newest_version_once_all_controllers_are_heard_and_after_they_lose_their_disks() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    let early = cluster.nameservers.iter_mut().chain(&mut cluster.controllers[..2]).chain(&mut cluster.brokers);
    early.for_each(Node::start);
    cluster.wait_whole();
    assert_eq!(version(&cluster), 2, "the third controller may be of an earlier release");
    cluster.controllers[2].start();
    wait_until("the version rises", TIMEOUT, || version(&cluster) == NEWEST_FORMAT);
    wait_until("the brokers know it", TIMEOUT, || {
        cluster.brokers.iter().all(|broker| broker.output().contains(&format!("format_version={NEWEST_FORMAT}")))
    });
    wipe_controllers(&mut cluster);
    wait_until("the version returns", TIMEOUT, || version(&cluster) == NEWEST_FORMAT);
}

#[test]
fn a_new_cluster_gets_the_newest_version_although_its_first_leader_restarts() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 1, ..ClusterSpec::default() });
    let early = cluster.nameservers.iter_mut().chain(&mut cluster.controllers[..2]).chain(&mut cluster.brokers);
    early.for_each(Node::start);
    cluster.wait_whole();
    cluster.controllers[..2].iter_mut().for_each(Node::kill);
    cluster.controllers[..2].iter_mut().for_each(Node::start);
    assert_eq!(version(&cluster), 2, "the third controller may be of an earlier release");
    cluster.controllers[2].start();
    wait_until("the version rises", TIMEOUT, || version(&cluster) == NEWEST_FORMAT);
}

#[test]
fn an_existing_cluster_keeps_its_version_although_its_controllers_lose_their_disks() {
    let mut cluster = founded_by_an_earlier_release(&ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    wipe_controllers(&mut cluster);
    assert_eq!(version(&cluster), 2);
    cluster.create_topic("orders", 1);
    check_that_a_commit_writes_no_journal(&cluster);
    let add_observer = format!("addController --observer -i n1 -s 127.0.0.1:{}", free_port());
    for line in ["switchover -b broker-a --freeze 1h", &add_observer] {
        let output = cluster.mqadmin(&Vec::from_iter(line.split(' ')));
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(said.contains("needs format version 3"), "{line}: {said}");
    }
}

#[test]
fn the_version_rises_when_all_are_heard_and_then_keeps_earlier_releases_out() {
    let mut cluster = founded_by_an_earlier_release(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    assert!(cluster.mqadmin_says(&["getFormatVersion"]).starts_with("format version 2\ncontroller n0 "));
    let slave = 1 - cluster.wait_master();
    cluster.brokers[slave].stop();
    cluster.wait_whole();
    let (is_raised, why) = raise(&cluster);
    assert!(!is_raised && why.contains(&format!("({}) is not heard", cluster.brokers[slave].address)), "{why}");
    cluster.brokers[slave].start();
    wait_until("the version is raised", TIMEOUT, || raise(&cluster).0);

    cluster.controllers.iter_mut().for_each(Node::kill);
    cluster.controllers.iter_mut().for_each(Node::start);
    let fields = [
        ("clusterName", "c"),
        ("brokerName", "broker-a"),
        ("brokerId", "9"),
        ("brokerAddress", "h:1"),
        ("bootId", "b"),
    ];
    let refusal = ask_leader(&cluster, &frame(request::CONTROLLER_REGISTER_BROKER, &fields));
    let why = refusal.remark.unwrap_or_default();
    let in_use = format!("format {NEWEST_FORMAT} is in use");
    assert!(refusal.code != OK && why.contains(&in_use) && why.contains("formats 1 to 2"), "{why}");
}
