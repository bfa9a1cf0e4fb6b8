//! Turns what simulated clients ask into RocketMQ's requests, and the broker's answers into what clients learn. The
//! answers are the broker's own. A planted bug is an effect that is wrong.

mod orderly;
mod pops;
mod producers;

use super::Broker;
use super::service::Requester;
use crate::checks::{Answerer, Commit};
use crate::ctx::{NodeId, SimContext};
use crate::mutants::Mutant;
use crate::orderly::OrderlyRequest;
use crate::packet::{HalfMessage, Packet, Popped, Sending, Sent, SetId, Settling, TransactionState};
use crate::records::{QUEUES, Topic, Written, queue_of};
use proto::code::{request, response};
use proto::header::{
    CreateTopicRequest, DeleteTopicRequest, OffsetResponse, PullMessageRequest, PullMessageResponse,
    QueryConsumerOffsetRequest, SendMessageRequest, SendMessageResponse, UpdateConsumerOffsetRequest, pull_sys_flag,
};
use proto::message::parse_offset_message_id;
use proto::remoting::Frame;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use proto::{Epoch, properties};

/// The consumer group that reads the set's queues.
const GROUP: &str = "g";
/// The longest body of a message, in bytes.
const BODY: u64 = 250;
/// When the broker first asks about a transaction, and how often, in ms.
pub const FIRST_CHECK_MS: u64 = 1_000;
pub const CHECK_INTERVAL_MS: u64 = 1_500;
/// The delays of the levels, and how many there are.
pub const DELAYS: &str = "1s 2s 4s";
pub const LEVELS: u64 = 3;

/// What a client has asked.
#[derive(Clone, Debug)]
pub(super) enum Asked {
    Send(Sending),
    Pull { queue: usize, at: i64 },
    Commit(Commit),
    CheckOffset { queue: usize },
    Orderly { request: OrderlyRequest, asked_at: u64 },
    Query { queue: usize },
    Create(u32),
    Delete,
    Heartbeat,
    End { half: HalfMessage, state: TransactionState, answers: bool },
    Recall { message: u32, handle: String },
    Pop,
    Settle { popped: Popped, how: Settling },
}

pub fn topic_name(topic: u32) -> String {
    format!("topic-{topic}")
}

/// Who asks, and whether the broker is master.
struct Asking {
    client: NodeId,
    broker: NodeId,
    set: SetId,
    master: bool,
}

