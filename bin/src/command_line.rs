//! The servers' command lines: RocketMQ's options, and commands from its documentation that newcomers paste.

use crate::Print;
use crate::proxy_file::{Mode, ProxyFile};
use clap::Parser;
use node::properties::{Mistake, Mistakes, Origin, Sources};
use proto::release::Release;
use std::ffi::OsString;
use std::path::PathBuf;

/// Options of all servers.
#[derive(Clone, Debug, Parser)]
pub struct ServerArgs {
    /// Configuration: a file of key=value lines
    #[arg(short = 'c', long = "configFile", value_name = "FILE")]
    pub config_file: Option<PathBuf>,
    /// Print the effective configuration and where it comes from, and exit
    #[arg(short = 'p', long = "print-config", visible_alias = "printConfigItem")]
    pub print_config: bool,
    /// The same without the defaults
    #[arg(short = 'm', long = "printImportantConfig")]
    pub print_given: bool,
    /// Nameservers, host:port separated by `;`. A broker's default: the file's namesrvAddr, then the environment's
    /// NAMESRV_ADDR
    #[arg(short = 'n', long = "namesrvAddr", value_name = "ADDRESSES")]
    pub namesrv: Option<String>,
    /// Settings that replace those of the file
    #[arg(value_name = "KEY=VALUE")]
    pub settings: Vec<String>,
}

/// Options of mqbroker.
#[derive(Debug, Parser)]
pub struct BrokerArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// Keep the listening port open and start the broker again when it dies; SIGUSR2 restarts it in an orderly way
    #[arg(long)]
    pub supervised: bool,
    /// Serve gRPC clients on port 8081 too, where they expect RocketMQ's proxy
    #[arg(long = "enable-proxy")]
    pub enable_proxy: bool,
    /// rmq-proxy.json, the file of RocketMQ's proxy (also -pc)
    #[arg(long = "proxyConfigPath", value_name = "FILE")]
    pub proxy_config: Option<PathBuf>,
}

/// Options of mqproxy.
#[derive(Debug, Parser)]
pub struct ProxyArgs {
    #[command(flatten)]
    pub server: ServerArgs,
    /// rmq-proxy.json, the file of RocketMQ's proxy (also -pc)
    #[arg(long = "proxyConfigPath", value_name = "FILE")]
    pub proxy_config: Option<PathBuf>,
    /// Default: the file's proxyMode, then cluster (also -pm)
    #[arg(long = "proxyMode", value_name = "MODE", ignore_case = true)]
    mode: Option<Mode>,
    /// The broker's file in local mode (also -bc). Default: brokerConfigPath in the proxy's file, then
    /// $ROCKETMQ_HOME/conf/broker.conf
    #[arg(long = "brokerConfigPath", value_name = "FILE", conflicts_with = "config_file")]
    pub broker_config: Option<PathBuf>,
}

/// Parses the command line. An error ends the process with code 1.
pub fn parse<A: Parser>(program: &'static str, about: &'static str) -> A {
    let long: &str = format!("{} ({})", env!("CARGO_PKG_VERSION"), Release::own()).leak();
    let command = A::command().name(program).bin_name(program).about(about).version(long);
    let given = std::env::args_os().map(long_name);
    let matches = command.try_get_matches_from(given).and_then(|it| A::from_arg_matches(&it));
    matches.unwrap_or_else(|error| {
        // Help goes to stdout, and errors go to stderr. A closed pipe does not change the exit status.
        let _ = error.print();
        std::process::exit(i32::from(error.use_stderr()))
    })
}

/// Replaces RocketMQ's options of two letters. clap would read `-pc` as `-p` and `-c`.
fn long_name(argument: OsString) -> OsString {
    match argument.to_str() {
        Some("-pc") => "--proxyConfigPath".into(),
        Some("-pm") => "--proxyMode".into(),
        Some("-bc") => "--brokerConfigPath".into(),
        _ => argument,
    }
}

/// The environment variables in which scripts pass options to a JVM.
const JAVA_VARIABLES: [&str; 3] = ["JAVA_OPT_EXT", "JAVA_OPT", "JAVA_OPTS"];
/// Those that every JVM reads by itself. Most of their options are meant for other programs of the host.
const JVM_VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

impl ServerArgs {
    /// Returns what to print instead of starting the server, if anything.
    pub fn prints(&self) -> Option<Print> {
        match (self.print_config, self.print_given) {
            (true, _) => Some(Print::All),
            (false, true) => Some(Print::Given),
            (false, false) => None,
        }
    }

