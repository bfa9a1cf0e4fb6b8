//! A remoting producer behind a proxy. It sends without waiting for answers, and never repeats a send.
//! `checks/proxied.rs` has the checks.

use super::proxy::Proxy;
use crate::ctx::{NodeId, SimContext};
use crate::packet::SetId;
use crate::records::{Topic, Written};
use proto::code::{request, response};
use proto::header::SendMessageRequest;
use proto::remoting::Frame;
use proto::{Millis, properties};

/// The numbers of these messages are above those of message groups.
const FIRST_NUMBER: u32 = 3 << 29;
/// In so many of 1,000 ticks the producer sends.
const SENDS: u64 = 150;
const ANSWER_LAG_MS: Millis = 200;

pub struct ProxiedProducer {
    pub proxy: Proxy,
    set: SetId,
    last_message: u32,
}

impl ProxiedProducer {
    pub fn new(ctx: &SimContext, host: NodeId, set: SetId) -> ProxiedProducer {
        ProxiedProducer { proxy: Proxy::new(ctx, host, set, ANSWER_LAG_MS), set, last_message: FIRST_NUMBER }
    }

    pub fn on_tick(&mut self, ctx: &mut SimContext) {
        self.proxy.on_tick(ctx);
        for answer in self.proxy.answers.drain(..) {
            if answer.frame.is_some_and(|frame| frame.code == response::SUCCESS) {
                ctx.truth(self.set).acknowledged_through_proxy(answer.request_id as u32, answer.attempts);
            }
        }
        if ctx.now < ctx.profile.faults_until && ctx.rng.chance(SENDS) {
            self.last_message += 1;
            let send = send_request(ctx, Topic::Proxied.name(), 0, self.last_message, 0);
            self.proxy.pass_on(ctx, self.last_message.into(), send);
        }
    }
}

/// The body is `more` bytes longer than necessary.
pub fn send_request(ctx: &SimContext, topic: &str, queue_id: i32, message: u32, more: usize) -> Frame {
    let mut text = String::new();
    properties::push(&mut text, properties::UNIQ_KEY, &format!("{message:032X}"));
    let header = SendMessageRequest {
        topic: topic.to_owned(),
        queue_id,
        born_timestamp: (ctx.now / 1_000) as i64,
        properties: Some(text),
        ..SendMessageRequest::default()
    };
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(Written::body(message, more))
}
