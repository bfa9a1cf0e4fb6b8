//! A simulated controller: the real Raft driver, replicated state and monitor. `environment` and `leader` connect
//! the monitor and the steps of requests to the simulated network. `group` handles membership. `requests` translates
//! what brokers and operators ask.

mod environment;
pub mod group;
mod leader;
mod leader_probe;
mod requests;
mod witnesses;

use crate::ctx::{NodeId, SimContext, Timer};
use crate::disk::{DISK_STALL_MS, RaftDisk};
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming};
use crate::packet::{Packet, Reply, Request, SetId};
use ::raft::eraftpb::Message;
use controller::liveness::{IndirectHeartbeat, Input, Liveness, Probed};
use controller::monitor::Monitor;
use controller::raft::{Members, Options, RaftEvent, Stepped};
use controller::replicas::SetSummary;
use controller::{Config, liveness_settings};
use environment::SimulatedEnvironment;
use group::Directory;
use ha::MasterAddress;
use ha::replica::role::BrokerSetView;
use leader::Tasks;
use proto::header::BrokerHeartbeatResponse;
use proto::{BrokerId, Millis, Offset};
use requests::Asked;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use tokio::sync::{mpsc, oneshot};

const EVENTS: usize = 16_384;
const PROBE_US: u64 = 300_000;
const INDIRECT_CHECK_US: u64 = 150_000;

pub struct Controller {
    pub index: usize,
    pub node: NodeId,
    pub directory: Option<Directory>,
    pub process: Option<Process>,
    /// `controllerJoin`: with an empty disk the controller asks the others for its Raft id.
    pub joins: bool,
    /// Whether the controller is no member of the group in the eyes of its operators.
    pub is_out: bool,
    /// Whether the process may end by itself, because its disk was exchanged or it was removed from the group.
    pub is_expendable: bool,
    /// Whether the process has ended by itself.
    pub ended: bool,
}

pub struct Process {
    pub raft: Stepped<RaftDisk>,
    config: Arc<Config>,
    /// Raft ids and directories of the controllers that have introduced themselves to this process.
    greeted: BTreeSet<(u64, u64)>,
    outbox: Receiver<Message>,
    events: mpsc::Receiver<RaftEvent>,
    /// `None` while the monitor is taking a step.
    monitor: Option<Monitor>,
    tasks: Tasks,
    /// Requests that have arrived and whose tasks have not begun.
    asked: BTreeMap<u64, (ConnId, Asked)>,
    probes: BTreeMap<ConnId, Probe>,
    inquiries: BTreeMap<u64, Inquiry>,
    hearings: BTreeMap<u64, witnesses::Hearing>,
    /// The connection to the leader, and its term.
    to_leader: Option<(ConnId, u64)>,
    /// The requests to masters to hold their writes that have no answer.
    holds: BTreeMap<u64, oneshot::Sender<Result<Offset, String>>>,
    next: u64,
    /// When the next tick is scheduled, in microseconds. 0: none is.
    wakes_at: u64,
}

struct Probe {
    broker_set: String,
    attempt: Option<u64>,
    id: BrokerId,
    /// The address of a live replica, if the probe tests whether it can be reached.
    reaches: Option<String>,
    number: u64,
}

/// A question to the other controllers: do they hear a silent master?
struct Inquiry {
    set: SetId,
    id: BrokerId,
    waits: usize,
    heard: Vec<IndirectHeartbeat>,
}

impl Controller {
    /// The first `founders` controllers form the group. The others wait until an operator adds them.
    pub fn new(index: usize, node: NodeId, founders: usize) -> Controller {
        let joins = index >= founders;
        let (is_out, is_expendable, ended) = (joins, false, false);
        Controller { index, node, directory: None, process: None, joins, is_out, is_expendable, ended }
    }

    pub fn start(&mut self, ctx: &mut SimContext) {
        match self.directory {
            Some(_) => self.start_process(ctx),
            None if self.joins => self.ask_to_join(ctx),
            None => {
                self.make_directory(ctx, self.index as u64 + 1);
                self.start_process(ctx);
            }
        }
    }

