//! The consumer of one group of the ledger, as a client that wants only new messages behaves. It has one request open
//! at a time. Now and then it stops for a while, and forgets all that it knew.

use super::calls::{CallId, Calls, Outcome, Route, is_success};
use crate::ctx::{NodeId, SimContext};
use crate::net::{ConnId, Incoming};
use crate::packet::SetId;
use crate::sdk::consumer::messages_of;
use crate::sdk::link::{Entrance, Link, Sdk};
use proto::body::{ConsumerData, HeartbeatData, SubscriptionData};
use proto::code::{request, response};
use proto::grpc::v2::{self, Resource};
use proto::header::{
    AckMessageRequest, GetMaxOffsetRequest, OffsetResponse, PopMessageRequest, PopMessageResponse, PullMessageRequest,
    PullMessageResponse, QueryConsumerOffsetRequest, UpdateConsumerOffsetRequest, pull_sys_flag,
};
use proto::message::{Record, records};
use proto::pop::{INIT_MODE_MAX, ReceiptHandle, marked_topic};
use proto::properties;
use proto::remoting::Frame;
use std::collections::BTreeMap;

const INVISIBLE_MS: i64 = 3_000;
const TIMEOUT_MS: u64 = 3_000;
/// After a request that has brought nothing.
const LONGEST_PAUSE_US: u64 = 500_000;
/// Of 1,000 requests so many are the last of a process, which is away for at most so many microseconds.
const RESTARTS: u64 = 8;
const LONGEST_ABSENCE_US: u64 = 40_000_000;
/// Of 1,000 popped messages so many fail, and come again.
const FAILURES: u64 = 50;
/// Of 1,000 pulls so many follow a heartbeat.
const HEARTBEATS: u64 = 50;

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Pull,
    Pop,
    Grpc,
}

impl Kind {
    pub const ALL: [Kind; 3] = [Kind::Pull, Kind::Pop, Kind::Grpc];
}

enum Client {
    Pull {
        positions: BTreeMap<i32, i64>,
        asked: Option<(Question, CallId)>,
    },
    /// The call is a pop, or else an acknowledgement.
    Pop {
        unacknowledged: Vec<AckMessageRequest>,
        call: Option<(bool, CallId)>,
    },
    Grpc {
        link: Box<Link>,
        handles: Vec<String>,
        call: Option<(bool, u64)>,
    },
}

/// What a consumer that pulls asks, about which queue.
#[derive(Clone, Copy)]
enum Question {
    Heartbeat(i32),
    Offset(i32),
    End(i32),
    Messages(i32),
    Commit(i32),
}

pub struct Consumer {
    host: NodeId,
    pub group: String,
    topic: String,
    pub route: Route,
    client: Client,
    goes_on_at: u64,
    /// When a broker has first shown that it has the group's progress.
    pub has_read_at: Option<u64>,
}

fn number(body: &[u8]) -> u32 {
    u32::from_be_bytes(*body.first_chunk().expect("a number"))
}

fn all_records(answer: &Frame) -> impl Iterator<Item = Record<'_>> {
    records(&answer.body).map(|record| record.expect("a whole record"))
}

impl Consumer {
    pub fn new(host: NodeId, group: String, topic: &str, kind: Kind, route: Route, comes_at: u64) -> Consumer {
        let entrance = if route == Route::Proxied { Entrance::Mqproxy } else { Entrance::Nginx };
        let client = match kind {
            Kind::Pull => Client::Pull { positions: BTreeMap::new(), asked: None },
            Kind::Pop => Client::Pop { unacknowledged: Vec::new(), call: None },
            Kind::Grpc => {
                let link = Box::new(Link::new(host, group.clone(), Sdk::Java, entrance));
                Client::Grpc { link, handles: Vec::new(), call: None }
            }
        };
        Consumer { host, group, topic: topic.to_owned(), route, client, goes_on_at: comes_at, has_read_at: None }
    }

    pub fn kind(&self) -> Kind {
        match self.client {
            Client::Pull { .. } => Kind::Pull,
            Client::Pop { .. } => Kind::Pop,
            Client::Grpc { .. } => Kind::Grpc,
        }
    }

    pub fn on_incoming(&mut self, ctx: &mut SimContext, conn: ConnId, incoming: &Incoming) {
        if let Client::Grpc { link, .. } = &mut self.client {
            link.on_incoming(ctx, conn, incoming);
        }
    }

    /// Ends the process, with whatever it has not committed or acknowledged.
    pub fn stop(&mut self, ctx: &mut SimContext) {
        match &mut self.client {
            Client::Pull { positions, asked } => (*positions, *asked) = Default::default(),
            Client::Pop { unacknowledged, call } => (*unacknowledged, *call) = Default::default(),
            Client::Grpc { link, handles, call } => {
                link.cut(ctx, 0);
                (*handles, *call) = Default::default();
            }
        }
    }

