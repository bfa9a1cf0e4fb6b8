//! The broker's connections to the controllers, as in `broker/ha/src/controllers.rs`, and its heartbeats.

use super::Broker;
use crate::ctx::{Point, SimContext, Timer};
use crate::disk::Identity;
use crate::mutants::Mutant;
use crate::net::{ConnId, Port};
use crate::packet::{Packet, Reply, Request};
use controller::liveness::{Heartbeat, LastRole, Profile, RaftLease};
use ha::replica::ReplicaEvent;
use ha::replica::role::{BrokerSetView, ControllerAnswer, ControllerRequest};
use ha::replica::sync_state_set::ProposalOutcome;
use proto::header::BrokerHeartbeatResponse;
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};

const CALL_US: u64 = 3_000_000;
const ALTER_US: u64 = 1_500_000;
const FIND_US: u64 = 500_000;
const IDENTIFY_AGAIN_US: u64 = 100_000;

/// What a request is for. It decides what happens to the answer.
#[derive(Clone, Debug)]
enum Purpose {
    NextId,
    ApplyId,
    Register(ControllerRequest),
    /// The heartbeat before `Elect`. It tells the controller leader that this replica is alive.
    BeforeElect,
    Elect,
    Poll,
    Alter {
        epoch: Epoch,
    },
    Beat {
        sent: Millis,
    },
    Find {
        search: u64,
    },
}

/// A request for the controller leader, whichever controller that is.
#[derive(Clone, Debug)]
struct LeaderRequest {
    purpose: Purpose,
    request: Request,
    timeout_us: u64,
    /// Whether the request has been sent once already.
    again: bool,
}

struct Call {
    controller: usize,
    leader_request: LeaderRequest,
    /// Whether the network has the request. Then it may arrive whatever happens to the connection.
    sent: bool,
}

struct Search {
    id: u64,
    waits: usize,
    hint: Option<usize>,
    leader_requests: Vec<LeaderRequest>,
}

#[derive(Clone, Copy, Default)]
struct Connection {
    conn: Option<ConnId>,
    connected: bool,
}

pub struct Controllers {
    leader: Option<usize>,
    connections: Vec<Connection>,
    calls: BTreeMap<u64, Call>,
    next: u64,
    search: Option<Search>,
}

impl Controllers {
    pub fn new(count: usize) -> Controllers {
        let connections = vec![Connection::default(); count];
        Controllers { leader: None, connections, calls: BTreeMap::new(), next: 1, search: None }
    }
}

impl Broker {
    // ---- what is asked

    pub(super) fn identify(&mut self, ctx: &mut SimContext) {
        match self.disk.identity.clone() {
            Identity::Known(id) => {
                if let Some(it) = &mut self.process {
                    it.me = id;
                }
                self.event(ctx, ReplicaEvent::Identified(id));
            }
            Identity::Unknown => self.leader_request(ctx, Purpose::NextId, Request::NextId, CALL_US),
            Identity::Applying(id, check_code) => {
                let promised = Some(self.told_promise(ctx)).filter(|it| *it == 0 && self.disk.epochs.last().is_none());
                self.leader_request(ctx, Purpose::ApplyId, Request::ApplyId { id, check_code, promised }, CALL_US)
            }
        }
    }

    pub(super) fn ask(&mut self, ctx: &mut SimContext, ask: ControllerRequest) {
        let Some(it) = &self.process else { return };
        let (id, boot_id) = (it.me, it.boot_id.clone());
        match ask {
            ControllerRequest::Register | ControllerRequest::Withdraw(_) => {
                let unclean = it.lost && !ctx.is(Mutant::HidesHostRestart);
                let address = ctx.names[self.node.0].clone();
                let withdrawn = ask.withdrawn().filter(|_| !ctx.is(Mutant::HidesThatItCannotLead));
                let promised = self.told_promise(ctx);
                let last_role = it.last_role.clone();
                let last_role = last_role
                    .map(|it| LastRole { epoch: it.epoch, sync_state_set: it.sync_state_set.unwrap_or_default() });
                let request =
                    Request::Register { id, address, boot_id: Some(boot_id), unclean, promised, withdrawn, last_role };
                self.leader_request(ctx, Purpose::Register(ask), request, CALL_US);
            }
            ControllerRequest::Elect => {
                let heartbeat = self.heartbeat(ctx);
                self.leader_request(ctx, Purpose::BeforeElect, Request::Heartbeat(Box::new(heartbeat)), CALL_US);
            }
            ControllerRequest::Poll => {
                self.leader_request(ctx, Purpose::Poll, Request::Poll { boot_id: Some(boot_id) }, CALL_US)
            }
        }
    }

