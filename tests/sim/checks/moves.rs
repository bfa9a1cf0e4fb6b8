//! S6 and S10: the cause that the controllers record for an election is true.

use super::{GroundTruth, PendingCheck};
use crate::broker::Broker;
use controller::replicas::{BrokerSet, Cause};
use proto::{BrokerId, Epoch};

/// For so many microseconds after a drain the planned election may still be committed, whatever lease the master has.
/// The master trusts a lease again after `IN_DOUBT_MS`, measured by its own clock.
const MAY_MOVE_US: u64 = ha::replica::master::IN_DOUBT_MS * 900;

impl GroundTruth {
    /// A master has reported to a controller that it is drained. From now on the controller may elect another one.
    pub fn drained(&mut self, epoch: Epoch, now: u64) {
        self.drained = Some((epoch, now));
    }

    /// S10: whether a planned change may still end this epoch, whatever lease the master has.
    pub(super) fn may_move(&self, epoch: Epoch) -> bool {
        self.drained.is_some_and(|it| it.0 == epoch && self.acknowledged_at < it.1 + MAY_MOVE_US)
    }

    /// Records what the cause of an election claims, so that it can be checked.
    pub(super) fn claim_reason(&mut self, set: &BrokerSet) {
        let Some(change) = set.events.role_changes().next_back().filter(|it| it.epoch == set.master_epoch) else {
            return;
        };
        match (&change.cause, change.from) {
            (Cause::Switchover { .. } | Cause::Preferred { .. } | Cause::Slow { .. }, _) => {
                self.planned.insert(set.master_epoch);
            }
            (Cause::ConnectionClosedAndRefused, Some(id)) => {
                let boot_id = set.replicas.get(&id).and_then(|it| it.boot_id.clone());
                self.claims.push(PendingCheck::Died { id, boot_id });
            }
            _ => {}
        }
    }

    /// S6: a replica that was replaced as provably dead is dead, however bad the network is.
    pub(super) fn verify_death(&mut self, brokers: &[Broker], id: BrokerId, boot_id: Option<&str>) {
        let alive = |it: &&Broker| it.identity() == Some(id) && it.boot_id().is_some() && it.boot_id() == boot_id;
        if let Some(it) = self.of(brokers).iter().find(alive) {
            self.fail("S6", format!("B{} is replaced as dead by proof, and lives", it.index + 1));
        }
    }

    /// S10: a switchover loses nothing, in relaxed sets either. The check runs when the target leads. A target whose
    /// host loses power after the drain never leads: it returns as a replica that may lack messages, and another one is
    /// elected. If the old master has lost its memory meanwhile, there is nothing to compare with.
    pub(super) fn verify_move(&mut self, brokers: &[Broker], to: usize, after: Epoch) {
        let Some((_, from, end)) = self.top.filter(|it| it.0 == after) else { return };
        let (had, has) = (&brokers[from].disk.records, &brokers[to].disk.records);
        if had.end() >= end && !had.agree(has, 0, end) {
            let why = format!("B{} takes over as planned, and lacks what was acknowledged up to {end}", to + 1);
            self.fail("S10", why);
        }
    }
}
