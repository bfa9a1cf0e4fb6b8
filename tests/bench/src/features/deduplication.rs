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
    let start = async |is_on: bool| {
        let folder = place.folder.join(is_on.to_string());
        let cluster = QuickStart::lay_out(&folder, &place.programs, Ports::free()?, Form::Controllers)?;
        add_broker_keys(&cluster, &[format!("deduplicateSends={is_on}")])?;
        let (processes, admin) = (demo::start(&cluster, Lifetime::WithUs).await?, admin(&cluster));
        topic::ensure(&admin, TOPIC, QUEUES.try_into()?).await?;
        let master = admin.master_address(demo::BROKER_SET).await?.context("the set has no master")?;
        anyhow::Ok((Sends::plain(&Clients::new(&master, &ClientOptions::default()), TOPIC), processes))
    };
    let ((without, _first), (with, _second)) = (start(false).await?, start(true).await?);
    let [fast, slow] = rate::compare(without, with, SENDS_UNDER_WAY).await?;
    let mut add = |name, unit, value| figures.add(Scenario::Deduplication, name, unit, value);
    add("sends without it", "messages/s", fast);
    add("sends with it", "messages/s", slow);
    add("cost", "%", (1.0 - slow / fast) * 100.0);
    Ok(())
}