    /// Returns the configuration file, and the settings of the command line that replace its values.
    pub fn sources(&self) -> Result<Sources, Mistakes> {
        let mut sources = Sources::default();
        self.add_to(&mut sources)?;
        Ok(sources)
    }

    fn add_to(&self, sources: &mut Sources) -> Result<(), Mistakes> {
        // RocketMQ's guide switches TLS on in this way. Without it the server would silently accept plain text.
        for name in JAVA_VARIABLES.into_iter().chain(JVM_VARIABLES) {
            if let Some(key) = tls_property(&std::env::var(name).unwrap_or_default()) {
                let text = format!("`-D{key}` in {name} has no effect: move the `tls.` keys to the configuration file");
                return Err(Mistakes::new(vec![Mistake { origin: None, text }]));
            }
        }
        sources.variable("BATON_TRUSTED_NETWORKS", "trustedNetworks");
        if let Some(path) = &self.config_file {
            sources.file(path).map_err(|it| Mistakes::new(vec![it]))?;
        }
        ServerArgs::add_settings(&self.settings, sources)
    }

    pub(crate) fn add_settings(settings: &[String], sources: &mut Sources) -> Result<(), Mistakes> {
        for setting in settings {
            let text = || match setting.as_str() {
                "&" => "`&` means something only to a shell: remove it from the command".to_owned(),
                _ if setting.rsplit_once(':').is_some_and(|it| it.1.parse::<u16>().is_ok()) => {
                    format!("`{setting}`: want key=value; nameservers are given with `-n {setting}`")
                }
                _ => format!("`{setting}`: want key=value; a configuration file is given with `-c {setting}`"),
            };
            let mistake = || Mistakes::new(vec![Mistake { origin: Some(Origin::CommandLine), text: text() }]);
            let (key, value) = setting.split_once('=').ok_or_else(mistake)?;
            sources.argument(key, value);
        }
        Ok(())
    }

    /// Warns about `-n`, which has no effect on servers that do not use the nameservers.
    pub fn warn_about_nameservers(&self) {
        if self.namesrv.is_some() {
            tracing::warn!("`-n` has no effect: only brokers and clients are told where nameservers are");
        }
    }
}

impl BrokerArgs {
    pub fn sources(&self) -> Result<Sources, Mistakes> {
        let mut sources = Sources::default();
        sources.variable("NAMESRV_ADDR", "namesrvAddr");
        sources.variable("ROCKETMQ_ZONE", "brokerZone");
        sources.variable("BATON_ANNOUNCE_ADDRESS_CHANGES", "announceAddressChanges");
        let proxy_file = self.proxy_config.as_deref().map(ProxyFile::read);
        if let Some(Ok(file)) = &proxy_file {
            file.add_for_broker(&mut sources, self.server.config_file.as_deref());
        }
        self.server.add_to(&mut sources)?;
        // The broker starts all the same. But the proxy's port may be open to networks that only users may come from.
        let obstacle = match proxy_file {
            Some(Err(mistake)) => Some(mistake.to_string()),
            Some(Ok(file)) if file.wants_users() && !sources.read::<broker::Config>().config.has_access_control() => {
                Some("the proxy's file asks for users, and the broker's does not: turn them on there".to_owned())
            }
            _ => None,
        };
        if let Some(why) = obstacle {
            sources.remark(format!("`grpcServerPort` stays closed: {why}"));
            sources.argument("grpcServerPort", "0");
            for key in ["grpcSecondPort", "remotingListenPort"] {
                if sources.has(key) {
                    sources.remark(format!("`{key}` stays closed: {why}"));
                }
                sources.argument(key, "0");
            }
        }
        for (key, port) in [("grpcServerPort", proxy::GRPC_PORT), ("remotingListenPort", proxy::REMOTING_PORT)] {
            if self.enable_proxy && !sources.has(key) {
                sources.argument(key, &port.to_string());
            }
        }
        if let Some(addresses) = &self.server.namesrv {
            sources.argument("namesrvAddr", addresses);
        }
        Ok(sources)
    }

    /// Warns about settings for a JVM. RocketMQ's Compose files choose the folder of the store with them.
    pub fn warn_about_java(&self) {
        for name in JAVA_VARIABLES {
            for property in java_properties(&std::env::var(name).unwrap_or_default()) {
                tracing::warn!(
                    "`{property}` in {name} has no effect: this is no Java program. The configuration file has \
                     keys for the same, such as `storePathRootDir` and `diskSpaceWarningLevelRatio`"
                );
            }
        }
    }
}

