//! Turns the outputs of [`Liveness`], and the requests of brokers and operators, into commands for the replicated
//! state. Begin with [`Monitor::step`].
//!
//! ```text
//! heartbeats, closed connections, committed views ──▶ Monitor ──▶ MonitorEnvironment: proposals, probes, notifications
//! ```
//! A process (`monitor/task.rs`) and the simulation (`tests/sim/controller.rs`) run the same monitor. Only their
//! [`MonitorEnvironment`] differs.

pub(crate) mod indirect_check;
pub(crate) mod notify;
pub(crate) mod probe;
pub(crate) mod snapshot;
pub(crate) mod task;

use crate::leader::planned_change::Reason;
use crate::liveness::{Input, Inquiry, Liveness, Output, Settings};
use crate::replicas::{
    AlterSyncStateSet, BrokerSet, Cause, Choice, Elect, ElectMode, NoSuccessor, Operation, RaftCommand, RecordRefusal,
    Register, RemoveDead, ReportEpoch, Successor, UncleanElection,
};
use node::clock::wall_ms;
use proto::header::BrokerHeartbeatResponse;
use proto::header::DERIVED_MINIMUM;
use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What decides between two processes that register with one id.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// The last epoch in the registering replica's log, and that log's length. RocketMQ's brokers report none.
    pub log_end: Option<(Epoch, i64)>,
    /// For how long the controllers have refused this process. 0 if they have not.
    pub refused_for: Millis,
}

/// What a monitor needs from its process. No method waits for a result: results come back as [`Input`]s.
pub trait MonitorEnvironment {
    /// Whether the process still lives. A simulated one may die between any two effects.
    fn goes_on(&mut self) -> bool {
        true
    }

    /// Proposes a change of this controller's own. The view that follows shows the result. [`ReportOutcome::Yes`]
    /// demands an [`Input::ProposalDecided`] as soon as the outcome is known.
    fn propose(&mut self, change: RaftCommand, report: ReportOutcome);

    /// Connects to the addresses of one process. [`Input::Probed`] follows.
    fn probe(&mut self, probe: Probe);

    /// Checks whether an address can be reached from here. If so, [`Input::Reached`] follows.
    fn reach(&mut self, broker_set: String, id: BrokerId, address: String);

    /// Asks the other controllers whether they hear a master. [`Input::IndirectlyChecked`] follows.
    fn ask_controllers(&mut self, broker_set: String, id: BrokerId);

    /// Asks the other controllers and the slaves whether they hear a master. [`Input::Testified`] follows.
    fn ask_witnesses(&mut self, inquiry: Inquiry);

    /// Tells a replica the committed state of its set (1008).
    fn notify(&mut self, set: &BrokerSet, id: BrokerId);

    /// Transfers the controllers' leadership to this address.
    fn hand_over(&mut self, to: String);

    /// Moves mastership by a switchover (S10). [`Input::FailbackEnded`] follows.
    fn fail_back(&mut self, set: Arc<BrokerSet>, to: BrokerId, reason: Reason);
}

/// Whether a lease depends on the outcome of a proposal (S5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportOutcome {
    Yes,
    No,
}

/// The addresses that a replica's process listens on, as far as their refusal proves anything (S6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub broker_set: String,
    pub id: BrokerId,
    pub attempt: u64,
    pub addresses: Vec<String>,
}

/// CONTROLLER_ELECT_MASTER (1002), decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectionRequest {
    pub broker_set: String,
    /// The replica that asks, or that an operator has chosen.
    pub id: Option<BrokerId>,
    pub mode: ElectMode,
    /// The newest epoch that the asking replica has promised, or 0 if it did not say.
    pub promised: Epoch,
    pub unclean: UncleanElection,
}

/// CONTROLLER_ALTER_SYNC_STATE_SET (1001), decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlterRequest {
    pub broker_set: String,
    pub master: BrokerId,
    pub master_epoch: Epoch,
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    /// The member that leaves only because it is slow.
    pub spare: Option<BrokerId>,
}

