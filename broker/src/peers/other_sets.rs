//! Writes down which other sets a cluster with fixed roles has, because the nameservers forget one that is down.
//!
//! With controllers the declaration does that. [`super::topology`] concludes which sets are away.

use crate::server::Server;
use catalog::Change;
use proto::body::SetState;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(2);

pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    let periodically = async {
        while !server.broker.config.has_controllers() {
            note_registered(&server).await;
            tokio::time::sleep(INTERVAL).await;
        }
    };
    stop.run_until_cancelled(periodically).await;
}

async fn note_registered(Server { broker, topology, .. }: &Server) {
    if !broker.replica.is_master() {
        return;
    }
    let mut sets =
        topology.registered_sets(&broker.replica.live().nameservers(), &broker.config.broker_cluster_name).await;
    let known = broker.catalog.settings().topics.other_sets().clone();
    sets.retain(|set| *set != broker.config.broker_name && !known.contains_key(set));
    let changes = sets.into_iter().map(|set| Change::PutOtherSet(set, SetState::Serving)).collect();
    // After a failure the next round tries again.
    let _is_changed = broker.topics.change_locally(changes).await;
}
