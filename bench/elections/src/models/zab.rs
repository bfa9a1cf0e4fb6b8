//! ZAB (Junqueira, Reed and Serafini, DSN 2011) as ZooKeeper runs it ("Zab 1.0"): fast leader election, discovery,
//! synchronization and broadcast. Unlike the paper's leader, ZooKeeper's fetches no history in discovery. The election
//! looks for the newest one, and a leader that meets a newer one gives up.
//!
//! Synchronization always sends the whole history (SNAP, never DIFF or TRUNC). Followers serve no reads, so COMMIT and
//! UPTODATE are left out. A gap in the proposals stands for a broken connection.

use crate::model::*;
use std::collections::{BTreeMap, BTreeSet};

/// How long a node with a quorum waits for a better vote.
const FINALIZE_WAIT: Tick = 2;

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Variant {
    #[default]
    Whole,
    /// Histories are compared by the counters of their last zxids alone.
    NoEpochs,
}

/// Epoch and counter.
type Zxid = (usize, usize);

/// The greater vote wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Vote {
    epoch: usize,
    zxid: Zxid,
    id: Id,
}

#[derive(Clone, Debug)]
pub enum Message {
    Looking {
        round: usize,
        vote: Vote,
    },
    /// The notification of a node that follows or leads.
    Decided {
        round: usize,
        vote: Vote,
    },
    FollowerInfo {
        accepted_epoch: usize,
    },
    LeaderInfo {
        epoch: usize,
    },
    /// `own` is `None` if the follower had accepted this epoch before, perhaps from another leader.
    AckEpoch {
        epoch: usize,
        own: Option<Vote>,
    },
    NewLeader {
        epoch: usize,
        history: Entries<(Zxid, Value)>,
    },
    AckNewLeader {
        epoch: usize,
    },
    /// A ping if it has no transaction.
    Proposal {
        epoch: usize,
        index: usize,
        transaction: Option<(Zxid, Value)>,
    },
    Ack {
        epoch: usize,
        end: usize,
    },
}

#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
enum Phase {
    #[default]
    Election,
    /// The first half of discovery: the leader collects the accepted epochs.
    Connection,
    Discovery,
    Synchronization,
    Broadcast,
}

/// What a node forgets when it looks for a leader.
#[derive(Default)]
struct Attempt {
    phase: Phase,
    /// After the election it names the leader.
    vote: Vote,
    votes: BTreeMap<Id, Vote>,
    decided: BTreeMap<Id, Vote>,
    quorum_since: Option<Tick>,
    deadline: Tick,
    /// The followers that have connected, with their accepted epochs.
    connected: BTreeMap<Id, usize>,
    /// Those that have acknowledged the epoch, and those that count for the quorum of this phase.
    followers: BTreeSet<Id>,
    quorum: BTreeSet<Id>,
    ends: [usize; NODES],
    heard: [Tick; NODES],
    committed: usize,
}

#[derive(Default)]
pub struct Zab {
    id: Id,
    variant: Variant,
    accepted_epoch: usize,
    current_epoch: usize,
    history: Vec<(Zxid, Value)>,
    round: usize,
    attempt: Attempt,
}

impl Zab {
    fn own_vote(&self) -> Vote {
        let zxid = self.history.last().map_or((0, 0), |it| it.0);
        match self.variant {
            Variant::Whole => Vote { epoch: self.current_epoch, zxid, id: self.id },
            Variant::NoEpochs => Vote { epoch: 0, zxid: (0, zxid.1), id: self.id },
        }
    }

    fn look(&mut self, cx: &mut Context<Message>) {
        (self.round, self.attempt) = (self.round + 1, Attempt::default());
        self.vote(cx, self.own_vote());
    }

    fn vote(&mut self, cx: &mut Context<Message>, vote: Vote) {
        let it = &mut self.attempt;
        (it.vote, it.quorum_since, it.deadline) = (vote, None, cx.now + TIMEOUT / 2);
        it.votes.insert(self.id, vote);
        cx.broadcast(Message::Looking { round: self.round, vote });
    }