pub struct Monitor {
    pub liveness: Liveness,
}

impl Monitor {
    pub fn new(settings: Settings) -> Monitor {
        Monitor { liveness: Liveness::new(settings) }
    }

    /// Handles an input and carries out what follows. Returns the answer if the input was a heartbeat.
    pub fn step(
        &mut self,
        now: Millis,
        input: Input,
        env: &mut impl MonitorEnvironment,
    ) -> Option<BrokerHeartbeatResponse> {
        let (mut out, mut answer) = (Vec::new(), None);
        self.liveness.step(now, input, &mut out);
        for output in out {
            if !env.goes_on() {
                return None;
            }
            answer = self.perform(now, output, env).or(answer);
        }
        answer
    }

    fn perform(
        &self,
        now: Millis,
        output: Output,
        env: &mut impl MonitorEnvironment,
    ) -> Option<BrokerHeartbeatResponse> {
        let at_ms = wall_ms();
        match output {
            Output::Answer { lease, registered, master_epoch, sync_state_set_epoch, interval } => {
                let interval_mills = interval.map(|it| it as i64);
                let (lease_mills, registered) = (lease.map(|it| it as i64), (!registered).then_some(false));
                return Some(BrokerHeartbeatResponse {
                    lease_mills,
                    registered,
                    interval_mills,
                    master_epoch,
                    sync_state_set_epoch,
                });
            }
            Output::Probe { broker_set, id, attempt, addresses } => {
                env.probe(Probe { broker_set, id, attempt, addresses });
            }
            Output::Reach { broker_set, id, address } => env.reach(broker_set, id, address),
            Output::CheckIndirectly { broker_set, id } => env.ask_controllers(broker_set, id),
            Output::AskWitnesses(inquiry) => env.ask_witnesses(inquiry),
            Output::TransferLeadership { to } => env.hand_over(to),
            Output::Notify { broker_set, id } => {
                if let Some(set) = self.liveness.view(&broker_set) {
                    env.notify(set, id);
                }
            }
            Output::FailBack { broker_set, to, slowness, .. } => {
                if let Some(set) = self.liveness.view(&broker_set) {
                    env.fail_back(set.clone(), to, slowness.map_or(Reason::Preferred, Reason::Slow));
                }
            }
            Output::Flapping { broker_set, changes, wait } => {
                let why = format!(
                    "the master changed {changes} times: elections that nobody chose wait for {wait} ms; look why its \
                     brokers die, `mqadmin explain` helps"
                );
                let refusal = RecordRefusal { broker_set, operation: Operation::Election, why, at_ms };
                env.propose(RaftCommand::RecordRefusal(refusal), ReportOutcome::No);
            }
            Output::ReportEpoch { broker_set, epoch, master } => {
                let report = ReportEpoch { broker_set, epoch, master, at_ms };
                env.propose(RaftCommand::ReportEpoch(report), ReportOutcome::No);
            }
            Output::RemoveDead { broker_set, ids, master_epoch, sync_state_set_epoch } => {
                let master = self.liveness.view(&broker_set).and_then(|it| it.master);
                let minimum = master.and_then(|id| self.liveness.min_in_sync(&broker_set, id));
                let derives_minimum = minimum == Some(DERIVED_MINIMUM);
                let change = RemoveDead { broker_set, ids, master_epoch, sync_state_set_epoch, derives_minimum, at_ms };
                env.propose(RaftCommand::RemoveDead(change), ReportOutcome::Yes);
            }
            Output::Elect { broker_set, expect, cause, alive, detected } => {
                let change = Elect {
                    learners: self.liveness.learners(&broker_set),
                    unclean: self.liveness.unclean(now, &broker_set, self.liveness.settings.unclean),
                    broker_set,
                    broker_id: None,
                    mode: ElectMode::Best,
                    promised: Epoch::ZERO,
                    alive,
                    expect: Some(expect),
                    cause,
                    detected_ms: at_ms - now.saturating_sub(detected) as i64,
                    at_ms,
                };
                env.propose(RaftCommand::Elect(change), ReportOutcome::Yes);
            }
        }
        None
    }

