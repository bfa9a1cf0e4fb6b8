//! The broker sets as this controller sees them, for status and metrics. A follower may be a moment behind. They are
//! copied from the table and encoded elsewhere, so that the table's owner is not kept from elections.

use super::task::Table;
use crate::liveness::ReplicaStatus;
use crate::liveness::lag::Lag;
use crate::replicas::BrokerSet;
use crate::replicas::explain::ElectionDelay;
use proto::{BrokerId, Millis};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct SetSnapshot {
    pub(crate) now: Millis,
    pub(crate) set: Arc<BrokerSet>,
    /// Whether the set's master lives and has begun its epoch.
    pub(crate) served: bool,
    pub(crate) waiting: ElectionDelay,
    pub(crate) suspicion_timeout: Option<Millis>,
    pub(crate) replicas: BTreeMap<BrokerId, ReplicaSnapshot>,
}

pub(crate) struct ReplicaSnapshot {
    pub(crate) alive: bool,
    pub(crate) lag: Option<Lag>,
    pub(crate) status: Option<ReplicaStatus>,
}

pub(crate) fn of_all(now: Millis, table: &Table) -> Vec<SetSnapshot> {
    let seen_set = |(set, statuses): (&Arc<BrokerSet>, &BTreeMap<BrokerId, ReplicaStatus>)| {
        let replica = |id: &BrokerId| {
            let status = statuses.get(id);
            let alive = table.monitor.liveness.is_alive(now, &set.name, *id);
            (*id, ReplicaSnapshot { alive, lag: table.lag(now, &set.name, *id, status), status: status.cloned() })
        };
        let waiting = table.monitor.liveness.waiting(now, &set.name);
        let served = table.monitor.liveness.is_served(now, &set.name);
        let suspicion_timeout = table.monitor.liveness.suspicion_timeout(&set.name);
        SetSnapshot {
            now,
            set: set.clone(),
            served,
            waiting,
            suspicion_timeout,
            replicas: set.replicas.keys().map(replica).collect(),
        }
    };
    table.monitor.liveness.sets().map(seen_set).collect()
}
