//! Runs the nodes of one model through a schedule of faults, while clients write to every node that says that it leads.
//!
//! Messages from one node to another keep their order. A disk loses nothing.

use crate::faults::{FIRST_FAULT, Kind, Schedule};
use crate::history::{Cost, Event, History, Write};
use crate::model::{Context, Id, Model, NO_OP, NODES, Random, TIMEOUT, Tick, Value};
use std::collections::BTreeSet;

const WRITE_INTERVAL: Tick = 4;
/// After the last fault the clients go on for this long. Then the nodes have [`QUIET`] to converge.
const RECOVERY: Tick = 6 * TIMEOUT;
const QUIET: Tick = 3 * TIMEOUT;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tracing {
    Off,
    On,
}

struct Node<M> {
    model: M,
    /// How many faults of each [`Kind`] strike it now.
    faults: [usize; 4],
    term: Option<usize>,
    /// The number of its last leadership.
    leadership: usize,
    /// The longest chain of an election's messages that has reached it.
    rounds: usize,
}

impl<M> Node<M> {
    fn has(&self, kind: Kind) -> bool {
        self.faults[kind as usize] > 0
    }

    fn runs(&self) -> bool {
        !self.has(Kind::Crash) && !self.has(Kind::Pause)
    }
}

struct Packet<T> {
    from: Id,
    to: Id,
    sent: Tick,
    rounds: usize,
    message: T,
}

struct World<M: Model> {
    nodes: Vec<Node<M>>,
    network: Vec<Packet<M::Message>>,
    cx: Context<M::Message>,
    leaderships: usize,
    /// The messages of elections since the first fault.
    messages: Option<usize>,
    tracing: Tracing,
    history: History,
}

pub fn run<M: Model>(variant: M::Variant, schedule: &Schedule, tracing: Tracing) -> History {
    let ids = 0..NODES + usize::from(M::SERVICE.is_some());
    let node = |id| Node { model: M::new(id, variant), faults: [0; 4], term: None, leadership: 0, rounds: 0 };
    let mut world = World {
        nodes: ids.clone().map(node).collect(),
        network: Vec::new(),
        cx: Context { me: 0, now: 0, random: Random::new(!schedule.seed), sent: Vec::new(), acknowledged: Vec::new() },
        leaderships: 0,
        messages: None,
        tracing,
        history: History { service: M::SERVICE, ..History::default() },
    };
    ids.clone().for_each(|id| world.step(id, M::start));
    let (end, mut struck) = (schedule.end(), vec![Vec::new(); schedule.faults.len()]);
    for now in 1..end + RECOVERY + QUIET {
        world.cx.now = now;
        for (fault, struck) in schedule.faults.iter().zip(&mut struck) {
            if now == fault.during.start {
                struck.extend(fault.nodes.clone().map(|it| (world.leader() + it) % NODES));
                struck.iter().for_each(|id| world.fail(*id, fault.kind));
            } else if now == fault.during.end {
                struck.iter().for_each(|id| world.recover(*id, fault.kind));
            }
        }
        if now.is_multiple_of(WRITE_INTERVAL) && (FIRST_FAULT - TIMEOUT..end + RECOVERY).contains(&now) {
            world.write();
        }
        world.deliver();
        ids.clone().for_each(|id| world.step(id, M::tick));
    }
    world.finish(end)
}

impl<M: Model> World<M> {
    fn leader(&self) -> Id {
        (0..NODES).max_by_key(|id| (self.nodes[*id].term.is_some(), self.nodes[*id].leadership)).unwrap_or(0)
    }

    fn fail(&mut self, id: Id, kind: Kind) {
        self.messages.get_or_insert(0);
        self.nodes[id].faults[kind as usize] += 1;
        self.nodes[id].term.take_if(|_| kind == Kind::Crash);
        self.record(id, || Event::Fails(kind));
    }

    fn recover(&mut self, id: Id, kind: Kind) {
        self.nodes[id].faults[kind as usize] -= 1;
        self.record(id, || Event::Recovers(kind));
        if kind == Kind::Crash {
            self.step(id, M::start);
        }
    }

