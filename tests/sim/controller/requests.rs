//! Hands the requests of brokers and operators to the real [`Leader`], and turns its results into replies.
//! `controller/src/rpc` does so with RocketMQ's headers.

use super::leader::SimulatedProcess;
use super::{Controller, view_of};
use crate::ctx::{SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::ConnId;
use crate::packet::{Packet, Reply, Request, SetId};
use controller::leader::planned_change::Reason;
use controller::leader::{ElectError, Leader, LeaderEnvironment, Registration};
use controller::liveness::{Heartbeat, Input, RaftLease};
use controller::monitor::{AlterRequest, ElectionRequest};
use controller::raft::RaftError;
use controller::replicas::{
    ApplyBrokerId, CleanLiving, ElectMode, Fence, Outcome, RaftCommand, Refusal, UncleanElection,
};
use ha::replica::role::BrokerSetView;
use node::clock::wall_ms;
use proto::header::RegisterBrokerToControllerRequest;

/// A request whose task has not begun.
pub struct Asked {
    conn: ConnId,
    call: u64,
    set: SetId,
    request: Request,
}

#[derive(Clone, Copy)]
struct Asker {
    conn: ConnId,
    call: u64,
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
        let switching = self.process.as_ref().is_some_and(|it| it.tasks.is_switching(set));
        if switching && *lease > 0 {
            let why = format!("C{} grants a lease of {lease} ms while it moves mastership", self.index + 1);
            ctx.truth(set).fail("S10", why);
        }
    }

    fn reply(&self, ctx: &mut SimContext, to: Asker, reply: Reply) {
        ctx.send(to.conn, self.node, Packet::Reply { id: to.call, reply });
    }

    /// Begins the task of a broker's request.
    pub(super) fn handle(&mut self, ctx: &mut SimContext, number: u64) {
        let Some(it) = &mut self.process else { return };
        let Some(Asked { conn, call, set, mut request }) = it.asked.remove(&number) else { return };
        if let Request::Alter { epoch, set_epoch, .. } = &mut request
            && let Some(known) = it.raft.applied().get(set.name()).filter(|_| ctx.is(Mutant::AltersWithoutCompare))
        {
            (*epoch, *set_epoch) = (known.master_epoch, known.sync_state_set_epoch);
        }
        let (env, node, unclean) = (it.tasks.environment(), self.node, super::settings(ctx).unclean);
        env.clone().spawn(async move {
            let reply = match serve(Leader::new(env.clone()), set, request, unclean).await {
                Ok(reply) => reply,
                Err(RaftError::NotLeader) => Reply::NotLeader,
                Err(_) => Reply::Failed,
            };
            env.send(move |ctx| {
                // The process may die between the decision and this answer.
                if !ctx.burns() {
                    ctx.send(conn, node, Packet::Reply { id: call, reply });
                }
            });
        });
    }

    /// Begins the task of an operator's order. The operator reads the outcome from the state of the controllers.
    pub(super) fn on_order(&mut self, ctx: &mut SimContext, set: SetId, request: Request) {
        let Some(it) = self.process.as_ref().filter(|_| self.leads()) else { return };
        ctx.say(self.node, format_args!("is told for set {}: {request:?}", set.name()));
        let (env, node, unclean) = (it.tasks.environment(), self.node, super::settings(ctx).unclean);
        env.clone().spawn(async move {
            let reply = serve(Leader::new(env.clone()), set, request, unclean).await;
            env.send(move |ctx| ctx.say(node, format_args!("answers the operator of set {}: {reply:?}", set.name())));
        });
    }
}

