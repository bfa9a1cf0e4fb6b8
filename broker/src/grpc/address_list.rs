//! Writes the addresses of a set's replicas so that an SDK makes one channel of them. Pure.
//!
//! Only Java's SDK works with the protocol's own list. Node's does not start. The others name the whole list
//! as the server, which h2 refuses in `:authority`, and rustls in a handshake. But they all pass `host:port` as it is
//! to their gRPC library, so the host can be a target in that library's syntax.

use proto::grpc::v2::{Address, AddressScheme, Endpoints};
use std::net::SocketAddr;

/// h2 takes no more colons in `:authority`.
const MOST_IN_TARGET: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    Plain,
    Go,
    Python,
    Node,
}

impl Syntax {
    /// `None` if this syntax cannot express these addresses.
    pub fn endpoints(self, all: &[SocketAddr]) -> Option<Endpoints> {
        let (last, others) = all.split_last()?;
        let list = |all: &[SocketAddr], comma| all.iter().map(ToString::to_string).collect::<Vec<_>>().join(comma);
        // `@` makes the list the user part of `:authority`, and `?` hides the port that the SDK appends.
        let (scheme, host) = match self {
            Syntax::Plain => return plain(all),
            _ if others.is_empty() => return plain(all),
            _ if all.len() > MOST_IN_TARGET || all.iter().any(SocketAddr::is_ipv6) => return None,
            // Go's TLS takes `0.0.0.0%…` for an address with a zone, and names no server. The first and the last entry
            // have no port, so they are not dialled. The SDK itself would split at an unescaped `;`.
            Syntax::Go => (AddressScheme::DomainName, format!("ip:/0.0.0.0%20%3B{}%3B@baton?", list(all, "%3B"))),
            Syntax::Python => (AddressScheme::Ipv4, format!("{}@baton?", list(all, ","))),
            Syntax::Node => (AddressScheme::Ipv4, format!("ipv4:{},{}", list(others, ","), last.ip())),
        };
        Some(Endpoints { scheme: scheme.into(), addresses: vec![Address { host, port: last.port().into() }] })
    }
}

/// One replica at the address that it has registered. A host name stays one, because certificates name it.
pub fn single(address: &str) -> Option<Endpoints> {
    if let Ok(address) = address.parse() {
        return plain(&[address]);
    }
    let (host, port) = address.rsplit_once(':')?;
    let addresses = vec![Address { host: host.to_owned(), port: port.parse().ok()? }];
    Some(Endpoints { scheme: AddressScheme::DomainName.into(), addresses })
}

/// All addresses of a channel have one IP version.
fn plain(all: &[SocketAddr]) -> Option<Endpoints> {
    let is_v4 = all.first()?.is_ipv4();
    let address = |it: &SocketAddr| Address { host: it.ip().to_string(), port: it.port().into() };
    let scheme = if is_v4 { AddressScheme::Ipv4 } else { AddressScheme::Ipv6 };
    let addresses = all.iter().filter(|it| it.is_ipv4() == is_v4).map(address).collect();
    Some(Endpoints { scheme: scheme.into(), addresses })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_written_only_where_it_is_needed_and_possible() {
        let [v4, v6] = ["10.0.0.1:10911", "[::1]:10911"].map(|it| it.parse::<SocketAddr>().unwrap());
        assert_eq!(Syntax::Go.endpoints(&[v4]), plain(&[v4]));
        assert_eq!(Syntax::Go.endpoints(&[v6, v6]), None);
        assert_eq!(Syntax::Go.endpoints(&[v4; MOST_IN_TARGET + 1]), None);
    }
}
