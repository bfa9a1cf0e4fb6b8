//! Hands the requests of Baton's brokers to the real [`BrokerRequests`]. Those of RocketMQ's brokers and of operators
//! have no headers here, and go to the real [`Leader`].

use super::leader::SimulatedProcess;
use super::{Controller, group, view_of};
use crate::broker::CLUSTER;
use crate::ctx::{SimContext, Timer};
use crate::mutants::Mutant;
use crate::net::ConnId;
use crate::packet::{Packet, Reply, Request, SetId};
use controller::leader::planned_change::Reason;
use controller::leader::{ElectError, Leader, LeaderEnvironment, Registration};
use controller::liveness::{Heartbeat, Input, RaftLease};
use controller::monitor::{AlterRequest, ElectionRequest};
use controller::raft::RaftError;
use controller::replicas::{ApplyBrokerId, CleanLiving, ElectMode, Outcome, Refusal, Replicas, UncleanElection};
use controller::{BrokerRequests, decode_heartbeat, liveness_settings, replicas_info};
use ha::replica::role::BrokerSetView;
use node::clock::wall_ms;
use proto::Epoch;
use proto::body::{BrokerReplicasInfo, SyncStateSet};
use proto::code::{request, response};
use proto::header::{
    AlterSyncStateSetRequest, BrokerHeartbeatResponse, GetMetadataInfoResponse, RegisterBrokerToControllerRequest,
};
use proto::release::with_format_version;
use proto::remoting::Frame;

/// A request whose task has not begun.
pub enum Asked {
    Decoded { call: u64, set: SetId, request: Request },
    Remoting(Frame),
}

impl Controller {
    /// Takes a request of one of RocketMQ's brokers.
    pub(super) fn on_call(&mut self, ctx: &mut SimContext, conn: ConnId, call: u64, set: SetId, request: Request) {
        match request {
            Request::Metadata => {
                ctx.send(conn, self.node, Packet::Reply { id: call, reply: Reply::Metadata { leader: self.leader() } });
            }
            Request::Heartbeat(it) => {
                self.on_heartbeat(ctx, Heartbeat { connection: conn, raft_lease: self.raft_lease(ctx), ..*it });
            }
            request => self.handle_soon(ctx, conn, Asked::Decoded { call, set, request }),
        }
    }

    /// Takes a request of one of Baton's brokers.
    pub(super) fn on_remoting(&mut self, ctx: &mut SimContext, conn: ConnId, command: Frame) {
        let (Some(it), success) = (&self.process, Frame::response(response::SUCCESS)) else { return };
        let answer = match command.code {
            request::CONTROLLER_GET_METADATA_INFO => success.with_header(&GetMetadataInfoResponse {
                controller_leader_address: self.leader().map(group::address),
                is_leader: self.leads(),
                ..Default::default()
            }),
            request::BROKER_HEARTBEAT => {
                let version = it.raft.applied().version();
                let heartbeat = decode_heartbeat(&command, conn, &it.config, self.raft_lease(ctx));
                let Some(answer) = self.on_heartbeat(ctx, heartbeat.expect("a broker's heartbeat")) else { return };
                with_format_version(success.with_header(&answer), version)
            }
            _ => return self.handle_soon(ctx, conn, Asked::Remoting(command)),
        };
        ctx.send(conn, self.node, Packet::Remoting(Box::new(answer.answering(command.opaque))));
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.index_of(self.process.as_ref()?.raft.leadership().leader?)
    }

    fn raft_lease(&self, ctx: &SimContext) -> RaftLease {
        let held = self.process.as_ref().is_some_and(|it| it.raft.lease_holds());
        let held = held || (ctx.is(Mutant::GrantsLeasesWithoutRaftLease) && self.leads());
        if held { RaftLease::Held } else { RaftLease::NotHeld }
    }

