//! With users, TLS and the proxy, a cluster grows from one set to three and shrinks to another one, while masters are
//! killed. Java's clients of both protocols go on.

use crate::access_control::KEYS;
use baton_tests::cluster::{CLUSTER_NAME, Node, free_proxy_port};
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::proxy::Mqproxy;
use baton_tests::sdk::{Client, Driver, Language, Remoting, Sdk};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const SETS: [&str; 3] = ["broker-a", "broker-b", "broker-c"];
const MESSAGE_GROUPS: usize = 12;
const TLS: [&str; 2] = ["tls.enable=true", "tls.test.mode.enable=true"];
/// So that what a killed master has left open ends soon.
const SHORT_WAITS: [&str; 3] =
    ["transactionTimeOut=5000", "transactionCheckInterval=1000", "defaultInvisibleTimeMills=6000"];
const USER: [(&str, &str); 2] = [("user", "shop"), ("secret", "shop-secret")];
const CLUSTER_FILE: &str = "
topics:
  - {name: grpc-ordered, type: FIFO, queues: 2}
  - {name: grpc-deals, type: TRANSACTION, queues: 2}
  - {name: grpc-plain, type: NORMAL, queues: 2}
  - {name: remoting-deals, type: TRANSACTION, queues: 2}
  - {name: remoting-plain, type: NORMAL, queues: 2}
";
/// Each with a group of its name.
const TOPICS: [&str; 5] = ["grpc-ordered", "grpc-deals", "grpc-plain", "remoting-deals", "remoting-plain"];

struct Flow {
    topic: &'static str,
    producer: Client,
    consumer: Client,
    sent: AtomicUsize,
    failures: Mutex<Vec<String>>,
    /// In the order of their first deliveries.
    received: Mutex<Vec<usize>>,
}

impl Flow {
    fn produce(&self, stops: &AtomicBool) {
        while !stops.load(Relaxed) {
            let number = self.sent.load(Relaxed);
            // A check commits such a body.
            let (body, group) = (format!("good-{number}"), format!("order-{}", number % MESSAGE_GROUPS));
            let mut fields = vec![("body", &*body)];
            fields.extend(self.topic.ends_with("ordered").then_some(("group", &*group)));
            fields.extend(self.topic.ends_with("deals").then_some(("transaction", "commit")));
            match self.producer.call("send", &fields) {
                Ok(_) => self.sent.store(number + 1, Relaxed),
                Err(why) => self.failures.lock().unwrap().push(format!("{} {number}: {why}", self.topic)),
            }
            std::thread::sleep(Duration::from_millis(40));
        }
    }

    fn consume(&self, stops: &AtomicBool) {
        let mut seen = BTreeSet::new();
        while !stops.load(Relaxed) {
            let Some(delivery) = self.consumer.delivery(Duration::from_millis(100)) else { continue };
            let number: usize = delivery.body.trim_start_matches("good-").parse().expect("a number");
            self.received.lock().unwrap().extend(seen.insert(number).then_some(number));
        }
    }
}

struct StopsOnDrop<'a>(&'a [AtomicBool; 2]);

impl Drop for StopsOnDrop<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|stops| stops.store(true, Relaxed));
    }
}

/// Runs `mqadmin` or `baton` as the administrator.
#[track_caller]
fn operate(cluster: &Cluster, program: &str, line: &str) {
    let mut command = Command::new(binary(program));
    command.args((program == "mqadmin").then_some("--sign-for-brokers"));
    command.args(line.split(' ')).args(["-n", cluster.nameserver()]);
    let run = command
        .env("ROCKETMQ_HOME", cluster.folder())
        .env("BATON_PASSWORD", "admin-secret")
        .current_dir(cluster.folder())
        .output()
        .expect("it runs");
    assert!(run.status.success(), "{program} {line}: {}", text(&run));
}

/// Returns the master's address.
fn wait_in_sync(cluster: &Cluster, set: &str) -> String {
    let whole = || queries::replicas(&cluster.controllers[0].address, set).filter(|it| it.in_sync.len() == 3);
    wait_for("the set is whole", TIMEOUT, whole).master_address
}

fn declare(cluster: &Cluster) {
    let conf = cluster.folder().join("conf");
    std::fs::create_dir(&conf).expect("a folder");
    std::fs::write(conf.join("tools.yml"), "accessKey: admin\nsecretKey: admin-secret\n").expect("a file");
    std::fs::write(cluster.folder().join("cluster.yaml"), CLUSTER_FILE).expect("a file");
    operate(cluster, "baton", "apply -f cluster.yaml --user admin");
    let admin = |line: &str| operate(cluster, "mqadmin", &format!("{line} -c {CLUSTER_NAME}"));
    admin("createUser -u shop -p shop-secret");
    admin("createAcl -s User:shop -r Topic:*,Group:* -a Pub,Sub,Get -d Allow");
    for topic in TOPICS {
        admin(&format!("updateSubGroup -g {topic} -o {}", topic.ends_with("ordered")));
    }
}

