//! A cluster like that of the quick start, in which each process has a host of its own. Making the hosts needs root.

use crate::figures::setup;
use admin::mqbench::failover::Setup;
use anyhow::Context;
use baton_tests::cluster::{BROKER_SET, Cluster, ClusterSpec};
use baton_tests::netns::Network;
use std::path::Path;
use std::sync::Arc;

pub struct Hosts {
    pub cluster: Cluster,
    pub network: Arc<Network>,
}

impl Hosts {
    /// Blocks until all brokers are in sync.
    pub fn start(programs: &Path, broker_keys: &[String]) -> anyhow::Result<Hosts> {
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

    /// The load of `baton-bench figures`.
    pub fn setup(&self) -> Setup {
        setup(self.cluster.nameserver().to_owned(), self.cluster.controller_list(), BROKER_SET)
    }
}
