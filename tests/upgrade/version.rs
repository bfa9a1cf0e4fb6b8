//! When the format version rises: by an operator's order, in a new cluster, and after the controllers have lost it.

use crate::Programs;
use crate::rolling::raise;
use baton_tests::cluster::Node;
use baton_tests::queries::OK;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_for, wait_until, wire};
use proto::code::{request, response};
use proto::release::{FormatVersion, LOWEST_VERSION, NEWEST_FORMAT, Release};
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

pub fn version(cluster: &Cluster) -> FormatVersion {
    let line = format!("mqadmin getFormatVersion -a {}", cluster.controller_list());
    wait_for("the leader names the version", TIMEOUT, || {
        let (_, said) = Programs::today().try_run(&line, Some(cluster.folder()));
        said.lines().find_map(|line| line.strip_prefix("format version "))?.parse().ok()
    })
}

/// Applies for an id as a broker that knows no newer format than this one.
fn apply_as_founder(cluster: &Cluster, format: FormatVersion) {
    let fields = [
        ("clusterName", "c"),
        ("brokerName", "founder"),
        ("appliedBrokerId", "1"),
        ("registerCheckCode", "h:1;1"),
        ("promisedEpoch", "0"),
    ];
    let request = Release::reported(1, format, "0.1.0").added_to(frame(request::CONTROLLER_APPLY_BROKER_ID, &fields));
    assert_eq!(ask_leader(cluster, &request).code, OK);
}

fn founded_by_an_earlier_release(spec: &ClusterSpec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    cluster.nameservers.iter_mut().chain(&mut cluster.controllers).for_each(Node::start);
    apply_as_founder(&cluster, LOWEST_VERSION);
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

#[test]
fn a_new_cluster_has_the_newest_version_with_two_of_three_controllers_and_after_they_lose_their_disks() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    let early = cluster.nameservers.iter_mut().chain(&mut cluster.controllers[..2]).chain(&mut cluster.brokers);
    early.for_each(Node::start);
    cluster.wait_whole();
    assert_eq!(version(&cluster), NEWEST_FORMAT);
    cluster.controllers[2].start();
    wait_until("the brokers know it", TIMEOUT, || {
        cluster.brokers.iter().all(|broker| broker.output().contains(&format!("format_version={NEWEST_FORMAT}")))
    });
    wipe_controllers(&mut cluster);
    wait_until("the version returns", TIMEOUT, || version(&cluster) == NEWEST_FORMAT);
}

#[test]
fn an_existing_cluster_keeps_its_version_although_its_controllers_lose_their_disks() {
    let mut cluster = founded_by_an_earlier_release(&ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    wipe_controllers(&mut cluster);
    assert_eq!(version(&cluster), LOWEST_VERSION);
}

#[test]
fn stores_that_come_to_new_controllers_get_the_newest_version() {
    let mut cluster = founded_by_an_earlier_release(&ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.brokers.iter_mut().for_each(Node::kill);
    cluster.controllers[0].kill();
    std::fs::remove_dir_all(cluster.controllers[0].store()).expect("removed");
    cluster.controllers.iter_mut().chain(&mut cluster.brokers).for_each(Node::start);
    cluster.wait_whole();
    assert_eq!(version(&cluster), NEWEST_FORMAT);
}

#[test]
fn the_version_rises_when_all_are_heard_and_then_keeps_earlier_releases_out() {
    let mut cluster = founded_by_an_earlier_release(&ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    assert!(cluster.mqadmin_says(&["getFormatVersion"]).starts_with("format version 5\ncontroller n0 "));
    let doctor_says_so = |cluster: &Cluster| cluster.mqadmin_line("doctor").is_err_and(|it| it.contains("raiseFormat"));
    wait_until("doctor names the version", TIMEOUT, || doctor_says_so(&cluster));
    let slave = 1 - cluster.wait_master();
    cluster.brokers[slave].stop();
    cluster.wait_whole();
    let (is_raised, why) = raise(&cluster);
    assert!(!is_raised && why.contains(&format!("({}) is not heard", cluster.brokers[slave].address)), "{why}");
    cluster.brokers[slave].start();
    wait_until("the version is raised", TIMEOUT, || raise(&cluster).0);
    wait_until("doctor is content", TIMEOUT, || !doctor_says_so(&cluster));

    cluster.controllers.iter_mut().for_each(Node::kill);
    cluster.controllers.iter_mut().for_each(Node::start);
    let fields = [
        ("clusterName", "c"),
        ("brokerName", "broker-a"),
        ("brokerId", "9"),
        ("brokerAddress", "h:1"),
        ("bootId", "b"),
    ];
    let earlier = Release::reported(1, LOWEST_VERSION, "0.1.0");
    let refusal = ask_leader(&cluster, &earlier.added_to(frame(request::CONTROLLER_REGISTER_BROKER, &fields)));
    let why = refusal.remark.unwrap_or_default();
    let in_use = format!("format {NEWEST_FORMAT} is in use");
    assert!(refusal.code != OK && why.contains(&in_use) && why.contains("formats 1 to 5"), "{why}");
}