#[test]
#[ignore = "long: make interop-long"]
fn a_cluster_grows_and_shrinks_under_both_java_clients() {
    let (Some(sdk), Some(remoting)) = (Sdk::find(Language::Java), Remoting::Java.driver()) else { return };
    let (sdk, keys) = (Driver::start(sdk), [&KEYS[..], &TLS, &SHORT_WAITS].concat());
    let spec = keys.iter().fold(ClusterSpec::one_controller(), |spec, key| spec.broker_key(key));
    let mut spec = spec.controller_key("controllerAccessKey=inner").controller_key("controllerSecretKey=inner-secret");
    spec.controller_keys.extend(TLS.map(String::from));
    spec.nameserver_keys.extend(TLS.map(String::from));
    let mut cluster = Cluster::start(spec);
    let mut sets: Vec<Vec<Node>> = vec![std::mem::take(&mut cluster.brokers)];
    declare(&cluster);
    let ports = format!("brokerSetPorts={}", SETS.map(|set| format!("{set}={}", free_proxy_port())).join(";"));
    let proxy = Mqproxy::start(&cluster, &[&TLS[..], &[&*ports]].concat());

    let flows = TOPICS.map(|topic| {
        let (driver, endpoint) =
            if topic.starts_with("grpc") { (&sdk, &proxy.grpc) } else { (&remoting, &proxy.remoting) };
        let fields = [&USER[..], &[("group", topic), ("tls", "true")]].concat();
        let client = |kind| driver.client(kind, endpoint, topic, &fields).expect(kind);
        let producer = client(if topic == "remoting-deals" { "transactional" } else { "producer" });
        let (sent, failures, received) = Default::default();
        Flow { topic, producer, consumer: client("push"), sent, failures, received }
    });
    let sends_go_on = || {
        let before = flows.each_ref().map(|flow| flow.sent.load(Relaxed));
        let has_gone_on = |(flow, before): (&Flow, usize)| flow.sent.load(Relaxed) > before + 50;
        wait_until("sends go on", TIMEOUT, || flows.iter().zip(before).all(has_gone_on));
    };
    let kill_master = |set: usize, replicas: &mut Vec<Node>| {
        let master = wait_in_sync(&cluster, SETS[set]);
        let master = replicas.iter_mut().find(|replica| replica.address == master).expect("the master");
        master.kill();
        sends_go_on();
        master.start();
    };
    let stops = <[AtomicBool; 2]>::default();
    std::thread::scope(|scope| {
        let (_stops, [producers_stop, consumers_stop]) = (StopsOnDrop(&stops), &stops);
        for flow in &flows {
            scope.spawn(|| flow.produce(producers_stop));
            scope.spawn(|| flow.consume(consumers_stop));
        }
        sends_go_on();
        for set in 1..3 {
            let replica = |number| cluster.prepare_replica(&format!("{}-{number}", SETS[set]), SETS[set], &keys);
            sets.push((0..3).map(replica).collect());
            sets[set].iter_mut().for_each(Node::start);
            wait_in_sync(&cluster, SETS[set]);
            kill_master(set - 1, &mut sets[set - 1]);
        }
        for set in 0..2 {
            kill_master(2, &mut sets[2]);
            operate(&cluster, "mqadmin", &format!("retireSet -b {} -w 3m", SETS[set]));
            sets[set].iter_mut().for_each(|replica| _ = replica.stop());
            sends_go_on();
        }
        producers_stop.store(true, Relaxed);
        for flow in &flows {
            let has_all = || flow.received.lock().unwrap().len() >= flow.sent.load(Relaxed);
            wait_until(&format!("all of {} is received", flow.topic), TIMEOUT, has_all);
        }
    });
    for flow in &flows {
        println!("{}: {} messages", flow.topic, flow.sent.load(Relaxed));
        assert_eq!(*flow.failures.lock().unwrap(), [""; 0]);
    }
    let mut last = BTreeMap::new();
    for number in flows[0].received.lock().unwrap().iter() {
        let before = last.insert(number % MESSAGE_GROUPS, *number);
        assert_eq!(before, number.checked_sub(MESSAGE_GROUPS), "{number} is out of order");
    }
}
