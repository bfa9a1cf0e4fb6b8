//! One round in which the master's host loses its network: all its packets vanish, also those of clients.

use super::round::{AFTER, BEFORE, add, setup};
use super::scenario::Scenario;
use crate::measuring::until;
use crate::table::Figures;
use admin::mqbench::failover::{Fault, Trial};
use anyhow::Context;
use baton_tests::cluster::{BROKER_SET, Cluster, ClusterSpec};
use baton_tests::netns::{CLIENT, Network};
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;
use tokio_util::sync::CancellationToken;

/// A cluster like that of the quick start, in which each process has a host of its own. Making the hosts needs root.
pub(super) struct Hosts {
    cluster: Cluster,
    network: Arc<Network>,
}

impl Hosts {
    /// Blocks until all brokers are in sync.
    pub(super) fn start(programs: &Path, broker_keys: &[String]) -> anyhow::Result<Hosts> {
        let spec =
            ClusterSpec { adaptive_heartbeats: true, broker_keys: broker_keys.to_vec(), ..ClusterSpec::default() };
        let spec = spec.on_a_network().context("cannot make network namespaces: run this as root")?;
        let mut cluster = Cluster::prepare(&spec);
        let Cluster { controllers, nameservers, brokers, .. } = &mut cluster;
        for (nodes, program) in [(controllers, "mqcontroller"), (nameservers, "mqnamesrv"), (brokers, "mqbroker")] {
            for node in nodes {
                let (on_host, program) = (node.on_host(), std::path::absolute(programs.join(program))?);
                node.run_with(move || on_host(&program));
            }
        }
        cluster.launch_all();
        cluster.wait_whole();
        Ok(Hosts { network: cluster.network().context("no network")?, cluster })
    }
}

pub(super) async fn round(hosts: &Hosts, figures: &mut Figures, interrupt: &CancellationToken) -> anyhow::Result<()> {
    let (Hosts { cluster, network }, label) = (hosts, Scenario::CutMaster.label());
    let trial = Trial::start(setup(cluster.nameserver().to_owned(), cluster.controller_list(), BROKER_SET)).await?;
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
