//! The environment of the replica (`broker/ha/src/replica.rs`): the broker's disk, its connections, and its requests to
//! the controllers. This file decides nothing. A planted bug is an effect that is wrong.

use super::Broker;
use super::clients::topic_name;
use crate::ctx::{Point, SimContext};
use crate::mutants::Mutant;
use ha::replica::epochs::EpochHistory;
use ha::replica::master::LinkId;
use ha::replica::role::{BrokerSetView, ControllerRequest, Promise};
use ha::replica::sync_state_set::CommittedSet;
use ha::replica::sync_state_set::ProposalOutcome;
use ha::replica::{Failure, ProposalPurpose, Replica, ReplicaEnvironment, ReplicaEvent};
use ha::{MasterAddress, Role, RoleRequests, RoleState};
use proto::header::BrokerHeartbeatResponse;
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::BTreeSet;
use std::task::{Context, Poll, Waker};

/// Of 1,000 promises that a disk refuses, the next process finds so many nevertheless.
const ONLY_SYNC_FAILS: u64 = 300;

pub(super) struct SimulatedEnvironment<'a> {
    broker: &'a mut Broker,
    ctx: &'a mut SimContext,
}

fn no_room() -> Failure {
    Failure::Disk("no room".to_owned())
}

/// Runs a future that never waits.
fn ready<T>(future: impl Future<Output = T>) -> T {
    match std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(it) => it,
        Poll::Pending => panic!("an effect of the simulated environment takes time"),
    }
}

impl Broker {
    /// Hands an event to the replica, after those that it is handling.
    pub(super) fn event(&mut self, ctx: &mut SimContext, event: ReplicaEvent) {
        if let Some(it) = &mut self.process {
            it.events.push_back(event);
        }
        self.take_events(ctx);
    }

    fn take_events(&mut self, ctx: &mut SimContext) {
        while let Some(it) = self.process.as_mut().filter(|it| it.replica.is_some()) {
            let Some(event) = it.events.pop_front() else { return };
            self.with_replica(ctx, |replica, env| ready(replica.on_event(env, event)));
            self.serve(ctx);
        }
    }

    /// Finishes the work on an event, as the real broker's loop does.
    pub(super) fn run_until_idle(&mut self, ctx: &mut SimContext) {
        let end = self.disk.end();
        self.serve(ctx);
        loop {
            self.with_replica(ctx, |replica, env| ready(replica.advance(env)));
            let served = self.serve(ctx);
            self.take_events(ctx);
            if !served {
                break;
            }
        }
        self.answer_holds(ctx);
        self.step_secret_hold(ctx);
        if self.disk.end() > end {
            self.flush_soon(ctx);
            self.pump(ctx);
        }
    }

    fn with_replica(&mut self, ctx: &mut SimContext, work: impl FnOnce(&mut Replica, &mut SimulatedEnvironment<'_>)) {
        let Some(mut replica) = self.process.as_mut().and_then(|it| it.replica.take()) else { return };
        work(&mut replica, &mut SimulatedEnvironment { broker: self, ctx });
        if let Some(it) = &mut self.process {
            it.replica = Some(replica);
        }
    }
}

/// For a planted bug: claims that the controllers have committed this set.
pub(super) fn claimed(
    (me, address): (BrokerId, String),
    epoch: Epoch,
    sync_state_set: BTreeSet<BrokerId>,
    version: i32,
) -> ReplicaEvent {
    let master = Some(MasterAddress { id: me, address, ha_address: None, boot_id: None });
    ReplicaEvent::Notified(BrokerSetView { epoch, master, set: CommittedSet::new(sync_state_set, version) })
}

impl SimulatedEnvironment<'_> {
    fn later(&mut self, event: ReplicaEvent) {
        if let Some(it) = &mut self.broker.process {
            it.events.push_back(event);
        }
    }
}

