//! A producer with message groups of its own. It sends one message at a time, and repeats a failed send at once.

use super::link::Link;
use super::order::{Message, Order};
use crate::ctx::SimContext;
use crate::records::{Topic, Written};
use proto::grpc::v2::{self, Code, Resource};

const GROUPS: usize = 4;
const ATTEMPTS: u32 = 3;
const TIMEOUT_MS: u64 = 3_000;
const LONGEST_PAUSE_US: u64 = 400_000;

pub struct Producer {
    number: usize,
    next_at: u64,
    sending: Option<Sending>,
}

struct Sending {
    message: Message,
    call: u64,
    attempt: u32,
}

impl Producer {
    pub fn new(number: usize) -> Producer {
        Producer { number, next_at: 0, sending: None }
    }

    pub fn work(&mut self, ctx: &mut SimContext, link: &mut Link, order: &mut Order) {
        let Some(sending) = &mut self.sending else {
            if (self.next_at..ctx.profile.faults_until).contains(&ctx.now) {
                let message = order.new_message(self.number * GROUPS + ctx.rng.below(GROUPS as u64) as usize);
                self.sending = Some(Sending { message, call: send(ctx, link, message), attempt: 1 });
            }
            return;
        };
        let Some(outcome) = link.outcome(sending.call) else { return };
        let answer =
            outcome.ok().and_then(|mut answers| proto::grpc::decode::<v2::StatusResponse>(answers.pop()?).ok());
        if answer.and_then(|answer| answer.status).is_some_and(|status| status.code() == Code::Ok) {
            order.acknowledged(ctx, sending.message);
        } else if sending.attempt < ATTEMPTS {
            sending.attempt += 1;
            sending.call = send(ctx, link, sending.message);
            return;
        }
        self.sending = None;
        self.next_at = ctx.now + ctx.rng.below(LONGEST_PAUSE_US);
    }
}

fn send(ctx: &mut SimContext, link: &mut Link, message: Message) -> u64 {
    let system = v2::SystemProperties {
        message_id: format!("{:032X}", message.number),
        message_group: Some(message.group_name()),
        ..Default::default()
    };
    let message = v2::Message {
        topic: Some(Resource::named(Topic::Fifo.name())),
        system_properties: Some(system),
        body: Written::body(message.number, 0).into(),
        ..Default::default()
    };
    link.call(ctx, "SendMessage", Some(TIMEOUT_MS), &v2::SendMessageRequest { messages: vec![message] })
}
