//! Chooses the address on which a controller listens.
//!
//! That is its own entry in the list of peers, if the others reach it exactly there. Otherwise it listens on all
//! addresses, or on its broker's.

use crate::config::{Config, Peers};
use node::listener::is_of_this_host;
use std::net::{Ipv4Addr, SocketAddr};
use tracing::warn;

pub(crate) async fn choose(config: &Config, peers: &Peers) -> String {
    let address = config.listen_address(peers);
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let Some((host, port)) = parts.filter(|_| config.bind_address.trim().is_empty()) else { return address };
    let found: Vec<_> = tokio::net::lookup_host(&address).await.into_iter().flatten().collect();
    let Some(why) = why_not_enough(host, &found, is_of_this_host) else { return address };
    if let Some(ip) = config.fallback_ip {
        warn!(address, %ip, "{why}: listening on this port of `bindAddress`");
        return SocketAddr::new(ip, port).to_string();
    }
    let advice = "set `bindAddress` to listen on one address only";
    warn!(address, advice, "{why}: listening on this port of all its addresses");
    SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).to_string()
}

/// Why the others may not reach a controller that listens on one of the addresses that this host has `found` for it.
fn why_not_enough(host: &str, found: &[SocketAddr], is_own: fn(SocketAddr) -> bool) -> Option<&'static str> {
    let is_numeric = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>().is_ok();
    // RFC 6761 reserves these names for loopback addresses, so the operator means one.
    let is_localhost =
        host.trim_end_matches('.').rsplit('.').next().is_some_and(|it| it.eq_ignore_ascii_case("localhost"));
    if !found.iter().copied().any(is_own) {
        // It is behind a published port, or a headless service gets its address only later.
        Some("not an address of this host")
    } else if is_numeric || is_localhost {
        None
    } else if found.iter().any(|it| it.ip().is_loopback()) {
        // Debian and Ubuntu give the host's own name 127.0.1.1.
        Some("only this host reaches the loopback address that it has for this name")
    } else {
        found.iter().any(|it| *it != found[0]).then_some("this name has several addresses")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_listens_on_its_entry_only_if_the_others_reach_it_there() {
        for (host, found, is_enough) in [
            ("10.0.0.1", &["10.0.0.1:1"][..], true),
            ("127.0.0.1", &["127.0.0.1:1"], true),
            ("[::1]", &["[::1]:1"], true),
            ("localhost", &["[::1]:1", "127.0.0.1:1"], true),
            ("mq-0", &["10.0.0.1:1", "10.0.0.1:1"], true),
            ("mq-0", &["127.0.1.1:1"], false),
            ("mq-0", &["[2001:db8::1]:1", "10.0.0.1:1"], false),
            ("mq-0", &[], false),
            ("192.0.2.1", &["192.0.2.1:1"], false),
        ] {
            let found: Vec<_> = found.iter().map(|it| it.parse().unwrap()).collect();
            let why = why_not_enough(host, &found, |it| it.ip() != Ipv4Addr::new(192, 0, 2, 1));
            assert_eq!(why.is_none(), is_enough, "{host} {found:?}: {why:?}");
        }
    }
}
