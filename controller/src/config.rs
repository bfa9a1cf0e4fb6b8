//! Configuration: RocketMQ's keys for a controller, and ours, with what must hold between them.
//!
//! Each key's doc comment is its line in docs/CONFIGURATION.md (tests/tidy/configuration_page.rs).

mod jraft;

pub use node::access::Settings as AccessSettings;

use node::properties::{list, path_problem};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;

/// What a controller's file may hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Config {
    /// The file that this was read from, if any; not a key.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Where to listen in place of all addresses, if the own entry is no address of this host; not a key.
    #[serde(skip)]
    pub fallback_ip: Option<std::net::IpAddr>,
    /// How many brokers the DLedger group of this controller has, or 0 if it runs in no broker; not a key.
    #[serde(skip)]
    pub dledger_brokers: usize,

    // # The group
    /// All controllers of the group, each as `id-host:port`. Brokers and the other controllers connect to these
    /// addresses. Default: none.
    pub controller_d_leger_peers: String,
    /// The id of this controller in `controllerDLegerPeers`. Default: none.
    pub controller_d_leger_self_id: String,
    /// All controllers of a group have the same group name.
    pub controller_d_leger_group: String,
    /// The controller keeps its data in this folder, which no other controller may use. Default: `~/DLedgerController/`
    /// and its id.
    pub controller_store_path: String,
    /// The controller listens on this address. It listens on all if its own host is no address of this machine, or a
    /// name for a loopback address or for several. Default: its own host in `controllerDLegerPeers`.
    pub bind_address: String,
    /// The controller waits until `mqadmin addController` adds it to an existing group. Leave it `false` in a new
    /// group.
    pub controller_join: bool,

    // # Elections
    /// When no replica in the SyncStateSet is alive, another one may become master. Acknowledged messages may be lost.
    pub enable_elect_unclean_master: bool,
    /// A master whose ports refuse connections counts as dead at once, or after its lease if it acknowledges without
    /// its whole set. So does the controllers' leader. Set `false` if a proxy may refuse in its place.
    pub elect_on_refused_connection: bool,
    /// A broker counts as dead after this time without a heartbeat, unless it names its own timeout. Unit: ms.
    pub default_heartbeat_timeout_mills: u64,
    /// A master whose disk has taken no write for this long is replaced. Less than 1500 counts as that. Unit: ms.
    pub disk_stall_timeout_mills: u64,
    /// If only other controllers hear a master, the leader waits at most this long before it replaces it. Unit: ms.
    pub witness_wait_mills: u64,
    /// After this many elections within `automaticMasterChangesWindowMills` the next ones of that broker set are
    /// delayed. 0 sets no limit.
    pub max_automatic_master_changes: usize,
    /// The time in which `maxAutomaticMasterChanges` are counted. Unit: ms.
    pub automatic_master_changes_window_mills: u64,
    /// Mastership returns to the in-sync replica with the smallest `brokerElectionPriority`, by a switchover
    /// (OPERATING.md).
    pub enable_preferred_master: bool,
    /// The preferred replica becomes master after it has been the preferred one for this long without a break. Unit:
    /// ms.
    pub preferred_master_delay_mills: u64,
    /// The controller tells brokers of a new master at once. Otherwise they learn of it when they next ask.
    pub notify_broker_role_changed: bool,
    /// The controller checks every broker set at least this often. Heartbeats and closed connections are handled at
    /// once. Unit: ms.
    pub scan_not_active_broker_interval: u64,
    /// The controllers register no more broker sets than this.
    pub max_broker_sets: usize,

    // # Raft
    /// A controller starts an election when it has not heard the leader for one to two times this long. Set it alike on
    /// all controllers, because the leader's lease relies on that. Unit: ms.
    pub election_timeout_mills: u64,
    /// The controller takes a snapshot and shortens its log after this many entries.
    pub snapshot_entries: u64,
    /// The controller also takes a snapshot when the log has grown by this much. A large state waits for more. Unit:
    /// bytes.
    pub snapshot_bytes: u64,

    // # Files of RocketMQ's JRaft controller
    /// `DLedger`: the `controllerDLeger` keys name the group. `jRaft`: the keys below do. The controller runs the same.
    pub controller_type: String,
    /// The members of the group. Baton uses these addresses only as names. RocketMQ: JRaft listens there.
    pub j_raft_init_conf: String,
    /// The addresses of the same members, in the same order. Brokers and the other controllers connect to them.
    /// RocketMQ: only brokers connect to them.
    #[serde(rename = "jRaftControllerRPCAddr")]
    pub j_raft_controller_rpc_addr: String,
    /// The entry of this controller in `jRaftInitConf`.
    pub j_raft_server_id: String,
    /// The name of the group.
    pub j_raft_group_id: String,

    // # Changes while the controller runs
    /// `updateControllerConfig` writes the configuration to this file. Default:
    /// `rocketmqHome/controller/controller.properties`, or no file without `rocketmqHome`.
    pub config_store_path: String,
    /// The folder that `configStorePath` is in by default. Default: none.
    pub rocketmq_home: String,
    /// `updateControllerConfig` refuses to change these keys. It never changes `rocketmqHome` and the keys for TLS and
    /// signatures.
    pub config_black_list: String,

    // # Security
    /// The controllers demand signatures as with `controllerAclEnable`, and for reading too. RocketMQ: demands none.
    pub authentication_enabled: bool,
    #[serde(flatten)]
    pub access: AccessSettings,
    #[serde(flatten)]
    pub tls: node::tls::Settings,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            file: None,
            fallback_ip: None,
            dledger_brokers: 0,
            controller_d_leger_peers: String::new(),
            controller_d_leger_self_id: String::new(),
            controller_d_leger_group: "group1".into(),
            controller_store_path: String::new(),
            bind_address: String::new(),
            controller_join: false,
            enable_elect_unclean_master: false,
            elect_on_refused_connection: true,
            default_heartbeat_timeout_mills: 10_000,
            disk_stall_timeout_mills: 2_000,
            witness_wait_mills: 10_000,
            max_automatic_master_changes: 5,
            automatic_master_changes_window_mills: 60_000,
            enable_preferred_master: false,
            preferred_master_delay_mills: 60_000,
            notify_broker_role_changed: true,
            scan_not_active_broker_interval: 5_000,
            max_broker_sets: 20_000,
            election_timeout_mills: 300,
            snapshot_entries: 10_000,
            snapshot_bytes: 4 * 1024 * 1024,
            controller_type: "DLedger".into(),
            j_raft_init_conf: "localhost:9880,localhost:9881,localhost:9882".into(),
            j_raft_controller_rpc_addr: "localhost:9770,localhost:9771,localhost:9772".into(),
            j_raft_server_id: "localhost:9880".into(),
            j_raft_group_id: "jRaft-Controller".into(),
            config_store_path: String::new(),
            rocketmq_home: String::new(),
            config_black_list: "configBlackList;configStorePath".into(),
            authentication_enabled: false,
            access: AccessSettings::default(),
            tls: node::tls::Settings::default(),
        }
    }
}