    // ---- commands for requests to the leader, with what it knows of live replicas

    /// The election that a broker or an operator asks for, or why it has to wait. If an operator has chosen the new
    /// master, the election does not wait.
    pub fn election(&self, now: Millis, request: ElectionRequest) -> Result<RaftCommand, String> {
        let restrained = self.liveness.election_delay(now, &request.broker_set);
        let restrained = restrained.or_else(|| self.liveness.lacks_messages(now, &request.broker_set, request.id));
        if let Some(why) = restrained.filter(|_| request.mode == ElectMode::Best) {
            return Err(why);
        }
        // Without a winner this request would clear the master, and the next election could be unclean.
        if request.id.is_none() && self.liveness.has_damaged_master(now, &request.broker_set) {
            let when = "a slave replaces it as soon as one is in sync";
            return Err(format!("the master of {} has damage on its disk: {when}", request.broker_set));
        }
        let compares_logs = self.liveness.view(&request.broker_set).is_some_and(|it| it.compares_logs());
        if request.mode == ElectMode::Designated
            && (request.unclean == UncleanElection::Allowed || compares_logs)
            && let Some(newer) = request.id.and_then(|id| self.liveness.newer_unelectable(now, &request.broker_set, id))
        {
            let cure = "mend its disk or restart it with `asyncLearner=false`, or stop it to accept the loss";
            return Err(format!("replica {newer} of {} has a newer log, and cannot lead: {cure}", request.broker_set));
        }
        let at_ms = wall_ms();
        Ok(RaftCommand::Elect(Elect {
            alive: self.liveness.candidates(now, &request.broker_set),
            learners: self.liveness.learners(&request.broker_set),
            unclean: match request.mode {
                ElectMode::Best => self.liveness.unclean(now, &request.broker_set, request.unclean),
                ElectMode::Designated => request.unclean,
            },
            broker_set: request.broker_set,
            broker_id: request.id,
            mode: request.mode,
            promised: request.promised,
            expect: None,
            cause: match (request.mode, request.id) {
                (ElectMode::Designated, Some(id)) => Cause::Designated { id },
                (ElectMode::Best, Some(by)) => Cause::Requested { by },
                (_, None) => Cause::NoMaster,
            },
            detected_ms: at_ms,
            at_ms,
        }))
    }

    /// Until when the live master that an operator replaces may acknowledge by itself (S4). `None` if it cannot, or if
    /// no master is replaced.
    ///
    /// # Errors
    ///
    /// Why the chosen replica cannot replace such a master. The election must not be proposed: the replica may have
    /// joined the SyncStateSet when it is applied, and would win while the old master acknowledges.
    pub fn lease_of_replaced(&self, now: Millis, change: &RaftCommand) -> Result<Option<Millis>, String> {
        let RaftCommand::Elect(it) = change else { return Ok(None) };
        let until = it.designated().and_then(|chosen| self.liveness.lease_until(now, &it.broker_set, chosen));
        let Some((until, view)) = until.zip(self.liveness.view(&it.broker_set)) else { return Ok(None) };
        match view.choose(it).choice {
            Choice::New(..) => Ok(Some(until)),
            Choice::Keep => Ok(None),
            Choice::Nobody => Err(view.why_nobody(it).to_string()),
        }
    }

    /// The member that is to take over in a planned change (S10): `wanted`, or else the best one.
    pub fn successor(&self, now: Millis, set: &BrokerSet, wanted: Option<BrokerId>) -> Result<Successor, NoSuccessor> {
        let plan = set.successor(&self.liveness.candidates(now, &set.name), wanted, wall_ms())?;
        match self.liveness.has_failed(&set.name, plan.from) {
            true => Err(NoSuccessor::MasterCannotWrite { broker_set: set.name.clone(), id: plan.from }),
            false => Ok(plan),
        }
    }

