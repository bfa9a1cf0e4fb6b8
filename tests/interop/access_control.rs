//! RocketMQ's admin tool creates users on our brokers. Its clients in Java, Go and C++ sign as these users, also after
//! a failover.

use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::cpp::Cpp;
use baton_tests::go::Go;
use baton_tests::java::{JAVA_TIMEOUT, Java};
use baton_tests::{Cluster, ClusterSpec};

pub const KEYS: [&str; 4] = [
    "authenticationEnabled=true",
    "authorizationEnabled=true",
    r#"initAuthenticationUser={"username":"admin","password":"admin-secret"}"#,
    r#"innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"inner-secret"}"#,
];

#[test]
fn java_clients_work_as_users_and_users_survive_the_master() {
    let Some(java) = Java::find() else { return };
    let spec = KEYS.iter().fold(ClusterSpec::default(), |spec, key| spec.broker_key(key));
    let spec = spec.controller_key("controllerAccessKey=inner").controller_key("controllerSecretKey=inner-secret");
    let mut cluster = Cluster::start(spec);
    let before = cluster.wait_whole();
    let nameserver = cluster.nameserver_list();
    let create = ["createUser", "-c", CLUSTER_NAME, "-u", "orders", "-p", "orders-secret"];
    java.sign("admin", "admin-secret");
    // The tool sends a change to every replica, and the set makes it once.
    let created = java.mqadmin(&nameserver, &create);
    assert_eq!(created.matches("success").count(), cluster.brokers.len(), "{created}");
    let resources = "Topic:orders,Group:orders-group";
    let allow =
        ["createAcl", "-c", CLUSTER_NAME, "-s", "User:orders", "-r", resources, "-a", "Pub,Sub,Get", "-d", "Allow"];
    let allowed = java.mqadmin(&nameserver, &allow);
    assert_eq!(allowed.matches("success").count(), cluster.brokers.len(), "{allowed}");

    for topic in ["orders", "secrets"] {
        java.mqadmin(&nameserver, &["updateTopic", "-c", CLUSTER_NAME, "-t", topic, "-r", "2", "-w", "2"]);
    }

    if let Some(cpp) = Cpp::find() {
        cpp.start_told(&nameserver, "orders", "signed").wait_for_output("DONE", JAVA_TIMEOUT);
    }
    if let Some(go) = Go::find() {
        go.start_told(&nameserver, "orders", "signed").wait_for_output("DONE", JAVA_TIMEOUT);
    }
    let arguments = [&*nameserver, "orders", "secrets", "orders-group", "orders", "orders-secret"];
    let mut application = java.start_told("AccessControl.java", &arguments);
    application.wait_for_output("CONSUMED 20", 2 * JAVA_TIMEOUT);
    let said = application.output();
    for refusal in ["check signature failed.", "User:orders has no permission to access Topic:secrets"] {
        assert!(said.contains(&format!("REFUSED 16 {refusal}")), "{said}");
    }

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    application.send_line("more");
    application.wait_for_output("CONSUMED 40", JAVA_TIMEOUT);
    let policies = java.mqadmin(&nameserver, &["getAcl", "-c", CLUSTER_NAME, "-s", "User:orders"]);
    assert!(policies.contains("Topic:orders") && policies.contains("Group:orders-group"), "{policies}");
}
