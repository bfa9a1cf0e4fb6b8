//! Compares two quick-start clusters, of which one has `deduplicateSends`. Slaves bear a part of its cost.

use super::Scenario;
use super::broker::Clients;
use super::sending::{QUEUES, Sends};
use crate::figures::{add_broker_keys, admin};
use crate::rate;
use crate::rounds::Place;
use crate::table::Figures;
use admin::mqbench::quick_start::{Form, Lifetime, Ports, QuickStart};
use admin::mqbench::{demo, topic};
use anyhow::Context;
use node::remoting::ClientOptions;

const TOPIC: &str = "features-once";
/// Sixteen on each of four connections.
const SENDS_UNDER_WAY: usize = 64;

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    // The cluster that comes second is some percent slower, whatever it does.
    let (one, other) = (rates(place, [false, true]).await?, rates(place, [true, false]).await?);
    let (fast, slow) = (one[0].midpoint(other[1]), one[1].midpoint(other[0]));
    let mut add = |name, unit, value| figures.add(Scenario::Deduplication, name, unit, value);
    add("sends without it", "messages/s", fast);
    add("sends with it", "messages/s", slow);
    add("cost", "%", (1.0 - slow / fast) * 100.0);
    Ok(())
}

/// Messages a second of two new clusters with these settings.
async fn rates(place: &Place<'_>, settings: [bool; 2]) -> anyhow::Result<[f64; 2]> {
    let both = tempfile::tempdir_in(place.folder)?;
    let start = async |is_on: bool| {
        let folder = both.path().join(is_on.to_string());
        let cluster = QuickStart::lay_out(&folder, &place.programs, Ports::free()?, Form::Controllers)?;
        add_broker_keys(&cluster, &[format!("deduplicateSends={is_on}")])?;
        let (processes, admin) = (demo::start(&cluster, Lifetime::WithUs).await?, admin(&cluster));
        topic::ensure(&admin, TOPIC, QUEUES.try_into()?).await?;
        let master = admin.master_address(demo::BROKER_SET).await?.context("the set has no master")?;
        anyhow::Ok((Sends::plain(&Clients::new(&master, &ClientOptions::default()), TOPIC), processes))
    };
    let (first, second) = (start(settings[0]).await?, start(settings[1]).await?);
    rate::compare(first.0, second.0, SENDS_UNDER_WAY).await
}
