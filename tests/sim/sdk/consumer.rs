//! A push consumer of an ordered group. It keeps one receive open for each queue, and works through each batch one
//! message after another.

use super::link::{Failure, Link, Outcome, Sdk};
use super::order::{Order, Queue, Received};
use super::{GROUP, INVISIBLE_MS, QUEUES};
use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::records::Topic;
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::settings::PubSub;
use proto::grpc::v2::telemetry_command::Command;
use proto::grpc::v2::{self, Code, Resource};
use std::collections::VecDeque;

const TIMEOUT_MS: u64 = 3_000;
const POLL_MS: u64 = 20_000;
const PAUSE_AFTER_FAILURE_US: u64 = 1_000_000;
const GO_PAUSE_AFTER_FAILURE_US: u64 = 20_000;
const HEARTBEAT_US: u64 = 10_000_000;
/// Of 1,000 messages so many take longer than the invisible time.
const SLOW_MESSAGES: u64 = 6;

pub struct Consumer {
    number: usize,
    telemetry: Step,
    heartbeat: Step,
    assignments: Vec<Assignment>,
    batches: Vec<Batch>,
    attempts: u64,
}

/// What a client repeats.
#[derive(Clone, Copy)]
enum Step {
    WaitsUntil(u64),
    Calling(u64),
}

struct Assignment {
    queue: Queue,
    step: Step,
    attempt: Option<u64>,
}

struct Batch {
    number: usize,
    /// The receipt handles of the messages that are not acknowledged.
    handles: VecDeque<String>,
    /// Of the first of them: the work, and then its acknowledgement.
    step: Step,
}

impl Step {
    fn is_due(self, ctx: &SimContext) -> bool {
        matches!(self, Step::WaitsUntil(time) if ctx.now >= time)
    }

    fn outcome(self, link: &mut Link) -> Option<Outcome> {
        let Step::Calling(call) = self else { return None };
        link.outcome(call)
    }

    fn work(ctx: &mut SimContext) -> Step {
        let is_slow = ctx.rng.chance(SLOW_MESSAGES);
        Step::WaitsUntil(ctx.now + if is_slow { 2_000 * INVISIBLE_MS } else { ctx.rng.below(100_000) })
    }
}

fn topic() -> Option<Resource> {
    Some(Resource::named(Topic::Fifo.name()))
}

fn group() -> Option<Resource> {
    Some(Resource::named(GROUP))
}

impl Consumer {
    pub fn new(ctx: &mut SimContext, number: usize) -> Consumer {
        let queues = ctx.sets().flat_map(|set| (0..QUEUES).map(move |id| Queue { set, id }));
        Consumer {
            number,
            telemetry: Step::WaitsUntil(0),
            heartbeat: Step::WaitsUntil(0),
            assignments: queues.map(|queue| Assignment { queue, step: Step::WaitsUntil(0), attempt: None }).collect(),
            batches: Vec::new(),
            attempts: 0,
        }
    }

    pub fn work(&mut self, ctx: &mut SimContext, link: &mut Link, order: &mut Order) {
        self.stay_known(ctx, link);
        for index in 0..self.assignments.len() {
            self.receive(ctx, link, order, index);
        }
        for batch in &mut self.batches {
            batch.work(ctx, link, order);
        }
        self.batches.retain(|batch| !batch.handles.is_empty());
    }

    fn stay_known(&mut self, ctx: &mut SimContext, link: &mut Link) {
        if self.telemetry.outcome(link).is_some() {
            if ctx.is(Mutant::TakesReconnectionForLeaving) {
                link.call(ctx, "NotifyClientTermination", Some(TIMEOUT_MS), &());
            }
            // The SDKs for Go and Python wait for minutes.
            let reopens_at = if link.sdk == Sdk::Java { ctx.now + PAUSE_AFTER_FAILURE_US } else { u64::MAX };
            self.telemetry = Step::WaitsUntil(reopens_at);
        }
        if self.telemetry.is_due(ctx) {
            let subscriptions = vec![v2::SubscriptionEntry { topic: topic(), expression: None }];
            let subscription = v2::Subscription { group: group(), subscriptions, ..Default::default() };
            let settings = v2::Settings { pub_sub: Some(PubSub::Subscription(subscription)), ..Default::default() };
            let command = v2::TelemetryCommand { status: None, command: Some(Command::Settings(settings.into())) };
            self.telemetry = Step::Calling(link.call(ctx, "Telemetry", None, &command));
        }
        if self.heartbeat.outcome(link).is_some() {
            self.heartbeat = Step::WaitsUntil(ctx.now + HEARTBEAT_US);
        }
        if self.heartbeat.is_due(ctx) {
            let request = v2::HeartbeatRequest { group: group(), client_type: v2::ClientType::PushConsumer.into() };
            self.heartbeat = Step::Calling(link.call(ctx, "Heartbeat", Some(TIMEOUT_MS), &request));
        }
    }

