//! Finds ports that no other process uses, and that stay free while a killed process is away.

use std::collections::{BTreeSet, VecDeque};
use std::net::{TcpListener, UdpSocket};
use std::sync::{Mutex, PoisonError};

/// So many of its newest ports a test program keeps from other test programs. Its running tests have far fewer.
const CLAIMS: usize = 400;

/// Returns a free port below the kernel's range for outgoing connections. So it is still free when a killed process
/// returns, and refuses connections until then.
pub fn free_port() -> u16 {
    reserve_any(|port| vec![port])
}

/// Returns a free port for a broker. The broker also serves two below it, and by default replicates one above it.
pub fn free_broker_port() -> u16 {
    reserve_any(|port| vec![port, port - 2, port + 1])
}

fn reserve_any(needed_with: fn(u16) -> Vec<u16>) -> u16 {
    loop {
        // Tests replace RocketMQ's default ports in texts, one after the other. So no port may contain one of them.
        let port = rand::random_range(11_000..32_000);
        if !matches!(port % 10_000, 9876 | 9878) && reserve(&needed_with(port)) {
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
