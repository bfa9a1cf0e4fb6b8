//! A host's address or name, as it may stand in a configuration and in a certificate.

use anyhow::ensure;
use std::fmt;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::str::FromStr;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Host {
    Address(IpAddr),
    Name(String),
}

impl Host {
    pub fn check_list(hosts: &[Host]) -> anyhow::Result<()> {
        for (index, host) in hosts.iter().enumerate() {
            ensure!(!hosts[..index].contains(host), "--hosts names {host} twice");
        }
        let count = hosts.len();
        ensure!([1, 3, 5].contains(&count), "--hosts names {count} hosts: want 3 or 5, of which most must run, or 1");
        Ok(())
    }

    pub fn list(hosts: &[Host]) -> String {
        hosts.iter().map(Host::to_string).collect::<Vec<_>>().join(",")
    }

    pub fn with_port(&self, port: u16) -> String {
        match self {
            Host::Address(address) => SocketAddr::new(*address, port).to_string(),
            Host::Name(name) => format!("{name}:{port}"),
        }
    }

    pub fn is_loopback(&self) -> bool {
        matches!(self, Host::Address(address) if address.is_loopback())
    }

    pub fn is_this_one(&self) -> bool {
        self.with_port(0).to_socket_addrs().is_ok_and(|mut all| all.any(node::listener::is_of_this_host))
    }
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Host, &'static str> {
        let text = text.trim();
        let is_label = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        let ends_as_address = text.rsplit('.').next().is_some_and(|last| last.parse::<u32>().is_ok());
        match text.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) if !address.is_unspecified() => Ok(Host::Address(address)),
            Err(_) if text.split('.').all(is_label) && !ends_as_address => Ok(Host::Name(text.to_ascii_lowercase())),
            _ => Err("want the IP address or the name of one host, without a port"),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Address(address) => address.fmt(f),
            Host::Name(name) => name.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_address_or_a_name_gets_into_the_files() {
        let with_port = |text: &str| text.parse::<Host>().map(|host| host.with_port(1));
        assert_eq!(with_port(" MQ-1.example.org"), Ok("mq-1.example.org:1".into()));
        assert_eq!(with_port("fd00::1"), Ok("[fd00::1]:1".into()));
        for wrong in ["", "10.0.0.1:9876", "10.0.0.256", "0.0.0.0", "a;b", "a\nlistenPort=1"] {
            assert!(with_port(wrong).is_err(), "{wrong}");
        }
    }
}