impl Asked {
    fn command(&self, ctx: &mut SimContext, asking: &Asking) -> Frame {
        let (consumer_group, topic) = (GROUP.to_owned(), Topic::Read.name().to_owned());
        match *self {
            Asked::Send(sending) => {
                let Sending { message, topic: target, .. } = sending;
                // A repeat has to draw the same.
                let mut of_message = crate::rng::Rng::new(message.into());
                let rng = if ctx.profile.deduplicates { &mut of_message } else { &mut ctx.rng };
                let body = Written::body(message, rng.below(BODY) as usize);
                let mut own = String::new();
                properties::push(&mut own, properties::UNIQ_KEY, &format!("{message:032X}"));
                if target == Topic::Delayed {
                    properties::push(&mut own, properties::DELAY, &rng.between(1, LEVELS).to_string());
                }
                producers::mark(&mut own, ctx, sending, asking);
                let forgets_queue = target == Topic::Delayed && ctx.is(Mutant::ForgetsQueueOfDelayed);
                let has_own_topic = matches!(target, Topic::Remade | Topic::Popped);
                let header = SendMessageRequest {
                    producer_group: producers::group(asking.client),
                    topic: if has_own_topic { target.name().to_owned() } else { topic },
                    default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(),
                    default_topic_queue_nums: QUEUES as i32,
                    queue_id: if forgets_queue { 0 } else { queue_of(message) as i32 },
                    born_timestamp: i64::from(message),
                    properties: Some(own),
                    ..SendMessageRequest::default()
                };
                let send = Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body);
                let is_marked = ctx.profile.deduplicates && !ctx.is(Mutant::StoresRepeats);
                if is_marked { send.with_ext(proto::forward::UNIQUE_IDS, true) } else { send }
            }
            Asked::Pull { queue, at } => Frame::request(request::PULL_MESSAGE).with_header(&PullMessageRequest {
                consumer_group,
                topic,
                queue_id: queue as i32,
                queue_offset: at,
                max_msg_nums: 32,
                sys_flag: pull_sys_flag::SUBSCRIPTION,
                subscription: Some("*".to_owned()),
                ..PullMessageRequest::default()
            }),
            Asked::Commit(Commit { queue, offset: commit_offset, .. }) => {
                let queue_id = queue as i32;
                let header = UpdateConsumerOffsetRequest { consumer_group, topic, queue_id, commit_offset };
                Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&header)
            }
            Asked::Query { queue } | Asked::CheckOffset { queue } => {
                let header = QueryConsumerOffsetRequest {
                    consumer_group,
                    topic,
                    queue_id: queue as i32,
                    ..QueryConsumerOffsetRequest::default()
                };
                Frame::request(request::QUERY_CONSUMER_OFFSET).with_header(&header)
            }
            Asked::Create(topic) => Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&CreateTopicRequest {
                topic: topic_name(topic),
                read_queue_nums: 1,
                write_queue_nums: 1,
                perm: 6,
                ..CreateTopicRequest::default()
            }),
            Asked::Delete => {
                let header = DeleteTopicRequest { topic: Topic::Remade.name().to_owned() };
                Frame::request(request::DELETE_TOPIC_IN_BROKER).with_header(&header)
            }
            Asked::Heartbeat => producers::heartbeat(asking.client),
            Asked::End { half, state, answers } => producers::end(asking.client, half, state, answers),
            Asked::Recall { ref handle, .. } => producers::recall(asking.client, handle),
            Asked::Orderly { request, .. } => orderly::frame(asking.set, request),
            Asked::Pop => pops::pop(ctx.is(Mutant::ShowsPoppedTooSoon)),
            Asked::Settle { ref popped, how } => pops::settle(popped, how),
        }
    }
}

impl Broker {
    /// Passes a client's request to the service.
    pub(super) fn on_client(&mut self, ctx: &mut SimContext, client: NodeId, packet: &Packet) {
        let asked = match *packet {
            Packet::Send(sending) => Asked::Send(sending),
            Packet::Pull { queue, at } => Asked::Pull { queue, at },
            Packet::Commit { queue, offset } => Asked::Commit(Commit { asked_at: ctx.now, queue, offset }),
            Packet::OrderlyRequest(request) => Asked::Orderly { request, asked_at: ctx.now },
            Packet::Query { queue } => Asked::Query { queue },
            Packet::Create { topic } => Asked::Create(topic),
            Packet::Delete => Asked::Delete,
            Packet::Heartbeat => Asked::Heartbeat,
            Packet::End { half, state, answers } => Asked::End { half, state, answers },
            Packet::Recall { message, ref handle } => Asked::Recall { message, handle: handle.clone() },
            Packet::Pop => Asked::Pop,
            Packet::Settle { ref popped, how } => Asked::Settle { popped: popped.clone(), how },
            _ => return,
        };
        if ctx.is(Mutant::ShowsUnconfirmed) && matches!(asked, Asked::Pull { .. }) {
            self.disk.show_all();
        }
        if matches!(asked, Asked::Send(_)) && self.misserves(ctx, client, packet) {
            return;
        }
        let acknowledges_alone = ctx.is(Mutant::AcknowledgesTopicsAlone);
        if let (Asked::Create(topic), Some(epoch), true) = (&asked, self.leads(), acknowledges_alone) {
            ctx.truth(self.set).topic_acknowledged(*topic, epoch);
        }
        let Some(asked) = self.mistaken(ctx, asked) else { return };
        if let Asked::Commit(commit) = asked {
            ctx.truth(self.set).commit_arrives(commit);
            // This commit would hide that the one before is lost.
            if self.leads().is_some() {
                self.ask_service(ctx, client, Asked::CheckOffset { queue: commit.queue });
            }
        }
        self.ask_service(ctx, client, asked);
    }

