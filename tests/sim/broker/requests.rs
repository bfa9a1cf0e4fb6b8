//! Watches what the broker's own tasks (`ha::RoleRequests`) send to the controllers, and what they tell the replica.
//! The checks learn of it here. Only a planted bug changes anything.

use super::Broker;
use crate::ctx::{Event, Point, SimContext};
use crate::disk::Identity;
use crate::faults::Fault;
use crate::mutants::Mutant;
use ha::RoleRequests;
use ha::replica::ReplicaEvent;
use ha::replica::role::{BrokerSetView, ControllerAnswer, ControllerRequest};
use ha::replica::sync_state_set::ProposalOutcome;
use proto::Millis;
use proto::code::request;
use proto::remoting::Frame;

impl Broker {
    pub(super) fn request(&self, start: impl FnOnce(&RoleRequests)) {
        if let Some(it) = &self.process {
            it.service.tasks.enter(|| start(&it.service.embedded.requests));
        }
    }

    /// Called before a request leaves.
    pub(super) fn on_request(&self, ctx: &mut SimContext, request: &mut Frame) {
        if request.code == request::BROKER_HEARTBEAT && self.leads().is_some() {
            ctx.reaches(Point::Heartbeat, self.node);
        }
        if request.code == request::BROKER_HEARTBEAT && ctx.is(Mutant::AcksBelowMinimum) {
            request.ext.insert("minInSyncReplicas", ctx.profile.min_in_sync.to_string());
        }
        let hidden: &[&str] = match ctx.mutant {
            Some(Mutant::HidesHostRestart) => &["uncleanShutdown", "lostFlushed"],
            Some(Mutant::KeepsIdentityOfLostDisk) => &["uncleanShutdown", "lostFlushed", "earlierBootIds"],
            Some(Mutant::SendsWithoutLayout) => &[proto::forward::LAYOUT],
            Some(Mutant::HidesOlderStore) => &["earlierBootIds"],
            Some(Mutant::HidesThatItCannotLead) => &["withdrawnEpoch", "diskProbeAgeMills"],
            Some(Mutant::BeginsLostSetsAnew) if request.ext.get("promisedEpoch") != Some("0") => &["promisedEpoch"],
            _ => &[],
        };
        hidden.iter().for_each(|it| drop(request.ext.remove(it)));
    }

    /// Called before the replica gets an event from a task.
    pub(super) fn on_result(&mut self, ctx: &mut SimContext, event: &mut ReplicaEvent) {
        match event {
            ReplicaEvent::Identified(id) if self.identity().is_none() => {
                ctx.say(self.node, format_args!("is replica {id}"));
                self.disk.identity = Identity::Known(*id);
            }
            ReplicaEvent::Answered(ask, ControllerAnswer::View(view)) => {
                self.disk.has_unreported_loss &= !ask.registers();
                if ask.registers() && ctx.is(Mutant::ResumesMastership) {
                    *ask = ControllerRequest::Poll;
                }
                self.misread(ctx, view);
            }
            ReplicaEvent::Answered(_, ControllerAnswer::Refused) => {
                ctx.say(self.node, format_args!("is refused"));
                ctx.event_queue.put(ctx.now, Event::Fault(Fault::Refused(self.index)));
            }
            ReplicaEvent::Notified(view) => {
                if ctx.is(Mutant::BelievesLateNotices) {
                    self.forget_promise(ctx, view);
                }
                self.misread(ctx, view);
            }
            ReplicaEvent::Proposed { outcome, .. } => {
                if *outcome == ProposalOutcome::Unknown && ctx.is(Mutant::TakesSilenceForRefusal) {
                    *outcome = ProposalOutcome::Refused;
                }
                ctx.say(self.node, format_args!("proposal: {outcome:?}"));
            }
            ReplicaEvent::Heartbeat { sent, answer } => {
                if ctx.is(Mutant::CountsLeaseFromItsAnswer) {
                    *sent = self.now(ctx);
                }
                self.tell_lease(ctx, *sent, answer.lease_mills.unwrap_or(0) as Millis);
            }
            _ => {}
        }
    }

    /// For a planted bug: a replica that is elected takes itself for the only member.
    fn misread(&self, ctx: &SimContext, view: &mut BrokerSetView) {
        let Some(it) = self.process.as_ref().filter(|_| ctx.is(Mutant::StartsWithItselfAlone)) else { return };
        if view.epoch > it.published.heartbeats.promised() && view.master.as_ref().map(|it| it.id) == Some(it.id()) {
            view.set.members = [it.id()].into();
        }
    }

    /// Tells the checks of the lease in the answer that has just come.
    fn tell_lease(&self, ctx: &mut SimContext, sent: Millis, lease: Millis) {
        let (Some(it), now, until) = (&self.process, self.now(ctx), sent + lease) else { return };
        // No clock tells how long ago a heartbeat was sent before the machine stood still.
        if until > now && it.paused_at.is_none_or(|paused| sent > paused) {
            let ends = ctx.now + ctx.true_us(self.node, until - now);
            ctx.truth(self.set).trusts_lease(self.index, it.id(), it.service.answered_last.0, ends);
        }
    }
}
