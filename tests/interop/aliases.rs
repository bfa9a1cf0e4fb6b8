//! Failover aliases in RocketMQ's nameserver and admin tool, which take each alias for a broker. The tests show what an
//! operator of these tools sees.

use crate::admin_tool::Tools;
use crate::nobody_notices::{Fault, nobody_notices};
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::java::Java;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use expect_test::{Expect, expect};
use std::collections::BTreeMap;

fn prepared() -> Cluster {
    Cluster::prepare(&ClusterSpec::default().broker_key("enableFailoverAlias=true"))
}

/// Returns the same cluster with RocketMQ's nameserver.
fn prepared_under_javas_nameserver(java: &Java) -> Cluster {
    let mut cluster = prepared();
    java.runs(&mut cluster.nameservers[0], "org.apache.rocketmq.namesrv.NamesrvStartup");
    cluster
}

/// Creates a topic with four queues in the whole cluster, and waits until its route has the alias.
fn with_a_topic(tools: &Tools) {
    let created = tools.masked(&tools.java(&format!("updateTopic -c {CLUSTER_NAME} -t orders -r 4 -w 4")));
    assert!(created.starts_with("create topic to <broker 1> success.\nTopicConfig"), "one broker only: {created}");
    wait_until("a slave carries the alias", TIMEOUT, || carrier(tools).is_some_and(|it| it != 0));
}

/// Returns the broker that carries the alias.
fn carrier(tools: &Tools) -> Option<usize> {
    tools.cluster.broker_at(addresses(tools, "broker-a@1").get(&0)?)
}

/// Returns a broker's addresses in the topic's route.
fn addresses(tools: &Tools, broker: &str) -> BTreeMap<i64, String> {
    queries::route(tools.cluster.nameserver(), "orders", broker).unwrap_or_default()
}

/// Compares the first `words` words of each line.
#[track_caller]
fn check(tools: &Tools, printed: &str, words: usize, expect: &Expect) {
    let line = |it: &str| it.split_whitespace().take(words).collect::<Vec<_>>().join(" ") + "\n";
    // Either slave may carry the alias.
    let mask = |it: &str| if it.contains("@alias") { it.replace("<broker 3", "<broker 2") } else { it.to_owned() };
    let masked: Vec<_> = tools.masked(printed).lines().map(mask).collect();
    let masked = masked.join("\n").replace("<broker ", "<broker-");
    expect.assert_eq(&masked.lines().filter(|it| !it.starts_with("---")).map(line).collect::<String>());
}

