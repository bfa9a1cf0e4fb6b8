//! Measures one feature on a topic of its own. Begin with [`measure`].

use super::feature::{DELAY, Feature, key};
use super::message::{self, Delivery, Message, RECEIVED_AT_ONCE};
use super::page_cache;
use super::remoting::Remoting;
use super::servers::{Link, Servers};
use super::tally::Tally;
use crate::measuring::{TIMEOUT, until};
use crate::rate::{Work, repeat_within};
use crate::requests::{send, set_attributes};
use admin::mqbench::quick_start::BROKER_SET;
use anyhow::{Context, bail, ensure};
use baton_tests::queries::is_from_index_files;
use bytes::Bytes;
use client::MessageQueue;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use proto::Offset;
use proto::body::SubscriptionGroupConfig;
use proto::topic::retry_topic;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Requests under way.
const IN_FLIGHT: usize = 64;
/// Receives do not wait at the broker, because the last ones would add their wait to the time.
const PAUSE_WHEN_EMPTY: Duration = Duration::from_millis(1);

/// Sends end at whichever limit comes first.
#[derive(Clone, Copy)]
pub struct Load {
    pub body_bytes: usize,
    pub time: Duration,
    pub most_messages: u64,
}

pub struct Measured {
    operations: u64,
    took: Duration,
    brokers_time: Duration,
}

impl Measured {
    pub fn rate(&self) -> f64 {
        self.operations as f64 / self.took.as_secs_f64()
    }

    pub fn brokers_micros_each(&self) -> f64 {
        self.brokers_time.as_micros() as f64 / self.operations as f64
    }
}

pub async fn measure(servers: &Servers, feature: Feature, load: Load) -> anyhow::Result<Measured> {
    let cell = &Cell::create(servers, feature, load).await?;
    let (topic, queues) = (&cell.topic, feature.queues() as u64);
    let send_all = || cell.repeat(Step::Send, load.most_messages / feature.messages_per_send());
    let fill = async || {
        let sent = send_all().await?;
        until_stored(servers, topic, queues + sent).await.map(|()| sent)
    };
    match feature {
        Feature::Send | Feature::Batch | Feature::ManyQueues | Feature::Transaction => timed(servers, fill()).await,
        Feature::Delay | Feature::Timer => timed_without_delay(servers, send_all(), topic, queues).await,
        Feature::Order => timed(servers, async { cell.consume(fill().await?).await }).await,
        Feature::Backlog | Feature::Retry | Feature::Tag | Feature::Sql => {
            timed(servers, cell.consume(fill().await?)).await
        }
        Feature::SendBack => {
            timed_without_delay(servers, cell.repeat(Step::SendBack, fill().await?), &retry_topic(topic), 0).await
        }
        Feature::Query => {
            let (sent, remoting) = (fill().await?, cell.remoting()?);
            // The index follows the log, so it is complete once it has a message that was sent after all others.
            cell.send(0, sent).await?;
            let is_indexed = async || remoting.query(topic, &key(sent)).await.is_ok_and(|it| is_from_index_files(&it));
            until("the index is complete", is_indexed).await?;
            timed(servers, cell.repeat(Step::Query { sent }, u64::MAX)).await
        }
        Feature::ColdBacklog => {
            let (sent, master) = (fill().await?, servers.master_pid()?);
            page_cache::evict(master)?;
            let before = page_cache::read_from_disk(master)?;
            let measured = timed(servers, cell.consume(sent)).await?;
            let (read, bodies) = (page_cache::read_from_disk(master)? - before, sent * load.body_bytes as u64);
            ensure!(read >= bodies / 10 * 9, "only {read} of {bodies} bytes came from a disk");
            Ok(measured)
        }
    }
}

/// `work` returns the number of its operations.
async fn timed(servers: &Servers, work: impl Future<Output = anyhow::Result<u64>>) -> anyhow::Result<Measured> {
    let (computed_before, began) = (servers.brokers_time()?, Instant::now());
    let operations = work.await?;
    ensure!(operations > 0, "no operation was completed");
    Ok(Measured { operations, took: began.elapsed(), brokers_time: servers.brokers_time()? - computed_before })
}

/// For work whose messages come to `topic` after [`DELAY`]. They are due in the pace of their sends, so the time is
/// that of the slower stage. The processor time is that of both.
async fn timed_without_delay(
    servers: &Servers,
    work: impl Future<Output = anyhow::Result<u64>>,
    topic: &str,
    stored_before: u64,
) -> anyhow::Result<Measured> {
    let delivered = async {
        let count = work.await?;
        // Asking before the last one is due would only cost the broker time.
        tokio::time::sleep(DELAY).await;
        until_stored(servers, topic, stored_before + count).await.map(|()| count)
    };
    timed(servers, delivered).await.map(|it| Measured { took: it.took - DELAY, ..it })
}

async fn until_stored(servers: &Servers, topic: &str, count: u64) -> anyhow::Result<()> {
    let waited = until("all are stored", async || servers.stored(topic).await.is_ok_and(|it| it >= count)).await;
    let stored = servers.stored(topic).await?;
    ensure!(stored == count, "{topic} has {stored} messages instead of {count}");
    waited
}

struct Cell {
    link: Arc<Link>,
    feature: Feature,
    id: u32,
    /// Also the name of its consumer group.
    topic: String,
    body: Bytes,
    time: Duration,
    /// Where the log has the messages to send back.
    positions: Mutex<Vec<Offset>>,
}