    /// Returns the promise that this replica names in its requests.
    fn told_promise(&self, ctx: &SimContext) -> Epoch {
        let process = self.process.as_ref().filter(|_| !ctx.is(Mutant::BeginsLostSetsAnew));
        process.map_or(0, |it| it.published.heartbeats.promised())
    }

    pub(super) fn alter(
        &mut self,
        ctx: &mut SimContext,
        epoch: Epoch,
        set: BTreeSet<BrokerId>,
        set_epoch: i32,
        fence: bool,
    ) {
        let Some(it) = &self.process else { return };
        let request = Request::Alter { master: it.me, epoch, set, set_epoch, fence };
        let leader_request =
            LeaderRequest { purpose: Purpose::Alter { epoch }, request, timeout_us: ALTER_US, again: true };
        self.ask_leader(ctx, leader_request);
    }

    pub(super) fn beat(&mut self, ctx: &mut SimContext) {
        let now = self.now(ctx);
        if !self.process.as_ref().is_some_and(|it| it.published.heartbeats.are_due(now)) {
            return;
        }
        if self.leads().is_some() {
            ctx.reaches(Point::Heartbeat, self.node);
        }
        let heartbeat = self.heartbeat(ctx);
        for controller in 0..ctx.profile.controllers {
            let (purpose, request) = (Purpose::Beat { sent: now }, Request::Heartbeat(Box::new(heartbeat.clone())));
            let timeout_us = ctx.profile.timeout_ms * 1_000;
            self.call(ctx, controller, LeaderRequest { purpose, request, timeout_us, again: true });
        }
    }

    fn heartbeat(&self, ctx: &SimContext) -> Heartbeat {
        let it = self.process.as_ref();
        let disk_probe_age = match it.is_some_and(|it| it.published.heartbeats.cannot_lead()) {
            _ if ctx.is(Mutant::HidesThatItCannotLead) => 0,
            true => Millis::MAX,
            false => self.disk.probe_age(),
        };
        Heartbeat {
            broker_set: self.set.name().to_owned(),
            id: it.map_or(0, |it| it.me),
            connection: 0,
            address: ctx.names[self.node.0].clone(),
            timeout: ctx.profile.timeout_ms,
            epoch: self.disk.epochs.last_epoch(),
            promised: it.map(|it| it.published.heartbeats.promised()),
            max_offset: self.disk.end(),
            confirm_offset: self.disk.confirm,
            priority: 0,
            boot_id: it.map(|it| it.boot_id.clone()),
            min_in_sync: Some(ctx.profile.min_in_sync as i32),
            disk_probe_age: Some(disk_probe_age),
            has_damage: false,
            zone: None,
            is_learner: false,
            profile: if ctx.profile.copies == 0 { Profile::Strict } else { Profile::Relaxed },
            raft_lease: RaftLease::NotHeld,
        }
    }

    // ---- finding the leader

    fn leader_request(&mut self, ctx: &mut SimContext, purpose: Purpose, request: Request, timeout_us: u64) {
        self.ask_leader(ctx, LeaderRequest { purpose, request, timeout_us, again: false });
    }

    fn ask_leader(&mut self, ctx: &mut SimContext, leader_request: LeaderRequest) {
        let Some(it) = &mut self.process else { return };
        if let Some(leader) = it.controllers.leader {
            return self.call(ctx, leader, leader_request);
        }
        if let Some(search) = &mut it.controllers.search {
            return search.leader_requests.push(leader_request);
        }
        let id = it.controllers.next;
        it.controllers.next += 1;
        let count = ctx.profile.controllers;
        it.controllers.search = Some(Search { id, waits: count, hint: None, leader_requests: vec![leader_request] });
        for controller in 0..count {
            let (purpose, request) = (Purpose::Find { search: id }, Request::Metadata);
            self.call(ctx, controller, LeaderRequest { purpose, request, timeout_us: FIND_US, again: true });
        }
        ctx.timer(self.node, FIND_US + 1_000, Timer::Search(id));
    }

