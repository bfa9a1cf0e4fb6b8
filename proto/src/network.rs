//! IP networks as operators write them: `10.0.0.0/8`, or a single address.
//!
//! A broker may have another address for the clients of each network ([`AddressByNetwork`]). It registers them with the
//! nameservers, and these answer each client with the address that it reaches.

use ipnet::IpNet;
use std::fmt::{self, Display};
use std::net::IpAddr;

/// Field of REGISTER_BROKER (103): the text of an [`AddressByNetwork`]. RocketMQ's nameserver ignores it.
pub const ADDRESS_BY_NETWORK: &str = "batonAddressByNetwork";
/// Field of GET_ROUTEINFO_BY_TOPIC (105) with which a broker asks for the registered addresses. It may ask over another
/// connection than it registers over, because it registers with each address of a nameserver's name.
pub const REGISTERED_ADDRESSES: &str = "batonRegisteredAddresses";
/// Field of any request: the IP address of the browser for which a console asks. Anybody can claim one, so it only
/// takes rights away: access control has to admit both this address and the connection's.
pub const ON_BEHALF_OF: &str = "batonOnBehalfOf";
/// Field of a question that a proxy passes on to a nameserver, for a client that it does not trust. It only takes
/// rights away: the nameserver then wants a user, even if it trusts the proxy's host.
pub const FOR_STRANGER: &str = "batonForStranger";

/// As the host of an address: the one at which the client has reached the nameserver.
pub const NAMESERVERS_HOST: &str = "*";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Network {
    text: String,
    range: IpNet,
}

impl Network {
    /// `None` if the text is neither an address nor a network. `*` is neither.
    pub fn parse(text: &str) -> Option<Network> {
        let text = text.trim();
        let range = match text.split_once('/') {
            None => IpNet::from(text.parse::<IpAddr>().ok()?),
            Some((base, bits)) => IpNet::new(base.parse().ok()?, bits.parse().ok()?).ok()?,
        };
        Some(Network { text: text.to_owned(), range })
    }

    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether it has all addresses of its IP version.
    pub fn is_whole(&self) -> bool {
        self.range.prefix_len() == 0
    }

    /// `address` is canonical: an IPv4 address from an IPv6 socket has its own form.
    pub fn contains(&self, address: IpAddr) -> bool {
        self.range.contains(&address)
    }
}

/// The addresses of one broker for the clients of several networks. Its text has an entry such as
/// `192.168.0.0/16=192.168.1.5:30911` for each, separated by `;`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AddressByNetwork(Vec<(Network, String)>);

impl AddressByNetwork {
    /// `None` if an entry has another form.
    pub fn parse<'a>(entries: impl Iterator<Item = &'a str>) -> Option<AddressByNetwork> {
        let entry = |text: &str| {
            let (network, address) = text.split_once('=')?;
            Some((Network::parse(network)?, address.to_owned())).filter(|it| !it.1.is_empty())
        };
        entries.map(entry).collect::<Option<_>>().map(AddressByNetwork)
    }

    /// The address for this client; `None` if no network has it. The smallest network counts, and of equal ones the
    /// last. `client` is canonical.
    pub fn address_for(&self, client: IpAddr) -> Option<&str> {
        let its = self.0.iter().filter(|(network, _)| network.contains(client));
        its.max_by_key(|(network, _)| network.range.prefix_len()).map(|(_, address)| address.as_str())
    }

    pub fn addresses(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|(_, address)| address.as_str())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Display for AddressByNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries: Vec<_> = self.0.iter().map(|(network, address)| format!("{}={address}", network.text)).collect();
        f.write_str(&entries.join(";"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_gets_the_address_for_the_smallest_network_that_has_it() {
        let text = "0.0.0.0/0=mq.example.org:30911;10.0.0.0/8=10.0.0.5:10911;10.0.7.9=127.0.0.1:1;fd00::/8=[fd00::5]:2";
        let parsed = AddressByNetwork::parse(text.split(';')).expect("four entries");
        assert_eq!(parsed.to_string(), text);
        for (client, want) in [
            ("203.0.113.1", Some("mq.example.org:30911")),
            ("10.9.9.9", Some("10.0.0.5:10911")),
            ("10.0.7.9", Some("127.0.0.1:1")),
            ("fd00::1", Some("[fd00::5]:2")),
            ("2001:db8::1", None),
        ] {
            assert_eq!(parsed.address_for(client.parse().expect("an address")), want, "{client}");
        }
        for wrong in ["10.0.0.0/8", "10.0.0.0/8=", "office=10.0.0.5:10911", "=10.0.0.5:10911"] {
            assert_eq!(AddressByNetwork::parse([wrong].into_iter()), None, "{wrong}");
        }
        assert!(AddressByNetwork::parse("".split(';').filter(|it| !it.is_empty())).expect("no entry").is_empty());
    }

    #[test]
    fn networks_hold_their_addresses() {
        for (network, address, want) in [
            ("10.0.0.0/8", "10.9.8.7", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.0.0.9", "10.0.0.9", true),
            ("10.0.0.9", "10.0.0.8", false),
            ("0.0.0.0/0", "1.2.3.4", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fe80::1", true),
            ("fe80::/10", "fe80::1", true),
            ("fe80::/10", "2001::1", false),
            ("0:0:0:0:0:0:0:1", "::1", true),
        ] {
            let parsed = Network::parse(network).expect("a network");
            assert_eq!(parsed.contains(address.parse().expect("an address")), want, "{network} {address}");
        }
        for wrong in ["*", "", "10.0.0.0/33", "10.0.0", "10.0.0.0/x", "::/129", "10.0.0.*"] {
            assert_eq!(Network::parse(wrong), None, "{wrong}");
        }
    }
}
