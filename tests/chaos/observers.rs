//! An observer follows the log and answers questions, but counts for no majority.

use baton_tests::cluster::{Node, free_port};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, process, wait_until, wire};
use proto::code::{request, response};
use proto::remoting::Frame;

/// Repeats a command until it prints `wanted`, as its result or as its refusal.
#[track_caller]
pub fn until_told(controllers: &str, line: &str, wanted: &str) {
    wait_until(&format!("`{line}` says `{wanted}`"), TIMEOUT, || {
        let mut mqadmin = std::process::Command::new(process::binary("mqadmin"));
        let run = mqadmin.args(line.split(' ')).args(["-a", controllers]).output().expect("mqadmin runs");
        String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).contains(wanted)
    });
}

fn newcomer(cluster: &Cluster) -> Node {
    let (founder, address) = (&cluster.controllers[0], format!("127.0.0.1:{}", free_port()));
    let config = std::fs::read_to_string(founder.config()).expect("its file");
    let node = Node::new(cluster.folder(), "observer", "mqcontroller", &address, &config);
    node.set_keys(&[
        "controllerJoin=true",
        "controllerDLegerSelfId=n1",
        &format!("controllerDLegerPeers=n0-{};n1-{address}", founder.address),
        &format!("controllerStorePath={}", node.store().display()),
    ]);
    node
}

/// The group has one voter, which would lose its majority with a second one.
#[test]
fn an_observer_answers_questions_and_its_loss_changes_no_quorum() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    let mut node = newcomer(&cluster);
    let (leader, observer) = (&cluster.controller_list(), &node.address.clone());
    let add = format!("addController --observer -i n1 -s {observer}");
    until_told(leader, &add, "is a member already");
    until_told(leader, "listControllers", "\tobserver\t");
    until_told(leader, "promoteController -i n1", "is not heard");
    node.start();
    until_told(observer, "getControllerMetaData", "#ControllerLeaderId\tn0");
    until_told(observer, "history -b broker-a --stale", "an observer has answered");
    for code in [request::CONTROLLER_GET_REPLICA_INFO, request::CONTROLLER_GET_SYNC_STATE_DATA] {
        let answer = wire::call(observer, Frame::request(code).with_ext("brokerName", "broker-a"), TIMEOUT);
        assert_eq!(answer.expect("an answer").code, response::CONTROLLER_NOT_LEADER, "a broker's request {code}");
    }
    until_told(leader, "transferLeadership -i n1", "is an observer");
    let findings = cluster.mqadmin_by_nameserver(&["doctor"]);
    assert!(String::from_utf8_lossy(&findings.stdout).contains("a group of 1 "), "{findings:?}");

    node.kill();
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.brokers[master].kill();
    let master = format!("#MasterBrokerId\t{}", cluster.wait_master_after(before.master_epoch).master_id);
    wait_until("it is missed", TIMEOUT, || http::metric(leader, "baton_raft_observers_silent") == Some(1.0));
    assert_eq!(http::metric(leader, "baton_raft_follower_heard"), None, "the alert is about voters");

    std::fs::remove_dir_all(node.store()).expect("removes");
    node.start();
    until_told(observer, "getSyncStateSet -b broker-a --stale", &master);
    wait_until("its old id goes", TIMEOUT, || !cluster.mqadmin_says(&["listControllers"]).contains("raft id 2"));
    until_told(leader, "listControllers", "observer\traft id 3");
    until_told(leader, "promoteController -i n1", "voter\traft id 3");
    wait_until("it is demoted", TIMEOUT, || {
        cluster.mqadmin(&["transferLeadership", "-i", "n0"]);
        cluster.mqadmin(&["demoteController", "-i", "n1"]).status.success()
    });
    until_told(observer, "history -b broker-a --stale", "an observer has answered");

    cluster.controllers[0].pause();
    until_told(observer, "getControllerMetaData", "#ControllerLeaderId\tnull");
    wait_until("its state ages", TIMEOUT, || http::metric(observer, "baton_raft_staleness_seconds") > Some(1.0));
    until_told(observer, "getSyncStateSet -b broker-a --stale", &master);
    cluster.controllers[0].resume();
}