    fn found(&mut self, ctx: &mut SimContext, search: u64, answer: Option<(bool, Option<usize>)>, from: usize) {
        let Some(it) = &mut self.process else { return };
        let Some(running) = it.controllers.search.as_mut().filter(|it| it.id == search) else { return };
        running.waits -= 1;
        let (leading, leader) = answer.unwrap_or_default();
        running.hint = leader.or(running.hint);
        if leading {
            self.end_search(ctx, Some(from));
        } else if running.waits == 0 {
            let hint = running.hint;
            self.end_search(ctx, hint);
        }
    }

    pub(super) fn search_timed_out(&mut self, ctx: &mut SimContext, id: u64) {
        let search = self.process.as_ref().and_then(|it| it.controllers.search.as_ref());
        if let Some(hint) = search.filter(|it| it.id == id).map(|it| it.hint) {
            self.end_search(ctx, hint);
        }
    }

    fn end_search(&mut self, ctx: &mut SimContext, leader: Option<usize>) {
        let Some(search) = self.process.as_mut().and_then(|it| it.controllers.search.take()) else { return };
        for leader_request in search.leader_requests {
            match leader {
                Some(leader) => {
                    if let Some(it) = &mut self.process {
                        it.controllers.leader = Some(leader);
                    }
                    self.call(ctx, leader, leader_request);
                }
                None => self.failed(ctx, leader_request, false),
            }
        }
    }

    // ---- calls

    fn call(&mut self, ctx: &mut SimContext, controller: usize, leader_request: LeaderRequest) {
        let node = self.node;
        let Some(it) = &mut self.process else { return };
        let id = it.controllers.next;
        it.controllers.next += 1;
        let connection = &mut it.controllers.connections[controller];
        let to = ctx.controller(controller);
        let conn = *connection.conn.get_or_insert_with(|| ctx.connect(node, to, Port::Main));
        let sent = connection.connected;
        ctx.timer(node, leader_request.timeout_us, Timer::Call(id));
        if sent {
            ctx.send(conn, node, Packet::Call { id, set: self.set, request: leader_request.request.clone() });
        }
        it.controllers.calls.insert(id, Call { controller, leader_request, sent });
    }

    pub(super) fn on_connected(&mut self, ctx: &mut SimContext, conn: ConnId) {
        if self.master_link_opened(ctx, conn) || self.service_link_opened(conn) {
            return;
        }
        let Some(it) = &mut self.process else { return };
        let Some(controller) = it.controllers.connections.iter().position(|it| it.conn == Some(conn)) else { return };
        it.controllers.connections[controller].connected = true;
        for (id, call) in it.controllers.calls.iter_mut().filter(|it| it.1.controller == controller && !it.1.sent) {
            call.sent = true;
            ctx.send(
                conn,
                self.node,
                Packet::Call { id: *id, set: self.set, request: call.leader_request.request.clone() },
            );
        }
    }

    pub(super) fn on_closed(&mut self, ctx: &mut SimContext, conn: ConnId, failed: bool) {
        if self.master_link_closed(ctx, conn) || self.link_down(ctx, conn) {
            return;
        }
        self.service_link_closed(conn);
        let Some(it) = &mut self.process else { return };
        let Some(controller) = it.controllers.connections.iter().position(|it| it.conn == Some(conn)) else { return };
        it.controllers.connections[controller] = Connection::default();
        let lost: Vec<u64> =
            it.controllers.calls.iter().filter(|it| it.1.controller == controller).map(|it| *it.0).collect();
        for id in lost {
            if let Some(call) = self.process.as_mut().and_then(|it| it.controllers.calls.remove(&id)) {
                self.unanswered(ctx, call, failed);
            }
        }
    }

    pub(super) fn call_timed_out(&mut self, ctx: &mut SimContext, id: u64) {
        let node = self.node;
        let Some(it) = &mut self.process else { return };
        let Some(call) = it.controllers.calls.remove(&id) else { return };
        let connection = &mut it.controllers.connections[call.controller];
        if !connection.connected && !call.sent {
            // The connection does not open in time, so the next request opens a new one.
            if let Some(conn) = std::mem::take(connection).conn {
                ctx.close(conn, node);
            }
        }
        self.unanswered(ctx, call, false);
    }

