//! Compares processor time for a message: Baton's broker, and RocketMQ's proxy and broker. `make grpc-cost` runs it.
//!
//! Each side is one master without slaves. The Java SDK sends, and its push consumer receives and acknowledges.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Node, free_port};
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::Process;
use baton_tests::sdk::{Driver, Language, Sdk, Senders};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, queries, wait_for, wait_until};
use std::time::{Duration, Instant};

const TOPIC: &str = "orders";
const THREADS: usize = 16;
/// Leaves the consumer the time to keep up.
const REST: Duration = Duration::from_millis(10);

#[test]
#[ignore = "a measurement: make grpc-cost"]
fn cost_figures() {
    let (Some(sdk), Some(java)) = (Sdk::find(Language::Java), Java::with_proxy()) else { return };
    let ours = {
        let mut cluster = start(|_| {});
        let broker = &mut cluster.brokers[0];
        measure("Baton", sdk, &broker.address.clone(), &[broker.process()])
    };
    let mut cluster = start(|broker| {
        broker.set_keys(&JAVA_KEYS);
        broker.run_with(java.optimized("org.apache.rocketmq.broker.BrokerStartup"));
    });
    let (proxy, endpoint) = start_proxy(&java, &cluster);
    let theirs = measure("RocketMQ", sdk, &endpoint, &[&proxy, cluster.brokers[0].process()]);
    println!("RocketMQ takes {:.1} times the processor time of Baton", theirs / ours);
}

fn start(prepare: impl FnOnce(&mut Node)) -> Cluster {
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec.broker_key("enableTopicMessageTypeCheck=false"));
    prepare(&mut cluster.brokers[0]);
    cluster.nodes_mut().for_each(Node::start);
    let broker = &cluster.brokers[0].address;
    wait_until("the broker has the topic and the group", TIMEOUT, || {
        let answers = [queries::create_topic(broker, TOPIC, 8), queries::create_group(broker, TOPIC)];
        answers.into_iter().all(|it| it.is_ok_and(|it| it.code == queries::OK))
    });
    wait_for("the topic has a route", TIMEOUT, || queries::master_address(cluster.nameserver(), TOPIC, BROKER_SET));
    cluster
}

fn start_proxy(java: &Java, cluster: &Cluster) -> (Process, String) {
    let (port, file) = (free_port(), cluster.folder().join("rmq-proxy.json"));
    let config = serde_json::json!({
        "rocketMQClusterName": CLUSTER_NAME,
        "namesrvAddr": cluster.nameserver(),
        "grpcServerPort": port,
        "remotingListenPort": free_port(),
        "enableTopicMessageTypeCheck": false,
    });
    std::fs::write(&file, config.to_string()).expect("a file");
    let mut command = java.optimized("org.apache.rocketmq.proxy.ProxyStartup")();
    command.arg("-pc").arg(&file);
    let mut proxy = Process::start("proxy", command, &file.with_extension("log"));
    proxy.wait_for_output("startup successfully", JAVA_TIMEOUT);
    (proxy, format!("127.0.0.1:{port}"))
}

/// Warms the servers for `WARM` seconds, and returns their µs for each message in a third of that time.
fn measure(name: &str, sdk: Sdk, endpoint: &str, servers: &[&Process]) -> f64 {
    let warming = SECOND * std::env::var("WARM").map_or(90, |it| it.parse().expect("WARM is a number"));
    let driver = Driver::start(sdk);
    let client = |kind| driver.client(kind, endpoint, TOPIC, &[("group", TOPIC)]).expect(kind);
    let (consumer, senders) = (client("push"), Senders::start(client("producer"), THREADS, REST));
    let receive_for = |time| {
        let began = Instant::now();
        std::iter::from_fn(|| consumer.delivery(TIMEOUT)).take_while(|_| began.elapsed() < time).count()
    };
    let cpu_ms = || servers.iter().map(|it| it.cpu_ms()).sum::<u64>();
    receive_for(warming);
    senders.mark();
    let before = cpu_ms();
    let (received, sent) = (receive_for(warming / 3), senders.mark());
    let cost = (cpu_ms() - before) as f64 * 1000.0 / sent.done as f64;
    println!("{name}: {cost:.0} µs a message; {} sent and {received} received in {:.0?}", sent.done, warming / 3);
    assert!(sent.failed == 0 && received > 0, "{sent:?}");
    cost
}
