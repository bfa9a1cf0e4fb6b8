//! The configuration files of a cluster's processes.

use super::{CLUSTER_NAME, free_port};
use std::path::Path;

/// The default interval. A file that names it keeps a master for its whole timeout, however busy the machine is.
pub const FIXED_HEARTBEATS: &str = "brokerHeartbeatInterval=500";

pub fn controller_config(root: &Path, name: &str, peers: &str, id: usize, keys: &[String]) -> String {
    let store = root.join(name).join("store");
    format!(
        "controllerDLegerGroup=test-group\ncontrollerDLegerPeers={peers}\ncontrollerDLegerSelfId=n{id}\n\
         controllerStorePath={}\nmaxAutomaticMasterChanges=0\n{}\n",
        store.display(),
        keys.join("\n")
    )
}

pub(super) fn nameserver_config(address: &str, keys: &[String]) -> String {
    let (host, port) = address.rsplit_once(':').expect("host:port");
    format!("listenPort={port}\nbindAddress={host}\n{}\n", keys.join("\n"))
}

/// Returns a file for RocketMQ's JRaft controller. No process listens on the addresses of the JRaft protocol.
pub(super) fn jraft_config(root: &Path, name: &str, controllers: &[String], id: usize, keys: &[String]) -> String {
    let raft = |i: usize| format!("127.0.0.1:{}", 9880 + i);
    let all = (0..controllers.len()).map(raft).collect::<Vec<_>>().join(",");
    format!(
        "controllerType=jRaft\njRaftGroupId=test-group\njRaftServerId={}\njRaftInitConf={all}\n\
         jRaftControllerRPCAddr={}\njRaftElectionTimeoutMs=1000\ncontrollerStorePath={}\n{}\n",
        raft(id),
        controllers.join(","),
        root.join(name).join("store").display(),
        keys.join("\n")
    )
}

/// Returns the file of a broker on loopback with small log files. The caller's keys decide in which mode it runs.
/// It takes sends however full the disk of the test machine is.
pub fn broker_config(root: &Path, name: &str, set: &str, port: u16, nameservers: &[String], keys: &[String]) -> String {
    let store = root.join(name).join("store");
    let store = store.display();
    let haport = free_port();
    let lines = [
        format!(
            "brokerClusterName={CLUSTER_NAME}\nbrokerName={set}\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\n\
             bindAddress=127.0.0.1"
        ),
        format!("listenPort={port}\nhaListenPort={haport}\nnamesrvAddr={}", nameservers.join(";")),
        format!(
            "storePathRootDir={store}\nstorePathCommitLog={store}/commitlog\n\
             storePathEpochFile={store}/epochFileCheckpoint"
        ),
        format!(
            "storePathBrokerIdentity={store}/brokerIdentity\nmappedFileSizeCommitLog=16777216\n\
             autoCreateTopicEnable=false\ndiskSpaceWarningLevelRatio=100\n{FIXED_HEARTBEATS}"
        ),
        keys.join("\n"),
    ];
    lines.join("\n") + "\n"
}
