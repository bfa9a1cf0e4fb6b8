//! Opens listening sockets.

use super::socket_activation;
use socket2::{Domain, Socket, Type};
use std::io::{self, ErrorKind};
use std::net::{Ipv6Addr, SocketAddr, TcpListener};

/// Connections that may wait until the listener accepts them. All clients come to a new master at once, and one that
/// finds no place waits a second. The kernel lowers this to `somaxconn`.
const BACKLOG: i32 = 65_535;
const IN_USE: &str = "the port is in use: stop the process that listens there, or configure another port";

#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {address}: {why}")]
pub struct BindError {
    pub address: String,
    pub why: String,
}

impl BindError {
    /// Adds advice where the cause is known.
    pub(super) fn new(address: &str, error: &io::Error) -> BindError {
        let why = match error.kind() {
            ErrorKind::AddrInUse => IN_USE.to_owned(),
            ErrorKind::AddrNotAvailable => format!("{error}: configure an address of this host, or 0.0.0.0"),
            ErrorKind::PermissionDenied => format!("{error}: ports below 1024 need privileges; configure a higher one"),
            _ => error.to_string(),
        };
        BindError { address: address.to_owned(), why }
    }

    /// Puts the caller's advice in front if another process has the port.
    pub fn if_in_use(self, advice: &'static str) -> anyhow::Error {
        if self.why == IN_USE { anyhow::Error::new(self).context(advice) } else { self.into() }
    }
}

/// The address of `host:port` to listen on. IPv4 comes first, because Java's clients try no other.
pub(super) async fn resolve(address: &str) -> io::Result<SocketAddr> {
    let unknown = || io::Error::new(ErrorKind::NotFound, "the host name has no address");
    tokio::net::lookup_host(address).await?.min_by_key(SocketAddr::is_ipv6).ok_or_else(unknown)
}

pub fn is_of_this_host(at: SocketAddr) -> bool {
    !std::net::UdpSocket::bind((at.ip(), 0)).is_err_and(|e| e.kind() == ErrorKind::AddrNotAvailable)
}

/// `address` is `at` as it was configured.
pub(super) fn inherited_or_new(address: &str, at: SocketAddr) -> Result<TcpListener, BindError> {
    match socket_activation::claim(at) {
        Ok(Some(socket)) => Ok(socket),
        Ok(None) => bind_socket(at).map_err(|e| BindError::new(address, &e)),
        Err(why) => Err(BindError { address: address.to_owned(), why }),
    }
}

/// A listening socket that does not block. As in Java, `0.0.0.0` stands for both IP versions if the host has IPv6.
pub fn bind_socket(at: SocketAddr) -> io::Result<TcpListener> {
    match at.is_ipv4() && at.ip().is_unspecified() {
        true => bind_exactly((Ipv6Addr::UNSPECIFIED, at.port()).into()).or_else(|_| bind_exactly(at)),
        false => bind_exactly(at),
    }
}

fn bind_exactly(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, None)?;
    socket.set_reuse_address(true)?;
    if at.is_ipv6() && at.ip().is_unspecified() {
        // `[::]` means all addresses, whatever the host's default is.
        socket.set_only_v6(false)?;
    }
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use std::net::{Ipv4Addr, TcpStream};
    use std::time::Duration;

    #[test]
    fn thousands_of_connections_may_wait_for_the_listener() {
        let allowed: usize = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap().trim().parse().unwrap();
        let listener = bind_socket((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        for number in 0..allowed.min(2_000) {
            let connected = TcpStream::connect_timeout(&listener.local_addr().unwrap(), Duration::from_secs(5));
            assert!(connected.is_ok(), "connection {number}: {connected:?}");
        }
    }
}
