//! The nameserver's settings, by RocketMQ's keys and with its defaults.
//!
//! Each key's doc comment is its line in docs/CONFIGURATION.md (tests/tidy/configuration_page.rs).

use node::properties::{self, NotChanged};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::PathBuf;

/// One nameserver process. Keys of Java's nameserver that are not here (pool sizes, Netty buffers) have no meaning in
/// this implementation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Config {
    /// The file that this was read from, if any; not a key. `updateNamesrvConfig` writes into it.
    #[serde(skip)]
    pub file: Option<PathBuf>,
    /// Whether a client's question for an unknown topic creates it; not a key. Only `baton dev` does that.
    #[serde(skip)]
    pub creates_topics: bool,

    // # Address
    /// Brokers, clients, tools and health checks connect to this port. 0 lets the system choose.
    pub listen_port: u16,
    /// The nameserver listens on this address of its host.
    pub bind_address: String,
    /// A connection without traffic for this long is closed, and its broker leaves the routes. Unit: s.
    pub server_channel_max_idle_time_seconds: u64,
    /// The process also runs a controller. The same file holds the controller's keys.
    pub enable_controller_in_namesrv: bool,

    // # Routes
    /// The nameserver copies routes from these nameservers, and asks them before it drops most of its brokers
    /// (DEPLOYMENT.md). The list may contain its own address. Default: none.
    pub namesrv_peers: String,
    /// The nameserver removes silent brokers from its routes at this interval. Unit: ms.
    pub scan_not_active_broker_interval: u64,
    /// The nameserver refuses route requests for `waitSecondsForService` after its start, so that brokers can register
    /// first.
    pub need_wait_for_service: bool,
    /// How long `needWaitForService` refuses route requests. Unit: s.
    pub wait_seconds_for_service: u64,
    /// Routes name the slave with the smallest id as master where brokers run with `enableSlaveActingMaster`.
    pub support_acting_master: bool,
    /// A registration removes the broker's topics that it does not list. Leave it `false` for Java's brokers with
    /// `enableSplitRegistration`. Baton's masters need no such setting.
    pub delete_topic_with_broker_registration: bool,
    /// The nameserver answers requests for the list of all topics.
    pub enable_all_topic_list: bool,
    /// The nameserver answers requests for the topics of one cluster or unit.
    pub enable_topic_list: bool,
    /// Routes contain the order configuration of their topic.
    pub order_message_enable: bool,
    /// A broker gets the order configuration of all topics when it registers.
    pub return_order_topic_config_to_broker: bool,

    // # Files
    /// The nameserver keeps its key-value settings in this file. Nameservers on one machine need a file each. Default:
    /// `rocketmqHome/namesrv/kvConfig.json`.
    pub kv_config_path: String,
    /// `updateNamesrvConfig` writes the configuration to this file if the nameserver was started without one. Default:
    /// `rocketmqHome/namesrv/namesrv.properties`.
    pub config_store_path: String,
    /// The folder that both files are in by default. Default: `~`.
    pub rocketmq_home: String,
    /// `updateNamesrvConfig` refuses to change these keys. It never changes `rocketmqHome` and the keys for TLS.
    pub config_black_list: String,

    // # Security
    /// Only users of the brokers look up routes (SECURITY.md). Needs the shared secret. RocketMQ: everybody does.
    pub authentication_enabled: bool,
    /// Users look up only the topics that they may read or write. This switches `authenticationEnabled` on, too.
    /// RocketMQ: everybody looks up every topic.
    pub authorization_enabled: bool,
    #[serde(flatten)]
    pub access: node::access::Settings,
    #[serde(flatten)]
    pub tls: node::tls::Settings,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            file: None,
            creates_topics: false,
            listen_port: 9876,
            bind_address: "0.0.0.0".into(),
            server_channel_max_idle_time_seconds: 120,
            enable_controller_in_namesrv: false,
            namesrv_peers: String::new(),
            scan_not_active_broker_interval: 5000,
            need_wait_for_service: false,
            wait_seconds_for_service: 45,
            support_acting_master: false,
            delete_topic_with_broker_registration: false,
            enable_all_topic_list: true,
            enable_topic_list: true,
            order_message_enable: false,
            return_order_topic_config_to_broker: true,
            kv_config_path: String::new(),
            config_store_path: String::new(),
            rocketmq_home: String::new(),
            config_black_list: "configBlackList;configStorePath;kvConfigPath".into(),
            authentication_enabled: false,
            authorization_enabled: false,
            access: node::access::Settings::default(),
            tls: node::tls::Settings::default(),
        }
    }
}