    fn enter(&mut self, cx: &Context<Message>, phase: Phase) {
        (self.attempt.phase, self.attempt.deadline, self.attempt.quorum) = (phase, cx.now + TIMEOUT, [self.id].into());
    }

    fn decide(&mut self, cx: &mut Context<Message>, vote: Vote) {
        self.attempt.vote = vote;
        self.enter(cx, Phase::Connection);
        match vote.id == self.id {
            true => self.as_leader(cx, self.id, Message::FollowerInfo { accepted_epoch: self.accepted_epoch }),
            false => cx.send(vote.id, Message::FollowerInfo { accepted_epoch: self.accepted_epoch }),
        }
    }

    fn in_election(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        match message {
            Message::Looking { round, .. } if round < self.round => {
                cx.send(from, Message::Looking { round: self.round, vote: self.attempt.vote });
            }
            Message::Looking { round, vote } => {
                if round > self.round {
                    (self.round, self.attempt.votes) = (round, BTreeMap::new());
                    self.vote(cx, vote.max(self.own_vote()));
                } else if vote > self.attempt.vote {
                    self.vote(cx, vote);
                }
                self.attempt.votes.insert(from, vote);
            }
            Message::Decided { round, vote } => {
                let it = &mut self.attempt;
                it.decided.insert(from, vote);
                it.votes.extend((round == self.round).then_some((from, vote)));
                let does_lead = it.decided.get(&vote.id) == Some(&vote);
                if does_lead && (has_quorum(&it.decided, vote) || has_quorum(&it.votes, vote)) {
                    self.round = round;
                    self.decide(cx, vote);
                }
            }
            // This follower has decided first.
            Message::FollowerInfo { accepted_epoch } => _ = self.attempt.connected.insert(from, accepted_epoch),
            _ => {}
        }
    }

    fn as_leader(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let (mine, it) = (self.own_vote(), &mut self.attempt);
        let new_leader = |epoch| Message::NewLeader { epoch, history: Entries(self.history.clone()) };
        match message {
            Message::FollowerInfo { accepted_epoch } if it.phase == Phase::Connection => {
                it.connected.insert(from, accepted_epoch);
                if it.connected.len() >= MAJORITY {
                    let epoch = it.connected.values().max().map_or(0, |it| it + 1);
                    it.connected
                        .keys()
                        .filter(|to| **to != self.id)
                        .for_each(|to| cx.send(*to, Message::LeaderInfo { epoch }));
                    self.accepted_epoch = epoch;
                    self.enter(cx, Phase::Discovery);
                }
            }
            Message::FollowerInfo { .. } => cx.send(from, Message::LeaderInfo { epoch: self.accepted_epoch }),
            Message::AckEpoch { epoch, .. } | Message::AckNewLeader { epoch } | Message::Ack { epoch, .. }
                if epoch != self.accepted_epoch || it.phase == Phase::Connection => {}
            Message::AckEpoch { epoch, own } if it.phase == Phase::Discovery => {
                if own.is_some_and(|it| (it.epoch, it.zxid) > (mine.epoch, mine.zxid)) {
                    return self.look(cx);
                }
                it.followers.insert(from);
                it.quorum.extend(own.map(|_| from));
                if it.quorum.len() >= MAJORITY {
                    it.followers.iter().for_each(|to| cx.send(*to, new_leader(epoch)));
                    self.current_epoch = epoch;
                    self.enter(cx, Phase::Synchronization);
                }
            }
            Message::AckEpoch { epoch, .. } => {
                it.followers.insert(from);
                cx.send(from, new_leader(epoch));
            }
            Message::AckNewLeader { .. } if it.phase == Phase::Synchronization => {
                it.quorum.insert(from);
                if it.quorum.len() >= MAJORITY {
                    self.enter(cx, Phase::Broadcast);
                }
            }
            Message::Ack { end, .. } => {
                (it.ends[from], it.ends[self.id]) = (end, self.history.len());
                (it.heard[from], it.heard[self.id]) = (cx.now, cx.now);
                it.deadline = it.deadline.max(of_majority(it.heard) + TIMEOUT);
                cx.commit(&mut it.committed, of_majority(it.ends), |index| self.history[index].1);
            }
            _ => {}
        }
    }

