//! Names the client for which a connection is opened, in a PROXY header. `listener` reads such headers.

use std::io;
use std::net::SocketAddr;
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
        let ProxyHeader { client, reached } = self;
        // The client runs beside the proxy. To another host the connection's own address says more.
        if client.ip().is_loopback() && !stream.peer_addr()?.ip().is_loopback() {
            return Ok(());
        }
        let version = if client.is_ipv4() { 4 } else { 6 };
        let line =
            format!("PROXY TCP{version} {} {} {} {}\r\n", client.ip(), reached.ip(), client.port(), reached.port());
        stream.write_all(line.as_bytes()).await
    }
}
