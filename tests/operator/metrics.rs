//! Compares the `/metrics` of every process with docs/OBSERVABILITY.md, which lists all of them.

use baton_tests::proxy::Mqproxy;
use baton_tests::wire;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, http, wait_until};
use std::collections::BTreeSet;

/// Metrics that appear only after an event that does not happen in this test.
const RARE: [&str; 18] = [
    "baton_replica_spare",
    "baton_topic_bytes",
    "baton_topic_kept_for_group",
    "baton_topic_reserve_seconds",
    "baton_topic_limit_bytes",
    "baton_limited_sends_total",
    "baton_certificate_expiry_timestamp_seconds",
    "baton_unread_kept_bytes",
    "baton_raft_staleness_seconds",
    "baton_unclean_elections_total",
    "baton_slave_catch_up_seconds",
    "baton_delayed_messages_waiting",
    "rocketmq_send_to_dlq_messages_total",
    "rocketmq_half_messages",
    "rocketmq_commit_messages_total",
    "rocketmq_finish_message_latency",
    "rocketmq_timing_messages",
    "rocketmq_consumer_inflight_messages",
];

/// Returns the metrics that a page declares. Counters have the ending of their samples.
fn printed(address: &str) -> BTreeSet<String> {
    let (status, page) = http::get(address, "/metrics").expect("an answer");
    assert_eq!(status, 200, "{page}");
    assert!(page.ends_with("# EOF\n"), "{page}");
    let declared = page.lines().filter_map(|it| it.strip_prefix("# TYPE ")).map(|it| match it.split_once(' ') {
        Some((name, "counter")) => format!("{name}_total"),
        Some((name, _)) => name.to_owned(),
        None => panic!("a TYPE line without a type: {it}"),
    });
    declared.collect()
}

/// Returns the names in the first column of the tables below this heading.
fn documented(heading: &str) -> BTreeSet<String> {
    const DOC: &str = include_str!("../../docs/OBSERVABILITY.md");
    let section = DOC.split("\n## ").find(|it| it.starts_with(heading)).unwrap_or_else(|| panic!("no `{heading}`"));
    section.lines().filter_map(|it| it.strip_prefix("| `")?.split('`').next()).map(str::to_owned).collect()
}

fn sample(address: &str, start: &str) -> Option<f64> {
    let (_, page) = http::get(address, "/metrics")?;
    page.lines().find(|it| it.starts_with(start))?.rsplit(' ').next()?.parse().ok()
}

/// Returns the metrics in the rules for Prometheus.
fn alerted_on() -> BTreeSet<String> {
    const RULES: &str = include_str!("../../conf/prometheus/baton.rules.yml");
    let is_batons = |it: &str| it.starts_with("baton_") && it != "baton_cluster";
    let is_metric = |it: &&str| is_batons(it) || it.starts_with("rocketmq_") || *it == "role";
    let expressions = RULES.lines().filter_map(|it| it.trim().strip_prefix("expr: "));
    let words = expressions.flat_map(|it| it.split(|it: char| !it.is_ascii_alphanumeric() && it != '_'));
    words.filter(|it| is_metric(it) || *it == "active_broker_num").map(str::to_owned).collect()
}

/// Commits a consumer group's offset.
fn commit(broker: &str, topic: &str, offset: i64) {
    let request = proto::remoting::Frame::request(15)
        .with_ext("consumerGroup", "TOOLS_CONSUMER")
        .with_ext("topic", topic)
        .with_ext("queueId", 0)
        .with_ext("commitOffset", offset);
    assert_eq!(wire::call(broker, request, TIMEOUT).expect("an answer").code, 0);
}

#[test]
fn what_is_printed_is_documented_and_what_is_documented_is_printed() {
    let archive = tempfile::tempdir().expect("temporary folder");
    let place = format!("tieredStoreFilePath={}", archive.path().display());
    let mut cluster =
        Cluster::start(ClusterSpec::default().broker_key("tieredStorageLevel=NOT_IN_DISK").broker_key(&place));
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    cluster.brokers[master].start();
    cluster.wait_whole();

    let leader = cluster.controllers[cluster.wait_leader()].address.clone();
    let new_master = after.master_address.as_str();
    let changes = "baton_failover_duration_seconds_count";
    wait_until("the failover is counted", TIMEOUT, || sample(&leader, changes).is_some_and(|it| it >= 1.0));
    assert_eq!(sample(&leader, "role{"), Some(3.0), "the leader's role");
    assert_eq!(sample(&leader, "baton_broker_sets_without_master{"), Some(0.0));
    wait_until("three replicas live", TIMEOUT, || sample(&leader, "active_broker_num{") == Some(3.0));
    assert!(sample(new_master, "rocketmq_messages_in_total{").is_some_and(|it| it > 0.0));
    assert!(sample(new_master, "baton_put_latency_microseconds_count{").is_some_and(|it| it > 0.0));
    assert!(sample(new_master, "rocketmq_messages_out_total{").is_some_and(|it| it > 0.0));

    commit(new_master, "orders", 1);
    let lag = "rocketmq_consumer_lag_messages{";
    wait_until("a group's lag is told", TIMEOUT, || sample(new_master, lag).is_some_and(|it| it > 0.0));
    // Each of these metrics needs a sample before its first event, because `increase` does not see the first event of a
    // new counter.
    let proxy = Mqproxy::start(&cluster, &[]);
    let all = [leader.as_str(), new_master, cluster.nameserver(), &proxy.remoting];
    let without = |it: &String| !all.iter().any(|at| http::metric(at, it).is_some());
    // These gauges need a group, a certificate or a slow replica, and their alerts take no increase.
    let gauges = ["baton_unread_kept_bytes", "baton_certificate_expiry_timestamp_seconds", "baton_replica_spare"];
    let is_needed = |it: &String| !gauges.contains(&it.as_str());
    let missing: Vec<_> = alerted_on().into_iter().filter(is_needed).filter(without).collect();
    assert!(alerted_on().len() > 12 && missing.is_empty(), "no sample of {missing:?}");

    for (heading, address) in ["Controller", "Broker", "Nameserver", "Proxy"].into_iter().zip(all) {
        let (printed, mut documented) = (printed(address), documented(heading));
        documented.extend(self::documented("Every process"));
        let rare = |it: &&String| !RARE.contains(&it.as_str());
        let missing: Vec<_> = documented.difference(&printed).filter(rare).collect();
        let unknown: Vec<_> = printed.difference(&documented).collect();
        assert!(
            missing.is_empty() && unknown.is_empty(),
            "{heading}: not printed {missing:?}, undocumented {unknown:?}"
        );
    }

    for (command, sets) in [("wipeWritePerm", 1.0), ("addWritePerm", 0.0)] {
        let mut mqadmin = std::process::Command::new(baton_tests::process::binary("mqadmin"));
        let run = mqadmin.args([command, "-n", cluster.nameserver(), "-b", "broker-a"]).output().expect("it runs");
        assert!(run.status.success(), "{run:?}");
        let read_only = || sample(cluster.nameserver(), "baton_namesrv_broker_sets_read_only");
        wait_until("the nameserver counts the read-only sets", TIMEOUT, || read_only() == Some(sets));
    }
}