    fn start_process(&mut self, ctx: &mut SimContext) {
        ctx.set_clocks(self.node);
        let Some(directory) = &self.directory else { return };
        let founders = (0..ctx.profile.founders).map(|it| (group::name(it), group::address(it)));
        let options = Options {
            id: directory.raft_id,
            election_timeout: ctx.profile.election_ms,
            snapshot_entries: ctx.profile.snapshot_entries,
            snapshot_bytes: 1 << 20,
            founders: Members::founders(founders),
            address: String::new(),
        };
        let (send, outbox) = channel();
        let (told, events) = mpsc::channel(EVENTS);
        let deliver = Box::new(move |it: Message| send.send(it).is_ok());
        let seed = ctx.rng.next();
        let raft = Stepped::new(options, directory.disk.clone(), deliver, told, seed);
        let raft = match raft {
            Ok(it) => it,
            Err(e) => return ctx.fail("Raft", format!("controller {} does not start: {e:#}", self.index + 1)),
        };
        self.process = Some(Process {
            raft,
            config: Arc::new(config(ctx)),
            greeted: BTreeSet::new(),
            outbox,
            events,
            monitor: Some(Monitor::new(liveness_settings(&config(ctx)))),
            tasks: Tasks::default(),
            asked: BTreeMap::new(),
            probes: BTreeMap::new(),
            inquiries: BTreeMap::new(),
            hearings: BTreeMap::new(),
            to_leader: None,
            holds: BTreeMap::new(),
            next: 1,
            wakes_at: 0,
        });
        ctx.say(self.node, format_args!("starts"));
        self.greet(ctx);
        self.run_until_idle(ctx);
    }

    pub fn lose_memory(&self) {
        if let Some(it) = &self.directory {
            it.disk.lose_memory();
        }
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: Incoming) {
        ctx.set_clocks(self.node);
        let is_to_leader = self.process.as_ref().and_then(|it| it.to_leader).is_some_and(|it| it.0 == conn);
        match incoming {
            _ if is_to_leader => self.on_leader_connection(ctx, &incoming),
            _ if self.on_witness(ctx, conn, &incoming) => {}
            // A witness has answered too late.
            Incoming::Data(Packet::Remoting(it)) if it.is_response() => {}
            Incoming::Data(Packet::Call { id, set, request }) => self.on_call(ctx, conn, id, set, request),
            Incoming::Data(Packet::Remoting(it)) => self.on_remoting(ctx, conn, *it),
            Incoming::Connected => self.probed(ctx, conn, Probed::Alive),
            Incoming::Failed => self.probed(ctx, conn, Probed::Refused),
            Incoming::Closed => {
                self.probed(ctx, conn, Probed::Unknown);
                self.step(ctx, Input::Closed { connection: conn });
            }
            Incoming::Opened(_) | Incoming::Data(_) => {}
        }
        self.run_until_idle(ctx);
    }

    pub fn on_datagram(&mut self, ctx: &mut SimContext, from: NodeId, packet: Packet) {
        ctx.set_clocks(self.node);
        match packet {
            Packet::Raft { to, hello, message } => self.on_raft(ctx, from, to, &hello, message),
            Packet::Banned { directory, why } => self.banned(ctx, directory, why),
            Packet::Join { name, life } => self.on_join(ctx, from, &name, life),
            Packet::Joined { life, raft_id } if life == ctx.net.hosts[self.node.0].life => self.joined(ctx, raft_id),
            Packet::Call { id, set, request: Request::IndirectCheck { id: broker } } => {
                let now = ctx.local(self.node);
                let heard = self.liveness();
                let heard = heard.and_then(|it| Some((it.silent_for(now, set.name(), broker)?, it.masters_heard(now))));
                ctx.datagram(self.node, from, Packet::Reply { id, reply: Reply::IndirectCheck(heard) });
            }
            Packet::Call { set, request, .. } => self.on_order(ctx, set, request),
            Packet::Reply { id, reply: Reply::IndirectCheck(heard) } => self.indirectly_checked(ctx, from, id, heard),
            Packet::Reply { id, reply: Reply::Held(result) } => {
                let waiting = self.process.as_mut().and_then(|it| it.holds.remove(&id));
                drop(waiting.map(|it| it.send(result)));
            }
            _ => {}
        }
        self.run_until_idle(ctx);
    }

