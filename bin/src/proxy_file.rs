//! Reads `rmq-proxy.json`, the file of RocketMQ's proxy, as settings of `mqbroker` or `mqproxy`.

use node::properties::{Mistake, Origin, Sources};
use serde_json::{Map, Value};
use std::path::{Path, PathBuf};

const ACCESS_CONTROL: [&str; 3] = ["authenticationEnabled", "authorizationEnabled", "enableACL"];
/// Keys that both programs have.
const SHARED: [&str; 7] = [
    "grpcServerPort",
    "namesrvAddr",
    "remotingListenPort",
    "remotingAccessAddr",
    "brokerSetPorts",
    "remotingAdministrationEnabled",
    "trustedProxies",
];
/// Keys about the content of calls, which only a broker reads.
const OF_CALLS: [&str; 5] = [
    "enableTopicMessageTypeCheck",
    "defaultInvisibleTimeMills",
    "minInvisibleTimeMillsForRecv",
    "maxInvisibleTimeMills",
    "maxDelayTimeMills",
];
const OTHERS: [&str; 6] =
    ["proxyMode", "brokerConfigPath", "rocketMQClusterName", "tlsTestModeEnable", "tlsCertPath", "tlsKeyPath"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Pass calls on to the brokers of a cluster
    Cluster,
    /// Be a broker, as `mqbroker --enable-proxy`
    Local,
}

pub struct ProxyFile {
    settings: Vec<Setting>,
}

struct Setting {
    origin: Origin,
    key: String,
    value: String,
}

impl ProxyFile {
    pub fn read(path: &Path) -> Result<ProxyFile, Mistake> {
        let name = path.display().to_string();
        let mistake = |text: String| Mistake { origin: None, text: format!("{name}: {text}") };
        let text = node::text_file::read(path).map_err(|why| mistake(format!("cannot read: {why}")))?;
        let text = proto::json::without_comments(&text);
        let all: Map<String, Value> =
            proto::json::from_slice(text.as_bytes()).map_err(|why| mistake(format!("want one JSON object: {why}")))?;
        let setting = |(key, value): (String, Value)| {
            let has_key = |line: &str| line.split(['"', '\'', ':', ',', '{']).any(|word| word.trim() == key);
            let line = text.lines().position(has_key).unwrap_or(0) + 1;
            Setting {
                origin: Origin::Line { path: name.as_str().into(), line },
                key: spelt_right(&key),
                value: value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            }
        };
        Ok(ProxyFile { settings: all.into_iter().filter(|it| !it.1.is_null()).map(setting).collect() })
    }

    pub fn mode(&self) -> Result<Option<Mode>, Mistake> {
        let Some(Setting { origin, value, .. }) = self.get("proxyMode") else { return Ok(None) };
        clap::ValueEnum::from_str(value, true).map(Some).map_err(|_| Mistake {
            origin: Some(origin.clone()),
            text: format!("`proxyMode={}`: want local or cluster", proto::printable(value)),
        })
    }

    /// The broker's file in local mode.
    pub fn broker_file(&self) -> Option<PathBuf> {
        self.get("brokerConfigPath").filter(|it| !it.value.trim().is_empty()).map(|it| PathBuf::from(&it.value))
    }

    /// Whether the file expects clients to need a user. A value that is not `false` counts as a yes.
    pub fn wants_users(&self) -> bool {
        self.settings.iter().any(|it| ACCESS_CONTROL.contains(&it.key.as_str()) && !it.is_off())
    }

    /// `broker_file` is the file that this broker reads besides.
    pub fn add_for_broker(&self, sources: &mut Sources, broker_file: Option<&Path>) {
        for setting in self.add_shared(sources) {
            match setting.key.as_str() {
                key if OF_CALLS.contains(&key) => setting.add_as(key, sources),
                "rocketMQClusterName" => {}
                "brokerConfigPath" if broker_file == Some(Path::new(&setting.value)) => {}
                "brokerConfigPath" => setting.ignore("here: the command line names the broker's file", sources),
                _ => setting.ignore("here: the broker's file rules both protocols", sources),
            }
        }
    }

    pub fn add_for_proxy(&self, sources: &mut Sources) {
        for setting in self.add_shared(sources) {
            match setting.key.as_str() {
                key if ACCESS_CONTROL.contains(&key) && setting.is_off() => {}
                key if ACCESS_CONTROL.contains(&key) => {
                    sources.setting(setting.origin.clone(), "authenticationEnabled", "true");
                }
                key if OF_CALLS.contains(&key) => setting.ignore("here: write it into the brokers' files", sources),
                "brokerConfigPath" => setting.ignore("without `\"proxyMode\": \"local\"`", sources),
                key => setting.add_as(key, sources),
            }
        }
    }

    /// Adds what means the same to both programs, and returns the rest.
    fn add_shared(&self, sources: &mut Sources) -> Vec<&Setting> {
        // RocketMQ's proxy reads its certificate only outside its test mode, which is on by default.
        let has_certificate = self.get("tlsTestModeEnable").is_some_and(Setting::is_off);
        let mut rest = Vec::new();
        for setting in &self.settings {
            match setting.key.as_str() {
                "tlsCertPath" | "tlsKeyPath" if !has_certificate => {
                    setting.ignore("without `\"tlsTestModeEnable\": false`", sources);
                }
                "tlsCertPath" => setting.add_as("tls.server.certPath", sources),
                "tlsKeyPath" => setting.add_as("tls.server.keyPath", sources),
                "tlsTestModeEnable" | "proxyMode" => {}
                key if SHARED.contains(&key) => setting.add_as(key, sources),
                _ => rest.push(setting),
            }
        }
        rest
    }

