//! Resolves host names, and bridges a slow name server with its last answer, as RFC 8767 does.
//!
//! If the first server in `resolv.conf` is silent, each lookup takes 5 s. Replicas and controllers wait far less for a
//! connection. So a lookup outlives its caller, and the next caller gets its result.

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::Duration;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::watch;

/// How long a caller waits for a new answer if there is an old one.
const FRESH_WAIT: Duration = Duration::from_millis(100);
/// How long an address has before the next one is tried beside it (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
/// Names to remember. Peers can name any number of them.
const MOST_NAMES: usize = 10_000;

/// The result of a lookup. `None` while it is under way.
type Lookup = watch::Receiver<Option<Result<Vec<SocketAddr>, String>>>;
type SystemResolver = fn(&str) -> io::Result<Vec<SocketAddr>>;

#[derive(Clone)]
struct Name {
    newest: Lookup,
    /// What the lookup before has found. A name that has failed since may be gone, and its address be another host's.
    stale: Option<Vec<SocketAddr>>,
}

static NAMES: Mutex<BTreeMap<String, Name>> = Mutex::new(BTreeMap::new());

/// Returns the addresses of `host:port`. They may be out of date, so a refused connection to them proves nothing (S6).
/// Fails if the system's resolver does. Without an earlier answer this waits as long as that takes.
pub async fn resolve(address: &str) -> io::Result<Vec<SocketAddr>> {
    match address.parse() {
        Ok(numeric) => Ok(vec![numeric]),
        // A real name server's answer would come at a real time, and the run could not be repeated.
        Err(_) if crate::task::simulated().is_some() => Err(io::Error::other("a simulation has no name server")),
        Err(_) => resolve_with(|it| Ok(it.to_socket_addrs()?.collect()), address).await,
    }
}

/// Returns one `ip:port` for each host among the addresses of a name. A host may have an address of each IP version, so
/// only one version counts.
pub fn hosts(found: &[SocketAddr]) -> BTreeSet<String> {
    let has_v4 = found.iter().any(SocketAddr::is_ipv4);
    found.iter().filter(|it| it.is_ipv4() == has_v4).map(SocketAddr::to_string).collect()
}

/// Connects to the first address of `host:port` that accepts. IPv4 comes first, as in Java: white lists mostly name
/// such addresses.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    connect_from(None, address).await
}

/// Like [`connect`], from this address of the host.
pub async fn connect_from(source: Option<IpAddr>, address: &str) -> io::Result<TcpStream> {
    let connect = |target: SocketAddr| async move {
        let Some(source) = source else { return TcpStream::connect(target).await };
        let socket = if source.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        let unusable = |error| io::Error::other(format!("this host cannot use the address {source}: {error}"));
        socket.bind(SocketAddr::new(source, 0)).map_err(unusable)?;
        socket.connect(target).await
    };
    first_connected(in_turns(resolve(address).await?), connect).await
}

/// Lets the IP versions take turns, because all addresses of one may be out of reach.
fn in_turns(found: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let (v4, v6): (Vec<_>, Vec<_>) = found.into_iter().partition(SocketAddr::is_ipv4);
    (0..v4.len().max(v6.len())).flat_map(|at| [v4.get(at), v6.get(at)]).flatten().copied().collect()
}

/// Tries the targets in their order, and returns the first connection. The next attempt begins when one fails or stays
/// silent, so an address whose packets are dropped hides no other. Fails with the first error.
pub async fn first_connected<T, F>(targets: Vec<SocketAddr>, connect: impl Fn(SocketAddr) -> F) -> io::Result<T>
where
    F: Future<Output = io::Result<T>>,
{
    let (mut targets, mut attempts, mut failure) = (targets.into_iter(), FuturesUnordered::new(), None);
    loop {
        attempts.extend(targets.next().map(&connect));
        let ended = match targets.len() {
            0 => Ok(attempts.next().await),
            _ => tokio::time::timeout(HEAD_START, attempts.next()).await,
        };
        match ended {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(error))) => failure = failure.or(Some(error)),
            Ok(None) => return Err(failure.unwrap_or_else(|| io::Error::other("the host name has no address"))),
            Err(_silent) => {}
        }
    }
}

