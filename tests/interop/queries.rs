//! Java programs find messages by their keys and ids, also after a failover, without the index files, and in an index
//! that the other broker has written.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::{Process, binary};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};
use proto::code::request;
use proto::header::QueryMessageRequest;
use std::process::Command;

fn ask(application: &mut Process, command: &str, answer: &str) {
    application.send_line(command);
    application.wait_for_output(answer, 2 * JAVA_TIMEOUT);
}

fn start(java: &Java, cluster: &Cluster) -> Process {
    let mut application = java.start_told("FindMessages.java", &[&cluster.nameserver_list(), "orders"]);
    application.wait_for_output("READY", JAVA_TIMEOUT);
    application
}

/// Whether this broker, whatever its role is, has a message's key in its index files.
fn has_indexed(broker: &Node, key: &str) -> bool {
    let header = QueryMessageRequest {
        topic: "orders".into(),
        key: key.into(),
        max_num: 1,
        begin_timestamp: 0,
        end_timestamp: i64::MAX,
        unique_key_query: None,
    };
    let request = proto::remoting::Frame::request(request::QUERY_MESSAGE).with_header(&header);
    wire::call(&broker.address, request, TIMEOUT).is_ok_and(|it| queries::is_from_index_files(&it))
}

#[test]
fn a_java_client_finds_its_messages_after_a_failover_and_without_the_index_files() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let mut application = start(&java, &cluster);
    ask(&mut application, "send 20", "SENT 20");
    ask(&mut application, "place", "PLACED 20");
    ask(&mut application, "find", "FOUND 20 in search 1");
    for broker in &cluster.brokers {
        wait_until("each replica has an index of its own", TIMEOUT, || has_indexed(broker, "order-19"));
    }

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    ask(&mut application, "send 20", "SENT 40");
    ask(&mut application, "find", "FOUND 40 in search 2");
    cluster.brokers[master].start();
    wait_until("the old master has the new messages", TIMEOUT, || has_indexed(&cluster.brokers[master], "order-39"));

    for broker in &mut cluster.brokers {
        broker.stop();
        std::fs::remove_dir_all(broker.store().join("index")).expect("the broker has an index");
    }
    cluster.brokers.iter_mut().for_each(|it| it.launch());
    cluster.wait_whole();
    ask(&mut application, "find", "FOUND 40 in search 3");
    for broker in &cluster.brokers {
        wait_until("each replica has built its index again", TIMEOUT, || has_indexed(broker, "order-0"));
    }
}

#[test]
fn each_broker_finds_messages_in_the_index_of_the_other() {
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key)));
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&cluster.brokers[0].address, "orders", 2).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes it", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    let mut application = start(&java, &cluster);
    for turn in 1..=4 {
        ask(&mut application, "send 20", &format!("SENT {}", 20 * turn));
        ask(&mut application, "find", &format!("FOUND {} in search {turn}", 20 * turn));
        let broker = &mut cluster.brokers[0];
        broker.stop();
        if turn % 2 == 1 {
            java.takes_over(broker);
        } else {
            broker.run_with(|| Command::new(binary("mqbroker")));
        }
        broker.start();
    }
    ask(&mut application, "find", "FOUND 80 in search 5");
}