    fn on_heartbeat(&mut self, ctx: &mut SimContext, mut heartbeat: Heartbeat) -> Option<BrokerHeartbeatResponse> {
        let set = SetId::named(&heartbeat.broker_set)?;
        self.note_heartbeat(ctx, heartbeat.connection, set, &heartbeat);
        match ctx.mutant {
            Some(Mutant::BeginsLostSetsAnew) => heartbeat.epoch = heartbeat.epoch.min(Epoch(0)),
            Some(Mutant::RemembersEveryLeaver) => heartbeat.min_in_sync = Some(i32::MAX),
            Some(Mutant::ExpiresBeforeTheLease | Mutant::GivesUpTooSoon) => heartbeat.timeout /= 2,
            _ => {}
        }
        let mut answer = self.step(ctx, Input::Heartbeat(heartbeat))?;
        if let Some(lease) = &mut answer.lease_mills {
            self.note_lease(ctx, set, *lease);
            if *lease > 0 && ctx.is(Mutant::SuspectsWithinTheLease) {
                *lease = ctx.profile.timeout_ms as i64 * 9 / 10;
            }
            *lease *= if ctx.is(Mutant::ExpiresBeforeTheLease) { 2 } else { 1 };
        }
        Some(answer)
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
    fn note_lease(&self, ctx: &mut SimContext, set: SetId, lease: i64) {
        ctx.truth(set).answers_as_leader(self.index);
        let switching = self.process.as_ref().is_some_and(|it| it.tasks.is_switching(set));
        if switching && lease > 0 {
            let why = format!("C{} grants a lease of {lease} ms while it moves mastership", self.index + 1);
            ctx.truth(set).fail("S10", why);
        }
    }

    /// Each request has a task of its own, so requests overtake each other.
    fn handle_soon(&mut self, ctx: &mut SimContext, conn: ConnId, asked: Asked) {
        let Some(it) = &mut self.process else { return };
        let number = it.next;
        it.next += 1;
        it.asked.insert(number, (conn, asked));
        let lag = ctx.rng.between(10, ctx.profile.task_us);
        ctx.timer(self.node, lag, Timer::Handle(number));
    }

    /// Begins the task of a broker's request.
    pub(super) fn handle(&mut self, ctx: &mut SimContext, number: u64) {
        let Some(it) = &mut self.process else { return };
        let Some((conn, mut asked)) = it.asked.remove(&number) else { return };
        if let (Asked::Remoting(command), true) = (&mut asked, ctx.is(Mutant::AltersWithoutCompare)) {
            skip_comparison(command, it.raft.applied());
        }
        let (env, node, config) = (it.tasks.environment(), self.node, it.config.clone());
        env.clone().spawn(async move {
            let leader = Leader::new(env.clone());
            let answer = match asked {
                Asked::Remoting(command) if command.code == request::CONTROLLER_GET_SYNC_STATE_DATA => {
                    let answer = describe_set(&leader, &command).await;
                    let answer = answer.unwrap_or(Frame::response(response::CONTROLLER_NOT_LEADER));
                    Packet::Remoting(Box::new(answer.answering(command.opaque)))
                }
                Asked::Remoting(command) => {
                    let answer = BrokerRequests { leader: &leader, config: &config }.answer(&command).await;
                    Packet::Remoting(Box::new(answer.answering(command.opaque)))
                }
                Asked::Decoded { call, set, request } => {
                    let reply = serve(leader, set, request, liveness_settings(&config).unclean).await;
                    Packet::Reply { id: call, reply: reply.unwrap_or(Reply::Failed) }
                }
            };
            env.send(move |ctx| {
                // The process may die between the decision and this answer.
                if !ctx.burns() {
                    ctx.send(conn, node, answer);
                }
            });
        });
    }

    /// Begins the task of an operator's order. The operator reads the outcome from the state of the controllers.
    pub(super) fn on_order(&mut self, ctx: &mut SimContext, set: SetId, request: Request) {
        let Some(it) = self.process.as_ref().filter(|_| self.leads()) else { return };
        ctx.say(self.node, format_args!("is told for set {}: {request:?}", set.name()));
        let (env, node, unclean) = (it.tasks.environment(), self.node, liveness_settings(&it.config).unclean);
        env.clone().spawn(async move {
            let reply = serve(Leader::new(env.clone()), set, request, unclean).await;
            env.send(move |ctx| ctx.say(node, format_args!("answers the operator of set {}: {reply:?}", set.name())));
        });
    }
}

/// Tells a broker whom to ask for a damaged message. The members count as alive.
async fn describe_set(leader: &Leader<SimulatedProcess>, command: &Frame) -> Option<Frame> {
    let [name]: [String; 1] = proto::json::from_slice(&command.body).ok()?;
    let set = leader.set(name.clone()).await.ok()??;
    let body =
        BrokerReplicasInfo { replicas_info_table: [(name, replicas_info(&set, &set.sync_state_set, |_| None))].into() };
    Some(Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&body)))
}

