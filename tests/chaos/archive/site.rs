//! A cluster with an archive, and the commands that an operator has for it.

use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// One controller and two replicas, whose archive is where `place` says. Their log has several files.
pub fn spec(place: Vec<String>) -> ClusterSpec {
    ClusterSpec { brokers: 2, broker_keys: place, ..ClusterSpec::one_controller() }
        .broker_key("tieredStorageLevel=NOT_IN_DISK")
        .broker_key("tieredStoreGroupCommitTimeout=300")
        .broker_key("mappedFileSizeCommitLog=262144")
}

pub fn in_folder(folder: &Path) -> ClusterSpec {
    spec(vec![format!("tieredStoreFilePath={}", folder.display())])
}

/// The set's only history in an archive's folder.
pub fn history_folder(folder: &Path) -> PathBuf {
    let mut histories = std::fs::read_dir(folder.join(CLUSTER_NAME).join("broker-a")).expect("an archive");
    histories.next().expect("a history").expect("a folder").path()
}

/// A certificate for loopback, and its key.
pub fn self_signed(is_ca: rcgen::IsCa) -> [String; 2] {
    let key = rcgen::KeyPair::generate().expect("a key");
    let mut wanted = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
    wanted.is_ca = is_ca;
    [wanted.self_signed(&key).expect("a certificate").pem(), key.serialize_pem()]
}

pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}

/// The master's `archiveStatus`, also if the archive has a problem.
pub fn status(cluster: &Cluster) -> Value {
    let output = cluster.mqadmin_by_nameserver(&["archiveStatus", "-c", CLUSTER_NAME, "-o", "json"]);
    let printed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    printed.get(0).unwrap_or(&printed).clone()
}

/// Waits until the archive says that it can restore this moment, and returns the moment.
#[track_caller]
pub fn wait_archived(cluster: &Cluster) -> i64 {
    let moment = now_ms();
    wait_until("the archive has caught up", TIMEOUT, || status(cluster)["newestMs"].as_i64() > Some(moment));
    moment
}

pub fn restore_command(broker: &Node, arguments: &[&str]) -> Command {
    let mut command = Command::new(binary("mqbroker"));
    command.arg("restore").arg("-c").arg(broker.config()).args(arguments).current_dir(&broker.folder);
    command.env_remove("NAMESRV_ADDR").env_remove("ROCKETMQ_HOME").env("HOME", &broker.folder);
    command
}

/// Returns the output, as an error if the restore fails.
pub fn restore(broker: &Node, arguments: &[&str]) -> Result<String, String> {
    let output = restore_command(broker, arguments).output().expect("mqbroker runs");
    if output.status.success() { Ok(text(&output)) } else { Err(text(&output)) }
}

/// A new site with empty disks, whose first broker is restored and whose second one copies from that.
#[track_caller]
pub fn restored(spec: &ClusterSpec, arguments: &[&str]) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    let said = restore(&cluster.brokers[0], arguments).unwrap();
    assert!(said.contains("restored broker-a up to"), "{said}");
    cluster.start_in_order();
    cluster
}
