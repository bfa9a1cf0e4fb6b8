//! Measures how long sends wait while a master and its slave get controllers, as docs/MIGRATION.md describes it.

use super::cluster::{Cluster, Form};
use super::{Place, Scenario};
use crate::steady_load::{PRODUCERS, SEND_TIMEOUT, SteadyLoad};
use crate::table::Figures;
use admin::mqbench::topic;
use client::routing::Aliases;

const TOPIC: &str = "deployments-conversion";
/// Messages per second. A higher rate would measure how soon the brokers work off a backlog.
const RATE: f64 = 2000.0;
/// The master comes first.
const BROKERS: [&str; 2] = ["master restarts with controllers, longest send", "slave does the same, longest send"];

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(place, Form::PairBesideControllers, BROKERS.len())?;
    cluster.whole().await?;
    topic::ensure(&cluster.admin, TOPIC, PRODUCERS).await?;
    let load = SteadyLoad::start(&cluster.namesrv(), TOPIC, Some(RATE), Aliases::Ignored).await;
    let mut failed = 0;
    for (index, name) in BROKERS.into_iter().enumerate() {
        let converting = async {
            cluster.give_controllers(index).await?;
            // A send counts when it ends.
            tokio::time::sleep(SEND_TIMEOUT).await;
            Ok(())
        };
        let ((), seen) = load.during(converting).await?;
        figures.add(Scenario::Conversion, name, "ms", seen.longest_ms);
        failed = seen.failed;
    }
    figures.add(Scenario::Conversion, "failed", "sends", failed as f64);
    load.end().await
}