/// For a planted bug: lets a proposal name the epochs that the controllers have.
fn skip_comparison(command: &mut Frame, state: &Replicas) -> Option<()> {
    let known = state.get(&command.header::<AlterSyncStateSetRequest>().ok()?.broker_name)?;
    let proposed: SyncStateSet = proto::json::from_slice(&command.body).ok()?;
    let proposed = SyncStateSet { sync_state_set_epoch: known.sync_state_set_epoch, ..proposed };
    command.body = proto::json::to_vec(&proposed).into();
    command.ext.insert("masterEpoch", known.master_epoch.to_string());
    Some(())
}

async fn serve(
    leader: Leader<SimulatedProcess>,
    set: SetId,
    request: Request,
    unclean: UncleanElection,
) -> Result<Reply, RaftError> {
    let (broker_set, at_ms) = (set.name().to_owned(), wall_ms());
    let elect = async |id, mode| match leader
        .elect(ElectionRequest { broker_set: set.name().to_owned(), id, mode, promised: Epoch(0), unclean })
        .await
    {
        Ok(outcome) => Ok(reply_to(outcome)),
        Err(ElectError::NotYet(_)) => Ok(Reply::Failed),
        Err(ElectError::Raft(error)) => Err(error),
    };
    match request {
        Request::NextId => leader.next_broker_id(broker_set, None).await.map(Reply::Id),
        Request::Poll => {
            let summary = leader.summary(broker_set).await?;
            Ok(summary.map_or(Reply::Unregistered, |it| Reply::View(Box::new(view_of(&it)))))
        }
        Request::ApplyId { id, check_code } => {
            let change = ApplyBrokerId {
                cluster: CLUSTER.to_owned(),
                broker_set,
                id,
                check_code,
                max_sets: None,
                promised: None,
                at_ms,
            };
            leader.apply_broker_id(change).await.map(reply_to)
        }
        Request::Register { id, address } => {
            let request = RegisterBrokerToControllerRequest {
                broker_name: broker_set,
                broker_id: id,
                broker_address: address,
                ..Default::default()
            };
            Ok(match leader.register(request).await? {
                Registration { outcome: Outcome::Registered(it), names_master: false } => {
                    Reply::View(Box::new(BrokerSetView { epoch: Epoch(0), master: None, ..view_of(&it) }))
                }
                Registration { outcome, .. } => reply_to(outcome),
            })
        }
        Request::Alter { master, epoch: master_epoch, set: sync_state_set, set_epoch: sync_state_set_epoch } => {
            let asked =
                AlterRequest { broker_set, master, master_epoch, sync_state_set, sync_state_set_epoch, spare: None };
            leader.alter(asked).await.map(reply_to)
        }
        Request::Elect { id } => elect(Some(id), ElectMode::Best).await,
        Request::ElectBest => elect(None, ElectMode::Best).await,
        Request::Designate { id } => elect(Some(id), ElectMode::Designated).await,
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
