//! Describes the health of each replica's process to operators.

use super::{FAILED_DISK_AGE, Liveness, MonitoredSet, ReplicaStatus};
use crate::replicas::explain::{HealthState, ReplicaHealth};
use proto::body::Slowness;
use proto::{BrokerId, Millis};
use std::collections::BTreeSet;

/// A master does not count on a spare that lags by more.
const MAX_SPARE_LAG: Millis = 10_000;

impl Liveness {
    /// The health of all registered replicas of a set, in id order.
    pub fn replica_health(&self, now: Millis, broker_set: &str) -> Vec<ReplicaHealth> {
        let Some(set) = self.sets.get(broker_set) else { return Vec::new() };
        let state = |id: BrokerId| match set.statuses.get(&id) {
            None => HealthState::Silent { for_ms: None },
            Some(it) => match self.state(now, it) {
                state if state.is_electable() && set.is_behind(now, id) => {
                    HealthState::BehindEpoch { epoch: set.view.master_epoch }
                }
                HealthState::Alive if set.is_unreachable(now, it) => HealthState::Unreachable,
                other => other,
            },
        };
        let candidate = |id| set.statuses.get(&id).map(|it| set.candidate(now, id, it));
        let slowness = |id| set.statuses.get(&id).map_or(Slowness::Other, |it| it.latencies.slowness());
        let health = |id| ReplicaHealth { id, state: state(id), candidate: candidate(id), slowness: slowness(id) };
        set.view.replicas.keys().copied().map(health).collect()
    }

    /// Whether clients can write to a set, as far as this controller knows: its master lives and has begun its epoch.
    pub fn is_served(&self, now: Millis, broker_set: &str) -> bool {
        let Some(set) = self.sets.get(broker_set) else { return false };
        set.view.master.is_some_and(|id| set.is_alive(now, self.leading_since, id) && !set.is_behind(now, id))
    }

    /// The spares that could join the SyncStateSet within seconds.
    pub fn ready_spares(&self, now: Millis, broker_set: &str) -> BTreeSet<BrokerId> {
        let lag = |id| {
            let status = self.status(broker_set, id).filter(|status| status.is_electable(now))?;
            self.lags.of(broker_set, id, status.heard?, status.max_offset)
        };
        let spares = self.view(broker_set).into_iter().flat_map(|set| &set.spares).copied();
        spares.filter(|id| lag(*id).is_some_and(|lag| lag.ms <= MAX_SPARE_LAG)).collect()
    }

    fn state(&self, now: Millis, status: &ReplicaStatus) -> HealthState {
        let speaks = status.heard.is_some_and(|heard| now <= heard + status.timeout);
        match status.stalled {
            _ if status.is_proven_dead() => HealthState::Gone,
            Some(FAILED_DISK_AGE..) if speaks && status.impairments.has_damage => HealthState::Damaged,
            Some(probe_age_ms) if speaks => HealthState::DiskStalled { probe_age_ms },
            _ if status.is_learner && status.is_fresh(now, None) => HealthState::Learner,
            _ if status.is_electable(now) && status.impairments.is_full => HealthState::DiskFull,
            _ if status.is_electable(now) && status.impairments.has_damage => HealthState::Damaged,
            _ if status.is_electable(now) && status.impairments.lacks_nameserver => HealthState::NoNameserver,
            _ if status.is_electable(now) => HealthState::Alive,
            _ if status.is_fresh(now, self.leading_since) => HealthState::Presumed,
            _ => HealthState::Silent { for_ms: status.heard.map(|heard| now.saturating_sub(heard)) },
        }
    }
}

/// How long a new master may take to report its epoch.
const BEGINS_WITHIN: Millis = 2_000;

impl MonitoredSet {
    /// Whether the replica is a live master that has not begun its epoch. A slave's log may well end in an older epoch.
    fn is_behind(&self, now: Millis, id: BrokerId) -> bool {
        let speaks = |it: &&ReplicaStatus| it.heard.is_some_and(|heard| heard > self.master_changed + BEGINS_WITHIN);
        let status = self.statuses.get(&id).filter(speaks).filter(|_| now > self.master_changed + BEGINS_WITHIN);
        self.view.master == Some(id) && status.is_some_and(|it| it.epoch < self.view.master_epoch)
    }
}
