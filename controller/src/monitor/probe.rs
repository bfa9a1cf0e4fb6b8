//! Checks whether a process listens at an address, by connecting and closing at once (S6).

#![expect(clippy::disallowed_types, reason = "the simulation does not run this")]

use crate::liveness::Probed;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};

/// An address that has not answered within this time proves nothing.
const TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) async fn address(address: &str) -> Probed {
    // An earlier answer of the name server may be out of date.
    let probing = async { Some(any_of(lookup_host(address).await.ok()?, TcpStream::connect).await) };
    tokio::time::timeout(TIMEOUT, probing).await.ok().flatten().unwrap_or(Probed::Unknown)
}

/// Tries all addresses of a name at once. The process may listen on any of them, so only a refusal by all counts.
async fn any_of<T, F>(targets: impl Iterator<Item = SocketAddr>, connect: impl Fn(SocketAddr) -> F) -> Probed
where
    F: Future<Output = io::Result<T>>,
{
    let (mut attempts, mut refused, mut unknown) =
        (targets.map(connect).collect::<FuturesUnordered<_>>(), false, false);
    while let Some(attempt) = attempts.next().await {
        match attempt.map_err(|it| it.kind()) {
            Ok(_) => return Probed::Alive,
            Err(ErrorKind::ConnectionRefused) => refused = true,
            // This host lacks that IP version, so it has never reached the process there.
            Err(ErrorKind::AddrNotAvailable) => {}
            Err(_) => unknown = true,
        }
    }
    if refused && !unknown { Probed::Refused } else { Probed::Unknown }
}

/// Probes all addresses of one process at once. Returns as soon as one refuses, because that is enough.
pub(crate) async fn addresses(addresses: &[String]) -> Probed {
    let mut answers: FuturesUnordered<_> = addresses.iter().map(|it| address(it)).collect();
    let mut all = Probed::Alive;
    while let Some(answer) = answers.next().await {
        match answer {
            Probed::Refused => return Probed::Refused,
            Probed::Unknown => all = Probed::Unknown,
            Probed::Alive => {}
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn listening() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        (listener, address)
    }

    #[tokio::test]
    async fn one_of_a_process_s_addresses_that_refuses_is_enough() {
        let ((_held, held), (other, gone)) = (listening(), listening());
        drop(other);
        assert_eq!(address(&held).await, Probed::Alive);
        assert_eq!(address(&gone).await, Probed::Refused);
        assert_eq!(address("no such address").await, Probed::Unknown);
        let all = |it: &[&String]| it.iter().map(|it| it.to_string()).collect::<Vec<_>>();
        assert_eq!(addresses(&all(&[&held, &gone])).await, Probed::Refused);
        assert_eq!(addresses(&all(&[&held])).await, Probed::Alive);
        assert_eq!(addresses(&all(&[&held, &"no such address".to_owned()])).await, Probed::Unknown);
    }

    #[tokio::test]
    async fn a_name_refuses_only_if_all_its_addresses_do() {
        let [silent, unreachable, refuses, accepts] = [1, 2, 3, 4].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let connect = async |target| match target {
            it if it == silent => std::future::pending().await,
            it if it == unreachable => Err(ErrorKind::HostUnreachable.into()),
            it if it == refuses => Err(ErrorKind::ConnectionRefused.into()),
            _ => Ok(()),
        };
        assert_eq!(any_of([silent, refuses, accepts].into_iter(), connect).await, Probed::Alive);
        assert_eq!(any_of([unreachable, refuses].into_iter(), connect).await, Probed::Unknown);
        assert_eq!(any_of([refuses, refuses].into_iter(), connect).await, Probed::Refused);
    }
}
