//! No two consumers have the lock of one queue.

use super::{Answerer, GroundTruth};
use crate::orderly::Claim;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A lock lasts for a minute, by a clock that may be 2 % fast.
const LASTS_US: u64 = 58_000_000;

#[derive(Clone, Copy)]
struct Grant {
    master: Answerer,
    until: u64,
}

#[derive(Default)]
pub struct Locks {
    held: BTreeMap<Claim, Grant>,
    given_up: BTreeSet<Claim>,
}

impl GroundTruth {
    /// `handled` is the time from the request's arrival to its answer, in microseconds.
    pub fn grants_lock(&mut self, master: Answerer, claim: Claim, handled: Range<u64>) {
        let grant = Grant { master, until: handled.start + LASTS_US };
        if self.locks.given_up.contains(&claim) || grant.until <= handled.end {
            return;
        }
        self.uses.locks += 1;
        self.locks.held.retain(|_, held| handled.end < held.until);
        self.locks.held.insert(claim, grant);
        let mut rivals = self.locks.held.iter().filter(|(rival, _)| rival.queue == claim.queue && **rival != claim);
        // The second case is a master that is cut off, and has not heard of its successor.
        let conflict = rivals.find(|(_, held)| held.master.binds(master.epoch) || master.binds(held.master.epoch));
        if let Some((rival, held)) = conflict {
            let why = format!(
                "epoch {} grants {claim:?}, and epoch {} has granted {rival:?}",
                master.epoch, held.master.epoch
            );
            self.fail("lock", why);
        }
    }

    /// A consumer stops reading its queue, and will unlock it.
    pub fn gives_up_lock(&mut self, claim: Claim) {
        self.locks.held.remove(&claim);
        self.locks.given_up.insert(claim);
    }
}
