//! Names the client for which a connection is opened, in a PROXY header. `listener` reads such headers.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// The connection of a proxy's client.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProxyHeader {
    pub client: SocketAddr,
    /// The proxy's address that the client has reached.
    pub reached: SocketAddr,
}

impl ProxyHeader {
    /// Call this before anything else is written.
    pub async fn write(self, stream: &mut TcpStream) -> io::Result<()> {
        // The client runs beside the proxy. To another host the connection's own address says more.
        if self.client.ip().is_loopback() && !stream.peer_addr()?.ip().is_loopback() {
            return Ok(());
        }
        stream.write_all(self.line().as_bytes()).await
    }

    /// Both addresses have to be of one IP version. Behind a load balancer they may not be, and the client's counts.
    fn line(self) -> String {
        let ProxyHeader { client, reached } = self;
        let (version, destination): (u8, IpAddr) = match (client.ip(), reached.ip()) {
            (IpAddr::V4(_), IpAddr::V4(ip)) => (4, ip.into()),
            (IpAddr::V4(_), IpAddr::V6(ip)) => (4, ip.to_ipv4_mapped().unwrap_or(Ipv4Addr::UNSPECIFIED).into()),
            (IpAddr::V6(_), IpAddr::V4(ip)) => (6, ip.to_ipv6_mapped().into()),
            (IpAddr::V6(_), IpAddr::V6(ip)) => (6, ip.into()),
        };
        format!("PROXY TCP{version} {} {destination} {} {}\r\n", client.ip(), client.port(), reached.port())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_addresses_of_one_version() {
        let line = |client: &str, reached: &str| {
            ProxyHeader { client: client.parse().unwrap(), reached: reached.parse().unwrap() }.line()
        };
        assert_eq!(line("10.0.0.7:1", "10.0.0.1:2"), "PROXY TCP4 10.0.0.7 10.0.0.1 1 2\r\n");
        assert_eq!(line("[fd00::7]:1", "10.0.0.1:2"), "PROXY TCP6 fd00::7 ::ffff:10.0.0.1 1 2\r\n");
        assert_eq!(line("10.0.0.7:1", "[fd00::1]:2"), "PROXY TCP4 10.0.0.7 0.0.0.0 1 2\r\n");
    }
}
