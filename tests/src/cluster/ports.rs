//! Finds ports that no other process uses, and that stay free while a killed process is away.

use std::collections::{BTreeSet, VecDeque};
use std::net::{TcpListener, UdpSocket};
use std::ops::RangeInclusive;
use std::sync::{Mutex, PoisonError};

/// So many of its newest ports a test program keeps from other test programs. Its running tests have far fewer.
const CLAIMS: usize = 400;
const LOWEST: u16 = 11_000;
const END: u16 = 32_000;
/// What a proxy at the default port opens for its broker sets.
const OF_DEFAULT_PROXY: RangeInclusive<u16> = 18_070..=18_380;

/// Returns a free port below the kernel's range for outgoing connections. So it is still free when a killed process
/// returns, and refuses connections until then.
pub fn free_port() -> u16 {
    reserve_any(LOWEST, |port| vec![port])
}

/// Returns a free port for a broker. The broker also serves two below it, and by default replicates one above it.
pub fn free_broker_port() -> u16 {
    reserve_any(LOWEST, |port| vec![port, port - 2, port + 1])
}

/// Returns a free `remotingListenPort`. The ports that a proxy derives from it lie above those of all tests.
pub fn free_proxy_port() -> u16 {
    reserve_any(END - 9_990, |port| vec![port, port - 2])
}

fn reserve_any(lowest: u16, needed_with: fn(u16) -> Vec<u16>) -> u16 {
    loop {
        // Tests replace RocketMQ's default ports in texts, one after the other. So no port may contain one of them.
        let port = rand::random_range(lowest..END);
        if !matches!(port % 10_000, 8080 | 9876 | 9878)
            && !OF_DEFAULT_PROXY.contains(&port)
            && reserve(&needed_with(port))
        {
            return port;
        }
    }
}

/// Reserves all of these ports, or none. A port that is free now may belong to a process that has not started yet. So
/// this program remembers its ports, and binds the UDP ports of the same numbers, which other test programs notice.
fn reserve(ports: &[u16]) -> bool {
    static RESERVED: Mutex<(BTreeSet<u16>, VecDeque<UdpSocket>)> = Mutex::new((BTreeSet::new(), VecDeque::new()));
    let (taken, claims) = &mut *RESERVED.lock().unwrap_or_else(PoisonError::into_inner);
    let claim = |port: &u16| {
        let claim = UdpSocket::bind(("127.0.0.1", *port)).ok()?;
        (!taken.contains(port) && TcpListener::bind(("127.0.0.1", *port)).is_ok()).then_some(claim)
    };
    let Some(new) = ports.iter().map(claim).collect::<Option<Vec<_>>>() else { return false };
    taken.extend(ports);
    claims.extend(new);
    claims.drain(..claims.len().saturating_sub(CLAIMS));
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_that_another_test_program_has_claimed_are_not_reserved() {
        let other = UdpSocket::bind("127.0.0.1:0").expect("a port");
        assert!(!reserve(&[other.local_addr().expect("its address").port()]));
        assert!(UdpSocket::bind(("127.0.0.1", free_broker_port() + 1)).is_err());
    }
}