    /// Returns the messages that the application has finished.
    pub fn work(&mut self, ctx: &mut SimContext, calls: &mut Calls, queues: i32) -> Vec<u32> {
        if ctx.now < self.goes_on_at {
            return Vec::new();
        }
        let finished = match self.kind() {
            Kind::Pull => self.pull(ctx, calls, queues),
            Kind::Pop => self.pop(ctx, calls),
            Kind::Grpc => self.receive(ctx),
        };
        let Some(finished) = finished else { return Vec::new() };
        if ctx.now < ctx.profile.faults_until && ctx.rng.chance(RESTARTS) {
            self.stop(ctx);
            self.goes_on_at = ctx.now + ctx.rng.below(LONGEST_ABSENCE_US);
            ctx.say(self.host, format_args!("{} is away until {} ms", self.group, self.goes_on_at / 1_000));
        } else if finished.is_empty() {
            self.goes_on_at = ctx.now + ctx.rng.below(LONGEST_PAUSE_US);
        }
        finished
    }

    /// `None` while a round of requests is under way, as for [`Consumer::pop`] and [`Consumer::receive`].
    fn pull(&mut self, ctx: &mut SimContext, calls: &mut Calls, queues: i32) -> Option<Vec<u32>> {
        let Client::Pull { positions, asked } = &mut self.client else { return None };
        let (next, finished) = match *asked {
            None => {
                let queue = ctx.rng.below(queues.max(1) as u64) as i32;
                let is_known = positions.contains_key(&queue) && !ctx.rng.chance(HEARTBEATS);
                (Some(if is_known { Question::Messages(queue) } else { Question::Heartbeat(queue) }), None)
            }
            Some((question, call)) => {
                let outcome = calls.outcome(call)?;
                if matches!(question, Question::Commit(_)) && is_success(&outcome) {
                    self.has_read_at.get_or_insert(ctx.now);
                }
                answered(positions, question, outcome)
            }
        };
        let position = |queue| positions[&queue];
        let request = next.map(|question| question.request(&self.group, &self.topic, position));
        *asked = next.zip(request).map(|(question, request)| (question, calls.call(ctx, self.route, request)));
        finished
    }

    fn pop(&mut self, ctx: &mut SimContext, calls: &mut Calls) -> Option<Vec<u32>> {
        let Client::Pop { unacknowledged, call } = &mut self.client else { return None };
        let Some((is_pop, id)) = *call else {
            let ack = unacknowledged.pop().map(|ack| Frame::request(request::ACK_MESSAGE).with_header(&ack));
            let pop = PopMessageRequest {
                consumer_group: self.group.clone(),
                topic: self.topic.clone(),
                queue_id: -1,
                max_msg_nums: 8,
                invisible_time: INVISIBLE_MS,
                init_mode: INIT_MODE_MAX,
                ..Default::default()
            };
            let pop = || Frame::request(request::POP_MESSAGE).with_header(&pop);
            *call = Some((ack.is_none(), calls.call(ctx, self.route, ack.unwrap_or_else(pop))));
            return None;
        };
        let outcome = calls.outcome(id)?;
        *call = None;
        let Some(answer) = outcome.filter(|it| it.code == response::SUCCESS) else { return is_pop.then(Vec::new) };
        let PopMessageResponse { pop_time, revive_queue_id, .. } = is_pop.then(|| answer.header().ok())??;
        self.has_read_at.get_or_insert(ctx.now);
        let mut finished = Vec::new();
        for record in all_records(&answer).filter(|_| !ctx.rng.chance(FAILURES)) {
            let Record { topic, queue_id, queue_offset: offset, .. } = record;
            let handle = ReceiptHandle { pop_time, invisible_ms: INVISIBLE_MS, revive_queue_id };
            let of_retry = properties::get(record.properties, properties::POP_CK).map(str::to_owned);
            let extra_info = of_retry.unwrap_or_else(|| handle.text(offset, topic, SetId(0).name(), queue_id, offset));
            let mark = extra_info.split(' ').nth(4).expect("a mark");
            let topic = marked_topic(&self.group, topic, mark).expect("a known mark");
            unacknowledged.push(AckMessageRequest {
                consumer_group: self.group.clone(),
                topic,
                queue_id,
                extra_info,
                offset,
            });
            finished.push(number(record.body));
        }
        Some(finished)
    }

