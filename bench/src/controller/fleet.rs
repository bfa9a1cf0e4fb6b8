//! Simulated brokers, as many as wanted. They have real sockets, register with address and boot id, send heartbeats,
//! and listen for notifications. They store no messages.
//!
//! Several replicas may share a host, as brokers in one container do, but never two of one set. The host then has one
//! listener, and one connection to each controller.

use super::connection::{ControllerConnection, HeartbeatLatency, HeartbeatMode, SimulatedReplica};
use super::group::{GROUP_TIMEOUT, Group};
use super::notifications::{RoleNotification, listen};
use super::requests::LeaderClient;
use super::set::Set;
use anyhow::{Context, bail};
use futures_util::{StreamExt, TryStreamExt, stream};
use proto::BrokerId;
use proto::code::request;
use proto::header::ElectMasterResponse;
use proto::release::Release;
use proto::remoting::Frame;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

pub(super) const REPLICAS: usize = 3;
/// The highest number of requests without an answer.
const INFLIGHT: usize = 512;
/// Replicas that start at once. With all of them a small machine can be so busy that the controllers change their
/// leader, and the new one may get no heartbeats ([`HeartbeatTargets::Leader`]).
const WAVE: usize = 1_000;
const BETWEEN_WAVES: Duration = Duration::from_millis(500);
const RETRY: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug)]
pub(super) struct Spec {
    pub(super) sets: usize,
    /// How many replicas share a host.
    pub(super) per_host: usize,
    /// The same as `controllerHeartBeatTimeoutMills`. Without it the controllers choose the interval.
    pub(super) timeout: Option<Duration>,
    pub(super) audience: HeartbeatTargets,
}

/// To which controllers the brokers send heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeartbeatTargets {
    /// To all controllers, as real brokers do.
    All,
    /// Only to the leader. The other controllers would need as much processor time again, and in reality they have
    /// machines of their own.
    Leader,
}

pub(super) struct Host {
    address: String,
    boot_id: String,
    pub(super) heartbeat_mode: watch::Sender<HeartbeatMode>,
    /// The newest epoch of each replica.
    epochs: Vec<Arc<AtomicI32>>,
    pub(super) last_heartbeats: Vec<Arc<AtomicU64>>,
    /// Its listener and connections, which close when the host is dropped.
    pub(super) tasks: JoinSet<()>,
}

pub(super) struct Fleet {
    pub(super) spec: Spec,
    pub(super) sets: Vec<Set>,
    pub(super) hosts: Vec<Host>,
    controllers: Vec<String>,
    asking: LeaderClient,
    sender: mpsc::UnboundedSender<RoleNotification>,
    pub(super) told: mpsc::UnboundedReceiver<RoleNotification>,
    pub(super) latency: Arc<HeartbeatLatency>,
    pub(super) since: Instant,
    boots: u64,
}

impl Fleet {
    /// Registers all replicas, and makes the first one of each set master. Waits until every set has three members.
    pub(super) async fn found(group: &Group, spec: Spec) -> anyhow::Result<Fleet> {
        let (sender, told) = mpsc::unbounded_channel();
        let set = |at: usize| Set { name: format!("mqbench-{at}"), master: BrokerId(1), ..Set::default() };
        let mut fleet = Fleet {
            spec,
            sets: (0..spec.sets).map(set).collect(),
            hosts: Vec::new(),
            controllers: match spec.audience {
                HeartbeatTargets::All => group.addresses(),
                HeartbeatTargets::Leader => vec![group.leader().await?],
            },
            asking: LeaderClient::new(group.addresses()),
            sender,
            told,
            latency: Arc::new(HeartbeatLatency::new()),
            since: Instant::now(),
            boots: 0,
        };
        for host in 0..spec.sets.div_ceil(spec.per_host) * REPLICAS {
            let opened = fleet.open(host).await?;
            fleet.hosts.push(opened);
        }
        // The ids of a set have to be applied for one after the other. Different sets can do it at the same time.
        for id in 1..=REPLICAS as i64 {
            fleet.ask((0..spec.sets).map(|set| fleet.take_id(set, BrokerId(id))).collect()).await?;
        }
        let all = (0..fleet.hosts.len()).collect::<Vec<_>>();
        for wave in all.chunks(WAVE / spec.per_host) {
            fleet.join(wave).await?;
            tokio::time::sleep(BETWEEN_WAVES).await;
        }
        fleet.elect().await?;
        fleet.complete((0..spec.sets).collect()).await?;
        Ok(fleet)
    }

    /// Returns the sets that have a replica on this host, and the id of these replicas.
    fn replicas_of(&self, host: usize) -> (std::ops::Range<usize>, i64) {
        let first = host / REPLICAS * self.spec.per_host;
        (first..(first + self.spec.per_host).min(self.spec.sets), (host % REPLICAS) as i64 + 1)
    }

    pub(super) fn host_of(&self, set: usize, id: BrokerId) -> usize {
        set / self.spec.per_host * REPLICAS + (id.get() - 1) as usize
    }

