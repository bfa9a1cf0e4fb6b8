//! Multi-Paxos (Lamport, "Paxos Made Simple", 2001, section 3). Each node is proposer, acceptor and learner. Random
//! timeouts choose the distinguished proposer, which runs phase 1 once for all slots.
//!
//! Acceptors take a ballot's slots in order, so there are no gaps to fill with no-ops. A new proposer proposes all
//! slots again, also those that it knows to be chosen.

use crate::model::*;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Variant {
    #[default]
    Whole,
    /// Without P2c: a proposer takes any reported value for a slot, and not that of the highest ballot.
    AnyValue,
}

/// Its remainder by the number of nodes is the proposer.
type Ballot = usize;

#[derive(Clone, Debug)]
pub enum Message {
    Prepare { ballot: Ballot },
    Promise { ballot: Ballot, accepted: Entries<(Ballot, Value)> },
    Accept { ballot: Ballot, first: usize, values: Entries<Value>, chosen: usize },
    Accepted { ballot: Ballot, end: usize },
    Reject { ballot: Ballot },
}

#[derive(Default)]
enum Proposer {
    #[default]
    Idle,
    Preparing(BTreeMap<Id, Vec<(Ballot, Value)>>),
    /// How many slots each acceptor has accepted in this ballot.
    Leading([usize; NODES]),
}

#[derive(Default)]
pub struct Paxos {
    variant: Variant,
    promised: Ballot,
    accepted: Vec<(Ballot, Value)>,
    chosen: usize,
    proposer: Proposer,
    deadline: Tick,
}

impl Paxos {
    fn on_promise(&mut self, from: Id, accepted: Vec<(Ballot, Value)>) {
        let Proposer::Preparing(promises) = &mut self.proposer else { return };
        promises.insert(from, accepted);
        if promises.len() < MAJORITY {
            return;
        }
        let value = |slot: usize| {
            let mut reported = promises.values().filter_map(|it| it.get(slot));
            if self.variant == Variant::AnyValue { reported.next() } else { reported.max_by_key(|it| it.0) }
        };
        self.accepted = (0..).map_while(value).map(|it| (self.promised, it.1)).collect();
        self.proposer = Proposer::Leading([0; NODES]);
    }

    fn propose(&self, cx: &mut Context<Message>) {
        let Proposer::Leading(ends) = &self.proposer else { return };
        for to in cx.others() {
            let values = Entries(self.accepted[ends[to]..].iter().map(|it| it.1).collect());
            cx.send(to, Message::Accept { ballot: self.promised, first: ends[to], values, chosen: self.chosen });
        }
    }

    fn promise(&mut self, cx: &mut Context<Message>, ballot: Ballot) {
        (self.promised, self.proposer, self.deadline) = (ballot, Proposer::Idle, cx.random_deadline());
    }
}

impl Model for Paxos {
    type Variant = Variant;
    type Message = Message;

    fn new(_: Id, variant: Variant) -> Paxos {
        Paxos { variant, ..Paxos::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        self.promise(cx, self.promised);
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        if self.leads().is_none() && cx.now >= self.deadline {
            self.promise(cx, (self.promised / NODES + 1) * NODES + cx.me);
            self.proposer = Proposer::Preparing([(cx.me, self.accepted.clone())].into());
            cx.broadcast(Message::Prepare { ballot: self.promised });
        } else if cx.heartbeat_is_due() {
            self.propose(cx);
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        match message {
            Message::Prepare { ballot } | Message::Accept { ballot, .. } if ballot < self.promised => {
                cx.send(from, Message::Reject { ballot: self.promised });
            }
            Message::Prepare { ballot } => {
                self.promise(cx, ballot);
                cx.send(from, Message::Promise { ballot, accepted: Entries(self.accepted.clone()) });
            }
            Message::Accept { ballot, first, values, chosen } => {
                self.promise(cx, ballot);
                let end = first + values.len();
                self.accepted.splice(first..end.min(self.accepted.len()), values.iter().map(|it| (ballot, *it)));
                self.chosen = self.chosen.max(chosen);
                cx.send(from, Message::Accepted { ballot, end });
            }
            Message::Promise { ballot, accepted } if ballot == self.promised => self.on_promise(from, accepted.0),
            Message::Accepted { ballot, end } if ballot == self.promised => {
                let Proposer::Leading(ends) = &mut self.proposer else { return };
                (ends[from], ends[cx.me]) = (end, self.accepted.len());
                cx.commit(&mut self.chosen, of_majority(*ends), |slot| self.accepted[slot].1);
            }
            Message::Reject { ballot } if ballot > self.promised => self.promise(cx, ballot),
            _ => {}
        }
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        self.accepted.push((self.promised, value));
        self.propose(cx);
    }

    fn leads(&self) -> Option<usize> {
        matches!(self.proposer, Proposer::Leading(_)).then_some(self.promised)
    }

    fn data(&self) -> Vec<Value> {
        self.accepted[..self.chosen].iter().map(|it| it.1).collect()
    }

    fn elects(message: &Message) -> bool {
        !matches!(message, Message::Accept { .. } | Message::Accepted { .. })
    }
}
