//! Bounds the number and the bytes of the requests that wait for a master.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

/// One in so many places stays free for the clients of other addresses.
const KEEP_ONE_IN: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    pub count: usize,
    pub bytes: usize,
}

pub struct Budget {
    limit: Room,
    taken: Mutex<Taken>,
}

#[derive(Default)]
struct Taken {
    all: Room,
    by_address: BTreeMap<IpAddr, Room>,
}

/// Counts against its budget until it is dropped.
pub struct Share {
    budget: Arc<Budget>,
    from: IpAddr,
    bytes: usize,
}

impl Budget {
    pub fn new(limit: Room) -> Arc<Budget> {
        Arc::new(Budget { limit, taken: Mutex::default() })
    }

    /// `None` if there is no room. An address gets its first request in, however large, if the whole has room for it.
    pub fn take(self: &Arc<Self>, from: IpAddr, bytes: usize) -> Option<Share> {
        let Taken { all, by_address } = &mut *self.taken.lock();
        let fits = |taken: &Room, most: fn(usize) -> usize| {
            taken.count < most(self.limit.count) && taken.bytes + bytes <= most(self.limit.bytes)
        };
        if !fits(all, |it| it) || by_address.get(&from).is_some_and(|own| !fits(own, |it| it - it / KEEP_ONE_IN)) {
            return None;
        }
        for taken in [all, by_address.entry(from).or_default()] {
            *taken = Room { count: taken.count + 1, bytes: taken.bytes + bytes };
        }
        Some(Share { budget: self.clone(), from, bytes })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let Taken { all, by_address } = &mut *self.budget.taken.lock();
        for taken in [all, by_address.get_mut(&self.from).expect("a share is counted")] {
            *taken = Room { count: taken.count - 1, bytes: taken.bytes - self.bytes };
        }
        if by_address[&self.from].count == 0 {
            by_address.remove(&self.from);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_address_leaves_room_to_others() {
        let budget = Budget::new(Room { count: 8, bytes: 1_000 });
        let take = |host, bytes| budget.take([10, 0, 0, host].into(), bytes);
        let shares: Vec<_> = [1, 1, 1, 1, 1, 1, 1, 2, 3, 4].into_iter().map(|host| take(host, 10)).collect();
        let refused: Vec<_> = shares.iter().enumerate().filter(|it| it.1.is_none()).map(|it| it.0).collect();
        assert_eq!(refused, [6, 9]);
        drop(shares);

        let large = [take(2, 800), take(2, 1), take(3, 201), take(3, 200)];
        assert_eq!(large.each_ref().map(Option::is_some), [true, false, false, true]);
        drop(large);
        let taken = budget.taken.lock();
        assert_eq!((taken.all, taken.by_address.len()), (Room::default(), 0));
    }
}
