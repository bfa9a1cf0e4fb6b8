//! One fault of a running cluster: strikes under load, and measures how long clients wait.

use super::java_producer::JavaProducer;
use super::scenario::Scenario;
use crate::measuring::{TIMEOUT, admin, until};
use crate::table::Figures;
use admin::mqbench::demo;
use admin::mqbench::failover::{Fault, Report, Setup, Trial};
use admin::mqbench::observer::ClusterView;
use admin::mqbench::quick_start::{Lifetime, Node, Process, QuickStart, REPLICAS, Supervision, signal};
use admin::mqbench::report::millis;
use anyhow::{Context, bail};
use proto::BrokerId;
use proto::code::{request, response};
use proto::header::ApplyBrokerIdRequest;
use proto::remoting::Frame;
use rustix::process::Signal;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// How long the load runs before the fault, and after the cluster works again. A master is not suspected early
/// in its first two seconds.
pub(super) const BEFORE: Duration = Duration::from_millis(2500);
pub(super) const AFTER: Duration = Duration::from_millis(500);

/// The figure that must be 0.
pub const LOST: &str = "acknowledged and lost";
pub const FIRST_WRITE: &str = "kill → first acknowledged write";
pub const LONGEST_GAP: &str = "longest time without an acknowledgement";

/// One fault of a running cluster.
pub struct Round<'a> {
    /// Any but [`Scenario::Start`] and [`Scenario::CutMaster`].
    pub scenario: Scenario,
    /// What the table calls it.
    pub label: &'static str,
    pub cluster: &'a QuickStart,
    pub processes: &'a mut Vec<Process>,
    pub figures: &'a mut Figures,
    pub interrupt: &'a CancellationToken,
}

