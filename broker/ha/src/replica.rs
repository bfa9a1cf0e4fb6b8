//! One replica of a broker set: its role, and everything that follows from it. Both the broker and the simulator run
//! it.
//!
//! [`Replica`] passes events to the pure decisions in `role`, `master` and `drain`, and carries out their outputs in
//! order. Begin with `role`. Store, files, connections and clock are behind the [`ReplicaEnvironment`]. If one of its
//! methods fails, the replica handles the error and goes on with the next event.

pub mod ack_lag;
pub mod drain;
pub(crate) mod enrolment;
pub mod epochs;
pub mod lease;
pub mod master;
pub mod maximal_set;
pub mod metadata_reports;
pub mod published;
pub mod role;
pub mod slave;
pub mod slave_probes;
mod slow_slaves;
pub mod sync_state_set;

use crate::{Acknowledgement, RoleState};
use drain::{Drain, DrainProgress};
use master::{LinkId, Master, MasterConfig};
use maximal_set::MaximalSet;
use proto::ha::SlaveKind;
use proto::header::{BrokerHeartbeatResponse, HoldWritesRequest};
use proto::{BrokerId, Epoch, Millis, Offset};
use published::{Published, WriteGate};
use role::{BrokerSetView, ControllerAnswer, ControllerRequest, Promise, RoleConfig, RoleMachine};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::StoreError;
use sync_state_set::{CommittedSet, ProposalOutcome};
use tokio::sync::oneshot;
use tracing::{error, info, warn};

/// How often a replica whose disk refused a write checks the disk again.
const CHECK_DISK_MS: Millis = 1_000;

/// The clock, store, files and connections of a replica.
pub trait ReplicaEnvironment {
    /// Monotonic time in milliseconds.
    fn now(&self) -> Millis;

    /// Where the log ends.
    fn log_end(&self) -> Offset;
    /// The end of the log, or with SYNC_FLUSH the end of what is on disk (S11).
    fn own_end(&self) -> Offset;
    /// Whether the log was set aside, and is shorter than it was then.
    fn lacks_lost_bytes(&self) -> bool;
    fn confirm_offset(&self) -> Offset;
    /// Lets consumers see everything below `offset`.
    fn confirm(&mut self, offset: Offset);
    fn open_writes(&mut self, epoch: Epoch);
    fn close_writes(&mut self, why: &str);

    /// Writes the promise to disk. It is durable when this returns.
    fn save_promise(&mut self, promise: Promise) -> Result<(), Failure>;
    /// Cuts the log's tail to whole records and adds the epoch to the history (S2). Returns where the epoch starts.
    /// Both changes are durable when this returns.
    fn begin_epoch(&mut self, epoch: Epoch) -> Result<Offset, Failure>;
    /// Checks whether the disk takes writes again.
    fn check_disk(&mut self) -> Result<(), Failure>;

    /// Ends all replication connections, to slaves and to a master. Afterwards the replica accepts none of their bytes
    /// and acknowledgements.
    fn close_links(&mut self) -> impl Future<Output = ()>;
    /// Lets slaves connect to the master of this epoch.
    fn accept_slaves(&mut self, epoch: Epoch);
    /// Closes the connection of one slave. `why` is for the log.
    fn close_link(&mut self, link: LinkId, why: &str);
    /// Connects to the master of this epoch and copies its log.
    fn follow(&mut self, epoch: Epoch, master: crate::MasterAddress);

    /// The answer comes as [`ReplicaEvent::Answered`].
    fn ask(&mut self, ask: ControllerRequest);
    /// The outcome comes as [`ReplicaEvent::Proposed`].
    fn propose(&mut self, epoch: Epoch, set: BTreeSet<BrokerId>, set_epoch: i32, purpose: ProposalPurpose);
    /// Sends heartbeats now instead of at the next interval.
    fn send_heartbeats(&mut self);

    /// Called after `Published::state` has changed to this value.
    fn role_published(&mut self, state: &RoleState);
    /// Reports a state that the safety rules exclude. An operator must look at it.
    fn alarm(&mut self, text: &str);
}

/// Why an effect was not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The disk refused a write, or the log is being copied again. That may be temporary.
    Disk(String),
    /// The log is damaged, and stays so while the process runs.
    Log(String),
}

impl From<StoreError> for Failure {
    fn from(error: StoreError) -> Failure {
        match error {
            StoreError::Io { .. } => Failure::Disk(error.to_string()),
            StoreError::Unusable(_) | StoreError::NotContiguous { .. } => Failure::Log(error.to_string()),
        }
    }
}