impl ReplicaEnvironment for SimulatedEnvironment<'_> {
    fn now(&self) -> Millis {
        self.broker.now(self.ctx)
    }

    fn log_end(&self) -> Offset {
        self.broker.disk.end()
    }

    fn own_end(&self) -> Offset {
        self.broker.own_end(self.ctx)
    }

    fn lacks_lost_bytes(&self) -> bool {
        self.broker.disk.store().lacks_lost_bytes()
    }

    fn confirm_offset(&self) -> Offset {
        self.broker.disk.confirm
    }

    fn confirm(&mut self, offset: Offset) {
        if !self.ctx.burns() {
            self.broker.set_confirm(self.ctx, offset);
        }
    }

    fn open_writes(&mut self, epoch: Epoch) {
        if !self.ctx.burns() {
            self.broker.disk.open_writes(epoch);
        }
    }

    fn close_writes(&mut self, why: &str) {
        if self.ctx.burns() || self.ctx.is(Mutant::KeepsServingWhenDeposed) {
            return;
        }
        self.ctx.say(self.broker.node, format_args!("closes writes: {why}"));
        self.broker.disk.close_writes(why);
    }

    fn save_promise(&mut self, promise: Promise) -> Result<(), Failure> {
        let SimulatedEnvironment { broker, ctx } = self;
        if ctx.burns() {
            return Ok(());
        }
        if ctx.now < broker.disk.refuses_promises_until {
            ctx.say(broker.node, format_args!("cannot write its promise of epoch {}", promise.epoch));
            ctx.truth(broker.set).uses.refused_promises += 1;
            if ctx.rng.chance(ONLY_SYNC_FAILS) {
                broker.disk.promise = Some(promise);
            }
            return if ctx.is(Mutant::OverlooksRefusedPromise) { Ok(()) } else { Err(no_room()) };
        }
        ctx.say(broker.node, format_args!("promises epoch {} to {:?}", promise.epoch, promise.master));
        ctx.truth(broker.set).promised(broker.index, promise.epoch);
        ctx.reaches(Point::Promise, broker.node);
        if !ctx.is(Mutant::ForgetsPromises) {
            broker.disk.promise = Some(promise);
        }
        Ok(())
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<Offset, Failure> {
        let SimulatedEnvironment { broker, ctx } = self;
        if ctx.burns() {
            return Ok(0);
        }
        if broker.is_full(ctx) {
            ctx.say(broker.node, format_args!("has no room to begin epoch {epoch}"));
            ctx.truth(broker.set).cannot_lead(broker.index);
            return Err(no_room());
        }
        let torn = broker.disk.end();
        let sealed = broker.disk.seal()?;
        let end = if ctx.is(Mutant::KeepsTornTail) { torn } else { sealed };
        ctx.truth(broker.set).promised(broker.index, epoch);
        match broker.disk.epochs.begin(epoch, end) {
            Ok(history) if ctx.is(Mutant::DropsEmptyEpochs) => broker.disk.epochs = without_empty(&history),
            Ok(history) => broker.disk.epochs = history,
            Err(e) => broker.fails(ctx, "S1", format_args!("cannot begin epoch {epoch}: {e}")),
        }
        broker.tell_history(ctx);
        Ok(broker.disk.epochs.last().map_or(0, |it| it.start))
    }

    fn check_disk(&mut self) -> Result<(), Failure> {
        if self.broker.is_full(self.ctx) { Err(no_room()) } else { Ok(()) }
    }

    async fn close_links(&mut self) {
        if !self.ctx.burns() {
            self.broker.close_links(self.ctx);
        }
    }

    fn accept_slaves(&mut self, epoch: Epoch) {
        let SimulatedEnvironment { broker, ctx } = self;
        if ctx.burns() {
            return;
        }
        ctx.say(broker.node, format_args!("is master of epoch {epoch}, which starts at {}", broker.disk.end()));
        broker.accept_slaves(epoch);
        if let Some(last_master) = ctx.truth(broker.set).last_master() {
            let behind_ms = ctx.wall(ctx.broker(last_master)) - ctx.wall(broker.node);
            ctx.truth(broker.set).successor_is_behind(epoch, behind_ms.max(0));
        }
        ctx.truth(broker.set).leads(broker.index, epoch);
        ctx.reaches(Point::Epoch, broker.node);
        if ctx.is(Mutant::NeedsNoLease) {
            let answer = BrokerHeartbeatResponse { lease_mills: Some(i64::MAX), ..BrokerHeartbeatResponse::default() };
            self.later(ReplicaEvent::Heartbeat { sent: 0, answer });
        }
    }

    fn close_link(&mut self, link: LinkId, why: &str) {
        if !self.ctx.burns() {
            self.ctx.say(self.broker.node, format_args!("closes a slave's connection: {why}"));
            self.broker.close_link(self.ctx, link);
        }
    }

    fn follow(&mut self, epoch: Epoch, master: MasterAddress) {
        if !self.ctx.burns() {
            self.broker.follow(self.ctx, epoch, master);
        }
    }

    fn ask(&mut self, ask: ControllerRequest) {
        if !self.ctx.burns() {
            self.broker.request(|it| it.ask(ask));
        }
    }

    fn propose(&mut self, epoch: Epoch, set: BTreeSet<BrokerId>, set_epoch: i32, purpose: ProposalPurpose) {
        let SimulatedEnvironment { broker, ctx } = self;
        if ctx.burns() {
            return;
        }
        ctx.reaches(Point::Proposal, broker.node);
        if purpose == ProposalPurpose::Change
            && broker.process.as_ref().is_some_and(|it| !set.is_subset(&it.published.role().sync_state_set))
        {
            ctx.reaches(Point::Joining, broker.node);
        }
        ctx.truth(broker.set).proposes(epoch, set_epoch, &set);
        ctx.say(broker.node, format_args!("proposes set {set:?} over version {set_epoch}"));
        broker.request(|it| it.propose(epoch, set.clone(), set_epoch, purpose));
        if ctx.is(Mutant::ShrinksOnItsOwn) {
            let me = broker.process.as_ref().map_or(BrokerId::UNASSIGNED, |it| it.id());
            self.later(claimed((me, self.ctx.address(self.broker.node)), epoch, set, set_epoch + 1));
        } else if ctx.is(Mutant::AcksByCommittedSetOnly) {
            self.later(ReplicaEvent::Proposed { epoch, outcome: ProposalOutcome::Refused });
        }
    }

    fn send_heartbeats(&mut self) {
        self.broker.request(RoleRequests::send_heartbeats);
    }

    fn role_published(&mut self, state: &RoleState) {
        let SimulatedEnvironment { broker, ctx } = self;
        let Some(it) = broker.process.as_mut().filter(|_| !ctx.burns()) else { return };
        it.service.embedded.requests.on_role(state);
        let leads = (state.role == Role::Master).then_some(state.master_epoch);
        if leads.is_some() && std::mem::replace(&mut it.led, leads) != leads {
            let topics = it.service.embedded.topics();
            let has = |topic| topics.iter().any(|it| **it == *topic_name(topic));
            ctx.truth(broker.set).serves(broker.index, state.master_epoch, has);
        }
    }

    fn alarm(&mut self, text: &str) {
        self.ctx.say(self.broker.node, format_args!("alarm: {text}"));
        self.broker.fails(self.ctx, "S1", format_args!("alarms: {text}"));
    }
}

/// For a planted bug: leaves out epochs that begin where the one before did, as RocketMQ does. The last epoch has to
/// remain, or no slave would take a byte.
fn without_empty(history: &EpochHistory) -> EpochHistory {
    let all = history.entries();
    let kept =
        all.iter().enumerate().filter(|(at, it)| *at == 0 || *at + 1 == all.len() || all[at - 1].start != it.start);
    EpochHistory::from_entries(kept.map(|it| *it.1)).expect("a part of a history")
}