    fn get(&self, key: &str) -> Option<&Setting> {
        self.settings.iter().find(|it| it.key == key)
    }
}

impl Setting {
    fn is_off(&self) -> bool {
        self.value.eq_ignore_ascii_case("false")
    }

    fn add_as(&self, key: &str, sources: &mut Sources) {
        sources.setting(self.origin.clone(), key, &self.value);
    }

    fn ignore(&self, why: &str, sources: &mut Sources) {
        sources.remark(format!("{}: `{}` has no effect {why}", self.origin, proto::printable(&self.key)));
    }
}

/// RocketMQ's guide has `nameSrvAddr`, so neither case nor `_` and `-` count in a known key.
fn spelt_right(written: &str) -> String {
    let letters = written.replace(['_', '-'], "");
    let mut known = ACCESS_CONTROL.into_iter().chain(SHARED).chain(OF_CALLS).chain(OTHERS);
    known.find(|it| it.eq_ignore_ascii_case(&letters)).unwrap_or(written).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::properties::Loaded;

    fn read(text: &str) -> Result<ProxyFile, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        ProxyFile::read(file.path()).map_err(|it| it.to_string())
    }

    fn for_broker(text: &str) -> Loaded<broker::Config> {
        let mut sources = Sources::default();
        read(text).unwrap().add_for_broker(&mut sources, None);
        sources.read()
    }

    fn for_proxy(text: &str) -> Loaded<proxy::Config> {
        let mut sources = Sources::default();
        read(text).unwrap().add_for_proxy(&mut sources);
        sources.read()
    }

    #[test]
    fn a_broker_takes_its_keys_from_a_file_that_windows_has_saved_and_names_the_others() {
        let loaded = for_broker("\u{feff}{\r\n\"grpcServerPort\": 9081,\r\n\"authenticationEnabled\": true\r\n}\r\n");
        assert_eq!((loaded.config.grpc_server_port, loaded.config.authentication_enabled), (9081, false));
        assert!(loaded.remarks[0].contains(":3: `authenticationEnabled` has no effect"), "{:?}", loaded.remarks);
    }

    #[test]
    fn comments_and_other_spellings_change_nothing() {
        let text =
            "{\n// \"nameSrvAddr\": \"old:1\",\n\"nameSrvAddr\": \"new:1\", /* here */\n\"grpc_server_port\": 9081,\n}";
        let (proxy, broker) = (for_proxy(text), for_broker(text));
        assert_eq!((&*proxy.config.namesrv_addr, proxy.config.grpc_server_port), ("new:1", 9081));
        assert_eq!((broker.config.namesrv_addr.as_deref(), broker.config.grpc_server_port), (Some("new:1"), 9081));
        assert!(proxy.origins["namesrvAddr"].to_string().ends_with(":3"));
        assert!(proxy.unknown.is_empty() && broker.remarks.is_empty());
    }

    #[test]
    fn limits_go_to_the_broker_and_a_proxy_says_where_they_belong() {
        let text = r#"{"maxDelayTimeMills": 5000, "maxInvisibleTimeMills": 60000, "minInvisibleTimeMillsForRecv": 20}"#;
        let config = for_broker(text).config;
        assert_eq!(config.max_delay_time_mills, 5_000);
        assert_eq!(config.max_invisible_time_mills, 60_000);
        assert_eq!(config.min_invisible_time_mills_for_recv, 20);
        let remarks = for_proxy(text).remarks;
        assert_eq!(remarks.iter().filter(|it| it.ends_with("write it into the brokers' files")).count(), 3);
    }

    #[test]
    fn ports_that_were_meant_for_users_are_not_opened_for_everybody() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, r#"{"authenticationEnabled": true, "remotingListenPort": 18080}"#).unwrap();
        for (setting, ports) in
            [("authenticationEnabled=false", [0, 0]), ("authenticationEnabled=true", [proxy::GRPC_PORT, 18080])]
        {
            let line = ["mqbroker", "--enable-proxy", "--proxyConfigPath", file.path().to_str().unwrap(), setting];
            let sources = <crate::BrokerArgs as clap::Parser>::parse_from(line).sources().unwrap();
            let config = sources.read::<broker::Config>().config;
            let remoting = sources.read::<proxy::RemotingConfig>().config;
            assert_eq!([config.grpc_server_port, remoting.remoting_listen_port], ports);
        }
    }

    #[test]
    fn any_key_that_asks_for_users_makes_a_proxy_ask_for_them() {
        assert!(for_proxy(r#"{"enableAcl": true, "authenticationEnabled": false}"#).config.authentication_enabled);
        assert!(!for_proxy(r#"{"authorizationEnabled": false}"#).config.authentication_enabled);
    }

    #[test]
    fn a_broken_file_and_an_unknown_mode_are_refused_with_their_lines() {
        let why = read("{\n\"a\": 1\n\"b\": 2}").err().unwrap();
        assert!(why.contains("at line 3"), "{why}");
        let why = read("{\n\"proxyMode\": \"locale\"}").unwrap().mode().unwrap_err().to_string();
        assert!(why.ends_with(":2: `proxyMode=locale`: want local or cluster"), "{why}");
    }
}
