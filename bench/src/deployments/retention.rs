//! Measures how long sends take while a master deletes expired files of its log.

use super::cluster::{Cluster, Form};
use super::fill::fill;
use super::{GIB, Place, Scenario};
use crate::steady_load::{MEASURED, SteadyLoad};
use crate::table::Figures;
use admin::mqbench::report::millis;
use anyhow::ensure;
use proto::Command;
use proto::code::request;
use std::time::Instant;

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(place, Form::Controllers, 1)?;
    let master = cluster.whole().await?;
    fill(&cluster, &master, place.size).await?;
    cluster.rest(&master).await?;
    let load = SteadyLoad::at_half_speed(&cluster.admin, &cluster.namesrv()).await?;
    let before = load.measure().await?;
    let (took, during) = load.during(delete(&cluster, &master)).await?;
    load.end().await?;
    let deleted: u64 = cluster.admin.broker_runtime_info(&master).await?["commitLogMinOffset"].parse()?;
    ensure!(deleted > 0, "no file was deleted: measure more with --size");
    let mut add = |name, unit, value| figures.add(Scenario::Retention, name, unit, value);
    add("deleted", "GiB", deleted as f64 / GIB as f64);
    add("deletion", "ms", took);
    add("half load, p99 of sends", "ms", before.p99_ms);
    add("half load, p99 of sends around the deletion", "ms", during.p99_ms);
    add("half load, longest send", "ms", before.longest_ms);
    add("half load, longest send around the deletion", "ms", during.longest_ms);
    add("half load, failed", "sends", during.failed as f64);
    Ok(())
}

/// Deletes all files but the last. Returns how many ms that took, after a period as long as the one before.
async fn delete(cluster: &Cluster, master: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    let expire = Command::request(request::UPDATE_BROKER_CONFIG).with_body("fileReservedTime=0");
    cluster.admin.succeed(master, expire).await?;
    cluster.admin.succeed(master, Command::request(request::DELETE_EXPIRED_COMMITLOG)).await?;
    let took = began.elapsed();
    tokio::time::sleep(MEASURED.saturating_sub(took)).await;
    Ok(millis(took))
}
