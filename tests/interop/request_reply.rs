//! Java's request-reply: a producer sends a request and waits for the answer of whoever consumes it.

use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::process::Process;
use baton_tests::{Cluster, ClusterSpec};

fn start(java: &Java, cluster: &Cluster) -> Process {
    let mut application = java.start_told("RequestReply.java", &[&cluster.nameserver_list(), "questions"]);
    application.wait_for_output("READY", JAVA_TIMEOUT);
    application
}

/// Lets the application ask 20 times. Returns how many attempts it has needed for all its requests so far. The very
/// first one may get no reply, because the requester's heartbeat is still under way.
fn ask(application: &mut Process, answered: usize) -> usize {
    application.send_line("ask 20");
    let said = format!("ANSWERED {answered} in ");
    application.wait_for_output(&said, 2 * JAVA_TIMEOUT);
    let output = application.output();
    let attempts = output.split(&said).nth(1).and_then(|it| it.split(' ').next());
    attempts.and_then(|it| it.parse().ok()).expect("a number of attempts")
}

/// The requester learns of the new master with its next route, and is known there after its next heartbeat.
#[test]
fn java_requests_are_answered_before_and_after_the_master_dies() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("questions", 2);
    let before = cluster.wait_whole();
    let mut application = start(&java, &cluster);
    ask(&mut application, 20);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    ask(&mut application, 40);
}

/// The requester is still connected to the old master only. The new one gives it the replies through that slave.
#[test]
fn java_requests_are_answered_through_a_slave_after_a_planned_change() {
    let Some(java) = Java::find() else { return };
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("questions", 2);
    let mut application = start(&java, &cluster);
    let before = ask(&mut application, 20);
    let next = (cluster.wait_master() + 1) % cluster.brokers.len();
    cluster.switch_to(next);
    let after = ask(&mut application, 40);
    assert_eq!(after, before + 20, "each request is answered at once: {}", application.output());
}

#[test]
#[ignore = "the same with RocketMQ's servers, for comparison: make interop-long"]
fn rocketmqs_broker_answers_the_same_java_requests() {
    let Some(java) = Java::find() else { return };
    let cluster = crate::java_brokers::alone(&java, "questions");
    ask(&mut start(&java, &cluster), 20);
}
