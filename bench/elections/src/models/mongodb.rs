//! A MongoDB replica set with protocol version 1, from its manual and from Zhou and Mu, "Fault-Tolerant Replication
//! with Pull-Based Consensus in MongoDB", NSDI 2021. An election has a dry run, and its winner catches up before it
//! takes writes. The member with the higher priority takes over once it is nearly up to date.
//!
//! A member pulls the whole oplog of one that is ahead, which is also its rollback. Arbiters, catch-up takeover,
//! election handoff, and the forwarding of positions along a chain are left out.

use crate::model::*;
use std::collections::BTreeSet;

const PRIORITIES: [usize; NODES] = [2, 1, 1, 1, 1];
/// How many entries a member may lack when it calls for a takeover.
const FRESHNESS_WINDOW: usize = 1;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Variant {
    /// `w: "majority"`.
    #[default]
    Whole,
    /// `w: 1`, the default before MongoDB 5.0.
    W1,
    /// A member keeps the entries in which it differs from its source, as far as that oplog reaches.
    NoRollback,
}

/// The term of an oplog's last entry, and its length.
type OpTime = (usize, usize);

/// Each message has its sender's term.
type Message = (usize, Body);

#[derive(Clone, Debug)]
pub enum Body {
    Heartbeat { last: OpTime, is_primary: bool },
    RequestVote { dry_run: bool, last: OpTime },
    Vote { dry_run: bool },
    Find,
    Oplog(Entries<(usize, Value)>),
    UpdatePosition(OpTime),
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Role {
    #[default]
    Secondary,
    Candidate {
        dry_run: bool,
    },
    CatchingUp {
        since: Tick,
    },
    Primary,
}

#[derive(Default)]
pub struct Member {
    variant: Variant,
    term: usize,
    voted_in: usize,
    oplog: Vec<(usize, Value)>,
    role: Role,
    votes: BTreeSet<Id>,
    positions: [OpTime; NODES],
    heard: [Tick; NODES],
    committed: usize,
    election_at: Tick,
    takeover_at: Option<Tick>,
}

fn last_of(oplog: &[(usize, Value)]) -> OpTime {
    (oplog.last().map_or(0, |it| it.0), oplog.len())
}

impl Member {
    fn is_elected(&self) -> bool {
        matches!(self.role, Role::CatchingUp { .. } | Role::Primary)
    }

    fn step_down(&mut self, cx: &mut Context<Message>) {
        (self.role, self.election_at, self.takeover_at) = (Role::Secondary, cx.random_deadline(), None);
    }

    /// Begins the dry run, or after it the real election.
    fn campaign(&mut self, cx: &mut Context<Message>, dry_run: bool) {
        self.step_down(cx);
        if !dry_run {
            (self.term, self.voted_in) = (self.term + 1, self.term + 1);
        }
        (self.role, self.votes) = (Role::Candidate { dry_run }, [cx.me].into());
        cx.broadcast((self.term, Body::RequestVote { dry_run, last: last_of(&self.oplog) }));
    }

    fn on_primary(&mut self, cx: &mut Context<Message>, primary: Id, last: OpTime) {
        self.election_at = cx.random_deadline();
        let own = last_of(&self.oplog);
        if PRIORITIES[cx.me] > PRIORITIES[primary]
            && cx.now >= *self.takeover_at.get_or_insert(cx.now + TIMEOUT)
            && (own.0, own.1 + FRESHNESS_WINDOW) >= last
        {
            self.campaign(cx, true);
        }
    }

    /// Only entries of the primary's own term are counted. A member that has voted since deposes it with its report.
    fn commit(&mut self, cx: &mut Context<Message>) {
        if self.role == Role::Primary {
            self.positions[cx.me] = last_of(&self.oplog);
            let ends = self.positions.map(|(term, end)| if term == self.term { end } else { 0 });
            let end = if self.variant == Variant::W1 { self.oplog.len() } else { of_majority(ends) };
            cx.commit(&mut self.committed, end, |index| self.oplog[index].1);
        }
    }
}

impl Model for Member {
    type Variant = Variant;
    type Message = Message;

    fn new(_: Id, variant: Variant) -> Member {
        Member { variant, ..Member::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        (self.positions, self.heard) = Default::default();
        self.step_down(cx);
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        self.heard[cx.me] = cx.now;
        let (last, is_primary) = (last_of(&self.oplog), self.is_elected());
        if cx.heartbeat_is_due() {
            cx.broadcast((self.term, Body::Heartbeat { last, is_primary }));
        }
        let sees_majority = || cx.now < of_majority(self.heard) + TIMEOUT;
        if is_primary && !sees_majority() {
            self.step_down(cx);
        } else if !is_primary && cx.now >= self.election_at {
            if sees_majority() { self.campaign(cx, true) } else { self.step_down(cx) }
        } else if let Role::CatchingUp { since } = self.role {
            let is_behind = cx.others().any(|it| self.heard[it] >= since && self.positions[it] > last);
            if cx.now >= since + if is_behind { TIMEOUT } else { HEARTBEAT } {
                (self.role, self.committed) = (Role::Primary, self.oplog.len());
                self.write(cx, NO_OP);
            }
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, (term, body): Message) {
        if term > self.term {
            self.term = term;
            self.step_down(cx);
        }
        self.heard[from] = cx.now;
        let own = last_of(&self.oplog);
        match body {
            Body::Heartbeat { last, is_primary } => {
                self.positions[from] = last;
                if last > own && self.role != Role::Primary {
                    cx.send(from, (self.term, Body::Find));
                }
                if is_primary && term == self.term {
                    self.on_primary(cx, from, last);
                }
            }
            Body::RequestVote { last, .. } if last < own => {}
            Body::RequestVote { dry_run, .. } if term == self.term && (dry_run || self.voted_in < term) => {
                self.voted_in = if dry_run { self.voted_in } else { term };
                cx.send(from, (term, Body::Vote { dry_run }));
            }
            Body::Vote { dry_run } if term == self.term && self.role == (Role::Candidate { dry_run }) => {
                self.votes.insert(from);
                if self.votes.len() >= MAJORITY {
                    if dry_run { self.campaign(cx, false) } else { self.role = Role::CatchingUp { since: cx.now } }
                }
            }
            Body::Find => cx.send(from, (self.term, Body::Oplog(Entries(self.oplog.clone())))),
            // Unlike Raft's followers, a member also takes entries from a source with an older term.
            Body::Oplog(oplog) if last_of(&oplog) > own && self.role != Role::Primary => {
                self.oplog.truncate(if self.variant == Variant::NoRollback { oplog.len() } else { 0 });
                self.oplog.extend(&oplog[self.oplog.len()..]);
                cx.send(from, (self.term, Body::UpdatePosition(last_of(&self.oplog))));
            }
            Body::UpdatePosition(last) => self.positions[from] = last,
            _ => {}
        }
        self.commit(cx);
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        self.oplog.push((self.term, value));
        self.commit(cx);
    }

    fn leads(&self) -> Option<usize> {
        (self.role == Role::Primary).then_some(self.term)
    }

    fn data(&self) -> Vec<Value> {
        self.oplog.iter().map(|it| it.1).collect()
    }

    fn elects(message: &Message) -> bool {
        matches!(message.1, Body::RequestVote { .. } | Body::Vote { .. })
    }
}