    fn unanswered(&mut self, ctx: &mut SimContext, call: Call, refused: bool) {
        if let Purpose::Find { search } = call.leader_request.purpose {
            return self.found(ctx, search, None, call.controller);
        }
        self.forget(call.controller);
        let reached = call.sent && !refused;
        self.try_again(ctx, call.leader_request, reached);
    }

    fn forget(&mut self, controller: usize) {
        if let Some(it) = &mut self.process {
            it.controllers.leader.take_if(|it| *it == controller);
        }
    }

    fn try_again(&mut self, ctx: &mut SimContext, leader_request: LeaderRequest, reached: bool) {
        match leader_request.again {
            false => self.ask_leader(ctx, LeaderRequest { again: true, ..leader_request }),
            true => self.failed(ctx, leader_request, reached),
        }
    }

    /// Handles a request without an answer. `reached`: the controllers may have carried it out.
    fn failed(&mut self, ctx: &mut SimContext, leader_request: LeaderRequest, reached: bool) {
        let answered = |ask| ReplicaEvent::Answered(ask, ControllerAnswer::Failed);
        match leader_request.purpose {
            Purpose::NextId | Purpose::ApplyId => ctx.timer(self.node, IDENTIFY_AGAIN_US, Timer::Identify),
            Purpose::Register(ask) => self.event(ctx, answered(ask)),
            Purpose::BeforeElect | Purpose::Elect => self.event(ctx, answered(ControllerRequest::Elect)),
            Purpose::Poll => self.event(ctx, answered(ControllerRequest::Poll)),
            Purpose::Alter { epoch } => {
                let outcome = if reached { ProposalOutcome::Unknown } else { ProposalOutcome::Refused };
                self.proposed(ctx, epoch, outcome);
            }
            Purpose::Beat { .. } | Purpose::Find { .. } => {}
        }
    }

    pub(super) fn on_data(&mut self, ctx: &mut SimContext, conn: ConnId, packet: Packet) {
        match packet {
            Packet::Reply { id, reply } => {
                if let Some(call) = self.process.as_mut().and_then(|it| it.controllers.calls.remove(&id)) {
                    self.on_reply(ctx, call, reply);
                }
            }
            Packet::Remoting(it) => self.on_remoting(ctx, conn, *it),
            Packet::SlaveHandshake(it) => self.on_slave_handshake(ctx, conn, *it),
            Packet::Ack(offset) => self.on_ack(ctx, conn, offset),
            other => self.on_master_packet(ctx, conn, other),
        }
    }

    fn on_reply(&mut self, ctx: &mut SimContext, call: Call, reply: Reply) {
        let from = call.controller;
        match (call.leader_request.purpose.clone(), reply) {
            (Purpose::Find { search }, Reply::Metadata { leading, leader }) => {
                self.found(ctx, search, Some((leading, leader)), from);
            }
            (Purpose::Beat { sent }, reply) => self.on_heartbeat(ctx, from, sent, &reply),
            (Purpose::Alter { epoch }, reply) => {
                let outcome = match reply {
                    Reply::Altered { set, epoch } => ProposalOutcome::Accepted { set, set_epoch: epoch },
                    Reply::Refused => ProposalOutcome::Refused,
                    _ => ProposalOutcome::Unknown,
                };
                self.proposed(ctx, epoch, outcome);
            }
            (_, Reply::NotLeader) => {
                self.forget(from);
                self.try_again(ctx, call.leader_request, false);
            }
            (Purpose::NextId, Reply::Id(id)) => {
                let check_code = format!("{};{}", ctx.names[self.node.0], ctx.wall(self.node));
                self.disk.identity = Identity::Applying(id, check_code);
                self.identify(ctx);
            }
            (Purpose::ApplyId, Reply::Done) => {
                if let Identity::Applying(id, _) = self.disk.identity {
                    self.disk.identity = Identity::Known(id);
                    ctx.say(self.node, format_args!("is replica {id}"));
                }
                self.identify(ctx);
            }
            // The broker has asked for its own id again.
            (Purpose::ApplyId, Reply::Refused) if matches!(self.disk.identity, Identity::Known(_)) => {}
            (Purpose::ApplyId, Reply::Refused) => {
                self.disk.identity = Identity::Unknown;
                ctx.timer(self.node, IDENTIFY_AGAIN_US, Timer::Identify);
            }
            (Purpose::Register(ask), reply) => {
                if let (Reply::Unregistered, Identity::Known(id)) = (&reply, &self.disk.identity) {
                    // The controllers have forgotten this replica.
                    let check_code = format!("{};{}", ctx.names[self.node.0], ctx.wall(self.node));
                    let request = Request::ApplyId { id: *id, check_code, promised: Some(self.told_promise(ctx)) };
                    self.leader_request(ctx, Purpose::ApplyId, request, CALL_US);
                }
                self.on_registered(ctx, ask, reply);
            }
            (Purpose::BeforeElect, _) => {
                let id = self.process.as_ref().map_or(0, |it| it.me);
                self.ask_leader(
                    ctx,
                    LeaderRequest {
                        purpose: Purpose::Elect,
                        request: Request::Elect {
                            id,
                            promised: self.told_promise(ctx),
                            boot_id: self.boot_id().map(str::to_owned),
                        },
                        timeout_us: CALL_US,
                        again: false,
                    },
                );
            }
            (Purpose::Elect, reply) => self.answered(ctx, ControllerRequest::Elect, reply),
            (Purpose::Poll, reply) => self.answered(ctx, ControllerRequest::Poll, reply),
            (Purpose::NextId | Purpose::ApplyId | Purpose::Find { .. }, _) => {
                self.failed(ctx, call.leader_request, true);
            }
        }
    }

