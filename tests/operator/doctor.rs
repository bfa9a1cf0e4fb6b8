//! Plants mistakes in real clusters, and asks `mqadmin doctor`.

use baton_tests::cluster::free_port;
use baton_tests::process::{binary, expect_skips};
use baton_tests::small_disk::on_small_disk;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, holds_within, logs, queries, wait_until, wire};
use serde_json::Value;
use std::collections::BTreeSet;
use std::process::Command;

fn with_file_limit(program: &str, limit: u32) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", &format!(r#"ulimit -n {limit} && exec "$@""#), "sh"]).arg(binary(program));
    command
}

/// Waits until exactly these checks fail.
#[track_caller]
fn finds(nameservers: &str, file_limit: u32, planted: &[&str]) {
    let mut findings = Vec::<Value>::new();
    let has_found = holds_within(TIMEOUT, || {
        let mut doctor = with_file_limit("mqadmin", file_limit);
        let output =
            doctor.args(["doctor", "-o", "json", "-n", nameservers]).env_remove("ROCKETMQ_HOME").output().unwrap();
        findings = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(output.status.code(), Some(i32::from(!findings.is_empty())));
        findings.iter().filter_map(|it| it["check"].as_str()).collect::<BTreeSet<_>>()
            == planted.iter().copied().collect()
    });
    assert!(has_found, "wanted {planted:?}, found {:#}", Value::from(findings));
}

#[test]
fn it_is_silent_on_a_sound_cluster_and_follows_its_decay() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("minInSyncReplicas=3"));
    let nameserver = &cluster.nameserver_list();
    finds(nameserver, 4096, &[]);
    finds(&format!("{nameserver};127.0.0.1:{}", free_port()), 1024, &["nameserver-down", "host-files"]);
    let master = cluster.wait_master();
    cluster.brokers[(master + 1) % 3].kill();
    cluster.controllers[0].kill();
    finds(nameserver, 4096, &["out-of-sync", "below-minimum", "controller-down"]);
    let master = cluster.wait_master();
    cluster.controllers[1].kill();
    cluster.brokers[master].kill();
    finds(nameserver, 4096, &["controller-down", "no-leader", "no-master"]);
    cluster.brokers.iter_mut().filter(|it| it.runs()).for_each(|it| it.kill());
    finds(nameserver, 4096, &["no-brokers"]);
}

#[test]
fn it_finds_mistakes_in_settings_and_machines() {
    let spec = ClusterSpec { nameservers: 2, brokers: 2, ..ClusterSpec::one_controller() };
    let mut cluster = Cluster::prepare(&spec.controller_key("enableElectUncleanMaster=true"));
    cluster.brokers[0].set_keys(&["allAckInSyncStateSet=false", "minInSyncReplicas=1", "maxMessageSize=1000000"]);
    cluster.brokers[0].run_with(|| with_file_limit("mqbroker", 1024));
    cluster.brokers[1].interpose();
    cluster.launch_all();
    cluster.brokers[1].interposed().set_clock(60_000);
    // These register with one nameserver only.
    let told = |address: &str| format!("brokerAddressByNetwork=127.0.0.0/8={address}");
    let mut others = [
        cluster.prepare_broker(
            "b",
            "b",
            &["brokerPermission=4", "cleanFileForciblyEnable=true", "flushDiskType=ASYNC_FLUSH"],
        ),
        cluster.prepare_broker("c", "c", &[&told(&format!("127.0.0.1:{}", free_port()))]),
        cluster.prepare_broker("d", "d", &[&told(&cluster.brokers[0].address)]),
    ];
    let mut planted = vec!["few-controllers", "unclean-elections", "relaxed", "settings-differ", "open-files", "clock"];
    planted.extend(["routes-differ", "permission", "forced-deletion", "unreachable-address", "foreign-address"]);
    planted.extend(["async-flush", "lone-copy"]);
    if let Some(small) = on_small_disk("19m", &others[0].store()) {
        others[0].run_with(move || small(&binary("mqbroker")));
        others[0].set_keys(&["diskSpaceWarningLevelRatio=90"]);
        planted.extend(["disk-full", "disk-small"]);
    }
    others.iter_mut().for_each(|it| it.start());
    if planted.contains(&"disk-full") {
        let ballast = format!("/proc/{}/root{}/ballast", others[0].process().id(), others[0].store().display());
        let _until_it_is_full = std::fs::write(ballast, vec![1; 16 << 20]);
    }
    finds(&cluster.nameserver_list(), 4096, &planted);
    assert_eq!(others[0].output().contains("no room for two files"), planted.contains(&"disk-small"));
}

#[test]
fn it_finds_what_other_hosts_can_and_cannot_reach() {
    let Some(spec) = (ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() }).on_a_network() else { return };
    let mut cluster = Cluster::prepare(&spec);
    cluster.brokers[1].set_keys(&["brokerAddressByNetwork=0.0.0.0/0=127.0.0.1"]);
    cluster.launch_all();
    finds(cluster.nameserver(), 4096, &["few-controllers", "no-users", "no-secret", "loopback-address"]);
}

#[test]
fn it_names_a_group_that_keeps_the_log_and_one_that_has_missed_messages() {
    let keys = ["mappedFileSizeCommitLog=65536", "fileReservedTime=0", "cleanResourceInterval=100", "packEnable=false"];
    let spec = keys.into_iter().fold(ClusterSpec { brokers: 1, ..ClusterSpec::default() }, ClusterSpec::broker_key);
    let cluster = Cluster::start(spec);
    let (nameserver, master) = (&cluster.nameserver_list(), &*cluster.brokers[cluster.wait_master()].address);
    let call = |request| wire::call(master, request, TIMEOUT).expect("an answer").code;
    cluster.create_topic("orders", 1);
    queries::create_group(master, "billing").expect("an answer");
    queries::commit_offset(master, "billing", "orders", 0, 0).expect("an answer");
    (0..4).for_each(|_| assert_eq!(call(queries::send_request("orders", 0, vec![0; 40_000])), queries::OK));
    finds(nameserver, 4096, &["disk-held"]);

    expect_skips();
    let run = |line: &str| {
        let output = Command::new(binary("mqadmin")).args(line.split(' ')).args(["-n", nameserver]).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    };
    run(&format!("updateTopic -b {master} -t orders -a +expireUnread=true"));
    finds(nameserver, 4096, &[]);
    wait_until("the first file has expired", TIMEOUT, || {
        run(&format!("deleteExpiredCommitLog -b {master}"));
        logs::files(&cluster.brokers[0].commit_log())[0].0 > 0
    });
    run(&format!("updateTopic -b {master} -t orders -a -expireUnread"));
    call(queries::pull_request("billing", "orders", 0, 0, std::time::Duration::ZERO));
    finds(nameserver, 4096, &["skipped-messages"]);
}

#[test]
fn it_blames_only_the_leader_that_hangs() {
    // The others name the hung leader for some seconds.
    let spec = ClusterSpec { brokers: 2, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(spec.controller_key("electionTimeoutMills=5000"));
    let leader = cluster.wait_leader();
    cluster.controllers[leader].pause();
    let output = cluster.mqadmin_by_nameserver(&["doctor", "-o", "json"]);
    let findings: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    let down = findings.iter().filter(|it| it["check"] == "controller-down");
    let down: Vec<_> = down.flat_map(|it| it["subjects"].as_array().unwrap()).collect();
    assert_eq!(down, [&Value::from(format!("controller {}", cluster.controllers[leader].address))]);
}
