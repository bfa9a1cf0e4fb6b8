//! Which address and name of this host others are told.
//!
//! `brokerIP1` and `brokerIP2` are handed out as they are written: an IP address, a host name that the others can
//! resolve, or either with the port under which this one is published. So are the addresses of
//! `brokerAddressByNetwork`, for clients that reach this host at another address than its neighbours do.

use super::{Config, ConfigProblem};
use ha::Acknowledgement;
use node::properties::list;
use node::socket::source_towards;
use proto::network::{AddressByNetwork, NAMESERVERS_HOST};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};

/// A configuration that names the broker's address, which has been found if the file does not name it.
#[derive(Clone, Debug)]
pub struct Addressed {
    pub config: Config,
    /// Where the address comes from, for the log.
    pub why: String,
    /// What records and message ids are marked with: they have room for an IP address only.
    pub ip: IpAddr,
}

/// A host, and its port where that is not the one listened on.
struct Host<'a> {
    name: &'a str,
    port: Option<u16>,
}

impl<'a> Host<'a> {
    /// `None`: nothing that others could connect to.
    fn parse(text: &'a str) -> Option<Host<'a>> {
        let alone = |name| Host { name, port: None };
        if let Ok(ip) = text.trim_matches(['[', ']']).parse::<IpAddr>() {
            return (!ip.is_unspecified()).then(|| alone(text.trim_matches(['[', ']'])));
        }
        let host = match text.rsplit_once(':') {
            Some((name, port)) => {
                Host { name: name.trim_matches(['[', ']']), port: Some(port.parse().ok().filter(|it| *it > 0)?) }
            }
            None => alone(text),
        };
        let usable = host.name.parse().map_or_else(|_| is_host_name(host.name), |ip: IpAddr| !ip.is_unspecified());
        usable.then_some(host)
    }

    fn with_port(&self, port: u16) -> String {
        host_port(self.name, self.port.unwrap_or(port))
    }
}

/// With brackets around an IPv6 address.
pub(crate) fn host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// `10.0.0.300` is none, but a mistyped address.
fn is_host_name(text: &str) -> bool {
    let fine = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    let last = text.trim_end_matches('.').rsplit('.').next().unwrap_or_default();
    text.chars().all(fine) && !last.is_empty() && !last.bytes().all(|it| it.is_ascii_digit())
}

pub(super) fn check(key: &'static str, value: &Option<String>) -> Result<(), ConfigProblem> {
    match value {
        Some(text) if Host::parse(text).is_none() => Err(ConfigProblem::BadIp { key, value: text.clone() }),
        _ => Ok(()),
    }
}

impl Config {
    /// `host:port` that clients, nameservers and controllers are told.
    pub fn address(&self, port: u16) -> Result<String, ConfigProblem> {
        check("brokerIP1", &self.broker_ip1)?;
        let given = self.broker_ip1.as_deref().and_then(Host::parse).map(|it| it.with_port(port));
        Ok(given.unwrap_or_else(|| host_port(&self.bound_ip().to_string(), port)))
    }

    /// What clients in some networks are told in place of [`Config::address`].
    pub fn address_by_network(&self, port: u16) -> Result<AddressByNetwork, ConfigProblem> {
        let with_port = |entry: &str| {
            let (network, host) = entry.split_once('=')?;
            let host = if host == NAMESERVERS_HOST { Host { name: host, port: None } } else { Host::parse(host)? };
            Some(format!("{network}={}", host.with_port(port)))
        };
        let entries: Option<Vec<_>> = match self.announced_address(port) {
            Some(address) => Some(vec![format!("0.0.0.0/0={address}"), format!("::/0={address}")]),
            None => list(&self.broker_address_by_network).map(with_port).collect(),
        };
        let read = entries.and_then(|it| AddressByNetwork::parse(it.iter().map(String::as_str)));
        read.ok_or_else(|| ConfigProblem::AddressByNetwork(self.broker_address_by_network.clone()))
    }

    /// Whether `updateBrokerConfig` changes with this key only what clients are told. Testcontainers' recipe names a
    /// container's published port in that way. Other brokers save these keys for their next start.
    pub fn is_only_announced(&self, key: &str) -> bool {
        (self.announce_address_changes || self.file.is_none())
            && !self.has_controllers()
            && ["brokerIP1", "listenPort"].contains(&key)
    }

    fn announced_address(&self, port: u16) -> Option<String> {
        self.saved.keys().find(|it| self.is_only_announced(it))?;
        let host = Host::parse(self.saved.get("brokerIP1").or(self.broker_ip1.as_ref())?)?;
        Some(host.with_port(self.saved.get("listenPort").and_then(|it| it.parse().ok()).unwrap_or(port)))
    }

