//! A cluster of real processes in a temporary folder: controllers, nameservers and the replicas of one broker set.

mod configuration;
mod node;
mod ports;
mod settings;

use crate::netns::Network;
use crate::process::tail;
use crate::queries::{self, Epochs, Replicas};
use crate::{TIMEOUT, ask_within, wait_for, wait_until};
use configuration::{jraft_config, nameserver_config};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;

pub use configuration::{FIXED_HEARTBEATS, broker_config, controller_config};
pub use node::{Node, cut_power_together};
pub use ports::{free_broker_port, free_port, free_proxy_port};

pub const BROKER_SET: &str = "broker-a";
pub const CLUSTER_NAME: &str = "test-cluster";
const LOOPBACK: &str = "127.0.0.1";

/// What to start. The extra keys are `key=value` lines, which are added to every file of that kind.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    pub controllers: usize,
    pub nameservers: usize,
    pub brokers: usize,
    pub controller_keys: Vec<String>,
    pub nameserver_keys: Vec<String>,
    pub broker_keys: Vec<String>,
    /// Whether the files lack [`FIXED_HEARTBEATS`], as those of users do. The master may then change at any time.
    pub adaptive_heartbeats: bool,
    pub form: ControllerForm,
    /// The network on which each process has a host of its own. `None`: all processes are on loopback.
    pub network: Option<Arc<Network>>,
}

/// How the controllers are deployed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControllerForm {
    /// Separate processes, with the files of RocketMQ's DLedger controller.
    Independent,
    /// Separate processes, with the files of RocketMQ's JRaft controller.
    JRaftFiles,
    /// One controller in each nameserver. [`Cluster::controllers`] then has the processes of both.
    InNameservers,
}

impl Default for ClusterSpec {
    fn default() -> Self {
        ClusterSpec {
            controllers: 3,
            nameservers: 1,
            brokers: 3,
            controller_keys: Vec::new(),
            nameserver_keys: Vec::new(),
            broker_keys: Vec::new(),
            adaptive_heartbeats: false,
            form: ControllerForm::Independent,
            network: None,
        }
    }
}

impl ClusterSpec {
    /// For tests of what brokers do, in which no controller fails. Idle controllers take almost as much processor time
    /// as brokers.
    pub fn one_controller() -> ClusterSpec {
        ClusterSpec { controllers: 1, ..ClusterSpec::default() }
    }

    pub fn of(form: ControllerForm) -> ClusterSpec {
        let one = ClusterSpec::default();
        let nameservers = if form == ControllerForm::InNameservers { one.controllers } else { one.nameservers };
        ClusterSpec { nameservers, form, ..one }
    }

    pub fn broker_key(mut self, line: &str) -> ClusterSpec {
        self.broker_keys.push(line.to_owned());
        self
    }

    pub fn controller_key(mut self, line: &str) -> ClusterSpec {
        self.controller_keys.push(line.to_owned());
        self
    }

    /// Gives every process a host of its own. Returns `None`, after a warning, if the machine does not allow networks.
    pub fn on_a_network(mut self) -> Option<ClusterSpec> {
        let alone = if self.form == ControllerForm::InNameservers { 0 } else { self.nameservers };
        let kinds = [("controller-n", self.controllers), ("namesrv-", alone), ("broker-n", self.brokers)];
        let names: Vec<_> = kinds.iter().flat_map(|(kind, n)| (0..*n).map(move |i| format!("{kind}{i}"))).collect();
        self.network = Some(Arc::new(Network::of(&names.iter().map(String::as_str).collect::<Vec<_>>())?));
        Some(self)
    }

    fn host(&self, name: &str) -> &str {
        self.network.as_ref().map_or(LOOPBACK, |it| it.ip(name))
    }
}

pub struct Cluster {
    pub controllers: Vec<Node>,
    pub nameservers: Vec<Node>,
    pub brokers: Vec<Node>,
    nameserver_addresses: Vec<String>,
    // This is the last field, so the folder is removed after the processes have ended.
    folder: TempDir,
}