    /// This broker as the master of `epoch` that answers a consumer now.
    fn answerer(&self, ctx: &SimContext, epoch: Epoch) -> Answerer {
        let minimum = ctx.profile.highest_minimum();
        let has_minimum = self.members_to_wait_for(minimum).is_some() && !ctx.truths[self.set.0].is_below(minimum);
        Answerer { epoch, binds_successors: has_minimum && ctx.profile.copies == 0 && ctx.profile.java.is_empty() }
    }

    fn ask_service(&mut self, ctx: &mut SimContext, client: NodeId, asked: Asked) {
        let epoch = self.leads();
        let asking = Asking { client, broker: self.node, set: self.set, master: epoch.is_some() };
        let command = asked.command(ctx, &asking);
        if let Some(it) = &mut self.process {
            it.service.ask(client, asked, epoch, command);
        }
    }

    /// For planted bugs: returns the request as the broker takes it. `None` if it is answered and lost.
    fn mistaken(&mut self, ctx: &mut SimContext, asked: Asked) -> Option<Asked> {
        match (ctx.mutant, asked) {
            (Some(Mutant::RecallsInVain), Asked::Recall { message, .. }) => {
                ctx.truth(self.set).recalled(message, 0);
                None
            }
            (
                Some(Mutant::TakesUnknownForCommitted),
                Asked::End { half, answers, state: TransactionState::Unknown },
            ) => Some(Asked::End { half, answers, state: TransactionState::Commit }),
            (Some(Mutant::RoundsTimersDown), Asked::Send(it)) => {
                Some(Asked::Send(Sending { due: it.due - it.due % 1_000, ..it }))
            }
            (_, asked) => Some(asked),
        }
    }

    /// For planted bugs: returns whether the send is refused or stored without the service.
    fn misserves(&mut self, ctx: &mut SimContext, client: NodeId, packet: &Packet) -> bool {
        let (Packet::Send(Sending { message, .. }), now) = (packet, self.now(ctx)) else { return false };
        let (message, Some(it)) = (*message, &self.process) else { return false };
        if ctx.is(Mutant::StopsWithoutControllers) && now >= it.published.lease.lock().until() {
            ctx.datagram(self.node, client, Packet::Sent { message, result: Sent::Refused, waits: None });
            return true;
        }
        let deposed = ctx.is(Mutant::KeepsServingWhenDeposed) && it.led.is_some() && it.published.admit().is_err();
        if deposed && let Ok(end) = self.disk.append(self.set, message, 0) {
            ctx.truth(self.set).acknowledges(now, self.index, self.leads(), message, end);
        }
        deposed
    }

    pub(super) fn on_answered(&mut self, ctx: &mut SimContext, requester: Requester, answer: Frame) {
        if ctx.burns() {
            return;
        }
        match requester {
            Requester::Replica { conn, opaque, sent, pops } => {
                if pops {
                    self.popped(ctx, self.leads(), &answer);
                }
                if let Some(message) = sent {
                    self.tell_stored(ctx, message, &answer);
                }
                ctx.send(conn, self.node, Packet::Remoting(Box::new(answer.answering(opaque))));
            }
            Requester::Client(client, asked, epoch) => {
                let epoch = epoch.filter(|it| self.leads() == Some(*it));
                if let Some(learned) = self.learned(ctx, asked, epoch, &answer) {
                    ctx.datagram(self.node, client, learned);
                }
            }
        }
    }

