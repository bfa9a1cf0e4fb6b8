//! A cluster of two broker sets, and what its operator does.

use super::proxy::Proxy;
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::record::Record;
use baton_tests::sdk::{Driver, Feature};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use std::path::PathBuf;
use std::process::Command;

pub const SETS: [&str; 2] = ["broker-a", "broker-b"];
const QUEUES: i32 = 4;
const KEYS: [&str; 5] = [
    "recallMessageEnable=true",
    "enablePropertyFilter=true",
    "transactionTimeOut=5000",
    "transactionCheckInterval=1000",
    "defaultInvisibleTimeMills=6000",
];

pub struct TwoSets {
    /// The only broker of the second set.
    pub second: Node,
    /// Has the first set, of three replicas. The first one is master.
    pub cluster: Cluster,
    pub site: Site,
}

/// What the threads of a test know of the cluster.
#[derive(Clone)]
pub struct Site {
    /// What SDKs are given. By default it is a slave of the first set.
    pub endpoint: String,
    /// For the SDKs that come with TLS, if `endpoint` takes none.
    tls_endpoint: Option<String>,
    pub masters: [String; 2],
    nameserver: String,
    /// Where mqadmin looks for `conf/tools.yml`.
    home: PathBuf,
}

impl TwoSets {
    pub fn start(broker_keys: &[&str]) -> TwoSets {
        TwoSets::start_with(ClusterSpec::one_controller(), broker_keys)
    }

    pub fn start_with(spec: ClusterSpec, broker_keys: &[&str]) -> TwoSets {
        let keys = [&KEYS, broker_keys].concat();
        let mut cluster = Cluster::prepare(&keys.iter().fold(spec, |spec, key| spec.broker_key(key)));
        cluster.start_in_order();
        let mut second = cluster.prepare_replica("second", SETS[1], &keys);
        second.start();
        let site = Site {
            endpoint: cluster.brokers[1].address.clone(),
            tls_endpoint: None,
            masters: [cluster.brokers[0].address.clone(), second.address.clone()],
            nameserver: cluster.nameserver().to_owned(),
            home: cluster.folder().to_owned(),
        };
        site.wait_routed(CLUSTER_NAME);
        TwoSets { second, cluster, site }
    }
}

impl Site {
    pub fn endpoint_for(&self, driver: &Driver) -> &str {
        self.tls_endpoint.as_ref().filter(|_| driver.library.has(Feature::TlsByDefault)).unwrap_or(&self.endpoint)
    }

    /// Keeps the SDKs at their endpoint, which then forwards to both masters.
    pub fn by_host_name(&self) -> Site {
        Site { endpoint: self.endpoint.replace("127.0.0.1", "localhost"), ..self.clone() }
    }

    pub fn behind(&self, proxy: &Proxy) -> Site {
        Site { endpoint: proxy.address.clone(), tls_endpoint: Some(proxy.tls_address.clone()), ..self.clone() }
    }

    /// Returns mqadmin's output. Panics if it fails.
    #[track_caller]
    pub fn mqadmin(&self, line: &str) -> String {
        let mut command = Command::new(binary("mqadmin"));
        command.args(self.home.join("conf/tools.yml").exists().then_some("--sign-for-brokers"));
        command.args(line.split_whitespace()).args(["-n", &self.nameserver]).env("ROCKETMQ_HOME", &self.home);
        let run = command.output().expect("mqadmin runs");
        assert!(run.status.success(), "mqadmin {line}: {}", text(&run));
        text(&run)
    }

    /// `kind` is its `message.type`.
    pub fn create_topic(&self, topic: &str, kind: &str) {
        self.create_topic_with(topic, &format!("-a +message.type={kind}"));
    }

    pub fn create_topic_with(&self, topic: &str, options: &str) {
        self.mqadmin(&format!("updateTopic -c {CLUSTER_NAME} -t {topic} -r {QUEUES} -w {QUEUES} {options}"));
        self.wait_routed(topic);
    }

    /// The messages in each queue of both sets, as a remoting client reads them.
    pub fn queues(&self, topic: &str) -> Vec<Vec<Record>> {
        let of = |master| (0..QUEUES).map(move |id| queries::read_queue(master, topic, id).unwrap_or_default());
        self.masters.iter().flat_map(|it| of(it)).collect()
    }

    /// Sorted.
    pub fn bodies(&self, topic: &str) -> Vec<String> {
        let mut all: Vec<_> = self.queues(topic).iter().flatten().map(body).collect();
        all.sort();
        all
    }

    pub fn wait_routed(&self, topic: &str) {
        wait_until("the route has both sets", TIMEOUT, || {
            SETS.iter().all(|it| queries::master_address(&self.nameserver, topic, it).is_some())
        });
    }
}

pub fn body(record: &Record) -> String {
    String::from_utf8_lossy(&record.body).into_owned()
}