/// Two keys that do not go together, or one that is needed and not there. Names the key and the cure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    #[error(
        "`controllerDLegerPeers` is missing: list all controllers, as in \
         n0-10.0.0.1:9878;n1-10.0.0.2:9878;n2-10.0.0.3:9878"
    )]
    NoPeers,
    #[error("`controllerDLegerSelfId` is missing: name which of `controllerDLegerPeers` this process is")]
    NoSelfId,
    #[error("`controllerDLegerPeers`: `{0}`: want id-host:port, as in n0-10.0.0.1:9878")]
    BadPeer(String),
    #[error("`controllerDLegerPeers`: id {0} stands there twice: each controller needs its own")]
    DuplicateId(String),
    #[error("`controllerDLegerPeers`: address {0} stands there twice: each controller needs its own")]
    DuplicateAddress(String),
    #[error("`controllerDLegerSelfId={self_id}` is not among `controllerDLegerPeers` ({known}): correct one of them")]
    SelfIdUnknown { self_id: String, known: String },
    #[error(
        "`{key}`: {address} cannot be reached from the other hosts in the list: give each controller the \
         address by which brokers and the other controllers reach it (use `bindAddress` to listen elsewhere)"
    )]
    NotReachable { key: &'static str, address: String },
    #[error("`controllerType={0}`: want DLedger or jRaft")]
    UnknownType(String),
    #[error(
        "`jRaftControllerRPCAddr` names {rpc} controllers and `jRaftInitConf` {raft}: list the same ones in both, in \
         the same order, separated by `,`"
    )]
    JRaftLists { raft: usize, rpc: usize },
    #[error("`{key}`: `{value}`: want host:port, as in 10.0.0.1:9880")]
    BadJRaftPeer { key: &'static str, value: String },
    #[error("`jRaftInitConf`: {0} stands there twice: each controller needs its own")]
    DuplicateJRaftPeer(String),
    #[error("`jRaftControllerRPCAddr`: {0} stands there twice: each controller needs its own")]
    DuplicateJRaftAddress(String),
    #[error("`jRaftServerId={server_id}` is not in `jRaftInitConf` ({known}): correct one of them")]
    JRaftServerUnknown { server_id: String, known: String },
    #[error(
        "`{0}` is missing: `controllerAclEnable=true` and `authenticationEnabled=true` need both controllerAccessKey \
         and controllerSecretKey"
    )]
    NoCredentials(&'static str),
    #[error("`{key}={value}`: want {want}")]
    OutOfRange { key: &'static str, value: u64, want: &'static str },
}