    /// The election that ends a planned change, once the target has the whole log (S10).
    pub fn planned_election(&self, now: Millis, set: &BrokerSet, plan: &Successor, cause: Cause) -> RaftCommand {
        let at_ms = wall_ms();
        RaftCommand::Elect(Elect {
            broker_set: set.name.clone(),
            broker_id: Some(plan.to),
            mode: ElectMode::Designated,
            promised: Epoch::ZERO,
            alive: self.liveness.candidates(now, &set.name),
            learners: self.liveness.learners(&set.name),
            // The target is a member of the set or is not elected.
            unclean: UncleanElection::Forbidden,
            expect: Some((Some(plan.from), set.master_epoch)),
            cause,
            detected_ms: at_ms,
            at_ms,
        })
    }

    pub fn alteration(&self, now: Millis, request: AlterRequest) -> RaftCommand {
        let AlterRequest { broker_set, master, master_epoch, sync_state_set, sync_state_set_epoch, spare } = request;
        let mut alive = self.liveness.heard(now, &broker_set);
        // The master has just sent this request, even if this leader has not had a heartbeat from it yet.
        alive.extend(self.liveness.is_alive(now, &broker_set, master).then_some(master));
        // Present members may stay. Otherwise a member that only this leader does not hear would block every other
        // change.
        alive.extend(self.liveness.view(&broker_set).into_iter().flat_map(|it| &it.sync_state_set));
        let min_in_sync = self.liveness.min_in_sync(&broker_set, master);
        RaftCommand::AlterSyncStateSet(AlterSyncStateSet {
            broker_set,
            master,
            master_epoch,
            sync_state_set,
            sync_state_set_epoch,
            alive,
            min_in_sync,
            spare,
            at_ms: wall_ms(),
        })
    }