    /// Starts a host's process: it listens, but has not registered yet.
    pub(super) async fn open(&mut self, host: usize) -> anyhow::Result<Host> {
        let listener = TcpListener::bind("127.0.0.1:0").await.context("no port for a made-up broker")?;
        let address = listener.local_addr()?.to_string();
        let mut tasks = JoinSet::new();

        self.boots += 1;
        let sets = self.replicas_of(host).0;
        let epochs = sets.clone().map(|set| Arc::new(AtomicI32::new(self.sets[set].epoch.get()))).collect::<Vec<_>>();
        let known = sets.map(|set| self.sets[set].name.clone()).zip(epochs.iter().cloned()).collect();
        tasks.spawn(listen(host, listener, known, self.sender.clone()));
        Ok(Host {
            address,
            boot_id: format!("boot-{}", self.boots),
            heartbeat_mode: watch::Sender::new(HeartbeatMode::Regular),
            last_heartbeats: epochs.iter().map(|_| Arc::default()).collect(),
            epochs,
            tasks,
        })
    }

    /// Registers the replicas on these hosts, and starts their heartbeats.
    pub(super) async fn join(&mut self, hosts: &[usize]) -> anyhow::Result<()> {
        let fleet = &*self;
        let registrations = hosts.iter().flat_map(|host| {
            let (sets, id) = fleet.replicas_of(*host);
            sets.map(move |set| fleet.register(set, BrokerId(id)))
        });
        self.ask(registrations.collect()).await?;
        for host in hosts {
            for controller in self.controllers.clone() {
                let line = self.line(*host, controller);
                self.hosts[*host].tasks.spawn(line.run());
            }
        }
        Ok(())
    }

    fn line(&self, host: usize, controller: String) -> ControllerConnection {
        let (sets, id) = self.replicas_of(host);
        let host = &self.hosts[host];
        let replica = |(slot, set): (usize, usize)| SimulatedReplica {
            broker_set: self.sets[set].name.clone(),
            id: BrokerId(id),
            address: host.address.clone(),
            boot_id: host.boot_id.clone(),
            timeout: self.spec.timeout,
            epoch: host.epochs[slot].clone(),
            last_heartbeat: host.last_heartbeats[slot].clone(),
        };
        ControllerConnection {
            controller,
            replicas: sets.enumerate().map(replica).collect(),
            heartbeat_mode: host.heartbeat_mode.subscribe(),
            latency: self.latency.clone(),
            since: self.since,
        }
    }

    /// Sends all requests, many at once. Returns the answers in the same order, or the first error.
    async fn ask(&self, requests: Vec<Frame>) -> anyhow::Result<Vec<Frame>> {
        let asked = requests.into_iter().map(|it| self.asking.leader(it));
        stream::iter(asked).buffered(INFLIGHT).try_collect().await
    }

    pub(super) fn asking(&self) -> LeaderClient {
        self.asking.clone()
    }

    fn request(&self, code: i32, set: usize) -> Frame {
        self.sets[set].request(code)
    }

    fn take_id(&self, set: usize, id: BrokerId) -> Frame {
        let address = &self.hosts[self.host_of(set, id)].address;
        self.request(request::CONTROLLER_APPLY_BROKER_ID, set)
            .with_ext("appliedBrokerId", id)
            .with_ext("registerCheckCode", format!("{address};1"))
    }

    fn register(&self, set: usize, id: BrokerId) -> Frame {
        let host = &self.hosts[self.host_of(set, id)];
        Release::own()
            .added_to(self.request(request::CONTROLLER_REGISTER_BROKER, set))
            .with_ext("brokerId", id)
            .with_ext("brokerAddress", &host.address)
            .with_ext("haAddress", &host.address)
            .with_ext("bootId", &host.boot_id)
    }

    /// The first replica of each set asks for the first election.
    async fn elect(&mut self) -> anyhow::Result<()> {
        let request = |set| self.request(request::CONTROLLER_ELECT_MASTER, set).with_ext("brokerId", 1);
        let answers = self.ask((0..self.sets.len()).map(request).collect()).await?;
        for (set, answer) in self.sets.iter_mut().zip(answers) {
            let it: ElectMasterResponse = answer.header()?;
            let epochs = it.master_epoch.zip(it.sync_state_set_epoch);
            (set.epoch, set.sync_state_set_epoch) = epochs.with_context(|| format!("elected nobody: {answer:?}"))?;
        }
        Ok(())
    }

    /// Makes all three replicas of these sets members, as soon as the controller leader has heard them.
    pub(super) async fn complete(&mut self, mut sets: Vec<usize>) -> anyhow::Result<()> {
        let deadline = Instant::now() + GROUP_TIMEOUT;
        while !sets.is_empty() {
            let asking = self.asking();
            let some = sets.iter().map(|set| {
                let (asking, mut it) = (asking.clone(), self.sets[*set].clone());
                async move { it.become_whole(&asking).await.map(|whole| (it, whole)) }
            });
            let done: Vec<(Set, bool)> = stream::iter(some).buffered(INFLIGHT).try_collect().await?;
            let mut missing = Vec::new();
            for (set, (it, whole)) in sets.into_iter().zip(done) {
                self.sets[set] = it;
                if !whole {
                    missing.push(set);
                }
            }
            if Instant::now() > deadline {
                bail!("{} made-up sets were not whole within {} s", missing.len(), GROUP_TIMEOUT.as_secs());
            }
            sets = missing;
            tokio::time::sleep(RETRY).await;
        }
        Ok(())
    }
}
