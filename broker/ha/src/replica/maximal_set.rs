//! The replicas that must have what a master acknowledges (S3, S13). Pure.

use crate::TooFewInSync;
use crate::replica::master::Master;
use proto::ha::SlaveKind;
use proto::{BrokerId, Epoch};
use std::collections::{BTreeMap, BTreeSet};

/// The maximal SyncStateSet of a mastership: the committed members, and the proposed ones whose refusal is not certain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MaximalSet {
    pub epoch: Epoch,
    /// The members without the master. The kind is known once a member has connected to this master.
    pub others: BTreeMap<BrokerId, Option<SlaveKind>>,
    pub committed: SetSize,
    /// See [`Master::spares`].
    pub spares: BTreeSet<BrokerId>,
}

/// How many members a committed set has, the master included, and how many it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SetSize {
    pub members: usize,
    pub minimum: usize,
    /// How many spares could join it soon.
    pub spares: usize,
}

impl SetSize {
    /// Below the minimum neither messages nor topics may be acknowledged, because a former member may still be elected
    /// (S7).
    pub fn check(self) -> Result<(), TooFewInSync> {
        if self.members < self.minimum { Err(TooFewInSync { have: self.members, want: self.minimum }) } else { Ok(()) }
    }

    /// Whether a write may begin. If the set needs a spare for its minimum, the write waits until that one has joined.
    pub fn admit(self) -> Result<(), TooFewInSync> {
        if self.members + self.spares >= self.minimum { Ok(()) } else { self.check() }
    }
}

impl MaximalSet {
    pub fn of(epoch: Epoch, core: &Master) -> MaximalSet {
        MaximalSet { epoch, others: core.others().collect(), committed: core.size(), spares: core.spares().clone() }
    }
}
