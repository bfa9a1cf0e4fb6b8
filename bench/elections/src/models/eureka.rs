//! Eureka, from its wiki's pages on peer-to-peer communication and self-preservation. There is no leader: each server
//! acknowledges a registration alone, and passes it on once. Renewals are passed on too, and a peer that does not know
//! the instance gets its registration again. A server keeps nothing on disk, and starts with its peers' registries.
//!
//! A write registers a new instance, which renews its lease with the same server for ever. Cancellations, changes of an
//! instance (`lastDirtyTimestamp`), retries and the caches for readers are left out.

use crate::model::*;

const RENEWAL_INTERVAL: Tick = TIMEOUT;
const LEASE: Tick = 3 * RENEWAL_INTERVAL;
const RENEWAL_PERCENT_THRESHOLD: usize = 85;

#[derive(Clone, Copy, PartialEq)]
pub enum Variant {
    Whole,
    /// A server ignores that a peer does not know an instance.
    NoRepair,
}

#[derive(Clone, Debug)]
pub enum Message {
    Register(Vec<Value>),
    Renew(Vec<Value>),
    NotFound(Vec<Value>),
    SyncUp,
}

pub struct Eureka {
    variant: Variant,
    /// The instances that renew here. They are other processes, so they outlive a crash, and register again.
    clients: Vec<Value>,
    /// The last renewal of each registered instance, by its value.
    registry: Vec<Option<Tick>>,
}

impl Eureka {
    fn register(&mut self, now: Tick, instance: Value) {
        if instance >= self.registry.len() {
            self.registry.resize(instance + 1, None);
        }
        self.registry[instance] = Some(now);
    }

    /// Self-preservation: no lease expires while too many renewals are missing.
    fn evict(&mut self, now: Tick) {
        let leases = || self.registry.iter().flatten();
        let renewed = leases().filter(|it| now <= **it + RENEWAL_INTERVAL).count();
        if 100 * renewed > RENEWAL_PERCENT_THRESHOLD * leases().count() {
            self.registry.iter_mut().for_each(|it| _ = it.take_if(|it| now > *it + LEASE));
        }
    }
}

impl Model for Eureka {
    type Variant = Variant;
    type Message = Message;

    fn new(_: Id, variant: Variant) -> Eureka {
        Eureka { variant, clients: Vec::new(), registry: Vec::new() }
    }

    fn start(&mut self, cx: &mut Context<Message>) {
        self.registry.clear();
        cx.broadcast(Message::SyncUp);
    }

    fn tick(&mut self, cx: &mut Context<Message>) {
        if cx.now.is_multiple_of(RENEWAL_INTERVAL) {
            self.receive(cx, cx.me, Message::Register(self.clients.clone()));
            cx.broadcast(Message::Renew(self.clients.clone()));
            self.evict(cx.now);
        }
    }

    fn receive(&mut self, cx: &mut Context<Message>, from: Id, message: Message) {
        match message {
            Message::Register(instances) => instances.into_iter().for_each(|it| self.register(cx.now, it)),
            Message::Renew(instances) => {
                let mut unknown = Vec::new();
                for it in instances {
                    if let Some(Some(renewed)) = self.registry.get_mut(it) {
                        *renewed = cx.now
                    } else {
                        unknown.push(it)
                    }
                }
                cx.send(from, Message::NotFound(unknown));
            }
            Message::NotFound(instances) if instances.is_empty() || self.variant == Variant::NoRepair => {}
            Message::NotFound(instances) => cx.send(from, Message::Register(instances)),
            Message::SyncUp => cx.send(from, Message::Register(self.data())),
        }
    }

    fn write(&mut self, cx: &mut Context<Message>, value: Value) {
        self.clients.push(value);
        self.register(cx.now, value);
        cx.acknowledged.push(value);
        cx.broadcast(Message::Register(vec![value]));
    }

    fn leads(&self) -> Option<usize> {
        Some(0)
    }

    fn data(&self) -> Vec<Value> {
        (0..self.registry.len()).filter(|it| self.registry[*it].is_some()).collect()
    }

    fn elects(_: &Message) -> bool {
        false
    }
}
