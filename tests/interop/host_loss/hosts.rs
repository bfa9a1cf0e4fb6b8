//! Three hosts on a network, each with a nameserver, its controller and a supervised broker. The test's own host is the
//! fourth.
//!
//! All that decides about a failover is at its default. Unlike users, the brokers have log files of 16 MiB.

use baton_tests::cluster::Node;
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::netns::Network;
use baton_tests::{Cluster, ClusterSpec, ControllerForm, SECOND, TIMEOUT, holds_within, wait_for};
use std::sync::Arc;
use std::time::{Duration, Instant};

pub const HOSTS: [&str; 3] = ["controller-n0", "controller-n1", "controller-n2"];
/// For how long master and leader have had their roles before a host is lost.
const SETTLED: Duration = SECOND.saturating_mul(3);
/// The controllers suspect no master early whose set has had three elections within a minute.
const BETWEEN_ELECTIONS: Duration = SECOND.saturating_mul(21);

/// Which host is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The master's, which does not have the controllers' leader.
    Master,
    /// A slave's, which does not have the leader either.
    Slave,
    MasterAndLeader,
}

pub struct Hosts {
    pub cluster: Cluster,
    pub network: Arc<Network>,
    /// When a master's host was lost last.
    last_election: Option<Instant>,
}

impl Hosts {
    /// Returns `None`, after a warning, if the machine does not allow networks.
    pub fn start() -> Option<Hosts> {
        let mut hosts = Hosts::prepare(&[])?;
        hosts.cluster.brokers.iter_mut().for_each(Node::supervise);
        hosts.cluster.launch_all();
        hosts.cluster.wait_whole();
        Some(hosts)
    }

    /// Does the same with RocketMQ's servers, so that [`Loss::Master`] can follow.
    pub fn of_rocketmq(java: &Java) -> Option<Hosts> {
        let mut hosts = Hosts::prepare(&JAVA_KEYS)?;
        let cluster = &mut hosts.cluster;
        for nameserver in &mut cluster.controllers {
            java.runs(nameserver, "org.apache.rocketmq.namesrv.NamesrvStartup");
            nameserver.launch();
        }
        cluster.controllers.iter_mut().for_each(Node::wait_booted);
        let leader = wait_for("RocketMQ's controllers have a leader", JAVA_TIMEOUT, || cluster.leader());
        cluster.brokers.iter_mut().for_each(|broker| java.takes_over(broker));
        // RocketMQ's controllers cannot be told who leads. So the first broker, which becomes master, is elsewhere.
        cluster.brokers[next(leader)].start();
        cluster.wait_master();
        cluster.brokers.iter_mut().filter(|broker| !broker.runs()).for_each(Node::launch);
        cluster.brokers.iter_mut().for_each(Node::wait_booted);
        cluster.wait_whole();
        Some(hosts)
    }

    fn prepare(broker_keys: &[&str]) -> Option<Hosts> {
        let mut network = Network::of(&HOSTS)?;
        for (number, host) in HOSTS.iter().enumerate() {
            network.alias(&format!("broker-n{number}"), host);
        }
        let network = Arc::new(network);
        let spec = ClusterSpec {
            broker_keys: broker_keys.iter().map(ToString::to_string).collect(),
            adaptive_heartbeats: true,
            network: Some(network.clone()),
            ..ClusterSpec::of(ControllerForm::InNameservers)
        };
        let cluster = Cluster::prepare(&spec);
        // Other tests lift the limit on elections.
        for controller in &cluster.controllers {
            let config = std::fs::read_to_string(controller.config()).expect("a configuration");
            std::fs::write(controller.config(), config.replace("maxAutomaticMasterChanges=0\n", "")).expect("a file");
        }
        Some(Hosts { cluster, network, last_election: None })
    }

    /// Waits until a host has had the roles of `loss` for [`SETTLED`], and returns that host. For that it moves the
    /// leader and never the master, because clients would notice a planned change.
    pub fn settle(&self, loss: Loss) -> usize {
        let cluster = &self.cluster;
        if let Some(election) = self.last_election.filter(|_| loss != Loss::Slave) {
            std::thread::sleep((BETWEEN_ELECTIONS - SETTLED).saturating_sub(election.elapsed()));
        }
        wait_for("master and leader keep their roles", 2 * TIMEOUT, || {
            let replicas = cluster.wait_whole();
            let master = cluster.broker_at(&replicas.master_address)?;
            let leader = cluster.wait_leader();
            let wanted_leader = match loss {
                Loss::Master if leader == master => next(master),
                Loss::MasterAndLeader => master,
                Loss::Master | Loss::Slave => leader,
            };
            if leader != wanted_leader {
                cluster.mqadmin(&["transferLeadership", "--id", &format!("n{wanted_leader}")]);
                return None;
            }
            let has_changed = || cluster.leader() != Some(leader) || cluster.replicas().as_ref() != Some(&replicas);
            if holds_within(SETTLED, has_changed) {
                return None;
            }
            match loss {
                Loss::Slave => [next(master), next(next(master))].into_iter().find(|slave| *slave != leader),
                Loss::Master | Loss::MasterAndLeader => Some(master),
            }
        })
    }

    /// The host leaves the network first, so that nobody is told of its processes' end.
    pub fn lose(&mut self, host: usize) {
        if self.cluster.master() == Some(host) {
            self.last_election = Some(Instant::now());
        }
        self.network.unplug(HOSTS[host]);
        self.cluster.brokers[host].kill();
        self.cluster.controllers[host].kill();
    }

    /// Starts a lost host again, and waits until its broker is in sync.
    pub fn bring_back(&mut self, host: usize) {
        self.network.plug_in(HOSTS[host]);
        self.cluster.controllers[host].start();
        self.cluster.brokers[host].start();
        self.cluster.wait_whole();
    }
}

fn next(host: usize) -> usize {
    (host + 1) % HOSTS.len()
}