/// The nameserver reads these keys whenever it needs them, and the others once, when it starts.
const READ_ANEW: [&str; 9] = [
    "scanNotActiveBrokerInterval",
    "needWaitForService",
    "waitSecondsForService",
    "supportActingMaster",
    "deleteTopicWithBrokerRegistration",
    "enableAllTopicList",
    "enableTopicList",
    "orderMessageEnable",
    "returnOrderTopicConfigToBroker",
];

/// Whether users need policies, too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rights {
    NotNeeded,
    Needed,
}

impl Config {
    /// Whether a change by `updateNamesrvConfig` has an effect without a restart.
    pub fn is_read_anew(key: &str) -> bool {
        READ_ANEW.contains(&key)
    }

    /// What clients need here; `None` if everybody may read.
    pub(crate) fn rights(&self) -> Option<Rights> {
        match (self.authentication_enabled, self.authorization_enabled) {
            (_, true) => Some(Rights::Needed),
            (true, false) => Some(Rights::NotNeeded),
            (false, false) => None,
        }
    }

    pub(crate) fn peers(&self) -> BTreeSet<String> {
        properties::list(&self.namesrv_peers).map(str::to_owned).collect()
    }

    fn wrong_peer(&self) -> Option<String> {
        let is_address = |(host, port): (&str, &str)| {
            !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok_and(|it| it > 0)
        };
        let is_wrong = self.peers().iter().any(|it| !it.rsplit_once(':').is_some_and(is_address));
        is_wrong.then(|| format!("`namesrvPeers={}`: want host:port, several separated by `;`", self.namesrv_peers))
    }

    pub(crate) fn kv_path(&self) -> PathBuf {
        self.path(&self.kv_config_path, "kvConfig.json")
    }

    pub(crate) fn store_path(&self) -> PathBuf {
        self.path(&self.config_store_path, "namesrv.properties")
    }

    fn path(&self, configured: &str, name: &str) -> PathBuf {
        if !configured.is_empty() {
            return configured.into();
        }
        let user_home = || std::env::home_dir().unwrap_or_default();
        let home: PathBuf = if self.rocketmq_home.is_empty() { user_home() } else { (&self.rocketmq_home).into() };
        home.join("namesrv").join(name)
    }

    /// Everything that is wrong, in words that begin with the key.
    pub fn problems(&self) -> Vec<String> {
        let paths = [
            ("rocketmqHome", &self.rocketmq_home),
            ("kvConfigPath", &self.kv_config_path),
            ("configStorePath", &self.config_store_path),
        ];
        let wrong = paths.into_iter().filter_map(|(key, path)| node::properties::path_problem(key, path));
        let bind = &self.bind_address;
        let unbound = bind.parse::<std::net::IpAddr>().is_err();
        let unbound =
            unbound.then(|| format!("`bindAddress={bind}`: want an IP address of this host, or 0.0.0.0 for all"));
        wrong.chain(unbound).chain(self.too_long()).chain(self.wrong_peer()).chain(self.access.problems()).collect()
    }

    /// A time of more than a day was meant in another unit, or would keep dead brokers in the routes for good.
    fn too_long(&self) -> impl Iterator<Item = String> {
        const DAY_SECONDS: u64 = 86_400;
        let times = [
            ("scanNotActiveBrokerInterval", self.scan_not_active_broker_interval, 1000 * DAY_SECONDS),
            ("waitSecondsForService", self.wait_seconds_for_service, DAY_SECONDS),
        ];
        let too_long = times.into_iter().filter(|(_, value, day)| value > day);
        too_long.map(|(key, value, day)| format!("`{key}={value}`: want at most a day; that is {day}"))
    }

