//! Connects a simulated controller's monitor to the network. `controller/src/monitor/task/environment.rs` does so in a
//! process.

use super::{Controller, INDIRECT_CHECK_US, Inquiry, PROBE_US, Probe, group, ids, view_of};
use crate::ctx::{NodeId, Point, SimContext, Timer};
use crate::java::Implementation;
use crate::mutants::Mutant;
use crate::net::Port;
use crate::packet::{Packet, Request, SetId};
use controller::leader::LeaderEnvironment;
use controller::leader::planned_change::Reason;
use controller::liveness::{self, Input, Probed};
use controller::monitor::{self, MonitorEnvironment, ReportOutcome};
use controller::raft::MembershipRequest;
use controller::replicas::{BrokerSet, RaftCommand, SetSummary};
use proto::BrokerId;
use std::sync::Arc;

const NOTIFY_AGAIN_US: [u64; 3] = [20_000, 100_000, 400_000];

pub(super) struct SimulatedEnvironment<'a> {
    pub(super) it: &'a mut Controller,
    pub(super) ctx: &'a mut SimContext,
    /// Results that are known at once. The monitor receives them after this step.
    pub(super) known: Vec<Input>,
}

impl MonitorEnvironment for SimulatedEnvironment<'_> {
    fn goes_on(&mut self) -> bool {
        !self.ctx.burns()
    }

    fn propose(&mut self, change: RaftCommand, report: ReportOutcome) {
        let node = self.it.node;
        match &change {
            RaftCommand::Elect(it) => {
                let (set, cause, alive) = (&it.broker_set, &it.cause, ids(&it.alive));
                self.ctx.say(node, format_args!("elects for set {set}: {cause:?}, alive {alive:?}"));
                self.ctx.reaches(Point::Election, node);
            }
            RaftCommand::RemoveDead(it) => {
                self.ctx.say(node, format_args!("takes dead {:?} out of set {}", it.ids, it.broker_set));
                if let Some(set) = SetId::named(&it.broker_set) {
                    self.ctx.truth(set).controllers_remove(it.ids.iter().copied());
                }
            }
            other => self.ctx.say(node, format_args!("proposes {other:?}")),
        }
        if let Some(it) = &self.it.process {
            it.tasks.leader().propose_own(change, report);
        }
    }

    fn probe(&mut self, probe: monitor::Probe) {
        let monitor::Probe { broker_set, id, attempt, addresses } = probe;
        match self.ctx.is(Mutant::TakesClosedForDead) {
            true => self.known.push(Input::Probed { broker_set, id, attempt, result: Probed::Refused }),
            false => {
                let address = addresses.into_iter().next().unwrap_or_default();
                self.connect(address, Probe { broker_set, attempt: Some(attempt), id, reaches: None, number: 0 })
            }
        }
    }

    fn reach(&mut self, broker_set: String, id: BrokerId, address: String) {
        let reaches = Some(address.clone());
        self.connect(address, Probe { broker_set, attempt: None, id, reaches, number: 0 });
    }

    fn ask_controllers(&mut self, broker_set: String, id: BrokerId) {
        let (Some(set), Some(it)) = (SetId::named(&broker_set), &mut self.it.process) else { return };
        let call = it.next;
        it.next += 1;
        it.inquiries.insert(call, Inquiry { set, id, waits: self.ctx.profile.controllers - 1, heard: Vec::new() });
        for other in (0..self.ctx.profile.controllers).filter(|it| *it != self.it.index) {
            let to = self.ctx.controller(other);
            self.ctx.datagram(self.it.node, to, Packet::Call { id: call, set, request: Request::IndirectCheck { id } });
        }
        self.ctx.timer(self.it.node, INDIRECT_CHECK_US, Timer::Search(call));
    }

    fn ask_witnesses(&mut self, inquiry: liveness::Inquiry) {
        self.it.ask_witnesses(self.ctx, inquiry);
    }

    fn notify(&mut self, set: &BrokerSet, id: BrokerId) {
        notify(self.ctx, self.it.node, set, id, 0);
    }

    fn hand_over(&mut self, to: String) {
        self.ctx.say(self.it.node, format_args!("hands the leadership to {to}, which hears more masters"));
        if let Some((it, index)) = self.it.process.as_mut().zip(group::index_at(&to)) {
            drop(it.raft.ask(&MembershipRequest::Transfer { name: group::name(index) }));
        }
    }

    fn fail_back(&mut self, set: Arc<BrokerSet>, to: BrokerId, reason: Reason) {
        self.ctx.say(self.it.node, format_args!("moves the mastership of set {} to {to}: {reason:?}", set.name));
        // A slow master gets no second move for a minute, so the monitor need not wait for the end of this one.
        self.known.push(Input::FailbackEnded { broker_set: set.name.clone() });
        if let Some(it) = &self.it.process {
            let (env, leader) = (it.tasks.environment(), it.tasks.leader());
            env.spawn(async move { drop(leader.switch_over(&set, Some(to), reason).await) });
        }
    }
}

impl SimulatedEnvironment<'_> {
    /// Only the main port is tried: all addresses of a process accept and refuse alike.
    fn connect(&mut self, address: String, probe: Probe) {
        let (Some(to), Some(it)) = (self.ctx.at(&address), &mut self.it.process) else { return };
        let number = it.next;
        it.next += 1;
        let conn = self.ctx.connect(self.it.node, to, Port::Main);
        it.probes.insert(conn, Probe { number, ..probe });
        self.ctx.timer(self.it.node, PROBE_US, Timer::Connect(number));
    }
}

/// Sends a notification without waiting for an answer. If the broker does not run, the controller tries a few more
/// times.
pub(super) fn notify(ctx: &mut SimContext, from: NodeId, view: &BrokerSet, id: BrokerId, attempt: usize) {
    let to = view.replicas.get(&id).and_then(|it| ctx.at(&it.address));
    let (Some(to), Some(set)) = (to, SetId::named(&view.name)) else { return };
    if ctx.net.hosts[to.0].life.is_some() {
        let packet = match ctx.profile.make(to.0 - ctx.profile.controllers) {
            Implementation::Baton => Packet::Remoting(Box::new(controller::notification(view, &view.replicas[&id]))),
            Implementation::Java => Packet::Notify(Box::new(view_of(&SetSummary::from(view)))),
        };
        ctx.datagram(from, to, packet);
    } else if let Some(wait) = NOTIFY_AGAIN_US.get(attempt) {
        ctx.timer(from, *wait, Timer::Notify { set, id, attempt: attempt + 1 });
    }
}