impl ProxyArgs {
    /// In local mode: the command line of the broker that this process is.
    pub fn local_broker(&self) -> Result<Option<BrokerArgs>, Mistake> {
        let file = self.proxy_config.as_deref().map(ProxyFile::read).transpose()?;
        let mode = match (self.mode, &file) {
            (None, Some(file)) => file.mode()?,
            (given, _) => given,
        };
        if mode != Some(Mode::Local) {
            return Ok(None);
        }
        let in_home = || std::env::var_os("ROCKETMQ_HOME").map(|it| PathBuf::from(it).join("conf/broker.conf"));
        let given = self.broker_config.clone().or_else(|| self.server.config_file.clone());
        let config_file = given.or_else(|| file?.broker_file()).or_else(|| in_home().filter(|it| it.exists()));
        Ok(Some(BrokerArgs {
            server: ServerArgs { config_file, ..self.server.clone() },
            supervised: false,
            enable_proxy: true,
            proxy_config: self.proxy_config.clone(),
        }))
    }

    pub fn sources(&self) -> Result<Sources, Mistakes> {
        let mut sources = Sources::default();
        sources.variable("NAMESRV_ADDR", "namesrvAddr");
        if let Some(path) = &self.proxy_config {
            ProxyFile::read(path).map_err(|it| Mistakes::new(vec![it]))?.add_for_proxy(&mut sources);
        }
        if self.broker_config.is_some() {
            sources.remark("`-bc` has no effect without `-pm local`".to_owned());
        }
        self.server.add_to(&mut sources)?;
        self.server.namesrv.iter().for_each(|it| sources.argument("namesrvAddr", it));
        Ok(sources)
    }
}

/// The properties that change where RocketMQ's broker stores, or where it registers.
fn java_properties(options: &str) -> impl Iterator<Item = &str> {
    let read = ["-Duser.home=", "-Drocketmq."];
    options.split_whitespace().filter(move |option| read.iter().any(|it| option.starts_with(it)))
}

/// The name of the first property that asks for TLS. Its value may be a password.
fn tls_property(options: &str) -> Option<&str> {
    let mut properties = options.split_whitespace().filter_map(|it| it.strip_prefix("-D")?.split_once('='));
    let is_for_tls = |key: &str| key.starts_with("tls.") || key.starts_with("org.apache.rocketmq.remoting.ssl.");
    properties
        .find(|(key, value)| is_for_tls(key) && !["false", "disabled", "none", "permissive"].contains(value))
        .map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    fn broker(line: &str) -> BrokerArgs {
        let given = line.split(' ').map(|it| long_name(it.into()));
        BrokerArgs::try_parse_from(given).unwrap_or_else(|error| panic!("{line}: {error}"))
    }

    #[test]
    fn local_mode_and_its_file_come_from_the_command_line_or_else_from_the_proxys_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, r#"{"proxyMode": "LOCAL", "brokerConfigPath": "named.conf"}"#).unwrap();
        let brokers_file = |options: &str| {
            let line = format!("mqproxy {options}").replace("FILE", file.path().to_str().unwrap());
            let args = ProxyArgs::parse_from(line.split(' ').map(|it| long_name(it.into())));
            args.local_broker().unwrap().filter(|it| it.enable_proxy).and_then(|it| it.server.config_file)
        };
        assert_eq!(brokers_file("-pm local -bc given.conf"), Some("given.conf".into()));
        assert_eq!(brokers_file("-pc FILE"), Some("named.conf".into()));
        assert_eq!(brokers_file("-pc FILE -bc given.conf"), Some("given.conf".into()));
        assert_eq!(brokers_file("-pc FILE -pm cluster"), None);
    }

    #[test]
    fn what_newcomers_paste_is_understood() {
        BrokerArgs::command().debug_assert();
        let args = broker("mqbroker -n localhost:9876 --enable-proxy -pc rmq-proxy.json autoCreateTopicEnable=false");
        assert!(args.enable_proxy && args.proxy_config.is_some() && args.server.prints().is_none());
        let loaded = args.sources().unwrap().read::<broker::Config>();
        assert!(!loaded.config.auto_create_topic_enable);
        assert_eq!(loaded.config.namesrv_addr.as_deref(), Some("localhost:9876"));
        assert_eq!(broker("mqbroker -m").server.prints(), Some(Print::Given));
        let why = broker("mqbroker broker.conf").sources().unwrap_err().to_string();
        assert!(why.contains("-c broker.conf"), "{why}");
        assert!(broker("mqbroker names:9876").sources().unwrap_err().to_string().contains("-n names:9876"));
        assert!(java_properties("-server -Xms1g -Duser.home=/opt").eq(["-Duser.home=/opt"]));
        assert_eq!(tls_property("-Dtls.enable=false -Dtls.server.mode=enforcing"), Some("tls.server.mode"));
    }
}
