//! Java clients that trace their messages (`enableMsgTrace`): the trace is stored and found.

use crate::admin_tool::{Tools, sorted};
use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::process::Process;
use baton_tests::{Cluster, ClusterSpec, SECOND, holds_within, wait_for, wait_until};

/// Sends a message, and returns its id when it is consumed.
fn traced(application: &mut Process, body: &str) -> String {
    let id = |application: &Process, at| {
        let output = application.output();
        output.lines().filter_map(|it| it.strip_prefix("TRACED ")).nth(at).map(str::to_owned)
    };
    let before = (0..).take_while(|at| id(application, *at).is_some()).count();
    application.send_line(body);
    let traced = baton_tests::ask_within(2 * JAVA_TIMEOUT, || id(application, before));
    traced.unwrap_or_else(|| panic!("the message is not sent and consumed:\n{}", application.output()))
}

/// Whether RocketMQ's and our tool print the same about a message: what its producer and its consumer did with it. A
/// trace may arrive between the two questions.
fn is_found(tools: &Tools, id: &str) -> bool {
    let command = format!("queryMsgTraceById -i {id}");
    let java = tools.java_says(&command);
    if !java.contains("traced-producer") || !java.contains("traced-consumer") {
        return false;
    }
    let ours = tools.ours_says(&command);
    println!("RocketMQ's tool:\n{java}ours:\n{ours}");
    sorted(&ours) == sorted(&java)
}

/// Sends messages until the trace of one is found, and returns its id. Java's client gives up a trace that it cannot
/// send within 5 s: on a busy machine, or before it knows the route.
fn wait_traced(tools: &Tools, application: &mut Process) -> String {
    wait_for("a message is traced", 2 * JAVA_TIMEOUT, || {
        let id = traced(application, "message");
        holds_within(10 * SECOND, || is_found(tools, &id)).then_some(id)
    })
}

#[test]
fn the_trace_of_java_clients_is_found_before_and_after_the_master_dies() {
    let (Some(java), Some(application)) = (Java::find(), Java::find()) else { return };
    let mut tools =
        Tools::start_all_of(Cluster::prepare(&ClusterSpec::one_controller().broker_key("traceTopicEnable=true")), java);
    tools.cluster.create_topic("orders", 2);
    let mut application = application.start_told("Trace.java", &[&tools.cluster.nameserver_list(), "orders"]);
    application.wait_for_output("READY", JAVA_TIMEOUT);
    let first = wait_traced(&tools, &mut application);

    let before = tools.cluster.wait_whole();
    let master = tools.cluster.wait_master();
    tools.cluster.brokers[master].kill();
    tools.cluster.wait_master_after(before.master_epoch);
    wait_until("the new master has the trace", JAVA_TIMEOUT, || is_found(&tools, &first));
    // The producer of the traces learns of the new master within 30 s.
    wait_traced(&tools, &mut application);
}

/// RocketMQ's default is `traceTopicEnable=false`. The first trace creates the topic, if topics may be created.
#[test]
fn java_clients_trace_their_messages_without_a_trace_topic_too() {
    let (Some(java), Some(application)) = (Java::find(), Java::find()) else { return };
    let alone = ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() };
    let tools = Tools::start_all_of(Cluster::prepare(&alone.broker_key("autoCreateTopicEnable=true")), java);
    tools.cluster.create_topic("orders", 2);
    let missing = tools.ours_refuses("queryMsgTraceById -i 7F");
    assert!(missing.contains("there is no trace topic"), "{missing}");
    let mut application = application.start_told("Trace.java", &[&tools.cluster.nameserver_list(), "orders"]);
    application.wait_for_output("READY", JAVA_TIMEOUT);
    wait_traced(&tools, &mut application);
}