enum Step {
    Send,
    SendBack,
    Query { sent: u64 },
}

impl Work for (Arc<Cell>, Step) {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let (cell, step) = self;
        match step {
            Step::Send => cell.send(worker, number).await,
            Step::SendBack => {
                let position = cell.positions.lock()[number as usize];
                cell.remoting()?.send_back(&cell.topic, position).await.map(|()| 1)
            }
            Step::Query { sent } => cell.remoting()?.query(&cell.topic, &key(number % sent)).await.map(|_| 1),
        }
    }
}

impl Cell {
    /// Each queue gets a first message, which creates its file. The group begins behind that.
    async fn create(servers: &Servers, feature: Feature, load: Load) -> anyhow::Result<Arc<Cell>> {
        let (Servers { admin, master, .. }, id) = (servers, rand::random());
        let topic = format!("{feature:?}-{id:08X}");
        let attributes = if feature == Feature::Order { "+message.type=FIFO" } else { "" };
        admin.succeed(master, set_attributes(&topic, feature.queues(), attributes)).await?;
        let (group_name, consume_message_orderly) = (topic.clone(), feature == Feature::Order);
        let group = SubscriptionGroupConfig { group_name, consume_message_orderly, ..Default::default() };
        admin.create_group(master, &group).await?;
        let open = async |queue_id| {
            admin.succeed(master, send(&topic, queue_id, "", "first")).await?;
            let queue = MessageQueue { broker_name: BROKER_SET.into(), queue_id, topic: topic.clone() };
            admin.commit_offset(master, &topic, &queue, 1).await
        };
        try_join_all((0..feature.queues()).map(open)).await?;
        until_stored(servers, &topic, feature.queues() as u64).await?;
        until("the topic has a route", async || admin.topic_route(&topic).await.is_ok()).await?;
        let body = std::iter::repeat_with(rand::random::<u8>).take(load.body_bytes).collect();
        let (link, time) = (servers.link.clone(), load.time);
        Ok(Arc::new(Cell { link, feature, id, topic, body, time, positions: Mutex::default() }))
    }

    fn remoting(&self) -> anyhow::Result<&Remoting> {
        let Link::Remoting(remoting) = &*self.link else { bail!("only remoting has this feature") };
        Ok(remoting)
    }

    async fn repeat(self: &Arc<Self>, step: Step, most: u64) -> anyhow::Result<u64> {
        repeat_within(Arc::new((self.clone(), step)), IN_FLIGHT, most, self.time).await
    }

    /// Makes the send with this number, and returns how many messages it had.
    async fn send(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let (feature, count) = (self.feature, self.feature.messages_per_send());
        let message = |number| Message {
            id: message::id(self.id, worker, number),
            mark: feature.mark(worker, number),
            body: self.body.clone(),
        };
        let messages: Vec<_> = (number * count..(number + 1) * count).map(message).collect();
        match &*self.link {
            Link::Grpc(grpc) => grpc.send(&self.topic, &messages).await?,
            Link::Remoting(remoting) => {
                let turn = if feature == Feature::Order { worker as u64 } else { number };
                let position = remoting.send(&self.topic, (turn % feature.queues() as u64) as i32, &messages).await?;
                if feature == Feature::SendBack {
                    self.positions.lock().push(position);
                }
            }
        }
        Ok(count)
    }

    /// Returns the number of acknowledged messages, once none is missing.
    async fn consume(&self, sent: u64) -> anyhow::Result<u64> {
        let tally = Mutex::new(Tally::new(self.feature, sent));
        let count = tally.lock().missing;
        let consumers = try_join_all((0..IN_FLIGHT / RECEIVED_AT_ONCE as usize).map(|_| self.run_consumer(&tally)));
        let ended = tokio::time::timeout(TIMEOUT, consumers).await;
        ended.with_context(|| format!("{} of {count} messages have not come", tally.lock().missing))??;
        Ok(count)
    }

    async fn run_consumer(&self, tally: &Mutex<Tally>) -> anyhow::Result<()> {
        while tally.lock().missing > 0 {
            let (topic, filter) = (&self.topic, self.feature.filter());
            let deliveries = match &*self.link {
                Link::Remoting(remoting) => remoting.receive(topic, filter, self.feature == Feature::Order).await?,
                Link::Grpc(grpc) => grpc.receive(topic, filter).await?,
            };
            if deliveries.is_empty() {
                tokio::time::sleep(PAUSE_WHEN_EMPTY).await;
            }
            let mut answers = Vec::new();
            for delivery in deliveries {
                let (worker, number) = message::worker_and_number(&delivery.id)?;
                ensure!(delivery.body_bytes == self.body.len(), "message {number} has another body");
                answers.push(self.answer(delivery, tally.lock().count(worker, number)?));
            }
            try_join_all(answers).await?;
        }
        Ok(())
    }

    async fn answer(&self, delivery: Delivery, is_last: bool) -> anyhow::Result<()> {
        match &*self.link {
            Link::Remoting(remoting) if is_last => remoting.ack(&self.topic, delivery).await,
            Link::Remoting(remoting) => remoting.make_visible(&self.topic, delivery).await,
            Link::Grpc(grpc) if is_last => grpc.ack(&self.topic, delivery).await,
            Link::Grpc(grpc) => grpc.make_visible(&self.topic, delivery).await,
        }
    }
}
