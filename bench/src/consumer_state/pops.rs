//! Consumers that each pop one queue, and acknowledge each message with a request of its own.

use crate::clients::Clients;
use crate::rate::Work;
use crate::requests::{pop, popped};
use crate::sends::QUEUES;
use anyhow::bail;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::{AckMessageRequest, PopMessageResponse};
use proto::pop::ReceiptHandle;
use proto::remoting::Frame;
use std::sync::Arc;

pub(super) const TOPIC: &str = "consumer-state-pops";
pub(super) const MESSAGES: u64 = 100_000;
/// A consumer that has popped its whole queue goes on as a member of a further group.
const GROUPS: usize = 50;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Acknowledging {
    /// All acknowledgements of a pop are under way together with the next pop, as those of a push consumer are.
    InFlight,
    /// Each request waits for the answer to the one before.
    OneByOne,
}

#[derive(Default)]
struct Consumer {
    group_number: usize,
    unsent_acks: Vec<Frame>,
}

pub(super) struct Pops {
    clients: Clients,
    acknowledging: Acknowledging,
    consumers: Vec<Mutex<Consumer>>,
}

impl Pops {
    pub(super) fn new(clients: &Clients, count: usize, acknowledging: Acknowledging) -> Arc<Pops> {
        let consumers = (0..count)
            .map(|worker| Consumer { group_number: worker / QUEUES as usize, ..Consumer::default() })
            .map(Mutex::new)
            .collect();
        Arc::new(Pops { clients: clients.clone(), acknowledging, consumers })
    }
}

impl Work for Pops {
    async fn once(&self, worker: usize, _: u64) -> anyhow::Result<u64> {
        let consumer = &self.consumers[worker];
        let group = group(self.acknowledging, consumer.lock().group_number);
        let queue_id = worker as i32 % QUEUES;
        let acks = std::mem::take(&mut consumer.lock().unsent_acks);
        let acknowledged = acks.len() as u64;
        let acks: Vec<_> = acks.into_iter().map(|ack| self.clients.succeed(worker, ack)).collect();
        let next_pop = self.clients.call(worker, pop(&group, TOPIC, queue_id));
        let answer = match self.acknowledging {
            Acknowledging::InFlight => tokio::try_join!(next_pop, try_join_all(acks))?.0,
            Acknowledging::OneByOne => {
                for ack in acks {
                    ack.await?;
                }
                next_pop.await?
            }
        };
        match answer.code {
            response::SUCCESS => consumer.lock().unsent_acks = acks_of(&group, queue_id, &answer.header()?)?,
            response::POLLING_TIMEOUT | response::PULL_NOT_FOUND => {
                consumer.lock().group_number += self.consumers.len().div_ceil(QUEUES as usize)
            }
            code => bail!("a pop was answered {code}: {}", answer.remark.unwrap_or_default()),
        }
        Ok(acknowledged)
    }
}

fn acks_of(group: &str, queue_id: i32, answer: &PopMessageResponse) -> anyhow::Result<Vec<Frame>> {
    let offsets = popped(answer)?;
    let PopMessageResponse { pop_time, invisible_time: invisible_ms, revive_queue_id, .. } = *answer;
    let handle = ReceiptHandle { pop_time, invisible_ms, revive_queue_id };
    let ack = |&offset: &i64| {
        Frame::request(request::ACK_MESSAGE).with_header(&AckMessageRequest {
            consumer_group: group.to_owned(),
            topic: TOPIC.to_owned(),
            queue_id,
            extra_info: handle.text(offsets[0], TOPIC, "broker-a", queue_id, offset),
            offset,
        })
    };
    Ok(offsets.iter().map(ack).collect())
}

fn group(acknowledging: Acknowledging, number: usize) -> String {
    format!("{acknowledging:?}-{number}")
}

pub(super) fn groups() -> impl Iterator<Item = String> {
    (0..GROUPS).flat_map(|number| [group(Acknowledging::InFlight, number), group(Acknowledging::OneByOne, number)])
}