    fn receive(&mut self, ctx: &mut SimContext) -> Option<Vec<u32>> {
        let Client::Grpc { link, handles, call } = &mut self.client else { return None };
        link.on_tick(ctx);
        let (group, topic) = (Some(Resource::named(&self.group)), Some(Resource::named(&self.topic)));
        let Some((is_receive, id)) = *call else {
            let entry = |receipt_handle| v2::AckMessageEntry { receipt_handle, ..Default::default() };
            let entries: Vec<_> = handles.drain(..).map(entry).collect();
            if !entries.is_empty() {
                let request = v2::AckMessageRequest { group, topic, entries };
                *call = Some((false, link.call(ctx, "AckMessage", Some(TIMEOUT_MS), &request)));
                return None;
            }
            let broker = Some(v2::Broker { name: SetId(0).name().to_owned(), ..Default::default() });
            let request = v2::ReceiveMessageRequest {
                group,
                message_queue: Some(v2::MessageQueue { topic, broker, ..Default::default() }),
                batch_size: 8,
                invisible_duration: Some(v2::Duration::from_ms(INVISIBLE_MS)),
                long_polling_timeout: Some(v2::Duration::from_ms(1_000)),
                ..Default::default()
            };
            *call = Some((true, link.call(ctx, "ReceiveMessage", Some(1_000 + TIMEOUT_MS), &request)));
            return None;
        };
        let outcome = link.outcome(id)?;
        *call = None;
        let mut finished = Vec::new();
        for message in messages_of(is_receive.then_some(outcome)?).unwrap_or_default() {
            self.has_read_at.get_or_insert(ctx.now);
            if !ctx.rng.chance(FAILURES) {
                finished.push(number(&message.body));
                handles.extend(message.system_properties.and_then(|system| system.receipt_handle));
            }
        }
        Some(finished)
    }
}

/// Returns the next question, and the messages of a pull if the round is over or has brought some.
fn answered(
    positions: &mut BTreeMap<i32, i64>,
    question: Question,
    outcome: Outcome,
) -> (Option<Question>, Option<Vec<u32>>) {
    let Some(answer) = outcome else { return (None, Some(Vec::new())) };
    match (question, answer.code) {
        (Question::Heartbeat(queue), response::SUCCESS) if positions.contains_key(&queue) => {
            (Some(Question::Messages(queue)), None)
        }
        (Question::Heartbeat(queue), response::SUCCESS) => (Some(Question::Offset(queue)), None),
        (Question::Offset(queue), response::QUERY_NOT_FOUND) => (Some(Question::End(queue)), None),
        (Question::Offset(queue) | Question::End(queue), response::SUCCESS) => {
            positions.insert(queue, answer.header::<OffsetResponse>().expect("an offset").offset);
            (Some(Question::Commit(queue)), None)
        }
        (Question::Messages(queue), _) => {
            let Ok(PullMessageResponse { next_begin_offset: next, .. }) = answer.header() else {
                return (None, Some(Vec::new()));
            };
            let has_moved = positions.insert(queue, next) != Some(next);
            (
                has_moved.then_some(Question::Commit(queue)),
                Some(all_records(&answer).map(|it| number(it.body)).collect()),
            )
        }
        (Question::Commit(_), response::SUCCESS) => (None, None),
        _ => (None, Some(Vec::new())),
    }
}

impl Question {
    fn request(self, group: &str, topic: &str, position: impl Fn(i32) -> i64) -> Frame {
        let (consumer_group, topic) = (group.to_owned(), topic.to_owned());
        match self {
            Question::Heartbeat(_) => {
                let consumer = ConsumerData {
                    group_name: consumer_group,
                    consume_type: "CONSUME_PASSIVELY".into(),
                    consume_from_where: "CONSUME_FROM_LAST_OFFSET".into(),
                    message_model: "CLUSTERING".into(),
                    subscription_data_set: vec![SubscriptionData {
                        topic,
                        sub_string: "*".into(),
                        ..Default::default()
                    }],
                    ..Default::default()
                };
                let data = HeartbeatData {
                    client_id: "ledger".into(),
                    consumer_data_set: vec![consumer],
                    ..Default::default()
                };
                Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))
            }
            Question::Offset(queue_id) => Frame::request(request::QUERY_CONSUMER_OFFSET)
                .with_header(&QueryConsumerOffsetRequest { consumer_group, topic, queue_id, ..Default::default() }),
            Question::End(queue_id) => Frame::request(request::GET_MAX_OFFSET).with_header(&GetMaxOffsetRequest {
                topic,
                queue_id,
                ..Default::default()
            }),
            Question::Messages(queue_id) => Frame::request(request::PULL_MESSAGE).with_header(&PullMessageRequest {
                consumer_group,
                topic,
                queue_id,
                queue_offset: position(queue_id),
                max_msg_nums: 8,
                sys_flag: pull_sys_flag::SUBSCRIPTION,
                subscription: Some("*".into()),
                ..Default::default()
            }),
            Question::Commit(queue_id) => {
                Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&UpdateConsumerOffsetRequest {
                    consumer_group,
                    topic,
                    queue_id,
                    commit_offset: position(queue_id),
                })
            }
        }
    }
}