    fn on_registered(&mut self, ctx: &mut SimContext, ask: ControllerRequest, reply: Reply) {
        let registered = matches!(reply, Reply::View(_));
        if registered {
            // If this fails, the next process reports the losses again.
            let _ = self.disk.losses_reported();
        }
        let resumes = ctx.is(Mutant::ResumesMastership) && registered;
        self.answered(ctx, if resumes { ControllerRequest::Poll } else { ask }, reply);
    }

    fn answered(&mut self, ctx: &mut SimContext, ask: ControllerRequest, reply: Reply) {
        let is_refused = ask.registers() && matches!(reply, Reply::Refused);
        let answer = match answer(reply) {
            _ if is_refused => ControllerAnswer::Refused,
            ControllerAnswer::View(view) => ControllerAnswer::View(self.believed(ctx, view)),
            other => other,
        };
        self.event(ctx, ReplicaEvent::Answered(ask, answer));
    }

    /// Returns what this replica believes of its set. It differs from `view` only with a planted bug.
    pub(super) fn believed(&self, ctx: &SimContext, mut view: BrokerSetView) -> BrokerSetView {
        let me = self.process.as_ref().map(|it| it.me);
        let promised = self.process.as_ref().and_then(|it| it.replica.as_ref()).map_or(0, |it| it.promise().epoch);
        let elected = view.epoch > promised && view.master.as_ref().map(|it| it.id) == me;
        if let Some(me) = me.filter(|_| elected && ctx.is(Mutant::StartsWithItselfAlone)) {
            view.sync_state_set = [me].into();
        }
        view
    }

    fn on_heartbeat(&mut self, ctx: &mut SimContext, controller: usize, sent: Millis, reply: &Reply) {
        let Reply::Heartbeat { lease, registered, epoch, set_epoch } = *reply else { return };
        let now = self.now(ctx);
        let Some(it) = &mut self.process else { return };
        let sent = if ctx.is(Mutant::CountsLeaseFromItsAnswer) { now } else { sent };
        if let Some(lease) = lease {
            it.controllers.leader = Some(controller);
            let until = sent + lease;
            // No clock tells how long ago a heartbeat was sent before the machine stood still.
            if until > now && it.paused_at.is_none_or(|paused| sent > paused) {
                let ends = ctx.now + ctx.true_us(self.node, until - now);
                ctx.truth(self.set).trusts_lease(self.index, it.me, controller, ends);
            }
        }
        let answer = BrokerHeartbeatResponse {
            lease_mills: lease.map(|it| it as i64),
            registered: Some(registered),
            master_epoch: epoch,
            sync_state_set_epoch: set_epoch,
        };
        self.event(ctx, ReplicaEvent::Heartbeat { sent, answer });
    }
}

fn answer(reply: Reply) -> ControllerAnswer {
    match reply {
        Reply::View(view) => ControllerAnswer::View(*view),
        Reply::Unregistered => ControllerAnswer::Unregistered,
        _ => ControllerAnswer::Failed,
    }
}