async fn resolve_with(system: SystemResolver, address: &str) -> io::Result<Vec<SocketAddr>> {
    let Name { mut newest, stale } = look_up(system, address);
    let fresh = async {
        let found = newest.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
        found.ok_or(io::ErrorKind::Interrupted)?.map_err(io::Error::other)
    };
    match stale {
        Some(stale) => tokio::time::timeout(FRESH_WAIT, fresh).await.unwrap_or(Ok(stale)),
        None => fresh.await,
    }
}

/// Begins a lookup, unless one of this name is under way.
fn look_up(system: SystemResolver, address: &str) -> Name {
    let mut names = NAMES.lock();
    let stale = match names.get(address) {
        // The channel closes without a result if the lookup's runtime ends.
        Some(name) if name.newest.borrow().is_none() && name.newest.has_changed().is_ok() => return name.clone(),
        Some(name) => name.newest.borrow().clone().and_then(Result::ok),
        None => None,
    };
    let ((done, newest), asked) = (watch::channel(None), address.to_owned());
    tokio::task::spawn_blocking(move || done.send_replace(Some(system(&asked).map_err(|it| it.to_string()))));
    if names.len() >= MOST_NAMES {
        names.clear();
    }
    let name = Name { newest, stale };
    names.insert(address.to_owned(), name.clone());
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks again and again, as a caller that waits less than a slow name server takes.
    async fn first_answer(system: SystemResolver, is_wanted: fn(Option<u16>) -> bool) {
        let ask = || tokio::time::timeout(2 * FRESH_WAIT, resolve_with(system, "broker:1"));
        let asking = async { while !ask().await.is_ok_and(|it| is_wanted(it.ok().map(|it| it[0].port()))) {} };
        tokio::time::timeout(Duration::from_secs(20), asking).await.expect("an answer");
    }

    fn slowly(port: u16) -> io::Result<Vec<SocketAddr>> {
        std::thread::sleep(5 * FRESH_WAIT);
        Ok(vec![([192, 0, 2, 1], port).into()])
    }

    #[tokio::test]
    async fn a_slow_name_server_delays_only_the_first_caller_and_changes_still_arrive() {
        resolve_with(|_| slowly(1), "broker:1").await.expect("an address");
        first_answer(|_| slowly(2), |port| port == Some(1)).await;
        first_answer(|_| slowly(2), |port| port == Some(2)).await;
        first_answer(|_| Err(io::Error::other("no such name")), |port| port.is_none()).await;
    }

    #[tokio::test]
    async fn an_address_that_is_silent_or_refuses_hides_no_other() {
        const SILENT: u16 = 1;
        const REFUSES: u16 = 2;
        const ACCEPTS: u16 = 3;
        let connect = async |target: SocketAddr| match target.port() {
            SILENT => std::future::pending().await,
            REFUSES => Err(io::ErrorKind::ConnectionRefused.into()),
            port => Ok(port),
        };
        let reached = async |ports: &[u16]| {
            let connecting = first_connected(ports.iter().map(|it| ([127, 0, 0, 1], *it).into()).collect(), connect);
            tokio::time::timeout(Duration::from_secs(20), connecting).await.expect("an end").map_err(|it| it.kind())
        };
        assert_eq!(reached(&[SILENT, REFUSES, ACCEPTS]).await, Ok(ACCEPTS));
        assert_eq!(reached(&[REFUSES, REFUSES]).await, Err(io::ErrorKind::ConnectionRefused));
    }

    #[test]
    fn ip_versions_take_turns() {
        let [a, b, x, y] = ["127.0.0.1:1", "127.0.0.1:2", "[::1]:1", "[::1]:2"].map(|it| it.parse().unwrap());
        assert_eq!(in_turns(vec![x, y, a, b]), [a, x, b, y]);
    }
}