    fn as_follower(&mut self, cx: &mut Context<Message>, leader: Id, message: Message) {
        match (self.attempt.phase, message) {
            (Phase::Connection, Message::LeaderInfo { epoch }) if epoch < self.accepted_epoch => self.look(cx),
            (Phase::Connection, Message::LeaderInfo { epoch }) => {
                cx.send(
                    leader,
                    Message::AckEpoch { epoch, own: (epoch > self.accepted_epoch).then(|| self.own_vote()) },
                );
                self.accepted_epoch = epoch;
                self.enter(cx, Phase::Synchronization);
            }
            (Phase::Synchronization, Message::NewLeader { epoch, history }) if epoch == self.accepted_epoch => {
                (self.current_epoch, self.history) = (epoch, history.0);
                cx.send(leader, Message::AckNewLeader { epoch });
                self.enter(cx, Phase::Broadcast);
            }
            (Phase::Broadcast, Message::Proposal { epoch, index, transaction }) => {
                if (epoch, index) != (self.current_epoch, self.history.len()) {
                    return self.look(cx);
                }
                self.history.extend(transaction);
                self.attempt.deadline = cx.now + TIMEOUT;
                cx.send(leader, Message::Ack { epoch, end: self.history.len() });
            }
            _ => {}
        }
    }

    fn propose(&mut self, cx: &mut Context<Message>, transaction: Option<(Zxid, Value)>) {
        let (epoch, index) = (self.current_epoch, self.history.len());
        self.attempt.followers.iter().for_each(|to| cx.send(*to, Message::Proposal { epoch, index, transaction }));
        self.history.extend(transaction);
    }
}

fn has_quorum(votes: &BTreeMap<Id, Vote>, vote: Vote) -> bool {
    votes.values().filter(|it| **it == vote).count() >= MAJORITY
}

impl Model for Zab {
    type Variant = Variant;
    type Message = Message;

    fn new(id: Id, variant: Variant) -> Zab {
        Zab { id, variant, ..Zab::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        self.round = 0;
        self.look(cx);
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        let Attempt { phase, vote, deadline, .. } = self.attempt;
        if phase == Phase::Election && has_quorum(&self.attempt.votes, vote) {
            if cx.now >= *self.attempt.quorum_since.get_or_insert(cx.now) + FINALIZE_WAIT {
                self.decide(cx, vote);
            }
        } else if cx.now >= deadline {
            if phase == Phase::Election { self.vote(cx, vote) } else { self.look(cx) }
        } else if self.leads().is_some() && cx.heartbeat_is_due() {
            self.propose(cx, None);
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let vote = self.attempt.vote;
        match message {
            _ if self.attempt.phase == Phase::Election => self.in_election(cx, from, message),
            Message::Looking { .. } => cx.send(from, Message::Decided { round: self.round, vote }),
            _ if vote.id == self.id => self.as_leader(cx, from, message),
            _ if vote.id == from => self.as_follower(cx, from, message),
            _ => {}
        }
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        let last = self.history.last().map(|it| it.0).filter(|it| it.0 == self.current_epoch);
        self.propose(cx, Some(((self.current_epoch, last.map_or(1, |it| it.1 + 1)), value)));
    }

    fn leads(&self) -> Option<usize> {
        (self.attempt.phase == Phase::Broadcast && self.attempt.vote.id == self.id).then_some(self.current_epoch)
    }

    fn data(&self) -> Vec<Value> {
        self.history.iter().map(|it| it.1).collect()
    }

    fn elects(message: &Message) -> bool {
        !matches!(message, Message::Proposal { .. } | Message::Ack { .. })
    }
}
