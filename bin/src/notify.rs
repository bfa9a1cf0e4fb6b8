//! Tells the process that has started this one that it accepts requests. It uses systemd's `NOTIFY_SOCKET` protocol,
//! which Baton's own supervisor reads, too.

use std::io;
use std::os::unix::net::{SocketAddr, UnixDatagram};

pub const SOCKET: &str = "NOTIFY_SOCKET";
pub const READY: &[u8] = b"READY=1";

/// Reports that this process accepts requests, if `NOTIFY_SOCKET` is set. A controller does so before it waits to join
/// its group: systemd would end a process that stays silent for long.
pub fn ready() {
    let Some(name) = std::env::var(SOCKET).ok().filter(|it| !it.is_empty()) else { return };
    if let Err(error) = say(&name, READY) {
        tracing::warn!(%error, name, "cannot tell NOTIFY_SOCKET that this process serves");
    }
}

fn say(name: &str, what: &[u8]) -> io::Result<()> {
    let to = address(name)?;
    UnixDatagram::unbound()?.send_to_addr(what, &to).map(drop)
}

/// Converts a path, or a name with `@` in front, which belongs to the kernel's abstract name space.
pub fn address(name: &str) -> io::Result<SocketAddr> {
    match name.strip_prefix('@') {
        Some(name) => abstract_address(name),
        None => SocketAddr::from_pathname(name),
    }
}

#[cfg(target_os = "linux")]
fn abstract_address(name: &str) -> io::Result<SocketAddr> {
    use std::os::linux::net::SocketAddrExt;
    SocketAddr::from_abstract_name(name)
}

/// macOS has no such name space, so a file stands in. Its path must be short.
#[cfg(not(target_os = "linux"))]
fn abstract_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_pathname(format!("/tmp/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readiness_reaches_paths_and_abstract_names() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify").display().to_string();
        for name in [path, format!("@baton-test-{}", std::process::id())] {
            let socket = UnixDatagram::bind_addr(&address(&name).unwrap()).unwrap();
            say(&name, READY).unwrap();
            let mut said = [0; 64];
            let len = socket.recv(&mut said).unwrap();
            assert_eq!(&said[..len], READY);
        }
    }
}
