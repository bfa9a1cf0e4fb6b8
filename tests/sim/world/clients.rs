//! The producers of a set. Each sends one message at a time and waits for the answer.

use super::{Deferred, World};
use crate::ctx::{NodeId, Timer};
use crate::faults::Profile;
use crate::packet::{Packet, Sending, Sent, SetId};
use crate::producer::Producer;
use crate::records::Topic;

const TIMEOUT_US: u64 = 1_000_000;
/// How often a send is repeated where the brokers store it once.
const REPEATS: usize = 4;
/// How long a timer waits at most, in ms.
const LONGEST_TIMER_MS: u64 = 4_000;

pub(super) struct Client {
    pub(super) set: SetId,
    /// The replica that the client takes for the master, counted from the set's first.
    guess: usize,
    /// The message whose answer the client waits for, and when it was sent.
    waits: Option<(u32, u64)>,
    /// What it sends again unless it gets an acknowledgement.
    repeats: Vec<Sending>,
    producer: Producer,
}

impl Client {
    pub(super) fn new(node: NodeId, set: SetId) -> Client {
        Client { set, guess: 0, waits: None, repeats: Vec::new(), producer: Producer::new(node, set) }
    }

    fn looks_elsewhere(&mut self, profile: &Profile) {
        self.guess = (self.guess + 1) % profile.replicas;
    }
}

impl World {
    pub(super) fn on_client(&mut self, node: NodeId, what: Deferred) {
        let index = node.0 - self.ctx.profile.controllers - self.brokers.len();
        if let Some(at) = index.checked_sub(self.clients.len()) {
            match what {
                Deferred::Timer(_) => self.consumers[at].on_timer(&mut self.ctx),
                Deferred::Datagram(from, packet) => self.consumers[at].on_packet(&mut self.ctx, from, packet),
                Deferred::Incoming(..) | Deferred::Ask(_) => {}
            }
            return;
        }
        match what {
            Deferred::Timer(_) => self.client_works(node, index),
            Deferred::Datagram(broker, Packet::Check(half)) => {
                self.clients[index].producer.asked(&mut self.ctx, broker, half);
            }
            Deferred::Datagram(broker, Packet::Sent { message, result, waits }) => {
                let client = &mut self.clients[index];
                if let Some((_, asked_at)) = client.waits.take_if(|it| it.0 == message) {
                    match result {
                        Sent::Acknowledged => {
                            client.repeats.clear();
                            // If the message was sent before the final fault, its answer says nothing about the time
                            // after.
                            let since = self.last_blow.or(self.calm_since);
                            self.acknowledged_since[client.set.0] |= since.is_some_and(|since| asked_at >= since);
                            self.ctx.truth(client.set).heard.push(message);
                            if let Some(waits) = waits {
                                client.producer.stored(&mut self.ctx, broker, message, *waits);
                            }
                        }
                        Sent::Refused | Sent::Unknown => client.looks_elsewhere(&self.ctx.profile),
                    }
                }
            }
            _ => {}
        }
    }

    fn client_works(&mut self, node: NodeId, index: usize) {
        let now = self.ctx.now;
        let count = self.clients.len() as u32;
        let client = &mut self.clients[index];
        client.producer.work(&mut self.ctx);
        if client.waits.is_some_and(|it| now >= it.1 + TIMEOUT_US) {
            client.waits = None;
            client.looks_elsewhere(&self.ctx.profile);
        }
        let to = self.ctx.broker(self.ctx.profile.brokers_of(client.set).start + client.guess);
        let is_free = client.waits.is_none() && self.ends_at.is_none();
        if let Some(sending) = client.repeats.pop_if(|_| is_free) {
            client.waits = Some((sending.message, now));
            self.ctx.datagram(node, to, Packet::Send(sending));
        } else if is_free {
            // The number of a message tells which client sent it.
            self.sent += 1;
            let message = self.sent * count + index as u32;
            client.waits = Some((message, now));
            let set = client.set;
            let topic = self.ctx.profile.topic(&mut self.ctx.rng);
            let due = match topic {
                Topic::Timer => self.ctx.wall(node) + self.ctx.rng.between(1, LONGEST_TIMER_MS) as i64,
                _ => 0,
            };
            let sending = Sending { message, topic, due };
            // A message is new again once its topic is deleted, or its transaction has ended.
            if self.ctx.profile.deduplicates && matches!(topic, Topic::Read | Topic::Popped | Topic::Delayed) {
                client.repeats = vec![sending; REPEATS];
            }
            self.ctx.truth(set).sends(sending, now);
            self.ctx.datagram(node, to, Packet::Send(sending));
        }
        let pause = self.ctx.profile.client_pause_us;
        let after = self.ctx.rng.between(pause / 2, pause * 2);
        self.ctx.timer(node, after, Timer::Client);
    }
}