/// The controller reads these keys whenever it needs them, and the others once, when it starts.
const READ_ANEW: [&str; 12] = [
    "maxBrokerSets",
    "enableElectUncleanMaster",
    "notifyBrokerRoleChanged",
    "scanNotActiveBrokerInterval",
    "electOnRefusedConnection",
    "diskStallTimeoutMills",
    "defaultHeartbeatTimeoutMills",
    "witnessWaitMills",
    "maxAutomaticMasterChanges",
    "automaticMasterChangesWindowMills",
    "enablePreferredMaster",
    "preferredMasterDelayMills",
];

/// A day. What is longer was meant in another unit, and arithmetic on times must not overflow.
const LONGEST_TIME: u64 = 86_400_000;

/// Brokers probe their disks once a second. With a shorter timeout, healthy replicas could not be elected.
const SHORTEST_DISK_STALL: u64 = 1_500;

/// Which of RocketMQ's controllers a file was written for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavour {
    DLedger,
    JRaft,
}

/// The members of the group. Raft ids count from 1 in the order of the names, whatever the order in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peers {
    pub names: Vec<String>,
    /// Raft id to `host:port`.
    pub addresses: BTreeMap<u64, String>,
    pub self_id: u64,
}

impl Peers {
    pub fn name(&self, id: u64) -> Option<&str> {
        self.names.get((id as usize).checked_sub(1)?).map(String::as_str)
    }

    pub fn address_of(&self, name: &str) -> Option<&str> {
        let at = self.names.iter().position(|it| it == name)?;
        self.addresses.get(&(at as u64 + 1)).map(String::as_str)
    }

    pub fn own_address(&self) -> &str {
        self.addresses.get(&self.self_id).map_or("", String::as_str)
    }

    /// Everybody but this controller.
    pub fn others(&self) -> BTreeMap<u64, String> {
        self.addresses.iter().filter(|it| *it.0 != self.self_id).map(|(id, it)| (*id, it.clone())).collect()
    }
}

impl Config {
    /// Whether a change by `updateControllerConfig` has an effect without a restart.
    pub fn is_read_anew(key: &str) -> bool {
        READ_ANEW.contains(&key)
    }

    /// The `diskStallTimeoutMills` in force.
    pub fn disk_stall_timeout(&self) -> u64 {
        self.disk_stall_timeout_mills.max(SHORTEST_DISK_STALL)
    }

    /// Everything that is wrong, in words that begin with the key.
    pub fn problems(&self) -> Vec<String> {
        let mut all: Vec<_> = self.out_of_range().iter().map(ToString::to_string).collect();
        all.extend(self.members().err().iter().flatten().map(ToString::to_string));
        all.extend(self.access.problems());
        let paths = [
            ("controllerStorePath", &self.controller_store_path),
            ("configStorePath", &self.config_store_path),
            ("rocketmqHome", &self.rocketmq_home),
        ];
        all.extend(paths.into_iter().filter_map(|(key, path)| path_problem(key, path)));
        all
    }

    /// Fails if the changed configuration is invalid, or renames this controller or its group.
    pub fn check_change(&self, changed: &Config) -> Result<(), String> {
        changed.problems().into_iter().next().map_or(Ok(()), Err)?;
        let own_name = |it: &Config| it.peers().ok().and_then(|peers| peers.name(peers.self_id).map(str::to_owned));
        if (self.group(), own_name(self)) != (changed.group(), own_name(changed)) {
            return Err("nothing was changed: a controller's data belongs to its name and its group's name".to_owned());
        }
        Ok(())
    }

