//! Zen Discovery, from the reference of Elasticsearch 6.8. A node without a master pings all. It joins the master that
//! others name, or else the candidate with the newest cluster state and the lowest id. `minimum_master_nodes` must take
//! part in an election, and in the first of a publication's two phases. There are no terms.
//!
//! Writes are changes of the cluster state; shards and documents are left out. One ping from the master stands for both
//! directions of fault detection. It also goes to nodes that have left, so that two masters meet without an operator.
//! A change counts as acknowledged at its commit, while the API's `acknowledged: true` waits until all have applied it.

use crate::model::*;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

const PING_TIMEOUT: Tick = 3;

#[derive(Clone, Debug)]
pub enum Message {
    Ping,
    Pong { master: Option<Id>, version: usize },
    Join,
    Publish { version: usize, state: Entries<Value> },
    Received { version: usize },
    Commit { version: usize },
    Heartbeat { version: usize, has_joined: bool },
}

#[derive(Default)]
enum Role {
    /// It has the answers in `pongs`.
    #[default]
    Pinging,
    AwaitingJoins,
    Joining,
    Following(Id),
    Master,
}

#[derive(Default)]
pub struct Zen {
    minimum_master_nodes: usize,
    version: usize,
    state: Vec<Value>,
    role: Role,
    deadline: Tick,
    pongs: BTreeMap<Id, (Option<Id>, usize)>,
    joined: BTreeSet<Id>,
    /// A published state that awaits its commit, with master and version. It is not on disk, and no election sees it.
    pending: Option<(Id, usize, Vec<Value>)>,
    received: BTreeSet<Id>,
    /// Changes that wait for the next publication.
    tasks: Vec<Value>,
}

impl Zen {
    fn ping(&mut self, cx: &mut Context<Message>) {
        (self.role, self.deadline) = (Role::Pinging, cx.now + PING_TIMEOUT);
        self.pongs = [(cx.me, (None, self.version))].into();
        cx.broadcast(Message::Ping);
    }

    fn find_master(&mut self, cx: &mut Context<Message>) {
        let active = self.pongs.values().filter_map(|it| it.0).filter(|it| *it != cx.me).min();
        let best = self.pongs.iter().min_by_key(|(id, it)| (Reverse(it.1), **id)).map(|it| *it.0);
        self.deadline = cx.now + TIMEOUT;
        match active.or(best.filter(|_| self.pongs.len() >= self.minimum_master_nodes)) {
            None => self.ping(cx),
            Some(master) if master == cx.me => self.role = Role::AwaitingJoins,
            Some(master) => {
                (self.role, self.joined) = (Role::Joining, BTreeSet::new());
                cx.send(master, Message::Join);
            }
        }
    }

    fn publish(&mut self, cx: &mut Context<Message>) {
        if self.pending.is_none() && !self.tasks.is_empty() {
            let (version, state) = (self.version + 1, [self.data(), std::mem::take(&mut self.tasks)].concat());
            self.joined.iter().for_each(|to| cx.send(*to, Message::Publish { version, state: Entries(state.clone()) }));
            self.pending = Some((cx.me, version, state));
            (self.received, self.deadline) = ([cx.me].into(), cx.now + TIMEOUT);
        }
    }

    fn master(&self, me: Id) -> Option<Id> {
        if let Role::Following(master) = self.role { Some(master) } else { self.leads().map(|_| me) }
    }
}

impl Model for Zen {
    type Variant = usize;
    type Message = Message;

    fn new(_: Id, minimum_master_nodes: usize) -> Zen {
        Zen { minimum_master_nodes, ..Zen::default() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        (self.pending, self.joined) = (None, BTreeSet::new());
        self.ping(cx);
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        match self.role {
            Role::AwaitingJoins if self.joined.len() + 1 >= self.minimum_master_nodes => {
                (self.role, self.pending, self.tasks) = (Role::Master, None, vec![NO_OP]);
                self.publish(cx);
            }
            Role::Master if self.pending.is_none() || cx.now < self.deadline => {
                self.publish(cx);
                if cx.heartbeat_is_due() {
                    for to in cx.others() {
                        cx.send(
                            to,
                            Message::Heartbeat { version: self.version, has_joined: self.joined.contains(&to) },
                        );
                    }
                }
            }
            _ if cx.now < self.deadline => {}
            Role::Pinging => self.find_master(cx),
            _ => self.start(cx),
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        let master = self.master(cx.me);
        let is_pending = |by, version| self.pending.as_ref().is_some_and(|it| (it.0, it.1) == (by, version));
        match message {
            Message::Ping => cx.send(from, Message::Pong { master, version: self.version }),
            Message::Pong { master, version } => _ = self.pongs.insert(from, (master, version)),
            Message::Join if matches!(self.role, Role::Pinging | Role::AwaitingJoins | Role::Master) => {
                self.joined.insert(from);
                self.tasks.push(NO_OP);
            }
            // A node without a master takes the state of any.
            Message::Publish { version, state } if master.is_none_or(|it| it == from && version > self.version) => {
                self.pending = Some((from, version, state.0));
                cx.send(from, Message::Received { version });
            }
            Message::Received { version } if is_pending(cx.me, version) => {
                self.received.insert(from);
                if let Some((.., state)) = self.pending.take_if(|_| self.received.len() >= self.minimum_master_nodes) {
                    cx.acknowledged.extend(&state[self.state.len()..]);
                    (self.version, self.state) = (version, state);
                    self.joined.iter().for_each(|to| cx.send(*to, Message::Commit { version }));
                }
            }
            Message::Commit { version } if is_pending(from, version) => {
                (_, self.version, self.state) = self.pending.take().unwrap_or_default();
                (self.role, self.deadline) = (Role::Following(from), cx.now + TIMEOUT);
            }
            Message::Heartbeat { has_joined: true, .. } if master == Some(from) => self.deadline = cx.now + TIMEOUT,
            // Of two masters the one with the older state joins anew.
            Message::Heartbeat { version, .. } if master == Some(cx.me) && version >= self.version => self.start(cx),
            _ => {}
        }
    }

    fn write(&mut self, _: &mut Context<Message>, value: Value) {
        self.tasks.push(value);
    }

    fn leads(&self) -> Option<usize> {
        matches!(self.role, Role::Master).then_some(0)
    }

    fn data(&self) -> Vec<Value> {
        self.state.clone()
    }

    fn elects(message: &Message) -> bool {
        matches!(message, Message::Ping | Message::Pong { .. } | Message::Join)
    }
}
