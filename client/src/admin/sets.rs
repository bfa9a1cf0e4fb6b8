//! Asks a cluster which sets it has. The nameservers forget a set that is wholly down.

use super::Admin;
use futures_util::future::{join_all, select_ok};
use proto::MASTER_ID;
use proto::body::{ClusterInfo, DeclaredSets, SetState, WITH_SETS};
use proto::code::request;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::time::Duration;

/// Any master answers this from memory.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Admin {
    /// Empty if the cluster has no declaration, or no master that answers.
    pub async fn declared_sets(&self, info: &ClusterInfo, cluster: &str) -> DeclaredSets {
        let (admin, question) = (self.with_timeout(TIMEOUT), Frame::request(request::BATON_WATCH_ROLE));
        let ask = async |master: &String| {
            let sets = admin.body::<DeclaredSets>(master, question.clone().with_ext(WITH_SETS, true)).await;
            sets.ok().filter(|sets| !sets.is_empty()).ok_or(())
        };
        let sets = info.broker_addr_table.values().filter(|set| set.cluster == cluster);
        let mut questions = Vec::new();
        for master in sets.filter_map(|set| set.broker_addrs.get(&MASTER_ID)) {
            questions.push(Box::pin(ask(master)));
        }
        if questions.is_empty() {
            DeclaredSets::new()
        } else {
            select_ok(questions).await.map(|it| it.0).unwrap_or_default()
        }
    }

    /// The sets that should serve, and of which no replica is registered, each with its cluster.
    pub async fn absent_sets(&self, info: &ClusterInfo) -> BTreeMap<String, String> {
        let mut questions = Vec::new();
        for cluster in info.cluster_addr_table.keys() {
            questions.push(self.declared_sets(info, cluster));
        }
        let mut absent = BTreeMap::new();
        for (cluster, sets) in info.cluster_addr_table.keys().zip(join_all(questions).await) {
            let is_missed = |state| matches!(state, SetState::Serving | SetState::Retiring);
            let sets =
                sets.into_iter().filter(|(set, state)| is_missed(*state) && !info.broker_addr_table.contains_key(set));
            absent.extend(sets.map(|(set, _)| (set, cluster.clone())));
        }
        absent
    }
}