/// Fails while the log lacks what this replica has acknowledged before it set its log aside (S7).
fn check_complete(env: &impl ReplicaEnvironment) -> Result<(), Failure> {
    let why = "it has set its log aside, and has not copied all of it again. Start another replica. If none is left, \
               restart this one, and do what `mqadmin explain` says";
    if env.lacks_lost_bytes() { Err(Failure::Disk(why.to_owned())) } else { Ok(()) }
}

/// What a proposal of a SyncStateSet is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProposalPurpose {
    Change,
    /// This member leaves only because it is slow, and becomes a spare.
    SetAside(BrokerId),
    /// A new version of the same set. It ends all doubt about earlier proposals. RocketMQ's controllers refuse it.
    Fence,
}

/// Everything that a replica reacts to.
pub enum ReplicaEvent {
    Identified(BrokerId),
    Answered(ControllerRequest, ControllerAnswer),
    /// A controller's notification (1008).
    Notified(BrokerSetView),
    /// A controller's answer to the heartbeat that was sent at `sent`.
    Heartbeat {
        sent: Millis,
        answer: BrokerHeartbeatResponse,
    },
    Proposed {
        epoch: Epoch,
        outcome: ProposalOutcome,
    },
    /// The replica's view of its set may be outdated. It asks the controllers at once.
    PollNow,
    LinkUp {
        epoch: Epoch,
        link: LinkId,
        slave: BrokerId,
        kind: SlaveKind,
    },
    LinkDown {
        epoch: Epoch,
        link: LinkId,
    },
    Ack {
        epoch: Epoch,
        link: LinkId,
        offset: Offset,
        max_offset: Offset,
    },
    /// A planned change of master begins (S10). The replica holds appends, and answers when the target has the whole
    /// log.
    Hold {
        request: HoldWritesRequest,
        done: oneshot::Sender<Result<Offset, String>>,
    },
    /// The planned change is cancelled.
    Release {
        epoch: Epoch,
    },
    /// The machine and its monotonic clock stood still together. Earlier leases prove nothing any more (S5).
    HostPaused,
    Tick,
}

#[derive(Clone, Debug)]
pub struct ReplicaConfig {
    pub role: RoleConfig,
    pub acknowledgement: Acknowledgement,
    pub min_in_sync_replicas: usize,
    pub max_time_not_catchup_ms: Millis,
    /// See [`slave_probes`].
    pub suspects_slaves: bool,
}

pub struct Replica {
    config: ReplicaConfig,
    published: Arc<Published>,
    me: BrokerId,
    role: RoleMachine,
    /// Inputs that the role has still to process.
    role_inputs: VecDeque<role::Input>,
    mastership: Option<Mastership>,
    /// Tells the masterships of this process apart, for writes that wait for their acknowledgement. It stays the same
    /// if a new epoch begins without a break.
    mastership_id: u64,
    /// Where the last epoch starts that this replica began as master.
    epoch_start: Offset,
    /// The end of the longest lease so far. A lease may arrive before this replica has heard that it is the master.
    lease_until: Millis,
    /// Answers to heartbeats that were sent until this time grant no lease. They may be from before a planned change
    /// (S10), or from before the machine stood still (S5).
    leases_after: Option<Millis>,
    promotion_failure: Option<RoleFailure>,
}

/// The current mastership.
struct Mastership {
    core: Master,
    epoch: Epoch,
    /// The planned change for which appends are held (S10).
    planned: Option<PlannedChange>,
    /// The version of the core's members that was published last.
    published_members: Option<u64>,
    /// The last proposal in the log. The core repeats it while the controllers do not answer.
    logged_proposal: Option<(BTreeSet<BrokerId>, i32)>,
}

/// A planned change that drains, or has drained and waits for the election.
struct PlannedChange {
    drain: Drain,
    /// Receives the answer. `None` after the answer.
    done: Option<oneshot::Sender<Result<Offset, String>>>,
}

/// Why this replica could not take the role that the controllers gave it, as master or as slave.
struct RoleFailure {
    failure: Failure,
    check_at: Millis,
}

