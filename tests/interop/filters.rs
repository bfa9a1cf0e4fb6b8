//! Java consumers that choose messages by SQL92 expressions.

use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::{Cluster, ClusterSpec};
use std::path::Path;

/// The push consumer has its expression in its heartbeats, so the new master has to know it before the next pull.
#[test]
fn java_consumers_get_what_matches_their_expression_before_and_after_a_failover() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key("enablePropertyFilter=true"));
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let mut application = java.start_told("SqlFilters.java", &[&cluster.nameserver_list(), "orders", "200"]);
    application.wait_for_output("HALF", JAVA_TIMEOUT);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    cluster.brokers[master].start();
    application.send_line("go on");
    application.wait_for_output("PUSHED", JAVA_TIMEOUT);
    application.wait_for_output("PULLED", JAVA_TIMEOUT);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    assert!(status.success(), "{status}:\n{}", application.output());
}

/// RocketMQ's default, too. The consumer does not start, and its error says which key allows the expression.
#[test]
fn a_java_consumer_is_told_which_key_allows_its_expression() {
    let Some(java) = Java::find() else { return };
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 2);
    let mut application = java.start_told("SqlFilters.java", &[&cluster.nameserver_list(), "orders", "1"]);
    application.wait_for_output("REFUSED", JAVA_TIMEOUT);
    application.wait_for_end(JAVA_TIMEOUT);
    assert!(application.output().contains("enablePropertyFilter=true"), "{}", application.output());
}

/// The unit tests of the broker's filters check the same table.
#[test]
fn rocketmqs_own_filters_agree_with_the_table_that_ours_are_tested_with() {
    let Some(java) = Java::find() else { return };
    let table = Path::new(env!("CARGO_MANIFEST_DIR")).join("../broker/groups/src/filter/rocketmq.txt");
    let mut program = java.start("SqlTable.java", &[&table.display().to_string()]);
    program.wait_for_end(JAVA_TIMEOUT);
    assert!(program.output().contains("AGREES"), "{}", program.output());
}