    fn receive(&mut self, ctx: &mut SimContext, link: &mut Link, order: &mut Order, index: usize) {
        let assignment = &mut self.assignments[index];
        match assignment.step.outcome(link).map(messages_of) {
            None => {}
            Some(Ok(messages)) => {
                *assignment = Assignment { step: Step::WaitsUntil(0), attempt: None, ..*assignment };
                if !messages.is_empty() {
                    let numbers = messages
                        .iter()
                        .map(|message| u32::from_be_bytes(*message.body.first_chunk().expect("a number")));
                    let received = Received {
                        consumer: self.number,
                        queue: assignment.queue,
                        messages: numbers.collect(),
                        // Its next receive may be too late to be told from a repeated one.
                        is_unconfirmed: link.sdk == Sdk::Go,
                    };
                    let number = order.received(ctx, received);
                    let handles = messages.into_iter().filter_map(|message| message.system_properties?.receipt_handle);
                    self.batches.push(Batch { number, handles: handles.collect(), step: Step::work(ctx) });
                }
            }
            Some(Err(failure)) => {
                let (pause, keeps_attempt_id) = match link.sdk {
                    _ if ctx.is(Mutant::HidesLostAnswers) => (0, false),
                    Sdk::Java => (PAUSE_AFTER_FAILURE_US, failure == Failure::DeadlineExceeded),
                    Sdk::Python => (PAUSE_AFTER_FAILURE_US, true),
                    Sdk::Go => (GO_PAUSE_AFTER_FAILURE_US, false),
                };
                assignment.step = Step::WaitsUntil(ctx.now + pause);
                assignment.attempt.take_if(|_| !keeps_attempt_id);
            }
        }
        order.link_was_troubled(self.number, link.troubled_at);
        if assignment.step.is_due(ctx) {
            self.attempts += 1;
            let attempt = *assignment.attempt.get_or_insert(self.attempts);
            let broker = Some(v2::Broker { name: assignment.queue.set.name().to_owned(), ..Default::default() });
            let queue = v2::MessageQueue { topic: topic(), id: assignment.queue.id, broker, ..Default::default() };
            let request = v2::ReceiveMessageRequest {
                group: group(),
                message_queue: Some(queue),
                batch_size: 32,
                auto_renew: true,
                attempt_id: Some(format!("{}-{attempt}", link.client_id)),
                ..Default::default()
            };
            assignment.step = Step::Calling(link.call(ctx, "ReceiveMessage", Some(POLL_MS + TIMEOUT_MS), &request));
        }
    }
}

/// A refusal is a failure, too.
pub fn messages_of(outcome: Outcome) -> Result<Vec<v2::Message>, Failure> {
    let mut messages = Vec::new();
    for answer in outcome? {
        match proto::grpc::decode::<v2::ReceiveMessageResponse>(answer).expect("an answer").content {
            Some(Content::Status(status)) if !matches!(status.code(), Code::Ok | Code::MessageNotFound) => {
                return Err(Failure::Unavailable);
            }
            Some(Content::Message(message)) => messages.push(*message),
            _ => {}
        }
    }
    Ok(messages)
}

impl Batch {
    fn work(&mut self, ctx: &mut SimContext, link: &mut Link, order: &mut Order) {
        if let Some(outcome) = self.step.outcome(link) {
            let answer =
                outcome.ok().and_then(|mut answers| proto::grpc::decode::<v2::StatusResponse>(answers.pop()?).ok());
            let code = answer.and_then(|answer| answer.status).map(|status| status.code());
            if matches!(code, Some(Code::Ok | Code::InvalidReceiptHandle)) {
                self.handles.pop_front();
                self.step = Step::work(ctx);
            } else {
                self.step = Step::WaitsUntil(ctx.now + PAUSE_AFTER_FAILURE_US);
            }
        }
        if let Some(handle) = self.handles.front().filter(|_| self.step.is_due(ctx)) {
            order.has_left(ctx, self.number, self.handles.len() - 1);
            let entries = vec![v2::AckMessageEntry { receipt_handle: handle.clone(), ..Default::default() }];
            let request = v2::AckMessageRequest { group: group(), topic: topic(), entries };
            self.step = Step::Calling(link.call(ctx, "AckMessage", Some(TIMEOUT_MS), &request));
        }
    }
}
