//! What `mqbench` counts, compared with what a broker has stored.

use baton_tests::process::{Process, binary};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until};
use std::process::Command;

#[test]
fn each_message_of_a_batch_or_a_transaction_is_counted_and_stored() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    let count = |line: &str| {
        let mut mqbench = Command::new(binary("mqbench"));
        mqbench.args(line.split(' ')).args(["--json", "-n", &cluster.nameservers[0].address]);
        let run = mqbench.output().expect("mqbench starts");
        let result: serde_json::Value = serde_json::from_slice(&run.stdout).unwrap_or_else(|_| panic!("{run:?}"));
        ["acked", "errors"].map(|it| result[it].as_u64().expect("a count"))
    };
    // At this rate only the first send of each producer is due.
    let send = "send --batch 7 --producers 2 --rate 0.1 --duration 1s --send-timeout 20s";
    assert_eq!(count(send), [14, 0]);
    assert_eq!(count(&format!("{send} --grpc")), [14, 0]);
    assert_eq!(count(&format!("{send} --size 1000000")), [0, 14], "each message fits into a request, but not all");
    wait_until("all messages are read", TIMEOUT, || count("consume --size 1024") == [28, 0]);

    let [committed, errors] = count("send --transaction --producers 2 --rate 0.1 --duration 2s --send-timeout 20s");
    assert_eq!([committed, errors], [2, 0]);
    assert_eq!(count("consume --size 1024"), [30, 0]);
}

#[test]
fn every_kind_of_consumer_receives_what_is_sent_meanwhile() {
    // A consumer's last request must not bring its group back.
    let cluster = Cluster::start(ClusterSpec::one_controller().broker_key("autoCreateSubscriptionGroup=false"));
    let folder = tempfile::tempdir().unwrap();
    for consumer in ["pull", "pop", "grpc", "pull --from-slave"] {
        let line = format!("end-to-end --groups 2 --rate 20 --duration 10m --send-timeout 20s --consumer {consumer}");
        let mut command = Command::new(binary("mqbench"));
        command.args(line.split(' ')).args(["--json", "-n", &cluster.nameservers[0].address]);
        let mut mqbench = Process::start("mqbench", command, &folder.path().join(consumer));
        let counts_receipts = |line: &str| line.contains("received") && !line.contains(" 0/s");
        wait_until(&format!("{consumer} receives"), TIMEOUT, || mqbench.output().lines().any(counts_receipts));
        assert!(mqbench.terminate(TIMEOUT).success());
        let result: serde_json::Value = mqbench.output().lines().last().unwrap().parse().unwrap();
        let (sent, received) = (&result["sent"], &result["received"]);
        assert!(sent["errors"] == 0 && received["errors"] == 0, "{consumer}: {result}");
        assert!(received["p50_us"].as_u64() > Some(0), "{consumer}: {result}");
        let kind = consumer.trim_end_matches(" --from-slave");
        let (Ok(said) | Err(said)) = cluster.mqadmin_line(&format!("getConsumerConfig -g mqbench-{kind}-1"));
        assert!(said.contains("no broker set knows"), "{consumer} has left a group behind: {said}");
    }
}

#[test]
fn a_closed_cluster_is_measured_with_a_signature_and_tls() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() });
    let tls = ["tls.server.mode=enforcing", "tls.enable=true", "tls.test.mode.enable=true"];
    cluster.nodes_mut().for_each(|node| node.set_keys(&tls));
    let user = r#"initAuthenticationUser={"username":"admin","password":"secret"}"#;
    cluster.brokers[0].set_keys(&["authenticationEnabled=true", user]);
    cluster.launch_all();
    let tools = cluster.folder().join("conf/tools.yml");
    std::fs::create_dir_all(cluster.folder().join("conf")).unwrap();
    std::fs::write(&tools, "accessKey: admin\nsecretKey: secret\n").unwrap();
    let run = |line: &str| {
        let mut mqbench = Command::new(binary("mqbench"));
        mqbench.args(line.split(' ')).args(["--duration", "1s", "--json", "-n", cluster.nameserver()]);
        mqbench.env("ROCKETMQ_HOME", cluster.folder()).output().expect("mqbench starts")
    };
    let any_certificate = cluster.folder().join("tls.conf");
    std::fs::write(&any_certificate, "tls.test.mode.enable=true\n").unwrap();
    let tls = format!("--tls-config {}", any_certificate.display());
    let closed = |line: &str| run(&format!("{line} {tls} --sign-for-brokers"));
    wait_until("the broker takes sends", TIMEOUT, || closed("send --rate 20").status.success());

    for line in ["send --rate 20 --grpc", "consume", "consume --grpc"] {
        let ran = closed(line);
        let result: serde_json::Value = serde_json::from_slice(&ran.stdout).unwrap_or_else(|_| panic!("{ran:?}"));
        assert!(result["acked"].as_u64() > Some(0) && result["errors"] == 0, "{line}: {ran:?}");
    }
    for consumer in ["pop", "grpc"] {
        let ran = closed(&format!("end-to-end --rate 20 --warm-up 0 --send-timeout 20s --consumer {consumer}"));
        assert!(ran.status.success(), "{consumer}: {ran:?}");
    }
    for lacking in [&*tls, &format!("{tls} --grpc"), "--sign-for-brokers", "--tls --sign-for-brokers"] {
        assert!(!run(&format!("send --rate 20 {lacking}")).status.success(), "{lacking} is enough");
    }
    std::fs::write(&tools, "accessKey: admin\nsecretKey: secret\ncontrollerAclStrict: true\n").unwrap();
    let refused = closed("send --grpc");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("controllerAclStrict"), "{refused:?}");
}

#[test]
fn the_demo_freezes_a_master_and_accounts_for_a_client_of_the_proxy() {
    let folder = tempfile::tempdir().unwrap();
    let mut demo = Command::new(binary("mqbench"));
    let run = demo.args("demo --freeze --before 1s --after 1s --json".split(' ')).env("TMPDIR", folder.path());
    let run = run.output().expect("mqbench starts");
    assert!(run.status.success() && String::from_utf8_lossy(&run.stderr).contains("SIGSTOP"), "{run:?}");
    let report: serde_json::Value = String::from_utf8_lossy(&run.stdout).lines().last().unwrap().parse().unwrap();
    let client = &report["proxy_client"];
    assert!(
        client["acknowledged"].as_u64() > Some(0) && client["lost"] == 0 && client["stored_twice"] == 0,
        "{client}"
    );
    let ledger = &report["ledger"];
    assert!(
        ledger["topics"].as_u64() > Some(1) && ledger["received"].as_u64() > Some(0) && ledger["missed"] == 0,
        "{ledger}"
    );
}