    /// The settings after UPDATE_NAMESRV_CONFIG, and the changed keys with their values.
    pub(crate) fn updated(&self, text: &str) -> Result<(Config, Vec<(String, String)>), NotChanged> {
        let is_changeable =
            |key: &str| Config::is_read_anew(key) || self.file.is_some() && properties::may_be_saved(key);
        let (config, settings) = properties::update(self, text, &self.config_black_list, is_changeable)?;
        if let Some(why) = config.too_long().chain(config.wrong_peer()).next() {
            return Err(NotChanged::Unfit(why));
        }
        Ok((Config { file: self.file.clone(), ..config }, settings))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_keys_change_at_once() {
        let text = "# words\nsupportActingMaster = true\nwaitSecondsForService=7";
        let (config, pairs) = Config::default().updated(text).unwrap();
        assert_eq!(config, Config { support_acting_master: true, wait_seconds_for_service: 7, ..Config::default() });
        assert_eq!(pairs.len(), 2);
    }

    #[test]
    fn a_listed_key_refuses_the_whole_update() {
        for key in ["kvConfigPath", "rocketmqHome", "mine"] {
            let config = Config { config_black_list: "other; mine".into(), ..Config::default() };
            assert_eq!(
                config.updated(&format!("enableTopicList=false\n{key}=x")),
                Err(NotChanged::BlackListed),
                "{key}"
            );
        }
    }

    #[test]
    fn the_tls_keys_stand_in_the_same_file_and_cannot_be_changed_over_the_network() {
        let read = |text: &str| node::properties::parse::<Config>("namesrv.conf", text);
        let loaded = read("tls.server.mode=enforcing\ntls.server.keyPassword=secret\n").unwrap();
        assert_eq!(loaded.config.tls.server_mode, node::tls::Mode::Enforcing);
        assert!(loaded.unknown.is_empty());
        assert!(node::properties::print(&loaded.config).contains("tls.server.keyPassword=******\n"));
        assert!(node::properties::print_with_secrets(&loaded.config).contains("tls.server.keyPassword=secret\n"));
        let why = read("tls.server.mode=some\n").unwrap_err().to_string();
        assert!(why.contains("namesrv.conf:1: `tls.server.mode=some`: want"), "{why}");
        assert_eq!(Config::default().updated("tls.enable=true"), Err(NotChanged::BlackListed));
    }

    #[test]
    fn a_peer_needs_a_port() {
        let problems = Config { namesrv_peers: "a:1;b".into(), ..Config::default() }.problems();
        assert_eq!(problems, ["`namesrvPeers=a:1;b`: want host:port, several separated by `;`"]);
    }

    #[test]
    fn a_bad_value_is_named() {
        let error = |text| Config::default().updated(text).unwrap_err().to_string();
        assert_eq!(error("enableTopicList=yes"), "nothing was changed: `enableTopicList=yes`: want true or false");
        assert!(error("waitSecondsForService=-1").contains("`waitSecondsForService=-1`: want an integer from 0"));
        assert!(error("waitSecondForService=1").ends_with("(did you mean `waitSecondsForService`?)"));
        let late = error("enableTopicList=false\nlistenPort=1234");
        assert!(late.starts_with("nothing was changed: `listenPort` is read only at the start"), "{late}");
        let with_file = Config { file: Some("namesrv.conf".into()), ..Config::default() };
        assert_eq!(with_file.updated("listenPort=1234").expect("saved").0.listen_port, 1234);
        assert!(with_file.updated("enableControllerInNamesrv=true").is_err(), "the next start would fail");
    }

    #[test]
    fn a_time_of_more_than_a_day_is_refused_in_a_request_and_in_the_file() {
        for line in ["scanNotActiveBrokerInterval=18446744073709551615", "waitSecondsForService=86401"] {
            let why = Config::default().updated(line).unwrap_err().to_string();
            assert!(why.contains(&format!("`{line}`: want at most a day")), "{why}");
        }
        assert_eq!(Config { wait_seconds_for_service: 86_401, ..Config::default() }.problems().len(), 1);
    }
}