    /// Checks what no single value can tell.
    pub fn peers(&self) -> Result<Peers, ConfigError> {
        self.out_of_range().into_iter().next().map_or(Ok(()), Err)?;
        self.members().map_err(|mut all| all.remove(0))
    }

    /// Fails with all mistakes of the list, of which there is at least one.
    fn members(&self) -> Result<Peers, Vec<ConfigError>> {
        let mut mistakes = Vec::new();
        let (by_name, own) = match self.flavour().map_err(|it| vec![it])? {
            Flavour::JRaft => jraft::members(self, &mut mistakes),
            Flavour::DLedger => dledger_members(self, &mut mistakes),
        };
        mistakes.extend(unreachable(self.peers_key(), &by_name));
        if !mistakes.is_empty() {
            return Err(mistakes);
        }
        let names = by_name.keys().cloned().collect::<Vec<_>>();
        let self_id = names.iter().take_while(|it| *it != own).count() as u64 + 1;
        Ok(Peers { names, addresses: (1..).zip(by_name.into_values()).collect(), self_id })
    }

    fn out_of_range(&self) -> Vec<ConfigError> {
        let times = [
            ("scanNotActiveBrokerInterval", self.scan_not_active_broker_interval),
            ("diskStallTimeoutMills", self.disk_stall_timeout_mills),
            ("defaultHeartbeatTimeoutMills", self.default_heartbeat_timeout_mills),
            ("witnessWaitMills", self.witness_wait_mills),
            ("automaticMasterChangesWindowMills", self.automatic_master_changes_window_mills),
            ("preferredMasterDelayMills", self.preferred_master_delay_mills),
        ];
        let too_long = times.into_iter().filter(|it| it.1 > LONGEST_TIME);
        let want = "milliseconds, at most a day";
        let mut all: Vec<_> = too_long.map(|(key, value)| ConfigError::OutOfRange { key, value, want }).collect();
        if self.default_heartbeat_timeout_mills < 500 {
            let (key, value) = ("defaultHeartbeatTimeoutMills", self.default_heartbeat_timeout_mills);
            all.push(ConfigError::OutOfRange { key, value, want: "milliseconds, from 500 to a day" });
        }
        if !(50..=60_000).contains(&self.election_timeout_mills) {
            let (key, value) = ("electionTimeoutMills", self.election_timeout_mills);
            all.push(ConfigError::OutOfRange { key, value, want: "50 to 60000" });
        }
        if self.max_broker_sets == 0 {
            all.push(ConfigError::OutOfRange { key: "maxBrokerSets", value: 0, want: "at least 1" });
        }
        all
    }

    pub fn flavour(&self) -> Result<Flavour, ConfigError> {
        match self.controller_type.trim() {
            it if it.eq_ignore_ascii_case("jRaft") => Ok(Flavour::JRaft),
            it if it.eq_ignore_ascii_case("DLedger") => Ok(Flavour::DLedger),
            other => Err(ConfigError::UnknownType(other.to_owned())),
        }
    }

    /// The group's name, by the keys of either flavour.
    pub fn group(&self) -> &str {
        match self.flavour() {
            Ok(Flavour::JRaft) => &self.j_raft_group_id,
            _ => &self.controller_d_leger_group,
        }
    }