    pub fn on_timer(&mut self, ctx: &mut SimContext, timer: Timer) {
        ctx.set_clocks(self.node);
        match timer {
            Timer::Tick => {
                let Some(it) = &mut self.process else { return };
                if ctx.now < it.wakes_at {
                    return; // an earlier tick has replaced this one
                }
                it.wakes_at = 0;
                if !ctx.is(Mutant::ReactsToEventsOnly) {
                    self.step(ctx, Input::Tick);
                }
            }
            Timer::Handle(id) => self.handle(ctx, id),
            Timer::Connect(number) => self.probe_timed_out(ctx, number),
            Timer::Search(call) => self.end_inquiry(ctx, call),
            Timer::Hearing(call) => self.end_hearing(ctx, call),
            Timer::Greet => self.greet(ctx),
            Timer::Join => self.ask_to_join(ctx),
            Timer::Notify { set, id, attempt } => self.notify_again(ctx, set, id, attempt),
            _ => {}
        }
        self.run_until_idle(ctx);
    }

    /// Runs rounds of Raft and handles their results until nothing more happens.
    fn run_until_idle(&mut self, ctx: &mut SimContext) {
        let mut messages = Vec::new();
        loop {
            let Some(it) = &mut self.process else { return };
            let round = it.raft.round();
            let mut moved = false;
            while let Ok(message) = it.outbox.try_recv() {
                messages.push(message);
            }
            messages.drain(..).for_each(|it| self.send_raft(ctx, it));
            let Some(it) = &mut self.process else { return };
            let mut events = Vec::new();
            while let Ok(event) = it.events.try_recv() {
                events.push(event);
            }
            self.must(ctx, round);
            for event in events {
                moved = true;
                self.on_event(ctx, event);
            }
            moved |= self.run_tasks(ctx);
            if !moved {
                break;
            }
        }
        self.watch_leader(ctx);
        self.sleep(ctx);
    }

    fn must(&mut self, ctx: &mut SimContext, result: anyhow::Result<()>) {
        let Err(e) = result else { return };
        if self.ended {
            return; // reported already
        }
        if self.is_expendable {
            ctx.say(self.node, format_args!("ends: {e:#}"));
            self.ended = true;
        } else {
            ctx.fail("Raft", format!("controller {} ends: {e:#}", self.index + 1));
        }
    }

    fn sleep(&mut self, ctx: &mut SimContext) {
        let Some(it) = &mut self.process else { return };
        let due = it.monitor.as_ref().and_then(|it| it.liveness.next_due());
        let due = due.map_or(it.raft.next_tick(), |due| due.min(it.raft.next_tick()));
        // At that exact microsecond the clock may still show the millisecond before.
        let at = ctx.now + due.saturating_sub(ctx.local(self.node)) * 1_000 + 1_000;
        if it.wakes_at == 0 || at + 1_000 < it.wakes_at {
            it.wakes_at = at;
            ctx.timer(self.node, at - ctx.now, Timer::Tick);
        }
    }

    fn on_event(&mut self, ctx: &mut SimContext, event: RaftEvent) {
        match event {
            RaftEvent::View(view) => {
                if let Some(set) = SetId::named(&view.name) {
                    ctx.truth(set).committed(self.index, &view);
                }
                self.step(ctx, Input::View(view));
            }
            RaftEvent::Removed { broker_set } => drop(self.step(ctx, Input::Removed { broker_set })),
            RaftEvent::Leading => {
                ctx.say(self.node, format_args!("leads the controllers"));
                let now = ctx.now;
                let term = self.process.as_ref().map_or(0, |it| it.raft.leadership().term);
                ctx.truths.iter_mut().for_each(|it| it.controller_leads(self.index, term, now));
                if let Some(it) = self.process.as_mut().filter(|_| ctx.is(Mutant::NewLeaderForgets)) {
                    it.monitor = Some(Monitor::new(liveness_settings(&it.config)));
                }
                self.step(ctx, Input::Leading);
            }
            RaftEvent::Following => {
                ctx.say(self.node, format_args!("follows"));
                self.step(ctx, Input::Following);
            }
            RaftEvent::Stopped(_) => {}
        }
    }

    // ---- liveness