async fn serve(
    leader: Leader<SimulatedProcess>,
    set: SetId,
    request: Request,
    unclean: UncleanElection,
) -> Result<Reply, RaftError> {
    let (broker_set, at_ms) = (set.name().to_owned(), wall_ms());
    let elect = async |id, mode, promised| match leader
        .elect(ElectionRequest { broker_set: set.name().to_owned(), id, mode, promised, unclean })
        .await
    {
        Ok(outcome) => Ok(reply_to(outcome)),
        Err(ElectError::NotYet(_)) => Ok(Reply::Failed),
        Err(ElectError::Raft(error)) => Err(error),
    };
    match request {
        Request::NextId => leader.next_broker_id(broker_set).await.map(Reply::Id),
        Request::Poll { boot_id } | Request::Elect { boot_id, .. }
            if leader.is_unregistered(&broker_set, boot_id.clone()).await? =>
        {
            Ok(Reply::Unregistered)
        }
        Request::Poll { .. } => {
            let summary = leader.summary(broker_set).await?;
            Ok(summary.map_or(Reply::Unregistered, |it| Reply::View(Box::new(view_of(&it)))))
        }
        Request::ApplyId { id, check_code, promised } => {
            let change =
                ApplyBrokerId { cluster: "c".to_owned(), broker_set, id, check_code, max_sets: None, promised, at_ms };
            leader.apply_broker_id(change).await.map(reply_to)
        }
        Request::Register { id, address, boot_id, unclean, promised, withdrawn, last_role } => {
            let members = last_role.iter().flat_map(|it| &it.sync_state_set).map(ToString::to_string);
            let request = RegisterBrokerToControllerRequest {
                broker_name: broker_set,
                broker_id: id,
                ha_address: boot_id.is_some().then(|| address.replace('B', "H")),
                broker_address: address,
                boot_id,
                unclean_shutdown: Some(unclean),
                promised_epoch: Some(promised),
                withdrawn_epoch: withdrawn,
                last_role_epoch: last_role.as_ref().map(|it| it.epoch),
                last_sync_state_set: Some(members.collect::<Vec<_>>().join(";")),
                ..Default::default()
            };
            Ok(match leader.register(request).await? {
                Registration { outcome: Outcome::Registered(it), names_master: false } => {
                    Reply::View(Box::new(BrokerSetView { epoch: 0, master: None, ..view_of(&it) }))
                }
                Registration { outcome, .. } => reply_to(outcome),
            })
        }
        Request::Alter { master, epoch: master_epoch, set_epoch: sync_state_set_epoch, fence: true, .. } => {
            let fence = Fence { broker_set, master, master_epoch, sync_state_set_epoch, at_ms };
            leader.propose(RaftCommand::Fence(fence)).await.map(reply_to)
        }
        Request::Alter {
            master, epoch: master_epoch, set: sync_state_set, set_epoch: sync_state_set_epoch, ..
        } => {
            let asked = AlterRequest { broker_set, master, master_epoch, sync_state_set, sync_state_set_epoch };
            leader.alter(asked).await.map(reply_to)
        }
        Request::Elect { id, promised, .. } => elect(Some(id), ElectMode::Best, promised).await,
        Request::ElectBest => elect(None, ElectMode::Best, 0).await,
        Request::Designate { id } => elect(Some(id), ElectMode::Designated, 0).await,
        Request::Switchover => {
            let Some(set) = leader.set(broker_set).await? else { return Ok(Reply::Unregistered) };
            Ok(leader.switch_over(&set, None, Reason::Operator).await.map_or(Reply::Failed, |_| Reply::Done))
        }
        Request::Clean { ids } => leader.clean(broker_set, Some(ids), CleanLiving::Refuse).await.map(reply_to),
        other => unreachable!("{other:?} is no request to the leader"),
    }
}

fn reply_to(outcome: Outcome) -> Reply {
    match outcome {
        Outcome::BrokerIdApplied | Outcome::Cleaned => Reply::Done,
        Outcome::Registered(it) | Outcome::Elected(it, _) | Outcome::MasterStillAlive(it) => {
            Reply::View(Box::new(view_of(&it)))
        }
        Outcome::Altered(it) => Reply::Altered { set: it.sync_state_set, epoch: it.sync_state_set_epoch },
        Outcome::Refused(Refusal::SetNotRegistered(_) | Refusal::IdNotRegistered { .. } | Refusal::ElectUnknownSet) => {
            Reply::Unregistered
        }
        Outcome::Refused(Refusal::NobodyElectable | Refusal::ElectFailed(_)) => Reply::Failed,
        Outcome::Refused(_) => Reply::Refused,
        _ => Reply::Failed,
    }
}
