//! Who may do what through the proxy: users, policies by address, and administration.

use super::features::set_ports;
use crate::access_control::KEYS;
use crate::grpc::two_sets::TwoSets;
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::cpp::Cpp;
use baton_tests::go::Go;
use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::netns::{CLIENT, Network};
use baton_tests::proxy::Mqproxy;
use baton_tests::sdk::{Language, Library};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use client::{Message, Producer, ProducerOptions};

const NO_PERMISSION: i32 = 16;

/// Clients come from an address on a network, and the proxy reaches the brokers from loopback. Each of the two
/// addresses has a user that may come only from there.
#[test]
fn signatures_pass_and_policies_see_the_address_of_the_client() {
    let Some(network) = Network::of(&[]) else { return };
    let client_ip = network.ip(CLIENT);
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() };
    let spec = spec.controller_key("controllerAccessKey=inner").controller_key("controllerSecretKey=inner-secret");
    let sets = TwoSets::start_with(spec, &[&KEYS[..], &["trustedProxies=127.0.0.1/32"]].concat());
    let conf = sets.cluster.folder().join("conf");
    std::fs::create_dir_all(&conf).expect("a folder");
    std::fs::write(conf.join("tools.yml"), "accessKey: admin\nsecretKey: admin-secret\n").expect("a file");
    for (user, ip) in [("orders", client_ip), ("local", "127.0.0.1")] {
        sets.site.mqadmin(&format!("createUser -c {CLUSTER_NAME} -u {user} -p {user}-secret"));
        let policy = format!("-r Topic:orders,Group:orders-group -a Pub,Sub,Get -d Allow -i {ip}");
        sets.site.mqadmin(&format!("createAcl -c {CLUSTER_NAME} -s User:{user} {policy}"));
    }
    ["orders", "secrets"].iter().for_each(|topic| sets.site.create_topic_with(topic, ""));
    let proxy = Mqproxy::start_at(client_ip, &sets.cluster, &[&set_ports()]);

    assert_eq!(send_as("local", sets.cluster.nameserver()), Ok(()));
    assert_eq!(send_as("orders", &proxy.remoting), Ok(()));
    let refusal = send_as("local", &proxy.remoting).expect_err("the proxy lends its address to nobody");
    assert!(refusal.contains("User:local has no permission"), "{refusal}");

    if let Some(driver) = Library::Newest(Language::Go).driver() {
        let send_as = |user| {
            let secret = format!("{user}-secret");
            let producer = driver.client("producer", &proxy.grpc, "orders", &[("user", user), ("secret", &secret)])?;
            producer.call("send", &[("body", "by gRPC")])
        };
        send_as("orders").expect("the user comes from its address");
        send_as("local").expect_err("the proxy lends its address to nobody");
    }
    if let Some(cpp) = Cpp::find() {
        cpp.start_told(&proxy.remoting, "orders", "signed").wait_for_output("DONE", JAVA_TIMEOUT);
    }
    if let Some(go) = Go::find() {
        go.start_told(&proxy.remoting, "orders", "signed").wait_for_output("DONE", JAVA_TIMEOUT);
    }
    let Some(java) = Java::find() else { return };
    let arguments = [&*proxy.remoting, "orders", "secrets", "orders-group", "orders", "orders-secret"];
    let mut application = java.start_told("AccessControl.java", &arguments);
    application.wait_for_output("CONSUMED 20", JAVA_TIMEOUT);
    let said = application.output();
    for refusal in ["check signature failed.", "User:orders has no permission to access Topic:secrets"] {
        assert!(said.contains(&format!("REFUSED {NO_PERMISSION} {refusal}")), "{said}");
    }
}

#[tokio::main(flavor = "current_thread")]
async fn send_as(user: &str, nameserver: &str) -> Result<(), String> {
    let producer = Producer::start(ProducerOptions {
        namesrv: vec![nameserver.to_owned()],
        credentials: Some((user.to_owned(), format!("{user}-secret"))),
        send_timeout: TIMEOUT,
        ..Default::default()
    });
    producer.send(&Message::new("orders", "signed")).await.map(drop).map_err(|why| why.to_string())
}

#[test]
fn administration_is_refused_unless_the_key_allows_it() {
    let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    let master = &cluster.brokers[0].address;
    cluster.create_topic("kept", 1);

    let closed = Mqproxy::start(&cluster, &[]);
    let answers = [
        queries::create_topic(&closed.remoting, "refused", 1),
        queries::delete_topic(&closed.remoting, "kept"),
        queries::create_group(&closed.remoting, "refused"),
    ];
    assert_eq!(answers.map(|answer| answer.expect("an answer").code), [NO_PERMISSION; 3]);

    let open = Mqproxy::start(&cluster, &["remotingAdministrationEnabled=true"]);
    assert_eq!(queries::create_topic(&open.remoting, "allowed", 1).expect("an answer").code, queries::OK);
    wait_until("the master has only the allowed changes", TIMEOUT, || {
        ["allowed", "kept", "refused"].map(|topic| queries::knows_topic(master, topic)) == [true, true, false]
    });
}
