//! The page `/metrics`: the counters of [`Metrics`](super::Metrics), and what Raft and the broker sets are like at that
//! moment.

use crate::liveness::lag::Lag;
use crate::monitor::snapshot::{self, SetSnapshot};
use crate::rpc::Service;
use node::clock::wall_ms;
use node::metrics::{Gauges, Labels, page};
use node::shared_page::Headers;
use proto::BrokerId;
use proto::body::Slowness;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::atomic::Ordering;

/// Answers `GET /metrics`.
pub(crate) async fn answer(service: &Service) -> (Headers, String) {
    let mut gauges = Gauges::new(&service.labels());
    raft(&mut gauges, service);
    let path = service.config.load().store_path();
    let disk = tokio::task::spawn_blocking(move || size(&path)).await.unwrap_or(0);
    gauges.one("dledger_disk_usage_bytes", "Size of controllerStorePath", disk as f64);
    if let Some(sets) = snapshot::in_service(&service.monitor, &service.raft).await {
        sets.iter().for_each(|it| service.metrics.show(&it.set.cluster, &it.set.name));
        broker_sets(&mut gauges, &sets);
    }
    gauges.process();
    page(&[&service.metrics.registry], &gauges)
}

fn raft(gauges: &mut Gauges, service: &Service) {
    let leadership = service.raft.known_leadership();
    let role = match (leadership.leading, leadership.leader) {
        (true, _) => 3.0,
        (false, Some(_)) => 2.0,
        (false, None) => 1.0,
    };
    gauges.one("role", "Leader 3, follower 2, candidate 1", role);
    gauges.one("baton_raft_term", "Raft term", leadership.term as f64);
    let lease = service.raft.lease_left_ms() as f64 / 1000.0;
    gauges.one("baton_raft_lease_remaining_seconds", "For how long it may grant leases; 0 on a follower", lease);
    let raft = &service.raft.metrics;
    let read = |it: &std::sync::atomic::AtomicU64| it.load(Ordering::Relaxed) as f64;
    let (last, committed, applied) = (read(&raft.last_index), read(&raft.committed_index), read(&raft.applied_index));
    gauges.one("baton_raft_committed_index", "Last committed entry", committed);
    gauges.one(
        "baton_raft_commit_lag_entries",
        "Entries in the log that are not committed",
        (last - committed).max(0.0),
    );
    let help = "Committed entries that are not applied";
    gauges.one("baton_raft_apply_lag_entries", help, (committed - applied).max(0.0));
    let followers = raft.followers.lock().clone();
    let members = service.raft.members();
    let voters = members.voters();
    gauges.one("baton_raft_voters", "Controllers that vote", voters as f64);
    let configured =
        service.peers.names.iter().filter(|name| members.observers().all(|it| it.name != **name)).count() as f64;
    gauges.one(
        "baton_raft_configured_controllers",
        "Controllers that this one's file names, less observers",
        configured,
    );
    let peer = |id: u64| vec![("follower", members.get(id).map_or("?", |it| &it.name).to_owned())];
    let lags = followers.iter().map(|it| (peer(it.id), it.lag_entries as f64));
    gauges.many("baton_raft_follower_lag_entries", "Entries that a follower lacks; known to the leader", lags);
    let (observers, followers): (Vec<_>, Vec<_>) = followers.into_iter().partition(|it| members.is_observer(it.id));
    gauges.one(
        "baton_raft_observers",
        "Controllers that follow the log without a vote",
        members.observers().count() as f64,
    );
    let silent = observers.iter().filter(|it| !it.is_heard()).count();
    gauges.one("baton_raft_observers_silent", "Observers that this leader does not hear", silent as f64);
    if let Some(ms) = service.raft.staleness_ms() {
        gauges.one("baton_raft_staleness_seconds", "How old this observer's state is at most", ms as f64 / 1000.0);
    }
    let heard = followers.iter().map(|it| (peer(it.id), f64::from(u8::from(it.is_heard()))));
    gauges.many("baton_raft_follower_heard", "1 while the leader hears this follower", heard);
}

fn labels(of: &SetSnapshot) -> Labels {
    vec![("cluster", of.set.cluster.clone()), ("broker_set", of.set.name.clone())]
}

