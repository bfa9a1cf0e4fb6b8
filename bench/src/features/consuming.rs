//! Compares how fast a broker delivers messages to consumers that pull, and to consumers that pop and acknowledge. Each
//! consumer reads one queue, again and again.

use super::Scenario;
use super::broker::{Broker, Clients};
use super::requests::{create_groups, pop, popped, pull};
use super::sending::{PRODUCERS_AT_WORK, QUEUES, Sends};
use crate::rate::{self, Work};
use crate::rounds::Place;
use crate::table::Figures;
use node::remoting::ClientOptions;
use parking_lot::Mutex;
use proto::body::{BatchAck, BatchAckRequest};
use proto::code::{request, response};
use proto::header::{PopMessageResponse, PullMessageResponse};
use proto::remoting::Frame;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

const TOPIC: &str = "features-deliveries";
const MESSAGES: u64 = 400_000;
/// A group gets each message once. A consumer that has popped its whole queue goes on as a member of the next group.
const GROUPS: usize = 200;

struct Pulls {
    clients: Clients,
    /// The next offset of each queue.
    next: Vec<AtomicI64>,
}

impl Work for Pulls {
    async fn once(&self, worker: usize, _: u64) -> anyhow::Result<u64> {
        let next = &self.next[worker];
        let offset = next.load(Ordering::Relaxed);
        let answer = self.clients.call(worker, pull(&group(0), TOPIC, worker as i32, offset, Duration::ZERO)).await?;
        if answer.code != response::SUCCESS {
            next.store(0, Ordering::Relaxed);
            return Ok(0);
        }
        let read: PullMessageResponse = answer.header()?;
        next.store(read.next_begin_offset, Ordering::Relaxed);
        Ok((read.next_begin_offset - offset) as u64)
    }
}

#[derive(Default)]
struct Consumer {
    /// The number of its group.
    group: AtomicUsize,
    /// The acknowledgement of its last messages. It travels together with the next pop.
    ack: Mutex<Option<Frame>>,
}

struct Pops {
    clients: Clients,
    consumers: Vec<Consumer>,
}

impl Work for Pops {
    async fn once(&self, worker: usize, _: u64) -> anyhow::Result<u64> {
        let consumer = &self.consumers[worker];
        let consumer_group = group(consumer.group.load(Ordering::Relaxed));
        let pop = self.clients.call(worker, pop(&consumer_group, TOPIC, worker as i32));
        let ack = consumer.ack.lock().take();
        let acknowledge = async {
            match ack {
                Some(ack) => self.clients.succeed(worker, ack).await.map(drop),
                None => Ok(()),
            }
        };
        let (answer, ()) = tokio::try_join!(pop, acknowledge)?;
        if answer.code != response::SUCCESS {
            consumer.group.fetch_add(1, Ordering::Relaxed);
            return Ok(0);
        }
        let header: PopMessageResponse = answer.header()?;
        let offsets = popped(&header)?;
        *consumer.ack.lock() = Some(acknowledgement(consumer_group, worker as i32, &header, &offsets));
        Ok(offsets.len() as u64)
    }
}

fn acknowledgement(consumer_group: String, queue_id: i32, popped: &PopMessageResponse, offsets: &[i64]) -> Frame {
    let ack = BatchAck {
        consumer_group,
        topic: TOPIC.into(),
        mark: "0".into(),
        start_offset: offsets.first().copied().unwrap_or_default(),
        queue_id,
        revive_queue_id: popped.revive_queue_id,
        pop_time: popped.pop_time,
        invisible_time: popped.invisible_time,
        bits: String::new(),
    };
    let body = BatchAckRequest { broker_name: "features".into(), acks: vec![ack.with_offsets(offsets)] };
    Frame::request(request::BATCH_ACK_MESSAGE).with_body(proto::json::to_vec(&body))
}

fn group(number: usize) -> String {
    format!("features-consumers-{number}")
}

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    let clients = &broker.clients;
    rate::repeat(Sends::plain(clients, TOPIC), PRODUCERS_AT_WORK, MESSAGES).await?;
    clients.succeed(0, create_groups((0..GROUPS).map(group))).await?;
    let queues = QUEUES as usize;
    let pulls = Pulls { clients: clients.clone(), next: (0..queues).map(|_| AtomicI64::new(0)).collect() };
    let pops = Pops { clients: clients.clone(), consumers: (0..queues).map(|_| Consumer::default()).collect() };
    let [pulled, popped] = rate::compare(Arc::new(pulls), Arc::new(pops), queues).await?;
    figures.add(Scenario::Pop, "pulled", "messages/s", pulled);
    figures.add(Scenario::Pop, "popped and acknowledged", "messages/s", popped);
    figures.add(Scenario::Pop, "popped for 100 pulled", "messages", popped / pulled * 100.0);
    Ok(())
}
