//! The monitor's environment in a process. It proposes changes to Raft, and uses the network in tasks of their own.

use super::MonitorHandle;
use crate::config::Config;
use crate::leader::Leader;
use crate::leader::planned_change::Reason;
use crate::leader::process::Process;
use crate::liveness::{Input, Inquiry, Probed};
use crate::metrics::Metrics;
use crate::monitor::{MonitorEnvironment, Probe, ReportOutcome};
use crate::monitor::{indirect_check, probe};
use crate::raft::members::Role;
use crate::raft::{MembershipRequest, Raft};
use crate::replicas::{BrokerSet, RaftCommand};
use arc_swap::ArcSwap;
use node::remoting::Client;
use proto::BrokerId;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tracing::{error, info, warn};

pub(super) struct ProcessEnvironment {
    pub(super) config: Arc<ArcSwap<Config>>,
    pub(super) raft: Raft,
    pub(super) monitor: MonitorHandle,
    pub(super) leader: Leader<Process>,
    pub(super) notifier: Client,
    pub(super) metrics: Arc<Metrics>,
    /// Limits how many addresses are checked at a time.
    pub(super) reaching: Arc<Semaphore>,
}

impl ProcessEnvironment {
    /// The addresses of the members that Raft knows. The file may name controllers that were replaced since.
    /// Observers are left out: they may be far away, and cannot take the leadership.
    fn other_controllers(&self) -> impl Iterator<Item = String> + use<> {
        let own = self.config.load().peers().map(|it| it.own_address().to_owned()).unwrap_or_default();
        let members = self.raft.members().members.into_values().filter(|it| it.role != Role::Observer);
        members.map(|it| it.address).filter(move |it| *it != own)
    }
}

impl MonitorEnvironment for ProcessEnvironment {
    fn propose(&mut self, change: RaftCommand, report: ReportOutcome) {
        log_proposal(&change);
        self.leader.propose_own(change, report);
    }

    fn probe(&mut self, probe: Probe) {
        let monitor = self.monitor.clone();
        tokio::spawn(async move {
            let Probe { broker_set, id, attempt, addresses } = probe;
            let result = probe::addresses(&addresses).await;
            monitor.send_input(Input::Probed { broker_set, id, attempt, result }).await;
        });
    }

    fn reach(&mut self, broker_set: String, id: BrokerId, address: String) {
        let (monitor, turns) = (self.monitor.clone(), self.reaching.clone());
        tokio::spawn(async move {
            // The semaphore is never closed.
            let _turn = turns.acquire_owned().await;
            if probe::address(&address).await == Probed::Alive {
                monitor.send_input(Input::Reached { broker_set, id, address }).await;
            }
        });
    }

    fn ask_controllers(&mut self, broker_set: String, id: BrokerId) {
        let (monitor, client, others) = (self.monitor.clone(), self.notifier.clone(), self.other_controllers());
        tokio::spawn(async move {
            let heard = indirect_check::ask(&client, others, &broker_set, id, indirect_check::TIMEOUT).await;
            monitor.send_input(Input::IndirectlyChecked { broker_set, id, heard }).await;
        });
    }

    fn ask_witnesses(&mut self, inquiry: Inquiry) {
        let (monitor, client, others) = (self.monitor.clone(), self.notifier.clone(), self.other_controllers());
        let metrics = self.metrics.clone();
        tokio::spawn(async move {
            let testimony = indirect_check::ask_witnesses(&client, others, &inquiry).await;
            let result = inquiry.result(&testimony);
            info!(broker_set = inquiry.broker_set, ?result, ?testimony, "asked who hears a master that is overdue");
            metrics.suspicions_with(result).inc();
            monitor.send_input(Input::Testified(inquiry, testimony)).await;
        });
    }

    fn notify(&mut self, set: &BrokerSet, id: BrokerId) {
        if self.config.load().notify_broker_role_changed {
            crate::monitor::notify::notify(&self.notifier, set, id);
        }
    }

    fn hand_over(&mut self, to: String) {
        let raft = self.raft.clone();
        tokio::spawn(async move {
            let name = raft.members().members.values().find(|it| it.address == to).map(|it| it.name.clone());
            let Some(name) = name else { return };
            info!(to = name, "a master is silent here, and that controller hears it: it is to lead, the master stays");
            match raft.ask(MembershipRequest::Transfer { name }).await {
                Ok(Ok(())) => {}
                Ok(Err(why)) => warn!(%why, "the leadership of the controllers stays here"),
                Err(why) => warn!(%why, "the leadership of the controllers may stay here"),
            }
        });
    }

    /// The view that follows shows whether this has succeeded.
    fn fail_back(&mut self, set: Arc<BrokerSet>, to: BrokerId, reason: Reason) {
        let (monitor, leader) = (self.monitor.clone(), self.leader.clone());
        tokio::spawn(async move {
            let broker_set = set.name.clone();
            info!(broker_set, from = set.master.map(BrokerId::get), to = to.get(), ?reason, "mastership moves");
            if let Err(why) = leader.switch_over(&set, Some(to), reason).await {
                warn!(broker_set, to = to.get(), %why, "mastership has not moved; it is tried again later");
            }
            monitor.send_input(Input::FailbackEnded { broker_set }).await;
        });
    }
}

fn log_proposal(change: &RaftCommand) {
    match change {
        RaftCommand::Elect(it) => {
            let (old_master, epoch) = it.expect.unwrap_or_default();
            info!(broker_set = it.broker_set, ?old_master, epoch = epoch.get(), cause = ?it.cause, "electing a master");
        }
        RaftCommand::RemoveDead(it) => {
            info!(broker_set = it.broker_set, ids = ?it.ids, "taking dead replicas out of the SyncStateSet");
        }
        RaftCommand::ReportEpoch(it) if it.master.is_some() => warn!(
            broker_set = it.broker_set,
            epoch = it.epoch.get(),
            "the master has an epoch from other controllers: was controllerStorePath another one? The newest log will \
             lead"
        ),
        RaftCommand::ReportEpoch(it) => warn!(
            broker_set = it.broker_set,
            epoch = it.epoch.get(),
            "no memory of a broker set whose replicas have a past: the newest log among them will lead"
        ),
        // The monitor proposes this command only if a master changes too often.
        RaftCommand::RecordRefusal(it) => error!(broker_set = it.broker_set, "{}", it.why),
        _ => {}
    }
}