fn broker_sets(gauges: &mut Gauges, sets: &[SetSnapshot]) {
    let count = |is: fn(&SetSnapshot) -> bool| sets.iter().filter(|it| is(it)).count() as f64;
    gauges.one("baton_broker_sets", "Broker sets known", sets.len() as f64);
    gauges.one("baton_broker_sets_without_master", "Broker sets that nobody can write to", count(|it| !it.served));
    let help = "Broker sets whose SyncStateSet is smaller than minInSyncReplicas";
    gauges.one("baton_broker_sets_below_min_in_sync", help, count(|it| it.set.is_below_min()));
    let help = "Broker sets whose master changed too often: elections that nobody chose wait";
    gauges.one("baton_broker_sets_flapping", help, count(|it| it.waiting.backoff_ms.is_some()));
    let help = "Broker sets without automatic elections: an operator has paused them";
    gauges.one("baton_broker_sets_paused", help, count(|it| it.set.is_paused(wall_ms())));
    let each = |value: fn(&SetSnapshot) -> f64| sets.iter().map(move |it| (labels(it), value(it)));
    let alive = each(|it| it.replicas.values().filter(|it| it.alive).count() as f64);
    gauges.many("active_broker_num", "Replicas alive, as this controller hears them", alive);
    let help = "Replicas that belong to the set, dead or alive";
    gauges.many("baton_replicas", help, each(|it| it.replicas.len() as f64));
    let help = "Replicas that an operator keeps mastership from";
    gauges.many("baton_replicas_drained", help, each(|it| it.set.drained.len() as f64));
    let frozen = each(|it| it.set.frozen.keys().filter(|id| it.set.is_frozen(**id, wall_ms())).count() as f64);
    gauges.many("baton_replicas_frozen", "Replicas that an operator keeps mastership from for a time", frozen);
    let help = "Members of the SyncStateSet";
    gauges.many("baton_sync_state_set_size", help, each(|it| it.set.sync_state_set.len() as f64));
    gauges.many("baton_master_epoch", "Epoch of the master", each(|it| f64::from(it.set.master_epoch.get())));
    let help = "For how long the master may acknowledge in the relaxed profile, as of its last heartbeat to this \
                controller";
    let left = |it: &SetSnapshot| it.replicas.get(&it.set.master?)?.status.as_ref()?.lease_left(it.now);
    let lease = |it: &SetSnapshot| Some((labels(it), left(it)? as f64 / 1000.0));
    gauges.many("baton_master_lease_remaining_seconds", help, sets.iter().filter_map(lease));
    let help = "Silence after which the master is suspect";
    let timeout = |it: &SetSnapshot| Some((labels(it), it.suspicion_timeout? as f64 / 1000.0));
    gauges.many("baton_master_suspicion_timeout_seconds", help, sets.iter().filter_map(timeout));
    let lags = |value: fn(Lag) -> f64| {
        sets.iter().flat_map(move |set| {
            set.replicas.iter().filter_map(move |(id, replica)| {
                let labels = labels(set).into_iter().chain([("broker_id", id.to_string())]).collect();
                Some((labels, value(replica.lag?)))
            })
        })
    };
    let help = "Bytes of the master's log that this replica lacks";
    gauges.many("baton_replica_lag_bytes", help, lags(|it| it.bytes as f64));
    let help = "Age of the first byte of the master's log that this replica lacks";
    gauges.many("baton_replica_lag_seconds", help, lags(|it| it.ms as f64 / 1000.0));
    placement(gauges, sets, labels);
}

/// Bytes of all files below a folder. A file that vanishes meanwhile counts as 0.
fn size(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    let size = |it: std::fs::DirEntry| match it.metadata() {
        Ok(found) if found.is_dir() => size(&it.path()),
        Ok(found) => found.len(),
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}

/// Which replicas sends do not wait for, and in how many zones the others are.
fn placement(gauges: &mut Gauges, sets: &[SetSnapshot], labels: impl Fn(&SetSnapshot) -> Labels + Copy) {
    let spares = sets.iter().flat_map(|set| {
        set.replicas.iter().filter(|(_, replica)| replica.alive).filter_map(move |(id, replica)| {
            let status = replica.status.as_ref()?;
            let cause = match set.set.spare(*id, Some(status.latencies.slowness()))? {
                Slowness::Disk { .. } => "disk",
                Slowness::Distance { .. } if status.zone.is_some() => "zone",
                Slowness::Distance { .. } => "network",
                Slowness::Other => "other",
            };
            let more = [("broker_id", id.to_string()), ("cause", cause.to_owned())];
            Some((labels(set).into_iter().chain(more).collect(), 1.0))
        })
    });
    gauges.many("baton_replica_spare", "1 for a replica that no send waits for, because it is slow", spares);
    let zones = |set: &SetSnapshot, ids: Vec<&BrokerId>| {
        let zone = |id| set.replicas.get(id)?.status.as_ref()?.zone.clone();
        ids.into_iter().filter_map(zone).collect::<BTreeSet<_>>().len()
    };
    let has_one_zone = |set: &SetSnapshot| {
        zones(set, set.replicas.keys().collect()) > 1 && zones(set, set.set.sync_state_set.iter().collect()) == 1
    };
    let help = "1 if the replicas are in several zones, and the members of the SyncStateSet in one";
    let in_one_zone = sets.iter().map(|set| (labels(set), f64::from(has_one_zone(set))));
    gauges.many("baton_sync_state_set_in_one_zone", help, in_one_zone);
}