impl Cluster {
    /// Starts everything, and waits until all brokers are in the SyncStateSet.
    #[track_caller]
    pub fn start(spec: ClusterSpec) -> Cluster {
        let mut cluster = Cluster::prepare(&spec);
        cluster.launch_all();
        cluster.wait_whole();
        // A first master registers only when it has joined the cluster's declaration.
        let is_found = |it: &Node| queries::master_address(&it.address, CLUSTER_NAME, BROKER_SET).is_some();
        // A nameserver that checks users does not tell that.
        if !spec.nameserver_keys.iter().any(|it| it == "authenticationEnabled=true") {
            wait_until("the master registers", TIMEOUT, || cluster.nameservers.iter().all(is_found));
        }
        cluster
    }

    /// Writes the configuration files without starting anything.
    pub fn prepare(spec: &ClusterSpec) -> Cluster {
        let folder = tempfile::Builder::new().prefix("baton-test-").tempdir().expect("temporary folder");
        let root = folder.path();
        let network = spec.network.as_ref();
        let addresses = |kind: &str, n: usize| {
            let address = |i: usize| format!("{}:{}", spec.host(&format!("{kind}{i}")), free_port());
            (0..n).map(address).collect::<Vec<_>>()
        };
        let controllers = addresses("controller-n", spec.controllers);
        let with_controller = spec.form == ControllerForm::InNameservers;
        let nameservers = addresses(if with_controller { "controller-n" } else { "namesrv-" }, spec.nameservers);
        let peers: Vec<_> = controllers.iter().enumerate().map(|(i, it)| format!("n{i}-{it}")).collect();
        let controller = |(i, address): (usize, &String)| {
            let name = format!("controller-n{i}");
            let mut config = match spec.form {
                ControllerForm::JRaftFiles => jraft_config(root, &name, &controllers, i, &spec.controller_keys),
                _ => controller_config(root, &name, &peers.join(";"), i, &spec.controller_keys),
            };
            if !with_controller {
                return Node::new(root, &name, "mqcontroller", address, &config).on(network, "mqcontroller");
            }
            config += &format!(
                "enableControllerInNamesrv=true\n{}",
                nameserver_config(&nameservers[i], &spec.nameserver_keys)
            );
            Node::new(root, &name, "mqnamesrv", address, &config).on(network, "mqnamesrv")
        };
        let nameserver = |(i, address): (usize, &String)| {
            let config = nameserver_config(address, &spec.nameserver_keys);
            let node = Node::new(root, &format!("namesrv-{i}"), "mqnamesrv", address, &config);
            node.on(network, "mqnamesrv")
        };
        let broker = |i: usize| {
            let name = format!("broker-n{i}");
            let port = free_broker_port();
            let config = broker_config(root, &name, BROKER_SET, port, &nameservers, &spec.broker_keys);
            let host = spec.host(&name);
            let mut config = config.replace(LOOPBACK, host);
            if spec.adaptive_heartbeats {
                config = config.replacen(FIXED_HEARTBEATS, "", 1);
            }
            if !controllers.is_empty() {
                let addresses = controllers.join(";");
                config +=
                    &format!("brokerId=-1\nbrokerRole=SLAVE\nenableControllerMode=true\ncontrollerAddr={addresses}\n");
            }
            Node::new(root, &name, "mqbroker", &format!("{host}:{port}"), &config).on(network, "mqbroker")
        };
        let alone = if with_controller { &[][..] } else { &nameservers[..] };
        Cluster {
            controllers: controllers.iter().enumerate().map(controller).collect(),
            nameservers: alone.iter().enumerate().map(nameserver).collect(),
            brokers: (0..spec.brokers).map(broker).collect(),
            nameserver_addresses: nameservers.clone(),
            folder,
        }
    }

    /// Writes the file of one more broker, which registers with the first nameserver. `keys` are `key=value` lines.
    pub fn prepare_broker(&self, name: &str, set: &str, keys: &[&str]) -> Node {
        let (port, nameservers) = (free_broker_port(), [self.nameserver().to_owned()]);
        let keys: Vec<_> = keys.iter().map(|it| (*it).to_owned()).collect();
        let config = broker_config(self.folder(), name, set, port, &nameservers, &keys);
        Node::new(self.folder(), name, "mqbroker", &format!("127.0.0.1:{port}"), &config)
    }