impl Round<'_> {
    /// `round` is another number for each round of a cluster.
    pub async fn run(&mut self, round: u32) -> anyhow::Result<()> {
        demo::whole(self.cluster, self.processes).await?;
        let (namesrv, controllers) = (self.cluster.ports.namesrv_address(), self.cluster.ports.controller_addresses());
        let trial = Trial::start(setup(namesrv, controllers.join(";"), self.cluster.form.broker_set())).await?;
        trial.live_until(Instant::now() + BEFORE, self.interrupt).await?;
        let master = trial.observer.view().route.unwrap_or_else(|| trial.old_master.clone());
        let leader = admin(self.cluster).controller_leader(&controllers.join(";")).await?;
        let broker = position(&self.cluster.ports.broker_addresses(), &master).map(Node::Broker)?;
        let controller = position(&controllers, &leader).map(Node::Controller)?;

        let (kills_leader, kills_master) = (
            matches!(self.scenario, Scenario::KillLeader | Scenario::KillBoth),
            self.scenario == Scenario::KillMaster || self.scenario == Scenario::KillBoth,
        );
        let comes_back = kills_master && self.cluster.supervision == Supervision::Supervisor;
        let returning = match comes_back {
            true => Some(JavaProducer::new(&self.cluster.ports, &master).await?),
            false => None,
        };
        let fault = Fault::now(master.clone(), self.scenario.label());
        if kills_leader {
            self.process(controller)?.kill()?;
        }
        if kills_master {
            self.process(broker)?.kill()?;
        }
        if self.scenario == Scenario::HangMaster {
            signal(self.process(broker)?.serving_pid()?, Signal::STOP)?;
        }
        if let Some(returning) = returning {
            let (send, pull) = returning.served_again(fault.at).await?;
            self.figures.add(self.label, "kill → its address takes a send", "ms", millis(send));
            self.figures.add(self.label, "kill → its address answers a pull", "ms", millis(pull));
        } else if self.scenario == Scenario::KillLeader {
            self.next_write(round, fault.at).await?;
        } else {
            until("another broker acknowledges", async || trial.meter.first_from_another(fault.at, &master).is_some())
                .await?;
        }
        trial.live_until(Instant::now() + AFTER, self.interrupt).await?;

        let since = Instant::now();
        if kills_master && !comes_back {
            self.start_again(broker)?;
        }
        if self.scenario == Scenario::HangMaster {
            signal(self.process(broker)?.serving_pid()?, Signal::CONT)?;
        }
        if kills_leader {
            self.start_again(controller)?;
        }
        if kills_master {
            let back = |it: &ClusterView| it.members().len() == REPLICAS;
            if !trial.observer.wait(TIMEOUT, back).await {
                bail!("{master} was not back in the SyncStateSet after {} s", TIMEOUT.as_secs());
            }
            if !comes_back {
                let name = "killed replica started → back in the set";
                self.figures.add(self.label, name, "ms", millis(since.elapsed()));
            }
        }
        let report = trial.finish(Some(fault), &[]).await?;
        add(self.figures, self.scenario, self.label, &report);
        Ok(())
    }

    fn process(&mut self, node: Node) -> anyhow::Result<&mut Process> {
        self.processes.iter_mut().find(|it| it.node == node).with_context(|| format!("{} is not running", node.name()))
    }

    fn start_again(&mut self, node: Node) -> anyhow::Result<()> {
        let started = self.cluster.start(node, Lifetime::WithUs)?;
        *self.process(node)? = started;
        Ok(())
    }

    /// Waits until a controller commits a write, which any controller may get: the first broker id of a new set.
    async fn next_write(&mut self, round: u32, since: Instant) -> anyhow::Result<()> {
        let admin = admin(self.cluster);
        let header = ApplyBrokerIdRequest {
            cluster_name: "figures".to_owned(),
            broker_name: format!("figures-{round}"),
            applied_broker_id: BrokerId(1),
            register_check_code: "127.0.0.1:1;1".to_owned(),
            promised_epoch: None,
        };
        let request = Frame::request(request::CONTROLLER_APPLY_BROKER_ID).with_header(&header);
        let addresses = self.cluster.ports.controller_addresses();
        until("a controller commits a write", async || {
            for address in &addresses {
                if admin.call(address, request.clone()).await.is_ok_and(|it| it.code == response::SUCCESS) {
                    return true;
                }
            }
            false
        })
        .await?;
        self.figures.add(self.label, "kill → next controller write", "ms", millis(since.elapsed()));
        Ok(())
    }
}

/// The load under which a fault strikes.
pub(super) fn setup(namesrv: String, controllers: String, broker_set: &str) -> Setup {
    Setup {
        namesrv: vec![namesrv],
        controllers,
        topic: "figures".to_owned(),
        broker_set: Some(broker_set.to_owned()),
        size: 1024,
        producers: 8,
        inflight: 1,
        rate: None,
        send_timeout: Duration::from_secs(10),
    }
}

pub(super) fn add(figures: &mut Figures, scenario: Scenario, label: &'static str, report: &Report) {
    let measured = [
        ("kill → controllers name another master", report.kill_to_named_ms),
        ("kill → route names it", report.kill_to_route_ms),
        (FIRST_WRITE, report.kill_to_first_ack_ms),
        (LONGEST_GAP, Some(report.summary.longest_ack_gap_ms)),
    ];
    for (name, value) in measured {
        let counts = scenario != Scenario::KillLeader || name.starts_with("longest");
        if let Some(value) = value.filter(|_| counts) {
            figures.add(label, name, "ms", value);
        }
    }
    figures.add(label, "failed sends", "messages", report.summary.errors as f64);
    figures.add(label, LOST, "messages", report.totals.lost as f64);
    figures.add(label, "delivered twice", "messages", report.totals.duplicated as f64);
    figures.add(label, "throughput through the fault", "messages/s", report.summary.tps.round());
}

fn position(addresses: &[String], wanted: &str) -> anyhow::Result<usize> {
    addresses.iter().position(|it| it == wanted).with_context(|| format!("{wanted} is none of ours"))
}
