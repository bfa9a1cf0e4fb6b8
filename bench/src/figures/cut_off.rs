//! One round in which the master's host loses its network: all its packets vanish, also those of clients.

use super::round::{AFTER, BEFORE, add};
use super::{Scenario, until};
use crate::hosts::Hosts;
use crate::table::Figures;
use admin::mqbench::failover::{Fault, Trial};
use baton_tests::netns::CLIENT;
use std::time::Instant;
use tokio_util::sync::CancellationToken;

pub(super) async fn round(hosts: &Hosts, figures: &mut Figures, interrupt: &CancellationToken) -> anyhow::Result<()> {
    let (Hosts { cluster, network }, label) = (hosts, Scenario::CutMaster.label());
    let trial = Trial::start(hosts.setup()).await?;
    trial.live_until(Instant::now() + BEFORE, interrupt).await?;
    let master = &cluster.brokers[cluster.wait_master()];
    let others: Vec<_> = network.names().filter(|it| *it != master.name).chain([CLIENT]).collect();
    let fault = Fault::now(master.address.clone(), label);
    network.part(&[&master.name], &others);
    let is_replaced = async || trial.meter.first_from_another(fault.at, &master.address).is_some();
    until("another broker acknowledges", is_replaced).await?;
    trial.live_until(Instant::now() + AFTER, interrupt).await?;
    network.heal();
    add(figures, Scenario::CutMaster, label, &trial.finish(Some(fault), &[]).await?);
    cluster.wait_whole();
    Ok(())
}
