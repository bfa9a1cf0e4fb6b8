//! Measures what a send would wait for if this replica were master: its own disk, and the round trip to the nearest
//! replica that could have the second copy. The controllers move mastership by these figures, and the master judges its
//! slaves by them.

use crate::controllers::Controllers;
use crate::latency::{self, Latency, LatencyWindow};
use crate::replica::master::Neighbourhood;
use crate::shared::Shared;
use futures_util::future::select_ok;
use node::clock::monotonic_ms;
use proto::body::{ReplicaIdentity, ReplicasInfo};
use proto::release::SLOW_REPLICA_FORMAT;
use proto::{BrokerId, Millis};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const PERIOD: Duration = Duration::from_secs(1);
/// A period lasts until it has so many syncs, because a single one says little.
const MIN_SYNCS: u64 = 5;
/// The shortest of so many round trips counts. The first may have to open a connection.
const PINGS: usize = 3;

/// What the heartbeats report.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latencies {
    pub sync: Option<Latency>,
    pub neighbour: Option<Latency>,
}

/// The other members and spares of one version of the SyncStateSet.
#[derive(Debug, Default)]
struct Neighbours {
    in_other_zones: BTreeSet<BrokerId>,
    in_this_zone: BTreeSet<BrokerId>,
    /// Of those in other zones, or of all if there are none.
    addresses: Vec<String>,
}

impl Neighbours {
    fn of(set: ReplicasInfo, me: BrokerId, zone: Option<&str>) -> Neighbours {
        let spares = set.not_in_sync_replicas.into_iter().filter(|replica| replica.spare.is_some());
        let is_other_of_batons = |replica: &ReplicaIdentity| replica.broker_id != me && replica.ha_address.is_some();
        let is_elsewhere = |replica: &ReplicaIdentity| zone.zip(replica.zone.as_deref()).is_some_and(|(a, b)| a != b);
        let all = set.in_sync_replicas.into_iter().chain(spares).filter(is_other_of_batons);
        let (elsewhere, here): (Vec<_>, Vec<_>) = all.partition(is_elsewhere);
        let [in_other_zones, in_this_zone] =
            [&elsewhere, &here].map(|some| some.iter().map(|it| it.broker_id).collect());
        let wanted = if elsewhere.is_empty() { here } else { elsewhere };
        let addresses = wanted.into_iter().map(|replica| replica.broker_address).collect();
        Neighbours { in_other_zones, in_this_zone, addresses }
    }
}

pub(crate) async fn measure(shared: Arc<Shared>, controllers: Arc<Controllers>) {
    let (mut syncs, mut round_trips) = (LatencyWindow::default(), LatencyWindow::default());
    let (mut sync_ms, mut syncs_since) = (0, monotonic_ms());
    let (mut neighbours, mut known_version) = (Neighbours::default(), None);
    loop {
        tokio::time::sleep(PERIOD).await;
        if controllers.format_version() < SLOW_REPLICA_FORMAT {
            continue;
        }
        if let Some(times) = shared.store.take_sync_times(MIN_SYNCS) {
            let began = std::mem::replace(&mut syncs_since, monotonic_ms());
            syncs.push(latency::wait_for(times, syncs_since - began));
            sync_ms = latency::under_way(times);
        }
        let role = shared.published.role().clone();
        let version = Some((role.master_epoch, role.sync_state_set_epoch));
        if version != known_version
            && let Some(set) = controllers.broker_set().await
        {
            // A new leader may not have heard a replica yet, and then does not know its zone.
            known_version = version.filter(|_| set.in_sync_replicas.iter().all(|replica| replica.alive));
            neighbours = Neighbours::of(set, role.broker_id, shared.config.zone.as_deref());
        }
        let round_trip = shortest_round_trip(&controllers, &neighbours.addresses).await;
        match round_trip {
            Some(ms) => round_trips.push(ms),
            None => round_trips = LatencyWindow::default(),
        }
        *shared.latencies.lock() = Latencies { sync: syncs.latency(), neighbour: round_trips.latency() };
        if known_version.is_some() {
            *shared.published.neighbourhood.lock() = Some(Neighbourhood {
                copy_ms: sync_ms + round_trip.unwrap_or(0),
                in_other_zones: neighbours.in_other_zones.clone(),
                in_this_zone: neighbours.in_this_zone.clone(),
            });
        }
    }
}

/// The round trip to the replica that has first answered all its pings. `None` if none does.
async fn shortest_round_trip(controllers: &Controllers, addresses: &[String]) -> Option<Millis> {
    let ping = async |address: &String| {
        let mut shortest = Millis::MAX;
        for _ in 0..PINGS {
            let began = monotonic_ms();
            controllers.reaches(address, PERIOD).await.then_some(()).ok_or(())?;
            shortest = shortest.min(monotonic_ms().saturating_sub(began));
        }
        Ok::<_, ()>(shortest)
    };
    addresses.first()?;
    Some(select_ok(addresses.iter().map(|address| Box::pin(ping(address)))).await.ok()?.0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::body::Slowness;

    #[test]
    fn the_second_copy_is_on_a_member_or_spare_and_in_another_zone_if_there_is_one() {
        let replica = |id, zone: &str, spare| ReplicaIdentity {
            broker_id: BrokerId(id),
            broker_address: format!("b{id}"),
            ha_address: Some(String::new()),
            zone: Some(zone.to_owned()),
            spare,
            ..Default::default()
        };
        let set = ReplicasInfo {
            in_sync_replicas: vec![replica(1, "east", None), replica(2, "east", None)],
            not_in_sync_replicas: vec![replica(3, "west", Some(Slowness::Other)), replica(4, "west", None)],
            ..Default::default()
        };
        let of = |zone| Neighbours::of(set.clone(), BrokerId(1), zone);
        let (zoned, plain) = (of(Some("east")), of(None));
        assert_eq!((zoned.in_other_zones, zoned.addresses), ([BrokerId(3)].into(), vec!["b3".to_owned()]));
        assert_eq!((plain.in_this_zone.len(), plain.addresses), (2, vec!["b2".to_owned(), "b3".to_owned()]));
    }
}
