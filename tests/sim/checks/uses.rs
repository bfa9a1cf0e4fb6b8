//! Counts what happened in a run: what clients have used, and a fault that strikes only at the right moment.

use std::fmt::{self, Display};
use std::ops::Add;

#[derive(Clone, Copy, Debug, Default)]
pub struct Uses {
    pub committed: u64,
    pub rolled_back: u64,
    /// Timers that were delivered.
    pub timers: u64,
    pub recalled: u64,
    /// Messages that pops have handed out.
    pub popped: u64,
    /// Those of them that an earlier pop had handed out.
    pub popped_again: u64,
    pub popped_in_order: u64,
    /// Commits of consumers that every later master has to know.
    pub offsets: u64,
    pub locks: u64,
    pub renewed: u64,
    pub dead_letters: u64,
    /// Sends that were acknowledged after a proxy had repeated them.
    pub repeated_by_proxy: u64,
    /// Writes of a promise that a disk has refused.
    pub refused_promises: u64,
    pub repaired_bits: u64,
    /// Points of archives that were restored.
    pub archive_points: u64,
}

impl Add for Uses {
    type Output = Uses;

    fn add(self, it: Uses) -> Uses {
        Uses {
            committed: self.committed + it.committed,
            rolled_back: self.rolled_back + it.rolled_back,
            timers: self.timers + it.timers,
            recalled: self.recalled + it.recalled,
            popped: self.popped + it.popped,
            popped_again: self.popped_again + it.popped_again,
            popped_in_order: self.popped_in_order + it.popped_in_order,
            offsets: self.offsets + it.offsets,
            locks: self.locks + it.locks,
            renewed: self.renewed + it.renewed,
            dead_letters: self.dead_letters + it.dead_letters,
            repeated_by_proxy: self.repeated_by_proxy + it.repeated_by_proxy,
            refused_promises: self.refused_promises + it.refused_promises,
            repaired_bits: self.repaired_bits + it.repaired_bits,
            archive_points: self.archive_points + it.archive_points,
        }
    }
}

impl Display for Uses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Uses {
            committed,
            rolled_back,
            timers,
            recalled,
            popped,
            popped_again,
            popped_in_order,
            offsets,
            locks,
            renewed,
            dead_letters,
            repeated_by_proxy,
            refused_promises,
            repaired_bits,
            archive_points,
        } = self;
        write!(
            f,
            "{committed} transactions committed and {rolled_back} rolled back, {timers} timers delivered and \
             {recalled} recalled, {popped} messages popped, {popped_again} of them again, {renewed} renewed, \
             {popped_in_order} popped in order, {offsets} offsets committed, {locks} locks granted, \
             {dead_letters} dead letters, {repeated_by_proxy} sends repeated by a proxy, \
             {refused_promises} promises refused by disks, {repaired_bits} changed bits repaired, \
             {archive_points} points of archives read"
        )
    }
}