    /// `host:port` that slaves are told. A port of `brokerIP1` is that of clients.
    pub(super) fn ha_address(&self, port: u16) -> Result<String, ConfigProblem> {
        check("brokerIP2", &self.broker_ip2)?;
        match self.broker_ip2.as_deref().and_then(Host::parse) {
            Some(own) => Ok(own.with_port(port)),
            None => {
                check("brokerIP1", &self.broker_ip1)?;
                let clients = self.broker_ip1.as_deref().and_then(Host::parse).map(|it| host_port(it.name, port));
                Ok(clients.unwrap_or_else(|| host_port(&self.bound_ip().to_string(), port)))
            }
        }
    }

    /// The clients' `port` on the host of `brokerIP2`. `None` without that key, or behind a published port: other
    /// ports of that host may belong to other brokers.
    pub fn address_on_ha_host(&self, port: u16) -> Option<String> {
        let host = Host::parse(self.broker_ip2.as_deref()?)?;
        let clients = self.broker_ip1.as_deref().and_then(Host::parse);
        let is_published = host.port.is_some() || clients.is_some_and(|it| it.port.is_some());
        (!is_published).then(|| host.with_port(port))
    }

    fn bound_ip(&self) -> IpAddr {
        let bound = self.bind_address.parse().ok().filter(|it: &IpAddr| !it.is_unspecified());
        bound.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST))
    }

    /// Where to listen.
    pub fn listen_address(&self, port: u16) -> String {
        host_port(&self.bind_address, port)
    }

    /// Finds this host's address if the file names none. Blocks while names are resolved.
    pub fn addressed(mut self) -> Addressed {
        let Some(text) = &self.broker_ip1 else {
            let (ip, why) = self.found();
            self.broker_ip1 = Some(ip.to_string());
            return Addressed { config: self, why, ip };
        };
        let host = Host::parse(text).map_or("", |it| it.name);
        let ip = host.parse().ok().or_else(|| resolve(host, 0).map(|it| it.ip())).unwrap_or_else(|| self.found().0);
        Addressed { config: self, why: "`brokerIP1`".to_owned(), ip }
    }

    /// With what follows from other keys filled in, to be shown.
    pub fn in_force(self) -> Config {
        let mut config = if self.broker_ip1.is_none() { self.addressed().config } else { self };
        let (files, text) = (config.store(), |it: std::path::PathBuf| Some(it.display().to_string()));
        (config.store_path_root_dir, config.store_path_commit_log) = (text(files.root), text(files.commit_log));
        config.ha_listen_port = config.ha_port();
        config.all_ack_in_sync_state_set = Some(config.acknowledgement() == Acknowledgement::AllInSyncStateSet);
        if config.has_controllers() && !config.derives_minimum() {
            config.min_in_sync_replicas = Some(config.effective_min_in_sync_replicas());
        }
        config
    }

    /// On a host with several networks, the address in the one where the nameservers are.
    fn found(&self) -> (IpAddr, String) {
        let bound = self.bound_ip();
        if !bound.is_loopback() || self.bind_address.parse() == Ok(bound) {
            return (bound, "`bindAddress`".to_owned());
        }
        let peers = self.nameservers().into_iter().chain(self.controllers());
        let towards = peers.filter_map(|peer| {
            let (host, port) = peer.rsplit_once(':')?;
            let ip = source_towards(resolve(host.trim_matches(['[', ']']), port.parse().ok()?)?)?;
            (!ip.is_loopback()).then(|| (ip, format!("this host's address on the way to {peer}")))
        });
        // Documentation addresses: any would do, nothing is sent.
        let anywhere =
            [IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];
        let outward = anywhere.into_iter().filter_map(|it| source_towards(SocketAddr::new(it, 9)));
        let outward = outward.map(|ip| (ip, "this host's address on the way to other networks".to_owned()));
        let alone = || (IpAddr::V4(Ipv4Addr::LOCALHOST), "this host has no other address".to_owned());
        towards.chain(outward).next().unwrap_or_else(alone)
    }
}

/// IPv4 first: older clients know nothing else.
fn resolve(host: &str, port: u16) -> Option<SocketAddr> {
    let all = (host, port).to_socket_addrs().ok()?.collect::<Vec<_>>();
    all.iter().find(|it| it.is_ipv4()).or(all.first()).copied()
}

pub fn host_name() -> Option<String> {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").ok()?;
    Some(name.trim().to_owned()).filter(|it| !it.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_broker_ip1_the_address_is_the_one_towards_a_nameserver_on_another_host() {
        let far = "198.51.100.1:9876";
        // A host without any route has no such address.
        let Some(ip) = source_towards(far.parse().unwrap()).filter(|it| !it.is_loopback()) else { return };
        let found = Config { namesrv_addr: Some(format!("127.0.0.1:9876;{far}")), ..Config::default() }.addressed();
        assert_eq!(found.config.broker_ip1, Some(ip.to_string()));
        assert_eq!(found.why, format!("this host's address on the way to {far}"));
    }
}
