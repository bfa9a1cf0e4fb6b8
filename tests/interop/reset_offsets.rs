//! Java consumers whose group an operator moves: while they run, while they are stopped, and while the master dies.

use crate::admin_tool::{Tools, sorted};
use baton_tests::java::{JAVA_TIMEOUT, Java, text};
use baton_tests::process::Process;
use baton_tests::{Cluster, TIMEOUT, queries, wait_until, wire};

const COUNT: usize = 20;
const TO_THE_BEGINNING: &str = "resetOffsetByTime -g moved -t orders -s 0";

fn start(java: &Java, cluster: &Cluster) -> Process {
    let arguments = [cluster.nameserver(), "orders", &COUNT.to_string()];
    let mut consumer = java.start_told("ResetOffsets.java", &arguments);
    consumer.wait_for_output("LISTENING", JAVA_TIMEOUT);
    consumer
}

pub fn send(broker: &str, queue: i32, body: &str) {
    wait_until("a message is acknowledged", JAVA_TIMEOUT, || {
        let request = queries::send_request("orders", queue, body.to_owned());
        wire::call(broker, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    });
}

fn send_all(broker: &str) {
    (0..COUNT).for_each(|number| send(broker, number as i32 % 2, &number.to_string()));
}

#[test]
fn java_consumers_follow_a_reset_whether_they_run_or_not_and_when_the_master_dies() {
    let (Some(java), Some(application)) = (Java::find(), Java::find()) else { return };
    let mut tools = Tools::start(java);
    tools.ours("updateTopic -c test-cluster -t orders -r 2 -w 2");
    let before = tools.cluster.wait_whole();
    send_all(&before.master_address);
    let mut consumer = start(&application, &tools.cluster);
    consumer.wait_for_output("EACH 1", JAVA_TIMEOUT);
    let ours = tools.ours(TO_THE_BEGINNING);
    consumer.wait_for_output("EACH 2", JAVA_TIMEOUT);
    assert_eq!(sorted(&ours), sorted(&tools.java(TO_THE_BEGINNING)));
    consumer.wait_for_output("EACH 3", JAVA_TIMEOUT);

    tools.ours(TO_THE_BEGINNING);
    let master = tools.cluster.wait_master();
    tools.cluster.brokers[master].kill();
    let after = tools.cluster.wait_master_after(before.master_epoch);
    consumer.wait_for_output("EACH 4", JAVA_TIMEOUT);
    consumer.kill();

    tools.ours(TO_THE_BEGINNING);
    let mut consumer = start(&application, &tools.cluster);
    consumer.wait_for_output("EACH 1", JAVA_TIMEOUT);
    consumer.kill();

    send(&after.master_address, 0, "skipped");
    tools.ours("skipAccumulatedMessage -g moved -t orders");
    send(&after.master_address, 0, "wanted");
    let mut consumer = start(&application, &tools.cluster);
    consumer.wait_for_output("OTHER wanted", JAVA_TIMEOUT);
    assert!(!consumer.output().contains("OTHER skipped"), "{}", consumer.output());
}

#[test]
#[ignore = "the same with RocketMQ's servers, for comparison: make interop-long"]
fn rocketmqs_broker_moves_the_same_consumers() {
    let Some(java) = Java::find() else { return };
    let cluster = crate::java_brokers::alone(&java, "orders");
    send_all(&cluster.brokers[0].address);
    let mut consumer = start(&java, &cluster);
    consumer.wait_for_output("EACH 1", JAVA_TIMEOUT);
    let reset = cluster.mqadmin_by_nameserver(&TO_THE_BEGINNING.split(' ').collect::<Vec<_>>());
    assert!(reset.status.success(), "{}", text(&reset));
    consumer.wait_for_output("EACH 2", JAVA_TIMEOUT);
}
