//! The broker sets as this controller sees them, for status and metrics. A follower may be a moment behind. They are
//! copied from the table and encoded elsewhere, so that the table's owner is not kept from elections.

use super::task::{MonitorHandle, Table};
use crate::liveness::ReplicaStatus;
use crate::liveness::lag::Lag;
use crate::raft::Raft;
use crate::replicas::BrokerSet;
use crate::replicas::explain::ElectionDelay;
use proto::{BrokerId, Millis};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// A leader that has lost its majority answers no read, and its status is wanted most then.
const READ_TIMEOUT: Duration = Duration::from_millis(500);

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

/// Without the sets that are retired and stopped. Only the leader knows these, and alerts and console ask that one.
pub(crate) async fn in_service(monitor: &MonitorHandle, raft: &Raft) -> Option<Vec<SetSnapshot>> {
    let mut sets = monitor.query_all(of_all).await?;
    let stopped = sets.iter().filter(|it| it.replicas.values().all(|replica| !replica.alive));
    let mut stopped: Vec<_> = stopped.map(|it| it.set.clone()).collect();
    if !stopped.is_empty() {
        let retired = raft.read(move |state| {
            stopped.retain(|set| state.declaration(&set.cluster).has_retired(&set.name));
            stopped
        });
        let retired = tokio::time::timeout(READ_TIMEOUT, retired).await.ok().and_then(Result::ok).unwrap_or_default();
        sets.retain(|it| !retired.iter().any(|set| set.name == it.set.name));
    }
    Some(sets)
}

fn of_all(now: Millis, table: &Table) -> Vec<SetSnapshot> {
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
