//! Asks a real Prometheus, which scrapes a real cluster, each query of the Grafana board.

use baton_tests::cluster::{BROKER_SET, free_port};
use baton_tests::process::Process;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, debian, holds_within, http, queries};
use serde_json::{Value, json};

fn has_data(prometheus: &str, query: &str) -> bool {
    // A long answer would come in chunks.
    let query: String = format!("max({query})").bytes().map(|it| format!("%{it:02X}")).collect();
    let (_, answer) = http::get(prometheus, &format!("/api/v1/query?query={query}")).unwrap_or_default();
    let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
    answer["data"]["result"][0]["value"][1].as_str().is_some_and(|it| it != "NaN")
}

#[test]
fn each_panel_gets_data() {
    let Some(mut prometheus) = debian::prometheus() else { return };
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::default() });
    let targets: Vec<_> = cluster.nodes_mut().map(|it| it.address.clone()).collect();
    let job = json!({ "job_name": "baton", "scrape_interval": "1s", "static_configs": [{ "targets": targets }] });
    std::fs::write(cluster.folder().join("job.yml"), json!({ "scrape_configs": [job] }).to_string()).unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    prometheus.args(["--config.file=job.yml", "--storage.tsdb.path=samples", "--web.listen-address", &address]);
    prometheus.current_dir(cluster.folder());
    let prometheus = Process::start("prometheus", prometheus, &cluster.folder().join("prometheus.log"));
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");

    let board: Value = serde_json::from_str(include_str!("../../conf/grafana/baton.json")).unwrap();
    let panels = board["panels"].as_array().unwrap().iter().filter(|it| it["type"] != "row");
    let expressions = panels.flat_map(|it| it["targets"].as_array().unwrap()).map(|it| it["expr"].as_str().unwrap());
    let filled = |it: &str| {
        it.replace("$job", "baton")
            .replace("$cluster", ".*")
            .replace("$set", BROKER_SET)
            .replace("$__rate_interval", "1m")
    };
    let mut empty: Vec<_> = expressions.map(filled).collect();
    assert!(empty.len() > 20);
    empty.push(r#"rocketmq_messages_in_total{topic="orders", message_type="normal"} > 0"#.into());
    empty.push("rocketmq_consumer_ready_messages > 0 and rocketmq_consumer_queueing_latency_milliseconds > 0".into());
    let has_all = holds_within(3 * TIMEOUT, || {
        cluster.mqadmin_by_nameserver(&["sendMessage", "-t", "orders", "-p", "hello"]);
        cluster.mqadmin_by_nameserver(&["consumeMessage", "-t", "orders", "-c", "1"]);
        let _repeated = queries::commit_offset(&cluster.wait_replicas().master_address, "billing", "orders", 0, 0);
        empty.retain(|it| !has_data(&address, it));
        empty.is_empty()
    });
    assert!(has_all, "{empty:#?}\n{}", prometheus.output());
}