    /// Like [`Cluster::prepare_broker`], with this cluster's controllers.
    pub fn prepare_replica(&self, name: &str, set: &str, keys: &[&str]) -> Node {
        let controllers = format!("controllerAddr={}", self.controller_list());
        self.prepare_broker(name, set, &[&["enableControllerMode=true", &controllers], keys].concat())
    }

    #[track_caller]
    pub fn launch_all(&mut self) {
        self.nodes_mut().for_each(Node::launch);
        self.nodes_mut().for_each(Node::wait_booted);
    }

    /// Gives each process a [disk that can lose its power](Node::use_volatile_disk).
    pub fn use_volatile_disks(&mut self) -> Option<()> {
        self.nodes_mut().try_for_each(Node::use_volatile_disk)
    }

    /// All hosts lose power. No process gets the time to notice the end of another one.
    #[track_caller]
    pub fn cut_power(&mut self) {
        cut_power_together(self.nodes_mut().collect());
    }

    /// Starts the brokers one after the other, so that the first one is master and has id 1.
    #[track_caller]
    pub fn start_in_order(&mut self) {
        self.nameservers.iter_mut().for_each(|it| it.start());
        self.controllers.iter_mut().for_each(|it| it.launch());
        self.controllers.iter_mut().for_each(|it| it.wait_booted());
        for broker in 0..self.brokers.len() {
            self.brokers[broker].start();
            self.wait_whole();
        }
    }

