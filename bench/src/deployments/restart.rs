//! Measures how soon a broker with a large log serves again after SIGKILL.

use super::cluster::{Cluster, Form};
use super::fill::fill;
use super::{GIB, Place, Scenario};
use crate::figures::JavaProducer;
use crate::table::Figures;
use admin::mqbench::report::millis;
use std::time::Instant;

const BROKER: usize = 0;

/// The broker is killed right after its last acknowledgement, while it still writes to disk what it has acknowledged.
pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut cluster = Cluster::start(place, Form::Controllers, 1)?;
    let address = cluster.whole().await?;
    let client = JavaProducer::new(cluster.ports(), &address).await?;
    let end = fill(&cluster, &address, place.size).await?;
    cluster.kill_broker(BROKER);
    let started = Instant::now();
    cluster.start_broker(BROKER)?;
    let (send, pull) = client.served_again(started).await?;
    let mut add = |name, unit, value| figures.add(Scenario::Restart, name, unit, value);
    add("commit log", "GiB", end as f64 / GIB as f64);
    add("killed broker started → takes a send", "ms", millis(send));
    add("killed broker started → answers a pull", "ms", millis(pull));
    Ok(())
}
