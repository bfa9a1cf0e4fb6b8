//! The messages between simulated processes: requests of RocketMQ and of Baton, decoded.

use crate::orderly::{OrderlyAnswer, OrderlyRequest};
use crate::records::{Entry, Topic};
use crate::sdk::GrpcFrame;
use controller::liveness::Heartbeat;
use controller::raft::Hello;
use ha::replica::role::BrokerSetView;
use proto::ha::{MasterHandshake, SlaveHandshake, TransferHeader};
use proto::header::HoldWritesRequest;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, Millis, Offset};
use raft::eraftpb::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The number of a broker set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SetId(pub usize);

/// Names of the sets, by their number.
const SET_NAMES: [&str; 2] = ["a", "b"];

impl SetId {
    pub fn name(self) -> &'static str {
        SET_NAMES[self.0]
    }

    pub fn named(name: &str) -> Option<SetId> {
        SET_NAMES.iter().position(|it| *it == name).map(SetId)
    }
}

#[derive(Clone, Debug)]
pub enum Packet {
    Call {
        id: u64,
        /// The broker set that the request is about.
        set: SetId,
        request: Request,
    },
    Reply {
        id: u64,
        reply: Reply,
    },
    /// NOTIFY_BROKER_ROLE_CHANGED (1008), for one of RocketMQ's brokers.
    Notify(Box<BrokerSetView>),
    SlaveHandshake(Box<SlaveHandshake>),
    Ack(Offset),
    MasterHandshake(Box<MasterHandshake>),
    /// The header of a replication packet and the beginning of its body. The rest follows as `Body`.
    Transfer(TransferHeader, Vec<u8>),
    Body(Vec<u8>),
    /// Between controllers. A message without Raft content only introduces the sender.
    Raft {
        to: u64,
        hello: Arc<Hello>,
        message: Option<Box<Message>>,
    },
    /// The sender refuses the controller with that directory for good.
    Banned {
        directory: u64,
        why: String,
    },
    /// A controller with an empty disk asks for its Raft id. `life` is the number of its process.
    Join {
        name: String,
        life: Option<u32>,
    },
    Joined {
        life: Option<u32>,
        raft_id: u64,
    },
    /// A request to or from one of Baton's brokers, or the answer.
    Remoting(Box<Frame>),
    /// Between a proxy and a broker.
    Grpc(Box<GrpcFrame>),
    /// A message of a client. `Sent` tells the client the result.
    Send(Sending),
    Sent {
        message: u32,
        result: Sent,
        waits: Option<Box<Waits>>,
    },
    /// A producer registers its group, so that the broker can ask it about transactions.
    Heartbeat,
    /// A producer ends a transaction. `answers`: because the broker has asked.
    End {
        half: HalfMessage,
        state: TransactionState,
        answers: bool,
    },
    /// The broker asks a producer how a transaction has ended.
    Check(HalfMessage),
    /// A producer recalls a timer.
    Recall {
        message: u32,
        handle: String,
    },
    /// A consumer pops messages of [`Topic::Popped`].
    Pop,
    Popped(Vec<Popped>),
    /// A consumer says what has become of a popped message.
    Settle {
        popped: Popped,
        how: Settling,
    },
    /// The message is kept, under this receipt.
    Kept(Popped),
    OrderlyRequest(OrderlyRequest),
    OrderlyAnswer(OrderlyAnswer),
    /// A consumer asks for messages from the queue offset `at` on.
    Pull {
        queue: usize,
        at: i64,
    },
    Pulled {
        queue: usize,
        at: i64,
        messages: Vec<Entry>,
        /// The queue offset at which the consumer continues.
        next: i64,
        /// Whether `at` was outside the queue.
        moved: bool,
        master: bool,
    },
    /// A consumer group commits its offset. `Query` asks for the committed one.
    Commit {
        queue: usize,
        offset: i64,
    },
    Query {
        queue: usize,
    },
    /// `known`: the broker knows whether the group has an offset.
    Committed {
        queue: usize,
        offset: Option<i64>,
        known: bool,
        master: bool,
    },
    /// An operator creates a topic.
    Create {
        topic: u32,
    },
    /// An operator deletes [`Topic::Remade`]. The next message to it makes it anew.
    Delete,
}

#[derive(Clone, Copy, Debug)]
pub struct Sending {
    pub message: u32,
    /// [`Topic::Delayed`], [`Topic::Timer`], [`Topic::Half`]: the message waits before it reaches [`Topic::Read`].
    pub topic: Topic,
    /// When a timer is due: the producer's wall clock in ms. 0 for other messages.
    pub due: i64,
}

impl Sending {
    /// Whether a timer is sent with a delay instead of a time. The master then adds the delay to its own clock.
    pub fn has_delay(message: u32) -> bool {
        message.is_multiple_of(4)
    }
}

/// What a producer can do with a message that waits in the broker.
#[derive(Clone, Debug)]
pub enum Waits {
    ForEnd(HalfMessage),
    /// With the handle that recalls the message.
    ForTime(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfMessage {
    pub message: u32,
    pub queue_offset: i64,
    /// Its offset in the log.
    pub position: Offset,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionState {
    Commit,
    Rollback,
    /// The producer does not know yet.
    Unknown,
}

/// A message as the consumer has popped it.
#[derive(Clone, Debug)]
pub struct Popped {
    pub message: u32,
    /// The topic from which it was popped, its queue, and its offset there.
    pub topic: String,
    pub queue_id: i32,
    pub queue_offset: i64,
    /// Its offset in the log.
    pub position: Offset,
    /// The receipt handle.
    pub handle: String,
}

/// A request of RocketMQ's brokers, of operators or of controllers. Baton's brokers send [`Packet::Remoting`].
#[derive(Clone, Debug)]
pub enum Request {
    Metadata,
    NextId,
    ApplyId {
        id: BrokerId,
        check_code: String,
    },
    Register {
        id: BrokerId,
        address: String,
    },
    Elect {
        id: BrokerId,
    },
    Poll,
    Alter {
        master: BrokerId,
        epoch: Epoch,
        set: BTreeSet<BrokerId>,
        set_epoch: i32,
    },
    Heartbeat(Box<Heartbeat>),
    IndirectCheck {
        id: BrokerId,
    },
    /// An operator's switchover.
    Switchover,
    /// `electMaster` without an id. `Designate` is the command with an id.
    ElectBest,
    Designate {
        id: BrokerId,
    },
    Clean {
        ids: BTreeSet<BrokerId>,
    },
    Hold(Box<HoldWritesRequest>),
    Release(Epoch),
}

#[derive(Clone, Debug)]
pub enum Reply {
    Metadata {
        leader: Option<usize>,
    },
    Id(BrokerId),
    Done,
    View(Box<BrokerSetView>),
    Unregistered,
    Failed,
    /// The controllers decided against the request.
    Refused,
    Altered {
        set: BTreeSet<BrokerId>,
        epoch: i32,
    },
    IndirectCheck(Option<(Millis, usize)>),
    Held(Result<Offset, String>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    Acknowledged,
    /// The broker did not store the message.
    Refused,
    /// The broker may have stored the message.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settling {
    Ack,
    /// Keeps the message for longer, under a new handle.
    Change,
    /// The same under the old handle, as a replica does for a gRPC client.
    Renew,
    DeadLetter,
}
