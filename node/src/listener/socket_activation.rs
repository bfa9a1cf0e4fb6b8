//! Takes over listening sockets that the parent process has opened, by systemd's `LISTEN_FDS` protocol. Baton's
//! supervisor uses the same protocol.
//!
//! Such a socket outlives the process. While the process restarts, connections wait in the socket's queue instead of
//! being refused. `LISTEN_FDS=n` says that the descriptors 3 to 2 + n are such sockets. `LISTEN_PID` names the process
//! that they are for, and may be absent. The first listener with a socket's port claims it.

use parking_lot::Mutex;
use rustix::io::{FdFlags, fcntl_setfd};
use rustix::net::{AddressFamily, getsockname};
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{BorrowedFd, FromRawFd, RawFd};
use std::sync::OnceLock;

/// The first descriptor that is handed over.
pub const FIRST: RawFd = 3;
/// More sockets than this are a mistake: a server has two or three ports.
const MOST: usize = 16;
const ADVICE: &str = "start this process by a systemd socket unit or by `--supervised`, or unset LISTEN_FDS";

/// Inherited sockets that no listener has claimed yet. The first look takes ownership of them.
static INHERITED: OnceLock<Result<Mutex<Vec<TcpListener>>, String>> = OnceLock::new();

/// The inherited socket with the port of `at`, or any inherited socket if that port is 0. `None` if there is none.
/// Fails if the environment variables or the descriptors are wrong, or if the socket would serve other addresses.
pub fn claim(at: SocketAddr) -> Result<Option<TcpListener>, String> {
    let mut left = inherited()?.lock();
    let addresses: Result<Vec<_>, _> = left.iter().map(TcpListener::local_addr).collect();
    Ok(choose(&addresses.map_err(|e| e.to_string())?, at)?.map(|it| left.swap_remove(it)))
}

/// Which of the inherited sockets serves `wanted`. It may serve fewer addresses than that, but no others.
fn choose(inherited: &[SocketAddr], wanted: SocketAddr) -> Result<Option<usize>, String> {
    let has_port = |it: &SocketAddr| wanted.port() == 0 || it.port() == wanted.port();
    let is_within = |it: &SocketAddr| wanted.ip().is_unspecified() || it.ip().to_canonical() == wanted.ip();
    match (inherited.iter().position(|it| has_port(it) && is_within(it)), inherited.iter().find(|it| has_port(it))) {
        (None, Some(other)) => Err(format!(
            "the socket that was handed over listens on {other}: write ListenStream={wanted} into the socket unit, or \
             change `bindAddress`; a supervisor has to be restarted for that"
        )),
        (found, _) => Ok(found),
    }
}

/// The addresses of inherited sockets that no listener has claimed. Connections to them are never answered.
pub fn unclaimed() -> Vec<SocketAddr> {
    let left = inherited().map(|it| it.lock().iter().filter_map(|it| it.local_addr().ok()).collect());
    left.unwrap_or_default()
}

fn inherited() -> Result<&'static Mutex<Vec<TcpListener>>, String> {
    let handed = INHERITED.get_or_init(|| {
        let variable = |name| std::env::var(name).ok();
        let count = count(variable("LISTEN_FDS").as_deref(), variable("LISTEN_PID").as_deref(), std::process::id())?;
        let sockets: Result<Vec<_>, _> = (FIRST..).take(count).map(take).collect();
        sockets.map(Mutex::new)
    });
    handed.as_ref().map_err(String::clone)
}

/// How many sockets are meant for process `me`.
fn count(fds: Option<&str>, pid: Option<&str>, me: u32) -> Result<usize, String> {
    let Some(fds) = fds else { return Ok(0) };
    if let Some(pid) = pid.filter(|it| !it.is_empty()) {
        match pid.parse::<u32>() {
            Ok(pid) if pid == me => {}
            // The variables are meant for another process, and were inherited. Its descriptors are not ours.
            Ok(_) => return Ok(0),
            Err(_) => return Err(format!("LISTEN_PID={pid}: want a process id; {ADVICE}")),
        }
    }
    match fds.parse() {
        Ok(count) if count <= MOST => Ok(count),
        _ => Err(format!("LISTEN_FDS={fds}: want a number of sockets from 0 to {MOST}; {ADVICE}")),
    }
}