    /// Takes a step of the monitor. Returns an answer if the input was a heartbeat.
    fn step(&mut self, ctx: &mut SimContext, input: Input) -> Option<BrokerHeartbeatResponse> {
        let mut now = ctx.local(self.node);
        if ctx.is(Mutant::NewLeaderDoesNotWait) && input == Input::Leading {
            now = now.saturating_sub(ctx.profile.timeout_ms);
        }
        let mut monitor = self.process.as_mut()?.monitor.take()?;
        let mut outside = SimulatedEnvironment { it: self, ctx, known: Vec::new() };
        let answer = monitor.step(now, input, &mut outside);
        let known = outside.known;
        if let Some(it) = &mut self.process {
            it.monitor = Some(monitor);
        }
        for input in known {
            self.step(ctx, input);
        }
        answer
    }

    fn probed(&mut self, ctx: &mut SimContext, conn: ConnId, result: Probed) {
        let Some(probe) = self.process.as_mut().and_then(|it| it.probes.remove(&conn)) else { return };
        ctx.close(conn, self.node);
        let unreachable = result == Probed::Unknown && probe.attempt.is_some();
        let result = match unreachable && ctx.is(Mutant::TakesUnreachableForDead) {
            true => Probed::Refused,
            false => result,
        };
        let (broker_set, id) = (probe.broker_set, probe.id);
        if let Some(attempt) = probe.attempt {
            self.step(ctx, Input::Probed { broker_set, id, attempt, result });
        } else if let Some(address) = probe.reaches.filter(|_| result == Probed::Alive) {
            self.step(ctx, Input::Reached { broker_set, id, address });
        }
    }

    fn probe_timed_out(&mut self, ctx: &mut SimContext, number: u64) {
        let conn = self.process.as_ref().and_then(|it| it.probes.iter().find(|it| it.1.number == number));
        if let Some(conn) = conn.map(|it| *it.0) {
            self.probed(ctx, conn, Probed::Unknown);
        }
    }

    fn indirectly_checked(&mut self, ctx: &mut SimContext, from: NodeId, call: u64, heard: Option<(Millis, usize)>) {
        if let Some(it) = self.process.as_mut().and_then(|it| it.hearings.get_mut(&call)) {
            it.testimony.controllers.extend(heard.map(|it| it.0));
        }
        let Some(it) = self.process.as_mut().and_then(|it| it.inquiries.get_mut(&call)) else { return };
        it.waits = it.waits.saturating_sub(1);
        it.heard.extend(heard.map(|(ago, masters)| IndirectHeartbeat { ago, by: group::address(from.0), masters }));
        if it.waits == 0 {
            self.end_inquiry(ctx, call);
        }
    }

    fn end_inquiry(&mut self, ctx: &mut SimContext, call: u64) {
        let Some(it) = self.process.as_mut().and_then(|it| it.inquiries.remove(&call)) else { return };
        self.step(ctx, Input::IndirectlyChecked { broker_set: it.set.name().to_owned(), id: it.id, heard: it.heard });
    }

    fn notify_again(&mut self, ctx: &mut SimContext, set: SetId, id: BrokerId, attempt: usize) {
        if let Some(view) = self.liveness().and_then(|it| it.view(set.name())).cloned() {
            environment::notify(ctx, self.node, &view, id, attempt);
        }
    }

    fn liveness(&self) -> Option<&Liveness> {
        self.monitor().map(|it| &it.liveness)
    }

    fn monitor(&self) -> Option<&Monitor> {
        self.process.as_ref()?.monitor.as_ref()
    }

    pub fn leads(&self) -> bool {
        self.process.as_ref().is_some_and(|it| it.raft.leadership().leading)
    }
}

fn config(ctx: &SimContext) -> Config {
    Config {
        enable_elect_unclean_master: ctx.is(Mutant::ElectsAnyone),
        elect_on_refused_connection: ctx.profile.proof_of_death,
        witness_wait_mills: ctx.profile.indirect_check_ms,
        disk_stall_timeout_mills: DISK_STALL_MS,
        // Runs are short and full of faults: election backoff would hide everything else.
        max_automatic_master_changes: 0,
        ..Default::default()
    }
}

fn ids(of: &[controller::replicas::Candidate]) -> BTreeSet<BrokerId> {
    of.iter().map(|it| it.id).collect()
}

/// Returns the set's state as RocketMQ's brokers receive it.
fn view_of(summary: &SetSummary) -> BrokerSetView {
    let master = summary.master.zip(summary.master_address.clone());
    BrokerSetView {
        epoch: summary.master_epoch,
        master: master.map(|(id, address)| MasterAddress { id, address, ha_address: None, boot_id: None }),
        set: summary.members().into(),
    }
}
