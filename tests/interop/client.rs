//! Java applications that run through a failover.

use baton_tests::java::Java;
use baton_tests::{Cluster, ClusterSpec, queries, wait_until};
use std::time::Duration;

/// A Java client updates its route every 30 s. With default settings its gap may be as long.
const JAVA_TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn a_java_client_creates_sends_pulls_and_lists_through_a_failover() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec::default());
    let before = cluster.wait_whole();
    let mut application = java.start("Failover.java", &[&cluster.nameserver_list(), "orders", "200", "400"]);
    application.wait_for_output("READY 200", JAVA_TIMEOUT);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    cluster.brokers[master].start();
    application.wait_for_output("SENT 600", JAVA_TIMEOUT);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    let output = application.output();
    assert!(status.success(), "{status}:\n{output}");
    for line in
        ["PULLED everything: lite pull consumer", "PULLED everything: pull consumer", "LISTED 3 replicas", "DONE"]
    {
        assert!(output.contains(line), "want `{line}`:\n{output}");
    }
    println!("{output}");
}

/// Most applications use these: group membership, queue assignment, long polling and committed offsets.
#[test]
fn a_java_push_consumer_goes_on_after_a_failover() {
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec::default().broker_key("autoCreateTopicEnable=true");
    let mut cluster = Cluster::start(spec);
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let mut application = java.start("PushConsumer.java", &[&cluster.nameserver_list(), "orders", "400"]);
    application.wait_for_output("LISTENING", JAVA_TIMEOUT);
    send(&cluster, 0..200);
    application.wait_for_output("GOT 200", JAVA_TIMEOUT);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    send(&cluster, 200..400);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    assert!(status.success(), "{status}:\n{}", application.output());
}

/// Sends one message after the other to the master, and repeats each until it is acknowledged.
fn send(cluster: &Cluster, numbers: std::ops::Range<i32>) {
    for number in numbers {
        wait_until("a message is acknowledged", JAVA_TIMEOUT, || {
            let Some(master) = cluster.master() else { return false };
            let request = queries::send_request("orders", number % 2, format!("message {number}"));
            let answer = baton_tests::wire::call(&cluster.brokers[master].address, request, Duration::from_secs(5));
            answer.is_ok_and(|it| it.code == queries::OK)
        });
    }
}
