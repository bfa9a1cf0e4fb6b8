//! Measures what failover aliases cost while nothing fails. It compares the throughput of producers that use the queues
//! of aliases, as RocketMQ's do, with that of producers that do not. Both run in turn on one cluster.

use super::{Figures, Scenario, until};
use crate::steady_load::{self, PRODUCERS};
use admin::mqbench::{quick_start::QuickStart, topic};
use client::routing::Aliases;
use client::{Admin, AdminOptions};
use proto::body::TopicRouteData;
use std::collections::BTreeSet;

const TOPIC: &str = "figures-aliases";

pub(super) struct AliasCost {
    namesrv: Vec<String>,
}

impl AliasCost {
    pub(super) async fn new(cluster: &QuickStart) -> anyhow::Result<AliasCost> {
        let namesrv = vec![cluster.ports.namesrv_address()];
        let admin = Admin::new(AdminOptions { namesrv: namesrv.clone(), ..AdminOptions::default() });
        let queues = topic::ensure(&admin, TOPIC, PRODUCERS).await?.queue_datas.len();
        until("a slave carries the alias", async || {
            let route = admin.topic_route_with_aliases(TOPIC).await;
            let masters = |it: &TopicRouteData| {
                it.broker_datas.iter().filter_map(|it| it.broker_addrs.get(&0).cloned()).collect()
            };
            route.as_ref().map(masters).is_ok_and(|it: BTreeSet<_>| it.len() == queues + 1)
        })
        .await?;
        Ok(AliasCost { namesrv })
    }

    /// The order of the two changes from round to round, so that warm caches and fuller disks affect both alike.
    pub(super) async fn round(&self, round: u32, figures: &mut Figures) -> anyhow::Result<()> {
        let (direct, aliased) = if round.is_multiple_of(2) {
            let direct = self.throughput(Aliases::Ignored).await?;
            (direct, self.throughput(Aliases::Used).await?)
        } else {
            let aliased = self.throughput(Aliases::Used).await?;
            (self.throughput(Aliases::Ignored).await?, aliased)
        };
        let mut add = |name, unit, value| figures.add(Scenario::Aliases, name, unit, value);
        add("throughput without aliases", "messages/s", direct);
        add("throughput with aliases", "messages/s", aliased);
        add("cost of aliases", "%", (1.0 - aliased / direct) * 100.0);
        Ok(())
    }

    async fn throughput(&self, aliases: Aliases) -> anyhow::Result<f64> {
        Ok(steady_load::full_speed(&self.namesrv, TOPIC, aliases).await?.per_second)
    }
}
