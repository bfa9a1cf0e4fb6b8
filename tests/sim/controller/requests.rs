//! Requests of brokers, decoded: what `controller/src/rpc/{broker,election,query}.rs` does.

use super::{Controller, Decision, orders, view_of};
use crate::ctx::{NodeId, SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::ConnId;
use crate::packet::{Packet, Reply, Request, SetId};
use controller::liveness::{Heartbeat, Input, LastRole, RaftLease};
use controller::monitor::{AlterRequest, ElectionRequest};
use controller::raft::{self, RaftError};
use controller::replicas::{
    ApplyBrokerId, BrokerSet, ElectMode, Fence, Outcome, RaftCommand, Refusal, Register, SetSummary,
};
use ha::replica::role::BrokerSetView;
use node::clock::wall_ms;
use proto::{BrokerId, Epoch, Millis};
use tokio::sync::oneshot::{self, error::TryRecvError};

const PROPOSAL_MS: Millis = 5_000;

/// A request whose task has not begun.
pub struct Asked {
    conn: ConnId,
    call: u64,
    set: SetId,
    request: Request,
}

/// A request that waits for Raft.
pub struct Waiting {
    pub since: Millis,
    pub what: RequestKind,
}

pub enum RequestKind {
    Proposed(oneshot::Receiver<Decision>, Requester),
    Read(oneshot::Receiver<Result<Reply, RaftError>>, Asker),
    Join(oneshot::Receiver<raft::AssignedId>, Newcomer),
}

/// A controller with an empty disk that asks for its Raft id. `life` is the number of its process.
#[derive(Clone, Copy)]
pub struct Newcomer {
    pub node: NodeId,
    pub life: Option<u32>,
}

#[derive(Clone, Copy)]
pub struct Asker {
    conn: ConnId,
    call: u64,
}

/// What waits for the outcome of a proposal.
pub enum Requester {
    Register(Asker, BrokerId, Option<LastRole>),
    Elect(Asker, String),
    Alter(Asker),
    Apply(Asker),
    /// The controller itself, which decided on a change of this broker set.
    Own(String),
    /// An operator, who reads the outcome from the state that the controllers list.
    Nobody,
    Switch(Box<orders::Switch>),
    Ordered(Box<orders::OrderedElection>),
    /// A switchover whose outcome is unknown. It is decided as soon as this later entry is.
    Passed(SetId),
}

impl Controller {
    pub(super) fn on_call(&mut self, ctx: &mut SimContext, conn: ConnId, call: u64, set: SetId, request: Request) {
        let asker = Asker { conn, call };
        match request {
            Request::Metadata => {
                let leadership = self.process.as_ref().map(|it| it.raft.leadership()).unwrap_or_default();
                let leader = leadership.leader.and_then(|it| self.index_of(it));
                self.reply(ctx, asker, Reply::Metadata { leading: leadership.leading, leader });
            }
            Request::Heartbeat(it) => {
                let held = self.process.as_ref().is_some_and(|it| it.raft.lease_holds());
                let held = held || (ctx.is(Mutant::GrantsLeasesWithoutRaftLease) && self.leads());
                let raft_lease = if held { RaftLease::Held } else { RaftLease::NotHeld };
                let mut heartbeat = Heartbeat { connection: conn, raft_lease, ..*it };
                self.note_heartbeat(ctx, conn, set, &heartbeat);
                if ctx.is(Mutant::BeginsLostSetsAnew) {
                    (heartbeat.promised, heartbeat.epoch) = (None, heartbeat.epoch.min(0));
                }
                if ctx.is(Mutant::RemembersEveryLeaver) {
                    heartbeat.min_in_sync = Some(i32::MAX);
                }
                if ctx.is(Mutant::ExpiresBeforeTheLease) || ctx.is(Mutant::GivesUpTooSoon) {
                    heartbeat.timeout /= 2;
                }
                if let Some(mut reply) = self.step(ctx, Input::Heartbeat(heartbeat)) {
                    self.note_answer(ctx, set, &reply);
                    if let (true, Reply::Heartbeat { lease, .. }) = (ctx.is(Mutant::ExpiresBeforeTheLease), &mut reply)
                    {
                        *lease = lease.map(|it| it * 2);
                    }
                    self.reply(ctx, asker, reply);
                }
            }
            request => {
                let Some(it) = &mut self.process else { return };
                let number = it.next;
                it.next += 1;
                it.asked.insert(number, Asked { conn, call, set, request });
                // Each request has a task of its own, so requests overtake each other.
                let lag = ctx.rng.between(10, ctx.profile.task_us);
                ctx.timer(self.node, lag, Timer::Handle(number));
            }
        }
    }

    /// Tells the checks that a replica's heartbeat arrived.
    fn note_heartbeat(&self, ctx: &mut SimContext, conn: ConnId, set: SetId, heartbeat: &Heartbeat) {
        let broker = ctx.net.peer(conn, self.node).map(|it| it.0 - ctx.profile.controllers);
        let now = ctx.now;
        if let Some(broker) = broker {
            ctx.truth(set).heard_by(self.index, now, broker, heartbeat);
        }
    }

    /// Checks the answer to a heartbeat. S5: only a leader grants leases. S10: it grants none while a switchover is
    /// undecided.
    fn note_answer(&self, ctx: &mut SimContext, set: SetId, reply: &Reply) {
        let Reply::Heartbeat { lease: Some(lease), .. } = reply else { return };
        ctx.truth(set).answers_as_leader(self.index);
        let switching = self.process.as_ref().and_then(|it| it.switching.get(&set)).is_some_and(|it| *it > 0);
        if switching && *lease > 0 {
            let why = format!("C{} grants a lease of {lease} ms while it moves mastership", self.index + 1);
            ctx.truth(set).fail("S10", why);
        }
    }

    fn reply(&self, ctx: &mut SimContext, to: Asker, reply: Reply) {
        ctx.send(to.conn, self.node, Packet::Reply { id: to.call, reply });
    }

    pub(super) fn handle(&mut self, ctx: &mut SimContext, number: u64) {
        let Some(Asked { conn, call, set, request }) = self.process.as_mut().and_then(|it| it.asked.remove(&number))
        else {
            return;
        };
        let asker = Asker { conn, call };
        if !self.leads() {
            return self.reply(ctx, asker, Reply::NotLeader);
        }
        let now = ctx.local(self.node);
        let Some(it) = self.monitor() else { return };
        let (name, at_ms) = (set.name(), wall_ms());
        match request {
            Request::NextId => match it.liveness.first_free_id(now, name) {
                // The broker asks again.
                Err(_) => self.reply(ctx, asker, Reply::Failed),
                Ok(free) => self.read(ctx, asker, move |it| Reply::Id(it.next_broker_id(name).max(free))),
            },
            Request::Poll => self.read(ctx, asker, |it| {
                it.get(name).map_or(Reply::Unregistered, |it| Reply::View(Box::new(view_of(&SetSummary::from(it)))))
            }),
            Request::ApplyId { id, check_code } => {
                let (cluster, broker_set) = ("c".to_owned(), name.to_owned());
                let change = ApplyBrokerId { cluster, broker_set, id, check_code, max_sets: None, at_ms };
                self.propose(ctx, RaftCommand::ApplyBrokerId(change), Requester::Apply(asker));
            }
            Request::Register { id, address, boot_id, unclean, promised, withdrawn, last_role } => {
                let ha_address = boot_id.is_some().then(|| address.replace('B', "H"));
                let broker_set = name.to_owned();
                let change = Register {
                    broker_set,
                    id,
                    address,
                    ha_address,
                    boot_id,
                    unclean,
                    first_boot_id: None,
                    has_lost: false,
                    taken_by: None,
                    promised,
                    withdrawn,
                    at_ms,
                };
                let change = it.registration(now, change);
                self.propose(ctx, change, Requester::Register(asker, id, last_role));
            }
            Request::Elect { id, promised } => self.elect(ctx, asker, name, id, promised),
            Request::Alter { master, epoch, set, set_epoch, fence } => {
                let known = self.set_named(name).filter(|_| ctx.is(Mutant::AltersWithoutCompare));
                let (master_epoch, sync_state_set_epoch) =
                    known.map_or((epoch, set_epoch), |it| (it.master_epoch, it.sync_state_set_epoch));
                let broker_set = name.to_owned();
                let change = match fence {
                    true => RaftCommand::Fence(Fence { broker_set, master, master_epoch, sync_state_set_epoch, at_ms }),
                    false => {
                        let sync_state_set = set;
                        it.alteration(
                            now,
                            AlterRequest { broker_set, master, master_epoch, sync_state_set, sync_state_set_epoch },
                        )
                    }
                };
                self.propose(ctx, change, Requester::Alter(asker));
            }
            _ => {}
        }
    }

    fn elect(&mut self, ctx: &mut SimContext, asker: Asker, set: &str, by: BrokerId, promised: Epoch) {
        let now = ctx.local(self.node);
        let asked = ElectionRequest {
            broker_set: set.to_owned(),
            id: Some(by),
            mode: ElectMode::Best,
            promised,
            unclean: super::settings(ctx).unclean,
        };
        let Some(Ok(change)) = self.monitor().map(|it| it.election(now, asked)) else {
            return self.reply(ctx, asker, Reply::Failed);
        };
        // The election is based on which replicas are alive now. No master gets a lease while it may be committed.
        self.step(ctx, Input::SwitchoverBegan { broker_set: set.to_owned() });
        self.propose(ctx, change, Requester::Elect(asker, set.to_owned()));
    }

    fn set_named(&self, name: &str) -> Option<&BrokerSet> {
        self.process.as_ref()?.raft.applied().get(name)
    }

    // ---- Raft

    pub(super) fn propose(&mut self, ctx: &mut SimContext, command: RaftCommand, then: Requester) {
        let (since, now) = (ctx.local(self.node), ctx.now);
        let Some(it) = &mut self.process else { return };
        if let RaftCommand::Elect(elect) = &command
            && let Some((id, set)) = SetId::named(&elect.broker_set).zip(it.raft.applied().get(&elect.broker_set))
        {
            ctx.truth(id).wants_election(self.index, now, set, elect);
        }
        let decision = it.raft.propose(&command);
        it.waiting.push(Waiting { since, what: RequestKind::Proposed(decision, then) });
    }

    fn read(
        &mut self,
        ctx: &mut SimContext,
        asker: Asker,
        question: impl FnOnce(&controller::replicas::Replicas) -> Reply + Send + 'static,
    ) {
        let since = ctx.local(self.node);
        let Some(it) = &mut self.process else { return };
        match it.raft.read(question) {
            Ok(answer) => it.waiting.push(Waiting { since, what: RequestKind::Read(answer, asker) }),
            Err(e) => self.must(ctx, Err(e)),
        }
    }

    /// Answers the requests whose results have come. Returns whether there were any.
    pub(super) fn answer_waiting(&mut self, ctx: &mut SimContext) -> bool {
        let now = ctx.local(self.node);
        let Some(it) = &mut self.process else { return false };
        let (mut replies, mut decisions, mut joined, mut still) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for waiting in std::mem::take(&mut it.waiting) {
            let late = now >= waiting.since + PROPOSAL_MS;
            match waiting.what {
                RequestKind::Proposed(mut decision, then) => match decision.try_recv() {
                    Ok(it) => decisions.push((it, then)),
                    Err(TryRecvError::Empty) if !late => {
                        still.push(Waiting { what: RequestKind::Proposed(decision, then), ..waiting });
                    }
                    Err(_) => decisions.push((Err(RaftError::Timeout), then)),
                },
                RequestKind::Read(mut answer, asker) => match answer.try_recv() {
                    Ok(Ok(reply)) => replies.push((reply, asker)),
                    Ok(Err(_)) => replies.push((Reply::NotLeader, asker)),
                    Err(TryRecvError::Empty) if !late => {
                        still.push(Waiting { what: RequestKind::Read(answer, asker), ..waiting });
                    }
                    Err(_) => replies.push((Reply::Failed, asker)),
                },
                RequestKind::Join(mut answer, newcomer) => match answer.try_recv() {
                    Ok(Ok(Ok(raft_id))) => joined.push((raft_id, newcomer)),
                    Err(TryRecvError::Empty) if !late => {
                        still.push(Waiting { what: RequestKind::Join(answer, newcomer), ..waiting });
                    }
                    // The joining controller asks again anyway.
                    Ok(_) | Err(_) => {}
                },
            }
        }
        it.waiting = still;
        let any = !replies.is_empty() || !decisions.is_empty();
        for (reply, asker) in replies {
            self.reply(ctx, asker, reply);
        }
        for (raft_id, Newcomer { node, life }) in joined {
            ctx.datagram(self.node, node, Packet::Joined { life, raft_id });
        }
        for (decision, then) in decisions {
            self.decided(ctx, decision, then);
        }
        any
    }

    pub(super) fn report_outcome(&mut self, ctx: &mut SimContext, broker_set: String, decision: &Decision) {
        match decision {
            Err(RaftError::Timeout | RaftError::Busy) => {
                self.await_decision(ctx, &broker_set.clone(), Requester::Own(broker_set));
            }
            _ => drop(self.step(ctx, Input::ProposalDecided { broker_set })),
        }
    }

    fn decided(&mut self, ctx: &mut SimContext, decision: Decision, then: Requester) {
        if let Requester::Elect(_, broker_set) = &then {
            self.report_outcome(ctx, broker_set.clone(), &decision);
        }
        if let (Requester::Register(_, id, last_role), Ok(Outcome::Registered(set))) = (&then, &decision)
            && set.master.is_none()
        {
            let (broker_set, master_epoch) = (set.broker_set.clone(), set.master_epoch);
            self.step(ctx, Input::Registered { broker_set, id: *id, master_epoch, last_role: last_role.clone() });
        }
        match then {
            Requester::Own(broker_set) => self.report_outcome(ctx, broker_set, &decision),
            Requester::Nobody => {}
            Requester::Switch(it) => self.switched(ctx, &it, decision),
            Requester::Ordered(it) => self.elected_for_operator(ctx, &it, &decision),
            Requester::Passed(set) => self.passed(ctx, set, decision),
            // The process may die between the decision and this answer.
            Requester::Apply(asker)
            | Requester::Register(asker, ..)
            | Requester::Elect(asker, _)
            | Requester::Alter(asker) => {
                let reply = match decision {
                    Err(RaftError::NotLeader) => Reply::NotLeader,
                    Err(_) => Reply::Failed,
                    Ok(outcome) => self.outcome(ctx, outcome),
                };
                if !ctx.burns() {
                    self.reply(ctx, asker, reply);
                }
            }
        }
    }

    fn outcome(&self, ctx: &SimContext, outcome: Outcome) -> Reply {
        match outcome {
            Outcome::BrokerIdApplied => Reply::Done,
            Outcome::Registered(it) => Reply::View(Box::new(self.registered(ctx, &it))),
            Outcome::Elected(it, _) | Outcome::MasterStillAlive(it) => Reply::View(Box::new(view_of(&it))),
            Outcome::Altered(it) => Reply::Altered { set: it.sync_state_set, epoch: it.sync_state_set_epoch },
            Outcome::Refused(
                Refusal::SetNotRegistered(_) | Refusal::IdNotRegistered { .. } | Refusal::ElectUnknownSet,
            ) => Reply::Unregistered,
            Outcome::Refused(Refusal::NobodyElectable | Refusal::ElectFailed(_)) => Reply::Failed,
            Outcome::Refused(_) => Reply::Refused,
            _ => Reply::Failed,
        }
    }

    /// Names the master only if it is alive. A broker that learns of no master asks for an election.
    fn registered(&self, ctx: &SimContext, summary: &SetSummary) -> BrokerSetView {
        let now = ctx.local(self.node);
        let alive =
            self.liveness().zip(summary.master).is_some_and(|(all, id)| all.is_alive(now, &summary.broker_set, id));
        let view = view_of(summary);
        match alive {
            true => view,
            false => BrokerSetView { epoch: 0, master: None, ..view },
        }
    }
}