    /// The registration, with the address of another live process that speaks for the same replica, if there is one.
    pub fn registration(&self, now: Millis, register: Register, claim: Claim) -> RaftCommand {
        let taken_by = self.liveness.taken_by(now, &register, claim.refused_for);
        let has_newer_log = claim.log_end.is_some_and(|it| self.liveness.has_newer_log(&register, it));
        RaftCommand::Register(Register { taken_by, has_newer_log, ..register })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::{Heartbeat, Profile, RaftLease};
    use crate::replicas::Replica;

    fn heartbeat(id: BrokerId, max_offset: i64) -> Heartbeat {
        Heartbeat {
            broker_set: "a".into(),
            id,
            connection: id.get() as u64,
            address: String::new(),
            timeout: 2_000,
            pace: None,
            epoch: Epoch(-1),
            promised: Some(Epoch(0)),
            max_offset,
            confirm_offset: 0,
            priority: 0,
            boot_id: None,
            min_in_sync: None,
            disk_probe_age: None,
            impairments: Default::default(),
            release: None,
            remembered_version: 0,
            min_offset: None,
            zone: None,
            latencies: Default::default(),
            is_learner: false,
            profile: Profile::Strict,
            raft_lease: RaftLease::NotHeld,
        }
    }

    /// Replica 2 stored its messages before it had controllers. Under another master it would set them aside.
    #[test]
    fn a_broker_that_has_messages_is_the_first_master_of_its_set() {
        let mut monitor = Monitor::new(crate::liveness_settings(&crate::Config::default()));
        let replicas = [1, 2].map(|id| (BrokerId(id), Replica::default())).into();
        let set = BrokerSet { name: "a".into(), replicas, ..BrokerSet::default() };
        monitor.liveness.step(0, Input::Leading, &mut Vec::new());
        monitor.liveness.step(0, Input::View(Arc::new(set)), &mut Vec::new());
        for (id, max_offset) in [(1, 0), (2, 900)] {
            monitor.liveness.step(1_500, Input::Heartbeat(heartbeat(BrokerId(id), max_offset)), &mut Vec::new());
        }
        let may_lead = |id| {
            let (broker_set, id, mode) = ("a".to_owned(), Some(BrokerId(id)), ElectMode::Best);
            let request =
                ElectionRequest { broker_set, id, mode, promised: Epoch(0), unclean: UncleanElection::Forbidden };
            monitor.election(1_500, request).is_ok()
        };
        assert_eq!([1, 2].map(may_lead), [false, true]);
    }

    #[test]
    fn without_metadata_an_operator_does_not_pass_over_a_learners_newer_log() {
        let mut monitor = Monitor::new(crate::liveness_settings(&crate::Config::default()));
        let replicas = [1, 2].map(|id| (BrokerId(id), Replica::default())).into();
        let set =
            BrokerSet { name: "a".into(), replicas, comparison: Some(Default::default()), ..BrokerSet::default() };
        monitor.liveness.step(0, Input::View(Arc::new(set)), &mut Vec::new());
        for heartbeat in [Heartbeat { is_learner: true, ..heartbeat(BrokerId(1), 900) }, heartbeat(BrokerId(2), 100)] {
            monitor.liveness.step(0, Input::Heartbeat(heartbeat), &mut Vec::new());
        }
        let (broker_set, id, mode) = ("a".to_owned(), Some(BrokerId(2)), ElectMode::Designated);
        let request = ElectionRequest { broker_set, id, mode, promised: Epoch(0), unclean: UncleanElection::Forbidden };
        assert!(monitor.election(0, request).is_err_and(|it| it.contains("replica 1 of a has a newer log")));
    }

    /// The change that adds replica 2 to the SyncStateSet may be committed already.
    #[test]
    fn no_election_of_an_outsider_is_proposed_while_the_master_has_a_lease() {
        let mut monitor = Monitor::new(crate::liveness_settings(&crate::Config::default()));
        let boot_id = Some("b".to_owned());
        let replicas =
            [1, 2].map(|id| (BrokerId(id), Replica { boot_id: boot_id.clone(), ..Replica::default() })).into();
        let (name, sync_state_set) = ("a".to_owned(), [BrokerId(1)].into());
        let set = BrokerSet {
            name,
            replicas,
            master: Some(BrokerId(1)),
            master_epoch: Epoch(1),
            sync_state_set,
            ..BrokerSet::default()
        };
        monitor.liveness.step(0, Input::View(Arc::new(set)), &mut Vec::new());
        for id in [1, 2] {
            let heartbeat =
                Heartbeat { profile: Profile::Relaxed, boot_id: boot_id.clone(), ..heartbeat(BrokerId(id), 0) };
            monitor.liveness.step(0, Input::Heartbeat(heartbeat), &mut Vec::new());
        }
        let (broker_set, id, mode) = ("a".to_owned(), Some(BrokerId(2)), ElectMode::Designated);
        let request = ElectionRequest { broker_set, id, mode, promised: Epoch(0), unclean: UncleanElection::Forbidden };
        let change = monitor.election(0, request).expect("a command");
        assert!(monitor.lease_of_replaced(0, &change).is_err_and(|it| it.contains("choose one of these")));
    }

    /// The member's heartbeats are lost, but the master still copies to it.
    #[test]
    fn a_member_that_the_controllers_do_not_hear_blocks_no_change() {
        let mut monitor = Monitor::new(crate::liveness_settings(&crate::Config::default()));
        let set = BrokerSet {
            name: "a".into(),
            master: Some(BrokerId(1)),
            master_epoch: Epoch(1),
            sync_state_set: [1, 2].map(BrokerId).into(),
            ..BrokerSet::default()
        };
        monitor.liveness.step(0, Input::View(Arc::new(set)), &mut Vec::new());
        let request = AlterRequest {
            spare: None,
            broker_set: "a".into(),
            master: BrokerId(1),
            master_epoch: Epoch(1),
            sync_state_set: [1, 2, 3].map(BrokerId).into(),
            sync_state_set_epoch: 0,
        };
        let RaftCommand::AlterSyncStateSet(change) = monitor.alteration(1_000_000, request) else {
            panic!("no change")
        };
        assert_eq!(change.alive, [1, 2].map(BrokerId).into(), "a newcomer has to be heard");
    }
}
