//! Carries the calls of one client through a proxy to some broker. It loses answers, and breaks.

use crate::ctx::{NodeId, SimContext};
use crate::net::{ConnId, Incoming, Port};
use crate::packet::Packet;
use bytes::Bytes;
use std::collections::BTreeMap;

/// How many of 1,000 answers are lost while there are faults.
const LOST_ANSWERS: u64 = 8;

/// What passes between a proxy and a broker.
#[derive(Clone, Debug)]
pub enum GrpcFrame {
    Call(u64, Call),
    Cancel(u64),
    /// The messages of a call that has ended.
    Answer(u64, Vec<Bytes>),
}

#[derive(Clone, Debug)]
pub struct Call {
    pub client_id: String,
    pub sdk: Sdk,
    pub method: &'static str,
    /// `None` for a stream that stays open.
    pub timeout_ms: Option<u64>,
    pub request: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sdk {
    Java,
    Python,
    Go,
}

impl Sdk {
    pub fn language_and_version(self) -> (&'static str, &'static str) {
        match self {
            Sdk::Java => ("JAVA", "5.0.7"),
            Sdk::Python => ("PYTHON", "5.1.2"),
            Sdk::Go => ("GO", "5.1.4"),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Entrance {
    /// Has one connection for the client, and moves it to another broker when that fails.
    Mqproxy,
    /// Opens a connection for each call.
    Nginx,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    Unavailable,
    DeadlineExceeded,
}

pub type Outcome = Result<Vec<Bytes>, Failure>;

struct OpenCall {
    conn: ConnId,
    deadline: u64,
    is_answer_lost: bool,
}

pub struct Link {
    host: NodeId,
    pub client_id: String,
    pub sdk: Sdk,
    pub entrance: Entrance,
    /// When the link last broke or lost an answer.
    pub troubled_at: u64,
    broker: Option<NodeId>,
    shared: Option<ConnId>,
    down_until: u64,
    open: BTreeMap<u64, OpenCall>,
    ended: BTreeMap<u64, Outcome>,
    next_call: u64,
}

impl Link {
    pub fn new(host: NodeId, client_id: String, sdk: Sdk, entrance: Entrance) -> Link {
        Link {
            host,
            client_id,
            sdk,
            entrance,
            troubled_at: 0,
            broker: None,
            shared: None,
            down_until: 0,
            open: BTreeMap::new(),
            ended: BTreeMap::new(),
            next_call: 0,
        }
    }

    /// Returns the number by which [`Link::outcome`] knows the call.
    pub fn call(
        &mut self,
        ctx: &mut SimContext,
        method: &'static str,
        timeout_ms: Option<u64>,
        request: &impl prost::Message,
    ) -> u64 {
        self.next_call += 1;
        if ctx.now < self.down_until {
            self.ended.insert(self.next_call, Err(Failure::Unavailable));
            return self.next_call;
        }
        let any_broker = ctx.rng.below(ctx.profile.brokers() as u64) as usize;
        let broker = *self.broker.get_or_insert(ctx.broker(any_broker));
        let conn = match self.entrance {
            Entrance::Mqproxy => *self.shared.get_or_insert_with(|| ctx.connect(self.host, broker, Port::Main)),
            Entrance::Nginx => ctx.connect(self.host, broker, Port::Main),
        };
        let call = Call {
            client_id: self.client_id.clone(),
            sdk: self.sdk,
            method,
            timeout_ms,
            request: request.encode_to_vec(),
        };
        ctx.send(conn, self.host, Packet::Grpc(Box::new(GrpcFrame::Call(self.next_call, call))));
        let deadline = timeout_ms.map_or(u64::MAX, |timeout| ctx.now + timeout * 1_000);
        self.open.insert(self.next_call, OpenCall { conn, deadline, is_answer_lost: false });
        self.next_call
    }

    /// `None` while the call is open.
    pub fn outcome(&mut self, call: u64) -> Option<Outcome> {
        self.ended.remove(&call)
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) {
        if self.shared != Some(conn) && self.open.values().all(|call| call.conn != conn) {
            return;
        }
        match incoming {
            Incoming::Failed | Incoming::Closed => self.cut(ctx, 0),
            Incoming::Data(Packet::Grpc(frame)) => {
                let GrpcFrame::Answer(number, messages) = &**frame else { return };
                let Some(call) = self.open.get_mut(number) else { return };
                if ctx.now >= ctx.profile.faults_until || !ctx.rng.chance(LOST_ANSWERS) {
                    return self.end(ctx, *number, Ok(messages.clone()));
                }
                ctx.say(self.host, format_args!("{} loses the answer to call {number}", self.client_id));
                call.is_answer_lost = true;
                self.troubled_at = ctx.now;
                if ctx.rng.chance(500) {
                    self.cut(ctx, 0);
                }
            }
            _ => {}
        }
    }

    /// Ends the calls whose time is over. A proxy leaves a broker that does not answer.
    pub fn on_tick(&mut self, ctx: &mut SimContext) {
        while let Some((number, call)) = self.open.iter().find(|(_, call)| ctx.now >= call.deadline) {
            let number = *number;
            let is_broker_silent = !call.is_answer_lost;
            ctx.send(call.conn, self.host, Packet::Grpc(Box::new(GrpcFrame::Cancel(number))));
            self.end(ctx, number, Err(Failure::DeadlineExceeded));
            if is_broker_silent {
                self.cut(ctx, 0);
            }
        }
    }

    /// Breaks all calls. Those from `back_at` on may reach another broker.
    pub fn cut(&mut self, ctx: &mut SimContext, back_at: u64) {
        while let Some(number) = self.open.keys().next().copied() {
            self.end(ctx, number, Err(Failure::Unavailable));
        }
        if let Some(conn) = self.shared.take() {
            ctx.close(conn, self.host);
        }
        self.broker = self.broker.filter(|_| ctx.rng.chance(300));
        self.down_until = self.down_until.max(back_at);
        self.troubled_at = ctx.now;
    }

    fn end(&mut self, ctx: &mut SimContext, number: u64, outcome: Outcome) {
        if let Some(call) = self.open.remove(&number).filter(|_| self.entrance == Entrance::Nginx) {
            ctx.close(call.conn, self.host);
        }
        self.ended.insert(number, outcome);
    }
}
