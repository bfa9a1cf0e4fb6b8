//! Erases the replicas of a DLedger group whose machines have lost their disks, once a new replica is in their place.

use controller::raft::Raft;
use controller::replicas::{BrokerSet, Clean, CleanLiving, Outcome, RaftCommand, Replica};
use node::clock::wall_ms;
use proto::BrokerId;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often the leader looks for such replicas.
const CHECK: Duration = Duration::from_secs(1);

/// Erases replicas whose machines have lost their disks, while this controller leads. Never returns.
pub(super) async fn erase(raft: &Raft) {
    loop {
        tokio::time::sleep(CHECK).await;
        if !raft.is_leading() {
            continue;
        }
        let find = |set: &BrokerSet| Some((set.name.clone(), replaced(set))).filter(|it| !it.1.is_empty());
        // If this fails, a later check tries again.
        let found = raft.read(move |all| all.iter().filter_map(find).collect::<Vec<_>>()).await.unwrap_or_default();
        for (broker_set, ids) in found {
            tracing::info!(broker_set, ?ids, "erasing replicas that have lost their disks: others are in their place");
            // The replicas that answer are in their place, so none of these is alive.
            let (living, alive) = (CleanLiving::Refuse, BTreeSet::new());
            let change = Clean { broker_set, ids: Some(ids), living, alive, at_ms: wall_ms() };
            if let Ok(Outcome::Refused(why)) = raft.propose(RaftCommand::Clean(change)).await {
                tracing::warn!(%why, "a replica that has lost its disk stays registered");
            }
        }
    }
}

/// The replicas that have lost their disks: a newer one is in sync, and has all their addresses. A process holds its
/// addresses as long as it runs.
fn replaced(set: &BrokerSet) -> BTreeSet<BrokerId> {
    let is_gone = |it: &(&BrokerId, &Replica)| {
        let (id, old) = *it;
        let mut in_sync = set.sync_state_set.iter().filter_map(|id| set.replicas.get(id));
        let may_lead = set.sync_state_set.contains(id) || set.eligible.contains(id);
        !may_lead && in_sync.any(|new| has_taken_place(new, old))
    };
    // Without a master the next election may need to know all replicas.
    if set.master.is_none() { BTreeSet::new() } else { set.replicas.iter().filter(is_gone).map(|it| *it.0).collect() }
}

fn has_taken_place(new: &Replica, old: &Replica) -> bool {
    let addresses = |it: &Replica| (it.address.clone(), it.ha_address.clone());
    // `<address>;<milliseconds>`, from when the replica got its id. Ids say nothing about that: a broker that comes
    // back gets the number in its `dLegerSelfId` again if it is free.
    let since = |it: &Replica| it.check_code.rsplit(';').next().and_then(|it| it.parse::<i64>().ok());
    addresses(new) == addresses(old) && since(new) > since(old)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_erased_when_another_one_is_in_sync_at_its_addresses() {
        let at = |host: &str, since: i64| Replica {
            address: format!("{host}:10911"),
            ha_address: Some(format!("{host}:10912")),
            check_code: format!("{host}:10911;{since}"),
            ..Replica::default()
        };
        let set = |in_sync: &[BrokerId], master: Option<BrokerId>| BrokerSet {
            replicas: [
                (BrokerId(1), at("a", 7)),
                (BrokerId(2), at("b", 7)),
                (BrokerId(3), at("c", 7)),
                (BrokerId(4), at("a", 9)),
            ]
            .into(),
            sync_state_set: in_sync.iter().copied().collect(),
            master,
            ..BrokerSet::default()
        };
        let none = BTreeSet::new();
        assert_eq!(replaced(&set(&[BrokerId(2), BrokerId(3), BrokerId(4)], Some(BrokerId(2)))), [BrokerId(1)].into());
        assert_eq!(
            replaced(&set(&[BrokerId(2), BrokerId(3)], Some(BrokerId(2)))),
            none,
            "the new replica does not have all messages yet"
        );
        assert_eq!(
            replaced(&set(&[BrokerId(1), BrokerId(2), BrokerId(3)], Some(BrokerId(2)))),
            none,
            "the controllers have not noticed the death yet"
        );
        assert_eq!(
            replaced(&set(&[BrokerId(2), BrokerId(3), BrokerId(4)], None)),
            none,
            "the next election may need to know all replicas"
        );
        let former =
            BrokerSet { eligible: [BrokerId(1)].into(), ..set(&[BrokerId(2), BrokerId(4)], Some(BrokerId(2))) };
        assert_eq!(replaced(&former), none, "it may have every acknowledged message");
        // The broker loses its disk once more, and has its first id again.
        let mut again = set(&[BrokerId(1), BrokerId(2), BrokerId(3)], Some(BrokerId(2)));
        again.replicas.insert(BrokerId(1), at("a", 11));
        assert_eq!(replaced(&again), [BrokerId(4)].into());
    }
}