impl Replica {
    pub fn new(config: ReplicaConfig, published: Arc<Published>, promise: Promise) -> Replica {
        published.heartbeats.set_promised(promise.epoch);
        Replica {
            role: RoleMachine::new(config.role.clone(), promise),
            config,
            published,
            me: BrokerId::UNASSIGNED,
            role_inputs: VecDeque::new(),
            mastership: None,
            mastership_id: 0,
            epoch_start: 0,
            lease_until: 0,
            leases_after: None,
            promotion_failure: None,
        }
    }

    /// The epoch and the core of the current mastership.
    pub fn mastership(&self) -> Option<(Epoch, &Master)> {
        self.mastership.as_ref().map(|it| (it.epoch, &it.core))
    }

    pub fn promise(&self) -> Promise {
        self.role.promise()
    }

    pub async fn on_event(&mut self, env: &mut impl ReplicaEnvironment, event: ReplicaEvent) {
        match event {
            ReplicaEvent::Identified(id) => {
                self.me = id;
                self.published.heartbeats.identify(id);
                self.role_inputs.push_back(role::Input::Identified(id));
            }
            ReplicaEvent::Answered(ask, answer) => self.on_answer(env, ask, answer),
            ReplicaEvent::Notified(view) => self.role_inputs.push_back(role::Input::Notified(view)),
            ReplicaEvent::Heartbeat { sent, answer } => self.on_heartbeat(env, sent, &answer),
            ReplicaEvent::Proposed { epoch, outcome } => {
                self.step_master_of(env, epoch, master::Input::Proposed(outcome))
            }
            ReplicaEvent::PollNow => self.role_inputs.push_back(role::Input::PollNow),
            ReplicaEvent::LinkUp { epoch, link, slave, kind } => {
                self.step_master_of(env, epoch, master::Input::LinkUp { link, slave, kind })
            }
            ReplicaEvent::LinkDown { epoch, link } => self.step_master_of(env, epoch, master::Input::LinkDown { link }),
            ReplicaEvent::Ack { epoch, link, offset, max_offset } => {
                self.step_master_of(env, epoch, master::Input::Ack { link, offset, max_offset })
            }
            ReplicaEvent::Hold { request, done } => self.hold(env, &request, done),
            ReplicaEvent::Release { epoch } => {
                if self.mastership.as_ref().is_some_and(|it| it.epoch == epoch) {
                    self.release(env, "the controllers chose no other master");
                }
            }
            ReplicaEvent::HostPaused => {
                self.suspend_leases(env, self.lease_until);
                // The next mastership must not rely on them either. So they end now. An end at 0 would mean that the
                // controllers grant no leases.
                self.lease_until = self.lease_until.min(env.now());
            }
            ReplicaEvent::Tick => self.on_tick(env),
        }
        self.step_role(env).await;
    }

    /// Moves the confirm offset and continues a planned change. The environment calls this after events, and when the
    /// log has grown.
    pub async fn advance(&mut self, env: &mut impl ReplicaEnvironment) {
        let end = env.own_end();
        self.step_master(env, master::Input::Appended(end));
        self.step_planned(env);
        self.step_role(env).await;
    }

    /// Ends the replica before the process ends. Afterwards it acknowledges nothing.
    pub async fn end(&mut self, env: &mut impl ReplicaEnvironment) {
        self.published.close_gate("shutting down");
        env.close_writes("shutting down");
        self.published.pending_acks.depose();
        env.close_links().await;
    }

    fn on_answer(&mut self, env: &mut impl ReplicaEnvironment, ask: ControllerRequest, answer: ControllerAnswer) {
        if matches!(answer, ControllerAnswer::View(_)) {
            // The controllers know this replica now. It sends no heartbeats before.
            self.published.heartbeats.begin();
            if ask.registers() {
                env.send_heartbeats();
            }
        }
        self.role_inputs.push_back(role::Input::Answered(ask, answer));
    }

    fn on_heartbeat(&mut self, env: &mut impl ReplicaEnvironment, sent: Millis, answer: &BrokerHeartbeatResponse) {
        // S5: the lease counts from when the heartbeat was sent, not from when the answer came.
        let may_grant_lease = self.leases_after.is_none_or(|after| sent > after);
        if may_grant_lease && let Some(lease) = answer.lease_mills.and_then(|mills| u64::try_from(mills).ok()) {
            self.lease_until = self.lease_until.max(sent.saturating_add(lease));
            self.step_lease(env, master::Input::Lease { until: self.lease_until });
            if lease > 0 {
                self.published.lease_asked_at.send_modify(|asked_at| *asked_at = sent.max(*asked_at));
            }
        }
        if answer.registered == Some(false) {
            self.role_inputs.push_back(role::Input::Unregistered);
        }
        if let (Some(master_epoch), Some(sync_state_set_epoch)) = (answer.master_epoch, answer.sync_state_set_epoch) {
            self.role_inputs.push_back(role::Input::Hint { master_epoch, sync_state_set_epoch });
        }
    }