fn check_topic(tools: &Tools) {
    let status = tools.java("topicStatus -t orders");
    expect![[r#"
        #Broker Name                      #QID  #Min Offset           #Max Offset             #Last Updated
        broker-a                          0     0                     0                       
        broker-a                          1     0                     0                       
        broker-a                          2     0                     0                       
        broker-a                          3     0                     0                       

        Topic Put TPS: 0.0
    "#]]
    .assert_eq(&status);
    assert_eq!(tools.ours("topicStatus -t orders"), status);
    let own = expect![[r#"
        #ClusterName #BrokerName #BrokerAddrs #ReadQueue #WriteQueue #Perm
        test-cluster broker-a {0=<broker-1>, 2=<broker-2>, 3=<broker-3>} 4 4 6
        Total: 1 4 4
    "#]];
    check(tools, &tools.ours("topicRoute -l -t orders"), 20, &own);
    let marked = expect![[r#"
        #ClusterName #BrokerName #BrokerAddrs #ReadQueue #WriteQueue #Perm
        test-cluster broker-a {0=<broker-1>, 2=<broker-2>, 3=<broker-3>} 4 4 6
        test-cluster@alias broker-a@1 {0=<broker-2>} 0 1 2
        Total: 1 4 4
    "#]];
    check(tools, &tools.ours("topicRoute -l -t orders --aliases"), 20, &marked);
    let javas = expect![[r#"
        #ClusterName #BrokerName #BrokerAddrs #ReadQueue #WriteQueue #Perm
        test-cluster broker-a {0=<broker-1>, 2=<broker-2>, 3=<broker-3>} 4 4 6
        test-cluster@alias broker-a@1 {0=<broker-2>} 0 1 2
        Total: 2 4 5
    "#]];
    check(tools, &tools.java("topicRoute -l -t orders"), 20, &javas);
    let topics = tools.java("topicList");
    assert!(!topics.contains('@'), "{topics}");
}

fn check_clusters(tools: &Tools, javas: &Expect) {
    let own = expect![[r#"
        #Cluster Name #Broker Name #BID
        test-cluster broker-a 0 <broker-1> V5_5_0
        test-cluster broker-a 2 <broker-2> V5_5_0
        test-cluster broker-a 3 <broker-3> V5_5_0
    "#]];
    check(tools, &tools.ours("clusterList"), 5, &own);
    let marked = expect![[r#"
        #Cluster Name #Broker Name #BID
        test-cluster broker-a 0 <broker-1> V5_5_0
        test-cluster broker-a 2 <broker-2> V5_5_0
        test-cluster broker-a 3 <broker-3> V5_5_0
        test-cluster@alias broker-a@1 0 <broker-2> V5_5_0
    "#]];
    check(tools, &tools.ours("clusterList --aliases"), 5, &marked);
    check(tools, &tools.java("clusterList"), 5, javas);
}

#[test]
fn javas_mqadmin_sees_our_nameservers_aliases_in_routes_only() {
    let Some(java) = Java::find() else { return };
    let tools = Tools::start_all_of(prepared(), java);
    with_a_topic(&tools);
    check_topic(&tools);
    let none = expect![[r#"
        #Cluster Name #Broker Name #BID
        test-cluster broker-a 0 <broker-1> V5_5_0
        test-cluster broker-a 2 <broker-2> V5_5_0
        test-cluster broker-a 3 <broker-3> V5_5_0
    "#]];
    check_clusters(&tools, &none);
}

#[test]
fn javas_nameserver_shows_aliases_as_brokers_of_a_cluster_of_their_own() {
    let Some(java) = Java::find() else { return };
    let mut tools = Tools::start_all_of(prepared_under_javas_nameserver(&java), java);
    with_a_topic(&tools);
    check_topic(&tools);
    let all = expect![[r#"
        #Cluster Name #Broker Name #BID
        test-cluster@alias broker-a@1 0 <broker-2> V5_5_0
        test-cluster broker-a 0 <broker-1> V5_5_0
        test-cluster broker-a 2 <broker-2> V5_5_0
        test-cluster broker-a 3 <broker-3> V5_5_0
    "#]];
    check_clusters(&tools, &all);

    // When a slave dies, both of its registrations disappear, although RocketMQ's nameserver removes only one for each
    // connection.
    let dead = carrier(&tools).expect("a carrier");
    tools.cluster.brokers[dead].kill();
    wait_until("the other slave carries the alias", TIMEOUT, || {
        addresses(&tools, BROKER_SET).len() == 2 && carrier(&tools) == Some(3 - dead)
    });
    // A deleted topic disappears from the aliases, too.
    tools.java(&format!("deleteTopic -c {CLUSTER_NAME} -t orders"));
    wait_until("the deleted topic has no route", TIMEOUT, || {
        [BROKER_SET, "broker-a@1"].iter().all(|it| addresses(&tools, it).is_empty())
    });
}

#[test]
#[ignore = "half a minute more of what nobody_notices shows with our nameserver"]
fn nobody_notices_a_killed_master_under_javas_nameserver() {
    let Some(java) = Java::find() else { return };
    let mut cluster = prepared_under_javas_nameserver(&java);
    cluster.launch_all();
    cluster.wait_whole();
    // Sends may fail if a selector chose their queue: no process has their address until the broker is back.
    nobody_notices(&java, cluster, Fault::Kill, u64::MAX);
}