    /// Returns all processes in an order in which they can be started.
    pub fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nameservers.iter_mut().chain(&mut self.controllers).chain(&mut self.brokers)
    }

    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the network of the cluster's hosts, unless all processes are on loopback.
    pub fn network(&self) -> Option<Arc<Network>> {
        self.nameservers.iter().chain(&self.controllers).find_map(|it| it.network.clone())
    }

    pub fn nameserver(&self) -> &str {
        &self.nameserver_addresses[0]
    }

    /// Returns `host:port;…` of all nameservers, as configuration files and Java clients expect it.
    pub fn nameserver_list(&self) -> String {
        self.nameserver_addresses.join(";")
    }

    pub fn broker_list(&self) -> String {
        self.brokers.iter().map(|it| it.address.clone()).collect::<Vec<_>>().join(";")
    }

    pub fn controller_list(&self) -> String {
        self.controllers.iter().map(|it| it.address.clone()).collect::<Vec<_>>().join(";")
    }

    /// Returns the controller leader, if a running controller names it and it runs itself.
    pub fn leader(&self) -> Option<usize> {
        let named =
            self.controllers.iter().filter(|it| it.runs()).find_map(|it| queries::leader_according_to(&it.address))?;
        self.controllers.iter().position(|it| it.runs() && it.address == named)
    }

    #[track_caller]
    pub fn wait_leader(&self) -> usize {
        wait_for("a controller leads", TIMEOUT, || self.leader())
    }

    /// Asks for [`Cluster::replicas`] until there is an answer. On a busy machine one question may get none in time.
    #[track_caller]
    pub fn wait_replicas(&self) -> Replicas {
        wait_for("the controller leader names a master", TIMEOUT, || self.replicas())
    }

    /// Returns what the controller leader has committed about the broker set. `None` also if the set has no master.
    pub fn replicas(&self) -> Option<Replicas> {
        queries::replicas(&self.controllers[self.leader()?].address, BROKER_SET)
    }

    /// Returns the index of the broker at `address`.
    pub fn broker_at(&self, address: &str) -> Option<usize> {
        self.brokers.iter().position(|it| it.address == address)
    }

    /// Returns the broker that the controllers call master, if it runs.
    pub fn master(&self) -> Option<usize> {
        let master = self.broker_at(&self.replicas()?.master_address)?;
        self.brokers[master].runs().then_some(master)
    }

    #[track_caller]
    pub fn wait_master(&self) -> usize {
        wait_for("the set has a running master", TIMEOUT, || self.master())
    }

    /// Waits until a running master has exactly the running brokers in its SyncStateSet.
    #[track_caller]
    pub fn wait_whole(&self) -> Replicas {
        self.whole_within(TIMEOUT).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Does the same, and returns an error if it does not happen in time.
    pub fn whole_within(&self, timeout: Duration) -> Result<Replicas, String> {
        let running: Vec<_> = self.brokers.iter().filter(|it| it.runs()).map(|it| it.address.clone()).collect();
        let mut last = None;
        let whole = ask_within(timeout, || {
            let found = self.replicas()?;
            let members: Vec<_> = found.in_sync.iter().filter_map(|id| found.addresses.get(id)).collect();
            let all_are_in = members.len() == running.len() && running.iter().all(|it| members.contains(&it));
            let is_whole = all_are_in && running.contains(&found.master_address);
            last = Some(found);
            is_whole.then(|| last.clone())?
        });
        whole.ok_or_else(|| format!("waited {timeout:?} in vain for {running:?} in the set; last: {last:?}"))
    }

    /// Waits until the set has a running master at a later epoch than `epoch`.
    #[track_caller]
    pub fn wait_master_after(&self, epoch: i32) -> Replicas {
        wait_for("a master at a later epoch", TIMEOUT, || {
            self.replicas().filter(|it| it.master_epoch > epoch && self.master().is_some())
        })
    }

    /// Makes `broker`, which is in the set, master with an operator's command, and waits until all brokers are in its
    /// set.
    #[track_caller]
    pub fn switch_to(&self, broker: usize) -> Replicas {
        let before = self.wait_whole();
        let address = &self.brokers[broker].address;
        // The old id of a replica that was wiped has the same address.
        let is_it = |id: &&i64| before.addresses.get(id) == Some(address);
        let id = *before.in_sync.iter().find(is_it).expect("a member of the set");
        wait_until("the leader elects the replica it is told to", TIMEOUT, || {
            let leader = &self.controllers[self.wait_leader()].address;
            queries::elect(leader, CLUSTER_NAME, BROKER_SET, id).is_ok_and(|it| it.code == queries::OK)
        });
        let after = self.wait_master_after(before.master_epoch);
        assert_eq!(after.master_id, id);
        self.wait_whole()
    }

    /// Returns the epoch history of each running broker, or `None` for one that does not answer.
    pub fn epochs_or_silence(&self) -> Vec<(&str, Option<Epochs>)> {
        let running = self.brokers.iter().filter(|it| it.runs());
        running.map(|it| (&*it.name, queries::epochs(&it.address))).collect()
    }

    /// Waits until all running brokers' logs have the same end, and returns their epoch histories. Call it only without
    /// load.
    #[track_caller]
    pub fn wait_equal_logs(&self) -> Vec<Epochs> {
        wait_for("all replicas have the same log end", TIMEOUT, || {
            let all: Vec<_> = self.epochs_or_silence().into_iter().map(|it| it.1).collect::<Option<_>>()?;
            all.iter().all(|it: &Epochs| it.max_offset == all[0].max_offset).then_some(all)
        })
    }
}

impl Cluster {
    /// Keeps the folder with all files of the processes if `BATON_KEEP` is set.
    pub fn keep_if_asked(&mut self) {
        if std::env::var_os("BATON_KEEP").is_some() {
            self.folder.disable_cleanup(true);
            eprintln!("---- kept: {}", self.folder.path().display());
        }
    }
}

/// If the test has failed, prints the last lines of each process's log.
impl Drop for Cluster {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        self.keep_if_asked();
        for node in self.controllers.iter().chain(&self.nameservers).chain(&self.brokers) {
            let log = std::fs::read(node.folder.join("output.log")).unwrap_or_default();
            eprintln!(
                "---- {} ({}), its last lines:\n{}",
                node.name,
                node.address,
                tail(&String::from_utf8_lossy(&log), 40)
            );
        }
    }
}