    fn on_tick(&mut self, env: &mut impl ReplicaEnvironment) {
        for probe in self.published.slave_probes.take_unanswered() {
            self.step_master_of(env, probe.epoch, master::Input::Unanswered(probe));
        }
        self.step_master(env, master::Input::HasPacks(self.published.has_packs.load(Ordering::Relaxed)));
        let neighbourhood = self.published.neighbourhood.lock().clone();
        if let Some(neighbourhood) = neighbourhood {
            self.step_master(env, master::Input::Neighbourhood(neighbourhood));
        }
        self.step_master(env, master::Input::Tick);
        self.role_inputs.push_back(role::Input::Tick);
        self.published.pending_acks.sweep();
        self.check_disk(env);
    }

    // ---- master core

    /// Passes an event to the master core, unless it belongs to another epoch.
    fn step_master_of(&mut self, env: &mut impl ReplicaEnvironment, epoch: Epoch, input: master::Input) {
        if self.mastership.as_ref().is_some_and(|it| it.epoch == epoch) {
            self.step_master(env, input);
        }
    }

    fn step_master(&mut self, env: &mut impl ReplicaEnvironment, input: master::Input) {
        let Some(Mastership { core, epoch, published_members, .. }) = &mut self.mastership else { return };
        let (now, spares, mut out) = (env.now(), core.size().spares, Vec::new());
        {
            // S13: this holds the lock over the whole step. So earlier reports count before the core proposes a member,
            // and a proposed member counts before the next report is added.
            let mut notes = self.published.metadata_reports.lock();
            for (slave, state) in notes.take(*epoch) {
                core.step(now, master::Input::Metadata { slave, state }, &mut out);
            }
            for (_, slave, lag) in notes.lags.drain(..).filter(|report| report.0 == *epoch) {
                core.step(now, master::Input::UpdateLag { slave, lag }, &mut out);
            }
            core.step(now, input, &mut out);
            if published_members.replace(core.members_version()) != Some(core.members_version()) {
                self.published.required_replicas.send_replace(Some(MaximalSet::of(*epoch, core)));
            }
        }
        if core.size().spares != spares {
            self.open_gate();
        }
        for output in out {
            self.perform_master(env, output);
        }
    }

    /// Ignores all leases so far, and relies on no lease before `until`.
    fn suspend_leases(&mut self, env: &mut impl ReplicaEnvironment, until: Millis) {
        self.leases_after = Some(env.now());
        self.step_lease(env, master::Input::SuspendLease { until });
    }

    /// Gives the master core an input that changes its lease, and publishes the lease.
    fn step_lease(&mut self, env: &mut impl ReplicaEnvironment, input: master::Input) {
        self.step_master(env, input);
        if let Some(it) = &mut self.mastership {
            *self.published.lease.lock() = it.core.lease();
        }
    }

    fn perform_master(&mut self, env: &mut impl ReplicaEnvironment, output: master::Output) {
        let Some(mastership) = &mut self.mastership else { return };
        match output {
            master::Output::Confirm(offset) => {
                env.confirm(offset);
                self.published.pending_acks.advance(offset);
            }
            master::Output::Propose { set, set_epoch } => {
                let purpose = match mastership.core.becomes_spare(&set) {
                    Some(id) => ProposalPurpose::SetAside(id),
                    None if *mastership.core.in_sync().committed() == set => ProposalPurpose::Fence,
                    None => ProposalPurpose::Change,
                };
                if mastership.logged_proposal.replace((set.clone(), set_epoch)) != mastership.logged_proposal {
                    let (epoch, leavers) = (mastership.epoch.get(), mastership.core.leavers(env.now()));
                    info!(epoch, ?set, set_epoch, ?purpose, ?leavers, "proposing a SyncStateSet");
                }
                env.propose(mastership.epoch, set, set_epoch, purpose);
            }
            master::Output::Probe(probe) => self.published.slave_probes.ask_for(probe),
            master::Output::Reread => self.role_inputs.push_back(role::Input::PollNow),
            master::Output::CloseLink { link, why } => env.close_link(link, &why),
            master::Output::SetChanged => {
                let it = mastership.core.in_sync();
                let (epoch, set_epoch) = (mastership.epoch, it.set_epoch());
                info!(epoch = epoch.get(), set = ?it.committed(), set_epoch, "SyncStateSet changed");
                self.role_inputs.push_back(role::Input::SetChanged(it.version().clone()));
                self.open_gate();
            }
        }
    }