    /// The key that lists the addresses of all controllers.
    fn peers_key(&self) -> &'static str {
        match self.flavour() {
            Ok(Flavour::JRaft) => "jRaftControllerRPCAddr",
            _ => "controllerDLegerPeers",
        }
    }

    /// What is allowed but probably not meant.
    pub fn warnings(&self, peers: &Peers) -> Vec<String> {
        let count = peers.names.len();
        let survives = (count - 1) / 2;
        let even = format!(
            "`{}` names {count} controllers: an even number tolerates no more failures ({survives}) than {} would; \
             use 1, 3 or 5",
            self.peers_key(),
            count - 1
        );
        let (given, used) = (self.disk_stall_timeout_mills, self.disk_stall_timeout());
        let raised = format!("`diskStallTimeoutMills={given}` is beyond the limit, and counts as {used}");
        count.is_multiple_of(2).then_some(even).into_iter().chain((given != used).then_some(raised)).collect()
    }

    /// Where to listen: the own peer entry, with its host replaced by `bindAddress` if that is set.
    pub fn listen_address(&self, peers: &Peers) -> String {
        let own = peers.own_address();
        match (self.bind_address.trim(), own.rsplit_once(':')) {
            ("", _) | (_, None) => own.to_owned(),
            (host, Some((_, port))) => format!("{host}:{port}"),
        }
    }

    pub fn store_path(&self) -> PathBuf {
        match self.controller_store_path.trim() {
            "" => {
                let home = std::env::home_dir().unwrap_or_else(|| PathBuf::from("."));
                match self.flavour() {
                    Ok(Flavour::JRaft) => home.join("jRaftController").join(self.j_raft_server_id.trim()),
                    _ => home.join("DLedgerController").join(self.controller_d_leger_self_id.trim()),
                }
            }
            path => PathBuf::from(path),
        }
    }

    /// Where `updateControllerConfig` persists, if anywhere.
    pub fn persist_path(&self) -> Option<PathBuf> {
        match (self.config_store_path.trim(), self.rocketmq_home.trim()) {
            ("", "") => None,
            ("", home) => Some(PathBuf::from(home).join("controller").join("controller.properties")),
            (path, _) => Some(PathBuf::from(path)),
        }
    }

    /// Whether the next start finds what `updateControllerConfig` persists: `configStorePath` is the file that this
    /// controller was started with. RocketMQ never reads another one.
    pub fn is_read_back(&self) -> bool {
        let real = |it: PathBuf| std::fs::canonicalize(it).ok();
        let persisted = self.persist_path().and_then(real);
        persisted.is_some() && persisted == self.file.clone().and_then(real)
    }

    /// For an operator whose change would not be found there.
    pub fn where_to_keep(&self) -> String {
        let file = self.file.as_ref().map_or("its file".to_owned(), |it| it.display().to_string());
        format!("to keep it, write it into {file}")
    }
}

/// Name → address of the members that can be read, and the name of this one.
fn dledger_members<'a>(config: &'a Config, mistakes: &mut Vec<ConfigError>) -> (BTreeMap<String, String>, &'a str) {
    let (peers, own) = (|| list(&config.controller_d_leger_peers), config.controller_d_leger_self_id.trim());
    let (mut by_name, mut addresses) = (BTreeMap::new(), Vec::new());
    for peer in peers() {
        let Some((name, address)) = split(peer) else {
            mistakes.push(ConfigError::BadPeer(peer.to_owned()));
            continue;
        };
        if addresses.contains(&address) {
            mistakes.push(ConfigError::DuplicateAddress(address.to_owned()));
        }
        addresses.push(address);
        if by_name.insert(name.to_owned(), address.to_owned()).is_some() {
            mistakes.push(ConfigError::DuplicateId(name.to_owned()));
        }
    }
    // An entry that cannot be read may be the own one.
    let may_be_listed = by_name.contains_key(own) || peers().any(|it| split(it).is_none() && it.starts_with(own));
    if peers().next().is_none() {
        mistakes.push(ConfigError::NoPeers);
    } else if own.is_empty() {
        mistakes.push(ConfigError::NoSelfId);
    } else if !may_be_listed {
        let known = by_name.keys().cloned().collect::<Vec<_>>().join(", ");
        mistakes.push(ConfigError::SelfIdUnknown { self_id: own.to_owned(), known });
    }
    (by_name, own)
}

fn split(peer: &str) -> Option<(&str, &str)> {
    let (name, address) = peer.split_once('-')?;
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse::<u16>().ok()?;
    (!name.is_empty() && !host.is_empty() && port != 0).then_some((name, address))
}

fn is_local(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |it| it.0).trim_matches(['[', ']']);
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|it| it.is_loopback())
}

/// A loopback address is fine as long as everybody is on this host.
fn unreachable(key: &'static str, by_name: &BTreeMap<String, String>) -> Vec<ConfigError> {
    let anywhere = |address: &str| address.starts_with("0.0.0.0:") || address.starts_with("[::]:");
    let all_local = by_name.values().all(|it| is_local(it) || anywhere(it));
    let wrong = by_name.values().filter(|it| anywhere(it) || (!all_local && is_local(it)));
    wrong.map(|it| ConfigError::NotReachable { key, address: it.clone() }).collect()
}

#[cfg(test)]
mod tests;
