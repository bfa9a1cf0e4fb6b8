//! Raft (Ongaro and Ousterhout, 2014): the crate raft-rs itself, with pre-vote and check-quorum as in Baton's
//! controllers. This file is only its driver, and uses no snapshots.

use crate::model::*;
use raft::eraftpb::MessageType::*;
use raft::storage::MemStorage;
use raft::{Config, RawNode, StateRole};
use std::cell::Cell;
use std::fmt;
use std::panic::{self, AssertUnwindSafe};

#[derive(Clone, Copy, PartialEq)]
pub enum Variant {
    Whole,
    /// Without the election restriction (section 5.4.1): each candidate's log seems up to date to the voters.
    AnyLog,
}

thread_local! {
    static EXPECTS_PANIC: Cell<bool> = const { Cell::new(false) };
}

/// Without the election restriction the assertions of raft-rs may fail. That stops the node, and is not printed.
pub fn silence_assertions() {
    let print = panic::take_hook();
    panic::set_hook(Box::new(move |it| {
        if !EXPECTS_PANIC.get() {
            print(it)
        }
    }));
}

#[derive(Clone)]
pub struct Message(raft::eraftpb::Message);

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {{ term: {}, reject: {} }}", self.0.msg_type, self.0.term, self.0.reject)
    }
}

pub struct Raft {
    variant: Variant,
    disk: MemStorage,
    node: Option<RawNode<MemStorage>>,
    applied: Vec<Value>,
    timeout: Tick,
}

impl Raft {
    fn drive(&mut self, cx: &mut Context<Message>, input: impl FnOnce(&mut RawNode<MemStorage>)) {
        let Some(mut node) = self.node.take() else { return };
        EXPECTS_PANIC.set(self.variant == Variant::AnyLog);
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
            input(&mut node);
            while node.has_ready() {
                self.handle_ready(cx, &mut node);
            }
        }));
        assert!(EXPECTS_PANIC.take() || outcome.is_ok(), "raft-rs has failed with all its rules");
        self.node = outcome.ok().map(|()| node);
    }

    fn handle_ready(&mut self, cx: &mut Context<Message>, node: &mut RawNode<MemStorage>) {
        let mut ready = node.ready();
        self.disk.wl().append(ready.entries()).expect("memory takes it");
        self.disk.wl().set_hardstate(node.raft.hard_state());
        let (early, persisted) = (ready.take_messages(), ready.take_persisted_messages());
        let committed = ready.take_committed_entries();
        let mut rest = node.advance(ready);
        for it in early.into_iter().chain(persisted).chain(rest.take_messages()) {
            cx.send(it.to as Id - 1, Message(it));
        }
        for entry in committed.into_iter().chain(rest.take_committed_entries()) {
            let value = entry.data[..].try_into().map_or(NO_OP, Value::from_be_bytes);
            self.applied.push(value);
            cx.acknowledged.push(value);
        }
        node.advance_apply();
    }
}

impl Model for Raft {
    type Variant = Variant;
    type Message = Message;

    fn new(_: Id, variant: Variant) -> Raft {
        let disk = MemStorage::new_with_conf_state((1..=NODES as u64, []));
        Raft { variant, disk, node: None, applied: Vec::new(), timeout: TIMEOUT }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        let config = Config {
            election_tick: TIMEOUT,
            heartbeat_tick: HEARTBEAT,
            pre_vote: true,
            check_quorum: true,
            max_size_per_msg: raft::NO_LIMIT,
            ..Config::new(cx.me as u64 + 1)
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        self.node = Some(RawNode::new(&config, self.disk.clone(), &logger).expect("the settings are valid"));
        self.applied.clear();
        self.drive(cx, |_| {});
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        let Some(node) = &mut self.node else { return };
        // The timeout that raft-rs draws does not come from the seed.
        if node.raft.election_elapsed == 0 {
            self.timeout = cx.random_deadline() - cx.now;
        }
        node.raft.set_randomized_election_timeout(self.timeout);
        self.drive(cx, |it| _ = it.tick());
    }

    fn receive(&mut self, cx: &mut Context<Message>, _: Id, Message(mut message): Message) {
        if self.variant == Variant::AnyLog && matches!(message.msg_type, MsgRequestPreVote | MsgRequestVote) {
            message.log_term = u64::MAX;
        }
        self.drive(cx, |it| it.step(message).expect("it comes from a member"));
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        self.drive(cx, |it| it.propose(Vec::new(), value.to_be_bytes().to_vec()).expect("it leads"));
    }

    fn leads(&self) -> Option<usize> {
        self.node.as_ref().filter(|it| it.raft.state == StateRole::Leader).map(|it| it.raft.term as usize)
    }

    fn data(&self) -> Vec<Value> {
        self.applied.clone()
    }

    fn elects(Message(it): &Message) -> bool {
        matches!(it.msg_type, MsgRequestPreVote | MsgRequestPreVoteResponse | MsgRequestVote | MsgRequestVoteResponse)
    }
}