    fn write(&mut self) {
        self.history.attempts += 1;
        for id in 0..NODES {
            let (node, value) = (&self.nodes[id], self.history.writes.len() + 1);
            if node.runs() && node.term.is_some() {
                let write = Write { leadership: node.leadership, sent: self.cx.now, acknowledged: None };
                self.history.writes.insert(value, write);
                self.record(id, || Event::Takes(value));
                self.step(id, |it, cx| it.write(cx, value));
            }
        }
    }

    fn deliver(&mut self) {
        let (nodes, now) = (&self.nodes, self.cx.now);
        let is_due =
            |it: &mut Packet<_>| it.sent < now && !nodes[it.from].has(Kind::Delay) && !nodes[it.to].has(Kind::Pause);
        let due: Vec<_> = self.network.extract_if(.., is_due).collect();
        for Packet { from, to, sent, rounds, message } in due {
            if !self.nodes[to].runs() || self.nodes[from].has(Kind::Partition) != self.nodes[to].has(Kind::Partition) {
                continue;
            }
            if M::elects(&message) {
                self.nodes[to].rounds = self.nodes[to].rounds.max(rounds);
                self.record(to, || Event::Receives { from, sent, message: format!("{message:?}") });
            }
            self.step(to, |it, cx| it.receive(cx, from, message));
        }
    }

    fn step(&mut self, id: Id, input: impl FnOnce(&mut M, &mut Context<M::Message>)) {
        if !self.nodes[id].runs() {
            return;
        }
        let before = (self.tracing == Tracing::On).then(|| self.nodes[id].model.data());
        self.cx.me = id;
        input(&mut self.nodes[id].model, &mut self.cx);
        if let Some(before) = before {
            let after = self.nodes[id].model.data();
            if !after.starts_with(&before) {
                before.iter().filter(|it| !after.contains(it)).for_each(|it| self.record(id, || Event::Drops(*it)));
            }
        }
        while let Some(value) = self.cx.acknowledged.pop() {
            let is_awaited = |it: &&mut Write| it.leadership == self.nodes[id].leadership && it.acknowledged.is_none();
            if let Some(write) = self.history.writes.get_mut(&value).filter(is_awaited) {
                write.acknowledged = Some(self.cx.now);
                self.record(id, || Event::Acknowledges(value));
            }
        }
        for (to, message) in self.cx.sent.drain(..) {
            let rounds = self.messages.map_or(0, |_| self.nodes[id].rounds + 1);
            self.messages = self.messages.map(|it| it + usize::from(M::elects(&message)));
            self.network.push(Packet { from: id, to, sent: self.cx.now, rounds, message });
        }
        self.follow_role(id);
    }

    fn follow_role(&mut self, id: Id) {
        let node = &mut self.nodes[id];
        let term = node.model.leads();
        if std::mem::replace(&mut node.term, term) == term {
            return;
        }
        if term.is_some() {
            self.leaderships += 1;
            node.leadership = self.leaderships;
            let cost = self.messages.map(|messages| Cost { rounds: node.rounds, messages });
            self.history.election = self.history.election.or(cost);
        }
        self.record(id, || if term.is_some() { Event::Leads } else { Event::StepsDown });
    }

    fn record(&mut self, id: Id, event: impl FnOnce() -> Event) {
        if self.tracing == Tracing::On {
            self.history.events.push((self.cx.now, id, event()));
        }
    }

    fn finish(self, last_fault: Tick) -> History {
        let data =
            |id: Id| -> Vec<Value> { self.nodes[id].model.data().into_iter().filter(|it| *it != NO_OP).collect() };
        let kept = data(self.leader());
        let serves = self.history.acknowledged().any(|it| it.1.sent > last_fault);
        let has_converged = serves && (0..NODES).all(|id| data(id) == kept);
        History { kept: BTreeSet::from_iter(kept), has_converged, ..self.history }
    }
}