/// Takes ownership of a descriptor, after checking that it is a listening TCP socket.
fn take(fd: RawFd) -> Result<TcpListener, String> {
    let wrong = |why: &str| format!("descriptor {fd}, named by LISTEN_FDS, {why}; {ADVICE}");
    // SAFETY: the descriptor is only queried. The kernel answers EBADF if it is not open.
    let borrowed = unsafe { BorrowedFd::borrow_raw(fd) };
    let accepts = is_listening(borrowed).map_err(|e| wrong(&format!("cannot be used: {e}")))?;
    let tcp =
        getsockname(borrowed).is_ok_and(|it| matches!(it.address_family(), AddressFamily::INET | AddressFamily::INET6));
    if !accepts || !tcp {
        return Err(wrong("is no listening TCP socket"));
    }
    fcntl_setfd(borrowed, FdFlags::CLOEXEC).map_err(|e| wrong(&e.to_string()))?;
    // SAFETY: the parent handed the descriptor over to this process. By the protocol's rule no other code in it uses
    // the descriptor, and [`INHERITED`] is filled once.
    let socket = unsafe { TcpListener::from_raw_fd(fd) };
    socket.set_nonblocking(true).map_err(|e| wrong(&e.to_string()))?;
    Ok(socket)
}

#[cfg(target_os = "linux")]
fn is_listening(socket: BorrowedFd) -> rustix::io::Result<bool> {
    rustix::net::sockopt::socket_acceptconn(socket)
}

/// macOS does not tell. A stream without a peer comes closest.
#[cfg(not(target_os = "linux"))]
fn is_listening(socket: BorrowedFd) -> rustix::io::Result<bool> {
    use rustix::net::{SocketType, getpeername, sockopt::socket_type};
    Ok(socket_type(socket)? == SocketType::STREAM && getpeername(socket).is_err())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_are_taken_by_the_process_they_are_meant_for() {
        assert_eq!(count(None, None, 7), Ok(0));
        assert_eq!(count(Some("2"), Some("7"), 7), Ok(2));
        assert_eq!(count(Some("2"), None, 7), Ok(2));
        assert_eq!(count(Some("2"), Some(""), 7), Ok(2));
        assert_eq!(count(Some("2"), Some("8"), 7), Ok(0), "inherited from another process");
    }

    #[test]
    fn what_is_no_count_is_refused_with_advice() {
        for (fds, pid) in [("x", None), ("-1", None), ("17", None), ("", None), ("99999999999999999999", Some("7"))] {
            let why = count(Some(fds), pid, 7).unwrap_err();
            assert!(why.starts_with(&format!("LISTEN_FDS={fds}: ")) && why.ends_with(ADVICE), "{why}");
        }
        assert!(count(Some("1"), Some("me"), 7).unwrap_err().starts_with("LISTEN_PID=me: "));
    }

    #[test]
    fn a_descriptor_that_is_no_listening_socket_is_refused() {
        use std::os::fd::AsRawFd;
        let file = std::fs::File::open("/dev/null").unwrap();
        assert!(take(file.as_raw_fd()).unwrap_err().contains("named by LISTEN_FDS"));
        let (unix, _other) = std::os::unix::net::UnixStream::pair().unwrap();
        assert!(take(unix.as_raw_fd()).unwrap_err().contains("is no listening TCP socket"));
    }

    #[test]
    fn a_socket_for_other_addresses_than_the_configured_one_is_refused() {
        let chosen = |inherited: &[&str], wanted: &str| {
            choose(&inherited.iter().map(|it| it.parse().unwrap()).collect::<Vec<_>>(), wanted.parse().unwrap())
        };
        assert_eq!(chosen(&["[::]:9", "[::]:11"], "0.0.0.0:11"), Ok(Some(1)));
        assert_eq!(chosen(&["127.0.0.1:11"], "0.0.0.0:11"), Ok(Some(0)));
        assert_eq!(chosen(&["127.0.0.2:11", "127.0.0.1:11"], "127.0.0.1:11"), Ok(Some(1)));
        assert_eq!(chosen(&["0.0.0.0:9"], "127.0.0.1:11"), Ok(None));
        for other in ["0.0.0.0:11", "[::]:11", "127.0.0.2:11"] {
            let why = chosen(&[other], "127.0.0.1:11").unwrap_err();
            assert!(why.contains(other) && why.contains("ListenStream=127.0.0.1:11"), "{why}");
        }
    }
}