    /// Returns what the client learns from an answer. `epoch`: this broker has led it since it was asked.
    fn learned(&mut self, ctx: &mut SimContext, asked: Asked, epoch: Option<Epoch>, answer: &Frame) -> Option<Packet> {
        let master = self.leads().is_some();
        match asked {
            Asked::Send(Sending { message, topic, .. }) => {
                self.tell_stored(ctx, message, answer);
                let result = match answer.code {
                    response::SUCCESS => Sent::Acknowledged,
                    response::FLUSH_DISK_TIMEOUT | response::FLUSH_SLAVE_TIMEOUT => Sent::Unknown,
                    _ => Sent::Refused,
                };
                let waits = producers::waits(message, topic, answer).map(Box::new);
                Some(Packet::Sent { message, result, waits })
            }
            Asked::Pull { queue, at } => {
                let header: PullMessageResponse = answer.header().unwrap_or_default();
                let messages = match answer.code {
                    response::SUCCESS => self.disk.entries(&answer.body),
                    _ => Vec::new(),
                };
                let moved = answer.code == response::PULL_OFFSET_MOVED;
                let known = matches!(answer.code, response::SUCCESS | response::PULL_NOT_FOUND) || moved;
                let next = if known { header.next_begin_offset } else { at };
                Some(Packet::Pulled { queue, at, messages, next, moved, master })
            }
            Asked::Query { queue } => {
                let offset = answer.header::<OffsetResponse>().ok().map(|it| it.offset);
                let known = matches!(answer.code, response::SUCCESS | response::QUERY_NOT_FOUND);
                if master && self.offsets_are_corrected() {
                    ctx.truth(self.set).offset_told(self.index, offset.unwrap_or(0), self.disk.queue_end(queue));
                }
                Some(Packet::Committed { queue, offset, known, master })
            }
            Asked::Create(topic) => {
                if let (response::SUCCESS, Some(epoch)) = (answer.code, self.leads()) {
                    ctx.truth(self.set).topic_acknowledged(topic, epoch);
                }
                None
            }
            Asked::Delete => {
                if answer.code == response::SUCCESS {
                    let now = ctx.now;
                    ctx.truth(self.set).topic_was_deleted(now);
                }
                None
            }
            Asked::Recall { message, .. } => {
                if answer.code == response::SUCCESS {
                    let process = epoch.and(self.process.as_ref());
                    let ahead = process.and_then(|it| it.service.embedded.catalog().timers(|timers| timers.ahead));
                    ctx.truth(self.set).recalled(message, ahead.map_or(0, |it| it.0.0.due()));
                }
                None
            }
            Asked::Pop => Some(Packet::Popped(self.popped(ctx, epoch, answer))),
            Asked::Settle { popped, how } => self.settled(ctx, popped, how, epoch, answer),
            Asked::Orderly { request, asked_at } => {
                let answerer = epoch.map(|epoch| self.answerer(ctx, epoch));
                self.orderly_answer(ctx, request, asked_at, answerer, answer).map(Packet::OrderlyAnswer)
            }
            Asked::Commit(commit) if answer.code == response::SUCCESS => {
                let answerer = self.answerer(ctx, epoch?);
                ctx.truth(self.set).answers_commit(answerer, commit);
                None
            }
            Asked::CheckOffset { queue } if matches!(answer.code, response::SUCCESS | response::QUERY_NOT_FOUND) => {
                let offset = answer.header::<OffsetResponse>().map_or(0, |header| header.offset);
                ctx.truth(self.set).verify_offset(epoch?, queue, offset);
                None
            }
            Asked::Commit(_) | Asked::CheckOffset { .. } | Asked::Heartbeat | Asked::End { .. } => None,
        }
    }

    /// Tells the checks if an answer says that the message is stored.
    fn tell_stored(&mut self, ctx: &mut SimContext, message: u32, answer: &Frame) {
        if answer.code != response::SUCCESS {
            return;
        }
        let id = answer.header::<SendMessageResponse>().map(|it| it.msg_id).unwrap_or_default();
        let Some((_, at)) = parse_offset_message_id(&id) else {
            return self.fails(ctx, "loss", format_args!("does not say where message {message} is: `{id}`"));
        };
        // A new master may pass on the answer of the one before. That one has counted copies in its own set (S4).
        let written_at = self.disk.records.at(at).and_then(|it| it.written).map(|it| it.0.epoch);
        let is_own = |epoch: &Epoch| ctx.profile.copies == 0 || written_at.is_none_or(|it| it == *epoch);
        match self.leads().filter(is_own) {
            Some(epoch) => {
                let Some(entry) = self.disk.records.at(at) else {
                    return self.fails(ctx, "loss", format_args!("says that message {message} is at {at}, it is not"));
                };
                let now = ctx.now;
                ctx.truth(self.set).acknowledges(now, self.index, Some(epoch), message, entry.to);
            }
            None => ctx.truth(self.set).passed_on(self.index, message, at),
        }
    }
}
