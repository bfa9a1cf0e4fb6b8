//! Limits the number of open connections, in total and for each IP address.

use crate::remoting::server::AddressShare;
use parking_lot::Mutex;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// One of this many file descriptors stays free for files, databases and our own connections.
const KEEP_ONE_IN: usize = 8;
/// The last of this many parts of the limit is for addresses with fewer than [`FEW`] connections. Otherwise two
/// addresses could keep all others out.
const RESERVE_ONE_IN: usize = 8;
const FEW: usize = 16;

/// The connections of all ports of one server. The first listener sets the limit.
#[derive(Clone, Debug, Default)]
pub struct SharedConnections(pub(super) Arc<OnceLock<Arc<ConnectionLimit>>>);

#[derive(Debug)]
pub(super) struct ConnectionLimit {
    taken: Mutex<OpenConnections>,
    /// How many addresses are connected. Their quotas read this.
    addresses: Arc<AtomicUsize>,
    all: usize,
    per_address: usize,
    address_memory: usize,
}

#[derive(Debug, Default)]
struct OpenConnections {
    all: usize,
    by_address: HashMap<IpAddr, OfAddress>,
}

#[derive(Debug)]
struct OfAddress {
    connections: usize,
    share: AddressShare,
}

/// Counts as one open connection until it is dropped.
pub(super) struct ConnectionPermit {
    limit: Arc<ConnectionLimit>,
    address: IpAddr,
    pub(super) share: AddressShare,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum LimitReached {
    /// This many connections are open.
    All(usize),
    /// This many connections are open from one address.
    Address(usize),
}

impl ConnectionLimit {
    pub(super) fn new(all: usize, per_address: usize, address_memory: usize) -> Arc<ConnectionLimit> {
        Arc::new(ConnectionLimit {
            taken: Mutex::default(),
            addresses: Arc::default(),
            all,
            per_address,
            address_memory,
        })
    }

    pub(super) fn take(self: &Arc<Self>, address: IpAddr) -> Result<ConnectionPermit, LimitReached> {
        let mut taken = self.taken.lock();
        if taken.all >= self.all {
            return Err(LimitReached::All(self.all));
        }
        let uses_reserve = self.all - taken.all <= self.all / RESERVE_ONE_IN;
        let per_address = if uses_reserve { self.per_address.min(FEW) } else { self.per_address };
        let of_address = taken.by_address.entry(address).or_insert_with(|| {
            self.addresses.fetch_add(1, Ordering::Relaxed);
            let threads = tokio::runtime::Handle::try_current().map_or(1, |it| it.metrics().num_workers());
            OfAddress { connections: 0, share: AddressShare::new(&self.addresses, threads, self.address_memory) }
        });
        if of_address.connections >= per_address {
            return Err(LimitReached::Address(per_address));
        }
        of_address.connections += 1;
        let share = of_address.share.clone();
        taken.all += 1;
        Ok(ConnectionPermit { limit: Arc::clone(self), address, share })
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut taken = self.limit.taken.lock();
        taken.all -= 1;
        let of_address = taken.by_address.get_mut(&self.address).expect("it was counted when it was taken");
        of_address.connections -= 1;
        if of_address.connections == 0 {
            taken.by_address.remove(&self.address);
            self.limit.addresses.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

/// Raises this process's limit of open files as far as allowed. Returns how many connections it may have then.
///
/// Call this before a store opens, because the limit decides how many of its files stay open. A login shell allows
/// 1,024 files.
pub fn raise_file_limit() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    let highest = highest_allowed(limit);
    if limit.current != highest {
        let raised = Rlimit { current: highest, maximum: limit.maximum };
        if setrlimit(Resource::Nofile, raised).is_ok() {
            limit = raised;
        }
    }
    let files = limit.current.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX));
    files - files / KEEP_ONE_IN
}

/// How many files and connections this process may have open.
pub fn file_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// `None` is no limit. macOS reports that as its maximum, but may refuse more than its `OPEN_MAX`.
fn highest_allowed(limit: Rlimit) -> Option<u64> {
    const OPEN_MAX: u64 = 10_240;
    if cfg!(target_os = "linux") { limit.maximum } else { limit.maximum.or(limit.current.map(|it| it.max(OPEN_MAX))) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_addresses_together_leave_places_for_others() {
        let limit = ConnectionLimit::new(800, 600, 0);
        let all_of = |host| std::iter::from_fn(|| limit.take([10, 0, 0, host].into()).ok()).collect::<Vec<_>>();
        assert_eq!([1, 2, 3, 4].map(all_of).map(|it| it.len()), [600, 100, FEW, FEW]);
    }

    #[test]
    fn an_address_cannot_take_the_places_of_others() {
        let (a, b, c) = ([10, 0, 0, 1].into(), [10, 0, 0, 2].into(), [10, 0, 0, 3].into());
        let limit = ConnectionLimit::new(3, 2, 0);
        let first = limit.take(a).ok().unwrap();
        let _second = limit.take(a).ok().unwrap();
        assert_eq!(limit.take(a).err(), Some(LimitReached::Address(2)));
        let _third = limit.take(b).ok().unwrap();
        assert_eq!(limit.take(c).err(), Some(LimitReached::All(3)));
        drop(first);
        let _fourth = limit.take(c).ok().unwrap();
        assert_eq!(limit.taken.lock().by_address.len(), 3);
        assert!(raise_file_limit() > 0);
    }
}