    fn open_gate(&self) {
        if let Some(it) = self.mastership.as_ref().filter(|it| it.planned.is_none()) {
            self.published.open_gate(self.mastership_id, it.core.size());
        }
    }

    // ---- planned change (S10)

    fn hold(
        &mut self,
        env: &mut impl ReplicaEnvironment,
        request: &HoldWritesRequest,
        done: oneshot::Sender<Result<Offset, String>>,
    ) {
        if let Err(why) = self.begin_hold(env, request) {
            let _gone = done.send(Err(why));
            return;
        }
        info!(target = request.target_broker_id.get(), "holding appends for a planned change of master");
        if let Some(planned) = self.mastership.as_mut().and_then(|it| it.planned.as_mut()) {
            planned.done = Some(done);
        }
        self.step_planned(env);
    }

    fn begin_hold(&mut self, env: &mut impl ReplicaEnvironment, request: &HoldWritesRequest) -> Result<(), String> {
        let epoch = request.master_epoch;
        let Some(mastership) = self.mastership.as_mut().filter(|it| it.epoch == epoch) else {
            return Err(format!("this replica is not the master at epoch {epoch}"));
        };
        if mastership.planned.is_some() {
            return Err("another planned change is under way".to_owned());
        }
        if !mastership.core.in_sync().committed().contains(&request.target_broker_id) {
            return Err(format!("replica {} is not in the SyncStateSet", request.target_broker_id));
        }
        // Change the gate first. Sends then wait, instead of being refused by the closed store.
        self.published.set_gate(WriteGate::Held);
        env.close_writes("another replica is about to be master");
        let drain = Drain::new(env.now(), request, env.log_end());
        let until = drain.lease_suspended_until();
        mastership.planned = Some(PlannedChange { drain, done: None });
        self.suspend_leases(env, until);
        Ok(())
    }

    fn step_planned(&mut self, env: &mut impl ReplicaEnvironment) {
        let Some(mastership) = self.mastership.as_mut() else { return };
        let Some(planned) = mastership.planned.as_mut() else { return };
        let target = mastership.core.acks().find(|it| it.0 == planned.drain.target).map(|it| it.2);
        match planned.drain.step(env.now(), target, mastership.core.confirm_offset()) {
            DrainProgress::Waits => {}
            DrainProgress::Drained(end) => {
                info!(end, target = planned.drain.target.get(), "the log is drained");
                let asker = planned.done.take();
                let answered = asker.is_some_and(|it| it.send(Ok(end)).is_ok());
                if !answered {
                    self.release(env, "nobody waits for the drain any more");
                }
            }
            DrainProgress::Cancelled(why) => self.release(env, &why),
        }
    }

    /// Cancels the planned change, so that appends go on.
    fn release(&mut self, env: &mut impl ReplicaEnvironment, why: &str) {
        let Some(mastership) = self.mastership.as_mut() else { return };
        let Some(planned) = mastership.planned.take() else { return };
        warn!(why, "the planned change of master did not happen; appends go on");
        if let Some(done) = planned.done {
            let _gone = done.send(Err(why.to_owned()));
        }
        env.open_writes(mastership.epoch);
        self.open_gate();
    }

    // ---- role core

    async fn step_role(&mut self, env: &mut impl ReplicaEnvironment) {
        while let Some(input) = self.role_inputs.pop_front() {
            let (mut out, mut failed) = (Vec::new(), false);
            self.role.step(env.now(), input, &mut out);
            self.published.heartbeats.set_promised(self.role.promise().epoch);
            for output in out {
                // Skip the rest of a change whose step has failed. The role core repeats the whole change.
                if failed && output.is_step_of_a_change() {
                    continue;
                }
                if let Err(failure) = self.perform_role(env, output).await {
                    failed = true;
                    self.on_failure(env.now(), failure);
                    self.role_inputs.push_front(role::Input::ChangeFailed);
                }
            }
        }
    }

    async fn perform_role(&mut self, env: &mut impl ReplicaEnvironment, output: role::Output) -> Result<(), Failure> {
        match output {
            role::Output::Ask(ask) => env.ask(ask),
            role::Output::EndMastership => self.depose(env),
            role::Output::PauseWrites => env.close_writes("a new epoch begins"),
            role::Output::DropLinks => env.close_links().await,
            role::Output::PersistPromise(promise) => env.save_promise(promise)?,
            role::Output::StartEpoch(epoch) => {
                check_complete(env)?;
                self.epoch_start = env.begin_epoch(epoch)?;
                self.recover();
            }
            role::Output::OpenWrites { epoch, set } => self.lead(env, epoch, set),
            role::Output::Follow { epoch, master } => {
                info!(
                    epoch = epoch.get(),
                    master = master.id.get(),
                    address = %master.address,
                    "this replica is a slave"
                );
                env.follow(epoch, master);
            }
            role::Output::Committed(set) => self.step_master(env, master::Input::Committed(set)),
            role::Output::Publish(state) => {
                self.published.publish_role(state.clone());
                env.role_published(&state);
                env.send_heartbeats();
            }
            role::Output::SuspendHeartbeats(period) => self.published.heartbeats.stop_until(env.now() + period),
            role::Output::Alarm(text) => env.alarm(&text),
        }
        Ok(())
    }

    /// Ends the mastership, if there is one. Nothing is appended or acknowledged after this.
    fn depose(&mut self, env: &mut impl ReplicaEnvironment) {
        self.published.close_gate("another replica is master");
        env.close_writes("another replica is master");
        self.mastership = None;
        self.published.required_replicas.send_replace(None);
        self.published.pending_acks.depose();
    }

    /// Accepts writes at this epoch. If the mastership goes on from an earlier epoch, writes that wait stay valid.
    fn lead(&mut self, env: &mut impl ReplicaEnvironment, epoch: Epoch, set: CommittedSet) {
        let core = Master::new(
            env.now(),
            MasterConfig {
                me: self.me,
                epoch,
                epoch_start: self.epoch_start,
                acknowledgement: self.config.acknowledgement,
                min_in_sync_replicas: self.config.min_in_sync_replicas,
                max_time_not_catchup_ms: self.config.max_time_not_catchup_ms,
                suspects_slaves: self.config.suspects_slaves,
            },
            set.clone(),
            env.own_end(),
            env.confirm_offset(),
        );
        if self.mastership.is_none() {
            self.mastership_id += 1;
        }
        self.published.pending_acks.open(self.mastership_id, core.confirm_offset());
        // The new core suspends no lease: a change that was planned at an older epoch can no longer be committed.
        self.mastership =
            Some(Mastership { core, epoch, planned: None, published_members: None, logged_proposal: None });
        env.accept_slaves(epoch);
        env.open_writes(epoch);
        info!(
            epoch = epoch.get(),
            start = self.epoch_start,
            set = ?set.members,
            set_epoch = set.set_epoch,
            "this replica is master"
        );
        self.step_lease(env, master::Input::Lease { until: self.lease_until });
        self.open_gate();
    }

    // ---- failures of the disk

    /// Makes the heartbeats say that this replica cannot lead, so that the controllers choose another one.
    fn on_failure(&mut self, now: Millis, failure: Failure) {
        if self.promotion_failure.as_ref().map(|it| &it.failure) != Some(&failure) {
            let (Failure::Disk(why) | Failure::Log(why)) = &failure;
            let epoch = self.role.promise().epoch;
            error!(%why, epoch = epoch.get(), "this replica cannot take its role, and says so to the controllers");
        }
        self.promotion_failure = Some(RoleFailure { failure, check_at: now + CHECK_DISK_MS });
        self.published.heartbeats.exclude_from_elections();
    }

    /// Checks whether the disk accepts writes again, so that this replica can be elected.
    fn check_disk(&mut self, env: &mut impl ReplicaEnvironment) {
        let now = env.now();
        let Some(promotion_failure) = self.promotion_failure.as_mut().filter(|it| now >= it.check_at) else { return };
        promotion_failure.check_at = now + CHECK_DISK_MS;
        if matches!(promotion_failure.failure, Failure::Disk(_))
            && check_complete(env).is_ok()
            && env.check_disk().is_ok()
        {
            self.recover();
        }
    }

    /// Lets the controllers elect this replica again after a failure.
    fn recover(&mut self) {
        if self.promotion_failure.take().is_some() {
            info!("this replica can be elected again");
            self.published.heartbeats.return_to_elections();
        }
    }
}

#[cfg(test)]
mod tests;
